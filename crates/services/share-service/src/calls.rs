//! Answers the calls about share partitions.

use std::sync::Arc;

use chronik_broker_core::calls::Handlers;
use chronik_broker_core::coordinators::groups::check_share_groups_enabled;
use chronik_calls::share::Counts;
use chronik_calls::{
    AlterWaitingRecords, CheckShareState, CountShareRecords, CountWaitingRecords, ListWaitingRecords, Refusal,
};
use chronik_types::acl::ResourceType;
use chronik_types::share::SharePartitionKey;
use chronik_types::{ErrorCode, Name, PartitionIndex, SortedMap, SortedSet};
use futures_util::future::join_all;

use crate::Shares;

pub(crate) fn add_handlers(service: &Arc<Shares>, handlers: &mut Handlers) {
    handlers.add(service, |shares, _, call: CountShareRecords| async move { count_all(&shares, call).await });
    handlers.add(service, |shares, caller, call: CountWaitingRecords| async move {
        Ok(shares.statuses(|group, topic| {
            caller.lists(ResourceType::Group, call.group.as_deref(), group)
                && caller.lists(ResourceType::Topic, None, topic)
        }))
    });
    handlers.add(service, |shares, caller, call: ListWaitingRecords| async move {
        let mut waiting = shares.loaded(&call.group, &call.topic, call.partition).await?.waiting(call.limit);
        if !caller.may_read(&call.topic) {
            for key in &mut waiting.keys {
                key.key = None;
            }
        }
        Ok(waiting)
    });
    handlers.add(service, |shares, _, CheckShareState { group }| async move {
        shares.check_states(&group);
        Ok(())
    });
    handlers.add(service, |shares, _, call: AlterWaitingRecords| async move {
        shares.loaded(&call.group, &call.topic, call.partition).await?.act(call.action, call.offsets).await
    });
}

async fn count_all(
    shares: &Shares,
    call: CountShareRecords,
) -> Result<SortedMap<i32, Option<Counts>>, Refusal> {
    check_share_groups_enabled(shares.cluster())?;
    let image = shares.cluster().image();
    let topic = image.state.topic_id(&call.topic).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let group = Name::from(call.group);
    let mut counted = Vec::new();
    for partition in SortedSet::from_iter(call.partitions).into_iter().map(PartitionIndex) {
        let source = shares.coordinators.replicas.led_partition_by_id(&image, topic, partition);
        if source.and_then(|source| source.check_leads(source.leader_epoch())).is_ok() {
            let key = SharePartitionKey { group: Arc::clone(&group), topic, partition };
            counted.push(async move { (partition.0, count(shares, &key).await) });
        }
    }
    Ok(join_all(counted).await.into_iter().collect())
}

async fn count(shares: &Shares, key: &SharePartitionKey) -> Option<Counts> {
    let counts = shares.counts(key).await?;
    let blocked = shares.coordinators.replicas.metrics.share_state.blocked.lock();
    let first = blocked.range((key.group.clone(), Name::default(), "")..).next();
    let blocked = first.filter(|((group, ..), _)| *group == key.group && counts.archiving > 0);
    Some(Counts {
        start: counts.start,
        lag: (counts.waiting + counts.acquired + counts.archiving) as i64,
        in_flight: counts.acquired as i64,
        redelivered: counts.redelivered as i64,
        archiving: counts.archiving as i64,
        given_up: counts.dead as i64,
        oldest: counts.oldest,
        blocked: blocked.map(|((.., reason), _)| (*reason).to_owned()),
    })
}
