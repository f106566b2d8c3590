//! Timeouts of the callers that wait for a shard's reply (`offsets.commit.timeout.ms`).
//!
//! All callers have the same timeout, so their deadlines are already sorted and one timer serves them. The timer is not
//! reset when a caller is answered, so a busy shard sets it once per timeout period rather than once per request.

use std::collections::VecDeque;
use std::sync::Arc;

use chronik_runtime::pending_reply::PendingReply;
use chronik_types::{ErrorCode, Millis};

/// The waiting callers in deadline order. Deadlines are on the monotonic clock.
pub(super) struct Timeouts<R> {
    waiting: VecDeque<(Millis, Arc<PendingReply<R>>)>,
    next_check: Option<Millis>,
}

impl<R> Timeouts<R> {
    pub(super) fn new() -> Self {
        Timeouts { waiting: VecDeque::new(), next_check: None }
    }

    pub(super) fn add(&mut self, deadline: Millis, caller: &Arc<PendingReply<R>>) {
        self.waiting.push_back((deadline, Arc::clone(caller)));
        self.next_check.get_or_insert(deadline);
    }

    /// Returns the deadline for the next call of [`Timeouts::expire`].
    pub(super) fn next_check(&self) -> Option<Millis> {
        self.next_check
    }

    /// Drops answered callers, and fails timed-out ones with `COORDINATOR_NOT_AVAILABLE`. Their writes may still
    /// commit.
    pub(super) fn expire(&mut self, now: Millis) {
        while let Some((_, caller)) = self
            .waiting
            .pop_front_if(|(deadline, caller)| *deadline <= now || caller.wait().outcome().is_some())
        {
            caller.refuse(ErrorCode::CoordinatorNotAvailable);
        }
        if self.next_check.is_some_and(|due| due <= now) {
            self.next_check = self.waiting.front().map(|(deadline, _)| *deadline);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_callers_without_an_answer_time_out_and_the_timer_moves_when_it_is_due() {
        let mut timeouts = Timeouts::new();
        let callers = [10, 20].map(|deadline| (Millis(deadline), PendingReply::new()));
        for (deadline, caller) in &callers {
            timeouts.add(*deadline, caller);
        }
        callers[0].1.answer(());
        let mut at = |now| {
            timeouts.expire(Millis(now));
            (timeouts.next_check(), callers[1].1.wait().outcome())
        };
        assert_eq!([at(5), at(10)], [(Some(Millis(10)), None), (Some(Millis(20)), None)]);
        assert_eq!(at(20), (None, Some(ErrorCode::CoordinatorNotAvailable)));
        assert_eq!(callers[0].1.wait().outcome(), Some(ErrorCode::None));
    }
}
