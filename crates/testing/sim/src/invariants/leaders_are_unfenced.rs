//! A fenced broker leads nothing (KIP-631): in the image that fences a broker, no partition has it as its
//! leader.

use std::sync::Arc;

use chronik_metadata::image::MetadataImage;

use super::Violation;

pub(super) fn check(image: &Arc<MetadataImage>) -> Result<(), Violation> {
    for topic in image.state.topics() {
        for (index, partition) in topic.partitions.iter().filter(|(_, partition)| partition.has_leader()) {
            if image.state.broker(partition.leader).is_none_or(|broker| broker.fenced) {
                let what = format!("{}-{index} at {}: {partition:?}", topic.name, image.end);
                return Err(Violation::new("leaders are unfenced", what));
            }
        }
    }
    Ok(())
}
