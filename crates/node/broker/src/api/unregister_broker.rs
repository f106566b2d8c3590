//! UnregisterBroker (64), version 0: permanently removes a broker from the cluster (KIP-500).
//!
//! The response is sent once the controller has committed the change. An unknown broker gets BROKER_ID_NOT_REGISTERED.

use chronik_metadata::cluster::{CommandError, UnregisterBroker};

use crate::context::RequestContext;

super::serve!(UnregisterBrokerRequest => async handle, else error_code, error_message);

async fn handle(context: &RequestContext, request: Request) -> Result<Response, CommandError> {
    context.cluster().ask_and_load(UnregisterBroker { id: request.broker_id }).await??;
    Ok(Response { error_message: None, ..Default::default() })
}
