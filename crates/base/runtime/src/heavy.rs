//! Runs CPU-bound work on behalf of a client or a service.
//!
//! The threads for such work are few, and any client can ask for it. So each job has an [`Owner`], and the environment
//! lets owners take turns. Dropping the future cancels its job: a queued job is dropped together with its input, and a
//! running job is asked to stop through its [`Meter`].

use std::sync::Arc;
use std::time::Duration;

use chronik_types::lock::Mutex;

use crate::blocking;
use crate::env::Env;
use crate::owner::Owner;

/// Tells a running job when to stop. A job whose size depends on a client's input should check it between items.
pub struct Meter<'a> {
    env: &'a dyn Env,
    began: Duration,
    time_max: Duration,
    is_wanted: &'a dyn Fn() -> bool,
}

impl Meter<'_> {
    /// Returns for how long the job has run.
    pub fn spent(&self) -> Duration {
        self.env.elapsed().saturating_sub(self.began)
    }

    /// Returns whether the job has used up its time, or nobody waits for it any more.
    pub fn is_over(&self) -> bool {
        !(self.is_wanted)() || self.spent() >= self.time_max
    }
}

/// Runs `work` on a thread for heavy work when it is `owner`'s turn. After `time_max`, [`Meter::is_over`] tells the
/// work to stop.
pub async fn run<T: Send + 'static>(
    env: &Arc<dyn Env>,
    owner: &Owner,
    time_max: Duration,
    work: impl FnOnce(&Meter<'_>) -> T + Send + 'static,
) -> T {
    let work = Arc::new(Mutex::new(Some(work)));
    let wanted = Arc::downgrade(&work);
    let clock = Arc::clone(env);
    let job = move || {
        let work = wanted.upgrade()?.lock().take()?;
        let is_wanted = || wanted.strong_count() > 0;
        Some(work(&Meter { env: &*clock, began: clock.elapsed(), time_max, is_wanted: &is_wanted }))
    };
    let result = blocking::submit(|job| env.block_for(owner, job), job).await;
    result.expect("the work is kept as long as this future")
}
