//! Derives from a topology and the cluster's topics how many tasks each subtopology has, and how many partitions each
//! internal topic needs (Kafka's `InternalTopicManager`).
//!
//! A subtopology has one task per partition of its largest input. A repartition topic without a fixed partition count
//! takes the count from the subtopology that writes it, or from the topics that it is joined with. A changelog has one
//! partition per task. The counts must equal Kafka's, so that Chronik and Kafka accept each other's internal topics.

use chronik_types::java::sort_as_hash_map;
use chronik_types::{Name, SortedMap, SortedSet};
use chronik_wire::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use chronik_wire::messages::streams_group_heartbeat_response::Status;

use super::status::{StreamsStatus, summarize};
use crate::group::records::{InternalTopic, Subtopology, TopologyValue};
use crate::view::View;

/// The most partitions that the subtopologies of one group may read. It bounds the number of tasks, and with it the
/// work of an assignment and its size, which must fit into one batch.
pub(super) const INPUT_PARTITIONS_MAX: usize = 40_000;

/// Partition counts by topic.
type Counts = SortedMap<Name, usize>;

/// A topology applied to the cluster's topics.
#[derive(Debug, Default)]
pub(super) struct Layout {
    /// The tasks of each subtopology. Empty if they cannot be derived.
    pub(super) tasks: SortedMap<Name, TaskSet>,
    /// The partition count that each internal topic must have.
    pub(super) internal: Counts,
    /// The reason why no task can be assigned, if there is one.
    pub(super) problem: Option<Status>,
    /// The internal topics to create.
    pub(super) missing: Vec<CreatableTopic>,
}

/// The tasks of one subtopology, which are numbered from 0.
#[derive(Clone, Debug, Default)]
pub(super) struct TaskSet {
    pub(super) count: usize,
    /// Whether the tasks have a changelog, and so can have standby tasks.
    pub(super) is_stateful: bool,
    /// The topics that the tasks read, with their partition counts.
    pub(super) inputs: Vec<(Name, usize)>,
}

impl Layout {
    pub(super) fn new(topology: &TopologyValue, view: &dyn View) -> Layout {
        derive(topology, view)
            .unwrap_or_else(|problem| Layout { problem: Some(problem), ..Layout::default() })
    }

    /// Whether all topics exist with the right partition counts, so that tasks can be assigned.
    pub(super) fn is_ready(&self) -> bool {
        self.problem.is_none()
    }
}

fn derive(topology: &TopologyValue, view: &dyn View) -> Result<Layout, Status> {
    let existing = |name: &Name| view.topic(name).map(|topic| topic.partitions);
    let sources = topology.subtopologies.iter().flat_map(|of| &of.source_topics);
    let absent: SortedSet<&Name> = sources.filter(|name| existing(name).is_none()).collect();
    if !absent.is_empty() {
        let detail = format!("Source topics {} are missing.", summarize(absent));
        return Err(StreamsStatus::MissingSourceTopics.with(detail));
    }
    let mut decided = repartition_counts(topology, |name| existing(name).unwrap_or(0));
    copartition(topology, &existing, &mut decided)?;
    let mut layout = Layout::default();
    let mut internal = SortedMap::new();
    for of in &topology.subtopologies {
        let count = |name: &Name| existing(name).or_else(|| decided.get(name).copied()).unwrap_or(0);
        let inputs: Vec<(Name, usize)> = of.inputs().map(|name| (name.clone(), count(name))).collect();
        let count = inputs.iter().map(|(_, count)| *count).max().unwrap_or(0);
        for topic in &of.repartition_source_topics {
            let count = fixed_count(topic).or_else(|| decided.get(&topic.name).copied());
            internal.insert(&topic.name, (topic, count.unwrap_or(0)));
        }
        internal.extend(of.changelog_topics.iter().map(|topic| (&topic.name, (topic, count))));
        layout
            .tasks
            .insert(of.id.clone(), TaskSet { count, is_stateful: !of.changelog_topics.is_empty(), inputs });
    }
    let read: usize = layout.tasks.values().flat_map(|tasks| &tasks.inputs).map(|(_, count)| count).sum();
    if read > INPUT_PARTITIONS_MAX {
        return Err(incorrect(format!(
            "The topology reads {read} partitions, but a streams group may read at most {INPUT_PARTITIONS_MAX}."
        )));
    }
    for (name, (topic, expected)) in internal {
        match existing(name) {
            None => layout.missing.push(creatable(topic, expected)),
            Some(found) if found == expected => {}
            Some(found) => {
                return Err(incorrect(format!(
                    "The topology needs topic {name} with {expected} partitions, but it has {found}."
                )));
            }
        }
        layout.internal.insert(name.clone(), expected);
    }
    if !layout.missing.is_empty() {
        let names = summarize(layout.missing.iter().map(|topic| &topic.name));
        layout.problem =
            Some(StreamsStatus::MissingInternalTopics.with(format!("Internal topics are missing: {names}")));
    }
    Ok(layout)
}

fn fixed_count(topic: &InternalTopic) -> Option<usize> {
    usize::try_from(topic.partitions).ok().filter(|count| *count > 0)
}

