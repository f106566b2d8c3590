//! Checks that every record that was acknowledged or read stays readable: at its offset, exactly once, and with the
//! same bytes. A transaction stays readable as a whole. A difference is tolerated only if an operator action or a fault
//! explains it, which is recorded as an `Excuse`.

use std::time::Duration;

use anyhow::{Result, anyhow, bail, ensure};
use chronik_types::{ErrorCode, SortedMap, SortedSet, TopicId};

use super::concerns::{REMOVALS, may_be_replaced};
use crate::coverage::Verdict;
use crate::excuses::{Excuse, Excuses};
use crate::ledger::{Ending, Failure, Feature, Ledger, Sent};
use crate::load::read::{EARLIEST, Fetched, Found, LATEST, LATEST_TIERED, NOWHERE, Replica};
use crate::load::wire::{Route, Wire};
use crate::operator::{BOUND, Operator};

const POLL: Duration = Duration::from_millis(300);
/// How often a read waits for an open transaction before it gives up.
const POLLS_MAX: usize = 10;

/// The contents of one replica of a partition.
pub(crate) struct Log {
    pub(crate) partition: i32,
    pub(crate) start: i64,
    pub(crate) end: i64,
    pub(crate) records: Vec<Found>,
}

impl Operator {
    pub(super) fn check_records(&mut self, is_last: bool) -> Result<()> {
        let topics: SortedSet<String> =
            self.ledger.lock().records.iter().map(|record| record.topic.clone()).collect();
        for topic in topics {
            self.check_topic(&topic, is_last)?;
        }
        Ok(())
    }

    fn check_topic(&mut self, topic: &str, is_last: bool) -> Result<()> {
        let owed: Vec<usize> = {
            let ledger = self.ledger.lock();
            let is_owed = |it: &Sent| {
                it.topic == topic
                    && it.offset.is_some()
                    && (it.was_read || ledger.ending(it) == Ending::Committed)
            };
            (0..ledger.records.len()).filter(|serial| is_owed(&ledger.records[*serial])).collect()
        };
        let mut has_failed = false;
        let (id, logs) = self.within(BOUND / 2, |operator| {
            if std::mem::replace(&mut has_failed, true) {
                operator.remedy()?;
            }
            operator.read_topic(topic, is_last)
        })?;
        self.settings_excuse();
        let ledger = &mut *self.ledger.lock();
        // A client that sends by name may not have noticed an undelete.
        if let Some(&former) = ledger.undeleted.get(&id) {
            ledger.rename(former, id);
        }
        let judge = Judge { ledger, excuses: &self.excuses, topic, id };
        for record in
            owed.iter().map(|serial| &ledger.records[*serial]).filter(|record| record.topic_id != id)
        {
            // A client that sends by name may notice a deletion only rounds later.
            let round = if record.is_sent_by_id { record.round } else { 0 };
            ensure!(
                self.excuses.covers(Excuse::Delete, topic, round),
                "lost: {topic} is gone with offset {:?} of round {}, and was not deleted",
                record.offset,
                record.round
            );
        }
        logs.iter().try_for_each(|log| judge.check(log, &owed))?;
        let found: SortedSet<usize> =
            logs.iter().flat_map(|log| &log.records).filter_map(Found::serial).collect();
        let readers = ledger.jobs(|_| true).into_iter().filter(|job| job.topic == topic);
        let groups: Vec<String> = readers.map(|job| job.group).collect();
        for serial in owed {
            if is_last {
                self.coverage.at_end += 1;
                self.coverage.unexcused_at_end +=
                    u64::from(self.concerns(ledger, &ledger.records[serial], id).is_empty());
            }
            if !std::mem::replace(&mut ledger.records[serial].is_counted, true) {
                let sent = &ledger.records[serial];
                self.coverage.far_from_excuses += u64::from(self.excuses.kinds_for(sent, &groups).is_empty());
                let kinds = self.concerns(ledger, sent, id);
                self.coverage.must_stay += u64::from(kinds.iter().all(|kind| !REMOVALS.contains(kind)));
                self.coverage.unexcused += u64::from(kinds.is_empty());
                for kind in kinds {
                    *self.coverage.excused.entry(kind).or_default() += 1;
                }
                *self
                    .coverage
                    .verdicts
                    .entry(verdict(&self.excuses, sent, found.contains(&serial)))
                    .or_default() += 1;
            }
        }
        Ok(())
    }

    /// Reads a topic from its leaders, retrying until they answer.
    pub(crate) fn read(&mut self, topic: &str) -> Result<(TopicId, Vec<Log>)> {
        self.within(BOUND, |operator| operator.read_topic(topic, false))
    }

    /// Reads a topic from its leaders, or from all its in-sync replicas. A topic that does not exist gets the id zero
    /// and no logs.
    pub(crate) fn read_topic(&mut self, topic: &str, reads_followers: bool) -> Result<(TopicId, Vec<Log>)> {
        let wire = &mut self.wire;
        let ledger = &self.ledger;
        wire.reset();
        let read = self.client.block_on(async {
            let route: Route = match wire.route(topic).await {
                Err(Failure::Refused(_, ErrorCode::UnknownTopicOrPartition)) => {
                    return Ok((TopicId::ZERO, Vec::new()));
                }
                route => route?,
            };
            let mut logs = Vec::new();
            for (partition, address) in route.leaders() {
                let leader = Replica { route: &route, partition, address };
                let end = wire.offset(leader, LATEST, true).await?;
                if wire.offset(leader, LATEST_TIERED, true).await? >= 0 {
                    ledger.lock().meet(topic, Feature::Tiering);
                }
                let replicas = &route.partitions[partition as usize];
                for address in if reads_followers { replicas } else { &replicas[..1] } {
                    let read = read_log(wire, Replica { address, ..leader }, end).await;
                    logs.push(read.map_err(|failure| {
                        Failure::Lost(format!("partition {partition} at {address}: {failure}"))
                    })?);
                }
            }
            Ok((route.id, logs))
        });
        read.map_err(|failure: Failure| anyhow!("unreadable: {topic}: {failure}"))
    }
}

