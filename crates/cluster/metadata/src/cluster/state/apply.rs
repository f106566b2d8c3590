//! Applies metadata records to the state. This is the only code that changes a [`ClusterState`].
//!
//! Applying returns no errors. A record for a topic or broker that does not exist means a bug in a decision, or
//! corruption that the log's checksums missed. No later state could be trusted, so it panics. Removing something that
//! is already gone is a no-op, except that removing an unknown topic panics too.

use std::sync::Arc;

use chronik_types::TopicId;
use imbl::OrdMap;

use super::config::{ConfigResource, ResourceKind};
use super::index::IndexUpdate;
use super::nodes::{Broker, Controller};
use super::partition::Partition;
use super::partition_set::word_and_bit;
use super::topics::Topic;
use super::{ClusterState, PartitionKey, quota_entity};
use crate::records::{
    BrokerRegistrationChangeRecord, Change, ClientQuotaRecord, ConfigRecord, FeatureLevelRecord, Name,
    Record, TopicRecord,
};

impl Change {
    /// The partition that this record creates or changes.
    pub(crate) fn partition_key(&self) -> Option<PartitionKey> {
        match &self.record {
            Record::Partition(record) => Some((record.topic_id, record.partition_id)),
            _ => self.partition(),
        }
    }

    /// Whether `next` concerns a later, neighbouring partition of the same topic. A *run* of such records is cheaper to
    /// apply together, and none of them depends on another.
    pub fn is_continued_by(&self, next: &Change) -> bool {
        let keys = self.partition_key().zip(next.partition_key());
        keys.is_some_and(|(own, next)| own < next && word_and_bit(own).0 == word_and_bit(next).0)
    }
}

impl ClusterState {
    /// Like [`ClusterState::apply`] for each change.
    pub fn apply_all(&mut self, changes: &[Change]) {
        for run in changes.chunk_by(Change::is_continued_by) {
            if let [only] = run { self.apply(only) } else { self.apply_run(run) }
        }
    }

    /// Applies one committed (or speculative) change.
    ///
    /// # Panics
    /// If the change contradicts the state.
    pub fn apply(&mut self, change: &Change) {
        match &change.record {
            Record::Topic(record) => self.add_topic(record),
            Record::RemoveTopic(record) => self.remove_topic(record.topic_id),
            Record::Partition(_) | Record::PartitionChange(_) => self.apply_run(std::slice::from_ref(change)),
            Record::ClearElr(record) => self.clear_elr(&record.topic_name),
            Record::RegisterBroker(record) => {
                self.brokers.insert(record.broker_id, Arc::new(Broker::from_record(record)));
            }
            Record::UnregisterBroker(record) => {
                self.brokers.remove(&record.broker_id);
            }
            Record::FenceBroker(record) => self.broker_mut(record.id).fenced = true,
            Record::UnfenceBroker(record) => self.broker_mut(record.id).fenced = false,
            Record::BrokerRegistrationChange(record) => self.change_broker(record),
            Record::RegisterController(record) => {
                self.controllers.insert(record.controller_id, Arc::new(Controller::from_record(record)));
            }
            Record::UnregisterController(record) => {
                self.controllers.remove(&record.controller_id);
            }
            Record::Config(record) => self.set_config(record),
            Record::FeatureLevel(record) => self.set_feature(record),
            Record::ProducerIds(record) => self.next_producer_id = Some(record.next_producer_id),
            Record::ClientQuota(record) => self.set_quota(record),
            Record::AccessControlEntry(record) => {
                if let Some(before) = self.acls.insert(record.id, Arc::new(record.clone())) {
                    self.acl_index.remove(&before);
                }
                self.acl_index.add(record);
            }
            Record::RemoveAccessControlEntry(record) => {
                if let Some(before) = self.acls.remove(&record.id) {
                    self.acl_index.remove(&before);
                }
            }
            Record::UserScramCredential(record) => {
                self.scram.insert((record.name.clone(), record.mechanism), Arc::new(record.clone()));
            }
            Record::RemoveUserScramCredential(record) => {
                self.scram.remove(&(record.name.clone(), record.mechanism));
            }
            Record::DelegationToken(record) => {
                self.owners.count(&record.owner, 1);
                if let Some(before) = self.tokens.insert(record.token_id.clone(), Arc::new(record.clone())) {
                    self.owners.count(&before.owner, -1);
                }
            }
            Record::RemoveDelegationToken(record) => {
                if let Some(before) = self.tokens.remove(&record.token_id) {
                    self.owners.count(&before.owner, -1);
                }
            }
            Record::ZkMigrationState(record) => self.zk_migration_state = Some(record.zk_migration_state),
            Record::NoOp(_) => {}
            Record::BeginTransaction(_) => self.begin_transaction(),
            Record::EndTransaction(_) => {
                assert!(
                    self.before_transaction.take().is_some(),
                    "a metadata transaction ends that never began"
                );
            }
            Record::AbortTransaction(_) => {
                let before = self
                    .before_transaction
                    .take()
                    .expect("a metadata transaction is aborted that never began");
                *self = Arc::unwrap_or_clone(before);
            }
            Record::Unknown { .. } => self.unknown.push_back(change.clone()),
        }
    }

