//! A group's lag: its committed offsets against the ends of their partitions.

use std::collections::BTreeSet;

use anyhow::Result;

use super::Described;
use super::coordinator::{self, Committed};
use crate::{At, Client, Error, by_topic};

/// One partition of a group.
pub struct Row {
    pub group: String,
    pub topic: String,
    pub partition: i32,
    /// `None` if the partition is assigned but has no committed offset.
    pub committed: Option<Committed>,
    /// The end offset; `None` if the topic was deleted.
    pub end: Option<i64>,
    /// The client id and host of the member that the partition is assigned to.
    pub owner: Option<String>,
}

impl Row {
    /// Returns the committed offset.
    pub fn offset(&self) -> Option<i64> {
        self.committed.as_ref().map(|committed| committed.offset)
    }

    /// Number of unread records; `None` if it is unknown.
    pub fn lag(&self) -> Option<i64> {
        if self.end == Some(0) {
            return Some(0);
        }
        self.end.zip(self.committed.as_ref()).map(|(end, committed)| (end - committed.offset).max(0))
    }
}

/// Returns a row for every partition that the group has a committed offset for or is assigned.
/// A share group has no committed offsets: see [`crate::queue::status`].
pub fn rows_of(client: &mut Client, described: &Described) -> Result<Vec<Row>, Error> {
    let group = &described.group;
    let mut committed = client.retry(|client| coordinator::committed(client, group))?;
    let owners = described.owners();
    let all: BTreeSet<(String, i32)> = committed.keys().chain(owners.keys()).cloned().collect();
    let wanted = by_topic(all.iter().map(|(topic, partition)| (topic.as_str(), *partition)));
    let ends = client.every_offset(&wanted, At::End)?;
    // The source topics of a streams task may differ in their number of partitions, so not all of its partitions exist.
    let all: Vec<_> =
        all.into_iter().filter(|key| committed.contains_key(key) || ends.contains_key(key)).collect();
    let rows = all.into_iter().map(|key| Row {
        group: group.clone(),
        end: ends.get(&key).copied().flatten(),
        committed: committed.remove(&key),
        owner: owners.get(&key).cloned(),
        topic: key.0,
        partition: key.1,
    });
    Ok(rows.collect())
}
