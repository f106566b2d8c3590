//! Retention of a tiered log as a whole (`RemoteLogManager.RLMExpirationTask`): the leader raises the log's start, and
//! then deletes the remote segments that lie below it.

use std::sync::Arc;
use std::time::Duration;

use chronik_config::TopicConfig;
use chronik_log::Log;
use chronik_runtime::wait::Wait;
use chronik_tier::planner::{self, Limits, Local};
use chronik_tier::{Lineage, PartitionId, RemoteSegment};
use chronik_types::LeaderEpoch;
use chronik_types::permit::Reason;
use chronik_types::{Millis, Offset};

use super::Failure;
use super::catalogs::RECORDS_MAX;
use super::job::Job;
use crate::Tiering;

/// How long followers get to adopt a new log start offset before the segments below it are deleted. A follower that
/// misses it fails its consumers' fetches below that offset until it catches up. If it becomes the leader, it takes the
/// offset from the catalog.
const FOLLOWERS_WAIT: Duration = Duration::from_secs(1);

/// The outcome of applying retention to a tiered log.
pub(super) struct Expiries {
    /// The log start offset that each reason for deletion would give on its own.
    pub(super) starts: [(Reason, Offset); 3],
    /// The time at which time-based retention will next raise the start.
    deadline: Option<Millis>,
    pub(super) lineage: Lineage,
}

impl Tiering {
    /// Applies retention to the remote segments below `bound`. Returns `None` while the catalog is not loaded.
    pub(super) fn plan_expiry(
        &self,
        id: &PartitionId,
        topic: &TopicConfig,
        log: &mut Log,
        (bound, now): (Offset, Millis),
    ) -> Option<Expiries> {
        let lineage = Lineage::of(log);
        let Limits { ms, bytes } = Limits::of_retention(topic);
        let (former, by_size, by_time) = self.remote.with(id.topic_id, id.index, |segments| {
            let uploaded_end = segments.uploaded_end(&lineage).unwrap_or(lineage.start);
            let uploaded_end =
                if chronik_types::planted!(CountUploadedTwice) { lineage.start } else { uploaded_end };
            let bytes_not_uploaded = log.size_from(uploaded_end);
            let local = Local { start: log.local_start_offset(), high_watermark: bound, bytes_not_uploaded };
            let expire = |ms, bytes| planner::expire(segments, &lineage, local, Limits { ms, bytes }, now);
            (expire(None, None), expire(None, bytes), expire(ms, None))
        })?;
        let starts = [
            (Reason::LeaderStart, former.start),
            (Reason::RetentionSize, by_size.start),
            (Reason::RetentionTime, by_time.start),
        ];
        Some(Expiries { starts, deadline: by_time.deadline, lineage })
    }
}

impl Job {
    pub(super) async fn expire(&mut self, epoch: LeaderEpoch) -> Result<(), Failure> {
        let tiering = Arc::clone(&self.tiering);
        let id = self.id.clone();
        let settings = self.partition.settings();
        let plan = move |log: &mut Log, high_watermark| {
            let bound = log.retained_from().min(high_watermark);
            Ok(tiering.plan_expiry(
                &id,
                &settings.topic,
                log,
                (bound, tiering.cluster.clocks.expiry_time(tiering.env())),
            ))
        };
        let Expiries { starts, deadline, mut lineage } = self.with_log(plan).await?.ok_or(Failure::Stale)?;
        self.wake_at(deadline);
        let obsolete_segments = |lineage: &Lineage| {
            let mut found = self.segments(|segments| planner::obsolete(segments, lineage, RECORDS_MAX))?;
            // Keep the segments of later epochs. After an unclean election, a later leader may upload other records
            // below this leader's start offset.
            found.retain(|segment| !has_later_epoch(segment, epoch));
            Ok::<_, Failure>(found)
        };
        if starts.iter().all(|(_, start)| *start == lineage.start) && obsolete_segments(&lineage)?.is_empty()
        {
            return Ok(());
        }
        // This also persists a log start offset that DeleteRecords or a former leader has set.
        let partition = Arc::clone(&self.partition);
        let raise = move || partition.raise_start(epoch, &starts);
        let raised = self.tiering.cluster.run_maintenance(raise).await;
        lineage.start = raised.map_err(|_| Failure::Stale)?.min(lineage.end);
        let wait = Wait::new();
        self.partition.await_deletion(lineage.start, &wait).map_err(|_| Failure::Stale)?;
        self.tiering.cluster.wait_for(&wait, FOLLOWERS_WAIT).await;
        self.tiering.delete(Reason::Obsolete, &obsolete_segments(&lineage)?).await.map(drop)
    }
}

/// Whether a segment has records of a leader epoch after `epoch`.
fn has_later_epoch(segment: &RemoteSegment, epoch: LeaderEpoch) -> bool {
    segment.epochs.iter().any(|(of, _)| *of > epoch)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::segment;

    #[test]
    fn a_leader_spares_a_segment_with_any_record_of_a_later_epoch() {
        let cases: [(&[i32], bool); 5] =
            [(&[3], false), (&[3, 5], false), (&[5, 6], true), (&[6], true), (&[-1], false)];
        for (epochs, is_spared) in cases {
            assert_eq!(has_later_epoch(&segment(0..10, epochs), LeaderEpoch(5)), is_spared, "{epochs:?}");
        }
    }
}
