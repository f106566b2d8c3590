//! The runtime state of one log directory (`log.dirs`). It goes offline when I/O on it fails.
//!
//! An offline directory stays offline until the process restarts, because its content is unknown. Its partitions answer
//! KAFKA_STORAGE_ERROR. A full disk is not a failure: writes are refused until there is space again. If a log's folder
//! is *obstructed* (by a file with its name, or by wrong permissions), only that partition goes offline.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use chronik_log::disk::policy::{Policy, PolicySource};
use chronik_log::disk::scheduler::Device;
use chronik_log::disk::{Disk, FileSystem, Mode, is_full, replace_file, require};
use chronik_log::{Journal, LogBounds, LogDir, LogError};
use chronik_runtime::blocking::{Steps, end_step};
use chronik_runtime::env::{Env, Urgency};
use chronik_runtime::wait::{Changes, Wait};
use chronik_types::lock::Mutex;
use chronik_types::{ErrorCode, Offset, PartitionIndex, SortedMap, SortedSet, TopicId, TopicPartition};
use uuid::Uuid;

use crate::settings::Settings;
use crate::sync_rounds::{Queue, SyncRounds};

/// Up to this many small logs get their index, epoch and snapshot files like any other log. If there are more, they
/// stay bare ([`chronik_log::Log::is_bare`]).
pub(crate) const FEW_BARE_LOGS: usize = 1000;

/// A file that is written to test the directory.
pub const PROBE: &str = "sync-probe";

/// A log directory.
pub struct DataDir {
    pub path: PathBuf,
    /// `directory.id` of its `meta.properties`.
    pub id: Uuid,
    disk: Arc<dyn Disk>,
    /// The whole file system, for syncing many logs at once.
    pub whole: Option<Arc<dyn FileSystem>>,
    /// A separate file system handle for checkpoints. The kernel reports a failed write once per handle, so with a
    /// shared one a checkpoint could consume an error that a data sync must see.
    pub whole_for_checkpoints: Option<Arc<dyn FileSystem>>,
    pub journal: Option<Arc<Journal>>,
    /// The logs that wait for a sync, in each [`Queue`].
    rounds: [SyncRounds; 2],
    /// The schedulers of the directory's device, and of the journal's if that is another.
    pub device: Option<Arc<Device>>,
    pub journal_device: Option<Arc<Device>>,
    policy_source: Arc<dyn PolicySource>,
    /// The last known bounds of the directory's logs.
    pub bounds: Arc<LogBounds>,
    offline: AtomicBool,
    full: AtomicBool,
    /// Whether a write has run out of file descriptors or memory since the last checkpoint.
    is_exhausted: AtomicBool,
    /// Notified when a write finds the disk full.
    pub filled: Changes,
    /// Whether the controller has been told that the disk is full, so that other brokers lead and this broker's
    /// replicas are out of the ISR (`full_disk.rs`).
    given_up: AtomicBool,
    /// Whether the directory's syncs hang or are slow (`failure_detector`).
    degraded: AtomicBool,
    hanging: AtomicBool,
    /// Whether a sync has begun since the failure detector last asked.
    has_synced: AtomicBool,
    /// The number of handovers in progress. One begins when the directory is given up, and ends when this broker's
    /// metadata shows the resulting leader changes.
    handovers: AtomicU64,
    /// The disk space reserved for the quorum, in bytes.
    reserve_bytes: u64,
    /// The logs in which a read found damage, each with the affected offset.
    damaged: Mutex<SortedMap<(TopicId, PartitionIndex), Offset>>,
    /// The logs whose folders were found to be unusable. `newly_obstructed` has those that the broker has not closed
    /// yet.
    obstructed: Mutex<SortedSet<TopicPartition>>,
    newly_obstructed: Mutex<SortedSet<TopicPartition>>,
    /// Notified when a read finds damage, or a log is found obstructed.
    pub found_damage: Changes,
    pub losses: crate::lost::Losses,
    /// Bytes that have been synced since the last checkpoint began.
    synced_bytes: AtomicU64,
    on_failure: Mutex<Vec<Arc<Wait>>>,
}

