//! DescribeCluster (60), versions 0-2.
//!
//! v1 selects brokers or controllers (KIP-919), v2 can include fenced brokers (KIP-1073). A broker listener describes
//! brokers and a controller listener describes controllers. Asking for the other type gets `MISMATCHED_ENDPOINT_TYPE`
//! (`INVALID_REQUEST` in v0), an unknown type `UNSUPPORTED_ENDPOINT_TYPE`. Controllers only answer users who may alter
//! the cluster.

use chronik_broker_core::cluster::Cluster;
use chronik_metadata::acl::CLUSTER_NAME;
use chronik_metadata::cluster::CommandError;
use chronik_types::acl::{Operation, ResourceType};
use chronik_types::{ErrorCode, NodeId};
use chronik_wire::Listener;
use chronik_wire::messages::describe_cluster_response::DescribeClusterBroker;

use crate::client::Client;
use crate::context::RequestContext;

const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;

super::serve!(DescribeClusterRequest => handle, else error_code, error_message);

fn handle(context: &RequestContext, request: Request) -> Result<Response, CommandError> {
    let cluster = context.cluster();
    let served = if context.client.peer.listener == Listener::Broker { BROKERS } else { CONTROLLERS };
    if served == CONTROLLERS {
        cluster.quorum.note_asker(&context.header.client_id);
        context.authorize_cluster(Operation::Alter)?;
    }
    if request.endpoint_type != served {
        return Err(mismatch(request.endpoint_type, context.header.version));
    }
    let state = &cluster.image().state;
    if served == CONTROLLERS && !state.is_empty() && !state.metadata_version().has_controller_registration() {
        let message =
            "Controllers register from metadata.version 3.7 on. Until then, connect to a broker instead.";
        return Err(CommandError::new(ErrorCode::UnsupportedVersion, message));
    }
    let mut response =
        Response { endpoint_type: served, cluster_id: cluster.cluster_id.clone(), ..Default::default() };
    if request.include_cluster_authorized_operations {
        response.cluster_authorized_operations = context.permitted(ResourceType::Cluster, CLUSTER_NAME);
    }
    if served == BROKERS {
        response.brokers = brokers(cluster, &context.client, request.include_fenced_brokers);
        response.controller_id = response.brokers.first().map_or(NodeId::NONE, |broker| broker.broker_id);
    } else {
        response.brokers = controllers(cluster, &context.client);
        response.controller_id = cluster.quorum.leadership().leader.unwrap_or(NodeId::NONE);
    }
    Ok(response)
}

/// Returns the error for a request whose endpoint type (brokers or controllers) is not the one that this listener
/// describes.
fn mismatch(asked: i8, version: i16) -> CommandError {
    let code = if version == 0 { ErrorCode::InvalidRequest } else { ErrorCode::MismatchedEndpointType };
    match asked {
        BROKERS => CommandError::new(
            code,
            "This is a controller's listener. Connect to a broker to list the brokers.",
        ),
        CONTROLLERS => CommandError::new(
            code,
            "This is a broker's listener. Connect to a controller to list the controllers.",
        ),
        other => CommandError::new(
            ErrorCode::UnsupportedEndpointType,
            format!("There is no endpoint type {other}."),
        ),
    }
}

fn brokers(cluster: &Cluster, client: &Client, with_fenced: bool) -> Vec<DescribeClusterBroker> {
    let state = &cluster.image().state;
    let found = state.brokers().filter(|broker| with_fenced || broker.is_active()).filter_map(|broker| {
        let (host, port) = client.address_of(cluster, state, broker)?;
        let rack = broker.rack.clone();
        Some(DescribeClusterBroker {
            broker_id: broker.id,
            host,
            port: port.into(),
            rack,
            is_fenced: broker.fenced,
        })
    });
    found.collect()
}

fn controllers(cluster: &Cluster, client: &Client) -> Vec<DescribeClusterBroker> {
    let state = &cluster.image().state;
    let found = state.controllers().filter_map(|controller| {
        let at = controller.endpoints.iter().find(|endpoint| endpoint.name == client.peer.listener_name)?;
        let host = at.host.clone();
        Some(DescribeClusterBroker {
            broker_id: controller.id,
            host,
            port: at.port.into(),
            ..Default::default()
        })
    });
    found.collect()
}
