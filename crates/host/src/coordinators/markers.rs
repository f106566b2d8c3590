//! Writes transaction markers to all partitions of a transaction.
//!
//! Local partitions are written directly, others with WriteTxnMarkers, and failures are retried until every partition
//! has its marker. A deleted partition needs none. The coordinator then records the transaction as complete.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use chronik_client::peers::Purpose;
use chronik_config::Writer;
use chronik_coordinator::TransactionResult;
use chronik_coordinator::engine::{Shard, marker_batch};
use chronik_coordinator::group::{GroupCall, Groups};
use chronik_coordinator::transaction::{Markers, TransactionRequest, TransactionShard};
use chronik_records::batch::{EndTxnMarker, Origin};
use chronik_replica::partition::{AppendOptions, Partition, make_durable_together};
use chronik_runtime::wait::{Wait, WaitOrDeadline};
use chronik_types::{ErrorCode, NodeId, PartitionIndex, TopicPartition};
use chronik_wire::messages::WriteTxnMarkersRequest;
use chronik_wire::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use futures_util::future::join_all;

use super::Coordinators;
use super::membership::by_topic;
use crate::coordinators::topics::CoordinatorTopic;

/// How long to wait for a marker to be committed before sending it again.
const COMMIT_MAX: Duration = Duration::from_secs(10);
/// The initial and maximum retry backoff.
const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// Writes a transaction's markers and then reports completion to its shard. The task is cancelled with the shard.
pub(super) async fn send_markers(
    coordinators: &Arc<Coordinators>,
    shard: &Arc<Shard<TransactionShard>>,
    markers: Markers,
) {
    let marker = EndTxnMarker { commit: markers.commit, coordinator_epoch: shard.epoch().0 };
    let ending =
        TransactionResult { producer: markers.producer, marker, raises_epoch: markers.client_version >= 2 };
    let (mut left, mut pause) = (markers.partitions, PAUSE_MIN);
    loop {
        left = send_once(coordinators, ending, left).await;
        #[cfg(debug_assertions)]
        if coordinators.cluster.env.planted_fault() == Some(chronik_runtime::PlantedFault::SendMarkersOnce) {
            left.clear();
        }
        if left.is_empty() {
            break;
        }
        tracing::debug!(transactional_id = %markers.id, left = left.len(), "transaction markers will be sent again");
        let changed = coordinators.cluster.quorum.image_changed();
        let mut over = coordinators.cluster.env.sleep(pause);
        WaitOrDeadline { wait: &changed, deadline: &mut over }.await;
        pause = (pause * 2).min(PAUSE_MAX);
    }
    loop {
        let written = TransactionRequest::MarkersWritten(markers.id.clone(), markers.producer);
        let Err(code) = shard.ask(&**coordinators, written).await else { return };
        tracing::debug!(transactional_id = %markers.id, %code, "completing the transaction failed and will be retried");
        coordinators.cluster.env.sleep(pause).await;
        pause = (pause * 2).min(PAUSE_MAX);
    }
}

/// Makes one attempt to write the markers. Returns the partitions to retry.
async fn send_once(
    coordinators: &Arc<Coordinators>,
    ending: TransactionResult,
    partitions: Vec<TopicPartition>,
) -> Vec<TopicPartition> {
    let image = coordinators.cluster.image();
    let mut by_leader: BTreeMap<NodeId, Vec<TopicPartition>> = BTreeMap::new();
    for at in partitions {
        let leader = image.state.topic_named(&at.topic).and_then(|topic| topic.partition(at.partition));
        if let Some(registered) = leader {
            by_leader.entry(registered.leader).or_default().push(at);
        }
    }
    let mut left = by_leader.remove(&NodeId::NONE).unwrap_or_default();
    let here = by_leader.remove(&coordinators.cluster.node_id()).unwrap_or_default();
    // Send the remote requests first, so that the other leaders work while this broker syncs.
    let remote_results: Vec<_> = by_leader
        .into_iter()
        .map(|(leader, there)| send_to_leader(coordinators, leader, ending, there))
        .collect();
    let local_results = write(coordinators, &here, ending).await;
    let answered =
        here.into_iter().zip(local_results).chain(join_all(remote_results).await.into_iter().flatten());
    left.extend(answered.filter(|(_, code)| !is_done(*code)).map(|(at, _)| at));
    left
}

/// Whether a partition needs no retry: it has the marker, or has seen a later epoch. An unknown partition is retried,
/// because its leader may not have learned of it yet.
fn is_done(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::None | ErrorCode::InvalidProducerEpoch | ErrorCode::TransactionCoordinatorFenced
    )
}

