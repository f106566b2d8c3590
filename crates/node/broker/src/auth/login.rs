//! SASL authentication of a client (`SaslServerAuthenticator`).
//!
//! The client selects a mechanism with SaslHandshake, then exchanges SASL messages in SaslAuthenticate or, after a
//! version 0 handshake, as bare frames. Until that succeeds, only ApiVersions is served. When a session expires
//! (`connections.max.reauth.ms`, or a token's expiry), the client must re-authenticate on the same connection as the
//! same user (KIP-368), or its next request closes the connection.

use std::cell::RefCell;
use std::sync::Arc;
use std::time::Duration;

use chronik_broker_core::cluster::Cluster;
use chronik_config::{BearerConfig, ListenerSecurity, Secret};
use chronik_metadata::image::MetadataImage;
use chronik_runtime::line_limit::LineLimit;
use chronik_security::sasl::bearer::{self, InvalidToken};
use chronik_security::sasl::kerberos::{Accepted, Acceptor, Refusal, ReplayCache};
use chronik_security::sasl::scram::{Credential, Hash, ITERATIONS};
use chronik_security::sasl::{
    Accounts, Failed, Identity, JaasEntry, Mechanism, Server, Step, TokenAccount, is_same_secret,
};
use chronik_security::{Principal, token_hmac, token_password};
use chronik_types::lock::Mutex;
use chronik_types::{ErrorCode, Millis};
use chronik_wire::ApiKey;
use futures_util::future::join_all;

use crate::auth::decoy;
use crate::auth::keytabs::Keytabs;
use crate::auth::known_passwords::KnownPasswords;
use crate::auth::provider_keys::ProviderKeys;

/// The minimum interval between re-authentications, so that a client cannot keep the node busy with them.
const REAUTH_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// How long a client has to authenticate.
pub const LOGIN_MAX: Duration = Duration::from_secs(30);

/// The most requests allowed before authentication, enough for a few ApiVersions retries.
pub const LOGIN_REQUESTS_MAX: u32 = 10;

/// Authentication state shared by all connections.
#[derive(Default)]
pub(crate) struct Logins {
    pub(crate) provider_keys: ProviderKeys,
    pub(crate) keytabs: Keytabs,
    pub(crate) passwords: KnownPasswords,
    /// Detects replayed Kerberos tickets. All listeners share it, because they may have the same service principal.
    replays: ReplayCache,
    /// Limits the log lines about failed logins.
    pub(crate) failed: LineLimit,
}

/// The authentication state of one connection to a SASL listener.
#[derive(Default)]
pub(crate) struct Login(Mutex<LoginState>);

#[derive(Default)]
struct LoginState {
    /// The number of requests received before authentication succeeded.
    requests: u32,
    exchange: Option<Exchange>,
    session: Option<Session>,
}

/// A SASL exchange in progress.
struct Exchange {
    mechanism: Mechanism,
    server: Server,
    is_bare: bool,
    claim: Claim,
}

/// What is known of a login before it has succeeded.
#[derive(Default)]
struct Claim {
    /// Who the client claims to be.
    user: Option<String>,
    /// Why the client's OAuth token was refused. The client is not told.
    refusal: Option<String>,
}

/// The details of one step of a login, for the audit log.
#[derive(Default)]
pub(crate) struct Attempt {
    pub(crate) mechanism: &'static str,
    pub(crate) user: Option<String>,
    /// Why the login failed. Set only for the step at which the failure is to be audited.
    pub(crate) failure: Option<String>,
}

/// An authenticated session.
struct Session {
    mechanism: Mechanism,
    principal: Arc<Principal>,
    /// The earliest time at which the client may re-authenticate.
    again: Duration,
    /// When the session expires, on the `Env::elapsed` clock.
    ends: Option<Duration>,
}

