//! Answers the calls about tiered storage.

use std::sync::Arc;

use chronik_broker_core::calls::Handlers;
use chronik_calls::{CheckObjectStore, DescribeTiering};
use chronik_types::{PartitionIndex, SortedSet};

use crate::Tiering;

pub(crate) fn add_handlers(service: &Arc<Tiering>, handlers: &mut Handlers) {
    handlers.add(service, |tiering, _, call| crate::undelete::move_segments(tiering, call));
    handlers
        .add(service, |tiering, _, CheckObjectStore {}| async move { Ok(tiering.try_store().await.err()) });
    handlers.add(service, |tiering, _, DescribeTiering { partitions }| async move {
        let image = tiering.cluster.image();
        let mut replicas = Vec::new();
        for (topic, indexes) in partitions {
            let find = |index| tiering.replicas.led_partition(&image, &topic, PartitionIndex(index)).ok();
            replicas.extend(SortedSet::from_iter(indexes).into_iter().filter_map(find));
        }
        Ok(tiering.describe(&replicas))
    });
}
