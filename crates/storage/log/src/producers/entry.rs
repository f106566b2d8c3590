//! One producer: its epoch, its last batches, its open transaction; Kafka's `ProducerStateEntry` and
//! `ProducerAppendInfo`.
//!
//! Sequence numbers count records from 0 to `i32::MAX` and then from 0 again. The last five batches are remembered, as
//! many as an idempotent producer may have in flight on one connection. Up to ten batches from earlier leader epochs
//! are remembered too, because Java's producer sends new batches to a new leader before it retries the batches that
//! the old leader never acknowledged.

use std::collections::VecDeque;

use chronik_types::{LeaderEpoch, Millis, Offset, ProducerEpoch, ProducerId};

use super::sequence::SequencePosition;
use super::{Duplicate, ProducerError, ProducerSummary};
use chronik_records::batch::Header;

/// How many batches are remembered (`NUM_BATCHES_TO_RETAIN`).
const BATCHES_MAX: usize = 5;
/// How many more are remembered from earlier leader epochs: enough for two failovers in a row.
const INHERITED_MAX: usize = 2 * BATCHES_MAX;
/// No sequence number.
pub(super) const NO_SEQUENCE: i32 = -1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct AppendedBatch {
    pub(super) last_sequence: i32,
    pub(super) last_offset: Offset,
    pub(super) offset_delta: i32,
    pub(super) timestamp: Millis,
}

impl AppendedBatch {
    fn of(header: Header<'_>) -> AppendedBatch {
        AppendedBatch {
            last_sequence: header.last_sequence(),
            last_offset: header.last_offset(),
            offset_delta: header.last_offset_delta(),
            timestamp: header.max_timestamp(),
        }
    }

    fn first_offset(&self) -> Offset {
        self.last_offset.plus(-i64::from(self.offset_delta))
    }

