//! Prepends a segment that was recalled (downloaded) from remote storage, lowering the log's local start offset.
//!
//! The indexes are renamed into place first and the `.log` file last, with a sync after each step. After a crash the
//! log therefore has either the whole segment or only its indexes, which are removed when the log is opened.

use std::sync::Arc;

use chronik_types::Offset;

use super::{Context, Log};
use crate::clean::{Recalled, StagingArea};
use crate::error::LogError;
use crate::segment::{Kind, Segment};

impl Log {
    /// Returns the place where segments of this log are staged. Does no I/O.
    pub fn staging_area(&self) -> StagingArea {
        let files = Arc::clone(&self.files);
        let dir = Arc::clone(&self.dir);
        StagingArea { files, dir, options: Arc::clone(&self.options), generation: self.generation }
    }

    /// Returns the offset at which the next recalled segment must end, or `None` if all of the log is local.
    pub fn recall_end(&self) -> Option<Offset> {
        self.segments.first().map(Segment::base).filter(|first| self.start < *first)
    }

    /// Durably makes `recalled` the first segment. Blocks. Returns false, without adding the segment, if the log has
    /// changed since the segment was staged or a checkpoint must run first.
    ///
    /// # Errors
    /// `DiskFull`; `Io`, after which the log may be poisoned.
    pub fn prepend(&mut self, recalled: Recalled) -> Result<bool, LogError> {
        self.refuse_if_poisoned()?;
        let Recalled { segment, kinds, scratch } = recalled;
        let base = segment.base();
        if scratch.area.generation != self.generation || self.recall_end() != Some(scratch.offsets.end) {
            return Ok(false);
        }
        // `txnindex-checksums` still lists an earlier segment with this base offset, which would make the next open
        // distrust the new transaction index. Wait for a checkpoint to remove that entry.
        if self.checkpoint.files.txn_checksums.iter().any(|known| known.segment == base) {
            self.checkpoint.changed = true;
            return Ok(false);
        }
        let disk = Arc::clone(self.files.disk());
        let rename = |kind: Kind| {
            let path = segment.files.path(kind);
            disk.rename(&scratch.path(kind), &path).context("rename to", &path)
        };
        for kind in Kind::ALL.into_iter().filter(|kind| *kind != Kind::Log) {
            if kinds.contains(&kind) { rename(kind) } else { self.remove_if_there(&kind.name(base)) }?;
        }
        self.sync_folder_or_poison()?;
        rename(Kind::Log).inspect_err(|error| {
            if !error.is_disk_full() {
                self.sync.poison();
            }
        })?;
        self.sync_folder_or_poison()?;
        self.segments.insert(0, segment);
        self.debug_assert_segments();
        (self.checkpoint.has_files, self.checkpoint.changed) = (true, true);
        Ok(true)
    }

    fn sync_folder_or_poison(&mut self) -> Result<(), LogError> {
        let synced = self.files.disk().sync_dir(&self.dir).context("sync", &self.dir);
        if synced.is_err() {
            self.sync.poison();
        }
        synced
    }
}
