//! ControllerRegistration (70), version 0: a controller process registers its addresses (KIP-919).

use std::sync::Arc;

use chronik_state::cluster::RegisterController;
use chronik_state::records::{EndpointRecord, FeatureRangeRecord};
use chronik_types::Name;
use chronik_wire::messages::controller_registration_request::{Feature, Listener};
use chronik_wire::messages::{ControllerRegistrationRequest, ControllerRegistrationResponse};

use crate::cluster::{Cluster, ControllerRequest};

impl ControllerRequest for ControllerRegistrationRequest {
    async fn decide(self, cluster: Arc<Cluster>) -> ControllerRegistrationResponse {
        let endpoint = |listener: Listener| EndpointRecord {
            name: listener.name.clone(),
            host: listener.host.clone(),
            port: listener.port,
            security_protocol: listener.security_protocol,
            ..EndpointRecord::default()
        };
        let feature = |feature: Feature| FeatureRangeRecord {
            name: feature.name.clone(),
            min_supported_version: feature.min_supported_version,
            max_supported_version: feature.max_supported_version,
            ..FeatureRangeRecord::default()
        };
        let command = RegisterController {
            id: self.controller_id,
            incarnation: self.incarnation_id,
            zk_migration_ready: self.zk_migration_ready,
            endpoints: self.listeners.into_iter().map(endpoint).collect(),
            features: self.features.into_iter().map(feature).collect(),
        };
        let response = ControllerRegistrationResponse { error_message: None, ..Default::default() };
        match cluster.ask(command).await {
            Ok(Ok(())) => response,
            Ok(Err(refused)) => ControllerRegistrationResponse {
                error_code: refused.code,
                error_message: refused.message.as_deref().map(Name::from),
                ..response
            },
            Err(code) => ControllerRegistrationResponse { error_code: code, ..response },
        }
    }
}
