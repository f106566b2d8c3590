//! Tasks with an owner, which cancels them and can wait until they have ended.
//!
//! This is the only way to spawn: [`Env::spawn`] takes an [`OwnedTask`], which other crates cannot construct. Owners
//! form a tree with the node at its root, so ending the node's tasks ends those of all its parts.
//!
//! A cancelled task is dropped at the `await` where it is suspended. Blocking work that it has started runs to its end.
//! A task's panic ends the node, unless an owner catches it or the task serves a connection.

use std::panic::Location;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use chronik_types::lock::Mutex;
use chronik_types::{ErrorCode, Name, SortedMap};

use crate::current_task;
use crate::env::{Env, OwnedTask, Task};
use crate::panics::{self, Panic};
use crate::wait::{Changes, Wait};

/// The tasks of one owner: a node, its coordinators, or a shard.
pub struct Tasks {
    parent: Parent,
    on_panic: Option<OnPanic>,
    /// The name under which its tasks run, for [`current_task`].
    name: Option<Name>,
    state: Mutex<TasksState>,
    ended: Changes,
}

type OnPanic = Arc<dyn Fn(Panic) + Send + Sync>;

enum Parent {
    Env(Arc<dyn Env>),
    Tasks(Arc<Tasks>),
}

#[derive(Default)]
struct TasksState {
    is_cancelled: bool,
    next_id: u64,
    /// The cancellation signal of each running task.
    running: SortedMap<u64, Arc<Wait>>,
}

impl Tasks {
    /// Creates the root of a tree of owners.
    pub fn new(env: Arc<dyn Env>) -> Arc<Tasks> {
        Tasks::below(Parent::Env(env), None, None)
    }

    /// Creates a child owner that can be ended separately. Ending this owner also ends the child's tasks.
    pub fn child(self: &Arc<Self>) -> Arc<Tasks> {
        Tasks::below(Parent::Tasks(Arc::clone(self)), None, None)
    }

    /// Like [`Tasks::child`], but panics in the tasks of the child and its descendants are passed to `on_panic`. If
    /// `name` is given, [`current_task`] reports it while those tasks run.
    pub fn catching_child(
        self: &Arc<Self>,
        name: Option<Name>,
        on_panic: impl Fn(Panic) + Send + Sync + 'static,
    ) -> Arc<Tasks> {
        let on_panic = self.survives_panics().then(|| Arc::new(on_panic) as _);
        Tasks::below(Parent::Tasks(Arc::clone(self)), on_panic, name)
    }

    fn survives_panics(&self) -> bool {
        match &self.parent {
            Parent::Env(env) => env.survives_panics(),
            Parent::Tasks(parent) => parent.survives_panics(),
        }
    }

    fn below(parent: Parent, on_panic: Option<OnPanic>, name: Option<Name>) -> Arc<Tasks> {
        Arc::new(Tasks { parent, on_panic, name, state: Mutex::default(), ended: Changes::default() })
    }

    /// Runs a task until it completes or is cancelled. After [`Tasks::cancel`], the task is dropped without being
    /// polled.
    #[track_caller]
    pub fn spawn(self: &Arc<Self>, task: impl Future<Output = ()> + Send + 'static) {
        self.spawn_boxed(Box::pin(task), Some(Location::caller()), self.on_panic.is_some());
    }

    /// Like [`Tasks::spawn`], for a task that serves one connection. Its panic only closes that connection.
    #[track_caller]
    pub fn spawn_connection(self: &Arc<Self>, task: impl Future<Output = ()> + Send + 'static) {
        self.spawn_boxed(Box::pin(task), Some(Location::caller()), self.survives_panics());
    }

