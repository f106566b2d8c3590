//! AllocateProducerIds (67), version 0: a broker asks the controller for producer ids to hand out (KIP-730).

use std::sync::Arc;

use chronik_metadata::cluster::AllocateProducerIds;
use chronik_wire::messages::{AllocateProducerIdsRequest, AllocateProducerIdsResponse};

use super::code_of;
use crate::cluster::{Cluster, ControllerRequest};

impl ControllerRequest for AllocateProducerIdsRequest {
    async fn decide(self, cluster: Arc<Cluster>) -> AllocateProducerIdsResponse {
        let command = AllocateProducerIds { broker: self.broker_id, broker_epoch: self.broker_epoch };
        match code_of(cluster.ask(command).await) {
            Ok(block) => AllocateProducerIdsResponse {
                producer_id_start: block.first,
                producer_id_len: block.count,
                ..Default::default()
            },
            Err(code) => AllocateProducerIdsResponse { error_code: code, ..Default::default() },
        }
    }
}
