//! The invariants of mirroring (docs/design/mirroring.md), and the history of two clusters that they are checked against.
//!
//! After each step of a node, its new batches are read, and are placed in the [`lineage`]s. So the history knows what was
//! committed, where and when, whatever is truncated, compacted or deleted later.

mod acknowledged_once;
mod catches_up;
mod committed_stays;
mod cutover_is_whole;
mod epoch_is_above;
mod ids_are_unique;
mod lag_is_honest;
mod lineage;
mod offsets_are_behind;
mod prefix;
mod read_only;
mod reads_are_exact;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use chronik_broker::Node;
use chronik_config::{MirrorState, MirroredTopic};
use chronik_metadata::cluster::Topic;
use chronik_metadata::image::MetadataImage;
use chronik_records::batch::BatchIter;
use chronik_replica::view::ReplicaView;
use chronik_types::{LeaderEpoch, NodeId, Offset, PartitionIndex, ProducerId, SortedMap, SortedSet, TopicId};

use self::lineage::{Batch, BatchId, Lineages, Origin};
use super::Violation;
use crate::cases::cases;
use crate::world::Life;

/// The topic that is mirrored.
pub const TOPIC: &str = "orders";

cases! {
    Cutover = "cut-overs",
    Unfencing = "cut-overs given up",
    Failover = "failovers",
    Recovery = "recoveries and failbacks",
    Truncation = "copies truncated",
    Failure = "copies failed",
    Forwarded = "batches forwarded",
    Filler = "gaps filled",
    Compacted = "gaps kept",
    Offloaded = "segments of copies offloaded",
    Lag = "lags checked",
    Offset = "copied offsets checked",
}

/// One of the two clusters: 0 or 1.
pub type Side = usize;

/// A partition in one cluster.
type Key = (Side, TopicId, PartitionIndex);

/// The [`History`] of a run. Clones share it.
#[derive(Clone, Default)]
pub struct Shared(Arc<Mutex<History>>);

/// What has happened to the topic in both clusters.
#[derive(Default)]
pub struct History {
    /// Whether the operator has allowed a cluster to lose committed records.
    pub may_lose: [bool; 2],
    /// Whether the operator has ordered a cluster to recover or to fail back, which may truncate its logs.
    pub may_truncate: [bool; 2],
    /// Whether the operator has started a copy at a timestamp, instead of at the source's log start.
    pub starts_late: bool,
    /// Whether the operator has accepted that a copy lacks tombstones and markers.
    pub accepts_gaps: bool,
    /// Whether a cluster has lost a committed transaction marker. The transaction then stays open, as in Kafka.
    pub has_lost_marker: bool,
    /// The largest skew that any clock has had.
    pub skew: Duration,
    /// When the consumer of the followed group has last tried to commit in each cluster.
    pub last_commit: [Option<Duration>; 2],
    pub cases: Cases,
    /// The first violation that a client has found.
    pub violation: Option<Violation>,
    lineages: Lineages,
    /// Each cluster's newest image, and each node's.
    newest: [Option<Arc<MetadataImage>>; 2],
    images: SortedMap<NodeId, Arc<MetadataImage>>,
    /// For each topic, the id of the original topic that it is a copy of, or else its own id.
    origins: SortedMap<(Side, TopicId), TopicId>,
    terms: SortedMap<(Key, LeaderEpoch), Term>,
    logs: SortedMap<(NodeId, Key), Log>,
    tips: SortedMap<Key, Tip>,
    /// The end offset of the filler (an empty batch) that precedes a copy's first real batch. The log start offset
    /// moves there, unless mirroring ends first. A copy of such a copy inherits the value, because compaction may have
    /// removed the filler.
    filled: SortedMap<Key, Offset>,
    /// The serial numbers of the records that a replica has ever had.
    held: SortedSet<(Key, usize)>,
    /// The offset of the last record in each partition's first non-empty batch.
    first_held: SortedMap<Key, Offset>,
    /// The highest log start offset that a partition had while it accepted writes.
    trimmed: SortedMap<Origin, Offset>,
    deleted: SortedSet<(Side, TopicId)>,
    producer_ids: SortedMap<ProducerId, Side>,
    /// The topic that was last cut over: its cluster, its id, and its id at the source. This is cleared when either
    /// topic is mirrored again or deleted.
    moved: Option<(Side, TopicId, TopicId)>,
    was_compacted: bool,
    /// Whether the clusters have ever had different records: after a loss, a failover or a deletion.
    has_forked: bool,
}

