//! A one-shot reply slot. The caller awaits it, and the responder fills in a reply or an error code.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};

use chronik_types::ErrorCode;
use chronik_types::lock::Mutex;

use crate::wait::Wait;

/// The slot for one reply, shared by the caller and the responder.
pub struct PendingReply<R> {
    wait: Wait,
    reply: Mutex<Option<R>>,
}

/// The responder's handle to a [`PendingReply`]. Dropping it unanswered, as in a panic, fails with a retriable error.
pub struct Responder<R>(pub Arc<PendingReply<R>>);

impl<R> Drop for Responder<R> {
    fn drop(&mut self) {
        self.0.refuse(ErrorCode::CoordinatorNotAvailable);
    }
}

impl<R> PendingReply<R> {
    /// Creates an empty slot.
    pub fn new() -> Arc<Self> {
        Arc::new(PendingReply { wait: Wait::default(), reply: Mutex::new(None) })
    }

    /// Stores the reply and wakes the caller.
    pub fn answer(&self, reply: R) {
        *self.reply.lock() = Some(reply);
        self.wait.complete(ErrorCode::None);
    }

    /// Fails the wait with `code`.
    pub fn refuse(&self, code: ErrorCode) {
        self.wait.complete(code);
    }

    /// Returns the [`Wait`] that completes when the reply is stored or refused.
    pub fn wait(&self) -> &Wait {
        &self.wait
    }

    /// Takes the reply, given the `outcome` of the completed wait. May be called only once.
    ///
    /// # Errors
    /// `outcome`, unless it is `NONE`.
    pub fn take(&self, outcome: ErrorCode) -> Result<R, ErrorCode> {
        match outcome {
            ErrorCode::None => Ok(self
                .reply
                .lock()
                .take()
                .expect("a reply is put in before its wait completes, and taken once")),
            code => Err(code),
        }
    }

    /// Polls for the reply, registering the task's waker if it is not ready.
    pub fn poll(&self, cx: &Context<'_>) -> Poll<Result<R, ErrorCode>> {
        self.wait.poll(cx).map(|outcome| self.take(outcome))
    }

    /// Waits for the reply.
    ///
    /// # Errors
    /// The code with which the request was refused.
    pub async fn get(self: Arc<Self>) -> Result<R, ErrorCode> {
        poll_fn(|cx| self.poll(cx)).await
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    #[test]
    fn a_reply_or_its_refusal_ends_the_wait() {
        let cx = Context::from_waker(Waker::noop());
        let answered = PendingReply::new();
        let refused = PendingReply::<u8>::new();
        assert!(answered.poll(&cx).is_pending() && refused.poll(&cx).is_pending());
        answered.answer(7);
        refused.refuse(ErrorCode::NotController);
        assert_eq!(answered.poll(&cx), Poll::Ready(Ok(7)));
        assert_eq!(refused.poll(&cx), Poll::Ready(Err(ErrorCode::NotController)));
    }
}
