//! The memory of a share partition that defers records, which grows with its group's lookahead.
//!
//! The caller counts this memory in the node's budget. When the budget is short, the share partition is *capped*: it
//! starts on another record or key only after it has finished one. Nothing is dropped.

use chronik_types::share::StateBatch;

use super::SharePartition;

/// The memory of a run in bytes, with its entries in the indexes. Each unfinished record may become a run of its own.
const RUN_BYTES: usize = 160;
/// The number of records, and of keys, that a capped share partition may always have.
const CAP_MIN: usize = 64;

/// The most unfinished records and keys of a share partition that is short of memory.
#[derive(Clone, Copy)]
pub(super) struct Cap {
    pub(super) unfinished: i64,
    pub(super) keys: usize,
}

impl SharePartition {
    /// Estimates the memory for runs and keys. `None` if the group defers nothing: its window then bounds the memory.
    pub fn deferral_memory(&self) -> Option<usize> {
        let keys = self.order.as_ref().map_or(0, |order| order.key_bytes);
        self.defers().then(|| self.runs.count().max(self.unfinished() as usize) * RUN_BYTES + keys)
    }

    /// Estimates the memory that loading a stored state takes.
    pub fn loading_memory(stored: &[StateBatch]) -> usize {
        stored.len() * RUN_BYTES
    }

    /// Caps the share partition at its present size, or removes the cap.
    pub fn set_capped(&mut self, is_capped: bool) {
        let keys = self.order.as_ref().map_or(0, |order| order.keys.len());
        let present = Cap { unfinished: self.unfinished().max(CAP_MIN as i64), keys: keys.max(CAP_MIN) };
        self.cap = is_capped.then_some(self.cap.unwrap_or(present));
    }

    /// Whether the share partition is capped, and can start on no further record or key.
    pub(super) fn is_at_cap(&self) -> bool {
        let keys = self.order.as_ref().map_or(0, |order| order.keys.len());
        self.cap.is_some_and(|cap| self.unfinished() >= cap.unfinished || keys >= cap.keys)
    }

    /// Returns the number of offsets that are tracked in runs and are not finished.
    pub(super) fn unfinished(&self) -> i64 {
        self.runs.end().0 - self.runs.start().0 - self.runs.totals().finished
    }
}
