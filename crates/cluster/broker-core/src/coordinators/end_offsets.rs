//! Looks up the high watermarks of partitions at their leaders, for the start of a new share group and for lag.
//!
//! Local partitions are read directly, others with one ListOffsets request per leader.

use std::sync::Arc;
use std::time::Duration;

use chronik_client::Error;
use chronik_client::offsets::{LATEST, Lookup};
use chronik_client::peers::Purpose;
use chronik_client::route::{Routed, TopicRef};
use chronik_client::topic_client::{Attempt, Led, Retry};
use chronik_types::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, SortedMap, TopicId};
use futures_util::future::join_all;

use super::Coordinators;

const TIMEOUT: Duration = Duration::from_secs(2);
const USER: &str = "share-groups";

/// The result for each partition.
pub(crate) type EndOffsets = SortedMap<(TopicId, PartitionIndex), Result<Offset, ErrorCode>>;

impl Coordinators {
    /// Makes one attempt for each partition. A partition whose leader is unknown or does not answer is left out.
    pub async fn end_offsets(self: &Arc<Self>, partitions: Vec<(TopicId, PartitionIndex)>) -> EndOffsets {
        let wanted: Vec<_> =
            partitions.iter().map(|(id, index)| TopicRef::Id(*id).partition(*index)).collect();
        let call = |led: &Led| -> Attempt<Offset> {
            let any_epoch = |one: &Routed| Routed { leader_epoch: LeaderEpoch::NONE, ..one.clone() };
            let partitions: Vec<_> = led.partitions.iter().map(any_epoch).collect();
            if led.broker != self.cluster.node_id() {
                return Lookup::at(LATEST).ask(&led.channel, TIMEOUT, &partitions);
            }
            let this = Arc::clone(self);
            Box::pin(async move {
                let ends: Vec<_> =
                    partitions.iter().map(|one| this.local_end(&one.topic, one.index)).collect();
                Ok(join_all(ends).await.into_iter().map(|end| Ok(end?)).collect())
            })
        };
        let client = self.cluster.topic_client(USER);
        let ends = client.scatter(&wanted, Purpose::TopicRequests(USER), Retry::NEVER, &call).await;
        let answered = partitions
            .into_iter()
            .zip(ends)
            .filter(|(_, end)| matches!(end, Ok(_) | Err(Error::Refused { .. })));
        answered.map(|(partition, end)| (partition, end.map_err(|error| error.code().known()))).collect()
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
}
