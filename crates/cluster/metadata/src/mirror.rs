//! What commands, brokers and the controller tell each other about mirrors (docs/design/mirroring.md).
//!
//! These travel as JSON in tagged fields: a [`Change`] in IncrementalAlterConfigs to the controller, and a [`Query`] in
//! DescribeLogDirs to one broker. Kafka ignores the fields, and its response then lacks the answer.

use std::collections::BTreeMap;

use bytes::Bytes;
use chronik_config::{MirrorConfig, MirrorState, MirroredTopic};
use chronik_types::acl::{Operation, PatternType, Permission, ResourceType};
use chronik_types::{Name, NodeId, TopicId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::acl::Acl;
use crate::cluster::{ClusterState, ConfigResource, ResourceKind, has_tier_feature};

/// How far a mirrored partition's leader epoch is raised above the source's. It is raised again when half is used up.
pub const EPOCH_GAP: i32 = 1 << 16;

/// A request to the controller. It is answered with a list of [`Refusal`]s.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Change {
    pub mirror: String,
    pub action: Action,
}

/// What a [`Change`] does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    /// Begins to mirror topics, each independently of the others. A topic that the mirror already fills is left alone.
    Start {
        survey: Survey,
        /// The time of the first record to copy; `None` copies all.
        from_ms: Option<i64>,
        /// Whether a topic that has records of its own may be taken, and truncated where it differs from the source.
        is_failback: bool,
    },
    /// Begins to mirror those topics that match the mirror's patterns, which a `stop` may have removed since the survey.
    StartMatching(Survey),
    /// Gives mirrored topics the source's settings and partitions, and raises their leader epochs if they are too low.
    Follow(Vec<SourceTopic>),
    /// Changes the state of all these topics, or of none.
    Set {
        topics: Vec<String>,
        #[serde(with = "text")]
        state: MirrorState,
        /// The broker that takes this step as the mirror's [`steward`]; `None` is an operator.
        steward: Option<i32>,
    },
    /// Lets topics go on, for a day, although compaction at the source may have removed tombstones that they have not copied.
    AcceptGaps(Vec<String>),
    /// Creates ACLs that count as the mirror's, and removes some of those. See [`ClusterState::copied_acls`].
    Acls { created: Vec<SourceAcl>, removed: Vec<SourceAcl> },
}

/// An ACL, with the codes that the protocol has for its parts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceAcl {
    pub resource: i8,
    pub pattern: i8,
    pub name: String,
    pub principal: String,
    pub host: String,
    pub operation: i8,
    pub permission: i8,
}

/// Why a [`Change`] was not made for a topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Refusal {
    /// Empty if the whole change is refused.
    pub topic: String,
    pub message: String,
}

/// Topics of a source, as a broker has found them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Survey {
    pub cluster_id: Option<String>,
    pub topics: Vec<SourceTopic>,
}

/// A topic at the source.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceTopic {
    pub name: String,
    /// [`TopicId::ZERO`] if the source has no ids.
    #[serde(with = "text")]
    pub id: TopicId,
    pub partitions: i32,
    pub replicas: i16,
    /// The highest of its partitions, or -1.
    pub leader_epoch: i32,
    /// The valid values of [`MirrorConfig::FOLLOWED`]. Empty if they cannot be read.
    pub settings: BTreeMap<String, String>,
    /// Whether it refuses all producers, as a mirrored or a fenced topic does.
    pub is_read_only: bool,
    /// Whether this cluster has a topic of that name, to which nothing was ever written.
    pub is_empty_here: bool,
    /// Whether it is a copy that has its id from this cluster.
    pub has_id_from_here: bool,
}

