//! Writes a share partition's state to the share coordinator, one write at a time.
//!
//! A request that finds no write in flight submits one and finishes it itself: its connection syncs the coordinator's
//! log, and no other task is woken. Changes made meanwhile go into the next write, which the share partition's task
//! submits. The task also takes over a write that fails, or that its request does not finish soon, so that a stalled or
//! disconnected client delays no other client.

use std::future::{poll_fn, ready};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use chronik_broker_core::coordinators::writes::Writes;
use chronik_coordinator::share_state::Write;
use chronik_replica::share::{Acknowledgements, Clocks, Refusal, Rules, StateChange};
use chronik_runtime::wait::Wait;
use chronik_types::ErrorCode;

use super::load::{RETRY_PAUSE, closure_after};
use super::queue::{Closure, Queue, QueueState};
use super::session::Session;

/// How long a write is left to the request that began it.
const LEFT_TO_REQUEST: Duration = Duration::from_millis(50);

/// A write that has been submitted to the share coordinator.
type Writing = Pin<Box<dyn Future<Output = Result<(), ErrorCode>> + Send>>;

pub(super) enum Writer {
    Idle,
    /// The task or a request is working on a write, or the task pauses after a failure.
    Busy,
    /// A request has begun a write, and polls it itself. `owner` is that request's wait. From `until` on, the task
    /// takes the write over.
    Left {
        writing: Writing,
        owner: Arc<Wait>,
        until: Duration,
    },
}

/// A write for the task: one that a request has left, or one to submit, with its state epoch.
enum Due {
    Begun(Writing),
    New(i32, StateChange),
}

/// Acknowledgements that have been applied, and wait for their write.
pub struct Pending {
    queue: Arc<Queue>,
    wait: Arc<Wait>,
    has_begun_write: bool,
}

impl Pending {
    /// Waits until the acknowledgements are durable.
    ///
    /// # Errors
    /// `COORDINATOR_NOT_AVAILABLE`, `NOT_LEADER_OR_FOLLOWER`; they may or may not take effect.
    pub async fn durable(self) -> Result<(), ErrorCode> {
        let outcome = poll_fn(|cx| {
            if self.has_begun_write {
                self.poll_write(cx);
            }
            self.wait.poll(cx)
        });
        match outcome.await {
            ErrorCode::None => Ok(()),
            code => Err(code),
        }
    }

    fn poll_write(&self, cx: &mut Context<'_>) {
        let own = self.queue.with_state(|state| {
            let is_own =
                matches!(&state.writer, Writer::Left { owner, .. } if Arc::ptr_eq(owner, &self.wait));
            is_own.then(|| std::mem::replace(&mut state.writer, Writer::Busy))
        });
        let Some(Writer::Left { mut writing, owner, until }) = own else { return };
        let polled = writing.as_mut().poll(cx);
        self.queue.change(|state, now| match polled {
            Poll::Pending => state.writer = Writer::Left { writing, owner, until },
            Poll::Ready(Ok(())) => state.end_write(true),
            Poll::Ready(failed) => {
                state.writer = Writer::Left { writing: Box::pin(ready(failed)), owner, until: now }
            }
        });
    }
}

impl Queue {
    /// Applies a member's acknowledgements at once, without waiting for their write. Returns `None` if they need no
    /// write, as with renewals.
    ///
    /// # Errors
    /// Those of [`chronik_replica::share::SharePartition::acknowledge`].
    pub fn acknowledge(
        self: Arc<Self>,
        writes: &Writes,
        session: &Session,
        acknowledgements: &Acknowledgements,
        rules: Rules,
    ) -> Result<Option<Pending>, Refusal> {
        let applied = self.try_change(|state, now| {
            let machine = state.machine.as_mut().ok_or(Refusal::NOT_HELD)?;
            machine.set_rules(rules);
            Ok(machine.acknowledge(&session.member, acknowledgements, now)?.then(|| {
                let wait = Wait::new();
                state.in_next_write.push(Arc::clone(&wait));
                (wait, state.begin_write(self.clocks()))
            }))
        });
        let applied = applied.unwrap_or(Err(super::refusal(ErrorCode::NotLeaderOrFollower)))?;
        let Some((wait, write)) = applied else { return Ok(None) };
        let has_begun_write = write.is_some();
        if let Some((state_epoch, change)) = write {
            let writing = self.submit(Some(writes), state_epoch, change);
            let owner = Arc::clone(&wait);
            self.change(|state, now| {
                assert!(matches!(state.writer, Writer::Busy), "nobody takes a write that is being submitted");
                state.writer = Writer::Left { writing, owner, until: now + LEFT_TO_REQUEST };
            });
        }
        Ok(Some(Pending { queue: self, wait, has_begun_write }))
    }

