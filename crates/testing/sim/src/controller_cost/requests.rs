//! Sends the requests that change many partitions at once: CreateTopics, ElectLeaders and AlterPartition.

use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use chronik_metadata::cluster::ClusterState;
use chronik_types::{NodeId, SortedMap};
use chronik_wire::messages::alter_partition_request::{BrokerState, PartitionData, TopicData};
use chronik_wire::messages::create_topics_request::CreatableTopic;
use chronik_wire::messages::elect_leaders_request::TopicPartitions;
use chronik_wire::messages::{AlterPartitionRequest, CreateTopicsRequest, ElectLeadersRequest};

use super::broker::Route;
use crate::world::CLIENTS;

/// The partitions of each topic.
pub const PER_TOPIC: usize = 100;
const TOPICS_AT_ONCE: usize = 50;
const PARTITIONS_AT_ONCE: usize = 1000;
const TIMEOUT_MS: i32 = 60_000;
/// The host from which the operator connects.
const OPERATOR: NodeId = NodeId(0);

/// Creates topics with three replicas, one request after the other.
pub(super) fn create_topics(route: &Arc<Route>, count: usize) {
    let topic = |number: usize| CreatableTopic {
        name: format!("t-{number}").into(),
        num_partitions: PER_TOPIC as i32,
        replication_factor: 3,
        ..Default::default()
    };
    let topics: Vec<_> = (0..count).map(topic).collect();
    let to = Arc::clone(route);
    route.spawn(CLIENTS, async move {
        let mut session = to.connect(OPERATOR).await?;
        for part in topics.chunks(TOPICS_AT_ONCE) {
            let request =
                CreateTopicsRequest { topics: part.to_vec(), timeout_ms: TIMEOUT_MS, validate_only: false };
            for topic in to.call(&mut session, &request).await?.topics {
                ensure!(topic.error_code.is_none(), "CreateTopics gets {}", topic.error_code);
            }
        }
        Ok(())
    });
}

/// Sends AlterPartition on behalf of each leader, to add `follower` back to every ISR that it has left.
pub(super) fn expand_isrs(route: &Arc<Route>, state: &ClusterState, follower: NodeId) -> Result<()> {
    let epoch_of = |id: NodeId| state.broker(id).map(|broker| broker.epoch).context("an unknown broker");
    let mut by_leader: SortedMap<NodeId, Vec<_>> = SortedMap::new();
    for (topic, index, partition) in
        state.partitions_of(follower).filter(|(_, _, it)| !it.isr.contains(&follower))
    {
        let member = |id: NodeId| Ok(BrokerState { broker_id: id, broker_epoch: epoch_of(id)? });
        let isr = partition.isr.iter().copied().chain([follower]).map(member).collect::<Result<_>>()?;
        let data = PartitionData {
            partition_index: index,
            leader_epoch: partition.leader_epoch,
            partition_epoch: partition.partition_epoch,
            new_isr_with_epochs: isr,
            ..Default::default()
        };
        by_leader.entry(partition.leader).or_default().push((topic.id, data));
    }
    for (broker_id, partitions) in by_leader {
        let broker_epoch = epoch_of(broker_id)?;
        let to = Arc::clone(route);
        route.spawn(CLIENTS, async move {
            let mut session = to.connect(broker_id).await?;
            for part in partitions.chunks(PARTITIONS_AT_ONCE) {
                let topics = part.chunk_by(|one, next| one.0 == next.0).map(|same| TopicData {
                    topic_id: same[0].0,
                    partitions: same.iter().map(|(_, data)| data.clone()).collect(),
                });
                let request = AlterPartitionRequest { broker_id, broker_epoch, topics: topics.collect() };
                to.call(&mut session, &request).await?;
            }
            Ok(())
        });
    }
    Ok(())
}

/// Moves every leadership back to the preferred replica.
pub(super) fn elect_preferred(route: &Arc<Route>, state: &ClusterState) {
    let partitions: Vec<_> =
        state.imbalanced().map(|(topic, index, _)| (topic.name.clone(), index)).collect();
    let to = Arc::clone(route);
    route.spawn(CLIENTS, async move {
        let mut session = to.connect(OPERATOR).await?;
        for part in partitions.chunks(PARTITIONS_AT_ONCE) {
            let topics = part.chunk_by(|one, next| one.0 == next.0).map(|same| TopicPartitions {
                topic: same[0].0.clone(),
                partitions: same.iter().map(|(_, index)| *index).collect(),
            });
            let topic_partitions = Some(topics.collect());
            to.call(
                &mut session,
                &ElectLeadersRequest { election_type: 0, topic_partitions, timeout_ms: TIMEOUT_MS },
            )
            .await?;
        }
        Ok(())
    });
}
