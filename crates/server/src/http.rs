//! The node's HTTP endpoints: `/metrics` in Prometheus' text format (OpenMetrics, or the older format on request),
//! `/healthz` for health, `/livez` for liveness, and `/readyz` for readiness, which also says what the node is waiting
//! for. A rolling restart asks `/readyz/in-sync` and `/can-stop`, and a bug report needs `/logs`. All other paths belong to the console.
//!
//! Anybody may read the node's metrics, but those that name topics, groups or clients are omitted unless
//! `http_access.rs` allows them.

use std::collections::BTreeSet;
use std::fmt::Write;
use std::net::IpAddr;
use std::sync::Arc;

use axum::Router;
use axum::extract::{ConnectInfo, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::IntoResponse;
use axum::routing::get;
use chronik_broker::{Node, Stall};
use chronik_console::Address;
use tokio::net::TcpListener;
use tokio::sync::Mutex;

use super::http_access::may_see_names;
use super::kafka_names::KafkaNames;
use super::page_listener::PageListener;

/// Serves the HTTP endpoints, including before the node has joined its cluster.
pub(crate) async fn serve(listener: TcpListener, node: Arc<Node>, console: Router) {
    let options = node.options();
    let names = || Arc::new(KafkaNames::new(options.is_broker, options.is_controller));
    let kafkas = options.has_kafka_metrics.then(names);
    let turn = Arc::new(Mutex::new(()));
    let metrics = move |State(node): State<Arc<Node>>, ConnectInfo(Address(from)), request: Parts| async move {
        // The page grows with the cluster, so render it for one request at a time, and without blocking other tasks on
        // this thread.
        let _turn = turn.lock().await;
        let with_names = may_see_names(&node, &request, from.ip());
        tokio::task::block_in_place(|| metrics(&node, kafkas.as_deref(), &request.headers, with_names))
    };
    let pages = Router::new()
        .route("/metrics", get(metrics))
        .route("/healthz", get(healthz))
        .route("/livez", get(livez))
        .route("/readyz", get(readyz))
        .route("/readyz/in-sync", get(in_sync))
        .route("/can-stop", get(can_stop))
        .route("/logs", get(logs))
        .with_state(node)
        .merge(console);
    let pages = pages.into_make_service_with_connect_info::<Address>();
    if let Err(error) = axum::serve(PageListener::new(listener), pages).await {
        tracing::error!(%error, "the HTTP server for metrics and the console stopped");
    }
}

fn metrics(
    node: &Node,
    kafkas: Option<&KafkaNames>,
    asked: &HeaderMap,
    with_names: bool,
) -> impl IntoResponse + use<> {
    let of_clients = if with_names { node.client_metrics() } else { String::new() };
    let mut page = of_clients + &super::process_metrics::lines() + &node.metrics_page();
    if let Some(kafkas) = kafkas {
        kafkas.add(&mut page, node);
    }
    let page = format!(
        "{NAMES_HIDDEN} {}\n{}",
        u8::from(!with_names),
        if with_names { page } else { without_names(&page) }
    );
    let accepted = asked.get(header::ACCEPT).and_then(|accepted| accepted.to_str().ok()).unwrap_or_default();
    let is_plain = accepted.contains("text/plain") && !accepted.contains("openmetrics");
    let (kind, page) = if is_plain {
        ("text/plain; version=0.0.4; charset=utf-8", plain(&page))
    } else {
        ("application/openmetrics-text; version=1.0.0; charset=utf-8", page)
    };
    ([(header::CONTENT_TYPE, kind)], page)
}

const NAMES_HIDDEN: &str = "# HELP chronik_metrics_names_hidden Whether this page lacks the metrics of topics and groups: \
                            see chronik.metrics.networks and chronik.console.hosts.\n\
                            # TYPE chronik_metrics_names_hidden gauge\nchronik_metrics_names_hidden";

/// Removes the samples that name a topic or a group.
fn without_names(page: &str) -> String {
    page.split_inclusive('\n')
        .filter(|line| !line.contains("topic=\"") && !line.contains("group=\""))
        .collect()
}

/// Converts a page from OpenMetrics to text format 0.0.4, where a counter's family is named like its samples and there
/// is no `# EOF`.
fn plain(page: &str) -> String {
    let counters: BTreeSet<&str> =
        page.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.strip_suffix(" counter")).collect();
    let mut plain = String::with_capacity(page.len());
    for line in page.lines().filter(|line| *line != "# EOF" && !line.starts_with("# UNIT ")) {
        let described = ["# TYPE ", "# HELP "].iter().find_map(|what| Some((what, line.strip_prefix(what)?)));
        match described.and_then(|(what, rest)| Some((what, rest.split_once(' ')?))) {
            Some((what, (name, rest))) if counters.contains(name) => {
                plain.extend([*what, name, "_total ", rest]);
            }
            _ => plain += line,
        }
        plain.push('\n');
    }
    plain
}

