//! A partition has one leader in each of its leader epochs (KIP-101): a change of the leader is a change of the epoch.

use std::sync::Arc;

use chronik_metadata::image::MetadataImage;
use chronik_types::{LeaderEpoch, NodeId, PartitionIndex, SortedMap, TopicId};

use super::Violation;

/// The latest leader epoch and leader of each partition. Earlier epochs are not kept, since epochs never decrease.
#[derive(Default)]
pub(super) struct Leaders(SortedMap<(TopicId, PartitionIndex), (LeaderEpoch, NodeId)>);

impl Leaders {
    pub(super) fn check(&mut self, image: &Arc<MetadataImage>) -> Result<(), Violation> {
        for topic in image.state.topics() {
            for (index, partition) in &topic.partitions {
                let now = (partition.leader_epoch, partition.leader);
                let known = self.0.insert((topic.id, *index), now).filter(|known| known.0 == now.0);
                if let Some((epoch, leader)) = known.filter(|known| *known != now) {
                    let what = format!(
                        "{}-{index} at {}: {leader} led epoch {epoch}, now {partition:?}",
                        topic.name, image.end
                    );
                    return Err(Violation::new("one leader per partition and epoch", what));
                }
            }
        }
        Ok(())
    }
}
