//! One shard: a coordinator behind a lock, its uncommitted writes, and its waiting callers.
//!
//! At most one batch is in flight, and decisions made meanwhile go into the next. This gives group commit without a
//! timer: a lone offset commit is appended and synced immediately, on the thread that read it, while a thousand
//! concurrent ones share one append and one sync.

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::task::{Context, Poll};
use std::time::Duration;

use chronik_config::BrokerConfig;
use chronik_metadata::image::MetadataImage;
use chronik_records::batch::Codec;
use chronik_replica::partition::{Partition, Refusal};
use chronik_runtime::critical::Critical;
use chronik_runtime::env::{Env, Task};
use chronik_runtime::pending_reply::PendingReply;
use chronik_runtime::tasks::Tasks;
use chronik_types::{ErrorCode, LeaderEpoch, Millis, Name, Offset, TopicId};
use futures_util::task::AtomicWaker;
use parking_lot::Mutex;

use super::append::{self, InFlight, coordinator_error, is_lead_lost};
use super::timeouts::Timeouts;
use super::{Broker, Coordinator, Host, Token};
use crate::ledger::{Append, BatchKind, Log};
use crate::machine::Machine;
use crate::view::EventContext;

/// How often due timers are retried while writes are blocked.
const RETRY_MS: i64 = 100;
/// How often sessions are extended while writes are blocked.
const BLOCKED_STEP_MS: i64 = 1000;

/// A shard of this broker, in one epoch of its partition.
pub struct Shard<C: Coordinator> {
    partition: Arc<Partition>,
    epoch: LeaderEpoch,
    state: Critical<State<C>>,
    /// Topic deletions not yet passed to the coordinator, because the shard is loading or writes are blocked.
    deleted: Mutex<Vec<(TopicId, Name)>>,
    /// Wakes the task that runs [`Shard::drive`].
    driver: AtomicWaker,
    /// Tasks spawned for this shard, which are cancelled when it closes.
    tasks: Arc<Tasks>,
    /// Whether the latest attempt to load the partition failed because of its log.
    pub(super) is_unloadable: AtomicBool,
    /// When a change was last refused for its size, on the wall clock.
    pub(super) too_large_at: Mutex<Option<Millis>>,
}

enum State<C: Coordinator> {
    Loading,
    Serving(Box<Serving<C>>),
    /// The shard serves no more requests, because leadership or appended records were lost.
    Closed,
}

struct Serving<C: Coordinator> {
    coordinator: C,
    /// Records that are decided but not yet appended.
    pending: Vec<Append>,
    in_flight: Option<InFlight>,
    /// Committed actions for the driver task to carry out.
    actions: Vec<C::Action>,
    codec: Codec,
    /// Whether the last append was refused and that was logged. Suppresses repeated warnings.
    is_refused: bool,
    /// The coordinator's settings.
    config: Arc<BrokerConfig>,
    /// The limit that the coordinator was last given.
    batch_bytes_max: usize,
    /// When writes became blocked, if they are.
    writes_blocked_since: Option<Millis>,
    timeouts: Timeouts<C::Reply>,
    /// When the driver task will next wake up.
    alarm: Option<Millis>,
}

/// A request that was decided or parked.
pub struct Submission<C: Coordinator> {
    /// Receives the reply.
    pub pending: Token<C>,
    /// Whether records were appended. The caller must then sync the log and call [`Shard::after_sync`].
    pub wants_sync: bool,
}

impl<C: Coordinator> Shard<C> {
    /// A shard that is being loaded.
    pub(super) fn new(partition: &Arc<Partition>, epoch: LeaderEpoch, owner: &Arc<Tasks>) -> Arc<Self> {
        Arc::new(Shard {
            partition: Arc::clone(partition),
            epoch,
            state: Critical::new(State::Loading),
            deleted: Mutex::default(),
            driver: AtomicWaker::new(),
            tasks: owner.child(),
            is_unloadable: AtomicBool::new(false),
            too_large_at: Mutex::default(),
        })
    }

