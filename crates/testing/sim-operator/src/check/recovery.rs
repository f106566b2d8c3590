//! The quorum is recovered from a backup's metadata, beside the present disks or those of the backup. The steps are
//! those of docs/operate/disaster-recovery.md.
//!
//! The cluster then owes what a disk or the bucket has. Until the operator confirms, no record, row or object may go,
//! whatever the recovered settings say. What goes at once afterwards must have been listed by `--confirm`.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use chronik_admin::Topic;
use chronik_admin::text::joined;
use chronik_config::TableMode;
use chronik_runtime::tasks::Tasks;
use chronik_types::{NodeId, SortedMap, SortedSet, TopicId};

use super::disaster::Uploaded;
use super::tables::Tables;
use crate::excuses::{ALL, CATALOG, Excuse, SCHEMAS, TABLES};
use crate::ledger::{Ending, Ledger, Sent};
use crate::load::tables::Seen;
use crate::operator::{BOUND, Backup, Operator};
use crate::settings::{Level, Overrides, Settings, TIERING};
use crate::site::User;

/// Long enough for every deleter to run twice.
const DELETING_TIME: Duration = Duration::from_secs(5);
/// A segment may have a marker or an aborted record that is so much younger than its last visible one.
const SEGMENT_SPAN_MS: i64 = 4000;

/// What the replicas of a partition serve.
#[derive(Default)]
struct Served {
    /// The highest of their starts.
    start: i64,
    /// The offsets that any of them has, each with the time at which its record was written.
    records: SortedMap<i64, i64>,
}

/// By topic and partition.
type Holdings = SortedMap<(String, i32), Served>;

impl Operator {
    /// Takes a snapshot of all disks at one instant.
    pub(crate) fn back_up(&mut self) -> Result<()> {
        self.site.heal();
        let settings = self.within(BOUND, Operator::overrides)?;
        self.site.back_up()?;
        let ledger = self.ledger.lock();
        self.backup = Some(Backup {
            taken_ms: self.wire.env.now().0,
            round: ledger.round,
            topics: self.topics.clone(),
            settings,
            stored: (0..ledger.records.len()).filter(|at| ledger.records[*at].offset.is_some()).collect(),
            endings: ledger.transactions.clone(),
            schemas: self.schemas.clone(),
            schema_ids: ledger.schema_ids.clone(),
            lost_dirs: self.lost_dirs.clone(),
        });
        Ok(())
    }

    /// Recovers the quorum from the backup. With `restores` all disks go back to it, and `lost` has none at all.
    pub(crate) fn recover(&mut self, restores: bool, lost: Option<NodeId>) -> Result<()> {
        self.check(false)?;
        let Some(backup) = self.backup.take() else { return Ok(()) };
        self.stop_clients(|_| true)?;
        let held = if restores { Holdings::new() } else { self.holdings()? };
        let mut uploaded = self.within(BOUND, Operator::uploaded)?;
        let is_tiered = |all: &Overrides, topic: &str| setting(all, topic, TIERING) == Some("true");
        uploaded.retain(|(topic, _), _| is_tiered(&backup.settings, topic));
        for topic in self.topics.clone() {
            if !restores
                && is_tiered(&self.settings.checked, &topic.name)
                && !is_tiered(&backup.settings, &topic.name)
            {
                self.excuse_remote_records(&topic.name);
            }
        }
        self.settings_excuse();
        let tables = self.append_tables();
        for node in self.layout.nodes.keys().copied().collect::<Vec<_>>() {
            self.stop(node, false);
        }
        self.excuse_later_metadata(&backup);
        if restores {
            self.site.restore()?;
            self.excuse_later_records(&backup, &uploaded);
        }
        if let Some(node) = lost {
            // Without that line in its file, the broker waits for its disks.
            let ids = self.site.wipe(node, 0);
            self.lost_dirs.entry(node).or_default().extend(ids);
            self.excuse_only_copies(node, &uploaded);
        }
        self.site.note("the quorum is recovered");
        self.site.recover_quorum(self.wire.env.now())?;
        let objects = self.objects()?;
        for node in self.stopped.clone() {
            self.act(&format!("node {node} start"))?;
        }
        self.within(BOUND, |operator| {
            let state = operator.order("cluster review-recovery")?;
            ensure!(state["waitingPartitions"] == 0, "not served: the recovery is at {state}");
            Ok(())
        })?;
        self.stop_former_mirrors()?;
        let served = self.check_unconfirmed(&objects)?;
        self.check_others_stay(&held, &served)?;
        self.confirm(&served)?;
        self.check(false)?;
        self.coverage.restores += u64::from(restores);
        self.coverage.recoveries += u64::from(!restores);
        self.check_restored_tables(&tables)
    }

