//! DeleteRecords (21), versions 0-2.
//!
//! v2 is flexible. Advances the log start offset to the given offset (-1 means the high watermark). An offset above the
//! high watermark gets `OFFSET_OUT_OF_RANGE`. Compact-only topics, mirrored topics, internal topics and schedules
//! (topics for delayed delivery) get `POLICY_VIOLATION`. The response waits until the new start offset is on disk and
//! every live replica has adopted it (else `REQUEST_TIMED_OUT`). Segments are deleted by the next retention check.

use std::sync::Arc;
use std::time::Duration;

use chronik_broker_core::replicas::Replicas;
use chronik_replica::partition::{Partition, persist_starts};
use chronik_runtime::blocking;
use chronik_runtime::wait::{Wait, WaitOrDeadline};
use chronik_types::acl::{Operation, ResourceType};
use chronik_types::permit::Reason;
use chronik_types::{ErrorCode, Offset, PartitionIndex};
use chronik_wire::messages::delete_records_response::{
    DeleteRecordsPartitionResult, DeleteRecordsTopicResult,
};

use crate::context::RequestContext;

super::serve!(DeleteRecordsRequest => async handle);

async fn handle(context: RequestContext, request: Request) -> Response {
    let replicas = Arc::clone(context.replicas());
    sync_acknowledged(&context, &request).await;
    let mut awaited = Vec::new();
    let mut topics = Vec::with_capacity(request.topics.len());
    for topic in request.topics {
        let permitted = context.authorize_topic(Operation::Delete, &topic.name);
        let partitions = topic.partitions.iter().enumerate().map(|(at, wanted)| {
            let index = wanted.partition_index;
            let deleted = permitted.and_then(|()| delete(&replicas, &topic.name, index, wanted.offset.0));
            let answer = DeleteRecordsPartitionResult { partition_index: index, ..Default::default() };
            match deleted {
                Ok((partition, start)) => {
                    awaited.push(Awaited { topic: topics.len(), at, partition, start });
                    DeleteRecordsPartitionResult { low_watermark: start, ..answer }
                }
                Err(code) => {
                    DeleteRecordsPartitionResult { low_watermark: Offset::NONE, error_code: code, ..answer }
                }
            }
        });
        let partitions = partitions.collect();
        topics.push(DeleteRecordsTopicResult { name: topic.name, partitions });
    }
    if !awaited.is_empty() {
        let here = Arc::clone(&replicas);
        let partitions: Vec<_> = awaited.iter().map(|one| Arc::clone(&one.partition)).collect();
        let keep = move || {
            persist_starts(&partitions);
            // Kafka reads these checkpoints if it takes over the directory after a crash. They do not replace
            // `persist_starts`, because writing them may fail on a full disk.
            here.checkpoints.write();
        };
        blocking::run(&*replicas.cluster.env, keep).await;

        let timeout = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
        await_replicas(&replicas, timeout, awaited, &mut topics).await;
    }
    Response { topics, ..Default::default() }
}

/// Syncs the records that were acknowledged with acks=1, and that are above the high watermark only because this broker
/// has not synced them. The high watermark then passes them, so the request can delete them too.
async fn sync_acknowledged(context: &RequestContext, request: &Request) {
    let replicas = context.replicas();
    let image = replicas.cluster.image();
    let topics = request.topics.iter();
    let permitted = topics.filter(|topic| context.may(Operation::Delete, ResourceType::Topic, &topic.name));
    let named = permitted
        .flat_map(|topic| topic.partitions.iter().map(|wanted| (&topic.name, wanted.partition_index)));
    let partitions = named.filter_map(|(topic, index)| replicas.led_partition(&image, topic, index).ok());
    let syncs: Vec<_> =
        partitions.filter_map(|partition| partition.sync_acknowledged(&replicas.cluster.env)).collect();
    for sync in syncs {
        sync.over().await;
    }
}

/// A deletion that followers have yet to adopt.
struct Awaited {
    /// The position of the partition's result in the response: `topics[topic].partitions[at]`.
    topic: usize,
    at: usize,
    partition: Arc<Partition>,
    start: Offset,
}

async fn await_replicas(
    replicas: &Arc<Replicas>,
    timeout: Duration,
    awaited: Vec<Awaited>,
    topics: &mut [DeleteRecordsTopicResult],
) {
    let mut deadline = replicas.cluster.env.sleep(timeout);
    for Awaited { topic, at, partition, start } in awaited {
        let answer = &mut topics[topic].partitions[at];

        let wait = Wait::new();
        let outcome = match partition.await_deletion(start, &wait) {
            // The new start offset may not be on disk.
            _ if partition.dir().is_offline() => ErrorCode::KafkaStorageError,
            Ok(()) => WaitOrDeadline { wait: &wait, deadline: &mut deadline }.await,
            Err(code) => code,
        };
        if outcome != ErrorCode::None {
            answer.error_code = outcome;
            answer.low_watermark = Offset::NONE;
        }
    }
}

fn delete(
    replicas: &Replicas,
    topic: &str,
    index: PartitionIndex,
    offset: i64,
) -> Result<(Arc<Partition>, Offset), ErrorCode> {
    let partition = replicas.led_partition(&replicas.cluster.image(), topic, index)?;
    // Deleting records is allowed if `cleanup.policy` is empty (`Partition.deleteRecordsOnLeader`).
    let settings = partition.settings();
    let is_compacted = settings.topic.cleanup_compact && !settings.topic.cleanup_delete;
    let is_mirrored = settings.topic.writer == chronik_config::Writer::Mirror
        && !chronik_types::planted!(DeleteMirroredRecords);
    // Clients cannot trim a schedule. A schedule that is being restored is exempt, because its log start offset must
    // follow that of the original topic.
    let is_schedule =
        settings.topic.schedule.is_some() && settings.topic.writer == chronik_config::Writer::Clients;
    if is_compacted || is_mirrored || is_schedule || replicas.cluster.internal_topic(topic).is_some() {
        return Err(ErrorCode::PolicyViolation);
    }
    let offsets = partition.offsets()?;
    let to = match offset {
        -1 => offsets.high_watermark,
        offset if offset < 0 || Offset(offset) > offsets.high_watermark => {
            return Err(ErrorCode::OffsetOutOfRange);
        }
        offset => Offset(offset),
    };
    partition.trim(Reason::DeleteRecords, to);
    let start = partition.with_log(|log, _| log.start_offset());
    let start = start.ok_or(ErrorCode::NotLeaderOrFollower)?;
    Ok((partition, start))
}
