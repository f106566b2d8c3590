//! Compaction of the remote part of a tiered log. The rules are those of [`super::Cleaning`], but the caller downloads
//! the segments, and decides which segments are replaced together.
//!
//! A pass has three phases, each in offset order: the aborted transactions are collected, the keys of the dirty range
//! are mapped, and the segments from the log's start on are copied.

use chronik_types::Offset;

use super::feed::{Feed, Input};
use super::staging::Staging;
use super::transactions::Transactions;
use super::{OffsetMap, Rules, Upgrade, map_entry};
use crate::error::{Context, LogError};
use crate::index::AbortedTxn;
use crate::segment::AbortedSearch;
use crate::{Log, StagingArea};

/// A pass over the remote part, created by [`Log::begin_remote_cleaning`]. All methods block.
#[derive(Debug)]
pub struct RemoteCleaning {
    area: StagingArea,
    first_dirty: Offset,
    /// The search for aborted transactions in the local log, until it has run. A transaction with records in the remote
    /// part may have its abort marker in the local log.
    local: Option<AbortedSearch>,
    aborted: Vec<AbortedTxn>,
    transactions: Transactions,
    rules: Rules,
    upgrade: Upgrade,
    map: OffsetMap,
    is_full: bool,
}

impl RemoteCleaning {
    /// See [`super::Cleaning::date_horizons`].
    pub fn date_horizons(&mut self, date: chronik_types::Millis) {
        self.rules.date = date;
    }

    pub(crate) fn new(
        log: &Log,
        first_dirty: Offset,
        rules: Rules,
        upgrade: Upgrade,
        map: OffsetMap,
    ) -> Self {
        RemoteCleaning {
            area: log.staging_area(),
            first_dirty,
            local: Some(log.aborted_transactions(log.start_offset(), rules.upper)),
            aborted: Vec::new(),
            transactions: Transactions::default(),
            rules,
            upgrade,
            map,
            is_full: false,
        }
    }

    /// Collects the aborted transactions from the transaction `index` of the next remote segment. Returns false once
    /// later segments cannot have any that began in the range being cleaned.
    ///
    /// # Errors
    /// The index is malformed.
    pub fn add_aborted(&mut self, input: &Input, index: &[u8]) -> Result<bool, LogError> {
        let aborted = input.aborted(index)?;
        let upper = self.rules.upper;
        self.aborted.extend(aborted.iter().filter(|txn| txn.first_offset < upper));
        Ok(aborted.last().is_none_or(|txn| txn.last_stable_offset < upper))
    }

    /// Adds the keys in the next `bytes` of `feed` to the offset map. The first feed must be the segment that holds the
    /// first dirty offset.
    ///
    /// # Errors
    /// A batch is damaged, or the local transaction indexes cannot be read.
    pub fn map(&mut self, feed: &mut Feed, bytes: &[u8]) -> Result<(), LogError> {
        if let Some(local) = self.local.take() {
            self.aborted.extend(local.run().context("read the transaction indexes of", &self.area.dir)?);
            self.aborted.sort_unstable_by_key(|txn| txn.last_offset);
            self.aborted.dedup_by_key(|txn| txn.last_offset);
            self.transactions = Transactions::ending_from(&self.aborted, feed.input.wanted.start);
        }
        let RemoteCleaning { first_dirty, transactions, rules, map, is_full, .. } = self;
        feed.push(bytes, |entry| {
            *is_full = *is_full || !map_entry(entry, *first_dirty, rules, map, transactions)?;
            Ok(())
        })
    }

    /// Whether the offset map is full, so that the rest of the dirty range is left for the next pass.
    pub fn is_full(&self) -> bool {
        self.is_full
    }

    /// Ends the mapping. Returns the offset below which this pass makes the log clean.
    pub fn begin_copying(&mut self) -> Offset {
        if !self.is_full {
            self.map.reached(self.rules.upper.plus(-1));
        }
        self.map.finish(self.first_dirty);
        self.transactions = Transactions::new(std::mem::take(&mut self.aborted));
        self.map.latest().next()
    }

    /// Begins a group of input segments that are compacted into one output. `size_bytes` is their total size.
    pub fn begin_group(&mut self, size_bytes: u64) {
        self.upgrade.begin(size_bytes);
    }

    /// Takes the next bytes of `feed`, and appends what the rules keep of its batches to `staging`.
    ///
    /// # Errors
    /// A batch is damaged, or `staging` cannot be written.
    pub fn copy(&mut self, feed: &mut Feed, bytes: &[u8], staging: &mut Staging) -> Result<(), LogError> {
        let RemoteCleaning { transactions, rules, upgrade, map, .. } = self;
        let base = feed.input.bounds.start;
        feed.push(bytes, |entry| {
            upgrade.copy(entry, base, rules, map, transactions, &mut staging.output)?;
            staging.output.aborted(transactions.take_kept());
            staging.last = Some(entry.describe());
            Ok(())
        })?;
        staging.flush()
    }
}
