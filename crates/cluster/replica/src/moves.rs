//! The move of one partition's log to another log directory of this broker, as blocking steps.
//!
//! A move copies until it has caught up. Then, without pausing the partition, it takes the log out of the journal and
//! adds it to the destination's checkpoint files, so that a crash right after the switch needs no long recovery. The
//! switch to the new directory copies the last bytes and renames two folders.
//!
//! A move never harms its log: whatever fails, the log stays where it is. Nor does a move fill the destination's disk.

use std::path::PathBuf;
use std::sync::Arc;

use chronik_log::disk::scheduler::Work;
use chronik_log::{COPY_STEP_BYTES, CopyPlan, FutureLog, LogError, MoveError};
use chronik_types::Offset;
use chronik_types::lock::Mutex;
use uuid::Uuid;

use crate::checkpoints::Checkpoints;
use crate::dirs::Dir;
use crate::entries::LogCheckpoint;
use crate::partition::{Partition, Switch};

/// A move leaves a hundredth of the destination's disk free, or this many bytes if that is less.
const FREE_BYTES_MAX: u64 = 1 << 30;

/// The move of a partition's log.
pub struct Move {
    pub partition: Arc<Partition>,
    /// The indexes of the two log directories.
    pub from: usize,
    pub to: usize,
    dirs: Arc<Vec<Dir>>,
    /// Held during each step. `None` once the move has ended.
    copying: Mutex<Option<Copying>>,
    /// The size and the end offset of the copy.
    progress: Mutex<(u64, Offset)>,
}

struct Copying {
    future: FutureLog,
    listed: Listed,
}

/// Whether the destination's checkpoint files have an entry for the partition.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Listed {
    /// An earlier move may have left an entry.
    Unknown,
    No,
    /// There is an entry, which is valid while the log is in this generation.
    Yes(u64),
}

/// The caller's next action after a step of the move.
#[derive(Debug, PartialEq, Eq)]
pub enum Next {
    /// Copy more.
    Copy,
    /// Pause the partition's syncs, and call [`Move::switch`].
    Switch,
    /// Copy more after a pause.
    Wait,
    /// The log has moved. Its former folder, if it had one, is to be removed.
    Moved(Option<PathBuf>),
    /// The move cannot succeed, for this reason, and is to be discarded.
    GiveUp(String),
    /// The move has ended, the partition is closed, or a directory is offline. The copy is left on disk.
    Stop,
}

impl Move {
    /// Creates the move to the log directory with index `to`, which holds the folder of `future`.
    pub fn new(partition: Arc<Partition>, dirs: &Arc<Vec<Dir>>, to: usize, future: FutureLog) -> Move {
        let from = partition.dir_index(dirs);
        assert_ne!(from, to, "a log moves to another directory");
        let start = partition.with_log(|log, _| log.local_start_offset()).unwrap_or_default();
        let copying = Mutex::new(Some(Copying { future, listed: Listed::Unknown }));
        Move { partition, from, to, dirs: Arc::clone(dirs), copying, progress: Mutex::new((0, start)) }
    }

    /// Returns the size of the copy in bytes, and an estimate of its end offset.
    pub fn progress(&self) -> (u64, Offset) {
        *self.progress.lock()
    }

    /// Copies about `bytes_max` bytes. Returns what to do next, and the number of bytes written.
    pub fn step(&self, checkpoints: &Checkpoints, bytes_max: u64) -> (Next, u64) {
        let mut copying = self.copying.lock();
        let Some(copying) = copying.as_mut() else { return (Next::Stop, 0) };
        let dirs = [self.from, self.to].map(|at| &self.dirs[at].data);
        if dirs.iter().any(|dir| dir.is_offline()) {
            // Clear the flag, or the cleaner would skip this partition for good.
            self.partition.set_moving(false);
            return (Next::Stop, 0);
        }
        if dirs.iter().any(|dir| dir.is_unusable()) {
            return (Next::Wait, 0);
        }
        self.partition.set_moving(true);
        let mut bytes = 0;
        let next = match self.copy(copying, checkpoints, bytes_max, &mut bytes) {
            Ok(next) => next,
            Err(
                MoveError::Source(LogError::Exhausted { .. })
                | MoveError::Destination(LogError::Exhausted { .. }),
            ) => Next::Wait,
            Err(error) => self.failed(error),
        };
        (next, bytes)
    }

    fn copy(
        &self,
        copying: &mut Copying,
        checkpoints: &Checkpoints,
        bytes_max: u64,
        bytes: &mut u64,
    ) -> Result<Next, MoveError> {
        // Take the checkpoint entry before the plan, so that its offsets are not beyond what the copy will have.
        let Some((generation, entry, plan)) = self.snapshot() else { return Ok(Next::Stop) };
        let is_listed =
            copying.listed == Listed::Yes(generation) && copying.future.missing_bytes(&plan).is_some();
        if !is_listed && copying.listed != Listed::No {
            self.list(checkpoints, None)?;
            copying.listed = Listed::No;
        }
        copying.future.align(&plan)?;
        if let Some(reason) = self.lack_of_space(plan.size_bytes() - copying.future.size_bytes())? {
            return Ok(Next::GiveUp(reason));
        }
        let copied = Work::Move.run(|| copying.future.copy(&plan, bytes_max))?;
        *bytes += copied.bytes;
        *self.progress.lock() = (copying.future.size_bytes(), copying.future.end_offset(&plan));
        if !copied.is_complete {
            return Ok(Next::Copy);
        }
        *bytes += Work::Move.run(|| copying.future.copy_other_files(&plan))?;
        if is_listed {
            return Ok(Next::Switch);
        }
        self.partition.with_log(|log, _| log.avoid_journal(true));
        self.partition.leave_journal(Offset(i64::MAX));
        self.dirs[self.to].data.prepare_for(&self.partition.settings());
        copying.listed = Listed::Unknown;
        self.list(checkpoints, Some(entry))?;
        copying.listed = Listed::Yes(generation);
        Ok(Next::Copy)
    }

