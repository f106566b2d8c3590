//! `chronik dev`: starts a cluster of up to nine nodes in one process, without setup, in about a second.
//!
//! Every node is both broker and controller, and listens on the loopback interface. The data is in a temporary
//! directory that is removed on exit, or in `--data-dir`, where the next run reuses it. A folder in it is the object
//! store. Configuration from the environment is ignored, so that the cluster is the same on every machine.
//!
//! If a command is given, the cluster runs until the command exits, and only the command writes to stdout.
//! [`chaos`] injects faults, at random or on request.

pub mod chaos;
mod command;
mod secure;

use std::ffi::OsString;
use std::io::IsTerminal;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context, Result, bail};
use chronik_admin::text::{counted, joined, quoted};
use chronik_admin::{Address, ClientOptions, Security};
use chronik_broker::Node;
use chronik_broker::storage::{Format, InitialVoters, format_directories, new_id};
use chronik_commands::Printer;
use chronik_commands::output::print::Output;
use chronik_config::{BrokerConfig, Layers, NetworkConfig, StoreConfig};
use chronik_config_loader as loader;
use chronik_log::Files;
use chronik_log::disk::real::RealDisk;
use chronik_metadata::cluster::InitialLevels;
use chronik_server as server;
use chronik_server::{Held, Launch, hold, logging};
use chronik_types::uuid_to_text;
use serde_json::json;

use chaos::Chaos;
use secure::Secured;

/// The first port tried for brokers.
const PORT: u16 = 9092;
/// The first port tried for the console.
const CONSOLE_PORT: u16 = 9404;
/// The first port tried for the schema registry.
const REGISTRY_PORT: u16 = 8081;
/// The first port tried for `chronik chaos`.
const CHAOS_PORT: u16 = 9504;
/// How many ports are tried.
const PORTS_TRIED: u16 = 1000;
/// The replication factor, if there are that many nodes. It is the usual one in production.
const REPLICAS: u16 = 3;
/// The config keys that this command sets itself and that `--set` may not override.
const RESERVED_KEYS: &[&str] = &[
    "node.id",
    "broker.id",
    "process.roles",
    "listeners",
    "advertised.listeners",
    "listener.security.protocol.map",
    "inter.broker.listener.name",
    "controller.listener.names",
    "controller.quorum.voters",
    "controller.quorum.bootstrap.servers",
    "cluster.id",
    "log.dir",
    "log.dirs",
    "metadata.log.dir",
    "chronik.http.listener",
    "chronik.registry.listener",
];
/// The config keys with which `--set` chooses another object store, or none.
const STORE_KEYS: &[&str] =
    &["chronik.tier.url", "remote.log.storage.system.enable", "remote.log.storage.manager.class.name"];
/// The environment variables that pass the bootstrap servers to the command: the common names, Spring Boot's, and
/// Chronik's.
const SERVERS: &[&str] = &[
    "BOOTSTRAP_SERVERS",
    "KAFKA_BOOTSTRAP_SERVERS",
    "KAFKA_BROKERS",
    "SPRING_KAFKA_BOOTSTRAP_SERVERS",
    "CHRONIK_BOOTSTRAP_SERVER",
];

