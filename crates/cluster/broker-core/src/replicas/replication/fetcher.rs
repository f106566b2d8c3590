//! A replica fetcher: a task that fetches some partitions from one leader, over its own connection.
//!
//! It works in rounds: it appends the responses that have arrived, syncs them if `flush.messages=1`, and only then
//! sends its new fetch offsets, which therefore confirm only what is on its disk. A Chronik leader may agree to a
//! *stream*: it then holds many unanswered requests, and answers them with new records without waiting for those
//! confirmations. Any other leader holds one request, and a second when a partition is added. A response that does not
//! continue the log is ignored.
//!
//! A request adds a bounded number of partitions to the session, so that the partitions already there are not delayed
//! when thousands are assigned, or return from a backoff, at once.

use std::collections::VecDeque;
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use chronik_client::peers::{CallError, Channel, Purpose};
use chronik_config::ReplicationConfig;
use chronik_replica::partition::{Partition, make_durable_together};
use chronik_runtime::backoff::Backoff;
use chronik_runtime::env::Task;
use chronik_runtime::env::{ConnectionError, Stage};
use chronik_types::{BrokerEpoch, ErrorCode, LeaderEpoch, NodeId, Offset, PartitionMap, SortedSet};
use chronik_wire::fetch::STREAM_REQUESTS;
use chronik_wire::messages::fetch_request::ReplicaState;
use chronik_wire::messages::{FetchRequest, FetchResponse};

use super::additions::Additions;
use super::answer::Round;
use super::cut::{TruncationOutcome, Truncations};
use super::session::{SentState, Session, SessionRequest, is_session_error};
use super::skip::{SkipOutcome, Skips};
use super::stalls::Pause;
use super::{Assignment, Inbox, Key, Keys, is_listed, limit};
use crate::replicas::Replicas;

/// The initial backoff after an error. It doubles up to `replica.fetch.backoff.ms`.
const PAUSE_MIN_MS: u64 = 10;
/// The longest that a throttled partition is paused at a time, since the limit may change.
const HELD_BACK_MAX: Duration = Duration::from_secs(1);
/// The pause of a partition that has no room for a second copy of its log. It is long, because each attempt may copy a
/// lot before it runs out of room.
const ROOM_RECHECK: Duration = Duration::from_secs(10);
/// The deadline of a pause that ends on an event rather than after a time.
const NEVER: Duration = Duration::MAX;
/// The wait after an attempt to add partitions that sent no request. It lets other tasks use the thread.
const YIELD: Duration = Duration::from_millis(1);
/// A stream's window shrinks if a round takes longer than this to append and sync the records that were sent ahead.
const ROUND_TIME: Duration = Duration::from_millis(100);
/// The most partitions that one request adds to the session.
const ADDED_MAX: usize = 2000;

type Answering = Pin<Box<dyn Future<Output = Result<FetchResponse, CallError>> + Send>>;

/// A request that has not been answered yet.
struct InFlight {
    session_epoch: i32,
    /// Whether the leader may park this request. False for a request that asked for an immediate response, until a
    /// response shows that the leader has applied it.
    may_wait: bool,
    answer: Answering,
}

pub(super) struct Fetcher {
    pub(super) replicas: Arc<Replicas>,
    pub(super) inbox: Arc<Inbox>,
    pub(super) followed: PartitionMap<Key, Followed>,
    /// Partitions of the session whose position may have changed since the last request.
    pub(super) due: Keys,
    /// Partitions to add to the session, unless they are paused or no longer followed by then.
    to_add: Additions,
    /// Paused partitions, ordered by when they resume.
    paused: SortedSet<(Duration, Key)>,
    pub(super) session: Session,
    pub(super) truncations: Truncations,
    pub(super) skips: Skips,
    in_flight: VecDeque<InFlight>,
    /// Whether the leader has agreed to a stream in this session.
    is_streamed: bool,
    /// In a stream, the session epoch of the last request that is known to have taken effect.
    applied_epoch: i32,
    /// The most bytes that the leader may send ahead in a stream. Adapted to the speed of recent rounds
    /// ([`window_after`]).
    window_bytes: u32,
    /// Whether records have been processed that the leader has not been told about. Telling it frees room in its
    /// window.
    has_made_room: bool,
    /// Whether a partition has got its first consumer since the last request.
    has_new_consumer: bool,
    failures: u32,
}

