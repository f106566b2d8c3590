//! The shell of one share partition: its lock, and what follows from a change under that lock.
//!
//! Requests change the machine directly. Every change ends in [`State::settle`], which offers records to a waiting
//! session and wakes the share partition's [`super::task`] if there is work for it.
//!
//! An administrator may alter or delete a group's offsets while it has no members, and nobody tells the leader. So
//! whenever a session adds the partition, nothing is delivered until the stored state has been checked again.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};
use std::task::Waker;
use std::time::Duration;

use chronik_coordinator::share_state::Write;
use chronik_replica::partition::Partition;
use chronik_replica::share::{
    Acknowledgements, Counts, LogOffsets, Refusal, Rules, SharePartition, StateChange, Tally,
};
use chronik_runtime::critical::Critical;
use chronik_runtime::env::Env;
use chronik_runtime::wait::Wait;
use chronik_types::share::SharePartitionKey;
use chronik_types::{ErrorCode, LeaderEpoch};

use super::session::Session;
use super::waiters::Waiters;
use crate::client::Client;
use crate::coordinators::Coordinators;

/// How long batches are kept after the last fetch.
const BATCHES_KEPT: Duration = Duration::from_secs(5);

/// A write that has been submitted to the share coordinator.
pub(super) type Writing = Pin<Box<dyn Future<Output = Result<(), ErrorCode>> + Send>>;

/// Why a share partition has closed.
#[derive(Clone, Copy, Debug)]
pub(super) enum Closure {
    /// Its state is out of date or unused. A session loads it again without telling its client.
    Dropped,
    Refused(Refusal),
}

/// A share partition that this broker leads.
pub(crate) struct Queue {
    pub(super) key: SharePartitionKey,
    pub(crate) source: Arc<Partition>,
    pub(super) coordinators: Arc<Coordinators>,
    epoch: AtomicI32,
    /// Whether `State::closure` is set.
    is_closed: AtomicBool,
    state: Critical<State>,
}

pub(super) struct State {
    /// `None` before it is loaded and after it has closed.
    pub(super) machine: Option<SharePartition>,
    closure: Option<Closure>,
    pub(super) state_epoch: i32,
    pub(super) waiters: Waiters,
    /// Whether a fetch is getting batches for the machine. The others wait for it and do not read the same.
    pub(super) is_reading: bool,
    pub(super) last_fetch: Duration,
    /// Set while there is no session.
    pub(super) unused: Option<Unused>,
    /// A write that a request has submitted, until the task takes it over.
    pub(super) submitted: Option<Writing>,
    /// The acknowledgements that wait for the write in flight, and for the one after it.
    pub(super) in_this_write: Vec<Arc<Wait>>,
    pub(super) in_next_write: Vec<Arc<Wait>>,
    /// Whether the stored state has to be checked, and whether a check is running.
    pub(super) wants_check: bool,
    pub(super) is_checking: bool,
    pub(super) awaiting_check: Vec<Arc<Wait>>,
    /// Whether the task is free to begin a write, and to write dead letters.
    pub(super) is_writer_idle: bool,
    pub(super) is_archiver_idle: bool,
    /// When something is due, and the time that the task's timer is set to.
    pub(super) due: Option<Duration>,
    pub(super) timer: Option<Duration>,
    pub(super) task: Option<Waker>,
}

/// The times of a share partition without sessions.
#[derive(Clone, Copy)]
pub(super) struct Unused {
    pub(super) since: Duration,
    pub(super) review_at: Duration,
}

impl Queue {
    pub(super) fn new(
        key: SharePartitionKey,
        (source, epoch): (Arc<Partition>, LeaderEpoch),
        coordinators: &Arc<Coordinators>,
    ) -> Arc<Queue> {
        let state = State {
            machine: None,
            closure: None,
            state_epoch: 0,
            waiters: Waiters::new((key.topic, key.partition)),
            is_reading: false,
            last_fetch: Duration::ZERO,
            unused: None,
            submitted: None,
            in_this_write: Vec::new(),
            in_next_write: Vec::new(),
            wants_check: false,
            is_checking: false,
            awaiting_check: Vec::new(),
            is_writer_idle: false,
            is_archiver_idle: false,
            due: None,
            timer: None,
            task: None,
        };
        Arc::new(Queue {
            key,
            source,
            coordinators: Arc::clone(coordinators),
            epoch: AtomicI32::new(epoch.0),
            is_closed: AtomicBool::new(false),
            state: Critical::new(state),
        })
    }

