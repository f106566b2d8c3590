//! The web console, served on the same port as the metrics.
//!
//! The console is a client of its own node and shares the CLI's client code. Pages get their data through the Kafka
//! protocol with the visitor's credentials, so the node's authorizer decides what the visitor may see and do. If
//! clients must log in, so must visitors. Other brokers are reached over the network, as by any client. Only the node's
//! metadata log is read directly, for a partition's history. The schema registry, and the authorizer for Kafka Connect,
//! are called inside the process, with the visitor's principal.
//!
//! Pages are rendered on the server and work without scripts; htmx refreshes them. `guard.rs` decides which requests
//! are accepted at all.

mod access;
mod assets;
mod cluster;
mod connect;
mod dispatch;
mod entrance;
mod groups;
mod guard;
mod history;
mod json;
mod login;
mod mirrors;
pub mod node;
mod openid;
mod page;
mod parts;
mod rates;
mod records;
mod registry;
pub mod response;
mod schedules;
mod schemas;
mod session;
mod settings;
mod table;
mod tables;
mod topics;
mod transactions;
mod trends;
mod visit;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use axum::body::to_bytes;
use axum::extract::{Path, Request, State};
use axum::routing::{MethodFilter, get, on};
use axum::{Extension, Router};
use chronik_admin::visitor::Visitor;
use chronik_runtime::owner::{Owner, Party};
use chronik_runtime::panics;
use chronik_runtime::pool::Pool;
use parking_lot::Mutex;

use guard::Guard;
use node::LocalNode;
use response::Response;
use session::Sessions;
use trends::Trends;
use visit::{Answer, Visit};

pub use guard::{Encrypted, host};

/// The most pages that are rendered concurrently. One user can have at most half of them. Further requests wait, and
/// users take turns.
const CONCURRENT_PAGES_MAX: usize = 8;
/// The most concurrent logins. They have their own limit, because anybody can start one, and it may wait for a KDC
/// or an OpenID provider.
const CONCURRENT_LOGINS_MAX: usize = 4;
/// This path and those below it need no session.
const LOGIN_PATH: &str = "/login";
/// The largest accepted form body.
const FORM_BYTES_MAX: usize = 64 << 10;
/// The timeout for a page's Kafka requests.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// A request handler: renders a page or performs an action.
type Page = fn(&Visit) -> Result<Answer>;

const PAGES: &[(&str, Page)] = &[
    ("/", cluster::show),
    (openid::BEGIN_PATH, login::begin_at_provider),
    (openid::CALLBACK_PATH, login::return_from_provider),
    ("/broker", cluster::broker::show),
    ("/balance", cluster::balance::show),
    ("/zones", cluster::zones::show),
    ("/rates", rates::show),
    ("/topics", topics::list::list),
    ("/topics/new", topics::create::ask),
    ("/topic", topics::show::show),
    ("/topic/consumers", topics::show::consumers),
    ("/topic/producers", topics::show::producers),
    ("/topic/partitions", topics::show::partitions),
    ("/topic/table", topics::show::table),
    ("/topic/settings", topics::show::settings),
    ("/topic/acls", access::rules::of_topic),
    ("/topic/set", topics::set::ask),
    ("/topic/grow", topics::grow::ask),
    ("/topic/empty", topics::empty::ask),
    ("/topic/delete", topics::delete::ask),
    ("/records", records::show),
    ("/records/new", records::follow),
    ("/records/search", records::search_on),
    ("/records/download", records::download::download),
    ("/records/write", records::write::ask),
    ("/record", records::one),
    ("/groups", groups::list::list),
    ("/group", groups::show::show),
    ("/group/reset", groups::reset::ask),
    ("/group/redrive", groups::redrive::ask),
    ("/group/waiting", groups::waiting::ask),
    ("/group/delete", groups::delete::ask),
    ("/schedules", schedules::show::list),
    ("/schedule", schedules::show::show),
    ("/schedule/change", schedules::change::ask),
    ("/tables", tables::list),
    ("/table", tables::show),
    ("/transactions", transactions::list),
    ("/mirrors", mirrors::show::list),
    ("/mirror", mirrors::show::show),
    ("/mirror/change", mirrors::change::ask),
    ("/schemas", schemas::list::list),
    ("/schemas/new", schemas::register::ask),
    ("/schema", schemas::subject::show),
    ("/schema/delete", schemas::change::ask_delete),
    ("/connectors", connect::show::list),
    ("/connector", connect::show::show),
    ("/history", history::recent::show),
    ("/history/why", history::why::show),
    ("/users", access::users::show),
    ("/users/delete", access::users::ask_delete),
    ("/rules", access::rules::show),
    ("/rules/delete", access::rules::ask_delete),
    ("/quotas", access::quotas::show),
];

