//! The invariants of share groups (KIP-932, KIP-1191), and the history that they are checked against.
//!
//! The history holds what a group's members sent and received. It is compared with the logs of the topic and of the
//! dead-letter queue, as an ordinary consumer reads them at the end. The brokers' share state is never read. The only
//! fact taken from a broker is its replica's leader epoch, because a deposed leader may still answer from memory.

mod acknowledged_stays;
mod attempts_are_counted;
mod dead_letters;
mod history;
mod log;
mod never_finished_unseen;
mod one_holder;
mod same_bytes;

use crate::Violation;
pub use dead_letters::DeadLetter;
pub use history::{Acknowledgement, Delivery, Exchange, History, LostFetch, Position, Rules, Trail, Verdict};
pub use log::{Content, Entry, Log, entries};

impl History {
    /// Checks all invariants, once the group's lag is zero. `logs` has one entry for each partition, and `letters` are
    /// the group's dead letters. Returns the first violation of each invariant.
    pub fn judge(&self, logs: &[Log], letters: &[DeadLetter]) -> Vec<Violation> {
        let checked = [
            same_bytes::check(self, logs),
            one_holder::check(self),
            acknowledged_stays::check(self),
            attempts_are_counted::check(self, logs),
            never_finished_unseen::check(self, logs),
            dead_letters::check(self, logs, letters),
        ];
        checked.into_iter().filter_map(Result::err).collect()
    }
}

#[cfg(test)]
mod tests;