/// A partition that this fetcher replicates.
pub(super) struct Followed {
    pub(super) partition: Arc<Partition>,
    pub(super) epoch: LeaderEpoch,
    pub(super) paused_until: Option<Duration>,
    /// Whether the partition is listed as paused in the fetcher's progress report. Cleared when a fetch succeeds.
    is_held_up: bool,
    failures: u32,
    /// How often skipping the remote records has failed. After a few failures the follower copies them instead, if it
    /// can. A successful attempt sets this to the limit, so that the follower does not skip by choice again.
    pub(super) failed_skips: u32,
    /// Whether the log reaches the leader's last reported high watermark.
    pub(super) is_in_sync: bool,
    /// See [`Assignment::has_caught_up`].
    pub(super) has_caught_up: bool,
}

enum Event {
    /// The set of partitions changed, or a pause ended.
    Changed,
    Answer(Result<FetchResponse, CallError>),
    Truncate(TruncationOutcome),
    Skipped(SkipOutcome),
}

/// Runs a fetcher until it has no partitions left.
pub(super) async fn run(replicas: Arc<Replicas>, inbox: Arc<Inbox>) {
    let mut fetcher = Fetcher {
        replicas,
        inbox,
        followed: PartitionMap::default(),
        due: Keys::default(),
        to_add: Additions::default(),
        paused: SortedSet::new(),
        session: Session::default(),
        truncations: Truncations::default(),
        skips: Skips::default(),
        in_flight: VecDeque::new(),
        is_streamed: false,
        applied_epoch: -1,
        window_bytes: u32::MAX,
        has_made_room: false,
        has_new_consumer: false,
        failures: 0,
    };
    loop {
        fetcher.take_changes().await;
        let is_idle = fetcher.followed.is_empty() && fetcher.truncations.is_idle() && fetcher.skips.is_idle();
        if is_idle && fetcher.replicas.replication.retire(&fetcher.inbox) {
            return fetcher.close_session().await;
        }
        let mut sent = Ok(());
        if fetcher.check_due() {
            sent = fetcher.ask();
        }
        let event = match sent {
            Ok(()) => fetcher.next_event().await,
            Err(unreachable) => Event::Answer(Err(unreachable)),
        };
        match event {
            Event::Changed => {}
            Event::Truncate(made) => fetcher.on_truncated(made),
            Event::Skipped(outcome) => fetcher.on_skipped(outcome),
            Event::Answer(answer) => fetcher.run_round(answer).await,
        }
    }
}

impl Fetcher {
    pub(super) fn leader(&self) -> NodeId {
        self.inbox.leader
    }

    pub(super) fn config(&self) -> ReplicationConfig {
        self.replicas.cluster.config.load().replication.clone()
    }

    /// Processes the oldest response, and all later ones that have already arrived, with one sync.
    async fn run_round(&mut self, mut answer: Result<FetchResponse, CallError>) {
        let began = self.replicas.cluster.env.elapsed();
        let mut round = Round::default();
        let error = loop {
            match answer {
                Ok(response) => self.receive(response, &mut round).await,
                Err(error) => break Some(error),
            }
            let next =
                poll_fn(|cx| Poll::Ready(self.in_flight.front_mut().map(|it| it.answer.as_mut().poll(cx))));
            let Some(Poll::Ready(next)) = next.await else { break None };
            answer = next;
        };
        let (bytes, partitions) = round.size();
        self.has_made_room |= bytes > 0;
        self.finish(round).await;
        // No producer waits for the rounds of a catch-up fetcher.
        if bytes > 0 && !self.inbox.is_catch_up() {
            let took = self.replicas.cluster.env.elapsed().saturating_sub(began);
            let single = partitions.max(1).saturating_mul(self.config().partition_bytes_max as usize);
            self.window_bytes = window_after(self.window_bytes, bytes, took, single);
        }
        match error {
            Some(error) => self.lost(&error).await,
            None => self.note_answered(),
        }
    }

