//! A segment's aborted transactions. The latest are in memory; the others are read from the transaction index file.
//!
//! The offset range and the checksum of each block of entries in the file are kept in memory. A search therefore
//! reads only the blocks that matter, and damage to the file cannot show aborted records to a consumer.

use std::io;
use std::sync::Arc;

use chronik_types::{Emptiable, Offset};
use crc_fast::CrcAlgorithm;

use super::{Segment, SegmentFiles};
use crate::checkpoint::txn_checksums::TxnChecksum;
use crate::files::Files;
use crate::index::{AbortedTxn, txn};

/// The most entries in a block. The active segment keeps at least as many in memory.
const BLOCK_ENTRIES: usize = 256;

/// A segment's transaction index.
#[derive(Debug, Default)]
pub(crate) struct TxnIndex {
    /// The first entries, if they have left memory.
    pub(super) in_file: Option<InFile>,
    /// The other entries.
    pub(crate) entries: Vec<AbortedTxn>,
    /// How many of `entries` have been written to the file.
    pub(crate) written: usize,
    /// The last result of [`Segment::txn_checksum`].
    pub(super) checksum: Option<TxnChecksum>,
}

impl Emptiable for TxnIndex {
    const EMPTY: &'static Self = &TxnIndex { in_file: None, entries: Vec::new(), written: 0, checksum: None };

    fn is_empty(&self) -> bool {
        self.in_file.is_none() && self.entries.is_empty() && self.checksum.is_none()
    }
}

/// The first entries of a transaction index, which are only in its file.
#[derive(Debug, Default)]
pub(super) struct InFile {
    blocks: Vec<Block>,
    pub(super) entries: usize,
    /// The checksum of all these entries.
    crc: u32,
}

#[derive(Clone, Copy, Debug)]
struct Block {
    /// The index of its first entry in the file, and the number of its entries.
    at: u32,
    entries: u32,
    crc: u32,
    /// The smallest first offset of its entries.
    first_offset: Offset,
    /// The last offset and the last stable offset of the block's last entry.
    last_offset: Offset,
    last_stable_offset: Offset,
}

/// A planned search for aborted transactions, which can run without access to the log.
#[derive(Debug)]
#[must_use]
pub struct AbortedSearch {
    files: Arc<Files>,
    from: Offset,
    to: Offset,
    parts: Vec<Part>,
}

#[derive(Debug)]
enum Part {
    Found(AbortedTxn),
    Unread { segment: Arc<SegmentFiles>, truncations: u32, block: Block },
}

impl AbortedSearch {
    /// Plans a search for the transactions that overlap `[from, to)` (`UnifiedLog.collectAbortedTransactions`).
    pub(crate) fn new(files: &Arc<Files>, segments: &[Segment], from: Offset, to: Offset) -> AbortedSearch {
        let mut search = AbortedSearch { files: Arc::clone(files), from, to, parts: Vec::new() };
        let first = segments.partition_point(|segment| segment.base() <= from).saturating_sub(1);
        // Once the last stable offset has reached `to`, every transaction that started below it was complete, so later
        // entries cannot overlap the range.
        for segment in &segments[first..] {
            let blocks = segment.txn_index.in_file.as_ref().map_or(&[][..], |in_file| &in_file.blocks);
            for &block in &blocks[blocks.partition_point(|block| block.last_offset < from)..] {
                if block.first_offset < to {
                    let truncations = segment.files.readers.truncations();
                    search.parts.push(Part::Unread {
                        segment: Arc::clone(&segment.files),
                        truncations,
                        block,
                    });
                }
                if block.last_stable_offset >= to {
                    return search;
                }
            }
            for entry in &segment.txn_index.entries
                [segment.txn_index.entries.partition_point(|entry| entry.last_offset < from)..]
            {
                if entry.first_offset < to {
                    search.parts.push(Part::Found(*entry));
                }
                if entry.last_stable_offset >= to {
                    return search;
                }
            }
        }
        search
    }

