//! Decides when each tiered replica gets a [`Turn`], and keeps the gauges of the partitions that are led here.
//!
//! A replica has one turn at a time. It gets one when its role, its settings, its closed segments or its remote
//! segments have changed, or a deadline has passed; appends alone give it one every
//! `remote.log.manager.task.interval.ms`. Turns that rewrite, and those of topics whose uploads fail, wait in lines of
//! their own, so that they never delay the uploads of others. Turns go on while the store is down, since retention
//! does not need it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use chronik_config::TieringConfig;
use chronik_host::replicas::replication::Key;
use chronik_replica::partition::{Partition, persist_starts};
use chronik_replica::schedule::{Next, Work};
use chronik_runtime::env::Urgency;
use chronik_tier::TopicMetrics;
use chronik_types::{LeaderEpoch, Millis, Offset, PartitionIndex, TopicId};

use super::status::Amounts;
use super::turn::{Memory, Turn, Wish};
use super::{Failure, Tiering};

/// The most turns at a time that merge, compact or recall.
const REWRITES_MAX: u32 = 4;
/// The most turns at a time of topics whose uploads fail. Each may keep its place until a time-out.
const RETRIES_MAX: u32 = 4;

/// The replicas that take turns.
#[derive(Default)]
pub(super) struct Turns {
    replicas: BTreeMap<Key, Entry>,
    /// By [`Kind`].
    lines: [Line; 3],
    /// The partitions whose last turn failed in the store, while that was not known to be down.
    troubled: BTreeSet<Key>,
    /// For each partition of the metadata topic that does not answer: the failures in a row, and the elapsed time
    /// before which no turn that needs it begins. Each would keep its place until a time-out.
    stalled: BTreeMap<PartitionIndex, (u32, Duration)>,
}

/// The kinds of turns, each of which has its own places.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Ordinary,
    /// An ordinary turn in a topic that has a troubled partition.
    Retry,
    Rewrite,
}

/// The replicas that wait for one kind of turn.
#[derive(Default)]
struct Line {
    waiting: VecDeque<Key>,
    running: u32,
}

struct Entry {
    partition: Arc<Partition>,
    /// `None` on a follower, which takes turns only to recall.
    leads: Option<LeaderEpoch>,
    /// `None` during a turn.
    memory: Option<Box<Memory>>,
    /// The state at the last visit; `None` if something else has changed since.
    seen: Option<Outline>,
    is_due: bool,
    /// Whether it waits for an ordinary turn or a retry, and for a rewrite.
    waits: [bool; 2],
    deadline: Option<Millis>,
    /// When the last turn was due, and the log's end then.
    last: (Millis, Offset),
    /// The failures in a row, and the latest.
    failure: Option<(u32, String)>,
    /// The elapsed time at which the backoff after a failure ends.
    resumes: Duration,
    amounts: Amounts,
    metrics: Arc<TopicMetrics>,
}

/// What a turn depends on, as far as an append does not change it.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Outline {
    start: Offset,
    local_start: Offset,
    exportable_end: Offset,
    active_start: Option<Offset>,
    /// The address of the settings.
    settings: usize,
}

impl Turns {
    fn remove(&mut self, key: Key) {
        self.replicas.remove(&key);
        self.troubled.remove(&key);
    }
}

fn is_troubled(troubled: &BTreeSet<Key>, topic_id: TopicId) -> bool {
    troubled.range((topic_id, PartitionIndex(0))..).next().is_some_and(|(of, _)| *of == topic_id)
}

impl Drop for Entry {
    fn drop(&mut self) {
        self.amounts.replace(Amounts::default(), &self.metrics);
    }
}

/// Looks at the replicas that have changed, and starts their turns.
pub(super) async fn run(tiering: Arc<Tiering>) {
    let mut known = tiering.setting(TieringConfig::clone);
    loop {
        let has_changed = tiering.setting(|tier| *tier != known);
        if has_changed {
            known = tiering.setting(TieringConfig::clone);
        }
        let here = Arc::clone(&tiering);
        // A partition's lock may be held by somebody who waits for a disk, so the next round does not wait for this.
        tiering.env().block(Urgency::Maintenance, Box::new(move || here.visit_changed(has_changed)));
        tiering.env().sleep(tiering.tick()).await;
    }
}

impl Tiering {
    /// Returns what was last measured of a partition that is led here, and why a replica's turns fail, if at least
    /// `failures_min` in a row have.
    pub(super) fn last_seen(&self, key: Key, failures_min: u32) -> (Amounts, Option<String>) {
        let turns = self.turns.lock();
        let Some(entry) = turns.replicas.get(&key) else { return Default::default() };
        let failure = entry.failure.as_ref().filter(|(failures, _)| *failures >= failures_min);
        (entry.amounts, failure.map(|(_, reason)| reason.clone()))
    }

