//! Listener configuration: the `name://host:port` lists, each listener's security protocol, and the advertised
//! addresses.
//!
//! Follows Kafka's `SocketServerConfigs.listenerListToEndPoints` and the cross-checks in `KafkaConfig`, for brokers,
//! controllers and combined nodes. Host names are not resolved here.

use std::fmt;
use std::sync::Arc;

use super::setting::{FileReader, Known};
use super::{ConfigError, Layers, Lookup};

/// The security protocol of a listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SecurityProtocol {
    /// Neither encryption nor authentication.
    Plaintext,
    /// TLS.
    Ssl,
    /// SASL without encryption.
    SaslPlaintext,
    /// SASL over TLS.
    SaslSsl,
}

impl SecurityProtocol {
    /// Kafka's name, such as `SASL_SSL`.
    pub fn name(self) -> &'static str {
        match self {
            SecurityProtocol::Plaintext => "PLAINTEXT",
            SecurityProtocol::Ssl => "SSL",
            SecurityProtocol::SaslPlaintext => "SASL_PLAINTEXT",
            SecurityProtocol::SaslSsl => "SASL_SSL",
        }
    }

    /// The number in metadata records and RPCs (`SecurityProtocol.id`).
    pub fn code(self) -> i16 {
        match self {
            SecurityProtocol::Plaintext => 0,
            SecurityProtocol::Ssl => 1,
            SecurityProtocol::SaslPlaintext => 2,
            SecurityProtocol::SaslSsl => 3,
        }
    }

    /// The inverse of [`SecurityProtocol::name`], ignoring case.
    pub fn from_name(name: &str) -> Option<Self> {
        let all = [Self::Plaintext, Self::Ssl, Self::SaslPlaintext, Self::SaslSsl];
        all.into_iter().find(|protocol| protocol.name().eq_ignore_ascii_case(name))
    }
}

/// One address with its listener's name and protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// The listener's name, in upper case as Kafka keeps it.
    pub listener: Arc<str>,
    /// Host name or address; IPv6 without brackets; empty means every interface.
    pub host: Arc<str>,
    /// The port; 0 lets the system choose one.
    pub port: u16,
    /// The listener's security protocol.
    pub protocol: SecurityProtocol,
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.host.contains(':') {
            write!(f, "{}://[{}]:{}", self.listener, self.host, self.port)
        } else {
            write!(f, "{}://{}:{}", self.listener, self.host, self.port)
        }
    }
}

/// All listeners of a node, split by role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListenerConfig {
    /// The listeners for clients and other brokers; empty on a controller-only node.
    pub broker: Vec<Endpoint>,
    /// The controller listeners; empty on a broker-only node.
    pub controller: Vec<Endpoint>,
    /// The advertised addresses of `broker`. The caller must replace an empty host with the machine's host name.
    pub advertised_broker: Vec<Endpoint>,
    /// The advertised addresses of `controller`.
    pub advertised_controller: Vec<Endpoint>,
    /// The names of the broker listeners whose host in `advertised_broker` is empty.
    pub unadvertised: Vec<Arc<str>>,
    /// The listener that brokers use among themselves.
    pub inter_broker: Arc<str>,
    /// The security protocol of the inter-broker listener.
    pub inter_broker_protocol: SecurityProtocol,
    /// The names in `controller.listener.names`, in order; the first is the one that brokers and controllers connect
    /// to.
    pub controller_names: Vec<Arc<str>>,
    /// The protocol of the first controller listener (for a broker that only connects to it).
    pub controller_protocol: SecurityProtocol,
}

