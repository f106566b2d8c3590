//! Imports the source's transactional ids, so that their running producers can continue here after a cut-over.
//!
//! An imported state can become stale while its producer can still use the source. So the producer is held until the
//! cut-over, and its first request afterwards triggers one more lookup of its id at the source.

use std::sync::Arc;
use std::time::Duration;

use chronik_broker_core::coordinators::topics::CoordinatorTopic;
use chronik_config::MirrorState;
use chronik_coordinator::Producer;
use chronik_coordinator::transaction::{Import, Status, Transaction, TransactionCall};
use chronik_runtime::wait::run_until;
use chronik_types::{ErrorCode, Millis, Name, TopicPartition};
use futures_util::future::join_all;

use super::groups::COMMIT_TIMEOUT;
use super::{INTERVAL, LOOKUPS_MAX, RETRY_PAUSE, is_moving, local, remote};
use crate::Mirrors;
use crate::error::Error;
use crate::mirror::{Mirror, View};

const TRANSACTIONS: CoordinatorTopic = CoordinatorTopic::TRANSACTIONS;
/// How long the result of a lookup is cached. Its producer retries much sooner.
const LOOKUP_EXPIRY: Duration = Duration::from_secs(10);
/// How many times a request sleeps while it waits for a lookup. The wait is short, since requests for other producers
/// may be queued behind it on a connection from another broker.
const LOOKUP_PAUSES: u32 = 6;
/// With this as its `unused_since`, an import never replaces an id that a producer has used here.
const EARLIEST_TIME: Millis = Millis(i64::MIN);

/// What the coordinator has under the transactional id of a producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Known {
    Nothing,
    Imported,
    /// A producer that is in use here, and differs from the request's sender.
    Another,
}

/// The states of a mirror's topics, as far as they matter to a producer.
#[derive(Clone, Copy, Debug, Default)]
struct Topics {
    /// The state of a read-only topic that the request names. While no topic has moved, any read-only topic of the
    /// mirror counts.
    awaited: Option<MirrorState>,
    has_moved: bool,
}

#[derive(Debug, PartialEq, Eq)]
enum Admission {
    Pass,
    Hold,
    LookUp,
}

fn admission(known: Known, topics: Topics) -> Admission {
    match topics.awaited {
        Some(state) if is_moving(state) || known == Known::Imported => Admission::Hold,
        _ if topics.has_moved && known != Known::Another => Admission::LookUp,
        _ => Admission::Pass,
    }
}

impl Topics {
    /// Summarizes the mirror's topics for a request that names `partitions`. With `is_released`, the producer is
    /// treated as if one of the topics had moved.
    fn of(view: &View, partitions: &[TopicPartition], is_released: bool) -> Topics {
        let has_moved = is_released || view.has(|state| state == MirrorState::Moved);
        let named = partitions.iter().filter_map(|one| view.state_of(&one.topic));
        let others = (!has_moved).then(|| view.topics.values().map(|of| of.state)).into_iter().flatten();
        let awaited =
            named.chain(others).filter(|state| state.is_read_only()).max_by_key(|state| is_moving(*state));
        Topics { awaited, has_moved }
    }
}

impl Mirrors {
    /// Checks a request of a transactional producer before its coordinator gets it.
    ///
    /// # Errors
    /// `COORDINATOR_LOAD_IN_PROGRESS` while the producer may come from a source where its state can still change.
    pub async fn admit_producer(
        &self,
        id: &Name,
        producer: Producer,
        partitions: &[TopicPartition],
    ) -> Result<(), ErrorCode> {
        if !self.holds_producer(id, producer, partitions).await? {
            return Ok(());
        }
        self.interrupt_producer(id, producer);
        Err(ErrorCode::CoordinatorLoadInProgress)
    }

    /// Whether a producer has to wait. A lookup of its id is awaited briefly, since clients pause long before a retry.
    pub(super) async fn holds_producer(
        &self,
        id: &Name,
        producer: Producer,
        partitions: &[TopicPartition],
    ) -> Result<bool, ErrorCode> {
        let is_looked_up = |mirror: &Arc<Mirror>| mirror.followed.lock().lookups.get(id) == Some(&None);
        for _ in 0..LOOKUP_PAUSES {
            let is_held = self.is_held(id, producer, partitions)?;
            if !is_held || !self.in_use().iter().any(is_looked_up) {
                return Ok(is_held);
            }
            self.coordinators.cluster.env.sleep(RETRY_PAUSE).await;
        }
        Ok(true)
    }

