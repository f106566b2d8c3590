//! Refuses to switch a topic's tiering off while that would delete records which its local retention keeps on disk.
//!
//! Without tiering, a replica's log start offset is its local one, and followers adopt the leader's. So after enough
//! leader changes, all replicas start at the highest local start offset. A new replica has not copied the uploaded
//! records, however recent, so as leader it would make the others delete them. The controller does not know local start
//! offsets, so the broker that gets the request first asks every replica.
//!
//! A schedule may lose no record at all, so each of its replicas must have recalled the log.

use std::time::Duration;

use chronik_broker_core::cluster::Cluster;
use chronik_broker_core::replicas::Replicas;
use chronik_calls::DescribeTiering;
use chronik_client::offsets::{DEBUGGING_REPLICA, EARLIEST_LOCAL, Lookup};
use chronik_client::peers::Purpose;
use chronik_client::route::Routed;
use chronik_config::TopicConfig;
use chronik_metadata::cluster::{CommandError, Topic, has_tier_feature};
use chronik_metadata::image::MetadataImage;
use chronik_types::{
    ErrorCode, LeaderEpoch, Name, NodeId, Offset, PartitionIndex, SortedMap, SortedSet, TopicId,
};
use chronik_wire::messages::describe_log_dirs_request::DescribableLogDirTopic;
use chronik_wire::messages::{DescribeLogDirsRequest, RequestMessage};
use futures_util::future::BoxFuture;

const PURPOSE: Purpose = Purpose::TopicRequests("tiering-off");
const TIMEOUT: Duration = Duration::from_secs(5);

/// Some partitions of the topic for each broker.
type ByBroker = SortedMap<NodeId, Vec<PartitionIndex>>;

/// Where the files of a replica begin.
#[derive(Clone, Copy)]
struct LocalStart {
    offset: Offset,
    broker: NodeId,
}

/// Checks that a topic's tiering can be switched off. Any topic that is not tiered passes.
///
/// # Errors
/// `POLICY_VIOLATION` if a replica lacks records, or cannot tell whether it does.
pub fn check<'a>(replicas: &'a Replicas, name: &'a Name) -> BoxFuture<'a, Result<(), CommandError>> {
    Box::pin(survey(replicas, name))
}

async fn survey(replicas: &Replicas, name: &Name) -> Result<(), CommandError> {
    let cluster = &replicas.cluster;
    if chronik_types::planted!(UntierFromOwnFiles) {
        return Ok(());
    }
    let image = if cluster.options.is_broker { cluster.current_image().await.ok() } else { None };
    let image = image.unwrap_or_else(|| cluster.image());
    let Some(topic) = image.state.topic_named(name) else { return Ok(()) };
    let config = cluster.topic_config(&image, name);
    if !config.remote_storage {
        return Ok(());
    }
    let survey = Survey { cluster, name, config };
    if survey.config.schedule.is_some() {
        survey.check_recalled(&image, topic).await.map_err(|reason| {
            let message = format!(
                "Tiering of the schedule {name} stays on, because pending records could be lost: {reason}. `chronik \
                 tier recall {name} --disable` switches it off and keeps them."
            );
            CommandError::new(ErrorCode::PolicyViolation, message)
        })?;
    }
    let compared = async { survey.compare(replicas_to_ask(replicas, &image, topic)?).await };
    compared.await.map_err(|reason| {
        let message = format!(
            "Tiering of {name} stays on, because records that are on a disk could be lost: {reason}. `chronik tier \
             recall {name} --disable` switches it off and keeps all records. To give up the uploaded ones, first lower \
             local.retention.ms."
        );
        CommandError::new(ErrorCode::PolicyViolation, message)
    })
}

/// Returns the replicas to ask, by broker. Partitions with a single replica or without remote segments are skipped.
fn replicas_to_ask(replicas: &Replicas, image: &MetadataImage, topic: &Topic) -> Result<ByBroker, String> {
    let mut asked = ByBroker::new();
    for (&index, partition) in topic.partitions.iter().filter(|(_, partition)| partition.replicas.len() > 1) {
        if replicas.remote.as_ref().and_then(|remote| remote.with(topic.id, index, |all| all.count()))
            == Some(0)
        {
            continue;
        }
        if !replicas.cluster.options.is_broker {
            return Err("only a broker can ask the replicas, so send the request to one".to_owned());
        }
        for &broker in &partition.replicas {
            if partition.isr.contains(&broker) {
                asked.entry(broker).or_default().push(index);
            } else if has_store(image, broker) {
                return Err(format!("the replica of partition {index} on broker {broker} is not in sync"));
            }
        }
    }
    Ok(asked)
}

/// Whether a broker has an object store. Without one, its replicas are offline until tiering is off, and have skipped
/// no records.
fn has_store(image: &MetadataImage, broker: NodeId) -> bool {
    image.state.broker(broker).is_some_and(|broker| has_tier_feature(&broker.features))
}

struct Survey<'a> {
    cluster: &'a Cluster,
    name: &'a Name,
    config: TopicConfig,
}

