//! The journal of a log directory: small appends to any number of logs become durable with one sync of one file.
//!
//! Batches are written to their segment (the page cache, or a write buffer) as usual, and a copy goes to the journal.
//! After a crash the copies are written to the segments again ([`replay`]), or return to their write buffers
//! ([`resume`]). Two files alternate: one is filled while the logs that the other covers are synced ([`policy`]).
//!
//! - If the journal has no file, space or descriptors, an append neither waits nor fails: the log syncs its own files.
//! - Replay never restores stale data: a log's entries are cancelled before bytes that they cover are truncated,
//!   replaced, renamed or removed ([`Journal::release`]).
//! - Emptying a file does not overwrite its old records. So after a log has removed records, both files are soon
//!   replaced by new ones.
//! - While a write buffer cannot be flushed to a full disk, entries stay and emptying the journal fails (`DiskFull`).
//! - Entries that a replay cannot write are [`deferred`]. Only their own logs cannot be opened meanwhile.
//! - After a failure the journal is never emptied again, because it may hold the only good copy.
//! - Loss of journal data is detected: [`LogBounds`] records which files must exist, and each file has an end marker.

mod deferred;
mod file;
mod format;
mod generation;
mod location;
mod policy;
mod read;
mod release;
mod replay;
mod resume;
mod rewrite;
mod syncer;
#[cfg(test)]
mod tests;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use crate::lock::Mutex;
use bytes::Bytes;

use crate::bounds::LogBounds;
use crate::disk::scheduler::Work;
use crate::disk::{File, STEP_LOGS_MAX, is_full};
use crate::error::{LogError, SyncError};
use crate::files::Files;
use crate::segment::WriteBuffers;
use file::JournalFile;
use format::{FIRST_BLOCK, SECTOR};
use generation::Generation;
use policy::{AGE_MAX, Observed, RENEWAL_DELAY, Step, next_step};
use syncer::Syncer;

pub(crate) use deferred::Deferred;
pub(crate) use format::Entry;
pub use read::Replayed;
pub(crate) use replay::{Resumption, replay};

/// The journal lives in a subdirectory because Kafka refuses to start when it finds an unknown one. Kafka would ignore
/// a plain file, and lose the records in it.
const FOLDER: &str = "chronik-journal";
const FILES: [&str; 2] = ["0.journal", "1.journal"];

/// A log with more unsynced bytes than this syncs its own file: writing them twice would cost more than it saves
/// (docs/operate/durability.md has the measurement).
pub(crate) const ENTRY_BYTES_MAX: usize = 56 << 10;
/// A journal file is only created, grown or kept while the free disk space is at least this many times its size.
const ROOM_FACTOR: u64 = 8;

/// The settings of a [`Journal`].
#[derive(Clone, Debug)]
pub struct JournalOptions {
    /// `chronik.journal.bytes`: the size limit of the journal's files, and separately of the write buffers. 0 disables
    /// both.
    pub bytes_max: usize,
    /// `chronik.journal.dir`: where the journal's files are, if not in the log directory.
    pub dir: Option<PathBuf>,
    /// Small appends go to write buffers once there are this many in one [`Journal::TICK`], or more than a hundredth as
    /// many in each of several ticks in a row.
    pub busy_appends: usize,
}

impl JournalOptions {
    /// The usual value of [`JournalOptions::busy_appends`].
    pub const BUSY_APPENDS: usize = 1000;

    /// The options of a journal in its log directory.
    pub fn new(bytes_max: usize) -> JournalOptions {
        JournalOptions { bytes_max, dir: None, busy_appends: Self::BUSY_APPENDS }
    }
}

/// The redo log that makes the small appends of one log directory durable together.
#[derive(Debug)]
pub struct Journal {
    files: Arc<Files>,
    bounds: Arc<LogBounds>,
    /// The log directory.
    dir: PathBuf,
    /// The directory on another device that has the folder of the journal's files ([`location`]).
    device: Option<PathBuf>,
    /// The most bytes in one file.
    len_max: usize,
    syncer: Syncer,
    /// Never held during disk I/O.
    state: Mutex<JournalState>,
    /// Held during a step of the background work.
    rotation: Mutex<Rotation>,
}

