//! Copies the mirrored partitions that this broker leads. It fetches as a consumer that reads uncommitted records, and
//! appends as a follower does.
//!
//! A partition waits, is [prepared](prepare), and is then fetched until an error occurs. After every error it is
//! prepared again, which compares its log with the source's. So a failure is never persisted: each new leader detects
//! it again, and it clears if the source regains the missing records.

mod apply;
mod connections;
mod fetcher;
mod gap;
mod lag;
mod position;
mod prepare;
mod recover;
mod response;
mod width;

use std::sync::{Arc, Weak};
use std::time::Duration;

use chronik_broker_core::replicas::replication::Key;
use chronik_client::route::Leader;
use chronik_config::{MirrorConfig, MirrorState, MirroredTopic};
use chronik_metadata::cluster::Topic;
use chronik_metadata::mirror::{Failure, PartitionStatus, Remedy};
use chronik_replica::partition::{Partition, persist_starts};
use chronik_runtime::backoff::Backoff;
use chronik_runtime::blocking;
use chronik_runtime::wait::{Wait, run_until};
use chronik_types::permit::Reason;
use chronik_types::{LeaderEpoch, Millis, Offset, PartitionMap, SortedMap, SortedSet, TopicId};
use futures_util::StreamExt;
use futures_util::future::{BoxFuture, select};
use futures_util::stream::FuturesUnordered;

use crate::mirror::{Mirror, View};
use apply::{Applied, Checked, NotApplied};
use fetcher::{Fetched, Fetcher, FetcherId, Group, Transfer};
use lag::Lag;
use position::{CopyError, Gap, Gaps, Position};
pub(crate) use prepare::bytes_at;
use prepare::{Assigned, History, Prepared};
use width::Width;

const BACKOFF: Backoff = Backoff::from_millis(20, 1000);
/// How often a failed partition is compared with the source again.
const FAILURE_RECHECK: Duration = Duration::from_secs(10);
/// The least time between two rounds of preparations, and between two updates of the log start offsets.
const TICK: Duration = Duration::from_millis(20);
/// A partition that is more offsets than this behind is a backlog.
const BACKLOG_OFFSETS: i64 = 100_000;

/// The copies of one mirror on this broker.
#[derive(Default)]
pub(crate) struct Copies {
    copies: PartitionMap<Key, Copy>,
    /// Each topic's metadata when its partitions were assigned. With `None`, the assignment is incomplete and is
    /// repeated for the next image.
    topics: SortedMap<TopicId, (Arc<Topic>, Option<MirroredTopic>)>,
    /// The mirror's settings at the last assignment.
    config: Option<Arc<MirrorConfig>>,
    fetchers: SortedMap<FetcherId, Fetcher>,
    widths: SortedMap<Group, Width>,
    /// The copies that wait, by when they are due. An entry of an old generation is skipped.
    waiting: SortedSet<(Duration, Ticket)>,
    /// The copies whose log start offset must still be raised, which waits for their high watermark.
    raising: SortedSet<Key>,
    next_tick: Duration,
    /// The elapsed time before which the mirror's own limit allows no fetch.
    throttled_until: Duration,
    last_generation: u64,
}

/// A partition and its generation, which rises with every restart of its copy. Results of older generations are
/// dropped.
type Ticket = (Key, u64);

struct Copy {
    assigned: Assigned,
    generation: u64,
    step: Step,
    /// The fetcher to which the partition is moving.
    next_fetcher: Option<FetcherId>,
    /// The commit of its last append, for which its next fetcher has to wait too.
    commit: Weak<Wait>,
    history: History,
    failures: u32,
    error: Option<String>,
    failure: Option<Failure>,
    /// Why the last recovery could not truncate the log.
    obstacle: Option<Failure>,
    lag: Lag,
    /// Since this time, every copied batch has been checked for unmoved producers, which still write to the source.
    watched_since: Millis,
    /// The elapsed time before which no search for a gap begins.
    next_gap_search: Duration,
    /// The timestamp of the last copied record.
    last_record: Option<Millis>,
    /// The value of `last_record` before the last append. All records before that append are committed.
    earlier_record: Option<Millis>,
    /// When the log was last seen empty.
    was_empty: Option<Millis>,
    /// The offset to which the log start must be raised, if copying began above offset 0.
    start: Offset,
    /// The highest log start offset of the source that the copy has reached.
    source_start: Offset,
}

