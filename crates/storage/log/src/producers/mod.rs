//! The producer state of a log (KIP-98): Kafka's `ProducerStateManager`.
//!
//! The state is a function of the batches in the log. [`Producers::check`] decides whether a batch may be appended,
//! without changing anything. [`Producers::apply`] updates the state for an appended batch, and recovery replays
//! batches through it too. A snapshot avoids replaying the log from its start.

mod by_id;
mod entry;
mod error;
mod sequence;
mod snapshot;
mod summary;
mod transactions;

use chronik_types::{Millis, Offset, ProducerEpoch, ProducerId, SortedMap, Sparse};

use crate::index::AbortedTxn;
use by_id::ById;
use chronik_records::batch::{EndTxnMarker, Entry, Header, OwnedHeader};
use entry::{NO_SEQUENCE, Producer};
pub use error::ProducerError;
pub use sequence::{REORDERING_MAX, SequenceContext};
use sequence::{SequencePosition, Verdict};
pub use snapshot::{only_open_transactions, open_transactions};
use transactions::Transactions;

/// A producer, as DescribeProducers shows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerSummary {
    /// The producer id.
    pub producer_id: ProducerId,
    /// The producer's latest epoch.
    pub producer_epoch: ProducerEpoch,
    /// Sequence number of its last record, or -1.
    pub last_sequence: i32,
    /// Timestamp of its last batch or marker.
    pub last_timestamp: Millis,
    /// Epoch of the coordinator that wrote its last marker, or -1.
    pub coordinator_epoch: i32,
    /// First offset of its open transaction, if there is one.
    pub current_txn_start_offset: Option<Offset>,
}

/// The part of a producer's state that compaction must preserve (`LastRecord`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LastRecord {
    /// The last offset of the producer's last data batch, or `None` if only a marker is known.
    pub(crate) data_offset: Option<Offset>,
    pub(crate) epoch: ProducerEpoch,
}

/// The offsets and timestamp of the original batch that a retry duplicates.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Duplicate {
    pub(crate) first_offset: Offset,
    pub(crate) last_offset: Offset,
    pub(crate) timestamp: Millis,
}

/// All producers of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Producers {
    entries: Sparse<ById>,
    transactions: Transactions,
}

impl Producers {
    /// Checks whether a client's batch may be appended at `offset`. Returns `Ok(Some(..))` if it is a duplicate.
    pub(crate) fn check(
        &self,
        header: Header<'_>,
        offset: Offset,
        circumstances: SequenceContext,
    ) -> Result<Option<Duplicate>, ProducerError> {
        let producer_id = header.producer_id();
        let entry = self.entries.get(producer_id);
        if let Some(entry) = entry {
            if let Some(duplicate) = entry.find_duplicate(header) {
                return Ok(Some(duplicate));
            }
            entry.check_epoch(header.producer_epoch(), offset)?;
        }
        let last = entry.map(Producer::last);
        let given = header.base_sequence();
        match sequence::decide(
            last,
            SequencePosition { epoch: header.producer_epoch(), sequence: given },
            circumstances,
        ) {
            Verdict::Append => {
                entry.map_or(Ok(()), |entry| entry.check_transaction(header, offset)).map(|()| None)
            }
            Verdict::Retry(code) => Err(ProducerError::PredecessorMissing { producer_id, given, code }),
            Verdict::OutOfOrder => {
                let last = last.map_or(NO_SEQUENCE, |last| last.sequence);
                Err(ProducerError::OutOfOrderSequence { producer_id, offset, given, last })
            }
        }
    }

    /// Whether the producer id has no open transaction, and no remembered batch at or after `offset`.
    pub(crate) fn is_idle_since(&self, id: ProducerId, offset: Offset) -> bool {
        self.entries.get(id).is_none_or(|entry| {
            entry.transaction().is_none() && entry.batches.back().is_none_or(|last| last.last_offset < offset)
        })
    }

    /// Whether the producer has a transaction open, in this epoch.
    pub(crate) fn has_transaction(&self, id: ProducerId, epoch: ProducerEpoch) -> bool {
        self.entries.get(id).is_some_and(|entry| entry.epoch == epoch && entry.transaction().is_some())
    }

    /// Checks whether a coordinator's data batch may be appended. Its sequence number is not checked.
    pub(crate) fn check_coordinator(&self, header: Header<'_>, offset: Offset) -> Result<(), ProducerError> {
        let Some(entry) = self.entries.get(header.producer_id()) else { return Ok(()) };
        entry.check_epoch(header.producer_epoch(), offset)?;
        entry.check_transaction(header, offset)
    }

    /// Whether a transaction marker may be appended.
    pub(crate) fn check_marker(
        &self,
        header: Header<'_>,
        marker: EndTxnMarker,
        offset: Offset,
    ) -> Result<(), ProducerError> {
        let Some(entry) = self.entries.get(header.producer_id()) else { return Ok(()) };
        entry.check_epoch(header.producer_epoch(), offset)?;
        entry.check_coordinator_epoch(marker.coordinator_epoch)
    }

