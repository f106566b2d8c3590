//! Checks the rows of tables. At each commit, a table reflects every committed record below its next offsets exactly
//! once, and none above them. An upsert table has the last record of each key. The next offsets never go back.
//!
//! A table may differ from its topic only where it records a gap. Every gap needs an [`Excuse`]: an operator action or
//! a fault that explains it.

use anyhow::{Result, bail, ensure};
use chronik_types::{SortedMap, SortedSet};

use super::concerns::may_be_replaced;
use super::records::Log;
use crate::excuses::{Excuse, Excuses};
use crate::ledger::{Ending, Ledger, Sent};
use crate::load::read::Found;
use crate::load::table_files::{Gap, Row, View};
use crate::load::tables::History;

/// Checks the [`View`]s of one table, which are its states at each commit.
pub(super) struct Judge<'a> {
    ledger: &'a Ledger,
    excuses: &'a Excuses,
    table: &'a History,
    topic: &'a str,
    /// The topic's current contents; empty if they are unknown.
    logs: &'a [Log],
    /// The records from the ledger that were certainly committed to the topic, even if they have since been removed.
    committed: Vec<Due<'a>>,
    gaps: SortedSet<Gap>,
    /// The lowest offset of each partition that has had a row.
    firsts: SortedMap<i32, i64>,
}

/// A committed record.
#[derive(Clone, Copy)]
struct Due<'a> {
    partition: i32,
    offset: i64,
    key: &'a [u8],
    value: Option<&'a [u8]>,
    round: u32,
    /// When the record was sent, or zero if the ledger does not have it.
    sent_ms: i64,
    sent: Option<&'a Sent>,
}

impl Due<'_> {
    fn is(&self, row: &Row) -> bool {
        (self.partition, self.offset, self.key) == (row.partition, row.offset, &row.key)
            && has_value(row, self.value)
    }
}

/// Whether a row holds a record's value, either verbatim or without the schema id and length prefix.
fn has_value(row: &Row, value: Option<&[u8]>) -> bool {
    match (row.value.as_deref(), value) {
        (Some(own), Some(framed @ [0, _, _, _, _, length, rest @ ..])) => {
            own == framed || own == if *length >= 128 { &rest[1..] } else { rest }
        }
        (own, value) => own == value,
    }
}

/// Identifies a row's record.
fn origin(row: &Row) -> (i32, i64, &[u8]) {
    (row.partition, row.offset, &row.key)
}

