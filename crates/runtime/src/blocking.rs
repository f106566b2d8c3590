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
    let done = Arc::new((Wait::new(), Mutex::new(None)));
    let here = Arc::clone(&done);
    let done = Done(done);
    let run = move || {
        let result = work();
        *done.0.1.lock() = Some(result);
    };
    queue(Box::new(run));
    async move {
        poll_fn(|cx| here.0.poll(cx)).await;
        let result = here.1.lock().take();
        result.expect("the work ends with a result, or with a panic, which then goes on here")
    }
}

/// A drop guard that completes the wait when the work ends, even by a panic.
struct Done<T>(Arc<(Arc<Wait>, Mutex<Option<T>>)>);

impl<T> Drop for Done<T> {
    fn drop(&mut self) {
        self.0.0.complete(ErrorCode::None);
    }
}