#[derive(clap::Args)]
pub struct Arguments {
    /// Number of nodes
    #[arg(long, short, default_value_t = 3, value_parser = clap::value_parser!(u16).range(1..=9))]
    nodes: u16,
    /// Port of the first node; the other nodes use the next ones; 0 lets the system choose [default: the
    /// first free ones from 9092]
    #[arg(long, short)]
    port: Option<u16>,
    /// Keep the data in this directory, and reuse the cluster that is already there [default: a temporary directory,
    /// removed on exit]
    #[arg(long, value_name = "DIRECTORY")]
    data_dir: Option<PathBuf>,
    /// Enable TLS and SASL, with one user, whose --command-config file is printed at startup
    #[arg(long)]
    secure: bool,
    /// Inject faults while clients work: move leaders and coordinators, restart nodes, cut connections, force
    /// rebalances, let locks expire, and lose responses. The same seed makes the same choices [default: a random seed]
    #[arg(long, value_name = "SEED", require_equals = true)]
    #[allow(clippy::option_option, reason = "clap's form of an option whose value may be left out")]
    chaos: Option<Option<u32>>,
    /// A server.properties setting for every node (may be repeated)
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
    /// Log level, on stderr: error, warn, info, debug or trace; also by module, such as
    /// info,chronik_broker=debug
    #[arg(long, env = "CHRONIK_LOG", value_name = "FILTER", default_value = "warn")]
    log: String,
    /// A command to run with the cluster, such as your tests. The cluster stops when the command ends, and
    /// the exit code is the command's. BOOTSTRAP_SERVERS and KAFKA_BOOTSTRAP_SERVERS hold the cluster's
    /// address, and SCHEMA_REGISTRY_URL that of its registry; Spring Boot and `chronik` itself need no setting
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

/// The ports of a node's listeners.
#[derive(Clone, Copy)]
struct Ports {
    broker: u16,
    controller: u16,
}

/// The cluster's addresses and files, as reported to the user.
struct ClusterInfo {
    root: PathBuf,
    is_temporary: bool,
    ports: Vec<Ports>,
    /// The port of the console, which the first node serves for the whole cluster. `None` when a command is run.
    console: Option<u16>,
    /// The URL of the first node's schema registry.
    registry: String,
    /// The URL that takes requests for faults.
    chaos: String,
    /// The client properties file with the credentials, for `--secure`.
    client_file: Option<PathBuf>,
    began: Instant,
}

/// Runs `chronik dev` until all nodes have stopped. Returns the command's exit code, if a command was given.
pub fn run(arguments: &Arguments, output: Output) -> Result<ExitCode> {
    let began = Instant::now();
    let _log = logging::begin(
        &arguments.log,
        std::io::stderr(),
        logging::Format::Text { colours: std::io::stderr().is_terminal() },
    )?;
    reject_reserved_keys(&arguments.set)?;
    let mut temporary = None;
    let root = match &arguments.data_dir {
        Some(root) => root.clone(),
        None => {
            let made = tempfile::Builder::new().prefix("chronik-dev-").tempdir();
            let made = made.context("create a temporary directory: name one with --data-dir")?;
            temporary.insert(made).path().to_owned()
        }
    };
    let cluster_id = new_cluster_id(&root, arguments.nodes)?;
    let secured = arguments.secure.then(|| Secured::prepare(&root, cluster_id.is_some())).transpose()?;
    let mut held = Vec::new();
    let ports = hold_ports(arguments, &mut held)?;
    if arguments.port.is_none() && ports[0].broker != PORT {
        eprintln!(
            "warning: port {PORT} is in use, so this cluster is at localhost:{}. Clients and commands that are given no \
             address will reach the other program.",
            ports[0].broker
        );
    }
    let console =
        arguments.command.is_empty().then(|| hold_http(arguments, CONSOLE_PORT, &mut held[0])).transpose()?;
    let registry = hold_http(arguments, REGISTRY_PORT, &mut held[0])?;
    if arguments.port != Some(0) && registry != REGISTRY_PORT {
        eprintln!(
            "warning: port {REGISTRY_PORT} is in use, so the schema registry is at localhost:{registry}."
        );
    }
    let store = own_store(arguments, &root)?;
    let mut launches = Vec::new();
    for (at, held) in held.into_iter().enumerate() {
        let mut settings = settings(arguments, &root, &ports, at, cluster_id.as_deref());
        settings.extend(secured.iter().flat_map(Secured::settings));
        settings.extend(store.clone().map(|url| (STORE_KEYS[0], url)));
        if let Some(port) = console.filter(|_| at == 0) {
            settings.push(("chronik.http.listener", format!("localhost:{port}")));
        }
        // Every node needs the registry, to validate records and to decide writes when it leads `_schemas`.
        settings
            .push(("chronik.registry.listener", format!("localhost:{}", if at == 0 { registry } else { 0 })));
        let mut loaded = loader::load_settings(settings, &arguments.set)?;
        if let Some(limit) = chronik_os::memory_limit() {
            loaded.fit_memory(limit / ports.len() as u64);
        }
        if at == 0 {
            if let Some(StoreConfig::Folder(folder)) = loaded.node.tier.as_ref().map(|tier| &tier.store) {
                std::fs::create_dir_all(folder).with_context(|| format!("create {}", folder.display()))?;
            }
            loaded.warnings().iter().for_each(|warning| tracing::warn!("{warning}"));
        }
        if let Some(Secured { users, .. }) = secured.as_ref().filter(|secured| !secured.users.is_empty()) {
            // Format every node with the users, because whichever node is elected first creates them.
            let voters = InitialVoters::Elsewhere;
            let users = users.clone();
            let cluster_id = cluster_id.as_deref();
            let levels = InitialLevels::default();
            let new =
                Format { config: &loaded.node, cluster_id, voters, levels, users, ignore_formatted: false };
            format_directories(
                &Files::new(RealDisk::shared(), 16),
                &new,
                chronik_net::clock::now(),
                &mut rand::random,
            )?;
        }
        let span = tracing::info_span!("node", id = at + 1);
        launches.push(Launch { config: loaded.node, file: loaded.file, held, span });
    }
    let client_file = secured.as_ref().map(Secured::client_file);
    let registry = format!("{}://localhost:{registry}", if arguments.secure { "https" } else { "http" });
    let calls = hold_free(arguments.command.is_empty() && arguments.port != Some(0), CHAOS_PORT)?;
    // Faults need no login, so in a secure cluster their address is a secret.
    let path = if arguments.secure { format!("/{}", secure::password()) } else { String::new() };
    let place = ClusterInfo {
        root,
        is_temporary: temporary.is_some(),
        ports,
        console,
        registry,
        chaos: format!("http://localhost:{}{path}", calls.local_addr()?.port()),
        client_file,
        began,
    };
    let seed = arguments.chaos.map(|seed| seed.unwrap_or_else(rand::random));
    let chaos = Chaos::new(seed, arguments.nodes, output);
    let code = server::run_several(launches, Arc::<Chaos>::clone(&chaos), async |nodes, stop| {
        let _injector = chaos.start(Arc::clone(nodes), place.client_options()?)?;
        let work = async {
            if arguments.command.is_empty() {
                announce(&place, &nodes.running(), output)?;
                return stop.await.map(|()| ExitCode::SUCCESS);
            }
            command::run(&arguments.command, &place.environment()).await
        };
        let called = Arc::clone(&chaos);
        tokio::select! {
            biased;
            code = work => code,
            Err(error) = server::serve_calls(calls, path, move |body| Arc::clone(&called).call(body)) => Err(error),
        }
    })?;
    if let Some(temporary) = temporary {
        let path = temporary.path().to_owned();
        temporary.close().with_context(|| format!("remove {}", path.display()))?;
    }
    // No exit code means a stop signal arrived during startup. The command never ran then, which must not count as
    // success.
    Ok(code.unwrap_or(if arguments.command.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }))
}