const ACTIONS: &[(&str, Page)] = &[
    (LOGIN_PATH, login::log_in),
    ("/logout", login::log_out),
    ("/topics/new", topics::create::create),
    ("/topic/set", topics::set::set),
    ("/topic/grow", topics::grow::grow),
    ("/topic/empty", topics::empty::empty),
    ("/topic/delete", topics::delete::delete),
    ("/records/write", records::write::write),
    ("/group/reset", groups::reset::reset),
    ("/group/redrive", groups::redrive::redrive),
    ("/group/waiting", groups::waiting::change),
    ("/group/delete", groups::delete::delete),
    ("/schedule/change", schedules::change::change),
    ("/mirror/change", mirrors::change::change),
    ("/schemas/new", schemas::register::submit),
    ("/schema/compatibility", schemas::change::set_level),
    ("/schema/delete", schemas::change::delete),
    ("/connector/change", connect::change::change),
    ("/users", access::users::add),
    ("/users/delete", access::users::delete),
    ("/rules", access::rules::add),
    ("/rules/delete", access::rules::delete),
    ("/quotas", access::quotas::set),
];

/// The state shared by all console requests.
pub struct Console {
    node: Box<dyn LocalNode>,
    guard: Guard,
    sessions: Sessions,
    trends: Trends,
    /// Held during a redrive of dead letters. Two concurrent redrives, for example after a double click, would put the
    /// same letters back twice.
    redriving: Mutex<()>,
    page_permits: Pool,
    login_permits: Pool,
}

impl Console {
    pub fn new(node: Box<dyn LocalNode>) -> Arc<Console> {
        let options = node.options();
        let console = Console {
            guard: Guard::new(options.console_hosts.clone(), options.console_networks.clone()),
            sessions: Sessions::new(&*node),
            trends: Trends::default(),
            redriving: Mutex::new(()),
            page_permits: Pool::new(CONCURRENT_PAGES_MAX),
            login_permits: Pool::new(CONCURRENT_LOGINS_MAX),
            node,
        };
        Arc::new(console)
    }

    /// Frees expired trend series once a minute, until the node stops.
    pub async fn expire_trends(self: Arc<Console>) {
        loop {
            self.trends.expire();
            tokio::time::sleep(Duration::from_mins(1)).await;
        }
    }

    /// Returns the console's routes. Each request must have the visitor's [`IpAddr`] as an extension.
    pub fn routes(self: Arc<Console>) -> Router {
        let asset = |Path(name): Path<String>| async move { assets::serve(&name) };
        let mut routes = Router::new().route("/assets/{*name}", get(asset));
        for (method, table) in [(MethodFilter::GET, PAGES), (MethodFilter::POST, ACTIONS)] {
            for &(path, page) in table {
                let answer =
                    move |State(console), Extension(from), request| render(console, from, request, page);
                routes = routes.route(path, on(method, answer));
            }
        }
        routes.with_state(self)
    }
}

/// Cancels the work for a page when its request is dropped, as happens when the connection closes.
struct Presence(Arc<Visitor>);

impl Drop for Presence {
    fn drop(&mut self) {
        self.0.leave();
    }
}

async fn render(console: Arc<Console>, from: IpAddr, request: Request, page: Page) -> Response {
    let (head, body) = request.into_parts();
    if let Err(refusal) = console.guard.check(&head, from) {
        return refusal.into_response();
    }
    if console.node.options().console_tls_endpoint().is_some() && !guard::is_encrypted(&head) {
        let path = head.uri.path_and_query().map_or("/", |path| path.as_str());
        return response::redirect(&format!("https://{}{path}", host(&head)));
    }
    let Ok(body) = to_bytes(body, FORM_BYTES_MAX).await else {
        return guard::Refusal::TooLong.into_response();
    };
    let permits =
        if head.uri.path().starts_with(LOGIN_PATH) { &console.login_permits } else { &console.page_permits };
    let user = console
        .sessions
        .find(&*console.node, &head.headers)
        .map(|session| Party::User((*session.user).into()));
    let owner = Owner {
        party: user.unwrap_or(Party::Anonymous(from)),
        address: Some(from),
        client: "console".into(),
    };
    let permit = permits.acquire(&owner, 1).await;
    let visitor = Arc::new(Visitor::new(console.node.budget(), owner));
    let _presence = Presence(Arc::clone(&visitor));
    // The Kafka client blocks, so the page is rendered on a blocking thread.
    let made = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        panics::catch(|| dispatch::answer(&Visit::new(console, visitor, from, &head, &body), page)).ok()
    });
    let made = made.await.ok().flatten().unwrap_or_else(|| guard::Refusal::Broken.into_response());
    guard::secured(made)
}
