//! Lists the topics' Iceberg tables with their progress, and verifies, changes or drops a table.
//!
//! Only the broker that writes a table (its committer) knows the table's state, so every broker is asked. A topic that
//! has `chronik.table`, and that no broker reports, is listed without a committer.

mod readers;
mod sample;

use std::time::Duration;

use anyhow::{Context, Result};
use chronik_calls::{
    Call, CompareTable, DescribeTableColumns, DescribeTables, DropTable, EraseRows, PreviewTable,
    RecreateTable,
};
use chronik_config::TableMode;
use chronik_metadata::cluster::TABLES_TOPIC;
use chronik_types::{ErrorCode, Millis, NodeId, SortedMap, SortedSet};

pub use chronik_calls::table::{Columns, Erased, Preview, Selection, Status, TableState, Verdict};
pub use readers::{Catalog, Reader};
pub use sample::{add_columns, sample};

use crate::text::{counted, time};
use crate::{Changes, Client, Error, Owner, Source, Topic};

/// The topic setting that enables a table.
pub const MODE_KEY: &str = TableMode::KEY;

/// The timeout for looking up tables when they only add a note or a preview to other output.
const REMARK_TIMEOUT: Duration = Duration::from_secs(2);
/// How many times an erasure repeats its search once the table has caught up with its topic. While the table is behind,
/// it pauses for `LAG_PAUSE` between searches.
const SEARCHES_MAX: usize = 3;
const LAG_PAUSE: Duration = Duration::from_secs(1);

/// The table of a topic.
pub struct Table {
    /// The table's status. If there is no committer, only the names and the mode are set.
    pub status: Status,
    /// The broker that has reported the table.
    pub committer: Option<NodeId>,
}

impl Table {
    /// Returns the tables of the topics that the client may describe, by name.
    ///
    /// # Errors
    /// The topics cannot be listed.
    pub fn all(client: &mut Client) -> Result<Vec<Table>, Error> {
        let topics = client.retry(Client::all_topics)?;
        let brokers = client.brokers()?;
        Ok(Table::among(client, &topics, &brokers))
    }

    /// Returns the tables that `brokers` report. If a committer does not answer, also reads the settings of `topics` to
    /// find the tables that nobody reported.
    pub(crate) fn among(client: &mut Client, topics: &[Topic], brokers: &[NodeId]) -> Vec<Table> {
        let Reports { mut tables, answered, refusal } = reports(client, brokers, None);
        let is_heard = topics.iter().find(|topic| topic.name == TABLES_TOPIC).is_some_and(|catalog| {
            catalog.partitions.iter().all(|one| one.leader.is_some_and(|leader| answered.contains(&leader)))
        });
        if !is_heard && (!answered.is_empty() || refusal.is_some()) {
            let names = topics.iter().filter(|topic| !topic.is_internal).map(|topic| &*topic.name);
            add_unreported(client, &mut tables, names);
        }
        tables.sort_by(|a, b| a.status.name.cmp(&b.status.name));
        tables
    }

    /// Looks up a table by its own name or by its topic's name. The table that queries find under `name` wins over that
    /// of another topic, since the topics `a.b` and `a_b` compete for one name. Otherwise a live topic's table wins.
    ///
    /// # Errors
    /// There is none, the service is paused, or the brokers cannot be listed.
    pub fn named(client: &mut Client, name: &str) -> Result<Table> {
        let brokers = client.retry(Client::brokers)?;
        let Reports { mut tables, refusal, .. } = reports(client, &brokers, None);
        add_unreported(client, &mut tables, [name]);
        tables.retain(|one| one.status.name == name || one.status.topic == name);
        if let Some(refusal) = refusal
            && tables.iter().all(|one| one.committer.is_none())
        {
            return Err(refusal.into());
        }
        let best = tables
            .into_iter()
            .min_by_key(|one| (one.status.topic == name, !one.has_topic(), one.status.name != name));
        best.with_context(|| {
            format!(
                "there is no table {name}; see `chronik table list`, or give a topic one with `chronik topic alter \
                 {name} --set {MODE_KEY}=append`"
            )
        })
    }

    /// Returns the tables of the topics `names`. Brokers that do not answer within a short timeout are skipped.
    pub fn concerning(client: &Client, names: &[&str]) -> Vec<Table> {
        let mut client = client.with_timeout(REMARK_TIMEOUT);
        let is_unused = matches!(client.topic_now(TABLES_TOPIC, false), Err(Error::MissingTopic { .. }));
        let brokers = if is_unused { Vec::new() } else { client.brokers().unwrap_or_default() };
        let only = if let [name] = names { Some(*name) } else { None };
        let mut tables = reports(&mut client, &brokers, only).tables;
        let names: SortedSet<&str> = names.iter().copied().collect();
        tables.retain(|one| one.has_topic() && names.contains(&*one.status.topic));
        add_unreported(&mut client, &mut tables, names);
        tables
    }

