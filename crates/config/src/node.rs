//! A node's identity and addresses: the keys that need a restart to change, validated against each other.
//!
//! The checks and messages follow `KafkaConfig.validateValues`, with one difference: a controller with neither
//! `controller.quorum.voters` nor `controller.quorum.bootstrap.servers` forms a single-node quorum.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use chronik_types::{Network, NodeId, uuid_from_text};

use super::RegistryConfig;
use super::checks::check_values;
use super::layers::{FileReader, missing};
use super::listener::parse_address;
use super::log_dirs::absolute;
use super::{
    AuthorizerConfig, ConfigError, Layers, ListenerConfig, Lookup, QuorumConfig, TelemetryConfig, TierConfig,
};

/// The node's identity and addresses: read-only keys, checked against each other.
#[derive(Clone, Debug, PartialEq)]
pub struct NodeConfig {
    /// `node.id`.
    pub node_id: NodeId,
    /// `process.roles` contains `broker`.
    pub is_broker: bool,
    /// `process.roles` contains `controller`.
    pub is_controller: bool,
    /// `cluster.id`: the id with which empty directories are formatted. Directories that are already formatted must
    /// match it.
    pub cluster_id: Option<Arc<str>>,
    /// `broker.rack`.
    pub rack: Option<Arc<str>>,
    /// The listeners and their advertised addresses.
    pub listeners: ListenerConfig,
    /// `log.dirs`, or `log.dir`.
    pub log_dirs: Vec<PathBuf>,
    /// `metadata.log.dir`, or the first of `log_dirs`.
    pub metadata_log_dir: PathBuf,
    /// `controller.quorum.*`.
    pub quorum: QuorumConfig,
    /// The authorizer's settings; `None` disables authorization.
    pub authorizer: Option<AuthorizerConfig>,
    /// `chronik.http.listener`: the address of the console and the metrics and health endpoints; `None` disables them.
    pub http_listener: Option<(Arc<str>, u16)>,
    /// `chronik.broker.state.listener`, as host and port.
    pub broker_state_listener: Option<(Arc<str>, u16)>,
    /// The schema registry; `None` without `chronik.registry.listener`.
    pub registry: Option<RegistryConfig>,
    /// `chronik.metrics.kafka.names`.
    pub has_kafka_metrics: bool,
    /// `chronik.audit.log`: the path of the audit log; `None` disables it.
    pub audit_log: Option<Arc<str>>,
    /// `chronik.console.hosts`: host names that the HTTP listener accepts besides `localhost`.
    pub console_hosts: Vec<Arc<str>>,
    /// `chronik.console.networks`: networks that may use the console, besides this machine.
    pub console_networks: Vec<Network>,
    /// `chronik.metrics.networks`: networks that may read per-topic and per-group metrics when client access is
    /// restricted.
    pub metrics_networks: Vec<Network>,
    /// How the metrics of clients are received.
    pub telemetry: TelemetryConfig,
    /// The object store of a broker with tiered storage.
    pub tier: Option<TierConfig>,
    /// `chronik.change.feed.enable`.
    pub feeds_changes: bool,
    /// `chronik.journal.bytes`.
    pub journal_bytes: usize,
    /// `chronik.log.dirs.lost`: directory ids, as `meta.properties` has them.
    pub lost_log_dirs: Vec<Arc<str>>,
    /// `log.dir.failure.timeout.ms`.
    pub log_dir_failure_timeout_ms: u64,
    /// `chronik.failure.timeout.ms`; `None` if it is 0.
    pub failure_timeout: Option<Duration>,
    /// `chronik.disk.slow.ms`; `None` if it is 0.
    pub slow_disk: Option<Duration>,
    /// `broker.heartbeat.interval.ms`.
    pub heartbeat_interval_ms: u64,
    /// `broker.session.timeout.ms`.
    pub session_timeout_ms: u64,
    /// `initial.broker.registration.timeout.ms`.
    pub registration_timeout_ms: u64,
    /// `controlled.shutdown.enable`.
    pub controlled_shutdown: bool,
    /// `leader.imbalance.check.interval.seconds`, in milliseconds; `None` without `auto.leader.rebalance.enable`.
    pub balance_interval_ms: Option<u64>,
    /// `unclean.leader.election.interval.ms`.
    pub unclean_interval_ms: u64,
    /// `delegation.token.expiry.check.interval.ms`.
    pub token_interval_ms: u64,
}

impl NodeConfig {
    /// Whether this node is a controller, and its settings name no more than one.
    pub fn is_only_controller(&self) -> bool {
        self.is_controller && self.quorum.voters.len().max(self.quorum.bootstrap_servers.len()) <= 1
    }

