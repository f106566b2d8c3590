//! The controller's side of the tagged field `mirror_change` of IncrementalAlterConfigs (44).

use std::sync::Arc;

use chronik_metadata::cluster::{AlterMirror, Seed};
use chronik_metadata::mirror::{self, Refusal};
use chronik_types::Name;
use chronik_wire::messages::{IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse};

use crate::cluster::{Cluster, ControllerRequest};

/// Has the local controller decide a change, for a client's `principal` or else for this node.
pub async fn alter(
    cluster: Arc<Cluster>,
    principal: Option<Name>,
    change: &[u8],
) -> IncrementalAlterConfigsResponse {
    let refusals = match mirror::decode(change) {
        Err(message) => Ok(vec![Refusal { topic: String::new(), message }]),
        Ok(change) => {
            let command = AlterMirror { principal, change, seed: Seed(cluster.env.random()) };
            cluster.ask_and_await_brokers(command).await
        }
    };
    match refusals {
        Ok(refusals) => IncrementalAlterConfigsResponse {
            mirror_refusals: mirror::encode(&refusals),
            ..Default::default()
        },
        Err(mirror_error_code) => IncrementalAlterConfigsResponse { mirror_error_code, ..Default::default() },
    }
}

/// Brokers send this request only for its tagged field.
impl ControllerRequest for IncrementalAlterConfigsRequest {
    async fn decide(self, cluster: Arc<Cluster>) -> IncrementalAlterConfigsResponse {
        alter(cluster, None, &self.mirror_change).await
    }
}