/// The result of processing a SASL message.
pub(crate) enum Outcome {
    /// A challenge to send; the exchange continues.
    Answer(Vec<u8>),
    /// The client is authenticated.
    Done {
        principal: Arc<Principal>,
        answer: Vec<u8>,
        /// The session lifetime in ms; 0 means unlimited.
        lifetime_ms: i64,
    },
    /// Authentication failed.
    Refused { code: ErrorCode, message: String },
    /// Authentication failed for a reason that may be temporary. The connection is closed without an error response, so
    /// that the client retries.
    Closed(String),
}

impl Login {
    pub(crate) fn is_done(&self) -> bool {
        self.0.lock().session.is_some()
    }

    /// Whether a SASL exchange has been started with SaslHandshake and has not finished.
    pub(crate) fn is_in_progress(&self) -> bool {
        self.0.lock().exchange.is_some()
    }

    /// Whether the next frame is a raw SASL message without a request header, as after a version 0 handshake.
    pub(crate) fn takes_bare_messages(&self) -> bool {
        self.0.lock().exchange.as_ref().is_some_and(|exchange| exchange.is_bare)
    }

    /// Whether the exchange in progress is OAUTHBEARER, so that the next message carries a token.
    pub(crate) fn expects_token(&self) -> bool {
        self.0.lock().exchange.as_ref().is_some_and(|exchange| exchange.mechanism == Mechanism::OauthBearer)
    }

    /// Whether the exchange in progress is GSSAPI, and the next message carries the ticket.
    pub(crate) fn expects_ticket(&self) -> bool {
        let state = self.0.lock();
        let server = state.exchange.as_ref().map(|exchange| &exchange.server);
        matches!(server, Some(Server::Gssapi(gssapi)) if gssapi.expects_ticket())
    }

    /// Whether the client has authenticated with GSSAPI (Kerberos).
    pub(crate) fn is_by_ticket(&self) -> bool {
        self.0.lock().session.as_ref().is_some_and(|session| session.mechanism == Mechanism::Gssapi)
    }

    /// Checks that a request is allowed in the current authentication state.
    ///
    /// # Errors
    /// The reason for closing the connection.
    pub(crate) fn check(&self, api: ApiKey, now: Duration) -> Result<(), String> {
        let mut state = self.0.lock();
        if matches!(api, ApiKey::ApiVersions | ApiKey::SaslHandshake | ApiKey::SaslAuthenticate) {
            state.requests += u32::from(state.session.is_none());
            if state.requests > LOGIN_REQUESTS_MAX {
                return Err(format!("the client had not logged in after {LOGIN_REQUESTS_MAX} requests"));
            }
            return Ok(());
        }
        match &state.session {
            None => Err(format!("{} came before the client had logged in", api.name())),
            Some(Session { ends: Some(ends), .. }) if *ends <= now => {
                Err("the session has ended (connections.max.reauth.ms, or the client's token expired)"
                    .to_owned())
            }
            Some(_) => Ok(()),
        }
    }

    /// Starts an exchange with the mechanism from a SaslHandshake.
    pub(crate) fn begin(
        &self,
        cluster: &Cluster,
        security: &ListenerSecurity,
        name: &str,
        version: i16,
    ) -> ErrorCode {
        let is_enabled = security.sasl.mechanisms.iter().any(|known| **known == *name);
        let mechanism = match Mechanism::from_name(name) {
            Some(mechanism) if is_enabled => mechanism,
            _ => return ErrorCode::UnsupportedSaslMechanism,
        };
        let mut state = self.0.lock();
        if state.exchange.is_some() {
            return ErrorCode::IllegalSaslState;
        }
        let now = cluster.env.elapsed();
        if let Some(session) = &state.session {
            let may_reauthenticate = session.ends.is_some() && now >= session.again;
            if !may_reauthenticate || session.mechanism != mechanism {
                return ErrorCode::IllegalSaslState;
            }
        }
        let server = Server::new(mechanism, cluster.env.random());
        state.exchange = Some(Exchange { mechanism, server, is_bare: version == 0, claim: Claim::default() });
        ErrorCode::None
    }

