//! Looks up the high watermarks of partitions at their leaders, for share groups: where a new group starts, and its lag.
//!
//! Local partitions are read directly, others with one ListOffsets request per leader.

use std::collections::BTreeMap;
use std::time::Duration;

use chronik_client::peers::Purpose;
use chronik_types::{ErrorCode, LeaderEpoch, Name, NodeId, Offset, PartitionIndex, TopicId};
use chronik_wire::messages::ListOffsetsRequest;
use chronik_wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use futures_util::future::{join, join_all};

use super::Coordinators;
use crate::replicas::special_offsets::LATEST;

const TIMEOUT: Duration = Duration::from_secs(2);

/// The partitions to ask one leader for, by topic name.
type Asked = BTreeMap<Name, (TopicId, Vec<PartitionIndex>)>;
/// The result for each partition.
pub(crate) type EndOffsets = BTreeMap<(TopicId, PartitionIndex), Result<Offset, ErrorCode>>;

impl Coordinators {
    /// Makes one attempt for each partition. A partition whose leader is unknown or does not answer is left out.
    pub async fn end_offsets(&self, partitions: Vec<(TopicId, PartitionIndex)>) -> EndOffsets {
        let image = self.cluster.image();
        let mut by_leader: BTreeMap<NodeId, Asked> = BTreeMap::new();
        for (id, index) in partitions {
            let Some(topic) = image.state.topic(id) else { continue };
            let Some(partition) = topic.partition(index) else { continue };
            let asked = by_leader.entry(partition.leader).or_default();
            asked.entry(topic.name.clone()).or_insert((id, Vec::new())).1.push(index);
        }
        let here = by_leader.remove(&self.cluster.node_id()).unwrap_or_default();
        let local = here
            .iter()
            .flat_map(|(name, (id, indexes))| indexes.iter().map(move |index| (name, *id, *index)));
        let local: Vec<_> = local
            .map(|(name, id, index)| async move { ((id, index), self.local_end(name, index).await) })
            .collect();
        let remote = join_all(by_leader.into_iter().map(|(leader, asked)| self.remote_ends(leader, asked)));
        let (remote, local) = join(remote, join_all(local)).await;
        remote.into_iter().flatten().chain(local).collect()
    }

    async fn local_end(&self, topic: &str, index: PartitionIndex) -> Result<Offset, ErrorCode> {
        let partition = self.replicas.led_partition(&self.cluster.image(), topic, index)?;
        partition.check_leads(LeaderEpoch::NONE)?;
        let epoch = partition.leader_epoch();
        if let Some(shown) = partition.sync_acknowledged(&self.cluster.env) {
            shown.over().await;
        }
        let offsets = partition.offsets_in(epoch)?;
        // A new leader's high watermark may lag the previous leader's (KIP-207).
        if offsets.high_watermark < offsets.epoch_start {
            return Err(ErrorCode::OffsetNotAvailable);
        }
        Ok(offsets.high_watermark)
    }

    async fn remote_ends(&self, leader: NodeId, asked: Asked) -> EndOffsets {
        let mut ends = EndOffsets::new();
        let Some(channel) = self.cluster.channel_to(leader, Purpose::TopicRequests("share-groups")) else {
            return ends;
        };
        let partition = |index: &PartitionIndex| ListOffsetsPartition {
            partition_index: *index,
            timestamp: LATEST,
            ..Default::default()
        };
        let topics = asked.iter().map(|(name, (_, indexes))| ListOffsetsTopic {
            name: name.clone(),
            partitions: indexes.iter().map(partition).collect(),
        });
        let request =
            ListOffsetsRequest { replica_id: NodeId::NONE, topics: topics.collect(), ..Default::default() };
        let Ok(response) = channel.ask(TIMEOUT, move |_| request).await else { return ends };
        for topic in response.topics {
            let Some((id, _)) = asked.get(&topic.name) else { continue };
            for one in topic.partitions {
                let end = if one.error_code.is_none() { Ok(one.offset) } else { Err(one.error_code.known()) };
                ends.insert((*id, one.partition_index), end);
            }
        }
        ends
    }
}