impl ListenerConfig {
    /// Reads `listeners` and the related keys.
    ///
    /// # Errors
    /// A value is malformed, or two keys contradict each other.
    pub fn resolve(
        file: &dyn Lookup,
        is_broker: bool,
        is_controller: bool,
    ) -> Result<ListenerConfig, ConfigError> {
        let read = FileReader(file);
        let controller_names = upper(&read.required_list("controller.listener.names")?);
        let protocols = protocol_map(file, &controller_names)?;
        let all = endpoints("listeners", &read.list("listeners")?, &protocols)?;
        let (controller, broker): (Vec<_>, Vec<_>) =
            all.into_iter().partition(|endpoint| controller_names.contains(&endpoint.listener));
        check_roles(is_broker, is_controller, &broker, &controller)?;
        let advertised = endpoints("advertised.listeners", &read.list("advertised.listeners")?, &protocols)?;
        let (advertised_broker, advertised_controller) =
            advertise(&broker, &controller, advertised, &controller_names)?;
        let is_unadvertised = |endpoint: &&Endpoint| endpoint.host.is_empty();
        let unadvertised = advertised_broker
            .iter()
            .filter(is_unadvertised)
            .map(|endpoint| endpoint.listener.clone())
            .collect();
        let inter_broker = inter_broker(file, &protocols, is_broker, &advertised_broker)?;
        let inter_broker_protocol =
            protocol_of(&inter_broker, &protocols).unwrap_or(SecurityProtocol::Plaintext);
        let controller_protocol = protocol_of(&controller_names[0], &protocols)?;
        Ok(ListenerConfig {
            broker,
            controller,
            advertised_broker,
            advertised_controller,
            unadvertised,
            inter_broker,
            inter_broker_protocol,
            controller_names,
            controller_protocol,
        })
    }

    /// Like `resolve`, with the roles taken from `process.roles`.
    pub(super) fn of_file(file: &dyn Lookup) -> Result<ListenerConfig, ConfigError> {
        let roles = FileReader(file).required_list("process.roles")?;
        let has = |role: &str| roles.iter().any(|known| **known == *role);
        ListenerConfig::resolve(file, has("broker"), has("controller"))
    }

    /// Returns the effective listeners, after applying the node's dynamic `listeners` and
    /// `listener.security.protocol.map` (KIP-226).
    ///
    /// # Errors
    /// The dynamic values are invalid, or they change the inter-broker listener or a controller listener.
    pub fn in_force(layers: &Layers<'_>) -> Result<ListenerConfig, ConfigError> {
        let started = Self::of_file(layers.file)?;
        let now = Self::of_file(&WithDynamicListeners(layers))?;
        let between_nodes = |all: &ListenerConfig| {
            let of_brokers =
                all.broker.iter().find(|endpoint| endpoint.listener == all.inter_broker).cloned();
            (of_brokers, all.controller.clone(), all.controller_protocol)
        };
        if between_nodes(&started) != between_nodes(&now) {
            return Err(conflict(format!(
                "listeners and listener.security.protocol.map must keep the controller listeners and the inter-broker \
                 listener {} as the node was started with them; change those in its file, and restart it",
                started.inter_broker
            )));
        }
        Ok(now)
    }
}

/// The static configuration, overlaid with the dynamic values of `listeners` and `listener.security.protocol.map`.
struct WithDynamicListeners<'a>(&'a Layers<'a>);

impl Lookup for WithDynamicListeners<'_> {
    fn get(&self, name: &str) -> Option<&str> {
        let is_dynamic = matches!(name, "listeners" | "listener.security.protocol.map");
        if is_dynamic && let Some(value) = self.0.broker.get(name) {
            return Some(value);
        }
        self.0.file.get(name)
    }
}

type Protocols = [(Arc<str>, SecurityProtocol)];

/// Parses `listener.security.protocol.map`. If the key is unset, controller listeners default to PLAINTEXT.
fn protocol_map(
    file: &dyn Lookup,
    controller_names: &[Arc<str>],
) -> Result<Vec<(Arc<str>, SecurityProtocol)>, ConfigError> {
    const NAME: &str = "listener.security.protocol.map";
    let text = FileReader(file).text(NAME)?.unwrap_or_default();
    let mut map = Vec::new();
    for entry in text.split(',').map(str::trim).filter(|entry| !entry.is_empty()) {
        let Some((listener, protocol)) = entry.rsplit_once(':') else {
            return Err(conflict(format!("{NAME}: {entry} is not of the form listener:protocol")));
        };
        let Some(known) = SecurityProtocol::from_name(protocol.trim()) else {
            return Err(conflict(format!(
                "{NAME}: {protocol} is not PLAINTEXT, SSL, SASL_PLAINTEXT or SASL_SSL"
            )));
        };
        map.push((Arc::from(listener.trim().to_uppercase()), known));
    }
    if file.get(NAME).is_none() {
        for listener in controller_names {
            if !map.iter().any(|(known, _)| known == listener) {
                map.push((listener.clone(), SecurityProtocol::Plaintext));
            }
        }
    }
    Ok(map)
}

