//! Decides who may see the names of topics and groups on the metrics page, based on the request's host name and on the
//! authentication that the node requires of its clients.
//!
//! The `Host` header authenticates nothing, since any client can set it. Checking it only protects browsers: a foreign
//! page whose name resolves to this machine (DNS rebinding) cannot change the header.

use std::net::IpAddr;

use chronik_broker::Node;
use chronik_config::{BrokerConfig, Endpoint, NodeConfig};
use chronik_console::host;
use hyper::http::request::Parts;

/// Whether the node authenticates or authorizes clients. If so, it shows names only to `chronik.metrics.networks`.
pub fn is_secured(options: &NodeConfig, config: &BrokerConfig) -> bool {
    let authenticates =
        |listener: &Endpoint| listener.protocol.has_sasl() || config.security.requires_certificate(listener);
    options.authorizer.is_some() || options.listeners.broker.iter().any(authenticates)
}

/// Returns whether the request may see the metrics that name topics and groups.
pub(crate) fn may_see_names(node: &Node, request: &Parts, from: IpAddr) -> bool {
    let options = node.options();
    // Do not trust `from` behind a proxy, such as an Ingress for the console: it is then the proxy's address.
    let is_direct = !["forwarded", "x-forwarded-for"].iter().any(|name| request.headers.contains_key(*name));
    options.is_own_host(host(request))
        && (!is_secured(options, &node.config())
            || is_direct && options.metrics_networks.iter().any(|network| network.contains(from)))
}
