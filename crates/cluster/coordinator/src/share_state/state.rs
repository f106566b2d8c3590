//! The state that replaying `__share_group_state` produces, and the encoding of its changes as records.

use bytes::Bytes;
use chronik_records::internal::share_state::{Record, SnapshotValue, StoredBatch, UpdateValue};
use chronik_types::codec::DecodeError;
use chronik_types::share::{DeliveryState, SharePartitionKey, StateBatch};
use chronik_types::{LeaderEpoch, Millis, Offset, SortedMap};

use super::combine::{combine, combine_into};
use crate::Encoded;
use crate::machine::CoordinatorState;

/// The whole state of one share partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Snapshot {
    /// How many snapshots of this share partition came before.
    pub snapshot_epoch: i32,
    pub state_epoch: i32,
    pub leader_epoch: LeaderEpoch,
    pub start_offset: Offset,
    pub delivery_complete_count: i32,
    pub batches: Vec<StateBatch>,
    /// The `log_epoch` of the last [`super::Write`], if it had one.
    pub log_epoch: Option<LeaderEpoch>,
    /// The `lock_ms` of the last [`super::Write`].
    pub lock_ms: i32,
    /// When the snapshot was taken. Rewriting a cold snapshot keeps this time and updates `written`.
    pub created: Millis,
    pub written: Millis,
    /// How many updates were applied since the snapshot's record. Not stored.
    pub(super) updates: u32,
    /// The offset of the snapshot's record, or 0 if it was loaded. Not stored.
    pub(super) at: Offset,
    /// The start offset with which the state was last initialized, if that is known. Not stored.
    pub(super) initial_start: Option<Offset>,
}

/// A change to a [`Snapshot`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Update {
    pub(super) snapshot_epoch: i32,
    /// The new leader epoch; -1 leaves it unchanged.
    pub(super) leader_epoch: LeaderEpoch,
    /// The new start offset; -1 leaves it unchanged.
    pub(super) start_offset: Offset,
    pub(super) delivery_complete_count: i32,
    pub(super) batches: Vec<StateBatch>,
    pub(super) log_epoch: Option<LeaderEpoch>,
    pub(super) lock_ms: i32,
}

/// One record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Replaces the state, or with `None` deletes it.
    Snapshot(SharePartitionKey, Option<Snapshot>),
    Update(SharePartitionKey, Update),
}

/// The share partitions of one partition of the topic.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShareState {
    pub partitions: SortedMap<SharePartitionKey, Snapshot>,
}

impl Snapshot {
    /// Returns the first offset that is neither acknowledged nor archived, and the number of finished offsets after it.
    pub fn progress(&self) -> (Offset, u64) {
        let is_finished = |batch: &&StateBatch| {
            matches!(batch.state, DeliveryState::Acknowledged | DeliveryState::Archived)
        };
        self.batches.iter().filter(is_finished).fold((self.start_offset, 0), |(first, later), batch| {
            if batch.first <= first {
                (batch.last.next(), later)
            } else {
                (first, later + batch.last.next().0.abs_diff(batch.first.0))
            }
        })
    }

    pub(super) fn apply(&mut self, update: &Update) {
        if update.leader_epoch != LeaderEpoch::NONE {
            self.leader_epoch = update.leader_epoch;
        }
        if update.start_offset != Offset::NONE {
            self.start_offset = update.start_offset;
        }
        self.delivery_complete_count = update.delivery_complete_count;
        self.log_epoch = update.log_epoch;
        self.lock_ms = update.lock_ms;
        combine_into(&mut self.batches, &update.batches, self.start_offset);
        self.updates = self.updates.saturating_add(1);
    }
}

impl CoordinatorState for ShareState {
    type Change = Change;
    type Key = ();

    fn apply(&mut self, change: &Change) {
        match change {
            Change::Snapshot(key, None) => drop(self.partitions.remove(key)),
            Change::Snapshot(key, Some(snapshot)) => {
                let batches = combine(&[], &snapshot.batches, snapshot.start_offset);
                // During replay, only a higher state epoch shows that a snapshot is an initialization.
                let is_new =
                    self.partitions.get(key).is_none_or(|old| old.state_epoch < snapshot.state_epoch);
                let initial_start = snapshot.initial_start.or(is_new.then_some(snapshot.start_offset));
                self.partitions.insert(key.clone(), Snapshot { batches, initial_start, ..*snapshot });
            }
            // The log may begin with updates whose snapshot was pruned. A later snapshot or tombstone replaces them.
            Change::Update(key, update) => self.partitions.entry(key.clone()).or_default().apply(update),
        }
    }

    fn inverse(&self, change: &Change) -> Change {
        let (Change::Snapshot(key, _) | Change::Update(key, _)) = change;
        Change::Snapshot(key.clone(), self.partitions.get(key).cloned())
    }

    fn encode(change: &Change) -> Encoded {
        let record = match change {
            Change::Snapshot(key, snapshot) => {
                Record::Snapshot(key.clone(), snapshot.as_ref().map(write_snapshot))
            }
            Change::Update(key, update) => Record::Update(key.clone(), write_update(update)),
        };
        record.encode()
    }

    fn decode(key: &Bytes, value: Option<&Bytes>) -> Result<Option<Change>, DecodeError> {
        Ok(match Record::decode(key, value)? {
            Some(Record::Snapshot(key, value)) => {
                Some(Change::Snapshot(key, value.map(read_snapshot).transpose()?))
            }
            Some(Record::Update(key, value)) => Some(Change::Update(key, read_update(value)?)),
            None => None,
        })
    }
}

/// Returns an upper bound on the size of a record batch that holds one record with these state batches.
pub(super) fn bytes_max(key: &SharePartitionKey, batches: &[StateBatch]) -> usize {
    /// The record batch's header, the record's framing, and the fields of fixed size.
    const FIXED: usize = 256;
    const STATE_BATCH: usize = 20;
    const RETRY_AT: usize = 11;
    let paused = batches.iter().filter(|batch| batch.retry_at != Millis::NONE).count();
    FIXED + key.group.len() + batches.len() * STATE_BATCH + paused * RETRY_AT
}

fn write_batch(&StateBatch { first, last, state, delivery_count, retry_at }: &StateBatch) -> StoredBatch {
    StoredBatch { first, last, state: state as i8, delivery_count, retry_at }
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
        lock_ms: snapshot.lock_ms,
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
        lock_ms: update.lock_ms,
    }
}

fn read_batches(batches: &[StoredBatch]) -> Result<Vec<StateBatch>, DecodeError> {
    let read = |&StoredBatch { first, last, state, delivery_count, retry_at }| {
        let state = DeliveryState::from_code(state)
            .ok_or(DecodeError::Malformed { what: "delivery state", at: 0 })?;
        Ok(StateBatch { first, last, state, delivery_count, retry_at })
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
        lock_ms: value.lock_ms,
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
        lock_ms: value.lock_ms,
    })
}
