//! Change notifications from partitions to the fetches that follow them, so that a fetch reads only the partitions that
//! changed.
//!
//! A partition stores each watch with its own slot in that fetch ([`crate::partition::Partition::watch`]). A watch's
//! lock is taken under a partition's or a session's lock, and no other lock is taken under it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use chronik_runtime::wait::Wait;
use chronik_types::lock::Mutex;
use chronik_types::{ErrorCode, LeaderEpoch, NodeId, Offset};
use foldhash::fast::FixedState;
use indexmap::IndexSet;

/// The high watermark in a fetch that does not wait for a higher one (KIP-1166).
pub const NO_HIGH_WATERMARK: Offset = Offset(i64::MAX);

/// A client's fetch of one partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionFetch {
    pub fetch_offset: Offset,
    pub max_bytes: i32,
    pub current_leader_epoch: LeaderEpoch,
    pub last_fetched_epoch: LeaderEpoch,
    pub log_start_offset: Offset,
    /// A follower is answered as soon as the high watermark is above this.
    pub high_watermark: Offset,
    /// Whether a follower has yet to record that it has reached the leader's epoch. Until then it confirms nothing.
    pub awaits_epoch_start: bool,
    pub cursor: Cursor,
}

/// The position of a replication stream in a partition. A stream may send records beyond the fetch offset, but only the
/// fetch offset confirms them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cursor {
    /// The offset after the records that were sent; -1 if none were sent since the follower set the starting offset.
    pub(crate) sent: Offset,
    /// Whether more than one response may have records before the follower lists the partition again.
    pub(crate) sends_ahead: bool,
}

impl Cursor {
    /// Starts at the fetch offset, as every fetch outside a stream does.
    pub const RESTART: Cursor = Cursor { sent: Offset::NONE, sends_ahead: false };
    /// Continues after the records that were already sent.
    pub const CONTINUE: Cursor = Cursor { sent: Offset::NONE, sends_ahead: true };

    /// Whether nothing is sent until the follower lists the partition again.
    pub fn is_stopped(self) -> bool {
        !self.sends_ahead && self.sent != Offset::NONE
    }
}

impl PartitionFetch {
    /// Returns the offset to read from.
    pub fn read_offset(&self) -> Offset {
        if self.cursor.sent == Offset::NONE {
            self.fetch_offset
        } else {
            self.cursor.sent.max(self.fetch_offset)
        }
    }
}

/// The time of a session's last fetch, shared with the partitions that the session follows without listing them.
#[derive(Clone, Debug, Default)]
pub struct LastFetch(Arc<FetchTimes>);

/// When a session's last fetch arrived and when it was answered, in nanoseconds on the monotonic clock.
#[derive(Debug, Default)]
struct FetchTimes {
    arrived: AtomicU64,
    answered: AtomicU64,
}

impl LastFetch {
    pub(crate) fn set(&self, now: Duration) {
        self.0.arrived.store(nanos(now), Ordering::Release);
    }

    /// Returns the time of the last fetch, on the monotonic clock.
    pub fn get(&self) -> Duration {
        Duration::from_nanos(self.0.arrived.load(Ordering::Acquire))
    }

    /// Notes that a follower was sent a response. If the follower has not fetched since an earlier response, the time
    /// of that earlier response stays.
    pub fn note_response(&self, now: Duration) {
        self.0.answered.fetch_min(nanos(now), Ordering::AcqRel);
    }

    /// Records when a follower's fetch was answered. For a parked fetch, `at` is its deadline.
    pub fn set_answered(&self, at: Duration) {
        self.0.answered.store(nanos(at), Ordering::Release);
    }

    /// Returns the time from which the follower's next fetch is due.
    pub(crate) fn next_due(&self) -> Duration {
        Duration::from_nanos(self.0.answered.load(Ordering::Acquire))
    }
}

fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

/// A change of a partition that concerns its fetches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartitionEvent {
    /// The log end offset has advanced, so there is more for followers.
    Appended,
    /// The high watermark has advanced, so there is more for consumers.
    Committed,
    /// Something besides the records has changed, such as the log start offset or the ISR. This wakes no request.
    Changed,
    /// The leader or epoch changed, the partition was closed, its log directory failed, or as a follower it may have to
    /// refer its consumers to the leader.
    Role,
}

/// Collects the partition changes for one fetch session, or for one sessionless fetch.
pub struct Watch {
    /// The broker that fetches, if it is a follower.
    pub(crate) follower: Option<NodeId>,
    marks: Mutex<Pending>,
}