    /// Returns whether the value of an HTTP `Host` header names this node. A page of another site can point its own
    /// name at the node (DNS rebinding), but cannot change that header.
    pub fn is_own_host(&self, host: &str) -> bool {
        let name = match host.strip_prefix('[') {
            Some(rest) => rest.split(']').next().unwrap_or_default(),
            None => host.split(':').next().unwrap_or_default(),
        };
        let advertised = self.listeners.advertised_broker.iter().map(|listener| &*listener.host);
        let mut names = self.console_hosts.iter().map(|host| &**host).chain(advertised).chain(["localhost"]);
        name.parse::<std::net::IpAddr>().is_ok() || names.any(|known| known.eq_ignore_ascii_case(name))
    }

    /// Reads the node's static configuration.
    ///
    /// # Errors
    /// A required key is missing, a value is invalid, or two keys contradict each other.
    pub fn resolve(file: &dyn Lookup) -> Result<NodeConfig, ConfigError> {
        let read = FileReader(file);
        let roles = read.required_list("process.roles")?;
        let has = |role: &str| roles.iter().any(|known| **known == *role);
        let (is_broker, is_controller) = (has("broker"), has("controller"));
        let node_id = node_id(file)?;
        let log_dirs = match read.list("log.dirs")? {
            dirs if dirs.is_empty() => read.list("log.dir")?,
            dirs => dirs,
        };
        let log_dirs: Vec<PathBuf> = log_dirs.iter().map(|dir| absolute(dir)).collect();
        let metadata_log_dir = read.some_text("metadata.log.dir")?.map(|dir| absolute(&dir));
        let quorum = QuorumConfig::resolve(file)?;
        check_quorum(&quorum, node_id, is_controller)?;
        check_values(&Layers { file, ..Layers::none() })?;
        Ok(NodeConfig {
            node_id,
            is_broker,
            is_controller,
            cluster_id: read.some_text("cluster.id")?,
            rack: read.some_text("broker.rack")?,
            listeners: ListenerConfig::resolve(file, is_broker, is_controller)?,
            metadata_log_dir: metadata_log_dir.unwrap_or_else(|| log_dirs[0].clone()),
            log_dirs,
            quorum,
            http_listener: address(file, "chronik.http.listener")?,
            broker_state_listener: address(file, "chronik.broker.state.listener")?,
            registry: RegistryConfig::resolve(file)?,
            has_kafka_metrics: read.flag("chronik.metrics.kafka.names")?,
            audit_log: read.some_text("chronik.audit.log")?,
            console_hosts: read.list("chronik.console.hosts")?,
            console_networks: networks(&read, "chronik.console.networks")?,
            metrics_networks: networks(&read, "chronik.metrics.networks")?,
            telemetry: TelemetryConfig::resolve(&read)?,
            tier: if is_broker { TierConfig::resolve(file)? } else { None },
            authorizer: AuthorizerConfig::resolve(file)?,
            feeds_changes: read.flag("chronik.change.feed.enable")?,
            journal_bytes: read.size("chronik.journal.bytes")? as usize,
            lost_log_dirs: lost_log_dirs(&read)?,
            log_dir_failure_timeout_ms: read.size("log.dir.failure.timeout.ms")?,
            failure_timeout: unless_zero(read.size("chronik.failure.timeout.ms")?),
            slow_disk: unless_zero(read.size("chronik.disk.slow.ms")?),
            heartbeat_interval_ms: read.size("broker.heartbeat.interval.ms")?,
            session_timeout_ms: read.size("broker.session.timeout.ms")?,
            registration_timeout_ms: read.size("initial.broker.registration.timeout.ms")?,
            controlled_shutdown: read.flag("controlled.shutdown.enable")?,
            balance_interval_ms: balance_interval_ms(&read)?,
            unclean_interval_ms: read.size("unclean.leader.election.interval.ms")?,
            token_interval_ms: read.size("delegation.token.expiry.check.interval.ms")?,
        })
    }
}

fn unless_zero(ms: u64) -> Option<Duration> {
    (ms > 0).then(|| Duration::from_millis(ms))
}

fn lost_log_dirs(read: &FileReader<'_>) -> Result<Vec<Arc<str>>, ConfigError> {
    const NAME: &str = "chronik.log.dirs.lost";
    let ids = read.list(NAME)?;
    match ids.iter().find(|id| uuid_from_text(id).is_none()) {
        None => Ok(ids),
        Some(other) => Err(ConfigError::Invalid {
            name: NAME.to_owned(),
            value: other.to_string(),
            reason: "it must be a directory id, as the broker's log names it, and not a path".to_owned(),
        }),
    }
}

