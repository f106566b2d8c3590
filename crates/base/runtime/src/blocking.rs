//! Runs blocking disk work on another thread and awaits its result.
//!
//! Work that releases its locks while it waits for the disk is written as [`Steps`], so that the simulation can run
//! other work at those points, as the other threads of a real node do.

use std::task::{Context, Poll, Waker};

use futures_channel::oneshot;

use crate::env::{Blocking, Env, Task, Urgency};

/// Blocking work in steps, for [`Env::block_in_steps`].
pub struct Steps(Task);

impl Steps {
    /// Wraps `work`, which awaits nothing but [`end_step`]. It must be `Send`, so no lock is held between two steps.
    pub fn new(work: impl Future<Output = ()> + Send + 'static) -> Steps {
        Steps(Box::pin(work))
    }

    /// Runs the next step, and returns the remaining ones, if there are any. Blocks.
    #[must_use]
    pub fn run_next(mut self) -> Option<Steps> {
        self.0.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending().then_some(self)
    }

    /// Runs all steps. Blocks.
    pub fn run(mut self) {
        while let Some(rest) = self.run_next() {
            self = rest;
        }
    }
}

/// Ends a step of [`Steps`]. Outside the simulation, the next step starts at once on the same thread.
pub async fn end_step() {
    let mut has_ended = false;
    let pending_once = |_: &mut Context<'_>| {
        if std::mem::replace(&mut has_ended, true) { Poll::Ready(()) } else { Poll::Pending }
    };
    std::future::poll_fn(pending_once).await;
}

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

/// Runs long `work` on this thread without delaying other tasks. For callers that cannot await, such as a lock's holder.
pub fn in_place<T>(env: &dyn Env, mut work: impl FnMut() -> T) -> T {
    let mut result = None;
    env.block_in_place(&mut || result = Some(work()));
    result.expect("the environment calls the work")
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
