//! The calls of the share coordinator and their replies. Each call is about one share partition.

use chronik_types::share::{SharePartitionKey, StateBatch};
use chronik_types::{ErrorCode, LeaderEpoch, Name, Offset};

/// Creates the state, or replaces it with an empty one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Initialize {
    pub state_epoch: i32,
    /// The start offset; -1 leaves the choice to the partition's leader.
    pub start_offset: Offset,
    /// The user on whose behalf the group coordinator calls. A panic while this group's state is handled is attributed
    /// to that user. `None` if the caller is a Kafka coordinator.
    pub user: Option<Name>,
}

/// Returns the state, and fences the leaders of earlier epochs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Read {
    pub leader_epoch: LeaderEpoch,
}

/// Adds to the state. The resulting start offset and delivery states do not depend on the order of writes, and
/// repeating a write does not change them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Write {
    pub state_epoch: i32,
    pub leader_epoch: LeaderEpoch,
    /// The new start offset. It is ignored if it is lower than the stored start offset, as -1 is.
    pub start_offset: Offset,
    /// How many offsets from `start_offset` on are finished (KIP-1226); -1 if unknown.
    pub delivery_complete_count: i32,
    /// The changed delivery states. Where batches overlap, the higher delivery count wins, and then the higher state.
    pub batches: Vec<StateBatch>,
    /// The leader epoch of the data partition at the time of this write. A later leader looks up where that epoch ends
    /// in its log, to check that it has all records that the state refers to. -1 from Kafka's brokers, which do not
    /// send it.
    ///
    /// While no start offset is chosen, this is the epoch in which the group joined.
    pub log_epoch: LeaderEpoch,
    /// The longest that a record lock of this leader, or of an earlier one, outlasts this leader. The next leader
    /// waits that long, whatever the group's lock duration is by then. 0 unless the group is ordered by key.
    pub lock_ms: i32,
}

/// Deletes the state, if there is one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Delete;

/// Returns the state without its batches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Summarize;

/// The reply to [`Read`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredState {
    pub state_epoch: i32,
    /// The start offset; -1 if none has been chosen yet.
    pub start_offset: Offset,
    /// The delivery states: in ascending order, disjoint, and not below the start offset.
    pub batches: Vec<StateBatch>,
    /// The `log_epoch` of the last [`Write`]; -1 if there was none since the state was initialized.
    pub log_epoch: LeaderEpoch,
    /// The `lock_ms` of the last [`Write`], or 0.
    pub lock_ms: i32,
}

impl StoredState {
    /// Creates a state from batches that may be in any order and overlap.
    pub fn new(
        state_epoch: i32,
        start_offset: Offset,
        batches: &[StateBatch],
        log_epoch: LeaderEpoch,
        lock_ms: i32,
    ) -> StoredState {
        StoredState {
            state_epoch,
            start_offset,
            batches: super::combine::combine(&[], batches, start_offset),
            log_epoch,
            lock_ms,
        }
    }

    /// Returns the state truncated to the offsets below `end`, or `None` if there is nothing to truncate.
    pub fn truncated(&self, end: Offset) -> Option<StoredState> {
        if self.start_offset <= end && self.batches.last().is_none_or(|batch| batch.last < end) {
            return None;
        }
        let kept = self.batches.iter().filter(|batch| batch.first < end);
        let batches = kept.map(|batch| StateBatch { last: batch.last.min(end.plus(-1)), ..*batch }).collect();
        Some(StoredState { start_offset: self.start_offset.min(end), batches, ..*self })
    }
}

/// The reply to [`Summarize`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Summary {
    pub state_epoch: i32,
    pub leader_epoch: LeaderEpoch,
    /// -1 if there is no state, or no start offset has been chosen yet.
    pub start_offset: Offset,
    /// How many offsets from `start_offset` on are finished; -1 if unknown.
    pub delivery_complete_count: i32,
}

/// Any call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Call {
    Initialize(Initialize),
    Read(Read),
    Write(Write),
    Delete(Delete),
    Summarize(Summarize),
}

/// A call, and the share partition that it is about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateRequest {
    pub key: SharePartitionKey,
    pub call: Call,
}

/// The reply to any call that succeeded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StateReply {
    Done(()),
    State(StoredState),
    Summary(Summary),
}

/// The outcome of a call.
pub type Outcome = Result<StateReply, ErrorCode>;

/// Ties a call to the type of its reply.
pub trait StateCall: Into<Call> {
    type Reply: Send + 'static;

    /// Unwraps the reply to this call.
    fn reply(reply: StateReply) -> Self::Reply;
}

macro_rules! calls {
    ($($call:ident -> $variant:ident($reply:ty);)*) => {$(
        impl From<$call> for Call {
            fn from(call: $call) -> Call {
                Call::$call(call)
            }
        }

        impl StateCall for $call {
            type Reply = $reply;

            fn reply(reply: StateReply) -> $reply {
                match reply {
                    StateReply::$variant(reply) => reply,
                    other => unreachable!("a shard answers what it was asked, not {other:?}"),
                }
            }
        }
    )*};
}

calls! {
    Initialize -> Done(());
    Read -> State(StoredState);
    Write -> Done(());
    Delete -> Done(());
    Summarize -> Summary(Summary);
}
