//! Checks schedules: topics that hold each record until it is due, and then deliver it to a target topic. A committed
//! record arrives once, never early, unchanged, in its key's partition, and after the earlier records with the same due
//! time. An aborted, replaced or cancelled record is neither pending nor in the target.
//!
//! Some records are due long after the run. They show that a record in the far future does not block the others.

use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail, ensure};
use chronik_calls::ListScheduledRecords;
use chronik_calls::schedule::{LISTED_MAX, NEVER, Pending, Select};
use chronik_types::{SortedMap, SortedSet, TopicId, java};

use super::GRACE;
use super::records::Log;
use crate::excuses::{Excuse, Excuses};
use crate::ledger::{Ending, Failure, Feature, Job, Ledger, Scheduled, Sent, When};
use crate::load::producer::LARGE_BYTES;
use crate::load::read::Found;
use crate::load::schedule::note_arrivals;
use crate::load::wire::Wire;
use crate::operator::{BOUND, Operator, for_good};
use crate::settings::{Level, Overrides, TARGET};
use crate::site::User;

/// The tolerance for rounding, because a clock may tick between two readings.
const ROUNDING_MS: i64 = 3;
/// The timeout for listing pending records, which equals the broker's own. With the smallest buffer, each pending
/// record may take a request to the object store.
const LIST_TIMEOUT: Duration = Duration::from_secs(10);
/// The topic settings that can make a target reject an ordinary record, each with the equivalent broker setting.
const LIMITS: [[&str; 2]; 5] = [
    ["max.message.bytes", "message.max.bytes"],
    ["segment.bytes", "log.segment.bytes"],
    ["internal.segment.bytes", ""],
    ["message.timestamp.before.max.ms", "log.message.timestamp.before.max.ms"],
    ["message.timestamp.after.max.ms", "log.message.timestamp.after.max.ms"],
];
/// The settings that switch a target's validation on.
const VALIDATION: [&str; 6] = [
    "chronik.key.validation",
    "chronik.value.validation",
    "confluent.key.schema.validation",
    "confluent.value.schema.validation",
    "redpanda.key.schema.id.validation",
    "redpanda.value.schema.id.validation",
];

/// What the leaders of a schedule list.
#[derive(Default)]
struct Listed {
    id: TopicId,
    /// By partition and offset.
    pending: SortedMap<(i32, i64), Pending>,
}

impl Operator {
    /// Returns each schedule that has a producer, with its target.
    pub(super) fn schedules(&self) -> SortedSet<(String, String)> {
        let jobs: Vec<Job> = self.ledger.lock().jobs(|_| true);
        jobs.into_iter().filter_map(|job| Some((job.topic, job.target?))).collect()
    }

    /// Whether a topic has been the schedule of `target` throughout this round.
    fn is_schedule(&self, schedule: &str, target: &str) -> bool {
        self.settings.constant(&Level::Topic(schedule.to_owned()), TARGET, "") == Some(target)
    }

    /// Describes a schedule that has received records since `since` that are due, although its target does not exist.
    pub(super) fn schedule_trouble(&self, since: Duration) -> Option<String> {
        let now_ms = self.wire.env.now().0;
        let since_ms = now_ms - self.now().saturating_sub(since).as_millis() as i64;
        let ledger = self.ledger.lock();
        // A client counts as served also if only its cancellations are accepted.
        let has_received = |topic: &str| {
            let is_due = |it: &Scheduled| it.acknowledged_ms >= Some(since_ms) && it.due_ms() <= now_ms;
            ledger.scheduled.iter().any(|it| it.sent.topic == topic && is_due(it))
        };
        ledger.clients.iter().filter(|client| has_received(&client.job.topic)).find_map(|client| {
            let Job { topic, target, .. } = &client.job;
            let is_missing = |target: &&String| self.topics.iter().all(|it| it.name != **target);
            let target =
                target.as_ref().filter(is_missing).filter(|target| self.is_schedule(topic, target))?;
            Some(format!("the records of {topic} wait for {target}"))
        })
    }

