//! Keeps a disk that hangs from taking the threads that serve connections.
//!
//! Such a thread can wait for a disk in two ways: in a file operation, or for a [lock](crate::lock) whose holder waits
//! for one. Both go through this module, which calls the thread's [`Hook`]. The hook moves the thread's other tasks
//! elsewhere as needed. Other threads have no hook, and just wait.

use std::cell::Cell;

/// What a thread is about to wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// A file operation, which nearly always takes microseconds.
    File,
    /// A lock that has already been held for long.
    Lock,
    /// A lock that has been held for so long that its holder probably waits for a disk.
    StuckLock,
}

/// Calls the work once, on the calling thread.
pub type Hook = fn(Cause, &mut dyn FnMut());

thread_local! {
    static HOOK: Cell<Option<Hook>> = const { Cell::new(None) };
}

/// Marks this thread as one that serves connections.
pub fn set_hook(hook: Hook) {
    HOOK.set(Some(hook));
}

pub(crate) fn has_hook() -> bool {
    HOOK.get().is_some()
}

/// Runs `work`, which may wait for a disk.
pub fn run<T>(cause: Cause, work: impl FnOnce() -> T) -> T {
    let mut work = Some(work);
    let mut result = None;
    call(cause, &mut || result = work.take().map(|work| work()));
    result.expect("the hook calls the work once")
}

fn call(cause: Cause, work: &mut dyn FnMut()) {
    match HOOK.get() {
        Some(hook) => hook(cause, work),
        None => work(),
    }
}
