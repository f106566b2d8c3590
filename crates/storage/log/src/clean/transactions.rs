//! Tracks transactions while compaction scans the log: Kafka's `CleanedTransactionMetadata`.
//!
//! Records of aborted transactions are removed. A marker is removed only when no batch of its transaction is left and
//! its delete horizon has passed, so that a consumer in the middle of the transaction still sees its end.

use chronik_types::{Offset, ProducerId, SortedMap, SortedSet};

use crate::index::AbortedTxn;
use chronik_records::batch::{Batch, BatchError, ControlType, Header, Records};

/// The state of all transactions as of the last batch scanned.
#[derive(Debug, Default)]
pub(crate) struct Transactions {
    /// The aborted transactions, sorted by first offset. The scan has reached those before `next`.
    aborted: Vec<AbortedTxn>,
    next: usize,
    ongoing_aborted: SortedMap<ProducerId, Ongoing>,
    ongoing_committed: SortedSet<ProducerId>,
    /// Aborted transactions whose markers are kept. They belong in the new transaction index.
    kept: Vec<AbortedTxn>,
}

#[derive(Debug)]
struct Ongoing {
    txn: AbortedTxn,
    /// Whether the scan has seen a batch of this transaction.
    has_batch: bool,
}

impl Transactions {
    /// Creates the state for a new scan. `aborted` are the aborted transactions in the scanned range.
    pub(super) fn new(mut aborted: Vec<AbortedTxn>) -> Transactions {
        aborted.sort_by_key(|txn| txn.first_offset);
        Transactions { aborted, ..Transactions::default() }
    }

    /// Creates the state for a scan that begins at `base`. Transactions that ended before `base` are left out: the scan
    /// never sees their markers, so they would stay open.
    pub(super) fn ending_from(aborted: &[AbortedTxn], base: Offset) -> Transactions {
        Transactions::new(aborted.iter().filter(|txn| txn.last_offset >= base).copied().collect())
    }

    /// Processes a data batch. Returns whether it belongs to an aborted transaction.
    pub(super) fn on_data(&mut self, header: Header<'_>) -> bool {
        self.begin_up_to(header.last_offset());
        if !header.is_transactional() {
            return false;
        }
        if let Some(ongoing) = self.ongoing_aborted.get_mut(&header.producer_id()) {
            ongoing.has_batch = true;
            return true;
        }
        self.ongoing_committed.insert(header.producer_id());
        false
    }

    /// Processes a control batch. Returns whether its transaction has no batches left, so that the marker can
    /// eventually be removed.
    ///
    /// Error: the batch is malformed.
    pub(super) fn on_control(&mut self, batch: Batch<'_>) -> Result<bool, BatchError> {
        let header = batch.header();
        self.begin_up_to(header.last_offset());
        let Some(record) = Records::new(header, batch.body()).next() else { return Ok(true) };
        Ok(match ControlType::of(&record?)? {
            Some(ControlType::Abort) => match self.ongoing_aborted.remove(&header.producer_id()) {
                Some(ongoing) if ongoing.has_batch => {
                    self.kept.push(ongoing.txn);
                    false
                }
                _ => true,
            },
            Some(ControlType::Commit) => !self.ongoing_committed.remove(&header.producer_id()),
            _ => false,
        })
    }

    /// The aborted transactions whose markers were kept since the last call.
    pub(super) fn take_kept(&mut self) -> Vec<AbortedTxn> {
        std::mem::take(&mut self.kept)
    }

    fn begin_up_to(&mut self, offset: Offset) {
        while let Some(txn) = self.aborted.get(self.next).filter(|txn| txn.first_offset <= offset) {
            let begun = Ongoing { txn: *txn, has_batch: false };
            self.ongoing_aborted.entry(txn.producer_id).or_insert(begun);
            self.next += 1;
        }
    }
}