fn protocol_of(listener: &str, protocols: &Protocols) -> Result<SecurityProtocol, ConfigError> {
    protocols.iter().find(|(known, _)| **known == *listener).map(|(_, protocol)| *protocol).ok_or_else(|| {
        conflict(format!("listener {listener} has no protocol; name it in listener.security.protocol.map"))
    })
}

fn endpoints(key: &str, list: &[Arc<str>], protocols: &Protocols) -> Result<Vec<Endpoint>, ConfigError> {
    let fail = |reason: String| conflict(format!("{key}={}: {reason}", list.join(",")));
    let mut all: Vec<Endpoint> = Vec::new();
    for text in list {
        let endpoint = parse_endpoint(text, protocols).map_err(|error| fail(error.to_string()))?;
        if all.iter().any(|other| other.listener == endpoint.listener) {
            return Err(fail("two listeners have one name".to_owned()));
        }
        let clash = |other: &Endpoint| {
            other.port == endpoint.port && endpoint.port != 0 && !two_families(other, &endpoint)
        };
        if key == "listeners" && all.iter().any(clash) {
            return Err(fail("two listeners have one port".to_owned()));
        }
        all.push(endpoint);
    }
    Ok(all)
}

/// Whether one endpoint has an IPv4 and the other an IPv6 address, in which case they may share a port.
fn two_families(a: &Endpoint, b: &Endpoint) -> bool {
    let family =
        |endpoint: &Endpoint| endpoint.host.parse::<std::net::IpAddr>().ok().map(|address| address.is_ipv6());
    matches!((family(a), family(b)), (Some(one), Some(other)) if one != other)
}

fn check_roles(
    is_broker: bool,
    is_controller: bool,
    broker: &[Endpoint],
    controller: &[Endpoint],
) -> Result<(), ConfigError> {
    let fault = if is_controller && controller.is_empty() {
        "this node is a controller, but none of its listeners is in controller.listener.names"
    } else if !is_controller && !controller.is_empty() {
        "this node is no controller, but one of its listeners is in controller.listener.names"
    } else if !is_broker && !broker.is_empty() {
        "this node is no broker, but one of its listeners is not in controller.listener.names"
    } else if is_broker && broker.is_empty() {
        "clients cannot reach this broker: it advertises no listener outside controller.listener.names"
    } else {
        return Ok(());
    };
    Err(conflict(fault.to_owned()))
}

/// Computes the advertised broker and controller addresses from `advertised.listeners`. If that key is unset, the
/// broker listeners advertise the addresses that they bind. So does each controller listener that the key omits. Kafka
/// refuses to start if such a bind address is a wildcard; we leave the host empty, to be filled in later.
fn advertise(
    broker: &[Endpoint],
    controller: &[Endpoint],
    advertised: Vec<Endpoint>,
    controller_names: &[Arc<str>],
) -> Result<(Vec<Endpoint>, Vec<Endpoint>), ConfigError> {
    let explicit = !advertised.is_empty();
    let (for_controllers, for_brokers): (Vec<_>, Vec<_>) =
        advertised.into_iter().partition(|endpoint| controller_names.contains(&endpoint.listener));
    let own = |endpoint: &Endpoint| match &*endpoint.host {
        "0.0.0.0" | "::" => Endpoint { host: "".into(), ..endpoint.clone() },
        _ => endpoint.clone(),
    };
    let to_brokers = if explicit { for_brokers } else { broker.iter().map(own).collect() };
    if let Some(endpoint) =
        to_brokers.iter().chain(&for_controllers).find(|e| matches!(&*e.host, "0.0.0.0" | "::"))
    {
        return Err(conflict(format!(
            "clients cannot connect to the advertised address {}; \
             set advertised.listeners={}://<host that clients can reach>:{}",
            endpoint.host, endpoint.listener, endpoint.port
        )));
    }
    if !broker.is_empty() && to_brokers.is_empty() {
        return Err(conflict(
            "clients cannot reach this broker: it advertises no listener outside controller.listener.names"
                .to_owned(),
        ));
    }
    let advertised_of =
        |e: &Endpoint| for_controllers.iter().find(|other| other.listener == e.listener).cloned();
    let to_controllers = controller.iter().map(|e| advertised_of(e).unwrap_or_else(|| own(e))).collect();
    Ok((to_brokers, to_controllers))
}

