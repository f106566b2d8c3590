//! Fault injection: makes the n-th operation, or operations on certain files, fail or cut the power.

use std::io;

use super::dice::Rng;

/// The kinds of disk operation that a fault can match. Listing and opening existing files are not counted, since they
/// change nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// A file or directory is made, or emptied on opening.
    Create,
    /// `write_all_at`.
    Write,
    /// `set_len`.
    SetLen,
    /// `sync_data`.
    Sync,
    /// `sync_dir`.
    SyncDir,
    /// `rename`.
    Rename,
    /// `remove_file`, `remove_dir_all`.
    Remove,
    /// A read of a file's content. Not counted as a mutating operation: only a fault that specifies `Read` matches it.
    Read,
}

/// How an operation fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The operation returns this kind of error. A failed write or sync may still have taken effect in part.
    Error(io::ErrorKind),
    /// The power fails during the operation. Later opens, reads and mutating operations fail until
    /// [`super::MemoryDisk::crash`].
    PowerOff,
}

/// A rule that makes future operations fail.
#[derive(Clone, Debug)]
pub struct Fault {
    /// The kind of operation to match. `None` matches every mutating operation.
    pub operation: Option<Operation>,
    /// A substring of the path to match. Empty matches every path.
    pub path: String,
    /// The number of matching operations that succeed before the first failure.
    pub after: u64,
    /// The number of matching operations that fail.
    pub times: u64,
    /// How the operations fail.
    pub failure: Failure,
}

#[derive(Debug, Default)]
pub(super) struct Faults {
    rules: Vec<Fault>,
    /// The number of mutating operations attempted so far.
    pub(super) count: u64,
    pub(super) off: bool,
    /// Whether files report that nothing is in the page cache.
    pub(super) is_uncached: bool,
}

impl Faults {
    pub(super) fn add(&mut self, fault: Fault) {
        self.rules.push(fault);
    }

    pub(super) fn clear(&mut self) {
        self.rules.clear();
        self.off = false;
    }

    /// Whether any operation can still fail.
    pub(super) fn are_pending(&self) -> bool {
        self.off || self.rules.iter().any(|rule| rule.times > 0)
    }

    /// Whether this operation fails, and how.
    pub(super) fn check(&mut self, operation: Operation, path: &str) -> Option<Failure> {
        if self.off {
            return Some(Failure::PowerOff);
        }
        if operation != Operation::Read {
            self.count += 1;
        }
        for rule in &mut self.rules {
            let matches = match rule.operation {
                Some(which) => which == operation,
                None => operation != Operation::Read,
            };
            if !matches || rule.times == 0 || !path.contains(&rule.path) {
                continue;
            }
            if rule.after > 0 {
                rule.after -= 1;
                continue;
            }
            rule.times -= 1;
            self.off = rule.failure == Failure::PowerOff;
            return Some(rule.failure);
        }
        None
    }
}

impl Failure {
    pub(super) fn error(self) -> io::Error {
        match self {
            Failure::Error(kind) => kind.into(),
            Failure::PowerOff => io::Error::other("the power is off"),
        }
    }

    /// How many of `len` bytes a failing write has written.
    pub(super) fn part(dice: &mut Rng, len: usize) -> usize {
        match dice.up_to(2) {
            0 => 0,
            1 => len,
            _ => dice.up_to(len),
        }
    }
}
