//! The manifest of Aiven's plugin: JSON that says how to read a segment's other two objects.
//!
//! The plugin rejects unknown members, except within `remoteLogSegmentMetadata`, which it never reads. So Chronik adds
//! its own members there. `remoteLogSegmentMetadata` is required only to describe a segment without the catalog.

use std::ops::Range;
use std::sync::OnceLock;

use chronik_types::{LeaderEpoch, Millis, NodeId, Offset, SortedMap};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::chunks::{ChunkIndex, Chunks};
use super::encryption::{Cipher, Envelope};
use super::names::IndexKind;
use crate::{PartitionId, RemoteSegment, SegmentId, SegmentState};

/// The size of the largest manifest that is written or read. A usual one has less than 2 KiB.
pub(super) const BYTES_MAX: usize = 4 << 20;
/// The names of Chronik's members of `remoteLogSegmentMetadata`: the uploader's extra data, and a CRC32C of each index.
const EXTRA: &str = "chronik";
const CRCS: &str = "chronikIndexCrcs";

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Document {
    version: String,
    chunk_index: ChunkIndex,
    segment_indexes: Places,
    compression: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    encryption: Option<Envelope>,
    #[serde(default)]
    remote_log_segment_metadata: Value,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Places {
    offset: Option<Place>,
    timestamp: Option<Place>,
    producer_snapshot: Option<Place>,
    leader_epoch: Option<Place>,
    /// This member may be null, but it is required: treating a missing one as "no index" would hide aborted
    /// transactions.
    #[serde(deserialize_with = "Option::deserialize")]
    transaction: Option<Place>,
}

/// The byte range of one index within the segment's `.indexes` object.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Place {
    pub(super) position: u32,
    pub(super) size: u32,
}

impl Place {
    pub(super) fn range(self) -> Range<u64> {
        self.position.into()..u64::from(self.position) + u64::from(self.size)
    }
}

/// The part of `remoteLogSegmentMetadata` that the key does not repeat.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Metadata {
    end_offset: i64,
    max_timestamp_ms: i64,
    broker_id: i32,
    event_timestamp_ms: i64,
    segment_leader_epochs: SortedMap<i32, i64>,
}

/// What an upload has written.
pub(super) struct Written {
    pub(super) chunk_index: ChunkIndex,
    pub(super) is_compressed: bool,
    pub(super) envelope: Option<Envelope>,
    pub(super) places: [Option<Place>; 5],
    /// The CRC32C of each index. `None` if the indexes are encrypted, since their authentication tags protect them.
    pub(super) crcs: Option<[u32; 5]>,
}

/// Returns the manifest of a segment.
pub(super) fn encode(segment: &RemoteSegment, written: Written, extra: Option<Value>) -> Vec<u8> {
    let epochs: SortedMap<i32, i64> =
        segment.epochs.iter().map(|(epoch, start)| (epoch.0, start.0)).collect();
    let mut metadata = json!({
        "remoteLogSegmentId": identity(&segment.partition, segment.id),
        "startOffset": segment.start.0,
        "endOffset": segment.end.0 - 1,
        "maxTimestampMs": segment.max_timestamp.0,
        "brokerId": segment.broker.0,
        "eventTimestampMs": segment.event_time.0,
        "segmentLeaderEpochs": epochs,
        "txnIdxEmpty": segment.has_no_aborted,
    });
    if let Some(crcs) = written.crcs {
        metadata[CRCS] = json!(crcs);
    }
    if let Some(extra) = extra {
        metadata[EXTRA] = extra;
    }
    let [offset, timestamp, producer_snapshot, leader_epoch, transaction] = written.places;
    let document = Document {
        version: "1".to_owned(),
        chunk_index: written.chunk_index,
        segment_indexes: Places { offset, timestamp, producer_snapshot, leader_epoch, transaction },
        compression: written.is_compressed,
        encryption: written.envelope,
        remote_log_segment_metadata: metadata,
    };
    serde_json::to_vec(&document).expect("all keys are strings")
}

/// A manifest that has been read and checked.
pub(super) struct Manifest {
    pub(super) chunks: Chunks,
    /// The position of each index, in the order of [`IndexKind`].
    pub(super) places: [Option<Place>; 5],
    /// The CRC32C of each index. `None` if Kafka uploaded the segment, or if it is encrypted.
    pub(super) crcs: Option<[u32; 5]>,
    pub(super) envelope: Option<Envelope>,
    /// The decrypted key from `envelope`. It is decrypted on first use.
    pub(super) cipher: OnceLock<Cipher>,
    metadata: Value,
    /// An estimate, for the cache.
    pub(super) memory_bytes: usize,
}

