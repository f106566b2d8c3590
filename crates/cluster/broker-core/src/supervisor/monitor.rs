//! The problems of one task. Each is logged here when it appears and when it clears, so tasks need not log them.

use std::sync::Arc;
use std::time::Duration;

use chronik_runtime::backoff::Backoff;
use chronik_runtime::env::Env;
use chronik_runtime::panics::Panic;
use chronik_types::SortedMap;
use chronik_types::lock::Mutex;

use super::{TaskId, TaskStatus};

const BACKOFF: Backoff = Backoff::from_millis(20, 2500);
/// This many failures in a row are not reported. Most are caused by leader changes that the broker is about to learn
/// of.
const QUIET_FAILURES: u32 = 4;

/// Why work is not done, and what an operator can do about it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    pub reason: String,
    pub remedy: String,
}

/// A problem that a task has at present.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reported {
    /// The part of the task's work that fails.
    pub area: &'static str,
    pub problem: Problem,
    /// For how long the area has had a problem.
    pub age: Duration,
}

/// Keeps the problems of a task across its restarts.
pub struct Monitor {
    pub(super) id: TaskId,
    env: Arc<dyn Env>,
    state: Mutex<MonitorState>,
}

#[derive(Default)]
struct MonitorState {
    /// The current problems by area, each with the elapsed time at which it began.
    problems: SortedMap<&'static str, (Problem, Duration)>,
    restarts: u64,
    /// The runs that have failed since the task last made progress.
    failures: u32,
}

impl Problem {
    pub fn new(reason: impl ToString, remedy: impl ToString) -> Problem {
        Problem { reason: reason.to_string(), remedy: remedy.to_string() }
    }
}

impl From<&Panic> for Problem {
    fn from(panic: &Panic) -> Problem {
        Problem::new(panic, "it is restarted, but this is a bug: report it with `chronik debug bundle`")
    }
}

impl Monitor {
    /// The area of an error that a run returns.
    pub const RUN: &str = "run";
    /// The area of a recent panic.
    pub const PANIC: &str = chronik_calls::task::PANIC;

    pub(super) fn new(id: TaskId, env: &Arc<dyn Env>) -> Arc<Monitor> {
        Arc::new(Monitor { id, env: Arc::clone(env), state: Mutex::default() })
    }

    /// Sets or clears the problem of an area in which the task keeps trying by itself.
    pub fn report(&self, area: &'static str, problem: Option<Problem>) {
        let mut state = self.state.lock();
        let since = state.problems.remove(area).map(|(_, since)| since);
        match (&problem, since) {
            (Some(Problem { reason, remedy }), None) => tracing::warn!(area, remedy, "{}: {reason}", self.id),
            (None, Some(_)) => tracing::info!(area, "{}: the problem has ended", self.id),
            _ => {}
        }
        if let Some(problem) = problem {
            state.problems.insert(area, (problem, since.unwrap_or_else(|| self.env.elapsed())));
        }
    }

    /// Records that the task is healthy: clears the error of its earlier runs, and resets the restart backoff.
    pub fn note_progress(&self) {
        if std::mem::take(&mut self.state.lock().failures) > 0 {
            self.report(Monitor::RUN, None);
        }
    }

    /// Whether so many runs in a row have failed that the next failure is reported.
    pub fn keeps_failing(&self) -> bool {
        self.state.lock().failures >= QUIET_FAILURES
    }

    /// Returns the reason of the problem in an area.
    pub fn reason(&self, area: &str) -> Option<String> {
        self.state.lock().problems.get(area).map(|(problem, _)| problem.reason.clone())
    }

    pub fn status(&self) -> TaskStatus {
        let state = self.state.lock();
        let problems = state.problems.iter().map(|(area, (problem, since))| Reported {
            area,
            problem: problem.clone(),
            age: self.env.elapsed().saturating_sub(*since),
        });
        TaskStatus { id: self.id.clone(), restarts: state.restarts, problems: problems.collect() }
    }

    /// Notes why a run has ended, and returns the pause before the next.
    pub(super) fn note_failure(&self, problem: Problem) -> Duration {
        if self.keeps_failing() {
            self.report(Monitor::RUN, Some(problem));
        } else {
            tracing::debug!("{} is restarted: {}", self.id, problem.reason);
        }
        let mut state = self.state.lock();
        let pause = BACKOFF.after(state.failures);
        state.failures = state.failures.saturating_add(1);
        state.restarts += 1;
        pause
    }

    /// Records a panic. Drops the problems that the run had reported, because the next run might never clear them.
    pub(super) fn note_panic(&self) {
        let mut state = self.state.lock();
        state.problems.retain(|area, _| *area == Monitor::RUN);
        state.restarts += 1;
    }
}
