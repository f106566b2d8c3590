//! Opens a log. Opening is quick after a clean shutdown; otherwise it scans from the recovery point.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use chronik_types::Name;
use chronik_types::permit::{Deletion, Permit, Reason};
use chronik_types::{Offset, TopicId};

use super::checkpoint::{CheckpointState, EPOCHS};
use super::clean::SWAP;
use super::opening::{Listing, OnDamage, Open};
use super::retention::DELETED;
use super::sync::SyncState;
use super::{Context, Flush, Log, Recovery, RemotePart, Repairs};
use crate::checkpoint::{COPY_MARKER, UNLISTED, epochs, partition_metadata, txn_checksums};
use crate::clean::CLEANED;
use crate::disk::{Mode, read_file};
use crate::epochs::Epochs;
use crate::error::LogError;
use crate::files::Files;
use crate::producers::Producers;
use crate::segment::{HeaderScan, Kind, ScanError, Segment};
use crate::summaries::Summary;

/// Suffixes of leftover files from an interrupted deletion, compaction or write. They are removed on open
/// (`LogLoader`).
pub(super) const UNFINISHED: [&str; 3] = [DELETED, CLEANED, ".tmp"];

/// The caller's knowledge of a log's folder, which saves listing it again.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Folder {
    /// Nothing is known.
    #[default]
    Unknown,
    /// There is no folder.
    Missing,
    /// [`crate::LogDir::scan`] found a bare log (one without index, snapshot or epoch files) with the right topic id,
    /// and the folder has not been used since.
    Bare,
    /// Like [`Folder::Bare`], and unchanged since this summary was made.
    Summarized(Summary),
    /// Like [`Folder::Bare`], or with a summary like [`Folder::Summarized`]. The log's last batches are in a write
    /// buffer of the resumed journal.
    Resumed(Option<Summary>),
}

/// The work that remains after a log's files have been read, and before the log is used.
#[derive(Debug, Default)]
struct Unfinished {
    /// The first segment that must be synced.
    first_unsynced: Option<usize>,
    /// Whether `partition.metadata` was rewritten.
    has_rewritten_topic_id: bool,
    /// Producer snapshots that newer ones have replaced, renamed for deletion.
    superseded: Vec<PathBuf>,
}

/// A log that is open, and may be used once its flush has run.
pub(super) struct Opening {
    pub(super) log: Log,
    pub(super) recovery: Recovery,
    pub(super) flush: Option<Box<Flush>>,
}

impl Log {
    /// Opens a log, or an empty one if there are no files. Blocks.
    ///
    /// # Errors
    /// `Corrupt` if the directory belongs to another topic id or the files contradict each other beyond repair;
    /// `Damaged` if durable data is lost and [`Open::on_damage`] does not allow continuing; `Io`.
    #[expect(clippy::needless_pass_by_value, reason = "callers build the parameters for this call")]
    pub fn open(files: &Arc<Files>, open: Open) -> Result<(Log, Recovery), LogError> {
        Log::open_in(files, &open, &Folder::Unknown)
    }

    /// Opens a log, and leaves the syncs of its recovery to the caller.
    pub(super) fn begin_open(files: &Arc<Files>, open: &Open, folder: &Folder) -> Result<Opening, LogError> {
        let mut log = Log::empty(files, open);
        let mut recovery = Recovery::default();
        let mut unfinished = Unfinished::default();
        if !matches!(folder, Folder::Resumed(_)) {
            // The journal may still have entries and a write buffer from an earlier open.
            log.leave_journal()?;
        }
        let is_usable = match folder {
            Folder::Bare => log.read_bare(open, &mut recovery)?,
            Folder::Summarized(summary) => log.restore(summary, open).is_some() && log.finish_bare(open),
            Folder::Resumed(summary) => log.resume(summary.as_ref(), open, &mut recovery)?,
            Folder::Unknown | Folder::Missing => true,
        };
        if !is_usable {
            return Log::begin_open(files, open, &Folder::Unknown);
        }
        if *folder == Folder::Unknown && files.disk().exists(&log.dir).context("stat", &log.dir)? {
            log.check_topic_id()?;
            let listing = log.tidy()?;
            let has_epochs = log.load_epochs()?;
            log.checkpoint.has_files =
                has_epochs || listing.has_derived() || open.recovery_point > Offset::ZERO;
            log.open_segments(&listing, open, &mut recovery, &mut unfinished)?;
        }
        if log.end < open.known_durable {
            log.handle_missing_files(open, &mut recovery)?;
        }
        log.sync.durable = log.end;
        log.unload_aborted();
        log.set_cleaned_to(log.rare.cleaned_to.map(|to| to.min(log.end)));
        if log.segments.is_empty() {
            log.checkpoint.recovery_point = log.end;
        }
        log.assert_offsets();
        log.debug_assert_segments();
        let Unfinished { first_unsynced, has_rewritten_topic_id, superseded } = unfinished;
        recovery.leftovers = superseded;
        let flush = (first_unsynced.is_some() || has_rewritten_topic_id).then(|| {
            // The folder's own entry was synced by `LogDir::scan`.
            let mut flush = log.flush_from(first_unsynced.unwrap_or(usize::MAX));
            if has_rewritten_topic_id {
                flush.others.push(log.dir.join(partition_metadata::NAME));
            }
            Box::new(flush)
        });
        Ok(Opening { log, recovery, flush })
    }