impl Manifest {
    /// Parses and validates a manifest. The error is a clause about the object, such as "it is not UTF-8".
    pub(super) fn decode(bytes: &[u8]) -> Result<Manifest, String> {
        if bytes.len() > BYTES_MAX {
            return Err(format!("it has more than {BYTES_MAX} bytes"));
        }
        // Check the encoding first, since the JSON parser does not check the parts that it skips.
        let text = str::from_utf8(bytes).map_err(|_| "it is not UTF-8")?;
        let document: Document = serde_json::from_str(text).map_err(|error| malformed(&error))?;
        if document.version != "1" {
            return Err("its version is not 1, the only one that Chronik knows".to_owned());
        }
        let chunks = Chunks::new(&document.chunk_index, document.compression, document.encryption.is_some())?;
        let Places { offset, timestamp, producer_snapshot, leader_epoch, transaction } =
            document.segment_indexes;
        let places = [offset, timestamp, producer_snapshot, leader_epoch, transaction];
        if places[..IndexKind::Transaction as usize].iter().any(Option::is_none) {
            return Err("it lacks the position of an index".to_owned());
        }
        let metadata = document.remote_log_segment_metadata;
        let crcs = metadata.get(CRCS).map(<[u32; 5]>::deserialize).transpose().map_err(|e| malformed(&e))?;
        let memory_bytes = 8 * bytes.len() + chunks.memory_bytes();
        let envelope = document.encryption;
        let cipher = OnceLock::new();
        Ok(Manifest { chunks, places, crcs, envelope, cipher, metadata, memory_bytes })
    }

    pub(super) fn extra(&self) -> Option<&Value> {
        self.metadata.get(EXTRA)
    }

    /// Whether the manifest says that it belongs to another segment than `id`.
    pub(super) fn contradicts(&self, id: SegmentId) -> bool {
        self.metadata["remoteLogSegmentId"]["id"].as_str().is_some_and(|stated| stated != id.to_string())
    }

    /// Returns the segment that the manifest describes. Fails unless it matches `start` and `id` from the object's key.
    pub(super) fn segment(
        &self,
        partition: &PartitionId,
        start: Offset,
        id: SegmentId,
    ) -> Result<RemoteSegment, String> {
        let metadata = Metadata::deserialize(&self.metadata).map_err(|error| malformed(&error))?;
        if self.contradicts(id) || self.metadata["startOffset"] != start.0 {
            return Err("it describes another segment".to_owned());
        }
        let end = metadata.end_offset.checked_add(1).map(Offset).filter(|&end| end > start);
        let end = end.ok_or("it ends before it starts")?;
        let epochs = metadata.segment_leader_epochs.into_iter();
        let epochs: Vec<_> = epochs.map(|(epoch, start)| (LeaderEpoch(epoch), Offset(start))).collect();
        if epochs.is_empty() || !epochs.is_sorted_by_key(|&(_, start)| start) {
            return Err("its leader epochs are missing or out of order".to_owned());
        }
        Ok(RemoteSegment {
            partition: partition.clone(),
            id,
            start,
            end,
            broker: NodeId(metadata.broker_id),
            max_timestamp: Millis(metadata.max_timestamp_ms),
            event_time: Millis(metadata.event_timestamp_ms),
            epochs,
            size_bytes: self.chunks.size_bytes as u32,
            custom: None,
            has_no_aborted: self.places[IndexKind::Transaction as usize].is_none_or(|place| place.size == 0),
            state: SegmentState::CopyFinished,
            origin: None,
        })
    }
}

fn identity(partition: &PartitionId, id: SegmentId) -> Value {
    let name = json!({ "topic": &*partition.topic, "partition": partition.index.0 });
    let partition = json!({ "topicId": partition.topic_id.to_string(), "topicPartition": name });
    json!({ "topicIdPartition": partition, "id": id.to_string() })
}

/// Describes a parse error. The parser's message is shortened, since it may quote a value of any length.
fn malformed(error: &serde_json::Error) -> String {
    format!("it is not a manifest ({})", error.to_string().chars().take(200).collect::<String>())
}
