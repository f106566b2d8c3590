//! The node's HTTP endpoints: `/metrics` in Prometheus' text format (OpenMetrics, or the older format on request),
//! `/healthz` for health, `/livez` for liveness, and `/readyz` for readiness, which also says what the node is waiting
//! for. `/readyz/in-sync` and `/can-stop` are for rolling restarts, and `/logs` is for bug reports. All other paths
//! belong to the console.
//!
//! Anybody may read the node's metrics, but those that name topics, groups or clients are omitted unless
//! `http_access.rs` allows them.

pub(crate) mod broker_state;
pub(crate) mod calls;
pub(crate) mod console;
pub(crate) mod http_access;
pub mod kafka_names;
mod page_listener;
mod process_metrics;

use std::fmt::Write;
use std::net::IpAddr;
use std::sync::Arc;

use axum::extract::State;
use axum::routing::get;
use axum::{Extension, Router};
use chronik_broker::{Node, Stall};
use chronik_console::response::{self, Response, text};
use chronik_console::{Console, Encrypted};
use chronik_net::scheduler;
use chronik_rest::Stream;
use chronik_runtime::metrics::{Family, Page};
use hyper::body::Incoming;
use hyper::http::request::Parts;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{HeaderMap, Request, StatusCode, header};
use hyper_util::rt::TokioIo;
use tokio::net::TcpListener;
use tokio::sync::Mutex;
use tower_service::Service;

use crate::listener::listeners::Listeners;
use http_access::may_see_names;
use kafka_names::KafkaNames;
use page_listener::{ConsoleKeys, PageListener};

/// The state that all requests for the metrics page share.
struct Scrapes {
    node: Arc<Node>,
    listeners: Arc<Listeners>,
    kafkas: Option<KafkaNames>,
    /// Held while the metrics page is rendered.
    rendering: Mutex<()>,
}

/// Serves the HTTP endpoints, including before the node has joined its cluster.
pub(crate) async fn serve(
    listener: TcpListener,
    node: Arc<Node>,
    console: Arc<Console>,
    listeners: Arc<Listeners>,
) {
    let kafkas = node.options().has_kafka_metrics.then(KafkaNames::new);
    let scrapes = Arc::new(Scrapes { node: Arc::clone(&node), listeners, kafkas, rendering: Mutex::new(()) });
    let routes = Router::new()
        .route("/metrics", get(scrape).with_state(scrapes))
        .route("/healthz", get(healthz))
        .route("/livez", get(livez))
        .route("/readyz", get(readyz))
        .route("/readyz/in-sync", get(in_sync))
        .route("/can-stop", get(can_stop))
        .route("/logs", get(logs))
        .with_state(Arc::clone(&node))
        .merge(console.routes());
    let mut listener = PageListener::new(listener);
    let keys = ConsoleKeys::of(&node).map(Arc::new);
    let encrypted_routes = routes.clone().layer(Extension(Encrypted));
    loop {
        let (visitor, from) = listener.accept().await;
        let routes = routes.clone();
        let encrypted_routes = encrypted_routes.clone();
        let keys = keys.clone();
        let served = async move {
            let (stream, has_tls) = visitor.negotiate(keys.as_deref()).await?;
            anyhow::Ok(
                serve_connection(stream, from, true, if has_tls { encrypted_routes } else { routes }).await?,
            )
        };
        node.tasks().spawn_connection(async move {
            if let Err(error) = served.await {
                tracing::trace!(%error, "a connection to the HTTP port ended");
            }
        });
    }
}

/// Serves the requests of a connection; without `keep_alive`, only the first. Each request gets the client's address as
/// an extension. Unlike `axum::serve`, this spawns no tasks, which would have no owner.
async fn serve_connection(
    stream: Box<dyn Stream>,
    from: IpAddr,
    keep_alive: bool,
    routes: Router,
) -> hyper::Result<()> {
    let service = service_fn(move |mut request: Request<Incoming>| {
        request.extensions_mut().insert(from);
        routes.clone().call(request)
    });
    http1::Builder::new().keep_alive(keep_alive).serve_connection(TokioIo::new(stream), service).await
}

async fn scrape(
    State(scrapes): State<Arc<Scrapes>>,
    Extension(from): Extension<IpAddr>,
    request: Parts,
) -> Response {
    let Scrapes { node, rendering, .. } = &*scrapes;
    // The page grows with the cluster, so render it for one request at a time, and without blocking other tasks on this
    // thread.
    let _rendering = rendering.lock().await;
    let lag = if may_see_names(node, &request, from) { Some(node.lag_metrics().await) } else { None };
    scheduler::block_in_place(|| metrics(&scrapes, &request.headers, lag))
}

