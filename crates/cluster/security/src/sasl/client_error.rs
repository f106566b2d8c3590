//! The errors of the client's side of a login, for all mechanisms.

use super::jaas::JaasError;

/// Why a client's SASL login cannot continue.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ClientError {
    /// The mechanism is OAUTHBEARER, but the settings name no source of tokens.
    #[error(
        "OAUTHBEARER needs sasl.oauthbearer.token.endpoint.url, or for tests unsecuredLoginStringClaim_sub in sasl.jaas.config"
    )]
    NoTokenSource,
    /// The token file or the identity provider's response contains no token.
    #[error("there is no token in it")]
    NoToken,
    /// The mechanism is GSSAPI, but there is no ticket.
    #[error("GSSAPI needs a Kerberos ticket")]
    NoTicket,
    /// A JAAS option has an invalid value.
    #[error("sasl.jaas.config has an invalid option for {0}")]
    Invalid(String),
    /// The settings have no JAAS entry for this mechanism.
    #[error("there is no sasl.jaas.config for {0}")]
    NoEntry(String),
    /// The JAAS entry does not parse.
    #[error(transparent)]
    Entry(#[from] JaasError),
    /// The JAAS entry lacks the user name or the password.
    #[error("sasl.jaas.config has no {0}")]
    Missing(&'static str),
    /// The server's answer is invalid.
    #[error("the server violates the mechanism's protocol")]
    Malformed,
    /// The server's SCRAM signature or Kerberos reply is wrong, so it has not proved that it knows the credential.
    #[error(
        "the server cannot prove that it knows the user's credentials: it may not be the server that it claims to be"
    )]
    Impostor,
}