#[derive(Debug, Default)]
struct JournalState {
    /// The generation that accepts new entries.
    current: Option<Arc<Generation>>,
    /// The generation whose logs are being synced.
    previous: Option<Arc<Generation>>,
    /// Whether an entry was refused for lack of a file or of room in it, since the files were last switched.
    has_refused: bool,
    /// The file length in bytes that the free disk space allows, or 0 once the journal is closed.
    room: usize,
    /// Whether a caller has been told to run [`Journal::maintain`], so that no second caller is told the same. It stays
    /// set after a failed step, until the next tick's steps have run.
    is_claimed: bool,
    /// The value for the next [`Journal::take_was_emptied`].
    was_emptied: bool,
    /// See [`Observed::age`]. Time is counted in ticks.
    age: Duration,
    /// The time since the first [`Journal::release`] after the files were last replaced.
    since_release: Option<Duration>,
    /// The first error, other than a shortage of disk space, descriptors or memory, in maintaining the journal or
    /// syncing a covered log. After it, no entry is dropped or cancelled.
    failure: Option<SyncError>,
}

impl JournalState {
    fn used_percent(&self) -> usize {
        self.current.as_deref().map_or(0, Generation::used_percent)
    }

    /// Whether both files are to be replaced, because they may hold records that their logs have removed.
    fn is_renewal_due(&self) -> bool {
        self.since_release.is_some_and(|since| since >= RENEWAL_DELAY)
    }

    /// Whether the current file may grow beyond what the free disk space allows.
    fn is_oversized(&self) -> bool {
        self.current.as_ref().is_some_and(|current| current.len_max > self.room)
    }
}

#[derive(Debug)]
struct Rotation {
    files_in: location::Location,
    spare: Option<JournalFile>,
    generation: u64,
    /// Whether the previous file is to be removed once it is emptied, instead of being reused.
    is_renewing: bool,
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
    /// The interval of [`Journal::tick`].
    pub const TICK: Duration = Duration::from_millis(500);

    /// Creates a journal for the log directory `dir`. Its files are created on first use. `random` names their folder
    /// on another device, and seeds the generation numbers, so that a producer cannot send bytes that look like a block
    /// of a later generation.
    pub(crate) fn new(
        files: &Arc<Files>,
        bounds: &Arc<LogBounds>,
        dir: &Path,
        options: JournalOptions,
        random: u128,
    ) -> Arc<Journal> {
        let name = format!("{FOLDER}-{:016x}", random >> 64);
        let files_in = options.dir.as_ref().map_or_else(|| dir.join(FOLDER), |device| device.join(name));
        let len_max = options.bytes_max / FILES.len() / SECTOR * SECTOR;
        let is_closed = len_max <= FIRST_BLOCK;
        let journal = Journal {
            files: Arc::clone(files),
            bounds: Arc::clone(bounds),
            dir: dir.to_owned(),
            len_max,
            syncer: Syncer::new(files, dir, &options),
            device: options.dir,
            state: Mutex::default(),
            rotation: Mutex::new(Rotation {
                files_in: location::Location::new(files_in),
                spare: None,
                generation: random as u64 / 2,
                is_renewing: false,
                is_closed,
            }),
        };
        journal.measure_room(&journal.rotation.lock());
        Arc::new(journal)
    }

    /// Checks that the current file still exists. Writes cannot reveal this: they succeed on a removed file. Blocks.
    ///
    /// # Errors
    /// `Io` if the file is gone.
    pub fn check_file(&self) -> Result<(), LogError> {
        let current = || self.state.lock().current.clone();
        let Some(checked) = current() else { return Ok(()) };
        let found = crate::disk::require(&**self.files.disk(), &checked.path);
        // A rotation may have removed it meanwhile.
        let is_current = current().is_some_and(|current| Arc::ptr_eq(&current, &checked));
        if is_current { found.map_err(|error| LogError::io("find", &checked.path, error)) } else { Ok(()) }
    }

    /// The directory on another device that holds the journal, if there is one.
    pub fn device(&self) -> Option<&Path> {
        self.device.as_deref()
    }

    /// The write buffers of the directory's logs.
    pub(crate) fn buffers(&self) -> &Arc<WriteBuffers> {
        &self.syncer.buffers
    }