    fn spawn_boxed(self: &Arc<Self>, task: Task, origin: Option<&'static Location<'static>>, catches: bool) {
        let cancelled = Wait::new();
        let id = {
            let mut state = self.state.lock();
            if state.is_cancelled {
                return;
            }
            let id = state.next_id;
            state.next_id += 1;
            state.running.insert(id, Arc::clone(&cancelled));
            id
        };
        let entry = Entry { owner: Arc::clone(self), id };
        let running = Box::pin(Running { task, origin, catches, cancelled, entry });
        match &self.parent {
            Parent::Env(env) => env.spawn(OwnedTask(running)),
            Parent::Tasks(parent) => parent.spawn_boxed(running, None, parent.on_panic.is_some()),
        }
    }

    /// Cancels every task, and those that are spawned later. Does not wait for them.
    pub fn cancel(&self) {
        let mut state = self.state.lock();
        state.is_cancelled = true;
        let running: Vec<_> = state.running.values().cloned().collect();
        drop(state);
        for cancelled in running {
            cancelled.complete(ErrorCode::None);
        }
    }

    /// Cancels every task and waits until all have been dropped. None of this owner's tasks may call this, because it
    /// would cancel itself.
    pub async fn end(&self) {
        self.cancel();
        loop {
            let ended = self.ended.next();
            if self.state.lock().running.is_empty() {
                return;
            }
            ended.over().await;
        }
    }
}

struct Running {
    task: Task,
    /// Where it was spawned, until it is first polled.
    origin: Option<&'static Location<'static>>,
    catches: bool,
    cancelled: Arc<Wait>,
    /// Declared last, so that it is dropped last: the task has then released what it holds before its owner learns of
    /// its end.
    entry: Entry,
}

impl Future for Running {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let Running { task, origin, catches, cancelled, entry } = &mut *self;
        if cancelled.poll(cx).is_ready() {
            return Poll::Ready(());
        }
        let mut poll = || {
            if let Some(origin) = origin.take() {
                panics::task_starts(origin);
            }
            match &entry.owner.name {
                Some(name) => current_task::enter(name, || task.as_mut().poll(cx)),
                None => task.as_mut().poll(cx),
            }
        };
        if !*catches {
            return poll();
        }
        panics::catch(poll).unwrap_or_else(|panic| {
            if let Some(on_panic) = &entry.owner.on_panic {
                on_panic(panic);
            }
            Poll::Ready(())
        })
    }
}

/// Removes a task from its owner, whether it completed, was cancelled or panicked.
struct Entry {
    owner: Arc<Tasks>,
    id: u64,
}

impl Drop for Entry {
    fn drop(&mut self) {
        let mut state = self.owner.state.lock();
        state.running.remove(&self.id);
        let has_ended = state.is_cancelled && state.running.is_empty();
        drop(state);
        if has_ended {
            self.owner.ended.notify();
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::task::Waker;

    use super::*;
    use crate::test_env::TestEnv;

    /// Spawns a task that never completes. The task is alive as long as the result has a strong reference.
    fn spawn_endless(tasks: &Arc<Tasks>) -> std::sync::Weak<()> {
        let held = Arc::new(());
        let alive = Arc::downgrade(&held);
        tasks.spawn(async move {
            std::future::pending::<()>().await;
            drop(held);
        });
        alive
    }

    #[test]
    fn a_child_ends_alone_and_with_its_parent() {
        let env = Arc::new(TestEnv::default());
        let root = Tasks::new(Arc::<TestEnv>::clone(&env));
        let first = root.child();
        let second = root.child();
        let tasks = [&root, &first, &second].map(spawn_endless);
        let alive = || tasks.each_ref().map(|task| task.strong_count());
        first.cancel();
        env.run_spawned();
        assert_eq!(alive(), [1, 0, 1]);

        let mut ending = pin!(root.end());
        let mut cx = Context::from_waker(Waker::noop());
        assert!(ending.as_mut().poll(&mut cx).is_pending(), "the tasks have not been dropped yet");
        env.run_spawned();
        assert!(ending.poll(&mut cx).is_ready());
        assert_eq!(alive(), [0, 0, 0]);
        assert_eq!(spawn_endless(&second).strong_count(), 0, "nothing starts after the end");
    }
}
