//! Access checks shared by the console and the metrics page, based on the request's host name and on the authentication
//! that the node requires of its clients.
//!
//! The `Host` header authenticates nothing, since any client can set it. Checking it only protects browsers: a foreign
//! page whose name resolves to this machine (DNS rebinding) cannot change the header.

use std::net::IpAddr;

use axum::http::header;
use axum::http::request::Parts;
use chronik_broker::Node;
use chronik_config::{BrokerConfig, ClientAuth, Endpoint};

/// Returns the host that the request was sent to, including its port.
pub fn host(request: &Parts) -> &str {
    let header = request.headers.get(header::HOST).and_then(|value| value.to_str().ok());
    header.or(request.uri.authority().map(|authority| authority.as_str())).unwrap_or_default()
}

/// Returns the host without its port: `localhost` for `localhost:9404`, `::1` for `[::1]:9404`.
pub fn host_name(request: &Parts) -> &str {
    let host = host(request);
    match host.strip_prefix('[') {
        Some(rest) => rest.split(']').next().unwrap_or_default(),
        None => host.split(':').next().unwrap_or_default(),
    }
}

/// Returns whether clients of the listener must present a certificate.
pub fn requires_certificate(config: &BrokerConfig, listener: &Endpoint) -> bool {
    let security = config.security.listener(&listener.listener);
    listener.protocol.has_tls()
        && security.is_none_or(|security| security.tls.client_auth == ClientAuth::Required)
}

/// Returns whether the request may see the metrics that name topics and groups.
pub fn may_see_names(node: &Node, request: &Parts, from: IpAddr) -> bool {
    let (options, config) = (node.options(), node.config());
    let authenticates =
        |listener: &Endpoint| listener.protocol.has_sasl() || requires_certificate(&config, listener);
    let is_restricted = options.authorizer.is_some() || options.listeners.broker.iter().any(authenticates);
    options.is_own_host(host(request))
        && (!is_restricted || options.metrics_networks.iter().any(|network| network.contains(from)))
}