/// The most replicas that a health endpoint names.
const NAMED_MAX: usize = 20;

/// Runs `work` that grows with the number of replicas. Anybody may ask for it, so it runs for one request at a time,
/// and without blocking other tasks on this thread.
async fn in_turn<T>(work: impl FnOnce() -> T) -> T {
    static TURN: Mutex<()> = Mutex::const_new(());
    let _turn = TURN.lock().await;
    tokio::task::block_in_place(work)
}

/// Returns a line for each replica that the node cannot serve, or only their number if the request may not see names.
async fn unserved(node: &Node, request: &Parts, from: IpAddr) -> String {
    let unserved = if node.may_have_many_unserved() {
        in_turn(|| node.unserved_replicas()).await
    } else {
        node.unserved_replicas()
    };
    let named = if may_see_names(node, request, from) { NAMED_MAX } else { 0 };
    let lines = unserved
        .iter()
        .take(named)
        .map(|(name, why)| format!("{name} is not served: {}\n", why.explanation()));
    let total =
        (unserved.len() > named).then(|| format!("replicas that are not served: {}\n", unserved.len()));
    lines.chain(total).collect()
}

async fn healthz(
    State(node): State<Arc<Node>>,
    ConnectInfo(Address(from)): ConnectInfo<Address>,
    request: Parts,
) -> impl IntoResponse {
    let problem = node.health_problem().map(|problem| format!("{problem}: see the log\n"));
    let mut problems = problem.unwrap_or_default();
    for Stall { leader, replicas, .. } in node.stalled_replicas() {
        let _ = writeln!(
            problems,
            "replicas that have stopped fetching from broker {leader}: {replicas}; see the log"
        );
    }
    match problems + &unserved(&node, &request, from.ip()).await {
        problems if problems.is_empty() => (StatusCode::OK, "ok\n".to_owned()),
        problems => (StatusCode::SERVICE_UNAVAILABLE, problems),
    }
}

/// Like `/healthz`, but a replica that is not served or does not fetch is no failure: a restart would not help it.
async fn livez(State(node): State<Arc<Node>>) -> impl IntoResponse {
    match node.health_problem() {
        None => (StatusCode::OK, "ok\n".to_owned()),
        Some(problem) => (StatusCode::SERVICE_UNAVAILABLE, format!("{problem}: see the log\n")),
    }
}

async fn readyz(
    State(node): State<Arc<Node>>,
    ConnectInfo(Address(from)): ConnectInfo<Address>,
    request: Parts,
) -> impl IntoResponse {
    // A node without a controller, or with an unserved replica, still counts as ready, because it serves clients and
    // removing it would make the outage worse.
    let status = if node.is_serving() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    let state = node.waits_for().unwrap_or_else(|| "ready".to_owned());
    let unserved = unserved(&node, &request, from.ip()).await;
    (status, format!("{state}\n{unserved}"))
}

async fn in_sync(State(node): State<Arc<Node>>) -> impl IntoResponse {
    match node.lags_behind() {
        None => (StatusCode::OK, "in sync\n".to_owned()),
        Some(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")),
    }
}

async fn can_stop(
    State(node): State<Arc<Node>>,
    ConnectInfo(Address(from)): ConnectInfo<Address>,
    request: Parts,
) -> impl IntoResponse {
    let voters = node.voters().await;
    let obstacles = in_turn(|| node.obstacles_to_stop(&voters)).await;
    if obstacles.is_empty() {
        return (StatusCode::OK, "yes\n".to_owned());
    }
    let sentences = obstacles.sentences(may_see_names(&node, &request, from.ip()));
    (StatusCode::SERVICE_UNAVAILABLE, format!("no\n{}\n", sentences.join("\n")))
}

/// Returns the latest lines of the log. They name users and clients, so the address must also be one that may use the
/// console.
async fn logs(
    State(node): State<Arc<Node>>,
    ConnectInfo(Address(from)): ConnectInfo<Address>,
    request: Parts,
) -> impl IntoResponse {
    let from = from.ip();
    let is_near =
        from.is_loopback() || node.options().console_networks.iter().any(|near| near.contains(from));
    if is_near && may_see_names(&node, &request, from) {
        return (StatusCode::OK, super::logging::recent());
    }
    let refusal = "the log is shown only to addresses in chronik.console.networks and, with logins or ACLs, also in \
                   chronik.metrics.networks\n";
    (StatusCode::FORBIDDEN, refusal.to_owned())
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_older_format_names_a_counter_as_its_samples() {
        let page = "# HELP a_bytes Bytes.\n# TYPE a_bytes counter\na_bytes_total 42\n\
                    # HELP b B.\n# TYPE b gauge\n# UNIT b seconds\nb 1\n# EOF\n";
        let plain = "# HELP a_bytes_total Bytes.\n# TYPE a_bytes_total counter\na_bytes_total 42\n\
                     # HELP b B.\n# TYPE b gauge\nb 1\n";
        assert_eq!(super::plain(page), plain);
    }
}
