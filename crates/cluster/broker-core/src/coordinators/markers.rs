//! Writes transaction markers to all partitions of a transaction.
//!
//! Local partitions are written directly, others with WriteTxnMarkers, and failures are retried until every partition
//! has its marker. A deleted partition needs none. The coordinator then records the transaction as complete.

use std::sync::Arc;
use std::time::Duration;

use chronik_client::Error;
use chronik_client::peers::Purpose;
use chronik_client::route::{Routed, TopicRef};
use chronik_client::topic_client::{Attempt, Led, Retry};
use chronik_config::Writer;
use chronik_coordinator::TransactionResult;
use chronik_coordinator::engine::Shard;
use chronik_coordinator::group::{GroupCall, Groups};
use chronik_coordinator::transaction::{Markers, TransactionReply, TransactionRequest, TransactionShard};
use chronik_log::ProducerSummary;
use chronik_records::batch::{EndTxnMarker, Origin};
use chronik_replica::partition::{AppendOptions, Partition, make_durable_together};
use chronik_runtime::backoff::Backoff;
use chronik_runtime::wait::{Wait, WaitOrDeadline};
use chronik_types::{ErrorCode, PartitionIndex, SortedMap, TopicPartition};
use chronik_wire::messages::WriteTxnMarkersRequest;
use chronik_wire::messages::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic};
use futures_util::future::join_all;

use super::Coordinators;
use super::membership::by_topic;
use crate::coordinators::topics::CoordinatorTopic;

/// How long to wait for a marker to be committed before sending it again.
const COMMIT_MAX: Duration = Duration::from_secs(10);
const BACKOFF: Backoff = Backoff::from_millis(5, 1000);

/// Writes a transaction's markers and then reports completion to its shard. The task is cancelled with the shard.
pub(super) async fn send_markers(
    coordinators: &Arc<Coordinators>,
    shard: &Arc<Shard<TransactionShard>>,
    markers: Markers,
) {
    let marker = EndTxnMarker { commit: markers.commit, coordinator_epoch: shard.epoch().0 };
    let ending =
        TransactionResult { producer: markers.producer, marker, raises_epoch: markers.client_version >= 2 };
    let cluster = &coordinators.cluster;
    let refer = |at: &TopicPartition| TopicRef::Name(at.topic.clone()).partition(at.partition);
    let partitions: Vec<_> = markers.partitions.iter().map(refer).collect();
    let retry = Retry { backoff: BACKOFF, when: |error| !matches!(error, Error::Missing), ..Retry::NEVER };
    let retry = if chronik_types::planted!(SendMarkersOnce) { Retry::NEVER } else { retry };
    let call = |led: &Led| attempt(coordinators, led, ending);
    cluster.topic_client("markers").scatter(&partitions, Purpose::Markers, retry, &call).await;
    let mut backoff = BACKOFF;
    loop {
        let written = TransactionRequest::MarkersWritten(markers.id.clone(), markers.producer);
        let reply = shard.ask(&**coordinators, written).await;
        let (Err(code) | Ok(TransactionReply::Refused(code))) = reply else { return };
        tracing::debug!(transactional_id = %markers.id, %code, "completing the transaction failed and will be retried");
        backoff.sleep(&*cluster.env).await;
    }
}

/// Makes one attempt to write the markers of the partitions that one broker leads. The request to a remote broker is
/// sent at once, while local partitions are written only when the future is polled. The other leaders therefore work
/// while this broker syncs.
fn attempt(coordinators: &Arc<Coordinators>, led: &Led, ending: TransactionResult) -> Attempt<()> {
    let name = |one: &Routed| TopicPartition { topic: one.topic.clone(), partition: one.index };
    let partitions: Vec<_> = led.partitions.iter().map(name).collect();
    if led.broker == coordinators.cluster.node_id() {
        let coordinators = Arc::clone(coordinators);
        return Box::pin(async move {
            Ok(write(&coordinators, &partitions, ending).await.into_iter().map(check_done).collect())
        });
    }
    let topics = by_topic(&partitions)
        .into_iter()
        .map(|(name, partition_indexes)| WritableTxnMarkerTopic { name, partition_indexes });
    let topics = topics.collect();
    let response = led.channel.ask(COMMIT_MAX * 2, move |version| {
        let marker = WritableTxnMarker {
            producer_id: ending.producer.id,
            producer_epoch: ending.producer.epoch,
            transaction_result: ending.marker.commit,
            coordinator_epoch: ending.marker.coordinator_epoch,
            topics,
            transaction_version: if version >= 2 && ending.raises_epoch { 2 } else { 0 },
        };
        WriteTxnMarkersRequest { markers: vec![marker] }
    });
    Box::pin(async move {
        let response = response.await.map_err(|error| error.code())?;
        let mut codes = SortedMap::new();
        for topic in response.markers.iter().flat_map(|marker| &marker.topics) {
            codes.extend(
                topic.partitions.iter().map(|one| ((&*topic.name, one.partition_index), one.error_code)),
            );
        }
        let code = |at: &TopicPartition| codes.get(&(&*at.topic, at.partition)).copied();
        Ok(partitions.iter().map(|at| check_done(code(at).unwrap_or(ErrorCode::NetworkException))).collect())
    })
}

