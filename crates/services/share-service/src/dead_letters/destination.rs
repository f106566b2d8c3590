//! The partition that a share partition's dead letters go to: finding and checking it, creating its topic, appending.
//!
//! The broker writes with its own rights, so a topic must have the required prefix and must have opted in, and whoever
//! configures it for a group needs Write on it. The topic's schema validation applies to the copied records.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_broker_core::SchemaValidator;
use chronik_broker_core::cluster::Cluster;
use chronik_broker_core::controller::create_topics::with_defaults;
use chronik_broker_core::replicas::Replicas;
use chronik_client::peers::Purpose;
use chronik_records::batch::{validate, validate_if_quick};
use chronik_replica::partition::AppendOptions;
use chronik_runtime::owner::Owner;
use chronik_types::{ErrorCode, Name, NodeId, PartitionIndex, TopicId};
use chronik_wire::messages::CreateTopicsRequest;
use chronik_wire::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};

use super::obstacle::Obstacle;

/// How long an append may take before it counts as failed.
const APPEND_MAX: Duration = Duration::from_secs(12);
const CREATION_TIMEOUT: Duration = Duration::from_secs(5);

/// A partition of a dead-letter topic that accepts records, according to the metadata image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Destination {
    topic: TopicId,
    index: PartitionIndex,
    leader: NodeId,
    /// Whether the topic is mirrored, and forwards produced records to its source or holds them until the mirror's next
    /// state. Only a Produce request is forwarded, so a direct append cannot be used.
    pub(super) is_forwarded: bool,
    pub(super) is_compacted: bool,
    pub(super) batch_bytes_max: usize,
}

impl Destination {
    /// Returns the partition of the topic `name` that belongs to the source partition with this index.
    pub(super) fn find(
        cluster: &Cluster,
        name: &Name,
        source: PartitionIndex,
    ) -> Result<Destination, Obstacle> {
        cluster.config.load().shares.dead_letters.check_name(name).map_err(Obstacle::InvalidName)?;
        let image = cluster.image();
        let missing =
            || Obstacle::Missing("errors.deadletterqueue.auto.create.topics.enable is false".to_owned());
        let topic = image.state.topic_named(name).ok_or_else(missing)?;
        let config = cluster.topic_config(&image, name);
        let is_forwarded = config.mirrored.as_ref().is_some_and(|of| of.state.forwards() || of.state.holds());
        if config.writer != chronik_config::Writer::Clients && !is_forwarded {
            return Err(Obstacle::ReadOnly);
        }
        if !config.dead_letter_enabled || config.schedule.is_some() {
            return Err(Obstacle::NotEnabled);
        }
        let index = PartitionIndex(source.0 % topic.partitions.len().max(1) as i32);
        let partition = topic.partition(index).filter(|partition| partition.has_leader());
        let partition = partition.ok_or(Obstacle::Unavailable(ErrorCode::LeaderNotAvailable))?;
        if partition.isr.len() < partition.replicas.len().min(config.min_insync_replicas as usize) {
            return Err(Obstacle::NotEnoughReplicas);
        }
        Ok(Destination {
            topic: topic.id,
            index,
            leader: partition.leader,
            is_forwarded,
            is_compacted: config.cleanup_compact,
            batch_bytes_max: config.max_message_bytes.min(config.segment_bytes) as usize,
        })
    }

    /// Like [`Destination::find`], but creates a missing topic if the broker's settings allow that.
    pub(super) async fn find_or_create(
        cluster: &Arc<Cluster>,
        name: &Name,
        source: PartitionIndex,
    ) -> Result<Destination, Obstacle> {
        match Destination::find(cluster, name, source) {
            Err(Obstacle::Missing(_)) if cluster.config.load().shares.dead_letters.auto_create => {
                create(cluster, name)
                    .await
                    .map_err(|why| Obstacle::Missing(format!("creating it failed: {why}")))?;
                // The controller has the topic, and the next attempt finds it in this broker's image.
                Err(Obstacle::Unavailable(ErrorCode::LeaderNotAvailable))
            }
            found => found,
        }
    }

    /// Appends a batch with `acks=all`. The batch may be in the log even if this fails.
    pub(super) async fn append(
        &self,
        replicas: &Replicas,
        registry: Option<&Arc<dyn SchemaValidator>>,
        batch: Bytes,
    ) -> Result<(), Obstacle> {
        let cluster = &replicas.cluster;
        let bytes = batch.len();
        let appended = if self.leader == cluster.node_id() && !self.is_forwarded {
            self.append_here(replicas, registry, batch).await
        } else {
            cluster
                .topic_client("dead letters")
                .append(self.topic, self.index, batch, APPEND_MAX)
                .await
                .map(drop)
                .map_err(|error| error.code())
        };
        appended.map_err(|code| Obstacle::of_append(code, bytes))
    }

    async fn append_here(
        &self,
        replicas: &Replicas,
        registry: Option<&Arc<dyn SchemaValidator>>,
        batch: Bytes,
    ) -> Result<(), ErrorCode> {
        let env = &replicas.cluster.env;
        let partition = replicas.led_partition_by_id(&replicas.cluster.image(), self.topic, self.index)?;
        // Validation also applies the topic's compression and timestamp type.
        let options = partition.settings().validate_options(env.now());
        let validated = match validate_if_quick(&batch, &options).transpose() {
            Some(validated) => validated,
            None => {
                let owner = Owner::service("dead letters", &partition.name.topic);
                let bytes = options.memory(&batch);
                replicas.cluster.compute(&owner, bytes, move || validate(batch, &options)).await
            }
        };
        let mut batch = validated.map_err(|error| error.code())?;
        match (partition.settings().topic.validation, registry) {
            (Some(_), Some(registry)) => {
                let validated = Arc::clone(registry).validate_own("dead letters", &partition, &batch);
                validated.await.map_err(|error| error.code())?;
            }
            (Some(validation), None) if validation.rejects => return Err(ErrorCode::PolicyViolation),
            _ => {}
        }
        let placed = partition.append(&mut batch, AppendOptions::of_client(true), env.now());
        let placed = placed.map_err(|refusal| refusal.code())?;
        if placed.wants_sync {
            drop(partition.make_durable(env, false));
        }
        let Some(wait) = placed.committed else { return Ok(()) };
        match replicas.cluster.wait_for(&wait, APPEND_MAX).await {
            ErrorCode::None => Ok(()),
            code => Err(code),
        }
    }
}

/// Has the controller create a dead-letter topic with the settings that Kafka uses. Succeeds if the topic exists.
async fn create(cluster: &Arc<Cluster>, name: &Name) -> Result<(), String> {
    let configs = [("errors.deadletterqueue.group.enable", "true"), ("message.timestamp.type", "CreateTime")];
    let configs =
        configs.map(|(key, value)| CreatableTopicConfig { name: key.into(), value: Some(value.into()) });
    let topic = CreatableTopic { configs: configs.into(), ..with_defaults(name, &cluster.config().topics) };
    let timeout_ms = CREATION_TIMEOUT.as_millis() as i32;
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms, ..Default::default() };
    let answer = cluster.ask_controller(Purpose::Forwarding, CREATION_TIMEOUT, request).await;
    let result = answer.map_err(|code| code.to_string())?.topics.pop().ok_or("the response is empty")?;
    match result.error_code {
        ErrorCode::None => tracing::info!(topic = %name, "topic was created automatically"),
        ErrorCode::TopicAlreadyExists => {}
        code => return Err(result.error_message.map_or_else(|| code.to_string(), |why| why.to_string())),
    }
    Ok(())
}
