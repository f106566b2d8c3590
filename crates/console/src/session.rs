//! Login sessions, for clusters that require authentication.
//!
//! Sessions are kept in memory only. A session holds the visitor's credentials, with which the client logs in again for
//! each page. It ends after a period of inactivity, or when the node stops. The browser identifies it by an `HttpOnly`,
//! `SameSite=Strict` cookie.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use chronik_admin::{Error, Security};
use chronik_config::{Endpoint, ListenerSecurity, Secret};
use chronik_net::kerberos;
use chronik_security::Principal;
use chronik_security::sasl::kerberos::{Krb5Entry, Name, NameRules};
use chronik_security::sasl::{JaasEntry, Mechanism};
use hyper::http::{HeaderMap, StatusCode, header};
use maud::html;
use parking_lot::Mutex;

use super::entrance::AccessMode;
use super::node::LocalNode;
use super::page;
use super::response::{self, Response};
use super::visit::{Answer, Visit};

/// A session expires after this long without a request.
const IDLE_MAX: Duration = Duration::from_mins(30);
/// The most sessions. At the limit, a login evicts the least recently used session of the user with the most sessions.
const SESSIONS_MAX: usize = 256;

/// The open sessions, by id.
pub(crate) struct Sessions {
    cookie: String,
    /// The CSRF token for visitors who need no login.
    token: String,
    by_id: Mutex<HashMap<Arc<str>, (Instant, Session)>>,
}

/// The visitor's identity.
#[derive(Clone)]
pub(crate) struct Session {
    pub id: Arc<str>,
    pub user: Arc<str>,
    /// The CSRF token that the visitor's forms must contain.
    pub token: Arc<str>,
    pub security: Security,
    mechanism: Mechanism,
}

impl Session {
    /// Returns the principal that a login with the session's credentials gets on `listener`.
    ///
    /// With PLAIN and SCRAM it is the user's name, since the console never logs in with a delegation token. With
    /// Kerberos, the listener's rules map the name in the ticket, which the KDC may spell unlike the typed one.
    pub(crate) fn principal(&self, listener: &ListenerSecurity) -> Option<Principal> {
        match self.mechanism {
            Mechanism::Plain | Mechanism::Scram(_) => Some(Principal::user(&self.user)),
            Mechanism::Gssapi => {
                let (krb5, _) = kerberos::settings(&listener.sasl).ok()?;
                let rules = NameRules::parse(&listener.sasl.kerberos.rules, krb5.default_realm()).ok()?;
                Some(Principal::user(&rules.apply(&self.security.local_kerberos_name()?)?))
            }
            Mechanism::OauthBearer => None,
        }
    }
}

/// Returns a random string for use as a session id or token.
fn secret() -> String {
    URL_SAFE_NO_PAD.encode(rand::random::<[u8; 24]>())
}

impl Sessions {
    /// Creates an empty session table. The cookie name includes the cluster and node id, because all ports of a host
    /// share their cookies.
    pub(crate) fn new(node: &dyn LocalNode) -> Sessions {
        let cluster: String = node.cluster_id().chars().filter(char::is_ascii_alphanumeric).take(8).collect();
        let cookie = format!("chronik-{cluster}-{}", node.id());
        Sessions { cookie, token: secret(), by_id: Mutex::default() }
    }

    pub(crate) fn token(&self) -> &str {
        &self.token
    }

    /// Returns the request's session, if any, and resets its idle timer.
    pub(crate) fn find(&self, headers: &HeaderMap) -> Option<Session> {
        let cookies = headers.get_all(header::COOKIE).iter().filter_map(|cookies| cookies.to_str().ok());
        let mut cookies =
            cookies.flat_map(|cookies| cookies.split(';')).filter_map(|one| one.trim().split_once('='));
        let (_, id) = cookies.find(|(name, _)| *name == self.cookie)?;
        let mut by_id = self.by_id.lock();
        let (used, session) = by_id.get_mut(id)?;
        if used.elapsed() > IDLE_MAX {
            by_id.remove(id);
            return None;
        }
        *used = Instant::now();
        Some(session.clone())
    }

    pub(crate) fn end(&self, id: Option<&str>) {
        if let Some(id) = id {
            self.by_id.lock().remove(id);
        }
    }

    fn begin(&self, user: &str, mechanism: Mechanism, security: Security) -> Arc<str> {
        let id: Arc<str> = secret().into();
        let session =
            Session { id: Arc::clone(&id), user: user.into(), token: secret().into(), security, mechanism };
        let mut by_id = self.by_id.lock();
        by_id.retain(|_, (used, _)| used.elapsed() <= IDLE_MAX);
        if by_id.len() >= SESSIONS_MAX {
            let mut counts: HashMap<&str, usize> = HashMap::from([(user, 1)]);
            for (_, session) in by_id.values() {
                *counts.entry(&session.user).or_default() += 1;
            }
            let evicted =
                by_id.values().min_by_key(|(used, session)| (Reverse(counts[&*session.user]), *used));
            if let Some(evicted) = evicted.map(|(_, session)| Arc::clone(&session.id)) {
                by_id.remove(&evicted);
            }
        }
        by_id.insert(Arc::clone(&id), (Instant::now(), session));
        id
    }
}

