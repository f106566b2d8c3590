//! The directory that holds the logs of one disk (an entry of `log.dirs`): its lock, its checkpoints, its logs.
//!
//! All files have Kafka's formats, except the bounds, the summaries and the journal, which Kafka does not have. A
//! checkpoint file is replaced atomically and durably.

use std::io;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::lock::Mutex;
use chronik_types::{BrokerEpoch, Offset, PartitionMap, TopicId, TopicPartition};
use foldhash::fast::FixedState;
use indexmap::IndexMap;
use uuid::Uuid;

use crate::bounds::LogBounds;
use crate::checkpoint::{
    COPY_MARKER, CheckpointFile, CheckpointText, MetaProperties, UNLISTED, clean_shutdown, offsets,
    partition_metadata, properties,
};
use crate::dir_name::{DirKind, DirName};
use crate::disk::{
    FileSystem, Lock, Mode, Space, is_no_folder, map_parallel, remove_if_there, replace_file, sync_all,
};
use crate::error::{Context, LogError};
use crate::files::Files;
use crate::journal::{self, Deferred, Journal, JournalOptions, Replayed, Resumption};
use crate::log::{Folder, is_bare_folder, read_text};
use crate::segment::Kind;
use crate::summaries::{ByName, Stamps, Summaries, Summary};

const LOCK: &str = ".lock";

type Offsets = PartitionMap<TopicPartition, Offset>;
type Resumed = IndexMap<Arc<str>, Content, FixedState>;

/// The result of looking into a log's folder.
#[derive(Clone)]
struct Content {
    topic_id: Option<TopicId>,
    folder: Folder,
    /// Whether the checkpoint files apply to the log.
    is_listed: bool,
    /// The length of the first segment in bytes, if it was read to validate a summary.
    segment_len: Option<u64>,
}

impl Content {
    /// The content assumed for an unreadable folder.
    const UNKNOWN: Content =
        Content { topic_id: None, folder: Folder::Unknown, is_listed: true, segment_len: None };
}

/// A log directory, held exclusively.
#[derive(Debug)]
pub struct LogDir {
    files: Arc<Files>,
    path: PathBuf,
    bounds: Arc<LogBounds>,
    journal: Option<Arc<Journal>>,
    deferred: Deferred,
    summaries: Summaries,
    _lock: Box<dyn Lock>,
}

/// The result of [`LogDir::scan`].
#[derive(Clone, Debug, Default)]
pub struct Found {
    /// The logs, by name.
    pub logs: Vec<FoundLog>,
    /// The names in the checkpoint files, with repetitions. They may include logs that no longer exist.
    pub listed: Vec<TopicPartition>,
    /// Directories of deleted logs (`-delete`) whose removal was interrupted.
    pub deleted: Vec<PathBuf>,
    /// The names of the files that are directly in the directory.
    pub files: Vec<String>,
    /// Whether the logs need no recovery: the previous shutdown was clean, and no journal entries were deferred.
    pub clean: bool,
    /// The broker epoch at the previous clean shutdown (KIP-966).
    pub broker_epoch: Option<BrokerEpoch>,
    /// One message for each checkpoint file that could not be parsed and was treated as empty. The caller should log
    /// them as warnings.
    pub damaged: Vec<String>,
    /// The result of replaying the journal, if a crash left one.
    pub replayed: Option<Replayed>,
}

/// A log in the directory, and what the checkpoints say about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundLog {
    /// The path of the log's directory.
    pub path: PathBuf,
    /// The topic and partition, parsed from the directory's name.
    pub topic_partition: TopicPartition,
    /// Current, future or stray.
    pub kind: DirKind,
    /// From `partition.metadata`, if that is there.
    pub topic_id: Option<TopicId>,
    /// The state of the folder, for the first [`crate::Log::open_in`].
    pub folder: Folder,
    /// From `recovery-point-offset-checkpoint`, or 0.
    pub recovery_point: Offset,
    /// From `log-start-offset-checkpoint`, or 0.
    pub start_offset: Offset,
    /// From `replication-offset-checkpoint`, or 0.
    pub high_watermark: Offset,
    /// The first dirty offset from `cleaner-offset-checkpoint`, if the log is listed there.
    pub cleaned_to: Option<Offset>,
}