    /// Takes over the topic deletions that the previous shard of this partition had not processed.
    pub(super) fn inherit_from(&self, former: &Self) {
        self.deleted.lock().append(&mut former.deleted.lock());
    }

    /// The partition.
    pub fn partition(&self) -> &Arc<Partition> {
        &self.partition
    }

    /// The leader epoch in which this broker leads the partition.
    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// The tasks that are cancelled when the shard closes.
    pub fn tasks(&self) -> &Arc<Tasks> {
        &self.tasks
    }

    pub(super) fn is_closed(&self) -> bool {
        matches!(*self.state.lock(), State::Closed)
    }

    /// Starts serving requests, after the log was replayed up to `end`.
    pub(super) fn serve<B: Broker>(&self, broker: &B, machine: Machine<C::State>, end: Offset) {
        let config = broker.config();
        assert!(!matches!(*self.state.lock(), State::Serving(_)), "a shard is loaded once");
        let Ok(in_flight) = append::loaded(&self.partition, self.epoch, end) else {
            // Leadership is already lost.
            return self.resign(ErrorCode::NotCoordinator);
        };
        let committed = if in_flight.is_some() { Offset::ZERO } else { end };
        let image = broker.image();
        let log = Log { epoch: self.epoch, end, committed };
        let batch_bytes_max = self.batch_bytes_max();
        let coordinator = C::lead(&config, batch_bytes_max, machine, log, &at(broker, &image));
        let serving = Serving {
            coordinator,
            pending: Vec::new(),
            in_flight,
            actions: Vec::new(),
            codec: append::codec(C::settings(&config).codec),
            is_refused: false,
            config,
            batch_bytes_max,
            writes_blocked_since: None,
            timeouts: Timeouts::new(),
            alarm: None,
        };
        let mut state = self.state.lock();
        if matches!(*state, State::Loading) {
            *state = State::Serving(Box::new(serving));
        }
    }

    fn batch_bytes_max(&self) -> usize {
        self.partition.settings().topic.max_message_bytes as usize
    }

    /// Gives the coordinator the settings that have changed.
    fn reconfigure<B: Broker>(&self, serving: &mut Serving<C>, broker: &B) {
        let config = broker.config();
        let batch_bytes_max = self.batch_bytes_max();
        if !Arc::ptr_eq(&config, &serving.config) || batch_bytes_max != serving.batch_bytes_max {
            serving.coordinator.reconfigure(&config, batch_bytes_max);
            serving.config = config;
            serving.batch_bytes_max = batch_bytes_max;
        }
    }

    /// Decides a request, or parks it. `timeout` limits the wait for the reply; all callers that set it must use the
    /// same value.
    ///
    /// # Errors
    /// `COORDINATOR_LOAD_IN_PROGRESS`, `NOT_COORDINATOR`, `COORDINATOR_NOT_AVAILABLE` if the partition cannot commit,
    /// or the error of [`Coordinator::admit`].
    pub fn handle<B: Broker>(
        &self,
        broker: &B,
        request: C::Request,
        timeout: Option<Duration>,
    ) -> Result<Submission<C>, ErrorCode> {
        let image = broker.image();
        let at = at(broker, &image);
        let mut state = self.state.lock();
        let serving = state.serving()?;
        // Even a read waits for the writes in flight, so refuse it too if those cannot be committed.
        let must_commit = C::may_write(&request) || serving.in_flight.is_some();
        if must_commit || serving.writes_blocked_since.is_some() {
            let can_commit = serving.check_can_commit(self, at.clock);
            if must_commit {
                can_commit.map_err(coordinator_error)?;
            }
        }
        self.reconfigure(serving, broker);
        C::admit(&self.partition, &request)?;
        let pending = PendingReply::new();
        serving.coordinator.handle(&at, request, Arc::clone(&pending));
        if let Some(timeout) = timeout {
            serving.timeouts.add(Millis(at.clock.0 + timeout.as_millis() as i64), &pending);
        }
        let wants_sync = self.step(&mut state, &at, broker.env().now());
        Ok(Submission { pending, wants_sync })
    }

