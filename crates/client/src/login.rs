//! The client's side of SASL (KIP-43, KIP-152): a link that logs in, and again before its session expires (KIP-368).
//!
//! Frames that are sent during a login are held until it is complete. A failure is reported like a lost connection.

use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use chronik_runtime::env::{ConnectionError, Link, Stage};
use chronik_security::sasl::{Client, Mechanism};
use chronik_types::ErrorCode;
use chronik_wire::client::{correlation_id, decode_response, encode_request};
use chronik_wire::messages::{RequestMessage, SaslAuthenticateRequest, SaslHandshakeRequest};

/// The correlation id of login frames, which no other request uses.
const CORRELATION_ID: i32 = -1;
const CLIENT_ID: &str = "chronik";
/// The share of a session's lifetime after which it is renewed; Kafka's clients use 85 to 95 %.
const LIFETIME_USED: f64 = 0.85;
/// The version of SaslHandshake and SaslAuthenticate. Brokers serve it since Kafka 2.2.
const VERSION: i16 = 1;

/// What one link logs in with.
pub trait Credentials: Send + 'static {
    /// Starts an exchange, without blocking.
    ///
    /// # Errors
    /// The mechanism is unknown, or its credentials are missing.
    fn begin(&self) -> Result<(Mechanism, Client), String>;

    /// Notes that the peer has refused the login.
    fn refused(&self) {}

    /// The time since some fixed moment, as `Env::elapsed`.
    fn elapsed(&self) -> Duration;
}

/// Makes a new link log in before it sends anything else.
///
/// # Errors
/// As [`Credentials::begin`].
pub fn log_in(
    link: Box<dyn Link>,
    credentials: Box<dyn Credentials>,
) -> Result<Box<dyn Link>, ConnectionError> {
    let mut session = Session { link, credentials, login: None, renew_at: None, held: Vec::new() };
    session.begin()?;
    Ok(Box::new(session))
}

struct Session {
    link: Box<dyn Link>,
    credentials: Box<dyn Credentials>,
    /// The login in progress.
    login: Option<Login>,
    renew_at: Option<Duration>,
    held: Vec<Bytes>,
}

struct Login {
    mechanism: Mechanism,
    client: Client,
    is_mechanism_agreed: bool,
}

impl Session {
    fn begin(&mut self) -> Result<(), ConnectionError> {
        let (mechanism, client) = self.credentials.begin().map_err(failed)?;
        self.login = Some(Login { mechanism, client, is_mechanism_agreed: false });
        self.send_own(&SaslHandshakeRequest { mechanism: mechanism.name().into() })
    }

    fn send_own(&mut self, request: &impl RequestMessage) -> Result<(), ConnectionError> {
        self.link.send(encode_request(VERSION, CORRELATION_ID, CLIENT_ID, request).map_err(failed)?);
        Ok(())
    }

    /// Handles a response to the login in progress.
    fn step(&mut self, frame: Bytes) -> Result<(), ConnectionError> {
        let Some(login) = &mut self.login else { return Ok(()) };
        if !std::mem::replace(&mut login.is_mechanism_agreed, true) {
            let (_, answer) = decode_response::<SaslHandshakeRequest>(VERSION, frame).map_err(failed)?;
            let auth_bytes = login.client.first().to_vec().into();
            return match answer.error_code {
                ErrorCode::None => self.send_own(&SaslAuthenticateRequest { auth_bytes }),
                ErrorCode::UnsupportedSaslMechanism => {
                    let reason = format!(
                        "{} is not enabled there; {} is",
                        login.mechanism,
                        answer.mechanisms.join(", ")
                    );
                    Err(ConnectionError::new(Stage::Mechanism, reason))
                }
                code => Err(failed(format!("the SASL handshake was refused: {code}"))),
            };
        }
        let (_, answer) = decode_response::<SaslAuthenticateRequest>(VERSION, frame).map_err(failed)?;
        if !answer.error_code.is_none() {
            let message = answer.error_message.unwrap_or_else(|| answer.error_code.to_string().into());
            return Err(failed(format!("the login was refused: {message}")));
        }
        if let Some(message) = login.client.step(&answer.auth_bytes).map_err(failed)? {
            return self.send_own(&SaslAuthenticateRequest { auth_bytes: message.into() });
        }
        self.login = None;
        let lifetime =
            u64::try_from(answer.session_lifetime_ms).ok().filter(|ms| *ms > 0).map(Duration::from_millis);
        self.renew_at = lifetime.map(|lifetime| self.credentials.elapsed() + lifetime.mul_f64(LIFETIME_USED));
        self.held.drain(..).for_each(|frame| self.link.send(frame));
        Ok(())
    }
}

impl Link for Session {
    fn send(&mut self, frame: Bytes) {
        if self.renew_at.take_if(|at| *at <= self.credentials.elapsed()).is_some()
            && let Err(error) = self.begin()
        {
            // The peer will close the connection, and the next connection attempt reports the cause.
            tracing::warn!(%error, "the login to another node cannot be renewed");
        }
        if self.login.is_some() {
            self.held.push(frame);
        } else {
            self.link.send(frame);
        }
    }

    fn poll_receive(&mut self, cx: &mut Context<'_>) -> Poll<Result<Bytes, ConnectionError>> {
        loop {
            // A peer closes the connection after rejecting a login, so that does not mean that it is down.
            let frame = ready!(self.link.poll_receive(cx))
                .map_err(|error| ConnectionError { gone: error.gone && self.login.is_none(), ..error })?;
            if correlation_id(&frame) != Some(CORRELATION_ID) {
                return Poll::Ready(Ok(frame));
            }
            self.step(frame).inspect_err(|_| self.credentials.refused())?;
        }
    }
}

fn failed(reason: impl ToString) -> ConnectionError {
    ConnectionError::new(Stage::Login, reason)
}
