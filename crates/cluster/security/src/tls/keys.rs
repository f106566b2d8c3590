//! This node's private keys, and the choice of which to present: as in Java, the first key of the type that the peer
//! prefers.

use std::sync::Arc;

use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::CertificateDer;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

use super::certificate::Certificate;
use super::error::TlsError;
use super::name;
use super::signature::PublicKey;
use super::store::{Entry, Store};

#[derive(Debug)]
pub(super) struct Keys(Vec<Arc<CertifiedKey>>);

impl Keys {
    /// Loads the keys of a store. Unusable entries, such as an old DSA key, are skipped; it is an error only if none is
    /// usable.
    pub(super) fn load(store: &Store, provider: &CryptoProvider) -> Result<Keys, TlsError> {
        let mut keys = Vec::new();
        let mut failure = None;
        for entry in &store.entries {
            match load(entry, provider) {
                Ok(key) => keys.push(Arc::new(key)),
                Err(error) => failure = failure.or(Some(error)),
            }
        }
        if keys.is_empty() { Err(failure.unwrap_or(TlsError::NoKey)) } else { Ok(Keys(keys)) }
    }

    fn choose(
        &self,
        schemes: &[SignatureScheme],
        fits: impl Fn(&CertifiedKey) -> bool,
    ) -> Option<Arc<CertifiedKey>> {
        let of_scheme =
            |scheme| self.0.iter().find(|key| key.key.choose_scheme(&[scheme]).is_some() && fits(key));
        schemes.iter().copied().find_map(of_scheme).cloned()
    }
}

impl Store {
    /// Returns the certificate chain of the first usable key, leaf first. Empty if there is no such key.
    pub fn chain(&self) -> &[CertificateDer<'static>] {
        let provider = rustls::crypto::aws_lc_rs::default_provider();
        let entry = self.entries.iter().find(|entry| load(entry, &provider).is_ok());
        entry.map_or(&[], |entry| &entry.chain)
    }

    /// The first certificate of [`Store::chain`].
    pub fn certificate(&self) -> Option<Certificate<'_>> {
        Certificate::read(self.chain().first()?)
    }
}

pub(super) fn load(entry: &Entry, provider: &CryptoProvider) -> Result<CertifiedKey, TlsError> {
    let certificate = entry.chain.first().and_then(|bytes| Certificate::read(bytes));
    let certificate = certificate.ok_or(TlsError::NoCertificate)?;
    let key =
        entry.key.as_ref().ok().and_then(|key| provider.key_provider.load_private_key(key.clone_key()).ok());
    let key = key.ok_or_else(|| TlsError::KeyType(certificate.name()))?;
    if key.public_key().is_some_and(|own| PublicKey::read(&own) != PublicKey::read(certificate.public_key)) {
        return Err(TlsError::KeyMismatch(certificate.name()));
    }
    Ok(CertifiedKey::new(entry.chain.clone(), key))
}

impl ResolvesServerCert for Keys {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.choose(hello.signature_schemes(), |_| true)
    }
}

impl ResolvesClientCert for Keys {
    /// Prefers a chain from an issuer that the server names.
    fn resolve(&self, issuers: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        let is_named = |key: &CertifiedKey| {
            let mut chain = key.cert.iter().filter_map(|bytes| Certificate::read(bytes));
            chain.any(|link| issuers.iter().any(|issuer| name::is_same(issuer, link.issuer)))
        };
        self.choose(schemes, is_named).or_else(|| self.choose(schemes, |_| true))
    }

    fn has_certs(&self) -> bool {
        true
    }
}
