//! UnregisterController (94), version 0: removes the registration of a controller that has left the cluster.
//!
//! The response is sent once the change is committed. An unknown controller gets CONTROLLER_ID_NOT_REGISTERED, and the
//! active one INVALID_REQUEST.

use chronik_host::controller::outcome;
use chronik_state::cluster::{CommandError, UnregisterController};
use chronik_wire::messages::{UnregisterControllerRequest, UnregisterControllerResponse};

use crate::context::RequestContext;

super::serve!(UnregisterControllerRequest => async handle);

async fn handle(
    context: RequestContext,
    request: UnregisterControllerRequest,
) -> UnregisterControllerResponse {
    let cluster = context.cluster();
    let result =
        cluster.ask(UnregisterController { id: request.controller_id, active: cluster.node_id() }).await;
    let (code, message) = outcome(&result.unwrap_or_else(|code| Err(CommandError::code(code))));
    UnregisterControllerResponse { error_code: code, error_message: message, ..Default::default() }
}
