//! Checks the life cycle of tables. Each table that is switched on catches up with its topic, and its orphan files are
//! swept. No file of a retained snapshot is ever missing. A table disappears only if it is dropped, and a dropped table
//! leaves no files. The module `table_rows` checks the rows.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use chronik_admin::Owner;
use chronik_config::TableMode;
use chronik_types::{SortedMap, SortedSet, TopicId};

use super::records::Log;
use super::table_rows::Judge;
use crate::excuses::{Excuse, TABLES};
use crate::load::table_files::Row;
use crate::load::tables::{History, Reader, Seen, TableState};
use crate::load::wire::Wire;
use crate::operator::{BOUND, Operator, for_good};
use crate::settings::Level;
use crate::site::User;

/// The check lowers these settings to at most these values, so that commits and sweeps happen within its timeout.
const PACE: [(&str, u64); 2] =
    [("chronik.table.interval.ms", 2000), ("chronik.table.snapshot.retention.ms", 1000)];
/// A table that has had no commit for this long is idle. It may keep its orphans, because only a commit triggers a
/// sweep.
const IDLE: Duration = Duration::from_secs(6);

/// A topic whose table is switched on.
struct Wanted {
    topic: String,
    id: TopicId,
    mode: String,
    logs: Vec<Log>,
    /// When the table caught up, with its version and its orphan files at that time.
    caught_up: Option<(Duration, u64, SortedSet<String>)>,
}

/// The rows of each topic's append table.
pub(super) type Tables = SortedMap<String, Vec<Arc<Row>>>;

impl Seen {
    fn listed(&self, topic_id: TopicId) -> Option<&History> {
        self.tables.values().find(|table| table.state == TableState::Listed && table.entry.is_of(topic_id))
    }
}

impl Operator {
    /// Starts the reader of the tables, once there is a catalog.
    pub(crate) fn read_tables(&mut self) {
        if self.topics.iter().any(|topic| topic.name == TABLES)
            && !std::mem::replace(&mut self.ledger.lock().tables.is_reading, true)
        {
            let wire = Wire::new(&self.terminals[&User::Admin]);
            self.table_reader.spawn(Reader::new(wire, self.ledger.clone(), self.site.objects()).run());
        }
    }

    pub(super) fn check_tables(&mut self) -> Result<()> {
        let mut wanted = self.within(BOUND, Operator::wanted_tables)?;
        if wanted.is_empty() && !self.ledger.lock().tables.is_reading {
            return Ok(());
        }
        self.judge_tables(&wanted)?;
        self.ledger.lock().tables.starts_over = self.may_have_lost_tables();
        let mut since = self.now();
        self.within(BOUND, |operator| {
            operator.topics = operator.client.all_topics()?;
            if wanted.is_empty() && operator.topics.iter().all(|topic| topic.name != TABLES) {
                return Ok(());
            }
            operator.read_tables();
            ensure!(operator.ledger.lock().tables.read_at > since, "unreadable: {TABLES}");
            let is_stuck = operator.may_have_lost_tables() && operator.now() > since + BOUND / 3;
            if operator.remedy_tables(&mut wanted, is_stuck)? {
                since = operator.now();
                bail!("table is behind: it was dropped");
            }
            wanted.iter_mut().try_for_each(|one| operator.check_caught_up(one))?;
            operator.check_others()
        })?;
        self.judge_tables(&wanted)?;
        self.ledger.lock().tables.tables.retain(|_, table| {
            self.coverage.commits += table.views.drain(..table.views.len().saturating_sub(1)).count() as u64;
            table.damage.retain(|damage| damage.next_ms.is_none());
            table.state != TableState::Dropped
        });
        wanted.iter().try_for_each(|one| self.within(BOUND, |operator| operator.check_verdict(&one.topic)))
    }

    /// Returns the rows that a restore must keep.
    pub(super) fn append_tables(&self) -> Tables {
        let seen = &self.ledger.lock().tables;
        let tables = self.topics.iter().filter_map(|topic| seen.listed(topic.id));
        let kept = tables.filter(|table| table.entry.mode == "append" && !self.may_have_lost_tables());
        kept.filter_map(|table| Some((table.entry.topic.clone(), table.views.last()?.rows.clone()))).collect()
    }

    /// Checks that the table of each restored topic has the rows that it had `before`.
    pub(super) fn check_restored_tables(&self, before: &Tables) -> Result<()> {
        for (topic, rows) in self.append_tables() {
            if self.excuses.covers(Excuse::Outdate, &topic, 0) {
                continue;
            }
            let former = before.get(&topic);
            if let Some(row) = former.into_iter().flatten().find(|row| !rows.contains(row)) {
                bail!("table loses a row: {topic}-{}@{} is not restored", row.partition, row.offset);
            }
        }
        Ok(())
    }

