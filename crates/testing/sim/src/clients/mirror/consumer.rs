//! A `read_committed` consumer. The metadata of each offset commit records the cluster in which it was made.

use chronik_sim_operator::read::{EARLIEST, Fetched, LATEST, NOWHERE, Replica};
use chronik_sim_operator::wire::{GROUP, check, only};
use chronik_sim_operator::{Failure, Found, Wire};
use chronik_types::{ErrorCode, Offset, PartitionIndex, SortedMap};
use chronik_wire::messages::offset_commit_request::{OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use chronik_wire::messages::{OffsetCommitRequest, OffsetFetchRequest};

use super::Apps;
use crate::invariants::mirror::{Side, TOPIC};

#[derive(Default)]
pub(super) struct Consumer {
    positions: Option<SortedMap<PartitionIndex, Offset>>,
}

impl Consumer {
    /// Fetches from one partition, and commits what it has read.
    pub(super) async fn cycle(
        &mut self,
        apps: &Apps,
        wire: &mut Wire,
        side: Side,
        group: &str,
    ) -> Result<(), Failure> {
        let route = wire.route(TOPIC).await?;
        let positions = if let Some(positions) = &mut self.positions {
            positions
        } else {
            let offsets = committed(wire, group).await?;
            self.positions.insert(offsets.into_iter().map(|(index, (offset, _))| (index, offset)).collect())
        };
        let partition = apps.world.below(route.partitions.len() as u64) as usize;
        let at =
            Replica { route: &route, partition: partition as i32, address: &route.partitions[partition][0] };
        let partition_index = PartitionIndex(at.partition);
        let position = positions.entry(partition_index).or_default();
        let next = match wire.fetch(at, position.0, NOWHERE).await {
            Err(Failure::Refused(_, ErrorCode::OffsetOutOfRange)) => {
                *position = Offset(wire.offset(at, EARLIEST, true).await?);
                return Ok(());
            }
            fetched => Offset(fetched?.next),
        };
        if std::mem::replace(position, next) == next {
            return Ok(());
        }
        let outcome = commit(wire, side, group, partition_index, next).await;
        if group == super::watch::FOLLOWED {
            apps.history.lock().last_commit[side] = Some(apps.world.now());
        }
        outcome?;
        apps.lock().commits += 1;
        Ok(())
    }
}

/// Commits an offset in the cluster `side`. `wire` must be connected to that cluster.
///
/// # Errors
/// The coordinator does not answer, or refuses.
pub async fn commit(
    wire: &mut Wire,
    side: Side,
    group: &str,
    partition_index: PartitionIndex,
    committed_offset: Offset,
) -> Result<(), Failure> {
    let commit = OffsetCommitRequestPartition {
        partition_index,
        committed_offset,
        committed_metadata: Some(side.to_string().into()),
        ..Default::default()
    };
    let topics =
        vec![OffsetCommitRequestTopic { name: TOPIC.into(), partitions: vec![commit], ..Default::default() }];
    let coordinator = wire.coordinator(GROUP, group.into()).await?;
    let request = OffsetCommitRequest { group_id: group.into(), topics, ..Default::default() };
    let response = wire.call(&coordinator, 8, request).await?;
    check("OffsetCommit", only(only(response.topics)?.partitions)?.error_code)
}

/// Returns a group's offsets, each with the cluster in which it was committed.
///
/// # Errors
/// The coordinator does not answer, or refuses.
pub async fn committed(
    wire: &mut Wire,
    group: &str,
) -> Result<SortedMap<PartitionIndex, (Offset, Side)>, Failure> {
    let coordinator = wire.coordinator(GROUP, group.into()).await?;
    let request = OffsetFetchRequest { group_id: group.into(), topics: None, ..Default::default() };
    let response = wire.call(&coordinator, 7, request).await?;
    check("OffsetFetch", response.error_code)?;
    let offsets = response.topics.into_iter().flat_map(|topic| topic.partitions);
    Ok(offsets
        .filter_map(|it| Some((it.partition_index, (it.committed_offset, it.metadata?.parse().ok()?))))
        .collect())
}

/// Returns the start of each partition, and all its committed records.
///
/// # Errors
/// A request fails, or a transaction is open.
pub async fn read_all(wire: &mut Wire) -> Result<Vec<(Offset, Vec<Found>)>, Failure> {
    wire.reset();
    let route = wire.route(TOPIC).await?;
    let mut all = Vec::new();
    for (partition, address) in route.leaders() {
        let at = Replica { route: &route, partition, address };
        let start = wire.offset(at, EARLIEST, true).await?;
        let end = wire.offset(at, LATEST, true).await?;
        let mut records = Vec::new();
        let mut from = start;
        while from < end {
            let Fetched { records: found, next, .. } = wire.fetch(at, from, NOWHERE).await?;
            if std::mem::replace(&mut from, next) == next {
                return Err(Failure::Lost(format!(
                    "a transaction stays open at offset {from} of partition {partition}"
                )));
            }
            records.extend(found);
        }
        all.push((Offset(start), records));
    }
    Ok(all)
}
