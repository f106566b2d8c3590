//! Cuts the downloaded ranges of a segment into pieces of whole, checked batches.
//!
//! A batch's checksum does not cover its offset, so the splitter checks that offsets increase and stay within the
//! segment. A batch after an offset gap is accepted only once the next batch is seen to start at or after its end.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_log::AbortedTxn;
use chronik_records::batch::{BatchError, Entry, HEADER_LEN, HeaderMut};
use chronik_types::Offset;

use crate::{RemoteSegment, Span};

/// The most bytes in a piece of several batches. It is the consumers' default `max.partition.fetch.bytes`, so that
/// their responses are whole pieces.
const PIECE_BYTES_MAX: usize = 1 << 20;
/// The size of the offset that every batch begins with.
const OFFSET_LEN: usize = 8;

/// All batches of the offsets `[start, end)` of one segment. There may be none.
pub(super) struct Piece {
    pub(super) segment: Arc<RemoteSegment>,
    pub(super) start: Offset,
    pub(super) end: Offset,
    pub(super) bytes: Bytes,
    /// For each batch, its end offset (exclusive) and its end position in `bytes`.
    pub(super) batches: Vec<(Offset, u32)>,
    /// Whether the next piece is of another segment, or local.
    pub(super) is_last: bool,
    /// The aborted transactions that have records in `[start, searched)`.
    pub(super) aborted: Vec<AbortedTxn>,
    /// The offset up to which aborted transactions have been searched for. It starts at `end` if no batch is
    /// transactional.
    pub(super) searched: Offset,
    pub(super) arrived: Duration,
}

impl Piece {
    pub(super) fn memory(&self) -> u64 {
        (self.bytes.len() + size_of_val(&self.batches[..]) + size_of_val(&self.aborted[..])) as u64
    }
}

/// Splits the ranges of one span, and keeps an incomplete batch from one range to the next.
pub(super) struct Splitter {
    /// The part of the span that is still to be read. Its start advances with each piece.
    pub(super) span: Span,
    /// Where the next batch begins in the segment.
    pub(super) position: u64,
    /// The downloaded bytes from `position` on.
    pub(super) partial: Vec<u8>,
    /// The offset after the previous batch. `None` if `position` came from the offset index, and no batch has confirmed
    /// it yet.
    pub(super) previous: Option<Offset>,
}

/// The pieces of one range.
#[derive(Default)]
struct Output {
    pieces: Vec<Piece>,
    bytes: Vec<u8>,
    batches: Vec<(Offset, u32)>,
    has_transactions: bool,
}

impl Splitter {
    pub(super) fn new(span: Span, position: u64) -> Splitter {
        let previous = (position == 0).then_some(span.segment.start);
        Splitter { span, position, partial: Vec::new(), previous }
    }

    pub(super) fn is_done(&self) -> bool {
        self.span.start >= self.span.end
    }

    /// Drops the partial batch. Returns how many bytes from its start on are needed to accept it.
    pub(super) fn rewind(&mut self) -> u64 {
        Entry::size_of(&std::mem::take(&mut self.partial)).map_or(0, |size| (size + OFFSET_LEN) as u64)
    }

    /// Splits the next range. Returns the pieces before any damage, and an error that describes the damage at
    /// [`Splitter::position`].
    pub(super) fn push(&mut self, range: &[u8]) -> (Vec<Piece>, Result<(), String>) {
        let mut output = Output::default();
        let result = self.join(range, &mut output);
        let is_at_end = self.position >= u64::from(self.span.segment.size_bytes);
        self.seal(&mut output);
        if result.is_ok() && is_at_end && !self.is_done() {
            self.add_piece(&mut output, self.span.end);
        }
        (output.pieces, result)
    }

    /// Splits the partial batch followed by `range`. Copies only as much of `range` as it takes to complete the batch.
    fn join(&mut self, range: &[u8], output: &mut Output) -> Result<(), String> {
        let mut joined = std::mem::take(&mut self.partial);
        let held = joined.len();
        let mut rest = range;
        if held > 0 {
            let needed = Entry::size_of(&joined).unwrap_or(0).saturating_sub(held) + HEADER_LEN;
            let (first, second) = range.split_at(needed.min(range.len()));
            joined.extend_from_slice(first);
            let used = self.split(&joined, output)?;
            rest = match used.checked_sub(held) {
                Some(used) => &range[used..],
                None => {
                    joined.extend_from_slice(second);
                    &joined[used..]
                }
            };
        }
        let used = self.split(rest, output)?;
        if !self.is_done() {
            self.partial = rest[used..].to_vec();
        }
        Ok(())
    }

