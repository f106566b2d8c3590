//! SASL: authentication by an exchange of messages whose meaning depends on the mechanism.
//!
//! A [`Server`] gets the client's messages and answers them until the client is authenticated. It is pure:
//! passwords and credentials come from [`Accounts`], a nonce from the caller. [`Client`] is the other side.

pub mod bearer;
mod client;
mod client_error;
mod jaas;
pub mod kerberos;
mod plain;
pub mod scram;
mod server;

use std::fmt;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::digest;
use chronik_types::Millis;

use crate::Principal;
use scram::{Credential, Hash};

pub use client::Client;
pub use client_error::ClientError;
pub use jaas::{JaasEntry, JaasError, JaasFileError};
pub use server::Server;

/// The mechanisms that are served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mechanism {
    /// A Kerberos ticket (RFC 4752).
    Gssapi,
    /// User name and password in clear text (RFC 4616).
    Plain,
    /// Proof of a password without sending it (RFC 5802, RFC 7677).
    Scram(Hash),
    /// A token issued by an identity provider (RFC 7628).
    OauthBearer,
}

impl Mechanism {
    /// Every supported mechanism.
    pub const ALL: [Mechanism; 5] = [
        Mechanism::Gssapi,
        Mechanism::Plain,
        Mechanism::Scram(Hash::Sha256),
        Mechanism::Scram(Hash::Sha512),
        Mechanism::OauthBearer,
    ];

    /// Returns the mechanism's registered name, such as `SCRAM-SHA-256`.
    pub fn name(self) -> &'static str {
        match self {
            Mechanism::Gssapi => "GSSAPI",
            Mechanism::Plain => "PLAIN",
            Mechanism::Scram(Hash::Sha256) => "SCRAM-SHA-256",
            Mechanism::Scram(Hash::Sha512) => "SCRAM-SHA-512",
            Mechanism::OauthBearer => "OAUTHBEARER",
        }
    }

    /// The mechanism of this name.
    pub fn from_name(name: &str) -> Option<Mechanism> {
        Mechanism::ALL.into_iter().find(|mechanism| mechanism.name() == name)
    }
}

impl fmt::Display for Mechanism {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The credential store that a SASL server checks logins against.
pub trait Accounts {
    /// Called with the user or delegation token that the client claims to be, before anything is checked.
    fn note_claim(&self, _name: &str) {}

    /// Checks a PLAIN user's password. Takes the same time for an unknown user as for a wrong password.
    fn has_password(&self, user: &str, password: &str) -> bool;

    /// Returns a user's SCRAM credential. For an unknown user it returns a realistic decoy, so that clients cannot find
    /// out which users exist.
    fn scram(&self, hash: Hash, user: &str) -> Credential;

    /// Returns the id of the account that [`Accounts::scram`] has a credential of; see [`Principal::account`].
    fn scram_account(&self, _user: &str) -> Option<i64> {
        None
    }

    /// Returns the SCRAM credential, owner and expiry of a delegation token.
    fn token(&self, hash: Hash, id: &str) -> Option<TokenAccount>;

    /// Validates an OAUTHBEARER token and returns its identity.
    fn bearer(&self, token: &str) -> Option<Identity>;

    /// Returns the token's subject, given the user name that [`Accounts::bearer`] has derived from it.
    fn subject<'a>(&self, user: &'a str) -> &'a str {
        user
    }

    /// Validates the first message of GSSAPI, which has the ticket; see [`kerberos::Acceptor::accept`].
    ///
    /// # Errors
    /// The acceptor's refusal, or `NoKeytab` if the listener has no acceptor.
    fn ticket(&self, _token: &[u8]) -> Result<kerberos::Accepted, kerberos::Refusal> {
        Err(kerberos::Refusal::NoKeytab)
    }
}

/// A delegation token used for a login.
#[derive(Clone, Debug)]
pub struct TokenAccount {
    /// The SCRAM credential derived from the token's HMAC.
    pub credential: Credential,
    /// The token's owner.
    pub owner: Principal,
    /// The token's expiry time.
    pub expires: Millis,
}

/// An authenticated client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The principal.
    pub principal: Principal,
    /// When the client's credentials expire.
    pub expires: Option<Millis>,
}

/// The server's result for one client message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Send this challenge and wait for another message.
    Answer(Vec<u8>),
    /// The client is authenticated; this is the last answer.
    Done(Identity, Vec<u8>),
    /// Close the connection for this reason, without an error response. Clients give up after an error, but try again
    /// after a closed connection.
    Close(String),
}

/// Authentication failed. The message is sent to the client, so it reveals nothing that helps to guess credentials.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Failed(pub String);

/// Whether two secrets are equal, in a time that does not depend on where they differ.
pub fn is_same_secret(one: &str, other: &str) -> bool {
    // Compare digests, which have a fixed length, so that the timing does not reveal the secret's length.
    let hash = |text: &str| digest::digest(&digest::SHA256, text.as_bytes());
    verify_slices_are_equal(hash(one).as_ref(), hash(other).as_ref()).is_ok()
}

/// Checks that the authorization id is empty or equal to the user name.
fn check_authorization(authorization: &str, user: &str) -> Result<(), Failed> {
    if authorization.is_empty() || authorization == user {
        return Ok(());
    }
    Err(Failed("Authentication failed: a user cannot act as another".to_owned()))
}
