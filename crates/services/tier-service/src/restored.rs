//! Handles a read-only topic that `chronik tier restore` fills (docs/design/tier-restore.md). The leader moves its
//! empty local log to the end offset of the segments that the command has added to the catalog, and then its followers
//! do.

use std::sync::Arc;

use bytes::Bytes;
use chronik_log::RemotePart;
use chronik_tier::Origin;
use chronik_tier::restore::restored_range;
use chronik_types::LeaderEpoch;

use super::Failure;
use super::job::Job;

impl Job {
    pub(super) async fn take_over_restored(&mut self, epoch: LeaderEpoch) -> Result<(), Failure> {
        let (lineage, _) = self.lineage().await?;
        let (range, last) = self.segments(|segments| {
            let (range, last) = restored_range(lineage.start, segments.finished());
            (range, last.cloned())
        })?;
        if range.end <= lineage.end {
            return Ok(());
        }
        let producer_snapshot = match last {
            Some(last) => self.tiering.remote.bucket.open(&last).await?.indexes().await?.producer_snapshot,
            None => Bytes::new(),
        };
        let epochs = vec![(Origin::EPOCH, range.start)];
        let remote = RemotePart { start: range.start, end: range.end, epochs, producer_snapshot };
        let partition = Arc::clone(&self.partition);
        let now = self.tiering.env().now();
        let start = move || partition.start_behind(epoch, lineage.end, &remote, now);
        if self.tiering.cluster.run_maintenance(start).await? { Ok(()) } else { Err(Failure::Stale) }
    }
}
