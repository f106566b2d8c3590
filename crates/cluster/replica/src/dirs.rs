//! The log directories that the node holds for its whole lifetime.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use chronik_log::LogDir;
use chronik_types::lock::Mutex;

use crate::data_dir::DataDir;
use crate::entries::Entries;

/// A log directory with its lock held, and what the node knows of its health.
pub struct Dir {
    pub log_dir: LogDir,
    pub data: Arc<DataDir>,
    /// Whether the last run ended with a clean shutdown.
    pub clean: bool,
    /// Whether the directory held no partition logs at startup, as after a disk replacement.
    pub was_empty: bool,
    /// The number of logs left by an unclean shutdown and not opened since. Until they are recovered, the directory
    /// cannot be marked as clean.
    pub unrecovered: AtomicUsize,
    /// Whether some logs could not be opened because the disk is full. Opening them is retried.
    pub awaits_room: AtomicBool,
    /// Whether a partition's folder may exist that no partition or list of closed logs accounts for.
    pub has_unknown_folders: AtomicBool,
    /// The folders and files that were found marked as deleted at startup, and have not been removed yet.
    pub deleted: Mutex<Vec<PathBuf>>,
    /// The size of the removed replicas whose files wait for `file.delete.delay.ms`, or are kept for an undelete.
    pub removed_bytes: AtomicU64,
    /// The content of the checkpoint files. No other lock is taken under this one.
    pub entries: Mutex<Entries>,
    /// Held while the checkpoint files are written.
    pub checkpointing: Mutex<()>,
}

impl Dir {
    /// Keeps the directory from being marked as clean.
    pub fn needs_recovery(&self) {
        self.unrecovered.fetch_add(1, Ordering::AcqRel);
    }

    /// Counts one of the logs found at startup as recovered or deleted.
    pub fn recovered(&self) {
        // In a clean directory the count is already zero.
        let _ = self.unrecovered.try_update(Ordering::AcqRel, Ordering::Acquire, |left| left.checked_sub(1));
    }
}