impl LogDir {
    /// Creates the directory if necessary and locks it (`.lock`).
    ///
    /// # Errors
    /// `Io` with `WouldBlock` when another process holds the lock.
    pub fn open(files: &Arc<Files>, path: &Path) -> Result<LogDir, LogError> {
        let disk = files.disk();
        // A directory's name is durable when the directory above it has been synced.
        let mut made = Vec::new();
        for dir in path.ancestors().filter(|dir| !dir.as_os_str().is_empty()) {
            if disk.exists(dir).context("stat", dir)? {
                break;
            }
            made.push(dir);
        }
        disk.create_dir_all(path).context("create", path)?;
        for parent in made.into_iter().filter_map(Path::parent) {
            let parent = if parent.as_os_str().is_empty() { Path::new(".") } else { parent };
            disk.sync_dir(parent).context("sync", parent)?;
        }
        let lock_path = path.join(LOCK);
        let lock = disk.lock(&lock_path).context("lock", &lock_path)?;
        let bounds = LogBounds::open(disk, path);
        bounds.check_version()?;
        let summaries = Summaries::new(disk, path, &bounds);
        Ok(LogDir {
            files: files.clone(),
            path: path.to_owned(),
            bounds,
            journal: None,
            deferred: Deferred::new(disk, path),
            summaries,
            _lock: lock,
        })
    }

    /// Adds a journal, unless `options.bytes_max` is 0. `random` is any unpredictable number.
    pub fn with_journal(self, options: JournalOptions, random: u128) -> LogDir {
        let journal = (options.bytes_max > 0)
            .then(|| Journal::new(&self.files, &self.bounds, &self.path, options, random));
        LogDir { journal, ..self }
    }

    /// Returns the directory's journal, to be passed as [`crate::Open::journal`].
    pub fn journal(&self) -> Option<&Arc<Journal>> {
        self.journal.as_ref()
    }

    /// Replays the journal that a crash left behind into the logs, which must all be closed. Returns `None` if there is
    /// no journal.
    ///
    /// # Errors
    /// `Io`, `DiskFull`, `Corrupt`; `Unsupported` if the journal has an unknown format or its files are unavailable. On
    /// error the entries that were not written are kept, and nothing is lost.
    pub fn replay_journal(&self) -> Result<Option<Replayed>, LogError> {
        let replayed = journal::replay(&**self.files.disk(), &self.path, &self.bounds, None)?;
        self.deferred.load()?;
        match self.deferred.unwritten().keys().find_map(|log| self.deferred.refusal(log)) {
            Some(error) => Err(error),
            None => Ok(replayed),
        }
    }

    /// Checks that a log has no journal entries left to replay. Must be called before the log is opened.
    ///
    /// # Errors
    /// The journal has entries for this log that [`LogDir::scan`] could not write: `DiskFull`, or an
    /// [obstruction](LogError::is_obstruction).
    pub fn check_replayed(&self, topic_partition: &TopicPartition) -> Result<(), LogError> {
        if self.deferred.is_empty() {
            return Ok(());
        }
        self.deferred.refusal(&topic_partition.to_string()).map_or(Ok(()), Err)
    }

    /// Writes the journal entries that [`LogDir::scan`] could not, if there is room for them now. Blocks.
    ///
    /// # Errors
    /// The entries cannot be read, or written to their logs.
    pub fn retry_replay(&self) -> Result<(), LogError> {
        self.deferred.retry()
    }

    /// Returns the path of the log directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the file handle cache that logs in this directory use.
    pub fn files(&self) -> &Arc<Files> {
        &self.files
    }

    /// Returns a new handle to the directory's file system, if it can be synced whole. Get it before writing.
    pub fn whole(&self) -> Option<Arc<dyn FileSystem>> {
        self.files.disk().whole(&self.path)
    }

    /// Returns the last known bounds of the directory's logs.
    pub fn bounds(&self) -> &Arc<LogBounds> {
        &self.bounds
    }

    /// Returns the summaries of the directory's [bare logs](crate::Log::is_bare). Add to them after [`LogDir::scan`].
    pub fn summaries(&self) -> &Summaries {
        &self.summaries
    }

    /// Returns the path of a partition's log, whether or not the log exists.
    pub fn log_path(&self, topic_partition: &TopicPartition) -> PathBuf {
        self.path.join(topic_partition.to_string())
    }

