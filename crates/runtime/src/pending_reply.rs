//! A reply that is not there yet: the caller waits for it; the decider fills it in, or gives the reason why
//! there is none.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};

use chronik_types::ErrorCode;
use parking_lot::Mutex;

use crate::wait::Wait;

/// The place for one reply, shared by the two.
pub struct PendingReply<R> {
    wait: Wait,
    reply: Mutex<Option<R>>,
}

impl<R> PendingReply<R> {
    /// There is no decision yet.
    pub fn new() -> Arc<Self> {
        Arc::new(PendingReply { wait: Wait::default(), reply: Mutex::new(None) })
    }

    /// Gives the reply.
    pub fn answer(&self, reply: R) {
        *self.reply.lock() = Some(reply);
        self.wait.complete(ErrorCode::None);
    }

    /// There is no reply, for this reason.
    pub fn refuse(&self, code: ErrorCode) {
        self.wait.complete(code);
    }

    /// Completes with the reply, or with the reason why there is none.
    pub fn wait(&self) -> &Wait {
        &self.wait
    }

    /// The reply, once `outcome` of the wait is known. It is given once.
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

    /// The reply, or `Pending` with the task's waker left behind.
    pub fn poll(&self, cx: &Context<'_>) -> Poll<Result<R, ErrorCode>> {
        self.wait.poll(cx).map(|outcome| self.take(outcome))
    }

    /// Completes with the reply, or with the reason why there is none.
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
        let (answered, refused) = (PendingReply::new(), PendingReply::<u8>::new());
        assert!(answered.poll(&cx).is_pending() && refused.poll(&cx).is_pending());
        answered.answer(7);
        refused.refuse(ErrorCode::NotController);
        assert_eq!(answered.poll(&cx), Poll::Ready(Ok(7)));
        assert_eq!(refused.poll(&cx), Poll::Ready(Err(ErrorCode::NotController)));
    }
}