    pub(super) fn empty(files: &Arc<Files>, open: &Open) -> Log {
        Log {
            files: files.clone(),
            dir: open.dir.as_path().into(),
            journal: open.journal.clone(),
            topic_id: open.topic_id,
            topic_id_unwritten: false,
            unlisted: false,
            options: Arc::clone(&open.options),
            segments: Vec::new(),
            start: open.start_offset,
            end: open.start_offset,
            epochs: Epochs::default(),
            epochs_unwritten: false,
            producers: Producers::default(),
            sync: SyncState::default(),
            checkpoint: CheckpointState::default(),
            rare: super::RareOffsets { cleaned_to: open.cleaned_to, ..Default::default() }.into(),
            generation: 0,
        }
    }

    /// Handles a log whose files are all missing. With [`OnDamage::Bridge`] the log continues after the lost offsets,
    /// so that none is reused.
    fn handle_missing_files(&mut self, open: &Open, recovery: &mut Recovery) -> Result<(), LogError> {
        if !self.segments.is_empty() || open.on_damage == OnDamage::Truncate {
            return Ok(());
        }
        let path = self.dir.to_path_buf();
        let offset = self.end;
        let reason = "the log's files are missing".to_owned();
        if open.on_damage != OnDamage::Bridge {
            let known_durable = open.known_durable;
            return Err(LogError::Damaged { path, position: 0, offset, known_durable, reason });
        }
        let until = open.known_durable;
        recovery.repairs.push(Repairs { path, position: 0, offset, until, what: reason, is_lost: true });
        if !self.is_tiered() {
            return self.start_over(until, open.now);
        }
        // Keep the log start offset, since the object store still has the uploaded segments.
        let remote =
            RemotePart { start: self.start, end: until, epochs: Vec::new(), producer_snapshot: Bytes::new() };
        let permit = Permit::require(Deletion::of_topic(Reason::Damaged, &Name::default(), self.topic_id));
        self.start_after_remote(&remote, open.now, &permit)
    }

    /// Compares `partition.metadata` with the topic id, and writes it if it is not there.
    fn check_topic_id(&mut self) -> Result<(), LogError> {
        if self.topic_id == TopicId::ZERO {
            return Ok(());
        }
        let path = self.dir.join(partition_metadata::NAME);
        match read_text(&self.files, &path)?.map(|text| partition_metadata::parse(&text)) {
            Some(Ok(found)) if found == self.topic_id => Ok(()),
            // There is only one metadata log, so a different id can only be damage. Rewrite it.
            Some(Ok(_)) if self.topic_id == TopicId::METADATA => self.write_topic_id(),
            Some(Ok(found)) => {
                let reason = format!("it belongs to topic id {found}, not {}", self.topic_id);
                Err(LogError::corrupt(&path, reason))
            }
            // The file is synced with the first batches, so if it is incomplete no batch was ever reported as durable.
            None | Some(Err(_)) => match self.write_topic_id() {
                Err(error) if error.is_disk_full() => {
                    self.topic_id_unwritten = true;
                    Ok(())
                }
                other => other,
            },
        }
    }