    /// Processes the client's next SASL message. A ticket is checked by `acceptor`.
    pub(crate) fn step(
        &self,
        cluster: &Cluster,
        logins: &Logins,
        security: &ListenerSecurity,
        acceptor: Option<&Acceptor>,
        message: &[u8],
    ) -> (Outcome, Attempt) {
        let mut state = self.0.lock();
        let Some(mut exchange) = state.exchange.take() else {
            let message = if state.session.is_some() {
                "This connection has logged in already. Begin again with SaslHandshake."
            } else {
                "A login begins with SaslHandshake."
            };
            let attempt = Attempt { failure: Some(message.to_owned()), ..Attempt::default() };
            return (
                Outcome::Refused { code: ErrorCode::IllegalSaslState, message: message.to_owned() },
                attempt,
            );
        };
        let mechanism = exchange.mechanism;
        // After a refused OAuth token, the exchange fails only with the client's next message, which it may never send.
        // The refusal was therefore audited in the previous step, and must not be audited again.
        let is_audited = exchange.claim.refusal.is_some();
        let claim = RefCell::new(std::mem::take(&mut exchange.claim));
        let accounts =
            KnownAccounts { acceptor, claim, ..KnownAccounts::new(cluster, logins, security, mechanism) };
        let step = exchange.server.step(message, &accounts);
        exchange.claim = accounts.claim.into_inner();
        let user = exchange.claim.user.clone();
        let refusal = exchange.claim.refusal.clone();
        let outcome = state.advance(cluster, security, exchange, step);
        let failure = match &outcome {
            _ if is_audited => None,
            Outcome::Refused { message, .. } | Outcome::Closed(message) => Some(message.clone()),
            Outcome::Answer(_) | Outcome::Done { .. } => refusal,
        };
        (outcome, Attempt { mechanism: mechanism.name(), user, failure })
    }
}

impl LoginState {
    fn advance(
        &mut self,
        cluster: &Cluster,
        security: &ListenerSecurity,
        exchange: Exchange,
        step: Result<Step, Failed>,
    ) -> Outcome {
        let refused = |code, message: String| Outcome::Refused { code, message };
        let mechanism = exchange.mechanism;
        match step {
            Err(failed) => refused(ErrorCode::SaslAuthenticationFailed, failed.to_string()),
            Ok(Step::Close(reason)) => Outcome::Closed(reason),
            Ok(Step::Answer(answer)) => {
                self.exchange = Some(exchange);
                Outcome::Answer(answer)
            }
            Ok(Step::Done(Identity { principal, expires }, answer)) => {
                if let Some(session) = &self.session
                    && !session.principal.is_same_user(&principal)
                {
                    let message = format!(
                        "This connection belongs to {}, and cannot log in again as {principal}",
                        session.principal
                    );
                    return refused(ErrorCode::SaslAuthenticationFailed, message);
                }
                let session_max = security.sasl.session_ms_max.get(mechanism.name()).copied();
                let rest = expires.map(|at| u64::try_from(at.0 - cluster.env.now().0).unwrap_or(0));
                let lifetime = session_max.into_iter().chain(rest).min();
                let principal = Arc::new(principal);
                let now = cluster.env.elapsed();
                let again = if self.session.is_some() { now + REAUTH_INTERVAL_MIN } else { now };
                let ends = lifetime.map(|ms| now + Duration::from_millis(ms));
                self.session = Some(Session { mechanism, principal: Arc::clone(&principal), again, ends });
                let lifetime_ms = lifetime.map_or(0, |ms| i64::try_from(ms).unwrap_or(i64::MAX));
                Outcome::Done { principal, answer, lifetime_ms }
            }
        }
    }
}

/// What an HTTP client sends in its `Authorization` header.
pub enum Credentials {
    /// A user and a password, for PLAIN or SCRAM.
    Basic(String, String),
    /// A token, for OAUTHBEARER.
    Bearer(String),
}