    /// Handles a request from this broker itself: syncs whatever it appends and waits for the reply.
    ///
    /// # Errors
    /// As [`Shard::handle`], or the error with which the pending reply was failed.
    pub async fn ask<B: Broker>(&self, broker: &B, request: C::Request) -> Result<C::Reply, ErrorCode> {
        let Submission { pending, wants_sync } = self.handle(broker, request, None)?;
        if wants_sync {
            drop(self.partition.make_durable(broker.env(), true));
            self.after_sync(broker);
        }
        pending.get().await
    }

    /// Like [`Shard::handle`], for a caller that cannot sync: the shard's own task does, without delay.
    ///
    /// # Errors
    /// As [`Shard::handle`].
    pub fn submit<B: Broker>(
        &self,
        broker: &B,
        request: C::Request,
        timeout: Option<Duration>,
    ) -> Result<Token<C>, ErrorCode> {
        let Submission { pending, wants_sync } = self.handle(broker, request, timeout)?;
        if wants_sync {
            self.driver.wake();
        }
        Ok(pending)
    }

    /// Called after a connection has synced this shard's appends. Sends the replies that are now committed, and wakes
    /// the driver task if a batch is still waiting for replication.
    pub fn after_sync<B: Broker + ?Sized>(&self, broker: &B) {
        self.progress(broker);
        if self.state.lock().serving().is_ok_and(|serving| serving.in_flight.is_some()) {
            self.driver.wake();
        }
    }

    /// Processes new commits, and appends the records that were waiting for them.
    fn progress<B: Broker + ?Sized>(&self, broker: &B) {
        let image = broker.image();
        let env = broker.env();
        let wants_sync = self.step(&mut self.state.lock(), &at(broker, &image), env.now());
        if wants_sync {
            drop(self.partition.make_durable(env, false));
        }
    }

    /// Calls the closure with the coordinator. Returns `None` unless the shard is serving.
    pub fn inspect<R>(&self, inspect: impl FnOnce(&C) -> R) -> Option<R> {
        self.state.lock().serving().ok().map(|serving| inspect(&serving.coordinator))
    }

    /// Queues a topic deletion, which is passed to the coordinator as soon as it can write.
    pub(super) fn topic_deleted(&self, id: TopicId, name: Name) {
        self.deleted.lock().push((id, name));
        self.driver.wake();
    }

    /// Closes the shard and fails all waiting callers with `code`.
    pub(super) fn resign(&self, code: ErrorCode) {
        self.end(&mut self.state.lock(), code);
    }

    fn end(&self, state: &mut State<C>, code: ErrorCode) {
        if let State::Serving(serving) = std::mem::replace(state, State::Closed) {
            for pending in serving.coordinator.resign() {
                pending.refuse(code);
            }
        }
        self.tasks.cancel();
        self.driver.wake();
    }

    /// Handles commits and timers until the shard is closed.
    pub(super) async fn drive<B: Host<C>>(self: &Arc<Self>, broker: &Arc<B>) {
        let mut alarm: Option<(Millis, Task)> = None;
        poll_fn(|cx| {
            self.driver.register(cx.waker());
            self.poll(broker, &mut alarm, cx)
        })
        .await;
    }

