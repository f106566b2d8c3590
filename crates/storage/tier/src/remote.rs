//! The state of tiered storage that the parts of a broker share: the bucket, the catalogs, and the metrics.
//!
//! There is one catalog for each partition of the metadata topic. It counts as *loaded* once it has everything that was
//! committed when the broker began to follow it. From then on it lags by one fetch, or by more while that partition has
//! no leader.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use chronik_runtime::wait::{Changes, Wait};
use chronik_types::lock::{Mutex, RwLock};
use chronik_types::{Offset, PartitionIndex, SortedMap, SortedSet, TopicId};

use crate::bucket::{Bucket, StoreId};
use crate::catalog::{Catalog, Segments};
use crate::lineage::Lineage;
use crate::metrics::TierMetrics;
use crate::records::{RemoteSegment, STORE_PARTITION, metadata_partition};

/// A broker's view of the object store.
pub struct Remote {
    pub bucket: Bucket,
    pub metrics: TierMetrics,
    /// Lock order: this may be taken under a partition's lock, and no other lock is taken under it.
    state: RwLock<RemoteState>,
    touched: Mutex<SortedSet<(TopicId, PartitionIndex)>>,
    changes: Changes,
}

/// What a broker has read of one partition of the metadata topic.
#[derive(Debug, Default)]
pub struct Followed {
    pub catalog: Catalog,
    /// The offset of the next record.
    pub next: Offset,
    /// The elapsed time at which the catalog last had all committed records; `None` until it is loaded.
    pub current_at: Option<Duration>,
}

#[derive(Default)]
struct RemoteState {
    /// By partition of the metadata topic.
    followed: Vec<Followed>,
    /// The topics whose finished segments may be about to be deleted, each with the elapsed time when that risk ends.
    distrusted: SortedMap<TopicId, Duration>,
    /// The id of the cluster's store, if this broker's store had that id when it was last checked.
    confirmed: Option<StoreId>,
    /// The partitions whose local logs have been compared with the bucket since the controller quorum was recovered.
    compared: SortedSet<(TopicId, PartitionIndex)>,
}

impl RemoteState {
    fn place(&self, topic_id: TopicId, index: PartitionIndex) -> PartitionIndex {
        metadata_partition(topic_id, index, self.followed.len() as u32)
    }

    /// Returns a partition's segments, and when they were last known to be current.
    fn segments(&self, topic_id: TopicId, index: PartitionIndex) -> Option<(&Segments, Duration)> {
        let followed = self.followed.get(self.place(topic_id, index).0 as usize)?;
        Some((followed.catalog.partition(topic_id, index), followed.current_at?))
    }
}

impl Remote {
    pub fn new(bucket: Bucket) -> Remote {
        let metrics = TierMetrics::new(bucket.counters());
        let changes = Changes::default();
        Remote { bucket, metrics, state: RwLock::default(), touched: Mutex::default(), changes }
    }

    /// Calls `look` with a partition's segments, under a lock. Returns `None` while its catalog is not loaded.
    pub fn with<T>(
        &self,
        topic_id: TopicId,
        index: PartitionIndex,
        look: impl FnOnce(&Segments) -> T,
    ) -> Option<T> {
        self.state.read().segments(topic_id, index).map(|(segments, _)| look(segments))
    }

    /// Returns the offset up to which local retention may delete `offsets`, from [`Segments::covered_within`]. Returns
    /// `offsets.start` if the catalog is not loaded or not trusted, or this broker's store has not been confirmed.
    pub fn covered(
        &self,
        topic_id: TopicId,
        index: PartitionIndex,
        lineage: &Lineage,
        offsets: Range<Offset>,
    ) -> Offset {
        let state = self.state.read();
        if state.confirmed.is_none() {
            return offsets.start;
        }
        let distrusted = state.distrusted.get(&topic_id);
        let trusted =
            state.segments(topic_id, index).filter(|(_, at)| distrusted.is_none_or(|until| at > until));
        trusted.map_or(offsets.start, |(segments, _)| segments.covered_within(lineage, offsets))
    }

    /// Makes [`Remote::covered`] ignore a topic's segments until its catalog has been up to date at some time after
    /// `until`. When tiering is switched off and on again, a deletion that was decided in between may still be on its
    /// way.
    pub fn distrust(&self, topic_id: TopicId, until: Duration) {
        self.state.write().distrusted.insert(topic_id, until);
    }

    /// Returns the time that was last passed to [`Remote::distrust`] for a topic.
    pub fn distrusted_until(&self, topic_id: TopicId) -> Option<Duration> {
        self.state.read().distrusted.get(&topic_id).copied()
    }

