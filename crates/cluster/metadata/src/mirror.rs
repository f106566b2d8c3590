//! The requests with which the controller changes mirrors, and functions that read mirrors from the cluster's state
//! (docs/design/mirroring.md).

use chronik_types::SortedMap;

pub use chronik_calls::mirror::*;
use chronik_config::stored::{DeletedCopies, Stored};
use chronik_config::{MirrorConfig, MirrorState, MirroredTopic};
use chronik_types::acl::{Operation, PatternType, Permission, ResourceType};
use chronik_types::{Name, NodeId};

use crate::acl::Acl;
use crate::cluster::{ClusterState, ConfigResource, InternalTopic, ResourceKind};

/// How far a mirrored partition's leader epoch is raised above the source's. It is raised again when the source's epoch
/// has closed half of this gap.
pub const EPOCH_GAP: i32 = 1 << 16;
/// The size of a batch with a transaction marker. A cut-over fences its source with this `max.message.bytes`.
pub const MARKER_BYTES: u32 = 78;
/// The `compression.type` that a cut-over sets at its source. It makes even the smallest batch larger than
/// [`MARKER_BYTES`], so producers are refused. Transaction markers are never compressed, and still fit.
pub const FENCE_COMPRESSION: &str = "gzip";

/// A request to the controller. It is answered with a list of [`Refusal`]s.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub mirror: String,
    pub action: Action,
}

/// The operation that a [`Change`] asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Begins to mirror topics, each independently of the others. A topic that this mirror already copies is skipped.
    Start {
        survey: Survey,
        /// The time of the first record to copy; `None` copies all.
        from_ms: Option<i64>,
        /// Whether an existing topic with records may become the copy. It is truncated where the two have diverged.
        is_failback: bool,
    },
    /// Begins to mirror the surveyed topics that match the mirror's patterns. The controller matches them again,
    /// because `chronik mirror stop` may have removed a pattern since the survey.
    StartMatching(Survey),
    /// Deletes the copy that has this id, and creates an empty one. The settings that do not follow the source are
    /// kept.
    Replace { topic: String, id: chronik_types::TopicId, survey: Survey },
    /// Gives mirrored topics the source's settings and partitions, and raises their leader epochs if they are too low.
    Follow(Vec<SourceTopic>),
    /// Gives groups, by name, the settings that they have at the source.
    FollowGroups(SortedMap<String, SortedMap<String, String>>),
    /// Changes the state of all these topics, or of none.
    Set {
        topics: Vec<String>,
        state: MirrorState,
        /// The broker that takes this step as the mirror's [`coordinator`]; `None` is an operator.
        coordinator: Option<i32>,
    },
    /// Lets mirroring of these topics continue, for a day, although compaction at the source may have removed
    /// tombstones before they were copied.
    AcceptGaps(Vec<String>),
    /// Creates and removes the ACLs that the mirror copies from its source. See [`ClusterState::copied_acls`].
    Acls { created: Vec<SourceAcl>, removed: Vec<SourceAcl> },
}

/// Whether a topic can be mirrored. The internal topics in which brokers keep their own state cannot.
pub fn can_be_mirrored(topic: &str) -> bool {
    InternalTopic::find(topic, None).is_none()
}

/// Whether this cluster has deleted an earlier copy of the topic.
pub fn was_deleted(topic: &SourceTopic, state: &ClusterState) -> bool {
    let deleted: Option<DeletedCopies> = state.stored(&ConfigResource::all_brokers());
    deleted.is_some_and(|deleted| deleted.contains(&topic.name, topic.id))
}

/// Returns the ACL, unless it has a code that this release does not know.
pub fn parse_acl(acl: &SourceAcl) -> Option<Acl> {
    Some(Acl {
        resource: ResourceType::from_code(acl.resource)?,
        pattern: PatternType::from_code(acl.pattern)?,
        name: acl.name.as_str().into(),
        principal: acl.principal.as_str().into(),
        host: acl.host.as_str().into(),
        operation: Operation::from_code(acl.operation)?,
        permission: Permission::from_code(acl.permission)?,
    })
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

/// Returns the first half of the id of each ACL that a mirror creates: the FNV-1a hash of the mirror's name.
pub(crate) fn acl_id_prefix(mirror: &str) -> u64 {
    mirror
        .bytes()
        .fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3))
}

/// Returns the broker that follows the sources' topics and settings, and drives cut-overs: the first active one.
pub fn coordinator(state: &ClusterState) -> Option<NodeId> {
    state.brokers().find(|broker| broker.is_active()).map(|broker| broker.id)
}

impl ClusterState {
    /// Returns the settings of a mirror, if it exists.
    pub fn mirror(&self, name: &str) -> Option<MirrorConfig> {
        MirrorConfig::named(name, self.config(&ConfigResource::all_brokers())?)
    }

    /// Returns the ACLs that a mirror has created, with their ids.
    pub fn copied_acls(&self, mirror: &str) -> SortedMap<Acl, uuid::Uuid> {
        let prefix = acl_id_prefix(mirror);
        let copied = self.acls().filter(|record| record.id.as_u64_pair().0 == prefix);
        copied.filter_map(|record| Some((Acl::from_record(record)?, record.id))).collect()
    }

    /// Returns a topic's stored mirror state, if the topic is or was mirrored.
    pub fn mirrored(&self, topic: &str) -> Option<MirroredTopic> {
        MirroredTopic::of(self.config(&ConfigResource::topic(topic))?)
    }

    /// Returns all topics that have or had a mirror, by name.
    pub fn mirrored_topics(&self) -> impl Iterator<Item = (&Name, MirroredTopic)> {
        self.configs_of(ResourceKind::Topic).filter_map(|(name, keys)| Some((name, MirroredTopic::of(keys)?)))
    }
}
