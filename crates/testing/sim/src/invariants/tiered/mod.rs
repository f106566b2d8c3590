//! The invariants of tiered storage, and the [`History`] that they are checked against.
//!
//! After each step of a node, the history copies the newly committed batches of the tiered topics and of
//! `__remote_log_metadata`. It therefore knows every record, even after the record has left the local disks.

mod catalog;
mod covered;
mod log;
mod lookups_are_exact;
mod named_before_deleted;
mod nothing_is_left;
pub mod only_the_tail;
pub mod producers_go_on;
mod reads_are_exact;
mod start_is_allowed;
mod uploads_are_valid;

use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use chronik_broker::Node;
use chronik_metadata::cluster::ResourceKind;
use chronik_metadata::image::MetadataImage;
use chronik_replica::view::ReplicaView;
use chronik_tier::{METADATA_TOPIC, SegmentId, SegmentState};
use chronik_types::{NodeId, Offset, PartitionIndex, SortedMap, SortedSet, TopicId};

use self::catalog::Catalog;
use self::log::Log;
pub use self::lookups_are_exact::MAX_TIMESTAMP;
pub use self::reads_are_exact::Fetch;
use super::Violation;
use crate::cases::cases;
use crate::journal;
use crate::store::SimStore;
use crate::world::EPOCH_MS;

cases! {
    Uploaded = "segments uploaded",
    Abandoned = "uploads abandoned",
    Deleted = "remote segments deleted",
    Replaced = "segments merged or compacted",
    Unnoticed = "store requests with an unnoticed effect",
    Lie = "wrong answers of the store",
    RemoteFetch = "remote fetches",
    FollowerFetch = "remote fetches at followers",
    Hidden = "aborted remote records hidden",
    RemoteLookup = "remote records found by time",
    StartMoved = "log starts moved",
    StartedOver = "replicas begun behind the remote part",
    SwitchedOff = "topics switched off",
    Recalled = "segments recalled",
    Leaderless = "topics deleted without a leader",
    DiskReplaced = "disks replaced",
}

/// A partition of one incarnation of a topic.
pub type Key = (TopicId, PartitionIndex);

/// A topic's cleanup policy. DeleteRecords and disabling tiered storage can remove records under any policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cleanup {
    /// Neither retention nor compaction.
    Never,
    /// `retention.bytes`.
    Bytes(u64),
    /// `retention.ms`.
    Millis(i64),
    /// Compaction.
    Compact,
}

/// A replica of a tiered topic on a running node.
#[derive(Clone, Debug)]
pub struct Replica {
    /// The node that holds the replica.
    pub node: NodeId,
    /// The replica's latest state.
    pub view: ReplicaView,
    /// When the replica appeared, or when its high watermark last went back.
    since: Duration,
}

impl Replica {
    /// Returns the replica's partition.
    pub fn key(&self) -> Key {
        (self.view.topic_id, self.view.name.partition)
    }
}

impl std::fmt::Display for Replica {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let ReplicaView { name, log_start, local_start, high_watermark, .. } = &self.view;
        write!(f, "n{}, {name} (start {log_start}, local {local_start}, to {high_watermark})", self.node)
    }
}

/// Everything that is known about the tiered topics of a run. Clones share the same state.
#[derive(Clone)]
pub struct History(Arc<Mutex<Known>>);

struct Known {
    store: SimStore,
    cleanups: SortedMap<&'static str, Cleanup>,
    /// The offset of each broker's clock.
    skews_ms: SortedMap<NodeId, Arc<AtomicI64>>,
    /// The latest time that any broker's clock has shown.
    clock_ms: i64,
    /// The end offset of each running node's metadata image.
    image_ends: SortedMap<NodeId, Offset>,
    newest: Option<Arc<MetadataImage>>,
    /// For each topic, the end offset of the last metadata image in which tiered storage was disabled for it.
    off_until: SortedMap<TopicId, Offset>,
    logs: SortedMap<Key, Log>,
    replicas: SortedMap<(Key, NodeId), Replica>,
    catalog: Catalog,
    latest_upload: Option<(SegmentId, NodeId)>,
    /// The keys of the objects in the bucket that do not belong to this cluster.
    foreign: SortedSet<String>,
    cases: Cases,
    /// The first violation that a client found.
    violation: Option<Violation>,
}