/// A leader epoch of a partition.
#[derive(Clone, Copy)]
struct Term {
    leader: NodeId,
    is_read_only: bool,
    /// Whether the topic was in the state `Recovering` at some time during this epoch.
    recovers: bool,
}

/// What has been read of a replica since its node started.
struct Log {
    life: Life,
    view: ReplicaView,
    read: Offset,
    /// The batches that were read, except fillers.
    batches: Vec<BatchId>,
}

/// What is committed in a partition, according to the leader of its highest epoch.
#[derive(Clone, Copy, Default)]
struct Tip {
    epoch: LeaderEpoch,
    batch: Option<BatchId>,
    start: Offset,
    end: Offset,
    /// The highest that `end` has been.
    reached: Offset,
    /// When a leader last reported less than was committed: a deposed one, or one that was only just elected.
    stale_at: Option<Duration>,
}

impl Log {
    fn last_below(&self, end: Offset, lineages: &Lineages) -> Option<BatchId> {
        self.batches.iter().rev().copied().find(|id| lineages[*id].next <= end)
    }
}

impl Shared {
    /// Returns the history.
    pub fn lock(&self) -> MutexGuard<'_, History> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs a check for a client. A violation ends the run after this step.
    pub fn judge(&self, check: impl FnOnce(&mut History) -> Result<(), Violation>) {
        let history = &mut *self.lock();
        if let Err(violation) = check(history) {
            history.violation.get_or_insert(violation);
        }
    }
}

impl History {
    /// Returns the topic in a cluster's newest image.
    pub fn topic(&self, side: Side) -> Option<Arc<Topic>> {
        self.newest[side].as_ref()?.state.topic_named(TOPIC).cloned()
    }

    /// Returns the mirroring state of the topic in a cluster's newest image.
    pub fn mirrored(&self, side: Side) -> Option<MirroredTopic> {
        self.newest[side].as_ref()?.state.mirrored(TOPIC)
    }

    /// Whether the followed group's last commit in a cluster may, by the nodes' clocks, be later than its failback.
    pub fn may_have_committed_since_failback(&self, side: Side) -> bool {
        let Some(at) = self.last_commit[side] else { return false };
        let latest_ms = crate::world::EPOCH_MS + (at + self.skew).as_millis() as i64;
        self.mirrored(side).and_then(|of| of.failback).is_some_and(|at| at.0 <= latest_ms)
    }

    /// Returns the offset up to which a partition is committed in a cluster.
    pub fn end(&self, side: Side, partition: PartitionIndex) -> Offset {
        self.tip(side, partition).end
    }

    /// Returns the committed end offset of each partition in a cluster.
    pub fn ends(&self, side: Side) -> Vec<Offset> {
        let topic = self.topic(side);
        topic.iter().flat_map(|topic| topic.partitions.keys()).map(|index| self.end(side, *index)).collect()
    }

    /// Returns the offset below which a partition's records were copied from the source.
    pub fn copied_end(&self, side: Side, partition: PartitionIndex) -> Offset {
        let tip = self.tip(side, partition);
        let Some(of) = self.mirrored(side).filter(|of| !of.state.is_read_only()) else { return tip.end };
        let own = self.lineages.back_from(tip.batch).take_while(|(_, one)| one.epoch >= of.first_own_epoch);
        own.last().map_or(tip.end, |(_, first)| first.base)
    }

    /// Returns the offset of the first record that a partition has ever had in this cluster.
    fn first(&self, side: Side, partition: PartitionIndex) -> Offset {
        let filled = self.topic(side).and_then(|topic| self.filled.get(&(side, topic.id, partition)));
        filled.copied().unwrap_or_default()
    }