#[derive(Default)]
struct Pending {
    slots: IndexSet<u32, FixedState>,
    /// The slots in which a follower waits for the high watermark too.
    awaiting_commits: IndexSet<u32, FixedState>,
    /// Whether an unprocessed change should end a wait.
    is_urgent: bool,
    parked: Option<Arc<Wait>>,
}

impl Watch {
    /// Creates a watch for the fetches of a `follower`, or else of a consumer.
    pub fn new(follower: Option<NodeId>) -> Arc<Watch> {
        Arc::new(Watch { follower, marks: Mutex::default() })
    }

    /// Records a change of the partition in `slot`, and wakes the parked fetch if the change concerns it.
    pub fn note(&self, slot: u32, event: PartitionEvent) {
        if event == PartitionEvent::Appended && self.follower.is_none() {
            return;
        }
        let mut marks = self.marks.lock();
        marks.slots.insert(slot);
        let wakes = match event {
            PartitionEvent::Appended | PartitionEvent::Role => true,
            PartitionEvent::Committed => self.follower.is_none() || marks.awaiting_commits.contains(&slot),
            PartitionEvent::Changed => false,
        };
        if wakes {
            marks.is_urgent = true;
            if let Some(wait) = marks.parked.take() {
                wait.complete(ErrorCode::None);
            }
        }
    }

    /// Notes that the [`PartitionFetch::high_watermark`] of `slot` changes.
    pub(crate) fn note_awaited(&self, slot: u32, before: Offset, after: Offset) {
        if before == NO_HIGH_WATERMARK && after != NO_HIGH_WATERMARK && self.follower.is_some() {
            self.marks.lock().awaiting_commits.insert(slot);
        } else if before != NO_HIGH_WATERMARK && after == NO_HIGH_WATERMARK {
            self.marks.lock().awaiting_commits.swap_remove(&slot);
        }
    }

    /// Takes the slots of the partitions that have changed.
    pub fn take(&self) -> IndexSet<u32, FixedState> {
        let mut marks = self.marks.lock();
        marks.is_urgent = false;
        std::mem::take(&mut marks.slots)
    }

    /// Completes `wait` at the next change that may yield records, or at once if one is pending.
    pub fn park(&self, wait: &Arc<Wait>) {
        let mut marks = self.marks.lock();
        if marks.is_urgent {
            wait.complete(ErrorCode::None);
        } else {
            marks.parked = Some(Arc::clone(wait));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consumers_wait_for_the_high_watermark_and_followers_for_the_end() {
        let consumer = Watch::new(None);
        let follower = Watch::new(Some(NodeId(2)));
        let one = Wait::new();
        let other = Wait::new();
        consumer.park(&one);
        follower.park(&other);
        for watch in [&consumer, &follower] {
            watch.note(3, PartitionEvent::Changed);
            watch.note(4, PartitionEvent::Appended);
        }
        assert!(one.outcome().is_none() && other.outcome() == Some(ErrorCode::None));
        consumer.note(4, PartitionEvent::Committed);
        assert_eq!(one.outcome(), Some(ErrorCode::None));
        assert_eq!(consumer.take().into_iter().collect::<Vec<_>>(), [3, 4]);
        assert_eq!(follower.take().len(), 2);
    }

    #[test]
    fn a_commit_wakes_a_follower_only_where_it_has_named_its_high_watermark() {
        let watch = Watch::new(Some(NodeId(2)));
        let wakes = |slot| {
            let wait = Wait::new();
            watch.take();
            watch.park(&wait);
            watch.note(slot, PartitionEvent::Committed);
            wait.outcome().is_some()
        };
        watch.note_awaited(3, NO_HIGH_WATERMARK, Offset(7));
        assert!(wakes(3) && !wakes(4));
        watch.note_awaited(3, Offset(7), NO_HIGH_WATERMARK);
        assert!(!wakes(3));
    }

    #[test]
    fn a_change_between_read_and_park_is_not_missed() {
        let watch = Watch::new(None);
        watch.note(0, PartitionEvent::Committed);
        let wait = Wait::new();
        watch.park(&wait);
        assert_eq!(wait.outcome(), Some(ErrorCode::None));
        assert_eq!(watch.take().len(), 1);
        let wait = Wait::new();
        watch.park(&wait);
        assert_eq!(wait.outcome(), None);
    }
}