    /// Returns the transactions, ordered by last offset. Blocks if it has to read a file.
    ///
    /// # Errors
    /// `Interrupted` if the log was truncated meanwhile; `InvalidData` if an index is damaged; I/O errors.
    pub fn run(&self) -> io::Result<Vec<AbortedTxn>> {
        let mut found = Vec::new();
        for part in &self.parts {
            match part {
                Part::Found(entry) => found.push(*entry),
                Part::Unread { segment, truncations, block } => {
                    let entries = block.read(&self.files, segment).map_err(|error| {
                        let is_stale = segment.readers.truncations() != *truncations;
                        if is_stale { io::ErrorKind::Interrupted.into() } else { error }
                    })?;
                    let overlaps =
                        |entry: &AbortedTxn| entry.last_offset >= self.from && entry.first_offset < self.to;
                    found.extend(entries.into_iter().filter(overlaps));
                }
            }
        }
        Ok(found)
    }
}

impl Block {
    fn read(&self, files: &Files, segment: &SegmentFiles) -> io::Result<Vec<AbortedTxn>> {
        let at = u64::from(self.at) * txn::ENTRY_LEN as u64;
        let len = self.entries as usize * txn::ENTRY_LEN;
        let mut bytes = Vec::new();
        match segment.txn_index(files) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            file => drop(file?.read_append(&mut bytes, at, len)?),
        }
        let is_intact = bytes.len() == len && crc_fast::crc32_iscsi(&bytes) == self.crc;
        let entries = if is_intact { txn::decode(&bytes, segment.base()) } else { None };
        entries.ok_or_else(|| {
            let reason =
                format!("the transaction index of segment {} is damaged at position {at}", segment.base());
            io::Error::new(io::ErrorKind::InvalidData, reason)
        })
    }
}

impl InFile {
    /// Returns the checksum of these entries followed by `more`.
    pub(super) fn checksum_with(&self, more: &[AbortedTxn]) -> u32 {
        let len = (more.len() * txn::ENTRY_LEN) as u64;
        if len == 0 {
            return self.crc;
        }
        crc_fast::checksum_combine(CrcAlgorithm::Crc32Iscsi, self.crc.into(), txn::checksum(more).into(), len)
            as u32
    }
}

impl Segment {
    /// Evicts from memory the entries that have been written to the file. The active segment keeps its latest entries.
    pub(crate) fn unload_aborted(&mut self, is_active: bool) {
        let written = self.txn_index.written;
        let count =
            if is_active { (written / BLOCK_ENTRIES).saturating_sub(1) * BLOCK_ENTRIES } else { written };
        if count == 0 {
            return;
        }
        let index = &mut *self.txn_index;
        let in_file = index.in_file.get_or_insert_default();
        in_file.crc = in_file.checksum_with(&index.entries[..count]);
        for entries in index.entries[..count].chunks(BLOCK_ENTRIES) {
            let last = entries[entries.len() - 1];
            in_file.blocks.push(Block {
                at: in_file.entries as u32,
                entries: entries.len() as u32,
                crc: txn::checksum(entries),
                first_offset: entries
                    .iter()
                    .map(|entry| entry.first_offset)
                    .fold(last.first_offset, Offset::min),
                last_offset: last.last_offset,
                last_stable_offset: last.last_stable_offset,
            });
            in_file.entries += entries.len();
        }
        self.txn_index.entries = self.txn_index.entries.split_off(count);
        self.txn_index.written -= count;
    }

    /// Brings all aborted transactions back into memory.
    pub(super) fn load_aborted(&mut self, files: &Files) -> io::Result<()> {
        let Some(in_file) = &self.txn_index.in_file else { return Ok(()) };
        let mut all = Vec::with_capacity(in_file.entries + self.txn_index.entries.len());
        for block in &in_file.blocks {
            all.extend(block.read(files, &self.files)?);
        }
        self.txn_index.written += all.len();
        all.append(&mut self.txn_index.entries);
        (self.txn_index.entries, self.txn_index.in_file) = (all, None);
        Ok(())
    }

    /// Whether a search from `from` on may have to read this segment's file.
    pub(crate) fn has_aborted_in_file(&self, from: Offset) -> bool {
        let last = self.txn_index.in_file.as_ref().and_then(|in_file| in_file.blocks.last());
        last.is_some_and(|block| block.last_offset >= from)
    }
}