    fn poll<B: Host<C>>(
        self: &Arc<Self>,
        broker: &Arc<B>,
        alarm: &mut Option<(Millis, Task)>,
        cx: &mut Context<'_>,
    ) -> Poll<()> {
        let env = broker.env();
        loop {
            self.progress(&**broker);
            let must_wait = self.tick(&**broker);
            let mut state = self.state.lock();
            let Ok(serving) = state.serving() else { return Poll::Ready(()) };
            let actions = std::mem::take(&mut serving.actions);
            if !actions.is_empty() {
                drop(state);
                for action in actions {
                    broker.act(self, action);
                }
                continue;
            }
            let is_committed =
                serving.in_flight.as_ref().is_some_and(|written| written.wait.poll(cx).is_ready());
            if is_committed {
                continue;
            }
            serving.alarm = serving.next_deadline();
            let due = if must_wait { Some(Millis(clock(&**env).0 + RETRY_MS)) } else { serving.alarm };
            if serving.in_flight.is_some() {
                drop(state);
                // The batch may come from `submit`, which leaves the sync to this task.
                self.partition.sync(env);
            }
            let Some(due) = due else {
                *alarm = None;
                return Poll::Pending;
            };
            if alarm.as_ref().is_none_or(|(at, _)| *at != due) {
                let wait = due.0.saturating_sub(clock(&**env).0).max(1);
                *alarm = Some((due, env.sleep(Duration::from_millis(wait.unsigned_abs()))));
            }
            let Some((_, sleep)) = alarm else { return Poll::Pending };
            if sleep.as_mut().poll(cx).is_pending() {
                return Poll::Pending;
            }
            *alarm = None;
        }
    }

    /// Processes due timers and topic deletions. Returns true if they must be retried because writes are blocked.
    fn tick<B: Broker>(&self, broker: &B) -> bool {
        let image = broker.image();
        let mut state = self.state.lock();
        let Ok(serving) = state.serving() else { return false };
        let now = at(broker, &image);
        let mut deleted = self.deleted.lock();
        if deleted.is_empty() && serving.coordinator.next_deadline().is_none_or(|due| due > now.clock) {
            return false;
        }
        if serving.check_can_commit(self, now.clock).is_err() {
            return true;
        }
        self.reconfigure(serving, broker);
        serving.coordinator.topics_deleted(&std::mem::take(&mut *deleted));
        drop(deleted);
        serving.coordinator.tick(&now);
        drop(state);
        self.progress(broker);
        false
    }

    /// Makes all possible progress: processes commits, appends pending records and sends replies. Returns whether the
    /// log needs a sync.
    fn step(&self, state: &mut State<C>, at: &EventContext<'_>, now: Millis) -> bool {
        let Ok(serving) = state.serving() else { return false };
        match serving.advance(&self.partition, at, now) {
            Ok(wants_sync) => {
                if serving.coordinator.ledger().take_too_large() {
                    *self.too_large_at.lock() = Some(now);
                }
                serving.timeouts.expire(at.clock);
                let due = serving.next_deadline();
                if !serving.actions.is_empty()
                    || due.is_some_and(|due| serving.alarm.is_none_or(|alarm| due < alarm))
                {
                    self.driver.wake();
                }
                wants_sync
            }
            Err(code) => {
                if code == ErrorCode::NotLeaderOrFollower {
                    tracing::debug!(partition = %self.partition.name, epoch = %self.epoch, "leadership is lost");
                } else {
                    tracing::warn!(
                        partition = %self.partition.name, epoch = %self.epoch, %code,
                        "changes to {} were lost: they are loaded again", C::WHAT
                    );
                }
                self.end(state, coordinator_error(code));
                false
            }
        }
    }
}

impl<C: Coordinator> State<C> {
    fn serving(&mut self) -> Result<&mut Serving<C>, ErrorCode> {
        match self {
            State::Loading => Err(ErrorCode::CoordinatorLoadInProgress),
            State::Serving(serving) => Ok(serving),
            State::Closed => Err(ErrorCode::NotCoordinator),
        }
    }
}

impl<C: Coordinator> Serving<C> {
    fn next_deadline(&self) -> Option<Millis> {
        self.coordinator.next_deadline().into_iter().chain(self.timeouts.next_check()).min()
    }