fn reject_reserved_keys(settings: &[String]) -> Result<()> {
    for key in keys(settings) {
        if RESERVED_KEYS.contains(&key) {
            bail!(
                "--set {key}: `chronik dev` decides this itself; use `chronik start` to configure nodes yourself"
            );
        }
    }
    Ok(())
}

fn keys(settings: &[String]) -> impl Iterator<Item = &str> {
    settings.iter().map(|setting| setting.split('=').next().unwrap_or_default().trim())
}

/// Returns the URL of the object store in `root`, unless the user has chosen another.
fn own_store(arguments: &Arguments, root: &Path) -> Result<Option<String>> {
    let folder = std::path::absolute(root.join("bucket")).context("find the current directory")?;
    let is_chosen = keys(&arguments.set).any(|key| STORE_KEYS.contains(&key));
    Ok((!is_chosen).then(|| format!("file://{}", folder.display())))
}

fn node_dir(root: &Path, at: usize) -> PathBuf {
    root.join(format!("node-{}", at + 1))
}

/// Returns an id for a new cluster, or `None` if `root` already holds one.
fn new_cluster_id(root: &Path, nodes: u16) -> Result<Option<String>> {
    let formatted = |at: usize| node_dir(root, at).join("meta.properties").exists();
    let known = (0..9).filter(|at| formatted(*at)).count();
    match known {
        0 => Ok(Some(uuid_to_text(new_id(&mut rand::random)))),
        known if known == usize::from(nodes) && formatted(known - 1) => Ok(None),
        known => bail!(
            "{} holds a cluster of {}: go on with --nodes {known}, or choose another --data-dir",
            root.display(),
            counted(known, "node")
        ),
    }
}