    /// The task's write loop: submits and finishes all writes that no request takes care of.
    pub(super) async fn write_state(&self) -> Closure {
        let mut next = None;
        let mut is_failing = false;
        loop {
            let due = match next.take() {
                Some((state_epoch, change)) => Due::New(state_epoch, change),
                None => self.next_write().await,
            };
            let writing = match due {
                Due::Begun(writing) => writing,
                Due::New(state_epoch, change) => {
                    // While the share partition has no sessions, an administrator may reset the group's offsets. Check
                    // the stored state first, or this write would undo the reset.
                    if self.with_state(|state| state.unused.is_some())
                        && let Err(closure) = self.check().await
                    {
                        return closure;
                    }
                    self.submit(None, state_epoch, change)
                }
            };
            let Err(code) = writing.await else {
                is_failing = false;
                next = self.change(|state, _| {
                    state.end_write(true);
                    state.begin_write(self.clocks())
                });
                continue;
            };
            if let Some(closure) = closure_after(code) {
                return closure;
            }
            self.change(|state, _| state.end_write(false));
            self.coordinators.replicas.metrics.shares.write_failures.inc();
            if !std::mem::replace(&mut is_failing, true) {
                tracing::warn!(group = &*self.key.group, partition = %self.source.name, %code,
                    "the state of a share partition cannot be written; trying again");
            }
            self.env().sleep(RETRY_PAUSE).await;
            self.with_state(|state| state.writer = Writer::Idle);
        }
    }

    pub(super) fn submit(&self, writes: Option<&Writes>, state_epoch: i32, change: StateChange) -> Writing {
        let StateChange { start_offset, delivery_complete_count, batches, lock_ms } = change;
        let epoch = self.epoch();
        let write = Write {
            state_epoch,
            leader_epoch: epoch,
            start_offset,
            delivery_complete_count,
            batches,
            log_epoch: epoch,
            lock_ms,
        };
        Box::pin(self.coordinators.ask_share_state(writes, self.key.clone(), write))
    }

    async fn next_write(&self) -> Due {
        self.until(|state| match std::mem::replace(&mut state.writer, Writer::Busy) {
            Writer::Left { writing, until, .. } if until <= self.env().elapsed() => Some(Due::Begun(writing)),
            writer => {
                state.writer = writer;
                state.begin_write(self.clocks()).map(|(state_epoch, change)| Due::New(state_epoch, change))
            }
        })
        .await
    }
}

impl QueueState {
    /// Begins the next write, if one is due and none is in flight. Returns it with its state epoch.
    fn begin_write(&mut self, now: Clocks) -> Option<(i32, StateChange)> {
        if !matches!(self.writer, Writer::Idle) {
            return None;
        }
        let machine = self.machine.as_mut()?;
        let change = machine.begin_write(now)?;
        assert!(self.in_this_write.is_empty(), "one write is in flight at a time");
        std::mem::swap(&mut self.in_this_write, &mut self.in_next_write);
        self.writer = Writer::Busy;
        Some((self.state_epoch, change))
    }

    /// Answers the acknowledgements of the write in flight. After a failure, those that wait for the next write get the
    /// error too.
    fn end_write(&mut self, is_durable: bool) {
        let Some(machine) = &mut self.machine else { return };
        assert!(matches!(self.writer, Writer::Busy), "only whoever has taken a write ends it");
        machine.end_write(is_durable);
        let outcome = if is_durable {
            self.writer = Writer::Idle;
            ErrorCode::None
        } else {
            self.in_this_write.append(&mut self.in_next_write);
            ErrorCode::CoordinatorNotAvailable
        };
        for wait in self.in_this_write.drain(..) {
            wait.complete(outcome);
        }
    }
}
