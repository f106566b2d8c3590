//! Replaces a log with a new copy of the same partition, which a follower has fetched into another folder.
//!
//! The copy is a separate log, in a folder that is marked as deleted. Kafka and Chronik remove such folders at startup,
//! so a restart discards an incomplete copy. Three renames put a complete copy in place: the copy becomes a future log,
//! the old log takes the copy's former name, and the future log becomes current. A restart between the renames finds
//! either the old log or a complete future log, which it promotes (`LogManager.recoverAbandonedFutureLogs`). So the
//! partition always has a log.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use chronik_types::permit::Permit;
use chronik_types::{Millis, Offset, TopicPartition};
use uuid::Uuid;

use super::aside::is_aside;
use super::future::fatal;
use super::{Context, Log, OnDamage, Open, RareOffsets};
use crate::clean::staging_room;
use crate::dir_name::{DirKind, DirName};
use crate::disk::Disk;
use crate::error::LogError;

impl Log {
    /// Returns an empty log that begins at `start`, and can replace this one. `unique` is any fresh id. Does no I/O.
    pub fn begin_replacement(&self, name: &TopicPartition, start: Offset, unique: Uuid) -> Log {
        let open = Open {
            dir: self.dir.with_file_name(DirName::with_suffix(name, DirKind::Deleted, unique)),
            topic_id: self.topic_id,
            options: Arc::clone(&self.options),
            start_offset: start,
            recovery_point: start,
            cleaned_to: None,
            known_durable: start,
            on_damage: OnDamage::Refuse,
            clean: true,
            rewrite: false,
            journal: None,
            now: Millis::NONE,
        };
        let mut copy = Log::empty(&self.files, &open);
        copy.distrust_checkpoints();
        copy
    }

    /// Whether the disk can take `bytes` of a replacement, and still has room for the appends to other logs.
    ///
    /// # Errors
    /// The file system cannot be queried.
    pub fn has_room_for(&self, bytes: u64) -> Result<bool, LogError> {
        let parent = self.parent();
        let space = self.files.disk().space(parent).context("get the free space of", parent)?;
        Ok(bytes <= staging_room(space.available_bytes, space.total_bytes))
    }

    /// Makes the batches of a replacement durable, with its indexes and epochs. Blocks.
    ///
    /// # Errors
    /// A file cannot be written or synced.
    pub fn finish_replacement(&mut self) -> Result<(), LogError> {
        self.sync()?;
        let Some(job) = self.begin_checkpoint()? else { return Ok(()) };
        self.finish_checkpoint(job.run()).map(drop)
    }

    /// Whether [`Log::replace_with`] may be called now: no sync and no checkpoint works on the files.
    pub fn can_be_replaced(&self) -> bool {
        self.sync.is_idle() && !self.checkpoint.is_running
    }

    /// Durably swaps this log with `copy`, which must be finished. Afterwards `copy` holds the old log: do not use it,
    /// and remove its folder. Write the checkpoint files next. Blocks.
    ///
    /// # Errors
    /// A file operation fails. Either nothing has changed, or the log is poisoned, and only the next start can tell which
    /// of the two folders is the log.
    pub fn replace_with(
        &mut self,
        copy: &mut Log,
        name: &TopicPartition,
        unique: Uuid,
        permit: &Permit,
    ) -> Result<(), LogError> {
        assert!(self.can_be_replaced(), "a log is replaced only while no job works on its files");
        assert!(
            self.end <= copy.checkpoint.recovery_point,
            "a log is replaced only by a durable one that is as long"
        );
        self.refuse_if_poisoned()?;
        self.leave_journal()?;
        let files = self.files.retrying();
        // Keep the old files open for current readers, since the copy's files take over their names.
        self.segments.iter().try_for_each(|segment| segment.release(&files))?;
        let future = self.dir.with_file_name(DirName::with_suffix(name, DirKind::Future, unique));
        files.disk().rename(&copy.dir, &future).context("rename", &copy.dir)?;
        if let Err(error) = self.take_place(&**files.disk(), &future, &copy.dir) {
            self.sync.poison();
            return Err(fatal("replace", &self.dir, error));
        }
        std::mem::swap(self, copy);
        let old = copy;
        std::mem::swap(&mut self.dir, &mut old.dir);
        self.segments.iter().for_each(|segment| segment.files.relocate(&self.dir));
        self.journal = old.journal.take();
        self.generation = old.generation + 1;
        self.rare = RareOffsets { cleaned_to: None, ..*old.rare }.into();
        self.delete_records(old.start, permit);
        self.assert_offsets();
        Ok(())
    }

    /// Gives the `future` folder the log's name, and the log's folder the name `deleted`. The files of truncated and
    /// damaged batches, which are kept for the operator, are moved to the new folder.
    fn take_place(&self, disk: &dyn Disk, future: &Path, deleted: &Path) -> io::Result<()> {
        let names = disk.names(&self.dir)?.into_iter().map(|entry| entry.name);
        let kept: Vec<PathBuf> =
            names.filter(|name| is_aside(name) || name.ends_with(".damaged")).map(PathBuf::from).collect();
        for (from, to) in [(&*self.dir, deleted), (future, &*self.dir)] {
            // A crash must not reorder the renames.
            disk.sync_dir(self.parent())?;
            disk.rename(from, to)?;
        }
        disk.sync_dir(self.parent())?;
        kept.iter().try_for_each(|name| disk.rename(&deleted.join(name), &self.dir.join(name)))?;
        disk.sync_dir(&self.dir)
    }

    fn parent(&self) -> &Path {
        self.dir.parent().unwrap_or(&self.dir)
    }
}
