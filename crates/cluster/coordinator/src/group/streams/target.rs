//! Computes a streams group's target assignment: collects the assignor's input, and converts its result.

use std::cmp::Reverse;
use std::sync::Arc;

use chronik_config::StreamsGroupConfig;
use chronik_types::{Name, PartitionIndex, SortedMap};

use super::assignor::{self, Claim, ClaimKind, Task, Thread};
use super::layout::Layout;
use super::live::TaskOffsets;
use super::{Live, Role, StreamsGroup, TaskKey};
use crate::group::modern::Partitions;
use crate::group::records::{KeyValue, StreamsMemberValue};

/// Returns the settings that the assignment depends on, in the form in which the epoch record stores them.
pub(super) fn assignment_configs(config: &StreamsGroupConfig) -> Vec<KeyValue> {
    let entry = |key: &str, value: String| KeyValue { key: key.into(), value: value.into() };
    let mut configs = vec![entry("num.standby.replicas", config.standby_replicas.to_string())];
    if !config.rack_tags.is_empty() {
        configs.push(entry("rack.aware.assignment.tags", config.rack_tags.join(",")));
    }
    configs
}

/// Returns the member's value of a client tag.
fn tag<'a>(member: &'a StreamsMemberValue, key: &Name) -> Option<&'a Name> {
    member.client_tags.iter().find(|tag| tag.key == *key).map(|tag| &tag.value)
}

/// What the assignor needs besides the group.
pub(super) struct Input {
    layout: Arc<Layout>,
    offsets: SortedMap<Name, Arc<TaskOffsets>>,
    config: StreamsGroupConfig,
}

impl Input {
    pub(super) fn new(live: &Live, config: &StreamsGroupConfig) -> Input {
        let offsets = live.reported.iter().map(|(id, reported)| (id.clone(), Arc::clone(&reported.offsets)));
        Input { layout: Arc::clone(&live.layout), offsets: offsets.collect(), config: config.clone() }
    }

    /// Estimates the work of an assignment for `members` members from the number of tasks, tags and reported offsets.
    pub(super) fn size(&self, members: usize) -> usize {
        let tasks: usize = self.layout.tasks.values().map(|set| set.count).sum();
        let offsets: usize = self.offsets.values().map(|offsets| offsets.len()).sum();
        let per_replica =
            if self.config.rack_tags.is_empty() { 1 } else { members * self.config.rack_tags.len() };
        tasks
            + tasks * self.config.standby_replicas * per_replica
            + members * self.config.rack_tags.len()
            + offsets
    }
}

/// Returns every member's target assignment, which is empty unless the layout is ready.
pub(super) fn assign(group: &StreamsGroup, input: &Input) -> SortedMap<Name, Partitions<TaskKey>> {
    let Input { layout, config, .. } = input;
    let mut tasks = Vec::new();
    let mut subtopologies = Vec::new();
    // The indexes of each subtopology's tasks.
    let mut ranges = SortedMap::new();
    if layout.is_ready() {
        for (id, set) in &layout.tasks {
            ranges.insert(id, tasks.len()..tasks.len() + set.count);
            let task = |partition| Task { partition, is_stateful: set.is_stateful, claims: Vec::new() };
            tasks.extend((0..set.count).map(task));
            subtopologies.resize(tasks.len(), id);
        }
    }
    let mut threads = Vec::new();
    for (by, (id, member)) in group.members.iter().enumerate() {
        let offsets = input.offsets.get(id).map(|offsets| &**offsets);
        let mut claim = |kind, subtopology: &Name, partition: PartitionIndex| {
            let index = ranges.get(subtopology)?.clone().nth(usize::try_from(partition.0).ok()?)?;
            let offset = offsets.and_then(|offsets| offsets.get(&(subtopology.clone(), partition)));
            tasks[index].claims.push(Claim { kind, offset: Reverse(offset.copied().unwrap_or(0)), by });
            Some(())
        };
        for ((role, subtopology), partitions) in group.target_of(id).into_iter().flatten() {
            for partition in partitions {
                claim(
                    if *role == Role::Active { ClaimKind::Active } else { ClaimKind::Standby },
                    subtopology,
                    *partition,
                );
            }
        }
        for (subtopology, partition) in offsets.into_iter().flat_map(SortedMap::keys) {
            claim(ClaimKind::State, subtopology, *partition);
        }
        let tags = config.rack_tags.iter().map(|key| tag(&member.metadata, key).cloned()).collect();
        threads.push(Thread { process: member.metadata.process_id.clone(), tags });
    }
    let assigned = assignor::assign(&tasks, &threads, config.standby_replicas).into_iter().map(|own| {
        let mut target = Partitions::new();
        for (role, indexes) in [(Role::Active, own.active), (Role::Standby, own.standby)] {
            for index in indexes {
                let partitions = target.entry((role, subtopologies[index].clone())).or_default();
                partitions.push(PartitionIndex(tasks[index].partition as i32));
            }
        }
        target
    });
    group.members.keys().cloned().zip(assigned).collect()
}