    /// Allows scheduled records to be rejected if, during this round, their target had a setting that may refuse them.
    pub(crate) fn excuse_refusals(&mut self) {
        for (_, target) in self.schedules() {
            let may_refuse = LIMITS.iter().any(|keys| self.settings.may(&target, *keys, is_tight))
                || VALIDATION.iter().any(|key| {
                    self.settings.may(&target, [key; 2], |value| !matches!(value, "off" | "false"))
                });
            if may_refuse {
                self.excuses.give(Excuse::Refuse, &target, "its limits, or its validation");
            }
        }
    }

    pub(super) fn check_schedules(&mut self) -> Result<()> {
        self.excuse_refusals();
        for (schedule, target) in self.schedules() {
            let is_in_force =
                self.is_schedule(&schedule, &target) || self.excuse_unscheduled(&schedule, &target)?;
            let since_ms = self.wire.env.now().0;
            self.within(BOUND, |operator| {
                if operator.wire.env.now().0 > since_ms + GRACE.as_millis() as i64 {
                    operator.remedy()?;
                }
                operator.check_schedule(&schedule, &target, is_in_force, since_ms)
            })?;
        }
        Ok(())
    }

    /// Exempts from delivery the records written while the topic may not have been a schedule. Returns whether the
    /// topic is a schedule now.
    fn excuse_unscheduled(&mut self, schedule: &str, target: &str) -> Result<bool> {
        let level = Level::Topic(schedule.to_owned());
        let has_target =
            |all: &Overrides| all.get(&level).and_then(|all| all.get(TARGET)).is_some_and(|it| it == target);
        let since_ms = if has_target(&self.settings.checked) {
            self.round.unscheduled_ms.get(schedule).copied()
        } else {
            Some(0)
        };
        let overrides = self.within(BOUND, Operator::overrides)?;
        for record in self.ledger.lock().scheduled.iter_mut().filter(|it| it.sent.topic == schedule) {
            if since_ms.is_some_and(|since_ms| record.acknowledged_ms.is_none_or(|at| at >= since_ms)) {
                self.excuses.name(Excuse::Cancel, &mut record.sent, TARGET);
            }
        }
        Ok(has_target(&overrides))
    }

    /// Checks one schedule. Every record that was due at `since_ms` must have arrived.
    fn check_schedule(
        &mut self,
        schedule: &str,
        target: &str,
        is_in_force: bool,
        since_ms: i64,
    ) -> Result<()> {
        let id = self.topic_id(schedule).unwrap_or_default();
        let listed = if is_in_force { self.list(schedule)? } else { Listed { id, ..Listed::default() } };
        let (target_id, logs) = self.read_topic(target, false)?;
        let now = self.wire.env.now();
        let ledger = &mut *self.ledger.lock();
        for log in &logs {
            note_arrivals(ledger, target_id, log.partition, &log.records, now);
        }
        let stamps = ["message.timestamp.type", "log.message.timestamp.type"];
        let judge = Judge {
            ledger,
            excuses: &self.excuses,
            schedule,
            target,
            logs: &logs,
            since_ms,
            now_ms: now.0,
            error_ms: self.site.clock_error_ms() + ROUNDING_MS,
            may_restamp: self.settings.may(target, stamps, |value| value == "LogAppendTime"),
        };
        logs.iter().try_for_each(|log| judge.check_log(log)).map_err(for_good)?;
        let own = || ledger.scheduled.iter().enumerate().filter(|(_, it)| it.sent.topic == schedule);
        for (number, record) in own() {
            judge
                .check_arrivals(record)
                .map_err(|error| for_good(anyhow!("{error}: {}", describe(number, record))))?;
        }
        let mut has_delivered = false;
        for (number, record) in own() {
            // These errors are retried, because a leader lists a record only once it has read that far in its log.
            let checked = judge.check_kept(record, &listed);
            checked.map_err(|error| anyhow!("{error}: {}", describe(number, record)))?;
            has_delivered |= record.sent.round == ledger.round && !record.arrivals.is_empty();
        }
        if has_delivered {
            ledger.meet(schedule, Feature::Schedules);
            ledger.meet(target, Feature::Schedules);
        }
        Ok(())
    }

