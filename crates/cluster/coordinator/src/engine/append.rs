//! Appends a shard's records to its partition's log. Records that accumulate while a batch is being committed go into
//! the next batch together.

use std::sync::Arc;

use bytes::Bytes;
use chronik_records::batch::{BatchBuilder, Codec, Compression, NewRecord, Origin, Validated};
use chronik_replica::partition::{AppendOptions, Fence, Partition, Refusal, Verified};
use chronik_runtime::wait::Wait;
use chronik_types::{ErrorCode, LeaderEpoch, Millis, Offset};

use crate::ledger::{Append, BatchKind};

/// A batch that is appended but not yet committed.
pub(super) struct InFlight {
    pub(super) until: Offset,
    pub(super) wait: Arc<Wait>,
}

/// Appends as much of `pending` as fits in one batch, and removes it from `pending`. Returns the new end offset and,
/// unless the batch is already committed, a handle to wait for the commit.
///
/// Errors: the partition refused the batch, and nothing was appended.
pub(super) fn append(
    partition: &Partition,
    pending: &mut Vec<Append>,
    codec: Codec,
    now: Millis,
) -> Result<(Offset, Option<InFlight>), Refusal> {
    let bytes_max = partition.settings().topic.max_message_bytes as usize;
    let fits = fits(pending, bytes_max);
    let first = pending.first().expect("the caller has something to append");
    let fence = Fence { epoch: first.epoch, end: Some(first.base_offset) };
    debug_assert!(
        pending[..fits]
            .is_sorted_by(|one, next| one.base_offset.plus(one.records.len() as i64) == next.base_offset),
        "decisions are appended at the offsets that they were made for"
    );
    let mut batch = build(&pending[..fits], codec, now);
    let options = AppendOptions {
        origin: Origin::Coordinator,
        fence: Some(fence),
        is_of_former_epoch: matches!(first.kind, BatchKind::Marker(ending) if ending.raises_epoch),
        verified: Some(Verified::Disabled),
        ..AppendOptions::of_client(true)
    };
    let placed = partition.append(&mut batch, options, now)?;
    pending.drain(..fits);
    let until = placed.appended.last_offset.next();
    Ok((until, placed.committed.map(|wait| InFlight { until, wait })))
}

/// Returns how many leading appends fit in one batch, and at least one. Transactional records and markers get a batch
/// of their own.
fn fits(pending: &[Append], bytes_max: usize) -> usize {
    /// A record's framing, plus its share of the batch header.
    const OVERHEAD: usize = 32;
    let mut bytes = 0;
    let small = pending.iter().take_while(|append| {
        let records = append.records.iter();
        bytes += records
            .map(|record| OVERHEAD + record.key.len() + record.value.as_ref().map_or(0, Bytes::len))
            .sum::<usize>();
        bytes <= bytes_max && append.kind == BatchKind::Plain
    });
    small.count().max(1)
}

fn build(appends: &[Append], codec: Codec, now: Millis) -> Validated {
    assert!(
        appends.len() == 1 || appends[0].kind == BatchKind::Plain,
        "a transaction shares its batch with nobody"
    );
    let mut builder = match appends[0].kind {
        BatchKind::Plain => BatchBuilder::new(Compression::of(codec)),
        BatchKind::Transactional(producer) => {
            BatchBuilder::new(Compression::of(codec)).producer(producer.id, producer.epoch, 0).transactional()
        }
        BatchKind::Marker(ending) => BatchBuilder::new(Compression::None)
            .producer(ending.producer.id, ending.producer.epoch, -1)
            .transactional()
            .control(),
    };
    for record in appends.iter().flat_map(|append| &append.records) {
        builder.push(NewRecord {
            timestamp: now,
            key: Some(&record.key),
            value: record.value.as_deref(),
            headers: &[],
        });
    }
    builder.build_validated()
}

/// The codec of this number (`offsets.topic.compression.codec`).
pub(super) fn codec(number: u8) -> Codec {
    match number {
        1 => Codec::Gzip,
        2 => Codec::Snappy,
        3 => Codec::Lz4,
        4 => Codec::Zstd,
        _ => Codec::None,
    }
}

/// Returns a handle to wait until the loaded log is committed up to `end`, or `None` if it already is.
///
/// Errors: as [`Partition::check_leads`].
pub(super) fn loaded(
    partition: &Partition,
    epoch: LeaderEpoch,
    end: Offset,
) -> Result<Option<InFlight>, ErrorCode> {
    let wait = partition.when_committed(epoch, end)?;
    Ok(wait.map(|wait| InFlight { until: end, wait }))
}

/// Whether this partition error means that leadership was lost, rather than that one batch was refused.
pub(super) fn is_lead_lost(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch | ErrorCode::UnknownLeaderEpoch
    )
}

/// Maps a partition error to the error that a coordinator returns to clients (`CoordinatorOperationExceptionHelper`).
pub(super) fn coordinator_error(code: ErrorCode) -> ErrorCode {
    match code {
        ErrorCode::UnknownTopicOrPartition
        | ErrorCode::NotEnoughReplicas
        | ErrorCode::NotEnoughReplicasAfterAppend
        | ErrorCode::RequestTimedOut => ErrorCode::CoordinatorNotAvailable,
        ErrorCode::NotLeaderOrFollower
        | ErrorCode::FencedLeaderEpoch
        | ErrorCode::UnknownLeaderEpoch
        | ErrorCode::KafkaStorageError => ErrorCode::NotCoordinator,
        ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge | ErrorCode::InvalidFetchSize => {
            ErrorCode::UnknownServerError
        }
        other => other,
    }
}