impl<'a> Judge<'a> {
    pub(super) fn new(
        ledger: &'a Ledger,
        excuses: &'a Excuses,
        table: &'a History,
        logs: &'a [Log],
    ) -> Judge<'a> {
        let topic = table.entry.topic.as_str();
        let is_certain = |sent: &&Sent| {
            table.entry.has_records_of(sent.topic_id)
                && (sent.was_read || ledger.ending(sent) == Ending::Committed)
                && (sent.is_sent_by_id || !excuses.covers(Excuse::Delete, topic, 0))
                && !excuses.may_tear(sent)
                && !sent.excuses.contains(&Excuse::Lose)
        };
        let committed = ledger.records.iter().filter(is_certain).filter_map(|sent| {
            let Sent { partition, round, sent_ms, .. } = *sent;
            Some(Due {
                partition,
                offset: sent.offset?,
                key: &sent.key,
                value: sent.value.as_deref(),
                round,
                sent_ms,
                sent: Some(sent),
            })
        });
        let mut firsts = SortedMap::new();
        for row in table.views.iter().flat_map(|view| &view.rows) {
            let first = firsts.entry(row.partition).or_insert(row.offset);
            *first = row.offset.min(*first);
        }
        let gaps = table.views.iter().flat_map(|view| view.gaps.iter().copied()).collect();
        Judge { ledger, excuses, table, topic, logs, committed: committed.collect(), gaps, firsts }
    }

    /// Checks all views of the table. If the topic may have lost records, the views are not compared with its contents,
    /// because a view may predate the loss.
    pub(super) fn check_history(&self) -> Result<()> {
        self.gaps.iter().try_for_each(|gap| self.check_gap(gap))?;
        for (before, after) in self.table.views.iter().zip(self.table.views.iter().skip(1)) {
            self.check_step(before, after)?;
        }
        if self.table.entry.mode == "append" {
            self.check_removed()?;
        }
        let rows: SortedSet<&Row> =
            self.table.views.iter().flat_map(|view| &view.rows).map(|row| &**row).collect();
        rows.into_iter().try_for_each(|row| self.check_origin(row))?;
        self.table.views.iter().try_for_each(|view| {
            self.check_once(view)?;
            if self.ever(Excuse::Lose) { Ok(()) } else { self.check_due(view, &self.committed) }
        })
    }

    /// Checks that no erased or expired row comes back.
    fn check_removed(&self) -> Result<()> {
        let mut last_views = SortedMap::new();
        for (at, view) in self.table.views.iter().enumerate() {
            for row in view.rows.iter().filter(|row| !self.is_in_gap(row.partition, row.offset, true)) {
                let is_back = last_views.insert(origin(row), at).is_some_and(|last| last + 1 < at);
                ensure!(!is_back, "table revives a row: {} in version {}", self.place(row), view.version);
            }
        }
        Ok(())
    }

    fn is_key_erased(&self, key: &[u8]) -> bool {
        let subject = format!("{} {}", self.topic.replace('.', "_"), String::from_utf8_lossy(key));
        // An upsert table allows an erasure once its topic is deleted.
        (self.table.entry.may_remove_rows() || self.ever(Excuse::Delete))
            && self.excuses.covers(Excuse::Erase, &subject, 0)
    }

    /// Checks a view that was taken after the table had noticed every loss of records in its topic.
    pub(super) fn check_settled(&self, view: &View) -> Result<()> {
        if !self.keeps_lost_rows() {
            for log in self.logs {
                for row in view.rows.iter().filter(|row| row.partition == log.partition) {
                    let is_other = |record: &Found| {
                        record.offset == row.offset
                            && !(record.key == row.key && has_value(row, record.value.as_deref()))
                    };
                    ensure!(
                        !log.records.iter().any(is_other),
                        "table keeps a lost record: {}",
                        self.place(row)
                    );
                }
            }
        }
        self.check_due(view, &[])
    }

    /// Whether rows stay when the topic loses their records. An upsert table keeps them only in a restore.
    fn keeps_lost_rows(&self) -> bool {
        self.table.entry.mode == "append" || self.ever(Excuse::Restore)
    }

    fn ever(&self, excuse: Excuse) -> bool {
        self.excuses.covers(excuse, self.topic, 0)
    }

    /// Whether a record may have been at another offset than the ledger says.
    fn may_move(&self) -> bool {
        [Excuse::Repeat, Excuse::Lose, Excuse::Delete].iter().any(|excuse| self.ever(*excuse))
    }

    fn is_in_gap(&self, partition: i32, offset: i64, is_divergence: bool) -> bool {
        let mut gaps =
            self.gaps.iter().filter(|gap| (gap.partition, gap.is_divergence) == (partition, is_divergence));
        gaps.any(|gap| (gap.first..=gap.last).contains(&offset))
    }

    /// Whether a record of `round` may have been deleted before the table had it.
    fn may_be_deleted(&self, partition: i32, offset: i64, round: u32, sent_ms: i64) -> bool {
        offset < self.excuses.floor(self.topic, partition)
            || self.ever(Excuse::Lose)
            || [Excuse::Outrun, Excuse::Expire].iter().all(|it| self.excuses.covers(*it, self.topic, round))
                && self.excuses.has_aged(Excuse::Expire, self.topic, sent_ms)
    }

    fn check_gap(&self, gap: &Gap) -> Result<()> {
        let is_excused = if gap.is_divergence {
            self.ever(Excuse::Lose) || self.ever(Excuse::Restore) || self.ever(Excuse::Truncate)
        } else {
            let is_in = |due: &&Due<'_>| {
                due.partition == gap.partition && (gap.first..=gap.last).contains(&due.offset)
            };
            let last = self.committed.iter().filter(is_in).map(|due| (due.round, due.sent_ms)).max();
            let (round, sent_ms) = last.unwrap_or_default();
            self.may_be_deleted(gap.partition, gap.last, round, sent_ms)
        };
        ensure!(is_excused, "table has a gap: {} has {gap:?}", self.topic);
        Ok(())
    }

    fn check_step(&self, before: &View, after: &View) -> Result<()> {
        let goes_back = after.version < before.version
            || after.next_offsets.len() < before.next_offsets.len()
            || after.diverged_offsets <= before.diverged_offsets
                && after.next_offsets.iter().zip(&before.next_offsets).any(|(next, former)| next < former);
        ensure!(
            !goes_back,
            "table goes back: {} from {:?} in version {} to {:?} in {}",
            self.topic,
            before.next_offsets,
            before.version,
            after.next_offsets,
            after.version
        );
        if self.table.entry.mode == "append" && !self.ever(Excuse::Outdate) {
            let kept: SortedSet<_> = after.rows.iter().map(|row| origin(row)).collect();
            let mut gone = before.rows.iter().filter(|row| !kept.contains(&origin(row)));
            if let Some(row) = gone.find(|row| !self.is_key_erased(&row.key)) {
                bail!("table loses a row: {} is not in version {}", self.place(row), after.version);
            }
        }
        Ok(())
    }

    /// Checks that a row that comes from one of the load's producers matches a committed record.
    fn check_origin(&self, row: &Row) -> Result<()> {
        let is_torn = self.excuses.may_be_torn(self.topic, 0);
        let may_move = self.may_move();
        let text = String::from_utf8_lossy(row.value.as_deref().unwrap_or_default());
        let serial = text.split_once("record ").and_then(|(_, rest)| rest.split_once(" of ")?.0.parse().ok());
        let named: Option<&Sent> = serial.and_then(|serial: usize| self.ledger.records.get(serial));
        let is_here = |sent: &&Sent| {
            self.table.entry.has_records_of(sent.topic_id)
                && (sent.partition, sent.offset) == (row.partition, Some(row.offset))
                && !sent.excuses.contains(&Excuse::Lose)
        };
        let placed = || {
            if may_move || self.is_in_gap(row.partition, row.offset, true) {
                return None;
            }
            self.ledger.records.iter().find(is_here)
        };
        let Some(sent) = named.filter(|sent| sent.topic == self.topic).or_else(placed) else { return Ok(()) };
        let place = self.place(row);
        let is_same =
            (sent.partition, &sent.key) == (row.partition, &row.key) && has_value(row, sent.value.as_deref());
        ensure!(is_same, "table differs: the row of {place} is not what was sent");
        ensure!(
            sent.excuses.contains(&Excuse::Repeat)
                || may_move
                || sent.offset.is_none_or(|offset| offset == row.offset),
            "table differs: the row of {place} has the record at {:?}",
            sent.offset
        );
        let is_aborted =
            self.ledger.ending(sent) == Ending::Uncommitted && !is_torn && !self.excuses.may_tear(sent);
        ensure!(!is_aborted, "table has an aborted record: {place} was never committed");
        Ok(())
    }

    fn check_once(&self, view: &View) -> Result<()> {
        let mut offsets = SortedSet::new();
        let mut keys = SortedSet::new();
        for row in &view.rows {
            let replay_end = view.replays.get(&row.partition).map(|(end, _)| end);
            let is_below = replay_end
                .or(view.next_offsets.get(row.partition as usize))
                .is_some_and(|next| row.offset < *next);
            let is_first = offsets.insert((row.partition, row.offset));
            let has_diverged = self.keeps_lost_rows() && self.is_in_gap(row.partition, row.offset, true);
            let place = || format!("{} in version {}", self.place(row), view.version);
            ensure!(is_below || has_diverged, "table is ahead: {} has a row", place());
            ensure!(is_first || has_diverged, "table repeats: {} has two rows", place());
            let is_keyed = self.table.entry.mode == "upsert" && !row.key.is_empty();
            ensure!(
                !is_keyed || keys.insert((row.partition, &row.key)),
                "table keeps a replaced row: the key of {} has another",
                place()
            );
        }
        Ok(())
    }

    /// Checks that the view reflects each record of the logs and of `others` that is below its next offsets.
    fn check_due(&self, view: &View, others: &[Due<'_>]) -> Result<()> {
        let logged = self.logs.iter().flat_map(|log| {
            let was_aborted = move |record: &&Found| {
                let sent = record.serial().map(|serial| &self.ledger.records[serial]);
                sent.is_some_and(|sent| self.has_lost_abort(sent, log.partition, record.offset))
            };
            log.records.iter().filter(move |record| !was_aborted(record)).map(|record| Due {
                partition: log.partition,
                offset: record.offset,
                key: &record.key,
                value: record.value.as_deref(),
                round: record.serial().map_or(0, |serial| self.ledger.records[serial].round),
                sent_ms: record.serial().map_or(0, |serial| self.ledger.records[serial].sent_ms),
                sent: record.serial().map(|serial| &self.ledger.records[serial]),
            })
        });
        let mut by_key = SortedMap::<_, Vec<&Row>>::new();
        for row in &view.rows {
            by_key.entry((row.partition, &row.key[..])).or_default().push(row);
        }
        for due in logged.chain(others.iter().copied()) {
            let Some(next) = view.next_offsets.get(due.partition as usize).filter(|next| due.offset < **next)
            else {
                continue;
            };
            let rows = by_key.get(&(due.partition, due.key)).map_or(&[][..], Vec::as_slice);
            let place =
                || format!("{}-{}@{} in version {}", self.topic, due.partition, due.offset, view.version);
            let is_upsert = self.table.entry.mode == "upsert" && !due.key.is_empty();
            match rows {
                [row] if is_upsert && row.offset > due.offset => {}
                [] if is_upsert && (due.value.is_none() || self.may_be_erased(&due, *next)) => {}
                _ if rows.iter().any(|row| due.is(row)) && !(is_upsert && due.value.is_none()) => {}
                _ if self.may_be_missed(view, &due) => {}
                [row] if is_upsert => {
                    bail!("table keeps a replaced row: {} follows {}", place(), self.place(row))
                }
                _ => bail!("table lacks a record: {} has no row", place()),
            }
        }
        Ok(())
    }

    /// Whether the table may have read the record's abort marker before the topic lost that marker. The producer's
    /// next commit makes such a record visible to consumers.
    fn has_lost_abort(&self, sent: &Sent, partition: i32, offset: i64) -> bool {
        sent.transaction.is_some()
            && self.ledger.ending(sent) != Ending::Committed
            && self
                .gaps
                .iter()
                .any(|gap| gap.is_divergence && gap.partition == partition && offset < gap.first)
    }

    /// Whether a tombstone below `next` may have followed a record.
    fn may_be_erased(&self, due: &Due<'_>, next: i64) -> bool {
        let may_move = self.may_move();
        let mut own =
            self.ledger.records.iter().filter(|it| it.topic == self.topic && it.partition == due.partition);
        own.any(|sent| {
            sent.value.is_none()
                && sent.key == due.key
                && (sent.excuses.contains(&Excuse::Repeat)
                    || may_move
                    || sent.offset.is_none_or(|offset| (due.offset..next).contains(&offset)))
                && (self.ledger.ending(sent) != Ending::Uncommitted
                    || self.excuses.may_tear(sent)
                    || self.excuses.may_be_torn(self.topic, 0))
        })
    }

    fn may_be_missed(&self, view: &View, due: &Due<'_>) -> bool {
        let covers = |excuse| self.excuses.covers(excuse, self.topic, due.round);
        // A table begins at the start of the log, and records no gap for what was deleted before.
        let is_before_first = self.firsts.get(&due.partition).is_none_or(|first| due.offset < *first);
        // After a restore, the table has the former records at these offsets until it notices that they are lost.
        let is_unnoticed = |gap: &Gap| {
            gap.is_divergence
                && gap.partition == due.partition
                && gap.first <= due.offset
                && !view.gaps.contains(gap)
        };
        self.is_in_gap(due.partition, due.offset, false)
            || self.ever(Excuse::Restore) && self.gaps.iter().any(is_unnoticed)
            || view.warns_of_failback && self.is_in_hidden_divergence(view, due)
            || view.warns_of_loss
                && self.logs.iter().all(|log| log.partition != due.partition || due.offset < log.start)
            || is_before_first && self.may_be_deleted(due.partition, due.offset, due.round, due.sent_ms)
            || covers(Excuse::Outrun)
                && covers(Excuse::Compact)
                && due
                    .sent
                    .is_none_or(|it| it.value.is_none() || may_be_replaced(self.ledger, self.excuses, it))
            || covers(Excuse::Outdate) && self.table.entry.may_remove_rows()
            || self.is_key_erased(due.key)
            || self.ever(Excuse::Skip) && view.bad_records > 0
    }

    /// Whether the table has only rows of lost records from this offset up to a gap that it reports. A failback cannot
    /// detect a divergence in offsets that retention has deleted at both sites. The reported gap then begins later than
    /// the real divergence.
    fn is_in_hidden_divergence(&self, view: &View, due: &Due<'_>) -> bool {
        let is_lost = |sent: &Sent| {
            sent.topic == self.topic
                && sent.partition == due.partition
                && sent.excuses.contains(&Excuse::Lose)
                && sent.offset.is_some_and(|offset| offset <= due.offset)
        };
        let follows =
            |gap: &&Gap| gap.partition == due.partition && !gap.is_divergence && due.offset < gap.first;
        let Some(gap) = self.gaps.iter().find(follows) else { return false };
        let mut between = view
            .rows
            .iter()
            .filter(|row| row.partition == due.partition && (due.offset..gap.first).contains(&row.offset));
        // The ledger does not know the offset of every lost record.
        let is_taken = between.clone().any(|row| row.offset == due.offset);
        (is_taken || self.ledger.records.iter().any(is_lost))
            && !between.any(|row| self.committed.iter().any(|one| one.is(row)))
    }

    fn place(&self, row: &Row) -> String {
        format!("{}-{}@{}", self.topic, row.partition, row.offset)
    }
}
