//! The server's side of a login.

use super::{Accounts, Failed, Mechanism, Step, bearer, kerberos, plain, scram};

/// The server's side of one login.
#[derive(Debug)]
pub enum Server {
    /// GSSAPI takes two client messages, or three with mutual authentication.
    Gssapi(kerberos::Server),
    /// PLAIN takes one client message.
    Plain,
    /// SCRAM takes two client messages.
    Scram(scram::Server),
    /// OAUTHBEARER takes one client message, or two if the token is rejected.
    OauthBearer(bearer::Server),
}

impl Server {
    /// Starts a login. `nonce` must be fresh and unpredictable.
    pub fn new(mechanism: Mechanism, nonce: u128) -> Server {
        match mechanism {
            Mechanism::Gssapi => Server::Gssapi(kerberos::Server::new(nonce)),
            Mechanism::Plain => Server::Plain,
            Mechanism::Scram(hash) => Server::Scram(scram::Server::new(hash, nonce)),
            Mechanism::OauthBearer => Server::OauthBearer(bearer::Server::default()),
        }
    }

    /// Takes the client's next message.
    ///
    /// # Errors
    /// Wrong credentials, or a violation of the mechanism's protocol.
    pub fn step(&mut self, message: &[u8], accounts: &dyn Accounts) -> Result<Step, Failed> {
        match self {
            Server::Gssapi(gssapi) => gssapi.step(message, accounts),
            Server::Plain => plain::check(message, accounts),
            Server::Scram(scram) => scram.step(message, accounts),
            Server::OauthBearer(bearer) => bearer.step(message, accounts),
        }
    }
}
