//! BrokerRegistration (62), versions 0-4: a broker process registers with the controller (KIP-631).
//!
//! v1 adds the ZooKeeper migration flag, v2 the log directories (KIP-858), v3 the broker epoch of the last clean
//! shutdown (KIP-966), v4 features that start at level 0. The response carries the new broker epoch.

use std::sync::Arc;

use chronik_metadata::cluster::RegisterBroker;
use chronik_types::ErrorCode;
use chronik_wire::messages::{BrokerRegistrationRequest, BrokerRegistrationResponse};

use crate::cluster::{Cluster, ControllerRequest};

impl ControllerRequest for BrokerRegistrationRequest {
    async fn decide(self, cluster: Arc<Cluster>) -> BrokerRegistrationResponse {
        let refused = |error_code| BrokerRegistrationResponse { error_code, ..Default::default() };
        let broker = self.broker_id;
        if self.is_migrating_zk_broker {
            tracing::info!(broker = %broker.0, "a broker that still uses ZooKeeper was not registered");
            return refused(ErrorCode::BrokerIdNotRegistered);
        }
        if self.cluster_id == cluster.cluster_id && !cluster.quorum.continues(self.history.as_deref()) {
            return refused(ErrorCode::NotController);
        }
        let (endpoints, features) = super::registered!(self);
        let command = RegisterBroker {
            id: broker,
            cluster_id: self.cluster_id.to_string(),
            incarnation: self.incarnation_id,
            endpoints,
            features,
            rack: self.rack,
            log_dirs: self.log_dirs,
            previous_epoch: self.previous_broker_epoch,
            killed_epoch: self.killed_broker_epoch,
            session_is_valid: false,
        };
        match cluster.quorum.register(command, self.incarnation_id == cluster.incarnation).await {
            Ok(Ok(broker_epoch)) => BrokerRegistrationResponse { broker_epoch, ..Default::default() },
            Ok(Err(error)) => {
                tracing::info!(broker = %broker.0, refused = ?error, "a broker was not registered");
                refused(error.code)
            }
            Err(code) => refused(code),
        }
    }
}
