//! The client's side of a login.

use chronik_config::SaslConfig;
use chronik_types::Millis;

use super::bearer::{SEPARATOR, Token};
use super::{ClientError, JaasEntry, Mechanism, kerberos, plain, scram};

impl JaasEntry {
    /// Returns the entry that this node or client uses for its own login.
    ///
    /// # Errors
    /// The entry is missing or malformed.
    pub fn own(sasl: &SaslConfig) -> Result<JaasEntry, ClientError> {
        let text = sasl.jaas.get(&sasl.own_mechanism);
        Ok(JaasEntry::parse(
            text.ok_or_else(|| ClientError::NoEntry(sasl.own_mechanism.to_string()))?.reveal(),
        )?)
    }
}

/// The client side of one SASL login.
pub struct Client {
    first: Vec<u8>,
    rest: Rest,
}

/// The state of a login after its first message.
enum Rest {
    Nothing,
    Scram(scram::Client),
    Gssapi(kerberos::Client),
    /// A non-empty response means that the token was rejected. The server sends the error once the client acknowledges
    /// that.
    Bearer,
    /// Only an error may follow.
    Refused,
}

impl Client {
    /// Starts a login with the user and password of a JAAS entry or, for OAUTHBEARER, with `token`. `nonce` must be
    /// fresh and unpredictable.
    ///
    /// # Errors
    /// The credentials are missing, a SASL extension is invalid, or the mechanism is GSSAPI, which needs
    /// [`Client::with_ticket`].
    pub fn new(
        mechanism: Mechanism,
        login: &JaasEntry,
        token: Option<&Token>,
        nonce: u128,
    ) -> Result<Client, ClientError> {
        let user = || login.option("username").ok_or(ClientError::Missing("username"));
        let password = || login.option("password").ok_or(ClientError::Missing("password"));
        Ok(match mechanism {
            Mechanism::Gssapi => return Err(ClientError::NoTicket),
            Mechanism::Plain => Client { first: plain::message(user()?, password()?), rest: Rest::Nothing },
            Mechanism::Scram(hash) => {
                let by_token = login.option("tokenauth") == Some("true");
                let scram = scram::Client::new(hash, user()?, password()?, by_token, nonce);
                Client { first: scram.first(), rest: Rest::Scram(scram) }
            }
            Mechanism::OauthBearer => {
                Client { first: token.ok_or(ClientError::NoTokenSource)?.message(login)?, rest: Rest::Bearer }
            }
        })
    }

    /// Starts a GSSAPI login with a ticket for the server. `nonce` must be fresh and unpredictable.
    pub fn with_ticket(ticket: &kerberos::Ticket, now: Millis, nonce: u128) -> Client {
        let (client, first) = kerberos::Client::new(ticket, now, nonce);
        Client { first, rest: Rest::Gssapi(client) }
    }

    /// Returns the client's first message.
    pub fn first(&self) -> &[u8] {
        &self.first
    }

    /// Processes the server's response and returns the next message, or `None` if the login is complete.
    ///
    /// # Errors
    /// The server failed to authenticate itself, or its response is malformed.
    pub fn step(&mut self, answer: &[u8]) -> Result<Option<Vec<u8>>, ClientError> {
        match &mut self.rest {
            Rest::Nothing => Ok(None),
            Rest::Scram(scram) => scram.step(answer),
            Rest::Gssapi(gssapi) => gssapi.step(answer),
            Rest::Bearer if answer.is_empty() => Ok(None),
            Rest::Bearer => {
                self.rest = Rest::Refused;
                Ok(Some(vec![SEPARATOR as u8]))
            }
            Rest::Refused => Err(ClientError::Malformed),
        }
    }
}