/// Reserves a port for each listener: the requested ones for brokers, and ephemeral ones for controllers.
fn hold_ports(arguments: &Arguments, held: &mut Vec<Held>) -> Result<Vec<Ports>> {
    let network = BrokerConfig::resolve(&Layers::none()).network;
    let mut next = match arguments.port {
        None => PORT..PORT.saturating_add(PORTS_TRIED),
        Some(0) => 0..0,
        Some(first) => first..first.saturating_add(arguments.nodes),
    };
    let mut ports = Vec::new();
    for _ in 0..arguments.nodes {
        let broker = match arguments.port {
            Some(0) => hold(0, &network)?,
            None => first_free(&mut next, &network)?,
            Some(_) => {
                let port = next.next().context("--port: there are not enough ports after it")?;
                hold(port, &network).with_context(|| {
                    format!(
                        "listen on localhost:{port}: is a broker running there? Leave out --port to take free ports"
                    )
                })?
            }
        };
        let controller = hold(0, &network).context("find a free port")?;
        let both = Ports { broker: broker.local_addr()?.port(), controller: controller.local_addr()?.port() };
        ports.push(both);
        held.push(Held::from([(both.broker, broker), (both.controller, controller)]));
    }
    Ok(ports)
}

/// Reserves a port for the console or the registry: the first free one from `first`.
fn hold_http(arguments: &Arguments, first: u16, held: &mut Held) -> Result<u16> {
    let listener = hold_free(arguments.port != Some(0), first)?;
    let port = listener.local_addr()?.port();
    held.insert(port, listener);
    Ok(port)
}

/// Reserves the first free port from `first` if the port must be `predictable`, and otherwise any.
fn hold_free(predictable: bool, first: u16) -> Result<std::net::TcpListener> {
    let network = BrokerConfig::resolve(&Layers::none()).network;
    if predictable {
        first_free(&mut (first..first.saturating_add(PORTS_TRIED)), &network)
    } else {
        hold(0, &network)
    }
}

fn first_free(ports: &mut Range<u16>, network: &NetworkConfig) -> Result<std::net::TcpListener> {
    let mut last = None;
    for port in ports {
        match hold(port, network) {
            Ok(listener) => return Ok(listener),
            Err(error) => last = Some(error),
        }
    }
    Err(last
        .context("no port is left")?
        .context(format!("no free port from {PORT} on: choose one with --port")))
}

/// Returns one node's configuration, without the user's `--set` overrides.
fn settings(
    arguments: &Arguments,
    root: &Path,
    ports: &[Ports],
    at: usize,
    cluster_id: Option<&str>,
) -> Vec<(&'static str, String)> {
    let voters: Vec<String> = ports
        .iter()
        .enumerate()
        .map(|(at, node)| format!("{}@localhost:{}", at + 1, node.controller))
        .collect();
    let replicas = arguments.nodes.min(REPLICAS);
    let Ports { broker, controller } = ports[at];
    let protocol = if arguments.secure { "SASL_SSL" } else { "PLAINTEXT" };
    let mut settings = vec![
        ("node.id", (at + 1).to_string()),
        ("process.roles", "broker,controller".to_owned()),
        ("listeners", format!("{protocol}://localhost:{broker},CONTROLLER://localhost:{controller}")),
        ("controller.listener.names", "CONTROLLER".to_owned()),
        ("controller.quorum.voters", voters.join(",")),
        ("log.dirs", node_dir(root, at).display().to_string()),
        ("default.replication.factor", replicas.to_string()),
        ("offsets.topic.replication.factor", replicas.to_string()),
        ("transaction.state.log.replication.factor", replicas.to_string()),
        ("transaction.state.log.min.isr", replicas.min(2).to_string()),
        ("share.coordinator.state.topic.replication.factor", replicas.to_string()),
        ("share.coordinator.state.topic.min.isr", replicas.min(2).to_string()),
        // In development there is no need to wait for more members to join a group.
        ("group.initial.rebalance.delay.ms", "0".to_owned()),
    ];
    settings.extend(cluster_id.map(|id| ("cluster.id", id.to_owned())));
    settings
}

