//! Reads the catalog of tiered storage from `__remote_log_metadata`.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use chronik_tier::{Catalog, METADATA_TOPIC, Record, RemoteSegment, Segments};
use chronik_types::{PartitionIndex, TopicId};

use super::{From, Span, fetch_one, positions};
use crate::admin::group::Offsets;
use crate::{Client, Error, Isolation};

const FETCH_BYTES_MAX: i32 = 4 << 20;

/// A copy of the catalog that can be brought up to date.
#[derive(Default)]
pub struct CatalogReader {
    catalog: Catalog,
    /// The offset to read next in each partition.
    next: BTreeMap<i32, i64>,
}

impl CatalogReader {
    /// Reads the metadata topic up to its present end. Returns whether it exists.
    ///
    /// # Errors
    /// The topic cannot be read, or holds a record that is not Kafka's.
    pub fn catch_up(&mut self, client: &mut Client) -> Result<bool> {
        let topic = match client.topic(METADATA_TOPIC, false) {
            Err(Error::MissingTopic { .. }) => return Ok(false),
            topic => topic?,
        };
        let indexes: Vec<i32> = topic.partitions.iter().map(|partition| partition.index).collect();
        let span = Span { from: From::Beginning, until: None, committed: &Offsets::new() };
        for mut position in positions(client, &topic, &indexes, &span, Isolation::ReadUncommitted)? {
            let next = self.next.entry(position.partition).or_default();
            position.next = position.next.max(*next);
            while position.next < position.end {
                let from = position.next;
                let fetched =
                    fetch_one(client, &topic, position, Isolation::ReadUncommitted, FETCH_BYTES_MAX)?;
                let read = fetched.read(&mut position, |_, record| {
                    if let Some(record) = record.value.map(Record::decode).transpose()?.flatten() {
                        self.catalog.apply(record);
                    }
                    Ok(true)
                });
                *next = position.next;
                let at =
                    || format!("read {METADATA_TOPIC}-{} at offset {}", position.partition, position.next);
                read.with_context(at)?;
                ensure!(position.next > from, "{}: its leader sent nothing; try again", at());
            }
        }
        Ok(true)
    }

    /// Returns a partition's segments in any state, ascending by start.
    pub fn segments(&self, topic: TopicId, index: PartitionIndex) -> Vec<RemoteSegment> {
        sorted(self.catalog.partition(topic, index))
    }

    /// Returns the segments of all partitions, in any state.
    pub fn all(&self) -> impl Iterator<Item = RemoteSegment> {
        self.catalog.partitions().flat_map(|(_, segments)| sorted(segments))
    }
}

fn sorted(segments: &Segments) -> Vec<RemoteSegment> {
    let mut all: Vec<_> =
        segments.finished().chain(segments.unfinished()).map(|one| (**one).clone()).collect();
    all.sort_by_key(|segment| segment.start);
    all
}
