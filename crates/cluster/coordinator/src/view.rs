//! The inputs of a coordinator's decision: the time, and a view of the cluster's topics, partitions, racks and group
//! configurations.

use chronik_config::MirroredTopic;
use chronik_metadata::cluster::{ClusterState, ConfigResource, ResourceKind, TRANSACTION_VERSION};
use chronik_metadata::image::MetadataImage;
use chronik_types::Name;
use chronik_types::permit::Trust;
use chronik_types::{Millis, Offset, PartitionIndex, TopicId};

/// The margin that [`View::entries_max`] allows beyond the cluster's topics and partitions.
const ENTRIES_SPARE: usize = 20_000;

/// The time and cluster view for one event. Dates go into records; the monotonic clock drives timers and timeouts, and
/// is never compared with another node's. [`chronik_runtime::clocks`] says why there are two wall-clock times.
#[derive(Clone, Copy)]
pub struct EventContext<'a> {
    /// The wall-clock time with which new state is stamped.
    pub date: Millis,
    /// The wall-clock time against which expiry is checked. It is never stored.
    pub expiry_time: Millis,
    /// A clock that never goes back.
    pub clock: Millis,
    /// The cluster as this node sees it.
    pub view: &'a dyn View,
}

/// A topic, as assignors see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicView {
    pub id: TopicId,
    /// Its name.
    pub name: Name,
    /// How many partitions it has.
    pub partitions: usize,
}

impl TopicView {
    /// Whether the topic has this partition.
    pub fn has(&self, index: PartitionIndex) -> bool {
        usize::try_from(index.0).is_ok_and(|index| index < self.partitions)
    }

    /// The indexes of its partitions.
    pub fn indexes(&self) -> impl Iterator<Item = PartitionIndex> + use<> {
        (0..self.partitions as i32).map(PartitionIndex)
    }
}

/// The cluster metadata that coordinators read. Implemented by the node's committed `MetadataImage`.
pub trait View {
    /// Returns a number that changes whenever the result of any other method may have changed.
    fn version(&self) -> i64;
    /// The topics whose existence, partitions or racks have changed since `version`; `None` if any may have.
    fn topics_changed_since(&self, version: i64) -> Option<Vec<Name>> {
        (version == self.version()).then(Vec::new)
    }
    /// Whether the topics' names, or who may see them, may have changed since `version`.
    fn has_listing_changed_since(&self, version: i64) -> bool {
        version < self.version()
    }
    /// The number of partitions in the cluster.
    fn partition_count(&self) -> usize;
    /// The level of the feature `transaction.version`.
    fn transaction_version(&self) -> i16;
    /// A topic by its name.
    fn topic(&self, name: &str) -> Option<TopicView>;
    /// A topic by its id.
    fn topic_by_id(&self, id: TopicId) -> Option<TopicView>;
    /// Whether a deleted topic may be undeleted, so that the groups' state for it must stay. Also true while this view
    /// has not seen the deletion yet.
    fn may_return(&self, _id: TopicId) -> bool {
        false
    }
    /// The racks of the partition's replicas, sorted. A rack with several replicas is listed once for each.
    fn racks(&self, topic: TopicId, partition: PartitionIndex) -> Vec<Name>;
    /// Every topic's name, sorted.
    fn topic_names(&self) -> Vec<Name>;
    /// A configuration key of the group itself (`consumer.session.timeout.ms`, ...), if it is set.
    fn group_config(&self, group: &str, key: &str) -> Option<Name>;

    /// Returns the most list entries that one request may have, and the most topics that one group may subscribe to.
    /// The limit bounds the work under a shard's lock by the cluster's size, but is enough to name every topic and
    /// partition.
    fn entries_max(&self) -> usize {
        2 * self.partition_count() + ENTRIES_SPARE
    }

    /// Returns which kinds of deletion this metadata is trusted to justify.
    fn trust(&self) -> Trust;
    /// Returns a topic's stored mirror state, if the topic is or was mirrored.
    fn mirrored(&self, _topic: &str) -> Option<MirroredTopic> {
        None
    }

    /// Returns the mirror state of every topic that is or was mirrored.
    fn all_mirrored(&self) -> Vec<MirroredTopic> {
        Vec::new()
    }
}

impl View for MetadataImage {
    fn version(&self) -> i64 {
        self.end.0
    }

    fn topics_changed_since(&self, version: i64) -> Option<Vec<Name>> {
        // Concurrent requests may reach the shard with their images out of order, so `version` may be newer than this
        // image.
        if version > self.end.0 {
            return None;
        }
        let changed = self.recent.topics_since(Offset(version))?;
        Some(changed.cloned().collect())
    }

    fn has_listing_changed_since(&self, version: i64) -> bool {
        self.recent.has_listing_changed_since(Offset(version))
    }

    fn transaction_version(&self) -> i16 {
        self.state.feature_level(TRANSACTION_VERSION)
    }

    fn partition_count(&self) -> usize {
        self.state.partition_count()
    }

    fn topic(&self, name: &str) -> Option<TopicView> {
        self.state.topic_id(name).and_then(|id| self.topic_by_id(id))
    }

    fn topic_by_id(&self, id: TopicId) -> Option<TopicView> {
        let topic = self.state.topic(id)?;
        Some(TopicView { id, name: topic.name.clone(), partitions: topic.partitions.len() })
    }

    fn may_return(&self, id: TopicId) -> bool {
        self.state.is_kept(id) || self.state.topic(id).is_some()
    }

    fn racks(&self, topic: TopicId, partition: PartitionIndex) -> Vec<Name> {
        racks(&self.state, topic, partition).unwrap_or_default()
    }

    fn topic_names(&self) -> Vec<Name> {
        self.state.topics_from("").map(|topic| topic.name.clone()).collect()
    }

    fn group_config(&self, group: &str, key: &str) -> Option<Name> {
        self.state.config(&ConfigResource::new(ResourceKind::Group, group))?.get(key).cloned()
    }

    fn trust(&self) -> Trust {
        self.state.trust()
    }

    fn mirrored(&self, topic: &str) -> Option<MirroredTopic> {
        self.state.mirrored(topic)
    }

    fn all_mirrored(&self) -> Vec<MirroredTopic> {
        self.state.mirrored_topics().map(|(_, of)| of).collect()
    }
}

fn racks(state: &ClusterState, topic: TopicId, partition: PartitionIndex) -> Option<Vec<Name>> {
    let partition = state.topic(topic)?.partition(partition)?;
    let rack = |id| state.broker(id).and_then(|broker| broker.rack.clone());
    let mut racks: Vec<Name> = partition.replicas.iter().filter_map(|id| rack(*id)).collect();
    racks.sort_unstable();
    Some(racks)
}
