//! The partition's lock, which marks the partition for periodic work when its state has changed ([`crate::schedule`]).
//!
//! The guard takes a [`Stamp`] at the first mutable access and compares it on release, so no code that changes a
//! partition can forget to mark it. If the partition is already marked, the guard does not take the schedule's lock.

use std::ops::{Deref, DerefMut};
use std::sync::atomic::{AtomicU16, AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use chronik_log::Log;
use chronik_runtime::critical::{self, Critical};
use chronik_types::lock::Mutex;
use chronik_types::{LeaderEpoch, Offset, PartitionEpoch};

use super::leader::{Leading, Replica};
use super::load::LoadCounts;
use super::{Partition, PartitionState, Role};
use crate::entries::LogCheckpoint;
use crate::schedule::{Kinds, Schedule, Work};

/// The work that depends on the log's content, its committed part, the settings or the role.
const UPKEEP: Kinds = Work::Retention.bit()
    | Work::SavedStart.bit()
    | Work::Producers.bit()
    | Work::Compaction.bit()
    | Work::Load.bit()
    | Work::Metrics.bit();

/// The work that writes the checkpoint files.
const ENTRIES: Kinds = Work::HighWatermark.bit() | Work::CheckpointEntry.bit();

/// The state that all partitions of a node share.
#[derive(Default)]
pub(crate) struct Shared {
    /// The schedule of periodic work. Its lock is taken under a partition's lock, and no other lock is taken under it.
    pub(crate) schedule: Mutex<Schedule>,
    pub(crate) load: LoadCounts,
    /// How often a partition has been locked.
    #[cfg(debug_assertions)]
    pub(crate) locks: std::sync::atomic::AtomicU64,
}

/// A partition's state behind its lock.
pub(super) struct Tracked {
    state: Critical<PartitionState>,
    /// The work for which the partition is in the schedule, or about to be visited.
    marked: AtomicU16,
    /// Set once the partition is registered.
    registered: OnceLock<Arc<Shared>>,
    /// The partition's slot in the schedule, which is set before `registered`.
    slot: AtomicU32,
}

/// The guard of a partition's lock.
pub(super) struct Locked<'a> {
    tracked: &'a Tracked,
    state: critical::Locked<'a, PartitionState>,
    before: Option<Stamp>,
}

/// A summary of the state that periodic work depends on. It is cheap to take and to compare.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Stamp {
    entry: Option<LogCheckpoint>,
    generation: Option<u64>,
    /// The log end offset, the durable offset and the number of segments.
    log: Option<(Offset, Offset, usize)>,
    /// Whether a rolled segment is unsynced. This is needed because a roll followed at once by retention changes none
    /// of the values above.
    has_unsynced_roll: bool,
    /// The address of the settings, which identifies them. New settings cannot have the same address: they are
    /// allocated while the old ones still exist, and the settings are replaced at most once while the lock is held.
    settings: usize,
    role: (bool, LeaderEpoch),
    is_moving: bool,
    /// The partition epoch, which changes with the ISR and the replicas. A change of it alone calls for little work.
    partition_epoch: PartitionEpoch,
}

impl Stamp {
    fn of(state: &PartitionState) -> Stamp {
        Stamp {
            entry: state.checkpoint(),
            generation: state.log.as_ref().map(Log::generation),
            log: state.log.as_ref().map(|log| (log.end_offset(), log.durable_offset(), log.segment_count())),
            has_unsynced_roll: state.log.as_ref().is_some_and(Log::has_unsynced_roll),
            settings: Arc::as_ptr(&state.settings).addr(),
            role: (matches!(state.role, Role::Leader(_)), state.leader_epoch),
            partition_epoch: state.partition_epoch,
            is_moving: state.is_moving,
        }
    }

    /// Returns the work that a change from this stamp to `state` calls for.
    fn work_for(&self, state: &PartitionState) -> Kinds {
        let after = &Stamp::of(state);
        let membership = |stamp: &Stamp| {
            (
                stamp.partition_epoch,
                stamp.settings,
                stamp.generation,
                stamp.log.map(|(.., segments)| segments > 0),
            )
        };
        let in_sync = only_if(
            state.settings.topic.cleanup_compact && membership(self) != membership(after),
            Work::InSync,
        );
        if (Stamp { partition_epoch: after.partition_epoch, ..*self }) == *after {
            return only_if(self.partition_epoch != after.partition_epoch, Work::Metrics) | in_sync;
        }
        let committed = |stamp: &Stamp| {
            (stamp.generation, stamp.entry.map(|entry| (entry.high_watermark, entry.unlisted)))
        };
        let rest = |stamp: &Stamp| {
            let entry = stamp.entry.map(|entry| LogCheckpoint { high_watermark: Offset::ZERO, ..entry });
            (stamp.generation, entry)
        };
        let is_tiered = |stamp: &Stamp| stamp.entry.is_some_and(|entry| entry.is_tiered);
        UPKEEP
            | in_sync
            | state.frequent_work()
            | only_if(is_tiered(self) || is_tiered(after), Work::Tiering)
            | only_if(committed(self) != committed(after), Work::HighWatermark)
            | only_if(rest(self) != rest(after), Work::CheckpointEntry)
    }
}

fn only_if(condition: bool, work: Work) -> Kinds {
    if condition { work.bit() } else { 0 }
}

impl PartitionState {
    /// Returns the once-per-second kinds of work that the partition needs after a change. Most changes need none.
    fn frequent_work(&self) -> Kinds {
        let Some(log) = &self.log else { return 0 };
        let is_unsynced = self.dirty_bytes > 0 || log.needs_sync() || log.durable_offset() < log.end_offset();
        only_if(is_unsynced, Work::Flush)
            | only_if(log.has_unstable_records() || self.rare.unstable.is_some(), Work::Transactions)
    }