    fn first_sequence(&self) -> i32 {
        (i64::from(self.last_sequence) - i64::from(self.offset_delta)).rem_euclid(1 << 31) as i32
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Producer {
    pub(super) epoch: ProducerEpoch,
    /// The producer's last batches in the current epoch, oldest first.
    pub(super) batches: VecDeque<AppendedBatch>,
    /// The leader epoch of the producer's last batch, or -1 if none was appended since this entry was loaded.
    pub(super) leader_epoch: LeaderEpoch,
    /// How many of `batches`, at the front, are from earlier leader epochs. Snapshots and summaries store no leader
    /// epoch, so batches loaded from them count as inherited after the producer's next append.
    pub(super) inherited: u8,
    /// Whether this entry was loaded from a file, and the log has not been searched for the producer's earlier batches
    /// since.
    pub(super) may_lack_batches: bool,
    pub(super) last_timestamp: Millis,
    pub(super) coordinator_epoch: i32,
    pub(super) txn_first_offset: Option<Offset>,
}

fn follows(last: i32, next: i32) -> bool {
    i64::from(next) == i64::from(last) + 1 || (next == 0 && last == i32::MAX)
}

impl Producer {
    pub(super) fn new(epoch: ProducerEpoch) -> Producer {
        Producer {
            epoch,
            batches: VecDeque::new(),
            leader_epoch: LeaderEpoch::NONE,
            inherited: 0,
            may_lack_batches: false,
            last_timestamp: Millis::NONE,
            coordinator_epoch: -1,
            txn_first_offset: None,
        }
    }

    /// Returns the position of the producer's last record.
    pub(super) fn last(&self) -> SequencePosition {
        SequencePosition { epoch: self.epoch, sequence: self.last_sequence() }
    }

    fn last_sequence(&self) -> i32 {
        self.batches.back().map_or(NO_SEQUENCE, |batch| batch.last_sequence)
    }

    pub(super) fn transaction(&self) -> Option<Offset> {
        self.txn_first_offset
    }

    pub(super) fn find_duplicate(&self, header: Header<'_>) -> Option<Duplicate> {
        if header.producer_epoch() != self.epoch || header.base_sequence() < 0 {
            return None;
        }
        let first = header.base_sequence();
        let last = header.last_sequence();
        let same = |batch: &&AppendedBatch| batch.first_sequence() == first && batch.last_sequence == last;
        self.batches.iter().find(same).map(|batch| Duplicate {
            first_offset: batch.first_offset(),
            last_offset: batch.last_offset,
            timestamp: batch.timestamp,
        })
    }

    pub(super) fn check_epoch(&self, given: ProducerEpoch, offset: Offset) -> Result<(), ProducerError> {
        if given < self.epoch {
            return Err(ProducerError::InvalidEpoch { offset, given, last: self.epoch });
        }
        Ok(())
    }

    pub(super) fn check_transaction(&self, header: Header<'_>, offset: Offset) -> Result<(), ProducerError> {
        if self.txn_first_offset.is_some() && !header.is_transactional() {
            return Err(ProducerError::InvalidTxnState { producer_id: header.producer_id(), offset });
        }
        Ok(())
    }

    pub(super) fn check_coordinator_epoch(&self, given: i32) -> Result<(), ProducerError> {
        if given < self.coordinator_epoch {
            return Err(ProducerError::CoordinatorFenced { given, last: self.coordinator_epoch });
        }
        Ok(())
    }

    fn enter_epoch(&mut self, epoch: ProducerEpoch) {
        if epoch != self.epoch {
            self.forget_batches();
            self.epoch = epoch;
        }
    }

    fn forget_batches(&mut self) {
        self.batches.clear();
        self.inherited = 0;
        self.may_lack_batches = false;
    }

    /// Records an appended batch. Returns whether it begins a transaction.
    pub(super) fn add_batch(&mut self, header: Header<'_>) -> bool {
        self.enter_epoch(header.producer_epoch());
        if header.base_sequence() == 0 && !follows(self.last_sequence(), 0) {
            // Another producer has taken the id over. Its next batches are no retries of the remembered ones.
            self.forget_batches();
        }
        if self.leader_epoch != header.leader_epoch() {
            self.leader_epoch = header.leader_epoch();
            self.batches.drain(..self.batches.len().saturating_sub(INHERITED_MAX));
            self.inherited =
                if chronik_types::planted!(ForgetInheritedBatches) { 0 } else { self.batches.len() as u8 };
        }
        let inherited = usize::from(self.inherited);
        while self.batches.len() >= inherited + BATCHES_MAX {
            self.batches.remove(inherited);
        }
        self.batches.reserve_exact(1);
        self.batches.push_back(AppendedBatch::of(header));
        self.last_timestamp = header.max_timestamp();
        let begins = header.is_transactional() && self.txn_first_offset.is_none();
        if begins {
            self.txn_first_offset = Some(header.base_offset());
        }
        begins
    }

    /// Records a transaction marker. Returns the transaction's first offset, if one was open.
    pub(super) fn end_transaction(&mut self, header: Header<'_>, coordinator_epoch: i32) -> Option<Offset> {
        self.enter_epoch(header.producer_epoch());
        self.coordinator_epoch = coordinator_epoch;
        self.last_timestamp = header.max_timestamp();
        self.txn_first_offset.take()
    }

    fn has_room_for_older(&self) -> bool {
        let oldest = if self.inherited > 0 { self.inherited.into() } else { self.batches.len() };
        oldest < BATCHES_MAX
    }

    /// Returns the first offset of the oldest known batch, if `header` may be the retry of an earlier batch that the
    /// snapshot left out. The caller searches the log before that offset.
    pub(super) fn omitted_before(&self, header: Header<'_>) -> Option<Offset> {
        let oldest = self.batches.front()?;
        let has_room = self.may_lack_batches && self.has_room_for_older();
        let is_earlier = oldest.first_sequence().wrapping_sub(header.base_sequence()) & i32::MAX < 1 << 30;
        (has_room && is_earlier && header.producer_epoch() == self.epoch).then(|| oldest.first_offset())
    }

    pub(super) fn remember_older(&mut self, header: Header<'_>) {
        let batch = AppendedBatch::of(header);
        let contiguous = self.batches.front().is_some_and(|front| {
            follows(batch.last_sequence, front.first_sequence()) && batch.last_offset < front.last_offset
        });
        if contiguous && header.producer_epoch() == self.epoch && self.has_room_for_older() {
            self.batches.reserve_exact(1);
            self.batches.push_front(batch);
            if self.inherited > 0 {
                self.inherited += 1;
            }
        }
    }

    pub(super) fn is_expired(&self, now: Millis, expiration_ms: i64) -> bool {
        self.txn_first_offset.is_none() && now.0.saturating_sub(self.last_timestamp.0) >= expiration_ms
    }

    pub(super) fn summary(&self, producer_id: ProducerId) -> ProducerSummary {
        ProducerSummary {
            producer_id,
            producer_epoch: self.epoch,
            last_sequence: self.last_sequence(),
            last_timestamp: self.last_timestamp,
            coordinator_epoch: self.coordinator_epoch,
            current_txn_start_offset: self.txn_first_offset,
        }
    }
}