/// Checks an HTTP client's credentials with each of the listener's mechanisms that can use them. This takes
/// milliseconds, so it must not run on a network thread.
pub(crate) fn check(
    cluster: &Cluster,
    logins: &Logins,
    security: &ListenerSecurity,
    credentials: &Credentials,
) -> Option<Identity> {
    let mut mechanisms = security.sasl.mechanisms.iter().filter_map(|name| Mechanism::from_name(name));
    mechanisms.find_map(|mechanism| {
        let accounts = KnownAccounts::new(cluster, logins, security, mechanism);
        let (user, is_right, account) = match (mechanism, credentials) {
            (Mechanism::OauthBearer, Credentials::Bearer(token)) => return accounts.bearer(token),
            (Mechanism::Plain, Credentials::Basic(user, password)) => {
                (user, accounts.has_password(user, password), None)
            }
            (Mechanism::Scram(hash), Credentials::Basic(user, password)) => (
                user,
                accounts.scram(hash, user).is_of_password(hash, password),
                accounts.scram_account(user),
            ),
            _ => return None,
        };
        is_right
            .then(|| Identity { principal: Principal { account, ..Principal::user(user) }, expires: None })
    })
}

/// Returns a secret fingerprint of a user's passwords on a listener, which is the same on all nodes.
/// Returns `None` if the user has no password.
pub(crate) fn password_stamp(cluster: &Cluster, security: &ListenerSecurity, user: &str) -> Option<Vec<u8>> {
    let image = cluster.image();
    let of_mechanism = |name: &Arc<str>| match Mechanism::from_name(name)? {
        Mechanism::Scram(hash) => Some(image.state.scram_credential(user, hash.code())?.stored_key.to_vec()),
        Mechanism::Plain => {
            let entry = JaasEntry::parse(security.sasl.jaas.get(name)?.reveal()).ok()?;
            entry.users().find(|(known, _)| *known == user).map(|(_, password)| password.as_bytes().to_vec())
        }
        Mechanism::Gssapi | Mechanism::OauthBearer => None,
    };
    let mut parts: Vec<Vec<u8>> = security.sasl.mechanisms.iter().filter_map(of_mechanism).collect();
    parts.sort();
    (!parts.is_empty()).then(|| parts.concat())
}

/// Waits for the OAuth signing keys before the node accepts clients. An unreachable identity provider only delays
/// startup, since other mechanisms and listeners do not depend on it.
pub(crate) async fn await_provider_keys(cluster: &Cluster, provider_keys: &ProviderKeys) {
    let config = cluster.config();
    let listeners = config.security.listeners().map(|(_, listener)| listener).filter(|listener| {
        let offers = listener.sasl.mechanisms.iter().any(|name| **name == *Mechanism::OauthBearer.name());
        listener.protocol.has_sasl() && offers
    });
    join_all(listeners.map(|listener| provider_keys.wait(cluster, &listener.sasl.bearer))).await;
}

/// Looks up credentials: PLAIN users in the configuration, SCRAM users and delegation tokens in the metadata.
struct KnownAccounts<'a> {
    image: Arc<MetadataImage>,
    jaas: Option<&'a str>,
    cluster: &'a Cluster,
    logins: &'a Logins,
    bearer: &'a BearerConfig,
    acceptor: Option<&'a Acceptor>,
    claim: RefCell<Claim>,
}

impl<'a> KnownAccounts<'a> {
    fn new(
        cluster: &'a Cluster,
        logins: &'a Logins,
        security: &'a ListenerSecurity,
        mechanism: Mechanism,
    ) -> Self {
        KnownAccounts {
            image: cluster.image(),
            jaas: security.sasl.jaas.get(mechanism.name()).map(Secret::reveal),
            cluster,
            logins,
            bearer: &security.sasl.bearer,
            acceptor: None,
            claim: RefCell::default(),
        }
    }
}

