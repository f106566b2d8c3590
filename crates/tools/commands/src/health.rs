//! `chronik health`: checks whether a node serves requests. Meant for health checks in containers that have no shell or
//! other tools.
//!
//! A broker accepts clients only once it is registered and caught up, so any response proves both. With `--node`, the
//! response must also list that node as unfenced. A broker's metadata lists a controller even when none is running, so
//! the check also describes the quorum, which needs a live controller. Finally, it asks the broker for failed log
//! directories (DescribeLogDirs) and for replicas that it cannot serve (Chronik's own `DescribeStorage` call).

use std::time::Duration;

use anyhow::{Context, Result, bail};
use chronik_admin::quorum::describe;
use chronik_admin::text::{named, time};
use chronik_admin::{Address, Client, ClientOptions, Error, Storage, platform};
use chronik_wire::messages::{DescribeClusterRequest, DescribeClusterResponse};
use serde_json::json;

use crate::Printer;
use crate::options::connect::Identity;

/// From version 1 on, DescribeCluster can also be sent to a controller (KIP-919).
const VERSION_MAX: i16 = 2;
/// The pause between attempts with `--wait`.
const PAUSE: Duration = Duration::from_millis(50);
const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;
const NO_CONTROLLER: &str = "the cluster has no controller: is a majority of the controllers running?";

#[derive(clap::Args)]
pub struct Arguments {
    /// The node, as host:port [default: the first of CHRONIK_BOOTSTRAP_SERVER or of the profile, or localhost:9092]
    #[arg(value_name = "ADDRESS")]
    address: Option<Address>,
    /// The address is that of a controller listener
    #[arg(long)]
    controller: bool,
    /// Fail unless the node with this id is live and unfenced
    #[arg(long, value_name = "ID")]
    node: Option<i32>,
    /// Time limit
    #[arg(long, default_value = "5s", value_name = "DURATION", value_parser = time::timeout)]
    timeout: Duration,
    /// Retry for up to this long until the node serves requests, such as 30s or 2m; for scripts that have just started
    /// it
    #[arg(long, value_name = "DURATION", value_parser = time::duration)]
    wait: Option<Duration>,
    #[command(flatten)]
    identity: Identity,
}

/// The result of a successful check.
struct Healthy {
    cluster: String,
    controller: i32,
    nodes: Vec<i32>,
    /// Full directories, and what could not be checked. These are only warnings: the node still serves, and a restart
    /// would not help.
    problems: Vec<String>,
}

/// Runs `chronik health`.
///
/// # Errors
/// The node does not respond or cannot serve one of its replicas, the cluster has no controller, or `--node` is not
/// among the live nodes.
pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    let wait_until = platform::elapsed() + arguments.wait.unwrap_or_default();
    let given = arguments.address.clone().or_else(|| arguments.identity.first_server());
    let address = &given.context("no address to connect to; name one, as host:port")?;
    let Healthy { cluster, controller, nodes, problems } = loop {
        match ask(arguments, address) {
            Err(_) if platform::elapsed() + PAUSE < wait_until => platform::sleep(PAUSE),
            asked => break asked?,
        }
    };
    let value = json!({ "healthy": true, "clusterId": cluster, "controller": controller, "nodes": nodes, "warnings": problems });
    printer.document(&value)?;
    printer.line(format!("{address} serves cluster {cluster}: controller {controller}, nodes {nodes:?}"))?;
    problems.iter().try_for_each(|trouble| printer.line(format!("warning: {trouble}")))
}

