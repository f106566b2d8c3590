//! The copy of the schema registry's topic: `.chronik/schemas/<cluster>/<version>-<topic id>.json.zst`.
//!
//! It holds the last record of each key, as compaction would leave them. The topic's leader writes a new object after
//! each change and then deletes the earlier ones, and a reader takes the one with the highest version. The last copy of
//! a topic that was deleted stays, since nothing else has its schemas.

use bytes::Bytes;
use chronik_records::batch::Record;
use chronik_runtime::env::Urgency;
use chronik_types::{Offset, SortedMap, TopicId};
use serde::{Deserialize, Serialize};

use super::objects::{ATTEMPTS_MAX, SUFFIX};
use super::saved::{decode, encode};
use crate::bucket::{Bucket, Error, OWN_FOLDER};

/// The last record for each key in the registry's topic. Keys and values are JSON, so they are stored as strings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedSchemas {
    pub records: SortedMap<String, SavedRecord>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedRecord {
    pub offset: i64,
    pub timestamp: i64,
    /// `None` in a tombstone.
    pub value: Option<String>,
}

/// The version of a copy, which orders the copies of one cluster. The metadata offset comes first, since it is higher
/// for a later leader, and for a recreated topic.
#[derive(Clone, Copy, Debug)]
pub struct SchemasVersion {
    pub image_end: Offset,
    pub log_end: Offset,
    pub topic: TopicId,
}

fn folder(cluster: &str) -> String {
    format!("{OWN_FOLDER}schemas/{cluster}/")
}

impl SavedSchemas {
    /// Adds the topic's next record.
    pub fn push(&mut self, record: &Record<'_>) {
        let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
        let saved = SavedRecord {
            offset: record.offset.0,
            timestamp: record.timestamp.0,
            value: record.value.map(text),
        };
        self.records.extend(record.key.map(|key| (text(key), saved)));
    }

    /// Writes this copy, and deletes the earlier ones of its topic.
    ///
    /// # Errors
    /// The store fails.
    pub async fn write(self, bucket: &Bucket, cluster: &str, version: SchemasVersion) -> Result<(), Error> {
        let folder = folder(cluster);
        let suffix = format!("-{}{SUFFIX}", version.topic);
        let name = format!("{folder}{:020}-{:020}{suffix}", version.image_end.0, version.log_end.0);
        let bytes: Bytes = bucket.workers().run(Urgency::Maintenance, move || encode(&self)).await;
        bucket.put_object(&name, bytes).await?;
        let copies = bucket.list_objects(&folder).await?;
        for earlier in copies.iter().filter(|object| object.key < name && object.key.ends_with(&suffix)) {
            bucket.delete_object(&earlier.key).await?;
        }
        Ok(())
    }

    /// Reads a cluster's latest copy, if it has saved one.
    ///
    /// # Errors
    /// The store fails, or the object is damaged.
    pub async fn load(bucket: &Bucket, cluster: &str) -> Result<Option<SavedSchemas>, Error> {
        let mut attempts = 1;
        loop {
            let mut objects = bucket.list_objects(&folder(cluster)).await?;
            objects.retain(|object| object.key.ends_with(SUFFIX));
            let Some(latest) = objects.pop() else { return Ok(None) };
            match bucket.get_object(&latest.key).await {
                // A broker has replaced it since the listing.
                Err(Error::Missing(_)) if attempts < ATTEMPTS_MAX => attempts += 1,
                bytes => return decode(&latest.key, &bytes?).map(Some),
            }
        }
    }
}