    /// Replays or resumes the journal, and scans the directory. The clean shutdown marker is read and removed, so that
    /// a later crash is not mistaken for a clean shutdown.
    ///
    /// # Errors
    /// The journal cannot be replayed, or the directory or one of its files cannot be read or synced.
    pub fn scan(&self) -> Result<Found, LogError> {
        let summaries = self.summaries.load();
        let (replayed, mut resumed) = self.resume_journal(&summaries)?;
        if replayed.as_ref().is_none_or(|replayed| replayed.resumed == 0) {
            resumed.clear();
        }
        let had_deferred = self.deferred.load()?;
        let unwritten = self.deferred.unwritten();
        let mut found = Found { replayed, ..Found::default() };
        if let Some(text) = self.read_text(clean_shutdown::NAME)? {
            found.clean = true;
            found.broker_epoch = clean_shutdown::parse(&text);
            let path = self.path.join(clean_shutdown::NAME);
            self.files.disk().remove_file(&path).context("remove", &path)?;
        }
        self.bounds.check(found.clean, found.broker_epoch);
        // Deferred entries were written to segments without updating their indexes, so the logs need recovery.
        found.clean &= !had_deferred;
        // A killed process may have created log directories whose entries are not durable yet.
        self.files.disk().sync_dir(&self.path).context("sync", &self.path)?;
        let recovery_points = self.read_offsets(CheckpointFile::RecoveryPoints, &mut found)?;
        let start_offsets = self.read_offsets(CheckpointFile::StartOffsets, &mut found)?;
        let high_watermarks = self.read_offsets(CheckpointFile::HighWatermarks, &mut found)?;
        let cleaned = self.read_offsets(CheckpointFile::CleanedTo, &mut found)?;
        let mut folders: Vec<(PathBuf, DirName)> = Vec::new();
        for entry in self.files.disk().names(&self.path).context("list", &self.path)? {
            if !entry.is_dir {
                found.files.push(entry.name);
                continue;
            }
            let Some(mut name) = DirName::parse(&entry.name) else { continue };
            let path = self.path.join(&entry.name);
            if name.kind == DirKind::Deleted {
                found.deleted.push(path);
                continue;
            }
            if unwritten.contains_key(entry.name.as_str()) {
                continue;
            }
            // The partitions of a topic share its name in memory.
            let previous = folders.last().map(|(_, previous)| &previous.topic_partition.topic);
            if let Some(topic) = previous.filter(|topic| **topic == name.topic_partition.topic) {
                name.topic_partition.topic = Arc::clone(topic);
            }
            folders.push((path, name));
        }
        // A log with deferred journal entries exists even if its folder does not.
        folders.extend(
            unwritten.keys().filter_map(|name| Some((self.path.join(&**name), DirName::parse(name)?))),
        );
        let look = |(path, DirName { topic_partition, kind }): (PathBuf, DirName)| {
            let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
            let Content { topic_id, folder, is_listed, .. } = match resumed.get(name) {
                Some(content) => content.clone(),
                None => match self.look_into(&path, summaries.get(name.as_bytes())) {
                    // Opening the log reports the error, for that log alone.
                    Err(error) if error.is_obstruction() || unwritten.contains_key(name) => Content::UNKNOWN,
                    content => content?,
                },
            };
            let topic_id = unwritten.get(name).copied().or(topic_id);
            let listed = |all: &Offsets| if is_listed { all.get(&topic_partition).copied() } else { None };
            let of = |offsets: &Offsets| listed(offsets).unwrap_or_default();
            Ok(FoundLog {
                topic_id,
                folder,
                recovery_point: of(&recovery_points),
                start_offset: of(&start_offsets),
                high_watermark: of(&high_watermarks),
                cleaned_to: listed(&cleaned),
                path,
                topic_partition,
                kind,
            })
        };
        let logs: Result<_, LogError> =
            map_parallel(&**self.files.disk(), folders, look).into_iter().collect();
        found.logs = logs?;
        found.listed = [recovery_points, start_offsets, high_watermarks, cleaned]
            .iter()
            .flat_map(Offsets::keys)
            .collect();
        Ok(found)
    }

