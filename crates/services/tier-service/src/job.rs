//! One job of a tiered replica: a bounded amount of its expiry, upload and rewrite work.
//!
//! A leader plans only when its catalog has everything that was committed before it began to lead, and its job is
//! dropped when it stops leading. Nothing depends on that for safety: a deposed leader's records are valid too, since
//! only committed offsets are uploaded and segments are looked up by leader epoch.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use chronik_broker_core::jobs::{Lane, Role, Wish};
use chronik_config::Writer;
use chronik_log::{Log, LogError};
use chronik_replica::partition::Partition;
use chronik_tier::{
    Lineage, PartitionId, Record, RemoteSegment, SegmentId, SegmentState, Segments, TopicMetrics,
};
use chronik_types::permit::Reason;
use chronik_types::{LeaderEpoch, Millis, Offset, SortedMap};
use futures_util::future::{Either, select};

use super::catalogs::RECORDS_MAX;
use super::{Failure, Tiering};

/// A replica's job.
pub(super) struct Job {
    pub(super) tiering: Arc<Tiering>,
    pub(super) partition: Arc<Partition>,
    pub(super) id: PartitionId,
    /// The leader epoch, if the replica leads.
    pub(super) leads: Option<LeaderEpoch>,
    pub(super) memory: Box<Memory>,
    /// Whether the job may merge or compact remote segments, or recall them (download them back into the local log).
    pub(super) may_rewrite: bool,
    pub(super) wish: Wish,
}

/// The state that a replica keeps between its jobs, for as long as its role (leader or follower) lasts.
pub(super) struct Memory {
    /// The elapsed time at which the role was noticed.
    since: Duration,
    pub(super) metrics: Arc<TopicMetrics>,
    /// The base offset of the active segment, if it has records, and when a job first saw records in it. `None` until a
    /// job has checked.
    pub(super) active: Option<(Option<Offset>, Millis)>,
    /// The uploads that were begun and not finished, each with the elapsed time at which it was noticed.
    pub(super) unfinished: SortedMap<SegmentId, Duration>,
    /// Segments that end at or below this offset are not merged.
    pub(super) merged_from: Offset,
    /// The offset below which the remote part is compacted, and the segments that hold that part.
    pub(super) clean: (Offset, Vec<SegmentId>),
}

impl Memory {
    pub(super) fn new(since: Duration, metrics: Arc<TopicMetrics>) -> Memory {
        Memory {
            since,
            metrics,
            active: None,
            unfinished: SortedMap::new(),
            merged_from: Offset::ZERO,
            clean: Default::default(),
        }
    }
}

impl Job {
    pub(super) fn new(tiering: &Arc<Tiering>, role: &Role, lane: Lane, memory: Box<Memory>) -> Job {
        let Role { partition, leads } = role.clone();
        let (topic_id, index) = role.key();
        let id = PartitionId { topic: Arc::clone(&partition.name.topic), topic_id, index };
        let may_rewrite = lane == Lane::Long;
        Job { tiering: Arc::clone(tiering), partition, id, leads, memory, may_rewrite, wish: Wish::default() }
    }

    /// Does the work, unless the partition's leader changes first.
    pub(super) async fn run(&mut self) -> Result<Wish, Failure> {
        let cluster = Arc::clone(&self.tiering.cluster);
        let PartitionId { topic_id, index, .. } = self.id;
        let leads = self.leads;
        let deposed = cluster.image_where(move |image| {
            let registered = image.state.topic(topic_id).and_then(|topic| topic.partition(index));
            registered.is_none_or(|registered| leads.is_some_and(|epoch| registered.leader_epoch > epoch))
        });
        match select(pin!(deposed), pin!(self.steps())).await {
            Either::Left(_) => Err(Failure::Stale),
            Either::Right((outcome, _)) => outcome,
        }
    }

    async fn steps(&mut self) -> Result<Wish, Failure> {
        self.tiering.catch_up(&self.id, self.memory.since).await?;
        self.tiering.cluster.clock_trusted().await;
        let settings = self.partition.settings();
        if let Some(epoch) = self.leads {
            if settings.topic.writer == Writer::Restore {
                self.take_over_restored(epoch).await?;
                return Ok(self.wish);
            }
            self.expire(epoch).await?;
            self.abandon_unfinished().await?;
            self.upload_next().await?;
        }
        if self.tiering.is_to_recall(self.id.topic_id, &settings.topic) {
            self.recall().await?;
        } else if self.leads.is_some() && (self.may_rewrite || !self.wish.goes_on) {
            self.rewrite().await?;
        }
        Ok(self.wish)
    }

    /// Asks for a job at `deadline`, unless there is an earlier one.
    pub(super) fn wake_at(&mut self, deadline: Option<Millis>) {
        self.wish.deadline = self.wish.deadline.into_iter().chain(deadline).min();
    }

    /// Asks for a job after `pause`.
    pub(super) fn wake_after(&mut self, pause: Duration) {
        let pause_ms = i64::try_from(pause.as_millis()).unwrap_or(i64::MAX);
        self.wake_at(Some(Millis(self.tiering.env().now().0.saturating_add(pause_ms))));
    }

    /// Calls `work` with the log and the high watermark, on a thread that may wait for the disk.
    ///
    /// Errors: `Stale` if the log is closed or no longer tiered, or the error of `work`, which is also reported to the
    /// log directory.
    pub(super) async fn with_log<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Log, Offset) -> Result<T, LogError> + Send + 'static,
    ) -> Result<T, Failure> {
        let partition = Arc::clone(&self.partition);
        let run = move || {
            let done =
                partition.with_log(|log, high_watermark| log.is_tiered().then(|| work(log, high_watermark)));
            Ok(done.flatten().ok_or(Failure::Stale)?.inspect_err(|error| partition.dir().failed(error))?)
        };
        self.tiering.cluster.run_maintenance(run).await
    }

    /// Returns the log's lineage and its local start.
    pub(super) async fn lineage(&self) -> Result<(Lineage, Offset), Failure> {
        self.with_log(|log, _| Ok((Lineage::of(log), log.local_start_offset()))).await
    }

    /// Calls `read` with the partition's remote segments.
    pub(super) fn segments<T>(&self, read: impl FnOnce(&Segments) -> T) -> Result<T, Failure> {
        self.tiering.remote.with(self.id.topic_id, self.id.index, read).ok_or(Failure::Stale)
    }
}

impl Tiering {
    /// Begins the deletion of segments of one partition, in their order, if that is permitted. Returns whether it was
    /// permitted. [`super::cleanup`] removes their objects.
    pub(super) async fn delete(
        &self,
        reason: Reason,
        segments: &[Arc<RemoteSegment>],
    ) -> Result<bool, Failure> {
        for some in segments.chunks(RECORDS_MAX) {
            let mark = |segment: &Arc<RemoteSegment>| {
                self.permit(reason, segment).map(|_| self.update(segment, SegmentState::DeleteStarted))
            };
            let Some(records) = some.iter().map(mark).collect::<Option<Vec<_>>>() else { return Ok(false) };
            self.write(&records).await?;
        }
        Ok(true)
    }

    /// Returns this broker's record that takes a segment to `state`.
    pub(super) fn update(&self, segment: &RemoteSegment, state: SegmentState) -> Record {
        Record::update(segment, state, self.cluster.node_id(), self.env().now())
    }
}