    /// Whether a producer may come from a source where its state can still change.
    fn is_held(
        &self,
        id: &Name,
        producer: Producer,
        partitions: &[TopicPartition],
    ) -> Result<bool, ErrorCode> {
        let mirrors = self.in_use();
        if mirrors.is_empty() || !mirrors[0].coordinates(TRANSACTIONS, id) {
            return Ok(false);
        }
        let cluster = &self.coordinators.cluster;
        let own_ids = cluster.config().transactions.producer_id_min..cluster.image().state.next_producer_id();
        let classify = |known: Option<&Transaction>| match known {
            Some(known) if known.is_imported() => Some(Known::Imported),
            Some(known) if known.producer.id == producer.id => {
                (producer.epoch > known.producer.epoch).then_some(Known::Another)
            }
            Some(known) if known.previous_id == producer.id => None,
            _ if own_ids.contains(&producer.id) => None,
            Some(_) => Some(Known::Another),
            None => Some(Known::Nothing),
        };
        let wait = ErrorCode::CoordinatorLoadInProgress;
        let shard = self.coordinators.transaction_shard(id)?;
        let Some(known) = shard.inspect(|shard| classify(shard.state().get(id))).ok_or(wait)? else {
            return Ok(false);
        };
        let exists = |state: MirrorState| mirrors.iter().any(|mirror| mirror.view().has(|its| its == state));
        let is_admitted = |mirror: &Arc<Mirror>| {
            let view = mirror.view();
            // An import records neither its mirror nor its topics. Topics that stay read-only must not hold a producer
            // whose own topics have moved with another mirror, or were stopped.
            let is_released = known == Known::Imported
                && view.has(MirrorState::is_read_only)
                && (exists(MirrorState::Moved) || exists(MirrorState::Stopped) && !view.has(is_moving));
            match admission(known, Topics::of(&view, partitions, is_released)) {
                Admission::Pass => true,
                Admission::Hold => false,
                Admission::LookUp => mirror.has_looked_up(id, producer),
            }
        };
        Ok(!mirrors.iter().all(is_admitted))
    }
}

impl Mirror {
    /// Whether the id has recently been looked up at the source. If not, this starts a lookup.
    fn has_looked_up(self: &Arc<Self>, id: &Name, producer: Producer) -> bool {
        let now = self.env().elapsed();
        let is_fresh = |ended: &Option<Duration>| ended.is_none_or(|ended| now < ended + LOOKUP_EXPIRY);
        let mut followed = self.followed.lock();
        if let Some(ended) = followed.lookups.get(id).filter(|ended| is_fresh(ended)) {
            return ended.is_some();
        }
        followed.lookups.retain(|_, ended| is_fresh(ended));
        if followed.lookups.len() >= LOOKUPS_MAX {
            return false;
        }
        followed.lookups.insert(id.clone(), None);
        drop(followed);
        let mirror = Arc::clone(self);
        let id = id.clone();
        self.tasks.spawn(async move {
            let outcome = mirror.look_up(&id, producer).await;
            let lookups = &mut mirror.followed.lock().lookups;
            match outcome {
                Ok(()) => lookups.insert(id, Some(mirror.env().elapsed())),
                Err(_) => lookups.remove(&id),
            };
        });
        false
    }

    async fn look_up(&self, id: &Name, producer: Producer) -> Result<(), ErrorCode> {
        let describe = || remote::find_transactions(&self.source, std::slice::from_ref(id), EARLIEST_TIME);
        let import = if let Some(found) = self.ask_for_client(describe).await {
            found.into_iter().find(|one| one.id == *id && one.producer.id == producer.id)
        } else {
            // The source does not answer, or refuses the lookup. If the producer has, or may have, begun a transaction
            // there, it must not commit that transaction here.
            let may_have_written = self.view().has(MirrorState::is_read_only);
            let may_be_open = |known: &Transaction| {
                known.producer.id == producer.id
                    && (producer.epoch > known.producer.epoch
                        || producer == known.producer && may_have_written)
            };
            self.transaction(id)?.filter(may_be_open).map(|known| interruption(id, producer, &known))
        };
        if let Some(import) = import {
            self.import(import).await?;
        }
        self.interrupt_if_ambiguous(id, producer).await
    }

    /// Forces a new producer id on an imported producer if another transactional id uses the same producer id here.
    /// Markers carry no transactional id, so the two producers would end each other's transactions. Each import is
    /// stored before this check runs, so at least one of two concurrent imports finds the conflict.
    async fn interrupt_if_ambiguous(&self, id: &Name, producer: Producer) -> Result<(), ErrorCode> {
        let known = self.transaction(id)?.filter(|known| known.is_imported() && known.producer == producer);
        let Some(known) = known else { return Ok(()) };
        let holders = local::transactional_ids(self, Some(producer.id)).await;
        let holders = holders.map_err(|_| ErrorCode::CoordinatorLoadInProgress)?;
        let Some(other) = holders.iter().find(|other| ***other != **id) else { return Ok(()) };
        tracing::info!(
            transactional_id = %id, other, producer_id = producer.id.0,
            "a producer that has moved here shares its producer id with another: it must abort once, and gets a new one"
        );
        self.import(interruption(id, producer, &known)).await
    }

