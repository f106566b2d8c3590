//! Compares a partition's catalog with what the bucket has, for `chronik tier rebuild` and after a recovery of the quorum.

use std::sync::Arc;

use chronik_types::sorted::Entry;
use chronik_types::{Offset, PartitionIndex, SortedMap, SortedSet, TopicId};
use futures_util::{StreamExt, stream};

use super::{Saved, SavedPartition, choose, newest};
use crate::bucket::{Bucket, Error, Listed, Listing};
use crate::{PartitionId, RemoteSegment, SegmentId, SegmentState};

/// The most manifests that are read at a time.
pub const READS_MAX: usize = 32;

/// The complete segments under one prefix.
type ByPartition = SortedMap<(TopicId, PartitionIndex), Vec<Listed>>;

/// A comparison of catalogs with the bucket. It caches listings, so that each prefix is listed once.
pub struct Survey<'a> {
    bucket: &'a Bucket,
    /// Whether each topic is listed by itself.
    is_by_topic: bool,
    /// The listings by prefix, and also by topic name if `is_by_topic`. An undeleted topic has objects under its former
    /// name.
    listings: SortedMap<(Arc<str>, Option<String>), ByPartition>,
    saved: Saved,
    /// Whether another cluster has the same topics under this prefix. Objects that the catalog lacks may then belong to
    /// that cluster.
    pub is_shared: bool,
    /// The errors of the damaged segments, which were left out. If one of them is needed, the log has a hole.
    pub damaged: Vec<Error>,
}

/// How the bucket differs from a partition's catalog.
pub struct InBucket {
    /// The partition's own segments that are missing from the catalog, plus the segments inherited from the topics that
    /// it was restored from.
    pub unknown: Vec<RemoteSegment>,
    /// The segments of the catalog that were not listed.
    pub gone: SortedSet<SegmentId>,
}

impl<'a> Survey<'a> {
    /// Creates a survey. `saved` identifies the topics from which partitions were restored.
    pub fn new(bucket: &'a Bucket, is_by_topic: bool, saved: Saved) -> Self {
        Survey {
            bucket,
            is_by_topic,
            listings: SortedMap::new(),
            saved,
            is_shared: false,
            damaged: Vec::new(),
        }
    }

    /// Reuses a listing of the bucket's own prefix that the caller already has, for one topic or for all.
    #[must_use]
    pub fn with_listing(mut self, topic: Option<&str>, listing: Listing) -> Self {
        self.listings
            .insert((Arc::clone(self.bucket.prefix()), topic.map(str::to_owned)), by_partition(listing));
        self
    }

    /// Compares the `known` segments of a partition whose log begins at `start`.
    ///
    /// # Errors
    /// The store fails.
    pub async fn compare(
        &mut self,
        partition: &PartitionId,
        known: &[RemoteSegment],
        start: Offset,
    ) -> Result<InBucket, Error> {
        let PartitionId { topic, topic_id, index } = partition;
        let bucket = self.bucket;
        let mut gone: SortedSet<SegmentId> = known.iter().map(|segment| segment.id).collect();
        let mut own = self.listed(bucket, topic, (*topic_id, *index)).await?;
        own.retain(|listed| !gone.remove(&listed.id) && !self.is_shared);
        let mut unknown = self.describe(bucket, &own).await?;
        let finished = known.iter().filter(|one| one.state == SegmentState::CopyFinished);
        self.saved.merge_partition(*topic_id, *index, SavedPartition::new(start, finished));
        let history = self.saved.partition(*topic_id, *index).cloned().unwrap_or_default();
        for ancestor in &history.ancestors {
            let bucket = bucket.with_prefix(&ancestor.prefix);
            let listed = self.listed(&bucket, &ancestor.topic, (ancestor.topic_id.0, *index)).await?;
            for one in &listed {
                gone.remove(&one.id);
            }
            let lineage = choose_in(&bucket, &self.describe(&bucket, &listed).await?).await?;
            unknown.extend(lineage.iter().filter_map(|segment| ancestor.inherit(segment, partition, start)));
        }
        Ok(InBucket { unknown, gone })
    }

    async fn listed(
        &mut self,
        bucket: &Bucket,
        name: &str,
        key: (TopicId, PartitionIndex),
    ) -> Result<Vec<Listed>, Error> {
        let name = self.is_by_topic.then_some(name);
        let listing = match self.listings.entry((Arc::clone(bucket.prefix()), name.map(str::to_owned))) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(by_partition(bucket.list(name).await?)),
        };
        Ok(listing.get(&key).cloned().unwrap_or_default())
    }

    async fn describe(&mut self, bucket: &Bucket, listed: &[Listed]) -> Result<Vec<RemoteSegment>, Error> {
        let reads: Vec<_> = listed.iter().map(|one| bucket.describe(one)).collect();
        let mut reads = stream::iter(reads).buffer_unordered(READS_MAX);
        let mut segments = Vec::new();
        while let Some(read) = reads.next().await {
            match read {
                Ok(described) => segments.push(described.segment),
                // It has been deleted since the listing.
                Err(Error::Missing(_)) => {}
                Err(error @ Error::Damaged { .. }) => self.damaged.push(error),
                Err(error) => return Err(error),
            }
        }
        Ok(segments)
    }
}

fn by_partition(listing: Listing) -> ByPartition {
    let mut all = ByPartition::new();
    for listed in listing.segments.into_iter().filter(|listed| listed.is_complete) {
        all.entry((listed.partition.topic_id, listed.partition.index)).or_default().push(listed);
    }
    all
}

/// Returns one lineage of a partition's segments. It reads the newest one's leader epochs only if segments contradict
/// each other.
///
/// # Errors
/// The segments conflict, and the newest segment's leader epoch index is unreadable or damaged.
pub async fn choose_in(bucket: &Bucket, segments: &[RemoteSegment]) -> Result<Vec<RemoteSegment>, Error> {
    let chosen = choose(segments, &[]);
    if !chosen.has_conflicts {
        return Ok(chosen.segments);
    }
    let newest = newest(segments).expect("a list of conflicting segments is not empty");
    let history = bucket.open(newest).await?.indexes().await?.epochs();
    let damaged = || Error::damaged(&bucket.keys(newest)[0], "its leader epochs cannot be read");
    Ok(choose(segments, &history.ok_or_else(damaged)?).segments)
}
