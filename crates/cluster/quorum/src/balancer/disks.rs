//! The health of a running broker, by disk and by replica.
//!
//! The metadata says which replicas are offline, whatever the cause: a failed, full or hanging disk, or a log that
//! cannot be opened. The balancer checks it at each load report of the broker, outside the quorum's lock. The check
//! visits the broker's partitions only while some of its replicas are out of sync, or one of its several volumes is
//! filling up.

use std::time::Duration;

use chronik_calls::balance::{DiskHealth, Report, Volumes};
use chronik_metadata::cluster::{ClusterState, Partition, PartitionKey, UNAVAILABLE_DIRECTORY};
use chronik_metadata::planner::Disk;
use chronik_types::{NodeId, SortedMap, uuid_from_text};

/// The health of a broker's disks as of its last load report.
#[derive(Default)]
pub(super) struct BrokerDisks {
    pub(super) health: DiskHealth,
    /// When each offline replica was first seen offline.
    offline_since: SortedMap<PartitionKey, Duration>,
    /// The number of the broker's volumes that are filling up.
    filling: usize,
    /// Whether another replica was lost, or another volume began to fill up, since the previous report.
    pub(super) has_worsened: bool,
}

/// Whether broker `id`'s replica of `partition` is out of the ISR and in a log directory that the broker cannot use.
pub(super) fn is_offline(state: &ClusterState, partition: &Partition, id: NodeId) -> bool {
    let located = || state.broker(id).zip(partition.directory(id));
    !partition.isr.contains(&id) && located().is_some_and(|(broker, at)| !broker.has_online_directory(at))
}

impl BrokerDisks {
    pub(super) fn offline_count(&self) -> usize {
        self.offline_since.len()
    }

    pub(super) fn needs_repair(&self) -> bool {
        self.filling > 0 || !self.health.lost.is_empty()
    }

    /// Returns the broker's disk health after a new `report`. `self` is the health as of the previous report.
    pub(super) fn next(
        &self,
        state: &ClusterState,
        report: &Report,
        volumes: Volumes,
        heal_delay: Duration,
        now: Duration,
    ) -> BrokerDisks {
        let id = report.broker;
        let mut offline_since = SortedMap::new();
        if state.load_of(id).lagging > 0 {
            for (topic, index, partition) in state.partitions_of(id) {
                if partition.has_leader() && is_offline(state, partition, id) {
                    let key = (topic.id, index);
                    offline_since.insert(key, self.offline_since.get(&key).copied().unwrap_or(now));
                }
            }
        }
        let lost = offline_since.iter().filter(|(_, since)| now.saturating_sub(**since) >= heal_delay);
        let lost = lost.map(|(key, _)| *key).collect();
        let health = DiskHealth { filling: replicas_of_filling(state, id, &volumes), volumes, lost };
        let whole = Disk::new(report.disks.total_bytes, report.disks.free_bytes);
        let filling = health.filling.len().max(usize::from(whole.is_filling()));
        let has_worsened = filling > self.filling
            || health.lost.iter().any(|key| self.health.lost.binary_search(key).is_err());
        BrokerDisks { health, offline_since, filling, has_worsened }
    }
}

/// Returns the replicas on each volume of broker `id` that is filling up ([`DiskHealth::filling`]).
///
/// A broker gives up the leaderships on a full disk by assigning those replicas to [`UNAVAILABLE_DIRECTORY`], so the
/// metadata no longer says where they are. They are attributed to the volume with the least free space.
fn replicas_of_filling(
    state: &ClusterState,
    id: NodeId,
    volumes: &Volumes,
) -> SortedMap<usize, Vec<PartitionKey>> {
    let all = volumes.online.iter().enumerate();
    let filling = all.filter(|(_, it)| Disk::new(it.total_bytes, it.free_bytes).is_filling());
    let mut replicas = SortedMap::<usize, Vec<PartitionKey>>::new();
    let fullest = filling.clone().min_by_key(|(_, volume)| volume.free_bytes);
    let Some((fullest, _)) = fullest else { return replicas };
    if volumes.online.len() == 1 {
        return replicas;
    }
    let mut positions = SortedMap::from([(UNAVAILABLE_DIRECTORY, fullest)]);
    for (at, volume) in filling {
        positions.extend(volume.directory_ids.iter().filter_map(|text| Some((uuid_from_text(text)?, at))));
    }
    for (topic, index, partition) in state.partitions_of(id) {
        if let Some(at) = partition.directory(id).and_then(|directory| positions.get(&directory)) {
            replicas.entry(*at).or_default().push((topic.id, index));
        }
    }
    replicas
}