impl Accounts for KnownAccounts<'_> {
    fn note_claim(&self, name: &str) {
        self.claim.borrow_mut().user = Some(name.to_owned());
    }

    fn has_password(&self, user: &str, password: &str) -> bool {
        let entry = self.jaas.and_then(|text| JaasEntry::parse(text).ok());
        let known = entry.as_ref().and_then(|entry| entry.users().find(|(name, _)| *name == user));
        let is_same = is_same_secret(password, known.map_or("", |(_, password)| password));
        is_same && known.is_some()
    }

    fn scram(&self, hash: Hash, user: &str) -> Credential {
        // Make the decoy for every name, so that an unknown one takes no longer.
        let decoy = decoy::credential(&self.image.state, hash, user);
        match self.image.state.scram_credential(user, hash.code()) {
            Some(record) => Credential {
                salt: record.salt.to_vec(),
                iterations: record.iterations,
                stored_key: record.stored_key.to_vec(),
                server_key: record.server_key.to_vec(),
            },
            None => decoy,
        }
    }

    fn scram_account(&self, user: &str) -> Option<i64> {
        self.image.state.scram_account(user)
    }

    fn token(&self, hash: Hash, id: &str) -> Option<TokenAccount> {
        let config = self.cluster.config();
        let secret = config.security.tokens.secret.as_ref()?;
        let token = self.image.state.token(id)?;
        let expires = Millis(token.expiration_timestamp);
        if expires <= self.cluster.env.now() {
            if let Some(left_out) = self.logins.failed.take(self.cluster.env.elapsed()) {
                tracing::info!(
                    owner = &*token.owner,
                    left_out,
                    "a delegation token has expired, and is refused"
                );
            }
            return None;
        }
        let password = token_password(&token_hmac(secret.reveal(), id));
        let salt = self.cluster.env.random().to_be_bytes().to_vec();
        let account = token.owner.strip_prefix("User:").and_then(|owner| self.scram_account(owner));
        Some(TokenAccount {
            credential: Credential::of_password(hash, &password, salt, *ITERATIONS.start()),
            owner: Principal { by_token: true, account, ..Principal::parse(&token.owner) },
            expires,
        })
    }

    fn bearer(&self, token: &str) -> Option<Identity> {
        let config = self.bearer;
        let keys =
            config.keys_url.as_ref().map(|url| self.logins.provider_keys.current(self.cluster, url, config));
        let checked = bearer::check(token, keys.as_deref(), config, self.cluster.env.now());
        if let (Err(InvalidToken::UnknownKey), Some(url)) = (&checked, &config.keys_url) {
            self.logins.provider_keys.missed(url);
        }
        if let Err(error) = &checked
            && let Some(left_out) = self.logins.failed.take(self.cluster.env.elapsed())
        {
            tracing::info!(%error, left_out, "a client's token is refused");
        }
        let user = match &checked {
            Ok(identity) => Some(identity.principal.name.to_string()),
            Err(_) => bearer::claimed_user(token, config),
        };
        self.claim.replace(Claim { user, refusal: checked.as_ref().err().map(ToString::to_string) });
        checked.ok()
    }

    fn subject<'a>(&self, user: &'a str) -> &'a str {
        user.strip_prefix(&*self.bearer.user_prefix).unwrap_or(user)
    }

    fn ticket(&self, token: &[u8]) -> Result<Accepted, Refusal> {
        let env = &self.cluster.env;
        let acceptor = self.acceptor.ok_or(Refusal::NoKeytab);
        let accepted = acceptor.and_then(|acceptor| acceptor.accept(token, env.now(), &self.logins.replays));
        let client = accepted.as_ref().map_or_else(Refusal::client, |accepted| Some(&accepted.client));
        self.claim.borrow_mut().user = client.map(ToString::to_string);
        accepted.inspect_err(|error| {
            if let Some(left_out) = self.logins.failed.take(env.elapsed()) {
                tracing::info!(%error, left_out, "a client's Kerberos ticket is refused");
            }
        })
    }
}
