//! Verifies the checksums of the transaction indexes when a log is opened. An index that is damaged, empty or missing
//! would expose aborted records to `read_committed` consumers.
//!
//! A mismatch only means that the index is rebuilt from the batches. A crash, or a run of Kafka on the directory, may
//! have left the checksums out of date, so damage is reported only if the rebuilt index differs. An index that has no
//! checksum yet is trusted.

use chronik_types::Offset;

use super::open::read_text;
use super::opening::Listing;
use super::{Context, Log, Recovery, Repairs};
use crate::checkpoint::txn_checksums::{self, TxnChecksum};
use crate::disk::read_file;
use crate::error::LogError;
use crate::index::{AbortedTxn, txn};
use crate::segment::{Kind, Segment};

/// A transaction index that is to be rebuilt.
pub(super) struct SuspectIndex {
    /// The segment's base offset.
    pub(super) segment: Offset,
    /// What the file holds, as far as it can be parsed.
    entries: Vec<AbortedTxn>,
}

impl Log {
    /// Reads the transaction indexes. Returns the indexes that cannot be trusted, in offset order.
    pub(super) fn load_txn_indexes(&mut self, listing: &Listing) -> Result<Vec<SuspectIndex>, LogError> {
        if listing.has_txn_checksums {
            let text = read_text(&self.files, &self.dir.join(txn_checksums::NAME))?.unwrap_or_default();
            self.checkpoint.files.txn_checksums = txn_checksums::parse(&text).unwrap_or_default();
        }
        let mut suspect = Vec::new();
        for segment in &mut self.segments {
            let base = segment.base();
            let mut entries = Some(Vec::new());
            if listing.txn_indexes.binary_search(&base).is_ok() {
                let path = segment.files.path(Kind::TxnIndex);
                entries = txn::decode(&read_file(&**self.files.disk(), &path).context("read", &path)?, base);
            }
            let checksums = &self.checkpoint.files.txn_checksums;
            let known =
                checksums.binary_search_by_key(&base, |known| known.segment).ok().map(|at| checksums[at]);
            match entries {
                Some(entries) if known.is_none_or(|known| fits(&entries, known)) => {
                    segment.txn_index.written = entries.len();
                    segment.txn_index.entries = entries;
                    segment.txn_index.shrink();
                }
                other => suspect.push(SuspectIndex { segment: base, entries: other.unwrap_or_default() }),
            }
        }
        Ok(suspect)
    }

    /// Reports, after recovery, the suspect indexes that lacked a transaction aborted below `synced_to`.
    pub(super) fn report_txn_indexes(
        &self,
        suspect: &[SuspectIndex],
        synced_to: Offset,
        recovery: &mut Recovery,
    ) {
        // A compacted log is not reported: compaction drops index entries that a rebuild may find again.
        if self.options.compact || self.rare.cleaned_to.is_some() {
            return;
        }
        for index in suspect {
            let Ok(at) = self.segments.binary_search_by_key(&index.segment, Segment::base) else { continue };
            let was_listed = |rebuilt: &AbortedTxn| {
                let found =
                    index.entries.binary_search_by_key(&rebuilt.last_offset, |entry| entry.last_offset);
                found.is_ok_and(|at| index.entries[at] == *rebuilt)
            };
            let mut rebuilt = self.segments[at].txn_index.entries.iter();
            if rebuilt.any(|entry| entry.last_offset < synced_to && !was_listed(entry)) {
                recovery.repairs.push(Repairs {
                    path: self.segments[at].files.path(Kind::TxnIndex),
                    position: 0,
                    offset: index.segment,
                    until: self.end,
                    what: "it did not match its checksum, and was rebuilt from the batches".to_owned(),
                    is_lost: false,
                });
            }
        }
    }
}

fn fits(entries: &[AbortedTxn], known: TxnChecksum) -> bool {
    entries.get(..known.entries).is_some_and(|first| txn::checksum(first) == known.crc)
}
