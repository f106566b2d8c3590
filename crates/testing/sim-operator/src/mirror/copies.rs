//! Checks the standby clusters. A standby has every topic of its source, with the same records at the same offsets. The
//! operator repairs it only with the remedies that `mirror describe` prints. A failback must save every record that it
//! truncates.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use chronik_records::batch::BatchIter;
use chronik_types::{SortedMap, SortedSet};
use serde_json::Value;

use super::{Mirror, Standby, text};
use crate::check::records::Log;
use crate::excuses::{Excuse, SCHEMAS};
use crate::ledger::Feature;
use crate::load::read::{Found, records_of};
use crate::operator::{BOUND, Operator, for_good};
use crate::settings::Level;

/// How long a copy takes to adopt its source's log start offset.
const TRIMMING_TIME: Duration = Duration::from_secs(2);

impl Operator {
    pub(crate) fn check_copies(&mut self) -> Result<()> {
        for name in self.standbys.keys().cloned().collect::<Vec<_>>() {
            self.with_standby(&name, |home, Standby { operator: copy, mirror }| {
                copy.repair()?;
                let Some(mirror) = mirror else { return Ok(()) };
                copy.insist(&format!("mirror alter {} --throttle none", home.name))?;
                let topics = home.catch_up(copy, false)?;
                topics.iter().try_for_each(|topic| home.check_copy(copy, mirror, topic))
            })?;
        }
        Ok(())
    }

    /// Waits until the mirror reports that it has everything that the home cluster has now. Returns the topics.
    fn catch_up(&mut self, copy: &mut Operator, is_failback: bool) -> Result<Vec<String>> {
        let topics = self.own_topics()?;
        let since = self.now();
        let name = self.name.clone();
        self.within(BOUND, |home| {
            let waited_ms = home.now().saturating_sub(since).as_millis() as i64;
            let described = copy.order(&format!("mirror describe {name}"))?;
            let rows = |list: &str| described[list].as_array().into_iter().flatten();
            if rows("topics").any(|row| row["state"] == "paused") {
                copy.order(&format!("mirror resume {name}"))?;
            }
            if let Some(topic) =
                topics.iter().find(|topic| rows("partitions").all(|row| row["topic"] != **topic))
            {
                // A recovery from older metadata can bring back a topic, or take partitions from it, under the same id.
                // The mirror does not create a deleted copy of that topic again by itself.
                if home.excuses.covers(Excuse::Lose, topic, 0)
                    && described["problems"].to_string().contains("its copy was deleted")
                {
                    copy.order(&format!("mirror start {name} --topic {topic}"))?;
                }
                bail!("left behind: {} has no copy of {topic}: {}", copy.name, described["problems"]);
            }
            if let Some(row) = rows("partitions").find(|row| row["failure"].is_string()) {
                home.remedy_copy(copy, row, is_failback, home.now() > since + BOUND / 2)?;
                bail!("copy fails: {row}");
            }
            let is_current = |row: &&Value| {
                row["verified"] == true && row["lagMs"].as_i64().is_some_and(|it| it < waited_ms)
            };
            rows("partitions")
                .find(|row| !is_current(row))
                .map_or(Ok(()), |row| bail!("copy is behind: {row}"))
        })?;
        Ok(topics)
    }

    /// Applies the remedy of a failed partition. A remedy that gives up records is acceptable only if the source may
    /// have removed some. Gaps are accepted only once it `is_late`, since a new copy that takes longer than
    /// `delete.retention.ms` fails again each time.
    fn remedy_copy(&self, copy: &mut Operator, row: &Value, is_failback: bool, is_late: bool) -> Result<()> {
        let topic = text(&row["topic"]);
        if let Some((recall, recover)) = text(&row["remedy"]).replace("chronik ", "").split_once(" && ") {
            return [recall, &format!("{recover} --yes"), &format!("{recall} --cancel")]
                .iter()
                .try_for_each(|line| copy.order(line).map(drop));
        }
        if text(&row["failure"]).contains("raise the topic's segment.bytes") {
            copy.order(&format!("topic alter {topic} --set internal.segment.bytes=1000000"))?;
            return copy.order(&format!("mirror recover {} --topic {topic} --yes", self.name)).map(drop);
        }
        let causes = [Excuse::Lose, Excuse::Delete, Excuse::Expire, Excuse::Compact];
        let is_trimmed = self.excuses.floor(topic, row["partition"].as_i64().unwrap_or(0) as i32) > 0;
        // A new leader does not know why the failback failed to truncate, so its remedy is to retry. Allow that.
        let is_repeated = is_failback && text(&row["remedy"]).ends_with(&format!("--topic {topic}"));
        if !is_repeated && !is_trimmed && !causes.iter().any(|cause| self.excuses.covers(*cause, topic, 0)) {
            return Err(for_good(anyhow::anyhow!("copy fails: its source has removed nothing: {row}")));
        }
        let remedy = match text(&row["remedy"]).strip_prefix("chronik ") {
            Some(remedy) if is_late => format!("{remedy} --yes"),
            Some(remedy) => format!("{} --yes", remedy.replace("--accept-gaps", "--anew")),
            // The registry's topic cannot be deleted.
            None if topic == SCHEMAS => format!("mirror stop {} --topic {topic} --yes", self.name),
            None => format!("topic delete {topic} --execute"),
        };
        copy.order(&remedy).map(drop).or_else(|error| limit_local_retention(copy, &[topic], error))
    }

