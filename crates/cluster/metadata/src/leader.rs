//! The leader-side driver of a replicated state machine. A [`Leader`] exists only while this node leads, so no other
//! node can decide commands.
//!
//! It holds a speculative copy of the machine, which is ahead of the committed one by the changes still being
//! replicated. A reply is held back until the log has committed everything that the command could see. That includes
//! rejections: they may be based on uncommitted changes, which are lost if leadership changes.
//!
//! A command with many changes takes several steps ([`Leader::resume`]). Nothing else changes the state meanwhile.
//!
//! The driver does no I/O. Its owner appends the batch that [`Leader::submit`] returns at exactly its offset, reports
//! commits with [`Leader::committed`], and on losing leadership takes back the parked tokens with [`Leader::resign`].

use std::collections::VecDeque;
use std::ops::ControlFlow;

use chronik_types::{LeaderEpoch, Millis, Offset};

use crate::machine::{Decision, DecisionContext, Machine};

/// The changes of one decision. They enter the log as one atomic batch. Only a large number of changes that are all
/// independent of each other may be split into several batches.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch<C> {
    /// The offset of the first change. If the batch cannot be appended at this offset, the [`Leader`] must be dropped.
    pub base_offset: Offset,
    /// The epoch that the batch is written in.
    pub epoch: LeaderEpoch,
    /// The changes, in order, never empty.
    pub changes: Vec<C>,
}

struct Parked<T, R> {
    until: Offset,
    token: T,
    reply: R,
}

/// A state machine on the node that leads its log, for one epoch. `T` is a token that identifies a waiting caller.
pub struct Leader<M: Machine, T> {
    machine: M,
    epoch: LeaderEpoch,
    end: Offset,
    committed: Offset,
    parked: VecDeque<Parked<T, M::Reply>>,
    /// The next step of the unfinished command, and the token of its caller.
    unfinished: Option<(M::Command, T)>,
}

impl<M: Machine, T> Leader<M, T> {
    /// Becomes leader in `epoch`. `machine` has applied every change of the log below `end`, and `committed`
    /// is how far the log is known to be committed.
    pub fn new(machine: M, epoch: LeaderEpoch, end: Offset, committed: Offset) -> Self {
        Leader { machine, epoch, end, committed, parked: VecDeque::new(), unfinished: None }
    }

    /// The epoch in which this node leads.
    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// The offset that the next change will get.
    pub fn end(&self) -> Offset {
        self.end
    }

    /// Returns the speculative copy: the state once everything appended is committed.
    pub fn machine(&self) -> &M {
        &self.machine
    }

    /// Returns the machine, for setting inputs of its decisions that are not in the log.
    pub fn machine_mut(&mut self) -> &mut M {
        &mut self.machine
    }

    /// Returns the number of parked replies. The caller of an unfinished command is not counted.
    pub fn parked(&self) -> usize {
        self.parked.len()
    }

    /// Decides `command` and applies the outcome to the speculative copy at once. The reply is parked under `token`
    /// until [`Leader::committed`] reaches the log's end after this batch. Returns the batch to append, if any.
    ///
    /// A reply may be ready at once (nothing is in flight and nothing changed): ask [`Leader::ready`] after this.
    ///
    /// # Panics
    /// If the leader [is busy](Leader::is_busy).
    pub fn submit(&mut self, now: Millis, command: M::Command, token: T) -> Option<Batch<M::Change>> {
        assert!(!self.is_busy(), "no command is decided between the steps of another");
        let Decision { changes, reply } =
            self.machine.decide(DecisionContext { now, end: self.end }, command);
        self.machine.apply_all(&changes);
        let base_offset = self.end;
        self.end = self.end.plus(changes.len() as i64);
        debug_assert!(
            self.parked.back().is_none_or(|parked| parked.until <= base_offset),
            "replies wait in the order of their decisions"
        );
        match M::next_step(reply) {
            ControlFlow::Break(reply) => self.parked.push_back(Parked { until: self.end, token, reply }),
            ControlFlow::Continue(next) => self.unfinished = Some((next, token)),
        }
        (!changes.is_empty()).then_some(Batch { base_offset, epoch: self.epoch, changes })
    }

    /// Returns the changes that `command` would make now, without making them.
    pub fn preview(&self, now: Millis, command: M::Command) -> Vec<M::Change> {
        self.machine.decide(DecisionContext { now, end: self.end }, command).changes
    }

    /// Whether the last command has more steps.
    pub fn is_busy(&self) -> bool {
        self.unfinished.is_some()
    }

    /// Decides the next step of the unfinished command, if there is one, as [`Leader::submit`] does the first.
    pub fn resume(&mut self, now: Millis) -> Option<Batch<M::Change>> {
        let (command, token) = self.unfinished.take()?;
        self.submit(now, command, token)
    }

