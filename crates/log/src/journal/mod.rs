//! The journal of a log directory: small appends to any number of logs become durable with one sync of one file.
//!
//! Batches are written to their segment (the page cache, or a write buffer) as usual, and a copy goes to the journal.
//! After a crash the copies are written to the segments again ([`replay`]), or return to their write buffers
//! ([`resume`]). Two files alternate: one is filled while the segments that the other covers are flushed and synced.
//!
//! - If the journal lacks a file, space or descriptors, an append neither waits nor fails: the log syncs its own files.
//! - Replay never restores stale data: a log's entries are cancelled before bytes that they cover are truncated,
//!   replaced, renamed or removed ([`Journal::release`]).
//! - While a full disk refuses a write buffer, the entries stay, and emptying the journal fails with `DiskFull`.
//! - Entries that a replay cannot write are [`deferred`], and keep only their own logs closed.
//! - After a failure the journal is never emptied again, because it may hold the only good copy.
//! - Loss of journal data is detected: [`LogBounds`] records which files must exist, and each file has an end marker.

mod deferred;
mod file;
mod format;
mod generation;
mod read;
mod release;
mod replay;
mod resume;
mod rewrite;
mod schedule;
#[cfg(test)]
mod tests;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use chronik_types::Offset;
use parking_lot::{Mutex, RwLock};

use self::schedule::{Observed, flush_due, has_paused};
use crate::bounds::LogBounds;
use crate::disk::{File, FileSystem, Space, is_full};
use crate::error::{LogError, SyncError};
use crate::files::Files;
use crate::segment::WriteBuffers;
use file::JournalFile;
use format::{FIRST_BLOCK, SECTOR};
use generation::{Generation, Pace, Progress, SegmentSyncer};

pub(crate) use deferred::Deferred;
pub(crate) use format::Entry;
pub use read::Replayed;
pub(crate) use replay::{Resumption, replay};

/// The journal lives in a subdirectory because Kafka refuses to start when it finds an unknown one. Kafka would ignore
/// a plain file, and lose the records in it.
const FOLDER: &str = "chronik-journal";
const FILES: [&str; 2] = ["0.journal", "1.journal"];

/// A log with more bytes than this to sync syncs its own file: writing them twice would cost more than it saves
/// (docs/operate/durability.md has the measurement).
pub(crate) const ENTRY_BYTES_MAX: usize = 16 << 10;
/// After so many bytes in one journal file a log syncs its own file once: writing megabytes at a time would delay other
/// syncs.
const UNSYNCED_BYTES_MAX: usize = 512 << 10;
/// Up to this many logs are synced file by file. A sync of the file system also waits for the writes of all other logs.
const SINGLY_MAX: usize = 64;
/// A new file starts at this fraction (1/n) of its maximum length.
const INITIAL_LEN_DIVISOR: usize = 64;
/// A file is only made, grown or kept while the disk has this many times its size free.
const ROOM_FACTOR: u64 = 8;

/// How long a call of [`Journal::postpone`] holds, and how long such calls can delay one flush.
const POSTPONEMENT: Duration = Duration::from_secs(3);
const POSTPONED_MAX: Duration = Duration::from_secs(20);
/// The interval of [`Journal::tick`], and the shorter one while there are write buffers.
const TICK: Duration = Duration::from_secs(1);
const TICK_WITH_BUFFERS: Duration = Duration::from_millis(200);

/// Tells a rotation whether to stop for now.
type Yields<'a> = &'a dyn Fn() -> bool;
const NEVER: Yields<'static> = &|| false;

/// The redo log that makes the small appends of one log directory durable together.
#[derive(Debug)]
pub struct Journal {
    files: Arc<Files>,
    bounds: Arc<LogBounds>,
    folder: PathBuf,
    buffers: Arc<WriteBuffers>,
    syncer: Mutex<SegmentSyncer>,
    /// The handle with which [`Journal::release`] syncs the file system. The kernel reports a failed write once to
    /// each.
    whole_for_releases: Option<Arc<dyn FileSystem>>,
    /// Shared while a release syncs logs, until it has recorded a failure.
    releasing: RwLock<()>,
    /// Never held during disk I/O.
    state: Mutex<State>,
    /// Held while the two files are rotated.
    rotation: Mutex<Rotation>,
}

