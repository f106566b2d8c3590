//! Reports the groups, transactional ids and users that have caused panics, as problems of the task that serves them.

use std::time::Duration;

use chronik_calls::task::SUSPENDED;
use chronik_coordinator::engine::Coordinator;
use chronik_coordinator::group::Groups;
use chronik_runtime::owner::Party;
use chronik_runtime::suspensions::{Record, Suspect, Suspensions};
use chronik_types::Name;

use super::{Kind, Monitor, PANIC_REPORTED, Part, Problem, Reported, Supervisor, TaskId};

/// The longest suspension of a task that is started by client requests. It can be short, because such a task restarts
/// alone, and its panics interrupt nobody else.
const PAUSE_MAX: Duration = Duration::from_mins(1);
/// Reported names are truncated to this length, because a client can choose a name of up to 32 KiB.
const NAME_BYTES_MAX: usize = 256;

impl Supervisor {
    /// Calls `work` with the suspensions of `kind`, a kind of task that is started by client requests.
    pub fn with_suspensions<T>(&self, kind: Kind, work: impl FnOnce(&mut Suspensions) -> T) -> T {
        work(self.suspensions.lock().entry(kind).or_insert_with(|| Suspensions::new(PAUSE_MAX)))
    }

    /// Returns the current suspensions, and the groups, transactional ids and users that have recently caused a panic
    /// without being suspended.
    pub(super) fn suspects(&self) -> Vec<(TaskId, Reported)> {
        let now = self.env.elapsed();
        let mut all = Vec::new();
        for it in self.coordinators.incidents() {
            all.extend(report(
                Kind { name: it.coordinator, subject: it.subject },
                &it.suspect,
                &it.record,
                now,
            ));
        }
        for (kind, suspensions) in &*self.suspensions.lock() {
            all.extend(
                suspensions.records().filter_map(|(suspect, record)| report(*kind, suspect, record, now)),
            );
        }
        all
    }
}

fn report(kind: Kind, suspect: &Suspect, record: &Record, now: Duration) -> Option<(TaskId, Reported)> {
    let of_user = |name: &str| Kind { subject: "user", ..kind }.of(&shortened(name), Part::Whole);
    let (id, what) = match suspect {
        Suspect::Subject(name) => (kind.of(&shortened(name), Part::Whole), kind.subject.replace('_', " ")),
        Suspect::User(Party::User(name)) => (of_user(name), "user".to_owned()),
        Suspect::User(Party::Anonymous(address)) => (of_user(&address.to_string()), "address".to_owned()),
        Suspect::User(_) | Suspect::Unknown => (Kind::single(kind.name).only(), String::new()),
    };
    let age = now.saturating_sub(record.at);
    let Some(left) = record.until.and_then(|until| until.checked_sub(now)) else {
        let reported = Reported { area: Monitor::PANIC, problem: Problem::from(&record.latest), age };
        return (age < PANIC_REPORTED).then_some((id, reported));
    };
    let reason = format!(
        "this {what} is suspended for another {} s and loses nothing. It has caused {} panics, the last one: {}",
        left.as_secs() + 1,
        record.count,
        record.latest.message
    );
    let is_deletable = what == "group" && kind.name == Groups::NAME;
    let deletion = if is_deletable { " Deleting the group also ends it." } else { "" };
    let remedy = format!(
        "this is a bug: report it with `chronik debug bundle`, and stop the client or undo the setting that causes it. \
         The suspension ends by itself, or with a restart of the broker.{deletion}"
    );
    Some((id, Reported { area: SUSPENDED, problem: Problem { reason, remedy }, age }))
}

fn shortened(name: &str) -> Name {
    name[..name.floor_char_boundary(NAME_BYTES_MAX)].into()
}
