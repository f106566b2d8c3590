//! The records of `__share_group_state` in Kafka's encoding: `ShareSnapshot` and `ShareUpdate`.

use bytes::Bytes;
use chronik_types::LeaderEpoch;
use chronik_types::codec::{DecodeError, Reader, Schema};
use chronik_types::share::{DeliveryState, SharePartitionKey, StateBatch};

use super::state::{Change, Snapshot, Update};
use crate::record::{Encoded, encode_key};

const SNAPSHOT: i16 = 0;
const UPDATE: i16 = 1;
/// The version in which values are written.
const VERSION: i16 = 0;

include!(concat!(env!("OUT_DIR"), "/share_state.rs"));

/// The type, the name and the newest value version of every kind of record that can be read.
pub const RECORD_TYPES: &[(i16, &str, i16)] = &[
    (SNAPSHOT, "ShareSnapshot", SnapshotValue::VERSION_MAX),
    (UPDATE, "ShareUpdate", UpdateValue::VERSION_MAX),
];

/// Returns an upper bound on the size of a record batch that holds one record with this many state batches.
pub(super) fn bytes_max(key: &SharePartitionKey, batches: usize) -> usize {
    /// The record batch's header, the record's framing, and the fields of fixed size.
    const FIXED: usize = 256;
    const STATE_BATCH: usize = 20;
    FIXED + key.group.len() + batches * STATE_BATCH
}

/// Converts state batches to the generated type `$batch`.
macro_rules! encoded {
    ($batch:ident, $batches:expr) => {
        Vec::from_iter($batches.iter().map(|&StateBatch { first, last, state, delivery_count }| $batch {
            first,
            last,
            state: state as i8,
            delivery_count,
        }))
    };
}

/// Converts generated batches to state batches. Fails for an unknown state.
macro_rules! decoded {
    ($batches:expr) => {
        Result::<Vec<_>, DecodeError>::from_iter($batches.iter().map(|batch| {
            let state = DeliveryState::from_code(batch.state)
                .ok_or(DecodeError::Malformed { what: "delivery state", at: 0 })?;
            Ok(StateBatch {
                first: batch.first,
                last: batch.last,
                state,
                delivery_count: batch.delivery_count,
            })
        }))
    };
}

pub(super) fn write(change: &Change) -> Encoded {
    let (kind, key, value) = match change {
        Change::Snapshot(key, snapshot) => (SNAPSHOT, key, snapshot.as_ref().map(write_snapshot)),
        Change::Update(key, update) => (UPDATE, key, Some(write_update(update))),
    };
    let key = StateKey { group: key.group.clone(), topic: key.topic, partition: key.partition };
    Encoded { key: encode_key(kind, &key), value }
}

fn write_snapshot(snapshot: &Snapshot) -> Bytes {
    let value = SnapshotValue {
        snapshot_epoch: snapshot.snapshot_epoch,
        state_epoch: snapshot.state_epoch,
        leader_epoch: snapshot.leader_epoch,
        start_offset: snapshot.start_offset,
        created: snapshot.created,
        written: snapshot.written,
        batches: encoded!(SnapshotBatch, snapshot.batches),
        delivery_complete_count: snapshot.delivery_complete_count,
        log_epoch: snapshot.log_epoch.unwrap_or(LeaderEpoch::NONE),
    };
    value.encode_versioned(VERSION)
}

fn write_update(update: &Update) -> Bytes {
    let value = UpdateValue {
        snapshot_epoch: update.snapshot_epoch,
        leader_epoch: update.leader_epoch,
        start_offset: update.start_offset,
        batches: encoded!(UpdateBatch, update.batches),
        delivery_complete_count: update.delivery_complete_count,
        log_epoch: update.log_epoch.unwrap_or(LeaderEpoch::NONE),
    };
    value.encode_versioned(VERSION)
}

pub(super) fn read(key: &Bytes, value: Option<&Bytes>) -> Result<Option<Change>, DecodeError> {
    let mut from = Reader::of_record(key.clone());
    let kind = from.i16("record type")?;
    if kind != SNAPSHOT && kind != UPDATE {
        return Ok(None);
    }
    let StateKey { group, topic, partition } = StateKey::read_at(&mut from, 0)?;
    let key = SharePartitionKey { group, topic, partition };
    Ok(match (kind, value) {
        (SNAPSHOT, value) => Some(Change::Snapshot(key, value.map(read_snapshot).transpose()?)),
        (_, Some(value)) => Some(Change::Update(key, read_update(value)?)),
        // Only the snapshot's key has tombstones.
        (_, None) => None,
    })
}

fn read_snapshot(value: &Bytes) -> Result<Snapshot, DecodeError> {
    let value = SnapshotValue::decode_versioned(value.clone())?;
    Ok(Snapshot {
        snapshot_epoch: value.snapshot_epoch,
        state_epoch: value.state_epoch,
        leader_epoch: value.leader_epoch,
        start_offset: value.start_offset,
        delivery_complete_count: value.delivery_complete_count,
        batches: decoded!(value.batches)?,
        log_epoch: Some(value.log_epoch).filter(|epoch| epoch.0 >= 0),
        created: value.created,
        written: value.written,
        ..Snapshot::default()
    })
}

fn read_update(value: &Bytes) -> Result<Update, DecodeError> {
    let value = UpdateValue::decode_versioned(value.clone())?;
    Ok(Update {
        snapshot_epoch: value.snapshot_epoch,
        leader_epoch: value.leader_epoch,
        start_offset: value.start_offset,
        delivery_complete_count: value.delivery_complete_count,
        batches: decoded!(value.batches)?,
        log_epoch: Some(value.log_epoch).filter(|epoch| epoch.0 >= 0),
    })
}
