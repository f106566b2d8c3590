//! Lists the partitions of each application instance, for routing interactive queries (`application.server`).
//!
//! A member gets the list whenever the endpoint epoch in its heartbeat differs from the list's epoch. The epoch is a
//! hash of the list, so it needs no record and stays valid after a coordinator change.

use std::hash::{Hash, Hasher};

use chronik_types::{Name, PartitionIndex, SortedMap, SortedSet};
use chronik_wire::messages::streams_group_heartbeat_response::{
    Endpoint, EndpointToPartitions, TopicPartition,
};
use xxhash_rust::xxh3::Xxh3;

use super::layout::Layout;
use super::{Role, StreamsGroup};

/// The active and standby partitions of every endpoint.
#[derive(Debug)]
pub(super) struct Endpoints {
    /// Never negative; 0 if no member has an endpoint.
    pub(super) epoch: i32,
    pub(super) list: Vec<EndpointToPartitions>,
}

type ByTopic = SortedMap<Name, SortedSet<PartitionIndex>>;

impl Endpoints {
    pub(super) fn new(group: &StreamsGroup, layout: &Layout) -> Endpoints {
        // The threads of an instance share its endpoint.
        let mut all: SortedMap<(Name, u16), (ByTopic, ByTopic)> = SortedMap::new();
        for member in group.members.values() {
            let Some(endpoint) = &member.metadata.user_endpoint else { continue };
            let (active, standby) = all.entry((endpoint.host.clone(), endpoint.port)).or_default();
            for ((role, subtopology), tasks) in &member.assigned {
                let topics = if *role == Role::Active { &mut *active } else { &mut *standby };
                for (topic, count) in layout.tasks.get(subtopology).into_iter().flat_map(|of| &of.inputs) {
                    for (partition, _) in tasks.range(..PartitionIndex(*count as i32)) {
                        topics.entry(topic.clone()).or_default().insert(*partition);
                    }
                }
            }
        }
        let mut hasher = Xxh3::new();
        all.hash(&mut hasher);
        let epoch = if all.is_empty() { 0 } else { (hasher.finish() >> 33) as i32 | 1 };
        let list = all.into_iter().map(|((host, port), (active, standby))| EndpointToPartitions {
            user_endpoint: Endpoint { host, port },
            active_partitions: listed(active),
            standby_partitions: listed(standby),
        });
        Endpoints { epoch, list: list.collect() }
    }
}

fn listed(topics: ByTopic) -> Vec<TopicPartition> {
    let topics = topics.into_iter();
    topics
        .map(|(topic, partitions)| TopicPartition { topic, partitions: Vec::from_iter(partitions) })
        .collect()
}
