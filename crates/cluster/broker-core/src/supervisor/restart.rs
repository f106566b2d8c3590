//! Restarts a task after each failure or panic, with a backoff, until it is cancelled.

use std::sync::Arc;
use std::time::Duration;

use chronik_runtime::backoff::Backoff;
use chronik_runtime::panics::Panic;
use chronik_runtime::tasks::Tasks;
use chronik_runtime::wait::{Wait, run_until};
use chronik_types::ErrorCode;

use super::{Context, Monitor, Run, Supervisor, Task};

/// The backoff after a panic. It grows longer than after a failure, because panics tend to recur and each is logged.
const PANIC_BACKOFF: Backoff = Backoff::from_millis(100, 60_000);
/// A run that lasts this long resets the panic backoff.
const STABLE_AFTER: Duration = Duration::from_mins(1);

/// A task, and the state that is kept across its restarts.
pub(super) struct Supervised {
    pub(super) supervisor: Arc<Supervisor>,
    pub(super) task: Arc<dyn Task>,
    pub(super) owner: Arc<Tasks>,
    pub(super) monitor: Arc<Monitor>,
}

/// A run that has not begun.
pub(super) struct Attempt {
    run: Run,
    children: Arc<Tasks>,
    child_panicked: Arc<Wait>,
}

impl Supervised {
    pub(super) fn prepare(&self) -> Attempt {
        let child_panicked = Wait::new();
        let signal = Arc::clone(&child_panicked);
        let supervisor = Arc::clone(&self.supervisor);
        let id = self.monitor.id.clone();
        let children = self.owner.catching_child(Some(id.name()), move |panic: Panic| {
            supervisor.note_panic(&id, &panic);
            signal.complete(ErrorCode::None);
        });
        let context = Context { tasks: Arc::clone(&children), monitor: Arc::clone(&self.monitor) };
        Attempt { run: Arc::clone(&self.task).run(context), children, child_panicked }
    }

    pub(super) async fn keep_running(self, mut attempt: Attempt) {
        let env = &*self.supervisor.env;
        if self.supervisor.is_paused(self.monitor.id.kind) {
            self.monitor.report(Monitor::RUN, Some(self.supervisor.pause_problem()));
            return std::future::pending().await;
        }
        let mut panic_backoff = PANIC_BACKOFF;
        loop {
            let began = env.elapsed();
            let run = self.supervisor.catch(self.monitor.id.clone(), attempt.run);
            let ended = run_until(run, attempt.child_panicked.over()).await;
            attempt.children.end().await;
            if env.elapsed().saturating_sub(began) >= STABLE_AFTER {
                panic_backoff.reset();
            }
            let pause = match ended {
                Some(Ok(Err(problem))) => self.monitor.note_failure(problem),
                Some(Err(_)) | None => {
                    self.monitor.note_panic();
                    panic_backoff.fail()
                }
            };
            env.sleep(pause).await;
            attempt = self.prepare();
        }
    }
}
