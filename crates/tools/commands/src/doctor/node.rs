//! Checks the cluster that a node's configuration belongs to, by connecting to one of the node's advertised addresses.

use anyhow::{Context, Result};
use chronik_admin::health::Finding;
use chronik_admin::{Address, Security};
use chronik_config::{Endpoint, Layers, SecurityConfig};
use chronik_config_loader::Loaded;

use super::cluster;
use crate::options::connect::Connect;

/// Checks the node's cluster, or only the quorum if the node is not a broker.
pub fn check(loaded: &Loaded, given: &Connect) -> Vec<Finding> {
    match connect_to(loaded, given) {
        Ok(connect) if loaded.node.is_broker => cluster::check(&connect),
        Ok(connect) => cluster::check_quorum(&connect),
        Err(error) => {
            vec![Finding::wrong(
                "cluster",
                format!("{error:#}"),
                "name the cluster with --bootstrap-server and --command-config",
            )]
        }
    }
}

/// Chooses a listener and credentials. If the user gave credentials, picks a listener with their protocol, preferring
/// client listeners. Otherwise uses the inter-node listener with the node's own credentials.
fn connect_to(loaded: &Loaded, given: &Connect) -> Result<Connect> {
    let listeners = &loaded.node.listeners;
    let (advertised, of_nodes) = if loaded.node.is_broker {
        (&listeners.advertised_broker, &listeners.inter_broker)
    } else {
        (&listeners.advertised_controller, &listeners.controller_names[0])
    };
    let is_of_nodes = |endpoint: &&Endpoint| endpoint.listener == *of_nodes;
    let (endpoint, security) = match given.security() {
        Some(security) => {
            let fitting = advertised.iter().filter(|endpoint| endpoint.protocol == security.protocol);
            (fitting.min_by_key(is_of_nodes), security)
        }
        None => {
            let all = SecurityConfig::resolve(&Layers { file: &loaded.file, ..Layers::none() });
            let own = all.listener(of_nodes).context("the node has no listener for other nodes")?;
            (advertised.iter().find(is_of_nodes), Security::of_listener((**own).clone())?)
        }
    };
    let endpoint = endpoint.filter(|endpoint| endpoint.port != 0);
    let endpoint =
        endpoint.with_context(|| format!("the node advertises no port with {}", security.protocol.name()))?;
    Ok(given.with_server(Address { host: endpoint.host.to_string(), port: endpoint.port }, security))
}