    /// Excuses the topics and partitions that were created or deleted after the backup.
    fn excuse_later_metadata(&mut self, backup: &Backup) {
        const WORD: &str = "recover-quorum";
        for topic in &self.topics {
            let mode = |all| setting(all, &topic.name, TableMode::KEY);
            if mode(&backup.settings) != mode(&self.settings.checked) {
                self.excuses.give(Excuse::Outrun, &topic.name, WORD);
            }
            let Some(then) = with_id(&backup.topics, topic.id) else {
                self.excuses.give(Excuse::Delete, &topic.name, WORD);
                if topic.name == SCHEMAS || topic.is_internal && topic.name != CATALOG {
                    self.excuses.give(Excuse::Lose, &topic.name, WORD);
                }
                continue;
            };
            if then.partitions.len() < topic.partitions.len() {
                self.excuses.lose_unreplicated(&topic.name, WORD);
                let is_added =
                    |sent: &&mut Sent| sent.topic_id == topic.id && then.partition(sent.partition).is_none();
                self.ledger.lock().records.iter_mut().filter(is_added).for_each(|sent| sent.holders.clear());
            }
        }
        let present = self.topics.clone();
        for topic in backup.topics.iter().filter(|topic| with_id(&present, topic.id).is_none()) {
            self.excuses.give(Excuse::Lose, &topic.name, "a deleted topic is back");
            self.excuse_positions(&topic.name, WORD);
        }
    }

    /// Excuses the records that neither the backup nor the bucket has, and what has happened to the others since.
    fn excuse_later_records(&mut self, backup: &Backup, uploaded: &Uploaded) {
        const WORD: &str = "a backup is restored";
        let due_ms_max = self.wire.env.now().0 + self.site.clock_error_ms();
        let Ledger { records, scheduled, queues, clients, schema_ids, tables, .. } = &mut *self.ledger.lock();
        let is_late = |sent: &Sent| {
            sent.round + 1 >= backup.round
                && sent.transaction.is_some_and(|at| backup.endings.get(at) != Some(&Ending::Committed))
        };
        for (serial, sent) in records.iter_mut().enumerate() {
            if !backup.stored.contains(&serial) && !is_uploaded(uploaded, sent) {
                self.excuses.name(Excuse::Lose, sent, WORD);
            }
            if is_late(sent) {
                self.excuses.name(Excuse::Tear, sent, WORD);
            }
        }
        for record in scheduled {
            let is_delivered_since =
                record.due_ms() <= due_ms_max && record.arrivals.values().all(|at| *at >= backup.taken_ms);
            if is_delivered_since
                || record.is_withdrawn
                || record.acknowledged_ms.is_none_or(|at| at >= backup.taken_ms)
            {
                self.excuses.name(Excuse::Lose, &mut record.sent, WORD);
            }
            if is_late(&record.sent) {
                self.excuses.name(Excuse::Tear, &mut record.sent, WORD);
            }
        }
        queues.values_mut().for_each(|queue| queue.rejected.clear());
        for client in clients.iter().filter(|client| !client.job.group.is_empty()) {
            self.excuses.give(Excuse::Rewind, &client.job.group, WORD);
        }
        if self.topics.iter().chain(&backup.topics).any(|topic| topic.name == TABLES) {
            self.excuses.give(Excuse::Restore, ALL, WORD);
        }
        schema_ids.clone_from(&backup.schema_ids);
        self.schemas.clone_from(&backup.schemas);
        self.lost_dirs.clone_from(&backup.lost_dirs);
        std::mem::replace(&mut self.table_reader, Tasks::new(self.wire.env.clone())).cancel();
        *tables = Seen::default();
    }

    /// Excuses the records that only one node has had, and not the bucket.
    fn excuse_only_copies(&mut self, node: NodeId, uploaded: &Uploaded) {
        const WORD: &str = "the disk with the only copy is lost";
        for topic in self.topics.clone() {
            for partition in topic.partitions.iter().filter(|partition| partition.replicas == [node.0]) {
                self.excuses.lose_unreplicated(&topic.name, WORD);
                self.excuse_positions(&topic.name, WORD);
                for sent in &mut self.ledger.lock().records {
                    if (sent.topic_id, sent.partition) == (topic.id, partition.index)
                        && !is_uploaded(uploaded, sent)
                    {
                        sent.holders.clear();
                    }
                }
            }
        }
    }

    /// Lets the groups of a topic be beyond its end.
    fn excuse_positions(&mut self, topic: &str, word: &str) {
        for job in
            self.ledger.lock().jobs(|job| !job.group.is_empty()).iter().filter(|job| job.topic == topic)
        {
            self.excuses.give(Excuse::Move, &job.group, word);
        }
    }