    async fn receive(&mut self, response: FetchResponse, round: &mut Round) {
        let epoch = self.in_flight.pop_front().map_or(0, |request| request.session_epoch);
        self.failures = 0;
        // In a stream, count the leader as reachable only if it has applied a newer request. A leader that our requests
        // no longer reach still answers those that it holds.
        let applied_before = std::mem::replace(&mut self.applied_epoch, response.stream_epoch);
        if response.stream_epoch <= 0 || response.stream_epoch != applied_before {
            self.replicas.cluster.health.responsive.lock().insert(self.leader());
        }
        self.is_streamed = response.stream_epoch >= 0 && response.error_code.is_none();
        if let Err(code) = self.session.answered(epoch, response.error_code, response.session_id) {
            tracing::debug!(leader = %self.leader(), %code, "the leader refuses the fetch session");
            self.in_flight.clear();
            if !is_session_error(code) {
                self.back_off_all(code);
            }
            return;
        }
        let epoch = if self.is_streamed { response.stream_epoch } else { epoch };
        if let Some(last) = self.in_flight.iter().position(|request| request.session_epoch == epoch) {
            self.in_flight.range_mut(..=last).for_each(|request| request.may_wait = true);
        }
        self.append(epoch, response, round).await;
    }

    /// Applies the commands in the inbox. Returns whether a partition was added.
    async fn take_changes(&mut self) -> bool {
        let mut has_added = false;
        let mut unsynced = Vec::new();
        for (key, change) in self.inbox.take() {
            self.due.swap_remove(&key);
            self.session.forget(key);
            self.note_fetching(key);
            let before = self.followed.remove(&key);
            if let Some(until) = before.and_then(|one| one.paused_until) {
                self.paused.remove(&(until, key));
            }
            let Some(Assignment { partition, epoch, has_caught_up }) = change else { continue };
            // As a former leader, this replica may have unsynced records.
            if partition.position(epoch).is_none() && partition.settings().durable_first() {
                unsynced.push(Arc::clone(&partition));
            }
            let one = Followed {
                partition,
                epoch,
                paused_until: None,
                is_held_up: false,
                failures: 0,
                failed_skips: 0,
                is_in_sync: has_caught_up,
                has_caught_up,
            };
            self.to_add.push(key, Some(one.partition.last_sync()));
            self.followed.insert(&key, one);
            has_added = true;
        }
        let consumed = std::mem::take(&mut *self.inbox.consumed.lock());
        for key in consumed {
            self.has_new_consumer = true;
            self.mark_due(key);
        }
        self.inbox.progress.lock().followed = self.followed.len();
        if !unsynced.is_empty() {
            for wait in make_durable_together(unsynced, &self.replicas.cluster.env) {
                wait.over().await;
            }
        }
        has_added
    }

    /// Resumes partitions whose pause has ended, and returns whether a request should be sent now.
    fn check_due(&mut self) -> bool {
        let now = self.replicas.cluster.env.elapsed();
        while let Some(&(until, key)) = self.paused.first().filter(|(until, _)| *until <= now) {
            self.paused.remove(&(until, key));
            if let Some(one) = self.followed.get_mut(&key) {
                one.paused_until = None;
                self.to_add.push(key, None);
            }
        }
        if self.in_flight.is_empty() {
            return !self.to_add.is_empty() || !self.due.is_empty() || !self.session.is_empty();
        }
        // Outside a stream, do not pipeline a request just for new fetch positions. The leader would answer the request
        // in flight at once, with the records that it has just sent, and would keep sending everything twice.
        let has_news = self.may_add() && (self.has_new_consumer || !self.to_add.is_empty());
        (self.is_streamed || has_news)
            && self.in_flight.len() < 2 * self.window()
            && self.session.is_established()
    }

