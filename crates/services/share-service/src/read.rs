//! A fetch's visit to one share partition: gets the batches that the machine needs, and acquires records.
//!
//! The log is read outside of the share partition's lock, by one fetch at a time. What that fetch does not acquire is
//! cached for the next fetch, if the user's memory budget allows. A visit does not wait for the object store: it
//! returns the records that are available, and the rest are offered again once they are downloaded.

use std::sync::Arc;

use bytes::Bytes;
use chronik_broker_core::limits::INLINE_READ_BYTES_MAX;
use chronik_broker_core::replicas::read::{Batches, Read, ReadError};
use chronik_replica::share::{Delivery, Demand, LogBatch, Need, Refusal, Rules, SharePartition, Unpacked};
use chronik_runtime::owner::Owner;
use chronik_tier::reader::{Client, Waiter};
use chronik_types::{ErrorCode, Offset};

use super::queue::Queue;
use super::refusal;
use super::session::Session;

/// The most reads of one visit. Scattered records, or a long aborted transaction, would otherwise keep it from ending.
const ROUNDS_MAX: usize = 32;
/// The maximum number of reads of a visit while memory is short: enough to read a batch and to decompress it.
const ROUNDS_MIN: usize = 3;

/// The result of serving the state machine's [`Need`].
enum Supply {
    Batches(Vec<LogBatch>),
    Index(Unpacked),
    Later(Later),
}

/// The batches are being downloaded, or that has failed.
#[derive(Clone, Copy)]
struct Later {
    failure: Option<ErrorCode>,
    /// The first offset that can be read without the object store.
    local_start: Offset,
}

/// A guard that clears `is_reading`, so that other fetches can read even if this one fails or is dropped.
struct Reading<'a> {
    queue: &'a Queue,
    is_active: bool,
}

impl Drop for Reading<'_> {
    fn drop(&mut self) {
        if self.is_active {
            self.queue.change(|state, _| state.is_reading = false);
        }
    }
}

impl Queue {
    /// Acquires records for a session. If there is nothing more for it, the session joins the queue of waiters.
    ///
    /// # Errors
    /// This broker does not lead the partition, or cannot read it.
    pub async fn fetch(
        self: &Arc<Self>,
        owner: &Owner,
        session: &Session,
        demand: &Demand,
        rules: Rules,
    ) -> Result<Delivery, Refusal> {
        let mut reading = Reading { queue: self, is_active: false };
        let mut supply = None;
        let mut later = None;
        let mut rounds = 0;
        let mut has_unpacked = false;
        let mut keys_read_before = None;
        loop {
            let log = self.log_offsets()?;
            rounds += 1;
            let has_memory = self.coordinators.cluster.budget.has_room(&owner.party);
            if let Some(Supply::Later(download)) = supply {
                later = Some(download);
            }
            let readable_from = later.map_or(Offset::ZERO, |later| later.local_start);
            // A user who is over the memory budget may decompress only once in a visit, so that the visit does not wait
            // for its next turn with a decompressed batch in memory.
            has_unpacked |= match &supply {
                Some(Supply::Index(_)) => true,
                Some(Supply::Batches(batches)) => {
                    rules.is_ordered_by_key && !has_memory && !LogBatch::are_quick(batches)
                }
                _ => false,
            };
            let may_need =
                if has_memory { rounds <= ROUNDS_MAX } else { rounds <= ROUNDS_MIN && !has_unpacked };
            let outcome = self.try_change(|state, now| {
                state.is_reading &= !std::mem::take(&mut reading.is_active);
                state.last_fetch = now;
                state.waiters.resume();
                let may_acquire = state.is_open() && state.waiters.has(session.number);
                let (Some(machine), true) = (state.observe(log, self.env()), may_acquire) else {
                    state.waiters.wait(session.number);
                    return Ok(Delivery::default());
                };
                machine.set_rules(rules);
                keys_read_before = keys_read_before.or(machine.keys_read_end());
                match supply.take() {
                    Some(Supply::Batches(batches)) => machine.supply(batches),
                    Some(Supply::Index(index)) => machine.supply_index(index),
                    Some(Supply::Later(_)) | None => {}
                }
                let delivery = match machine.acquire(demand, now, may_need, readable_from) {
                    Ok(delivery) => delivery,
                    Err(need) => {
                        assert!(!state.is_reading, "one fetch reads at a time");
                        (state.is_reading, reading.is_active) = (true, true);
                        return Err(Some(need));
                    }
                };
                let has_more = machine.first_acquirable().is_some();
                let is_stuck = has_more && delivery.records == 0 && demand.at_least_one;
                if is_stuck && may_need && later.is_none() {
                    // Offsets without records were finished, which has moved the in-flight window. Try again.
                    return Err(None);
                }
                if !has_memory {
                    machine.drop_batches();
                }
                if is_stuck && machine.keys_read_end() > keys_read_before {
                    state.waiters.pause_briefly(now);
                } else if is_stuck {
                    state.waiters.pause(now);
                }
                if is_stuck || !has_more {
                    state.waiters.wait(session.number);
                }
                Ok(delivery)
            });
            supply = match outcome.unwrap_or_else(|| Ok(Delivery::default())) {
                Ok(delivery) => {
                    let failure =
                        if delivery.records == 0 { later.and_then(|later| later.failure) } else { None };
                    return failure.map_or(Ok(delivery), |code| Err(refusal(code)));
                }
                Err(None) => None,
                Err(Some(need)) => self.get(owner, need, rules).await?,
            };
        }
    }

