//! Runs the tasks of all services, and keeps the one list of their problems (docs/design/services.md).
//!
//! - A service says in a [`Plan`] which tasks this broker should run.
//! - A task that replaces another starts only after the old one, and everything that it spawned, has ended.
//! - A task that fails or panics runs again after a backoff. Its [`Monitor`] keeps the reason and the remedy.
//! - The tasks of a service in `chronik.services.paused` are planned, but never run.

mod describe;
mod monitor;
mod plan;
mod restart;
mod suspended;
#[cfg(test)]
mod tests;

use std::any::Any;
use std::convert::Infallible;
use std::fmt;
use std::future::poll_fn;
use std::sync::{Arc, Weak};
use std::time::Duration;

use chronik_calls::Refusal;
use chronik_coordinator::engine::Engine;
use chronik_runtime::current_task;
use chronik_runtime::env::Env;
use chronik_runtime::metrics::{Family, Page};
use chronik_runtime::panics::{self, Panic};
use chronik_runtime::suspensions::Suspensions;
use chronik_runtime::tasks::Tasks;
use chronik_runtime::wait::Changes;
use chronik_types::lock::Mutex;
use chronik_types::{ErrorCode, Name, PartitionIndex, SortedMap, TopicId};
use futures_util::future::BoxFuture;

use crate::calls::Handlers;
pub use monitor::{Monitor, Problem, Reported};
pub use plan::Plan;

/// For how long a panic is reported, even if its task has recovered.
const PANIC_REPORTED: Duration = Duration::from_mins(10);

/// The service that `chronik.services.paused=all` leaves running: it only creates internal topics.
const NEVER_PAUSED: &str = "topic";

/// A kind of task.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Kind {
    /// The name in logs, metrics and commands, such as `schedule`. The part before the first `-` is the service's name.
    pub name: &'static str,
    /// The kind of thing that each task works on, such as `topic`. This is also the label in metrics.
    pub subject: &'static str,
}

/// Identifies a task on one broker.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TaskId {
    pub kind: Kind,
    /// The name of what the task works on, such as a topic or a mirror. Empty for the only task of its kind.
    pub subject: Name,
    pub part: Part,
}

/// Distinguishes the tasks of one subject.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    Whole,
    Partition(PartitionIndex),
    /// Distinguishes a deleted topic from a new one with the same name.
    Topic(TopicId),
}

/// One run of a task, which continues until it fails or is cancelled.
pub type Run = BoxFuture<'static, Result<Infallible, Problem>>;

/// A background task. The value survives restarts, and requests can look it up with [`Supervisor::task`].
pub trait Task: Any + Send + Sync {
    /// Creates the future for one run. The first call comes from [`Plan::want`], while the task that this one replaces
    /// may still be running. The future is polled only after that task has ended.
    fn run(self: Arc<Self>, context: Context) -> Run;
}

/// The resources that a task gets for one run.
pub struct Context {
    /// Subtasks. They are cancelled when the run ends, and a panic in one of them ends the run.
    pub tasks: Arc<Tasks>,
    pub monitor: Arc<Monitor>,
}

/// The state of a task, for operators.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskStatus {
    pub id: TaskId,
    pub restarts: u64,
    pub problems: Vec<Reported>,
}

/// The tasks of a broker's services.
pub struct Supervisor {
    env: Arc<dyn Env>,
    owner: Arc<Tasks>,
    entries: Mutex<SortedMap<TaskId, Entry>>,
    /// The latest panic of each task, with the elapsed time at which it happened.
    panics: Mutex<SortedMap<TaskId, (Panic, Duration)>>,
    suspensions: Mutex<SortedMap<Kind, Suspensions>>,
    /// The coordinators, whose shards keep their own suspensions.
    coordinators: Arc<Engine>,
    /// `chronik.services.paused`.
    paused: Vec<Name>,
    pub(crate) replans: Changes,
}