enum Step {
    /// The copy waits to be prepared, or is being prepared.
    Waiting,
    /// The topic is recovering, and the comparison has shown that this log agrees with the source's.
    Compared,
    Fetching {
        fetcher: FetcherId,
        source_epoch: LeaderEpoch,
        position: Position,
        is_answered: bool,
    },
}

enum Event {
    Prepared(Vec<Ticket>, Vec<Result<Prepared, CopyError>>),
    Arrived(FetcherId, Fetched),
    /// The response can be checked: the previous one is committed, or the wait for that has timed out.
    Fetched(FetcherId, Fetched),
    Checked(FetcherId, Transfer, Vec<Ticket>, Vec<Result<Checked, NotApplied>>),
    Applied(FetcherId, Transfer, Vec<Ticket>, Vec<Result<Applied, CopyError>>),
    GapSearched(Ticket, Option<Gap>),
    Nothing,
}

type Running<'a> = FuturesUnordered<BoxFuture<'a, Event>>;

pub(crate) async fn run(mirror: Arc<Mirror>) {
    let mut running = Running::new();
    let mut view = mirror.view();
    mirror.copies.lock().assign(&mirror, &view);
    loop {
        let wake = mirror.copies.lock().start_due(&mirror, &view, &running);
        let timer = match wake {
            Some(at) => mirror.env().sleep(at.saturating_sub(mirror.env().elapsed())),
            None => Box::pin(std::future::pending()),
        };
        let changed = mirror.until(|now| (!Arc::ptr_eq(&now.image, &view.image)).then_some(()));
        let next = async {
            match running.next().await {
                Some(event) => event,
                None => std::future::pending().await,
            }
        };
        let event = run_until(next, select(Box::pin(changed), timer)).await;
        let before = std::mem::replace(&mut view, mirror.view());
        let mut copies = mirror.copies.lock();
        if !Arc::ptr_eq(&before.image, &view.image) {
            copies.assign(&mirror, &view);
        }
        match event {
            Some(Event::Prepared(tickets, results)) => copies.prepared(&mirror, tickets, results),
            Some(Event::Arrived(id, fetched)) => {
                copies.fetchers.get_mut(&id).expect("a fetcher outlives its request").arrived = Some(fetched);
            }
            Some(Event::Fetched(id, fetched)) => {
                let checked = copies.fetched(&mirror, &view, id, fetched, &running);
                running.extend(checked);
            }
            Some(Event::Checked(id, transfer, tickets, results)) => {
                running.extend(copies.checked(&mirror, &view, (id, transfer), tickets, results));
            }
            Some(Event::GapSearched(ticket, gap)) => copies.gap_searched(&mirror, ticket, gap),
            Some(Event::Applied(id, transfer, tickets, results)) => {
                copies.applied(&mirror, &view, (id, transfer.sent), tickets, results);
            }
            Some(Event::Nothing) | None => {}
        }
    }
}

impl Copy {
    fn committed(&self) -> Offset {
        self.assigned.partition.offsets().map_or(Offset::NONE, |offsets| offsets.high_watermark)
    }

    /// Returns the send time of the last fetch that the source has answered on this copy's connection. An incremental
    /// response omits unchanged partitions, so the source's high watermark was still the last known one then.
    fn unchanged(&self, fetchers: &SortedMap<FetcherId, Fetcher>) -> Option<Millis> {
        let Step::Fetching { fetcher, is_answered: true, .. } = &self.step else { return None };
        fetchers.get(fetcher)?.answered
    }

    /// Returns the time up to which any producer that still writes to the source would have been noticed. If batches
    /// are not checked for such producers, the time is known only while the source has no new records.
    fn watched_until(&self, fetchers: &SortedMap<FetcherId, Fetcher>, now: Millis) -> Option<Millis> {
        if self.assigned.is_watched() {
            return Some(now);
        }
        let unchanged = self.unchanged(fetchers)?;
        self.lag.source_end().is_some_and(|end| end <= self.committed()).then_some(unchanged)
    }

    /// Takes a new assignment, and returns the former one.
    fn reassign(
        &mut self,
        next: Assigned,
        fetchers: &SortedMap<FetcherId, Fetcher>,
        now: Millis,
    ) -> Assigned {
        if self.assigned.is_watched() != next.is_watched() {
            // Carry over only the period in which the source is known to have had no new records.
            let until = if next.is_watched() { self.watched_until(fetchers, now) } else { None };
            self.watched_since =
                Millis(now.0 - until.map_or(0, |until| (until.0 - self.watched_since.0).max(0)));
        }
        std::mem::replace(&mut self.assigned, next)
    }