    fn list(&mut self, schedule: &str) -> Result<Listed> {
        let mut wire = Wire::new(&self.terminals[&User::Admin]);
        wire.timeout = LIST_TIMEOUT;
        let listed = self.client.block_on(async {
            let route = wire.route(schedule).await?;
            let mut pending = SortedMap::new();
            for (partition, leader) in route.leaders() {
                let topic = schedule.to_owned();
                let call =
                    ListScheduledRecords { topic, partition, select: Select::From(0), limit: LISTED_MAX };
                let reply = wire.call(leader, 0, call).await?.result;
                let records = reply.map_err(|refusal| Failure::Lost(refusal.message))?;
                pending.extend(records.into_iter().map(|record| ((partition, record.offset), record)));
            }
            Ok(Listed { id: route.id, pending })
        });
        listed
            .map_err(|failure: Failure| anyhow!("{failure}"))
            .with_context(|| format!("unreadable: {schedule}"))
    }
}

/// Whether a limit in bytes or milliseconds may be reached by an ordinary record.
fn is_tight(value: &str) -> bool {
    value.parse().is_ok_and(|limit: i64| limit <= 1000)
}

/// Whether `later` reuses the id of `record` in another partition. That happens without a key, because the producer
/// then has no fixed partition.
fn follows_elsewhere(later: &Scheduled, record: &Scheduled) -> bool {
    [later, record].iter().all(|it| it.sent.key.is_empty() && it.id.is_some() && it.sent.excuses.is_empty())
        && later.id == record.id
        && later.sent.partition != record.sent.partition
        && record.acknowledged_ms.is_some_and(|at| at < later.sent_ms)
}

fn describe(number: usize, record: &Scheduled) -> String {
    let Scheduled { sent, when, id, sent_ms, acknowledged_ms, arrivals, .. } = record;
    format!(
        "record {number} at {}-{}@{:?} (round {}, transaction {:?}, id {id:?}), due {when:?}, sent at {sent_ms}, \
         acknowledged at {acknowledged_ms:?}, found at {arrivals:?}",
        sent.topic, sent.partition, sent.offset, sent.round, sent.transaction
    )
}

struct Judge<'a> {
    ledger: &'a Ledger,
    excuses: &'a Excuses,
    schedule: &'a str,
    target: &'a str,
    logs: &'a [Log],
    since_ms: i64,
    now_ms: i64,
    /// By how much two clocks may differ.
    error_ms: i64,
    /// Whether the target's leader may have replaced the times of delivery with its own.
    may_restamp: bool,
}

