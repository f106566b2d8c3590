//! Stand-ins for Kafka's scripts, as far as the health checks of compose files and the creation of topics use them. In
//! the image `chronik-compat` they are scripts whose interpreter is `chronik kafka-script`.
//!
//! Scripts search the output with `grep`, so it has the labels of Kafka's tools. An option that is not implemented is
//! refused, never ignored.

mod topics;

use std::path::Path;
use std::time::Duration;

use anyhow::{Result, anyhow, bail, ensure};
use chronik_admin::facts::brokers;
use chronik_admin::{Address, Client, ClientOptions, Error, Security, platform, quorum};
use chronik_types::ErrorCode;
use chronik_wire::ApiKey;
use chronik_wire::messages::{ApiVersionsRequest, DescribeClusterRequest};
use clap::Parser;
use serde_json::{Value, json};

use crate::Printer;
use crate::options::connect::read_security;
use crate::output::print::printable_lines;

/// How long a script waits for its broker. Services that create topics rely on that, instead of on a health check.
const TIMEOUT: Duration = Duration::from_mins(1);
const PAUSE: Duration = Duration::from_millis(200);
const SCOPE: &str = "this image has Kafka's scripts only for health checks and for creating topics. Use `chronik` \
                     instead, or keep Kafka's image for a service that only runs such scripts";

#[derive(clap::Args)]
pub struct Arguments {
    /// The script that was run, and its arguments
    #[arg(required = true, trailing_var_arg = true, allow_hyphen_values = true)]
    words: Vec<String>,
}

#[derive(clap::Args)]
struct Server {
    #[arg(long, short, alias = "bootstrap-controller", value_delimiter = ',', value_parser = address)]
    bootstrap_server: Vec<Address>,
    #[arg(long, short, value_parser = read_security)]
    command_config: Option<Security>,
}

#[derive(Parser)]
struct ApiVersions {
    #[command(flatten)]
    server: Server,
}

#[derive(Parser)]
#[command(mut_arg("command_config", |option| option.alias("config")))]
struct Cluster {
    #[arg(value_parser = ["cluster-id"])]
    action: String,
    #[command(flatten)]
    server: Server,
}

#[derive(Parser)]
struct Quorum {
    #[arg(value_parser = ["describe"])]
    action: String,
    #[arg(long, required = true)]
    status: bool,
    #[command(flatten)]
    server: Server,
}

#[derive(Parser)]
#[command(mut_arg("command_config", |option| option.alias("config")))]
struct Ready {
    #[arg(value_parser = ["kafka-ready"])]
    action: String,
    brokers: usize,
    seconds: u32,
    #[command(flatten)]
    server: Server,
}

/// # Errors
/// There is no stand-in for the script or for one of its options, or it fails.
pub fn run(Arguments { words }: &Arguments, printer: &mut Printer) -> Result<()> {
    if words.iter().any(|word| word == "--version") {
        return printer.line(concat!("chronik ", env!("CARGO_PKG_VERSION")));
    }
    match &*Path::new(&words[0]).file_stem().unwrap_or_default().to_string_lossy() {
        "kafka-topics" => topics::run(&parse(words)?, printer),
        "kafka-broker-api-versions" => {
            api_versions(&mut parse::<ApiVersions>(words)?.server.connect()?, printer)
        }
        "kafka-cluster" => {
            let mut client = parse::<Cluster>(words)?.server.connect()?;
            printer.line(format!("Cluster ID: {}", cluster_id(&mut client)?))
        }
        "kafka-metadata-quorum" => quorum_status(&mut parse::<Quorum>(words)?.server.connect()?, printer),
        "cub" => {
            let Ready { brokers: wanted, seconds, server, .. } = parse(words)?;
            let has_enough = |client: &mut Client| {
                let count = client.brokers()?.len();
                ensure!(count >= wanted, "only {count} of {wanted} brokers are ready");
                Ok(())
            };
            server.wait_until(Duration::from_secs(seconds.into()), has_enough).map(drop)
        }
        name @ ("kafka-storage" | "kafka-server-start") => bail!(
            "{name} is not available, and a node formats its directory itself. Remove the service's `command` and \
             `entrypoint`, and set CLUSTER_ID. For a file of settings, set:\n  command: [chronik, start, --config, FILE]"
        ),
        name => bail!("{name} is not available: {SCOPE}"),
    }
}