    /// Like [`LogDir::replay_journal`], but leaves the entries of bare logs in this directory's journal, if it has one.
    /// Also returns what the folders of those logs hold.
    fn resume_journal(&self, summaries: &ByName) -> Result<(Option<Replayed>, Resumed), LogError> {
        let disk = &**self.files.disk();
        let resumed = Mutex::new(Resumed::default());
        let is_bare = |name: &Arc<str>, topic_id, lengths: RangeInclusive<u64>| {
            let path = self.path.join(&**name);
            // On an error the log is replayed as usual, which reports the error.
            let Ok(mut content) = self.look_into(&path, summaries.get(name.as_bytes())) else { return false };
            let open = || disk.open(&Kind::Log.path(&path, Offset::ZERO), Mode::Read)?.len();
            let is_bare = content.folder != Folder::Unknown
                && content.topic_id == Some(topic_id)
                && content.segment_len.or_else(|| open().ok()).is_some_and(|len| lengths.contains(&len));
            if is_bare {
                let summary =
                    if let Folder::Summarized(summary) = content.folder { Some(summary) } else { None };
                content.folder = Folder::Resumed(summary);
                resumed.lock().insert(Arc::clone(name), content);
            }
            is_bare
        };
        let resumption = self.journal.as_deref().map(|journal| Resumption { journal, is_bare: &is_bare });
        let replayed = journal::replay(disk, &self.path, &self.bounds, resumption)?;
        Ok((replayed, resumed.into_inner()))
    }

    fn look_into(&self, folder: &Path, summary: Option<&Summary>) -> Result<Content, LogError> {
        let disk = &**self.files.disk();
        let stamps = summary.and_then(|_| Stamps::of(disk, folder));
        let segment_len = stamps.map(|stamps| stamps.segment.len);
        if let Some((summary, stamps)) = summary.zip(stamps)
            && stamps.has_folder_of(summary.stamps())
        {
            // The folder has the same files as when the log was bare, but the segment may have changed.
            let folder =
                if stamps == summary.stamps() { Folder::Summarized(summary.clone()) } else { Folder::Bare };
            return Ok(Content { topic_id: Some(summary.topic_id()), folder, is_listed: true, segment_len });
        }
        let entries = disk.names(folder).context("list", folder)?;
        let names = || entries.iter().map(|entry| entry.name.as_str());
        self.files.set_aside.note_found(folder, names());
        let metadata = read_text(&self.files, &folder.join(partition_metadata::NAME))?;
        let topic_id = metadata.and_then(|text| partition_metadata::parse(&text).ok());
        let folder =
            if topic_id.is_some() && is_bare_folder(names()) { Folder::Bare } else { Folder::Unknown };
        Ok(Content { topic_id, folder, is_listed: names().all(|name| name != UNLISTED), segment_len })
    }

    /// Reads `meta.properties`. Returns `None` if the file does not exist.
    ///
    /// # Errors
    /// `Corrupt` if it cannot be parsed.
    pub fn meta(&self) -> Result<Option<MetaProperties>, LogError> {
        let path = self.path.join(properties::NAME);
        let parse =
            |text: String| MetaProperties::parse(&text).map_err(|reason| LogError::corrupt(&path, reason));
        self.read_text(properties::NAME)?.map(parse).transpose()
    }

    /// Writes `meta.properties`.
    ///
    /// # Errors
    /// The file cannot be written or synced.
    pub fn write_meta(&self, meta: &MetaProperties) -> Result<(), LogError> {
        self.replace(properties::NAME, &meta.format())
    }

    /// Replaces one of the checkpoint files.
    ///
    /// # Errors
    /// The file cannot be written or synced.
    pub fn write_checkpoint(&self, text: &CheckpointText) -> Result<(), LogError> {
        self.replace(text.file.name(), &text.text)
    }

    /// Durably removes `recovery-point-offset-checkpoint`, so that after a crash every log is recovered from its start.
    /// Used when a recovery point must be lowered but the disk has no space for a new file.
    ///
    /// # Errors
    /// The file cannot be removed, or its directory cannot be synced.
    pub fn forget_recovery_points(&self) -> Result<(), LogError> {
        let path = self.path.join(CheckpointFile::RecoveryPoints.name());
        remove_if_there(&**self.files.disk(), &path).context("remove", &path)?;
        self.files.disk().sync_dir(&self.path).context("sync", &self.path)
    }

    /// Removes a log's not-in-checkpoints marker ([`crate::Log::is_unlisted`]) once the checkpoints include the log.
    /// Returns whether there was one. [`LogDir::sync_logs`] makes the removal durable.
    ///
    /// # Errors
    /// The marker exists and cannot be removed.
    pub fn set_listed(&self, topic_partition: &TopicPartition) -> Result<bool, LogError> {
        let path = self.log_path(topic_partition).join(UNLISTED);
        match self.files.disk().remove_file(&path) {
            Err(error) if is_no_folder(&error) => Ok(false),
            other => other.map(|()| true).context("remove", &path),
        }
    }