    /// Blocks.
    fn visit_changed(self: &Arc<Self>, have_settings_changed: bool) {
        let (partitions, mut touched) = (&self.replicas.partitions, self.remote.take_touched());
        if have_settings_changed {
            touched.extend(
                partitions.all().iter().map(|partition| (partition.topic_id, partition.name.partition)),
            );
        }
        for key in touched {
            let Some(partition) = partitions.get(key.0, key.1) else {
                self.turns.lock().remove(key);
                continue;
            };
            self.turns.lock().replicas.entry(key).and_modify(|entry| entry.seen = None);
            partition.mark(Work::Tiering);
        }
        let (now, mut switched_off) = (self.env().now(), Vec::new());
        partitions.visit(Work::Tiering, now, |partition| {
            if partition.dir().is_hanging() {
                return Next::Again;
            }
            if !partition.settings().topic.remote_storage && partition.has_unsynced_start() {
                switched_off.push(Arc::clone(partition));
            }
            self.visit(partition, now)
        });
        persist_starts(&switched_off);
        self.start_turns();
    }

    fn visit(&self, partition: &Arc<Partition>, now: Millis) -> Next {
        let (key, settings, epoch) =
            ((partition.topic_id, partition.name.partition), partition.settings(), partition.leader_epoch());
        let leads = partition.check_leads(epoch).is_ok().then_some(epoch);
        let takes_turns = settings.topic.remote_storage
            && !partition.dir().is_offline()
            && (leads.is_some() || self.is_to_recall(partition.topic_id, &settings.topic));
        let look = |log: &mut chronik_log::Log, high_watermark| {
            let outline = Outline {
                start: log.start_offset(),
                local_start: log.local_start_offset(),
                exportable_end: log.exportable_end(high_watermark),
                active_start: log.active_start(),
                settings: Arc::as_ptr(&settings).addr(),
            };
            (outline, log.end_offset())
        };
        let Some((outline, end)) = takes_turns.then(|| partition.with_log(look)).flatten() else {
            self.turns.lock().remove(key);
            return Next::Idle;
        };
        let is_same = |entry: &Entry| entry.leads == leads && Arc::ptr_eq(&entry.partition, partition);
        let has_changed = !self
            .turns
            .lock()
            .replicas
            .get(&key)
            .is_some_and(|entry| is_same(entry) && entry.seen == Some(outline));
        // Until the catalog is loaded there is nothing to plan with.
        let measured = if has_changed { self.measure(partition, leads.is_some()) } else { None };
        if has_changed && measured.is_none() {
            return Next::Again;
        }
        let turns = &mut *self.turns.lock();
        if !turns.replicas.get(&key).is_some_and(is_same) {
            turns.replicas.insert(key, self.entry(partition, leads));
        }
        let entry = turns.replicas.get_mut(&key).expect("it has just been inserted");
        if let Some(amounts) = measured {
            entry.amounts.replace(amounts, &entry.metrics);
        }
        let interval_ms = self.setting(|tier| tier.task_interval_ms);
        let after_appends =
            (entry.last.1 != end).then(|| Millis(entry.last.0.0.saturating_add_unsigned(interval_ms)));
        let deadline = entry.deadline.into_iter().chain(after_appends).min();
        entry.seen = Some(outline);
        entry.is_due |= has_changed || deadline.is_some_and(|deadline| deadline <= now);
        if !entry.is_due {
            return deadline.into();
        }
        if let Some(pause) = entry.resumes.checked_sub(self.env().elapsed()) {
            return Next::At(Millis(now.0.saturating_add(pause.as_millis() as i64)));
        }
        (entry.deadline, entry.last) = (None, (now, end));
        if entry.memory.is_some() && !std::mem::replace(&mut entry.waits[0], true) {
            turns.lines[Kind::Ordinary as usize].waiting.push_back(key);
        }
        Next::Idle
    }

    fn entry(&self, partition: &Arc<Partition>, leads: Option<LeaderEpoch>) -> Entry {
        Entry {
            partition: Arc::clone(partition),
            leads,
            memory: Some(Box::new(Memory::new(self.env().elapsed()))),
            seen: None,
            is_due: true,
            waits: [false; 2],
            deadline: None,
            last: Default::default(),
            failure: None,
            resumes: Duration::ZERO,
            amounts: Amounts::default(),
            metrics: self.remote.metrics.topic(&partition.name.topic),
        }
    }