    fn gaps(&self, fetchers: &SortedMap<FetcherId, Fetcher>, now: Millis) -> Gaps {
        let settings = self.assigned.partition.settings();
        let is_compacted = settings.topic.cleanup_compact;
        let accepted = if is_compacted { Gaps::Kept } else { Gaps::Filled };
        if self.assigned.of.accepts_gaps_until > Some(now) {
            return accepted;
        }
        // Any tombstone that the copy lacks was written after each of these times, so the latest bounds its age.
        let complete = self.lag.as_of(self.committed(), self.unchanged(fetchers));
        let since = complete
            .max(self.was_empty)
            .max(self.last_record.filter(|time| *time <= now))
            .max(Some(self.assigned.of.since));
        let behind = now.0.saturating_sub(since.map_or(0, |since| since.0));
        let retention_ms =
            self.assigned.of.source_delete_retention_ms.unwrap_or(settings.log.delete_retention_ms);
        if behind > retention_ms { Gaps::Refused { is_compacted } } else { accepted }
    }

    /// Returns the source's log start offset if this copy follows the source's deletions, and otherwise 0.
    fn followed_start(&self, config: &MirrorConfig) -> Offset {
        if config.follows_log_start(&self.assigned.of) { self.source_start } else { Offset::ZERO }
    }

    /// Keeps retention from deleting what the source has, unless the operator has given the mirror a finite retention.
    /// Returns whether the log's start has to rise.
    fn bound_retention(&self, config: &MirrorConfig) -> bool {
        let partition = &self.assigned.partition;
        let bound = if config.limits_retention() { Offset(i64::MAX) } else { self.source_start };
        partition.set_source_start((bound > Offset::ZERO).then_some(bound));
        partition
            .offsets()
            .is_ok_and(|offsets| offsets.log_start < self.start.max(self.followed_start(config)))
    }
}

impl Copies {
    /// Describes a partition that this broker leads.
    pub(crate) fn status(&self, partition: &Partition, end: Offset, now: Millis) -> PartitionStatus {
        let name = &partition.name;
        let status = PartitionStatus {
            topic: name.topic.to_string(),
            partition: name.partition.0,
            end: end.0,
            ..Default::default()
        };
        let Some(copy) = self.copies.get(&(partition.topic_id, name.partition)) else { return status };
        // If the log may have diverged from the source's, its last timestamp says nothing about the lag.
        let may_differ = copy.assigned.of.state == MirrorState::Recovering
            || copy.failure.as_ref().is_some_and(|failure| failure.remedy != Remedy::AcceptGaps);
        let is_committed = partition.offsets().is_ok_and(|offsets| offsets.log_end <= end);
        let last_record = if is_committed { copy.last_record } else { copy.earlier_record };
        let last_record = last_record.filter(|time| !may_differ && end > Offset::ZERO && *time <= now);
        let as_of = copy.lag.as_of(end, copy.unchanged(&self.fetchers)).or(last_record);
        let is_verified = matches!(copy.step, Step::Fetching { is_answered: true, .. });
        let start =
            if is_verified { partition.offsets().ok().map(|offsets| offsets.log_start) } else { None };
        PartitionStatus {
            missing_at_start: start.map_or(0, |start| (start.0 - copy.source_start.0).max(0)),
            watched_ms: copy
                .watched_until(&self.fetchers, now)
                .map(|until| (until.0 - copy.watched_since.0).max(0)),
            source_end: copy.lag.source_end().map(|end| end.0),
            lag_ms: as_of.map(|as_of| now.0.saturating_sub(as_of.0).max(0)),
            is_verified,
            is_compared: matches!(copy.step, Step::Compared)
                || copy.assigned.of.state == MirrorState::Recovering && copy.failure.is_some(),
            error: copy.error.clone(),
            failure: copy.failure.clone(),
            ..status
        }
    }

    /// Whether the source has answered for each partition that is to be copied here.
    pub(crate) fn are_answered(&self) -> bool {
        self.copies.values().all(|copy| {
            let state = copy.assigned.of.state;
            let is_idle = !state.copies() && state != MirrorState::Recovering;
            is_idle || matches!(copy.step, Step::Fetching { is_answered: true, .. })
        })
    }

    /// Whether a partition is being copied, and has not failed.
    pub(crate) fn is_healthy(&self, key: Key) -> bool {
        self.copies.get(&key).is_some_and(|copy| copy.failure.is_none())
    }

