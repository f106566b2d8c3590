//! The task of one partition of a schedule, for one epoch of its leader.
//!
//! Each pass ingests what is committed, answers queries, begins the next round if the last is settled, and flushes or
//! compacts the store. A *round* is a set of due records that go to the target together. Rounds are sent by a task of
//! their own, so that cancellations and queries are still served while the target is unavailable.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use chronik_broker_core::cluster::Cluster;
use chronik_broker_core::supervisor::{self, Context, Run};
use chronik_calls::schedule::LISTED_MAX;
use chronik_config::{Partitioner, TopicConfig};
use chronik_replica::partition::Offsets;
use chronik_runtime::budget::Kept;
use chronik_runtime::tasks::Tasks;
use chronik_runtime::wait::Wait;
use chronik_types::lock::Mutex;
use chronik_types::{Millis, Offset, PartitionIndex, ProducerEpoch, ProducerId, SortedMap};

use crate::Schedules;
use crate::source::Source;
use crate::status::{Handle, Query};
use crate::store::{Fault, Limits, Log, Outcome, Retention, Round, Store};
use crate::target::{Sender, Target};

/// The least time between two passes, unless records are overdue. It trades lateness for larger rounds.
const PACE: Duration = Duration::from_millis(25);
/// How long a checkpoint that records the end of a round may be delayed, if no other round follows.
const SAVE_DELAY_MS: i64 = 200;
/// Records are prefetched into the page cache this long before they are due.
const READ_AHEAD_MS: i64 = 2000;
/// How long an open transaction may hold up a due record before the operator is told.
const HELD_MS_MAX: i64 = 10_000;
/// The longest sleep while something is to be done, so that a jump of the clock is noticed.
const SLEEP_MAX: Duration = Duration::from_secs(1);

type Settled = Arc<Mutex<Option<SortedMap<PartitionIndex, Outcome>>>>;

struct Task<'a> {
    schedules: &'a Schedules,
    cluster: &'a Cluster,
    handle: &'a Arc<Handle>,
    source: &'a Source,
    /// The same log, for reading ahead.
    ahead: Arc<Source>,
    children: Arc<Tasks>,
    store: Store,
    kept: Kept,
    /// The log's end when the store was loaded. A former leader may already have processed the records before it.
    loaded_end: Offset,
    /// The slot that receives the outcomes of the round that is being sent.
    sending: Option<Settled>,
    /// The producer id and epoch of the last round that this task began.
    producer: Option<(ProducerId, ProducerEpoch)>,
    /// When a checkpoint is to record the end of the last round, unless a new round does so earlier.
    save_at: Option<Millis>,
    /// The last time at which no record was due.
    idle_at: Millis,
    /// Whether the last pass left due records behind, although the target accepts records.
    has_backlog: bool,
    /// No table is compacted before this time.
    carry_at: Millis,
    /// Retention may delete the offsets below this one.
    released: Offset,
    /// The next value of `released`, while it waits for its checkpoint to be mirrored or uploaded.
    release: Option<Release>,
}

/// A checkpoint, the first offset that it needs, and the elapsed time at which it was noted.
#[derive(Clone, Copy)]
struct Release {
    checkpoint: Offset,
    needed_from: Offset,
    since: Duration,
}

/// Undoes what a task has set up, however it ends.
struct Attached<'a> {
    handle: &'a Handle,
    source: &'a Source,
}

impl Drop for Attached<'_> {
    fn drop(&mut self) {
        self.handle.schedules.running.fetch_sub(1, Ordering::Relaxed);
        self.source.partition.unwatch(&self.handle.watch);
        self.source.partition.hold_retention(None);
    }
}

impl supervisor::Task for Handle {
    fn run(self: Arc<Self>, context: Context) -> Run {
        let mut progress = self.progress.lock();
        progress.is_loading = true;
        progress.busy_since.get_or_insert(self.schedules.coordinators.cluster.env.elapsed());
        drop(progress);
        Box::pin(async move { lead(&self, context).await.map_err(|fault| self.problem(fault)) })
    }
}