    fn tip(&self, side: Side, partition: PartitionIndex) -> Tip {
        let tip = self.topic(side).and_then(|topic| self.tips.get(&(side, topic.id, partition)));
        tip.copied().unwrap_or_default()
    }

    /// Whether a cluster has a mirror of that name.
    pub fn has_mirror(&self, side: Side, name: &str) -> bool {
        self.newest[side].as_ref().is_some_and(|image| image.state.mirror(name).is_some())
    }

    /// Checks a node after one of its steps.
    ///
    /// # Errors
    /// An invariant is violated.
    pub fn check_node(
        &mut self,
        (side, id, life): (Side, NodeId, Life),
        now: Duration,
        node: &Node,
        image: &Arc<MetadataImage>,
    ) -> Result<(), Violation> {
        if self.images.get(&id).is_none_or(|last| !Arc::ptr_eq(last, image)) {
            self.images.insert(id, Arc::clone(image));
            self.note_image(side, image)?;
        }
        let mut views = node.replicas();
        views.retain(|view| &*view.name.topic == TOPIC);
        let key_of = |view: &ReplicaView| (side, view.topic_id, view.name.partition);
        self.logs.retain(|(other, key), _| *other != id || views.iter().any(|view| key_of(view) == *key));
        for view in views {
            let key = key_of(&view);
            let mut log = match self.logs.remove(&(id, key)) {
                Some(log) if log.life == life && log.read <= view.log_end => {
                    let is_copy = self.term(key, &view).is_some_and(|term| term.is_read_only);
                    let has_offloaded = view.local_start > log.view.local_start.max(view.log_start);
                    self.cases.count(Case::Offloaded, usize::from(is_copy && has_offloaded));
                    // A single new image can both commit batches, by no longer requiring syncs, and depose their
                    // leader.
                    if log.view.leads && !view.leads {
                        self.lineages.commit(log.last_below(view.high_watermark, &self.lineages), side, now);
                    }
                    Log { view, ..log }
                }
                _ => Log { life, view, read: Offset::ZERO, batches: Vec::new() },
            };
            let checked = self.check_log(id, key, &mut log, node, now);
            let name = &log.view.name;
            checked.map_err(|it| Violation::new(it.invariant, format!("n{id}, {name}: {}", it.what)))?;
            self.logs.insert((id, key), log);
        }
        Ok(())
    }

    fn term(&self, key: Key, view: &ReplicaView) -> Option<Term> {
        self.terms.get(&(key, view.leader_epoch)).copied()
    }

    fn note_image(&mut self, side: Side, image: &Arc<MetadataImage>) -> Result<(), Violation> {
        let mirrored = image.state.mirrored(TOPIC);
        let copied = mirrored.as_ref().filter(|of| of.state.is_read_only());
        let is_newest = self.newest[side].as_ref().is_none_or(|newest| newest.end < image.end);
        if let Some(topic) = image.state.topic_named(TOPIC) {
            let origin = copied.and_then(|of| self.origins.get(&(1 - side, of.source_id))).copied();
            let is_new_copy = origin.is_some() && self.origins.get(&(side, topic.id)).copied() != origin;
            if is_new_copy && let Some(of) = copied {
                for index in topic.partitions.keys() {
                    if let Some(first) = self.filled.get(&(1 - side, of.source_id, *index)).copied() {
                        self.filled.entry((side, topic.id, *index)).or_insert(first);
                    }
                }
            }
            let known = self.origins.entry((side, topic.id)).or_insert(origin.unwrap_or(topic.id));
            if is_newest && let Some(origin) = origin {
                *known = origin;
            }
            for (index, partition) in &topic.partitions {
                let new = Term { leader: partition.leader, is_read_only: copied.is_some(), recovers: false };
                let term =
                    self.terms.entry(((side, topic.id, *index), partition.leader_epoch)).or_insert(new);
                term.recovers |= copied.is_some_and(|of| of.state == MirrorState::Recovering);
                read_only::check_term(*term, new)?;
            }
        }
        if !is_newest {
            return Ok(());
        }
        let former_id = self.topic(side).map(|topic| topic.id);
        let former = self.mirrored(side).map(|of| of.state);
        self.newest[side] = Some(Arc::clone(image));
        let id = image.state.topic_id(TOPIC);
        ids_are_unique::check_topic(self, side, former_id, id)?;
        let is_deleted = former_id.is_some_and(|former| Some(former) != id);
        self.has_forked |= is_deleted;
        self.moved.take_if(|_| is_deleted || copied.is_some());
        let Some((id, of)) = id.zip(mirrored).filter(|(_, of)| Some(of.state) != former) else {
            return Ok(());
        };
        match of.state {
            MirrorState::Moved => {
                self.cases.count(Case::Cutover, 1);
                self.moved = Some((side, id, of.source_id));
                return cutover_is_whole::check(self);
            }
            MirrorState::Stopped if former != Some(MirrorState::Moved) => {
                self.cases.count(Case::Failover, 1);
                self.has_forked = true;
            }
            MirrorState::Unfencing => self.cases.count(Case::Unfencing, 1),
            MirrorState::Recovering => self.cases.count(Case::Recovery, 1),
            _ => {}
        }
        Ok(())
    }