    /// Estimates how many bytes a fetch could get, without reading. `None` if the fetch should not wait: more is
    /// available than one read returns, or there is no estimate, as after an error.
    pub fn available_bytes(&self, bytes_max: usize, rules: Rules) -> Option<usize> {
        let log = self.log_offsets().ok()?;
        let first = self
            .change(|state, _| state.observe(log, self.env()).and_then(|machine| machine.first_acquirable()));
        let Some(first) = first else { return Some(0) };
        let client = Client::ShareGroup(self.key.group.clone());
        let slice = self.wanted(&client, first, bytes_max, rules).plan().ok()??;
        (!slice.is_partial()).then(|| slice.size_hint())
    }

    /// Leaves the available records to other sessions, because they are fewer than this fetch's `min_bytes`.
    pub fn decline(&self, session: &Session) {
        self.change(|state, _| {
            state.waiters.resume();
            if state.machine.as_ref().and_then(SharePartition::first_acquirable).is_some() {
                state.waiters.decline(session.number);
            } else {
                state.waiters.wait(session.number);
            }
        });
    }

    /// Reads or decompresses the batches that the state machine needs. Returns `None` if the log or the leader epoch
    /// has changed meanwhile, so that the caller looks at the log again.
    async fn get(
        self: &Arc<Self>,
        owner: &Owner,
        need: Need,
        rules: Rules,
    ) -> Result<Option<Supply>, Refusal> {
        use ErrorCode::{FencedLeaderEpoch, NotLeaderOrFollower, OffsetOutOfRange};
        match need {
            Need::Read { from, bytes } => match self.read(owner, from, bytes, rules).await {
                Ok(supply) => Ok(Some(supply)),
                Err(FencedLeaderEpoch | NotLeaderOrFollower | OffsetOutOfRange) => Ok(None),
                Err(code) => Err(refusal(code)),
            },
            Need::Unpack(packed) => {
                let bytes = if packed.is_quick() { 0 } else { packed.unpacked_bytes() };
                let keep = self.keeper(owner);
                Ok(Some(Supply::Index(self.run(owner, bytes, move || packed.unpack(keep)).await)))
            }
        }
    }

    async fn read(
        self: &Arc<Self>,
        owner: &Owner,
        from: Offset,
        bytes_max: usize,
        rules: Rules,
    ) -> Result<Supply, ErrorCode> {
        let client = Client::ShareGroup(self.key.group.clone());
        let wake = || Waiter::new(self, |queue| queue.change(|state, _| state.waiters.resume()));
        let read = self.coordinators.replicas.read(self.wanted(&client, from, bytes_max, rules), Some(&wake));
        let Batches { bytes, aborted, .. } = match read.await {
            Err(ReadError::Remote { failure, local_start }) => {
                return Ok(Supply::Later(Later { failure, local_start }));
            }
            read => read.map_err(ReadError::code)?,
        };
        let read = self.coordinators.cluster.budget.keep_bytes(owner.party.clone(), bytes);
        let keep = self.keeper(owner);
        let bytes = LogBatch::split_bytes(&read);
        let mut batches = self.run(owner, bytes, move || LogBatch::split(&read, from, &aborted, keep)).await;
        if !rules.is_ordered_by_key {
            return Ok(Supply::Batches(batches));
        }
        let bytes = if LogBatch::are_quick(&batches) { 0 } else { LogBatch::unpacked_bytes(&batches) };
        let keep = self.keeper(owner);
        let unpack = move || {
            LogBatch::unpack_all(&mut batches, keep);
            batches
        };
        Ok(Supply::Batches(self.run(owner, bytes, unpack).await))
    }

    fn wanted<'a>(&'a self, client: &'a Client, from: Offset, bytes_max: usize, rules: Rules) -> Read<'a> {
        Read {
            partition: &self.source,
            epoch: self.epoch(),
            client,
            from,
            bytes_max,
            read_committed: rules.read_committed,
            reaches_log_end: false,
            inline_bytes_max: INLINE_READ_BYTES_MAX,
        }
    }

    /// Returns a function that charges a buffer to `owner`'s memory budget.
    fn keeper(&self, owner: &Owner) -> impl Fn(Vec<u8>) -> Bytes + use<> {
        let budget = self.coordinators.cluster.budget.clone();
        let party = owner.party.clone();
        move |bytes| budget.keep_bytes(party.clone(), bytes)
    }

    /// Runs `work` inline if it needs no working memory (`bytes` is 0). Otherwise queues it for a compute thread.
    async fn run<T: Send + 'static>(
        &self,
        owner: &Owner,
        bytes: usize,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        if bytes == 0 { work() } else { self.coordinators.cluster.compute(owner, bytes, work).await }
    }
}