#[derive(Debug, Default)]
struct State {
    /// The generation that accepts new entries.
    current: Option<Arc<Generation>>,
    /// The generation whose segments are being synced.
    previous: Option<Arc<Generation>>,
    /// The number of callers waiting for a rotation.
    waiting: usize,
    /// [`Journal::close`] has been called, and may be waiting for a rotation that is running.
    is_closing: bool,
    wants_room: bool,
    /// [`Journal::make_room`] is about to run, or has found the disk too full since the last flush.
    is_room_claimed: bool,
    /// [`Journal::create_logs`] is running or about to.
    is_creation_claimed: bool,
    /// The current generation was resumed. A node that has just started takes no appends, which is not a pause.
    is_resumed: bool,
    /// The time since the last rotation as [`Journal::tick`] counts it.
    age: Duration,
    /// How much longer a periodic flush is postponed.
    postponement: Duration,
    /// How long the flush that is due has been postponed so far, or `None` if none is due.
    overdue: Option<Duration>,
    /// How many entries were added since the last tick, and in the tick before.
    added: usize,
    added_before: usize,
    /// The first failed sync of a covered log, after which no entry is dropped or cancelled.
    failure: Option<SyncError>,
}

impl State {
    /// Whether a caller, or soon an append, waits for a rotation.
    fn is_rotation_needed(&self) -> bool {
        self.waiting > 0 || self.current.as_deref().is_none_or(Generation::is_mostly_full)
    }
}

#[derive(Debug)]
struct Rotation {
    spare: Option<JournalFile>,
    generation: u64,
    /// The largest length that a file has reached at rotation, and the length limit, in bytes.
    len: usize,
    len_max: usize,
    is_closed: bool,
}

/// An entry that is buffered in the journal but may not be durable yet.
#[derive(Debug)]
pub(crate) struct PendingEntry {
    journal: Arc<Journal>,
    generation: Arc<Generation>,
    end: usize,
}

impl PendingEntry {
    /// Makes this entry durable, together with all other buffered entries. Blocks.
    pub(crate) fn commit(&self) -> Result<(), SyncError> {
        self.generation.commit(self.end, &self.journal.syncer).map_err(|error| match error {
            SyncError::Failed(error) => {
                io::Error::other(format!("{}: {error}", self.generation.path.display())).into()
            }
            unflushed @ SyncError::Unflushed(_) => unflushed,
        })
    }
}

impl Journal {
    /// Creates a journal of at most `bytes_max` in the log directory `dir`. Its files are created on first use.
    /// `random` seeds the generation numbers, so that a producer cannot send bytes that look like a block of a later
    /// generation.
    pub(crate) fn new(
        files: &Arc<Files>,
        bounds: &Arc<LogBounds>,
        dir: &Path,
        bytes_max: usize,
        random: u64,
    ) -> Arc<Journal> {
        let disk = Arc::clone(files.disk());
        let whole = disk.whole(dir);
        let whole_for_releases = disk.whole(dir);
        let buffers = WriteBuffers::new(files, whole.is_some(), bytes_max);
        buffers.set_space(disk.space(dir).ok());
        let syncer =
            SegmentSyncer { whole, disk, path: dir.into(), buffers: Arc::clone(&buffers), synced: Ok(()) };
        let len_max = bytes_max / FILES.len() / SECTOR * SECTOR;
        let len = first_len(len_max);
        let is_closed = len <= FIRST_BLOCK;
        Arc::new(Journal {
            files: Arc::clone(files),
            bounds: Arc::clone(bounds),
            folder: dir.join(FOLDER),
            buffers,
            syncer: Mutex::new(syncer),
            whole_for_releases,
            releasing: RwLock::default(),
            state: Mutex::default(),
            rotation: Mutex::new(Rotation { spare: None, generation: random / 2, len, len_max, is_closed }),
        })
    }

    /// The write buffers of the directory's logs.
    pub(crate) fn buffers(&self) -> &Arc<WriteBuffers> {
        &self.buffers
    }

    /// Buffers an entry as a substitute for syncing `files`, of which some are open files if `holds_descriptors`. Does
    /// no I/O. Returns `None` if the journal cannot take it now, in which case the caller syncs the files.
    pub(crate) fn add(
        self: &Arc<Self>,
        entry: &Entry,
        files: &[Arc<dyn File>],
        holds_descriptors: bool,
    ) -> Option<PendingEntry> {
        let mut state = self.state.lock();
        state.added += 1;
        let Some(generation) = state.current.clone() else {
            state.wants_room = true;
            return None;
        };
        if holds_descriptors
            && !self.files.may_hold_more()
            && !generation.covers(&entry.log, Offset(i64::MAX))
        {
            return None;
        }
        if generation.take_bytes(&entry.log, UNSYNCED_BYTES_MAX) {
            return None;
        }
        let end = generation.add(entry, files);
        state.wants_room |= end.is_none_or(|end| end > generation.len_max / 8 * 7);
        Some(PendingEntry { journal: Arc::clone(self), generation, end: end? })
    }

