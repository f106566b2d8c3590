//! Refuses to go on with tiered topics on a single broker that was started on an old copy of its disk.
//!
//! It would hand out offsets and leader epochs that the bucket has for other records, and nothing could tell the two
//! apart afterwards. So it first looks for a segment that its catalog lacks and that is ahead of its log. Until it has
//! found none, its store is not confirmed, so it neither writes nor deletes there. If it finds one, it also refuses
//! records, which leaves the logs as a recovery of the quorum needs them.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use chronik_broker_core::produce::{Arrival, ProduceHook, Refused, Route};
use chronik_config::TopicConfig;
use chronik_metadata::cluster::LogEnd;
use chronik_runtime::tasks::Tasks;
use chronik_runtime::wait::{Changes, unless, until};
use chronik_tier::PartitionId;
use chronik_tier::bucket::Error;
use chronik_types::{ErrorCode, Name};
use futures_util::future::BoxFuture;

use super::recovery::{id_of, is_ahead};
use super::{Failure, Tiering};

/// How long producers wait for the check. An outage of the store must not stop them.
const HOLD_MAX: Duration = Duration::from_secs(3);

/// Where the tiered logs ended at this broker's start, by topic.
pub(super) type LogEnds = Vec<(PartitionId, LogEnd)>;

/// The state of the check, which is made once in a run.
#[derive(Default)]
pub(super) struct Check {
    /// Set when it is done: why the broker refuses, if it does.
    refusal: OnceLock<Option<String>>,
    /// Whether producers wait for it no longer.
    is_released: AtomicBool,
    released: Changes,
}

impl Check {
    pub(super) fn is_passed(&self) -> bool {
        self.refusal.get() == Some(&None)
    }

    fn holds(&self) -> bool {
        !self.is_released.load(Ordering::Acquire)
    }

    fn release(&self) {
        self.is_released.store(true, Ordering::Release);
        self.released.notify();
    }

    fn finish(&self, refusal: Option<String>) {
        self.refusal.get_or_init(|| refusal);
        self.release();
    }
}

impl Tiering {
    /// Returns the logs to check. There are none if other brokers may be ahead, or if a recovery compares them.
    pub(super) async fn begin_rollback_check(self: &Arc<Self>, tasks: &Arc<Tasks>) -> LogEnds {
        let image = self.cluster.image();
        let mut ends = Vec::new();
        if image.state.brokers().len() == 1 && !image.state.is_recovering() {
            let mut tiered = self.replicas.partitions.all();
            // A mirror's log gets the same records again.
            tiered.retain(|it| {
                it.settings().topic.remote_storage && image.state.mirrored(&it.name.topic).is_none()
            });
            let read = move || tiered.iter().filter_map(|it| Some((id_of(it), it.log_end()?))).collect();
            ends = self.cluster.run_maintenance(read).await;
        }
        ends.sort_by_key(|(id, _): &(PartitionId, LogEnd)| id.topic_id);
        if ends.is_empty() {
            self.rollback.finish(None);
        }
        let here = Arc::clone(self);
        tasks.spawn(async move {
            here.env().sleep(HOLD_MAX).await;
            here.rollback.release();
        });
        ends
    }

    /// Errors: `Other` if the bucket is ahead; `Stale` while the catalog is loading; `Store`.
    pub(super) async fn check_rollback(&self, ends: &LogEnds) -> Result<(), Failure> {
        if self.rollback.refusal.get().is_none() {
            let refusal = self.find_ahead(ends).await?.map(|(id, end)| {
                format!(
                    "the bucket has later records of {id} than its log, which ended at offset {} when this node started, \
                     as after a restore from a backup. Tiered topics take no records, and the bucket is left alone. \
                     Export any records that they have taken since that start, then stop the node and run \
                     `chronik cluster recover-quorum`",
                    end.offset
                )
            });
            self.rollback.finish(refusal);
        }
        self.rollback.refusal.get().cloned().flatten().map_or(Ok(()), |why| Err(Failure::Other(why)))
    }

    async fn find_ahead<'a>(&self, ends: &'a LogEnds) -> Result<Option<&'a (PartitionId, LogEnd)>, Failure> {
        let bucket = &self.remote.bucket;
        for of_topic in ends.chunk_by(|one, next| one.0.topic_id == next.0.topic_id) {
            let listed = bucket.list(Some(&of_topic[0].0.topic)).await?.segments;
            for log @ (id, end) in of_topic {
                let Some(last) = listed.iter().rfind(|one| one.is_complete && one.partition == *id) else {
                    continue;
                };
                let is_known = self.remote.with(id.topic_id, id.index, |all| all.get(last.id).is_some());
                if is_known.ok_or(Failure::Stale)? {
                    continue;
                }
                let segment = match bucket.describe(last).await {
                    Err(Error::Missing(_) | Error::Damaged { .. }) => continue,
                    described => described?.segment,
                };
                // A former mirror's source may tier the same topic under this prefix.
                if is_ahead(&segment, *end) && !self.load_saved().await?.1.contains(&id.topic_id) {
                    return Ok(Some(log));
                }
            }
        }
        Ok(None)
    }
}

impl ProduceHook for Tiering {
    fn hold(
        &self,
        mut topics: &mut dyn Iterator<Item = Name>,
        timeout: Duration,
    ) -> Option<BoxFuture<'static, ()>> {
        if !self.rollback.holds() {
            return None;
        }
        let cluster = Arc::clone(&self.cluster);
        let image = cluster.image();
        if !Iterator::any(&mut topics, |topic| cluster.topic_config(&image, &topic).remote_storage) {
            return None;
        }
        let check = Arc::clone(&self.rollback);
        Some(Box::pin(async move {
            let released = until(|| check.released.next(), || (!check.holds()).then_some(()));
            unless(released, cluster.env.sleep(timeout)).await;
        }))
    }

    fn applies_to(&self, topic: &TopicConfig) -> bool {
        topic.remote_storage && !self.rollback.is_passed()
    }

    fn admit(&self, _: &mut Arrival<'_>) -> Result<Route, Refused> {
        match self.rollback.refusal.get() {
            Some(Some(why)) => Err(Refused::new(ErrorCode::PolicyViolation, why)),
            None if self.rollback.holds() => {
                Err(Refused::retriable("the broker is still comparing its logs with the bucket"))
            }
            _ => Ok(Route::Append),
        }
    }
}
