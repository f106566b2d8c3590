//! Recovers the quorum from the metadata in a backup, following docs/operate/disaster-recovery.md. The brokers either
//! keep their current disks or get the backup's disks. To *excuse* a record is to tell the checks that it may be lost.
//!
//! The cluster must then serve every record that a disk or the bucket has. Until the operator confirms the recovery, no
//! record, row or object may be deleted, whatever the recovered settings say. Anything that is deleted right after the
//! confirmation must have been listed by `--confirm`.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use chronik_admin::text::joined;
use chronik_admin::{Topic, group};
use chronik_config::TableMode;
use chronik_runtime::store::Object;
use chronik_runtime::tasks::Tasks;
use chronik_types::{NodeId, SortedMap, SortedSet, TopicId};

use super::disaster::Uploaded;
use super::tables::Tables;
use crate::draw::DEAD_LETTERS;
use crate::excuses::{ALL, CATALOG, Excuse, OFFSETS, SCHEMAS, SHARE_STATE, TABLES, TRANSACTIONS};
use crate::ledger::{Ending, Ledger, Sent};
use crate::load::tables::Seen;
use crate::operator::{BOUND, Backup, Operator};
use crate::settings::{Level, Overrides, Settings, TIERING};
use crate::site::User;

/// Long enough for every background task that deletes data to run twice.
const DELETING_TIME: Duration = Duration::from_secs(5);
/// How much newer than its last visible record a segment's last marker or aborted record may be.
const SEGMENT_SPAN_MS: i64 = 4000;

/// What the replicas of a partition serve.
#[derive(Default)]
struct Served {
    /// The highest log start offset among the replicas.
    start: i64,
    /// The offsets that any replica has, each with its record's timestamp.
    records: SortedMap<i64, i64>,
}

