//! The environment of this crate's unit tests: clocks that the test sets, and tasks that run when the test says so.

use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::task::{Context, Waker};
use std::time::Duration;

use chronik_types::Millis;
use chronik_types::lock::Mutex;

use crate::env::{Blocking, Connecting, Destination, Env, OwnedTask, Task, Urgency};

#[derive(Default)]
pub(crate) struct TestEnv {
    pub(crate) now_ms: AtomicI64,
    pub(crate) elapsed_secs: AtomicU64,
    spawned: Mutex<Vec<Task>>,
}

impl TestEnv {
    /// Polls every task once, and drops those that have completed.
    pub(crate) fn run_spawned(&self) {
        let mut cx = Context::from_waker(Waker::noop());
        self.spawned.lock().retain_mut(|task| task.as_mut().poll(&mut cx).is_pending());
    }
}

impl Env for TestEnv {
    fn now(&self) -> Millis {
        Millis(self.now_ms.load(Ordering::Relaxed))
    }
    fn elapsed(&self) -> Duration {
        Duration::from_secs(self.elapsed_secs.load(Ordering::Relaxed))
    }
    fn random(&self) -> u128 {
        0
    }
    fn sleep(&self, _: Duration) -> Task {
        Box::pin(std::future::pending())
    }
    fn spawn(&self, task: OwnedTask) {
        self.spawned.lock().push(task.into_future());
    }
    fn connect(&self, _: &str, _: u16, _: Destination) -> Connecting {
        Box::pin(std::future::pending())
    }
    fn block(&self, _: Urgency, work: Blocking) {
        work();
    }
    fn halt(&self, reason: &str) {
        panic!("{reason}");
    }
}
