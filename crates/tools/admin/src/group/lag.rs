//! A group's lag: the distance from its committed offsets to the end offsets of their partitions.

use std::time::Duration;

use anyhow::Result;
use chronik_types::{Millis, SortedSet};

use super::{Committed, Described, Offsets, Total, coordinator};
use crate::records::{From, Position, Span, first_timestamp, positions};
use crate::{At, Client, Error, Isolation, by_topic, platform};

/// The time limit of [`find_oldest`].
const READ_TIME: Duration = Duration::from_secs(2);

/// One partition of a group.
pub struct Row {
    pub group: String,
    pub topic: String,
    pub partition: i32,
    /// The committed offset, if any. A partition without one gets a row if the group uses its topic.
    pub committed: Option<Committed>,
    /// The end offset; `None` if the topic was deleted, or if [`rows_now`] got no answer.
    pub end: Option<i64>,
    /// The log start offset. It is looked up only for partitions that have lag.
    pub start: Option<i64>,
    /// The client id and host of the member that the partition is assigned to.
    pub owner: Option<String>,
    /// The timestamp of the first record that the group has not consumed, if [`find_oldest`] has found one.
    pub oldest: Option<Millis>,
}

impl Row {
    /// Returns the committed offset.
    pub fn offset(&self) -> Option<i64> {
        self.committed.as_ref().map(|committed| committed.offset)
    }

    /// The number of offsets from the committed one to the end; `None` if it is unknown.
    pub fn lag(&self) -> Option<i64> {
        if self.end == Some(0) {
            return Some(0);
        }
        self.end.zip(self.committed.as_ref()).map(|(end, committed)| (end - committed.offset).max(0))
    }

    /// Returns how many offsets of the lag were deleted before the group read them; `None` if that is unknown.
    pub fn deleted(&self) -> Option<i64> {
        match self.lag()? {
            0 => Some(0),
            lag => Some((self.start? - self.offset()?).clamp(0, lag)),
        }
    }

    /// Returns this partition's contribution to the totals of its group.
    pub fn total(&self) -> Total {
        match (self.offset(), self.end) {
            (None, Some(end)) => Total::without_commit(end),
            (offset, _) => Total::of_partition(offset, self.lag()),
        }
    }
}

/// Returns a row for every partition of the topics in which the group has a committed offset or an assignment.
/// A share group has no committed offsets: see [`crate::queue::status`].
///
/// # Errors
/// The group's offsets, or the metadata or end offsets of its topics, cannot be fetched.
pub fn rows_of(client: &mut Client, described: &Described) -> Result<Vec<Row>, Error> {
    rows(client, described, true)
}

/// Like [`rows_of`], but does not wait for leaders: a partition whose leader does not answer has no end offset.
///
/// # Errors
/// The group's offsets, or the metadata of its topics, cannot be fetched.
pub fn rows_now(client: &mut Client, described: &Described) -> Result<Vec<Row>, Error> {
    rows(client, described, false)
}

fn rows(client: &mut Client, described: &Described, waits: bool) -> Result<Vec<Row>, Error> {
    let group = &described.group;
    let mut committed = client.retry(|client| coordinator::committed(client, group))?;
    let owners = described.owners();
    let mut all: SortedSet<(String, i32)> = committed.keys().chain(owners.keys()).cloned().collect();
    let others = client.partitions_of(all.iter().map(|(topic, _)| topic.as_str()).collect())?;
    all.extend(others.iter().cloned());
    let wanted = by_topic(all.iter().map(|(topic, partition)| (topic.as_str(), *partition)));
    let ends = if waits {
        client.every_offset(&wanted, At::End)?
    } else {
        let answered = client.end_offsets(&wanted)?;
        others.into_iter().map(|key| (key.clone(), answered.get(&key).copied())).collect()
    };
    // Drop assigned partitions that do not exist: the source topics of a streams task can differ in partition count.
    let all: Vec<_> =
        all.into_iter().filter(|key| committed.contains_key(key) || ends.contains_key(key)).collect();
    let rows = all.into_iter().map(|key| Row {
        group: group.clone(),
        end: ends.get(&key).copied().flatten(),
        committed: committed.remove(&key),
        owner: owners.get(&key).cloned(),
        start: None,
        oldest: None,
        topic: key.0,
        partition: key.1,
    });
    let mut rows: Vec<Row> = rows.collect();
    let behind = rows.iter().filter(|row| row.lag() > Some(0));
    let behind = by_topic(behind.map(|row| (row.topic.as_str(), row.partition)));
    if !behind.is_empty() {
        let starts = client.offsets_at(&behind, At::Beginning).unwrap_or_default();
        for row in &mut rows {
            row.start = starts.get(&(row.topic.clone(), row.partition)).copied();
        }
    }
    Ok(rows)
}

/// Sets [`Row::oldest`] for the partitions that have lag, by reading their first unconsumed record. Gives up after two
/// seconds, and skips topics that the client may not read.
pub fn find_oldest(client: &mut Client, rows: &mut [Row]) {
    let deadline = platform::elapsed() + READ_TIME;
    for rows in rows.chunk_by_mut(|one, next| (&one.group, &one.topic) == (&next.group, &next.topic)) {
        let behind: Vec<&mut Row> = rows.iter_mut().filter(|row| row.lag() > Some(0)).collect();
        if !behind.is_empty() && platform::elapsed() < deadline {
            let _ = find_in_topic(client, behind, deadline);
        }
    }
}

/// Sets [`Row::oldest`] for `rows`, which must belong to one topic and be sorted by partition.
fn find_in_topic(client: &mut Client, rows: Vec<&mut Row>, deadline: Duration) -> Result<()> {
    let topic = client.topic_now(&rows[0].topic, false)?;
    let partitions: Vec<i32> = rows.iter().map(|row| row.partition).collect();
    let whole = Span { from: From::Beginning, until: None, committed: &Offsets::new() };
    let readable = positions(client, &topic, &partitions, &whole, Isolation::ReadCommitted)?;
    for (row, readable) in rows.into_iter().zip(readable) {
        let position = Position { next: readable.next.max(row.offset().unwrap_or(0)), ..readable };
        row.oldest = first_timestamp(client, &topic, position, Isolation::ReadCommitted, deadline)?;
    }
    Ok(())
}