/// Sends WriteTxnMarkers to another broker. The request goes out at once, not when the future is first polled.
fn send_to_leader(
    coordinators: &Coordinators,
    leader: NodeId,
    ending: TransactionResult,
    partitions: Vec<TopicPartition>,
) -> impl Future<Output = Vec<(TopicPartition, ErrorCode)>> + Send + use<> {
    let topics = by_topic(&partitions).into_iter().map(|(topic, partitions)| {
        let name = topic.clone();
        WritableTxnMarkerTopic { name, partition_indexes: partitions }
    });
    let topics = topics.collect();
    let asked = coordinators.cluster.channel_to(leader, Purpose::Markers).map(|channel| {
        channel.ask(COMMIT_MAX * 2, move |version| {
            let marker = WritableTxnMarker {
                producer_id: ending.producer.id,
                producer_epoch: ending.producer.epoch,
                transaction_result: ending.marker.commit,
                coordinator_epoch: ending.marker.coordinator_epoch,
                topics,
                ..Default::default()
            };
            let level = if ending.raises_epoch { 2 } else { 0 };
            let marker = if version >= 2 {
                WritableTxnMarker { transaction_version: level, ..marker }
            } else {
                marker
            };
            WriteTxnMarkersRequest { markers: vec![marker] }
        })
    });
    async move {
        let answer = match asked {
            Some(asked) => asked.await.ok(),
            None => None,
        };
        let topics = answer.iter().flat_map(|answer| &answer.markers).flat_map(|marker| &marker.topics);
        let codes: BTreeMap<_, _> = topics
            .flat_map(|topic| {
                topic.partitions.iter().map(|each| ((&*topic.name, each.partition_index), each.error_code))
            })
            .collect();
        let code = |at: &TopicPartition| {
            codes.get(&(&*at.topic, at.partition)).map_or(ErrorCode::NetworkException, |code| code.known())
        };
        partitions
            .into_iter()
            .map(|at| {
                let code = code(&at);
                (at, code)
            })
            .collect()
    }
}

/// Writes the marker into partitions that this broker leads, and syncs them together. Returns an error code for each,
/// once every marker is committed, has failed or has timed out.
pub async fn write(
    coordinators: &Arc<Coordinators>,
    partitions: &[TopicPartition],
    ending: TransactionResult,
) -> Vec<ErrorCode> {
    let (env, mut unsynced) = (&coordinators.cluster.env, Vec::new());
    let written = partitions.iter().map(|at| {
        let is_of_groups = *at.topic == *CoordinatorTopic::GROUPS.name;
        let appended = (!is_of_groups).then(|| append(coordinators, at, ending, &mut unsynced));
        async move {
            match appended {
                None => write_to_group_shard(coordinators, at.partition, ending).await,
                Some(Err(code)) => code,
                Some(Ok(None)) => ErrorCode::None,
                Some(Ok(Some(wait))) => {
                    WaitOrDeadline { wait: &wait, deadline: &mut env.sleep(COMMIT_MAX) }.await
                }
            }
        }
    });
    let written = join_all(written);
    drop(make_durable_together(unsynced, env));
    written.await
}

/// Passes a marker to a group shard, which applies or discards the transaction's offsets.
async fn write_to_group_shard(
    coordinators: &Arc<Coordinators>,
    partition: PartitionIndex,
    ending: TransactionResult,
) -> ErrorCode {
    let Some(shard) = coordinators.engine.shards::<Groups>().get(partition) else {
        return ErrorCode::NotLeaderOrFollower;
    };
    match shard.ask(&**coordinators, ending.into()).await.and_then(TransactionResult::reply) {
        Err(ErrorCode::NotCoordinator) => ErrorCode::NotLeaderOrFollower,
        Ok(code) | Err(code) => code,
    }
}

fn append(
    coordinators: &Arc<Coordinators>,
    at: &TopicPartition,
    ending: TransactionResult,
    unsynced: &mut Vec<Arc<Partition>>,
) -> Result<Option<Arc<Wait>>, ErrorCode> {
    let partition =
        coordinators.replicas.led_partition(&coordinators.cluster.image(), &at.topic, at.partition)?;
    // A coordinator's transaction has no records in a read-only topic, and its marker would take an offset that
    // belongs to the other cluster. Only a restore, which is no coordinator, ends transactions there.
    if ending.marker.coordinator_epoch >= 0 && partition.settings().topic.writer != Writer::Clients {
        return Ok(None);
    }
    let now = coordinators.cluster.clocks.now(&*coordinators.cluster.env);
    let mut batch = marker_batch(ending.producer, ending.marker, now);
    let options = AppendOptions {
        origin: Origin::Coordinator,
        is_of_former_epoch: ending.raises_epoch,
        ..AppendOptions::of_client(true)
    };
    let placed = partition.append(&mut batch, options, now).map_err(|refusal| refusal.code())?;
    unsynced.push(partition);
    Ok(placed.committed)
}
