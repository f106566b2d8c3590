//! Key and trust stores as the configuration names them, read from where they are.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result, bail};
use chronik_config::{StoreSource, TlsConfig};
use chronik_security::tls::{self, Passwords, Store};
use rustls::ClientConfig;

/// Where systems keep their trusted certificates.
const OF_THE_SYSTEM: &[&str] = &[
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// The own key and its certificates; `None` if the configuration names none.
///
/// # Errors
/// The store cannot be read.
pub fn own(config: &TlsConfig) -> Result<Option<Store>> {
    let key = config.key_password.as_ref().map(|password| password.reveal());
    config.keystore.as_ref().map(|source| read(source, key, "ssl.keystore")).transpose()
}

/// The trusted certificates; `None` if the configuration has none.
///
/// # Errors
/// The store cannot be read.
pub fn trust(config: &TlsConfig) -> Result<Option<Store>> {
    config.truststore.as_ref().map(|source| read(source, None, "ssl.truststore")).transpose()
}

/// What outgoing connections begin TLS with.
///
/// # Errors
/// A store cannot be read or used.
pub fn tls_of_client(config: &TlsConfig) -> Result<Arc<ClientConfig>> {
    Ok(tls::for_client(config, own(config)?.as_ref(), &trust_of_client(config)?)?)
}

/// The system's trusted certificates, unless the configuration has its own.
fn trust_of_client(config: &TlsConfig) -> Result<Store> {
    if let Some(store) = trust(config)? {
        return Ok(store);
    }
    let Some(path) = OF_THE_SYSTEM.iter().find(|path| Path::new(path).exists()) else {
        bail!("no trusted certificates: set ssl.truststore.location, since this system has none of its own")
    };
    read(&StoreSource::File { path: (*path).into(), password: None }, None, "ssl.truststore")
}

fn read(source: &StoreSource, key: Option<&str>, name: &str) -> Result<Store> {
    match source {
        StoreSource::File { path, password } => {
            let bytes = fs::read(&**path).with_context(|| format!("read {path} ({name}.location)"))?;
            let store = password.as_ref().map(|password| password.reveal());
            Store::read(&bytes, Passwords { store, key })
                .with_context(|| format!("read {path} ({name}.location)"))
        }
        StoreSource::Inline { key: private, certificates } => {
            Store::from_pem(private.reveal(), certificates.reveal(), key)
                .with_context(|| format!("read the PEM of {name}"))
        }
    }
}

/// The files behind a configuration.
pub fn files(config: &TlsConfig) -> impl Iterator<Item = &str> {
    [&config.keystore, &config.truststore].into_iter().flatten().filter_map(|source| match source {
        StoreSource::File { path, .. } => Some(&**path),
        StoreSource::Inline { .. } => None,
    })
}