    /// Updates the state for an appended batch; `marker` is its content if it is a transaction marker. Returns the
    /// entry for the transaction index if the batch aborts a transaction.
    pub(crate) fn apply(&mut self, header: Header<'_>, marker: Option<EndTxnMarker>) -> Option<AbortedTxn> {
        if !header.has_producer() || (header.is_control() && marker.is_none()) {
            return None;
        }
        let id = header.producer_id();
        let entry = self.entries.get_or_insert_with(id, || Producer::new(header.producer_epoch()));
        let Some(marker) = marker else {
            if entry.add_batch(header) {
                self.transactions.begin(id, header.base_offset());
            }
            return None;
        };
        let first_offset = entry.end_transaction(header, marker.coordinator_epoch)?;
        let last_offset = header.base_offset();
        let last_stable_offset = self.transactions.complete(id, first_offset, last_offset);
        let aborted = AbortedTxn { producer_id: id, first_offset, last_offset, last_stable_offset };
        (!marker.commit).then_some(aborted)
    }

    /// If `header` may be a retry of a batch that a snapshot omitted, returns the offset before which the log must be
    /// searched for the original.
    pub(crate) fn omitted_before(&self, header: Header<'_>) -> Option<Offset> {
        self.entries.get(header.producer_id())?.omitted_before(header)
    }

    /// Completes a producer's duplicate detection window with its earlier data batches, given newest first.
    pub(crate) fn remember_older(&mut self, id: ProducerId, headers: &[OwnedHeader]) {
        if let Some(entry) = self.entries.get_mut().and_then(|entries| entries.get_mut(id)) {
            for header in headers {
                entry.remember_older(header.view());
            }
            entry.may_lack_batches = false;
        }
    }

    /// Returns the last stable offset, and forgets the completed transactions below `high_watermark`. A transaction is
    /// retained if `keep(first_offset, marker_offset)` returns true.
    pub(crate) fn last_stable_offset(
        &mut self,
        high_watermark: Offset,
        keep: impl Fn(Offset, Offset) -> bool,
    ) -> Offset {
        self.transactions.last_stable_offset(high_watermark, keep)
    }

    /// Whether a transaction may hold back the last stable offset.
    pub(crate) fn has_unstable(&self) -> bool {
        !self.transactions.is_empty()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = ProducerSummary> + '_ {
        self.entries.iter().map(|(producer_id, entry)| entry.summary(producer_id))
    }

    /// The last record of each producer.
    pub(crate) fn last_records(&self) -> SortedMap<ProducerId, LastRecord> {
        let last = |entry: &Producer| LastRecord {
            data_offset: entry.batches.back().map(|batch| batch.last_offset),
            epoch: entry.epoch,
        };
        self.entries.iter().map(|(id, entry)| (id, last(entry))).collect()
    }

    pub(crate) fn expire(&mut self, now: Millis, expiration_ms: i64) -> usize {
        let before = self.entries.len();
        self.entries.retain(|entry| !entry.is_expired(now, expiration_ms));
        self.entries.shrink();
        before - self.entries.len()
    }

    pub(crate) fn next_expiry(&self, expiration_ms: i64) -> Option<Millis> {
        let expiring = self.entries.iter().filter(|(_, entry)| entry.transaction().is_none());
        expiring.map(|(_, entry)| Millis(entry.last_timestamp.0.saturating_add(expiration_ms))).min()
    }

    /// Forgets completed transactions that end below the log's new start.
    pub(crate) fn start_raised(&mut self, start: Offset) {
        self.transactions.start_raised(start);
    }

    /// The bytes of a snapshot (`<offset>.snapshot`).
    pub(crate) fn to_snapshot(&self) -> Vec<u8> {
        snapshot::encode(&self.entries)
    }

    /// Whether the bytes are an intact snapshot.
    pub(crate) fn is_snapshot(bytes: &[u8]) -> bool {
        snapshot::decode(bytes).is_some()
    }

    /// Loads the state from a snapshot, dropping expired producers. Returns `None` if the bytes are damaged.
    /// Transactions that began before the log start offset stay open: their markers are still to come.
    pub(crate) fn from_snapshot(bytes: &[u8], now: Millis, expiration_ms: i64) -> Option<Producers> {
        let mut entries = snapshot::decode(bytes)?;
        entries.retain(|entry| !entry.is_expired(now, expiration_ms));
        let mut transactions = Transactions::default();
        for (id, entry) in entries.iter() {
            if let Some(first_offset) = entry.transaction() {
                transactions.begin(id, first_offset);
            }
        }
        Some(Producers { entries: entries.into(), transactions })
    }
}

/// The transaction marker in a control batch; `None` for other control batches, and malformed ones.
pub(crate) fn marker_of(entry: Entry<'_>) -> Option<EndTxnMarker> {
    match entry {
        Entry::Batch(batch) if batch.header().is_control() => marker_in(batch.header(), batch.body()),
        Entry::Batch(_) | Entry::Message(_) => None,
    }
}

/// Like [`marker_of`], given the header and the uncompressed body.
pub(crate) fn marker_in(header: Header<'_>, body: &[u8]) -> Option<EndTxnMarker> {
    let record = chronik_records::batch::Records::new(header, body).next()?.ok()?;
    EndTxnMarker::of(&record).ok()?
}

#[cfg(test)]
mod tests;
