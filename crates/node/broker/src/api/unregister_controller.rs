//! UnregisterController (94), version 0: removes the registration of a controller that has left the cluster.
//!
//! The response is sent once the change is committed. An unknown controller gets CONTROLLER_ID_NOT_REGISTERED, and the
//! active one INVALID_REQUEST.

use chronik_metadata::cluster::{CommandError, UnregisterController};

use crate::context::RequestContext;

super::serve!(UnregisterControllerRequest => async handle, else error_code, error_message);

async fn handle(context: &RequestContext, request: Request) -> Result<Response, CommandError> {
    let cluster = context.cluster();
    cluster.ask(UnregisterController { id: request.controller_id, active: cluster.node_id() }).await??;
    Ok(Response { error_message: None, ..Default::default() })
}
