//! Lets a fixed number of tasks proceed at a time, in the order in which they asked.

use std::collections::VecDeque;
use std::sync::Arc;

use chronik_runtime::wait::Wait;
use chronik_types::ErrorCode;
use parking_lot::Mutex;

/// The permits, and the tasks that wait for one.
pub struct Semaphore(Mutex<State>);

struct State {
    free: usize,
    waiting: VecDeque<Arc<Wait>>,
}

/// A permit, or the place in the line for one. Dropping it gives up either.
pub struct Permit<'a> {
    semaphore: &'a Semaphore,
    granted: Arc<Wait>,
}

impl Semaphore {
    pub fn new(count: usize) -> Semaphore {
        Semaphore(Mutex::new(State { free: count, waiting: VecDeque::new() }))
    }

    /// Waits for a permit.
    pub async fn acquire(&self) -> Permit<'_> {
        let permit = Permit { semaphore: self, granted: Wait::new() };
        {
            let mut state = self.0.lock();
            state.waiting.push_back(Arc::clone(&permit.granted));
            state.grant();
        }
        permit.granted.over().await;
        permit
    }
}

impl State {
    fn grant(&mut self) {
        while self.free > 0
            && let Some(next) = self.waiting.pop_front()
        {
            if next.outcome().is_none() {
                self.free -= 1;
                next.complete(ErrorCode::None);
            }
        }
    }
}

impl Drop for Permit<'_> {
    fn drop(&mut self) {
        let mut state = self.semaphore.0.lock();
        if self.granted.outcome().is_some() {
            state.free += 1;
            state.grant();
        } else {
            self.granted.complete(ErrorCode::RequestTimedOut);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Waker};

    use super::*;

    #[test]
    fn a_permit_passes_on_in_order_and_none_is_lost_when_a_task_is_dropped() {
        let semaphore = Semaphore::new(1);
        let mut cx = Context::from_waker(Waker::noop());
        let [mut first, mut left, mut unaware, mut last] = [(); 4].map(|()| Box::pin(semaphore.acquire()));
        let held = first.as_mut().poll(&mut cx);
        assert!(held.is_ready());
        for waiting in [&mut left, &mut unaware, &mut last] {
            assert!(waiting.as_mut().poll(&mut cx).is_pending());
        }
        drop((left, held));
        assert!(last.as_mut().poll(&mut cx).is_pending());
        drop(unaware);
        assert!(last.as_mut().poll(&mut cx).is_ready());
        assert_eq!(semaphore.0.lock().free, 1);
    }
}
