//! ListConfigResources (74), versions 0-1 (KIP-1142; version 0 is ListClientMetricsResources of KIP-714).
//!
//! v0 lists client metrics subscriptions only; v1 lists the requested resource types, or all of them. Topics and
//! brokers are listed even without configuration, subscriptions and groups only if they have some. An unknown type gets
//! `UNSUPPORTED_VERSION`.

use chronik_metadata::cluster::{ClusterState, ResourceKind};
use chronik_types::ErrorCode;
use chronik_wire::messages::list_config_resources_response::ConfigResource;

use super::topics::listed;
use crate::context::RequestContext;

const ALL: [ResourceKind; 5] = [
    ResourceKind::Topic,
    ResourceKind::Broker,
    ResourceKind::BrokerLogger,
    ResourceKind::ClientMetrics,
    ResourceKind::Group,
];

super::serve!(ListConfigResourcesRequest => handle, else error_code);

fn handle(context: &RequestContext, request: Request) -> Result<Response, ErrorCode> {
    let kinds: Vec<ResourceKind> = match context.header.version {
        0 => vec![ResourceKind::ClientMetrics],
        _ if request.resource_types.is_empty() => ALL.to_vec(),
        _ => request.resource_types.iter().map(|&code| ResourceKind::from_code(code)).collect(),
    };
    if kinds.iter().any(|kind| matches!(kind, ResourceKind::Other(_))) {
        return Err(ErrorCode::UnsupportedVersion);
    }
    let image = context.cluster().image();
    let resources = ALL.into_iter().filter(|kind| kinds.contains(kind)).flat_map(|kind| {
        let resource =
            move |name: String| ConfigResource { resource_name: name.into(), resource_type: kind.code() };
        names(&image.state, kind).into_iter().map(resource)
    });
    Ok(Response { config_resources: resources.collect(), ..Default::default() })
}

fn names(state: &ClusterState, kind: ResourceKind) -> Vec<String> {
    match kind {
        ResourceKind::Topic => listed(state).map(|topic| topic.name.to_string()).collect(),
        ResourceKind::Broker | ResourceKind::BrokerLogger => {
            state.brokers().map(|broker| broker.id.to_string()).collect()
        }
        ResourceKind::ClientMetrics | ResourceKind::Group | ResourceKind::Other(_) => {
            state.configs_of(kind).map(|(name, _)| name.to_string()).collect()
        }
    }
}