    /// Ends the mirrors that are back with metadata from before a cut-over, after they have had time to do harm.
    fn stop_former_mirrors(&mut self) -> Result<()> {
        for source in self.standbys.keys().cloned().collect::<Vec<_>>() {
            if self.order(&format!("mirror describe {source}")).is_ok() {
                self.client.sleep(DELETING_TIME);
                self.insist(&format!("mirror stop {source} --yes"))?;
                self.insist(&format!("mirror delete {source}"))?;
            }
        }
        Ok(())
    }

    /// Runs the load for a while, in which nothing may go. The model does not know the recovered settings yet, so they
    /// excuse nothing. Returns what is served.
    fn check_unconfirmed(&mut self, objects: &SortedSet<String>) -> Result<Holdings> {
        self.resume_clients();
        self.read_tables();
        self.expect_service()?;
        let before = self.holdings()?;
        let tables = self.append_tables();
        self.client.sleep(DELETING_TIME);
        self.check_records(false)?;
        let after = self.holdings()?;
        if let Some(((topic, partition), gone)) = gone(&before, &after).next() {
            let offsets = joined(gone.keys(), ", ");
            bail!(
                "deleted unasked: {topic}-{partition} has lost the offsets {offsets} before the confirmation"
            );
        }
        if let Some((topic, (partition, offset))) = self.gone_rows(&tables).pop() {
            bail!("deleted unasked: the row of {topic}-{partition}@{offset} is gone before the confirmation");
        }
        if let Some(key) = objects.difference(&self.objects()?).next() {
            bail!("deleted unasked: the bucket has lost {key} before the confirmation");
        }
        Ok(after)
    }

    /// Checks the topics that only commands and brokers write to, and so the ledger does not know.
    fn check_others_stay(&self, held: &Holdings, served: &Holdings) -> Result<()> {
        let excuses = [Excuse::Expire, Excuse::Compact, Excuse::Lose, Excuse::Delete];
        for ((topic, partition), gone) in gone(held, served) {
            ensure!(
                excuses.iter().any(|excuse| self.excuses.has(*excuse, topic))
                    || gone.keys().all(|offset| *offset < self.excuses.floor(topic, *partition)),
                "lost: {topic}-{partition} has had the offsets {} before the recovery",
                joined(gone.keys(), ", ")
            );
        }
        Ok(())
    }

    /// Confirms the recovery. Of what is `served`, only that may go which the command lists, or which expires later.
    fn confirm(&mut self, served: &Holdings) -> Result<()> {
        self.settings = Settings { checked: self.within(BOUND, Operator::overrides)?, ..Settings::default() };
        let tables = self.append_tables();
        let asked_ms = self.wire.env.now().0 - self.site.clock_error_ms();
        let listed = self.within(BOUND, |operator| {
            match operator.command(User::Admin, "cluster review-recovery --confirm").result {
                Err(error) if error.to_string().ends_with("Add --yes to go ahead") => Ok(error.to_string()),
                result => result.map(|()| String::new()).context("a guide fails"),
            }
        })?;
        listed.lines().for_each(|line| self.site.note(line));
        self.insist("cluster review-recovery --confirm --yes")?;
        self.client.sleep(DELETING_TIME);
        let after = self.holdings()?;
        for ((topic, partition), gone) in gone(served, &after) {
            let start = after.get(&(topic.clone(), *partition)).map_or(0, |served| served.start);
            let retention_ms = self.settings.least(topic, ["retention.ms", "log.retention.ms"]);
            // Retention takes whole segments, so one record that was not yet due has held up those before it.
            let has_expired_since = gone
                .range(..start)
                .next_back()
                .zip(retention_ms)
                .is_some_and(|((_, at_ms), ms)| at_ms.saturating_add(ms) + SEGMENT_SPAN_MS > asked_ms);
            let is_excused = |offset: i64| {
                offset < start && has_expired_since || lists(&listed, topic, *partition, offset)
            };
            if let Some(offset) = gone.keys().find(|offset| !is_excused(**offset)) {
                bail!(
                    "deleted unlisted: {topic}-{partition}@{offset} is gone, and `--confirm` has said {listed:?}"
                );
            }
        }
        // Rows go by files, as records do by segments.
        let gone = self.gone_rows(&tables);
        for (topic, _) in &gone {
            let retention_ms = self.settings.least(topic, ["chronik.table.retention.ms"; 2]);
            let has_expired_since =
                gone.iter().filter(|(other, _)| other == topic).any(|(_, (partition, offset))| {
                    let Some((served, ms)) = served.get(&(topic.clone(), *partition)).zip(retention_ms)
                    else {
                        return false;
                    };
                    let at_ms = served.records.range(offset..).next().map_or(asked_ms, |(_, at_ms)| *at_ms);
                    at_ms.saturating_add(ms) + SEGMENT_SPAN_MS > asked_ms
                });
            let is_listed =
                |line: &str| line.starts_with(&format!("- {topic}: ")) && line.contains(" of the table");
            ensure!(
                has_expired_since || listed.lines().any(is_listed),
                "deleted unlisted: rows of {topic} are gone, and `--confirm` has said {listed:?}"
            );
        }
        Ok(())
    }