impl DataDir {
    /// Creates the state of a healthy directory.
    pub fn new(dir: &LogDir, id: Uuid, reserve_bytes: u64) -> Arc<DataDir> {
        let path = dir.path().to_owned();
        let disk = dir.files().disk();
        let bounds = dir.bounds();
        let device = disk.device(&path);
        let journal_device = dir.journal().and_then(|journal| disk.device(journal.device()?));
        Arc::new(DataDir {
            whole: disk.whole(&path),
            whole_for_checkpoints: disk.whole(&path),
            policy_source: disk.policy_source(&path, dir.journal().and_then(|journal| journal.device())),
            path,
            journal: dir.journal().cloned(),
            rounds: Default::default(),
            journal_device: journal_device
                .filter(|other| device.as_ref().is_none_or(|own| !Arc::ptr_eq(own, other))),
            device,
            id,
            disk: Arc::clone(disk),
            bounds: Arc::clone(bounds),
            offline: AtomicBool::new(false),
            full: AtomicBool::new(false),
            is_exhausted: AtomicBool::new(false),
            filled: Changes::default(),
            given_up: AtomicBool::new(false),
            degraded: AtomicBool::new(false),
            hanging: AtomicBool::new(false),
            has_synced: AtomicBool::new(false),
            handovers: AtomicU64::new(0),
            reserve_bytes,
            damaged: Mutex::default(),
            obstructed: Mutex::default(),
            newly_obstructed: Mutex::default(),
            found_damage: Changes::default(),
            losses: crate::lost::Losses::new(disk),
            synced_bytes: AtomicU64::new(0),
            on_failure: Mutex::default(),
        })
    }

    /// Must be called before a log in this directory uses `settings`. If they allow acknowledging unsynced records,
    /// this records that fact durably, so that after a crash the broker knows that it may have lost data. Blocks the
    /// first time.
    pub fn prepare_for(&self, settings: &Settings) {
        if !settings.durable_first()
            && let Err(error) = self.bounds.allow_unsynced_acks()
        {
            self.failed(&error);
        }
    }

    /// Runs `work` on the journal, if there is one. An error is reported as a failure of the directory.
    pub fn with_journal(&self, work: impl FnOnce(&Journal) -> Result<(), LogError>) {
        let Some(journal) = self.journal.as_deref() else { return };
        if self.is_offline() {
            return;
        }
        for error in work(journal).err().into_iter().chain(journal.take_obstructions()) {
            self.failed(&error);
        }
    }

    pub(crate) fn rounds(&self, queue: Queue) -> &SyncRounds {
        &self.rounds[queue as usize]
    }

    /// Returns the directory's durability policy for the current load.
    pub fn policy(&self) -> Policy {
        self.policy_source.policy()
    }

    /// Returns the number of this directory's logs whose batches are only in the journal, with no files yet.
    pub(crate) fn uncreated_count(&self) -> usize {
        self.journal.as_deref().map_or(0, Journal::uncreated_count)
    }

    /// Starts the journal's background work, if some is due. Call this after syncs.
    pub(crate) fn maintain_journal(self: &Arc<Self>, env: &dyn Env) {
        if self.journal.as_deref().is_some_and(Journal::claim_maintenance) {
            let this = Arc::clone(self);
            env.block_in_steps(Urgency::Maintenance, Steps::new(async move { _ = this.run_journal().await }));
        }
    }

    /// Calls [`Journal::tick`], and does the work that is due. Must run inside [`Steps`]. Returns true if a journal
    /// file has been emptied, or was found empty when that was due.
    pub async fn tick_journal(&self) -> bool {
        let Some(journal) = &self.journal else { return false };
        journal.tick() && self.run_journal().await && journal.take_was_emptied()
    }

    /// Takes the journal's steps until none is due. Returns false if one has failed.
    async fn run_journal(&self) -> bool {
        loop {
            let mut has_stepped = None;
            self.with_journal(|journal| journal.maintain().map(|was_due| has_stepped = Some(was_due)));
            if has_stepped != Some(true) {
                return has_stepped.is_some();
            }
            end_step().await;
        }
    }

    /// Creates the journal's first file in the background, if the directory has many `logs`. Otherwise the first
    /// appends after a start would find no journal, and sync thousands of files.
    pub fn prepare_journal(self: &Arc<Self>, logs: usize, env: &dyn Env) {
        if logs > FEW_BARE_LOGS {
            self.journal.as_deref().inspect(|journal| journal.expect_appends());
            self.maintain_journal(env);
        }
    }

    /// Records that a sync of `bytes` bytes has started.
    pub fn syncs(&self, bytes: u64) {
        self.synced_bytes.fetch_add(bytes, Ordering::Relaxed);
        self.has_synced.store(true, Ordering::Relaxed);
    }