struct Entry {
    epoch: Box<dyn Any + Send>,
    /// Weak, because tasks refer to the node.
    task: Weak<dyn Task>,
    owner: Arc<Tasks>,
    monitor: Arc<Monitor>,
}

impl Kind {
    /// A kind with a task for each topic, or for each partition.
    pub const fn per_topic(name: &'static str) -> Kind {
        Kind { name, subject: "topic" }
    }

    /// A kind of which a broker runs at most one task.
    pub const fn single(name: &'static str) -> Kind {
        Kind { name, subject: "" }
    }

    /// Returns the id of the task of this kind for `subject` and `part`.
    pub fn of(self, subject: &Name, part: Part) -> TaskId {
        TaskId { kind: self, subject: Arc::clone(subject), part }
    }

    /// Returns the id of the only task of this kind. It is also the lowest possible id of the kind.
    pub fn only(self) -> TaskId {
        TaskId { kind: self, subject: Name::default(), part: Part::Whole }
    }
}

impl TaskId {
    /// Returns the name that this task shares with all tasks of the same kind and subject, such as `table orders`.
    fn name(&self) -> Name {
        TaskId { part: Part::Whole, ..self.clone() }.to_string().into()
    }
}

impl fmt::Display for TaskId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let TaskId { kind: Kind { name, .. }, subject, part } = self;
        match part {
            _ if subject.is_empty() => f.write_str(name),
            Part::Partition(index) => write!(f, "{name} {subject}-{index}"),
            Part::Whole | Part::Topic(_) => write!(f, "{name} {subject}"),
        }
    }
}

impl Entry {
    fn task<T: Task>(&self) -> Option<Arc<T>> {
        let task: Arc<dyn Any + Send + Sync> = self.task.upgrade()?;
        Some(task.downcast().expect("all tasks of a kind have one type"))
    }
}

impl Supervisor {
    pub(crate) fn new(
        env: &Arc<dyn Env>,
        owner: &Arc<Tasks>,
        coordinators: &Arc<Engine>,
        paused: &[Name],
    ) -> Arc<Supervisor> {
        Arc::new(Supervisor {
            env: Arc::clone(env),
            owner: Arc::clone(owner),
            entries: Mutex::default(),
            panics: Mutex::default(),
            suspensions: Mutex::default(),
            coordinators: Arc::clone(coordinators),
            paused: paused.to_vec(),
            replans: Changes::default(),
        })
    }

    /// Calls every service's `plan` again, after a change that is not in the metadata image.
    pub fn replan(&self) {
        self.replans.notify();
    }

    /// Returns a task, if this broker runs it.
    pub fn task<T: Task>(&self, id: &TaskId) -> Option<Arc<T>> {
        self.entries.lock().get(id)?.task()
    }

    /// Returns the tasks of one kind, in the order of their ids.
    pub fn tasks<T: Task>(&self, kind: Kind) -> Vec<Arc<T>> {
        let entries = self.entries.lock();
        let of_kind = entries.range(kind.only()..).take_while(|(id, _)| id.kind == kind);
        of_kind.filter_map(|(_, entry)| entry.task()).collect()
    }

    /// Runs work outside any plan, and reports its panic under `id`. The caller is responsible for restarting it.
    ///
    /// # Errors
    /// The work has panicked.
    pub async fn catch<T>(&self, id: TaskId, work: impl Future<Output = T>) -> Result<T, Panic> {
        let mut work = Box::pin(work);
        let name = id.name();
        let _noted =
            (!id.subject.is_empty() && !self.is_paused(id.kind)).then(|| self.env.note_running(&name));
        let work = async {
            panics::task_starts(&id.kind.name);
            poll_fn(|cx| {
                panics::works_for(id.kind.name, &id.subject);
                current_task::enter(&name, || work.as_mut().poll(cx))
            })
            .await
        };
        panics::catch_async(&*self.env, work).await.inspect_err(|panic| self.note_panic(&id, panic))
    }

