//! The queue of a fetch session's *pending* slots: the partitions that the next fetch must read. Its order decides
//! which of them get room in a response.
//!
//! A response may have room for only some of them. Slots whose records were sent go behind the others, so that none
//! starves behind a busy one. A follower's partitions that are catching up have a queue of their own, and the two
//! queues take turns at going first. So however large the backlog is, a partition whose high watermark waits for this
//! follower is delayed by at most one response.
//!
//! Every operation takes constant time per slot that it is given or returns, and a queue lists a slot at most once.

use std::collections::VecDeque;

/// The indexes of the two queues. The backlog queue holds the slots on which a follower is catching up.
const MAIN_QUEUE: usize = 0;
const BACKLOG_QUEUE: usize = 1;

#[derive(Default)]
pub(super) struct Pending {
    marks: Vec<Mark>,
    /// The two queues, indexed by [`Mark::queue`]. An entry is skipped if its slot is not pending or belongs to the
    /// other queue.
    queues: [VecDeque<u32>; 2],
    /// The queue that goes first in the next response.
    first: usize,
    /// The slots that requests have listed since the last pass.
    listed: Vec<u32>,
    /// The slots that the last pass has examined and that keep their turn.
    kept: Vec<u32>,
    /// The slots that wait for the replication quota.
    throttled: Vec<u32>,
    /// The slots that wait for the follower's next request.
    deferred: VecDeque<u32>,
}

#[derive(Clone, Copy, Default)]
struct Mark {
    is_pending: bool,
    is_catching_up: bool,
    is_in_queue: [bool; 2],
    is_listed: bool,
    is_throttled: bool,
    is_deferred: bool,
}

impl Mark {
    fn queue(self) -> usize {
        if self.is_catching_up { BACKLOG_QUEUE } else { MAIN_QUEUE }
    }
}

impl Pending {
    /// Registers a slot that has just been given a partition, and makes it pending.
    pub(super) fn add(&mut self, at: u32) {
        if at as usize == self.marks.len() {
            self.marks.push(Mark::default());
        }
        self.marks[at as usize].is_catching_up = false;
        self.push(at);
    }

    /// Makes a slot pending, at the end of its queue.
    pub(super) fn push(&mut self, at: u32) {
        if let Some(queue) = self.enter(at) {
            queue.push_back(at);
        }
    }

    /// Marks a slot as pending. Returns the queue that the caller must add it to, or `None` if it is in that queue
    /// already.
    fn enter(&mut self, at: u32) -> Option<&mut VecDeque<u32>> {
        let mark = &mut self.marks[at as usize];
        let queue = mark.queue();
        mark.is_pending = true;
        (!std::mem::replace(&mut mark.is_in_queue[queue], true)).then(|| &mut self.queues[queue])
    }

    /// Makes a slot pending because the request lists its partition.
    pub(super) fn list(&mut self, at: u32) {
        self.push(at);
        if !std::mem::replace(&mut self.marks[at as usize].is_listed, true) {
            self.listed.push(at);
        }
    }

    /// Makes the slots that the last pass kept pending again, at the front of their queues.
    pub(super) fn restore_kept(&mut self) {
        while let Some(at) = self.kept.pop() {
            if let Some(queue) = self.enter(at) {
                queue.push_front(at);
            }
        }
    }

    /// Makes the slots that waited for the quota pending again, in the order in which they began to wait.
    pub(super) fn resume_throttled(&mut self) {
        for at in std::mem::take(&mut self.throttled) {
            self.marks[at as usize].is_throttled = false;
            self.push(at);
        }
    }

    /// How many slots the request has listed, until [`Pending::pop_listed`] takes them.
    pub(super) fn listed(&self) -> usize {
        self.listed.len()
    }

    /// Takes the slot whose turn it is.
    pub(super) fn pop(&mut self) -> Option<u32> {
        for queue in [self.first, 1 - self.first] {
            while let Some(at) = self.queues[queue].pop_front() {
                let mark = &mut self.marks[at as usize];
                mark.is_in_queue[queue] = false;
                if mark.queue() == queue && std::mem::take(&mut mark.is_pending) {
                    return Some(at);
                }
            }
        }
        None
    }

    /// Takes a slot that the request has listed and that is still pending, out of turn.
    pub(super) fn pop_listed(&mut self) -> Option<u32> {
        let mut listed = std::iter::from_fn(|| self.listed.pop());
        listed.find(|at| {
            let mark = &mut self.marks[*at as usize];
            mark.is_listed = false;
            std::mem::take(&mut mark.is_pending)
        })
    }

