//! Authenticates HTTP clients by the rules of one of the broker's listeners.
//!
//! If that listener has SASL, each request needs an `Authorization` header: `Basic` for PLAIN and SCRAM users,
//! `Bearer` for OAUTHBEARER tokens. Otherwise the client is known by its certificate, or anonymous. A
//! connection remembers its last header for a minute, because checking a SCRAM password takes milliseconds.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use chronik_broker::{Credentials, HttpClient, Identification, Node, Peer};
use chronik_client::clock;
use chronik_security::Principal;
use hyper::header::{self, HeaderValue};
use hyper::http::request::Parts;
use parking_lot::Mutex;

use crate::reply::Reply;

const REMEMBERED_FOR: Duration = Duration::from_mins(1);

/// The authentication state of one connection.
pub(crate) struct Session {
    node: Arc<Node>,
    peer: Peer,
    /// The client as the connection identifies it. On a SASL listener it is only used to log in.
    connected: HttpClient,
    last_login: Mutex<Option<(HeaderValue, Instant, HttpClient)>>,
    until_authenticated: Mutex<Option<Box<dyn Send>>>,
}

impl Session {
    pub(crate) fn new(node: &Arc<Node>, peer: Peer, until_authenticated: Box<dyn Send>) -> Session {
        let principal = match &peer.identification {
            Identification::Known(principal) => Arc::clone(principal),
            Identification::Sasl => Arc::new(Principal::anonymous()),
        };
        Session {
            connected: node.http_client(Arc::clone(&peer.listener_name), peer.address, principal),
            node: Arc::clone(node),
            peer,
            last_login: Mutex::default(),
            until_authenticated: Mutex::new(Some(until_authenticated)),
        }
    }

    /// Refuses a request to the loopback interface under a foreign name. A page of another site can send one
    /// by pointing its name there (DNS rebinding), and would need no login.
    pub(crate) fn check_host(&self, head: &Parts) -> Result<(), Reply> {
        let host = head.headers.get(header::HOST).and_then(|host| host.to_str().ok()).unwrap_or("localhost");
        let name = host.split(':').next().unwrap_or_default();
        let mut names = self.node.options().console_hosts.iter().map(|name| &**name).chain(["localhost"]);
        let is_own = host.starts_with('[')
            || name.parse::<IpAddr>().is_ok()
            || names.any(|own| own.eq_ignore_ascii_case(name));
        if is_own || matches!(self.peer.identification, Identification::Sasl) {
            return Ok(());
        }
        Err(Reply::error(
            403,
            format!("The host name {name} is not this node's: add it to chronik.console.hosts."),
        ))
    }

    /// Returns the client that sent a request.
    pub(crate) async fn client(&self, head: &Parts) -> Result<HttpClient, Reply> {
        let client = match self.peer.identification {
            Identification::Known(_) => self.connected.clone(),
            Identification::Sasl => self.log_in(head).await.ok_or_else(|| {
                let message =
                    "Log in with the user and password (Basic) or the token (Bearer) of a Kafka client.";
                Reply::error(401, message).with_header(
                    header::WWW_AUTHENTICATE,
                    HeaderValue::from_static("Basic realm=\"chronik\""),
                )
            })?,
        };
        self.until_authenticated.lock().take();
        Ok(client.for_next_request())
    }

    async fn log_in(&self, head: &Parts) -> Option<HttpClient> {
        let sent = head.headers.get(header::AUTHORIZATION)?;
        if let Some((known, until, client)) = &*self.last_login.lock()
            && known == sent
            && Instant::now() < *until
        {
            return Some(client.clone());
        }
        let identity = self.connected.log_in(credentials(sent.to_str().ok()?)?).await?;
        let rest = identity
            .expires
            .map(|at| Duration::from_millis(at.0.saturating_sub(clock::now().0).max(0) as u64));
        let until = Instant::now() + rest.map_or(REMEMBERED_FOR, |rest| rest.min(REMEMBERED_FOR));
        let client = self.node.http_client(
            Arc::clone(&self.peer.listener_name),
            self.peer.address,
            Arc::new(identity.principal),
        );
        *self.last_login.lock() = Some((sent.clone(), until, client.clone()));
        Some(client)
    }
}

fn credentials(header: &str) -> Option<Credentials> {
    let (scheme, value) = header.split_once(' ')?;
    if scheme.eq_ignore_ascii_case("bearer") {
        return Some(Credentials::Bearer(value.trim().to_owned()));
    }
    let pair = String::from_utf8(STANDARD.decode(value.trim()).ok()?).ok()?;
    let (user, password) = pair.split_once(':').filter(|_| scheme.eq_ignore_ascii_case("basic"))?;
    Some(Credentials::Basic(user.to_owned(), password.to_owned()))
}
