//! UnregisterBroker (64), version 0: permanently removes a broker from the cluster (KIP-500).
//!
//! The response is sent once the controller has committed the change. An unknown broker gets BROKER_ID_NOT_REGISTERED.

use chronik_host::controller::outcome;
use chronik_state::cluster::{CommandError, UnregisterBroker};
use chronik_wire::messages::{UnregisterBrokerRequest, UnregisterBrokerResponse};

use crate::context::RequestContext;

super::serve!(UnregisterBrokerRequest => async handle);

async fn handle(context: RequestContext, request: UnregisterBrokerRequest) -> UnregisterBrokerResponse {
    let cluster = context.cluster();
    let result = cluster.ask_and_load(UnregisterBroker { id: request.broker_id }).await;
    let (code, message) = outcome(&result.unwrap_or_else(|code| Err(CommandError::code(code))));
    UnregisterBrokerResponse { error_code: code, error_message: message, ..Default::default() }
}