/// A question to one broker. It is answered with a `Result` of the type that each names, or a message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Query {
    /// `Vec<Status>`: of one mirror or of all, and of some topics or of all. Needs no source.
    Status { mirror: Option<String>, topics: Option<Vec<String>> },
    /// [`Survey`]: the source's topics that match one of the names or patterns.
    Survey { mirror: String, topics: Vec<String> },
    /// [`Report`]: what would and would not follow. `settings`, by their full keys, override the cluster's, so the mirror
    /// need not exist.
    Check { mirror: String, settings: BTreeMap<String, String>, topics: Vec<String> },
    /// `()`: the last step of a cut-over. Copies the groups' offsets in these topics, and the source's transactional
    /// ids, as far as this broker is their coordinator.
    Finish { mirror: String, topics: Vec<String> },
    /// `()`: the last step of a recovery. Moves the offsets that this broker coordinates back to the ends of these
    /// topics, and lets those from before the copy follow the source.
    Rewind { mirror: String, topics: Vec<String> },
}

/// What one broker knows of a mirror.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Status {
    pub mirror: String,
    /// What fails at present, by area: `source`, `topics`, `cutover`, `writes`, `groups`, `acls`.
    pub problems: BTreeMap<String, String>,
    /// The partitions that the broker leads: the read-only ones, or those of the topics that the query names.
    pub partitions: Vec<PartitionStatus>,
    /// Who has written to a forwarding topic at the source within the last minute.
    pub unmoved: Vec<UnmovedProducer>,
    /// The followed groups that the broker coordinates, unless the query names topics.
    pub groups: Vec<GroupStatus>,
}

/// The copy of one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionStatus {
    pub topic: String,
    pub partition: i32,
    /// The high watermark here. In a topic that is writable again: where the copy has ended.
    pub end: i64,
    /// The source's high watermark, when it was last seen.
    pub source_end: Option<i64>,
    /// All that the source had committed this long ago is committed here. A failover would lose the rest.
    pub lag_ms: Option<i64>,
    /// Whether the log is known to continue in the source's, and is being fetched.
    pub is_verified: bool,
    /// Whether no truncation is to come: this partition has done its part of a recovery, or is writable again.
    pub is_compared: bool,
    /// Whether it is known that no forwarded batch is on its way, and no more are sent.
    pub is_drained: bool,
    /// Why the last attempt has failed, if it will be repeated at once.
    pub error: Option<String>,
    pub failure: Option<Failure>,
}

/// Why a partition is no longer copied. It stays readable.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    pub remedy: Remedy,
    pub reason: String,
}

/// What ends a [`Failure`], unless the source recovers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Remedy {
    /// `chronik mirror recover`, which truncates the mirror.
    Truncate,
    /// `chronik mirror recover --anew`, which copies the topic again.
    CopyAnew,
    /// That, or `chronik mirror recover --accept-gaps`.
    AcceptGaps,
    /// The reason names it.
    Other,
}

/// A producer that still writes to the source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnmovedProducer {
    /// -1 stands for all producers without idempotence.
    pub producer_id: i64,
    pub topic: String,
    pub is_transactional: bool,
    /// The time since its last batch was copied.
    pub idle_ms: i64,
}

/// A group whose offsets follow the source, or have followed it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupStatus {
    pub group: String,
    /// Whether it has appeared here, so that its offsets are no longer copied.
    pub has_moved: bool,
    pub has_members_at_source: bool,
    /// The time since its offsets were last equal to the source's.
    pub age_ms: Option<i64>,
}

/// The result of [`Query::Check`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    pub brokers: usize,
    pub survey: Survey,
    pub findings: Vec<Finding>,
}

/// One line of a [`Report`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// Whether it keeps topics from being mirrored. Otherwise it names something that does not follow.
    pub is_error: bool,
    pub text: String,
    pub remedy: String,
}

impl SourceTopic {
    /// Returns the entry of [`MirrorConfig::DELETED`] for a topic with this id at its source.
    pub fn deletion_entry(name: &str, id: TopicId) -> String {
        if id == TopicId::ZERO { name.to_owned() } else { id.to_string() }
    }

    /// Whether a copy of this topic was deleted here.
    pub fn was_deleted(&self, state: &ClusterState) -> bool {
        let entry = SourceTopic::deletion_entry(&self.name, self.id);
        let deleted =
            state.config(&ConfigResource::all_brokers()).and_then(|all| all.get(MirrorConfig::DELETED));
        deleted.is_some_and(|deleted| deleted.split(',').any(|one| one == entry))
    }
}