/// Runs the partition's passes until an error occurs. If working memory runs out, the store is dropped while the task
/// waits for more, and is then loaded again.
async fn lead(handle: &Arc<Handle>, context: Context) -> Result<Infallible, Fault> {
    let schedules = &*handle.schedules;
    let replicas = &schedules.coordinators.replicas;
    let partition =
        replicas.led_partition_by_id(&replicas.cluster.image(), handle.topic_id, handle.name.partition);
    let source = &Source::new(replicas, partition.map_err(Fault::Write)?, handle.epoch);
    schedules.running.fetch_add(1, Ordering::Relaxed);
    let _attached = Attached { handle, source };
    source.partition.watch(&handle.watch, 0);
    let mut working_bytes = 0;
    loop {
        let children = context.tasks.child();
        let Err(fault) = make_passes(handle, source, &context, Arc::clone(&children), working_bytes).await;
        children.end().await;
        source.memory.release();
        let (Fault::Memory(bytes) | Fault::Evicted(bytes)) = fault else { return Err(fault) };
        working_bytes = bytes;
    }
}

/// Loads the partition's state with working memory for `working_bytes`, and makes passes until one fails.
async fn make_passes(
    handle: &Arc<Handle>,
    source: &Source,
    context: &Context,
    children: Arc<Tasks>,
    working_bytes: usize,
) -> Result<Infallible, Fault> {
    let schedules = &*handle.schedules;
    let cluster = &source.replicas.cluster;
    cluster.clock_trusted().await;
    // The former leader's last checkpoint may not be committed yet.
    let offsets = source.offsets()?;
    source.commit(offsets.log_end).await?;
    source.memory.wait_for(working_bytes).await;
    let now = cluster.clocks.expiry_time(&*cluster.env);
    let store = Store::load(source, offsets.log_start, offsets.log_end, limits(schedules), now).await?;
    let mut task = Task {
        schedules,
        cluster,
        handle,
        source,
        ahead: Arc::new(Source::new(&source.replicas, Arc::clone(&source.partition), handle.epoch)),
        children,
        store,
        kept: cluster.budget.keep(source.memory.owner.party.clone(), 0),
        loaded_end: offsets.log_end,
        sending: None,
        producer: None,
        save_at: None,
        idle_at: Millis(0),
        has_backlog: false,
        carry_at: Millis(0),
        released: Offset::ZERO,
        release: None,
    };
    if chronik_types::planted!(RepeatScheduledRound) {
        drop(task.store.outbox.settle(&SortedMap::new()));
    }
    if chronik_types::planted!(SkipScheduledRound) {
        let all = 0..task.store.outbox.round().map_or(0, |round| round.partitions);
        drop(task.store.outbox.settle(&all.map(|at| (PartitionIndex(at), Outcome::Delivered)).collect()));
    }
    loop {
        let began = cluster.env.elapsed();
        handle.watch.take();
        handle.progress.lock().busy_since = Some(began);
        let queries = handle.take_queries();
        let passed = task.pass_in_turn(&queries).await;
        handle.progress.lock().busy_since = None;
        let interval = match passed {
            Err(fault @ Fault::Read { .. }) => {
                source.offsets()?;
                task.publish(Some(fault.to_string()));
                for query in queries {
                    query.answer(Err(fault.clone()));
                }
                cluster.env.sleep(Duration::from_millis(200)).await;
                continue;
            }
            passed => passed?,
        };
        context.monitor.note_progress();
        if !task.has_backlog {
            cluster.env.sleep((began + PACE).saturating_sub(cluster.env.elapsed())).await;
        }
        let changed = Wait::new();
        handle.watch.park(&changed);
        match interval.map(|interval| interval.saturating_sub(cluster.env.elapsed().saturating_sub(began))) {
            Some(left) => drop(cluster.env.timeout(left.min(SLEEP_MAX), changed.over()).await),
            None => drop(changed.over().await),
        }
    }
}

/// Returns one partition's share of the broker's memory.
fn limits(schedules: &Schedules) -> Limits {
    let cluster = &schedules.coordinators.cluster;
    let bytes = cluster.budget.buffer_bytes(cluster.config.load().schedule_buffer_bytes);
    Limits::of(bytes / schedules.running.load(Ordering::Relaxed))
}