    fn transaction(&self, id: &Name) -> Result<Option<Transaction>, ErrorCode> {
        let shard = self.coordinators.transaction_shard(id)?;
        shard.inspect(|shard| shard.state().get(id).cloned()).ok_or(ErrorCode::CoordinatorLoadInProgress)
    }

    async fn import(&self, import: Import) -> Result<(), ErrorCode> {
        let coordinators = &*self.coordinators;
        let shard = coordinators.transaction_shard(&import.id)?;
        shard
            .submit(coordinators, None, import.into(), Some(COMMIT_TIMEOUT))?
            .get()
            .await
            .and_then(Import::reply)
            .map(drop)
    }
}

/// Returns the import after which a producer can only abort.
fn interruption(id: &Name, producer: Producer, known: &Transaction) -> Import {
    Import {
        id: id.clone(),
        producer,
        status: Status::Ongoing,
        timeout_ms: known.timeout_ms,
        started: Millis::NONE,
        unused_since: EARLIEST_TIME,
    }
}

/// Imports the ids once when topics start forwarding, and at a failback. At a failback, the coordinator may hold stale
/// state for a producer that has since run at the source, and would otherwise treat that producer as local.
pub(super) async fn run(mirror: &Mirror) {
    let recovers = |state| state == MirrorState::Recovering;
    let is_waiting = |state: MirrorState| state.is_read_only() && !is_moving(state);
    loop {
        let moves = mirror
            .until(|view| (view.has(is_moving) || view.has(recovers)).then(|| view.has(is_moving)))
            .await;
        let imports = async {
            while import_all(mirror).await.is_err_and(|problem| problem.is_retriable()) {
                mirror.env().sleep(INTERVAL).await;
            }
        };
        // Stop importing when the state changes, so that older data does not replace what the cut-over imports.
        let goes_on = |view: &View| {
            if moves { view.has(MirrorState::forwards) } else { view.has(is_waiting) && !view.has(is_moving) }
        };
        run_until(imports, mirror.until(|view| (!goes_on(view)).then_some(()))).await;
        let is_over = |view: &View| {
            if moves { !view.has(is_moving) } else { view.has(is_moving) || !view.has(recovers) }
        };
        mirror.until(|view| is_over(view).then_some(())).await;
    }
}

/// Imports the source's ids that this broker coordinates.
pub(super) async fn import_all(mirror: &Mirror) -> Result<(), Error> {
    let what = "transactional ids cannot be imported";
    let at_source = |error| Error::at_source(what, &error);
    let here = |code| Error::at_coordinator(what, code);
    let view = mirror.view();
    let began = |is_wanted: fn(MirrorState) -> bool| {
        view.topics.values().filter(|of| is_wanted(of.state)).map(|of| of.failback.unwrap_or(of.since)).min()
    };
    let unused_since = began(is_moving).or_else(|| began(MirrorState::is_read_only)).unwrap_or(EARLIEST_TIME);
    mirror.probe_source().await.map_err(at_source)?;
    let import_from = |broker| async move {
        let mut ids = remote::list_transactions(&broker).await.map_err(at_source)?;
        if ids.is_empty() {
            return Ok(());
        }
        mirror.coordinators.topics.ensure(TRANSACTIONS).await.map_err(here)?;
        mirror.check_led(TRANSACTIONS).map_err(here)?;
        ids.retain(|id| mirror.coordinates(TRANSACTIONS, id));
        let mut imports = remote::transactions(&broker, &ids, unused_since).await;
        if remote::is_misdirected(&imports) {
            imports = remote::find_transactions(&mirror.source, &ids, unused_since).await;
        }
        let imports = imports.map_err(at_source)?;
        join_all(imports.into_iter().map(|one| mirror.import(one)))
            .await
            .into_iter()
            .try_for_each(|one| one.map_err(here))
    };
    let outcomes = join_all(remote::brokers(&mirror.source).into_iter().map(import_from)).await;
    Error::first_of(outcomes.into_iter().filter_map(Result::err).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_foreign_producer_waits_for_the_cutover_and_is_then_looked_up() {
        use Admission::{Hold, LookUp, Pass};
        use MirrorState::{Fencing, Forwarding, Mirroring};
        for (awaited, has_moved, admissions) in [
            (None, false, [Pass, Pass, Pass]),
            (Some(Mirroring), false, [Pass, Hold, Pass]),
            (Some(Forwarding), false, [Hold, Hold, Hold]),
            (Some(Fencing), true, [Hold, Hold, Hold]),
            (None, true, [LookUp, LookUp, Pass]),
        ] {
            let topics = Topics { awaited, has_moved };
            let found =
                [Known::Nothing, Known::Imported, Known::Another].map(|known| admission(known, topics));
            assert_eq!(found, admissions, "{topics:?}");
        }
    }
}
