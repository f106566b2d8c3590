//! A streams group's topology as the coordinator knows it: for each subtopology, the topics that it reads, those that
//! it repartitions into, and the changelogs of its state.
//!
//! A topology from a client is validated before it is stored, so that Kafka can load every record that Chronik writes.
//! A topology that is read from the log is not validated.

use chronik_types::{ErrorCode, Name, SortedMap, SortedSet};
use chronik_wire::messages::streams_group_heartbeat_request as wire;

use super::layout::repartition_counts;
use crate::group::api::GroupError;
use crate::group::records::{CopartitionGroup, InternalTopic, Subtopology, TopicConfig, TopologyValue};

/// A stored topology, with the lookups that offset commits need.
#[derive(Debug, PartialEq)]
pub(super) struct Topology {
    /// The topology's record.
    pub(super) value: TopologyValue,
    /// For each source and repartition topic, the id of the subtopology that reads it.
    readers: SortedMap<Name, Name>,
}

impl Topology {
    pub(super) fn new(value: TopologyValue) -> Topology {
        let readers = value.subtopologies.iter();
        let readers =
            readers.flat_map(|of| of.inputs().map(|topic| (topic.clone(), of.id.clone()))).collect();
        Topology { value, readers }
    }

    /// The id of the subtopology that reads a topic.
    pub(super) fn reader(&self, topic: &str) -> Option<&Name> {
        self.readers.get(topic)
    }

    /// The topics that must exist before tasks are assigned.
    pub(super) fn required_topics(&self) -> SortedSet<Name> {
        let changelogs = self.value.subtopologies.iter().flat_map(|of| &of.changelog_topics);
        self.readers.keys().chain(changelogs.map(|topic| &topic.name)).cloned().collect()
    }

    /// Whether `other` has the same epoch and the same subtopologies, ignoring the order of all lists.
    pub(super) fn is_same(&self, other: &TopologyValue) -> bool {
        fn by_id(value: &TopologyValue) -> SortedMap<&Name, impl PartialEq> {
            value.subtopologies.iter().map(|of| (&of.id, unordered(of))).collect()
        }
        self.value.epoch == other.epoch && by_id(&self.value) == by_id(other)
    }
}

/// Normalizes a subtopology for comparison: lists become sets, and copartition groups use topic names, not indexes.
fn unordered(of: &Subtopology) -> impl PartialEq {
    let names = [&of.source_topics, &of.source_topic_regex, &of.repartition_sink_topics]
        .map(|names| names.iter().collect::<SortedSet<_>>());
    let internal = [&of.changelog_topics, &of.repartition_source_topics].map(|topics| {
        let topics = topics.iter().map(|topic| {
            let configs: SortedMap<_, _> =
                topic.configs.iter().map(|config| (&config.key, &config.value)).collect();
            (&topic.name, (topic.partitions, topic.replication_factor, configs))
        });
        topics.collect::<SortedMap<_, _>>()
    });
    let groups: SortedSet<Vec<&Name>> = of
        .copartition_groups
        .iter()
        .map(|group| of.copartitioned(group).collect::<SortedSet<_>>().into_iter().collect())
        .collect();
    (names, internal, groups)
}

/// Converts the topology of a heartbeat into its record.
///
/// Errors: `INVALID_REQUEST` for pattern sources.
pub(super) fn from_request(topology: &wire::Topology) -> Result<TopologyValue, GroupError> {
    if topology.subtopologies.iter().any(|of| !of.source_topic_regex.is_empty()) {
        let message = "A source cannot be a pattern. Name its topics, or use group.protocol=classic.";
        return Err(GroupError::with_message(ErrorCode::InvalidRequest, message));
    }
    let subtopologies = topology.subtopologies.iter().map(subtopology).collect();
    Ok(TopologyValue { epoch: topology.epoch, subtopologies, ..TopologyValue::default() })
}

/// Limits on the number of subtopologies and on the length of their ids, which every member's assignment repeats. Kafka
/// Streams numbers subtopologies from 0, so real ids are short.
const SUBTOPOLOGIES_MAX: usize = 2_000;
const ID_BYTES_MAX: usize = 64;

