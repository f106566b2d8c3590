//! Checks share groups (queues). Each must finish every record within a bounded time, must deliver each record before
//! finishing it, and must write a dead letter for each rejected record. A violation is tolerated only if an operator
//! action or a fault explains it, which is recorded as an `Excuse`.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use chronik_admin::group::share;
use chronik_types::SortedSet;

use super::records::Log;
use crate::draw::DEAD_LETTERS;
use crate::excuses::{Excuse, OFFSETS, SHARE_STATE};
use crate::ledger::{Delivery, Ending, Feature, Job, Sent};
use crate::operator::{BOUND, Final, Operator};
use crate::settings::Level;

/// The default of `share.delivery.count.limit`, and its lowest allowed value.
const ATTEMPTS: usize = 5;
const ATTEMPTS_MIN: usize = 2;

/// Removes from `logs` every record that is missing from one of the `others` logs of the same partition.
fn retain_common(logs: &mut [Log], others: &[Log]) {
    for log in logs {
        for other in others.iter().filter(|other| other.partition == log.partition) {
            log.records.retain(|record| other.records.iter().any(|it| it.offset == record.offset));
        }
    }
}

impl Operator {
    pub(super) fn check_queues(&mut self) -> Result<()> {
        let mut jobs = self.ledger.lock().jobs(Job::is_queue);
        jobs.dedup_by(|one, other| one.group == other.group);
        for job in &jobs {
            let mut rejected =
                self.ledger.lock().queues.entry(job.group.clone()).or_default().rejected.clone();
            let (_, mut logs) = self.read(&job.topic)?;
            // Check the backoffs before waiting too. The wait may run `group deliver`, which excuses all early
            // deliveries of this round.
            self.check_pauses(job)?;
            self.wait_until_finished(job, &logs)?;
            // The cleaner or retention may have removed a record before the queue got to it.
            retain_common(&mut logs, &self.read(&job.topic)?.1);
            self.check_pauses(job)?;
            if self.check_key_order(job, &logs).is_err() || self.check_delivered(job, &logs).is_err() {
                // Check again with only the records that all replicas have. Each replica compacts independently, and
                // the queue may have read from a different one.
                retain_common(&mut logs, &self.within(BOUND, |it| it.read_topic(&job.topic, true))?.1);
                self.check_key_order(job, &logs)?;
                self.check_delivered(job, &logs)?;
            }
            self.check_isolation(job)?;
            if self.excuses.has(Excuse::Compact, &job.topic) {
                // A record gets no dead letter if compaction removes it before the dead letter is written.
                let has = |log: &Log, offset| log.records.iter().any(|record| record.offset == offset);
                rejected.retain(|(partition, offset)| {
                    logs.iter().any(|log| log.partition == *partition && has(log, *offset))
                });
            }
            self.check_letters(job, rejected)?;
        }
        Ok(())
    }

    /// Whether a queue's state, or records that it has passed, may have been lost at some time since `round` began.
    pub(super) fn may_lose_state(&self, job: &Job, round: u32) -> bool {
        self.excuses.may_lose_unnamed(&job.topic, round)
            || [SHARE_STATE, OFFSETS].iter().any(|topic| self.excuses.may_lose_any(topic, round))
    }

    /// Returns the rounds and the times at which a queue may have started over.
    pub(super) fn restarts(&self, job: &Job) -> impl Iterator<Item = (u32, Duration)> {
        let of_group = [Excuse::Move, Excuse::Rewind].map(|excuse| self.excuses.times(excuse, &job.group));
        let losses = [&job.topic, SHARE_STATE, OFFSETS].map(|topic| self.excuses.times(Excuse::Lose, topic));
        of_group.into_iter().chain(losses).flatten()
    }

    /// Returns how often a queue may have started over before a delivery. Key order and backoffs are checked only
    /// between deliveries with the same count. Returns `None` if the queue may start over at any moment.
    pub(super) fn restarts_before(&self, job: &Job, delivery: &Delivery) -> Option<usize> {
        // A command without an answer may take effect until the end of its round.
        let mut moves = self.excuses.times(Excuse::Move, &job.group);
        if self.may_lose_state(job, delivery.round)
            || moves.any(|(round, at)| round == delivery.round && at < delivery.received)
        {
            return None;
        }
        Some(self.restarts(job).filter(|(_, at)| *at < delivery.received).count())
    }

    /// Waits until the queue has finished all records in `logs`. The timeout is extended once if the queue was still
    /// advancing shortly before it expired. A slow worker blocks an ordered queue for seconds at a time, so a long
    /// backlog can need the extra time.
    fn wait_until_finished(&mut self, job: &Job, logs: &[Log]) -> Result<()> {
        let mut position = String::new();
        let advanced = std::cell::Cell::new(self.now());
        // Use many short attempts. Each one ends the current backoffs, and an ordered queue with a long backlog has
        // many of them.
        let mut often = |operator: &mut Operator| {
            let outcome = operator.within(BOUND / 12, |it| it.check_finished(job, logs));
            outcome.inspect_err(|error| {
                if std::mem::replace(&mut position, error.to_string()) != position {
                    advanced.set(operator.now());
                }
            })
        };
        match self.within(BOUND * 11 / 12, &mut often) {
            Err(error) if !error.is::<Final>() && self.now() < advanced.get() + BOUND / 3 => {
                self.within(BOUND * 11 / 12, often)
            }
            outcome => outcome,
        }
    }

