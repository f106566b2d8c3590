//! Which panics a node survives.
//!
//! A panic ends the process, unless the code runs inside [`catch`] and holds no [`crate::critical::Critical`] lock. So a
//! task or a thread cannot die unnoticed: whoever catches its panic must restart it, or close its connection.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::fmt::Display;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::OnceLock;
use std::task::Poll;

use parking_lot::Mutex;

use crate::critical;
use crate::env::Env;

thread_local! {
    static IS_CAUGHT: Cell<bool> = const { Cell::new(false) };
}

/// The kind of task that is to panic, and the kinds that have started.
static PLANTED: OnceLock<(String, Mutex<BTreeSet<String>>)> = OnceLock::new();

/// A panic that was caught, with its message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("it has panicked: {0}")]
pub struct Panic(String);

/// Whether the node can go on after a panic of this thread. Called by the panic hook.
pub fn is_survivable() -> bool {
    IS_CAUGHT.get() && !critical::is_inside()
}

/// Runs work whose panic must not end the node.
///
/// # Errors
/// The work has panicked.
pub fn catch<T>(work: impl FnOnce() -> T) -> Result<T, Panic> {
    let was_caught = IS_CAUGHT.replace(true);
    let result = catch_unwind(AssertUnwindSafe(work));
    IS_CAUGHT.set(was_caught);
    result.map_err(|payload| {
        let formatted = payload.downcast_ref::<String>().map(String::as_str);
        Panic(formatted.or(payload.downcast_ref::<&str>().copied()).unwrap_or("no message").to_owned())
    })
}

/// Like [`catch`], for a future. Catches nothing unless [`Env::survives_panics`].
///
/// # Errors
/// The work has panicked.
pub async fn catch_async<T>(env: &dyn Env, work: impl Future<Output = T>) -> Result<T, Panic> {
    let mut work = pin!(work);
    if !env.survives_panics() {
        return Ok(work.await);
    }
    poll_fn(|cx| match catch(|| work.as_mut().poll(cx)) {
        Ok(polled) => polled.map(Ok),
        Err(panic) => Poll::Ready(Err(panic)),
    })
    .await
}

/// For tests: makes the first task of `kind` panic, and logs each kind of task when it first starts. Has no effect
/// without debug assertions.
pub fn plant(kind: String) {
    PLANTED.get_or_init(|| (kind, Mutex::default()));
}

/// Marks the start of a task, for [`plant`].
pub fn task_starts(kind: &dyn Display) {
    if cfg!(debug_assertions)
        && let Some((planted, started)) = PLANTED.get()
        && started.lock().insert(kind.to_string())
    {
        tracing::info!(%kind, "the first task of a kind starts");
        assert!(kind.to_string() != *planted, "a planted panic");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::critical::Critical;

    #[test]
    fn a_panic_is_survivable_only_if_it_is_caught_outside_of_critical_state() {
        let state = Critical::new(());
        assert!(!is_survivable());
        assert_eq!(catch(is_survivable), Ok(true));
        assert_eq!(catch(|| (state.lock(), is_survivable()).1), Ok(false));
        assert_eq!(catch(|| assert!(!is_survivable(), "why")), Err(Panic("why".to_owned())));
        assert!(!is_survivable());
    }
}
