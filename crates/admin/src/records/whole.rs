//! Reads a small topic up to its present end, for callers that fold its records.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use chronik_records::batch::Record;

use super::{From, Span, fetch_one, positions};
use crate::admin::group::Offsets;
use crate::{Client, Isolation, Topic};

const FETCH_BYTES_MAX: i32 = 4 << 20;

/// Calls `each` with the records of all partitions, from the offsets in `next` on or else from their starts, and
/// advances `next`.
///
/// # Errors
/// The topic cannot be read, or `each` fails.
pub fn read_to_end(
    client: &mut Client,
    topic: &Topic,
    next: &mut BTreeMap<i32, i64>,
    mut each: impl FnMut(&Record<'_>) -> Result<()>,
) -> Result<()> {
    let indexes: Vec<i32> = topic.partitions.iter().map(|partition| partition.index).collect();
    let span = Span { from: From::Beginning, until: None, committed: &Offsets::new() };
    for mut position in positions(client, topic, &indexes, &span, Isolation::ReadUncommitted)? {
        let next = next.entry(position.partition).or_default();
        position.next = position.next.max(*next);
        while position.next < position.end {
            let from = position.next;
            let fetched = fetch_one(client, topic, position, Isolation::ReadUncommitted, FETCH_BYTES_MAX)?;
            let read = fetched.read(&mut position, |_, record| each(record).map(|()| true));
            *next = position.next;
            let at = || format!("read {}-{} at offset {}", topic.name, position.partition, position.next);
            read.with_context(at)?;
            ensure!(position.next > from, "{}: its leader sent nothing; try again", at());
        }
    }
    Ok(())
}
