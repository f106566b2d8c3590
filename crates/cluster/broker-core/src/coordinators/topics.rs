//! The coordinators' internal topics: mapping a key to its partition and leader, and creating the topics.
//!
//! A topic is created by the controller on the first coordinator lookup (Kafka's `AutoTopicCreationManager`). It gets
//! the requesting broker's `offsets.topic.*`, `transaction.state.log.*` or `share.coordinator.state.topic.*` settings,
//! and the fixed settings of its [`InternalTopic`].

use std::sync::Arc;
use std::time::Duration;

use chronik_client::peers::Purpose;
use chronik_config::{BrokerConfig, NoOverrides, NodeConfig};
use chronik_metadata::cluster::{ClusterState, InternalTopic};
use chronik_types::lock::Mutex;
use chronik_types::{ErrorCode, NodeId, PartitionIndex, SortedMap, SortedSet, TopicPartition};
use chronik_wire::messages::CreateTopicsRequest;
use chronik_wire::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};

use super::Coordinators;
use crate::cluster::Cluster;
use crate::supervisor::{Kind, Part, Plan, Problem};

const CREATION: Kind = Kind::per_topic("topic-creation");

/// A topic that a coordinator writes to.
#[derive(Clone, Copy)]
pub struct CoordinatorTopic {
    pub name: &'static str,
    /// Returns the partition count, replication factor and configs that the topic is created with.
    layout: fn(&BrokerConfig, &NodeConfig) -> (u32, u16, TopicSettings),
}

type TopicSettings = Vec<(&'static str, String)>;

/// Creates the coordinators' topics on demand.
pub struct CoordinatorTopics {
    cluster: Arc<Cluster>,
    /// Topics whose failed creation has already been logged.
    refused: Mutex<SortedSet<&'static str>>,
}

/// How long a coordinator lookup waits for the topic to be created.
const CREATION_TIMEOUT: Duration = Duration::from_secs(5);

/// The partition that a group or transactional id belongs to (`GroupCoordinatorService.partitionFor`): Java's hash of
/// the id.
pub(crate) fn partition_of(key: &str, partitions: usize) -> PartitionIndex {
    let hash = chronik_types::java::hash_code(key);
    // Like Kafka's `Utils.abs`, map `i32::MIN` to 0.
    let positive = hash.checked_abs().unwrap_or(0);
    PartitionIndex(positive % (partitions.max(1) as i32))
}

impl CoordinatorTopic {
    pub const GROUPS: CoordinatorTopic = CoordinatorTopic {
        name: "__consumer_offsets",
        layout: |BrokerConfig { groups, .. }, _| {
            let settings = vec![
                ("compression.type", "producer".to_owned()),
                ("segment.bytes", groups.topic_segment_bytes.to_string()),
            ];
            (groups.topic_partitions, groups.topic_replication_factor, settings)
        },
    };

    pub const TRANSACTIONS: CoordinatorTopic = CoordinatorTopic {
        name: "__transaction_state",
        layout: |BrokerConfig { transactions, .. }, _| {
            let settings = vec![
                ("compression.type", "uncompressed".to_owned()),
                ("min.insync.replicas", transactions.topic_min_in_sync.to_string()),
                ("segment.bytes", transactions.topic_segment_bytes.to_string()),
                ("unclean.leader.election.enable", "false".to_owned()),
            ];
            (transactions.topic_partitions, transactions.topic_replication_factor, settings)
        },
    };

    pub const SHARE_STATE: CoordinatorTopic = CoordinatorTopic {
        name: "__share_group_state",
        layout: |BrokerConfig { shares, .. }, _| {
            let settings = vec![
                ("compression.type", "producer".to_owned()),
                ("min.insync.replicas", shares.state.topic_min_in_sync.to_string()),
                ("segment.bytes", shares.state.topic_segment_bytes.to_string()),
            ];
            (shares.state.topic_partitions, shares.state.topic_replication_factor, settings)
        },
    };

    /// The catalog of tiered storage. It has no coordinator, but is created in the same way.
    pub const REMOTE_LOG_METADATA: CoordinatorTopic = CoordinatorTopic {
        name: chronik_tier::METADATA_TOPIC,
        layout: |_, node| {
            let topic =
                node.tier.as_ref().expect("only a broker with an object store creates it").metadata_topic;
            let settings = vec![
                ("min.insync.replicas", topic.min_isr.to_string()),
                ("remote.storage.enable", "false".to_owned()),
                ("retention.ms", topic.retention_ms.to_string()),
            ];
            (topic.partitions, topic.replication_factor, settings)
        },
    };

    /// The catalog of the Iceberg tables. The leader of each partition commits to the tables that are kept in it.
    pub const TABLES: CoordinatorTopic = CoordinatorTopic {
        name: chronik_metadata::cluster::TABLES_TOPIC,
        layout: |BrokerConfig { groups, .. }, _| {
            (12, groups.topic_replication_factor, vec![("segment.bytes", (4 << 20).to_string())])
        },
    };

    /// The schema registry's topic, whose name can be configured.
    pub const SCHEMAS: CoordinatorTopic = CoordinatorTopic {
        name: "_schemas",
        layout: |BrokerConfig { groups, .. }, _| (1, groups.topic_replication_factor, Vec::new()),
    };

    fn row(self) -> &'static InternalTopic {
        InternalTopic::find(self.name, Some(self.name)).expect("a coordinator's topic is internal")
    }

    fn replication_factor_key(self) -> &'static str {
        self.row().replication_factor_key.expect("a topic that brokers create has a setting for its replicas")
    }

    /// Returns the partition that `key` belongs to, or `None` if the topic does not exist.
    pub fn partition(self, state: &ClusterState, key: &str) -> Option<TopicPartition> {
        let topic = state.topic_named(self.name)?;
        Some(TopicPartition {
            topic: topic.name.clone(),
            partition: partition_of(key, topic.partitions.len()),
        })
    }

    /// The leader of the partition that `key` belongs to, if there is one.
    pub fn leader(self, state: &ClusterState, key: &str) -> Option<NodeId> {
        let topic = state.topic_named(self.name)?;
        let leader = topic.partition(partition_of(key, topic.partitions.len()))?.leader;
        (leader.0 >= 0).then_some(leader)
    }
}

