//! The state that a restore needs besides the segments' manifests: topics and groups with their settings, log start
//! offsets, and the offsets of groups.
//!
//! Each broker saves what it knows. [`Saved::merge`] keeps the highest version of the topics and of each shard's
//! offsets, and the highest log start offset of each partition, so neither the order of writes nor a deposed writer
//! matters. The encoding is JSON in a zstd frame with a checksum; readers ignore members that they do not know.

use std::fmt::Display;
use std::io::{Read, Write};

use bytes::Bytes;
use chronik_config::StateKind;
use chronik_types::{LeaderEpoch, Offset, PartitionIndex, SortedMap, SortedSet, TopicId, uuid_from_text};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::RemoteSegment;
use crate::bucket::Error;

/// The version of the format. It rises when older readers must not ignore a change.
const FORMAT: u32 = 0;
/// The most bytes of JSON that are read from one object.
const DECODED_BYTES_MAX: u64 = 1 << 30;

/// A topic id, written as Kafka prints it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Id(pub TopicId);

impl From<Id> for String {
    fn from(id: Id) -> String {
        id.0.to_string()
    }
}

impl TryFrom<String> for Id {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Id, Self::Error> {
        uuid_from_text(&text).map(|id| Id(TopicId(id))).ok_or("not a topic id")
    }
}

/// What one broker has saved, or the merge of several.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Saved {
    /// When it was saved, in milliseconds since the epoch.
    pub time: i64,
    /// The highest [sequence number](super::SavedObject::sequence) of the objects that this was read from. After a
    /// quorum recovery, a topic's start offsets are taken from the state with the highest one that has the topic.
    #[serde(skip)]
    pub sequence: u64,
    pub topics: Topics,
    /// The partitions of tiered topics that do not begin at 0 or were restored, by topic and index.
    pub partitions: SortedMap<Id, SortedMap<i32, SavedPartition>>,
    /// By partition of `__consumer_offsets`.
    pub offsets: SortedMap<i32, SavedOffsets>,
    /// The start offsets of share groups, by partition of `__share_group_state`.
    #[serde(default)]
    pub share_offsets: SortedMap<i32, SavedOffsets>,
}

/// The topics, and the other metadata, at one offset of the metadata log. A topic that is not among them is not
/// restored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Topics {
    pub version: i64,
    /// The brokers' defaults for the topic settings that decide which records are accepted and retained.
    pub defaults: SortedMap<String, String>,
    pub all: SortedMap<Id, SavedTopic>,
    /// The settings of each group that has any.
    #[serde(default)]
    pub group_settings: SortedMap<String, SortedMap<String, String>>,
    /// An exclusive upper bound on the producer ids that the cluster has allocated.
    #[serde(default)]
    pub producer_ids_end: Option<i64>,
    /// The name of the topic that holds the schemas, if there is one.
    #[serde(default)]
    pub schemas_topic: Option<String>,
    #[serde(default)]
    pub unsaved: Unsaved,
}

/// A summary of the metadata that is not saved, so that a restore can say what it does not bring back. Credentials and
/// ACLs are not saved, because access to the bucket must not grant access to the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "StoredUnsaved")]
pub struct Unsaved {
    /// The number of items of each [`StateKind`], keyed by the kind's name.
    pub counts: SortedMap<String, usize>,
    /// The keys that are set dynamically, for the cluster or for a broker.
    pub broker_settings: SortedSet<String>,
}

/// [`Unsaved`] as it is found in buckets. Builds before 1.0.0-rc.1 wrote a member for each kind instead of `counts`.
#[derive(Default, Deserialize)]
#[serde(default)]
struct StoredUnsaved {
    counts: SortedMap<String, usize>,
    broker_settings: SortedSet<String>,
    acls: usize,
    scram_credentials: usize,
    delegation_tokens: usize,
    quotas: usize,
    client_metrics_subscriptions: usize,
    has_transactional_ids: bool,
}

