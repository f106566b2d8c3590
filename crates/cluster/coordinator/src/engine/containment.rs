//! Keeps a request that causes a panic from crashing its shard again and again.
//!
//! A shard reloads its log after a panic. It remembers the panic across reloads, and suspends the *subject* (the group
//! or transactional id) or the user that keeps causing panics. During a suspension, the shard handles their requests
//! only if [`Work::is_served_while_suspended`] is set, and that kind of request has not panicked itself. So a
//! suspension bounds the number of reloads.

use std::time::Duration;

use chronik_runtime::owner::Party;
use chronik_runtime::panics::Panic;
use chronik_runtime::suspensions::{Record, Suspect, Suspensions};
use chronik_types::lock::Mutex;
use chronik_types::{ErrorCode, Millis, Name, SortedSet};

use super::Coordinator;

/// Describes a piece of work that a shard does under its lock, so that a panic can be attributed.
#[derive(Clone, Debug)]
pub struct Work {
    /// The name of the request.
    pub kind: &'static str,
    /// The group or transactional id that the request is for.
    pub subject: Option<Name>,
    pub is_served_while_suspended: bool,
}

impl Work {
    /// Any work that is not a request, such as timers, commits and loading.
    pub(super) const BACKGROUND: Work =
        Work { kind: "background", subject: None, is_served_while_suspended: true };
}

/// The suspensions of one partition, for as long as this broker leads it.
pub(super) struct Containment(Mutex<Suspensions>);

impl Containment {
    pub(super) fn new() -> Containment {
        Containment(Mutex::new(Suspensions::new(Duration::MAX)))
    }

    /// Checks that no suspension forbids the request. Returns true if its subject or user is suspended, and the request
    /// is allowed nevertheless.
    ///
    /// Errors: `COORDINATOR_LOAD_IN_PROGRESS`, which clients retry after a pause.
    pub(super) fn admit(&self, work: &Work, user: Option<&Party>) -> Result<bool, ErrorCode> {
        let suspensions = self.0.lock();
        let in_force = suspensions.in_force(work.subject.as_ref(), user);
        let allows = |record: &&Record| work.is_served_while_suspended && !record.has_panicked_in(work.kind);
        in_force
            .iter()
            .all(allows)
            .then_some(!in_force.is_empty())
            .ok_or(ErrorCode::CoordinatorLoadInProgress)
    }

    pub(super) fn note_writer<C: Coordinator>(&self, coordinator: &C, subject: &Name, user: &Party) {
        self.0.lock().note_writer(subject, user, |subject| coordinator.has(subject));
    }

    pub(super) fn writer(&self, subject: &Name) -> Option<Party> {
        self.0.lock().writer(subject).cloned()
    }

    /// Counts a panic against its subject and a user. `sender` is the user who sent the request, and `is_write` is
    /// whether the request may write. For a read, the subject's last writer is blamed if known, since a reader did not
    /// cause the state. Returns whether any subject or user could be blamed.
    pub(super) fn note_panic(
        &self,
        clock: Millis,
        work: &Work,
        (sender, is_write): (Option<&Party>, bool),
        panic: &Panic,
    ) -> bool {
        let mut suspensions = self.0.lock();
        let subject = panic.subject.as_ref().or(work.subject.as_ref());
        let writer = subject.and_then(|subject| suspensions.writer(subject));
        let user = if is_write { sender.or(writer) } else { writer.or(sender) }.cloned();
        suspensions.note_panic(elapsed(clock), subject, user.as_ref(), work.kind, panic);
        subject.is_some() || user.is_some()
    }

    pub(super) fn forget(&self, subject: &Name) {
        self.0.lock().forget(subject);
    }

    /// Ends the suspensions that have run out. Returns the subjects whose timers must not run, and the time at which
    /// the next suspension ends.
    pub(super) fn review<C: Coordinator>(&self, clock: Millis) -> (SortedSet<Name>, Option<Millis>) {
        let mut suspensions = self.0.lock();
        suspensions.end_due(elapsed(clock));
        let stops_timers = |record: &Record| {
            !C::KEEPS_TIMERS_WHILE_SUSPENDED || record.has_panicked_in(Work::BACKGROUND.kind)
        };
        (suspensions.subjects(stops_timers), suspensions.next_end().map(|end| Millis(end.as_millis() as i64)))
    }

    pub(super) fn records(&self) -> Vec<(Suspect, Record)> {
        self.0.lock().records().map(|(suspect, record)| (suspect.clone(), record.clone())).collect()
    }
}

fn elapsed(clock: Millis) -> Duration {
    Duration::from_millis(clock.0.unsigned_abs())
}