    /// Sets whether the follower is catching up on a popped slot, which decides the queue that the slot joins next.
    pub(super) fn set_catching_up(&mut self, at: u32, is_catching_up: bool) {
        self.marks[at as usize].is_catching_up = is_catching_up;
    }

    /// Lets a popped slot keep its turn for the next pass.
    pub(super) fn keep(&mut self, at: u32) {
        self.kept.push(at);
    }

    /// Parks a popped slot until [`Pending::resume_throttled`].
    pub(super) fn throttle(&mut self, at: u32) {
        if !std::mem::replace(&mut self.marks[at as usize].is_throttled, true) {
            self.throttled.push(at);
        }
    }

    /// Parks a popped slot until [`Pending::resume_deferred`].
    pub(super) fn defer(&mut self, at: u32) {
        if !std::mem::replace(&mut self.marks[at as usize].is_deferred, true) {
            self.deferred.push_back(at);
        }
    }

    /// Keeps up to `count` deferred slots for the next pass, the oldest first. Returns whether there are more.
    pub(super) fn resume_deferred(&mut self, count: usize) -> bool {
        for at in self.deferred.drain(..count.min(self.deferred.len())) {
            self.marks[at as usize].is_deferred = false;
            self.kept.push(at);
        }
        !self.deferred.is_empty()
    }

    /// Ends the last pass with a response: no slot is kept any more, and the other queue goes first next time.
    pub(super) fn answered(&mut self) {
        self.kept.clear();
        self.first = 1 - self.first;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_slots(count: u32) -> Pending {
        let mut pending = Pending::default();
        (0..count).for_each(|at| pending.add(at));
        pending
    }

    fn drain(pending: &mut Pending) -> Vec<u32> {
        pending.restore_kept();
        std::iter::from_fn(|| pending.pop()).collect()
    }

    #[test]
    fn a_pass_without_a_response_changes_no_order() {
        let mut pending = with_slots(4);
        for _ in 0..2 {
            let at = pending.pop().unwrap();
            pending.keep(at);
        }
        assert_eq!(drain(&mut pending), [0, 1, 2, 3]);
        assert!(drain(&mut pending).is_empty());
    }

    #[test]
    fn a_backlog_goes_first_in_every_other_response() {
        let mut pending = with_slots(4);
        drain(&mut pending);
        (0..3).for_each(|at| pending.set_catching_up(at, true));
        (0..4).for_each(|at| pending.push(at));
        let served = [(); 6].map(|()| {
            let at = pending.pop().unwrap();
            pending.answered();
            pending.push(at);
            at
        });
        assert_eq!(served, [3, 0, 3, 1, 3, 2]);
    }

    #[test]
    fn a_listed_slot_is_taken_once_and_keeps_its_place() {
        let mut pending = with_slots(4);
        for at in [0, 2, 2] {
            pending.list(at);
        }
        assert_eq!([pending.pop(), pending.pop_listed(), pending.pop_listed()], [Some(0), Some(2), None]);
        pending.keep(2);
        assert_eq!(drain(&mut pending), [1, 2, 3]);
    }

    #[test]
    fn slots_keep_their_order_while_they_wait_for_the_quota() {
        let mut pending = with_slots(3);
        for at in drain(&mut pending) {
            pending.throttle(at);
        }
        pending.keep(2);
        pending.resume_throttled();
        assert_eq!(drain(&mut pending), [0, 1, 2]);
    }

    #[test]
    fn deferred_slots_outlast_responses_and_return_first_in_portions() {
        let mut pending = with_slots(4);
        drain(&mut pending);
        for at in [0, 1, 0, 2] {
            pending.defer(at);
        }
        pending.answered();
        assert!(drain(&mut pending).is_empty());
        pending.push(3);
        assert!(pending.resume_deferred(2));
        assert_eq!(drain(&mut pending), [0, 1, 3]);
        assert!(!pending.resume_deferred(2));
        assert_eq!(drain(&mut pending), [2]);
    }

    #[test]
    fn the_queues_do_not_grow_with_repeated_changes() {
        let mut pending = with_slots(1);
        for round in 0..100 {
            pending.list(0);
            assert_eq!(pending.pop_listed(), Some(0));
            pending.set_catching_up(0, round % 2 == 0);
            pending.throttle(0);
        }
        assert_eq!((pending.queues[0].len(), pending.queues[1].len(), pending.throttled.len()), (1, 1, 1));
        assert!(drain(&mut pending).is_empty());
        pending.resume_throttled();
        assert_eq!(drain(&mut pending), [0]);
    }
}