    /// Returns the topic, partition and offset of each row that an append table has lost.
    fn gone_rows(&self, before: &Tables) -> Vec<(String, (i32, i64))> {
        let mut gone = Vec::new();
        for (topic, rows) in self.append_tables() {
            let kept: SortedSet<_> = rows.iter().map(|row| (row.partition, row.offset)).collect();
            let former = before.get(&topic).into_iter().flatten().map(|row| (row.partition, row.offset));
            gone.extend(former.filter(|row| !kept.contains(row)).map(|row| (topic.clone(), row)));
        }
        gone
    }

    /// Reads the users' topics from all in-sync replicas, since each compacts by itself. A schedule drops the records
    /// that it has delivered, and has a check of its own.
    fn holdings(&mut self) -> Result<Holdings> {
        let schedules: Vec<_> = self.schedules().into_iter().map(|(schedule, _)| schedule).collect();
        let own = self.topics.iter().filter(|topic| !topic.is_internal).map(|topic| topic.name.clone());
        let topics: Vec<_> = own.filter(|name| name != SCHEMAS && !schedules.contains(name)).collect();
        let mut holdings = Holdings::new();
        for topic in topics {
            for log in self.within(BOUND, |operator| operator.read_topic(&topic, true))?.1 {
                let served = holdings.entry((topic.clone(), log.partition)).or_default();
                served.start = served.start.max(log.start);
                served.records.extend(log.records.iter().map(|record| (record.offset, record.timestamp_ms)));
            }
        }
        Ok(holdings)
    }

    /// Returns the keys in the bucket.
    fn objects(&mut self) -> Result<SortedSet<String>> {
        let Some(store) = self.site.objects() else { return Ok(SortedSet::new()) };
        Ok(self.client.block_on(store.list(""))?.into_iter().map(|object| object.key).collect())
    }
}

fn with_id(topics: &[Topic], id: TopicId) -> Option<&Topic> {
    topics.iter().find(|topic| topic.id == id)
}

fn setting<'a>(all: &'a Overrides, topic: &str, key: &str) -> Option<&'a str> {
    all.get(&Level::Topic(topic.to_owned()))?.get(key).map(String::as_str)
}

fn is_uploaded(uploaded: &Uploaded, sent: &Sent) -> bool {
    let last = uploaded.get(&(sent.topic.clone(), sent.partition));
    sent.offset.zip(last).is_some_and(|(offset, last)| offset <= *last)
}

/// Returns each partition that has lost records, with those.
fn gone<'a>(
    before: &'a Holdings,
    after: &'a Holdings,
) -> impl Iterator<Item = (&'a (String, i32), SortedMap<i64, i64>)> {
    before.iter().filter_map(|(place, served)| {
        let is_kept = |offset: &i64| after.get(place).is_some_and(|it| it.records.contains_key(offset));
        let gone = served.records.iter().filter(|(offset, _)| **offset >= served.start && !is_kept(offset));
        let gone: SortedMap<i64, i64> = gone.map(|(offset, at_ms)| (*offset, *at_ms)).collect();
        (!gone.is_empty()).then_some((place, gone))
    })
}

/// Whether the question of `--confirm` names a record, in a line like `- TOPIC: offsets 0 to 9 of partition 1, ...`.
fn lists(question: &str, topic: &str, partition: i32, offset: i64) -> bool {
    let lines = question.lines().filter_map(|line| line.strip_prefix(&format!("- {topic}: ")));
    lines.flat_map(|line| line.split(", ")).any(|extent| match extent.split(' ').collect::<Vec<_>>()[..] {
        // Only the first few are spelt out.
        ["all", ..] | [_, _, _, _, _, _, _, "and", _, "more", ..] => true,
        ["offsets", first, "to", last, "of", "partition", index, ..] => {
            index.parse() == Ok(partition)
                && first.parse().is_ok_and(|first: i64| first <= offset)
                && last.parse().is_ok_and(|last: i64| offset <= last)
        }
        _ => false,
    })
}