    fn begin_transaction(&mut self) {
        assert!(self.before_transaction.is_none(), "a metadata transaction begins inside another");
        self.before_transaction = Some(Arc::new(self.clone()));
    }

    fn add_topic(&mut self, record: &TopicRecord) {
        let topic = Topic { id: record.topic_id, name: record.name.clone(), partitions: Default::default() };
        let replaced = self.topic_ids.insert(topic.name.clone(), topic.id);
        assert!(replaced.is_none(), "topic {} is created while it exists", topic.name);
        if let Some(key) = collision_key(&topic.name) {
            self.collisions.entry(key).or_default().insert(topic.name.clone());
        }
        let replaced = self.topics.insert(topic.id, Arc::new(topic));
        assert!(replaced.is_none(), "topic id {} is used twice", record.topic_id);
    }

    fn remove_topic(&mut self, id: TopicId) {
        let topic = self
            .topics
            .remove(&id)
            .unwrap_or_else(|| panic!("a record removes topic {id}, which does not exist"));
        for (index, partition) in &topic.partitions {
            self.index.note((id, *index), Some(partition), None);
        }
        self.topic_ids.remove(&topic.name);
        for (key, value) in self.configs.remove(&ConfigResource::topic(topic.name.clone())).iter().flatten() {
            self.owners.count_setting(key, Some(value), -1);
        }
        if let Some(key) = collision_key(&topic.name)
            && let Some(names) = self.collisions.get_mut(&key)
        {
            names.remove(&topic.name);
            if names.is_empty() {
                self.collisions.remove(&key);
            }
        }
    }

    /// Applies a [run](Change::is_continued_by) of partition records.
    fn apply_run(&mut self, run: &[Change]) {
        let (id, _) = run[0].partition_key().expect("a run consists of partition records");
        let topic = topic_mut(&mut self.topics, id);
        let mut update = IndexUpdate::default();
        for change in run {
            match &change.record {
                Record::Partition(record) => {
                    let index = record.partition_id;
                    let (before, after) = topic.partitions.insert(index, Partition::from_record(record));
                    update.note((id, index), before.as_ref(), Some(after));
                }
                Record::PartitionChange(record) => {
                    let index = record.partition_id;
                    let Some(partition) = topic.partitions.get_mut(index) else {
                        panic!("a record changes partition {}-{index}, which does not exist", topic.name)
                    };
                    let before = partition.clone();
                    partition.merge(record);
                    update.note((id, index), Some(&before), Some(partition));
                }
                _ => unreachable!("a run consists of partition records"),
            }
        }
        self.index.apply(&update);
    }

