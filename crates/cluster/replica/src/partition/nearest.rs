//! Which replica a consumer should read from (KIP-392): the leader, or one that is in sync and in the consumer's own
//! rack.
//!
//! A follower serves only records that it knows to be committed. So while it has consumers, its fetches carry the high
//! watermark that it knows, and the leader answers as soon as there is a higher one (KIP-1166).
//!
//! Source: `ReplicaManager.findPreferredReadReplica`, `RackAwareReplicaSelector`.

use std::cmp::Reverse;
use std::time::Duration;

use chronik_types::{NodeId, Offset};

use super::{Offsets, Partition, Role};
use crate::watch::{LastFetch, PartitionEvent};

/// A follower has no consumers any more once a commit has stayed unread for this many seconds.
const UNREAD_SECONDS_MAX: u32 = 10;

/// Whether consumers read from a follower. The state expires only when records are committed, because keeping it for an
/// idle partition costs nothing.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ConsumerActivity {
    None,
    /// A consumer has fetched since the last commit.
    Fetched,
    /// No consumer has fetched since a commit at this second of the monotonic clock.
    UnreadSince(u32),
}

impl ConsumerActivity {
    pub(super) fn after_commit(self, now: Duration) -> ConsumerActivity {
        let now = now.as_secs() as u32;
        match self {
            ConsumerActivity::Fetched => ConsumerActivity::UnreadSince(now),
            ConsumerActivity::UnreadSince(since) if now.saturating_sub(since) < UNREAD_SECONDS_MAX => self,
            _ => ConsumerActivity::None,
        }
    }
}

/// A follower's state at the time of a consumer's fetch.
pub struct FollowerState {
    /// The leader, or [`NodeId::NONE`] if the partition has none.
    pub leader: NodeId,
    pub offsets: Offsets,
    /// Whether the leader has committed records that this log lacks. The replica has then left the ISR, whatever its
    /// metadata says.
    pub is_behind: bool,
    /// Whether the follower had no consumers before this fetch. Its [`Partition::position`] has then changed.
    pub is_first_consumer: bool,
}

impl Partition {
    /// Notes that a consumer fetches from this follower. Returns `None` if the replica does not follow.
    pub fn note_consumer(&self) -> Option<FollowerState> {
        let mut state = self.state.lock();
        let offsets = state.offsets_from(Offset::NONE).ok()?;
        let Role::Follower(following) = &mut state.role else { return None };
        Some(FollowerState {
            leader: following.leader,
            offsets,
            is_behind: offsets.log_end < following.leader_high_watermark,
            is_first_consumer: std::mem::replace(&mut following.consumers, ConsumerActivity::Fetched)
                == ConsumerActivity::None,
        })
    }

    /// Makes parked fetches and fetch sessions examine this partition again.
    pub fn wake_fetches(&self) {
        self.state.lock().notify_watches(PartitionEvent::Role);
    }

    /// Returns the preferred read replica for `offset`, or `None` for this broker itself. `is_near` says whether a
    /// follower is reachable and in the consumer's rack.
    pub fn nearest(&self, offset: Offset, is_near: impl Fn(NodeId) -> bool) -> Option<NodeId> {
        let state = self.state.lock();
        let Role::Leader(leading) = &state.role else { return None };
        let end = state.log.as_ref()?.end_offset();
        let holds = leading.others.iter().filter(|replica| {
            leading.isr.contains(&replica.id) && replica.start <= offset && offset <= replica.end
        });
        let near = holds.filter(|replica| is_near(replica.id));
        near.max_by_key(|replica| {
            let heard = if replica.end >= end { replica.heard.as_ref().map(LastFetch::get) } else { None };
            let caught_up: Option<Duration> = replica.caught_up.max(heard);
            (replica.end, caught_up, Reverse(replica.id))
        })
        .map(|replica| replica.id)
    }
}