impl Coordinators {
    /// Plans a task that creates the internal topic, and that runs for as long as `is_missing` is true.
    pub fn plan_creation(self: &Arc<Self>, plan: &mut Plan, topic: CoordinatorTopic, is_missing: bool) {
        let name = topic.name.into();
        plan.review_subject(CREATION, &name);
        if is_missing {
            plan.want_fn(CREATION.of(&name, Part::Whole), (), self, move |coordinators, _| async move {
                loop {
                    coordinators.topics.ensure(topic).await.map_err(|code| {
                        let remedy =
                            format!("start more brokers, or lower {}", topic.replication_factor_key());
                        Problem::new(format!("the topic cannot be created ({code})"), remedy)
                    })?;
                    // This task is cancelled as soon as an image has the topic.
                    coordinators.cluster.env.sleep(CREATION_TIMEOUT).await;
                }
            });
        }
    }
}

impl CoordinatorTopics {
    pub(crate) fn new(cluster: &Arc<Cluster>) -> CoordinatorTopics {
        CoordinatorTopics { cluster: Arc::clone(cluster), refused: Mutex::default() }
    }

    /// Creates the topic if it does not exist, and waits until this broker has loaded it.
    ///
    /// # Errors
    /// `COORDINATOR_NOT_AVAILABLE` if that fails, for example with fewer brokers than the replication factor.
    pub async fn ensure(&self, topic: CoordinatorTopic) -> Result<(), ErrorCode> {
        self.ensure_named(topic, topic.name).await
    }