    fn clear_elr(&mut self, name: &Name) {
        if name.is_empty() {
            let ids: Vec<TopicId> = self.topics.keys().copied().collect();
            for id in ids {
                self.clear_elr_of(id);
            }
        } else {
            let id = self
                .topic_id(name)
                .unwrap_or_else(|| panic!("a record clears the ELRs of topic {name}, which does not exist"));
            self.clear_elr_of(id);
        }
    }

    fn clear_elr_of(&mut self, id: TopicId) {
        let topic = self.topics.get(&id).expect("the caller found it");
        let touched: Vec<_> =
            topic.partitions.iter().filter(|(_, it)| it.has_eligibility()).map(|(index, _)| *index).collect();
        // Neither leaders nor ISRs change, and so the indexes stay as they are.
        for index in touched {
            let partition = topic_mut(&mut self.topics, id).partitions.get_mut(index);
            partition.expect("it was just seen").clear_eligibility();
        }
    }

    fn broker_mut(&mut self, id: chronik_types::NodeId) -> &mut Broker {
        let broker =
            self.brokers.get_mut(&id).unwrap_or_else(|| panic!("broker {id} changes, but is not registered"));
        Arc::make_mut(broker)
    }

    fn change_broker(&mut self, record: &BrokerRegistrationChangeRecord) {
        let broker = self.broker_mut(record.broker_id);
        assert_eq!(
            broker.epoch, record.broker_epoch,
            "a record for broker {} has the wrong broker epoch",
            record.broker_id
        );
        match record.fenced {
            0 => {}
            fenced => broker.fenced = fenced > 0,
        }
        if record.in_controlled_shutdown != 0 {
            broker.in_controlled_shutdown = true;
        }
        if !record.log_dirs.is_empty() {
            broker.log_dirs.clone_from(&record.log_dirs);
            super::nodes::sort_directories(&mut broker.log_dirs);
        }
        if record.cordoned_log_dirs.is_some() {
            broker.cordoned_log_dirs.clone_from(&record.cordoned_log_dirs);
        }
    }

    fn set_config(&mut self, record: &ConfigRecord) {
        self.index_user_groups(record);
        let kind = ResourceKind::from_code(record.resource_type);
        let resource = ConfigResource { kind, name: record.resource_name.clone() };
        let before = self.configs.get(&resource).and_then(|overrides| overrides.get(&record.name));
        self.owners.count_setting(&record.name, before, -1);
        self.owners.count_setting(&record.name, record.value.as_ref(), 1);
        match &record.value {
            Some(value) => {
                self.configs.entry(resource).or_default().insert(record.name.clone(), value.clone());
            }
            None => {
                let Some(overrides) = self.configs.get_mut(&resource) else { return };
                overrides.remove(&record.name);
                if overrides.is_empty() {
                    self.configs.remove(&resource);
                }
            }
        }
    }

    fn set_feature(&mut self, record: &FeatureLevelRecord) {
        if record.feature_level == 0 {
            self.features.remove(&record.name);
        } else {
            self.features.insert(record.name.clone(), record.feature_level);
        }
    }

    fn set_quota(&mut self, record: &ClientQuotaRecord) {
        let entity = quota_entity(&record.entity);
        if !record.remove {
            self.quotas.entry(entity).or_default().insert(record.key.clone(), record.value);
        } else if let Some(quotas) = self.quotas.get_mut(&entity) {
            quotas.remove(&record.key);
            if quotas.is_empty() {
                self.quotas.remove(&entity);
            }
        }
    }
}

fn topic_mut(topics: &mut OrdMap<TopicId, Arc<Topic>>, id: TopicId) -> &mut Topic {
    Arc::make_mut(
        topics.get_mut(&id).unwrap_or_else(|| panic!("a record changes topic {id}, which does not exist")),
    )
}

/// The name that a topic's metrics would get, if it has a character that metrics replace
/// (`org.apache.kafka.common.internals.Topic.unifyCollisionChars`).
pub(crate) fn collision_key(name: &str) -> Option<Name> {
    name.contains(['.', '_']).then(|| Name::from(name.replace('.', "_")))
}