    fn may_have_lost_tables(&self) -> bool {
        self.excuses.covers(Excuse::Lose, TABLES, 0)
    }

    /// Finds the topics whose table is switched on, lowers their settings to [`PACE`], and reads them.
    fn wanted_tables(&mut self) -> Result<Vec<Wanted>> {
        let mut wanted = Vec::new();
        for topic in self.topics.iter().map(|topic| topic.name.clone()).collect::<Vec<_>>() {
            let level = Level::Topic(topic.clone());
            if self.settings.values(&level, TableMode::KEY).iter().all(Option::is_none) {
                continue;
            }
            let settings = self.client.settings(&Owner::Topic(topic.clone()))?;
            let value = |key: &str| settings.iter().find(|it| it.name == key).and_then(|it| it.value.clone());
            let Some(mode) = value(TableMode::KEY).filter(|mode| mode != "off") else { continue };
            let slow = PACE.iter().filter(|(key, most)| {
                value(key).is_none_or(|it| it.parse::<u64>().is_ok_and(|it| it > *most))
            });
            let changes: Vec<_> =
                slow.map(|(key, most)| ((*key).to_owned(), Some(most.to_string()))).collect();
            ensure!(
                changes.is_empty() || self.act(&level.step(&changes))?,
                "not served: {changes:?} is refused"
            );
            let (id, logs) = self.read_topic(&topic, false)?;
            wanted.push(Wanted { topic, id, mode, logs, caught_up: None });
        }
        Ok(wanted)
    }

    /// Records which differences between a table and its topic this round's table settings permit.
    fn tables_excuse(&mut self) {
        let levels = self.settings.checked.keys().chain(self.settings.asked.keys());
        for level in levels {
            let Level::Topic(topic) = level else { continue };
            let may = |key, is_so: fn(Option<&str>) -> bool| {
                self.settings.values(level, key).into_iter().any(is_so)
            };
            let is_off = may(TableMode::KEY, |mode| mode.is_none_or(|mode| mode == "off"));
            for (excuse, applies) in [
                (Excuse::Outrun, is_off || self.round.untiered.contains_key(topic)),
                (Excuse::Outdate, may("chronik.table.retention.ms", |ms| ms.is_some_and(|ms| ms != "-1"))),
                (Excuse::Skip, may("chronik.table.bad.records", |action| action == Some("skip"))),
            ] {
                if applies {
                    self.excuses.give(excuse, topic, "chronik.table*");
                }
            }
        }
    }

    /// Judges what the reader has seen so far.
    fn judge_tables(&mut self, wanted: &[Wanted]) -> Result<()> {
        self.settings_excuse();
        self.tables_excuse();
        if self.may_have_lost_tables() {
            return Ok(());
        }
        let ledger = self.ledger.lock();
        for table in ledger.tables.tables.values() {
            let topic = &table.entry.topic;
            let is_excused = match table.state {
                TableState::Listed => true,
                TableState::Dropping | TableState::Dropped => {
                    // A reader that starts anew also finds the drops of earlier rounds.
                    let round = if table.views.is_empty() { 0 } else { self.excuses.round };
                    self.excuses.covers(Excuse::Drop, &topic.replace('.', "_"), round)
                }
                TableState::Forgotten => self.excuses.covers(Excuse::Delete, TABLES, 0),
            };
            ensure!(is_excused, "table is gone: that of {topic} was not dropped");
            for damage in table.damage.iter().filter(|_| !self.may_be_gone_from_store(table)) {
                let was_current = damage.next_ms > Some(damage.found_ms + self.site.clock_error_ms());
                ensure!(!was_current, "table lacks a file: {}", damage.text);
            }
            let logs = wanted.iter().find(|one| table.entry.is_of(one.id)).map_or(&[][..], |one| &one.logs);
            Judge::new(&ledger, &self.excuses, table, logs).check_history()?;
        }
        Ok(())
    }

    /// Drops the tables that the operator's commands have blocked, so that new ones are created. A table is blocked if
    /// its mode differs from its topic's setting. If `is_stuck`, the catalog may have lost records, and all tables are
    /// dropped. Returns whether any table was dropped.
    fn remedy_tables(&mut self, wanted: &mut [Wanted], is_stuck: bool) -> Result<bool> {
        let mut has_dropped = false;
        for one in &mut *wanted {
            let is_other =
                self.ledger.lock().tables.listed(one.id).is_some_and(|it| it.entry.mode != one.mode);
            if is_other || is_stuck {
                self.act(&format!("chronik table drop {} --yes", one.topic))?;
                let step = format!("chronik topic alter {} --set {}={}", one.topic, TableMode::KEY, one.mode);
                self.within(BOUND, |operator| operator.act(&step)?.then_some(()).context("not served"))?;
                one.caught_up = None;
                has_dropped = true;
            }
        }
        Ok(has_dropped)
    }