    /// Whether a sync has begun since the last call.
    pub fn take_has_synced(&self) -> bool {
        self.has_synced.swap(false, Ordering::Relaxed)
    }

    /// Overwrites and syncs one byte of the file `sync-probe`, in this directory and on the journal's device, so that
    /// the caller can measure the latency. Errors are ignored: a disk that returns an error is not hung, and
    /// [`DataDir::check`] detects it. Blocks.
    pub fn probe(&self) {
        for dir in self.journal.as_deref().and_then(Journal::device).into_iter().chain([&*self.path]) {
            let _ = self.overwrite(&dir.join(PROBE));
        }
    }

    fn overwrite(&self, probe: &Path) -> io::Result<()> {
        let file = self.disk.open(probe, Mode::Create)?;
        file.write_all_at(&mut [IoSlice::new(b"\n")], 0).and_then(|()| file.sync_data())
    }

    /// Takes the directory offline if it or its journal is gone, or is mounted read-only. With `writes`, also if a file
    /// cannot be created and synced. A full disk is ignored, because the logs' own writes detect it. Blocks.
    pub fn check(&self, writes: bool) {
        let attempt = |what, path: PathBuf, work: &dyn Fn(&Path) -> io::Result<()>| {
            if !self.is_offline()
                && let Err(error) = work(&path)
                && !is_full(&error)
            {
                self.failed(&LogError::io(what, &path, error));
            }
        };
        let disk = &*self.disk;
        attempt("find", self.path.join("meta.properties"), &|path| require(disk, path));
        attempt("open", self.path.join(PROBE), &|path| {
            if disk.exists(path)? { disk.open(path, Mode::Write).map(drop) } else { Ok(()) }
        });
        self.with_journal(Journal::check_file);
        if writes {
            attempt("replace", self.path.join(PROBE), &|path| replace_file(disk, path, b"\n"));
            // Overwrite the probe on the journal's device instead of replacing it, because all log directories share
            // that file.
            if let Some(device) = self.journal.as_deref().and_then(Journal::device) {
                attempt("write", device.join(PROBE), &|path| self.overwrite(path));
            }
        }
    }

    /// Whether the directory's syncs hang or are slow. Its partitions are then left to other brokers, where enough
    /// replicas are in sync.
    pub fn is_degraded(&self) -> bool {
        self.degraded.load(Ordering::Acquire)
    }

    /// Sets the degraded flag. Returns whether it changed.
    pub fn set_degraded(&self, is_degraded: bool) -> bool {
        self.degraded.swap(is_degraded, Ordering::AcqRel) != is_degraded
    }

    /// Whether a sync in this directory is hung, so that periodic work would only block another thread.
    pub fn is_hanging(&self) -> bool {
        self.hanging.load(Ordering::Acquire)
    }

    /// Sets the hanging flag.
    pub fn set_hanging(&self, is_hanging: bool) {
        self.hanging.store(is_hanging, Ordering::Release);
    }

    /// Whether periodic work should skip the directory, because it is offline or hung.
    pub fn is_unusable(&self) -> bool {
        self.is_offline() || self.is_hanging()
    }

    /// Whether so many bytes have been synced since the last checkpoint that the next one should not wait for
    /// `log.flush.offset.checkpoint.interval.ms`.
    pub fn needs_early_checkpoint(&self) -> bool {
        self.synced_bytes.load(Ordering::Relaxed) > self.policy().checkpoint_after_bytes
    }

    /// Resets the per-checkpoint counters at the start of a checkpoint.
    pub fn note_checkpoint(&self) {
        self.synced_bytes.store(0, Ordering::Relaxed);
        self.is_exhausted.store(false, Ordering::Release);
    }

    /// Whether the directory has failed.
    pub fn is_offline(&self) -> bool {
        self.offline.load(Ordering::Acquire)
    }

    /// Whether a write has found the disk full, and no free space has been seen since.
    pub fn is_full(&self) -> bool {
        self.full.load(Ordering::Acquire)
    }