impl From<StoredUnsaved> for Unsaved {
    fn from(stored: StoredUnsaved) -> Unsaved {
        let former = [
            (StateKind::Acl, stored.acls),
            (StateKind::User, stored.scram_credentials),
            (StateKind::Token, stored.delegation_tokens),
            (StateKind::Quota, stored.quotas),
            (StateKind::ClientMetrics, stored.client_metrics_subscriptions),
            (StateKind::TransactionalId, stored.has_transactional_ids.into()),
        ];
        let mut counts = stored.counts;
        counts.extend(
            former.into_iter().filter(|(_, count)| *count > 0).map(|(kind, count)| (kind.to_string(), count)),
        );
        Unsaved { counts, broker_settings: stored.broker_settings }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedTopic {
    pub name: String,
    pub partitions: i32,
    /// `None` if it is not known.
    pub replication_factor: Option<i16>,
    pub is_tiered: bool,
    /// The topic's own settings.
    pub settings: SortedMap<String, String>,
    /// If the topic was itself restored: the folder from which its table is copied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub table_origin: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedPartition {
    /// The log start offset.
    pub start: i64,
    /// The latest leader epoch of the log that began at `start`. Objects of 1.1.0 and earlier have none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub epoch: Option<i32>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ancestors: Vec<Ancestor>,
}

/// A topic from which a partition was restored or undeleted, up to the offset `end`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ancestor {
    pub prefix: String,
    pub topic: String,
    pub topic_id: Id,
    pub end: i64,
    /// Whether the ancestor is a deleted topic of the same cluster, rather than a topic of another cluster.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_own: bool,
}

/// Committed offsets by group, topic and partition.
pub type Groups = SortedMap<String, SortedMap<Id, SortedMap<i32, SavedOffset>>>;

/// A committed offset and its metadata.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedOffset(pub i64, pub String);

/// The offsets in tiered topics that one shard of a coordinator holds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SavedOffsets {
    /// The leader epoch and the end offset of the shard's log.
    pub version: (i32, i64),
    pub groups: Groups,
}

impl SavedPartition {
    /// Describes a partition with this log start and these finished segments.
    pub fn new<'a>(start: Offset, segments: impl Iterator<Item = &'a RemoteSegment>) -> SavedPartition {
        let mut saved = SavedPartition { start: start.0, ..SavedPartition::default() };
        for segment in segments.filter(|segment| segment.end > start) {
            let Some(origin) = &segment.origin else { continue };
            let prefix = origin.prefix.to_string();
            let topic = origin.topic.to_string();
            saved.add(Ancestor {
                prefix,
                topic,
                topic_id: Id(origin.topic_id),
                end: segment.end.0,
                is_own: origin.is_own,
            });
        }
        saved
    }

    fn add(&mut self, ancestor: Ancestor) {
        match self.ancestors.iter_mut().find(|known| known.topic_id == ancestor.topic_id) {
            Some(known) => known.end = known.end.max(ancestor.end),
            None => self.ancestors.push(ancestor),
        }
    }

    /// Returns the offset below which records are known to be deleted, in a log with these `epochs` and their first
    /// offsets. A later leader that wrote below the saved start had lost the saved log, so its records are other ones.
    pub fn start_in<'a>(&self, epochs: impl IntoIterator<Item = &'a (LeaderEpoch, Offset)>) -> Offset {
        let later = epochs.into_iter().filter(|(epoch, _)| self.epoch.is_some_and(|saved| epoch.0 > saved));
        later.map(|(_, first)| *first).fold(Offset(self.start), Offset::min)
    }

    fn merge(&mut self, other: SavedPartition) {
        (self.start, self.epoch) = (self.start, self.epoch).max((other.start, other.epoch));
        other.ancestors.into_iter().for_each(|ancestor| self.add(ancestor));
        self.ancestors.retain(|ancestor| ancestor.end > self.start);
        self.ancestors.sort_by_key(|ancestor| (ancestor.end, ancestor.topic_id));
    }
}

impl Saved {
    pub fn topic(&self, id: TopicId) -> Option<&SavedTopic> {
        self.topics.all.get(&Id(id))
    }

    pub fn partition(&self, id: TopicId, index: PartitionIndex) -> Option<&SavedPartition> {
        self.partitions.get(&Id(id))?.get(&index.0)
    }

