//! Limits the memory and lifetime of admin code that runs inside a node, to serve a page of the console.
//!
//! A command has a process to itself, but the console shares the node's. There, decoding a batch first reserves memory
//! from the node's budget, collected records are charged to the console's user (the visitor), and reading stops when
//! the visitor disconnects.

use chronik_records::batch::Entry;
use chronik_runtime::budget::{Budget, Kept};
use chronik_runtime::owner::Owner;
use chronik_runtime::pool::Permit;
use chronik_runtime::wait::{Wait, run_until};
use chronik_types::ErrorCode;
use parking_lot::Mutex;

use crate::platform;

/// The most bytes of a decompressed batch, and of the records that one page collects.
pub(crate) const BYTES_MAX: usize = 32 << 20;
/// How many copies of a record are in memory at once: decompressed, as text, and in the form that is searched or shown.
const COPIES: usize = 3;
/// The most memory that one input byte takes once it is parsed into a JSON tree, and the parsers' limit for a whole
/// tree.
const TREE_BYTES_PER_BYTE: usize = 50;
const TREE_BYTES_MAX: usize = 100 << 20;

/// A console user's request for one page, with the memory that is charged to it.
pub struct Visitor {
    budget: Budget,
    owner: Owner,
    left: Wait,
    kept: Mutex<Kept>,
}

/// Why the node aborts a visitor's request.
#[derive(Debug, thiserror::Error)]
pub enum Refusal {
    #[error("the visitor has left")]
    Left,
    #[error("these records exceed the console's memory limit; use the command line")]
    Memory,
}

impl Visitor {
    pub fn new(budget: &Budget, owner: Owner) -> Visitor {
        let kept = Mutex::new(budget.keep(owner.party.clone(), 0));
        Visitor { budget: budget.clone(), owner, left: Wait::default(), kept }
    }

    /// Ends the visitor's work before its next record.
    pub fn leave(&self) {
        self.left.complete(ErrorCode::None);
    }

    /// Charges `bytes` of collected records to the visitor.
    ///
    /// # Errors
    /// The total would exceed the limit of a page, or the visitor's share of the node's memory.
    pub fn keep(&self, bytes: usize) -> Result<(), Refusal> {
        let mut kept = self.kept.lock();
        let bytes = kept.bytes() + bytes;
        (bytes <= BYTES_MAX && kept.try_resize(bytes)).then_some(()).ok_or(Refusal::Memory)
    }

    /// Releases all charged memory. Call this after dropping the collected records.
    pub(crate) fn release(&self) {
        self.kept.lock().resize(0);
    }

    pub(crate) fn check_present(&self) -> Result<(), Refusal> {
        self.left.outcome().map_or(Ok(()), |_| Err(Refusal::Left))
    }

    /// Blocks until there is memory to decode a batch. `parses` says whether its values are parsed as JSON.
    pub(crate) fn reserve(&self, batch: Entry<'_>, parses: bool) -> Result<Permit, Refusal> {
        self.check_present()?;
        let plain = batch.decompressed_bound(BYTES_MAX);
        let tree = if parses { (plain * TREE_BYTES_PER_BYTE).min(TREE_BYTES_MAX) } else { 0 };
        let bytes = plain * COPIES + tree;
        let wait =
            || platform::block_on(run_until(self.budget.reserve(&self.owner, bytes), self.left.over()));
        self.budget.try_reserve(&self.owner, bytes).or_else(wait).ok_or(Refusal::Left)
    }
}