/// Renders the login page, with `problem` as the reason if a login failed or expired.
pub(crate) fn ask(visit: &Visit, problem: Option<&str>) -> Response {
    let next = if visit.is_form() { visit.field("next") } else { visit.here.as_str() };
    let form = html! {
        section.narrow.card {
            h1 { "Log in" }
            p { "Use your Kafka client credentials. The cluster's ACLs decide what you can see and do." }
            @if let Some(problem) = problem { p.bad role="alert" { (problem) } }
            form method="post" action="/login" {
                input type="hidden" name="next" value=(next);
                label { "User" input name="user" autocomplete="username" required autofocus value=(visit.field("user")); }
                label { "Password" input type="password" name="password" autocomplete="current-password" required; }
                button.main { "Log in" }
            }
        }
    };
    let markup = page::frame(visit, "Log in", &form);
    response::html(StatusCode::UNAUTHORIZED, markup)
}

/// Handles the login form: authenticates as a client with the given name and password, and starts a session.
pub(crate) fn log_in(visit: &Visit) -> Result<Answer> {
    let AccessMode::Login(Endpoint { listener, .. }) = &visit.entrance else {
        return Ok(Answer::Redirect("/".to_owned()));
    };
    let config = visit.console.node.config();
    let of_listener = config.security.listener(listener).context("the listener is gone")?;
    let (user, password) = (visit.field("user"), visit.raw_field("password"));
    let is_enabled =
        |mechanism: &Mechanism| of_listener.sasl.mechanisms.iter().any(|name| **name == *mechanism.name());
    let with_password = |mechanism: &Mechanism| *mechanism != Mechanism::OauthBearer;
    let mut refusal = None;
    // GSSAPI comes last, so that the KDC hears only of passwords that no other mechanism knows.
    for mechanism in Mechanism::ALL.into_iter().rev().filter(with_password).filter(is_enabled) {
        let security = match security(of_listener, mechanism, user, password) {
            // The listener offers GSSAPI without having a keytab.
            Err(_) if mechanism == Mechanism::Gssapi && refusal.is_some() => break,
            other => other?,
        };
        match visit.client_as(Some(security.clone())).brokers() {
            Ok(_) => {
                let sessions = &visit.console.sessions;
                let id = sessions.begin(user, mechanism, security);
                let cookie = format!("{}={id}; Path=/; HttpOnly; SameSite=Strict", sessions.cookie);
                let next = response::redirect(
                    Some(visit.field("next")).filter(|next| is_own_path(next)).unwrap_or("/"),
                );
                return Ok(Answer::Other(response::with_header(next, header::SET_COOKIE, &cookie)));
            }
            Err(Error::Login { reason, .. }) => {
                tracing::debug!(%mechanism, reason, "a login to the console failed");
                refusal = Some(reason);
            }
            Err(error) => return Err(error.into()),
        }
    }
    match refusal {
        Some(_) => Ok(Answer::Other(ask(visit, Some("Unknown user or wrong password.")))),
        None => bail!(
            "listener {listener} accepts only tokens (OAUTHBEARER); the console needs one of SCRAM-SHA-512, \
             SCRAM-SHA-256, PLAIN and GSSAPI in its sasl.enabled.mechanisms"
        ),
    }
}

/// Whether a browser that is redirected to `target` stays on this host. Browsers read a backslash as a slash, and
/// ignore tabs and line breaks.
fn is_own_path(target: &str) -> bool {
    let is_plain = target.bytes().all(|byte| byte.is_ascii_graphic() && byte != b'\\');
    is_plain && target.starts_with('/') && !target.starts_with("//")
}

/// Builds the visitor's client settings for this listener, for use on this node and on the other brokers.
fn security(
    of_listener: &ListenerSecurity,
    mechanism: Mechanism,
    user: &str,
    password: &str,
) -> Result<Security> {
    let mut listener = of_listener.clone();
    let mut local_service = None;
    let jaas = if mechanism == Mechanism::Gssapi {
        // The listener checks the ticket with its keytab, so a false KDC cannot let a visitor in.
        let (krb5, entry) = kerberos::settings(&listener.sasl)?;
        let own = entry.of_service().and_then(|(principal, _)| Name::parse(principal, krb5.default_realm()));
        let own = own.map_err(anyhow::Error::msg)?;
        listener.sasl.kerberos.service_name = Some(entry.service.as_deref().unwrap_or(own.primary()).into());
        local_service = Some(own.to_string());
        JaasEntry::of(&[("principal", user), (Krb5Entry::PASSWORD, password)])
    } else {
        JaasEntry::of(&[("username", user), ("password", password)])
    };
    listener.sasl.own_mechanism = mechanism.name().into();
    listener.sasl.jaas = [(mechanism.name().into(), Secret::new(jaas.to_text()))].into();
    let mut security = Security::of_listener(listener)?;
    security.local_service = local_service;
    Ok(security)
}

/// Ends the visitor's session.
pub(crate) fn log_out(visit: &Visit) -> Result<Answer> {
    visit.console.sessions.end(visit.session_id());
    Ok(Answer::Redirect("/".to_owned()))
}