    /// Buffers an entry as a substitute for syncing `files`. `holds_descriptors` says that some of those are open files
    /// and not write buffers. Does no I/O. Returns `None` if the journal cannot take the entry now, in which case the
    /// caller syncs the files.
    pub(crate) fn add(
        self: &Arc<Self>,
        entry: &Entry<Vec<Bytes>>,
        files: &[Arc<dyn File>],
        holds_descriptors: bool,
    ) -> Option<PendingEntry> {
        let mut state = self.state.lock();
        let Some(generation) = state.current.clone() else {
            state.has_refused = true;
            return None;
        };
        let lacks_descriptors =
            holds_descriptors && !self.files.may_hold_more() && generation.last_entry(&entry.log).is_none();
        if lacks_descriptors {
            return None;
        }
        let end = generation.add(entry, files);
        state.has_refused |= end.is_none() && generation.used_percent() > 0;
        Some(PendingEntry { journal: Arc::clone(self), generation, end: end? })
    }

    /// Makes the next maintenance create a journal file, without waiting for an append that finds none.
    pub fn expect_appends(&self) {
        let mut state = self.state.lock();
        state.has_refused |= state.current.is_none();
    }

    /// The number of logs that wait for their folder and files to be created.
    pub fn uncreated_count(&self) -> usize {
        self.buffers().new_count()
    }

    /// Creates the files of the `count` logs that have waited longest for them. Blocks.
    ///
    /// # Errors
    /// As [`Journal::maintain`].
    pub fn create_logs(&self, count: usize) -> Result<(), LogError> {
        self.buffers().flush_new(count).map_err(|error| self.unflushed(error))
    }

    /// Returns an error for each log whose folder could not be created since the last call. The journal has discarded
    /// the batches of those logs, so they must be closed.
    pub fn take_obstructions(&self) -> Vec<LogError> {
        self.buffers().take_obstructions()
    }

    /// Returns true if the caller must run [`Journal::maintain`] in the background until nothing is due. Call this
    /// after syncs.
    #[must_use]
    pub fn claim_maintenance(&self) -> bool {
        self.buffers().set_policy(&self.syncer.policy_source.policy());
        let mut state = self.state.lock();
        let is_due = !state.is_claimed && self.next_step(&state).is_some();
        state.is_claimed |= is_due;
        is_due
    }

    /// Takes one step of the background work: creates the files of new logs, or syncs logs to make room. Returns false
    /// if none was due. Blocks.
    ///
    /// # Errors
    /// `Io`, after which the directory should go offline. `DiskFull` or `Exhausted` if a write buffer could not be
    /// flushed; a disk that has no room for the journal itself is not an error.
    pub fn maintain(&self) -> Result<bool, LogError> {
        self.rotating(|rotation| self.step(rotation))
    }

    /// Advances the journal's timers, and measures the free disk space. Call this once every [`Journal::TICK`]. Returns
    /// true if the caller must then run [`Journal::maintain`]. Blocks.
    #[must_use]
    pub fn tick(&self) -> bool {
        self.buffers().set_policy(&self.syncer.policy_source.policy());
        self.buffers().tick(self.files.disk().space(&self.dir).ok());
        {
            let state = &mut *self.state.lock();
            let is_in_use = state.previous.is_some() || state.used_percent() > 0;
            state.age += Self::TICK;
            state.since_release = state.since_release.map(|since| since + Self::TICK);
            if !is_in_use && state.age >= AGE_MAX {
                (state.was_emptied, state.age) = (true, Duration::ZERO);
            }
        }
        // Do not wait for the lock: another thread's step can take seconds.
        self.rotation.try_lock().map(|rotation| self.measure_room(&rotation)).is_some()
    }

    /// Whether, since the last call, a file has been emptied, or the periodic switch of files was skipped because the
    /// journal had no entries.
    pub fn take_was_emptied(&self) -> bool {
        std::mem::take(&mut self.state.lock().was_emptied)
    }

    /// Syncs all covered logs, and switches to an empty file if the disk has room for one. Blocks.
    ///
    /// # Errors
    /// As [`Journal::maintain`].
    pub fn make_room(&self) -> Result<(), LogError> {
        self.rotating(|rotation| self.rotate(rotation))
    }

    /// Like [`Journal::make_room`], but does nothing if the journal has no entries, and its file is not too large for
    /// the free disk space.
    ///
    /// # Errors
    /// As [`Journal::maintain`].
    pub fn flush(&self) -> Result<(), LogError> {
        self.rotating(|rotation| {
            self.sync_previous(rotation, usize::MAX, Work::Foreground)?;
            self.measure_room(rotation);
            let state = self.state.lock();
            let is_due = state.used_percent() > 0 || state.is_oversized();
            drop(state);
            if is_due { self.rotate(rotation) } else { Ok(()) }
        })
    }

