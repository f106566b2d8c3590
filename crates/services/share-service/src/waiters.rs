//! The sessions of one share partition, and the *line*, a FIFO queue, in which they wait for records.
//!
//! Records are offered to the session that has waited longest, and to one at a time: the next is woken when the
//! previous one has fetched and left records over. A session that does not fetch in time, for instance because its
//! socket is full, loses its turn.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use chronik_types::{SortedMap, SortedSet};

use super::PartitionId;
use super::inbox::Inbox;

/// How long a woken session has to fetch before the records are offered to the next session.
const TURN: Duration = Duration::from_millis(50);
/// The pause after a fetch that only scanned record keys and acquired nothing. It lets the thread do other work.
const BRIEF_PAUSE: Duration = Duration::from_millis(1);

struct Subscriber {
    inbox: Arc<Inbox>,
    is_in_line: bool,
}

/// The sessions of a share partition, by their numbers, and the order in which they get records.
pub(super) struct Waiters {
    partition: PartitionId,
    sessions: SortedMap<u64, Subscriber>,
    line: VecDeque<u64>,
    /// The sessions that have declined the available records as fewer than their `min_bytes`. They rejoin the line when
    /// the log grows.
    declined: SortedSet<u64>,
    /// Nothing is offered before this time, unless a fetch comes.
    paused_until: Option<Duration>,
}

impl Waiters {
    pub(super) fn new(partition: PartitionId) -> Waiters {
        let (sessions, line, declined) = Default::default();
        Waiters { partition, sessions, line, declined, paused_until: None }
    }

    pub(super) fn add(&mut self, session: u64, inbox: &Arc<Inbox>) {
        self.sessions.insert(session, Subscriber { inbox: Arc::clone(inbox), is_in_line: false });
    }

    pub(super) fn remove(&mut self, session: u64) {
        if self.sessions.remove(&session).is_some_and(|subscriber| subscriber.is_in_line) {
            self.line.retain(|other| *other != session);
        }
        self.declined.remove(&session);
    }

    pub(super) fn has(&self, session: u64) -> bool {
        self.sessions.contains_key(&session)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.sessions.is_empty()
    }

    /// Puts a session in line. Its fetches skip this partition until the session is offered records.
    pub(super) fn wait(&mut self, session: u64) {
        if let Some(subscriber) = self.sessions.get(&session) {
            subscriber.inbox.remove(self.partition);
            self.line_up(session);
        }
    }

    pub(super) fn decline(&mut self, session: u64) {
        if self.has(session) {
            self.declined.insert(session);
        }
    }

    pub(super) fn log_has_grown(&mut self) {
        for session in std::mem::take(&mut self.declined) {
            self.line_up(session);
        }
    }

    /// Ends the current session's turn because a fetch has arrived, so that records can be offered again.
    pub(super) fn resume(&mut self) {
        self.paused_until = None;
    }

    pub(super) fn pause(&mut self, now: Duration) {
        self.paused_until = Some(now + TURN);
    }

    pub(super) fn pause_briefly(&mut self, now: Duration) {
        self.paused_until = Some(now + BRIEF_PAUSE);
    }

    /// If `has_records`, makes the partition ready for the sessions in line, up to the first that has a parked fetch.
    /// Returns when to offer again if no fetch comes.
    pub(super) fn offer(&mut self, now: Duration, has_records: impl FnOnce() -> bool) -> Option<Duration> {
        self.paused_until.take_if(|until| *until <= now);
        if self.paused_until.is_none() && !self.line.is_empty() && has_records() {
            while let Some(session) = self.line.pop_front() {
                let subscriber = self.sessions.get_mut(&session).expect("a session leaves the line with it");
                subscriber.is_in_line = false;
                if subscriber.inbox.notify(self.partition) {
                    self.pause(now);
                    break;
                }
            }
        }
        if self.line.is_empty() { None } else { self.paused_until }
    }

    /// Removes all sessions and marks the partition ready for each, so that their next fetch finds it closed.
    pub(super) fn dismiss(&mut self) {
        let all = std::mem::replace(self, Waiters::new(self.partition));
        for subscriber in all.sessions.values() {
            subscriber.inbox.notify(self.partition);
        }
    }

    fn line_up(&mut self, session: u64) {
        if let Some(subscriber) = self.sessions.get_mut(&session)
            && !std::mem::replace(&mut subscriber.is_in_line, true)
        {
            self.line.push_back(session);
        }
    }
}

#[cfg(test)]
mod tests {
    use chronik_types::{PartitionIndex, TopicId};

    use super::*;

    #[test]
    fn parked_fetches_are_woken_one_at_a_time_in_the_order_of_their_arrival() {
        let mut waiters = Waiters::new((TopicId::METADATA, PartitionIndex(0)));
        let inboxes: Vec<Arc<Inbox>> = (0..4).map(|_| Arc::default()).collect();
        for session in [3, 2, 0, 1] {
            waiters.add(session, &inboxes[session as usize]);
            waiters.wait(session);
        }
        let waits: Vec<_> = inboxes[..3].iter().map(|inbox| inbox.park()).collect();
        let woken = || waits.iter().map(|wait| wait.outcome().is_some()).collect::<Vec<_>>();
        assert_eq!(waiters.offer(Duration::ZERO, || false), None);
        assert_eq!(waiters.offer(Duration::ZERO, || true), Some(TURN));
        assert_eq!(inboxes[3].pass().count(), 1, "a session without a fetch is told, but takes no turn");
        waiters.offer(TURN / 2, || true);
        assert_eq!(woken(), [false, false, true]);
        waiters.resume();
        waiters.offer(TURN / 2, || true);
        assert_eq!(woken(), [true, false, true]);
        assert_eq!(waiters.offer(2 * TURN, || true), None);
        assert_eq!(woken(), [true, true, true]);
    }
}