    fn check_finished(&mut self, job: &Job, logs: &[Log]) -> Result<()> {
        // End the current backoffs. A backoff may have begun under a long duration setting that has since been undone.
        let asked = self.settings.asked.get(&Level::Group(job.group.clone()));
        if asked.into_iter().flatten().any(|(key, _)| key.starts_with("chronik.share.retry.")) {
            self.act(&format!("chronik group deliver {} --all", job.group))?;
        }
        let starts = share::starts(&mut self.client, &job.group, None).context("queue stands")?;
        for log in logs {
            let start = starts.get(&(job.topic.clone(), log.partition)).and_then(|start| start.offset);
            let last = log.records.last().map(|record| record.offset);
            ensure!(
                last.is_none() || start > last,
                "queue stands: {job} is at {start:?} of partition {}, not after {last:?}",
                log.partition
            );
        }
        Ok(())
    }

    fn check_delivered(&mut self, job: &Job, logs: &[Log]) -> Result<()> {
        let level = Level::Group(job.group.clone());
        let values = |key| self.settings.values(&level, key);
        let resets = values("share.auto.offset.reset");
        let is_limited = values("share.delivery.count.limit").len() > 1;
        let ledger = self.ledger.lock();
        let queue = &ledger.queues[&job.group];
        let lost_fetches = queue
            .lost_fetches
            .range(self.excuses.round.saturating_sub(1)..)
            .map(|(_, count)| count)
            .sum::<usize>();
        // Lost fetches may use up a record's attempts without any delivery. Workers release some records once, which
        // costs one more attempt.
        if resets != SortedSet::from([Some("earliest")])
            || lost_fetches + 1 >= if is_limited { ATTEMPTS_MIN } else { ATTEMPTS }
        {
            self.excuses.give(Excuse::Move, &job.group, "share.auto.offset.reset, or lost fetches");
        }
        for log in logs {
            for (serial, offset) in
                log.records.iter().filter_map(|record| Some((record.serial()?, record.offset)))
            {
                let sent @ &Sent { round, .. } = &ledger.records[serial];
                // After a move to a standby, the copy may still have records that the source removed before the queue
                // reached them.
                let was_removed = self.excuses.covers(Excuse::Rewind, &job.group, round)
                    && (self.excuses.allows(Excuse::Expire, sent)
                        || offset < self.excuses.floor(&job.topic, log.partition)
                        || self.excuses.allows(Excuse::Compact, sent)
                            && (sent.value.is_none() || ledger.may_have_successor(sent, offset)));
                let is_fine = queue.delivered.contains(&serial)
                    || was_removed
                    || self.excuses.covers(Excuse::Move, &job.group, round)
                    || self.excuses.covers(Excuse::Revive, &job.topic, round)
                    || self.excuses.may_tear(sent);
                ensure!(
                    is_fine,
                    "not delivered: {job} has passed offset {offset} of partition {}",
                    log.partition
                );
            }
        }
        Ok(())
    }

    fn check_isolation(&self, job: &Job) -> Result<()> {
        let level = Level::Group(job.group.clone());
        if self.settings.constant(&level, "share.isolation.level", "") != Some("read_committed") {
            return Ok(());
        }
        let ledger = self.ledger.lock();
        for sent in ledger.queues[&job.group].delivered.iter().map(|serial| &ledger.records[*serial]) {
            let is_aborted = ledger.ending(sent) == Ending::Uncommitted && !self.excuses.may_tear(sent);
            ensure!(
                !is_aborted || sent.round < ledger.round,
                "aborted: {job} has got offset {:?}",
                sent.offset
            );
        }
        Ok(())
    }

    fn check_letters(&mut self, job: &Job, mut rejected: SortedSet<(i32, i64)>) -> Result<()> {
        let level = Level::Group(job.group.clone());
        let name = self.settings.constant(&level, "errors.deadletterqueue.topic.name", "");
        let round = self.excuses.round;
        let is_excused =
            [Excuse::Expire, Excuse::Compact].iter().any(|it| self.excuses.has(*it, DEAD_LETTERS))
                || [Excuse::Move, Excuse::Discard].iter().any(|it| self.excuses.has(*it, &job.group))
                || [DEAD_LETTERS, &job.topic, SHARE_STATE, OFFSETS]
                    .iter()
                    .any(|it| self.excuses.may_have_lost(it, round))
                || self.excuses.floor(DEAD_LETTERS, 0) > 0;
        if is_excused || name != Some(DEAD_LETTERS) || rejected.is_empty() {
            return Ok(());
        }
        self.within(BOUND, |operator| {
            for letter in operator.read_topic(DEAD_LETTERS, false)?.1.iter().flat_map(|log| &log.records) {
                let header = |name: &str| {
                    letter.headers.get(&format!("__dlq.errors.{name}")).map_or("", String::as_str)
                };
                if header("group") == job.group {
                    rejected.remove(&(header("partition").parse()?, header("offset").parse()?));
                }
            }
            ensure!(rejected.is_empty(), "no dead letter: {job} has rejected {rejected:?}");
            Ok(())
        })?;
        self.ledger.lock().meet(&job.topic, Feature::DeadLetters);
        Ok(())
    }
}