/// What is served, by topic and partition.
type Holdings = SortedMap<(String, i32), Served>;
/// The groups that have committed offsets, each with the topic and partition.
type Positions = SortedSet<(String, (String, i32))>;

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

    /// Recovers the quorum from the backup. If `restores` is set, all disks are reset to the backup. The node `lost`,
    /// if any, loses its disks.
    pub(crate) fn recover(&mut self, restores: bool, lost: Option<NodeId>) -> Result<()> {
        self.check(false)?;
        self.recover_at_once(restores, lost)
    }

    /// Like [`Operator::recover`], without the check that first starts the stopped nodes and lets them catch up.
    pub(crate) fn recover_at_once(&mut self, restores: bool, lost: Option<NodeId>) -> Result<()> {
        let Some(backup) = self.backup.take() else { return Ok(()) };
        self.stop_clients(|_| true)?;
        let (held, positions) = if restores {
            (Holdings::new(), Positions::new())
        } else {
            (self.holdings()?, self.positions()?)
        };
        let mut uploaded = self.within(BOUND, Operator::uploaded)?;
        let has_disk = |id: &i32| !restores && Some(NodeId(*id)) != lost;
        let mut unknown = self.unknown_to(&backup, &uploaded, has_disk)?;
        let is_tiered = |all: &Overrides, topic: &str| setting(all, topic, TIERING) == Some("true");
        uploaded.retain(|(topic, _), _| is_tiered(&backup.settings, topic));
        for topic in self.topics.clone() {
            if !restores
                && is_tiered(&self.settings.checked, &topic.name)
                && !is_tiered(&backup.settings, &topic.name)
            {
                let starts = self.local_starts(&topic.name);
                let has_remote_records = starts.iter().flatten().any(|(partition, start)| {
                    let served = held.get(&(topic.name.clone(), *partition));
                    served.is_some_and(|it| {
                        it.start < *start && it.records.range(it.start..*start).next().is_some()
                    })
                });
                // The replica with the lowest local start may be the one that is lost.
                let starts = starts.filter(|_| lost.is_none());
                self.excuse_remote_records(&topic.name, starts, self.wire.env.now().0);
                if self.schedules().iter().any(|(schedule, _)| *schedule == topic.name) {
                    // A pending record may be found only through an index that is in the bucket.
                    self.lose_records(&topic, "recover-quorum", |_| true);
                }
                unknown.extend(has_remote_records.then_some(topic));
            }
        }
        self.settings_excuse();
        let tables = self.append_tables();
        let starts = self.tiered_starts()?;
        for node in self.layout.nodes.keys().copied().collect::<Vec<_>>() {
            self.stop(node, false);
        }
        self.excuse_later_metadata(&backup);
        if restores {
            self.site.restore()?;
            self.excuse_later_records(&backup, &uploaded);
            for topic in self.topics.clone() {
                if is_tiered(&backup.settings, &topic.name) && !is_tiered(&self.settings.checked, &topic.name)
                {
                    let word = "the backup relies on objects that switching tiering off has deleted";
                    self.lose_records(&topic, word, |sent| sent.round <= backup.round);
                }
            }
        }
        if let Some(node) = lost {
            // List the wiped directories in `chronik.log.dirs.lost`, or the broker would wait for them.
            let ids = self.site.wipe(node, 0);
            self.lost_dirs.entry(node).or_default().extend(ids);
            self.excuse_only_copies(node, &uploaded);
        }
        if let Some(minutes) = self.layout.file.get("offsets.retention.minutes") {
            self.client.sleep(Duration::from_mins(minutes.parse()?));
        }
        self.site.note("the quorum is recovered");
        self.site.recover_quorum(self.wire.env.now())?;
        // A deletion that a node sent before it was killed may still reach the store.
        self.client.sleep(Duration::from_secs(3));
        let all = self.objects()?;
        let objects = all.iter().filter(|it| !is_spare(it, &all, &starts)).map(|it| it.key.clone()).collect();
        for node in self.stopped.clone() {
            self.act(&format!("node {node} start"))?;
        }
        self.within(BOUND, |operator| {
            let state = operator.order("cluster review-recovery")?;
            ensure!(state["waitingPartitions"] == 0, "not served: the recovery is at {state}");
            Ok(())
        })?;
        self.stop_former_mirrors()?;
        if !self.standbys.is_empty() {
            // The backup may be from before a cut-over, when the mirror could not copy this setting.
            _ = self
                .order(&format!("topic alter {DEAD_LETTERS} --set errors.deadletterqueue.group.enable=true"));
        }
        let served = self.check_unconfirmed(&objects)?;
        self.check_others_stay(&held, &served, lost.is_some())?;
        self.check_positions(&positions, "deleted unasked", "")?;
        let listed = self.confirm(&served)?;
        for topic in unknown {
            // The topic need not be listed if it is complete, because a mirror in the recovered metadata has copied it
            // again.
            if with_id(&self.topics, topic.id).is_some_and(|it| it.partitions.len() == topic.partitions.len())
                && gone(&held, &served).all(|((name, _), _)| *name != topic.name)
            {
                continue;
            }
            // A long name is listed truncated, because the folder name of a stray log has room for only its beginning.
            let is_its = |name: &str| name == topic.name || name.len() > 200 && topic.name.starts_with(name);
            let mut names = listed.lines().filter_map(|line| line.strip_prefix("- ")?.split_once(": "));
            ensure!(
                names.any(|(name, _)| is_its(name)),
                "lost unlisted: {} has records that are not served, and `--confirm` has said {listed:?}",
                topic.name
            );
        }
        if restores {
            self.drop_gone_tables()?;
        }
        self.check(false)?;
        self.coverage.restores += u64::from(restores);
        self.coverage.recoveries += u64::from(!restores);
        self.check_restored_tables(&tables)
    }

    /// Returns the topics that have records, on a disk or in the bucket, in partitions unknown to the backup's
    /// metadata. Those records may be lost only if `--confirm` lists their topic.
    fn unknown_to(
        &mut self,
        backup: &Backup,
        uploaded: &Uploaded,
        has_disk: impl Fn(&i32) -> bool,
    ) -> Result<Vec<Topic>> {
        let mut unknown = Vec::new();
        for topic in self.topics.clone() {
            let known = with_id(&backup.topics, topic.id).map_or(0, |then| then.partitions.len());
            // Skip `__remote_log_metadata`, which is rebuilt from the bucket.
            if known >= topic.partitions.len() || topic.name == CATALOG {
                continue;
            }
            let is_held = self.read(&topic.name)?.1.iter().skip(known).any(|log| {
                let replicas = topic.partition(log.partition).map_or(&[][..], |it| &it.replicas);
                !log.records.is_empty() && replicas.iter().any(&has_disk)
                    || uploaded
                        .get(&(topic.name.clone(), log.partition))
                        .is_some_and(|last| *last >= log.start)
            });
            if is_held {
                unknown.push(topic);
            }
        }
        Ok(unknown)
    }

    /// Excuses the records of the partitions that were created or deleted after the backup.
    fn excuse_later_metadata(&mut self, backup: &Backup) {
        const WORD: &str = "recover-quorum";
        let present = self.topics.clone();
        for topic in &present {
            let mode = |all| setting(all, &topic.name, TableMode::KEY);
            if mode(&backup.settings) != mode(&self.settings.checked) {
                self.excuses.give(Excuse::Outrun, &topic.name, WORD);
            }
            match with_id(&backup.topics, topic.id) {
                Some(then) if then.partitions.len() < topic.partitions.len() => {
                    self.lose_records(topic, WORD, |sent| then.partition(sent.partition).is_none());
                }
                Some(_) => {}
                None => self.excuse_later_topic(topic, backup, WORD),
            }
        }
        for topic in backup.topics.iter().filter(|topic| with_id(&present, topic.id).is_none()) {
            self.lose_records(topic, "a deleted topic is back", |_| true);
            self.excuse_positions(&topic.name, WORD);
        }
    }

    /// Gives excuses for the contents of a topic that was created after the backup. Records in a recreated topic get
    /// none.
    fn excuse_later_topic(&mut self, topic: &Topic, backup: &Backup, word: &str) {
        match &*topic.name {
            SCHEMAS => {
                self.excuses.lose_named(SCHEMAS, word);
                self.forget_later_schemas(backup);
            }
            TABLES => self.forget_tables(),
            OFFSETS | SHARE_STATE | TRANSACTIONS => self.lose_records(topic, word, |_| false),
            name => self.excuses.give(Excuse::Delete, name, word),
        }
    }

    /// Excuses the loss of the topic's records that match `is_lost`. Transactions in their partitions may lose their
    /// markers. If the topic is `__transaction_state`, every transaction that has not committed may be torn.
    fn lose_records(&mut self, topic: &Topic, word: &str, is_lost: impl Fn(&Sent) -> bool) {
        self.excuses.lose_named(&topic.name, word);
        let Ledger { records, scheduled, transactions, .. } = &mut *self.ledger.lock();
        let mut all: Vec<_> = records.iter_mut().chain(scheduled.iter_mut().map(|it| &mut it.sent)).collect();
        let mut partitions = SortedSet::new();
        for sent in all.iter_mut().filter(|sent| sent.topic_id == topic.id && is_lost(sent)) {
            self.excuses.name(Excuse::Lose, sent, word);
            partitions.insert(sent.partition);
        }
        for sent in all {
            let Some(transaction) = sent.transaction else { continue };
            if sent.topic_id == topic.id && partitions.contains(&sent.partition)
                || topic.name == TRANSACTIONS && transactions[transaction] != Ending::Committed
            {
                self.excuses.name(Excuse::Tear, sent, word);
            }
        }
    }

    fn forget_later_schemas(&mut self, backup: &Backup) {
        self.ledger.lock().schema_ids.clone_from(&backup.schema_ids);
        self.schemas.clone_from(&backup.schemas);
    }

    /// Restarts the table reader and forgets what it has seen, because the table catalog goes back to an older state.
    fn forget_tables(&mut self) {
        std::mem::replace(&mut self.table_reader, Tasks::new(self.wire.env.clone())).cancel();
        self.ledger.lock().tables = Seen::default();
    }

    /// Gives excuses for the records that neither the backup nor the bucket has, and for the commits and deliveries
    /// since the backup.
    fn excuse_later_records(&mut self, backup: &Backup, uploaded: &Uploaded) {
        const WORD: &str = "a backup is restored";
        let due_ms_max = self.wire.env.now().0 + self.site.clock_error_ms();
        self.forget_later_schemas(backup);
        self.forget_tables();
        let Ledger { records, scheduled, queues, clients, .. } = &mut *self.ledger.lock();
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
        self.lost_dirs.clone_from(&backup.lost_dirs);
    }

    /// Excuses the records whose only copy was on `node`: it was the only replica, and they were not uploaded.
    fn excuse_only_copies(&mut self, node: NodeId, uploaded: &Uploaded) {
        const WORD: &str = "the disk with the only copy is lost";
        for topic in self.topics.clone() {
            for partition in topic.partitions.iter().filter(|partition| partition.replicas == [node.0]) {
                self.lose_records(&topic, WORD, |sent| {
                    sent.partition == partition.index && !is_uploaded(uploaded, sent)
                });
                self.excuse_positions(&topic.name, WORD);
            }
        }
    }

    /// Checks the log start offset of a topic's first partition, whatever is excused.
    pub(crate) fn check_start(&mut self, topic: &str, expected: i64) -> Result<()> {
        let start = self.holdings()?.get(&(topic.to_owned(), 0)).map(|served| served.start);
        ensure!(start == Some(expected), "lost: {topic}-0 starts at {start:?}, not at {expected}");
        Ok(())
    }

    /// Lets the groups of a topic lose their commits, and its queues start over.
    fn excuse_positions(&mut self, topic: &str, word: &str) {
        for job in
            self.ledger.lock().jobs(|job| !job.group.is_empty()).iter().filter(|job| job.topic == topic)
        {
            self.excuses.give(Excuse::Rewind, &job.group, word);
        }
    }

    /// Stops the mirrors that reappear because the recovered metadata predates a cut-over. Each mirror is first left
    /// running for a while, so that the checks would notice if it deleted anything.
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

    /// Runs the load for a while, and checks that nothing is deleted. The model has not read the recovered settings
    /// yet, so they give no excuses. Returns what is served.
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
        if let Some(key) = objects.difference(&self.objects()?.into_iter().map(|it| it.key).collect()).next()
        {
            bail!("deleted unasked: the bucket has lost {key} before the confirmation");
        }
        Ok(after)
    }

    /// Checks that the recovery has kept the records in `held`. This also covers records that commands and brokers
    /// wrote, which the ledger does not know.
    fn check_others_stay(&self, held: &Holdings, served: &Holdings, has_lost_node: bool) -> Result<()> {
        let excuses = [Excuse::Expire, Excuse::Compact, Excuse::Lose, Excuse::Delete];
        for ((topic, partition), gone) in gone(held, served) {
            ensure!(
                excuses.iter().any(|excuse| self.excuses.has(*excuse, topic))
                    // A replica that is lost may have had records that the others compacted rounds ago.
                    || has_lost_node && self.excuses.covers(Excuse::Compact, topic, 0)
                    || gone.keys().all(|offset| *offset < self.excuses.floor(topic, *partition)),
                "lost: {topic}-{partition} has had the offsets {} before the recovery",
                joined(gone.keys(), ", ")
            );
        }
        Ok(())
    }

    /// Confirms the recovery. A record in `served` may then disappear only if the command has listed it, or if it
    /// expired later. Returns the command's list.
    fn confirm(&mut self, served: &Holdings) -> Result<String> {
        self.settings = Settings { checked: self.within(BOUND, Operator::overrides)?, ..Settings::default() };
        let tables = self.append_tables();
        let positions = self.positions()?;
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
        self.check_positions(&positions, "deleted unlisted", &listed)?;
        let now_ms = self.wire.env.now().0 + self.site.clock_error_ms();
        let is_due_since =
            |at_ms: i64, ms: i64| (asked_ms - SEGMENT_SPAN_MS..=now_ms).contains(&at_ms.saturating_add(ms));
        for ((topic, partition), gone) in gone(served, &after) {
            let start = after.get(&(topic.clone(), *partition)).map_or(0, |served| served.start);
            let retention_ms = self.settings.least(topic, ["retention.ms", "log.retention.ms"]);
            // Retention deletes whole segments. If the last deleted record expired only after the list was made, it
            // kept the older records off the list too.
            let has_expired_since = gone
                .range(..start)
                .next_back()
                .zip(retention_ms)
                .is_some_and(|((_, at_ms), ms)| is_due_since(*at_ms, ms));
            // Records that were written after the list was made push older ones beyond `retention.bytes`.
            let has_grown_since =
                self.settings.least(topic, ["retention.bytes", "log.retention.bytes"]).is_some()
                    && after
                        .get(&(topic.clone(), *partition))
                        .is_some_and(|served| served.records.values().any(|at_ms| *at_ms >= asked_ms));
            let is_excused = |offset: i64| {
                offset < start && (has_expired_since || has_grown_since)
                    || lists(&listed, topic, *partition, offset)
            };
            if let Some(offset) = gone.keys().find(|offset| !is_excused(**offset)) {
                bail!(
                    "deleted unlisted: {topic}-{partition}@{offset} is gone, and `--confirm` has said {listed:?}"
                );
            }
        }
        // Table retention deletes whole files, so the same reasoning applies to rows.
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
                    is_due_since(at_ms, ms)
                });
            let is_listed =
                |line: &str| line.starts_with(&format!("- {topic}: ")) && line.contains(" of the table");
            ensure!(
                has_expired_since || listed.lines().any(is_listed),
                "deleted unlisted: rows of {topic} are gone, and `--confirm` has said {listed:?}"
            );
        }
        Ok(listed)
    }

    /// Checks that each committed offset in `before` still exists, unless `--confirm` has `listed` it or its topic may
    /// have lost records.
    fn check_positions(&mut self, before: &Positions, kind: &str, listed: &str) -> Result<()> {
        for (group, (topic, partition)) in before.difference(&self.positions()?) {
            let is_listed = |line: &str| {
                line.starts_with(&format!("- {topic}: "))
                    && (line.contains(&format!("the position of group {group}")) || line.contains(" more ("))
            };
            ensure!(
                listed.lines().any(is_listed)
                    || [topic, OFFSETS].iter().any(|it| self.excuses.may_have_lost(it, self.excuses.round)),
                "{kind}: the position of {group} in {topic}-{partition} is gone"
            );
        }
        Ok(())
    }

    fn positions(&mut self) -> Result<Positions> {
        self.within(BOUND, |operator| {
            let mut positions = Positions::new();
            for listed in group::list(&mut operator.client)?.iter().filter(|it| it.kind != "share") {
                let committed = group::committed(&mut operator.client, &listed.group)?;
                positions.extend(committed.keys().map(|place| (listed.group.clone(), place.clone())));
            }
            Ok(positions)
        })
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

    /// Reads the users' topics from all in-sync replicas, because each replica compacts independently. Schedules are
    /// skipped: they delete delivered records, and have their own check.
    fn holdings(&mut self) -> Result<Holdings> {
        let schedules: Vec<_> = self.schedules().into_iter().map(|(schedule, _)| schedule).collect();
        let own = self.topics.iter().filter(|topic| !topic.is_internal).map(|topic| topic.name.clone());
        let topics: Vec<_> = own.filter(|name| name != SCHEMAS && !schedules.contains(name)).collect();
        let mut holdings = Holdings::new();
        for topic in topics {
            let read = |operator: &mut Operator| {
                operator.read_topic(&topic, true).or_else(|error| operator.abort_hanging().and(Err(error)))
            };
            for log in self.within(BOUND, read)?.1 {
                let served = holdings.entry((topic.clone(), log.partition)).or_default();
                served.start = served.start.max(log.start);
                served.records.extend(log.records.iter().map(|record| (record.offset, record.timestamp_ms)));
            }
        }
        Ok(holdings)
    }

    fn objects(&mut self) -> Result<Vec<Object>> {
        let Some(store) = self.site.objects() else { return Ok(Vec::new()) };
        Ok(self.client.block_on(store.list(""))?)
    }

    /// Returns, for each tiered partition, the suffix of its folder name in the bucket and its log start offset.
    fn tiered_starts(&mut self) -> Result<Vec<(String, i64)>> {
        let mut starts = Vec::new();
        for topic in self.topics.clone() {
            if setting(&self.settings.checked, &topic.name, TIERING) == Some("true") {
                let logs = self.read(&topic.name)?.1;
                starts.extend(logs.iter().map(|log| (format!("-{}/{}", topic.id, log.partition), log.start)));
            }
        }
        Ok(starts)
    }
}