    /// Whether a restore may have brought back the entry of a table whose files a drop has deleted.
    fn may_be_gone_from_store(&self, table: &History) -> bool {
        let topic = &table.entry.topic;
        table.views.is_empty()
            && self.excuses.covers(Excuse::Restore, topic, 0)
            && self.excuses.covers(Excuse::Drop, &topic.replace('.', "_"), 0)
    }

    /// Drops the tables that a restore has brought back without their files, as their problem advises.
    pub(super) fn drop_gone_tables(&mut self) -> Result<()> {
        let topics: Vec<_> = {
            let seen = &self.ledger.lock().tables;
            let suspects = seen.tables.values().filter(|table| self.may_be_gone_from_store(table));
            suspects.map(|table| table.entry.topic.clone()).collect()
        };
        for topic in topics {
            if self
                .command(User::Admin, &format!("table describe {topic}"))
                .output
                .contains("has no metadata")
            {
                self.act(&format!("chronik table drop {topic} --yes"))?;
            }
        }
        Ok(())
    }

    fn check_caught_up(&mut self, one: &mut Wanted) -> Result<()> {
        let topic = &one.topic;
        let ledger = self.ledger.lock();
        let table =
            ledger.tables.listed(one.id).with_context(|| format!("table is behind: {topic} has none"))?;
        let next = &table.entry.next_offsets;
        for log in one.logs.iter().filter(|log| log.start < log.end) {
            let has_all = next.get(log.partition as usize).is_some_and(|next| *next >= log.end);
            ensure!(
                has_all,
                "table is behind: {topic} is at {next:?}, and partition {} at {}",
                log.partition,
                log.end
            );
        }
        if table.is_damaged
            && let Some(damage) = table.damage.last()
        {
            bail!("table lacks a file: {}", damage.text);
        }
        let Some(view) = table.views.last() else { return Ok(()) };
        if self.may_have_lost_tables() {
            return Ok(());
        }
        // If the topic has lost records, the table seems caught up until it notices the loss. So in that case a
        // mismatch is retried instead of failing the check at once.
        let may_be_ahead = [Excuse::Lose, Excuse::Restore].iter().any(|it| self.excuses.has(*it, topic));
        let settled = Judge::new(&ledger, &self.excuses, table, &one.logs).check_settled(view);
        if may_be_ahead { settled } else { settled.map_err(for_good) }?;
        let (since, version, orphans) =
            one.caught_up.get_or_insert_with(|| (self.now(), view.version, view.orphans.clone()));
        let is_idle = *version == view.version && self.now() > *since + IDLE;
        if !is_idle && let Some(orphan) = orphans.intersection(&table.objects).next() {
            bail!("table has an orphan: {orphan}");
        }
        Ok(())
    }

    /// Checks the tables that are not switched on. A dropped table may keep a file if the round had faults, because a
    /// delayed write may arrive after the drop.
    fn check_others(&self) -> Result<()> {
        for table in self.ledger.lock().tables.tables.values() {
            match (table.state, table.damage.last(), table.objects.first()) {
                (TableState::Dropping, ..) => {
                    bail!("table stays: the drop of {} does not end", table.entry.topic)
                }
                _ if self.may_have_lost_tables() || self.may_be_gone_from_store(table) => {}
                (TableState::Listed, Some(damage), _) if table.is_damaged => {
                    bail!("table lacks a file: {}", damage.text)
                }
                (TableState::Dropped, _, Some(key)) if !self.round.has_faults => {
                    bail!("table has an orphan: {key}")
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Checks that `table verify` finds no difference where there is no reason for one.
    pub(crate) fn check_verdict(&mut self, topic: &str) -> Result<()> {
        let reasons =
            [Excuse::Lose, Excuse::Restore, Excuse::Truncate, Excuse::Outdate, Excuse::Skip, Excuse::Compact];
        if self.may_have_lost_tables() || reasons.iter().any(|it| self.excuses.covers(*it, topic, 0)) {
            return Ok(());
        }
        let outcome = self.command(User::Admin, &format!("table verify {topic}"));
        // Check the count of differences and not the exit status. The command also fails for a warning or a bad record,
        // which the load causes on purpose.
        ensure!(
            outcome.json()["differences"] == 0,
            "false alarm: table verify prints {}: {:?}",
            outcome.output,
            outcome.result
        );
        Ok(())
    }
}
