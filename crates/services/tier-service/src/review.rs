//! Tiered storage's part in the review of a recovery (docs/design/deleting.md#asking-the-deleters).
//!
//! Only segments in the catalog are ever deleted, so a dry run of the deleting code finds all pending deletions.
//! The other segments are found by listing the bucket, and are all reported, whatever the reason that the catalog lacks
//! them.

use std::sync::Arc;
use std::time::Duration;

use chronik_calls::deletion::Pending;
use chronik_metadata::cluster::{ClusterState, ConfigResource};
use chronik_tier::bucket::Listed;
use chronik_tier::{PartitionId, RemoteSegment, Segments};
use chronik_types::permit::{Deletion, Extent, Reason};
use chronik_types::{NodeId, Offset, SortedSet};

use super::recovery::id_of;
use super::{Tiering, deletion, is_tiered};

/// How long a review waits for the listing.
const LISTING_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the remote segments that would be deleted, and those that are not served.
pub(super) async fn pending_deletions(tiering: Arc<Tiering>) -> Pending {
    let mut pending = Pending::default();
    let mut listed = Vec::new();
    if tiering.cluster.reviews_bucket() {
        match tiering.env().timeout(LISTING_TIMEOUT, tiering.remote.bucket.list(None)).await {
            Some(Ok(listing)) => listed = listing.segments,
            Some(Err(error)) => pending.unknown.push(format!("the bucket cannot be listed: {error}")),
            None => pending.unknown.push("listing the bucket timed out".to_owned()),
        }
    }
    let here = Arc::clone(&tiering);
    let ask = move || {
        here.add_expiring(&mut pending);
        here.add_unserved(&mut pending, &listed);
        pending
    };
    tiering.cluster.run_maintenance(ask).await
}

impl Tiering {
    /// Adds what [`super::expire`] would delete of this broker's partitions, and the segments that their logs do not
    /// use. Blocks.
    fn add_expiring(&self, pending: &mut Pending) {
        let now = self.cluster.clocks.date(self.env());
        let image = self.cluster.image();
        let mut unloaded = SortedSet::new();
        for partition in self.replicas.partitions.all() {
            let topic = &partition.settings().topic;
            if !topic.remote_storage {
                continue;
            }
            let id = id_of(&partition);
            let plan = |log: &mut chronik_log::Log, _| {
                let bound = if topic.schedule.is_some() { log.retained_from() } else { log.end_offset() };
                let expiries = self.plan_expiry(&id, topic, log, (bound, now))?;
                let unused = |all: &Segments| {
                    span(Reason::Unserved, all.finished().filter(|one| !expiries.lineage.is_valid(one)))
                };
                Some((self.remote.with(id.topic_id, id.index, unused)?, expiries))
            };
            let Some((unused, expiries)) = partition.with_log(plan).flatten() else {
                unloaded.insert(id.topic.clone());
                continue;
            };
            // Skip a follower: segments may seem unused only because its log is behind.
            let state = image.state.topic(id.topic_id).and_then(|topic| topic.partition(id.index));
            if state.is_none_or(|it| [NodeId::NONE, self.cluster.node_id()].contains(&it.leader)) {
                pending.add(unused);
            }
            let [(_, deleted), by_size, by_time] = expiries.starts;
            let raised = [by_size, by_time].into_iter().filter(|(_, to)| *to > deleted);
            pending.add(raised.map(|(reason, to)| partition.deletion(reason, expiries.lineage.start..to)));
        }
        let loading = unloaded.iter().map(|topic| format!("it is loading the remote segments of {topic}"));
        pending.unknown.extend(loading);
    }

