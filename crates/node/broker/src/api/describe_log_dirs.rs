//! DescribeLogDirs (35), versions 1-5.
//!
//! v2 is flexible, v3 adds a top-level error, v4 the size of the volume (KIP-827), v5 whether it is cordoned
//! (KIP-1066). A null topic list means all topics. A failed directory is reported with `KAFKA_STORAGE_ERROR`, and
//! neither partitions nor sizes. A replica that moves is listed twice: its copy is a future replica, with an estimate
//! of its lag.
//!
//! Tagged fields of our own have the state of tiered storage and, whichever topics were asked for, the replicas that
//! the broker cannot serve, its other problems, and the partitions in which a transaction keeps consumers waiting.
//! With the request's tagged field `tries_store`, the broker first tries each operation that it needs of its store, if
//! the client may alter the cluster. A request with the tagged field `mirror_query` gets only the answer to that; a query
//! that reaches the source needs Alter on the cluster. The same holds for [`super::queue_query`], which has rights of
//! its own.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_broker_core::replicas::Replicas;
use chronik_metadata::acl::CLUSTER_NAME;
use chronik_replica::dirs::Dir;
use chronik_replica::partition::Partition;
use chronik_tier::METADATA_TOPIC;
use chronik_types::ErrorCode;
use chronik_types::acl::{Operation, ResourceType};
use chronik_wire::messages::describe_log_dirs_response::{
    BrokerProblem, DescribeLogDirsPartition, DescribeLogDirsResult, DescribeLogDirsTopic, TierState,
    UnservedReplica, UnstablePartition,
};

use crate::context::RequestContext;

super::serve!(DescribeLogDirsRequest => async handle);

async fn handle(context: RequestContext, request: Request) -> Response {
    // This comes first, since a request that has it is let in without a right on the cluster.
    if !request.queue_query.is_empty() {
        let queue_reply = Box::pin(super::queue_query::answer(&context, &request.queue_query)).await;
        return Response { queue_reply, ..Default::default() };
    }
    let may_try = || context.may(Operation::Alter, ResourceType::Cluster, CLUSTER_NAME);
    if !request.mirror_query.is_empty() {
        let may_dial = context.may_act_as_broker() || may_try();
        let mirror_reply = context.shared.mirrors.answer(&request.mirror_query, may_dial).await;
        return Response { mirror_reply, ..Default::default() };
    }
    let failure = match &context.shared.tiering {
        Some(tiering) if request.tries_store && may_try() => Box::pin(tiering.try_store()).await.err(),
        _ => None,
    };
    let mut response = describe_all(&context, &request);
    if let (Some(failure), Some(state)) = (failure, response.tier.first_mut()) {
        state.failure = failure.into();
    }
    response
}

fn describe_all(context: &RequestContext, request: &Request) -> Response {
    let replicas = context.replicas();
    let partitions: Vec<Arc<Partition>> = match &request.topics {
        None => replicas.partitions.all(),
        Some(topics) => {
            let image = replicas.cluster.image();
            let named = topics.iter().flat_map(|topic| {
                topic
                    .partitions
                    .iter()
                    .filter_map(|&index| replicas.led_partition(&image, &topic.topic, index).ok())
            });
            named.collect()
        }
    };
    let dirs = replicas.broker_dirs().map(|dir| describe(replicas, dir, &partitions)).collect();
    let unserved = replicas.unserved().into_iter().map(|(name, why)| UnservedReplica {
        topic: (&*name.topic).into(),
        partition_index: name.partition,
        reason: why.explanation().into(),
    });
    let problems = replicas.problems().into_iter();
    let problems = problems.map(|one| BrokerProblem { text: one.text.into(), remedy: one.remedy.into() });
    let unstable = replicas.unstable.lock().clone().into_iter();
    let unstable = unstable
        .map(|name| UnstablePartition { topic: (&*name.topic).into(), partition_index: name.partition });
    let tier = match &context.shared.tiering {
        Some(tiering) => Some(tiering.describe(&partitions)),
        None => replicas.cluster.image().state.topic_named(METADATA_TOPIC).map(|_| TierState::default()),
    };
    Response {
        results: dirs,
        unserved_replicas: unserved.collect(),
        tier: tier.into_iter().collect(),
        problems: problems.collect(),
        unstable_partitions: unstable.collect(),
        ..Default::default()
    }
}

fn describe(replicas: &Replicas, dir: &Dir, partitions: &[Arc<Partition>]) -> DescribeLogDirsResult {
    let space = (!dir.data.is_offline()).then(|| dir.log_dir.space().ok()).flatten();
    let offline = space.is_none();
    let has_cordons = replicas.cluster.image().state.metadata_version().has_cordoned_directories();
    let mut topics: BTreeMap<Arc<str>, Vec<DescribeLogDirsPartition>> = BTreeMap::new();
    for partition in partitions.iter().filter(|_| !offline) {
        let Some(answer) = describe_replica(replicas, dir, partition) else { continue };
        topics.entry(partition.name.topic.clone()).or_default().push(answer);
    }
    let topics =
        topics.into_iter().map(|(name, partitions)| DescribeLogDirsTopic { name: name.clone(), partitions });
    let code = if offline { ErrorCode::KafkaStorageError } else { ErrorCode::None };
    DescribeLogDirsResult {
        error_code: code,
        log_dir: dir.data.path.to_string_lossy().as_ref().into(),
        topics: topics.collect(),
        total_bytes: space.as_ref().map_or(-1, |space| space.total_bytes as i64),
        usable_bytes: space.as_ref().map_or(-1, |space| space.available_bytes as i64),
        is_cordoned: has_cordons && replicas.cluster.config.load().log_dirs.is_cordoned(&dir.data.path),
    }
}

/// Describes the partition's log or its future log, if one of them is in `dir`.
fn describe_replica(
    replicas: &Replicas,
    dir: &Dir,
    partition: &Partition,
) -> Option<DescribeLogDirsPartition> {
    let partition_index = partition.name.partition;
    // Look for the move first: it is forgotten only after the partition has its new directory.
    let moving = replicas.moves.get((partition.topic_id, partition_index));
    let (size, offset_lag, is_future_key) = if partition.is_in(&dir.data) {
        (partition.with_log(|log, _| log.size_bytes())?, 0, false)
    } else {
        let (size, end) =
            moving.filter(|one| Arc::ptr_eq(&replicas.dirs[one.to].data, &dir.data))?.progress();
        (size, partition.with_log(|log, _| (log.end_offset().0 - end.0).max(0))?, true)
    };
    Some(DescribeLogDirsPartition { partition_index, partition_size: size as i64, offset_lag, is_future_key })
}