/// Succeeds if a partition needs no retry, because it has the marker or has seen a later epoch. An unknown partition is
/// an error and is retried, because its leader may not have learned of it yet.
fn check_done(code: ErrorCode) -> Result<(), Error> {
    match code {
        ErrorCode::InvalidProducerEpoch | ErrorCode::TransactionCoordinatorFenced => Ok(()),
        code => Error::check(code, None),
    }
}

/// Writes the marker into partitions that this broker leads, and syncs them together. Returns an error code for each,
/// once every marker is committed, has failed or has timed out.
pub async fn write(
    coordinators: &Arc<Coordinators>,
    partitions: &[TopicPartition],
    ending: TransactionResult,
) -> Vec<ErrorCode> {
    let env = &coordinators.cluster.env;
    let mut unsynced = Vec::new();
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
    // Skip a coordinator's marker in a read-only topic, where it would take an offset that belongs to the source
    // cluster. There are two exceptions, both for topics that are being restored: the restore's own markers, which
    // have a negative coordinator epoch, and a marker for a transaction that is still open in the log.
    let is_open = || {
        let of_producer = |it: ProducerSummary| {
            it.producer_id == ending.producer.id && it.current_txn_start_offset.is_some()
        };
        partition.with_log(|log, _| log.producers().any(of_producer)).unwrap_or(true)
    };
    let writer = partition.settings().topic.writer;
    let writer = if chronik_types::planted!(WriteMarkersToMirror) { Writer::Clients } else { writer };
    if writer == Writer::Mirror {
        // The open transactions of a mirrored topic are ended by markers that are copied from the source cluster.
        return if ending.marker.coordinator_epoch >= 0 { Ok(None) } else { Err(ErrorCode::PolicyViolation) };
    }
    if ending.marker.coordinator_epoch >= 0 && writer != Writer::Clients && !is_open() {
        return Ok(None);
    }
    let now = coordinators.cluster.clocks.timestamp(&*coordinators.cluster.env);
    let coordinator_epoch =
        ending.marker.coordinator_epoch.max(foreign_epoch(coordinators, &partition, ending));
    let mut batch = EndTxnMarker { coordinator_epoch, ..ending.marker }.batch(
        ending.producer.id,
        ending.producer.epoch,
        now,
    );
    let options = AppendOptions {
        origin: Origin::Coordinator,
        is_of_former_epoch: ending.raises_epoch,
        ..AppendOptions::of_client(true)
    };
    let placed = partition.append(&mut batch, options, now).map_err(|refusal| refusal.code())?;
    unsynced.push(partition);
    Ok(placed.committed)
}

/// Returns the coordinator epoch of the producer's last marker if the producer came from a mirror's source cluster, and
/// otherwise -1. The source's coordinator epochs are unrelated to this cluster's, and must not fence its coordinator.
fn foreign_epoch(coordinators: &Coordinators, partition: &Partition, ending: TransactionResult) -> i32 {
    let cluster = &coordinators.cluster;
    let id = ending.producer.id;
    let is_own = || {
        (cluster.config().transactions.producer_id_min..cluster.image().state.next_producer_id())
            .contains(&id)
    };
    if partition.settings().topic.mirrored.is_none() || is_own() {
        return -1;
    }
    let producer = partition.with_log(|log, _| log.producers().find(|one| one.producer_id == id));
    producer.flatten().map_or(-1, |one| one.coordinator_epoch)
}
