//! Iterates over the batches in a byte slice, such as a segment, a fetch response or a produce request.

use super::{Batch, BatchError};

/// An iterator over the batches in a slice. It stops after an error, because the start of the next batch is unknown. A
/// trailing partial batch yields `Truncated`, which readers of fetch responses ignore.
#[derive(Clone, Debug)]
pub struct BatchIter<'a> {
    bytes: &'a [u8],
    position: usize,
    failed: bool,
}

impl<'a> BatchIter<'a> {
    /// Creates an iterator at the start of `bytes`.
    pub fn new(bytes: &'a [u8]) -> BatchIter<'a> {
        BatchIter { bytes, position: 0, failed: false }
    }

    /// Where the next batch starts, in bytes from the start of the slice: the end of the last whole batch.
    pub fn position(&self) -> usize {
        self.position
    }
}

impl<'a> Iterator for BatchIter<'a> {
    type Item = Result<Batch<'a>, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        let rest = &self.bytes[self.position..];
        if self.failed || rest.is_empty() {
            return None;
        }
        let batch = Batch::parse(rest);
        match &batch {
            Ok(batch) => self.position += batch.as_bytes().len(),
            Err(_) => self.failed = true,
        }
        Some(batch)
    }
}
