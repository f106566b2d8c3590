//! BrokerRegistration (62), versions 0-4: a broker process registers with the controller (KIP-631).
//!
//! v1 adds the ZooKeeper migration flag, v2 the log directories (KIP-858), v3 the broker epoch of the last clean
//! shutdown (KIP-966), v4 features that start at level 0. The response carries the new broker epoch.

use std::sync::Arc;

use chronik_state::cluster::RegisterBroker;
use chronik_state::records::{EndpointRecord, FeatureRangeRecord};
use chronik_types::{BrokerEpoch, ErrorCode};
use chronik_wire::messages::{BrokerRegistrationRequest, BrokerRegistrationResponse};

use crate::cluster::{Cluster, ControllerRequest};

async fn register(cluster: Arc<Cluster>, request: BrokerRegistrationRequest) -> BrokerRegistrationResponse {
    if request.is_migrating_zk_broker {
        tracing::info!(broker = %request.broker_id.0, "a broker that still uses ZooKeeper was not registered");
        return BrokerRegistrationResponse {
            error_code: ErrorCode::BrokerIdNotRegistered,
            ..Default::default()
        };
    }
    let endpoint = |listener: chronik_wire::messages::broker_registration_request::Listener| EndpointRecord {
        name: listener.name.clone(),
        host: listener.host.clone(),
        port: listener.port,
        security_protocol: listener.security_protocol,
        ..EndpointRecord::default()
    };
    let feature =
        |feature: chronik_wire::messages::broker_registration_request::Feature| FeatureRangeRecord {
            name: feature.name.clone(),
            min_supported_version: feature.min_supported_version,
            max_supported_version: feature.max_supported_version,
            ..FeatureRangeRecord::default()
        };
    let command = RegisterBroker {
        id: request.broker_id,
        cluster_id: request.cluster_id.to_string(),
        incarnation: request.incarnation_id,
        endpoints: request.listeners.into_iter().map(endpoint).collect(),
        features: request.features.into_iter().map(feature).collect(),
        rack: request.rack,
        log_dirs: request.log_dirs,
        previous_epoch: request.previous_broker_epoch,
        session_is_valid: false,
    };
    match cluster.quorum.register(command).await {
        Ok(Ok(epoch)) => BrokerRegistrationResponse { broker_epoch: epoch, ..Default::default() },
        Ok(Err(refused)) => {
            tracing::info!(broker = %request.broker_id.0, ?refused, "a broker was not registered");
            BrokerRegistrationResponse {
                error_code: refused.code,
                broker_epoch: BrokerEpoch(-1),
                ..Default::default()
            }
        }
        Err(code) => BrokerRegistrationResponse {
            error_code: code,
            broker_epoch: BrokerEpoch(-1),
            ..Default::default()
        },
    }
}

impl ControllerRequest for BrokerRegistrationRequest {
    fn decide(self, cluster: Arc<Cluster>) -> impl Future<Output = BrokerRegistrationResponse> + Send {
        register(cluster, self)
    }
}
