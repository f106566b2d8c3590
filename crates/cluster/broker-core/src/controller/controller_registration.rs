//! ControllerRegistration (70), version 0: a controller process registers its addresses (KIP-919).

use std::sync::Arc;

use chronik_metadata::cluster::RegisterController;
use chronik_wire::messages::{ControllerRegistrationRequest, ControllerRegistrationResponse};

use crate::cluster::{Cluster, ControllerRequest};

impl ControllerRequest for ControllerRegistrationRequest {
    async fn decide(self, cluster: Arc<Cluster>) -> ControllerRegistrationResponse {
        let (endpoints, features) = super::registered!(self);
        let command = RegisterController {
            id: self.controller_id,
            incarnation: self.incarnation_id,
            zk_migration_ready: self.zk_migration_ready,
            endpoints,
            features,
        };
        let result = cluster.ask(command).await.unwrap_or_else(|code| Err(code.into()));
        let (error_code, error_message) = super::outcome(&result);
        ControllerRegistrationResponse { error_code, error_message, ..Default::default() }
    }
}