fn parse<T: Parser>(words: &[String]) -> Result<T> {
    let matches = T::command().infer_long_args(true).disable_help_flag(true).try_get_matches_from(words);
    matches.and_then(|matches| T::from_arg_matches(&matches)).map_err(|error| {
        anyhow!("{}\n\nNote: {SCOPE}", error.to_string().trim_start_matches("error: ").trim_end())
    })
}

/// Parses an address, which may begin with a listener's name and lack its host.
fn address(text: &str) -> Result<Address, String> {
    let text = text.split_once("://").map_or(text, |(_, rest)| rest).trim();
    let host = if text.starts_with(':') { "localhost" } else { "" };
    format!("{host}{text}").parse()
}

impl Server {
    fn connect(&self) -> Result<Client> {
        self.wait_until(TIMEOUT, |client| {
            Ok(client.call_any(0, |_| ApiVersionsRequest::default()).map(drop)?)
        })
    }

    fn wait_until(&self, timeout: Duration, is_ready: impl Fn(&mut Client) -> Result<()>) -> Result<Client> {
        ensure!(!self.bootstrap_server.is_empty(), "name a broker with --bootstrap-server");
        let deadline = platform::elapsed() + timeout;
        loop {
            let bootstrap = self.bootstrap_server.clone();
            let security = self.command_config.clone();
            let mut client = Client::new(ClientOptions { bootstrap, timeout, security });
            match is_ready(&mut client) {
                Err(_) if platform::elapsed() + PAUSE < deadline => platform::sleep(PAUSE),
                result => return result.map(|()| client),
            }
        }
    }
}

fn api_versions(client: &mut Client, printer: &mut Printer) -> Result<()> {
    let mut impatient = client.impatient(Duration::from_secs(2));
    impatient.brokers()?;
    for (id, broker) in client.retry(brokers)?.all.into_iter().filter(|(_, broker)| !broker.fenced) {
        let rack = broker.rack.as_deref().unwrap_or("null");
        let node = format!("{} (id: {id} rack: {rack} isFenced: false)", broker.address);
        // Another broker's failure must not make this one unhealthy.
        match impatient.call_node(id, 0, |_| ApiVersionsRequest::default()) {
            Err(error) => printer.line(format!("{node} -> ERROR: {error}"))?,
            Ok(response) => {
                printer.line(format!("{node} -> ("))?;
                for api in response.api_keys {
                    let name = ApiKey::from_key(api.api_key).map_or("UNKNOWN", ApiKey::name);
                    print_fields(
                        printer,
                        &format!("\t{name}({}): {} to {}", api.api_key, api.min_version, api.max_version),
                    )?;
                }
                printer.line(")")?;
            }
        }
    }
    Ok(())
}

/// Asks a broker or a controller for its cluster's id. Each answers only for its own kind of endpoint (KIP-919).
fn cluster_id(client: &mut Client) -> Result<String> {
    let mut ask = |endpoint_type| {
        client.call_any(1, |_| DescribeClusterRequest { endpoint_type, ..Default::default() })
    };
    let mut response = ask(1)?;
    if response.error_code == ErrorCode::MismatchedEndpointType {
        response = ask(2)?;
    }
    Error::check("the cluster", response.error_code, response.error_message.as_deref())?;
    Ok(response.cluster_id.to_string())
}

fn quorum_status(client: &mut Client, printer: &mut Printer) -> Result<()> {
    let quorum = quorum::describe(client)?;
    let ids = |members: &[quorum::Member]| {
        members.iter().map(|member| json!({ "id": member.id.0 })).collect::<Value>().to_string()
    };
    let lag = quorum.voters.iter().map(|voter| quorum.lag(voter).unwrap_or(quorum.high_watermark)).max();
    for (label, value) in [
        ("ClusterId:", cluster_id(client)?),
        ("LeaderId:", quorum.leader.to_string()),
        ("LeaderEpoch:", quorum.epoch.to_string()),
        ("HighWatermark:", quorum.high_watermark.to_string()),
        ("MaxFollowerLag:", lag.unwrap_or(0).to_string()),
        ("CurrentVoters:", ids(&quorum.voters)),
        ("CurrentObservers:", ids(&quorum.observers)),
    ] {
        printer.line(format!("{label:24}{value}"))?;
    }
    Ok(())
}

/// Prints a line and keeps its tabs, at which scripts cut it.
fn print_fields(printer: &mut Printer, line: &str) -> Result<()> {
    printer.bytes(format!("{}\n", printable_lines(line)).as_bytes())
}