/// Checks that the topology is valid in itself, regardless of which topics exist.
pub(super) fn check(value: &TopologyValue) -> Result<(), String> {
    if value.epoch < 0 {
        return Err("The epoch of the topology is negative.".to_owned());
    }
    if value.subtopologies.len() > SUBTOPOLOGIES_MAX
        || value.subtopologies.iter().any(|of| of.id.len() > ID_BYTES_MAX)
    {
        return Err(format!(
            "A topology may have at most {SUBTOPOLOGIES_MAX} subtopologies, with ids of at most {ID_BYTES_MAX} bytes."
        ));
    }
    check_distinct("Subtopology", value.subtopologies.iter().map(|of| &of.id))?;
    value.subtopologies.iter().try_for_each(check_subtopology)?;
    let counts = repartition_counts(value, |_| 1);
    let mut repartition = value.subtopologies.iter().flat_map(|of| &of.repartition_source_topics);
    match repartition.find(|topic| !counts.contains_key(&topic.name)) {
        Some(topic) => Err(format!(
            "Repartition topic {} has no partition count: nothing writes to it, or only a loop does.",
            topic.name
        )),
        None => Ok(()),
    }
}

fn check_subtopology(of: &Subtopology) -> Result<(), String> {
    if of.inputs().next().is_none() {
        return Err(format!("Subtopology {} reads no topic.", of.id));
    }
    check_distinct("Source topic", of.inputs())?;
    check_distinct("Changelog topic", of.changelog_topics.iter().map(|topic| &topic.name))?;
    if let Some(InternalTopic { name, partitions, .. }) =
        of.changelog_topics.iter().find(|it| it.partitions != 0)
    {
        return Err(format!(
            "Changelog topic {name} asks for {partitions} partitions, but gets one for each task."
        ));
    }
    for topic in of.changelog_topics.iter().chain(&of.repartition_source_topics) {
        if topic.partitions < 0 {
            return Err(format!("Repartition topic {} has a negative partition count.", topic.name));
        }
        check_distinct("Topic configuration", topic.configs.iter().map(|config| &config.key))?;
    }
    let is_complete = |group: &CopartitionGroup| {
        of.copartitioned(group).count() == group.source_topics.len() + group.repartition_source_topics.len()
    };
    if !of.copartition_groups.iter().all(is_complete) {
        return Err(format!(
            "A copartition group of subtopology {} refers to a topic that it does not read.",
            of.id
        ));
    }
    Ok(())
}

fn check_distinct<'a>(what: &str, mut names: impl Iterator<Item = &'a Name>) -> Result<(), String> {
    let mut seen = SortedSet::new();
    names
        .find(|name| !seen.insert(*name))
        .map_or(Ok(()), |name| Err(format!("{what} {name} is listed twice.")))
}

fn subtopology(of: &wire::Subtopology) -> Subtopology {
    let group = |group: &wire::CopartitionGroup| CopartitionGroup {
        source_topics: group.source_topics.clone(),
        source_topic_regex: group.source_topic_regex.clone(),
        repartition_source_topics: group.repartition_source_topics.clone(),
    };
    Subtopology {
        id: of.subtopology_id.clone(),
        source_topics: of.source_topics.clone(),
        source_topic_regex: Vec::new(),
        changelog_topics: of.state_changelog_topics.iter().map(internal_topic).collect(),
        repartition_sink_topics: of.repartition_sink_topics.clone(),
        repartition_source_topics: of.repartition_source_topics.iter().map(internal_topic).collect(),
        copartition_groups: of.copartition_groups.iter().map(group).collect(),
    }
}

fn internal_topic(topic: &wire::TopicInfo) -> InternalTopic {
    let config =
        |config: &wire::KeyValue| TopicConfig { key: config.key.clone(), value: config.value.clone() };
    InternalTopic {
        name: topic.name.clone(),
        partitions: topic.partitions,
        replication_factor: topic.replication_factor,
        configs: topic.topic_configs.iter().map(config).collect(),
    }
}
