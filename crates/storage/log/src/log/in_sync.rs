//! `in-sync-checkpoint`, a file in the folder of a compacted log. It records a time at which the replica was in sync,
//! and so cannot have missed a tombstone.
//!
//! Kafka ignores the file. The file is never synced, because an older version is still true, and a missing or damaged
//! file is ignored. The file also holds an offset, and is ignored if the log has been truncated below that offset.

use std::io::IoSlice;

use chronik_types::{Millis, Offset};

use super::{Context, Log, read_text};
use crate::disk::{Mode, unless_missing};
use crate::error::LogError;

pub(super) const NAME: &str = "in-sync-checkpoint";

impl Log {
    /// Records that at the time `at`, the leader had not yet removed any tombstone or marker at or after `offset`.
    /// Returns false if the log has no folder. Blocks.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn write_in_sync(&self, offset: Offset, at: Millis) -> Result<bool, LogError> {
        let path = self.dir.join(NAME);
        // The length is fixed, so that the file is overwritten in place.
        let text = format!("{:20} {:20} {:20}\n", offset.0, at.0, self.options.delete_retention_ms);
        let file = self.files.disk().open(&path, Mode::Create);
        let written = file.and_then(|file| file.write_all_at(&mut [IoSlice::new(text.as_bytes())], 0));
        Ok(unless_missing(written).context("write", &path)?.is_some())
    }

    /// Whether the log was in sync less than `delete.retention.ms` ago, so that its leader still has the tombstones and
    /// markers after its end. If the setting has changed since, the lower value counts. Blocks.
    pub fn was_recently_in_sync(&self, now: Millis) -> bool {
        // Treat an unreadable file as missing. If the disk has failed, the next append reports the failure.
        let Ok(Some(text)) = read_text(&self.files, &self.dir.join(NAME)) else { return false };
        let numbers: Result<Vec<i64>, _> = text.split_whitespace().map(str::parse).collect();
        let Ok(&[offset, at, retention_ms]) = numbers.as_deref() else { return false };
        let retention_ms = retention_ms.min(self.options.delete_retention_ms);
        Offset(offset) <= self.end && (0..retention_ms).contains(&now.0.saturating_sub(at))
    }
}
