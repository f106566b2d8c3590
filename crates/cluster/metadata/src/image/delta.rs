//! The differences between two images, collected from the changes in between.

use chronik_types::{NodeId, SortedMap, SortedSet, TopicId};

use crate::cluster::{ClusterState, ConfigResource, PartitionSet, ResourceKind};
use crate::records::{Change, Name, Record};

/// The differences between two consecutive images. It may list items that were added and removed again, or changed and
/// changed back, so read the images for the actual state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ImageDelta {
    /// Partitions that were created or changed, and still exist.
    pub partitions: PartitionSet,
    /// Topics that were created, and still exist.
    pub topics_created: SortedSet<TopicId>,
    /// Topics that were deleted, with their names. Includes those that were also created within this delta, whose logs
    /// may remain from an earlier run of the node.
    pub topics_removed: SortedMap<TopicId, Name>,
    /// Resources whose configuration changed. A removed topic may be missing from this set.
    pub configs: SortedSet<ConfigResource>,
    /// Brokers whose registration changed or was removed.
    pub brokers: SortedSet<NodeId>,
    /// Whether a feature's level changed.
    pub features: bool,
    /// Whether a controller's registration changed.
    pub controllers: bool,
    /// Whether a quota changed.
    pub quotas: bool,
    /// Whether an access control entry or a user's groups changed.
    pub acls: bool,
    /// Whether a SCRAM credential or a delegation token may have changed. [`ImageDelta::between`] always sets it.
    pub credentials: bool,
    /// Whether a record of an unknown type or version was applied.
    pub unknown: bool,
    /// Topics that were created, or got new partitions or other replicas. This field and the next serve
    /// [`super::RecentChanges`], and are set only from records.
    pub(super) layouts: SortedSet<TopicId>,
    /// Whether a broker's rack changed.
    pub(super) racks: bool,
}

impl ImageDelta {
    /// Whether no differences were recorded.
    pub fn is_empty(&self) -> bool {
        *self == ImageDelta::default()
    }

    /// Computes the delta by comparing two states, for when the changes between them are not available.
    pub fn between(before: &ClusterState, after: &ClusterState) -> ImageDelta {
        let mut delta = ImageDelta::default();
        for topic in before.topics().filter(|topic| after.topic(topic.id).is_none()) {
            delta.topics_removed.insert(topic.id, topic.name.clone());
        }
        for topic in after.topics() {
            let old = before.topic(topic.id);
            if old.is_none() {
                delta.topics_created.insert(topic.id);
            }
            for (index, partition) in &topic.partitions {
                if old.and_then(|old| old.partition(*index)).is_none_or(|old| old != partition) {
                    delta.partitions.insert((topic.id, *index));
                }
            }
        }
        let brokers = before.brokers().chain(after.brokers()).map(|broker| broker.id);
        delta.brokers = brokers.filter(|id| before.broker(*id) != after.broker(*id)).collect();
        let resources = before.configs().chain(after.configs()).map(|(resource, _)| resource);
        let changed = resources.filter(|resource| before.config(resource) != after.config(resource));
        delta.configs = changed.cloned().collect();
        delta.features = !before.features().eq(after.features());
        delta.controllers = !before.controllers().eq(after.controllers());
        delta.quotas = !before.quotas().eq(after.quotas());
        delta.acls = !before.acls().eq(after.acls()) || !before.user_groups().eq(after.user_groups());
        delta.credentials = true;
        delta.unknown = !before.unknown().eq(after.unknown());
        delta
    }

    /// Merges the next delta into this one.
    pub(super) fn extend(&mut self, next: ImageDelta) {
        for topic in next.topics_removed.keys() {
            self.partitions.remove_topic(*topic);
            self.topics_created.remove(topic);
        }
        self.partitions.insert_all(&next.partitions);
        self.topics_created.extend(next.topics_created);
        self.topics_removed.extend(next.topics_removed);
        self.configs.extend(next.configs);
        self.brokers.extend(next.brokers);
        self.features |= next.features;
        self.controllers |= next.controllers;
        self.quotas |= next.quotas;
        self.acls |= next.acls;
        self.credentials |= next.credentials;
        self.unknown |= next.unknown;
    }

