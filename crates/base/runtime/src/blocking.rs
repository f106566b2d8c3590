//! Runs blocking disk work on another thread and awaits its result.

use futures_channel::oneshot;

use crate::env::{Blocking, Env, Urgency};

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
    let (sender, result) = oneshot::channel();
    queue(Box::new(move || drop(sender.send(work()))));
    async move { result.await.expect("the work ends with a result, or with a panic, which then goes on here") }
}