    /// Starts as many of the waiting turns as may run.
    fn start_turns(self: &Arc<Self>) {
        while let Some((turn, kind)) = self.next_turn() {
            let here = Arc::clone(self);
            self.cluster.tasks.spawn(async move {
                let mut turn = turn;
                let outcome = turn.run().await;
                here.end_turn(turn, kind, outcome);
                here.start_turns();
            });
        }
    }

    fn next_turn(self: &Arc<Self>) -> Option<(Turn, Kind)> {
        let Turns { replicas, lines, troubled, stalled } = &mut *self.turns.lock();
        let copies_max = self.setting(|tier| tier.copies_max);
        for (kind, most) in [
            (Kind::Ordinary, copies_max),
            (Kind::Retry, RETRIES_MAX.min(copies_max)),
            (Kind::Rewrite, REWRITES_MAX),
        ] {
            let may_rewrite = kind == Kind::Rewrite;
            while lines[kind as usize].running < most
                && let Some(key) = lines[kind as usize].waiting.pop_front()
            {
                let Some(entry) = replicas.get_mut(&key) else { continue };
                if kind == Kind::Ordinary && is_troubled(troubled, key.0) {
                    lines[Kind::Retry as usize].waiting.push_back(key);
                    continue;
                }
                if let Some((_, until)) = stalled.get_mut(&self.remote.place(key.0, key.1)) {
                    if self.env().elapsed() < *until {
                        (entry.is_due, entry.waits, entry.resumes) = (true, [false; 2], *until);
                        entry.partition.mark(Work::Tiering);
                        continue;
                    }
                    // This turn finds out for all.
                    *until = self.env().elapsed() + self.backoff(u32::MAX);
                }
                // If a turn is running, its end puts the replica back in line.
                if std::mem::take(&mut entry.waits[usize::from(may_rewrite)])
                    && let Some(memory) = entry.memory.take()
                {
                    entry.is_due = false;
                    lines[kind as usize].running += 1;
                    let replica = (Arc::clone(&entry.partition), entry.leads);
                    let metrics = Arc::clone(&entry.metrics);
                    return Some((Turn::new(self, replica, memory, metrics, may_rewrite), kind));
                }
            }
        }
        None
    }

    fn end_turn(&self, turn: Turn, kind: Kind, outcome: Result<Wish, Failure>) {
        let Turn { partition, leads, memory, .. } = turn;
        let (key, now) = ((partition.topic_id, partition.name.partition), self.env().elapsed());
        if let Err(failure) = &outcome {
            self.warn(format_args!("tiering {}", partition.name), failure);
        }
        let is_own_trouble = matches!(outcome, Err(Failure::Store(_))) && self.is_store_usable();
        let Turns { replicas, lines, troubled, stalled } = &mut *self.turns.lock();
        lines[kind as usize].running -= 1;
        let at = self.remote.place(key.0, key.1);
        if let Err(Failure::Catalog(_)) = outcome {
            let failures = stalled.get(&at).map_or(1, |(failures, _)| failures.saturating_add(1));
            stalled.insert(at, (failures, now + self.backoff(failures)));
        } else {
            stalled.remove(&at);
        }
        let is_same = |entry: &&mut Entry| entry.leads == leads && Arc::ptr_eq(&entry.partition, &partition);
        let Some(entry) = replicas.get_mut(&key).filter(is_same).filter(|entry| entry.memory.is_none())
        else {
            return;
        };
        entry.memory = Some(memory);
        if is_own_trouble && kind != Kind::Rewrite {
            troubled.insert(key);
        } else if outcome.is_ok() {
            troubled.remove(&key);
        }
        match outcome {
            Ok(wish) => {
                (entry.failure, entry.deadline) =
                    (entry.failure.take().filter(|_| wish.rewrites), wish.deadline);
                if (wish.goes_on || entry.is_due) && !std::mem::replace(&mut entry.waits[0], true) {
                    lines[Kind::Ordinary as usize].waiting.push_back(key);
                }
                if wish.rewrites && !std::mem::replace(&mut entry.waits[1], true) {
                    lines[Kind::Rewrite as usize].waiting.push_back(key);
                }
            }
            Err(failure) => {
                let failures = entry.failure.as_ref().map_or(1, |(failures, _)| failures.saturating_add(1));
                (entry.is_due, entry.resumes) = (true, now + self.backoff(failures));
                (entry.failure, entry.waits) = (Some((failures, failure.to_string())), [false; 2]);
            }
        }
        partition.mark(Work::Tiering);
    }
}