    /// Records the effect that a [run](Change::is_continued_by) of changes will have on `before`.
    pub(super) fn note_run(&mut self, before: &ClusterState, run: &[Change]) {
        self.partitions.extend(run.iter().filter_map(Change::partition_key));
        for change in run {
            self.note(before, change);
        }
    }

    fn note(&mut self, before: &ClusterState, change: &Change) {
        match &change.record {
            Record::Topic(record) => {
                self.topics_created.insert(record.topic_id);
                self.layouts.insert(record.topic_id);
            }
            Record::RemoveTopic(record) => self.note_removal(before, record.topic_id),
            Record::Partition(record) => {
                self.layouts.insert(record.topic_id);
            }
            Record::PartitionChange(record) => {
                if record.replicas.is_some() {
                    self.layouts.insert(record.topic_id);
                }
            }
            Record::ClearElr(record) => self.note_cleared_elrs(before, &record.topic_name),
            Record::RegisterBroker(record) => {
                self.note_registration(before, record.broker_id, record.rack.as_ref());
            }
            Record::UnregisterBroker(record) => self.note_registration(before, record.broker_id, None),
            Record::FenceBroker(record) => self.note_broker(record.id),
            Record::UnfenceBroker(record) => self.note_broker(record.id),
            Record::BrokerRegistrationChange(record) => self.note_broker(record.broker_id),
            Record::RegisterController(_) | Record::UnregisterController(_) => self.controllers = true,
            // A user's groups affect only authorization. Reporting them as a configuration change would make every
            // broker reconfigure its logs.
            Record::Config(record) if record.grouped_user().is_some() => self.acls = true,
            Record::Config(record) => {
                let kind = ResourceKind::from_code(record.resource_type);
                self.configs.insert(ConfigResource { kind, name: record.resource_name.clone() });
            }
            Record::FeatureLevel(_) => self.features = true,
            Record::ClientQuota(_) => self.quotas = true,
            Record::AccessControlEntry(_) | Record::RemoveAccessControlEntry(_) => self.acls = true,
            Record::UserScramCredential(_)
            | Record::RemoveUserScramCredential(_)
            | Record::DelegationToken(_)
            | Record::RemoveDelegationToken(_) => self.credentials = true,
            Record::Unknown { .. } => self.unknown = true,
            Record::ProducerIds(_)
            | Record::NoOp(_)
            | Record::ZkMigrationState(_)
            | Record::BeginTransaction(_)
            | Record::EndTransaction(_)
            | Record::AbortTransaction(_) => {}
        }
    }

    fn note_broker(&mut self, id: NodeId) {
        self.brokers.insert(id);
    }

    fn note_registration(&mut self, before: &ClusterState, id: NodeId, rack: Option<&Name>) {
        self.note_broker(id);
        self.racks |= before.broker(id).and_then(|broker| broker.rack.as_ref()) != rack;
    }

    fn note_removal(&mut self, before: &ClusterState, id: TopicId) {
        let Some(topic) = before.topic(id) else { return };
        self.partitions.remove_topic(id);
        self.configs.remove(&ConfigResource::topic(topic.name.clone()));
        self.topics_created.remove(&id);
        self.topics_removed.insert(id, topic.name.clone());
    }

    fn note_cleared_elrs(&mut self, before: &ClusterState, name: &str) {
        let all = name.is_empty().then(|| before.topics());
        for topic in all.into_iter().flatten().chain(before.topic_named(name)) {
            for (index, _) in topic.partitions.iter().filter(|(_, it)| it.has_eligibility()) {
                self.partitions.insert((topic.id, *index));
            }
        }
    }
}
