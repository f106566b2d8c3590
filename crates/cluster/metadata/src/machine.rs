//! The trait of a replicated state machine: `decide` turns a command into changes, and only `apply` modifies the state.
//!
//! A machine has no clock, no randomness and no I/O: the time and the log's end are in [`DecisionContext`], random bits
//! arrive inside the command. The log holds changes, never commands. So all nodes reach the same state, even if they
//! run releases that would decide a command differently.

use std::ops::ControlFlow;

use chronik_types::{Millis, Offset};

/// The inputs of a decision that a pure machine cannot obtain by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DecisionContext {
    /// The wall-clock time, for timestamps in the changes.
    pub now: Millis,
    /// The log's end when deciding: the offset that the first of the decision's changes will get. Kafka takes a
    /// broker's epoch from it (KIP-631).
    pub end: Offset,
}

/// The outcome of a command: the changes to log, and the reply to send once they are committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision<C, R> {
    /// The changes, in order; empty if the state is to stay as it is.
    pub changes: Vec<C>,
    /// The answer, refusals included.
    pub reply: R,
}

impl<C, R> Decision<C, R> {
    /// Creates a decision that has a reply but no changes.
    pub fn reply(reply: R) -> Self {
        Decision { changes: Vec::new(), reply }
    }
}

/// A replicated state machine. Pure: no clock, no randomness, no I/O.
pub trait Machine {
    /// A request to the machine.
    type Command;
    /// A record in the machine's log.
    type Change;
    /// The response to a command.
    type Reply;

    /// Computes the changes and the reply for a command, without modifying the state.
    fn decide(&self, at: DecisionContext, command: Self::Command) -> Decision<Self::Change, Self::Reply>;

    /// The only way the state changes. It cannot fail: a change that does not fit this state is a bug and
    /// panics.
    fn apply(&mut self, change: &Self::Change);

    /// Calls [`Machine::apply`] for each change. A machine can override this with a faster implementation.
    fn apply_all(&mut self, changes: &[Self::Change]) {
        for change in changes {
            self.apply(change);
        }
    }

    /// Returns `Break` for a final reply, or `Continue` with the next step of a multi-step command. That step must be
    /// decided before any other command changes the state.
    fn next_step(reply: Self::Reply) -> ControlFlow<Self::Reply, Self::Command> {
        ControlFlow::Break(reply)
    }
}