    /// Asks for the journal's files before an append has missed them; see [`Journal::claim_making_room`].
    pub fn expect_appends(&self) {
        let mut state = self.state.lock();
        state.wants_room |= state.current.is_none();
    }

    /// Returns true if the caller must run [`Journal::make_room`] in the background. Call this after starting syncs.
    #[must_use]
    pub fn claim_making_room(&self) -> bool {
        let mut state = self.state.lock();
        state.wants_room && !std::mem::replace(&mut state.is_room_claimed, true)
    }

    /// The number of logs that wait for their folder and files to be created.
    pub fn uncreated_count(&self) -> usize {
        self.buffers.new_count()
    }

    /// Creates the files of up to `count` logs that have none, oldest first. Blocks.
    ///
    /// Errors: as [`Journal::make_room`].
    pub fn create_logs(&self, count: usize) -> Result<(), LogError> {
        self.buffers.flush_new(count).map_err(|error| self.unflushed(error))
    }

    /// Returns true if logs wait for their files and the caller must run [`Journal::create_all_logs`] in the background.
    #[must_use]
    pub fn claim_creating(&self) -> bool {
        self.uncreated_count() > 0 && !std::mem::replace(&mut self.state.lock().is_creation_claimed, true)
    }

    /// Like [`Journal::create_logs`], until no log waits any more.
    pub fn create_all_logs(&self) -> Result<(), LogError> {
        loop {
            let created = self.create_logs(usize::MAX);
            self.state.lock().is_creation_claimed = false;
            if created.is_err() || !self.claim_creating() {
                return created;
            }
        }
    }

    /// Returns an error for each log whose folder could not be created since the last call. The journal has given up
    /// the batches of those logs, so they must be closed.
    pub fn take_obstructions(&self) -> Vec<LogError> {
        self.buffers.take_obstructions()
    }

    fn unflushed(&self, error: io::Error) -> LogError {
        SyncError::of_flush(error).at("write to a log in", self.folder.parent().unwrap_or(&self.folder))
    }

    /// Rotates to an empty file and prepares the next spare. Blocks.
    ///
    /// Errors: `Io`, after which the directory should go offline. `DiskFull` or `Exhausted` if a write buffer could not
    /// be flushed; a disk that has no room for the journal itself is not an error.
    pub fn make_room(&self) -> Result<(), LogError> {
        self.rotating(|rotation| {
            self.complete_rotation(rotation, NEVER)?;
            self.prepare_spare(rotation)?;
            self.rotate(rotation)?;
            self.prepare_spare(rotation)?;
            let mut state = self.state.lock();
            state.is_room_claimed = state.current.is_none();
            Ok(())
        })
    }

    /// How long to wait before the next [`Journal::tick`].
    pub fn tick_interval(&self) -> Duration {
        if self.buffers.count() > 0 { TICK_WITH_BUFFERS } else { TICK }
    }

    /// Keeps [`Journal::tick`] from flushing write buffers for the next 3 s, unless their memory or the journal's
    /// room is needed. Call this while work that clients wait for needs the disk and the processors.
    pub fn postpone(&self) {
        self.state.lock().postponement = POSTPONEMENT;
    }

    /// Whether background work on many logs should wait ([`Journal::postpone`]).
    pub fn is_postponed(&self) -> bool {
        let state = self.state.lock();
        !state.postponement.is_zero() && state.overdue.is_none_or(|overdue| overdue < POSTPONED_MAX)
    }

