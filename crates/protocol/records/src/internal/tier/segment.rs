//! What is known about a remote segment (`RemoteLogSegmentMetadata`).

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use chronik_types::{LeaderEpoch, Millis, NodeId, Offset, PartitionIndex, TopicId, uuid_to_text};
use uuid::Uuid;

/// A partition of one incarnation of a topic (`TopicIdPartition`).
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PartitionId {
    pub topic: Arc<str>,
    pub topic_id: TopicId,
    pub index: PartitionIndex,
}

impl fmt::Display for PartitionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}

/// The id of a remote segment. Each attempt to upload gets a new one, so no object is ever overwritten.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SegmentId(pub Uuid);

impl fmt::Display for SegmentId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&uuid_to_text(self.0))
    }
}

impl fmt::Debug for SegmentId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// The identity of a cluster's store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StoreId(pub Uuid);

impl fmt::Display for StoreId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&uuid_to_text(self.0))
    }
}

/// The state of a remote segment (`RemoteLogSegmentState`). Only finished copies are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SegmentState {
    CopyStarted = 0,
    CopyFinished = 1,
    DeleteStarted = 2,
    DeleteFinished = 3,
}

/// The topic that originally uploaded a restored or undeleted segment. This cluster reads the objects of another
/// cluster's topic, but never deletes them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    /// The key prefix of the cluster that uploaded the objects, in the same bucket.
    pub prefix: Arc<str>,
    pub topic: Arc<str>,
    pub topic_id: TopicId,
    /// The partition's log start when the segment was restored. Records below it were deleted.
    pub log_start: Offset,
    /// Whether the origin is a topic of this cluster that was deleted and undeleted. The segment then keeps its leader
    /// epochs and its producers, and its objects are deleted like any others.
    pub is_own: bool,
}

impl Origin {
    /// The leader epoch of all restored records. Every new partition starts in this epoch, so no leader has a lower
    /// one.
    pub const EPOCH: LeaderEpoch = LeaderEpoch(0);
}

/// A segment in the object store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemoteSegment {
    pub partition: PartitionId,
    pub id: SegmentId,
    /// The segment's base offset.
    pub start: Offset,
    /// The next segment's base offset. Kafka's formats store the offset before it.
    pub end: Offset,
    /// The broker that wrote the latest record about the segment.
    pub broker: NodeId,
    pub max_timestamp: Millis,
    /// When the latest record about the segment was written.
    pub event_time: Millis,
    /// The leader epochs within the segment, ascending, each with its first offset. The first one begins at `start`.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
    /// The size of the local `.log` file.
    pub size_bytes: u32,
    /// The storage plugin's custom metadata, which every update must repeat.
    pub custom: Option<Bytes>,
    /// Whether the transaction index is known to be empty (KIP-1058). If false, it may or may not be empty.
    pub has_no_aborted: bool,
    pub state: SegmentState,
    /// Set if another topic uploaded the objects.
    pub origin: Option<Origin>,
}

impl RemoteSegment {
    /// Whether the objects belong to another cluster.
    pub fn is_foreign(&self) -> bool {
        self.origin.as_ref().is_some_and(|origin| !origin.is_own)
    }
}