fn ask(arguments: &Arguments, address: &Address) -> Result<Healthy> {
    let deadline = platform::elapsed() + arguments.timeout;
    let mut client = client_until(arguments, address, deadline);
    let kind = if arguments.controller { CONTROLLERS } else { BROKERS };
    let answer = client.call_any(VERSION_MAX, |version| {
        let request = DescribeClusterRequest::default();
        if version >= 1 { DescribeClusterRequest { endpoint_type: kind, ..request } } else { request }
    });
    let answer = answer.with_context(|| format!("{address} does not serve requests"))?;
    Error::check("the cluster", answer.error_code, answer.error_message.as_deref())?;
    check(&answer, arguments.node)?;
    let controller = if arguments.controller {
        answer.controller_id.0
    } else {
        let lost = format!("{address} answers, but {NO_CONTROLLER}");
        match describe(&mut client_until(arguments, address, deadline)) {
            Ok(quorum) => quorum.leader.0,
            Err(error) if error.is_denied() => return Err(error.into()),
            // A timeout means that the broker is still waiting for a controller to forward the request to.
            Err(Error::Silent { .. }) => bail!(lost),
            Err(error) => return Err(error).context(lost),
        }
    };
    let nodes = answer.brokers.iter().map(|node| node.broker_id.0).collect();
    let mut problems = Vec::new();
    if !arguments.controller {
        let storage = client.storage(None);
        let storage =
            storage.with_context(|| format!("{address} does not say whether it serves its partitions"))?;
        problems = check_storage(address, &storage)?;
    }
    Ok(Healthy { cluster: answer.cluster_id.to_string(), controller, nodes, problems })
}

/// Fails if the broker has a replica that it cannot serve, or a failed directory. Returns the warnings.
fn check_storage(address: &Address, storage: &Storage) -> Result<Vec<String>> {
    let troubles = |is_offline: bool| {
        let dirs = storage.dirs.iter().filter(move |dir| dir.is_offline == is_offline);
        dirs.filter_map(|dir| Some(format!("{} {}", dir.path, dir.trouble()?)))
    };
    let unserved = storage.unserved.iter();
    let unserved =
        unserved.map(|(reason, names)| format!("{address} cannot serve {}: {reason}", named(names)));
    let faults: Vec<String> = unserved.chain(troubles(true)).collect();
    if !faults.is_empty() {
        bail!(faults.join("\n"));
    }
    let hidden = "its disks and replicas were not checked: that needs the right to describe the cluster";
    Ok(troubles(false).chain(storage.dirs.is_empty().then(|| hidden.to_owned())).collect())
}

/// Returns a client whose calls time out at about `deadline`.
fn client_until(arguments: &Arguments, address: &Address, deadline: Duration) -> Client {
    let left = deadline.saturating_sub(platform::elapsed());
    // Subtract the extra second that the client adds to its read timeout.
    let timeout = left.saturating_sub(Duration::from_secs(1)).max(Duration::from_millis(100));
    let security = arguments.identity.security();
    Client::new(ClientOptions { bootstrap: vec![address.clone()], timeout, security })
}

fn check(answer: &DescribeClusterResponse, node: Option<i32>) -> Result<()> {
    if answer.controller_id.0 < 0 {
        bail!("{NO_CONTROLLER}");
    }
    if let Some(node) = node
        && !answer.brokers.iter().any(|known| known.broker_id.0 == node && !known.is_fenced)
    {
        bail!("node {node} is not among the live nodes");
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use chronik_types::NodeId;
    use chronik_wire::messages::DescribeClusterResponse;
    use chronik_wire::messages::describe_cluster_response::DescribeClusterBroker;

    use super::check;

    #[test]
    fn a_node_is_healthy_with_a_controller_and_in_its_cluster() {
        let without = DescribeClusterResponse { controller_id: NodeId(-1), ..Default::default() };
        assert!(check(&without, None).unwrap_err().to_string().contains("no controller"));
        let broker = |id| DescribeClusterBroker { broker_id: NodeId(id), ..Default::default() };
        let answer = DescribeClusterResponse {
            controller_id: NodeId(1),
            brokers: vec![broker(1), DescribeClusterBroker { is_fenced: true, ..broker(2) }],
            ..Default::default()
        };
        assert!(check(&answer, None).is_ok() && check(&answer, Some(1)).is_ok());
        assert!(check(&answer, Some(2)).is_err() && check(&answer, Some(3)).is_err());
    }
}
