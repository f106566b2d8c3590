//! Decides the calls: the checks in Kafka's order, and the record that each call writes.

use std::cmp::Ordering;

use chronik_types::share::SharePartitionKey;
use chronik_types::{ErrorCode, LeaderEpoch, Offset};

use super::combine::combine;
use super::state::{Change, Snapshot, Update, bytes_max};
use super::{Call, Initialize, Read, StateReply, StoredState, Summary, Write};
use crate::view::EventContext;

/// The record to write, if any, and the reply.
type Decision = Result<(Option<Change>, StateReply), ErrorCode>;

const DONE: StateReply = StateReply::Done(());

/// The inputs for deciding a call about one share partition.
pub(super) struct Context<'a> {
    pub(super) at: &'a EventContext<'a>,
    pub(super) key: &'a SharePartitionKey,
    pub(super) stored: Option<&'a Snapshot>,
    /// The offset that the call's record gets.
    pub(super) offset: Offset,
    pub(super) updates_per_snapshot: u32,
    pub(super) batch_bytes_max: usize,
}

impl Context<'_> {
    pub(super) fn decide(&self, call: &Call) -> Decision {
        require(self.key.partition.0 >= 0, ErrorCode::InvalidRequest)?;
        match call {
            Call::Initialize(call) => self.initialize(call),
            Call::Read(call) => self.read(*call),
            Call::Write(call) => self.write(call),
            // The shard writes the tombstone itself, because that needs a deletion permit.
            Call::Delete(_) => self.check_exists().map(|()| (None, DONE)),
            Call::Summarize(_) => self.summarize(),
        }
    }

    fn initialize(&self, &Initialize { state_epoch, start_offset, .. }: &Initialize) -> Decision {
        require(state_epoch >= 0 && start_offset >= Offset::NONE, ErrorCode::InvalidRequest)?;
        let stored_epoch = self.stored.map(|stored| stored.state_epoch);
        require(stored_epoch <= Some(state_epoch), ErrorCode::FencedStateEpoch)?;
        self.check_exists()?;
        require(bytes_max(self.key, &[]) <= self.batch_bytes_max, ErrorCode::UnknownServerError)?;
        let initial_start = self.stored.and_then(|stored| stored.initial_start);
        if stored_epoch == Some(state_epoch)
            && (start_offset == Offset::NONE || initial_start == Some(start_offset))
        {
            // This is a retry, which must not erase what the leader has written since. The start offset is compared
            // too, because a Kafka group coordinator resets the offsets of an empty group without bumping the epoch.
            return Ok((None, DONE));
        }
        let snapshot = Snapshot {
            snapshot_epoch: self.stored.map_or(0, |stored| stored.snapshot_epoch.wrapping_add(1)),
            state_epoch,
            leader_epoch: self.stored.map_or(LeaderEpoch(0), |stored| stored.leader_epoch),
            start_offset,
            delivery_complete_count: if start_offset == Offset::NONE { -1 } else { 0 },
            initial_start: Some(start_offset),
            ..Snapshot::default()
        };
        Ok((Some(self.taken_now(snapshot)), DONE))
    }

    fn read(&self, Read { leader_epoch }: Read) -> Decision {
        let stored = self.check_leader(leader_epoch)?;
        self.check_exists()?;
        let Snapshot { snapshot_epoch, state_epoch, start_offset, delivery_complete_count, .. } = *stored;
        let fence = Update {
            snapshot_epoch,
            leader_epoch,
            start_offset,
            delivery_complete_count,
            batches: Vec::new(),
            log_epoch: stored.log_epoch,
            lock_ms: stored.lock_ms,
        };
        let change = (leader_epoch != stored.leader_epoch).then(|| self.update_or_snapshot(stored, fence));
        let log_epoch = stored.log_epoch.unwrap_or(LeaderEpoch::NONE);
        let state = StoredState {
            state_epoch,
            start_offset,
            batches: stored.batches.clone(),
            log_epoch,
            lock_ms: stored.lock_ms,
        };
        Ok((change, StateReply::State(state)))
    }

    fn write(&self, write: &Write) -> Decision {
        let are_ranges = write.batches.iter().all(|batch| batch.first <= batch.last);
        require(write.state_epoch >= 0 && are_ranges, ErrorCode::InvalidRequest)?;
        let stored = self.check_leader(write.leader_epoch)?;
        require(stored.state_epoch <= write.state_epoch, ErrorCode::FencedStateEpoch)?;
        self.check_exists()?;
        let start_offset = write.start_offset.max(stored.start_offset);
        // The count is relative to a start offset, and only grows while that offset stays the same.
        let delivery_complete_count = match write.start_offset.cmp(&stored.start_offset) {
            Ordering::Less => stored.delivery_complete_count,
            Ordering::Equal => stored.delivery_complete_count.max(write.delivery_complete_count),
            Ordering::Greater => write.delivery_complete_count,
        };
        let batches = combine(&[], &write.batches, start_offset);
        require(bytes_max(self.key, &batches) <= self.batch_bytes_max, ErrorCode::UnknownServerError)?;
        let snapshot_epoch = stored.snapshot_epoch;
        let leader_epoch = write.leader_epoch;
        let log_epoch = Some(write.log_epoch).filter(|epoch| epoch.0 >= 0);
        let update = Update {
            snapshot_epoch,
            leader_epoch,
            start_offset,
            delivery_complete_count,
            batches,
            log_epoch,
            lock_ms: write.lock_ms,
        };
        Ok((Some(self.update_or_snapshot(stored, update)), DONE))
    }

    fn summarize(&self) -> Decision {
        self.check_exists()?;
        let absent =
            Snapshot { start_offset: Offset::NONE, delivery_complete_count: -1, ..Snapshot::default() };
        let Snapshot { state_epoch, leader_epoch, start_offset, delivery_complete_count, .. } =
            *self.stored.unwrap_or(&absent);
        Ok((
            None,
            StateReply::Summary(Summary { state_epoch, leader_epoch, start_offset, delivery_complete_count }),
        ))
    }

    /// Returns the record for an update: a snapshot if one is due and fits into a record batch.
    fn update_or_snapshot(&self, stored: &Snapshot, update: Update) -> Change {
        assert!(update.leader_epoch >= stored.leader_epoch, "a replaced leader writes nothing");
        assert!(update.start_offset >= stored.start_offset, "only a reset lowers the start offset");
        if stored.updates >= self.updates_per_snapshot {
            let mut snapshot =
                Snapshot { snapshot_epoch: stored.snapshot_epoch.wrapping_add(1), ..stored.clone() };
            snapshot.apply(&update);
            if bytes_max(self.key, &snapshot.batches) <= self.batch_bytes_max {
                return self.taken_now(snapshot);
            }
        }
        Change::Update(self.key.clone(), update)
    }

    fn taken_now(&self, snapshot: Snapshot) -> Change {
        assert!(
            self.stored.is_none_or(|stored| stored.state_epoch <= snapshot.state_epoch),
            "a state epoch never decreases"
        );
        assert!(
            self.stored.is_none_or(|stored| stored.leader_epoch <= snapshot.leader_epoch),
            "the fence against former leaders outlives a reset"
        );
        let snapshot = Snapshot {
            created: self.at.date,
            written: self.at.date,
            updates: 0,
            at: self.offset,
            ..snapshot
        };
        Change::Snapshot(self.key.clone(), Some(snapshot))
    }

    /// Returns the state, if it is initialized and no later leader has used it.
    fn check_leader(&self, epoch: LeaderEpoch) -> Result<&Snapshot, ErrorCode> {
        require(epoch.0 >= 0, ErrorCode::InvalidRequest)?;
        let stored = self.stored.ok_or(ErrorCode::InvalidRequest)?;
        require(stored.leader_epoch <= epoch, ErrorCode::FencedLeaderEpoch)?;
        Ok(stored)
    }

    fn check_exists(&self) -> Result<(), ErrorCode> {
        let partitions = self.at.view.topic_by_id(self.key.topic).map_or(0, |topic| topic.partitions);
        require((self.key.partition.0 as usize) < partitions, ErrorCode::UnknownTopicOrPartition)
    }
}

fn require(condition: bool, otherwise: ErrorCode) -> Result<(), ErrorCode> {
    if condition { Ok(()) } else { Err(otherwise) }
}
