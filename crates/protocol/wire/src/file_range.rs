//! Bytes of a message that stay in a file until the socket sends them.

use std::fmt::Debug;
use std::os::fd::BorrowedFd;
use std::sync::Arc;

/// An open file that holds a part of a message.
pub trait Source: Send + Sync + Debug {
    /// Returns the file's descriptor, or `None` if the bytes are gone and the message must not be completed.
    fn descriptor(&self) -> Option<BorrowedFd<'_>>;

    /// Whether the bytes can be sent without waiting for a disk.
    fn is_cached(&self) -> bool;
}

/// A range of a file. Two are equal if they are the same range of the same [`Source`].
#[derive(Debug, Clone)]
pub struct FileRange {
    /// The file, which stays open until the range is dropped.
    pub source: Arc<dyn Source>,
    /// Where the range starts, in bytes.
    pub position: u64,
    /// Its length in bytes.
    pub len: usize,
}

impl PartialEq for FileRange {
    fn eq(&self, other: &FileRange) -> bool {
        Arc::ptr_eq(&self.source, &other.source) && (self.position, self.len) == (other.position, other.len)
    }
}

impl Eq for FileRange {}
