//! The settings and the stored state with which a deleted topic can be brought back (docs/design/undelete.md).

use chronik_types::{LeaderEpoch, Millis, NodeId, SortedMap, TopicId};

use crate::Layers;
use crate::setting::{Reader, key, settings};
use crate::stored::{Fields, Stored};

settings! { Reader, Broker;
    /// How long deleted topics are kept, and how much of them.
    #[derive(Clone, Debug, PartialEq)]
    pub struct UndeleteConfig(read) {
        /// How long a deleted topic is kept; 0 disables undelete.
        pub kept_ms: u64 = read
            .get::<Option<u64>>(key!("chronik.topic.undelete.ms"))
            .unwrap_or_else(|| read.get(key!("log.segment.delete.delay.ms"))),
        pub bytes_max: u64 = "chronik.topic.undelete.bytes",
    }
}

impl UndeleteConfig {
    /// Resolves the effective settings from `layers`.
    pub fn resolve(layers: &Layers<'_>) -> UndeleteConfig {
        UndeleteConfig::read(&Reader::of_broker(layers))
    }
}

/// A deleted topic whose logs and remote segments are still kept. Each has its own cluster-wide key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeptTopic {
    pub name: String,
    pub deleted_at: Millis,
    /// How long the topic is kept, as configured at its deletion. A later change of the setting can only extend this.
    pub kept_ms: u64,
    /// The id that the topic gets when it is undeleted. While a topic has this id, an undelete is in progress.
    pub next_id: TopicId,
    pub partitions: i32,
    pub replication_factor: i16,
    /// The highest leader epoch of its partitions.
    pub leader_epoch: LeaderEpoch,
    /// For each partition, the replicas that had all committed records. Empty if the lists were too long to store.
    pub complete: Vec<Vec<NodeId>>,
    /// The topic's overrides, without stored state and grants.
    pub settings: SortedMap<String, String>,
    /// The mirror that was copying into the topic.
    pub mirror: Option<String>,
    /// Whether the topic was marked with [`crate::stored::PastCompaction`].
    pub was_compacted: bool,
    /// Whether the topic was compacted when it was deleted, perhaps because of a broker default that has changed since.
    pub is_compacted: bool,
}

impl KeptTopic {
    /// Returns the key of the deleted topic that had this id.
    pub fn key(id: TopicId) -> String {
        format!("{}{id}", Self::KEY)
    }
}

impl Stored for KeptTopic {
    /// The key prefix, which the topic's id follows.
    const KEY: &str = "chronik.state.kept.topic.";
    const VERSION: u16 = 1;

    fn write(&self, fields: &mut Fields<'_>) {
        let list = |ids: &Vec<NodeId>| ids.iter().map(ToString::to_string).collect::<Vec<_>>().join(".");
        fields.add("name", [&self.name]);
        fields.add("deleted_at", [self.deleted_at]);
        fields.add("kept_ms", [self.kept_ms]);
        fields.add("is_compacted", [self.is_compacted]);
        fields.add("next_id", [self.next_id]);
        fields.add("partitions", [self.partitions]);
        fields.add("replication_factor", [self.replication_factor]);
        fields.add("leader_epoch", [self.leader_epoch]);
        fields.add("c", self.complete.iter().map(list));
        fields.add("key", self.settings.keys());
        fields.add("value", self.settings.values());
        fields.add("mirror", &self.mirror);
        fields.add("was_compacted", [self.was_compacted]);
    }

    fn read(fields: &Fields<'_>) -> Option<Self> {
        let list = |ids: &String| ids.split_terminator('.').map(|id| id.parse().ok().map(NodeId)).collect();
        Some(KeptTopic {
            name: fields.one("name")?,
            deleted_at: Millis(fields.one("deleted_at")?),
            kept_ms: fields.one("kept_ms")?,
            is_compacted: fields.one("is_compacted")?,
            next_id: fields.one("next_id")?,
            partitions: fields.one("partitions")?,
            replication_factor: fields.one("replication_factor")?,
            leader_epoch: LeaderEpoch(fields.one("leader_epoch")?),
            complete: fields.all::<String>("c")?.iter().map(list).collect::<Option<_>>()?,
            settings: fields.all("key")?.into_iter().zip(fields.all("value")?).collect(),
            mirror: fields.one("mirror"),
            was_compacted: fields.one("was_compacted")?,
        })
    }
}