    /// Writes `partition.metadata`; the next sync makes it durable.
    pub(super) fn write_topic_id(&mut self) -> Result<(), LogError> {
        let path = self.dir.join(partition_metadata::NAME);
        let write = || {
            let file = self.files.open(&path, Mode::Truncate)?;
            let text = partition_metadata::format(self.topic_id);
            file.write_all_at(&mut [IoSlice::new(text.as_bytes())], 0).map(|()| file)
        };
        let file = write().context("write", &path)?;
        self.sync.new_metadata(file);
        self.topic_id_unwritten = false;
        Ok(())
    }

    /// Rewrites `partition.metadata`, for the same reason that [`Open::rewrite`] rewrites batches. Returns whether
    /// there is such a file.
    fn rewrite_topic_id(&self) -> Result<bool, LogError> {
        if self.topic_id == TopicId::ZERO || self.topic_id_unwritten {
            return Ok(false);
        }
        let path = self.dir.join(partition_metadata::NAME);
        let write = || {
            let file = self.files.disk().open(&path, Mode::Write)?;
            let text = partition_metadata::format(self.topic_id);
            file.write_all_at(&mut [IoSlice::new(text.as_bytes())], 0).map(|()| true)
        };
        write().context("write again", &path)
    }

    /// Deletes leftover temporary files, completes interrupted swaps, and lists the remaining files.
    fn tidy(&mut self) -> Result<Listing, LogError> {
        let mut entries = self.files.disk().list(&self.dir).context("list", &self.dir)?;
        let mut swaps = Vec::new();
        let swapped = |name: &str| entries.iter().any(|entry| entry.name == format!("{name}{SWAP}"));
        self.unlisted = entries.iter().any(|entry| entry.name == UNLISTED);
        for entry in entries.iter().filter(|entry| !entry.is_dir) {
            // The `.log` file is renamed to `.swap` first. If that has happened, its `.cleaned` indexes are complete.
            let is_finished = |name: &str| match Kind::parse(name) {
                Some((kind, base)) => kind != Kind::Log && swapped(&Kind::Log.name(base)),
                None => false,
            };
            if let Some(name) = entry.name.strip_suffix(CLEANED).filter(|name| is_finished(name)) {
                let from = self.dir.join(&entry.name);
                let to = self.dir.join(format!("{name}{SWAP}"));
                self.files.disk().rename(&from, &to).context("rename to", &to)?;
                swaps.push((name.to_owned(), entry.len));
            } else if UNFINISHED.iter().any(|suffix| entry.name.ends_with(suffix)) {
                self.remove_if_there(&entry.name)?;
                if entry.name == COPY_MARKER {
                    // A log that takes appends must never again be taken for an unfinished copy.
                    self.files.disk().sync_dir(&self.dir).context("sync", &self.dir)?;
                }
            } else if let Some(name) = entry.name.strip_suffix(SWAP) {
                swaps.push((name.to_owned(), entry.len));
            }
        }
        if !swaps.is_empty() {
            self.finish_swaps(&swaps)?;
            entries = self.files.disk().list(&self.dir).context("list", &self.dir)?;
        }
        let mut listing = Listing::default();
        for entry in entries {
            match Kind::parse(&entry.name) {
                Some((Kind::Log, base)) => drop(listing.logs.insert(base, entry.len)),
                Some((Kind::OffsetIndex, base)) => drop(listing.offset_indexes.insert(base, entry.len)),
                Some((Kind::TimeIndex, base)) => drop(listing.time_indexes.insert(base, entry.len)),
                Some((Kind::TxnIndex, base)) => listing.txn_indexes.push(base),
                Some((Kind::Snapshot, base)) => listing.snapshots.push(base),
                None => listing.has_txn_checksums |= entry.name == txn_checksums::NAME,
            }
        }
        self.remove_orphans(&mut listing)?;
        Ok(listing)
    }

    /// Removes index files that have no `.log` file.
    fn remove_orphans(&mut self, listing: &mut Listing) -> Result<(), LogError> {
        let logs = &listing.logs;
        let is_orphan = |base: &Offset| !logs.contains_key(base);
        let indexes = [
            (Kind::OffsetIndex, listing.offset_indexes.keys().copied().filter(is_orphan).collect::<Vec<_>>()),
            (Kind::TimeIndex, listing.time_indexes.keys().copied().filter(is_orphan).collect()),
            (Kind::TxnIndex, listing.txn_indexes.iter().copied().filter(is_orphan).collect()),
        ];
        for (kind, bases) in indexes {
            for base in bases {
                self.remove_if_there(&kind.name(base))?;
            }
        }
        listing.txn_indexes.retain(|base| logs.contains_key(base));
        Ok(())
    }