    /// Applies a member's acknowledgements while the request of `client` is being started. Returns the wait for their
    /// write, if they need one. If that ends with an error, they may or may not take effect.
    ///
    /// Errors: those of [`SharePartition::acknowledge`].
    pub(crate) fn acknowledge(
        &self,
        (client, session): (&Client, &Session),
        acknowledgements: &Acknowledgements,
        rules: Rules,
    ) -> Result<Option<Arc<Wait>>, Refusal> {
        let (wait, write) = self.change(|state, now| {
            let machine = state.machine.as_mut().ok_or(Refusal::NOT_HELD)?;
            machine.set_rules(rules);
            let wait = machine.acknowledge(&session.member, acknowledgements, now)?.then(Wait::new);
            state.in_next_write.extend(wait.clone());
            Ok::<_, Refusal>((wait, if state.is_writer_idle { state.begin_write() } else { None }))
        })?;
        if let Some(write) = write {
            // The connection syncs it, together with the writes of the request's other partitions.
            let writing = self.submit(Some(client), write);
            self.change(|state, _| state.submitted = Some(writing));
        }
        Ok(wait)
    }

    pub(super) fn subscribe(&self, session: &Session) {
        self.change(|state, _| {
            if state.closure.is_some() {
                session.inbox.notify((self.key.topic, self.key.partition));
                return;
            }
            state.waiters.add(session.number, &session.inbox);
            (state.unused, state.wants_check) = (None, true);
        });
    }

    pub(super) fn unsubscribe(&self, session: &Session, releases: bool) {
        let rules = releases.then(|| super::rules(&self.coordinators.cluster, &session.group));
        self.change(|state, now| {
            state.waiters.remove(session.number);
            if let (Some(machine), Some(rules)) = (&mut state.machine, rules) {
                machine.set_rules(rules);
                machine.release(&session.member);
            }
            if state.waiters.is_empty() {
                state.unused = Some(Unused { since: now, review_at: now });
            }
        });
    }

    pub(super) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Acquire)
    }

    /// Returns what the sessions of a closed share partition tell their clients.
    pub(super) fn refusal(&self) -> Option<Refusal> {
        match self.state.lock().closure? {
            Closure::Refused(refusal) => Some(refusal),
            Closure::Dropped => None,
        }
    }

    /// Forgets the locks, and fails the requests that wait.
    pub(super) fn close(&self, closure: Closure) {
        self.change(|state, _| self.close_locked(state, closure));
    }

    pub(super) fn close_locked(&self, state: &mut State, closure: Closure) {
        state.closure.get_or_insert(closure);
        self.is_closed.store(true, Ordering::Release);
        state.machine = None;
        state.waiters.dismiss();
        let waits = [&mut state.in_this_write, &mut state.in_next_write, &mut state.awaiting_check];
        for wait in waits.into_iter().flat_map(std::mem::take) {
            wait.complete(ErrorCode::NotLeaderOrFollower);
        }
    }

    /// Has the stored state checked if there is no session. Returns the wait for that.
    pub(super) fn check_if_unused(&self) -> Option<Arc<Wait>> {
        self.change(|state, _| {
            state.unused.and(state.machine.as_ref())?;
            let wait = Wait::new();
            state.awaiting_check.retain(|wait| Arc::strong_count(wait) > 1);
            state.awaiting_check.push(Arc::clone(&wait));
            state.wants_check = true;
            Some(wait)
        })
    }

    pub(super) fn counts(&self) -> Option<Counts> {
        let log = self.log_offsets().ok()?;
        self.change(|state, _| state.observe(log, self.env()).map(|machine| machine.counts()))
    }

    pub(super) fn env(&self) -> &dyn Env {
        &*self.coordinators.cluster.env
    }

    pub(super) fn epoch(&self) -> LeaderEpoch {
        LeaderEpoch(self.epoch.load(Ordering::Relaxed))
    }

    /// Returns the offsets of the log. If this broker leads in the very next epoch too, no other has led in between, so
    /// the share partition goes on with its locks.
    ///
    /// Errors: `NOT_LEADER_OR_FOLLOWER`.
    pub(super) fn log_offsets(&self) -> Result<LogOffsets, Refusal> {
        let epoch = self.epoch();
        let offsets = self.source.offsets_in(epoch).or_else(|_| {
            let next = epoch.0.saturating_add(1);
            self.source.offsets_in(LeaderEpoch(next)).inspect(|_| {
                self.epoch.fetch_max(next, Ordering::Relaxed);
            })
        });
        let offsets = offsets.map_err(|_| super::refusal(ErrorCode::NotLeaderOrFollower))?;
        let (start, last_stable) = (offsets.log_start, offsets.last_stable);
        Ok(LogOffsets { start, last_stable, high_watermark: offsets.high_watermark })
    }

    pub(super) fn submit(
        &self,
        client: Option<&Client>,
        (state_epoch, change): (i32, StateChange),
    ) -> Writing {
        let StateChange { start_offset, delivery_complete_count, batches } = change;
        let write =
            Write { state_epoch, leader_epoch: self.epoch(), start_offset, delivery_complete_count, batches };
        Box::pin(self.coordinators.ask_share_state(client, self.key.clone(), write))
    }

    /// Calls `change` under the lock, with the monotonic time, and then does what follows from it.
    pub(super) fn change<T>(&self, change: impl FnOnce(&mut State, Duration) -> T) -> T {
        let mut state = self.state.lock();
        let now = self.env().elapsed();
        let result = change(&mut state, now);
        let tally = state.machine.as_mut().map(SharePartition::take_tally);
        let task = state.settle(now);
        drop(state);
        if let Some(task) = task {
            task.wake();
        }
        if let Some(tally) = tally.filter(|tally| *tally != Tally::default()) {
            self.count(tally);
        }
        result
    }

    /// Calls `look` under the lock. It must not change what others wait for.
    pub(super) fn look<T>(&self, look: impl FnOnce(&mut State) -> T) -> T {
        look(&mut self.state.lock())
    }

    fn count(&self, tally: Tally) {
        let metrics = &self.coordinators.replicas.metrics.shares;
        let Tally { accepted, released, rejected, renewed, timed_out, removed } = tally;
        let acknowledged = metrics.acknowledged.iter().zip([accepted, released, rejected, renewed]);
        let others = [(&metrics.lock_timeouts, timed_out), (&metrics.removed, removed)];
        for (counter, count) in acknowledged.chain(others).filter(|(_, count)| *count > 0) {
            counter.inc_by(count);
        }
    }
}

