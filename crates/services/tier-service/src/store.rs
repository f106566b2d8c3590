//! Decides whether this broker may write to its object store. The store must be the cluster's, and must accept writes.
//!
//! An empty mount point or a mistyped prefix also looks like a working store. So the catalog records a store id, and a
//! broker checks for the object with that id before and after each upload, and before it deletes or saves.
//!
//! A failed upload counts as an outage only if a probe fails too; otherwise it affects only its partition. During an
//! outage no upload starts, so `__remote_log_metadata` does not grow, and only [`run`] probes the store.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use chronik_broker_core::replicas::replication::Key;
use chronik_broker_core::supervisor::{Context, Problem};
use chronik_tier::Record;
use chronik_tier::bucket::{self, OWN_FOLDER, StoreId, identity_object};
use chronik_types::SortedSet;
use uuid::Uuid;

use super::job::Job;
use super::{Failure, Tiering, is_chronik};

/// How many of the catalog's segments are looked for in a store without an identity.
const SAMPLE_MAX: usize = 16;
/// Missing probes of other brokers are reported only after this many attempts.
const ATTEMPTS_BEFORE_REPORT: u32 = 3;
/// How long a trial of the store may take.
const TRIAL_TIMEOUT: Duration = Duration::from_secs(4);

/// The health of this broker's object store.
#[derive(Default)]
pub(super) struct Health {
    is_usable: bool,
    /// Why the store is not usable; `None` also before the first answer.
    failure: Option<String>,
    /// Whether an upload has failed since the last probe.
    is_suspect: bool,
    /// The replicas that get a job once the store is usable.
    waiting: SortedSet<Key>,
}

/// Examines the store until it is usable, and again after each failure or when the catalog's store id changes.
pub(super) async fn run(tiering: Arc<Tiering>, context: Context) -> Result<Infallible, Problem> {
    let proposal = StoreId(Uuid::from_u128(tiering.env().random()));
    let mut failures = 0;
    loop {
        let mut pause = tiering.tick();
        let is_suspect = std::mem::take(&mut tiering.store.lock().is_suspect);
        let is_renamed = tiering.remote.named_store() != tiering.remote.confirmed_store();
        if is_suspect || is_renamed || !tiering.is_store_usable() {
            match tiering.examine_store(proposal, is_suspect).await {
                Ok(()) => {
                    failures = 0;
                    tiering.resume();
                }
                Err(Failure::Stale) => {}
                Err(failure) => {
                    failures += 1;
                    if failures > ATTEMPTS_BEFORE_REPORT || !matches!(failure, Failure::Unshared { .. }) {
                        tiering.suspend(&failure);
                        pause = tiering.backoff(failures);
                    }
                }
            }
        }
        let problem = |reason| {
            Problem::new(
                reason,
                "nothing is uploaded meanwhile; run `chronik doctor` to test the object store",
            )
        };
        context.monitor.report("store", tiering.store_failure().map(problem));
        tiering.env().sleep(pause).await;
    }
}

impl Job {
    /// Whether the store takes uploads. If not, the replica gets a job as soon as it does.
    pub(super) fn may_upload(&self) -> bool {
        let mut health = self.tiering.store.lock();
        if !health.is_usable {
            health.waiting.insert((self.id.topic_id, self.id.index));
        }
        health.is_usable && self.tiering.owns_bucket()
    }
}

impl Tiering {
    /// Writes, reads, lists and deletes a small object. This tests the store even before a topic is tiered, when there
    /// are no uploads or probes yet.
    ///
    /// # Errors
    /// Which of these failed, and why.
    pub async fn try_store(&self) -> Result<(), String> {
        let bucket = &self.remote.bucket;
        // Trials that overlap must not delete each other's objects.
        let name = format!("{OWN_FOLDER}trials/{}", Uuid::from_u128(self.env().random()));
        let failed =
            |verb: &'static str| move |error: bucket::Error| format!("cannot {verb} an object: {error}");
        let trial = async {
            bucket.put_object(&name, "\n".into()).await.map_err(failed("write"))?;
            let read = bucket.get_object(&name).await.map_err(failed("read"));
            let listed = bucket.list_objects(&name).await.map_err(failed("list"));
            let deleted = bucket.delete_object(&name).await.map_err(failed("delete"));
            read.and(listed).and(deleted)
        };
        let outcome = self.env().timeout(TRIAL_TIMEOUT, trial).await;
        outcome
            .unwrap_or_else(|| Err(format!("it does not answer within {} seconds", TRIAL_TIMEOUT.as_secs())))
    }

    pub(super) fn is_store_usable(&self) -> bool {
        self.store.lock().is_usable
    }