    fn check_log(
        &mut self,
        id: NodeId,
        key: Key,
        log: &mut Log,
        node: &Node,
        now: Duration,
    ) -> Result<(), Violation> {
        let Some(origin) = self.origins.get(&(key.0, key.1)).map(|topic| (*topic, key.2)) else {
            return Ok(());
        };
        self.was_compacted |= log.view.is_compacted;
        log.read = log.read.max(log.view.local_start);
        while log.read < log.view.log_end {
            // A log that cannot be read now is read once its disk works again.
            let Ok(bytes) = node.replica_batches(key.1, key.2, log.read, 1 << 20) else { return Ok(()) };
            let from = log.read;
            for stored in
                BatchIter::new(&bytes).map_while(Result::ok).take_while(|it| it.verify_crc().is_ok())
            {
                let batch = Batch::read(stored, key.0);
                let next = batch.next;
                self.held.extend(batch.records.iter().filter_map(|record| Some((key, record.serial()?))));
                if let Some(record) = batch.records.last() {
                    self.first_held.entry(key).or_insert(Offset(record.offset));
                }
                let placed = self.place(id, (key, origin), log, batch)?;
                log.batches.extend(placed);
                log.read = next;
            }
            if log.read == from {
                return Ok(());
            }
        }
        let Some(term) = self.term(key, &log.view) else { return Ok(()) };
        if !log.view.leads {
            return Ok(());
        }
        epoch_is_above::check(self, key, log)?;
        read_only::check_start(self, (key, origin), log, term)?;
        if committed_stays::check(self, key, log, term, now)? {
            cutover_is_whole::check(self)?;
        }
        Ok(())
    }

    /// Finds the next batch of a log among the known ones, or adds it. Returns `None` for a filler.
    fn place(
        &mut self,
        id: NodeId,
        (key, origin): (Key, Origin),
        log: &Log,
        batch: Batch,
    ) -> Result<Option<BatchId>, Violation> {
        prefix::check_gap(self, log, &batch)?;
        let is_leading_filler = batch.base == Offset::ZERO && batch.is_filler() && !batch.has_timestamp;
        if let Some(known) = self.lineages.find(origin, &batch, self.was_compacted && !is_leading_filler) {
            return prefix::check(self, key, log, known).map(|()| Some(known));
        }
        if batch.is_filler() {
            self.cases.count(Case::Filler, 1);
            self.filled.extend((batch.base == Offset::ZERO).then_some((key, batch.next)));
            return Ok(None);
        }
        read_only::check_append(self, id, key, &batch)?;
        let own =
            log.batches.last().copied().into_iter().chain(self.tips.get(&key).and_then(|tip| tip.batch));
        let mut candidates = own.chain(self.lineages.ending_at(origin, batch.base));
        let parent = candidates.find(|id| self.lineages[*id].next == batch.base);
        drop(candidates);
        let batch = Batch { parent, ..batch };
        acknowledged_once::check_append(self, log, &batch)?;
        Ok(Some(self.lineages.add(origin, batch)))
    }
}
