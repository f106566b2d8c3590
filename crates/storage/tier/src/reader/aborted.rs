//! Finds the aborted transactions in a reader's pieces (runs of downloaded batches), for `read_committed` clients.
//!
//! An aborted transaction is indexed in the segment that has its marker, which may be any later segment, remote or
//! local. Pieces without transactional batches need no search.

use std::ops::Range;
use std::sync::Arc;

use chronik_log::AbortedTxn;
use chronik_types::Offset;

use super::download::{BACKOFF, Task};
use super::memory::Reader;
use super::{Failure, Place};
use crate::SegmentId;
use crate::bucket::IndexKind;

impl Task {
    pub(super) async fn search_aborted(&self) {
        let id = self.id;
        let mut backoff = BACKOFF;
        let mut without = Offset::NONE..Offset::NONE;
        loop {
            let (segment, offsets) = self.until(|memory| unsearched(memory.readers.get(&id)?)).await;
            let found = self.collect(offsets.clone(), &mut without).await;
            // If the segment was replaced meanwhile, close the reader. Compaction removes aborted records and their
            // index entries, but the pieces in memory still have those records.
            if !self.is_current(segment, offsets.start) {
                return self.readers.with(|memory| memory.close(id));
            }
            match found {
                Ok(found) => {
                    self.readers.with(|memory| memory.announce(id, |reader| fill(reader, &offsets, &found)));
                    backoff.reset();
                }
                Err(failure) => {
                    let code = self.readers.report(&*self.source, &failure);
                    self.readers.with(|memory| memory.announce(id, |it| it.search_failure = Some(code)));
                    self.back_off(&mut backoff).await;
                }
            }
        }
    }

    /// Returns the aborted transactions with records in `offsets`, which are stable. `without` remembers offsets that
    /// have no abort marker, so that later searches need not pass through their segments.
    async fn collect(
        &self,
        offsets: Range<Offset>,
        without: &mut Range<Offset>,
    ) -> Result<Vec<AbortedTxn>, Failure> {
        let mut found = Vec::new();
        let mut at = offsets.start;
        let to = offsets.end;
        loop {
            if without.contains(&at) {
                at = without.end;
            }
            let span = match self.readers.find(&*self.source, at) {
                Place::Remote(span) => span,
                Place::Local => match self.source.local_aborted(at, to).await.map_err(Failure::silent)? {
                    Some(local) => return Ok([found, local].concat()),
                    None => continue,
                },
                place => return Err(Failure::at(&place, at)),
            };
            let segment = Arc::clone(&span.segment);
            let markers = at..span.end;
            let mut entries = Vec::new();
            if !segment.has_no_aborted && segment.size_bytes > 0 {
                let base = segment.start;
                let decode = move |index: &[u8]| {
                    let mut entries = chronik_log::aborted_in_index(index, base)?;
                    entries.retain(|txn| markers.contains(&txn.last_offset));
                    // Once the last stable offset has reached `to`, no transaction that began below it is open.
                    let last = entries.iter().position(|txn| txn.last_stable_offset >= to);
                    entries.truncate(last.map_or(usize::MAX, |last| last + 1));
                    Some(entries)
                };
                let decoded = self.readers.search_index(&segment, IndexKind::Transaction, decode).await?;
                entries =
                    decoded.ok_or_else(|| self.readers.damaged_index(&segment, IndexKind::Transaction))?;
            }
            found.extend(entries.iter().filter(|txn| txn.first_offset < to));
            match entries.last() {
                Some(last) if last.last_stable_offset >= to => return Ok(found),
                Some(_) => {}
                None if without.end == at => without.end = span.end,
                None => *without = at..span.end,
            }
            at = span.end;
        }
    }
}

/// Returns the next range of offsets to search, and its segment. The range never spans segments.
fn unsearched(reader: &Reader) -> Option<(SegmentId, Range<Offset>)> {
    let mut pieces = reader.pieces.iter().filter(|piece| piece.searched < piece.end.min(reader.stable));
    let first = pieces.next()?;
    let last = pieces.take_while(|piece| piece.segment.id == first.segment.id).last().unwrap_or(first);
    Some((first.segment.id, first.start..last.end.min(reader.stable)))
}

fn fill(reader: &mut Reader, offsets: &Range<Offset>, found: &[AbortedTxn]) {
    reader.search_failure = None;
    for (at, piece) in reader.pieces.iter_mut().enumerate() {
        let old = piece.memory();
        let end = piece.end.min(offsets.end);
        if piece.start >= offsets.start && piece.searched < end {
            let overlaps = |txn: &&AbortedTxn| txn.last_offset >= piece.start && txn.first_offset < end;
            (piece.aborted, piece.searched) = (found.iter().filter(overlaps).copied().collect(), end);
            let usage = if at < reader.sent { &mut reader.usage.sent } else { &mut reader.usage.unread };
            *usage = *usage + piece.memory() - old;
        }
    }
}
