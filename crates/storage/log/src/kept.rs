//! The folder of a deleted topic's log, which is kept for as long as the topic can be undeleted
//! (docs/design/undelete.md).
//!
//! It is a `-delete` folder, which Kafka would remove. The unique part of its name holds the topic id and the offsets
//! that the log's files do not show. So keeping a log takes one rename, and no file is written. [`LogDir::sync_names`]
//! makes the renames durable.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use chronik_types::permit::Permit;
use chronik_types::{LeaderEpoch, Millis, Name, Offset, PartitionIndex, TopicId, TopicPartition};
use uuid::Uuid;

use crate::checkpoint::{UNLISTED, partition_metadata};
use crate::disk::{Mode, is_no_folder, replace_file};
use crate::{Bounds, Context, DirKind, DirName, Log, LogDir, LogError, LogOptions, OnDamage, Open};

/// The folder of a kept log, and the values in its name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeptFolder {
    pub path: PathBuf,
    /// The topic's name. A long name is truncated.
    pub topic: Name,
    pub topic_id: TopicId,
    pub partition: PartitionIndex,
    bounds: Bounds,
    recovery_point: Offset,
}

/// The state of a kept log after its recovery.
#[derive(Clone, Copy, Debug)]
pub struct KeptEnd {
    pub bounds: Bounds,
    pub recovery_point: Offset,
    /// The leader epoch of the last batch.
    pub last_epoch: Option<LeaderEpoch>,
}

impl KeptFolder {
    /// Builds the name of the folder in which a log of `dir` is to be kept. Does no I/O.
    pub fn new(
        dir: &Path,
        name: &TopicPartition,
        topic_id: TopicId,
        bounds: Bounds,
        recovery_point: Offset,
    ) -> KeptFolder {
        let unique = format!("{}_{}_{recovery_point}_{}", topic_id.0.as_simple(), bounds.start, bounds.end);
        let path = dir.join(DirName::with_text(name, DirKind::Deleted, &unique));
        KeptFolder {
            path,
            topic: name.topic.clone(),
            topic_id,
            partition: name.partition,
            bounds,
            recovery_point,
        }
    }

    /// Returns `None` if the path is not that of a kept log.
    pub fn parse(path: &Path) -> Option<KeptFolder> {
        let name = path.file_name()?.to_str()?;
        let TopicPartition { topic, partition } = DirName::parse(name)?.topic_partition;
        let mut parts = name.strip_suffix("-delete")?.rsplit_once('.')?.1.split('_');
        let topic_id = TopicId(parts.next()?.parse().ok()?);
        let mut offset = || parts.next()?.parse().ok().filter(|offset| *offset >= 0).map(Offset);
        let start = offset()?;
        let recovery_point = offset()?;
        let bounds = Bounds { start, end: offset()? };
        Some(KeptFolder { path: path.to_owned(), topic, topic_id, partition, bounds, recovery_point })
    }

    /// Moves a closed log to this folder. The log must have left the journal. A log without files gets an empty folder,
    /// which distinguishes it from a log that was lost.
    ///
    /// # Errors
    /// The log has journal entries that are not replayed, or cannot be renamed.
    pub fn take(&self, dir: &LogDir, name: &TopicPartition) -> Result<(), LogError> {
        dir.check_replayed(name)?;
        let disk = dir.files().disk();
        let from = dir.log_path(name).join("");
        match disk.rename(&from, &self.path) {
            Err(error) if is_no_folder(&error) => {
                disk.create_dir_all(&self.path).context("create", &self.path)
            }
            other => other.context("rename", &from),
        }
    }

    /// Returns the size of the files, or 0 if they cannot be listed.
    pub fn size_bytes(&self, dir: &LogDir) -> u64 {
        dir.files().disk().list(&self.path).unwrap_or_default().iter().map(|entry| entry.len).sum()
    }

    /// Gives the log the topic id `successor`, recovers it in place and closes it cleanly. Safe to repeat. Blocks.
    ///
    /// # Errors
    /// The log has lost durable records, or its files cannot be read or written.
    pub fn recover(
        &self,
        dir: &LogDir,
        successor: TopicId,
        options: Arc<LogOptions>,
        now: Millis,
    ) -> Result<KeptEnd, LogError> {
        let disk = &**dir.files().disk();
        // Make recovery ignore the checkpoint files, which may list another log under the name that this one will get.
        let marker = self.path.join(UNLISTED);
        disk.open(&marker, Mode::Create).context("create", &marker)?;
        let label = self.path.join(partition_metadata::NAME);
        replace_file(disk, &label, partition_metadata::format(successor).as_bytes())
            .context("write", &label)?;
        let open = Open {
            dir: self.path.clone(),
            topic_id: successor,
            options,
            start_offset: self.bounds.start,
            recovery_point: self.recovery_point,
            cleaned_to: None,
            known_durable: self.bounds.end,
            on_damage: OnDamage::Repair,
            clean: false,
            rewrite: true,
            journal: None,
            now,
        };
        let (mut log, _) = Log::open(dir.files(), open)?;
        let bounds = Bounds { start: log.start_offset(), end: log.end_offset() };
        let last_epoch = log.epoch_at(bounds.end.plus(-1));
        log.keep_bare(false);
        Ok(KeptEnd { bounds, last_epoch, recovery_point: log.close()? })
    }

    /// Renames the recovered folder, so that it is the log of the partition `name`.
    ///
    /// # Errors
    /// The rename fails.
    pub fn put_back(&self, dir: &LogDir, name: &TopicPartition) -> Result<(), LogError> {
        dir.files().disk().rename(&self.path, &dir.log_path(name)).context("rename", &self.path)
    }

    /// Stops keeping the log, and returns the path to remove. If possible the folder is first renamed to a plain
    /// `-delete` one, so that the remains of an interrupted removal are not mistaken for a kept log. `unique` is any
    /// fresh id.
    pub fn give_up(self, dir: &LogDir, unique: Uuid, _: &Permit) -> PathBuf {
        let path = self.path.with_extension(format!("{}-delete", unique.as_simple()));
        if dir.files().disk().rename(&self.path, &path).is_ok() { path } else { self.path }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_holds_all_that_is_kept_and_marks_the_folder_as_deleted() {
        let bounds = Bounds { start: Offset(3), end: Offset(i64::MAX) };
        for topic in ["a.b_c-1".to_owned(), "t".repeat(249)] {
            let name = TopicPartition::new(topic, 7);
            let kept = KeptFolder::new(Path::new(""), &name, TopicId(Uuid::from_u128(9)), bounds, Offset(5));
            let text = kept.path.to_str().unwrap();
            assert!(text.len() <= 255 && DirName::parse(text).unwrap().kind == DirKind::Deleted);
            let parsed = KeptFolder::parse(&kept.path).unwrap();
            assert!(parsed.topic.len() >= 7 && kept.topic.starts_with(&*parsed.topic));
            assert_eq!(parsed, KeptFolder { topic: parsed.topic.clone(), ..kept });
            let plain = DirName::with_suffix(&name, DirKind::Deleted, Uuid::from_u128(9));
            assert_eq!(KeptFolder::parse(Path::new(&plain)), None);
        }
    }
}