    /// Handles a storage error. A full disk is logged once until there is space again, and a lack of file descriptors
    /// or memory once per checkpoint. An obstructed log is noted for [`DataDir::take_obstructed`]. Any other error
    /// takes the directory offline.
    pub fn failed(&self, error: &LogError) {
        if let LogError::Exhausted { .. } = error {
            if !self.is_exhausted.swap(true, Ordering::AcqRel) {
                tracing::warn!(dir = %self.path.display(), %error, "the node is out of file descriptors or memory: \
                    some writes are refused");
            }
            return;
        }
        if error.is_disk_full() {
            if !self.full.swap(true, Ordering::AcqRel) {
                tracing::error!(
                    dir = %self.path.display(), %error,
                    "log directory is full: writes are refused until there is room, reads go on"
                );
                self.filled.notify();
            }
            return;
        }
        if !self.confine(error) && !self.offline.swap(true, Ordering::AcqRel) {
            tracing::error!(
                dir = %self.path.display(), %error,
                "log directory failed and is offline: check the disk, then restart the node"
            );
            for wait in self.on_failure.lock().drain(..) {
                wait.complete(ErrorCode::KafkaStorageError);
            }
        }
    }

    /// Confines an error to one log, if its folder is obstructed and the rest of the directory still works. Returns
    /// whether it did. The log is noted for [`DataDir::take_obstructed`].
    fn confine(&self, error: &LogError) -> bool {
        if chronik_types::planted!(NameReserveLikePartitions) {
            return false;
        }
        let Some(partition) = error.partition_in(&self.path) else { return false };
        if let LogError::Poisoned { .. } = error {
            return self.obstructed.lock().contains(&partition);
        }
        if !error.is_obstruction() || self.disk.open(&self.path.join(PROBE), Mode::Create).is_err() {
            return false;
        }
        if self.obstructed.lock().insert(partition.clone()) {
            tracing::error!(
                %partition, %error,
                "the log's folder cannot be used, so this replica is offline; other partitions are not affected. Remove what \
                 has the folder's name, or correct its permissions, and restart the node"
            );
        }
        self.newly_obstructed.lock().insert(partition);
        self.found_damage.notify();
        true
    }

    /// Returns the logs found to be obstructed since the previous call.
    pub fn take_obstructed(&self) -> SortedSet<TopicPartition> {
        std::mem::take(&mut *self.newly_obstructed.lock())
    }

    /// Clears the full flag after a successful write, unless the disk still has no free space and the write merely fit
    /// into a file's last block.
    pub fn note_room(&self) {
        if !self.full.load(Ordering::Relaxed) {
            return;
        }
        let is_full = self.disk.space(&self.path).is_ok_and(|space| space.available_bytes == 0);
        if !is_full && self.full.swap(false, Ordering::AcqRel) {
            tracing::info!(dir = %self.path.display(), "log directory has room again: writes are accepted");
        }
    }

    /// Whether this directory's replicas have been given up because its disk is full.
    pub fn is_given_up(&self) -> bool {
        self.given_up.load(Ordering::Acquire)
    }

    pub fn give_up(&self, given_up: bool) {
        if given_up {
            self.handovers.fetch_add(1, Ordering::AcqRel);
        }
        self.given_up.store(given_up, Ordering::Release);
    }

    /// Whether other brokers may have taken over this directory's partitions without this broker knowing yet. True
    /// while the directory is degraded, and from when it is given up until [`DataDir::end_handover`].
    pub fn is_handing_over(&self) -> bool {
        self.handovers.load(Ordering::Acquire) > 0 || self.is_degraded()
    }

    /// Ends a handover. Call this once for each time the directory was given up, when this broker's metadata has caught
    /// up.
    pub fn end_handover(&self) {
        self.handovers.fetch_sub(1, Ordering::AcqRel);
    }

    /// Whether a partition may try to append. Once the directory is given up as full, that needs more free space than
    /// the quorum's reserve.
    pub fn takes_appends(&self) -> bool {
        !self.is_given_up()
            || self.disk.space(&self.path).is_ok_and(|space| space.available_bytes > self.reserve_bytes)
    }

    /// Records that a log is damaged at offset `at`. Returns whether the log was not already recorded as damaged.
    pub fn note_damage(&self, topic: TopicId, partition: PartitionIndex, at: Offset) -> bool {
        let is_new = self.damaged.lock().insert((topic, partition), at).is_none();
        self.found_damage.notify();
        is_new
    }

    /// Returns the logs found to be damaged since the previous call.
    pub fn take_damaged(&self) -> SortedMap<(TopicId, PartitionIndex), Offset> {
        std::mem::take(&mut *self.damaged.lock())
    }

    /// Completes `wait` when the directory fails, or at once if it has.
    pub fn on_failure(&self, wait: &Arc<Wait>) {
        self.on_failure.lock().push(Arc::clone(wait));
        if self.is_offline() {
            wait.complete(ErrorCode::KafkaStorageError);
        }
    }
}
