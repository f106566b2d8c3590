//! The client side of a SASL login to a broker or controller, as a state machine that produces frames. The caller does
//! the I/O.

use std::time::Duration;

use anyhow::{Result, bail};
use bytes::Bytes;
use chronik_config::SaslConfig;
use chronik_security::sasl::kerberos::Ticket;
use chronik_security::sasl::{Client, JaasEntry, Mechanism};
use chronik_types::ErrorCode;
use chronik_wire::client::{decode_response, encode_request};
use chronik_wire::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};

use crate::clock;
use crate::own_token::OwnToken;

/// The correlation id of login frames, which no other request uses.
pub const CORRELATION_ID: i32 = -1;

/// The share of a session's lifetime after which it is renewed; Kafka's clients use 85 to 95 %.
const LIFETIME_USED: f64 = 0.85;
const HANDSHAKE: i16 = 1;
/// The newest SaslAuthenticate version without tagged fields, supported by brokers since Kafka 2.2.
const AUTHENTICATE: i16 = 1;

/// A SASL exchange in progress.
pub struct Login {
    client: Client,
    mechanism: Mechanism,
    client_id: &'static str,
    is_begun: bool,
}

/// The next step after a response.
pub enum Next {
    /// Send this frame.
    Send(Bytes),
    /// The login is complete. Holds the time after which to re-authenticate, if the session expires.
    Done(Option<Duration>),
}

/// The listener does not offer the mechanism.
#[derive(Debug, thiserror::Error)]
#[error("{wanted} is not enabled there; {enabled} is")]
pub struct NotEnabled {
    wanted: Mechanism,
    enabled: String,
}

impl Login {
    /// Starts a login and returns its first frame. OAUTHBEARER needs `token`, and GSSAPI `ticket`.
    ///
    /// # Errors
    /// The mechanism is unsupported or the credentials are missing.
    pub fn begin(
        sasl: &SaslConfig,
        token: Option<&OwnToken>,
        ticket: Option<&Ticket>,
        client_id: &'static str,
    ) -> Result<(Login, Bytes)> {
        let name = &*sasl.own_mechanism;
        let Some(mechanism) = Mechanism::from_name(name) else {
            let known = Mechanism::ALL.map(Mechanism::name).join(", ");
            bail!("there is no SASL mechanism {name} here; there are {known}");
        };
        let (entry, token) = (JaasEntry::own(sasl)?, token.map(OwnToken::current).transpose()?);
        let client = match ticket.filter(|_| mechanism == Mechanism::Gssapi) {
            Some(ticket) => Client::with_ticket(ticket, clock::now(), rand::random()),
            None => Client::new(mechanism, &entry, token.as_ref(), rand::random())?,
        };
        let request = SaslHandshakeRequest { mechanism: mechanism.name().into() };
        let frame = encode_request(HANDSHAKE, CORRELATION_ID, client_id, &request)?;
        Ok((Login { client, mechanism, client_id, is_begun: false }, frame))
    }

    /// Processes a response frame, given without its length prefix.
    ///
    /// # Errors
    /// The peer rejects the login, or fails to prove its own identity.
    pub fn step(&mut self, frame: Bytes) -> Result<Next> {
        if !self.is_begun {
            let (_, answer) = decode_response::<SaslHandshakeRequest>(HANDSHAKE, frame)?;
            match answer.error_code {
                ErrorCode::None => {}
                ErrorCode::UnsupportedSaslMechanism => {
                    let enabled: Vec<&str> = answer.mechanisms.iter().map(|name| &**name).collect();
                    bail!(NotEnabled { wanted: self.mechanism, enabled: enabled.join(", ") });
                }
                code => bail!("the SASL handshake was refused: {code}"),
            }
            self.is_begun = true;
            return self.authenticate(self.client.first().to_vec());
        }
        let (_, answer) = decode_response::<SaslAuthenticateRequest>(AUTHENTICATE, frame)?;
        let code = answer.error_code;
        if code != ErrorCode::None {
            let message = answer.error_message.as_deref().map_or_else(|| code.to_string(), str::to_owned);
            bail!("the login was refused: {message}");
        }
        match self.client.step(&answer.auth_bytes)? {
            Some(message) => self.authenticate(message),
            None => {
                let lifetime = u64::try_from(answer.session_lifetime_ms).ok().filter(|ms| *ms > 0);
                Ok(Next::Done(lifetime.map(|ms| Duration::from_millis(ms).mul_f64(LIFETIME_USED))))
            }
        }
    }

    fn authenticate(&self, message: Vec<u8>) -> Result<Next> {
        let request = SaslAuthenticateRequest { auth_bytes: message.into() };
        Ok(Next::Send(encode_request(AUTHENTICATE, CORRELATION_ID, self.client_id, &request)?))
    }
}