impl Judge<'_> {
    fn check_log(&self, log: &Log) -> Result<()> {
        let mut last_of_time = SortedMap::new();
        for (number, found) in log.records.iter().filter_map(|found| Some((found.scheduled()?, found))) {
            let record = &self.ledger.scheduled[number];
            let sent = &record.sent;
            // `group redrive` writes a record again, with headers of its own.
            if sent.excuses.contains(&Excuse::Repeat) {
                continue;
            }
            let checked = self.check_found(record, found, log.partition);
            checked.map_err(|error| anyhow!("{error}: {}", describe(number, record)))?;
            if let (When::At(due_ms), Some(offset)) = (record.when, sent.offset)
                && !self.may_repeat(record)
                && !self.may_be_refused(record)
                && !self.covers(Excuse::Hurry, record)
            {
                let before = last_of_time.insert((sent.topic_id, sent.partition, due_ms), offset);
                ensure!(
                    before <= Some(offset),
                    "overtaken: offset {before:?} is before {}",
                    describe(number, record)
                );
            }
        }
        Ok(())
    }

    fn check_found(&self, record: &Scheduled, found: &Found, partition: i32) -> Result<()> {
        let sent = &record.sent;
        ensure!(
            found.key == sent.key && found.value == sent.value && found.headers.len() == 1,
            "changed: the target has another key or value, or the headers {:?}",
            found.headers
        );
        let count = self.logs.len() as i32;
        let fewest = if self.excuses.covers(Excuse::Grow, self.target, sent.round) { 1 } else { count };
        // A recovery from older metadata takes the added partitions away again.
        let may_have_shrunk =
            [Excuse::Grow, Excuse::Lose].iter().all(|it| self.excuses.covers(*it, self.target, sent.round));
        ensure!(
            sent.key.is_empty()
                || may_have_shrunk
                || (fewest..=count).any(|it| java::partition_of(&sent.key, it) == partition),
            "misplaced: its key belongs in another of {count} partitions"
        );
        let error_ms = if self.may_restamp || sent.round < self.ledger.round { self.error_ms } else { 0 };
        ensure!(
            self.covers(Excuse::Hurry, record) || found.timestamp_ms + error_ms >= self.due_ms_min(record),
            "early: it has the time {}",
            found.timestamp_ms
        );
        Ok(())
    }

    /// Checks what any reader of the target has found.
    fn check_arrivals(&self, record: &Scheduled) -> Result<()> {
        let Some(first_ms) = record.arrivals.values().min() else { return Ok(()) };
        ensure!(record.when != When::Never, "cancelled: a cancellation has arrived");
        ensure!(!self.is_aborted(record), "aborted: it has arrived, and was never committed");
        let topics: SortedSet<_> = record.arrivals.keys().map(|place| place.topic_id).collect();
        ensure!(
            record.arrivals.len() == topics.len() || self.may_repeat(record),
            "repeated: it has arrived twice"
        );
        if self.covers(Excuse::Hurry, record) {
            return Ok(());
        }
        let due_ms = self.due_ms_min(record);
        ensure!(first_ms + self.error_ms >= due_ms, "early: a reader has got it");
        let is_in_time = |it: &Scheduled| it.acknowledged_ms.is_some_and(|at| at + self.error_ms < due_ms);
        let candidates = if record.sent.key.is_empty() { &self.ledger.scheduled[..] } else { &[] };
        let elsewhere = candidates.iter().filter(|it| follows_elsewhere(it, record));
        let successors = self.successors(record).filter(|it| self.replaces(it, record));
        let replacement = successors.chain(elsewhere).find(|it| is_in_time(it));
        ensure!(
            replacement.is_none(),
            "replaced: it has arrived, in spite of offset {:?}",
            replacement.and_then(|it| it.sent.offset)
        );
        Ok(())
    }

    /// Checks that a record is pending for as long as it should be, and no longer.
    fn check_kept(&self, record: &Scheduled, listed: &Listed) -> Result<()> {
        let sent = &record.sent;
        let is_known = sent.topic_id == listed.id
            && record.acknowledged_ms.is_some_and(|at| at < self.since_ms)
            && !self.covers(Excuse::Lose, record)
            && (sent.is_sent_by_id || !self.covers(Excuse::Delete, record));
        if !is_known || record.when == When::Never {
            return Ok(());
        }
        let Some(offset) = sent.offset else { return Ok(()) };
        let may_be_due = self.due_ms_min(record) <= self.now_ms + self.error_ms;
        match listed.pending.get(&(sent.partition, offset)) {
            Some(_) if self.is_aborted(record) => bail!("aborted: it is pending, and was never committed"),
            // The target has rejected the record. Its due time has passed, so a later record with its id no longer
            // replaces it.
            Some(Pending { due_ms: NEVER, refusal, .. }) => {
                ensure!(
                    self.may_be_refused(record),
                    "rejected: the target can take it, but says {refusal:?}"
                );
            }
            Some(_)
                if self.successors(record).any(|it| {
                    self.replaces(it, record) && it.acknowledged_ms.is_some_and(|at| at < self.since_ms)
                }) =>
            {
                bail!("replaced: it is still pending")
            }
            Some(_) if record.is_withdrawn && !self.logs.is_empty() && !self.may_repeat(record) => {
                bail!("cancelled: a command has cancelled or delivered it, and it is still pending")
            }
            Some(pending) => ensure!(
                pending.due_ms + self.error_ms >= self.since_ms || self.logs.is_empty(),
                "late: it is still pending at {}",
                self.now_ms
            ),
            None => ensure!(
                !record.arrivals.is_empty()
                    || !self.is_committed(record)
                    || self.covers(Excuse::Cancel, record)
                    || self.covers(Excuse::Discard, record) && self.may_be_refused(record)
                    || self.successors(record).any(|it| !self.is_aborted(it))
                    || (may_be_due || self.covers(Excuse::Hurry, record))
                        && self.may_have_left_target(record),
                "lost: it is neither pending nor in the target"
            ),
        }
        Ok(())
    }

    /// Returns the earliest time at which a record may be due, by its leader's clock.
    fn due_ms_min(&self, record: &Scheduled) -> i64 {
        match record.when {
            When::At(due_ms) => due_ms,
            // A batch that is sent again may be stored again, with a later time.
            When::After(delay_ms) => {
                let appended_ms = if self.may_repeat(record) { None } else { record.appended_ms };
                appended_ms.unwrap_or(record.sent_ms - self.error_ms) + delay_ms
            }
            When::Never => NEVER,
        }
    }

    /// Returns the records that have the id of `record`, and may come after it in its partition.
    fn successors<'a>(&'a self, record: &'a Scheduled) -> impl Iterator<Item = &'a Scheduled> {
        self.ledger.scheduled.iter().filter(move |other| {
            let offsets = other.sent.offset.zip(record.sent.offset);
            record.id.is_some()
                && (&other.id, other.sent.partition) == (&record.id, record.sent.partition)
                && !std::ptr::eq(*other, record)
                && (offsets.is_none_or(|(its, own)| its > own) || self.may_repeat(other))
        })
    }

    /// Whether it is certain that a successor has taken the place of `record`.
    fn replaces(&self, successor: &Scheduled, record: &Scheduled) -> bool {
        successor.sent.topic_id == record.sent.topic_id
            && record.sent.offset.is_some_and(|offset| successor.sent.offset > Some(offset))
            // Compare the times too, because a truncated log assigns the same offsets again.
            && successor.acknowledged_ms.is_some_and(|at| at + ROUNDING_MS >= record.sent_ms)
            && self.is_committed(successor)
            && [Excuse::Lose, Excuse::Cancel].iter().all(|it| !successor.sent.excuses.contains(it))
            && !self.may_repeat(record)
    }

    fn is_committed(&self, record: &Scheduled) -> bool {
        self.ledger.ending(&record.sent) == Ending::Committed && !self.may_be_torn(record)
    }

    fn is_aborted(&self, record: &Scheduled) -> bool {
        self.ledger.ending(&record.sent) == Ending::Uncommitted && !self.may_be_torn(record)
    }

    fn may_be_torn(&self, record: &Scheduled) -> bool {
        self.excuses.may_tear(&record.sent)
    }

    fn may_repeat(&self, record: &Scheduled) -> bool {
        self.covers(Excuse::Repeat, record)
            || self.covers(Excuse::Lose, record)
            || self.excuses.may_have_lost(self.schedule, record.sent.round)
            || self.excuses.covers(Excuse::Lose, self.target, record.sent.round)
    }

    fn may_be_refused(&self, Scheduled { sent, .. }: &Scheduled) -> bool {
        sent.key.is_empty()
            || sent.value.as_ref().is_some_and(|value| value.len() > LARGE_BYTES)
            || self.excuses.covers(Excuse::Refuse, self.target, sent.round)
    }

    fn may_have_left_target(&self, record: &Scheduled) -> bool {
        let is_trimmed = |log: &Log| {
            log.start > 0
                && (self.excuses.covers(Excuse::Expire, self.target, record.sent.round)
                    || self.excuses.floor(self.target, log.partition) > 0)
        };
        let Sent { key, round, .. } = &record.sent;
        // The cleaner removes records without a key. The target may have accepted some before compaction was enabled.
        let is_cleaned = key.is_empty() && self.excuses.covers(Excuse::Compact, self.target, *round);
        is_cleaned || self.excuses.may_have_lost(self.target, *round) || self.logs.iter().any(is_trimmed)
    }

    fn covers(&self, excuse: Excuse, record: &Scheduled) -> bool {
        self.excuses.allows(excuse, &record.sent)
            || record.id.as_ref().is_some_and(|id| self.excuses.covers(excuse, id, record.sent.round))
    }
}
