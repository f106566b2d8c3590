//! The settings that the image `chronik-compat` derives for a compose service that configures no quorum. The node
//! becomes a broker and its own controller.

use anyhow::{Result, bail};

use super::{Container, on_all_interfaces};
use crate::settings::{Origin, Settings};

/// Variables of wurstmeister's image that are not read as keys. The image's start script creates the topics.
pub(super) const VARIABLES: [&str; 2] = ["KAFKA_ADVERTISED_HOST_NAME", "KAFKA_CREATE_TOPICS"];
/// Variables that hold a shell command, which wurstmeister's image runs to compute a setting. Chronik rejects them.
const COMMANDS: [&str; 4] = ["BROKER_ID_COMMAND", "HOSTNAME_COMMAND", "PORT_COMMAND", "RACK_COMMAND"];
/// The first port tried for the controller. It is not 9093, because compose files written for ZooKeeper often use that
/// and the next ports for brokers.
const CONTROLLER_PORT: u16 = 9190;

/// Adds defaults for the node's id, its listeners and its quorum, including a controller listener if it has none.
pub(super) fn add(container: &Container, settings: &mut Settings) -> Result<()> {
    let variable = |name: &str| container.variables.get(name).map(String::as_str);
    if let Some(name) = COMMANDS.into_iter().find(|name| variable(name).is_some()) {
        bail!("{name} is not run: remove it, and write its result into the KAFKA_ variables");
    }
    let given = settings.clone();
    let get = |key: &str| given.get(key).map(|(value, _)| value.trim()).filter(|value| !value.is_empty());
    let mut derive = |key: &str, value: String| settings.insert(key.to_owned(), (value, Origin::BuiltIn));
    let has_zookeeper = get("zookeeper.connect").is_some();

    let id = get("node.id").or(get("broker.id").filter(|id| *id != "-1")).unwrap_or("1");
    if get("node.id").is_none() {
        derive("node.id", id.to_owned());
    }
    // Kubernetes sets KAFKA_PORT to a URL.
    let port = variable("KAFKA_PORT").filter(|port| port.parse::<u16>().is_ok()).unwrap_or("9092");
    let listeners = match (get("listeners"), get("advertised.listeners")) {
        (Some(listeners), _) => listeners.to_owned(),
        // Bitnami's image has one listener on 9092, whatever it advertises.
        (None, Some(all)) if !container.is_bitnami || all.contains(',') => on_all_interfaces(all),
        (None, _) => format!("PLAINTEXT://:{port}"),
    };
    let is_apaches = !container.is_bitnami && !has_zookeeper && get("listeners").is_none();
    let host = variable("KAFKA_ADVERTISED_HOST_NAME").or(get("advertised.host.name"));
    if let Some(host) = host.or(is_apaches.then_some("localhost"))
        && get("advertised.listeners").is_none()
        && !listeners.contains(',')
        && let Some((name, own_port)) = listeners.split_once("://")
    {
        let port = variable("KAFKA_ADVERTISED_PORT").or(own_port.rsplit(':').next()).unwrap_or(port);
        derive("advertised.listeners", format!("{name}://{host}:{port}"));
    }
    if get("listeners").and(get("controller.listener.names")).is_some() || listeners.contains("CONTROLLER:") {
        derive("listeners", listeners);
        return Ok(());
    }
    // The controller listens on all interfaces if other brokers of the compose file may have to join. It stays on
    // localhost if the broker uses TLS, so that no port without TLS is exposed.
    let is_open = has_zookeeper && !given.keys().any(|key| key.contains("ssl.keystore"));
    let host = if is_open { "" } else { "localhost" };
    let port = (CONTROLLER_PORT..u16::MAX).find(|port| !listeners.contains(&format!(":{port}")));
    let port = port.unwrap_or(CONTROLLER_PORT);
    derive("listeners", format!("{listeners},CONTROLLER://{host}:{port}"));
    derive("controller.quorum.voters", format!("{id}@localhost:{port}"));
    if let Some(map) = get("listener.security.protocol.map").filter(|map| !map.contains("CONTROLLER:")) {
        derive("listener.security.protocol.map", format!("{map},CONTROLLER:PLAINTEXT"));
    }
    Ok(())
}