fn balance_interval_ms(read: &FileReader<'_>) -> Result<Option<u64>, ConfigError> {
    let seconds = read.size("leader.imbalance.check.interval.seconds")?;
    Ok(read.flag("auto.leader.rebalance.enable")?.then_some(seconds.saturating_mul(1000)))
}

fn networks(read: &FileReader<'_>, name: &'static str) -> Result<Vec<Network>, ConfigError> {
    let parse = |text: &Arc<str>| {
        text.parse::<Network>().map_err(|error| ConfigError::Invalid {
            name: name.to_owned(),
            value: text.to_string(),
            reason: error.to_string(),
        })
    };
    read.list(name)?.iter().map(parse).collect()
}

fn node_id(file: &dyn Lookup) -> Result<NodeId, ConfigError> {
    let read = FileReader(file);
    let former = read.value("broker.id")?.and_then(|value| value.as_integer()).filter(|id| *id >= 0);
    let id = read.value("node.id")?.and_then(|value| value.as_integer());
    match (id, former) {
        (Some(id), Some(former)) if id != former => {
            Err(ConfigError::Conflict("You must set `node.id` to the same value as `broker.id`.".to_owned()))
        }
        (Some(id), _) | (None, Some(id)) => Ok(NodeId(id as i32)),
        (None, None) => Err(missing("node.id")),
    }
}

fn check_quorum(quorum: &QuorumConfig, node_id: NodeId, is_controller: bool) -> Result<(), ConfigError> {
    let ids: Vec<String> = quorum.voters.iter().map(|voter| voter.id.to_string()).collect();
    let is_voter = quorum.voters.iter().any(|voter| voter.id == node_id);
    let fault = if is_controller && !quorum.voters.is_empty() && !is_voter {
        format!(
            "If process.roles contains the 'controller' role, the node id {node_id} must be included in the set of \
             voters controller.quorum.voters=Set({})",
            ids.join(", ")
        )
    } else if !is_controller && is_voter {
        format!(
            "If process.roles contains just the 'broker' role, the node id {node_id} must not be included in the set \
             of voters controller.quorum.voters=Set({})",
            ids.join(", ")
        )
    } else if !is_controller && quorum.is_standalone() {
        "If using process.roles, either controller.quorum.bootstrap.servers must contain the set of bootstrap \
         controllers or controller.quorum.voters must contain a parseable set of controllers."
            .to_owned()
    } else {
        return Ok(());
    };
    Err(ConfigError::Conflict(fault))
}

