//! DescribeCluster (60), versions 0-2.
//!
//! v1 selects brokers or controllers (KIP-919), v2 can include fenced brokers (KIP-1073). A broker listener describes
//! brokers and a controller listener describes controllers. Asking for the other type gets `MISMATCHED_ENDPOINT_TYPE`
//! (`INVALID_REQUEST` in v0), an unknown type `UNSUPPORTED_ENDPOINT_TYPE`. Controllers only answer users who may alter
//! the cluster.

use chronik_host::cluster::Cluster;
use chronik_state::acl::CLUSTER_NAME;
use chronik_types::acl::{Operation, ResourceType};
use chronik_types::{ErrorCode, NodeId};
use chronik_wire::Listener;
use chronik_wire::messages::describe_cluster_response::DescribeClusterBroker;
use chronik_wire::messages::{DescribeClusterRequest, DescribeClusterResponse};

use crate::client::Client;
use crate::context::RequestContext;

const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;

super::serve!(DescribeClusterRequest => handle);

fn handle(context: &RequestContext, request: DescribeClusterRequest) -> DescribeClusterResponse {
    let (cluster, client, version) = (context.cluster(), &context.client, context.header.version);
    let (served, name) = match client.peer.listener {
        Listener::Broker => (BROKERS, "BROKER"),
        Listener::Controller => (CONTROLLERS, "CONTROLLER"),
    };
    if client.peer.listener == Listener::Controller
        && let Err(code) = context.authorize_cluster(Operation::Alter)
    {
        return DescribeClusterResponse { error_code: code, ..Default::default() };
    }
    // Version 0 can only describe brokers.
    let asked = if version == 0 { BROKERS } else { request.endpoint_type };
    if asked != served {
        let mut response = mismatch(asked, name);
        if version == 0 {
            response.error_code = ErrorCode::InvalidRequest;
        }
        return response;
    }
    let state = &cluster.image().state;
    if served == CONTROLLERS && !state.is_empty() && !state.metadata_version().has_controller_registration() {
        let message =
            "Controllers register from metadata.version 3.7 on. Until then, connect to a broker instead.";
        let error_message = Some(message.into());
        return DescribeClusterResponse {
            error_code: ErrorCode::UnsupportedVersion,
            error_message,
            ..Default::default()
        };
    }
    let mut response =
        DescribeClusterResponse { cluster_id: cluster.cluster_id.clone(), ..Default::default() };
    if version >= 1 {
        response.endpoint_type = served;
    }
    if request.include_cluster_authorized_operations {
        response = DescribeClusterResponse {
            cluster_authorized_operations: context.permitted(ResourceType::Cluster, CLUSTER_NAME),
            ..response
        };
    }
    let nodes = match client.peer.listener {
        Listener::Broker => brokers(cluster, client, request.include_fenced_brokers && version >= 2),
        Listener::Controller => controllers(cluster, client),
    };
    let controller = match client.peer.listener {
        Listener::Broker => nodes.first().map_or(NodeId(-1), |broker| broker.broker_id),
        Listener::Controller => NodeId(cluster.quorum.leadership().leader.map_or(-1, |leader| leader.0)),
    };
    DescribeClusterResponse { controller_id: controller, brokers: nodes, ..response }
}

fn mismatch(asked: i8, served: &str) -> DescribeClusterResponse {
    let (code, message) = match asked {
        BROKERS | CONTROLLERS => {
            let wanted = if asked == BROKERS { "BROKER" } else { "CONTROLLER" };
            let message = format!(
                "The request was sent to an endpoint of type {served}, but we wanted an endpoint of type {wanted}"
            );
            (ErrorCode::MismatchedEndpointType, message)
        }
        other => (ErrorCode::UnsupportedEndpointType, format!("Unsupported endpoint type {other}")),
    };
    DescribeClusterResponse {
        error_code: code,
        error_message: Some(message.as_str().into()),
        ..Default::default()
    }
}

fn brokers(cluster: &Cluster, client: &Client, with_fenced: bool) -> Vec<DescribeClusterBroker> {
    let image = cluster.image();
    let mut found = Vec::new();
    for broker in image.state.brokers().filter(|broker| with_fenced || broker.is_active()) {
        let Some((host, port)) = client.address_of(cluster, &image.state, broker) else { continue };
        let described = DescribeClusterBroker {
            broker_id: broker.id,
            host,
            port: i32::from(port),
            rack: broker.rack.clone(),
            ..Default::default()
        };
        found.push(if with_fenced {
            DescribeClusterBroker { is_fenced: broker.fenced, ..described }
        } else {
            described
        });
    }
    found
}

fn controllers(cluster: &Cluster, client: &Client) -> Vec<DescribeClusterBroker> {
    let image = cluster.image();
    let mut found = Vec::new();
    for controller in image.state.controllers() {
        let mut endpoints = controller.endpoints.iter();
        let Some(endpoint) = endpoints.find(|endpoint| endpoint.name == client.peer.listener_name) else {
            continue;
        };
        found.push(DescribeClusterBroker {
            broker_id: controller.id,
            host: endpoint.host.clone(),
            port: i32::from(endpoint.port),
            ..Default::default()
        });
    }
    found
}