    /// Adds the catalog's partitions that are unknown or not tiered in the cluster's metadata, and the `listed`
    /// segments that the catalog lacks. Blocks.
    fn add_unserved(&self, pending: &mut Pending, listed: &[Listed]) {
        let image = self.cluster.image();
        let mut known = Vec::new();
        let catalogs = image.state.topic_named(chronik_tier::METADATA_TOPIC);
        for &at in catalogs.iter().flat_map(|topic| topic.partitions.keys()) {
            self.remote.followed(at, |followed| {
                for (id, segments) in followed.catalog.partitions() {
                    known.extend(segments.finished().chain(segments.unfinished()).map(|one| one.id));
                    pending
                        .add(why_untiered(&image.state, id).and_then(|why| span(why, segments.finished())));
                }
            });
        }
        known.sort_unstable();
        let unknown = listed.iter().filter(|one| one.is_complete && known.binary_search(&one.id).is_err());
        let partitions: SortedSet<_> = unknown.map(|one| &one.partition).collect();
        pending.add(partitions.into_iter().map(|id| Deletion {
            // A listing does not say where a segment ends.
            extent: Extent::Offsets(id.index, Offset::ZERO..Offset::ZERO),
            ..Deletion::of_topic(Reason::Unserved, &id.topic, id.topic_id)
        }));
    }
}

/// Returns one deletion that spans all of a partition's `segments`, which are sorted by start offset, or `None` if
/// there are none.
fn span<'a>(reason: Reason, mut segments: impl Iterator<Item = &'a Arc<RemoteSegment>>) -> Option<Deletion> {
    let first = segments.next()?;
    let end = segments.map(|segment| segment.end).fold(first.end, Offset::max);
    Some(deletion(reason, &RemoteSegment { end, ..(**first).clone() }))
}

/// Returns why a partition's remote segments are unused according to the metadata, or `None` if they are in use.
fn why_untiered(state: &ClusterState, id: &PartitionId) -> Option<Reason> {
    let Some(topic) = state.topic(id.topic_id).filter(|topic| topic.partition(id.index).is_some()) else {
        return (!state.is_kept(id.topic_id)).then_some(Reason::UnknownTopic);
    };
    (!state.config(&ConfigResource::topic(topic.name.clone())).is_some_and(is_tiered))
        .then_some(Reason::NotTiered)
}

#[cfg(test)]
mod tests {
    use chronik_metadata::cluster::ResourceKind;
    use chronik_metadata::records::{Change, ConfigRecord, PartitionRecord, TopicRecord};
    use chronik_types::PartitionIndex;

    use super::*;
    use crate::tests::segment;

    #[test]
    fn a_deletion_spans_to_the_highest_end_even_if_that_is_not_the_last() {
        let segments = [10..20, 15..90, 20..30].map(|offsets| Arc::new(segment(offsets, &[0])));
        let extent = |count| span(Reason::Unserved, segments[..count].iter()).map(|deletion| deletion.extent);
        let up_to = |end| Some(Extent::Offsets(PartitionIndex(0), Offset(10)..Offset(end)));
        assert_eq!([0, 1, 3].map(extent), [None, up_to(20), up_to(90)]);
    }

    #[test]
    fn segments_are_of_use_only_to_a_known_partition_of_a_tiered_topic() {
        let id = segment(0..1, &[0]).partition;
        let topic = TopicRecord { name: id.topic.clone(), topic_id: id.topic_id, ..Default::default() };
        let partition =
            PartitionRecord { topic_id: id.topic_id, partition_id: id.index, ..Default::default() };
        let tiered = |value: &str| ConfigRecord {
            resource_type: ResourceKind::Topic.code(),
            resource_name: id.topic.clone(),
            name: "remote.storage.enable".into(),
            value: Some(value.into()),
            ..Default::default()
        };
        let mut state = ClusterState::default();
        assert_eq!(why_untiered(&state, &id), Some(Reason::UnknownTopic));
        for (change, expected) in [
            (Change::new(topic), Some(Reason::UnknownTopic)),
            (Change::new(partition), Some(Reason::NotTiered)),
            (Change::new(tiered("true")), None),
            (Change::new(tiered("false")), Some(Reason::NotTiered)),
        ] {
            state.apply(&change);
            assert_eq!(why_untiered(&state, &id), expected, "after {change:?}");
        }
    }
}