    /// Call this after each [`Journal::tick_interval`]. Notes the free disk space, and empties the journal like
    /// [`Journal::flush`] when that is due and not postponed. Returns whether it did. Blocks.
    ///
    /// Errors: as [`Journal::make_room`].
    pub fn tick(&self) -> Result<bool, LogError> {
        self.buffers.set_space(self.space());
        let interval = self.tick_interval();
        let buffers = self.buffers.count();
        let is_short_of_room = buffers > 0 && !self.buffers.has_room(0);
        let created_unsynced = self.buffers.closed_unsynced();
        {
            let mut state = self.state.lock();
            state.age += interval;
            state.postponement = state.postponement.saturating_sub(interval);
            state.added_before = std::mem::take(&mut state.added);
            let State { age, added_before: added, is_resumed, .. } = *state;
            let is_due =
                flush_due(&Observed { age, buffers, added, is_resumed, is_short_of_room, created_unsynced })
                    .is_some();
            if is_due {
                state.age = Duration::ZERO;
            }
            state.overdue =
                state.overdue.map(|overdue| overdue + interval).or(is_due.then_some(Duration::ZERO));
            if state.overdue.is_none() {
                return Ok(false);
            }
        }
        let yields = || {
            self.is_postponed()
                && self.buffers.count() > 0
                && self.buffers.has_room(0)
                && !self.state.lock().is_rotation_needed()
        };
        // Another thread may be rotating, which can take seconds.
        if self.rotation.is_locked() || yields() {
            return Ok(false);
        }
        let flushed = self.rotating(|rotation| self.empty(rotation, &yields));
        if !matches!(flushed, Ok(Progress::Yielded)) {
            self.state.lock().overdue = None;
        }
        Ok(flushed? == Progress::Done)
    }

    /// Syncs all covered segments and empties the journal. Idle logs can then close their files, and the journal frees
    /// its space on a nearly full disk. Blocks, also behind a rotation that is running.
    ///
    /// Errors: as [`Journal::make_room`].
    pub fn flush(&self) -> Result<(), LogError> {
        self.rotating(|rotation| self.empty(rotation, NEVER).map(drop))
    }

    fn empty(&self, rotation: &mut Rotation, yields: Yields<'_>) -> Result<Progress, SyncError> {
        let mut progress = self.complete_rotation(rotation, yields)?;
        if progress == Progress::Yielded {
            return Ok(progress);
        }
        let current = self.state.lock().current.clone();
        if self.room() < rotation.len {
            FILES.iter().try_for_each(|_| self.rotate(rotation))?;
            rotation.len = first_len(rotation.len_max);
        } else if current.is_some_and(|current| !current.is_empty()) {
            // A resumed journal has one file.
            self.prepare_spare(rotation)?;
            self.switch(rotation);
            progress = self.empty_previous(rotation, yields)?;
        }
        let mut state = self.state.lock();
        state.is_room_claimed &= state.current.is_some();
        Ok(progress)
    }

    /// Syncs all covered segments, removes the journal's folder, and stops taking entries. Blocks.
    ///
    /// Errors: `Io`.
    pub fn close(&self) -> Result<(), LogError> {
        self.state.lock().is_closing = true;
        self.urgently(|rotation| {
            (rotation.is_closed, rotation.spare) = (true, None);
            self.rotate(rotation)?;
            (0..FILES.len()).try_for_each(|index| self.expect_file(index, false))?;
            Ok(rewrite::remove_folder(&**self.files.patient().disk(), &self.folder)?)
        })
    }

    fn urgently(&self, work: impl FnOnce(&mut Rotation) -> Result<(), SyncError>) -> Result<(), LogError> {
        self.state.lock().waiting += 1;
        let done = self.rotating(work);
        self.state.lock().waiting -= 1;
        done
    }

    fn rotating<T>(&self, work: impl FnOnce(&mut Rotation) -> Result<T, SyncError>) -> Result<T, LogError> {
        let mut rotation = self.rotation.lock();
        self.refuse_if_failed().and_then(|()| work(&mut rotation)).map_err(|error| self.failed(error))
    }

    fn refuse_if_failed(&self) -> Result<(), SyncError> {
        self.state.lock().failure.clone().map_or(Ok(()), Err)
    }

    /// Remembers an error, unless it is only a lack of space.
    fn failed(&self, error: SyncError) -> LogError {
        let located = error.clone().at("flush", &self.folder);
        if !located.is_disk_full() {
            self.state.lock().failure.get_or_insert(error);
        }
        located
    }

    /// Switches to the spare file, or to none if there is no spare, and empties the old one.
    fn rotate(&self, rotation: &mut Rotation) -> Result<(), SyncError> {
        self.complete_rotation(rotation, NEVER)?;
        self.switch(rotation);
        self.empty_previous(rotation, NEVER).map(drop)
    }

    fn switch(&self, rotation: &mut Rotation) {
        assert!(!rotation.is_closed || rotation.spare.is_none(), "a closed journal takes no more entries");
        // Allow only half of the available room, so that growth does not bring the file near the threshold at which it
        // is removed.
        let len_max = rotation.len_max.min(self.room() / 2 / SECTOR * SECTOR);
        let next = rotation.spare.take().map(|file| Generation::new(file, len_max));
        let mut state = self.state.lock();
        (state.wants_room, state.is_resumed, state.age) = (false, false, Duration::ZERO);
        assert!(state.previous.is_none(), "only one journal file is emptied at a time");
        state.previous = std::mem::replace(&mut state.current, next);
    }