    /// Decides a command only if it changes nothing, which is allowed while the leader is busy. Returns whether its
    /// reply was parked.
    pub fn submit_read(&mut self, now: Millis, command: M::Command, token: T) -> bool {
        let Decision { changes, reply } =
            self.machine.decide(DecisionContext { now, end: self.end }, command);
        if !changes.is_empty() {
            return false;
        }
        let ControlFlow::Break(reply) = M::next_step(reply) else { return false };
        self.parked.push_back(Parked { until: self.end, token, reply });
        true
    }

    /// Returns the machine if the log is committed to its end, so that it can share memory with the committed copy.
    pub fn machine_if_committed(&mut self) -> Option<&mut M> {
        (self.committed == self.end).then_some(&mut self.machine)
    }

    /// Moves the log's end past control records that the quorum has appended itself, which do not change the machine.
    ///
    /// # Panics
    /// If the end goes back, which a leader's log never does.
    pub fn advance_end(&mut self, end: Offset) {
        assert!(end >= self.end, "a leader's log does not shrink: end {end} after {}", self.end);
        self.end = end;
    }

    /// Records that the log is committed up to `committed` (exclusive), and returns [`Leader::ready`]. The committed
    /// offset never moves back.
    pub fn committed(&mut self, committed: Offset) -> Vec<(T, M::Reply)> {
        self.committed = self.committed.max(committed);
        self.ready()
    }

    /// Removes and returns the replies whose changes are committed, in command order.
    pub fn ready(&mut self) -> Vec<(T, M::Reply)> {
        let ready = self.parked.iter().take_while(|parked| parked.until <= self.committed).count();
        self.parked.drain(..ready).map(|parked| (parked.token, parked.reply)).collect()
    }

    /// Gives up leadership and returns every parked token. The replies are dropped, since their changes may or may not
    /// survive. Answer each caller with NOT_CONTROLLER (or NOT_COORDINATOR), so that it retries with the next leader.
    #[must_use = "each token is a waiting caller"]
    pub fn resign(self) -> Vec<T> {
        let unfinished = self.unfinished.map(|(_, token)| token);
        self.parked.into_iter().map(|parked| parked.token).chain(unfinished).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A counter. A command above 9 is rejected with the current count.
    #[derive(Default)]
    struct Counter(i64);

    impl Machine for Counter {
        type Command = i64;
        type Change = i64;
        type Reply = Result<i64, i64>;

        fn decide(&self, at: DecisionContext, command: i64) -> Decision<i64, Result<i64, i64>> {
            assert!(at.now >= Millis(0));
            if command > 9 {
                return Decision::reply(Err(self.0));
            }
            Decision { changes: vec![1; command as usize], reply: Ok(self.0 + command) }
        }

        fn apply(&mut self, change: &i64) {
            self.0 += change;
        }
    }

    fn leader() -> Leader<Counter, &'static str> {
        Leader::new(Counter(0), LeaderEpoch(7), Offset(100), Offset(100))
    }

    #[test]
    fn a_reply_waits_for_its_batch() {
        let mut leader = leader();
        let batch = leader.submit(Millis(1), 3, "three").expect("three changes");
        assert_eq!(
            (batch.base_offset, batch.epoch, batch.changes),
            (Offset(100), LeaderEpoch(7), vec![1, 1, 1])
        );
        assert_eq!(leader.machine().0, 3, "the speculative copy is ahead");
        assert_eq!(leader.ready(), []);
        assert_eq!(leader.committed(Offset(102)), []);
        assert_eq!(leader.committed(Offset(103)), [("three", Ok(3))]);
        assert_eq!(leader.parked(), 0);
    }

    #[test]
    fn a_refusal_waits_for_what_it_read() {
        let mut leader = leader();
        assert_eq!(leader.submit(Millis(1), 10, "early"), None);
        assert_eq!(leader.ready(), [("early", Err(0))], "nothing was in flight");
        leader.submit(Millis(1), 2, "two");
        assert_eq!(leader.submit(Millis(1), 10, "late"), None);
        assert_eq!(leader.ready(), [], "it read the two that are not committed");
        assert_eq!(leader.committed(Offset(102)), [("two", Ok(2)), ("late", Err(2))]);
    }

    #[test]
    fn control_records_take_offsets_too() {
        let mut leader = leader();
        leader.advance_end(Offset(105));
        assert_eq!(leader.submit(Millis(1), 1, "one").map(|batch| batch.base_offset), Some(Offset(105)));
        assert_eq!(leader.committed(Offset(105)), []);
        assert_eq!(leader.committed(Offset(106)), [("one", Ok(1))]);
    }

    #[test]
    fn losing_leadership_returns_all_waiting_callers() {
        let mut leader = leader();
        leader.submit(Millis(1), 1, "one");
        leader.submit(Millis(1), 10, "refused");
        assert_eq!(leader.resign(), ["one", "refused"]);
    }
}
