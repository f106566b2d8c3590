//! ControllerRegistration (KIP-919).

use chronik_types::NodeId;
use uuid::Uuid;

use super::{Change, CommandError, Context, Decision};
use super::{check_features, too_old};
use crate::cluster::Controller;
use crate::records::{EndpointRecord, FeatureRangeRecord};

/// Registers a controller process.
#[derive(Clone, Debug, PartialEq)]
pub struct RegisterController {
    /// The controller's node id.
    pub id: NodeId,
    /// The incarnation id, unique to this run of the process.
    pub incarnation: Uuid,
    /// Left over from the migration off ZooKeeper.
    pub zk_migration_ready: bool,
    /// The controller's endpoints.
    pub endpoints: Vec<EndpointRecord>,
    /// The feature version ranges that the controller supports.
    pub features: Vec<FeatureRangeRecord>,
}

pub(super) fn decide(
    context: &Context<'_>,
    command: RegisterController,
) -> Decision<Change, Result<(), CommandError>> {
    if !context.state.metadata_version().has_controller_registration() {
        return Decision::reply(Err(too_old("Registering a controller", "3.7-IV0")));
    }
    if let Err(refused) = check_features(context, command.id, &command.features) {
        return Decision::reply(Err(refused));
    }
    let controller = Controller {
        id: command.id,
        incarnation: command.incarnation,
        zk_migration_ready: command.zk_migration_ready,
        endpoints: command.endpoints,
        features: command.features,
    };
    Decision { changes: vec![controller.to_change()], reply: Ok(()) }
}