    /// Syncs all covered logs, removes the journal's folder, and stops taking entries. Blocks.
    ///
    /// # Errors
    /// As [`Journal::maintain`].
    pub fn close(&self) -> Result<(), LogError> {
        self.rotating(|rotation| {
            rotation.is_closed = true;
            self.rotate(rotation)?;
            (0..FILES.len()).try_for_each(|index| self.expect_file(index, false))?;
            let files = self.files.retrying();
            Ok(rotation.files_in.remove(&**files.disk(), &self.dir.join(FOLDER))?)
        })
    }

    fn next_step(&self, state: &JournalState) -> Option<Step> {
        let buffers = self.buffers();
        let has_buffers = buffers.count() > 0;
        let used_percent = state.used_percent();
        next_step(&Observed {
            used_percent,
            previous_percent: state.previous.as_deref().map_or(0, Generation::used_percent),
            age: state.age,
            covered: state.previous.as_deref().map(Generation::covered_count),
            unsynced: state.previous.as_deref().map_or(0, Generation::unsynced_count),
            lacks_room: state.has_refused && state.room >= self.first_len()
                || state.is_oversized()
                || has_buffers && !buffers.has_room(0) && (used_percent > 0 || state.previous.is_some()),
            has_paused: has_buffers && buffers.has_paused(),
            takes_long_steps: self.syncer.policy_source.policy().takes_long_steps,
            has_large_logs: state.current.as_deref().is_some_and(Generation::has_large_logs),
            is_renewal_due: state.is_renewal_due(),
            has_uncreated: buffers.new_count() > 0,
        })
    }

    /// Takes the next step. Returns false if none is due.
    fn step(&self, rotation: &mut Rotation) -> Result<bool, SyncError> {
        let step = {
            let mut state = self.state.lock();
            let step = self.next_step(&state);
            state.is_claimed = step.is_some();
            step
        };
        match step {
            None => return Ok(false),
            Some(Step::Create) => self.buffers().flush_new(STEP_LOGS_MAX).map_err(SyncError::of_flush)?,
            Some(Step::Switch) => self.switch(rotation)?,
            Some(Step::Sync(logs)) => self.sync_previous(rotation, logs, Work::Journal)?,
            Some(Step::WriteBack) => {
                let logs = self.state.lock().current.as_deref().map(Generation::take_large_logs);
                self.syncer.flush(&logs.unwrap_or_default(), Work::Journal)?;
            }
        }
        Ok(true)
    }

    fn rotating<T>(&self, work: impl FnOnce(&mut Rotation) -> Result<T, SyncError>) -> Result<T, LogError> {
        let mut rotation = self.rotation.lock();
        self.refuse_if_failed().and_then(|()| work(&mut rotation)).map_err(|error| self.failed(error))
    }

    fn refuse_if_failed(&self) -> Result<(), SyncError> {
        self.state.lock().failure.clone().map_or(Ok(()), Err)
    }

    /// Records an error as the journal's permanent failure, unless it is a shortage of disk space, descriptors or
    /// memory. Returns the error with the path of the journal's folder.
    fn failed(&self, error: SyncError) -> LogError {
        let located = error.clone().at("flush", &self.dir.join(FOLDER));
        if !located.is_disk_full() {
            self.state.lock().failure.get_or_insert(error);
        }
        located
    }

    fn unflushed(&self, error: io::Error) -> LogError {
        SyncError::of_flush(error).at("write to a log in", &self.dir)
    }

    /// Empties both files as foreground work, without pacing.
    fn rotate(&self, rotation: &mut Rotation) -> Result<(), SyncError> {
        self.sync_previous(rotation, usize::MAX, Work::Foreground)?;
        self.switch(rotation)?;
        self.sync_previous(rotation, usize::MAX, Work::Foreground)
    }

