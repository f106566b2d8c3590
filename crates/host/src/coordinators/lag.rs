//! Metrics of the groups that this broker coordinates: their number, and consumer lag.
//!
//! Lag is computed from the high watermark of this broker's own replica; without a replica, only the committed offset
//! is reported. The number of series is capped to keep a scrape cheap.

use std::collections::BTreeMap;

use chronik_coordinator::group::Groups;
use chronik_runtime::metrics::Progress;
use chronik_types::{Name, PartitionIndex};

use super::Coordinators;

/// The most (group, partition) pairs on the metrics page.
const NAMED_MAX: usize = 10_000;

/// Adds a shard's committed offsets to `named`, up to [`NAMED_MAX`] in total. Returns how many offsets the shard has.
fn committed(groups: &Groups, named: &mut Vec<Progress>) -> usize {
    let mut count = 0;
    for (group, offsets) in groups.state().groups_with_offsets() {
        count += offsets.len();
        let room = NAMED_MAX.saturating_sub(named.len());
        named.extend(offsets.iter().take(room).map(|(topic, partition, value)| Progress {
            group: group.clone(),
            topic: topic.clone(),
            partition: partition.0,
            committed: value.offset.0,
            lag: None,
        }));
    }
    count
}

impl Coordinators {
    /// Returns how often the epoch of a streams group was bumped since the last call.
    pub(crate) fn take_streams_rebalances(&self) -> u64 {
        let shards = self.engine.shards::<Groups>().all();
        shards.iter().filter_map(|shard| shard.inspect(Groups::take_streams_rebalances)).sum()
    }

    /// Counts the groups by type and state.
    pub(crate) fn count_groups(&self) -> BTreeMap<(Name, Name), i64> {
        let mut counts = BTreeMap::new();
        for shard in self.engine.shards::<Groups>().all() {
            for group in shard.inspect(Groups::all_groups).unwrap_or_default() {
                *counts.entry((group.group_type, group.group_state)).or_default() += 1;
            }
        }
        counts
    }

    /// Returns the committed offset and lag per group and partition, and how many were omitted because of the cap.
    pub fn progress_of_groups(&self) -> (Vec<Progress>, usize) {
        let mut named = Vec::new();
        let mut count = 0;
        for shard in self.engine.shards::<Groups>().all() {
            count += shard.inspect(|groups| committed(groups, &mut named)).unwrap_or(0);
        }
        let left_out = count - named.len();
        let image = self.cluster.image();
        let progress = |committed: Progress| {
            let replica = image
                .state
                .topic_id(&committed.topic)
                .and_then(|id| self.replicas.partitions.get(id, PartitionIndex(committed.partition)))
                .and_then(|partition| partition.view());
            let lag = replica.map(|replica| (replica.high_watermark.0 - committed.committed).max(0));
            Progress { lag, ..committed }
        };
        (named.into_iter().map(progress).collect(), left_out)
    }
}