/// Reads a key whose value is `host:port`.
pub(super) fn address(file: &dyn Lookup, name: &'static str) -> Result<Option<(Arc<str>, u16)>, ConfigError> {
    match FileReader(file).some_text(name)? {
        None => Ok(None),
        Some(text) => parse_address(&text).map(Some).ok_or_else(|| ConfigError::Invalid {
            name: name.to_owned(),
            value: text.to_string(),
            reason: "it must be of the form host:port".to_owned(),
        }),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    const BASE: &[(&str, &str)] = &[
        ("process.roles", "broker,controller"),
        ("node.id", "1"),
        ("controller.listener.names", "CONTROLLER"),
        ("listeners", "PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093"),
    ];

    fn with(more: &[(&'static str, &'static str)]) -> Result<NodeConfig, ConfigError> {
        let file: BTreeMap<&str, &str> = BASE.iter().chain(more).copied().collect();
        NodeConfig::resolve(&file)
    }

    fn fault(more: &[(&'static str, &'static str)]) -> String {
        with(more).unwrap_err().to_string()
    }

    fn shown(endpoints: &[super::super::Endpoint]) -> Vec<String> {
        endpoints.iter().map(ToString::to_string).collect()
    }

    #[test]
    fn a_combined_node_has_both_kinds_of_listeners() {
        let node = with(&[]).unwrap();
        assert!(node.is_broker && node.is_controller && node.quorum.is_standalone());
        assert_eq!(shown(&node.listeners.broker), ["PLAINTEXT://localhost:9092"]);
        assert_eq!(shown(&node.listeners.advertised_broker), ["PLAINTEXT://localhost:9092"]);
        assert_eq!(shown(&node.listeners.advertised_controller), ["CONTROLLER://localhost:9093"]);
        assert_eq!(&*node.listeners.inter_broker, "PLAINTEXT");
        assert_eq!(node.metadata_log_dir, PathBuf::from("/tmp/kafka-logs"));
    }

    #[test]
    fn what_is_missing_is_named() {
        let none: BTreeMap<&str, &str> = BTreeMap::new();
        assert_eq!(
            NodeConfig::resolve(&none).unwrap_err().to_string(),
            "Missing required configuration \"process.roles\" which has no default value."
        );
        let role: BTreeMap<&str, &str> = [("process.roles", "broker")].into();
        assert!(NodeConfig::resolve(&role).unwrap_err().to_string().contains("\"node.id\""));
    }

    #[test]
    fn addresses_are_read_as_kafka_reads_them() {
        let node = with(&[("listeners", "plaintext://[::1]:9092,controller://:0")]).unwrap();
        assert_eq!(shown(&node.listeners.broker), ["PLAINTEXT://[::1]:9092"]);
        assert_eq!(shown(&node.listeners.controller), ["CONTROLLER://:0"]);
        let node = with(&[
            ("listeners", "INSIDE://0.0.0.0:9092,OUTSIDE://0.0.0.0:9094,CONTROLLER://0.0.0.0:9093"),
            ("advertised.listeners", "INSIDE://kafka:9092,OUTSIDE://localhost:9094"),
            ("listener.security.protocol.map", "INSIDE:PLAINTEXT,OUTSIDE:PLAINTEXT,CONTROLLER:PLAINTEXT"),
            ("inter.broker.listener.name", "INSIDE"),
        ])
        .unwrap();
        assert_eq!(
            shown(&node.listeners.advertised_broker),
            ["INSIDE://kafka:9092", "OUTSIDE://localhost:9094"]
        );
        assert_eq!(shown(&node.listeners.advertised_controller), ["CONTROLLER://:9093"]);
        assert_eq!(&*node.listeners.inter_broker, "INSIDE");
    }

    #[test]
    fn listeners_that_contradict_each_other_are_refused() {
        let listeners = |text| fault(&[("listeners", text)]);
        assert!(
            listeners("PLAINTEXT://:9092")
                .contains("controller.listener.names must contain at least one value")
        );
        assert!(listeners("CONTROLLER://:9093").contains("at least one broker advertised listener"));
        assert!(listeners("PLAINTEXT://:9092,CONTROLLER://:9092").contains("must have a different port"));
        assert!(
            listeners("PLAINTEXT://:1,PLAINTEXT://:2,CONTROLLER://:3").contains("must have a different name")
        );
        assert!(
            listeners("FOO://:9092,CONTROLLER://:9093")
                .contains("No security protocol defined for listener FOO")
        );
        assert!(
            listeners("PLAINTEXT//:9092,CONTROLLER://:9093").contains("Unable to parse PLAINTEXT//:9092")
        );
        assert!(
            listeners("PLAINTEXT://h:99999,CONTROLLER://:9093")
                .contains("Unable to parse PLAINTEXT://h:99999")
        );
        let open = with(&[("listeners", "PLAINTEXT://0.0.0.0:9092,CONTROLLER://:9093")]).unwrap().listeners;
        assert_eq!(
            (shown(&open.advertised_broker), open.unadvertised),
            (vec!["PLAINTEXT://:9092".to_owned()], vec!["PLAINTEXT".into()])
        );
        let meta = fault(&[("advertised.listeners", "PLAINTEXT://0.0.0.0:9092")]);
        assert!(
            meta.contains("advertised.listeners cannot use the nonroutable meta-address 0.0.0.0"),
            "{meta}"
        );
        assert!(
            fault(&[("inter.broker.listener.name", "CONTROLLER")])
                .ends_with("The valid options based on currently configured listeners are PLAINTEXT")
        );
        let both =
            [("inter.broker.listener.name", "PLAINTEXT"), ("security.inter.broker.protocol", "PLAINTEXT")];
        assert!(fault(&both).starts_with("Only one of inter.broker.listener.name"));
    }

    #[test]
    fn ids_and_voters_must_agree() {
        assert_eq!(fault(&[("broker.id", "2")]), "You must set `node.id` to the same value as `broker.id`.");
        assert!(
            fault(&[("controller.quorum.voters", "2@localhost:9093")])
                .contains("the node id 1 must be included")
        );
        assert!(fault(&[("controller.quorum.voters", "a")]).contains("`{id}@{host}:{port}`"));
        assert!(fault(&[("controller.quorum.bootstrap.servers", "a")]).contains("\"{host}:{port}\""));
        let node = with(&[("controller.quorum.voters", "1@a:9093,2@b:9093")]).unwrap();
        assert_eq!(node.quorum.voters.len(), 2);
        let broker = [("process.roles", "broker"), ("listeners", "PLAINTEXT://localhost:9092")];
        assert!(
            fault(&broker).starts_with("If using process.roles, either controller.quorum.bootstrap.servers")
        );
        let broker =
            with(&[broker[0], broker[1], ("controller.quorum.bootstrap.servers", "c:9093")]).unwrap();
        assert!(broker.listeners.controller.is_empty() && !broker.is_controller);
    }
}
