//! Lists this cluster's own groups and transactional ids, to detect collisions with those of a mirror's source.

use std::sync::Arc;

use chronik_broker_core::calls::Handlers;
use chronik_broker_core::coordinators::Coordinators;
use chronik_broker_core::coordinators::topics::CoordinatorTopic;
use chronik_calls::{Call, ListLocalGroups, ListLocalTransactionalIds};
use chronik_coordinator::engine::Coordinator;
use chronik_coordinator::group::Groups;
use chronik_coordinator::transaction::TransactionShard;
use chronik_types::{ErrorCode, PartitionIndex, ProducerId, SortedMap, SortedSet};
use futures_util::future::try_join_all;

use crate::error::Error;
use crate::mirror::Mirror;

type NamesByShard = SortedMap<PartitionIndex, Vec<String>>;

pub(crate) fn add_handlers(coordinators: &Arc<Coordinators>, handlers: &mut Handlers) {
    handlers.add(coordinators, |coordinators, _, ListLocalGroups { mirror }| async move {
        let image = coordinators.cluster.image();
        let mirrored = image.state.mirrored_topics().filter(|(_, of)| *of.mirror == *mirror);
        let mirrored: SortedSet<&str> = mirrored.map(|(name, _)| &**name).collect();
        let is_local = |topic: &str| !mirrored.contains(topic);
        Ok(list(&coordinators, CoordinatorTopic::GROUPS, |groups: &Groups| {
            let consumers = groups.state().groups_with_offsets().filter_map(|(name, offsets)| {
                offsets.iter().any(|(topic, ..)| is_local(topic)).then_some(name)
            });
            let queues = groups
                .share_groups_reading(|id| image.state.topic(id).is_some_and(|topic| is_local(&topic.name)));
            consumers.chain(queues).map(ToString::to_string).collect()
        }))
    });
    handlers.add(coordinators, |coordinators, _, ListLocalTransactionalIds { producer_id }| async move {
        Ok(list(&coordinators, CoordinatorTopic::TRANSACTIONS, |shard: &TransactionShard| {
            let wanted = shard.state().iter().filter(|(_, known)| {
                producer_id.map_or(!known.is_imported(), |id| known.producer.id.0 == id)
            });
            wanted.map(|(id, _)| id.to_string()).collect()
        }))
    });
}

fn list<C: Coordinator>(
    coordinators: &Coordinators,
    topic: CoordinatorTopic,
    names: impl Fn(&C) -> Vec<String>,
) -> NamesByShard {
    let image = coordinators.cluster.image();
    let indexes = image.state.topic_named(topic.name).into_iter().flat_map(|topic| topic.partitions.keys());
    let shards = coordinators.engine.shards::<C>();
    indexes.filter_map(|index| Some((*index, shards.get(*index)?.inspect(&names)?))).collect()
}

/// Returns the groups that consume a topic outside this mirror.
pub(super) async fn groups(mirror: &Mirror) -> Result<SortedSet<String>, Error> {
    ask(mirror, CoordinatorTopic::GROUPS, &ListLocalGroups { mirror: mirror.name.to_string() }).await
}

/// Returns the local transactional ids that have this producer id. Without `producer`, returns every id that a producer
/// has used on this cluster, which excludes ids that were only imported from a source.
pub(super) async fn transactional_ids(
    mirror: &Mirror,
    producer: Option<ProducerId>,
) -> Result<SortedSet<String>, Error> {
    let call = ListLocalTransactionalIds { producer_id: producer.map(|id| id.0) };
    ask(mirror, CoordinatorTopic::TRANSACTIONS, &call).await
}

/// Sends `call` to every leader of a coordinator's topic, and merges the names. Fails unless every shard has answered.
async fn ask(
    mirror: &Mirror,
    topic: CoordinatorTopic,
    call: &impl Call<Answer = NamesByShard>,
) -> Result<SortedSet<String>, Error> {
    let image = mirror.cluster().image();
    let Some(topic) = image.state.topic_named(topic.name) else { return Ok(SortedSet::new()) };
    let leaders: SortedSet<_> = topic.partitions.values().map(|partition| partition.leader).collect();
    let answers = try_join_all(leaders.into_iter().map(|leader| mirror.ask(leader, call))).await?;
    if !topic.partitions.keys().all(|index| answers.iter().any(|answer| answer.contains_key(index))) {
        return Err(Error::at_coordinator(&topic.name, ErrorCode::CoordinatorLoadInProgress));
    }
    Ok(answers.into_iter().flat_map(SortedMap::into_values).flatten().collect())
}
