//! Converts the state to the records of a metadata snapshot, and back (`org.apache.kafka.image.MetadataImage.write`).
//!
//! Record versions follow the state's own metadata version. Invariant: `restore(snapshot(s)) == s`.

use super::{ClusterState, METADATA_VERSION};
use crate::records::{
    Change, ClientQuotaRecord, ConfigRecord, FeatureLevelRecord, Name, ProducerIdsRecord, QuotaEntityRecord,
    TopicRecord, ZkMigrationStateRecord,
};
use chronik_types::{BrokerEpoch, NodeId};

/// Rebuilds the state from a snapshot's records.
///
/// # Panics
/// If the records contradict each other.
pub fn restore<'a>(records: impl IntoIterator<Item = &'a Change>) -> ClusterState {
    let mut state = ClusterState::default();
    for change in records {
        state.apply(change);
    }
    state
}

impl ClusterState {
    /// Returns the records that rebuild this state, in Kafka's order. The records of topics, configurations and ACLs
    /// are generated lazily.
    ///
    /// # Panics
    /// If a metadata transaction is open: it may still be aborted, so it cannot be in a snapshot.
    pub fn snapshot(&self) -> impl Iterator<Item = Change> {
        assert!(!self.in_transaction(), "a snapshot is taken inside a metadata transaction");
        let mut before = Vec::new();
        let mut after = Vec::new();
        self.snapshot_features(&mut before);
        self.snapshot_nodes(&mut before);
        self.snapshot_quotas(&mut after);
        if let Some(next_producer_id) = self.next_producer_id {
            after.push(Change::new(ProducerIdsRecord {
                broker_id: NodeId::NONE,
                broker_epoch: BrokerEpoch(-1),
                next_producer_id,
                ..Default::default()
            }));
        }
        before
            .into_iter()
            .chain(self.snapshot_topics())
            .chain(self.snapshot_configs())
            .chain(after)
            .chain(self.acls.values().map(|acl| Change::new((**acl).clone())))
            .chain(self.scram.values().map(|credential| Change::new((**credential).clone())))
            .chain(self.tokens.values().map(|token| Change::new((**token).clone())))
            .chain(self.unknown.iter().cloned())
    }

    fn snapshot_features(&self, out: &mut Vec<Change>) {
        let feature = |name: &Name, level: i16| {
            Change::new(FeatureLevelRecord { name: name.clone(), feature_level: level, ..Default::default() })
        };
        // The metadata version goes first: a reader needs it to understand the rest.
        out.extend(self.features.get_key_value(METADATA_VERSION).map(|(name, level)| feature(name, *level)));
        let others = self.features.iter().filter(|(name, _)| &***name != METADATA_VERSION);
        out.extend(others.map(|(name, level)| feature(name, *level)));
        if let Some(zk_migration_state) = self.zk_migration_state {
            out.push(Change::new(ZkMigrationStateRecord { zk_migration_state, ..Default::default() }));
        }
    }

    fn snapshot_nodes(&self, out: &mut Vec<Change>) {
        let version = self.metadata_version();
        out.extend(self.brokers.values().map(|broker| broker.to_change(version)));
        out.extend(self.controllers.values().map(|controller| controller.to_change()));
    }

    fn snapshot_topics(&self) -> impl Iterator<Item = Change> {
        let version = self.metadata_version();
        self.topics.values().flat_map(move |topic| {
            let record = TopicRecord { name: topic.name.clone(), topic_id: topic.id, ..Default::default() };
            let partitions =
                topic.partitions.iter().map(move |(index, p)| p.to_change(topic.id, *index, version));
            std::iter::once(Change::new(record)).chain(partitions)
        })
    }

    fn snapshot_configs(&self) -> impl Iterator<Item = Change> {
        self.configs.iter().flat_map(|(resource, overrides)| {
            overrides.iter().map(move |(name, value)| {
                Change::new(ConfigRecord {
                    resource_type: resource.kind.code(),
                    resource_name: resource.name.clone(),
                    name: name.clone(),
                    value: Some(value.clone()),
                    ..Default::default()
                })
            })
        })
    }

    fn snapshot_quotas(&self, out: &mut Vec<Change>) {
        for (entity, quotas) in &self.quotas {
            let parts = entity.iter().map(|(entity_type, entity_name)| QuotaEntityRecord {
                entity_type: entity_type.clone(),
                entity_name: entity_name.clone(),
                ..Default::default()
            });
            let entity: Vec<_> = parts.collect();
            out.extend(quotas.iter().map(|(key, value)| {
                Change::new(ClientQuotaRecord {
                    entity: entity.clone(),
                    key: key.clone(),
                    value: *value,
                    ..Default::default()
                })
            }));
        }
    }
}