    /// Like [`CoordinatorTopics::ensure`], under another name.
    ///
    /// # Errors
    /// `COORDINATOR_NOT_AVAILABLE` if the topic cannot be created, or does not reach the image in time.
    pub async fn ensure_named(&self, topic: CoordinatorTopic, name: &str) -> Result<(), ErrorCode> {
        if self.cluster.image().state.topic_named(name).is_some() {
            return Ok(());
        }
        let request = CreateTopicsRequest {
            topics: vec![CreatableTopic { name: name.into(), ..self.wanted(topic) }],
            timeout_ms: CREATION_TIMEOUT.as_millis() as i32,
            ..Default::default()
        };
        let answer = self.cluster.ask_controller(Purpose::Forwarding, CREATION_TIMEOUT, request).await;
        let answer = answer.map_err(|code| {
            tracing::debug!(topic = name, %code, "a coordinator topic could not be created");
            ErrorCode::CoordinatorNotAvailable
        })?;
        match answer.topics.first().map(|topic| topic.error_code) {
            Some(ErrorCode::None) => tracing::info!(topic = name, "topic was created automatically"),
            Some(ErrorCode::TopicAlreadyExists) => {}
            code => {
                // Clients keep retrying, so log this only once.
                if self.refused.lock().insert(topic.name) {
                    let reason = answer.topics.first().and_then(|topic| topic.error_message.as_deref());
                    tracing::warn!(
                        topic = name, code = %code.unwrap_or(ErrorCode::UnknownServerError),
                        reason = reason.unwrap_or_default(),
                        "an internal topic cannot be created; if the cluster has too few brokers for its replicas, \
                         lower {}",
                        topic.replication_factor_key()
                    );
                }
                return Err(ErrorCode::CoordinatorNotAvailable);
            }
        }
        let is_loaded = self.cluster.await_topics(&[name.into()], CREATION_TIMEOUT).await;
        is_loaded.then_some(()).ok_or(ErrorCode::CoordinatorNotAvailable)
    }

    /// Returns the replication factor to create the topic with. The default factor is capped at the number of brokers
    /// only if the controller will add replicas later (`MaintainInternalTopics`), which a separate controller does not.
    /// A factor that is set in the file is never lowered.
    fn replication_factor(&self, topic: CoordinatorTopic, configured: u16) -> i16 {
        let state = &self.cluster.image().state;
        let grows = self.cluster.quorum.voter_ids().iter().any(|id| state.broker(*id).is_some());
        let may_lower = grows && !self.cluster.file.contains_key(topic.replication_factor_key());
        let most = if may_lower { state.brokers().len().max(1) } else { usize::MAX };
        usize::from(configured).min(most) as i16
    }

    /// Returns the topic's entry for a CreateTopics request.
    pub fn wanted(&self, topic: CoordinatorTopic) -> CreatableTopic {
        let (partitions, replication_factor, configs) =
            (topic.layout)(&self.cluster.config.load(), &self.cluster.options);
        // Add the topic's fixed settings here, because a Kafka controller would not add them.
        let mut configs: SortedMap<&str, String> = configs.into_iter().collect();
        for (key, value) in topic.row().missing_settings(&NoOverrides) {
            configs.entry(key).or_insert_with(|| value.to_owned());
        }
        if topic.name == chronik_tier::METADATA_TOPIC && chronik_types::planted!(ExposeCatalog) {
            configs.remove("retention.bytes");
        }
        let configs = configs
            .into_iter()
            .map(|(key, value)| CreatableTopicConfig { name: key.into(), value: Some(value.into()) });
        CreatableTopic {
            name: topic.name.into(),
            num_partitions: partitions as i32,
            replication_factor: self.replication_factor(topic, replication_factor),
            configs: configs.collect(),
            ..Default::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_belongs_where_java_puts_it() {
        // `Utils.abs(group.hashCode()) % 50`; the last name hashes to `Integer.MIN_VALUE`.
        for (group, partition) in
            [("", 0), ("test", 48), ("grüße-😀", 27), ("my-group", 12), ("polygenelubricants", 0)]
        {
            assert_eq!(partition_of(group, 50), PartitionIndex(partition), "{group}");
        }
    }
}