    /// Updates the set of copied partitions for a new metadata image. Unchanged topics are skipped.
    fn assign(&mut self, mirror: &Mirror, view: &View) {
        let mut former = std::mem::take(&mut self.topics);
        let has_same_config =
            self.config.replace(Arc::clone(&view.config)).is_some_and(|was| was == view.config);
        for (name, of) in view.topics.iter().filter(|(_, of)| of.state.is_read_only()) {
            let Some(topic) = view.image.state.topic_named(name) else { continue };
            let is_same = former
                .remove(&topic.id)
                .is_some_and(|(was, before)| Arc::ptr_eq(&was, topic) && before.as_ref() == Some(of));
            let is_assigned = is_same || self.assign_topic(mirror, topic, of);
            if !is_same || !has_same_config {
                for key in topic.partitions.keys().map(|index| (topic.id, *index)) {
                    let Some(copy) = self.copies.get_mut(&key) else { continue };
                    self.raising.extend(copy.bound_retention(&view.config).then_some(key));
                }
            }
            self.topics.insert(topic.id, (Arc::clone(topic), is_assigned.then(|| of.clone())));
        }
        for (id, (topic, _)) in former {
            topic.partitions.keys().for_each(|index| self.remove((id, *index)));
        }
        if self.copies.is_empty() {
            mirror.report("source", None);
        }
    }

    /// Assigns those partitions of `topic` that this broker leads, and removes the rest. Returns false if the log of a
    /// led partition is not open yet.
    fn assign_topic(&mut self, mirror: &Mirror, topic: &Topic, of: &MirroredTopic) -> bool {
        let mut is_complete = true;
        for (&index, registered) in &topic.partitions {
            let key = (topic.id, index);
            let leads = registered.leader == mirror.cluster().node_id();
            let led = if leads { mirror.coordinators.replicas.partitions.get(topic.id, index) } else { None };
            let Some(partition) = led else {
                is_complete &= !leads;
                self.remove(key);
                continue;
            };
            let assigned = Assigned { partition, epoch: registered.leader_epoch, of: of.clone() };
            let history =
                History { mismatch: None, source_epoch: LeaderEpoch::NONE, truncates: false, gap: None };
            if let Some(copy) = self.copies.get_mut(&key) {
                let before = copy.reassign(assigned.clone(), &self.fetchers, mirror.env().now());
                let is_same_leader =
                    before.epoch == assigned.epoch && Arc::ptr_eq(&before.partition, &assigned.partition);
                let is_same_work = before.of == *of
                    || before.of.state.copies()
                        && of.state.copies()
                        && before.of.since == of.since
                        && before.of.accepts_gaps_until == of.accepts_gaps_until;
                if is_same_leader && is_same_work {
                    continue;
                }
                copy.history = history;
                copy.failures = 0;
                if of.state == MirrorState::Recovering {
                    copy.failure = None;
                    copy.obstacle = None;
                    copy.start = Offset::ZERO;
                    copy.source_start = Offset::ZERO;
                    copy.lag = Lag::default();
                    copy.earlier_record = None;
                }
            } else {
                let copy = Copy {
                    assigned,
                    generation: 0,
                    step: Step::Waiting,
                    next_fetcher: None,
                    commit: Weak::new(),
                    history,
                    failures: 0,
                    error: None,
                    failure: None,
                    obstacle: None,
                    lag: Lag::default(),
                    watched_since: mirror.env().now(),
                    next_gap_search: Duration::ZERO,
                    last_record: None,
                    earlier_record: None,
                    was_empty: None,
                    start: Offset::ZERO,
                    source_start: Offset::ZERO,
                };
                self.copies.insert(&key, copy);
            }
            self.wait(key, (of.state != MirrorState::Paused).then_some(Duration::ZERO));
        }
        is_complete
    }

    fn remove(&mut self, key: Key) {
        self.wait(key, None);
        if let Some(copy) = self.copies.remove(&key) {
            copy.assigned.partition.set_source_start(None);
        }
    }

    /// Takes a copy from its fetcher, and schedules it to be prepared again at the elapsed time `due`. With `None` it
    /// stays idle.
    fn wait(&mut self, key: Key, due: Option<Duration>) {
        let Some(copy) = self.copies.get_mut(&key) else { return };
        copy.lag.settle(copy.committed(), copy.unchanged(&self.fetchers));
        if let Step::Fetching { fetcher, .. } = std::mem::replace(&mut copy.step, Step::Waiting)
            && let Some(fetcher) = self.fetchers.get_mut(&fetcher)
        {
            fetcher.forget(key);
        }
        copy.next_fetcher = None;
        self.last_generation += 1;
        copy.generation = self.last_generation;
        self.waiting.extend(due.map(|due| (due, (key, copy.generation))));
    }