    /// Switches to an empty file, or to none if the disk has no room for one. The current file becomes the previous
    /// one.
    fn switch(&self, rotation: &mut Rotation) -> Result<(), SyncError> {
        let room = self.measure_room(rotation);
        rotation.is_renewing = self.state.lock().is_renewal_due();
        if let Some(spare) = rotation.spare.take_if(|spare| spare.len > room || rotation.is_renewing) {
            self.remove_file(&spare)?;
        }
        if rotation.spare.is_none() && room >= self.first_len() {
            rotation.spare = unless_full(self.create_file(rotation))?;
        }
        // Allow only half of the room, so that growth does not bring the file near the length at which it is removed.
        let len_max = self.len_max.min(room / 2 / SECTOR * SECTOR);
        let next = rotation.spare.take().map(|file| Generation::new(file, len_max));
        let state = &mut *self.state.lock();
        assert!(state.previous.is_none(), "only one journal file is emptied at a time");
        if let (Some(current), Some(next)) = (&state.current, &next) {
            assert_ne!(current.path, next.path, "the journal's two files alternate");
        }
        state.room = if next.is_some() { room } else { 0 };
        state.has_refused = false;
        state.since_release.take_if(|_| rotation.is_renewing);
        state.age = Duration::ZERO;
        state.previous = std::mem::replace(&mut state.current, next).inspect(|previous| previous.close());
        Ok(())
    }

    /// Syncs the next `count` logs of the previous file, if there is one. After the last, recycles or removes that
    /// file.
    fn sync_previous(&self, rotation: &mut Rotation, count: usize, work: Work) -> Result<(), SyncError> {
        let Some(previous) = self.state.lock().previous.clone() else { return Ok(()) };
        assert!(rotation.spare.is_none(), "the file that is emptied becomes the spare");
        previous.sync_logs(&self.syncer, count, work)?;
        if previous.unsynced_count() > 0 {
            return Ok(());
        }
        let mut file = previous.finish()?;
        self.bounds.write_noted();
        assert!(
            self.state.lock().current.as_ref().is_none_or(|current| current.path != file.path),
            "the file that takes entries is never reset"
        );
        rotation.generation += 1;
        if self.measure_room(rotation) >= file.len
            && !rotation.is_renewing
            && unless_full(file.reset(rotation.generation))?.is_some()
        {
            rotation.spare = Some(file);
        } else {
            self.remove_file(&file)?;
        }
        let mut state = self.state.lock();
        (state.previous, state.was_emptied) = (None, true);
        Ok(())
    }

    fn create_file(&self, rotation: &mut Rotation) -> io::Result<JournalFile> {
        let disk = &**self.files.disk();
        let current = self.state.lock().current.clone();
        if current.is_none() {
            rotation.files_in.create(disk, &self.dir.join(FOLDER))?;
        }
        let index = match current {
            Some(current) if current.path.ends_with(FILES[0]) => 1,
            _ => 0,
        };
        rotation.generation += 1;
        let path = rotation.files_in.path.join(FILES[index]);
        let file = JournalFile::prepare(disk, path, self.first_len(), rotation.generation)?;
        JournalFile::install(disk, &file.path)?;
        self.expect_file(index, true)?;
        Ok(file)
    }

    fn remove_file(&self, file: &JournalFile) -> io::Result<()> {
        let index = FILES.iter().position(|name| file.path.ends_with(name)).unwrap_or(0);
        self.expect_file(index, false)?;
        self.files.disk().remove_file(&file.path)?;
        file.path.parent().map_or(Ok(()), |folder| self.files.disk().sync_dir(folder))
    }

    fn expect_file(&self, index: usize, is_expected: bool) -> io::Result<()> {
        self.bounds.expect_journal_file(index, is_expected).map_err(|error| match error {
            LogError::DiskFull { .. } | LogError::Exhausted { .. } => io::ErrorKind::StorageFull.into(),
            other => io::Error::other(other),
        })
    }

    /// The length of a new file in bytes. It is never 0, so no file fits into a closed journal, whose room is 0.
    fn first_len(&self) -> usize {
        self.len_max.clamp(FIRST_BLOCK, file::GROWTH_STEP)
    }

    /// Updates and returns [`JournalState::room`].
    fn measure_room(&self, rotation: &Rotation) -> usize {
        let space = self.files.disk().space(self.device().unwrap_or(&self.dir)).ok();
        let bytes = if rotation.is_closed { 0 } else { space.map_or(0, |space| space.available_bytes) };
        let room = usize::try_from(bytes / ROOM_FACTOR).unwrap_or(usize::MAX);
        self.state.lock().room = room;
        room
    }
}

fn unless_full<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    result.map(Some).or_else(|error| if is_full(&error) { Ok(None) } else { Err(error) })
}
