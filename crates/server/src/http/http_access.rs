//! Decides who may see names on the metrics page, based on the request's host name and on the authentication that the
//! node requires of its clients.
//!
//! The `Host` header authenticates nothing, since any client can set it. Checking it only protects browsers: a foreign
//! page whose name resolves to this machine (DNS rebinding) cannot change the header.

use std::net::IpAddr;

use chronik_broker::Node;
use chronik_config::Endpoint;
use chronik_console::host;
use hyper::http::request::Parts;

/// Returns whether the request may see the metrics that name topics and groups.
pub(crate) fn may_see_names(node: &Node, request: &Parts, from: IpAddr) -> bool {
    let options = node.options();
    let config = node.config();
    let authenticates =
        |listener: &Endpoint| listener.protocol.has_sasl() || config.security.requires_certificate(listener);
    let is_restricted = options.authorizer.is_some() || options.listeners.broker.iter().any(authenticates);
    options.is_own_host(host(request))
        && (!is_restricted || options.metrics_networks.iter().any(|network| network.contains(from)))
}