    fn current_copy(&mut self, (key, generation): Ticket) -> Option<&mut Copy> {
        self.copies.get_mut(&key).filter(|copy| copy.generation == generation)
    }

    fn restart(&mut self, mirror: &Mirror, ticket: Ticket, error: CopyError) {
        let Some(copy) = self.current_copy(ticket) else { return };
        let mut pause = BACKOFF.after(copy.failures);
        copy.failures = copy.failures.saturating_add(1);
        let may_truncate = copy.assigned.of.state == MirrorState::Recovering
            || chronik_types::planted!(TruncateMirrorUnasked);
        let was_truncating = std::mem::take(&mut copy.history.truncates);
        match error {
            CopyError::Retriable(error) => {
                copy.history.mismatch.take_if(|_| was_truncating);
                copy.error = Some(error);
            }
            CopyError::Mismatch(mismatch) => copy.history.mismatch = Some(mismatch),
            CopyError::Failure(failure) if failure.remedy == Remedy::Truncate && may_truncate => {
                copy.history.truncates = true;
            }
            CopyError::Failure(failure) => {
                if copy.failure.is_none() {
                    let partition = &copy.assigned.partition.name;
                    tracing::error!(mirror = %mirror.name, %partition, "the partition is no longer copied: {}", failure.reason);
                }
                copy.history.mismatch = None;
                copy.error = None;
                if was_truncating {
                    copy.obstacle = Some(failure.clone());
                }
                // Report why the last truncation failed, rather than advising another recovery that would fail too.
                copy.failure = Some(match &copy.obstacle {
                    Some(obstacle) if failure.remedy == Remedy::Truncate => obstacle.clone(),
                    _ => failure,
                });
                pause = FAILURE_RECHECK;
            }
        }
        self.wait(ticket.0, Some(mirror.env().elapsed() + pause));
    }

