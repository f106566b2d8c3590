//! Checks the client settings of a mirror, resolves their references, and confines their files to the secrets folder.
//!
//! Only the TLS and SASL keys are read, and an unknown one among them is an error. All other keys are ignored, and
//! never appear in an error. They are either producer and consumer settings, or fragments of a multi-line value whose
//! continuation backslash is missing, and that value may be a secret.

use anyhow::{Context, Result, bail, ensure};
use chronik_config::{Concern, Key, ListenerSecurity, Scope, concern, find};
use chronik_security::sasl::JaasEntry;

use super::folder::{Folder, Reference};
use super::msk::Iam;
use crate::properties::{self, Properties};

const JAAS: &str = "sasl.jaas.config";
const PREFIXES: [&str; 4] = ["security.", "ssl.", "sasl.", "chronik.ssl."];
/// The keys that only clients have, and that are therefore missing from the broker's table of config keys.
const OF_CLIENTS: [&str; 3] = ["security.protocol", "sasl.mechanism", "sasl.oauthbearer.header.urlencode"];
const CLIENT_ID: &str = "sasl.oauthbearer.client.credentials.client.id";
const TOKEN_URL: &str = "sasl.oauthbearer.token.endpoint.url";
const TOKEN_WAIT_MS_MAX: u64 = 60_000;
/// Kerberos options that enable the use of a file, each with the option that must then give its path. Otherwise the
/// node's own keytab or ticket cache would be used.
const KERBEROS_FILES: [(&str, &str); 2] = [("useKeyTab", "keyTab"), ("useTicketCache", "ticketCache")];

/// How a mirror logs in.
pub(super) struct Settings {
    pub(super) security: ListenerSecurity,
    /// If set, it provides the tokens of OAUTHBEARER.
    pub(super) iam: Option<Iam>,
}

impl Settings {
    /// Reads the text of a properties file, and the secrets that it refers to. Blocks.
    pub(super) fn read(text: &str, folder: Folder<'_>) -> Result<Settings> {
        let mut given = properties::parse(text.as_bytes())?;
        given.retain(|key, _| PREFIXES.iter().any(|prefix| key.starts_with(prefix)));
        ensure!(
            given.is_empty() || given.contains_key("security.protocol"),
            "there are settings of TLS or SASL, but no security.protocol"
        );
        let uses_iam = Iam::take_from(&mut given);
        let mut confined = Properties::new();
        for (key, value) in given {
            check(&key, &value)?;
            let value = confine(&key, &value, folder).with_context(|| key.clone())?;
            confined.extend(value.map(|value| (key, value)));
        }
        let mut security = properties::security(&confined)?;
        // Allow any replacement of the certificate: it is up to the source which ones it accepts.
        security.tls.allows_dn_changes = true;
        security.tls.may_change_alternative_names = true;
        // Cap the timeouts. Fetching a token occupies a blocking thread, even after the mirror or the check that needed
        // it has ended.
        let token = &mut security.sasl.own_token;
        token.retry_ms_max = token.retry_ms_max.min(TOKEN_WAIT_MS_MAX);
        token.connect_timeout_ms = token.connect_timeout_ms.map(|ms| ms.min(TOKEN_WAIT_MS_MAX));
        token.read_timeout_ms = token.read_timeout_ms.map(|ms| ms.min(TOKEN_WAIT_MS_MAX));
        let iam = uses_iam.then(|| Iam::of(&security)).transpose()?;
        Ok(Settings { security, iam })
    }
}

fn check(key: &str, value: &str) -> Result<()> {
    let is_secret = key == CLIENT_ID || find(Scope::Broker, key).is_some_and(Key::is_sensitive);
    // Only secret settings may contain `${file:NAME}`, because errors show the values of the other keys.
    ensure!(
        is_secret || Reference::first_in(value).is_none(),
        "{key} cannot refer to a file: only secret settings can"
    );
    if OF_CLIENTS.contains(&key) {
        return Ok(());
    }
    ensure!(find(Scope::Broker, key).is_some(), "{key} is not a setting of Kafka's Java client");
    if let Some(Concern::Refused(what) | Concern::NotYet(what)) = concern(Scope::Broker, key, value)? {
        bail!("{key} asks for {what}, which Chronik does not have");
    }
    Ok(())
}

/// Returns the value to use for a key, with its references resolved and its paths confined to the secrets folder.
/// Returns `None` for an empty location, token URL or JAAS entry.
fn confine(key: &str, value: &str, folder: Folder<'_>) -> Result<Option<String>> {
    Ok(Some(match key {
        _ if value.is_empty() && (is_location(key) || key == TOKEN_URL || key == JAAS) => return Ok(None),
        _ if is_location(key) => folder.path(value)?,
        TOKEN_URL if value.starts_with("file:") => format!("file://{}", folder.path(without_scheme(value))?),
        JAAS => confine_entry(value, folder)?,
        _ => folder.resolve(value)?,
    }))
}

/// Like [`confine`], for the options of a JAAS entry. A reference may stand for the whole entry, or appear within an
/// option's value, where the file's content needs no quoting.
fn confine_entry(text: &str, folder: Folder<'_>) -> Result<String> {
    let is_reference = Reference::first_in(text).is_some_and(|first| first.before.is_empty());
    let entry = JaasEntry::parse(&if is_reference { folder.resolve(text)? } else { text.to_owned() })?;
    for (switch, file) in KERBEROS_FILES {
        let is_on = entry.option(switch).is_some_and(|value| value.eq_ignore_ascii_case("true"));
        ensure!(
            !is_on || entry.option(file).is_some(),
            "{switch}=true needs {file}: the node's own is not used"
        );
    }
    let mut options = Vec::new();
    for (name, value) in entry.with_prefix("") {
        let value = if is_location(name) || KERBEROS_FILES.iter().any(|(_, file)| *file == name) {
            folder.path(without_scheme(value))
        } else if is_reference {
            Ok(value.to_owned())
        } else {
            folder.resolve(value)
        };
        options.push((name, value.with_context(|| name.to_owned())?));
    }
    let options: Vec<_> = options.iter().map(|(name, value)| (*name, value.as_str())).collect();
    Ok(JaasEntry::of(&options).to_text())
}

fn is_location(key: &str) -> bool {
    matches!(key.rsplit_once('.'), Some((_, "location" | "file")))
}

fn without_scheme(place: &str) -> &str {
    ["file://", "file:", "FILE:", "WRFILE:"]
        .iter()
        .find_map(|scheme| place.strip_prefix(scheme))
        .unwrap_or(place)
}
