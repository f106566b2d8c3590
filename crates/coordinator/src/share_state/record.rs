//! Converts between the state of share partitions and the records of `__share_group_state`.

use bytes::Bytes;
use chronik_internal_records::share_state::{Record, SnapshotValue, StoredBatch, UpdateValue};
use chronik_types::LeaderEpoch;
use chronik_types::codec::DecodeError;
use chronik_types::share::{DeliveryState, SharePartitionKey, StateBatch};

use super::state::{Change, Snapshot, Update};
use crate::Encoded;

/// Returns an upper bound on the size of a record batch that holds one record with this many state batches.
pub(super) fn bytes_max(key: &SharePartitionKey, batches: usize) -> usize {
    /// The record batch's header, the record's framing, and the fields of fixed size.
    const FIXED: usize = 256;
    const STATE_BATCH: usize = 20;
    FIXED + key.group.len() + batches * STATE_BATCH
}

pub(super) fn write(change: &Change) -> Encoded {
    let record = match change {
        Change::Snapshot(key, snapshot) => {
            Record::Snapshot(key.clone(), snapshot.as_ref().map(write_snapshot))
        }
        Change::Update(key, update) => Record::Update(key.clone(), write_update(update)),
    };
    record.encode()
}

fn write_batch(&StateBatch { first, last, state, delivery_count }: &StateBatch) -> StoredBatch {
    StoredBatch { first, last, state: state as i8, delivery_count }
}

fn write_snapshot(snapshot: &Snapshot) -> SnapshotValue {
    SnapshotValue {
        snapshot_epoch: snapshot.snapshot_epoch,
        state_epoch: snapshot.state_epoch,
        leader_epoch: snapshot.leader_epoch,
        start_offset: snapshot.start_offset,
        created: snapshot.created,
        written: snapshot.written,
        batches: snapshot.batches.iter().map(write_batch).collect(),
        delivery_complete_count: snapshot.delivery_complete_count,
        log_epoch: snapshot.log_epoch.unwrap_or(LeaderEpoch::NONE),
    }
}

fn write_update(update: &Update) -> UpdateValue {
    UpdateValue {
        snapshot_epoch: update.snapshot_epoch,
        leader_epoch: update.leader_epoch,
        start_offset: update.start_offset,
        batches: update.batches.iter().map(write_batch).collect(),
        delivery_complete_count: update.delivery_complete_count,
        log_epoch: update.log_epoch.unwrap_or(LeaderEpoch::NONE),
    }
}

pub(super) fn read(key: &Bytes, value: Option<&Bytes>) -> Result<Option<Change>, DecodeError> {
    Ok(match Record::decode(key, value)? {
        Some(Record::Snapshot(key, value)) => {
            Some(Change::Snapshot(key, value.map(read_snapshot).transpose()?))
        }
        Some(Record::Update(key, value)) => Some(Change::Update(key, read_update(value)?)),
        None => None,
    })
}

fn read_batches(batches: &[StoredBatch]) -> Result<Vec<StateBatch>, DecodeError> {
    let read = |&StoredBatch { first, last, state, delivery_count }| {
        let state = DeliveryState::from_code(state)
            .ok_or(DecodeError::Malformed { what: "delivery state", at: 0 })?;
        Ok(StateBatch { first, last, state, delivery_count })
    };
    batches.iter().map(read).collect()
}

fn read_snapshot(value: SnapshotValue) -> Result<Snapshot, DecodeError> {
    Ok(Snapshot {
        snapshot_epoch: value.snapshot_epoch,
        state_epoch: value.state_epoch,
        leader_epoch: value.leader_epoch,
        start_offset: value.start_offset,
        delivery_complete_count: value.delivery_complete_count,
        batches: read_batches(&value.batches)?,
        log_epoch: Some(value.log_epoch).filter(|epoch| epoch.0 >= 0),
        created: value.created,
        written: value.written,
        ..Snapshot::default()
    })
}

fn read_update(value: UpdateValue) -> Result<Update, DecodeError> {
    Ok(Update {
        snapshot_epoch: value.snapshot_epoch,
        leader_epoch: value.leader_epoch,
        start_offset: value.start_offset,
        delivery_complete_count: value.delivery_complete_count,
        batches: read_batches(&value.batches)?,
        log_epoch: Some(value.log_epoch).filter(|epoch| epoch.0 >= 0),
    })
}
