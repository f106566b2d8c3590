//! Reads the catalog of tiered storage from `__remote_log_metadata`.

use std::collections::BTreeMap;

use anyhow::Result;
use chronik_tier::bucket::StoreId;
use chronik_tier::{Catalog, METADATA_TOPIC, Record, RemoteSegment, Segments};
use chronik_types::{PartitionIndex, TopicId};

use super::read_to_end;
use crate::{Client, Error};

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
        read_to_end(client, &topic, &mut self.next, |record| {
            if let Some(record) = record.value.map(Record::decode).transpose()?.flatten() {
                self.catalog.apply(record);
            }
            Ok(())
        })?;
        Ok(true)
    }

    /// Returns the identity of the cluster's store, if a broker has named it.
    pub fn store(&self) -> Option<StoreId> {
        self.catalog.store()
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
