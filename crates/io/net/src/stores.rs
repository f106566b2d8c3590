//! Loads the key and trust stores that a configuration names.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use chronik_config::{ClientAuth, Secret, StoreSource, TlsConfig};
use chronik_security::tls::{self, Passwords, Role, Store, StoreError, Trust};
use rustls::{ClientConfig, ServerConfig};

use crate::clock;
use crate::jvm::JvmOptions;

/// Where common Linux distributions keep their trusted CA certificates.
const SYSTEM_CA_FILES: &[&str] = &[
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// The files of a key store that is a directory, as Kubernetes mounts a Secret of the type `kubernetes.io/tls`.
const DIRECTORY_STORE_FILES: [&str; 2] = ["tls.key", "tls.crt"];

/// The stores of one listener or client; `None` where the configuration names none.
pub struct Stores {
    /// The key store: this side's private key and certificate chain.
    pub own: Option<Store>,
    trust: Option<Store>,
}

impl Stores {
    /// Reads the stores that `config` names.
    ///
    /// # Errors
    /// A store cannot be read.
    pub fn read(config: &TlsConfig) -> Result<Stores> {
        let key = config.key_password.as_ref().map(Secret::reveal);
        let own = config.keystore.as_ref().map(|source| {
            read(source, "ssl.keystore", |bytes, store| Store::read(bytes, Passwords { store, key }))
        });
        let trust = trust_source(config).map(|source| read(&source, "ssl.truststore", Store::read_trusted));
        Ok(Stores { own: own.transpose()?, trust: trust.transpose()? })
    }

    /// Returns the earliest expiry time in this side's certificate chains, including their CAs in the trust store.
    pub fn expires_at(&self) -> Option<chronik_types::Millis> {
        self.own.as_ref()?.expires_at(self.trust.as_ref())
    }

    /// Builds the TLS configuration for a listener.
    ///
    /// # Errors
    /// The stores do not fit the settings.
    pub fn for_server(&self, config: &TlsConfig) -> Result<Arc<ServerConfig>> {
        Ok(tls::for_server(config, self.own.as_ref(), self.trust.as_ref())?)
    }

    /// Builds the TLS configuration for outgoing connections.
    ///
    /// # Errors
    /// The stores do not fit the settings.
    pub fn for_client(&self, config: &TlsConfig) -> Result<Arc<ClientConfig>> {
        self.with_trust(|trust| Ok(tls::for_client(config, self.own.as_ref(), trust)?))
    }

    /// Checks that a node with these stores trusts the certificate in `peer`: as a server certificate, and as a client
    /// certificate if client authentication is enabled. Host names are not checked.
    ///
    /// # Errors
    /// The peer's certificate would be rejected.
    pub fn accepts(&self, peer: &Stores, config: &TlsConfig) -> Result<()> {
        let Some((own, others)) = peer.own.as_ref().and_then(|own| own.chain().split_first()) else {
            return Ok(());
        };
        let trust = self.with_trust(|store| Ok(Trust::new(store, config.allows_weak)?))?;
        trust.verify(own, others, Role::Server, clock::now())?;
        if config.client_auth != ClientAuth::None {
            trust.verify(own, others, Role::Client, clock::now())?;
        }
        Ok(())
    }

    /// Checks that these stores may replace `in_use`. The certificate must keep its names, unless the configuration
    /// allows changing them. If `between_nodes` is set and the old trust store accepted the old certificate, the new
    /// trust store must accept the new certificate.
    ///
    /// # Errors
    /// The replacement is not allowed.
    pub fn may_replace(&self, in_use: &Stores, config: &TlsConfig, between_nodes: bool) -> Result<()> {
        let certificates = [in_use, self].map(|stores| stores.own.as_ref().and_then(Store::certificate));
        if let [Some(before), Some(after)] = certificates {
            ensure!(
                config.allows_dn_changes || before.name() == after.name(),
                "the certificate is for {}, the old one was for {}; ssl.allow.dn.changes=true allows that",
                after.name(),
                before.name()
            );
            ensure!(
                config.may_change_alternative_names || after.has_names_of(&before),
                "the certificate lacks alternative names that the old one had; ssl.allow.san.changes=true allows that"
            );
        }
        if between_nodes && in_use.accepts(in_use, config).is_ok() {
            self.accepts(self, config).context("nodes with this trust store would refuse this node")?;
        }
        Ok(())
    }

    /// Calls `work` with the trust store, or with the system's certificates if none is configured.
    fn with_trust<T>(&self, work: impl FnOnce(&Store) -> Result<T>) -> Result<T> {
        if let Some(store) = &self.trust {
            return work(store);
        }
        let Some(path) = SYSTEM_CA_FILES.iter().find(|path| Path::new(path).exists()) else {
            bail!(
                "no trusted certificates: set ssl.truststore.location, since this system has none of its own"
            )
        };
        work(&read(
            &StoreSource::File { path: (*path).into(), password: None },
            "ssl.truststore",
            Store::read_trusted,
        )?)
    }
}

/// Reads the stores and builds the TLS configuration for outgoing connections.
///
/// # Errors
/// A store cannot be read or used.
pub fn tls_of_client(config: &TlsConfig) -> Result<Arc<ClientConfig>> {
    Stores::read(config)?.for_client(config)
}

/// Returns the paths of the store files that `config` uses.
pub fn files(config: &TlsConfig) -> impl Iterator<Item = Arc<str>> {
    [config.keystore.clone(), trust_source(config)].into_iter().flatten().flat_map(|source| match source {
        StoreSource::File { path, .. } => files_at(&path),
        StoreSource::Inline { .. } => Vec::new(),
    })
}

/// Returns the files of the store at `path`, which may be a directory.
pub(crate) fn files_at(path: &Arc<str>) -> Vec<Arc<str>> {
    let within = DIRECTORY_STORE_FILES.map(|name| Arc::<str>::from(format!("{path}/{name}")));
    if Path::new(&*within[0]).exists() { within.into() } else { vec![Arc::clone(path)] }
}

fn trust_source(config: &TlsConfig) -> Option<StoreSource> {
    config.truststore.clone().or_else(|| JvmOptions::of_process().trust_store())
}

fn read(
    source: &StoreSource,
    name: &str,
    parse: impl FnOnce(&[u8], Option<&str>) -> Result<Store, StoreError>,
) -> Result<Store> {
    match source {
        StoreSource::File { path, password } => {
            let action = || format!("read {path} ({name}.location)");
            let mut parts = Vec::new();
            for file in files_at(path) {
                let action = || format!("read {file} ({name}.location)");
                // Reading a pipe or a device might never end.
                ensure!(
                    fs::metadata(&*file).with_context(action)?.is_file(),
                    "{}: it is not a file",
                    action()
                );
                parts.push(fs::read(&*file).with_context(action)?);
            }
            let bytes = parts.join(&b'\n');
            parse(&bytes, password.as_ref().map(Secret::reveal)).with_context(action)
        }
        StoreSource::Inline { key, certificates } => {
            let text = format!("{}\n{}", key.reveal(), certificates.reveal());
            parse(text.as_bytes(), None).with_context(|| format!("read the PEM of {name}"))
        }
    }
}
