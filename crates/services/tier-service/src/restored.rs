//! Handles a read-only topic that `chronik tier restore` fills (docs/design/tier-restore.md). The leader moves its
//! empty local log to the end offset of the segments that the command has added to the catalog, and then its followers
//! do. The same happens to an undeleted partition of which no broker has kept a log.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use chronik_log::RemotePart;
use chronik_tier::Origin;
use chronik_tier::RemoteSegment;
use chronik_tier::restore::restored_range;
use chronik_types::LeaderEpoch;
use chronik_types::Offset;

use super::Failure;
use super::job::Job;
use crate::Tiering;

impl Job {
    pub(super) async fn take_over_restored(&mut self, epoch: LeaderEpoch) -> Result<(), Failure> {
        let (lineage, local_start) = self.lineage().await?;
        let (range, last) = self.segments(|segments| {
            let (range, last) = restored_range(lineage.start, segments.finished());
            (range, last.cloned())
        })?;
        if range.end <= lineage.end || local_start < lineage.end {
            return Ok(());
        }
        let remote = self.tiering.remote_part(range, last.as_deref()).await?;
        let partition = Arc::clone(&self.partition);
        let now = self.tiering.env().now();
        let start = move || partition.start_after_remote(epoch, lineage.end, &remote, now);
        if self.tiering.cluster.run_maintenance(start).await? { Ok(()) } else { Err(Failure::Stale) }
    }
}

impl Tiering {
    /// Returns the leader epochs and producer state that a replica needs to start its log after the remote `offsets`.
    /// `last` is the segment in which those offsets end.
    pub(super) async fn remote_part(
        &self,
        offsets: Range<Offset>,
        last: Option<&RemoteSegment>,
    ) -> Result<RemotePart, Failure> {
        let mut epochs = vec![(Origin::EPOCH, offsets.start)];
        let mut producer_snapshot = Bytes::new();
        if let Some(last) = last {
            let indexes = self.remote.bucket.open(last).await?.indexes().await?;
            if !last.is_foreign() {
                let damaged =
                    || Failure::Other(format!("the leader epochs of segment {} are damaged", last.id));
                epochs = indexes.epochs().ok_or_else(damaged)?;
            }
            producer_snapshot = indexes.producer_snapshot;
        }
        Ok(RemotePart { start: offsets.start, end: offsets.end, epochs, producer_snapshot })
    }
}