    /// Syncs the folders of these logs. Folders that do not exist are skipped.
    ///
    /// # Errors
    /// A sync fails.
    pub fn sync_logs(&self, logs: &[TopicPartition], whole: Option<&dyn FileSystem>) -> Result<(), LogError> {
        let sync = |log: &TopicPartition| match self.files.disk().sync_dir(&self.log_path(log)) {
            Err(error) if is_no_folder(&error) => Ok(()),
            other => other,
        };
        let synced: io::Result<()> = sync_all(whole, logs, sync, |error| error).into_iter().collect();
        synced.context("sync the logs in", &self.path)
    }

    /// Writes the clean shutdown marker (`.kafka_cleanshutdown`). Call this only after every log and the journal have
    /// been closed, and the recovery points have been written.
    ///
    /// # Errors
    /// The file cannot be written or synced.
    pub fn write_clean_shutdown(&self, broker_epoch: BrokerEpoch) -> Result<(), LogError> {
        self.replace(clean_shutdown::NAME, &clean_shutdown::format(broker_epoch))
    }

    /// Durably renames a log's directory to `<topic>-<partition>.<unique>-delete` and returns the new path, for
    /// [`LogDir::remove`]. `unique` is any fresh id. Returns `None` if there is no such directory (nothing was ever
    /// appended).
    ///
    /// # Errors
    /// The log cannot be released from the journal, or the rename or the sync fails.
    pub fn mark_deleted(
        &self,
        topic_partition: &TopicPartition,
        unique: Uuid,
    ) -> Result<Option<PathBuf>, LogError> {
        Ok(self.mark_all_deleted([(topic_partition.clone(), unique)])?.pop())
    }

    /// Like [`LogDir::mark_deleted`], for many logs with one directory sync. Returns the new paths of those that
    /// existed.
    ///
    /// # Errors
    /// As [`LogDir::mark_deleted`]. Some logs may already be renamed, but not durably.
    pub fn mark_all_deleted(
        &self,
        logs: impl IntoIterator<Item = (TopicPartition, Uuid)>,
    ) -> Result<Vec<PathBuf>, LogError> {
        let logs: Vec<_> = logs.into_iter().collect();
        // Release all first, so that a full disk does not leave some of them renamed.
        self.leave_journal(logs.iter().map(|(name, _)| name))?;
        self.rename_deleted(logs)
    }

    /// Like [`LogDir::mark_all_deleted`], for when that has failed because the disk is too full to take the logs out of
    /// the journal. Their write buffers are dropped. The names must not be used again before
    /// [`LogDir::mark_all_deleted`] has succeeded for them, since a replay would write to the new logs.
    ///
    /// # Errors
    /// A file operation or the sync of the directory fails.
    pub fn mark_all_deleted_without_room(
        &self,
        logs: impl IntoIterator<Item = (TopicPartition, Uuid)>,
    ) -> Result<Vec<PathBuf>, LogError> {
        let logs: Vec<_> = logs.into_iter().collect();
        if let Some(journal) = &self.journal {
            for (name, _) in &logs {
                journal.abandon(&name.to_string());
            }
        }
        self.rename_deleted(logs)
    }

    fn rename_deleted(&self, logs: Vec<(TopicPartition, Uuid)>) -> Result<Vec<PathBuf>, LogError> {
        self.deferred.forget(&logs.iter().map(|(name, _)| name.to_string()).collect::<Vec<_>>())?;
        let renamed = logs.into_iter().map(|(name, unique)| self.rename(&name, DirKind::Deleted, unique));
        let renamed = renamed.filter_map(Result::transpose).collect::<Result<Vec<_>, _>>()?;
        if !renamed.is_empty() {
            self.sync_names()?;
        }
        Ok(renamed)
    }

    /// As [`LogDir::mark_deleted`], for a log that was not deleted by a request:
    /// `<topic>-<partition>.<unique>-stray` stays until an operator decides.
    ///
    /// # Errors
    /// As [`LogDir::mark_deleted`]; also while the log has journal entries that are not replayed.
    pub fn set_stray(
        &self,
        topic_partition: &TopicPartition,
        unique: Uuid,
    ) -> Result<Option<PathBuf>, LogError> {
        self.check_replayed(topic_partition)?;
        self.leave_journal([topic_partition])?;
        let renamed = self.rename(topic_partition, DirKind::Stray, unique)?;
        if let Some(path) = &renamed {
            self.files.set_aside.note(path);
            self.sync_names()?;
        }
        Ok(renamed)
    }