impl History {
    /// Creates an empty history for the topics in `cleanups`. `skews_ms` holds each broker's clock skew.
    pub fn new(
        store: &SimStore,
        cleanups: SortedMap<&'static str, Cleanup>,
        skews_ms: SortedMap<NodeId, Arc<AtomicI64>>,
    ) -> History {
        History(Arc::new(Mutex::new(Known {
            store: store.clone(),
            cleanups,
            skews_ms,
            clock_ms: 0,
            image_ends: SortedMap::new(),
            newest: None,
            off_until: SortedMap::new(),
            logs: SortedMap::new(),
            replicas: SortedMap::new(),
            catalog: Catalog::default(),
            latest_upload: None,
            foreign: SortedSet::new(),
            cases: Cases::default(),
            violation: None,
        })))
    }

    fn lock(&self) -> MutexGuard<'_, Known> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The replicas on running nodes.
    pub fn replicas(&self) -> Vec<Replica> {
        self.lock().replicas.values().cloned().collect()
    }

    /// The latest state of a replica.
    pub fn replica(&self, key: Key, node: NodeId) -> Option<Replica> {
        self.lock().replicas.get(&(key, node)).cloned()
    }

    /// The offsets and values that each partition of a topic has committed, without those of aborted transactions.
    pub fn committed_values(&self, topic: &str) -> SortedMap<PartitionIndex, Vec<(i64, Vec<u8>)>> {
        let values = |log: &Log| {
            let visible = log.visible(Offset::ZERO);
            visible
                .into_iter()
                .map(|(offset, content)| (offset, content.value.clone().unwrap_or_default()))
                .collect()
        };
        let known = self.lock();
        known
            .logs
            .values()
            .filter(|log| *log.name.topic == *topic)
            .map(|log| (log.name.partition, values(log)))
            .collect()
    }

    /// The counts so far.
    pub fn cases(&self) -> Cases {
        self.lock().cases
    }

    /// Counts a case once.
    pub fn count(&self, case: Case) {
        self.lock().cases.count(case, 1);
    }

    /// The id of the upload that began last, and its broker.
    pub fn latest_upload(&self) -> Option<(SegmentId, NodeId)> {
        self.lock().latest_upload
    }

    /// Takes the violation that a client has found.
    ///
    /// # Errors
    /// A client has found a violation.
    pub fn take_violation(&self) -> Result<(), Violation> {
        self.lock().violation.take().map_or(Ok(()), Err)
    }

    pub(super) fn life_ends(&self, node: NodeId) {
        let mut known = self.lock();
        known.image_ends.remove(&node);
        known.replicas.retain(|(_, of), _| *of != node);
    }

    /// Records the state of a node after one of its steps, and checks what has changed.
    pub(super) fn check_node(
        &self,
        id: NodeId,
        now: Duration,
        node: &Node,
        image: &Arc<MetadataImage>,
    ) -> Result<(), Violation> {
        self.take_violation()?;
        let known = &mut *self.lock();
        if let Some(skew_ms) = known.skews_ms.get(&id) {
            let clock_ms = EPOCH_MS + now.as_millis() as i64 + skew_ms.load(Ordering::Relaxed) + 1;
            known.clock_ms = known.clock_ms.max(clock_ms);
        }
        if known.image_ends.insert(id, image.end) != Some(image.end) {
            known.note_image(image);
        }
        known.check_store()?;
        let mut changed = SortedSet::new();
        let mut present = Vec::new();
        for view in node.replicas() {
            let key = (view.topic_id, view.name.partition);
            if *view.name.topic == *METADATA_TOPIC {
                known.note_catalog(node, &view, &mut changed)?;
            } else if let Some(&cleanup) = known.cleanups.get(&*view.name.topic) {
                let log = known.logs.entry(key).or_insert_with(|| Log::new(&view, cleanup));
                log.follow(node, &view);
                present.push(key);
                changed.extend(known.note_replica(Replica { node: id, view, since: now })?.then_some(key));
            }
        }
        known.replicas.retain(|(key, of), _| *of != id || present.contains(key));
        changed.into_iter().try_for_each(|key| covered::check(known, key))
    }
}

impl Known {
    fn violated(&mut self, violation: Violation) {
        journal::note(&violation.to_string());
        self.violation.get_or_insert(violation);
    }

    /// Whether a topic that once existed has been deleted.
    fn is_gone(&self, topic: TopicId) -> bool {
        self.newest.as_ref().is_some_and(|image| image.state.topic(topic).is_none())
    }

    /// Whether the topic's config `key` is set to `value` in the newest image.
    fn has_config(&self, topic: &str, key: &str, value: &str) -> bool {
        self.newest.as_ref().is_some_and(|image| has_config(image, topic, key, value))
    }