    /// Whether this is the current table of an existing topic. A table can outlive its topic, whose name may since have
    /// been reused.
    pub fn has_topic(&self) -> bool {
        matches!(self.status.state, TableState::Active | TableState::Off)
    }

    /// Returns the table's status, if a committer has reported it.
    pub fn reported(&self) -> Option<&Status> {
        self.committer.map(|_| &self.status)
    }

    /// Returns the table's state as text.
    pub fn state(&self) -> &'static str {
        match self.status.state {
            _ if self.committer.is_none() => "no committer",
            TableState::Active => "active",
            TableState::Off => "off",
            TableState::Orphaned if self.status.is_replaced() => "replaced",
            TableState::Orphaned => "topic deleted",
            TableState::Dropping => "dropping",
        }
    }

    /// Describes the table in a few words: `append, 3 rows, lag 0`.
    pub fn summary(&self) -> String {
        let Status { mode, lag, totals, .. } = &self.status;
        let rows = counted(totals.rows as usize, "row");
        match self.reported().map(|status| status.state) {
            None => format!("{mode}, {}", self.state()),
            Some(TableState::Active) => format!("{mode}, {rows}, lag {lag}"),
            Some(_) => format!("{mode}, {rows}, {}", self.state()),
        }
    }

    /// Returns a warning if deleting the `doomed` ranges (partition, start, end) would remove records that the table
    /// has not read yet.
    pub fn trim_warning(&self, doomed: impl IntoIterator<Item = (i32, i64, i64)>) -> Option<String> {
        let Status { name, next_offsets, state, .. } = &self.status;
        let lacking = |(partition, start, end): (i32, i64, i64)| {
            (end - start.max(next_offsets.get(partition as usize).copied().unwrap_or(0))).max(0)
        };
        let lacking: i64 = doomed.into_iter().map(lacking).sum();
        let verb = if self.committer.is_some() { "lacks" } else { "may lack" };
        (lacking > 0 && *state == TableState::Active).then(|| {
            format!("the table {name} {verb} {lacking} of these offsets, and cannot get them afterwards")
        })
    }

    /// Says what becomes of the table when its topic is deleted.
    pub fn deletion_warning(&self) -> String {
        let Status { name, topic, .. } = &self.status;
        format!(
            "the table of {topic} stays ({}) until `chronik table drop {name}`; using it needs Alter on the cluster",
            self.summary()
        )
    }

    /// Compares the table with its topic. That takes as long as reading all its files.
    ///
    /// # Errors
    /// The client may not read the topic, or the committer cannot read the table.
    pub fn verify(&self, client: &mut Client) -> Result<Verdict, Error> {
        self.finish(client, |topic, id, ticket| CompareTable { topic, id, ticket })
    }

    /// Removes rows from an append table. [`Table::erasure`] reports when their files are gone.
    ///
    /// # Errors
    /// The client may not read or delete the topic, the table cannot be searched, or the store fails.
    pub fn erase(&self, client: &mut Client, selection: &Selection) -> Result<Erased, Error> {
        self.finish(client, |topic, id, ticket| EraseRows { topic, id, ticket, selection: selection.clone() })
    }

    /// Repeats the erasure until the table has caught up with the topic's end offsets at the time of the call, and a
    /// search finds no more matching rows. Returns what was erased and, if it gave up earlier, the reason.
    ///
    /// # Errors
    /// As [`Table::erase`].
    pub fn erase_all(
        &self,
        client: &mut Client,
        selection: &Selection,
    ) -> Result<(Erased, Option<String>), Error> {
        let name = &self.status.name;
        let mut last = self.erase(client, selection)?;
        let mut ends: Vec<i64> = last.offsets.iter().map(|(_, end)| *end).collect();
        let mut rows = last.rows;
        let mut searches = 0;
        let mut deadline = client.deadline();
        let obstacle = loop {
            ends.iter_mut().zip(&last.offsets).for_each(|(end, (_, now))| *end = (*end).min(*now));
            let has_all = last.offsets.iter().zip(&ends).all(|((next, _), end)| next >= end);
            searches += usize::from(has_all);
            if has_all && last.rows == 0 {
                break None;
            } else if searches > SEARCHES_MAX {
                break Some(format!(
                    "matching rows keep arriving in {name}: stop their producer, and run this again"
                ));
            } else if !has_all && self.status.state != TableState::Active {
                break Some(format!(
                    "table {name} is switched off, and has not read all records: switch it on, and run this again"
                ));
            } else if !has_all && crate::platform::elapsed() >= deadline {
                break Some(format!(
                    "table {name} has not read all records, perhaps because a transaction is open: run this again once \
                     it has caught up"
                ));
            } else if !has_all {
                client.sleep(LAG_PAUSE);
            }
            let next = self.erase(client, selection)?;
            let mut steps = last.offsets.iter().zip(&next.offsets).zip(&ends);
            if steps.any(|(((before, _), (after, _)), end)| before < after.min(end)) {
                deadline = client.deadline();
            }
            rows += next.rows;
            last = next;
        };
        Ok((Erased { rows, ..last }, obstacle))
    }

    /// Returns this table, the tables that it has replaced, and the tables left by deleted topics with the same name.
    ///
    /// # Errors
    /// The brokers cannot be listed.
    pub fn with_former(self, client: &mut Client) -> Result<Vec<Table>, Error> {
        let brokers = client.retry(Client::brokers)?;
        let mut all = reports(client, &brokers, Some(&self.status.topic)).tables;
        all.retain(|one| one.status.state == TableState::Orphaned && one.status.id != self.status.id);
        all.insert(0, self);
        Ok(all)
    }

    /// Describes the progress of the last erasure. The text continues the phrase "erased rows are".
    pub fn erasure(&self) -> Option<String> {
        let erasure = self.status.erasure?;
        Some(match (erasure.gone_ms, erasure.deadline_ms) {
            (Some(ms), _) => format!("gone from all files since {}", time::format(Millis(ms))),
            (None, Some(ms)) => format!("in earlier snapshots, which expire by {}", time::format(Millis(ms))),
            (None, None) if self.status.catalog.is_some() => {
                "in earlier snapshots, whose files stay until the catalog or another engine deletes them"
                    .to_owned()
            }
            (None, None) => {
                "in earlier snapshots, which stay while chronik.table.maintenance is false".to_owned()
            }
        })
    }

    /// Gives the topic a new table. This one stays readable under another name.
    ///
    /// # Errors
    /// The client may not read the topic or change its settings, or the table is off.
    pub fn recreate(&self, client: &mut Client) -> Result<(), Error> {
        self.ask(client, |topic, id| RecreateTable { topic, id })
    }

    /// Returns the table's columns as a declaration, and how many rows have fields that those columns do not cover.
    ///
    /// # Errors
    /// The client may not read the topic, or the committer has not loaded the table.
    pub fn columns(&self, client: &mut Client) -> Result<Columns, Error> {
        self.ask(client, |topic, id| DescribeTableColumns { topic, id })
    }

    /// Returns the table's columns, and a few rows.
    ///
    /// # Errors
    /// The client may not read the topic, or the committer does not answer quickly.
    pub fn preview(&self, client: &Client) -> Result<Preview> {
        let Status { id, name, topic, .. } = &self.status;
        let committer = if id.is_empty() { None } else { self.committer };
        let node = committer.context("the table is not created yet")?;
        let call = PreviewTable { topic: topic.clone(), id: id.clone() };
        let mut client = client.with_timeout(REMARK_TIMEOUT);
        client.brokers()?;
        Ok(client.ask(Some(node), &format!("table {name}"), &call)?)
    }

    /// Repeats a call until its work is done.
    fn finish<T, C: Call<Answer = Option<T>>>(
        &self,
        client: &mut Client,
        call: impl Fn(String, String, u64) -> C,
    ) -> Result<T, Error> {
        let ticket = crate::platform::random() as u64;
        loop {
            if let Some(answer) = self.ask(client, |topic, id| call(topic, id, ticket))? {
                return Ok(answer);
            }
        }
    }

    /// Switches the table off if it is on, and drops it. Its files are deleted later.
    ///
    /// # Errors
    /// The client may not delete the topic or change its settings, or the table has no committer.
    pub fn delete(&self, client: &mut Client) -> Result<(), Error> {
        let request = |client: &mut Client| match self.ask(client, |topic, id| DropTable { topic, id }) {
            // The table is gone already, as when the answer to an earlier attempt was lost.
            Err(Error::Refused { code: ErrorCode::ResourceNotFound, .. }) => Ok(()),
            answer => answer,
        };
        // Try the drop before switching the table off, so that it stays on if the client may not drop it.
        let is_on = match request(client) {
            Err(Error::Refused { code: ErrorCode::PolicyViolation, .. }) => true,
            answer => answer.map(|()| false)?,
        };
        if self.has_topic() {
            let owner = Owner::Topic(self.status.topic.clone());
            let keys = [MODE_KEY];
            let unset = client.settings_of(std::slice::from_ref(&owner), Some(&keys)).and_then(|settings| {
                client.set_table_origin(&self.status.topic, None)?;
                if !is_on && settings.iter().flatten().all(|one| one.source != Source::Topic) {
                    return Ok(());
                }
                client.alter_settings(&[(owner, Changes::from(keys.map(|key| (key.to_owned(), None))))])
            });
            // A table that was off has been dropped already, so a denied change of the settings is not an error.
            unset.or_else(|error| if error.is_denied() && !is_on { Ok(()) } else { Err(error) })?;
        }
        if is_on { request(client) } else { Ok(()) }
    }

    /// Sends a call to the committer, and retries with the new one after a change of committer. Waits for a table that
    /// is still being created.
    fn ask<C: Call>(
        &self,
        client: &mut Client,
        call: impl Fn(String, String) -> C,
    ) -> Result<C::Answer, Error> {
        let Status { id, name, topic, .. } = &self.status;
        let subject = format!("table {name}");
        let mut known = if id.is_empty() { None } else { self.committer.map(|node| (node, id.clone())) };
        let is_it = |one: &Table| {
            !one.status.id.is_empty() && (one.status.id == *id || id.is_empty() && one.has_topic())
        };
        client.retry(|client| {
            let (node, id) = match known.take() {
                Some(known) => known,
                None => {
                    let brokers = client.brokers()?;
                    let found = reports(client, &brokers, Some(topic)).tables.into_iter().find(is_it);
                    let leaderless = || Error::NoLeader {
                        subject: format!("the partition of {TABLES_TOPIC} with {subject}"),
                    };
                    found.and_then(|one| Some((one.committer?, one.status.id))).ok_or_else(leaderless)?
                }
            };
            client.ask(Some(node), &subject, &call(topic.clone(), id))
        })
    }
}