    /// Whether the tasks of this kind must not run.
    pub fn is_paused(&self, kind: Kind) -> bool {
        let service = kind.name.split_once('-').map_or(kind.name, |(service, _)| service);
        service != NEVER_PAUSED && self.paused.iter().any(|paused| [service, "all"].contains(&&**paused))
    }

    /// Adds the handlers that depend on tasks of this kind. If those are paused, the calls are refused, since they
    /// would wait in vain or report an empty state.
    pub fn add_calls(&self, kind: Kind, handlers: &mut Handlers, add: impl FnOnce(&mut Handlers)) {
        if !self.is_paused(kind) {
            return add(handlers);
        }
        let mut paused = Handlers::default();
        add(&mut paused);
        let Problem { reason, remedy } = self.pause_problem();
        handlers.refuse(paused, &Refusal::new(ErrorCode::InvalidRequest, format!("{reason}; {remedy}")));
    }

    fn pause_problem(&self) -> Problem {
        Problem::new(
            format!("this broker was started with chronik.services.paused={}", self.paused.join(",")),
            "once the cause is mended, start it without that setting",
        )
    }

    fn note_panic(&self, id: &TaskId, panic: &Panic) {
        let now = self.env.elapsed();
        let mut panics = self.panics.lock();
        panics.retain(|_, (_, at)| now < *at + PANIC_REPORTED);
        panics.insert(id.clone(), (panic.clone(), now));
    }

    /// Returns the state of every task, and of those that have ended but panicked recently. Suspensions and
    /// `chronik.services.paused` are included as problems.
    pub fn statuses(&self) -> Vec<TaskStatus> {
        let mut all: SortedMap<_, _> =
            self.entries.lock().iter().map(|(id, entry)| (id.clone(), entry.monitor.status())).collect();
        let paused = (!self.paused.is_empty()).then(|| {
            let reported =
                Reported { area: "paused", problem: self.pause_problem(), age: self.env.elapsed() };
            (Kind::single("services").only(), reported)
        });
        for (id, reported) in self.recent_panics().into_iter().chain(self.suspects()).chain(paused) {
            let ended = TaskStatus { id: id.clone(), restarts: 0, problems: Vec::new() };
            all.entry(id).or_insert(ended).problems.push(reported);
        }
        all.into_values().collect()
    }

    /// Returns the latest panic of each task, if it happened in the last ten minutes.
    fn recent_panics(&self) -> Vec<(TaskId, Reported)> {
        let report = |(id, (panic, at)): (&TaskId, &(Panic, Duration))| {
            let age = Some(self.env.elapsed().saturating_sub(*at)).filter(|age| *age < PANIC_REPORTED)?;
            Some((id.clone(), Reported { area: Monitor::PANIC, problem: Problem::from(panic), age }))
        };
        self.panics.lock().iter().filter_map(report).collect()
    }

    /// Returns the tasks' part of the metrics page.
    pub fn metrics(&self) -> Page {
        let statuses = self.statuses();
        let mut page = Page::default();
        let mut family = Family::new(&mut page, "chronik_tasks", "Tasks of services that this broker runs");
        let kinds: Vec<_> = self.entries.lock().keys().map(|id| id.kind.name).collect();
        for same in kinds.chunk_by(PartialEq::eq) {
            family.sample(&[("task", &same[0])], same.len());
        }
        let mut counts: SortedMap<_, usize> = SortedMap::new();
        for TaskStatus { id, problems, .. } in &statuses {
            for reported in problems {
                *counts.entry((id.kind, &id.subject, reported.area)).or_default() += 1;
            }
        }
        let help = "Tasks of services that have a problem in this area of their work";
        let mut family = Family::new(&mut page, "chronik_task_problems", help);
        for ((kind, subject, area), count) in counts {
            let labels: [(&str, &dyn fmt::Display); 3] =
                [("task", &kind.name), ("area", &area), (kind.subject, subject)];
            family.sample(if kind.subject.is_empty() { &labels[..2] } else { &labels }, count);
        }
        page
    }
}
