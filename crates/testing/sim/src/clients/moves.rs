//! An operator who moves the workload's partitions from broker to broker (KIP-455), and sometimes cancels a
//! move.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use chronik_types::{ErrorCode, NodeId, PartitionIndex};
use chronik_wire::messages::AlterPartitionReassignmentsRequest;
use chronik_wire::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};

use super::Clients;
use super::produce::topic;
use crate::client::{Lost, Session};
use crate::world::{CLIENTS, World};

const TIMEOUT_MS: i32 = 2_000;
const REPLICAS_MAX: u64 = 3;

impl Clients {
    /// Moves partitions until stopped; counts the started moves.
    pub async fn move_replicas(self, partitions: i32, brokers: Vec<NodeId>, moves: Arc<AtomicU64>) {
        while !self.is_stopping() {
            let pause = self.world.duration(Duration::from_millis(200), Duration::from_secs(4));
            self.world.sleep(CLIENTS, pause).await;
            self.does("move replicas");
            let mut session = self.open_any().await;
            let partition = self.world.below(partitions as u64) as i32;
            let replicas = (!self.world.chance(20)).then(|| draw(&self.world, &brokers));
            let is_move = replicas.is_some();
            if let Ok(ErrorCode::None) = reassign(&mut session, partition, replicas).await {
                moves.fetch_add(u64::from(is_move), Ordering::Relaxed);
            }
        }
    }
}

/// Picks one to [`REPLICAS_MAX`] random brokers, in random order.
fn draw(world: &World, brokers: &[NodeId]) -> Vec<NodeId> {
    let mut rest = brokers.to_vec();
    let count = 1 + world.below(REPLICAS_MAX.min(rest.len() as u64));
    (0..count).map(|_| rest.swap_remove(world.below(rest.len() as u64) as usize)).collect()
}

/// Reassigns a partition to `replicas`; `None` cancels the reassignment in progress.
pub(crate) async fn reassign(
    session: &mut Session,
    partition: i32,
    replicas: Option<Vec<NodeId>>,
) -> Result<ErrorCode, Lost> {
    let partition = ReassignablePartition { partition_index: PartitionIndex(partition), replicas };
    let topic = ReassignableTopic { name: topic(), partitions: vec![partition] };
    let request = AlterPartitionReassignmentsRequest {
        timeout_ms: TIMEOUT_MS,
        topics: vec![topic],
        ..Default::default()
    };
    let response = session.call(0, &request).await?;
    let each = response.responses.first().and_then(|topic| topic.partitions.first());
    Ok(each.map_or(response.error_code, |partition| partition.error_code))
}