    /// Continues a rotation that has yielded or found the disk full, if there is one.
    fn complete_rotation(&self, rotation: &mut Rotation, yields: Yields<'_>) -> Result<Progress, SyncError> {
        if self.state.lock().previous.is_none() {
            return Ok(Progress::Done);
        }
        let progress = self.empty_previous(rotation, yields)?;
        self.state.lock().is_room_claimed &= progress == Progress::Yielded;
        Ok(progress)
    }

    /// Syncs the segments that the previous file covers, if there is one, and recycles or removes it.
    fn empty_previous(&self, rotation: &mut Rotation, yields: Yields<'_>) -> Result<Progress, SyncError> {
        let Some(previous) = self.state.lock().previous.clone() else { return Ok(Progress::Done) };
        assert!(rotation.spare.is_none(), "the file that is emptied becomes the spare");
        let pace = || {
            let yields = yields();
            let buffers = self.buffers.count();
            let state = self.state.lock();
            let is_needed = state.is_rotation_needed();

            Pace {
                is_urgent: is_needed || self.files.is_crowded(),
                is_parallel: is_needed || has_paused(buffers, state.added.max(state.added_before)),
                yields,
                is_last: state.is_closing,
            }
        };
        let Some(mut file) = previous.finish(&self.syncer, &pace)? else { return Ok(Progress::Yielded) };
        // A release may have taken the error of a sync meanwhile.
        drop(self.releasing.write());
        self.refuse_if_failed()?;
        self.bounds.write_noted();
        assert!(
            self.state.lock().current.as_ref().is_none_or(|current| current.path != file.path),
            "the file that takes entries is never reset"
        );
        rotation.len = rotation.len.max(file.len);
        rotation.generation += 1;
        let is_kept = !rotation.is_closed && self.room() >= rotation.len;
        if is_kept && unless_full(file.reset(rotation.generation))?.is_some() {
            rotation.spare = Some(file);
        } else {
            self.expect_file(usize::from(file.path.ends_with(FILES[1])), false)?;
            self.files.disk().remove_file(&file.path)?;
            self.files.disk().sync_dir(&self.folder)?;
        }
        self.state.lock().previous = None;
        Ok(Progress::Done)
    }

    /// Creates the spare file, if it is missing and there is room.
    fn prepare_spare(&self, rotation: &mut Rotation) -> io::Result<()> {
        if rotation.spare.is_none() && !rotation.is_closed && self.room() >= rotation.len {
            rotation.generation += 1;
            rotation.spare = unless_full(self.create_file(first_len(rotation.len_max), rotation.generation))?;
        }
        Ok(())
    }

    fn create_file(&self, len: usize, generation: u64) -> io::Result<JournalFile> {
        let disk = self.files.disk();
        let is_first_used =
            self.state.lock().current.as_ref().is_some_and(|current| current.path.ends_with(FILES[0]));
        let index = usize::from(is_first_used);
        disk.create_dir_all(&self.folder)?;
        let file = JournalFile::prepare(&**disk, self.folder.join(FILES[index]), len, generation)?;
        JournalFile::install(&**disk, &file.path)?;
        self.folder.ancestors().take(2).try_for_each(|dir| disk.sync_dir(dir))?;
        self.expect_file(index, true)?;
        Ok(file)
    }

    fn expect_file(&self, index: usize, is_expected: bool) -> io::Result<()> {
        self.bounds.expect_journal_file(index, is_expected).map_err(|error| match error {
            LogError::DiskFull { .. } | LogError::Exhausted { .. } => io::ErrorKind::StorageFull.into(),
            other => io::Error::other(other),
        })
    }

    /// Returns the maximum file length in bytes that the free disk space allows.
    fn room(&self) -> usize {
        self.space()
            .map_or(0, |space| usize::try_from(space.available_bytes / ROOM_FACTOR).unwrap_or(usize::MAX))
    }

    fn space(&self) -> Option<Space> {
        self.files.disk().space(self.folder.parent()?).ok()
    }
}

fn first_len(len_max: usize) -> usize {
    (len_max / INITIAL_LEN_DIVISOR).next_multiple_of(8 * SECTOR).min(len_max)
}

fn unless_full<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    result.map(Some).or_else(|error| if is_full(&error) { Ok(None) } else { Err(error) })
}
