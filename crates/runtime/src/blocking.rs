//! Runs blocking disk work on another thread and awaits its result.

use std::future::{Future, poll_fn};
use std::sync::Arc;

use chronik_types::ErrorCode;
use parking_lot::Mutex;

use crate::env::{Blocking, Env, Urgency};
use crate::wait::Wait;

/// Runs `work` in the background and yields what it returns. The work is started at once and runs to its end even if
/// the future is dropped.
pub fn run<T: Send + 'static>(
    env: &dyn Env,
    work: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = T> + Send {
    run_as(env, Urgency::Background, work)
}

/// Like [`run`], with the given urgency.
pub fn run_as<T: Send + 'static>(
    env: &dyn Env,
    urgency: Urgency,
    work: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = T> + Send {
    submit(move |job| env.block(urgency, job), work)
}

/// Passes `work` to `queue` as a job, and yields what it returns.
pub(crate) fn submit<T: Send + 'static>(
    queue: impl FnOnce(Blocking),
    work: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = T> + Send {
    let outcome = Arc::new(Outcome { wait: Wait::new(), result: Mutex::new(None) });
    let done = Done(Arc::clone(&outcome));
    let run = move || {
        let result = work();
        *done.0.result.lock() = Some(result);
    };
    queue(Box::new(run));
    async move {
        poll_fn(|cx| outcome.wait.poll(cx)).await;
        let result = outcome.result.lock().take();
        result.expect("the work ends with a result, or with a panic, which then goes on here")
    }
}

/// What a job shares with the future that waits for it.
struct Outcome<T> {
    wait: Arc<Wait>,
    result: Mutex<Option<T>>,
}

/// A drop guard that completes the wait when the work ends, even by a panic.
struct Done<T>(Arc<Outcome<T>>);

impl<T> Drop for Done<T> {
    fn drop(&mut self) {
        self.0.wait.complete(ErrorCode::None);
    }
}
