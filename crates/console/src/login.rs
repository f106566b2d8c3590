//! Logging in and out. A login succeeds if the node accepts a Kafka client with the visitor's name and password.

use anyhow::{Context, Result, bail};
use chronik_admin::{Error, Security};
use chronik_config::{Endpoint, ListenerSecurity, Secret};
use chronik_net::kerberos;
use chronik_security::sasl::kerberos::{Krb5Entry, Name};
use chronik_security::sasl::{JaasEntry, Mechanism};
use hyper::http::{StatusCode, header};
use maud::html;

use super::entrance::AccessMode;
use super::page;
use super::response::{self, Response};
use super::visit::{Answer, Visit};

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
    let user = visit.field("user");
    let password = visit.raw_field("password");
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
                let cookie = visit.console.sessions.begin(user, mechanism, security);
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