    /// Copies a topic again from scratch, as `mirror describe` advises if the copy starts later than its source. That
    /// can happen after a failback or a loss at the source, because a log start offset never moves back.
    fn complete(&mut self, copy: &mut Operator, topic: &str) -> Result<()> {
        let anew = format!("mirror recover {} --topic {topic} --anew --yes", self.name);
        copy.within(BOUND, |copy| {
            copy.order(&anew).map(drop).or_else(|error| limit_local_retention(copy, &[topic], error))
        })?;
        self.catch_up(copy, false).map(drop)
    }

    fn check_copy(&mut self, copy: &mut Operator, mirror: &Mirror, topic: &str) -> Result<()> {
        if self.excuses.has(Excuse::Lose, topic) || mirror.expired.contains(topic) {
            self.complete(copy, topic)?;
        }
        let (id, before) = self.read(topic)?;
        let copied = copy.within(BOUND, |copy| {
            let (_, logs) = copy.read_topic(topic, false)?;
            let has_all = logs.len() == before.len() && logs.iter().zip(&before).all(|(a, b)| a.end >= b.end);
            ensure!(has_all, "copy is behind: {} lacks the end of {topic}", copy.name);
            Ok(logs)
        })?;
        let is_compacted = topic == SCHEMAS || self.excuses.covers(Excuse::Compact, topic, 0);
        for (source, log) in before.iter().zip(&copied) {
            let place = format!("{topic}-{} at {}", log.partition, copy.name);
            for record in log.records.iter().filter(|it| (source.start..source.end).contains(&it.offset)) {
                let is_same = source.at(record.offset).map_or(is_compacted, |theirs| theirs == record);
                ensure!(is_same, "copy differs: {place} has another record at {}", record.offset);
            }
            let floor = mirror.floors.get(&(id, log.partition)).copied().unwrap_or(0);
            let is_missing =
                |it: &&Found| (floor..source.end).contains(&it.offset) && log.at(it.offset).is_none();
            if source.records.iter().any(|record| is_missing(&record)) {
                // Read the source again, because it may have removed the record after it was first read.
                let after = self.read(topic)?.1.swap_remove(log.partition as usize);
                let is_cleaned = |it: &Found| is_compacted && it.offset >= log.start && after.may_clean(it);
                if let Some(record) = after.records.iter().filter(is_missing).find(|it| !is_cleaned(it)) {
                    let [start, offset] = [log.start, record.offset];
                    bail!(
                        "copy lacks a record: {place} starts at {start}, and only its source has offset {offset}"
                    );
                }
            }
            self.coverage.copied += log.records.len() as u64;
        }
        self.ledger.lock().meet(topic, Feature::Mirrors);
        Ok(())
    }

    /// Whether the copy lacks the record at `offset` because the topic was compacted at some time.
    pub(super) fn was_compacted_at(
        &mut self,
        copy: &mut Operator,
        topic: &str,
        partition: usize,
        offset: i64,
    ) -> Result<bool> {
        let source = self.read(topic)?.1.swap_remove(partition);
        Ok(self.excuses.covers(Excuse::Compact, topic, 0)
            && source.at(offset).is_none_or(|record| source.may_clean(record))
            && copy.read(topic)?.1[partition].at(offset).is_none())
    }