    fn snapshot(&self) -> Option<(u64, LogCheckpoint, CopyPlan)> {
        let generation = self.partition.with_log(|log, _| log.generation())?;
        let entry = self.partition.checkpoint()?;
        Some((generation, entry, self.partition.with_log(|log, _| log.plan_copy())?))
    }

    /// Writes the destination's checkpoint files with or without an entry for the copy.
    fn list(&self, checkpoints: &Checkpoints, entry: Option<LogCheckpoint>) -> Result<(), LogError> {
        self.partition.with_checkpoint(|_| {
            let mut entries = self.dirs[self.to].entries.lock();
            match &entry {
                _ if self.partition.is_in(&self.dirs[self.to].data) => {}
                Some(entry) => entries.set(&self.partition.name, entry),
                None => entries.remove(&self.partition.name),
            }
        });
        checkpoints.write_in(self.to)
    }

    /// Removes the checkpoint entry from whichever directory the log is not in. Does nothing for a removed partition,
    /// whose name may be in use again.
    fn unlist(&self) {
        self.partition.with_checkpoint(|_| {
            let dirs = [self.from, self.to].map(|at| &self.dirs[at]);
            for dir in dirs.into_iter().filter(|dir| !self.partition.is_in(&dir.data)) {
                dir.entries.lock().remove(&self.partition.name);
            }
        });
    }

    fn lack_of_space(&self, missing_bytes: u64) -> Result<Option<String>, LogError> {
        let space = self.dirs[self.to].log_dir.space()?;
        let free = space.available_bytes;
        let needed = missing_bytes + (space.total_bytes / 100).min(FREE_BYTES_MAX);
        Ok((free < needed).then(|| format!("the destination has {free} bytes free, and needs {needed}")))
    }

    /// Makes the copy the partition's log, if it is still nearly complete. The partition's syncs must be paused. Calls
    /// `resume` as soon as they may continue. `unique` is any fresh id. Returns as [`Move::step`] does.
    pub fn switch(&self, unique: Uuid, resume: impl FnOnce()) -> (Next, u64) {
        let mut guard = self.copying.lock();
        let Some(Copying { future, listed: Listed::Yes(generation) }) = guard.as_mut() else {
            resume();
            return (Next::Wait, 0);
        };
        let before = future.size_bytes();
        let switched =
            self.partition.switch(future, &self.dirs[self.from], &self.dirs[self.to], *generation, unique);
        let bytes = future.size_bytes().saturating_sub(before);
        // Report an error before `resume`, so that the directory is offline before a sync finds the log poisoned.
        let next = match switched {
            Ok(Switch::Done(former)) => Next::Moved(former),
            Ok(Switch::NotNow) => Next::Wait,
            Err(error) => self.failed(error),
        };
        resume();
        if let Some(copying) = guard.take_if(|_| matches!(next, Next::Moved(_))) {
            self.end();
            if let Err(error) = copying.future.finish() {
                self.dirs[self.to].data.failed(&error);
            }
        }
        (next, bytes)
    }

    fn failed(&self, error: MoveError) -> Next {
        let (at, error) = match error {
            // The topic was deleted while its files were read.
            MoveError::Source(_) if self.partition.with_log(|log, _| log.generation()).is_none() => {
                return Next::Stop;
            }
            MoveError::Source(error) => (self.from, error),
            MoveError::Destination(error) => (self.to, error),
        };
        if !matches!(error, LogError::Io { .. } | LogError::Poisoned { .. }) {
            return Next::GiveUp(error.to_string());
        }
        self.dirs[at].data.failed(&error);
        self.partition.set_moving(false);
        Next::Stop
    }

    /// Aborts the move if it is still in progress, and marks the copy's folder as deleted. Returns that folder, for the
    /// caller to remove. Waits for a running step. `unique` is any fresh id.
    pub fn discard(&self, unique: Uuid) -> Option<PathBuf> {
        let mut guard = self.copying.lock();
        let copying = guard.take()?;
        self.end();
        let dir = Some(&self.dirs[self.to].data).filter(|dir| !dir.is_offline())?;
        copying.future.discard(unique).inspect_err(|error| dir.failed(error)).ok()
    }

    /// Ends the move for a clean shutdown, so that the next start continues it. Waits for a running step.
    pub fn park(&self) {
        let Some(copying) = self.copying.lock().take() else { return };
        self.end();
        let dir = &self.dirs[self.to];
        if !dir.data.is_offline()
            && let Err(error) = copying.future.park()
        {
            dir.data.failed(&error);
            dir.needs_recovery();
        }
    }

    fn end(&self) {
        self.unlist();
        self.partition.set_moving(false);
    }
}

/// Returns how many bytes a step should copy at a limit of `rate` bytes per second, so that the load is even.
pub fn step_bytes(rate: Option<u64>) -> u64 {
    rate.map_or(COPY_STEP_BYTES, |rate| (rate / 4).clamp(1, COPY_STEP_BYTES))
}
