//! The cluster state that results from applying the metadata log. The same struct is the controller's speculative copy,
//! every node's committed copy, and the published image.
//!
//! It consists of persistent maps, so cloning is cheap and a change copies only what it touches. It changes only in
//! [`ClusterState::apply`], and [`ClusterState::snapshot`] returns the records that rebuild it.

mod acls;
mod apply;
mod config;
mod features;
mod index;
mod kept;
mod node_list;
mod nodes;
mod partition;
mod partition_set;
mod partitions;
mod scram;
mod snapshot;
mod topics;

use std::sync::Arc;

use chronik_config::stored::{Stored, UserGroups};
use chronik_types::{NodeId, ProducerId, TopicId};
use imbl::{OrdMap, OrdSet, Vector};
use uuid::Uuid;

use crate::records::{
    AccessControlEntryRecord, Change, DelegationTokenRecord, Name, QuotaEntityRecord,
    UserScramCredentialRecord,
};

pub(super) use apply::collision_key;
pub use config::{ConfigResource, ResourceKind};
pub use features::{
    CHRONIK_FEATURE, ELIGIBLE_LEADER_REPLICAS_VERSION, Feature, GROUP_VERSION, KRAFT_VERSION,
    METADATA_VERSION, MetadataVersion, SHARE_VERSION, STREAMS_VERSION, SUPPORTED_FEATURES, TIER_FEATURE,
    TRANSACTION_VERSION, chronik_version, has_tier_feature, missing_dependency, unsupported_level,
};
pub use index::{BrokerLoad, Located};
pub use node_list::Nodes;
pub use nodes::{Broker, Controller};
pub use partition::{
    LOST_DIRECTORY, MIGRATING_DIRECTORY, Partition, RESERVED_DIRECTORIES, RareLists, UNASSIGNED_DIRECTORY,
    UNAVAILABLE_DIRECTORY,
};
pub(crate) use partition_set::FIRST_KEY;
pub use partition_set::{PartitionKey, PartitionSet};
pub use partitions::Partitions;
pub use snapshot::restore;
pub use topics::Topic;

/// A quota's entity: each type with its name, or `None` for the type's default; sorted.
pub type QuotaEntity = Vec<(Name, Option<Name>)>;

/// The cluster's metadata. Anyone may read it; only [`ClusterState::apply`] writes it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ClusterState {
    /// The level of each feature that is not off, `metadata.version` among them.
    pub(super) features: OrdMap<Name, i16>,
    pub(super) brokers: OrdMap<NodeId, Arc<Broker>>,
    pub(super) controllers: OrdMap<NodeId, Arc<Controller>>,
    pub(super) topics: OrdMap<TopicId, Arc<Topic>>,
    pub(super) topic_ids: OrdMap<Name, TopicId>,
    /// Topic names, keyed by the name with '.' replaced by '_'. Names with the same key would collide in metrics.
    pub(super) collisions: OrdMap<Name, OrdSet<Name>>,
    /// Derived from `topics`.
    index: index::Index,
    pub(super) configs: OrdMap<ConfigResource, OrdMap<Name, Name>>,
    pub(super) next_producer_id: Option<ProducerId>,
    pub(super) quotas: OrdMap<QuotaEntity, OrdMap<Name, f64>>,
    pub(super) acls: OrdMap<Uuid, Arc<AccessControlEntryRecord>>,
    /// Derived from `acls`.
    acl_index: acls::AclIndex,
    /// Derived from `configs`.
    user_groups: OrdMap<Name, Arc<UserGroups>>,
    /// Derived from `configs` and `tokens`.
    owners: acls::Owners,
    pub(super) scram: OrdMap<(Name, i8), Arc<UserScramCredentialRecord>>,
    pub(super) tokens: OrdMap<Name, Arc<DelegationTokenRecord>>,
    pub(super) zk_migration_state: Option<i8>,
    /// Records that this version does not know, preserved in snapshots for nodes that do.
    pub(super) unknown: Vector<Change>,
    /// The state before the metadata transaction that is open (KIP-868), to go back to if it is aborted.
    pub(super) before_transaction: Option<Arc<ClusterState>>,
}

impl ClusterState {
    /// A registered broker.
    pub fn broker(&self, id: NodeId) -> Option<&Arc<Broker>> {
        self.brokers.get(&id)
    }

    /// Every registered broker, sorted by id, fenced ones included.
    pub fn brokers(&self) -> impl ExactSizeIterator<Item = &Arc<Broker>> {
        self.brokers.values()
    }

    /// A registered controller.
    pub fn controller(&self, id: NodeId) -> Option<&Arc<Controller>> {
        self.controllers.get(&id)
    }

    /// Every registered controller, sorted by id.
    pub fn controllers(&self) -> impl ExactSizeIterator<Item = &Arc<Controller>> {
        self.controllers.values()
    }

    /// A topic by its id.
    pub fn topic(&self, id: TopicId) -> Option<&Arc<Topic>> {
        self.topics.get(&id)
    }

    /// A topic by its name.
    pub fn topic_named(&self, name: &str) -> Option<&Arc<Topic>> {
        self.topics.get(self.topic_ids.get(name)?)
    }

    /// The id of the topic of this name.
    pub fn topic_id(&self, name: &str) -> Option<TopicId> {
        self.topic_ids.get(name).copied()
    }

