//! Selects the cluster metadata to save. Some kinds are only counted, so that a restore can report them as missing.

use std::collections::BTreeMap;
use std::sync::Arc;

use chronik_broker_core::cluster::Cluster;
use chronik_broker_core::coordinators::topics::CoordinatorTopic;
use chronik_config::stored::{self, Stored, TableOrigin};
use chronik_config::{NoOverrides, RegistryConfig, TimestampType, TopicConfig, TransactionConfig};
use chronik_metadata::cluster::{ClusterState, ConfigResource, ResourceKind, Topic, can_be_tiered};
use chronik_metadata::image::MetadataImage;
use chronik_tier::restore::{Id, SavedTopic, Topics, Unsaved};
use chronik_types::Name;
use imbl::OrdMap;

use crate::is_tiered;

/// The end of the producer ids is rounded up to a multiple of this, so that what was saved long ago still holds.
const PRODUCER_IDS_STEP: i64 = 1 << 36;

pub(super) fn describe(cluster: &Cluster, image: &MetadataImage) -> Topics {
    let state = &image.state;
    let (plain, producer_id_min) = cluster.with_layers(image, |layers| {
        (TopicConfig::resolve(&NoOverrides, layers), TransactionConfig::producer_id_min(layers))
    });
    let next_producer_id = state.next_producer_id().max(producer_id_min).0;
    let topics = state.topics().filter(|topic| can_be_tiered(&topic.name));
    let topics = topics.filter(|topic| {
        !chronik_types::planted!(RestoreWithoutSchemas) || &*topic.name != RegistryConfig::DEFAULT_TOPIC
    });
    let groups = state.configs_of(ResourceKind::Group).map(|(group, own)| (group.to_string(), texts(own)));
    Topics {
        version: image.end.0,
        defaults: defaults(&plain),
        all: topics.map(|topic| (Id(topic.id), describe_topic(state, topic))).collect(),
        group_settings: groups.collect(),
        producer_ids_end: Some((next_producer_id / PRODUCER_IDS_STEP + 1).saturating_mul(PRODUCER_IDS_STEP)),
        schemas_topic: schemas_topic(cluster, image).map(|topic| topic.name.to_string()),
        unsaved: unsaved(state),
    }
}

/// Returns the topic of this cluster's registry, or that of a registry which runs beside it.
pub(super) fn schemas_topic<'a>(cluster: &Cluster, image: &'a MetadataImage) -> Option<&'a Arc<Topic>> {
    if chronik_types::planted!(RestoreWithoutSchemas) {
        return None;
    }
    if let Some(registry) = &cluster.options.registry {
        return image.state.topic_named(&registry.topic);
    }
    let topic = image.state.topic_named(RegistryConfig::DEFAULT_TOPIC)?;
    let policy = image.state.config(&ConfigResource::topic(topic.name.clone()))?.get("cleanup.policy")?;
    (policy.trim() == "compact" && topic.partitions.len() == 1).then_some(topic)
}

fn texts(overrides: &OrdMap<Name, Name>) -> BTreeMap<String, String> {
    // Whoever restores a setting becomes its owner.
    let settings = overrides.iter().filter(|(key, _)| !chronik_config::Grant::is_key(key));
    settings.map(|(key, value)| (key.to_string(), value.to_string())).collect()
}

fn describe_topic(state: &ClusterState, topic: &Topic) -> SavedTopic {
    let overrides = state.config(&ConfigResource::topic(topic.name.clone()));
    let settled = topic.partitions.values().find(|partition| !partition.is_reassigning());
    let mut settings = overrides.map(texts).unwrap_or_default();
    settings.retain(|key, _| !stored::is_key(key));
    if let Some(mirrored) = state.mirrored(&topic.name) {
        mirrored.restore_limit(&mut settings);
    }
    SavedTopic {
        name: topic.name.to_string(),
        partitions: topic.partitions.len() as i32,
        replication_factor: settled.map(|partition| partition.replicas.len() as i16),
        is_tiered: overrides.is_some_and(is_tiered),
        settings,
        table_origin: overrides.and_then(|records| TableOrigin::of(records)).map(|origin| origin.0),
    }
}

fn defaults(plain: &TopicConfig) -> BTreeMap<String, String> {
    let limit = |limit: Option<u64>| limit.map_or(-1, u64::cast_signed).to_string();
    let policies = [plain.cleanup_compact.then_some("compact"), plain.cleanup_delete.then_some("delete")];
    let timestamp_type = match plain.timestamp_type {
        TimestampType::CreateTime => "CreateTime",
        TimestampType::LogAppendTime => "LogAppendTime",
    };
    let defaults = [
        ("retention.ms", limit(plain.retention_ms)),
        ("retention.bytes", limit(plain.retention_bytes)),
        ("cleanup.policy", policies.into_iter().flatten().collect::<Vec<_>>().join(",")),
        ("delete.retention.ms", plain.delete_retention_ms.to_string()),
        ("min.compaction.lag.ms", plain.min_compaction_lag_ms.to_string()),
        ("max.message.bytes", plain.max_message_bytes.to_string()),
        ("message.timestamp.type", timestamp_type.to_owned()),
    ];
    defaults.into_iter().map(|(key, value)| (key.to_owned(), value)).collect()
}

fn unsaved(state: &ClusterState) -> Unsaved {
    let keys = state.configs_of(ResourceKind::Broker).flat_map(|(_, overrides)| overrides.keys());
    // Each cluster gets these by itself.
    let is_automatic = |key: &str| key == "min.insync.replicas" || stored::is_key(key);
    Unsaved {
        acls: state.acls().len(),
        scram_credentials: state.scram_credentials().len(),
        delegation_tokens: state.tokens().len(),
        quotas: state.quotas().len(),
        client_metrics_subscriptions: state.configs_of(ResourceKind::ClientMetrics).count(),
        broker_settings: keys.filter(|key| !is_automatic(key)).map(ToString::to_string).collect(),
        has_transactional_ids: state.topic_named(CoordinatorTopic::TRANSACTIONS.name).is_some(),
    }
}
