//! Reads a small topic up to its present end, for callers that fold its records.

use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use chronik_client::fetch::Read;
use chronik_client::follow::Event;
use chronik_client::route::TopicRef;
use chronik_records::batch::Record;
use chronik_types::{Offset, PartitionIndex, SortedMap};

use super::{Fetched, From, Span, positions};
use crate::committed::Offsets;
use crate::{Client, Isolation, Topic};

const READ: Read = Read { bytes_max: 4 << 20, wait: Duration::from_millis(500), is_committed: false };

/// Calls `each` with the records of all partitions, and advances `next`. A partition is read from its offset in `next`,
/// or from its start if it has no entry.
///
/// # Errors
/// The topic cannot be read, or `each` fails.
pub fn read_to_end(
    client: &mut Client,
    topic: &Topic,
    next: &mut SortedMap<i32, i64>,
    mut each: impl FnMut(&Record<'_>) -> Result<()>,
) -> Result<()> {
    let indexes: Vec<i32> = topic.partitions.iter().map(|partition| partition.index).collect();
    let span = Span { from: From::Beginning, until: None, committed: &Offsets::new() };
    let mut behind = SortedMap::new();
    for mut position in positions(client, topic, &indexes, &span, Isolation::ReadUncommitted)? {
        position.next = position.next.max(next.get(&position.partition).copied().unwrap_or(0));
        behind
            .extend((position.next < position.end).then_some((PartitionIndex(position.partition), position)));
    }
    if behind.is_empty() {
        return Ok(());
    }
    let from = behind.iter().map(|(index, position)| (*index, Offset(position.next))).collect();
    // Use separate connections. The last fetch is still waiting at the leader when this returns, and would delay the
    // caller's next fetch on the same connection.
    let reader = client.another();
    let mut follower =
        reader.topics.follow(reader.tasks(), TopicRef::Name(topic.name.as_str().into()), &from, READ);
    let mut deadline = client.env().elapsed() + client.timeout();
    while !behind.is_empty() {
        let event = client.block_on(follower.next(client.at_leaders()));
        let event =
            event.map_err(|error| reader.explain(&format!("read {}", topic.name), error).advertised())?;
        let Event::Fetched(data) = event else {
            bail!("{} was truncated or trimmed while it was being read; try again", topic.name)
        };
        ensure!(
            client.env().elapsed() < deadline,
            "timed out fetching from the leaders of {}; try again",
            topic.name
        );
        let index = data.index;
        if data.next <= data.from {
            continue;
        }
        let Some(position) = behind.get_mut(&index) else { continue };
        let read = Fetched::of(client, data).read(position, |_, record| each(record).map(|()| true));
        next.insert(index.0, position.next);
        read.with_context(|| format!("read {}-{index} at offset {}", topic.name, position.next))?;
        behind.retain(|_, position| position.next < position.end);
        deadline = client.env().elapsed() + client.timeout();
    }
    Ok(())
}