    /// Checks that the partition can commit. Heartbeats fail while it cannot, so members' sessions are extended by the
    /// blocked time.
    ///
    /// Errors: as [`Partition::check_can_commit`].
    fn check_can_commit(&mut self, shard: &Shard<C>, clock: Millis) -> Result<(), ErrorCode> {
        let can_commit = shard.partition.check_can_commit(shard.epoch);
        let Some(since) = self.writes_blocked_since else {
            self.writes_blocked_since = can_commit.is_err().then_some(clock);
            return can_commit;
        };
        // Extend sessions in steps, not once at the end: a member whose heartbeats still succeed (classic heartbeats
        // write nothing) should be credited only the time since its last one.
        let blocked_ms = clock.0 - since.0;
        if can_commit.is_ok() || blocked_ms >= BLOCKED_STEP_MS {
            self.coordinator.writes_were_blocked(blocked_ms);
            self.writes_blocked_since = can_commit.is_err().then_some(clock);
        }
        can_commit
    }

    fn advance(
        &mut self,
        partition: &Partition,
        at: &EventContext<'_>,
        now: Millis,
    ) -> Result<bool, ErrorCode> {
        let mut wants_sync = false;
        loop {
            self.pending.extend(self.coordinator.ledger().appends());
            if let Some(written) = &self.in_flight {
                match written.wait.outcome() {
                    None => break,
                    // With NOT_ENOUGH_REPLICAS_AFTER_APPEND the batch is still committed, only by fewer replicas than
                    // required.
                    Some(ErrorCode::None | ErrorCode::NotEnoughReplicasAfterAppend) => {
                        self.coordinator.ledger().committed(written.until);
                        self.in_flight = None;
                        continue;
                    }
                    Some(code) => return Err(code),
                }
            }
            if self.pending.is_empty() {
                break;
            }
            assert!(self.in_flight.is_none(), "at most one batch waits for its commit");
            let (until, in_flight) = match append::append(partition, &mut self.pending, self.codec, now) {
                Ok(appended) => appended,
                Err(refusal) if is_lead_lost(refusal.code()) => return Err(refusal.code()),
                Err(refusal) => {
                    self.roll_back(partition, at, &refusal);
                    continue;
                }
            };
            self.is_refused = false;
            wants_sync = true;
            self.coordinator.ledger().written(until);
            self.in_flight = in_flight;
            if self.in_flight.is_none() || chronik_types::planted!(AnswerUncommitted) {
                self.coordinator.ledger().committed(until);
            }
        }
        for (pending, reply) in self.coordinator.ledger().ready() {
            pending.answer(reply);
        }
        self.actions.extend(self.coordinator.actions());
        Ok(wants_sync)
    }

    /// Rolls back the decisions since the last append, after the log refused a batch. A transactional batch may be
    /// refused for its producer's epoch. Only that producer gets the error: the other callers would conclude that they
    /// are fenced and not retry.
    fn roll_back(&mut self, partition: &Partition, at: &EventContext<'_>, refusal: &Refusal) {
        let code = coordinator_error(refusal.code());
        if matches!(refusal.code(), ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge) {
            self.coordinator.ledger().note_too_large();
        }
        let is_senders_fault = !code.is_retriable() && self.pending[0].kind != BatchKind::Plain;
        if !is_senders_fault && !std::mem::replace(&mut self.is_refused, true) {
            tracing::warn!(
                partition = %partition.name, error = %refusal,
                "changes to {} could not be written: the requests are refused", C::WHAT
            );
        }
        self.pending.clear();
        for (place, pending) in self.coordinator.refused(at).into_iter().enumerate() {
            pending.refuse(if is_senders_fault && place > 0 {
                ErrorCode::CoordinatorNotAvailable
            } else {
                code
            });
        }
    }
}

fn at<'a, B: Broker + ?Sized>(broker: &B, image: &'a MetadataImage) -> EventContext<'a> {
    EventContext { now: broker.now(), clock: clock(&**broker.env()), view: image }
}

fn clock(env: &dyn Env) -> Millis {
    Millis(env.elapsed().as_millis() as i64)
}
