//! The registry of this broker's partitions, by topic id and index. Only reconciliation with the metadata image changes
//! it.
//!
//! Periodic work gets its partitions from [`Partitions::visit`] or [`Partitions::take`], never from
//! [`Partitions::all`].

use std::sync::Arc;

use chronik_types::lock::{Mutex, RwLock};
use chronik_types::{Millis, PartitionIndex, PartitionMap, TopicId};
use slab::Slab;

use crate::data_dir::DataDir;
use crate::partition::{Partition, Shared};
use crate::schedule::{Next, Work};

/// The partitions that this broker has a replica of.
#[derive(Default)]
pub struct Partitions {
    open: RwLock<Open>,
    /// The partitions sorted by name, cached until the set changes.
    sorted: Mutex<Option<Vec<Arc<Partition>>>>,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Open {
    by_slot: Slab<Arc<Partition>>,
    slots: PartitionMap<(TopicId, PartitionIndex), u32>,
}

impl Partitions {
    /// Returns a partition, if this broker has a replica of it.
    pub fn get(&self, topic: TopicId, index: PartitionIndex) -> Option<Arc<Partition>> {
        let open = self.open.read();
        open.slots.get(&(topic, index)).map(|slot| Arc::clone(&open.by_slot[*slot as usize]))
    }

    /// Adds a partition, and marks it for the periodic work that it needs.
    pub fn insert(&self, index: PartitionIndex, partition: Arc<Partition>) {
        let mut open = self.open.write();
        let slot =
            u32::try_from(open.by_slot.vacant_key()).expect("a broker has fewer than 2^32 open partitions");
        let former = open.slots.insert(&(partition.topic_id, index), slot);
        assert!(former.is_none(), "a partition is open at most once");
        partition.register(&self.shared, slot);
        open.by_slot.insert(partition);
        *self.sorted.lock() = None;
    }

    /// Removes a partition and returns it.
    pub fn remove(&self, topic: TopicId, index: PartitionIndex) -> Option<Arc<Partition>> {
        let mut open = self.open.write();
        *self.sorted.lock() = None;
        let slot = open.slots.remove(&(topic, index))?;
        let partition = open.by_slot.remove(slot as usize);
        self.shared.load.forget(slot as usize);
        drop(open);
        partition.stop_measuring();
        Some(partition)
    }

    /// Returns the number of partitions.
    pub fn count(&self) -> usize {
        self.open.read().by_slot.len()
    }

    /// Whether any partition is in `dir`. Takes no partition's lock, and stops at the first match.
    pub fn has_any_in(&self, dir: &Arc<DataDir>) -> bool {
        self.open.read().by_slot.iter().any(|(_, partition)| partition.is_in(dir))
    }

    /// Returns all partitions, sorted by name. For start, stop and rare events.
    pub fn all(&self) -> Vec<Arc<Partition>> {
        let open = self.open.read();
        let mut sorted = self.sorted.lock();
        let all = sorted.get_or_insert_with(|| {
            let mut all: Vec<_> = open.by_slot.iter().map(|(_, partition)| Arc::clone(partition)).collect();
            all.sort_by(|a, b| a.name.cmp(&b.name));
            all
        });
        all.clone()
    }

    /// Runs one round of `work`: calls `visit` once for each partition that has changed since its last visit, or whose
    /// deadline is not after `now`. Partitions are taken one at a time, so if a visit hangs on a disk, the next round
    /// gets the rest.
    pub fn visit(&self, work: Work, now: Millis, mut visit: impl FnMut(&Arc<Partition>) -> Next) {
        let mut from = 0;
        loop {
            let Some(slot) = self.shared.schedule.lock().pop(work, from, now) else { return };
            from = slot + 1;
            let Some(partition) = self.open.read().by_slot.get(slot as usize).cloned() else { continue };
            partition.unmark(work);
            match visit(&partition) {
                Next::Idle => {}
                Next::Again => partition.mark(work),
                Next::At(deadline) => self.shared.schedule.lock().set_deadline(work, slot, deadline),
            }
        }
    }

    /// Returns the partitions that are marked for `work`, and removes their marks. A change after this marks a
    /// partition again, and so does [`Partition::mark`].
    pub fn take(&self, work: Work) -> Vec<Arc<Partition>> {
        let mut taken = Vec::new();
        self.visit(work, Millis(i64::MIN), |partition| {
            taken.push(Arc::clone(partition));
            Next::Idle
        });
        taken
    }

    /// Makes the next round of `work` visit every partition.
    pub fn mark_all(&self, work: Work) {
        for (_, partition) in &self.open.read().by_slot {
            partition.mark(work);
        }
    }

    /// Resets the counts of clients' bytes for [`Partition::take_load`], and turns the counting on or off.
    pub fn count_load(&self, is_enabled: bool) {
        self.shared.load.reset(is_enabled);
    }

    /// Whether any slot is marked for `work`. The mark may be left over from a removed partition.
    pub fn has_marked(&self, work: Work) -> bool {
        self.shared.schedule.lock().has_marked(work)
    }

    /// How often partitions have been locked, for tests that bound the work of a step.
    #[cfg(debug_assertions)]
    pub fn lock_count(&self) -> u64 {
        self.shared.locks.load(std::sync::atomic::Ordering::Relaxed)
    }
}
