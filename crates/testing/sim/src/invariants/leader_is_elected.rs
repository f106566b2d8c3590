//! A partition gets a leader whenever Kafka would elect one from the same metadata (KIP-966), at most five sessions
//! (`broker.session.timeout.ms`) and [`MARGIN`] later. The time counts only while a controller is active, no node starts
//! or stops, and neither the network nor a disk has a fault.
//!
//! Kafka elects only an active broker whose directory is online. It chooses from the ISR, or from the ELR if the ISR is
//! empty, or the last known leader if both are empty. With `unclean.leader.election.enable` any replica qualifies.
//!
//! In two cases Chronik may wait longer, to avoid losing records. It need not elect the last known leader until all
//! replicas' brokers are active. After a quorum recovery, it elects no leader until the replicas' logs are compared.

use std::time::Duration;

use chronik_config::{Layers, Lookup, NoOverrides, TopicConfig};
use chronik_metadata::cluster::{ClusterState, ConfigResource, Partition, Topic};
use chronik_types::{NodeId, PartitionIndex, SortedMap, TopicId};

use super::Violation;

/// How many sessions the controller may wait for the replicas to report their logs.
const SESSIONS: u32 = 5;
/// The time for the heartbeats with those reports, and for the commit of the election.
const MARGIN: Duration = Duration::from_secs(5);

/// The active controller of a cluster that is stable.
pub(crate) struct Controller<'a> {
    pub(crate) id: NodeId,
    pub(crate) state: &'a ClusterState,
    pub(crate) file: &'a SortedMap<String, String>,
    pub(crate) session: Duration,
    /// When the cluster became stable.
    pub(crate) stable_since: Duration,
}

/// The leaderless partitions for which Kafka would elect a leader, each with the time when that became true.
#[derive(Default)]
pub(crate) struct Leaderless(SortedMap<(TopicId, PartitionIndex), Duration>);

impl Leaderless {
    pub(crate) fn check(&mut self, controller: &Controller<'_>, now: Duration) -> Result<(), Violation> {
        let before = std::mem::take(&mut self.0);
        for (topic, index, partition) in controller.state.leaderless() {
            let Some(leader) = controller.kafkas_choice(topic, partition) else { continue };
            let since =
                before.get(&(topic.id, index)).map_or(now, |since| controller.stable_since.max(*since));
            self.0.insert((topic.id, index), since);
            let waited = now.saturating_sub(since);
            if waited > controller.session * SESSIONS + MARGIN {
                let what = format!(
                    "{}-{index}: Kafka would have elected n{leader} {waited:?} ago: {partition:?}",
                    topic.name
                );
                return Err(Violation::new("a leader is elected", what));
            }
        }
        Ok(())
    }
}

impl Controller<'_> {
    fn kafkas_choice(&self, topic: &Topic, partition: &Partition) -> Option<NodeId> {
        let rare = &*partition.rare;
        if rare.awaits_recovery {
            return None;
        }
        let active = |id: &NodeId| self.state.broker(*id).filter(|broker| broker.is_active());
        let candidates: &[NodeId] = if self.allows_unclean(topic) {
            &partition.replicas
        } else if !partition.isr.is_empty() {
            &partition.isr
        } else if !rare.elr.is_empty() {
            &rare.elr
        } else if rare.last_known_elr.len() == 1 && partition.replicas.iter().all(|id| active(id).is_some()) {
            &rare.last_known_elr
        } else {
            &[]
        };
        candidates.iter().copied().filter(|id| partition.replicas.contains(id)).find(|id| {
            active(id).is_some_and(|broker| {
                partition.directory(*id).is_none_or(|it| broker.has_online_directory(it))
            })
        })
    }

    fn allows_unclean(&self, topic: &Topic) -> bool {
        let overrides =
            |resource| self.state.config(&resource).map_or::<&dyn Lookup, _>(&NoOverrides, |it| it);
        let broker = overrides(ConfigResource::broker(self.id));
        let layers = Layers { broker, cluster: overrides(ConfigResource::all_brokers()), file: self.file };
        TopicConfig::resolve(overrides(ConfigResource::topic(topic.name.clone())), &layers)
            .unclean_leader_election
    }
}