    /// Returns the id that the catalog records for the cluster's store. Returns `None` if the catalog has no such id,
    /// or is not loaded yet.
    pub fn named_store(&self) -> Option<StoreId> {
        let state = self.state.read();
        let at = state.place(STORE_PARTITION.topic_id, STORE_PARTITION.index);
        state.followed.get(at.0 as usize).filter(|one| one.current_at.is_some())?.catalog.store()
    }

    /// Whether the catalog that would record the id of the cluster's store is loaded.
    pub fn knows_store(&self) -> bool {
        self.with(STORE_PARTITION.topic_id, STORE_PARTITION.index, |_| ()).is_some()
    }

    /// Returns the id of the cluster's store, if this broker's store had that id when it was last checked.
    pub fn confirmed_store(&self) -> Option<StoreId> {
        self.state.read().confirmed
    }

    pub fn set_confirmed_store(&self, id: Option<StoreId>) {
        self.state.write().confirmed = id;
    }

    /// Whether this broker's log of a partition has caught up with the bucket, after a recovery of the quorum.
    pub fn is_compared(&self, key: (TopicId, PartitionIndex)) -> bool {
        self.state.read().compared.contains(&key)
    }

    pub fn set_compared(&self, key: (TopicId, PartitionIndex)) {
        self.state.write().compared.insert(key);
    }

    /// Returns the last finished segment of at most `count_max` partitions, skipping other clusters' segments. Returns
    /// `None` until all catalogs are loaded.
    pub fn sample(&self, count_max: usize) -> Option<Vec<Arc<RemoteSegment>>> {
        let state = self.state.read();
        let is_loaded =
            !state.followed.is_empty() && state.followed.iter().all(|one| one.current_at.is_some());
        let partitions = state.followed.iter().flat_map(|one| one.catalog.partitions());
        let last = partitions.filter_map(|(_, all)| all.finished().next_back());
        is_loaded.then(|| last.filter(|one| !one.is_foreign()).take(count_max).cloned().collect())
    }

    /// Whether any topic may have this segment in its catalog. All topics are searched, because a topic that was
    /// deleted and then undeleted shares the deleted topic's segments.
    pub fn may_list(&self, segment: &RemoteSegment) -> bool {
        self.state.read().followed.iter().any(|one| {
            one.current_at.is_none() || one.catalog.partitions().any(|(_, all)| all.get(segment.id).is_some())
        })
    }

    /// Removes a deleted topic's [`Remote::distrust`] entry.
    pub fn forget_topic(&self, topic_id: TopicId) {
        self.state.write().distrusted.remove(&topic_id);
    }

    /// Makes the tiering service visit a partition in its next round. This is needed when its remote segments change or
    /// it is closed, since neither marks it for periodic work.
    pub fn touch(&self, topic_id: TopicId, index: PartitionIndex) {
        self.touched.lock().insert((topic_id, index));
    }

    /// Returns the partitions that were touched since the last call.
    pub fn take_touched(&self) -> SortedSet<(TopicId, PartitionIndex)> {
        std::mem::take(&mut self.touched.lock())
    }

    /// Completes when any catalog has read further or is loaded. Call it before looking, or a change may be missed.
    pub fn changed(&self) -> Arc<Wait> {
        self.changes.next()
    }

    /// Returns the partition of the metadata topic that holds a partition's records.
    pub fn place(&self, topic_id: TopicId, index: PartitionIndex) -> PartitionIndex {
        self.state.read().place(topic_id, index)
    }

    /// Replaces all catalogs. The metadata topic has as many partitions as `followed` has elements.
    pub fn reset(&self, followed: Vec<Followed>) {
        let former = std::mem::replace(&mut self.state.write().followed, followed);
        drop(former);
        self.changes.notify();
    }

    /// Changes the catalog of a partition of the metadata topic.
    pub fn update<T>(&self, at: PartitionIndex, change: impl FnOnce(&mut Followed) -> T) -> Option<T> {
        let mut state = self.state.write();
        let followed = state.followed.get_mut(at.0 as usize)?;
        let progress = |followed: &Followed| (followed.next, followed.current_at.is_some());
        let before = progress(followed);
        let done = change(followed);
        let has_changed = progress(followed) != before;
        drop(state);
        if has_changed {
            self.changes.notify();
        }
        Some(done)
    }

    /// Calls `look` with the catalog of a partition of the metadata topic, loaded or not.
    pub fn followed<T>(&self, at: PartitionIndex, look: impl FnOnce(&Followed) -> T) -> Option<T> {
        self.state.read().followed.get(at.0 as usize).map(look)
    }
}