    /// Returns why the store cannot be used.
    pub(super) fn store_failure(&self) -> Option<String> {
        self.store.lock().failure.clone()
    }

    /// Checks that the store still has the cluster's store id, and suspends uploads if the check fails.
    ///
    /// Errors: `Stale` if the id was not confirmed before, `WrongStore` if the store lacks it, or `Store`.
    pub(super) async fn confirm_store(&self) -> Result<(), Failure> {
        let id = self.remote.confirmed_store().ok_or(Failure::Stale)?;
        self.find_identity(id).await.inspect_err(|failure| self.suspend(failure))
    }

    /// Has [`run`] find out whether an upload has failed because the store takes no writes.
    pub(super) fn suspect_store(&self) {
        self.store.lock().is_suspect = true;
    }

    fn suspend(&self, failure: &Failure) {
        let mut health = self.store.lock();
        health.is_usable = false;
        health.failure = Some(failure.to_string());
    }

    fn resume(&self) {
        let mut health = self.store.lock();
        health.is_usable = true;
        health.failure = None;
        let waiting = std::mem::take(&mut health.waiting);
        drop(health);
        for (topic_id, index) in waiting {
            self.remote.touch(topic_id, index);
        }
    }

    /// Checks that the store has the cluster's store id, proposing one if there is none yet. After a failure it also
    /// checks that the store accepts writes.
    ///
    /// Errors: `Stale` while the catalog is loading; otherwise why the store cannot be used.
    async fn examine_store(&self, proposal: StoreId, is_suspect: bool) -> Result<(), Failure> {
        let id = match self.remote.named_store() {
            Some(id) => id,
            None => self.name_store(proposal).await?,
        };
        self.find_identity(id).await?;
        if is_suspect || self.store_failure().is_some() {
            self.probe().await?;
        }
        Ok(())
    }

    async fn find_identity(&self, id: StoreId) -> Result<(), Failure> {
        let bucket = &self.remote.bucket;
        let is_found = bucket.has_identity(id).await?;
        self.remote.set_confirmed_store(is_found.then_some(id));
        if is_found {
            return Ok(());
        }
        bucket.counters().failures.inc();
        Err(Failure::WrongStore(format!("the object {}{}", bucket.prefix(), identity_object(id))))
    }

    async fn probe(&self) -> Result<(), Failure> {
        let topic = self.metadata_topic().ok_or(Failure::Stale)?;
        Ok(self.remote.bucket.put_probe(topic, self.cluster.node_id()).await?)
    }

    /// Checks that this broker's store is the cluster's, and proposes an id for it. Returns the id that the catalog
    /// then has, which may be another broker's proposal.
    async fn name_store(&self, proposal: StoreId) -> Result<StoreId, Failure> {
        let bucket = &self.remote.bucket;
        let sample = self.remote.sample(SAMPLE_MAX).ok_or(Failure::Stale)?;
        // The catalog has lost the record of the store id, but this broker remembers the id.
        if let Some(id) = self.remote.confirmed_store() {
            self.write(&[Record::Store(id)]).await?;
            return self.remote.named_store().ok_or(Failure::Stale);
        }
        let mut found = 0;
        for segment in &sample {
            found += usize::from(bucket.has_segment(segment).await?);
        }
        match sample.first() {
            Some(segment) if found == 0 => {
                return Err(Failure::WrongStore(format!(
                    "its segments, such as {}",
                    bucket.keys(segment)[0]
                )));
            }
            Some(_) if found == sample.len() => {}
            // Finding only some segments proves nothing: a broker with the wrong store finds those that it has uploaded
            // itself.
            _ => self.check_is_shared().await?,
        }
        bucket.add_identity(proposal, &self.cluster.cluster_id).await?;
        self.write(&[Record::Store(proposal)]).await?;
        let named = self.remote.named_store().ok_or(Failure::Stale)?;
        if named != proposal {
            bucket.delete_object(&identity_object(proposal)).await?;
        }
        Ok(named)
    }

    /// Checks that a majority of the running brokers with tiered storage have written a probe to this store.
    async fn check_is_shared(&self) -> Result<(), Failure> {
        self.probe().await?;
        let topic = self.metadata_topic().ok_or(Failure::Stale)?;
        let probes = self.remote.bucket.list_probes(topic).await?;
        let image = self.cluster.image();
        let running =
            image.state.brokers().filter(|broker| !broker.fenced && is_chronik(&image.state, broker.id));
        let running: SortedSet<_> = running.map(|broker| broker.id).collect();
        let sharing = running.intersection(&probes).count();
        if 2 * sharing > running.len() {
            return Ok(());
        }
        Err(Failure::Unshared { sharing, brokers: running.len() })
    }
}