struct Reports {
    tables: Vec<Table>,
    /// The brokers that have answered.
    answered: SortedSet<NodeId>,
    /// The error from a broker whose table service is paused.
    refusal: Option<Error>,
}

/// Returns the tables that `brokers` report. A Kafka broker counts as having answered that it has no tables.
fn reports(client: &mut Client, brokers: &[NodeId], topic: Option<&str>) -> Reports {
    let call = DescribeTables { topic: topic.map(str::to_owned) };
    // While a table moves to another committer, both brokers may report it. The map removes the duplicate.
    let mut tables = SortedMap::new();
    let mut answered = SortedSet::new();
    let mut refusal = None;
    for broker in brokers {
        let found = match client.ask_if_served(Some(*broker), "the tables", &call) {
            Ok(found) => found,
            Err(paused @ Error::Refused { code: ErrorCode::InvalidRequest, .. }) => {
                refusal = Some(paused);
                continue;
            }
            Err(_) => continue,
        };
        answered.insert(*broker);
        for status in found.unwrap_or_default() {
            let key = (status.topic.clone(), status.id.clone());
            tables.insert(key, Table { status, committer: Some(*broker) });
        }
    }
    Reports { tables: tables.into_values().collect(), answered, refusal }
}

/// Adds an entry without a committer for each of `topics` that has a table configured but is missing from `tables`.
fn add_unreported<'a>(
    client: &mut Client,
    tables: &mut Vec<Table>,
    topics: impl IntoIterator<Item = &'a str>,
) {
    let known: SortedSet<&str> =
        tables.iter().filter(|one| one.has_topic()).map(|one| &*one.status.topic).collect();
    let others: Vec<&str> = topics.into_iter().filter(|topic| !known.contains(topic)).collect();
    let values = client.topic_values(&others, &[MODE_KEY]).unwrap_or_default();
    for (topic, values) in others.into_iter().zip(values) {
        let Some(mode) = values.ok().and_then(|values| TableMode::of(&values)) else { continue };
        let status = Status {
            name: topic.to_owned(),
            topic: topic.to_owned(),
            mode: mode.name().to_owned(),
            ..Status::default()
        };
        tables.push(Table { status, committer: None });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trim_costs_the_table_what_lies_beyond_its_next_offsets() {
        let status = Status { name: "orders".to_owned(), next_offsets: vec![10, 3], ..Status::default() };
        let table = Table { status, committer: Some(NodeId(1)) };
        assert_eq!(table.trim_warning([(0, 0, 10), (1, 0, 2)]), None);
        let warning = table.trim_warning([(0, 0, 12), (1, 5, 6), (2, 0, 4)]).unwrap();
        assert!(warning.contains("lacks 7 of"), "{warning}");
    }
}
