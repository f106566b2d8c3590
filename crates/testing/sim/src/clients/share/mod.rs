//! Simulated share consumers (KIP-932). They accept, release, reject and renew records, ignore some, and crash, freeze
//! beyond their locks, leave and abandon fetches.
//!
//! [`member`] is a consumer's main loop, and [`session`] its share session with one broker. [`admin`] sets the groups
//! up and waits for their lag to vanish, and [`logs`] writes and reads the topic. What the members see is recorded in a
//! [`History`], which the [invariants](crate::invariants::share) check at the end.

mod admin;
mod cases;
mod logs;
mod member;
mod session;

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use chronik_types::Name;

use crate::invariants::share::{DeadLetter, History, Log, Rules};
pub use admin::{DEAD_LETTERS, Obstacle};
pub use cases::{Case, Cases};

/// The client id that has a `consumer_byte_rate` quota.
const LIMITED_CLIENT: &str = "limited";

/// A share group. Clones share its recorded history.
#[derive(Clone)]
pub struct ShareGroup {
    name: Name,
    /// The group's settings.
    pub rules: Rules,
    known: Arc<Mutex<Known>>,
}

struct Known {
    history: History,
    cases: Cases,
    /// The members behave well from now on, and accept every record.
    is_calm: bool,
    violations: Vec<String>,
}

impl ShareGroup {
    /// A group without members.
    pub fn new(name: &'static str, rules: Rules) -> ShareGroup {
        let history = History::new(rules);
        let cases = Cases::default();
        let known = Known { history, cases, is_calm: false, violations: Vec::new() };
        ShareGroup { name: name.into(), rules, known: Arc::new(Mutex::new(known)) }
    }

    fn lock(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes the members accept every record, and stops them from crashing, freezing and leaving.
    pub fn calm_down(&self) {
        self.lock().is_calm = true;
    }

    fn is_calm(&self) -> bool {
        self.lock().is_calm
    }

    fn note(&self, what: &str) -> String {
        let line = format!("group {}: {what}", &*self.name);
        crate::journal::note(&line);
        line
    }

    fn violated(&self, what: &str) {
        let line = self.note(what);
        self.lock().violations.push(line);
    }

    /// Returns the violations that the members found in single responses.
    pub fn violations(&self) -> Vec<String> {
        self.lock().violations.clone()
    }

    /// Checks the group's history against the topic's logs and the dead letters of all groups, and counts what it
    /// contains. Returns the violations.
    pub fn judge(&self, logs: &[Log], letters: &[DeadLetter], cases: &mut Cases) -> Vec<String> {
        let known = self.lock();
        let letters: Vec<DeadLetter> =
            letters.iter().filter(|letter| *letter.group == *self.name).cloned().collect();
        cases.add(&known.cases);
        cases.add(&Cases::of(&known.history, logs, &letters));
        let found = known.history.judge(logs, &letters);
        found
            .iter()
            .map(|violation| format!("group {}: {violation}; {:?}", &*self.name, self.rules))
            .collect()
    }
}