    /// Returns how many requests the leader keeps unanswered.
    fn window(&self) -> usize {
        if self.is_streamed { STREAM_REQUESTS } else { 1 }
    }

    /// Whether more partitions may be added, because the leader has processed the request that added the last ones.
    fn may_add(&self) -> bool {
        self.in_flight.iter().all(|request| request.may_wait)
    }

    /// Sends the changed fetch positions, and as many further requests as the leader may hold.
    fn ask(&mut self) -> Result<(), CallError> {
        let now = self.replicas.cluster.env.elapsed();
        self.inbox.progress.lock().unanswered_since.get_or_insert(now);
        let channel = self.channel()?;
        let config = self.config();
        let may_add = self.may_add();
        self.update_session(&config, if may_add { ADDED_MAX } else { 0 }, now);
        if self.session.is_empty() {
            self.note_answered();
            return Ok(());
        }
        // Ask for an immediate response if more partitions wait to be added, or if this request opens the session.
        // Nothing can be pipelined behind a full request, so partitions that are assigned meanwhile would have to wait
        // for it.
        let mut may_wait = (self.to_add.is_empty() || !may_add) && !self.session.is_opening();
        let mut has_news = std::mem::take(&mut self.has_made_room) || self.session.has_changes() || !may_wait;
        while std::mem::take(&mut has_news) || self.in_flight.len() < self.window() {
            let asking = self.session.ask(config.partition_bytes_max);
            let sent = self.send(&channel, asking, std::mem::replace(&mut may_wait, true));
            self.in_flight.push_back(sent);
        }
        Ok(())
    }

    /// Gives the session the positions of the partitions that are due, and adds up to `added_max` others.
    fn update_session(&mut self, config: &ReplicationConfig, added_max: usize, now: Duration) {
        let until = now + Duration::from_millis(config.backoff_ms);
        let held_back = limit(config, config.follower_rate_max)
            .and_then(|limit| self.replicas.replication.copied.exceeded_for(limit, now));
        self.has_new_consumer = false;
        let added = self.to_add.take(added_max);
        for key in std::mem::take(&mut self.due).into_iter().chain(added) {
            let Some(one) = self.followed.get(&key).filter(|one| one.paused_until.is_none()) else {
                continue;
            };
            if let Some(wait) = held_back
                && !one.is_in_sync
                && self.is_throttled(&one.partition)
            {
                self.note_fetching(key);
                self.pause_until(key, now + wait.min(HELD_BACK_MAX));
                continue;
            }
            if let Some(position) = one.partition.position(one.epoch) {
                self.session.want(key, SentState { epoch: one.epoch, position });
                continue;
            }
            if chronik_types::planted!(WaitForUnscheduledSync) {
                self.pause_until(key, until);
                continue;
            }
            // The partition has no durable position. If `flush.messages` has just become 1, no append has started the
            // sync that the position waits for, so start it here. Otherwise the partition's role or epoch has changed
            // (reconcile will update this fetcher), or its disk has failed.
            let is_syncing = one.partition.settings().durable_first()
                && !one.partition.dir().is_offline()
                && one.partition.make_durable(&self.replicas.cluster.env, false).is_some();
            if is_syncing {
                self.back_off_for(key, Pause::NotReady);
            } else {
                self.note_pause(key, Pause::NotReady);
                self.pause_until(key, until);
            }
        }
    }

