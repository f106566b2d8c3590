//! One turn of a tiered replica: a bounded amount of the work that it has to do.
//!
//! A leader plans only when its catalog has everything that was committed before it began to lead, and its turn is
//! dropped when it stops leading. Nothing depends on that for safety: a deposed leader's records are valid too, since
//! only committed offsets are uploaded and segments are looked up by leader epoch.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use chronik_log::{Log, LogError};
use chronik_replica::partition::Partition;
use chronik_runtime::blocking;
use chronik_runtime::env::Urgency;
use chronik_tier::{
    Lineage, PartitionId, Record, RemoteSegment, SegmentId, SegmentState, Segments, TopicMetrics,
};
use chronik_types::{LeaderEpoch, Millis, Offset};
use futures_util::future::{Either, select};

use super::catalogs::RECORDS_MAX;
use super::{Failure, Tiering};

/// A replica's turn.
pub(super) struct Turn {
    pub(super) tiering: Arc<Tiering>,
    pub(super) partition: Arc<Partition>,
    pub(super) id: PartitionId,
    /// The leader epoch, if the replica leads.
    pub(super) leads: Option<LeaderEpoch>,
    pub(super) memory: Box<Memory>,
    pub(super) metrics: Arc<TopicMetrics>,
    /// Whether it may merge, compact or recall.
    pub(super) may_rewrite: bool,
    pub(super) wish: Wish,
}

/// What a replica keeps between its turns, for as long as its role lasts.
pub(super) struct Memory {
    /// The elapsed time at which the role was noticed.
    since: Duration,
    /// The base offset of the active segment, if it has records, and when it was first seen with them. `None` before
    /// the first look.
    pub(super) active: Option<(Option<Offset>, Millis)>,
    /// The uploads that were begun and not finished, each with the elapsed time at which it was noticed.
    pub(super) unfinished: BTreeMap<SegmentId, Duration>,
    /// Segments that end at or below this offset are not merged.
    pub(super) merged_from: Offset,
    /// The offset below which the remote part is compacted, and the segments that hold that part.
    pub(super) clean: (Offset, Vec<SegmentId>),
}

/// When a replica wants its next turn. A change gives it one in any case.
#[derive(Clone, Copy, Default)]
pub(super) struct Wish {
    pub(super) goes_on: bool,
    /// It has something to rewrite.
    pub(super) rewrites: bool,
    pub(super) deadline: Option<Millis>,
}

impl Memory {
    pub(super) fn new(since: Duration) -> Memory {
        Memory {
            since,
            active: None,
            unfinished: BTreeMap::new(),
            merged_from: Offset::ZERO,
            clean: Default::default(),
        }
    }
}

impl Turn {
    pub(super) fn new(
        tiering: &Arc<Tiering>,
        (partition, leads): (Arc<Partition>, Option<LeaderEpoch>),
        memory: Box<Memory>,
        metrics: Arc<TopicMetrics>,
        may_rewrite: bool,
    ) -> Turn {
        let (topic, index) = (Arc::clone(&partition.name.topic), partition.name.partition);
        let (tiering, id) = (Arc::clone(tiering), PartitionId { topic, topic_id: partition.topic_id, index });
        Turn { tiering, partition, id, leads, memory, metrics, may_rewrite, wish: Wish::default() }
    }

    /// Does the work, unless the partition's leader changes first.
    pub(super) async fn run(&mut self) -> Result<Wish, Failure> {
        let (cluster, id, leads) = (Arc::clone(&self.tiering.cluster), self.id.clone(), self.leads);
        let deposed = async move {
            loop {
                let changed = cluster.quorum.image_changed();
                let image = cluster.image();
                let registered = image.state.topic(id.topic_id).and_then(|topic| topic.partition(id.index));
                if registered
                    .is_none_or(|registered| leads.is_some_and(|epoch| registered.leader_epoch > epoch))
                {
                    return;
                }
                drop(image);
                changed.over().await;
            }
        };
        match select(pin!(deposed), pin!(self.steps())).await {
            Either::Left(_) => Err(Failure::Stale),
            Either::Right((outcome, _)) => outcome,
        }
    }

    async fn steps(&mut self) -> Result<Wish, Failure> {
        self.tiering.catch_up(&self.id, self.memory.since).await?;
        let settings = self.partition.settings();
        if let Some(epoch) = self.leads {
            if settings.topic.is_read_only() {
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

    /// Asks for a turn at `deadline`, unless there is an earlier one.
    pub(super) fn wake_at(&mut self, deadline: Option<Millis>) {
        self.wish.deadline = self.wish.deadline.into_iter().chain(deadline).min();
    }

    /// Asks for a turn after `pause`.
    pub(super) fn wake_after(&mut self, pause: Duration) {
        let pause_ms = i64::try_from(pause.as_millis()).unwrap_or(i64::MAX);
        self.wake_at(Some(Millis(self.tiering.env().now().0.saturating_add(pause_ms))));
    }

    /// Calls `work` with the log and the high watermark, on a thread that may wait for the disk.
    ///
    /// Errors: `Stale` if the log is closed or no longer tiered; those of `work`, which the directory is told.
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
        blocking::run_as(self.tiering.env(), Urgency::Maintenance, run).await
    }

    /// Returns the log's lineage and its local start.
    pub(super) async fn lineage(&self) -> Result<(Lineage, Offset), Failure> {
        self.with_log(|log, _| Ok((Lineage::of(log), log.local_start_offset()))).await
    }

    /// Calls `look` with the partition's remote segments.
    pub(super) fn segments<T>(&self, look: impl FnOnce(&Segments) -> T) -> Result<T, Failure> {
        self.tiering.remote.with(self.id.topic_id, self.id.index, look).ok_or(Failure::Stale)
    }

    /// Begins the deletion of segments. [`super::cleanup`] removes their objects.
    pub(super) async fn delete(&self, segments: &[Arc<RemoteSegment>]) -> Result<(), Failure> {
        self.tiering.advance(segments, SegmentState::DeleteStarted).await
    }
}

impl Tiering {
    /// Takes segments of one partition to `state`, in their order.
    pub(super) async fn advance(
        &self,
        segments: &[Arc<RemoteSegment>],
        state: SegmentState,
    ) -> Result<(), Failure> {
        for some in segments.chunks(RECORDS_MAX) {
            self.write(&some.iter().map(|segment| self.update(segment, state)).collect::<Vec<_>>()).await?;
        }
        Ok(())
    }

    /// Returns this broker's record that takes a segment to `state`.
    pub(super) fn update(&self, segment: &RemoteSegment, state: SegmentState) -> Record {
        Record::update(segment, state, self.cluster.node_id(), self.env().now())
    }
}