    /// Returns where a partition with these `segments` begins; `None` if its topic is not saved.
    pub fn start(&self, id: TopicId, index: PartitionIndex, segments: &[RemoteSegment]) -> Option<Offset> {
        let epochs = segments.iter().flat_map(|segment| &segment.epochs);
        self.topic(id).map(|_| self.partition(id, index).map_or(Offset::ZERO, |it| it.start_in(epochs)))
    }

    /// Merges in what is known of one partition. Returns whether that changed anything.
    pub fn merge_partition(&mut self, id: TopicId, index: PartitionIndex, other: SavedPartition) -> bool {
        if other.start == 0 && other.ancestors.is_empty() {
            return false;
        }
        let known = self.partitions.entry(Id(id)).or_default().entry(index.0).or_default();
        let before = known.clone();
        known.merge(other);
        *known != before
    }

    /// Keeps the later version of the topics and of each shard's offsets, and each partition's higher start offset. The
    /// result does not depend on the order.
    pub fn merge(&mut self, other: Saved) {
        self.time = self.time.max(other.time);
        self.sequence = self.sequence.max(other.sequence);
        if other.topics.version > self.topics.version {
            self.topics = other.topics;
        }
        for (id, partitions) in other.partitions {
            for (index, partition) in partitions {
                self.merge_partition(id.0, PartitionIndex(index), partition);
            }
        }
        for (own, others) in
            [(&mut self.offsets, other.offsets), (&mut self.share_offsets, other.share_offsets)]
        {
            for (shard, offsets) in others {
                if own.get(&shard).is_none_or(|known| known.version < offsets.version) {
                    own.insert(shard, offsets);
                }
            }
        }
    }

    /// Forgets the starts and offsets of topics that do not exist.
    pub fn forget_deleted(&mut self) {
        let all = &self.topics.all;
        self.partitions.retain(|id, _| all.contains_key(id));
        for offsets in self.offsets.values_mut().chain(self.share_offsets.values_mut()) {
            offsets.groups.retain(|_, topics| {
                topics.retain(|id, _| all.contains_key(id));
                !topics.is_empty()
            });
        }
    }

    pub fn encode(&self) -> Bytes {
        encode(self)
    }

    /// # Errors
    /// `Damaged` if the bytes cannot be decoded; the object may then be replaced. `Refused` if the format is newer.
    pub fn decode(key: &str, bytes: &[u8]) -> Result<Saved, Error> {
        decode(key, bytes)
    }
}

pub(super) fn encode(value: &impl Serialize) -> Bytes {
    #[derive(Serialize)]
    struct Versioned<T> {
        format: u32,
        #[serde(flatten)]
        value: T,
    }
    let json =
        serde_json::to_vec(&Versioned { format: FORMAT, value }).expect("all keys are strings or numbers");
    let compress = || {
        let mut encoder = zstd::Encoder::new(Vec::new(), 1)?;
        encoder.include_checksum(true)?;
        encoder.write_all(&json)?;
        encoder.finish()
    };
    compress().expect("compressing into memory does not fail").into()
}

pub(super) fn decode<T: DeserializeOwned>(key: &str, bytes: &[u8]) -> Result<T, Error> {
    #[derive(Deserialize)]
    struct Head {
        /// The first builds wrote format 0 without this member.
        #[serde(default)]
        format: u32,
    }
    let damaged = |error: &dyn Display| Error::Damaged { key: key.to_owned(), reason: error.to_string() };
    let mut json = Vec::new();
    let read = zstd::Decoder::new(bytes).and_then(|all| all.take(DECODED_BYTES_MAX).read_to_end(&mut json));
    read.map_err(|error| damaged(&error))?;
    match serde_json::from_slice::<Head>(&json).map_err(|error| damaged(&error))?.format {
        FORMAT => serde_json::from_slice(&json).map_err(|error| damaged(&error)),
        other => Err(Error::Refused(format!(
            "the object {key} has format version {other}; run the newer Chronik that wrote it"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_newer_format_is_not_taken_for_damage() {
        assert_eq!(Saved::decode("k", &Saved::default().encode()).unwrap(), Saved::default());
        let newer = zstd::encode_all(&br#"{"format":1,"topics":7}"#[..], 1).unwrap();
        assert!(matches!(Saved::decode("k", &newer), Err(Error::Refused(_))));
    }
}
