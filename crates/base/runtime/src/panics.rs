//! Which panics a node survives.
//!
//! A panic ends the process, unless the code runs inside [`catch`] and holds no [`crate::critical::Critical`] lock. So
//! a task or a thread cannot die unnoticed: the code that catches its panic must restart it, close its connection, or
//! drop the state that it has left inconsistent. With [`attribute`], the caught panic also records the *subject* that
//! the work was for, such as a group.

use std::cell::{Cell, RefCell};
use std::fmt::Display;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::OnceLock;
use std::task::Poll;

use chronik_types::lock::{Mutex, RwLock};
use chronik_types::{Name, SortedSet};

use crate::critical;
use crate::env::Env;

thread_local! {
    static IS_CAUGHT: Cell<bool> = const { Cell::new(false) };
    /// The subject of the innermost [`attribute`] call that the current panic has unwound through.
    static SUBJECT: RefCell<Option<Name>> = const { RefCell::new(None) };
}

/// For tests: the kind of task that gets an injected panic, and the kinds that have started so far.
static PLANTED: OnceLock<(String, Mutex<SortedSet<String>>)> = OnceLock::new();

/// For tests: given a kind of work and its subject, returns whether to inject a panic.
type Condition = Box<dyn Fn(&str, &str) -> bool + Send + Sync>;
static PLANTED_FOR: RwLock<Vec<Condition>> = RwLock::new(Vec::new());

/// A panic that was caught.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("it has panicked: {message}")]
pub struct Panic {
    pub message: String,
    /// The group or transactional id that the work was for, if it ran inside [`attribute`].
    pub subject: Option<Name>,
}

/// Records its subject in `SUBJECT` if it is dropped during a panic.
struct Attribution<'a>(&'a Name);

impl Drop for Attribution<'_> {
    fn drop(&mut self) {
        if std::thread::panicking() {
            SUBJECT.with_borrow_mut(|subject| _ = subject.get_or_insert_with(|| self.0.clone()));
        }
    }
}

/// Whether the node can continue after a panic of this thread. Called by the panic hook.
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
        let message = formatted.or(payload.downcast_ref::<&str>().copied()).unwrap_or("no message");
        Panic { message: message.to_owned(), subject: SUBJECT.take() }
    })
}

/// Like [`catch`], but catches nothing unless [`Env::survives_panics`].
///
/// # Errors
/// The work has panicked.
pub fn catch_in<T>(env: &dyn Env, work: impl FnOnce() -> T) -> Result<T, Panic> {
    if env.survives_panics() { catch(work) } else { Ok(work()) }
}

/// Runs `work` on behalf of `subject`. If it panics, the subject is recorded in the [`Panic`].
pub fn attribute<T>(subject: &Name, work: impl FnOnce() -> T) -> T {
    let _attribution = Attribution(subject);
    work()
}

/// Like [`catch_in`], for a future.
///
/// # Errors
/// The work has panicked.
pub async fn catch_async<T>(env: &dyn Env, work: impl Future<Output = T>) -> Result<T, Panic> {
    let mut work = pin!(work);
    poll_fn(|cx| match catch_in(env, || work.as_mut().poll(cx)) {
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

/// For tests: makes work panic whenever `condition` holds for its kind and its group, transactional id or topic. Has no
/// effect without debug assertions.
pub fn plant_for(condition: impl Fn(&str, &str) -> bool + Send + Sync + 'static) {
    PLANTED_FOR.write().push(Box::new(condition));
}

/// Marks work for a subject, for [`plant_for`].
pub fn works_for(kind: &str, subject: &str) {
    debug_assert!(!PLANTED_FOR.read().iter().any(|condition| condition(kind, subject)), "a planted panic");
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
        let fail = || assert!(!is_survivable(), "why");
        let why = |subject: Option<&str>| {
            Err(Panic { message: "why".to_owned(), subject: subject.map(Name::from) })
        };
        assert_eq!(
            catch(|| attribute(&"outer".into(), || attribute(&"inner".into(), fail))),
            why(Some("inner"))
        );
        assert_eq!(catch(fail), why(None));
        assert!(!is_survivable());
    }
}