    /// Returns the work that is still outstanding, which stays due even if nothing has changed.
    fn unfinished_work(&self) -> Kinds {
        let Some(log) = &self.log else { return 0 };
        let may_change =
            matches!(&self.role, Role::Leader(leading) if leading.needs_isr_check(log.end_offset()));
        only_if(log.needs_checkpoint(), Work::Checkpoint)
            | only_if(log.needs_summary(), Work::Summary)
            | only_if(may_change, Work::Isr)
            | only_if(self.is_sync_owed, Work::Flush)
    }
}

impl Leading {
    /// Whether the ISR may have to change without another fetch or append. A follower at the log `end` never lags,
    /// however long it is silent, so an idle partition needs no check.
    fn needs_isr_check(&self, end: Offset) -> bool {
        let is_unsettled = |replica: &Replica| {
            if self.isr.contains(&replica.id) { replica.end != end } else { replica.joining }
        };
        self.proposed.is_some() || self.others.iter().any(is_unsettled)
    }
}

impl Tracked {
    pub(super) fn new(state: PartitionState) -> Tracked {
        Tracked {
            state: Critical::new(state),
            marked: AtomicU16::new(0),
            registered: OnceLock::new(),
            slot: AtomicU32::new(0),
        }
    }

    pub(super) fn lock(&self) -> Locked<'_> {
        self.track(self.state.lock())
    }

    /// Returns `None` if the lock is held for longer than `timeout`.
    pub(super) fn try_lock_for(&self, timeout: Duration) -> Option<Locked<'_>> {
        self.state.try_lock_for(timeout).map(|state| self.track(state))
    }

    fn track<'a>(&'a self, state: critical::Locked<'a, PartitionState>) -> Locked<'a> {
        #[cfg(debug_assertions)]
        if let Some(shared) = self.registered.get() {
            shared.locks.fetch_add(1, Ordering::Relaxed);
        }
        Locked { tracked: self, state, before: None }
    }

    /// Returns the node's shared state and the partition's slot in it, once the partition is registered.
    pub(super) fn registration(&self) -> Option<(&Shared, usize)> {
        Some((self.registered.get()?, self.slot.load(Ordering::Relaxed) as usize))
    }

    fn mark(&self, kinds: Kinds) {
        if self.marked.load(Ordering::Acquire) & kinds == kinds {
            return;
        }
        let Some(shared) = self.registered.get() else { return };
        // Set `marked` under the schedule's lock. Another thread that sees the bits returns early above, and any round
        // that begins after that must find the partition in the schedule.
        let mut schedule = shared.schedule.lock();
        let before = self.marked.fetch_or(kinds, Ordering::AcqRel);
        schedule.mark(kinds & !before, self.slot.load(Ordering::Relaxed));
    }
}

impl Partition {
    /// Makes the next round of `work` visit this partition, for example because this round could not finish.
    pub fn mark(&self, work: Work) {
        self.state.mark(work.bit());
    }

    /// Limits retention and compaction to the offsets below `needed_from`, in a topic that holds scheduled records or
    /// has a table. With `None`, as after a restart, they remove nothing from such a log.
    pub fn hold_retention(&self, needed_from: Option<chronik_types::Offset>) {
        let has_moved = self.with_log(|log, _| {
            let before = log.needed_from();
            log.set_needed_from(needed_from);
            log.needed_from() != before
        });
        if has_moved == Some(true) {
            let topic = &self.settings().topic;
            self.mark(Work::Retention);
            if topic.cleanup_compact {
                self.mark(Work::Compaction);
            }
            if topic.remote_storage {
                self.mark(Work::Tiering);
            }
        }
    }

    /// Lets retention remove only the offsets below `source_start`, in a mirrored log. With `None`, as on a follower,
    /// it removes only what is below the log's start.
    pub fn set_source_start(&self, source_start: Option<chronik_types::Offset>) {
        if self.with_log(|log, _| log.set_source_start(source_start)) == Some(true) {
            self.mark(Work::Retention);
            if self.settings().topic.remote_storage {
                self.mark(Work::Tiering);
            }
        }
    }

    /// Marks the partition after a change that its [`Stamp`] does not show, as when compaction has replaced a segment.
    pub(crate) fn mark_rewritten(&self) {
        self.state.mark(UPKEEP);
    }

    /// Lets changes mark the partition again. Call this before the visit reads the partition.
    pub(crate) fn unmark(&self, work: Work) {
        self.state.marked.fetch_and(!work.bit(), Ordering::AcqRel);
    }

    /// Gives the partition its slot in the schedule, and marks it like a partition in which everything has changed.
    pub(crate) fn register(&self, shared: &Arc<Shared>, slot: u32) {
        self.state.slot.store(slot, Ordering::Relaxed);
        let is_new = self.state.registered.set(Arc::clone(shared)).is_ok();
        assert!(is_new, "a partition is registered once");
        let state = self.state.lock();
        self.state
            .mark(UPKEEP | ENTRIES | Work::Tiering.bit() | state.frequent_work() | state.unfinished_work());
    }
}

impl Deref for Locked<'_> {
    type Target = PartitionState;

    fn deref(&self) -> &PartitionState {
        &self.state
    }
}

impl DerefMut for Locked<'_> {
    fn deref_mut(&mut self) -> &mut PartitionState {
        if self.before.is_none() {
            self.before = Some(Stamp::of(&self.state));
        }
        &mut self.state
    }
}

impl Drop for Locked<'_> {
    fn drop(&mut self) {
        if let Some(before) = &self.before {
            self.state.waits.shrink();
            self.state.rare.shrink();
            self.tracked.mark(before.work_for(&self.state) | self.state.unfinished_work());
        }
    }
}