    /// Whether a broker may still act on an image in which the topic's tiering is off, or has yet to see one.
    fn may_be_off(&self, topic: TopicId) -> bool {
        let is_behind =
            |until| self.skews_ms.keys().any(|id| self.image_ends.get(id).is_none_or(|end| end <= until));
        self.off_until.get(&topic).is_some_and(is_behind)
    }

    fn note_image(&mut self, image: &Arc<MetadataImage>) {
        for topic in image.state.topics().filter(|topic| self.cleanups.contains_key(&*topic.name)) {
            if has_config(image, &topic.name, "remote.storage.enable", "false") {
                let until = self.off_until.entry(topic.id).or_default();
                *until = image.end.max(*until);
            }
        }
        if self.newest.as_ref().is_none_or(|newest| newest.end < image.end) {
            self.newest = Some(Arc::clone(image));
        }
        // Disabling tiering discards the records that are not local. Each replica has its own local start, so the
        // floor rises to the highest of them.
        let given_up = self.replicas.values().filter(|replica| self.may_be_off(replica.view.topic_id));
        for (key, offset) in
            given_up.map(|replica| (replica.key(), replica.view.local_start)).collect::<Vec<_>>()
        {
            self.logs.entry(key).and_modify(|log| log.floor = log.floor.max(offset));
        }
    }

    fn check_store(&mut self) -> Result<(), Violation> {
        let events = self.store.take_events();
        self.cases.count(Case::Unnoticed, events.unnoticed);
        self.cases.count(Case::Lie, events.lies);
        events.deleted.iter().try_for_each(|key| named_before_deleted::check(self, key))
    }

    /// Applies the new records of a `__remote_log_metadata` partition. Adds the partitions that lose a segment to
    /// `changed`.
    fn note_catalog(
        &mut self,
        node: &Node,
        view: &ReplicaView,
        changed: &mut SortedSet<Key>,
    ) -> Result<(), Violation> {
        for (before, segment) in self.catalog.follow(node, view) {
            let id = segment.id;
            let state = segment.state;
            let start = segment.start;
            let end = segment.end;
            journal::note(&format!(
                "{} [{start}, {end}) {id} is {state:?} by n{}",
                segment.partition, segment.broker
            ));
            let key = (segment.partition.topic_id, segment.partition.index);
            match (before, state) {
                (_, SegmentState::CopyStarted) => self.latest_upload = Some((id, segment.broker)),
                (_, SegmentState::CopyFinished) => {
                    uploads_are_valid::check(self, &segment)?;
                    let mut others = self.catalog.finished(key).filter(|other| other.id != id);
                    let replaces =
                        others.any(|other| other.start == start && other.size_bytes != segment.size_bytes);
                    drop(others);
                    self.cases.count(if replaces { Case::Replaced } else { Case::Uploaded }, 1);
                }
                (SegmentState::CopyStarted, SegmentState::DeleteStarted) => {
                    self.cases.count(Case::Abandoned, 1);
                }
                (SegmentState::CopyFinished, _) => {
                    self.cases.count(Case::Deleted, 1);
                    changed.insert(key);
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Records the state of a replica. Returns whether its log start offset or local log start offset has changed.
    fn note_replica(&mut self, mut replica: Replica) -> Result<bool, Violation> {
        let place = (replica.key(), replica.node);
        let starts = |view: &ReplicaView| (view.log_start, view.local_start);
        let before = self.replicas.get(&place);
        let has_moved = before.is_none_or(|before| starts(&before.view) != starts(&replica.view));
        if let Some(Replica { view: before, since, .. }) = before {
            let view = &replica.view;
            if before.high_watermark <= view.high_watermark {
                replica.since = *since;
            }
            self.cases
                .count(Case::StartedOver, (view.local_start > before.log_end.max(view.log_start)).into());
            self.cases.count(Case::Recalled, (view.local_start < before.local_start).into());
        }
        if has_moved {
            journal::note(&replica.to_string());
            start_is_allowed::check(self, &replica)?;
        }
        self.replicas.insert(place, replica);
        Ok(has_moved)
    }
}

fn has_config(image: &MetadataImage, topic: &str, key: &str, value: &str) -> bool {
    let mut configs = image.state.configs_of(ResourceKind::Topic);
    configs.any(|(name, config)| **name == *topic && config.get(key).is_some_and(|set| **set == *value))
}
