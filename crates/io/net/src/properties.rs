//! Reads the TLS and SASL settings in a Kafka client's properties: a command's `--command-config`, or a mirror's.

use anyhow::{Context, Result, anyhow, bail};
use chronik_config::{ListenerSecurity, SecurityProtocol};
use chronik_types::SortedMap;
use chronik_types::properties::{self, Entry, Malformed};

use crate::identity::begin_login;
use crate::kerberos::OwnTickets;
use crate::own_token::OwnToken;

/// The default `sasl.mechanism` of Kafka's clients.
const MECHANISM: &str = "GSSAPI";

/// A client's settings by key.
pub type Properties = SortedMap<String, String>;

/// Parses a mirror's stored login.
///
/// # Errors
/// It is malformed.
pub fn parse(bytes: &[u8]) -> Result<Properties> {
    by_key(properties::parse(bytes))
}

/// Parses the content of a client's properties file.
///
/// # Errors
/// It is malformed or ambiguous.
pub fn parse_file(bytes: &[u8]) -> Result<Properties> {
    by_key(properties::parse_file(bytes))
}

fn by_key(parsed: Result<Vec<Entry>, Malformed>) -> Result<Properties> {
    let entries = parsed.map_err(|error| anyhow!("{error}"))?.into_iter();
    Ok(entries.map(|entry| (entry.key, entry.value.trim().to_owned())).collect())
}

/// Returns the client's TLS and SASL settings. Validates them without contacting a broker, KDC or identity provider.
///
/// # Errors
/// The protocol or the mechanism is unknown, or its credentials are missing.
pub fn security(properties: &Properties) -> Result<ListenerSecurity> {
    let name = properties.get("security.protocol").map_or("PLAINTEXT", String::as_str);
    let Some(protocol) = SecurityProtocol::from_name(name) else {
        bail!("security.protocol={name} must be one of PLAINTEXT, SSL, SASL_PLAINTEXT, SASL_SSL");
    };
    let mechanism = properties.get("sasl.mechanism").map(String::as_str);
    let listener = ListenerSecurity::of_client(properties, protocol, mechanism.unwrap_or(MECHANISM));
    if OwnTickets::is_needed(&listener) {
        let what = if mechanism.is_none() { "sasl.mechanism is GSSAPI by default" } else { "GSSAPI" };
        OwnTickets::check(&listener.sasl).context(what)?;
    } else if protocol.has_sasl() && !OwnToken::is_needed(&listener) {
        begin_login(&listener.sasl, None, None)?;
    }
    Ok(listener)
}