/// Whether an object's deletion may have begun before the outage: a later upload has replaced it, or it is a segment
/// that has no manifest, begins below its partition's start, or whose topic was deleted or no longer tiered.
fn is_spare(object: &Object, all: &[Object], starts: &[(String, i64)]) -> bool {
    fn place(object: &Object) -> Option<(&str, i64)> {
        let (folder, name) = object.key.rsplit_once('/')?;
        folder.rsplit_once('/')?.1.parse::<i32>().ok()?;
        Some((folder, name.split_once('-')?.0.parse().ok()?))
    }
    // A broker's saved state is named BROKER-SEQUENCE.
    if let Some((stem, _)) = object.key.rsplit_once('-').filter(|_| object.key.contains("/.chronik/saved/")) {
        let is_later = |other: &Object| {
            other.key.rsplit_once('-').is_some_and(|(its, _)| its == stem) && other.key > object.key
        };
        return all.iter().any(is_later);
    }
    let Some((folder, base)) = place(object) else { return false };
    // The files of one segment differ in their extension.
    let replaces = |other: &Object| {
        other.modified > object.modified
            && Path::new(&other.key).file_stem() != Path::new(&object.key).file_stem()
            && place(other).is_some_and(|(its_folder, its_base)| its_folder == folder && its_base <= base)
    };
    let manifest = Path::new(&object.key).with_extension("rsm-manifest");
    starts.iter().find(|(end, _)| folder.ends_with(end)).is_none_or(|(_, start)| base < *start)
        || all.iter().any(replaces)
        || all.iter().all(|other| Path::new(&other.key) != manifest)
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

/// Returns each partition that has lost records, with the offsets and timestamps of those records.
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

/// Whether the confirmation prompt of `--confirm` lists a record, in a line like
/// `- TOPIC: offsets 0 to 9 of partition 1, ...`.
fn lists(question: &str, topic: &str, partition: i32, offset: i64) -> bool {
    let lines = question.lines().filter_map(|line| line.strip_prefix(&format!("- {topic}: ")));
    lines.flat_map(|line| line.split(", ")).any(|extent| match extent.split(' ').collect::<Vec<_>>()[..] {
        // The prompt spells out only the first few ranges. "and N more" may cover any record.
        ["all", ..] | [_, _, _, _, _, _, _, "and", _, "more", ..] => true,
        ["offsets", first, "to", last, "of", "partition", index, ..] => {
            index.parse() == Ok(partition)
                && first.parse().is_ok_and(|first: i64| first <= offset)
                && last.parse().is_ok_and(|last: i64| offset <= last)
        }
        _ => false,
    })
}