    /// Sends a request at once, even while earlier ones are in flight.
    fn send(&self, channel: &Arc<Channel>, asking: SessionRequest, may_wait: bool) -> InFlight {
        let mut config = self.config();
        config.wait_ms = if may_wait { config.wait_ms } else { 0 };
        if self.is_streamed {
            config.response_bytes_max = config.response_bytes_max.min(self.window_bytes);
        }
        let session_epoch = asking.epoch;
        let oldest = self.in_flight.front().map_or(session_epoch, |request| request.session_epoch);
        let stream_epoch = if self.is_streamed || session_epoch == 0 { oldest } else { -1 };
        let replica = (self.replicas.cluster.node_id(), self.replicas.cluster.broker_epoch().0);
        let answer = channel.ask(Duration::from_millis(config.timeout_ms), move |version| {
            let mut request = request(asking, &config, replica, version);
            request.stream_epoch = stream_epoch;
            request
        });
        InFlight { session_epoch, may_wait, answer: Box::pin(answer) }
    }

    /// Closes the fetch session of a stream or of a catch-up fetcher. Catch-up fetchers come and go, and their
    /// abandoned sessions would displace consumers' sessions in the leader's cache.
    async fn close_session(&mut self) {
        if (self.inbox.is_catch_up() || (self.is_streamed && !self.in_flight.is_empty()))
            && let Some(closing) = self.session.closing()
            && let Ok(channel) = self.channel()
        {
            // If this request fails, the session expires by itself.
            let _ = self.send(&channel, closing, false).answer.await;
        }
    }

    /// Whether the partition counts against the follower replication quota.
    pub(super) fn is_throttled(&self, partition: &Partition) -> bool {
        let list = &partition.settings().topic.follower_throttled_replicas;
        !list.is_empty() && is_listed(list, partition.name.partition, self.replicas.cluster.node_id())
    }

    /// Charges fetched bytes to the follower replication quota.
    pub(super) fn count_copied(&self, bytes: usize) {
        let windows = self.config().quota;
        self.replicas.replication.copied.record(windows, self.replicas.cluster.env.elapsed(), bytes as f64);
    }

    /// Returns the channel to the leader's current address.
    ///
    /// Errors: the leader has no known inter-broker endpoint.
    pub(super) fn channel(&self) -> Result<Arc<Channel>, CallError> {
        let cluster = &self.replicas.cluster;
        let leader = self.inbox.leader;
        cluster.channel_to(leader, Purpose::Replication(self.inbox.number)).ok_or_else(|| {
            let listener = &cluster.options.listeners.inter_broker;
            let reason = format!("broker {leader} has no listener {listener}");
            CallError::Broken(ConnectionError::new(Stage::Connect, reason))
        })
    }

    /// Waits for the oldest response, a change of partitions, or the end of a truncation or pause.
    async fn next_event(&mut self) -> Event {
        let now = self.replicas.cluster.env.elapsed();
        let next = self.paused.first().map(|(until, _)| *until).filter(|until| *until < NEVER);
        // All partitions of the last attempt may have been paused or removed, so that no request was sent.
        let has_more = (self.in_flight.is_empty() || self.session.is_empty()) && !self.to_add.is_empty();
        let wait = if has_more { Some(YIELD) } else { next.map(|until| until.saturating_sub(now)) };
        let mut timer: Option<Task> = wait.map(|wait| self.replicas.cluster.env.sleep(wait));
        let mut has_waited = false;
        let event = poll_fn(|cx| {
            if self.inbox.poll_changed(cx).is_ready() {
                return Poll::Ready(Event::Changed);
            }
            if let Poll::Ready(made) = self.truncations.poll(cx) {
                return Poll::Ready(Event::Truncate(made));
            }
            if let Poll::Ready(outcome) = self.skips.poll(cx) {
                return Poll::Ready(Event::Skipped(outcome));
            }
            if let Some(oldest) = self.in_flight.front_mut()
                && let Poll::Ready(answer) = oldest.answer.as_mut().poll(cx)
            {
                return Poll::Ready(Event::Answer(answer));
            }
            has_waited = true;
            match &mut timer {
                Some(timer) => timer.as_mut().poll(cx).map(|()| Event::Changed),
                None => Poll::Pending,
            }
        })
        .await;
        // Yield once if no poll has done so. The connection's task may need this thread to send the last fetch offsets,
        // before the next round occupies it with a sync.
        poll_fn(|cx| {
            if std::mem::replace(&mut has_waited, true) {
                return Poll::Ready(());
            }
            cx.waker().wake_by_ref();
            Poll::Pending
        })
        .await;
        event
    }

