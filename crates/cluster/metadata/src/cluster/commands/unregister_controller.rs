//! UnregisterController (94): removes a controller's registration.
//!
//! A feature can only be raised to a level that every registered controller supports, so the registration of a
//! controller that is gone would block upgrades. The voters are not changed, and a running controller registers again.

use chronik_types::{ErrorCode, NodeId};

use super::too_old;
use super::{Change, CommandError, Context, Decision};
use crate::records::UnregisterControllerRecord;

/// Removes a controller's registration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnregisterController {
    /// The controller to unregister.
    pub id: NodeId,
    /// The active controller, which decides.
    pub active: NodeId,
}

pub(super) fn decide(
    context: &Context<'_>,
    command: UnregisterController,
) -> Decision<Change, Result<(), CommandError>> {
    let UnregisterController { id, active } = command;
    let refused = |code, message: &str| Decision::reply(Err(CommandError::new(code, message)));
    if id == active {
        return refused(ErrorCode::InvalidRequest, "This is the active controller. Stop it first.");
    }
    if !context.state.metadata_version().has_controller_unregistration() {
        return Decision::reply(Err(too_old("Unregistering a controller", "4.4-IV2")));
    }
    if context.state.controller(id).is_none() {
        let message = format!("Controller {id} has not registered, or was removed already.");
        return refused(ErrorCode::ControllerIdNotRegistered, &message);
    }
    let record = UnregisterControllerRecord { controller_id: id, ..Default::default() };
    Decision { changes: vec![Change::new(record)], reply: Ok(()) }
}