/// Classifies a record's first check for the coverage statistics. An excuse counts even if the record did not need it.
fn verdict(excuses: &Excuses, sent: &Sent, is_found: bool) -> Verdict {
    let excuse =
        [Excuse::Restore, Excuse::Lose, Excuse::Repeat].into_iter().find(|it| excuses.allows(*it, sent));
    match excuse.or(excuses.may_tear(sent).then_some(Excuse::Tear)) {
        Some(excuse) => Verdict::Excused(excuse),
        None if is_found => Verdict::Found,
        None => Verdict::Removed,
    }
}

async fn read_log(wire: &mut Wire, at: Replica<'_>, end: i64) -> Result<Log, Failure> {
    let mut log = Log {
        partition: at.partition,
        start: wire.offset(at, EARLIEST, false).await?,
        end,
        records: Vec::new(),
    };
    let mut next = log.start;
    let mut polls = 0;
    while next < end {
        let Fetched { records, next: after, .. } = wire.fetch(at, next, NOWHERE).await?;
        log.records.extend(records);
        if std::mem::replace(&mut next, after) == after {
            polls += 1;
            if polls > POLLS_MAX {
                return Err(Failure::Lost(format!("a reader does not get past offset {next} of {end}")));
            }
            wire.env.sleep(POLL).await;
        }
    }
    Ok(log)
}

struct Judge<'a> {
    ledger: &'a Ledger,
    excuses: &'a Excuses,
    topic: &'a str,
    id: TopicId,
}

impl Judge<'_> {
    fn check(&self, log: &Log, owed: &[usize]) -> Result<()> {
        let place = format!("{}-{}", self.topic, log.partition);
        let mut found = SortedMap::new();
        for record in &log.records {
            let Some(serial) = record.serial() else { continue };
            let sent = &self.ledger.records[serial];
            let at = record.offset;
            let is_same = sent.topic == self.topic
                && sent.partition == log.partition
                && sent.key == record.key
                && sent.value == record.value;
            ensure!(is_same, "changed: record {serial} at {place}@{at} is not what was sent");
            let may_repeat = self.covers(Excuse::Repeat, sent)
                || self.covers(Excuse::Lose, sent)
                || !sent.is_sent_by_id && self.covers(Excuse::Delete, sent);
            if let Some(other) =
                found.insert(serial, at).or(sent.offset.filter(|it| *it != at && sent.topic_id == self.id))
            {
                ensure!(may_repeat, "repeated: record {serial} is at {place}@{at}, and was at {other}");
            }
            let is_aborted = self.ledger.ending(sent) == Ending::Uncommitted && !self.excuses.may_tear(sent);
            ensure!(
                !is_aborted,
                "aborted: record {serial} at {place}@{at} is visible, and was never committed"
            );
        }
        let visible: SortedSet<usize> = found
            .keys()
            .map(|serial| &self.ledger.records[*serial])
            .filter(|sent| !self.excuses.may_tear(sent))
            .filter_map(|sent| sent.transaction)
            .collect();
        let is_in_visible = |sent: &Sent| {
            sent.offset.is_some_and(|at| at < log.end)
                && sent.transaction.is_some_and(|it| visible.contains(&it))
        };
        for (serial, sent) in self.ledger.records.iter().enumerate() {
            let is_here = sent.topic_id == self.id && sent.partition == log.partition;
            if is_here
                && !found.contains_key(&serial)
                && (owed.binary_search(&serial).is_ok() || is_in_visible(sent))
            {
                self.check_missing(log, serial, sent, &place)?;
            }
        }
        Ok(())
    }

    fn check_missing(&self, log: &Log, serial: usize, sent: &Sent, place: &str) -> Result<()> {
        let at = sent.offset.unwrap_or_default();
        let is_excused = self.covers(Excuse::Lose, sent)
            || self.excuses.may_tear(sent)
            || !sent.is_sent_by_id && self.covers(Excuse::Delete, sent)
            || at < log.start
                && (self.covers(Excuse::Expire, sent) || at < self.excuses.floor(self.topic, log.partition));
        if is_excused {
            return Ok(());
        }
        if self.covers(Excuse::Compact, sent) {
            let latest = log.records.iter().rfind(|record| record.key == sent.key);
            if may_be_replaced(self.ledger, self.excuses, sent)
                || latest.is_some_and(|record| record.offset > at)
            {
                return Ok(());
            }
            if sent.value.is_none() && self.excuses.has_aged(Excuse::Compact, self.topic, sent.sent_ms) {
                let older = latest.filter(|record| record.value.is_some()).map(|record| record.offset);
                ensure!(
                    older.is_none(),
                    "revived: the tombstone at {place}@{at} is gone, and the value at {older:?} is not"
                );
                return Ok(());
            }
        }
        let key = String::from_utf8_lossy(&sent.key);
        let what =
            format!("record {serial} (round {}, key {key}, transaction {:?})", sent.round, sent.transaction);
        bail!("lost: {what} is not at {place}@{at}; the log has {}..{}", log.start, log.end)
    }

    fn covers(&self, excuse: Excuse, record: &Sent) -> bool {
        self.excuses.allows(excuse, record)
    }
}