    /// Handles a failed fetch: resets the session, then waits for a backoff, or until the image changes, a
    /// partition is added, or none is left.
    async fn lost(&mut self, error: &CallError) {
        tracing::debug!(leader = %self.inbox.leader, %error, "a fetch from the leader failed");
        self.inbox.progress.lock().error = Some(error.to_string());
        self.in_flight.clear();
        self.is_streamed = false;
        let restarted = self.due.drain(..).filter(|key| !self.session.contains(*key));
        for key in restarted.chain(self.session.keys()) {
            self.to_add.push(key, self.followed.get(&key).map(|one| one.partition.last_sync()));
        }
        self.session.lost();
        let changed = self.replicas.cluster.quorum.image_changed();
        let mut pause = self.replicas.cluster.env.sleep(self.pause(self.failures));
        self.failures += 1;
        let inbox = Arc::clone(&self.inbox);
        loop {
            let is_over = poll_fn(|cx| {
                if changed.poll(cx).is_ready() || pause.as_mut().poll(cx).is_ready() {
                    return Poll::Ready(true);
                }
                inbox.poll_changed(cx).map(|()| false)
            });
            if is_over.await || self.take_changes().await || self.followed.is_empty() {
                return;
            }
        }
    }

    fn pause(&self, failures: u32) -> Duration {
        Backoff::from_millis(PAUSE_MIN_MS, self.replicas.cluster.config.load().replication.backoff_ms)
            .after(failures)
    }

    /// Pauses a partition after an error, with exponential backoff.
    pub(super) fn back_off(&mut self, key: Key, code: ErrorCode) {
        self.back_off_for(key, Pause::Error(code));
    }

    fn back_off_for(&mut self, key: Key, why: Pause) {
        self.note_pause(key, why);
        let now = self.replicas.cluster.env.elapsed();
        let failures = self.followed.get(&key).map_or(0, |one| one.failures);
        let pause = self.pause(failures);
        let Some(one) = self.followed.get_mut(&key) else { return };
        tracing::debug!(partition = %one.partition.name, leader = %self.inbox.leader, %why, "fetching is paused");
        one.failures += 1;
        self.pause_until(key, now + pause);
    }

    /// Backs off all partitions that are not already paused. Existing pauses are kept, because a log must not grow
    /// while it is truncated.
    pub(super) fn back_off_all(&mut self, code: ErrorCode) {
        let unpaused = self.followed.iter().filter(|(_, one)| one.paused_until.is_none());
        for key in unpaused.map(|(key, _)| key).collect::<Vec<_>>() {
            self.back_off(key, code);
        }
    }

    /// Pauses a partition until its log has been truncated or has skipped ahead.
    pub(super) fn pause_for_rewrite(&mut self, key: Key) {
        self.note_pause(key, Pause::Rewriting);
        self.pause_until(key, NEVER);
    }

    /// Pauses a partition that has no room for a second copy of its log.
    pub(super) fn pause_for_room(&mut self, key: Key) {
        self.note_pause(key, Pause::NoRoom);
        self.pause_until(key, self.replicas.cluster.env.elapsed() + ROOM_RECHECK);
    }

    fn note_pause(&mut self, key: Key, why: Pause) {
        if let Some(one) = self.followed.get_mut(&key) {
            one.is_held_up = true;
            let now = self.replicas.cluster.env.elapsed();
            self.inbox.progress.lock().pause(key, &one.partition.name, why, now);
        }
    }

    fn note_fetching(&mut self, key: Key) {
        if self.followed.get_mut(&key).is_some_and(|one| std::mem::take(&mut one.is_held_up)) {
            self.inbox.progress.lock().resume(key);
        }
    }