impl Task<'_> {
    fn now(&self) -> Millis {
        let now = self.cluster.clocks.expiry_time(&*self.cluster.env);
        if chronik_types::planted!(DeliverScheduledEarly) {
            return Millis(now.0 + 1000);
        }
        now
    }

    /// Makes one pass, waiting for working memory if necessary. The memory is released afterwards, unless the buffer or
    /// the outbox still needs it.
    async fn pass_in_turn(&mut self, queries: &[Arc<Query>]) -> Result<Option<Duration>, Fault> {
        let memory = &self.source.memory;
        loop {
            let passed = self.pass(queries).await;
            let Some(kept) = self.store.trim() else {
                memory.check_turn()?;
                return passed.map(|interval| interval.or(Some(SLEEP_MAX)));
            };
            self.kept.resize(kept);
            memory.release();
            let Err(Fault::Memory(bytes)) = passed else { return passed };
            memory.wait_for(bytes).await;
        }
    }

    /// Lets other tasks have the working memory before the next step, unless the buffer or the outbox still needs it.
    async fn yield_memory(&mut self) {
        let memory = &self.source.memory;
        if memory.bytes() > 0 && self.store.trim().is_some() {
            memory.wait_for(memory.bytes()).await;
        }
    }

    /// Makes one pass. Returns the time from its start until the next pass is due, or `None` if only a commit or a
    /// query requires one. That time is measured from the same clock reading that decides what is due, so it is zero
    /// only if this pass has left work.
    async fn pass(&mut self, queries: &[Arc<Query>]) -> Result<Option<Duration>, Fault> {
        let settings = self.source.partition.settings();
        let topic = &settings.topic;
        self.store.limits = limits(self.schedules);
        // The clock is read first, so that a cancellation that was acknowledged before a record's time always counts.
        let now = self.now();
        let offsets = self.source.offsets()?;
        let stable = offsets.last_stable;
        if self.store.outbox.is_empty() && self.store.next_due().is_none_or(|due| due > now) {
            self.idle_at = now;
        }
        let schedule = if topic.is_closed() { None } else { topic.schedule.as_ref() };
        while self.store.ingested < stable {
            // A read-only schedule cannot flush, so it knows only of the records that fit into its buffer.
            let bytes_max = if schedule.is_some() { usize::MAX } else { self.store.room() };
            if !self.store.ingest(self.source, stable, bytes_max).await? {
                break;
            }
            self.report_unmatched();
            if self.store.is_full() && schedule.is_some() {
                self.store.flush(self.source, self.now()).await?;
                self.count();
            }
            if self.store.ingested < stable {
                self.yield_memory().await;
            }
        }
        let was_sending = self.sending.is_some();
        self.settle();
        if was_sending && self.sending.is_none() && self.has_backlog {
            self.yield_memory().await;
        }
        let problem = match schedule {
            Some(schedule) => {
                let target = Target::find(self.cluster, &self.handle.name.topic, &schedule.target);
                Box::pin(self.read_unstable(&offsets, now, target.is_ok())).await?;
                self.deliver(now, target).await?
            }
            None => Some("the schedule is read-only; raise its max.message.bytes, unless it has moved to another cluster".to_owned()),
        };
        let is_waiting = problem.is_some() || self.store.is_held;
        let mut report_at = self.store.first_held().map(|due| Millis(due.0.saturating_add(HELD_MS_MAX)));
        let held = report_at.take_if(|at| *at <= now).map(|_| Fault::OpenTransaction(stable).to_string());
        self.publish(problem.or(held));
        for query in queries {
            let limit = query.limit.min(LISTED_MAX);
            let listed = match &query.select {
                Some(select) => Box::pin(self.store.list(self.source, select, limit)).await,
                None => Ok(Vec::new()),
            };
            if let Err(fault @ Fault::Memory(_)) = listed {
                return Err(fault);
            }
            query.answer(listed);
        }
        if schedule.is_none() {
            self.has_backlog = false;
            return Ok(None);
        }
        self.read_ahead(now);
        let maintain_at = Box::pin(self.maintain(topic, now)).await?;
        let due_at = match self.store.next_due() {
            _ if is_waiting => Some(Millis(now.0 + 250)),
            _ if self.sending.is_some() => None,
            due_at => due_at,
        };
        let next = [due_at, maintain_at, report_at, self.save_at].into_iter().flatten().min();
        Ok(next.map(|at| Duration::from_millis(at.0.saturating_sub(now.0).max(0).unsigned_abs())))
    }

    /// Counts the cancellations that matched no record, and logs a warning if the schedule has several partitions.
    /// Their producers cannot be told, since a cancellation is acknowledged before its record is looked for.
    fn report_unmatched(&mut self) {
        let mut offsets = std::mem::take(&mut self.store.unmatched);
        offsets.retain(|offset| *offset >= self.loaded_end);
        let Some(&first) = offsets.first() else { return };
        self.handle.unmatched.inc_by(offsets.len() as u64);
        if self.partitions() > Some(1) {
            self.handle.note_unmatched(first, self.cluster.env.elapsed());
        }
    }

    /// Returns how many partitions the schedule has.
    fn partitions(&self) -> Option<i32> {
        self.cluster.image().state.topic(self.handle.topic_id).map(|topic| topic.partitions.len() as i32)
    }

    /// Reads the cancellations beyond the last stable offset. Before a round begins, first waits until the whole log is
    /// committed, since a cancellation sent with `acks=1` is acknowledged before its commit.
    async fn read_unstable(&mut self, offsets: &Offsets, now: Millis, has_target: bool) -> Result<(), Fault> {
        let is_due = self.store.next_due().is_some_and(|due| due <= now);
        let mut until = offsets.high_watermark;
        if is_due && has_target && self.sending.is_none() && until < offsets.log_end {
            until = offsets.log_end;
            self.count();
            self.source.commit(until).await?;
        }
        self.store.read_unstable(self.source, until).await
    }

    /// Applies the outcome of the round, if it has one.
    fn settle(&mut self) {
        let Some(outcomes) = self.sending.as_ref().and_then(|settled| settled.lock().take()) else { return };
        self.sending = None;
        let (delivered, refusal) = self.store.outbox.settle(&outcomes);
        self.handle.delivered.inc_by(delivered);
        self.save_at = Some(Millis(if refusal.is_some() { 0 } else { self.now().0 + SAVE_DELAY_MS }));
        if let Some(reason) = refusal {
            self.handle.note_rejected(&reason, self.cluster.env.elapsed());
        }
    }

    /// Begins a round if records are due and none is being sent. Returns why they cannot be delivered.
    async fn deliver(
        &mut self,
        now: Millis,
        target: Result<Target, String>,
    ) -> Result<Option<String>, Fault> {
        if self.sending.is_some() {
            return Ok(None);
        }
        self.has_backlog = false;
        if self.store.outbox.round().is_none() {
            let open = if self.store.outbox.is_empty() { target.as_ref().ok() } else { None };
            let taken = self.store.take_due(self.source, now, open.map_or(0, Target::round_bytes_max)).await;
            if self.store.outbox.is_empty() {
                taken?;
            }
            if let Ok(target) = target
                && !self.store.outbox.is_empty()
            {
                self.begin(target, now);
            }
            let has_begun = self.store.outbox.round().is_some();
            self.has_backlog =
                target.is_ok() && !self.store.is_held && self.store.next_due().is_some_and(|due| due <= now);
            if has_begun || self.save_at.is_some_and(|at| at <= now) {
                self.count();
                self.save_at = None;
                self.store.save(self.source, self.now()).await?;
            }
            if !has_begun {
                return Ok(target.err());
            }
        }
        let settled = Arc::clone(self.sending.insert(Settled::default()));
        let sender = Sender {
            cluster: Arc::clone(&self.schedules.coordinators.cluster),
            connections: Arc::clone(&self.handle.connections.lock()),
            schedule: Arc::clone(&self.handle.name.topic),
        };
        let handle = Arc::clone(self.handle);
        let outbox = self.store.outbox.clone();
        self.children.spawn(async move {
            let outcomes = sender.send(outbox, |problem| handle.report(Some(problem))).await;
            *settled.lock() = Some(outcomes);
            handle.wake();
        });
        Ok(None)
    }

    /// Begins a round with the records in the outbox.
    ///
    /// Each task takes a new producer id: after a restore or an unclean election, the log may not tell which epochs of
    /// the former id were used.
    fn begin(&mut self, target: Target, now: Millis) {
        let (producer, epoch) = match self.producer {
            Some((id, epoch)) if epoch.0 < i16::MAX - 1 => (id, ProducerEpoch(epoch.0 + 1)),
            _ => (ProducerId::reserved(self.cluster.env.random()), ProducerEpoch(0)),
        };
        self.producer = Some((producer, epoch));
        let keyless = PartitionIndex(self.handle.name.partition.0 % target.partitions.max(1));
        // If the target has as many partitions as the schedule, keep the partition that the producer chose, unless the
        // schedule specifies a partitioner.
        let own = self.partitions();
        let named = self.source.partition.settings().topic.schedule.as_ref().and_then(|it| it.partitioner);
        let partitioner = named.or((own != Some(target.partitions)).then_some(Partitioner::default()));
        let round = Round {
            target: target.id,
            partitions: target.partitions,
            keyless,
            partitioner,
            producer,
            epoch,
            began: now,
        };
        self.store.outbox.begin(round, target.round_bytes_max());
    }

    /// Brings blocks into the cache in the background, so that a round does not wait for each table's disk read.
    fn read_ahead(&mut self, now: Millis) {
        // Skip this while the previous read-ahead task is running, which holds a reference.
        if Arc::strong_count(&self.ahead) > 1 {
            return;
        }
        let offsets = self.store.blocks_ahead(Millis(now.0 + READ_AHEAD_MS));
        if !offsets.is_empty() {
            let source = Arc::clone(&self.ahead);
            self.children.spawn(async move {
                for offset in offsets {
                    // Ignore errors. The round that needs the block will report them.
                    let _ = source.fetch(offset, 1, false).await;
                }
            });
        }
    }

    /// Compacts old tables, flushes the buffer, and releases offsets to retention. Returns when more of that is due.
    async fn maintain(&mut self, topic: &TopicConfig, now: Millis) -> Result<Option<Millis>, Fault> {
        let limits = Retention { ms: topic.retention_ms, bytes: topic.retention_bytes };
        let retention = if topic.cleanup_delete { limits } else { Retention::default() };
        let is_due = |at: Option<Millis>| at.is_some_and(|at| at <= now);
        if is_due(self.store.carry_time(retention)) && self.carry_at <= now {
            // Postpone the compaction after a read error, so that an unavailable object store does not delay deliveries
            // that do not need it.
            match self.store.carry(self.source).await {
                Err(Fault::Read { .. }) => self.carry_at = Millis(now.0 + 60_000),
                carried => carried?,
            }
        }
        let carry_at = self.store.carry_time(retention).map(|at| at.max(self.carry_at));
        if self.store.is_full() || is_due(self.store.flush_time(retention)) && !is_due(carry_at) {
            self.store.flush(self.source, self.now()).await?;
        }
        let release_at =
            self.release(topic).map(|left| Millis(now.0.saturating_add(left.as_millis() as i64)));
        Ok([carry_at, self.store.flush_time(retention), release_at].into_iter().flatten().min())
    }

    /// Lets retention delete the offsets that a checkpoint no longer needs. The release is delayed by one retention
    /// check interval, so that a mirror can copy the checkpoint first. In a tiered topic, it also waits until the
    /// checkpoint is uploaded. Returns when to call this again.
    fn release(&mut self, topic: &TopicConfig) -> Option<Duration> {
        let since = self.cluster.env.elapsed();
        let current =
            Release { checkpoint: self.store.checkpoint, needed_from: self.store.needed_from(), since };
        let current = if chronik_types::planted!(ExpirePendingRecords) {
            Release { needed_from: self.store.ingested, ..current }
        } else {
            current
        };
        if current.needed_from <= self.released {
            return None;
        }
        let release = *self.release.get_or_insert(current);
        let interval =
            Duration::from_millis(self.cluster.config.load().maintenance.retention_check_interval_ms);
        let Source { replicas, partition, .. } = self.source;
        let uploaded =
            || replicas.remote_segments(partition, |all| all.finished().next_back().map(|last| last.end));
        let is_copied = !topic.remote_storage
            || topic.remote_copy_disabled
            || uploaded().is_ok_and(|end| end.is_some_and(|end| end > release.checkpoint));
        if is_copied && since >= release.since.saturating_add(interval) {
            self.released = release.needed_from;
            self.release = None;
            partition.hold_retention(Some(release.needed_from));
        }
        Some(interval.min(SLEEP_MAX))
    }

    /// Publishes the store's state for queries and metrics. While a round is being sent, a reported problem is not
    /// cleared, since it may come from the sending task.
    fn publish(&self, problem: Option<String>) {
        self.count();
        if problem.is_some() || self.sending.is_none() {
            self.handle.report(problem);
        }
    }

    fn count(&self) {
        let Store { outbox, counts, .. } = &self.store;
        let next_due =
            outbox.entries().next().map(|first| Millis(first.position().due_ms)).or(self.store.next_due());
        let mut progress = self.handle.progress.lock();
        progress.is_loading = false;
        progress.pending = counts.pending + outbox.entries().count() as u64;
        progress.rejected = counts.rejected;
        progress.next_due = next_due;
        progress.idle_at = self.idle_at;
    }
}
