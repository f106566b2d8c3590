//! Splits the bytes of a remote segment, which arrive in pieces of any size, into verified batches.

use std::ops::Range;
use std::path::PathBuf;

use chronik_types::{LeaderEpoch, Offset};

use super::filter::{DECOMPRESSED_MAX, verify};
use crate::error::LogError;
use crate::index::{AbortedTxn, txn};
use chronik_records::batch::{BatchError, Entry, HEADER_LEN, HeaderMut};

/// The part of a remote segment that is to be read.
#[derive(Clone, Debug)]
pub struct Input {
    /// The object's key, for error messages.
    pub key: PathBuf,
    /// The offsets of the segment. A batch that ends outside them is damaged. The batch's checksum cannot reveal this,
    /// because it does not cover the base offset.
    pub bounds: Range<Offset>,
    /// Only batches whose last offset is in this range are passed on.
    pub wanted: Range<Offset>,
    pub size_bytes: u64,
    /// The leader epochs to write into the batches' headers, each with its first offset.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
}

impl Input {
    /// Decodes the segment's transaction index. Returns the aborted transactions whose markers lie in `wanted`.
    pub(super) fn aborted(&self, index: &[u8]) -> Result<Vec<AbortedTxn>, LogError> {
        let mut aborted = txn::decode(index, self.bounds.start)
            .ok_or_else(|| LogError::corrupt(&self.key, "its transaction index is malformed"))?;
        aborted.retain(|txn| self.wanted.contains(&txn.last_offset));
        Ok(aborted)
    }
}

/// An [`Input`] that is being read. It holds at most one incomplete batch.
#[derive(Debug)]
pub struct Feed {
    pub(super) input: Input,
    buffer: Vec<u8>,
    /// The position of `buffer` in the segment.
    position: u64,
    /// The offset after the last batch.
    next: Offset,
}

impl Feed {
    pub fn new(input: Input) -> Feed {
        Feed { buffer: Vec::new(), position: 0, next: input.bounds.start, input }
    }

    /// Takes the segment's next bytes, and calls `take` with each wanted batch that they complete.
    ///
    /// Errors: `Corrupt` if a batch is invalid or `take` fails.
    pub(super) fn push(
        &mut self,
        bytes: &[u8],
        mut take: impl FnMut(Entry<'_>) -> Result<(), BatchError>,
    ) -> Result<(), LogError> {
        self.buffer.extend_from_slice(bytes);
        let Feed { input, buffer, position, next } = self;
        let mut rest = &mut buffer[..];
        while !rest.is_empty() {
            let at = *position;
            let bad = |reason: String| LogError::corrupt(&input.key, format!("at position {at}: {reason}"));
            let invalid = |error: BatchError| bad(error.to_string());
            let left = input.size_bytes.saturating_sub(at);
            if (rest.len() as u64) < left.min(HEADER_LEN as u64) {
                break;
            }
            let size = Entry::size_of(rest).map_err(invalid)?;
            if size as u64 > left.min(DECOMPRESSED_MAX as u64) {
                return Err(bad(format!("a batch claims to have {size} bytes")));
            }
            if rest.len() < size {
                break;
            }
            let (whole, after) = std::mem::take(&mut rest).split_at_mut(size);
            if let Ok(mut header) = HeaderMut::parse(whole) {
                header.set_leader_epoch_from(&input.epochs);
            }
            let entry = Entry::parse(whole).map_err(invalid)?;
            verify(entry, *next..input.bounds.end, at == 0).map_err(invalid)?;
            let end = entry.next_offset();
            if input.wanted.contains(&end.plus(-1)) {
                take(entry).map_err(invalid)?;
            }
            (*position, *next, rest) = (at + size as u64, end, after);
        }
        let unused = rest.len();
        buffer.drain(..buffer.len() - unused);
        Ok(())
    }
}