fn inter_broker(
    file: &dyn Lookup,
    protocols: &Protocols,
    is_broker: bool,
    advertised: &[Endpoint],
) -> Result<Arc<str>, ConfigError> {
    let read = FileReader(file);
    let named = file.get("inter.broker.listener.name").is_some();
    if named && file.get("security.inter.broker.protocol").is_some() {
        return Err(conflict(
            "inter.broker.listener.name and security.inter.broker.protocol are both set; remove one"
                .to_owned(),
        ));
    }
    let name = if named {
        read.text("inter.broker.listener.name")?
    } else {
        read.text("security.inter.broker.protocol")?
    };
    let name: Arc<str> = name.unwrap_or_default().to_uppercase().into();
    if named && !protocols.iter().any(|(listener, _)| *listener == name) {
        return Err(conflict(format!(
            "inter.broker.listener.name is {name}, which listener.security.protocol.map lacks"
        )));
    }
    if is_broker && !advertised.iter().any(|endpoint| endpoint.listener == name) {
        let known: Vec<&str> = advertised.iter().map(|endpoint| &*endpoint.listener).collect();
        return Err(conflict(format!(
            "the inter-broker listener is {name}, but this broker advertises only {}; set inter.broker.listener.name",
            known.join(",")
        )));
    }
    Ok(name)
}

fn upper(names: &[Arc<str>]) -> Vec<Arc<str>> {
    names.iter().map(|name| Arc::from(name.to_uppercase())).collect()
}

fn conflict(text: String) -> ConfigError {
    ConfigError::Conflict(text)
}

/// Reads one `name://host:port`; `protocols` gives the protocol of a listener's name.
///
/// # Errors
/// The text has another form, or the listener has no protocol.
pub fn parse_endpoint(
    text: &str,
    protocols: &[(Arc<str>, SecurityProtocol)],
) -> Result<Endpoint, ConfigError> {
    let unreadable = || conflict(format!("{text} is not of the form name://host:port"));
    let (listener, address) = text.trim().split_once("://").ok_or_else(unreadable)?;
    let (host, port) = parse_address(address).ok_or_else(unreadable)?;
    let listener = listener.to_uppercase();
    let protocol = protocol_of(&listener, protocols)?;
    Ok(Endpoint { listener: listener.into(), host, port, protocol })
}

/// Reads `host:port`, with brackets around an IPv6 address.
pub fn parse_address(text: &str) -> Option<(Arc<str>, u16)> {
    let (host, port) = text.trim().rsplit_once(':')?;
    let port = port.parse().ok()?;
    let bare = host.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
    match bare {
        Some(address) => Some((address.into(), port)),
        None if host.contains([':', '/', '@', ' ']) => None,
        None => Some((host.into(), port)),
    }
}

/// Reads a key whose value is `host:port`.
pub(super) fn address(read: &FileReader<'_>, key: Known) -> Result<Option<(Arc<str>, u16)>, ConfigError> {
    match read.some_text(key.name)? {
        None => Ok(None),
        Some(text) => parse_address(&text).map(Some).ok_or_else(|| ConfigError::Invalid {
            name: key.name.to_owned(),
            value: text.to_string(),
            reason: "it must be of the form host:port".to_owned(),
        }),
    }
}
