//! ControllerRegistration (KIP-919).

use chronik_types::{ErrorCode, NodeId};
use uuid::Uuid;

use super::{Change, CommandError, Context, Decision, compacted_tiering};
use crate::cluster::{Controller, KRAFT_VERSION};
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
        let message = "The current MetadataVersion is too old to support controller registrations.";
        return Decision::reply(Err(CommandError::new(ErrorCode::UnsupportedVersion, message)));
    }
    for (name, level) in context.state.features().filter(|(name, _)| &***name != KRAFT_VERSION) {
        let range = command.features.iter().find(|feature| feature.name == *name);
        let (min, max) =
            range.map_or((0, 0), |range| (range.min_supported_version, range.max_supported_version));
        if level < min || level > max {
            let message = format!(
                "Unable to register because the controller does not support finalized version {level} of {name}. The controller wants a version between {min} and {max}, inclusive."
            );
            return Decision::reply(Err(CommandError::new(ErrorCode::UnsupportedVersion, message)));
        }
    }
    if let Err(refused) = compacted_tiering::check_node(context, command.id, &command.features) {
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