    fn note_answered(&self) {
        let mut progress = self.inbox.progress.lock();
        progress.unanswered_since = (!self.in_flight.is_empty()).then(|| self.replicas.cluster.env.elapsed());
        progress.error = None;
    }

    pub(super) fn pause_until(&mut self, key: Key, until: Duration) {
        let Some(one) = self.followed.get_mut(&key) else { return };
        if let Some(before) = one.paused_until.replace(until) {
            self.paused.remove(&(before, key));
        }
        self.paused.insert((until, key));
        self.due.swap_remove(&key);
        self.session.forget(key);
    }

    /// Records a successful fetch for a partition. `committed` is the leader's high watermark.
    pub(super) fn record_success(&mut self, key: Key, committed: Offset) {
        self.note_fetching(key);
        if let Some(one) = self.followed.get_mut(&key) {
            one.failures = 0;
            one.is_in_sync = one.partition.with_log(|log, _| log.end_offset() >= committed) == Some(true);
        }
        self.mark_due(key);
    }

    /// Records a successful fetch that has left the partition's position as it was.
    pub(super) fn record_unchanged(&mut self, key: Key, is_in_sync: bool) {
        self.note_fetching(key);
        if let Some(one) = self.followed.get_mut(&key) {
            (one.failures, one.is_in_sync) = (0, is_in_sync);
        }
    }

    /// Resets a partition's fetch position, so that the responses in flight are ignored for it. The next request tells
    /// the leader where to start.
    pub(super) fn restart(&mut self, key: Key) {
        self.session.forget(key);
        self.due.insert(key);
    }

    /// Marks a partition as having a possibly changed fetch position. A partition that is not in the session needs no
    /// mark, because its position is read when it is added.
    pub(super) fn mark_due(&mut self, key: Key) {
        if self.session.contains(key) {
            self.due.insert(key);
        }
    }
}

/// Returns a stream's window after a round that has synced `bytes`. `single` is the most that one response could have
/// held for the round's partitions.
///
/// The window shrinks after a round that is both large and slow, because on a slow disk a large window makes all
/// partitions wait behind a busy one. A small slow round leaves it unchanged: its duration shows the disk's latency,
/// not its throughput, and a link with a long round trip needs a large window.
fn window_after(before: u32, bytes: usize, took: Duration, single: usize) -> u32 {
    let wanted = if took <= ROUND_TIME {
        u128::from(before) * 5 / 4
    } else if bytes > single {
        bytes as u128 * ROUND_TIME.as_micros() / took.as_micros()
    } else {
        before.into()
    };
    u32::try_from(wanted.max(single as u128)).unwrap_or(u32::MAX)
}

fn request(
    asking: SessionRequest,
    config: &ReplicationConfig,
    replica: (NodeId, i64),
    version: i16,
) -> FetchRequest {
    let (id, epoch) = replica;
    let request = FetchRequest {
        max_wait_ms: i32::try_from(config.wait_ms).unwrap_or(i32::MAX),
        min_bytes: i32::try_from(config.bytes_min).unwrap_or(i32::MAX),
        max_bytes: i32::try_from(config.response_bytes_max).unwrap_or(i32::MAX),
        session_id: asking.id,
        session_epoch: asking.epoch,
        topics: asking.topics,
        forgotten_topics_data: asking.forgotten,
        ..Default::default()
    };
    if version >= 15 {
        let state = ReplicaState { replica_id: id, replica_epoch: BrokerEpoch(epoch) };
        FetchRequest { replica_state: state, ..request }
    } else {
        FetchRequest { replica_id: id, ..request }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_large_and_slow_round_shrinks_the_window() {
        for (bytes, ms, window) in
            [(500, 40, 10_000), (500, 200, 8000), (6000, 200, 3000), (6000, 2000, 1000)]
        {
            assert_eq!(
                window_after(8000, bytes, Duration::from_millis(ms), 1000),
                window,
                "{bytes} in {ms} ms"
            );
        }
        assert_eq!(window_after(u32::MAX, 1, Duration::ZERO, 1000), u32::MAX);
    }
}
