//! Answers the calls with which brokers and the operator complete the recovery of a quorum.

use std::sync::Arc;

use chronik_calls::{
    ClaimReplicas, ConfirmRecovery, DescribeRecovery, ExcludeFromRecovery, Recovery, Refusal, Reply,
};
use chronik_metadata::cluster::{AdvanceRecovery, ClusterState};
use chronik_types::{BrokerEpoch, PartitionIndex};

use super::stored_state::alter;
use crate::calls::Handlers;
use crate::cluster::{Cluster, ControllerRequest};

/// Registers the handlers of the quorum recovery calls.
pub fn add_handlers(cluster: &Arc<Cluster>, handlers: &mut Handlers) {
    handlers
        .add(cluster, |cluster, _, DescribeRecovery {}| async move { Ok(describe(&cluster.image().state)) });
    handlers.add(cluster, |cluster, _, call: ClaimReplicas| claim(cluster, call));
    handlers.add(cluster, |cluster, _, ExcludeFromRecovery { brokers }| {
        alter(cluster, AdvanceRecovery::Exclude(brokers.into_iter().collect()))
    });
    handlers.add(cluster, |cluster, _, ConfirmRecovery {}| alter(cluster, AdvanceRecovery::Confirm));
}

fn describe(state: &ClusterState) -> Option<Recovery> {
    let recovery = state.recovery()?;
    let waiting_partitions = state.leaderless().filter(|(.., it)| it.rare.awaits_recovery).count();
    let missing_brokers = if waiting_partitions > 0 {
        state.missing_brokers(&recovery).into_iter().collect()
    } else {
        Vec::new()
    };
    Some(Recovery {
        copy_written_ms: recovery.copy_written.0,
        is_confirmed: recovery.is_confirmed,
        waiting_partitions,
        missing_brokers,
        excluded_brokers: recovery.excluded.into_iter().collect(),
    })
}

async fn claim(cluster: Arc<Cluster>, call: ClaimReplicas) -> Result<(), Refusal> {
    let partitions = call.partitions.into_iter().map(|(id, index)| (id, PartitionIndex(index))).collect();
    let epoch = BrokerEpoch(call.broker_epoch);
    alter(cluster, AdvanceRecovery::Claim { broker: call.broker, epoch, partitions }).await
}

impl ControllerRequest for ClaimReplicas {
    async fn decide(self, cluster: Arc<Cluster>) -> Self::Response {
        Reply { result: claim(cluster, self).await }
    }
}
