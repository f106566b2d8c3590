//! Chooses the ports of `chronik dev`. Each is bound from the moment it is chosen, so clusters that start at the same
//! time never take the same one.

use std::net::{Ipv4Addr, TcpListener};
use std::ops::Range;

use anyhow::{Context, Result};
use chronik_config::{BrokerConfig, Layers, NetworkConfig};
use chronik_server::{Held, hold};

use super::Arguments;

/// The first port tried for brokers.
pub const PORT: u16 = 9092;
/// The first port tried for the console.
pub const CONSOLE_PORT: u16 = 9404;
/// The first port tried for the schema registry.
pub const REGISTRY_PORT: u16 = 8081;
/// The first port tried for `chronik chaos`.
pub const CHAOS_PORT: u16 = 9504;
/// How many ports are tried.
const PORTS_TRIED: u16 = 1000;

/// The ports of a node's listeners.
#[derive(Clone, Copy)]
pub struct Ports {
    pub broker: u16,
    pub controller: u16,
    /// With `--expose`, the port of the inter-broker listener. Nodes need their own, because the host name that clients
    /// use may not resolve inside a container.
    pub internal: Option<u16>,
}

/// Reserves a port for each listener: the requested ones for brokers, and ephemeral ones for controllers.
pub fn hold_ports(arguments: &Arguments, held: &mut Vec<Held>) -> Result<Vec<Ports>> {
    let network = BrokerConfig::resolve(&Layers::none()).network;
    let mut next = match arguments.port {
        None => PORT..PORT.saturating_add(PORTS_TRIED),
        Some(0) => 0..0,
        Some(first) => first..first.saturating_add(arguments.nodes),
    };
    let address = arguments.bind_address();
    let mut ports = Vec::new();
    for _ in 0..arguments.nodes {
        let broker = match arguments.port {
            Some(0) => hold(address, 0, &network)?,
            None => first_free(address, &mut next, &network)?,
            Some(_) => {
                let port = next.next().context("--port: there are not enough ports after it")?;
                hold(address, port, &network).with_context(|| {
                    format!(
                        "listen on {address}:{port}: is a broker running there? Leave out --port to take free ports"
                    )
                })?
            }
        };
        let mut own = Held::new();
        let broker = keep(broker, &mut own)?;
        let mut on_loopback =
            || keep(hold(Ipv4Addr::LOCALHOST, 0, &network).context("find a free port")?, &mut own);
        let controller = on_loopback()?;
        let internal = arguments.expose.is_some().then(on_loopback).transpose()?;
        ports.push(Ports { broker, controller, internal });
        held.push(own);
    }
    Ok(ports)
}

/// Reserves a port for the console or the registry: the first free one from `first`.
pub fn hold_http(arguments: &Arguments, first: u16, held: &mut Held) -> Result<u16> {
    keep(hold_free(arguments.bind_address(), arguments.port != Some(0), first)?, held)
}

/// Adds a listener to `held`, and returns its port.
fn keep(listener: TcpListener, held: &mut Held) -> Result<u16> {
    let port = listener.local_addr()?.port();
    held.insert(port, listener);
    Ok(port)
}

/// Reserves the first free port from `first` if the port must be `predictable`, and otherwise an ephemeral port.
pub fn hold_free(address: Ipv4Addr, predictable: bool, first: u16) -> Result<TcpListener> {
    let network = BrokerConfig::resolve(&Layers::none()).network;
    if predictable {
        first_free(address, &mut (first..first.saturating_add(PORTS_TRIED)), &network)
    } else {
        hold(address, 0, &network)
    }
}

fn first_free(address: Ipv4Addr, ports: &mut Range<u16>, network: &NetworkConfig) -> Result<TcpListener> {
    let mut last = None;
    for port in ports {
        match hold(address, port, network) {
            Ok(listener) => return Ok(listener),
            Err(error) => last = Some(error),
        }
    }
    Err(last.context("no port is left")?.context("no free port was found: choose one with --port"))
}
