//! Authenticates HTTP clients by the rules of one of the broker's listeners.
//!
//! If that listener has SASL, each request needs an `Authorization` header: `Basic` for PLAIN and SCRAM users,
//! `Bearer` for OAUTHBEARER tokens. Otherwise the client is known by its certificate, or anonymous. A
//! connection remembers its last header for a minute, because checking a SCRAM password takes milliseconds.
//!
//! As on the broker's listener, a connection has 30 s and ten requests to log in. An anonymous client's `Host` header
//! must be one of this node's host names.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use aws_lc_rs::constant_time::verify_slices_are_equal;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use chronik_broker::{Credentials, HttpClient, Identification, LOGIN_REQUESTS_MAX, Node, Peer};
use chronik_security::Principal;
use chronik_types::lock::Mutex;
use futures_util::future::{Either, select};
use hyper::header::{self, HeaderValue};
use hyper::http::request::Parts;
use tokio::sync::Notify;

use crate::reply::Reply;

pub(crate) const CHALLENGE: &str =
    "Log in with the user and password (Basic) or the token (Bearer) of a Kafka client.";
const REMEMBERED_FOR: Duration = Duration::from_mins(1);

/// The authentication state of one connection.
pub(crate) struct Session {
    node: Arc<Node>,
    peer: Peer,
    /// The client as the connection identifies it. On a SASL listener it is only used to log in.
    connected: HttpClient,
    last_login: Mutex<Option<(HeaderValue, Instant, HttpClient)>>,
    /// Notified when `last_login` is replaced.
    logged_in: Notify,
    until_authenticated: Mutex<Option<Box<dyn Send>>>,
    /// The failed attempts to log in: requests with wrong credentials and, until the first login, requests without any.
    refusals: AtomicU32,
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
            logged_in: Notify::new(),
            until_authenticated: Mutex::new(Some(until_authenticated)),
            refusals: AtomicU32::new(0),
        }
    }

    /// Returns whether the client needs no login, or has logged in once.
    pub(crate) fn is_authenticated(&self) -> bool {
        matches!(self.peer.identification, Identification::Known(_))
            || self.until_authenticated.lock().is_none()
    }

    /// Completes when the SCRAM user of the connection's last login is deleted.
    pub(crate) async fn user_deleted(&self) {
        loop {
            let last = self.last_login.lock().as_ref().map(|(.., client)| client.clone());
            let client = last.as_ref().unwrap_or(&self.connected);
            if let Either::Left(_) = select(pin!(client.deleted()), pin!(self.logged_in.notified())).await {
                return;
            }
        }
    }

    /// Returns whether the connection must be closed after this response.
    pub(crate) fn has_no_tries_left(&self) -> bool {
        self.refusals.load(Ordering::Relaxed) >= LOGIN_REQUESTS_MAX
    }

    /// Counts a request that is answered without a login.
    pub(crate) fn count_anonymous_request(&self) {
        if !self.is_authenticated() {
            self.refusals.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Returns the client that sent a request.
    pub(crate) async fn client(&self, head: &Parts) -> Result<HttpClient, Reply> {
        let client = match &self.peer.identification {
            Identification::Known(principal) if principal.is_named("User:ANONYMOUS") => {
                self.check_host(head).map(|()| self.connected.clone())
            }
            Identification::Known(_) => Ok(self.connected.clone()),
            Identification::Sasl => self.log_in(head).await.ok_or_else(challenge),
        };
        self.count(client.is_ok(), head.headers.contains_key(header::AUTHORIZATION));
        client.map(|client| client.for_next_request())
    }

    /// Marks the connection as authenticated if `is_accepted`, and otherwise counts a failed login attempt.
    pub(crate) fn count(&self, is_accepted: bool, has_credentials: bool) {
        let mut until_authenticated = self.until_authenticated.lock();
        if is_accepted {
            *until_authenticated = None;
        } else if until_authenticated.is_some() || has_credentials {
            // Some clients send each request without credentials first. Once the connection has logged in, such a
            // request is not counted as a failed attempt.
            self.refusals.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Records in the audit log that the caller has refused a request's credentials.
    pub(crate) fn audit_failed_login(&self, mechanism: &str, user: Option<&str>, because: &str) {
        self.connected.audit_failed_login(mechanism, user, because);
    }

    /// Returns the client of this connection with a principal that the caller has authenticated.
    pub(crate) fn client_as(&self, principal: Principal) -> HttpClient {
        self.node.http_client(Arc::clone(&self.peer.listener_name), self.peer.address, Arc::new(principal))
    }

    pub(crate) fn tables(&self) -> Option<&Arc<chronik_table_service::Tables>> {
        self.connected.tables()
    }

    pub(crate) fn is_tls(&self) -> bool {
        let config = self.node.config();
        config.security.listener(&self.peer.listener_name).is_some_and(|listener| listener.protocol.has_tls())
    }

    /// Rejects a request whose `Host` is not one of this node's host names, to protect against DNS rebinding.
    fn check_host(&self, head: &Parts) -> Result<(), Reply> {
        let Some(host) = head.headers.get(header::HOST) else { return Ok(()) };
        let host = String::from_utf8_lossy(host.as_bytes());
        if self.node.options().is_own_host(&host) {
            return Ok(());
        }
        Err(Reply::error(
            403,
            format!("The host {host:.255} is not this node's: add its name to chronik.console.hosts."),
        ))
    }

    async fn log_in(&self, head: &Parts) -> Option<HttpClient> {
        let sent = head.headers.get(header::AUTHORIZATION)?;
        if let Some((known, until, client)) = &*self.last_login.lock()
            && verify_slices_are_equal(known.as_bytes(), sent.as_bytes()).is_ok()
            && Instant::now() < *until
            && !client.has_expired()
        {
            return Some(client.clone());
        }
        let client = self.connected.log_in(credentials(sent.to_str().ok()?)?).await?;
        let until = Instant::now() + REMEMBERED_FOR;
        *self.last_login.lock() = Some((sent.clone(), until, client.clone()));
        self.logged_in.notify_one();
        Some(client)
    }
}

fn challenge() -> Reply {
    Reply::error(401, CHALLENGE)
        .with_header(header::WWW_AUTHENTICATE, HeaderValue::from_static("Basic realm=\"chronik\""))
}

fn credentials(header: &str) -> Option<Credentials> {
    let (scheme, value) = header.split_once(' ')?;
    if scheme.eq_ignore_ascii_case("bearer") {
        return Some(Credentials::Bearer(value.trim().to_owned()));
    }
    if !scheme.eq_ignore_ascii_case("basic") {
        return None;
    }
    let pair = String::from_utf8(STANDARD.decode(value.trim()).ok()?).ok()?;
    let (user, password) = pair.split_once(':')?;
    Some(Credentials::Basic(user.to_owned(), password.to_owned()))
}
