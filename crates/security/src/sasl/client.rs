//! The client's side of a login.

use super::bearer::{SEPARATOR, Token};
use super::{JaasEntry, JaasError, Mechanism, plain, scram};

/// Why a client cannot go on.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ClientError {
    /// OAUTHBEARER, and the settings do not say where tokens come from.
    #[error(
        "OAUTHBEARER needs sasl.oauthbearer.token.endpoint.url, or for tests unsecuredLoginStringClaim_sub in sasl.jaas.config"
    )]
    NoTokenSource,
    /// A file or an identity provider has something else.
    #[error("there is no token in it")]
    NoToken,
    /// An option cannot be used.
    #[error("sasl.jaas.config has an invalid option for {0}")]
    Invalid(String),
    /// The settings have no JAAS entry for this mechanism.
    #[error("there is no sasl.jaas.config for {0}")]
    NoEntry(String),
    /// It cannot be read.
    #[error(transparent)]
    Entry(#[from] JaasError),
    /// The settings say no user or no password.
    #[error("sasl.jaas.config has no {0}")]
    Missing(&'static str),
    /// The server's answer is invalid.
    #[error("the server violates the mechanism's protocol")]
    Malformed,
    /// The server does not know the password either.
    #[error(
        "the server cannot prove that it knows the user's credentials: it may not be the server that it claims to be"
    )]
    Impostor,
}

/// See the module.
pub struct Client {
    first: Vec<u8>,
    rest: Rest,
}

/// What follows the first message.
enum Rest {
    Nothing,
    Scram(scram::Client),
    /// A server that refuses a token says so, and tells why when that is confirmed.
    Bearer,
    /// Only an error may follow.
    Refused,
}

impl Client {
    /// Begins, with the user and password of a JAAS entry, or for OAUTHBEARER with `token`; `nonce` must be new and hard to guess.
    ///
    /// # Errors
    /// They are not there.
    pub fn new(
        mechanism: Mechanism,
        login: &JaasEntry,
        token: Option<&Token>,
        nonce: u128,
    ) -> Result<Client, ClientError> {
        let user = || login.option("username").ok_or(ClientError::Missing("username"));
        let password = || login.option("password").ok_or(ClientError::Missing("password"));
        Ok(match mechanism {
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

    /// What to say first.
    pub fn first(&self) -> &[u8] {
        &self.first
    }

    /// What to say to the server's answer; `None`: nothing, the login is over.
    ///
    /// # Errors
    /// The server is not the expected one, or its answer is invalid.
    pub fn step(&mut self, answer: &[u8]) -> Result<Option<Vec<u8>>, ClientError> {
        match &mut self.rest {
            Rest::Nothing => Ok(None),
            Rest::Scram(scram) => scram.step(answer),
            Rest::Bearer if answer.is_empty() => Ok(None),
            Rest::Bearer => {
                self.rest = Rest::Refused;
                Ok(Some(vec![SEPARATOR as u8]))
            }
            Rest::Refused => Err(ClientError::Malformed),
        }
    }
}