    /// Completes the swaps of an interrupted compaction: deletes the segments whose offsets they cover, then renames
    /// the `.swap` files.
    fn finish_swaps(&mut self, swaps: &[(String, u64)]) -> Result<(), LogError> {
        let disk = self.files.disk().clone();
        let entries = disk.list(&self.dir).context("list", &self.dir)?;
        for (name, len) in swaps {
            let Some((Kind::Log, base)) = Kind::parse(name) else { continue };
            let path = self.dir.join(format!("{name}{SWAP}"));
            let file = disk.open(&path, Mode::Read).context("open", &path)?;
            let mut end = base;
            for found in HeaderScan::new(&*file, 0, clamp(*len)) {
                let (_, header) = found.map_err(ScanError::into_io).context("read", &path)?;
                end = header.view().next_offset();
            }
            for entry in &entries {
                if let Some((Kind::Log, other)) = Kind::parse(&entry.name)
                    && (base..end).contains(&other)
                {
                    for kind in Kind::ALL.into_iter().filter(|&kind| kind != Kind::Snapshot) {
                        self.remove_if_there(&kind.name(other))?;
                    }
                }
            }
        }
        for (name, _) in swaps {
            let path = self.dir.join(name);
            disk.rename(&self.dir.join(format!("{name}{SWAP}")), &path).context("rename to", &path)?;
        }
        disk.sync_dir(&self.dir).context("sync", &self.dir)
    }

    /// Reads `leader-epoch-checkpoint`, and returns whether it exists.
    fn load_epochs(&mut self) -> Result<bool, LogError> {
        let Some(text) = read_text(&self.files, &self.dir.join(EPOCHS))? else { return Ok(false) };
        // An unreadable file is rebuilt by `check_epochs`.
        self.epochs = Epochs::from_entries(epochs::parse(&text).unwrap_or_default());
        Ok(true)
    }

    fn open_segments(
        &mut self,
        listing: &Listing,
        open: &Open,
        recovery: &mut Recovery,
        unfinished: &mut Unfinished,
    ) -> Result<(), LogError> {
        let clean = open.clean;
        let recovery_point = open.recovery_point;
        let now = open.now;
        if listing.logs.is_empty() {
            // A truncation may have been interrupted after deleting the segments. Their epochs and producer snapshots
            // must not be applied to the batches that replace them.
            self.epochs_unwritten |= self.epochs.truncate_from_end(self.end);
            return self.remove_stray_snapshots(&listing.snapshots, unfinished);
        }
        let dir = self.dir.clone();
        self.segments =
            listing.logs.iter().map(|(&base, &len)| Segment::new(&dir, base, clamp(len), now)).collect();
        self.segments.shrink_to_fit();
        let suspect = self.load_txn_indexes(listing)?;
        let mut trusted = suspect.first().map_or(recovery_point, |first| first.segment.min(recovery_point));
        let closed = clean && suspect.is_empty() && self.find_end(listing)? && self.end >= open.known_durable;
        if closed {
            self.rebuild_indexes(listing, self.segments.len() - 1, recovery)?;
            self.load_producers(&listing.snapshots, self.end, now)?;
            self.checkpoint.recovery_point = self.end;
        } else {
            if clean {
                trusted = trusted.min(self.segments.last().map_or(Offset::ZERO, Segment::base));
            }
            let never_synced = self
                .segments
                .first()
                .is_none_or(|first| recovery_point.max(open.known_durable) <= first.base());
            unfinished.has_rewritten_topic_id = open.rewrite && never_synced && self.rewrite_topic_id()?;
            let in_file = self.epochs.clone();
            unfinished.first_unsynced = self.recover(listing, open, trusted, recovery)?;
            // After a crash the directory entry of `leader-epoch-checkpoint` may not be durable. That is no reason to
            // rewrite the file, since the next checkpoint syncs the folder in any case.
            self.epochs_unwritten |= self.epochs != in_file || in_file.latest().is_none();
            self.report_txn_indexes(&suspect, if clean { self.end } else { recovery_point }, recovery);
        }
        self.checkpoint.changed |= listing.has_txn_checksums && self.changed_txn_checksums().is_some();
        self.check_epochs(recovery)?;
        self.epochs_unwritten |= self.epochs.truncate_from_end(self.end);
        if !self.is_tiered() {
            self.start = self.local_start_offset();
        }
        self.epochs_unwritten |= self.epochs.truncate_from_start(self.start);
        self.remove_stray_snapshots(&listing.snapshots, unfinished)?;
        if self.start > self.end {
            // The log start offset is beyond the end of what survived the crash.
            self.sync.durable = self.end;
            unfinished.first_unsynced = None;
            return self.start_over(self.start, now);
        }
        Ok(())
    }

