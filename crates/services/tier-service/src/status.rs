//! What a broker reports of tiered storage: the gauges by topic, and the answer to DescribeTiering that `chronik tier
//! status`, `recall`, `doctor` and the console read.

use std::sync::Arc;

use chronik_calls::storage::{TierState, TieredPartition, TieredReplica};
use chronik_log::Log;
use chronik_replica::partition::Partition;
use chronik_tier::{Lineage, Segments, TopicMetrics};
use chronik_types::{LeaderEpoch, Millis, Offset};

use super::Tiering;

/// Work that has failed this often in a row is reported. A recall is reported at its first failure, since an operator
/// waits for it.
const FAILURES_BEFORE_REPORT: u32 = 3;

/// What a partition adds to its topic's gauges.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Amounts {
    remote_bytes: i64,
    remote_segments: i64,
    unlisted_offsets: i64,
    lag_bytes: i64,
    lag_segments: i64,
    /// The largest timestamp of the first closed segment that is not uploaded.
    lag_since: Option<Millis>,
}

impl Amounts {
    /// Takes new values, and moves the topic's gauges by the difference.
    pub(super) fn replace(&mut self, new: Amounts, metrics: &TopicMetrics) {
        let old = std::mem::replace(self, new);
        metrics.remote_bytes.inc_by(new.remote_bytes - old.remote_bytes);
        metrics.remote_segments.inc_by(new.remote_segments - old.remote_segments);
        metrics.unlisted_offsets.inc_by(new.unlisted_offsets - old.unlisted_offsets);
        metrics.copy_lag_bytes.inc_by(new.lag_bytes - old.lag_bytes);
        metrics.copy_lag_segments.inc_by(new.lag_segments - old.lag_segments);
    }
}

impl Tiering {
    /// Measures a replica; a follower counts nothing. Returns `None` while its catalog is not loaded. Blocks.
    pub(super) fn measure(&self, partition: &Partition, leads: bool) -> Option<Amounts> {
        let measured = partition.with_log(|log, _| {
            let lineage = Lineage::of(log);
            let local_start = log.local_start_offset();
            let remote_part = Lineage { end: local_start, ..lineage.clone() };
            let of_catalog = |all: &Segments| {
                (
                    all.size_bytes(),
                    all.count(),
                    all.covered(&lineage, local_start),
                    unlisted(all, &remote_part),
                )
            };
            let (bytes, count, covered, unlisted_offsets) =
                self.remote.with(partition.topic_id, partition.name.partition, of_catalog)?;
            if !leads {
                return Some(Amounts::default());
            }
            let (lag_segments, lag_bytes) =
                if log.is_offloaded() { log.closed_after(covered) } else { (0, 0) };
            let first = log.local_segments(covered, lag_segments.min(1)).unwrap_or_default();
            Some(Amounts {
                remote_bytes: bytes.cast_signed(),
                remote_segments: count as i64,
                unlisted_offsets,
                lag_bytes: lag_bytes.cast_signed(),
                lag_segments: lag_segments as i64,
                lag_since: first.first().map(|segment| segment.max_timestamp),
            })
        });
        measured.flatten()
    }

    /// Returns this broker's counts of requests to the store, and the state of each tiered replica in `partitions`.
    pub fn describe(&self, partitions: &[Arc<Partition>]) -> TierState {
        let counters = self.remote.bucket.counters();
        let mut state = TierState {
            has_store: true,
            gets: counters.gets.get().cast_signed(),
            puts: counters.puts.get().cast_signed(),
            deletes: counters.deletes.get().cast_signed(),
            lists: counters.lists.get().cast_signed(),
            failures: counters.failures.get().cast_signed(),
            failure: self
                .store_failure()
                .or_else(|| counters.failure.lock().clone())
                .unwrap_or_default()
                .into(),
            ..TierState::default()
        };
        for partition in partitions {
            let leads = partition.check_leads(LeaderEpoch::NONE).is_ok();
            let failures_min =
                if partition.settings().topic.remote_copy_disabled { 1 } else { FAILURES_BEFORE_REPORT };
            let (amounts, failure) =
                self.last_seen((partition.topic_id, partition.name.partition), failures_min);
            partition.with_log(|log, high_watermark| {
                if log.is_tiered() {
                    let failure = failure.unwrap_or_default().into();
                    state.replicas.push(TieredReplica { failure, ..self.describe_replica(partition, log) });
                    if leads {
                        state.partitions.extend(self.describe_led(partition, log, high_watermark, amounts));
                    }
                }
            });
        }
        state
    }

    fn describe_replica(&self, partition: &Partition, log: &Log) -> TieredReplica {
        let remote_part = Lineage { end: log.local_start_offset(), ..Lineage::of(log) };
        let missing =
            self.remote.with(partition.topic_id, partition.name.partition, |all| all.size_in(&remote_part));
        TieredReplica {
            topic: (&*partition.name.topic).into(),
            partition_index: partition.name.partition,
            missing_bytes: missing.map_or(-1, u64::cast_signed),
            is_recalled: !log.is_offloaded() && log.recall_end().is_none(),
            ..TieredReplica::default()
        }
    }

    fn describe_led(
        &self,
        partition: &Partition,
        log: &Log,
        end: Offset,
        amounts: Amounts,
    ) -> Option<TieredPartition> {
        let lineage = Lineage::of(log);
        let remote_part = Lineage { end: log.local_start_offset(), ..lineage.clone() };
        let settles_at = self.remote.distrusted_until(partition.topic_id).unwrap_or_default();
        let settles_in = settles_at.saturating_sub(self.env().elapsed());
        self.remote.with(partition.topic_id, partition.name.partition, |segments| TieredPartition {
            unlisted_offsets: unlisted(segments, &remote_part),
            settles_in_ms: i64::try_from(settles_in.as_millis()).unwrap_or(i64::MAX),
            topic: (&*partition.name.topic).into(),
            partition_index: partition.name.partition,
            start: lineage.start,
            local_start: log.local_start_offset(),
            uploaded_end: segments.uploaded_end(&lineage).unwrap_or(lineage.start),
            end,
            local_bytes: log.size_bytes().cast_signed(),
            remote_bytes: segments.size_bytes().cast_signed(),
            segments: segments.count() as i32,
            restored_segments: segments.restored().filter(|segment| segment.end > lineage.start).count()
                as i32,
            lag_bytes: amounts.lag_bytes,
            lag_ms: amounts.lag_since.map_or(0, |since| self.env().now().0.saturating_sub(since.0).max(0)),
        })
    }
}

/// Returns the number of offsets in a log's `remote_part` that no segment in the catalog covers.
fn unlisted(segments: &Segments, remote_part: &Lineage) -> i64 {
    let listed = segments.spans(remote_part, remote_part.start).map(|span| span.end.0 - span.start.0);
    (remote_part.end.0 - remote_part.start.0 - listed.sum::<i64>()).max(0)
}
