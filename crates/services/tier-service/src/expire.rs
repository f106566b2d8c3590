//! Retention of a tiered log as a whole (`RemoteLogManager.RLMExpirationTask`): the leader raises the log's start, and
//! then deletes the remote segments that lie below it.

use std::sync::Arc;
use std::time::Duration;

use chronik_runtime::wait::Wait;
use chronik_tier::Lineage;
use chronik_tier::planner::{self, Limits, Local};
use chronik_types::LeaderEpoch;

use super::Failure;
use super::catalogs::RECORDS_MAX;
use super::job::Job;

/// How long followers get to adopt a new start before the segments go. One that misses it fails its consumers' fetches
/// below that start until it has it, and takes it from the catalog if it becomes the leader.
const FOLLOWERS_WAIT: Duration = Duration::from_secs(1);

impl Job {
    pub(super) async fn expire(&mut self, epoch: LeaderEpoch) -> Result<(), Failure> {
        let tiering = Arc::clone(&self.tiering);
        let id = self.id.clone();
        let limits = Limits::of_retention(&self.partition.settings().topic);
        let plan = move |log: &mut chronik_log::Log, high_watermark| {
            let lineage = Lineage::of(log);
            let start = log.local_start_offset();
            let high_watermark = log.retained_from().min(high_watermark);
            Ok(tiering.remote.with(id.topic_id, id.index, |segments| {
                let uploaded_end = segments.uploaded_end(&lineage).unwrap_or(lineage.start);
                let uploaded_end =
                    if chronik_types::planted!(CountUploadedTwice) { lineage.start } else { uploaded_end };
                let local = Local { start, high_watermark, bytes_not_uploaded: log.size_from(uploaded_end) };
                let now = tiering.cluster.clocks.expiry_time(tiering.env());
                (planner::expire(segments, &lineage, local, limits, now), lineage.clone())
            }))
        };
        let (expiry, mut lineage) = self.with_log(plan).await?.ok_or(Failure::Stale)?;
        self.wake_at(expiry.deadline);
        let obsolete_segments = |lineage: &Lineage| {
            let mut found = self.segments(|segments| planner::obsolete(segments, lineage, RECORDS_MAX))?;
            // After an unclean election, a later leader uploads other records below this one's start.
            found.retain(|segment| segment.epochs.iter().all(|(of, _)| *of <= epoch));
            Ok::<_, Failure>(found)
        };
        if expiry.start == lineage.start && obsolete_segments(&lineage)?.is_empty() {
            return Ok(());
        }
        // This also makes a start durable that DeleteRecords or a former leader has set.
        let partition = Arc::clone(&self.partition);
        let raise = move || partition.raise_start(epoch, expiry.start);
        let raised = self.tiering.cluster.run_maintenance(raise).await;
        lineage.start = raised.map_err(|_| Failure::Stale)?.min(lineage.end);
        let wait = Wait::new();
        self.partition.await_deletion(lineage.start, &wait).map_err(|_| Failure::Stale)?;
        self.tiering.cluster.wait_for(&wait, FOLLOWERS_WAIT).await;
        self.delete(&obsolete_segments(&lineage)?).await
    }
}