    /// Runs the command `start` as a failback.
    pub(super) fn fail_back(&mut self, copy: &mut Operator, mirror: &mut Mirror, start: &str) -> Result<()> {
        let mut before = SortedMap::new();
        for topic in copy.own_topics()? {
            if copy.topic_id(&topic) == self.topic_id(&topic) {
                before.insert(topic.clone(), copy.read(&topic)?.1);
            } else {
                // A failback needs the same id at both sites (docs/operate/mirroring.md).
                copy.insist(&format!("topic delete {topic} --execute"))?;
            }
        }
        // Set the cleanup policy by hand. A failback never makes a topic delete more than before, and a mirror that
        // could not read the source's settings used its own policy.
        copy.declare(&self.settings.checked, |level, key| {
            key == "cleanup.policy" && matches!(level, Level::Topic(topic) if before.contains_key(topic))
        })?;
        let topics: Vec<&str> = before.keys().map(String::as_str).collect();
        copy.within(BOUND, |copy| match copy.order(&format!("{start} --failback")) {
            // The failback has begun, and `catch_up` judges the partition that has failed.
            Err(error) if format!("{error:#}").contains("no longer copied") => Ok(()),
            Err(error) => limit_local_retention(copy, &topics, error),
            Ok(_) => Ok(()),
        })?;
        self.settings_excuse();
        self.catch_up(copy, true)?;
        self.client.sleep(TRIMMING_TIME);
        let files = copy.site.set_aside();
        let batches = files.iter().flat_map(|file| BatchIter::new(file).map_while(Result::ok));
        let records = batches.filter(|batch| !batch.header().is_control()).flat_map(records_of);
        let aside: SortedSet<usize> = records.filter_map(|record| record.serial()).collect();
        for (topic, before) in before {
            let (id, after) = copy.read(&topic)?;
            // If the ids differ, the topic was copied again from scratch, and has no history to check.
            if Some(id) == self.topic_id(&topic) {
                for (before, after) in before.iter().zip(&after) {
                    self.check_history(&topic, before, after, &aside)?;
                }
                if self.excuses.covers(Excuse::Expire, &topic, 0) {
                    mirror.expired.insert(topic.clone());
                }
                if before.iter().any(|log| log.start > 0) {
                    self.complete(copy, &topic)?;
                }
            }
        }
        self.coverage.failbacks += 1;
        Ok(())
    }

    fn check_history(&self, topic: &str, before: &Log, after: &Log, aside: &SortedSet<usize>) -> Result<()> {
        let ledger = self.ledger.lock();
        for (serial, record) in before.records.iter().filter_map(|record| Some((record.serial()?, record))) {
            let sent = &ledger.records[serial];
            let is_removed = if record.offset < after.start {
                self.excuses.has(Excuse::Expire, topic)
            } else {
                self.excuses.has(Excuse::Compact, topic)
                    && (before.may_clean(record) || ledger.may_have_successor(sent, record.offset))
            };
            ensure!(
                after.at(record.offset) == Some(record)
                    || aside.contains(&serial)
                    || is_removed
                    || self.excuses.may_tear(sent),
                "failback erases: {topic}-{}@{} is neither kept nor set aside; the log has {}..{}",
                after.partition,
                record.offset,
                after.start,
                after.end
            );
        }
        Ok(())
    }
}

impl Log {
    fn at(&self, offset: i64) -> Option<&Found> {
        self.records.binary_search_by_key(&offset, |record| record.offset).ok().map(|at| &self.records[at])
    }

    /// Whether compaction may remove this record of the log.
    fn may_clean(&self, record: &Found) -> bool {
        let replaces = |later: &Found| later.offset > record.offset && later.key == record.key;
        record.key.is_empty() || record.value.is_none() || self.records.iter().any(replaces)
    }
}

/// Sets the limit that a refusal asks for, and returns the refusal, so that the caller tries again. A failback and a
/// new copy take the source's retention, and if that is unlimited, a compacted, tiered topic needs a local limit.
fn limit_local_retention(copy: &mut Operator, topics: &[&str], error: anyhow::Error) -> Result<()> {
    let refusal = format!("{error:#}");
    if refusal.contains("without a limit in local.retention.ms") {
        for topic in topics.iter().filter(|topic| refusal.contains(&format!(" {topic}: "))) {
            copy.order(&format!("topic alter {topic} --set local.retention.ms=3600000"))?;
        }
    }
    Err(error)
}
