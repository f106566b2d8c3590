//! Reconciles the tasks that a broker runs with those that its services want.
//!
//! This is mark and sweep. A service marks the tasks that a change may affect ([`Plan::review`]), and then declares
//! those that should run ([`Plan::want`]). The other marked tasks are cancelled. Unmarked tasks are not visited, so the
//! cost depends on the size of the change, not of the cluster.

use std::convert::Infallible;
use std::sync::Arc;

use chronik_runtime::tasks::Tasks;
use chronik_types::{Name, SortedSet};

use super::restart::{Attempt, Supervised};
use super::{Context, Entry, Kind, Monitor, Part, Problem, Run, Supervisor, Task, TaskId};

/// The tasks that are to end and to start.
pub struct Plan {
    supervisor: Arc<Supervisor>,
    /// The tasks under review that have not been wanted so far.
    unwanted: SortedSet<TaskId>,
    ending: Vec<Arc<Tasks>>,
    starting: Vec<(Supervised, Attempt)>,
}

/// A task that keeps nothing between its runs.
struct Stateless(Box<dyn Fn(Context) -> Run + Send + Sync>);

impl Task for Stateless {
    fn run(self: Arc<Self>, context: Context) -> Run {
        self.0(context)
    }
}

impl Plan {
    pub(crate) fn new(supervisor: &Arc<Supervisor>) -> Plan {
        let supervisor = Arc::clone(supervisor);
        Plan { supervisor, unwanted: SortedSet::new(), ending: Vec::new(), starting: Vec::new() }
    }

    /// Ends all tasks of a kind, except those that are wanted after this call.
    pub fn review(&mut self, kind: Kind) {
        self.review_from(kind.only(), |id| id.kind == kind);
    }

    /// Like [`Plan::review`], for the tasks of one topic or other subject.
    pub fn review_subject(&mut self, kind: Kind, subject: &Name) {
        self.review_from(kind.of(subject, Part::Whole), |id| id.kind == kind && id.subject == *subject);
    }

    fn review_from(&mut self, first: TaskId, is_reviewed: impl Fn(&TaskId) -> bool) {
        let entries = self.supervisor.entries.lock();
        self.unwanted.extend(entries.range(first..).map(|(id, _)| id.clone()).take_while(is_reviewed));
    }

    /// Declares that a task should run, and returns it. A running task with an equal `epoch` is kept; otherwise
    /// `create` makes a new one. The epoch is any value whose change must replace the task, such as a topic id and a
    /// leader epoch.
    pub fn want<T: Task, E: PartialEq + Send + 'static>(
        &mut self,
        id: TaskId,
        epoch: E,
        create: impl FnOnce(Arc<Monitor>) -> T,
    ) -> Arc<T> {
        self.unwanted.remove(&id);
        let is_current = |entry: &&Entry| entry.epoch.downcast_ref() == Some(&epoch);
        if let Some(task) = self.supervisor.entries.lock().get(&id).filter(is_current).and_then(Entry::task) {
            return task;
        }
        let monitor = Monitor::new(id.clone(), &self.supervisor.env);
        let task = Arc::new(create(Arc::clone(&monitor)));
        let supervised = Supervised {
            supervisor: Arc::clone(&self.supervisor),
            task: Arc::<T>::clone(&task),
            owner: self.supervisor.owner.child(),
            monitor: Arc::clone(&monitor),
        };
        let attempt = supervised.prepare();
        let owner = Arc::clone(&supervised.owner);
        let entry = Entry { epoch: Box::new(epoch), task: Arc::downgrade(&supervised.task), owner, monitor };
        self.ending.extend(self.supervisor.entries.lock().insert(id, entry).map(|former| former.owner));
        self.starting.push((supervised, attempt));
        task
    }

    /// Like [`Plan::want`], for a task that is just a function of its service.
    pub fn want_fn<S: Send + Sync + 'static, F>(
        &mut self,
        id: TaskId,
        epoch: impl PartialEq + Send + 'static,
        service: &Arc<S>,
        run: impl Fn(Arc<S>, Context) -> F + Send + Sync + 'static,
    ) where
        F: Future<Output = Result<Infallible, Problem>> + Send + 'static,
    {
        let service = Arc::clone(service);
        let run = move |context| Box::pin(run(Arc::clone(&service), context)) as Run;
        self.want(id, epoch, |_| Stateless(Box::new(run)));
    }

    /// Ends the tasks that are not wanted or are replaced, and only then starts the new ones.
    pub(crate) async fn carry_out(mut self) {
        for id in &self.unwanted {
            self.ending.extend(self.supervisor.entries.lock().remove(id).map(|entry| entry.owner));
        }
        for owner in &self.ending {
            owner.cancel();
        }
        for owner in &self.ending {
            owner.end().await;
        }
        for (supervised, attempt) in self.starting {
            Arc::clone(&supervised.owner).spawn(supervised.keep_running(attempt));
        }
    }
}
