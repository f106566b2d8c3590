//! Turns a client's properties file into the login of a mirror.
//!
//! Key and trust stores that exist on this machine are embedded as PEM, so that the brokers need no files. Any other
//! file name is kept, and that file must be in the brokers' `chronik.mirrors.secrets.dir`.

use std::fmt::Write;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, anyhow, ensure};
use chronik_security::tls::{Passwords, Store};
use chronik_types::{SortedMap, properties};

/// The longest value of a setting.
const BYTES_MAX: usize = i16::MAX as usize;

type Properties = SortedMap<String, String>;

/// Returns the login in a file, and its `bootstrap.servers`.
pub(super) fn read_login(path: &Path) -> Result<(String, Option<String>)> {
    let shown = path.display();
    let bytes = fs::read(path).with_context(|| format!("read {shown}"))?;
    let entries = properties::parse_file(&bytes).map_err(|error| anyhow!("{shown}: {error}"))?;
    let mut all: Properties = entries.into_iter().map(|entry| (entry.key, entry.value)).collect();
    let servers = all.remove("bootstrap.servers");
    inline(&mut all, "keystore")?;
    inline(&mut all, "truststore")?;
    let text = format(&all);
    ensure!(
        text.len() <= BYTES_MAX,
        "{shown} and its key and trust stores take {} bytes, but a setting can hold at most {BYTES_MAX}. If a public \
         authority has signed the source's certificates, leave ssl.truststore.location out; otherwise use a store with \
         only that authority",
        text.len()
    );
    Ok((text, servers))
}

/// Replaces the location of the `keystore` or `truststore` with its contents as PEM. Does nothing if the file is not on
/// this machine, or if a password is a `${...}` reference.
fn inline(all: &mut Properties, kind: &str) -> Result<()> {
    const KEY_PASSWORD: &str = "ssl.key.password";
    let key = |part: &str| format!("ssl.{kind}.{part}");
    let value = |key: &str| all.get(key).map(|value| value.trim());
    let passwords = Passwords { store: value(&key("password")), key: value(KEY_PASSWORD) };
    let is_reference = [passwords.store, passwords.key].into_iter().flatten().any(|one| one.contains("${"));
    let Some(path) = value(&key("location")).filter(|path| !is_reference && Path::new(path).is_file()) else {
        return Ok(());
    };
    let failed = || format!("read the {kind} {path}");
    let bytes = fs::read(path).with_context(failed)?;
    let inlined = if kind == "keystore" {
        let store = Store::read(&bytes, passwords).with_context(failed)?;
        let (private, chain) = store.key_as_pem().with_context(|| format!("{path} has no private key"))?;
        all.remove(KEY_PASSWORD);
        vec![(key("key"), private), (key("certificate.chain"), chain)]
    } else {
        let store = Store::read_trusted(&bytes, passwords.store).with_context(failed)?;
        vec![(key("certificates"), store.trusted_as_pem())]
    };
    all.retain(|name, _| !name.starts_with(&key("")));
    all.extend(inlined);
    all.insert(key("type"), "PEM".to_owned());
    Ok(())
}

fn format(all: &Properties) -> String {
    let mut text = String::new();
    for (key, value) in all {
        let value = value.replace('\\', r"\\").replace('\n', r"\n").replace('\r', r"\r");
        let _ = writeln!(text, "{key}={value}");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_survive_and_a_store_of_the_brokers_stays_a_name() {
        let pairs =
            [("sasl.jaas.config", "M required password=\"a\\b\nc\";"), ("ssl.truststore.location", "no.jks")];
        let given: Properties = pairs.into_iter().map(|(key, value)| (key.into(), value.into())).collect();
        let mut all = given.clone();
        inline(&mut all, "truststore").unwrap();
        let read = properties::parse(format(&all).as_bytes()).unwrap();
        assert_eq!(read.into_iter().map(|entry| (entry.key, entry.value)).collect::<Properties>(), given);
    }
}