fn fixed_counts(topology: &TopologyValue) -> Counts {
    let topics = topology.subtopologies.iter().flat_map(|of| &of.repartition_source_topics);
    topics.filter_map(|topic| Some((topic.name.clone(), fixed_count(topic)?))).collect()
}

/// Returns the subtopologies in the order in which Kafka visits them. The order affects the partition counts if a topic
/// has several writers, or if a writer reads both source and repartition topics.
fn in_kafkas_order(topology: &TopologyValue) -> Vec<&Subtopology> {
    let mut all: Vec<&Subtopology> = topology.subtopologies.iter().collect();
    sort_as_hash_map(&mut all, |of| &of.id);
    all
}

/// Returns the partition counts of the repartition topics before copartitioning. Omits topics with no derivable count.
///
/// Subtopologies are visited in rounds. As soon as the count of any of its inputs is known, a subtopology passes the
/// largest known count on to each of its sink topics that has no count yet.
pub(super) fn repartition_counts(topology: &TopologyValue, source: impl Fn(&Name) -> usize) -> Counts {
    let all = in_kafkas_order(topology);
    let mut counts = fixed_counts(topology);
    let mut readers: SortedMap<&Name, Vec<usize>> = SortedMap::new();
    let mut due = SortedSet::new();
    for (position, of) in all.iter().enumerate() {
        for topic in &of.repartition_source_topics {
            readers.entry(&topic.name).or_default().push(position);
        }
        if !of.source_topics.is_empty() || of.inputs().any(|name| counts.contains_key(name)) {
            due.insert((0usize, position));
        }
    }
    let mut visited = vec![false; all.len()];
    while let Some((round, position)) = due.pop_first() {
        if std::mem::replace(&mut visited[position], true) {
            continue;
        }
        let of = all[position];
        let known = of.repartition_source_topics.iter().filter_map(|topic| counts.get(&topic.name).copied());
        let count = known.chain(of.source_topics.iter().map(&source)).max().unwrap_or(0);
        for sink in &of.repartition_sink_topics {
            counts.entry(sink.clone()).or_insert(count);
            let readers = readers.remove(sink).unwrap_or_default();
            for reader in readers {
                let next_round = if reader < position { round + 1 } else { round };
                due.insert((next_round, reader));
            }
        }
    }
    counts
}

/// Gives the repartition topics of each copartition group one partition count.
fn copartition(
    topology: &TopologyValue,
    existing: &dyn Fn(&Name) -> Option<usize>,
    decided: &mut Counts,
) -> Result<(), Status> {
    let fixed = fixed_counts(topology);
    let all = topology.subtopologies.iter();
    let repartition: SortedSet<&Name> =
        all.flat_map(|of| &of.repartition_source_topics).map(|topic| &topic.name).collect();
    // For a join of repartition topics alone, Kafka takes the count of any fixed topic, even one outside the join.
    let fixed_elsewhere = same_count(fixed.iter().map(|(name, count)| (name, *count))).unwrap_or_default();
    for of in in_kafkas_order(topology) {
        for group in &of.copartition_groups {
            let count = |name: &Name| existing(name).or_else(|| decided.get(name).copied()).unwrap_or(0);
            let (internal, sources): (Vec<_>, Vec<_>) = of
                .copartitioned(group)
                .map(|name| (name, count(name)))
                .partition(|(name, _)| repartition.contains(name));
            let own_fixed = || internal.iter().copied().filter(|(name, _)| fixed.contains_key(*name));
            let common = match same_count(sources.into_iter())? {
                Some(count) => Some(count),
                None => same_count(own_fixed())?.or(fixed_elsewhere),
            };
            let common = common.or_else(|| internal.iter().map(|(_, count)| *count).max()).unwrap_or(0);
            if let Some((name, count)) = own_fixed().find(|(_, count)| *count != common) {
                return Err(incorrect(format!(
                    "Repartition topic {name} has {count} partitions, but is copartitioned with topics of {common}."
                )));
            }
            decided.extend(internal.into_iter().map(|(name, _)| (name.clone(), common)));
        }
    }
    Ok(())
}

/// Returns the partition count that all of these topics have; `None` if there are no topics.
fn same_count<'a>(topics: impl Iterator<Item = (&'a Name, usize)>) -> Result<Option<usize>, Status> {
    let topics: SortedMap<&Name, usize> = topics.collect();
    let first = topics.values().next().copied();
    if topics.values().all(|count| Some(*count) == first) {
        return Ok(first);
    }
    let listed: Vec<String> = topics.iter().take(50).map(|(name, count)| format!("{name}={count}")).collect();
    Err(incorrect(format!("Copartitioned topics need equal partition counts: {}", listed.join(", "))))
}

fn incorrect(detail: String) -> Status {
    StreamsStatus::IncorrectlyPartitionedTopics.with(detail)
}

fn creatable(topic: &InternalTopic, partitions: usize) -> CreatableTopic {
    let configs = topic.configs.iter();
    let configs = configs
        .map(|config| CreatableTopicConfig { name: config.key.clone(), value: Some(config.value.clone()) });
    CreatableTopic {
        name: topic.name.clone(),
        num_partitions: partitions as i32,
        replication_factor: if topic.replication_factor == 0 { -1 } else { topic.replication_factor },
        configs: configs.collect(),
        ..Default::default()
    }
}