impl SourceAcl {
    /// Returns the ACL, unless it has a code that this release does not know.
    pub fn parse(&self) -> Option<Acl> {
        Some(Acl {
            resource: ResourceType::from_code(self.resource)?,
            pattern: PatternType::from_code(self.pattern)?,
            name: self.name.as_str().into(),
            principal: self.principal.as_str().into(),
            host: self.host.as_str().into(),
            operation: Operation::from_code(self.operation)?,
            permission: Permission::from_code(self.permission)?,
        })
    }
}

impl From<&Acl> for SourceAcl {
    fn from(acl: &Acl) -> SourceAcl {
        SourceAcl {
            resource: acl.resource.code(),
            pattern: acl.pattern.code(),
            name: acl.name.to_string(),
            principal: acl.principal.to_string(),
            host: acl.host.to_string(),
            operation: acl.operation.code(),
            permission: acl.permission.code(),
        }
    }
}

/// Returns the first half of the id of each ACL that a mirror creates: the FNV-1a hash of its name.
pub(crate) fn acl_id_prefix(mirror: &str) -> u64 {
    mirror
        .bytes()
        .fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3))
}

/// Encodes one of this module's types.
pub fn encode(value: &impl Serialize) -> Bytes {
    serde_json::to_vec(value).expect("these types have strings as the keys of their maps").into()
}

/// Decodes one of this module's types.
///
/// # Errors
/// The field is empty, as in a response of Kafka, or was written by a release that this one does not understand.
pub fn decode<T: DeserializeOwned>(field: &[u8]) -> Result<T, String> {
    if field.is_empty() {
        return Err("the node does not know mirrors: it runs Kafka, or an older Chronik".to_owned());
    }
    serde_json::from_slice(field).map_err(|error| format!("a message about mirrors cannot be read: {error}"))
}

/// Returns the broker that follows the sources' topics and settings, and drives cut-overs: the first active one.
pub fn steward(state: &ClusterState) -> Option<NodeId> {
    state.brokers().find(|broker| broker.is_active()).map(|broker| broker.id)
}

impl ClusterState {
    /// Returns the settings of a mirror, if it exists.
    pub fn mirror(&self, name: &str) -> Option<MirrorConfig> {
        MirrorConfig::named(name, self.config(&ConfigResource::all_brokers())?)
    }

    /// Returns the ACLs that a mirror has created, with their ids.
    pub fn copied_acls(&self, mirror: &str) -> BTreeMap<Acl, uuid::Uuid> {
        let prefix = acl_id_prefix(mirror);
        let copied = self.acls().filter(|record| record.id.as_u64_pair().0 == prefix);
        copied.filter_map(|record| Some((Acl::from_record(record)?, record.id))).collect()
    }

    /// Returns a registered node that does not run Chronik.
    pub fn kafka_node(&self) -> Option<NodeId> {
        let broker = self.brokers().find(|broker| !broker.is_chronik()).map(|broker| broker.id);
        broker.or_else(|| self.controllers().find(|one| !has_tier_feature(&one.features)).map(|one| one.id))
    }

    /// Returns what a topic's keys say of its mirror, if it ever had one.
    pub fn mirrored(&self, topic: &str) -> Option<MirroredTopic> {
        MirroredTopic::of(self.config(&ConfigResource::topic(topic))?)
    }

    /// Returns all topics that have or had a mirror, by name.
    pub fn mirrored_topics(&self) -> impl Iterator<Item = (&Name, MirroredTopic)> {
        self.configs_of(ResourceKind::Topic).filter_map(|(name, keys)| Some((name, MirroredTopic::of(keys)?)))
    }
}

/// Serializes a field as its text.
mod text {
    use std::fmt::Display;
    use std::str::FromStr;

    use serde::{Deserialize, Deserializer, Serializer, de};

    pub(super) fn serialize<S: Serializer>(value: &impl Display, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(value)
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>, T: FromStr<Err: Display>>(
        from: D,
    ) -> Result<T, D::Error> {
        String::deserialize(from)?.parse().map_err(de::Error::custom)
    }
}