impl State {
    /// Tells the machine the log's offsets, and returns it.
    pub(super) fn observe(&mut self, log: LogOffsets, env: &dyn Env) -> Option<&mut SharePartition> {
        let machine = self.machine.as_mut()?;
        if machine.observe(log, env.now()) {
            self.waiters.log_has_grown();
        }
        Some(machine)
    }

    /// Whether a fetch may acquire now.
    pub(super) fn is_open(&self) -> bool {
        !self.is_reading && !self.wants_check && !self.is_checking
    }

    /// Begins the next write, if one is due. Returns it with its state epoch.
    pub(super) fn begin_write(&mut self) -> Option<(i32, StateChange)> {
        let change = self.machine.as_mut()?.begin_write()?;
        assert!(self.in_this_write.is_empty(), "one write is in flight at a time");
        std::mem::swap(&mut self.in_this_write, &mut self.in_next_write);
        self.is_writer_idle = false;
        Some((self.state_epoch, change))
    }

    /// When the batches are dropped, unless a fetch comes.
    pub(super) fn batches_end(&self) -> Option<Duration> {
        let has_batches = self.machine.as_ref().is_some_and(SharePartition::has_batches);
        (has_batches && !self.is_reading).then(|| self.last_fetch + BATCHES_KEPT)
    }

    /// Offers records, and returns the task's waker if there is work for it.
    fn settle(&mut self, now: Duration) -> Option<Waker> {
        let (is_open, batches_end) = (self.is_open(), self.batches_end());
        let machine = self.machine.as_ref()?;
        let next_offer = self.waiters.offer(now, || is_open && machine.first_acquirable().is_some());
        let review = self.unused.map(|unused| unused.review_at);
        self.due = [machine.next_expiry(), next_offer, batches_end, review].into_iter().flatten().min();
        let has_work = self.submitted.is_some()
            || (self.is_writer_idle && machine.wants_write())
            || (self.is_archiver_idle && machine.has_dead_letters())
            || (self.wants_check && !self.is_checking)
            || self.due.is_some_and(|due| self.timer.is_none_or(|timer| due < timer));
        if has_work { self.task.take() } else { None }
    }
}