    /// Returns the stray logs that are not empty, each with its topic id if known. A long topic name is truncated.
    ///
    /// # Errors
    /// A folder cannot be read.
    pub fn stray_logs(&self) -> Result<Vec<(TopicPartition, Option<TopicId>)>, LogError> {
        let mut strays = Vec::new();
        for entry in self.files.disk().names(&self.path).context("list", &self.path)? {
            let Some(DirName { topic_partition, kind: DirKind::Stray }) = DirName::parse(&entry.name) else {
                continue;
            };
            let folder = self.path.join(&entry.name);
            let files = self.files.disk().list(&folder).context("list", &folder)?;
            if files
                .iter()
                .any(|file| file.len > 0 && Path::new(&file.name).extension() == Some("log".as_ref()))
            {
                strays.push((topic_partition, self.look_into(&folder, None)?.topic_id));
            }
        }
        Ok(strays)
    }

    /// Undoes [`LogDir::set_stray`], durably. The partition must have no log here.
    ///
    /// # Errors
    /// The rename or the sync fails.
    pub fn take_back_stray(&self, stray: &Path, topic_partition: &TopicPartition) -> Result<(), LogError> {
        self.files.disk().rename(stray, &self.log_path(topic_partition)).context("rename", stray)?;
        self.sync_names()
    }

    /// Whether the partition's log here is a copy whose move was interrupted before the original was deleted.
    ///
    /// # Errors
    /// The check for the marker file that identifies a copy fails.
    pub fn is_copy(&self, topic_partition: &TopicPartition) -> Result<bool, LogError> {
        let marker = self.log_path(topic_partition).join(COPY_MARKER);
        self.files.disk().exists(&marker).context("stat", &marker)
    }

    /// Whether the partition's log here is a copy of the one in `original`. It is not if the original begins after the
    /// copy's last segment: such a log may have been created empty while this directory was missing.
    ///
    /// # Errors
    /// One of the two folders cannot be read.
    pub fn is_copy_of(&self, original: &LogDir, topic_partition: &TopicPartition) -> Result<bool, LogError> {
        if !self.is_copy(topic_partition)? || original.is_copy(topic_partition)? {
            return Ok(false);
        }
        let Some(last) = self.segment_bases(topic_partition)?.into_iter().max() else { return Ok(true) };
        Ok(original.segment_bases(topic_partition)?.into_iter().any(|base| base <= last))
    }

    fn segment_bases(&self, topic_partition: &TopicPartition) -> Result<Vec<Offset>, LogError> {
        let path = self.log_path(topic_partition);
        let entries = self.files.disk().list(&path).context("list", &path)?;
        let names = entries.iter().filter_map(|entry| Kind::parse(&entry.name));
        Ok(names.filter(|(kind, _)| *kind == Kind::Log).map(|(_, base)| base).collect())
    }

    /// Durably turns a copy ([`LogDir::is_copy`]) back into a future log. `unique` is any fresh id.
    ///
    /// # Errors
    /// As [`LogDir::mark_deleted`].
    pub fn demote(&self, topic_partition: &TopicPartition, unique: Uuid) -> Result<(), LogError> {
        self.leave_journal([topic_partition])?;
        self.rename(topic_partition, DirKind::Future, unique)?;
        self.sync_names()
    }

    fn rename(
        &self,
        topic_partition: &TopicPartition,
        kind: DirKind,
        unique: Uuid,
    ) -> Result<Option<PathBuf>, LogError> {
        // With a trailing slash, the rename fails if a plain file has the folder's name.
        let from = self.log_path(topic_partition).join("");
        let to = self.path.join(DirName::with_suffix(topic_partition, kind, unique));
        match self.files.disk().rename(&from, &to) {
            Err(error) if is_no_folder(&error) => return Ok(None),
            other => other.context("rename", &from)?,
        }
        Ok(Some(to))
    }

