//! Tells the user, or the user's program, where the cluster of `chronik dev` is.

use std::ffi::OsString;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Instant;

use anyhow::Result;
use chronik_admin::text::{counted, joined, quoted};
use chronik_admin::{Address, ClientOptions, Security};
use chronik_broker::Node;
use chronik_commands::Printer;
use chronik_commands::output::print::Output;
use serde_json::json;

use super::ports::{CHAOS_PORT, PORT, Ports};
use super::{chaos, node_dir, secure};

/// The environment variables that pass the bootstrap servers to the command: the common names, Spring Boot's, and
/// Chronik's.
const SERVERS: &[&str] = &[
    "BOOTSTRAP_SERVERS",
    "KAFKA_BOOTSTRAP_SERVERS",
    "KAFKA_BROKERS",
    "SPRING_KAFKA_BOOTSTRAP_SERVERS",
    "CHRONIK_BOOTSTRAP_SERVER",
];

/// The cluster's addresses and files, as reported to the user.
pub struct ClusterInfo {
    pub root: PathBuf,
    pub is_temporary: bool,
    /// The name under which clients reach the cluster.
    pub host: String,
    pub ports: Vec<Ports>,
    /// The port of the console, which the first node serves for the whole cluster. `None` in a cluster for tests.
    pub console: Option<u16>,
    /// The URL of the first node's schema registry.
    pub registry: String,
    /// The URL that takes requests for faults.
    pub chaos: String,
    /// The client properties file with the credentials, for `--secure`.
    pub client_file: Option<PathBuf>,
    /// The same credentials in a file for librdkafka.
    pub librdkafka_file: Option<PathBuf>,
    pub began: Instant,
}

impl ClusterInfo {
    pub fn bootstrap(&self) -> String {
        joined(self.ports.iter().map(|node| format!("{}:{}", self.host, node.broker)), ",")
    }

    /// Returns the options of a client that may do everything.
    pub fn client_options(&self) -> Result<ClientOptions> {
        let address = |node: &Ports| Address {
            host: "localhost".to_owned(),
            port: node.internal.unwrap_or(node.broker),
        };
        let security = self.client_file.as_ref().map(|file| Security::of_file(&file.to_string_lossy()));
        Ok(ClientOptions {
            bootstrap: self.ports.iter().map(address).collect(),
            timeout: chaos::TIMEOUT,
            security: security.transpose()?,
        })
    }

    /// Returns the environment variables through which the command finds the cluster. `None` unsets a variable that
    /// would point to another cluster.
    pub fn environment(&self) -> Vec<(&'static str, Option<OsString>)> {
        let servers = OsString::from(self.bootstrap());
        let mut environment: Vec<_> = SERVERS.iter().map(|name| (*name, Some(servers.clone()))).collect();
        environment.push(("SCHEMA_REGISTRY_URL", Some(self.registry.clone().into())));
        environment.push((chaos::ask::URL_VARIABLE, Some(self.chaos.clone().into())));
        environment.push(("CHRONIK_COMMAND_CONFIG", self.client_file.as_ref().map(OsString::from)));
        environment.push(("CHRONIK_LIBRDKAFKA_CONFIG", self.librdkafka_file.as_ref().map(OsString::from)));
        environment.push(("CHRONIK_PROFILE", None));
        environment
    }

    /// Returns the environment variables that `chronik` commands need in order to find this cluster, if any.
    fn exports(&self) -> Vec<(&'static str, String)> {
        let has_usual_chaos = self.chaos == format!("http://localhost:{CHAOS_PORT}");
        let all = [
            (self.ports[0].broker != PORT || self.host != "localhost")
                .then(|| ("CHRONIK_BOOTSTRAP_SERVER", self.bootstrap())),
            self.client_file.as_ref().map(|file| ("CHRONIK_COMMAND_CONFIG", file.display().to_string())),
            (!has_usual_chaos).then(|| (chaos::ask::URL_VARIABLE, self.chaos.clone())),
        ];
        all.into_iter().flatten().collect()
    }
}

/// Prints the bootstrap servers, the data directory and the console's address.
pub fn announce(place: &ClusterInfo, nodes: &[Arc<Node>], output: Output) -> Result<()> {
    let bootstrap = place.bootstrap();
    let host = &place.host;
    let millis = place.began.elapsed().as_millis() as u64;
    let mut printer = Printer::stdout(output);
    let each = place.ports.iter().enumerate().map(|(at, Ports { broker, controller, .. })| {
        json!({
            "id": at + 1,
            "broker": format!("{host}:{broker}"),
            "controller": format!("localhost:{controller}"),
            "dataDir": node_dir(&place.root, at),
        })
    });
    printer.item(&json!({
        "bootstrapServers": bootstrap,
        "clusterId": nodes.first().map(|node| node.cluster_id().to_string()),
        "nodes": each.collect::<Vec<_>>(),
        "console": place.console.map(|port| format!("http://{host}:{port}")),
        "schemaRegistry": place.registry,
        "icebergCatalog": format!("{}/iceberg", place.registry),
        "chaosUrl": place.chaos,
        "dataDir": place.root,
        "commandConfig": place.client_file,
        "librdkafkaConfig": place.librdkafka_file,
        "temporary": place.is_temporary,
        "millis": millis,
    }))?;
    let kept = if place.is_temporary { "removed at the end" } else { "kept" };
    printer.line(format!("{} ready after {millis} ms; stop with Ctrl-C", counted(nodes.len(), "node")))?;
    printer.line("")?;
    let rows = [
        ("bootstrap servers", Some(bootstrap)),
        ("console", place.console.map(|port| format!("http://{host}:{port}"))),
        ("schema registry", Some(place.registry.clone())),
        ("iceberg catalog", Some(format!("{}/iceberg", place.registry))),
        ("faults on request", Some(place.chaos.clone())),
        (
            "user",
            place
                .client_file
                .as_ref()
                .map(|file| format!("{}, with --command-config {}", secure::USER, file.display())),
        ),
        ("for librdkafka", place.librdkafka_file.as_ref().map(|file| file.display().to_string())),
        ("data", Some(format!("{}, {kept}", place.root.display()))),
    ];
    for (name, value) in rows.into_iter().filter_map(|(name, value)| Some((name, value?))) {
        printer.line(format!("{name:>19}: {value}"))?;
    }
    let exports = place.exports();
    if !exports.is_empty() {
        printer.line("")?;
        printer.line("To use this cluster with `chronik` commands in another shell:")?;
    }
    for (name, value) in exports {
        printer.line(format!("  export {name}={}", quoted(&value)))?;
    }
    printer.flush()
}
