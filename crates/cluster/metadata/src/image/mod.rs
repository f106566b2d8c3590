//! The metadata image: an immutable view of the cluster at one offset, built only from committed changes.
//!
//! Every node has one [`ImageBuilder`], which applies committed changes and publishes each [`MetadataImage`] with its
//! delta from the previous one. The changes of a metadata transaction become visible when it ends, and never if it is
//! aborted.

mod delta;
mod recent;

use std::sync::Arc;

use chronik_types::{LeaderEpoch, Offset};

use crate::cluster::{ClusterState, ResourceKind};
use crate::records::{Change, Name, Record};

pub use delta::ImageDelta;
pub use recent::RecentChanges;

/// The cluster's committed metadata at one offset. Cheap to clone; never changes.
#[derive(Clone, Debug)]
pub struct MetadataImage {
    /// The end offset (exclusive) of the records that the image contains.
    pub end: Offset,
    /// The leader epoch of the last record that the image contains.
    pub epoch: LeaderEpoch,
    /// The cluster state at this offset.
    pub state: ClusterState,
    /// The topics that changed on the way to this image.
    pub recent: Arc<RecentChanges>,
}

/// Images are equal if their metadata is, whichever images led to them.
impl PartialEq for MetadataImage {
    fn eq(&self, other: &Self) -> bool {
        (self.end, self.epoch, &self.state) == (other.end, other.epoch, &other.state)
    }
}

/// Applies committed changes and publishes images of the result.
#[derive(Clone, Debug)]
pub struct ImageBuilder {
    end: Offset,
    epoch: LeaderEpoch,
    state: ClusterState,
    delta: ImageDelta,
    /// The delta from before the metadata transaction that is open.
    before_transaction: Option<ImageDelta>,
    published: Arc<MetadataImage>,
}

/// An image and what distinguishes it from the one published before.
#[derive(Clone, Debug)]
pub struct Published {
    /// The image before.
    pub before: Arc<MetadataImage>,
    /// The image now.
    pub image: Arc<MetadataImage>,
    /// What changed in between.
    pub delta: ImageDelta,
}

impl Published {
    /// Returns the topics that were created or deleted, or whose partitions or own settings have changed. A name may
    /// occur more than once.
    pub fn changed_topics(&self) -> Vec<Name> {
        let mut ids: Vec<_> = self.delta.partitions.iter().map(|(id, _)| id).collect();
        ids.dedup();
        let named = ids.into_iter().filter_map(|id| Some(&self.image.state.topic(id)?.name));
        let configured = self.delta.configs.iter().filter(|resource| resource.kind == ResourceKind::Topic);
        named
            .chain(configured.map(|topic| &topic.name))
            .chain(self.delta.topics_removed.values())
            .cloned()
            .collect()
    }

    /// Merges in the next published image, so that the result spans from the older `before` to the newer `image`.
    ///
    /// # Panics
    /// If `next` does not directly follow this image.
    pub fn extend(&mut self, next: Published) {
        assert_eq!(self.image.end, next.before.end, "images are merged in their order");
        self.image = next.image;
        self.delta.extend(next.delta);
    }
}

impl ImageBuilder {
    /// Continues from a state that contains the log up to (excluding) `end`: a snapshot's, or an empty one.
    pub fn new(state: ClusterState, end: Offset, epoch: LeaderEpoch) -> Self {
        let recent = Arc::new(RecentChanges::starting_at(end));
        let published = Arc::new(MetadataImage { end, epoch, state: state.visible().clone(), recent });
        ImageBuilder { end, epoch, state, delta: ImageDelta::default(), before_transaction: None, published }
    }

    /// The image published last.
    pub fn image(&self) -> &Arc<MetadataImage> {
        &self.published
    }

    /// The first offset that has not been applied.
    pub fn end(&self) -> Offset {
        self.end
    }

    /// Returns the committed state, including the changes of an open metadata transaction. A new leader continues from
    /// it.
    pub fn state(&self) -> &ClusterState {
        &self.state
    }

    /// Applies a committed change that the log holds at `offset`, written in `epoch`.
    ///
    /// # Panics
    /// If `offset` is below [`ImageBuilder::end`], or the change contradicts the state.
    pub fn apply(&mut self, offset: Offset, epoch: LeaderEpoch, change: &Change) {
        self.apply_all(offset, epoch, std::slice::from_ref(change));
    }

    /// Like [`ImageBuilder::apply`], for changes at consecutive offsets from `offset` on.
    pub fn apply_all(&mut self, offset: Offset, epoch: LeaderEpoch, changes: &[Change]) {
        assert!(
            offset >= self.end,
            "the change at {offset} was applied already: the image ends at {}",
            self.end
        );
        for run in changes.chunk_by(Change::is_continued_by) {
            match run[0].record {
                Record::BeginTransaction(_) => self.before_transaction = Some(self.delta.clone()),
                Record::EndTransaction(_) => self.before_transaction = None,
                Record::AbortTransaction(_) => {
                    self.delta = self.before_transaction.take().unwrap_or_default();
                }
                _ => self.delta.note_run(&self.state, run),
            }
            self.state.apply_all(run);
        }
        self.end = offset.plus(changes.len() as i64);
        self.epoch = epoch;
    }

    /// Advances to `end` (exclusive) over committed records that change no metadata: the quorum's control records.
    pub fn skip_to(&mut self, end: Offset, epoch: LeaderEpoch) {
        assert!(end >= self.end, "the log is committed up to {end}, but the image ends at {}", self.end);
        self.end = end;
        self.epoch = epoch;
    }

    /// Replaces the state with that of a snapshot, which may be far ahead, and publishes it.
    pub fn replace(&mut self, state: ClusterState, end: Offset, epoch: LeaderEpoch) -> Published {
        let before = Arc::clone(&self.published);
        *self = ImageBuilder::new(state, end, epoch);
        let image = Arc::clone(&self.published);
        let delta = ImageDelta::between(&before.state, &image.state);
        Published { before, image, delta }
    }

    /// Publishes an image of all applied changes. Returns `None` while a metadata transaction is open.
    pub fn publish(&mut self) -> Option<Published> {
        if self.state.in_transaction() {
            return None;
        }
        assert!(self.end >= self.published.end, "images are published in the order of the log");
        let recent = self.published.recent.after(&self.delta, &self.state, self.end);
        let recent = recent.map_or_else(|| Arc::clone(&self.published.recent), Arc::new);
        let image =
            Arc::new(MetadataImage { end: self.end, epoch: self.epoch, state: self.state.clone(), recent });
        let before = std::mem::replace(&mut self.published, Arc::clone(&image));
        Some(Published { before, image, delta: std::mem::take(&mut self.delta) })
    }
}