    /// Takes logs out of the journal together ([`Journal::release`]). Blocks.
    ///
    /// # Errors
    /// As [`Journal::release`].
    pub fn leave_journal<'a>(
        &self,
        logs: impl IntoIterator<Item = &'a TopicPartition>,
    ) -> Result<(), LogError> {
        let Some(journal) = &self.journal else { return Ok(()) };
        journal.release_all(&logs.into_iter().map(ToString::to_string).collect::<Vec<_>>(), Offset(i64::MAX))
    }

    /// Syncs the entries of this directory.
    ///
    /// # Errors
    /// The sync fails.
    pub fn sync_names(&self) -> Result<(), LogError> {
        self.files.disk().sync_dir(&self.path).context("sync", &self.path)
    }

    /// Removes a directory or a file that was marked as deleted. Blocks, and takes longer for large files.
    ///
    /// # Errors
    /// The removal fails.
    pub fn remove(&self, path: &Path) -> Result<(), LogError> {
        let disk = self.files.disk();
        match disk.remove_dir_all(path) {
            Err(error) if error.kind() == io::ErrorKind::NotADirectory => disk.remove_file(path),
            other => other,
        }
        .context("remove", path)
    }

    /// Truncates the segments of a deleted log to zero bytes. On a full disk the journal cannot close the files that it
    /// holds, so removing them would not free their space. A file with another link may be somebody's backup, and is
    /// left as it is. Errors are left for [`LogDir::remove`] to report.
    pub fn empty_segments(&self, folder: &Path) {
        let disk = self.files.disk();
        for entry in disk.names(folder).unwrap_or_default() {
            let path = folder.join(&entry.name);
            if matches!(Kind::parse(&entry.name), Some((Kind::Log, _)))
                && matches!(disk.is_linked(&path), Ok(false))
            {
                let _ = disk.open(&path, Mode::Write).and_then(|file| file.set_len(0));
            }
        }
    }

    /// Returns the available and total disk space.
    ///
    /// # Errors
    /// The file system cannot be queried.
    pub fn space(&self) -> Result<Space, LogError> {
        self.files.disk().space(&self.path).context("get the size of", &self.path)
    }

    fn replace(&self, name: &str, text: &str) -> Result<(), LogError> {
        let path = self.path.join(name);
        replace_file(&**self.files.disk(), &path, text.as_bytes()).context("write", &path)
    }

    fn read_text(&self, name: &str) -> Result<Option<String>, LogError> {
        read_text(&self.files, &self.path.join(name))
    }

    /// Reads a checkpoint file. A missing or damaged file counts as empty; damage is reported in `found`.
    fn read_offsets(&self, file: CheckpointFile, found: &mut Found) -> Result<Offsets, LogError> {
        let name = file.name();
        let Some(text) = self.read_text(name)? else { return Ok(Offsets::default()) };
        Ok(offsets::parse(&text).unwrap_or_else(|reason| {
            found.damaged.push(format!("{}: {reason}", self.path.join(name).display()));
            Offsets::default()
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::Disk;
    use crate::disk::memory::MemoryDisk;
    use chronik_types::NodeId;

    fn open(disk: &MemoryDisk) -> LogDir {
        LogDir::open(&Files::new(Arc::new(disk.clone()), 10), Path::new("/data/a")).unwrap()
    }

    #[test]
    fn a_segment_with_a_second_name_is_not_emptied() {
        let root = tempfile::tempdir().unwrap();
        let dir = LogDir::open(&Files::new(crate::disk::real::RealDisk::shared(), 10), root.path()).unwrap();
        let [linked, sole] = [0, 1].map(|base| Kind::Log.path(root.path(), Offset(base)));
        for path in [&linked, &sole] {
            std::fs::write(path, "records").unwrap();
        }
        std::fs::hard_link(&linked, root.path().join("backup")).unwrap();
        dir.empty_segments(root.path());
        assert_eq!([linked, sole].map(|path| std::fs::read_to_string(path).unwrap()), ["records", ""]);
    }

    #[test]
    fn what_is_written_is_found_again_after_a_crash() {
        let disk = MemoryDisk::new(5);
        let dir = open(&disk);
        let b = TopicPartition::new("a.b-c", 12);
        let a = TopicPartition::new("a.b-c", 0);
        for name in ["a.b-c-0", "a.b-c-12", "lost+found", "a.b-c-1.0123-delete", "x-0.77-stray"] {
            disk.create_dir_all(&dir.path().join(name)).unwrap();
        }
        disk.sync_dir(dir.path()).unwrap();
        dir.write_checkpoint(&CheckpointFile::RecoveryPoints.text([(a.clone(), Offset(7))])).unwrap();
        dir.write_checkpoint(&CheckpointFile::StartOffsets.text([(b.clone(), Offset(3))])).unwrap();
        dir.write_checkpoint(
            &CheckpointFile::HighWatermarks.text([(a.clone(), Offset(9)), (b.clone(), Offset(4))]),
        )
        .unwrap();
        dir.write_meta(&MetaProperties { node_id: Some(NodeId(3)), ..MetaProperties::default() }).unwrap();
        disk.crash();
        let dir = open(&disk);
        let found = dir.scan().unwrap();
        assert!(!found.clean && found.damaged.is_empty());
        let of = |log: &FoundLog| (log.recovery_point.0, log.start_offset.0, log.high_watermark.0);
        let logs: Vec<_> = found.logs.iter().map(|log| (log.topic_partition.to_string(), of(log))).collect();
        let expected = [("a.b-c-0", (7, 0, 9)), ("a.b-c-12", (0, 3, 4)), ("x-0", (0, 0, 0))];
        assert_eq!(logs, expected.map(|(name, offsets)| (name.to_owned(), offsets)));
        assert_eq!(found.logs[2].kind, DirKind::Stray);
        assert_eq!(found.deleted, [dir.path().join("a.b-c-1.0123-delete")]);
        assert_eq!(dir.meta().unwrap().unwrap().node_id, Some(NodeId(3)));
    }

    #[test]
    fn a_clean_shutdown_counts_once() {
        let disk = MemoryDisk::new(5);
        let dir = open(&disk);
        dir.write_clean_shutdown(BrokerEpoch(42)).unwrap();
        let found = dir.scan().unwrap();
        assert!(found.clean);
        assert_eq!(found.broker_epoch, Some(BrokerEpoch(42)));
        disk.crash();
        assert!(!open(&disk).scan().unwrap().clean);
    }

    #[test]
    fn a_damaged_checkpoint_is_noted_and_counts_as_empty() {
        let disk = MemoryDisk::new(5);
        let dir = open(&disk);
        replace_file(&disk, &dir.path().join(CheckpointFile::RecoveryPoints.name()), b"0\n9\n").unwrap();
        let found = dir.scan().unwrap();
        assert_eq!(found.damaged.len(), 1);
        assert!(dir.meta().unwrap().is_none());
        replace_file(&disk, &dir.path().join("meta.properties"), b"version=0").unwrap();
        assert!(matches!(dir.meta(), Err(LogError::Corrupt { .. })));
    }

    #[test]
    fn only_one_holds_it() {
        let disk = MemoryDisk::new(5);
        let first = open(&disk);
        let second = LogDir::open(first.files(), first.path());
        assert!(matches!(second, Err(LogError::Io { .. })));
        drop(first);
        open(&disk);
    }

    #[test]
    fn recovery_points_can_be_forgotten_without_room() {
        let disk = MemoryDisk::new(5);
        let dir = open(&disk);
        let name = TopicPartition::new("t", 0);
        disk.create_dir_all(&dir.log_path(&name)).unwrap();
        disk.sync_dir(dir.path()).unwrap();
        dir.write_checkpoint(&CheckpointFile::RecoveryPoints.text([(name.clone(), Offset(9))])).unwrap();
        disk.set_capacity(1);
        assert!(
            dir.write_checkpoint(&CheckpointFile::RecoveryPoints.text([(name, Offset(4))]))
                .unwrap_err()
                .is_disk_full()
        );
        assert_eq!(dir.scan().unwrap().logs[0].recovery_point, Offset(9));
        dir.forget_recovery_points().unwrap();
        dir.forget_recovery_points().unwrap();
        disk.crash();
        assert_eq!(open(&disk).scan().unwrap().logs[0].recovery_point, Offset(0));
    }

    #[test]
    fn a_deleted_log_is_renamed_then_removed() {
        let disk = MemoryDisk::new(5);
        let dir = open(&disk);
        let name = TopicPartition::new("t", 0);
        assert_eq!(dir.mark_deleted(&name, Uuid::from_u128(1)).unwrap(), None);
        disk.create_dir_all(&dir.log_path(&name)).unwrap();
        let path = dir.mark_deleted(&name, Uuid::from_u128(1)).unwrap().unwrap();
        assert!(path.to_str().unwrap().ends_with("/t-0.00000000000000000000000000000001-delete"));
        disk.crash();
        let dir = open(&disk);
        assert_eq!(dir.scan().unwrap().deleted, std::slice::from_ref(&path));
        dir.remove(&path).unwrap();
        assert!(dir.scan().unwrap().deleted.is_empty());
    }
}
