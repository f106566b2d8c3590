//! Fetches the input of a plan: the live brokers, all partitions, and the reassignments in progress.
//!
//! A stuck reassignment (its target broker is down, or there is no leader to copy from) is ignored, so that the plan
//! can move the partition elsewhere.

use std::collections::{BTreeMap, BTreeSet};

use chronik_admin::{Client, Error, Wanted, facts};
use chronik_types::NodeId;
use chronik_wire::messages::ListPartitionReassignmentsRequest;

use super::plan::{Brokers, Placed};
use crate::options::partition_name::PartitionName;

const TIMEOUT_MS: i32 = 30_000;

/// The cluster state from which a plan is computed.
pub struct Observed {
    /// All registered brokers, including fenced ones.
    pub known: BTreeSet<i32>,
    /// The live brokers.
    pub brokers: Brokers,
    /// Each partition's replicas, or its target replicas if it is being reassigned.
    pub partitions: Vec<Placed>,
}

/// A reassignment in progress.
pub struct Moving {
    target: Vec<i32>,
    added: Vec<i32>,
    has_leader: bool,
}

impl Moving {
    /// Returns whether a broker that is being added is down, or there is no leader to copy from.
    pub fn is_stuck(&self, live: &Brokers) -> bool {
        !self.has_leader || self.added.iter().any(|id| !live.is_live(*id))
    }
}

/// Fetches the current state from the cluster.
pub fn observe(client: &mut Client) -> Result<Observed, Error> {
    client.retry(|client| {
        let Registered { known, live: brokers } = brokers(client)?;
        let in_progress = in_progress(client)?;
        let topics = client.all_topics()?;
        let mut partitions = Vec::new();
        for topic in topics {
            Error::check(format!("topic {}", topic.name), topic.error, None)?;
            for partition in topic.partitions {
                let name = PartitionName { topic: topic.name.clone(), index: partition.index };
                let (is_moving, replicas) = match in_progress.get(&name) {
                    None => (false, partition.replicas),
                    Some(moving) if moving.is_stuck(&brokers) => {
                        let was_there = |id: &i32| !moving.added.contains(id);
                        (false, partition.replicas.into_iter().filter(was_there).collect())
                    }
                    Some(moving) => (true, moving.target.clone()),
                };
                partitions.push(Placed {
                    is_moving,
                    replicas,
                    isr: partition.isr,
                    leader: partition.leader.map(|leader| leader.0),
                    name,
                });
            }
        }
        Ok(Observed { known, brokers, partitions })
    })
}

/// The ids of all registered brokers, and the live brokers.
pub struct Registered {
    pub known: BTreeSet<i32>,
    pub live: Brokers,
}

pub fn brokers(client: &mut Client) -> Result<Registered, Error> {
    let brokers = facts::brokers(client)?.all;
    let live = brokers.iter().filter(|(_, broker)| !broker.fenced);
    let live = live.map(|(NodeId(id), broker)| (*id, broker.rack.clone()));
    Ok(Registered {
        known: brokers.keys().map(|id| id.0).collect(),
        live: Brokers { rack_of: live.collect() },
    })
}

/// Returns the reassignments in progress.
pub fn in_progress(client: &mut Client) -> Result<BTreeMap<PartitionName, Moving>, Error> {
    let response =
        client.call_any(0, |_| ListPartitionReassignmentsRequest { topics: None, timeout_ms: TIMEOUT_MS })?;
    Error::check("the moves in progress", response.error_code, response.error_message.as_deref())?;
    let mut found = BTreeMap::new();
    let names: Vec<&str> = response.topics.iter().map(|topic| &*topic.name).collect();
    let mut led = BTreeSet::new();
    if !names.is_empty() {
        for topic in client.metadata(Some(&names), false)?.topics {
            let partitions = topic.partitions.iter().filter(|partition| partition.leader.is_some());
            led.extend(
                partitions
                    .map(|partition| PartitionName { topic: topic.name.clone(), index: partition.index }),
            );
        }
    }
    for topic in response.topics {
        for partition in topic.partitions {
            let leaves = |id: &i32| partition.removing_replicas.iter().any(|leaving| leaving.0 == *id);
            let target = partition.replicas.iter().map(|id| id.0).filter(|id| !leaves(id)).collect();
            let added = partition.adding_replicas.iter().map(|id| id.0).collect();
            let name = PartitionName { topic: topic.name.to_string(), index: partition.partition_index.0 };
            let has_leader = led.contains(&name);
            found.insert(name, Moving { target, added, has_leader });
        }
    }
    Ok(found)
}

/// Returns the live brokers that are not cordoned.
pub fn open_brokers(client: &mut Client, observed: &Observed) -> Brokers {
    let mut open = observed.brokers.clone();
    open.rack_of.retain(|id, _| !is_cordoned(client, *id));
    open
}

/// Whether a broker says that all its directories are cordoned. One that does not answer holds up no plan: the
/// controller refuses a move to it if it is cordoned.
pub fn is_cordoned(client: &mut Client, node: i32) -> bool {
    let dirs = client.log_dirs_with(NodeId(node), &Wanted::new()).unwrap_or_default();
    !dirs.is_empty() && dirs.iter().all(|dir| dir.is_cordoned || dir.is_offline)
}
