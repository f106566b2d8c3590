//! Looks up the original records of dead letters in their source topic.

use anyhow::{Result, bail};
use chronik_records::batch::Record;
use chronik_types::{Millis, SortedMap, SortedSet};

use crate::group::Offsets;
use crate::records::{From, Span, fetch_one, positions};
use crate::visitor::{Refusal, Visitor};
use crate::{Client, Isolation, Topic};

const FETCH_BYTES: i32 = 64 << 10;

/// A record that owns its bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Owned {
    pub timestamp: Millis,
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    pub headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

/// What a partition holds at an offset.
#[derive(Clone, Debug)]
pub(super) enum Source {
    Record(Owned),
    /// A record of an aborted transaction.
    Aborted,
    /// A transaction marker. Kafka's brokers can write dead letters for markers.
    Marker,
}

impl Owned {
    /// Copies a record. In the console, the copy is charged to `visitor`, which tracks the memory of one page request.
    /// Fails if the request's limit is exceeded.
    pub(super) fn kept_for(visitor: Option<&Visitor>, record: &Record<'_>) -> Result<Owned, Refusal> {
        let headers = record.headers.iter().flat_map(|header| [Some(header.key), header.value]);
        let parts = headers.chain([record.key, record.value]).flatten();
        visitor
            .map(|visitor| visitor.keep(parts.map(|part| part.len() + size_of::<Vec<u8>>()).sum()))
            .transpose()?;
        Ok(Owned::of(record))
    }

    pub(super) fn of(record: &Record<'_>) -> Owned {
        let headers =
            record.headers.iter().map(|header| (header.key.to_vec(), header.value.map(<[u8]>::to_vec)));
        Owned {
            timestamp: record.timestamp,
            key: record.key.map(<[u8]>::to_vec),
            value: record.value.map(<[u8]>::to_vec),
            headers: headers.collect(),
        }
    }
}

/// Returns what the partition holds at `offsets`. Omits those that retention or compaction has removed.
///
/// # Errors
/// An offset is at or above the last stable offset, so its record may still be aborted.
pub(super) fn look_up(
    client: &mut Client,
    topic: &Topic,
    partition: i32,
    offsets: &SortedSet<i64>,
) -> Result<SortedMap<i64, Source>> {
    let span = Span { from: From::Beginning, until: None, committed: &Offsets::new() };
    let mut found = SortedMap::new();
    for mut position in positions(client, topic, &[partition], &span, Isolation::ReadUncommitted)? {
        while let Some(next) = offsets.range(position.next..).next().filter(|next| **next < position.end) {
            position.next = *next;
            let fetched = fetch_one(client, topic, position, Isolation::ReadCommitted, FETCH_BYTES)?;
            let markers = fetched.markers();
            found.extend(markers.intersection(offsets).map(|offset| (*offset, Source::Marker)));
            // First mark every record as aborted. The second pass, which skips aborted transactions, overwrites the
            // others.
            fetched.with_aborted().read(&mut position.clone(), |_, record| {
                if offsets.contains(&record.offset.0) {
                    found.insert(record.offset.0, Source::Aborted);
                }
                Ok(true)
            })?;
            fetched.read(&mut position, |_, record| {
                if offsets.contains(&record.offset.0) {
                    found.insert(
                        record.offset.0,
                        Source::Record(Owned::kept_for(client.visitor.as_deref(), record)?),
                    );
                }
                Ok(true)
            })?;
            if position.next <= *next {
                let name = &topic.name;
                bail!(
                    "{name}-{partition} offset {next} waits for an open transaction; see `chronik transaction why {name}`"
                );
            }
        }
    }
    Ok(found)
}