    /// Every topic, sorted by id.
    pub fn topics(&self) -> impl ExactSizeIterator<Item = &Arc<Topic>> {
        self.topics.values()
    }

    /// Every topic from `name` on, sorted by name; `""` starts at the first.
    pub fn topics_from<'a>(&'a self, name: &str) -> impl Iterator<Item = &'a Arc<Topic>> {
        use std::ops::Bound;
        self.topic_ids
            .range::<_, str>((Bound::Included(name), Bound::Unbounded))
            .filter_map(|(_, id)| self.topics.get(id))
    }

    /// The overrides of a resource; `None` if it has none.
    pub fn config(&self, resource: &ConfigResource) -> Option<&OrdMap<Name, Name>> {
        self.configs.get(resource)
    }

    /// Returns state that is stored with a topic, or with [`ConfigResource::all_brokers`].
    pub fn stored<T: Stored>(&self, resource: &ConfigResource) -> Option<T> {
        T::of(self.config(resource)?)
    }

    /// Every resource that has overrides.
    pub fn configs(&self) -> impl ExactSizeIterator<Item = (&ConfigResource, &OrdMap<Name, Name>)> {
        self.configs.iter()
    }

    /// Whether no override has changed since `earlier`. Takes constant time, and may return false although nothing
    /// changed.
    pub fn has_configs_of(&self, earlier: &ClusterState) -> bool {
        self.configs.ptr_eq(&earlier.configs)
    }

    /// The resources of one kind that have overrides, by name.
    pub fn configs_of(&self, kind: ResourceKind) -> impl Iterator<Item = (&Name, &OrdMap<Name, Name>)> {
        let from = self.configs.range(ConfigResource::new(kind, "")..);
        from.take_while(move |(resource, _)| resource.kind == kind)
            .map(|(resource, keys)| (&resource.name, keys))
    }

    /// The level of a feature; 0: off.
    pub fn feature_level(&self, name: &str) -> i16 {
        self.features.get(name).copied().unwrap_or(0)
    }

    /// Every feature that is not off, with its level.
    pub fn features(&self) -> impl ExactSizeIterator<Item = (&Name, i16)> {
        self.features.iter().map(|(name, level)| (name, *level))
    }

    /// Returns the metadata version, which selects the record formats. It is the oldest supported one until the log
    /// sets it.
    pub fn metadata_version(&self) -> MetadataVersion {
        MetadataVersion::from_level(self.feature_level(METADATA_VERSION))
    }

    /// Whether a migration from ZooKeeper has begun and is not finalized (KIP-866).
    pub fn is_migrating_from_zookeeper(&self) -> bool {
        // Kafka's `ZkMigrationState`: 0 is NONE and 3 is POST_MIGRATION.
        self.zk_migration_state.is_some_and(|state| !matches!(state, 0 | 3))
    }

    /// The first producer id of the next block to be allocated.
    pub fn next_producer_id(&self) -> ProducerId {
        self.next_producer_id.unwrap_or(ProducerId(0))
    }

    /// Every access control entry, sorted by id.
    pub fn acls(&self) -> impl ExactSizeIterator<Item = &Arc<AccessControlEntryRecord>> {
        self.acls.values()
    }

    /// A user's SCRAM credential for a mechanism, which is given as Kafka's wire code.
    pub fn scram_credential(&self, user: &str, mechanism: i8) -> Option<&Arc<UserScramCredentialRecord>> {
        self.scram.get(&(Name::from(user), mechanism))
    }

    /// Every SCRAM credential, sorted by user.
    pub fn scram_credentials(&self) -> impl ExactSizeIterator<Item = &Arc<UserScramCredentialRecord>> {
        self.scram.values()
    }

    /// Returns the quotas that are set for exactly this entity.
    pub fn quotas_of(&self, entity: &QuotaEntity) -> Option<&OrdMap<Name, f64>> {
        self.quotas.get(entity)
    }

    /// A delegation token by its id.
    pub fn token(&self, id: &str) -> Option<&Arc<DelegationTokenRecord>> {
        self.tokens.get(id)
    }

    /// Every delegation token.
    pub fn tokens(&self) -> impl ExactSizeIterator<Item = &Arc<DelegationTokenRecord>> {
        self.tokens.values()
    }

    /// Every quota.
    pub fn quotas(&self) -> impl ExactSizeIterator<Item = (&QuotaEntity, &OrdMap<Name, f64>)> {
        self.quotas.iter()
    }

    /// The records of a type or version that this version does not know.
    pub fn unknown(&self) -> impl ExactSizeIterator<Item = &Change> {
        self.unknown.iter()
    }

    /// Whether a metadata transaction is open. Its changes must stay invisible until it ends.
    pub fn in_transaction(&self) -> bool {
        self.before_transaction.is_some()
    }

    /// Returns the state that readers may see, which excludes the changes of an open metadata transaction.
    pub fn visible(&self) -> &ClusterState {
        self.before_transaction.as_deref().unwrap_or(self)
    }

    /// Whether the state is still empty, which means that the cluster has not been bootstrapped.
    pub fn is_empty(&self) -> bool {
        *self == ClusterState::default()
    }
}

/// The key of a quota's entity in the state.
pub(super) fn quota_entity(entity: &[QuotaEntityRecord]) -> QuotaEntity {
    let mut key: QuotaEntity =
        entity.iter().map(|part| (part.entity_type.clone(), part.entity_name.clone())).collect();
    key.sort_unstable();
    key
}