impl ClusterInfo {
    fn bootstrap(&self) -> String {
        joined(self.ports.iter().map(|node| format!("localhost:{}", node.broker)), ",")
    }

    /// Returns the options of a client that may do everything.
    fn client_options(&self) -> Result<ClientOptions> {
        let address = |node: &Ports| Address { host: "localhost".to_owned(), port: node.broker };
        let security = self.client_file.as_ref().map(|file| Security::of_file(&file.to_string_lossy()));
        Ok(ClientOptions {
            bootstrap: self.ports.iter().map(address).collect(),
            timeout: chaos::TIMEOUT,
            security: security.transpose()?,
        })
    }

    /// Returns the environment variables through which the command finds the cluster. `None` unsets a variable that
    /// would point to another cluster.
    fn environment(&self) -> Vec<(&'static str, Option<OsString>)> {
        let servers = OsString::from(self.bootstrap());
        let mut environment: Vec<_> = SERVERS.iter().map(|name| (*name, Some(servers.clone()))).collect();
        environment.push(("SCHEMA_REGISTRY_URL", Some(self.registry.clone().into())));
        environment.push((chaos::ask::URL_VARIABLE, Some(self.chaos.clone().into())));
        environment.push(("CHRONIK_COMMAND_CONFIG", self.client_file.as_ref().map(OsString::from)));
        environment.push(("CHRONIK_PROFILE", None));
        environment
    }

    /// Returns the environment variables without which `chronik` commands would miss this cluster.
    fn exports(&self) -> Vec<(&'static str, String)> {
        let has_usual_chaos = self.chaos == format!("http://localhost:{CHAOS_PORT}");
        let all = [
            (self.ports[0].broker != PORT).then(|| ("CHRONIK_BOOTSTRAP_SERVER", self.bootstrap())),
            self.client_file.as_ref().map(|file| ("CHRONIK_COMMAND_CONFIG", file.display().to_string())),
            (!has_usual_chaos).then(|| (chaos::ask::URL_VARIABLE, self.chaos.clone())),
        ];
        all.into_iter().flatten().collect()
    }
}

/// Prints the bootstrap servers, the data directory and the console's address.
fn announce(place: &ClusterInfo, nodes: &[Arc<Node>], output: Output) -> Result<()> {
    let bootstrap = place.bootstrap();
    let millis = place.began.elapsed().as_millis() as u64;
    let mut printer = Printer::stdout(output);
    let each = place.ports.iter().enumerate().map(|(at, Ports { broker, controller })| {
        json!({
            "id": at + 1,
            "broker": format!("localhost:{broker}"),
            "controller": format!("localhost:{controller}"),
            "dataDir": node_dir(&place.root, at),
        })
    });
    printer.item(&json!({
        "bootstrapServers": bootstrap,
        "clusterId": nodes.first().map(|node| node.cluster_id().to_string()),
        "nodes": each.collect::<Vec<_>>(),
        "console": place.console.map(|port| format!("http://localhost:{port}")),
        "schemaRegistry": place.registry,
        "icebergCatalog": format!("{}/iceberg", place.registry),
        "chaosUrl": place.chaos,
        "dataDir": place.root,
        "commandConfig": place.client_file,
        "temporary": place.is_temporary,
        "millis": millis,
    }))?;
    let kept = if place.is_temporary { "removed at the end" } else { "kept" };
    printer.line(format!("{} ready after {millis} ms; stop with Ctrl-C", counted(nodes.len(), "node")))?;
    printer.line("")?;
    let rows = [
        ("bootstrap servers", Some(bootstrap)),
        ("console", place.console.map(|port| format!("http://localhost:{port}"))),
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