    /// Finds the log end offset by scanning from the last index entry. Returns whether the files look cleanly closed.
    fn find_end(&mut self, listing: &Listing) -> Result<bool, LogError> {
        let files = self.files.clone();
        let Some(segment) = self.segments.last() else { return Ok(false) };
        let base = segment.base();
        if !listing.is_indexed(base) {
            return Ok(false);
        }
        let path = segment.files.path(Kind::Log);
        let find = || {
            let floor = segment.files.floor_in_file(&files, Offset(i64::MAX))?;
            if floor == 0 && listing.offset_indexes.get(&base) != Some(&0) {
                // The index is still preallocated with zeros: Kafka stopped before trimming it.
                return Ok(None);
            }
            let log = segment.files.log(&files)?;
            let mut end = base;
            for found in HeaderScan::new(&*log, floor, segment.size) {
                match found.map(|(_, header)| header.within(base)) {
                    Ok(header) if header.view().base_offset() >= end => end = header.view().next_offset(),
                    _ => return Ok(None),
                }
            }
            // An index whose last entry is beyond the log's end is invalid.
            Ok((floor < segment.size || segment.size == 0).then_some(end))
        };
        let end = find().context("read", &path)?;
        self.end = end.unwrap_or(self.end);
        Ok(end.is_some())
    }

    fn remove_stray_snapshots(
        &self,
        snapshots: &[Offset],
        unfinished: &mut Unfinished,
    ) -> Result<(), LogError> {
        let newest =
            snapshots.iter().filter(|&&offset| offset <= self.end && !self.segments.is_empty()).max();
        let mut is_any_ahead = false;
        for offset in snapshots {
            let of_segment = self.segments.binary_search_by_key(offset, Segment::base).is_ok();
            if of_segment || Some(offset) == newest {
                continue;
            }
            let name = Kind::Snapshot.name(*offset);
            let is_ahead = newest.is_none_or(|newest| offset > newest);
            is_any_ahead |= is_ahead;
            // Every clean shutdown supersedes a snapshot. Freeing its block can be slow, so that is left for later.
            let deleted = self.dir.join(format!("{name}{DELETED}"));
            if !is_ahead && self.files.disk().rename(&self.dir.join(&name), &deleted).is_ok() {
                unfinished.superseded.push(deleted);
            } else {
                self.remove_if_there(&name)?;
            }
        }
        // An older snapshot is still valid if it reappears after a crash. A snapshot beyond the log end would describe
        // different batches, so its removal must be durable.
        if is_any_ahead {
            self.files.disk().sync_dir(&self.dir).context("sync", &self.dir)?;
        }
        Ok(())
    }

    /// Lists the offsets of the producer snapshots on disk.
    pub(super) fn snapshots(&self) -> Result<Vec<Offset>, LogError> {
        let entries = self.files.disk().list(&self.dir).context("list", &self.dir)?;
        let offset = |name: &str| match Kind::parse(name) {
            Some((Kind::Snapshot, offset)) => Some(offset),
            _ => None,
        };
        Ok(entries.iter().filter_map(|entry| offset(&entry.name)).collect())
    }
}

/// Caps a file length at the maximum segment size of 2 GiB. Bytes beyond that are not valid batches.
fn clamp(len: u64) -> u32 {
    len.min(i32::MAX as u64) as u32
}

pub(crate) fn read_text(files: &Files, path: &Path) -> Result<Option<String>, LogError> {
    match read_file(&**files.disk(), path) {
        Ok(bytes) => Ok(Some(String::from_utf8_lossy(&bytes).into_owned())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(LogError::io("read", path, error)),
    }
}