    /// Accepts the batches at the start of `bytes`. Returns their size.
    fn split(&mut self, bytes: &[u8], output: &mut Output) -> Result<usize, String> {
        let mut rest = bytes;
        while !self.is_done() && !rest.is_empty() {
            let left = u64::from(self.span.segment.size_bytes).saturating_sub(self.position);
            let entry = match Entry::parse(rest) {
                Err(BatchError::Truncated { needed, .. }) if (rest.len() as u64) < left => {
                    // If the parser only asks for a batch header, that is no damage: a v0 or v1 message may be shorter.
                    if needed > HEADER_LEN && needed as u64 > left {
                        return Err(format!("a batch of {needed} bytes goes beyond the end of the segment"));
                    }
                    break;
                }
                entry => entry.map_err(|error| error.to_string())?,
            };
            let len = entry.as_bytes().len();
            let following = rest[len..].first_chunk().map(|offset| Offset(i64::from_be_bytes(*offset)));
            let is_wanted = entry.next_offset() > self.span.start;
            let is_doubtful = !is_wanted || self.previous != Some(entry.stored_offset());
            if is_doubtful && following.is_none() && (len + OFFSET_LEN) as u64 <= left {
                break;
            }
            self.check(entry, if is_doubtful { following } else { None })?;
            if entry.stored_offset() >= self.span.end {
                self.seal(output);
                self.add_piece(output, self.span.end);
                break;
            }
            if is_wanted {
                self.add_batch(output, entry);
            }
            (self.position, self.previous) = (self.position + len as u64, Some(entry.next_offset()));
            rest = &rest[len..];
            if is_wanted && entry.next_offset() >= self.span.end {
                self.seal(output);
            }
        }
        Ok(bytes.len() - rest.len())
    }

    fn check(&self, entry: Entry<'_>, following: Option<Offset>) -> Result<(), String> {
        let segment = &self.span.segment;
        let first = entry.stored_offset();
        let next = entry.next_offset();
        // A damaged batch before the wanted offset does not matter, so that a consumer can be moved past it.
        if next > self.span.start || following.is_none_or(|following| following > self.span.start) {
            entry.verify_crc().map_err(|error| format!("the batch at offset {first}: {error}"))?;
        }
        let is_in_order = self.previous.map_or(first <= self.span.start, |previous| previous <= first)
            && first < next
            && following.is_none_or(|following| next <= following);
        // The log object of a restored segment may have batches beyond the segment's end offset.
        if !is_in_order || first < segment.start || (next > segment.end && segment.origin.is_none()) {
            return Err(format!("a batch at offset {first} is out of place"));
        }
        Ok(())
    }

    fn add_batch(&mut self, output: &mut Output, entry: Entry<'_>) {
        let bytes = entry.as_bytes();
        if output.bytes.len() + bytes.len() > PIECE_BYTES_MAX {
            self.seal(output);
        }
        let at = output.bytes.len();
        let segment = &self.span.segment;
        if at == 0 {
            let left = u64::from(segment.size_bytes).saturating_sub(self.position) as usize;
            output.bytes.reserve_exact(left.min(PIECE_BYTES_MAX).max(bytes.len()));
        }
        output.bytes.extend_from_slice(bytes);
        output.batches.push((entry.next_offset().min(self.span.end), output.bytes.len() as u32));
        if let Ok(mut header) = HeaderMut::parse(&mut output.bytes[at..]) {
            output.has_transactions |= header.view().is_transactional();
            header.set_leader_epoch_from(&segment.epochs);
        }
    }

    /// Makes a piece of the batches that were added.
    fn seal(&mut self, output: &mut Output) {
        if let Some(&(end, _)) = output.batches.last() {
            self.add_piece(output, end);
        }
    }

    fn add_piece(&mut self, output: &mut Output, end: Offset) {
        let start = std::mem::replace(&mut self.span.start, end);
        output.batches.shrink_to_fit();
        output.pieces.push(Piece {
            segment: Arc::clone(&self.span.segment),
            start,
            end,
            bytes: std::mem::take(&mut output.bytes).into_boxed_slice().into(),
            batches: std::mem::take(&mut output.batches),
            is_last: self.is_done(),
            aborted: Vec::new(),
            searched: if std::mem::take(&mut output.has_transactions) { start } else { end },
            arrived: Duration::ZERO,
        });
    }
}