    /// Starts the preparations and fetches that are due. Returns the elapsed time at which to call this again.
    fn start_due<'a>(
        &mut self,
        mirror: &'a Arc<Mirror>,
        view: &View,
        running: &Running<'a>,
    ) -> Option<Duration> {
        let now = mirror.env().elapsed();
        self.release_partitions(mirror);
        if now >= self.next_tick
            && (!self.raising.is_empty() || self.waiting.first().is_some_and(|(due, _)| *due <= now))
        {
            self.next_tick = now + TICK;
            self.start_preparations(mirror, now, running);
            self.raise_starts(mirror, &view.config, running);
        }
        let raises = (!self.raising.is_empty()).then_some(now + 5 * TICK);
        let prepares = self.waiting.first().map(|(due, _)| self.next_tick.max(*due));
        [prepares, raises, self.start_fetches(mirror, view, running)].into_iter().flatten().min()
    }

    fn start_preparations<'a>(&mut self, mirror: &'a Mirror, now: Duration, running: &Running<'a>) {
        // Partitions that need more than Metadata from the source must not delay the others.
        let mut quick = (Vec::new(), Vec::new());
        let mut slow = (Vec::new(), Vec::new());
        while let Some(&(due, ticket)) = self.waiting.first().filter(|(due, _)| *due <= now) {
            self.waiting.remove(&(due, ticket));
            let Some(copy) = self.current_copy(ticket) else { continue };
            // A log that was closed may have been opened again.
            if let Some(open) = mirror.coordinators.replicas.partitions.get(ticket.0.0, ticket.0.1) {
                copy.assigned.partition = open;
            }
            let is_slow =
                copy.history.mismatch.is_some() || copy.history.truncates || copy.committed() <= Offset::ZERO;
            let (tickets, all) = if is_slow { &mut slow } else { &mut quick };
            tickets.push(ticket);
            all.push((copy.assigned.clone(), copy.history));
            copy.history.gap = None;
        }
        for (tickets, all) in [quick, slow].into_iter().filter(|(tickets, _)| !tickets.is_empty()) {
            running
                .push(Box::pin(async move { Event::Prepared(tickets, prepare::prepare(mirror, all).await) }));
        }
    }

    /// Raises the starts of logs, as far as their records are committed.
    fn raise_starts<'a>(&mut self, mirror: &'a Mirror, config: &MirrorConfig, running: &Running<'a>) {
        let mut raised = Vec::new();
        self.raising.retain(|key| {
            let Some(copy) = self.copies.get(key) else { return false };
            let Assigned { partition, epoch, .. } = &copy.assigned;
            let followed = copy.followed_start(config);
            let has_table = partition.settings().topic.has_table;
            let bounds = |log: &mut chronik_log::Log, committed: Offset| {
                // Do not follow the source's log start past records that the topic's Iceberg table still needs.
                let needed = if has_table { log.needed_from() } else { followed };
                (
                    needed.min(followed).max(copy.start).min(committed),
                    log.end_offset().min(copy.start.max(followed)),
                )
            };
            let bounds = partition.check_leads(*epoch).ok().and_then(|()| partition.with_log(bounds));
            let Some((to, goal)) = bounds else { return false };
            if partition.trim(Reason::MirrorStart, to) {
                raised.push(Arc::clone(partition));
            }
            partition.offsets().is_ok_and(|offsets| offsets.log_start < goal)
        });
        if !raised.is_empty() {
            let persisted = blocking::run(mirror.env(), move || persist_starts(&raised));
            running.push(Box::pin(async move {
                persisted.await;
                Event::Nothing
            }));
        }
    }

    fn prepared(&mut self, mirror: &Mirror, tickets: Vec<Ticket>, results: Vec<Result<Prepared, CopyError>>) {
        for (ticket, result) in tickets.into_iter().zip(results) {
            let Prepared { leader, position, is_empty, filled } = match result {
                Ok(prepared) => prepared,
                Err(error) => {
                    self.restart(mirror, ticket, error);
                    continue;
                }
            };
            let Some(copy) = self.current_copy(ticket) else { continue };
            let last =
                position.anchor.as_ref().map(|last| last.view().max_timestamp()).filter(|time| time.0 >= 0);
            let may_be_truncated = copy.assigned.of.state == MirrorState::Recovering;
            copy.last_record = if may_be_truncated { last } else { last.or(copy.last_record) };
            copy.was_empty = is_empty.then(|| mirror.env().now()).or(copy.was_empty);
            copy.start = copy.start.max(filled.unwrap_or(Offset::ZERO));
            // Until something is copied, each attempt looks the first offset up anew, and may find a lower one.
            if position.next > position.end || position.end == Offset::ZERO {
                copy.start = position.next;
            }
            let is_backlog =
                copy.lag.source_end().is_some_and(|end| end.0 - position.end.0 > BACKLOG_OFFSETS);
            let (is_backlog, number) =
                copy.next_fetcher.map_or((is_backlog, 0), |id| (id.group.is_backlog, id.number));
            let id = self.choose_fetcher(Group::of(&leader, is_backlog), number);
            self.add_to_fetcher(mirror, ticket, &leader, position, id);
        }
    }

    fn add_to_fetcher(
        &mut self,
        mirror: &Mirror,
        ticket: Ticket,
        leader: &Leader,
        position: Position,
        id: FetcherId,
    ) {
        let fetcher = self.fetchers.entry(id).or_insert_with(|| Fetcher::new(mirror, id, leader));
        if fetcher.is_outdated || !fetcher.learn(ticket.0.0, &leader.partition) {
            let error = "a topic was made again, so the fetch session is renewed";
            if !std::mem::replace(&mut fetcher.is_outdated, true) {
                self.restart_all(mirror, id, error);
            }
            return self.restart(mirror, ticket, CopyError::Retriable(error.to_owned()));
        }
        fetcher.due.push(ticket.0);
        if let Some(copy) = self.copies.get_mut(&ticket.0) {
            fetcher.commits.extend(copy.next_fetcher.take().and_then(|_| copy.commit.upgrade()));
            copy.step = Step::Fetching {
                fetcher: id,
                source_epoch: leader.partition.leader_epoch,
                position,
                is_answered: false,
            };
        }
    }

    fn restart_all(&mut self, mirror: &Mirror, id: FetcherId, error: &str) {
        let of_fetcher = |copy: &Copy| matches!(&copy.step, Step::Fetching { fetcher, .. } if *fetcher == id);
        let tickets: Vec<_> = self
            .copies
            .iter()
            .filter(|(_, copy)| of_fetcher(copy))
            .map(|(key, copy)| (key, copy.generation))
            .collect();
        for ticket in tickets {
            self.restart(mirror, ticket, CopyError::Retriable(error.to_owned()));
        }
    }
}