impl Survey<'_> {
    /// Returns an error unless each replica has the whole log on its disk, and settings that keep it there. Otherwise
    /// local retention could delete a segment before that replica learns that tiering is off.
    async fn check_recalled(&self, image: &MetadataImage, topic: &Topic) -> Result<(), String> {
        if !self.config.remote_copy_disabled {
            return Err("local retention still applies to it".to_owned());
        }
        let mut replicas = ByBroker::new();
        for (&index, partition) in &topic.partitions {
            for &broker in &partition.replicas {
                if partition.isr.contains(&broker) || has_store(image, broker) {
                    replicas.entry(broker).or_default().push(index);
                }
            }
        }
        for (broker, partitions) in replicas {
            let indexes = partitions.iter().map(|index| index.0).collect();
            let call = DescribeTiering { partitions: [(self.name.to_string(), indexes)].into() };
            let tier =
                if has_store(image, broker) { self.ask(broker, call).await?.result.ok() } else { None };
            let described = tier.iter().flat_map(|tier| &tier.replicas);
            let recalled: SortedSet<_> =
                described.filter(|one| one.is_recalled).map(|one| one.partition_index).collect();
            if let Some(index) = partitions.iter().find(|index| !recalled.contains(index)) {
                return Err(format!("broker {broker} has not recalled partition {index}"));
            }
        }
        Ok(())
    }

    /// Returns an error if a replica lacks a record that another has, and that local retention would have kept.
    async fn compare(&self, replicas: ByBroker) -> Result<(), String> {
        let mut starts = SortedMap::<PartitionIndex, Vec<LocalStart>>::new();
        for (broker, partitions) in replicas {
            for (index, offset) in self.offsets(broker, &partitions, EARLIEST_LOCAL).await? {
                starts.entry(index).or_default().push(LocalStart { offset, broker });
            }
        }
        for (index, mut starts) in starts {
            starts.sort_by_key(|start| start.offset);
            let lowest = starts[0];
            if starts.iter().all(|start| start.offset == lowest.offset) {
                continue;
            }
            let Some(kept) = self.first_kept(index, lowest).await? else { continue };
            for start in starts.iter().filter(|start| start.offset > kept) {
                if !self.is_full(start.broker, index).await? {
                    return Err(format!(
                        "broker {} has partition {index} on disk from offset {kept}, and broker {} only from {}",
                        lowest.broker, start.broker, start.offset
                    ));
                }
            }
        }
        Ok(())
    }

    /// Returns the first offset on a replica's disk that is within `local.retention.ms`, if there is one.
    async fn first_kept(&self, index: PartitionIndex, start: LocalStart) -> Result<Option<Offset>, String> {
        let Some(retention_ms) = self.config.local_retention_ms else { return Ok(Some(start.offset)) };
        let since = self.cluster.env.now().0.saturating_sub_unsigned(retention_ms).max(0);
        let found = self.offsets(start.broker, &[index], since).await?;
        Ok(found
            .get(&index)
            .filter(|offset| **offset != Offset::NONE)
            .map(|offset| start.offset.max(*offset)))
    }

    /// Whether a replica's local log has reached `local.retention.bytes`.
    async fn is_full(&self, broker: NodeId, index: PartitionIndex) -> Result<bool, String> {
        let Some(retention_bytes) = self.config.local_retention_bytes else { return Ok(false) };
        let topics = Some(vec![DescribableLogDirTopic { topic: self.name.clone(), partitions: vec![index] }]);
        let response = self.ask(broker, DescribeLogDirsRequest { topics }).await?;
        let mut found =
            response.results.iter().flat_map(|dir| &dir.topics).flat_map(|topic| &topic.partitions);
        Ok(found.any(|log| !log.is_future_key && log.partition_size >= retention_bytes.cast_signed()))
    }

    async fn ask<R: RequestMessage>(&self, broker: NodeId, request: R) -> Result<R::Response, String> {
        let channel = self.cluster.channel_to(broker, PURPOSE).ok_or_else(|| silent(broker))?;
        channel.ask(TIMEOUT, move |_| request).await.map_err(|_| silent(broker))
    }

    /// Sends ListOffsets to a broker's own replicas, whether or not they lead.
    async fn offsets(
        &self,
        broker: NodeId,
        partitions: &[PartitionIndex],
        timestamp: i64,
    ) -> Result<SortedMap<PartitionIndex, Offset>, String> {
        let routed = |&index| Routed {
            topic: self.name.clone(),
            topic_id: TopicId::default(),
            index,
            leader_epoch: LeaderEpoch::NONE,
        };
        let wanted: Vec<_> = partitions.iter().map(routed).collect();
        let channel = self.cluster.channel_to(broker, PURPOSE).ok_or_else(|| silent(broker))?;
        let answers =
            Lookup { replica: DEBUGGING_REPLICA, ..Lookup::at(timestamp) }.ask(&channel, TIMEOUT, &wanted);
        let answers = answers.await.map_err(|_| silent(broker))?;
        let offsets = partitions.iter().zip(answers).map(|(&index, answer)| match answer {
            Ok(offset) => Ok((index, offset)),
            Err(error) => Err(format!("broker {broker} answers {error} for partition {index}")),
        });
        offsets.collect()
    }
}

fn silent(broker: NodeId) -> String {
    format!("broker {broker} does not answer")
}