/// Renders the metrics page. `lag` is `None` for a request that may not see names.
fn metrics(scrapes: &Scrapes, asked: &HeaderMap, lag: Option<Page>) -> Response {
    let Scrapes { node, listeners, kafkas, .. } = scrapes;
    let with_names = lag.is_some();
    let mut page = lag.unwrap_or_default();
    if with_names {
        page.append(node.client_metrics());
    }
    page.append(process_metrics::page());
    page.append(listeners.metrics(&node.config()));
    page.append(node.measure());
    if let Some(kafkas) = kafkas {
        let translated = kafkas.page(node, &page, with_names);
        page.append(translated);
    }
    Family::new(&mut page, "chronik_metrics_names_hidden", NAMES_HIDDEN).sample(&[], u64::from(!with_names));
    if !with_names {
        page.hide(|label| {
            ["topic", "group", "transactional_id", "user"].iter().any(|name| label.ends_with(name))
        });
    }
    let accepted = asked.get(header::ACCEPT).and_then(|accepted| accepted.to_str().ok()).unwrap_or_default();
    let is_plain = accepted.contains("text/plain") && !accepted.contains("openmetrics");
    let (kind, page) = if is_plain {
        ("text/plain; version=0.0.4; charset=utf-8", page.into_older_text())
    } else {
        ("application/openmetrics-text; version=1.0.0; charset=utf-8", page.into_text())
    };
    response::typed(StatusCode::OK, kind, page)
}

const NAMES_HIDDEN: &str = "Whether this page lacks the metrics of topics and groups: see chronik.metrics.networks and \
                            chronik.console.hosts";

/// The most replicas that a health endpoint lists by name.
const NAMED_MAX: usize = 20;

/// Runs `work` that grows with the number of replicas. Anybody may ask for it, so it runs for one request at a time,
/// and without blocking other tasks on this thread.
async fn run_exclusively<T>(work: impl FnOnce() -> T) -> T {
    static TURN: Mutex<()> = Mutex::const_new(());
    let _turn = TURN.lock().await;
    scheduler::block_in_place(work)
}

/// Returns a line for each of the first [`NAMED_MAX`] replicas that the node cannot serve, and their total if there are
/// more. A request that may not see names gets only the total.
async fn unserved(node: &Node, request: &Parts, from: IpAddr) -> String {
    let unserved = if node.may_have_many_unserved() {
        run_exclusively(|| node.unserved_replicas()).await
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

async fn healthz(node: State<Arc<Node>>, Extension(from): Extension<IpAddr>, request: Parts) -> Response {
    let problem = node.health_problem().map(|problem| format!("{problem}: see the log\n"));
    let mut problems = problem.unwrap_or_default();
    for Stall { leader, replicas, .. } in node.stalled_replicas() {
        let _ = writeln!(
            problems,
            "replicas that have stopped fetching from broker {leader}: {replicas}; see the log"
        );
    }
    match problems + &unserved(&node, &request, from).await {
        problems if problems.is_empty() => text(StatusCode::OK, "ok\n"),
        problems => text(StatusCode::SERVICE_UNAVAILABLE, problems),
    }
}

/// Like `/healthz`, but ignores replicas that are not served or have stopped fetching: a restart would not fix them.
async fn livez(node: State<Arc<Node>>) -> Response {
    match node.health_problem() {
        None => text(StatusCode::OK, "ok\n"),
        Some(problem) => text(StatusCode::SERVICE_UNAVAILABLE, format!("{problem}: see the log\n")),
    }
}

async fn readyz(node: State<Arc<Node>>, Extension(from): Extension<IpAddr>, request: Parts) -> Response {
    // A node without a controller, or with an unserved replica, still counts as ready, because it serves clients and
    // removing it would make the outage worse.
    let status = if node.is_serving() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    let state = node.waits_for().unwrap_or_else(|| "ready".to_owned());
    let unserved = unserved(&node, &request, from).await;
    text(status, format!("{state}\n{unserved}"))
}

async fn in_sync(node: State<Arc<Node>>) -> Response {
    match node.lags_behind() {
        None => text(StatusCode::OK, "in sync\n"),
        Some(reason) => text(StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")),
    }
}

async fn can_stop(node: State<Arc<Node>>, Extension(from): Extension<IpAddr>, request: Parts) -> Response {
    let voters = node.voters().await;
    let obstacles = run_exclusively(|| node.obstacles_to_stop(&voters)).await;
    if obstacles.is_empty() {
        return text(StatusCode::OK, "yes\n");
    }
    let sentences = obstacles.sentences(may_see_names(&node, &request, from));
    text(StatusCode::SERVICE_UNAVAILABLE, format!("no\n{}\n", sentences.join("\n")))
}

/// Returns the latest lines of the log. They name users and clients, so the caller's address must be allowed both to
/// see names in metrics and to use the console.
async fn logs(node: State<Arc<Node>>, Extension(from): Extension<IpAddr>, request: Parts) -> Response {
    let is_near =
        from.is_loopback() || node.options().console_networks.iter().any(|near| near.contains(from));
    if is_near && may_see_names(&node, &request, from) {
        return text(StatusCode::OK, crate::logging::recent());
    }
    let refusal = "the log is shown only to addresses in chronik.console.networks and, with logins or ACLs, also in \
                   chronik.metrics.networks\n";
    text(StatusCode::FORBIDDEN, refusal)
}
