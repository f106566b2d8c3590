//! Builds TLS server and client configurations from the `ssl.*` settings and the key and trust stores.
//!
//! Stores are read, keys are chosen and trust is decided as in Java, because the stores were made for Kafka.

mod certificate;
mod constraints;
mod error;
mod expiry;
mod hash;
mod jks;
mod keys;
mod mapping;
mod name;
mod pbe;
mod pem;
mod pkcs12;
mod read;
mod short_pss;
mod signature;
mod store;
mod trust;
mod verify;

use std::sync::Arc;

use chronik_config::{ClientAuth, TlsConfig};
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::{ClientConfig, ServerConfig, SupportedProtocolVersion};

pub use certificate::Certificate;
pub use error::TlsError;
pub use mapping::MappingRules;
pub use signature::SignatureError;
pub use store::{Passwords, Store, StoreError};
pub use trust::{Reason, Refusal, Role, Trust};
pub use verify::unwrap_refusal;

use keys::Keys;
use verify::{Clients, Servers};

/// Builds the TLS configuration of a listener.
///
/// # Errors
/// The settings are inconsistent with the stores or with each other.
pub fn for_server(
    config: &TlsConfig,
    own: Option<&Store>,
    trust: Option<&Store>,
) -> Result<Arc<ServerConfig>, TlsError> {
    let provider = provider(config)?;
    let own = own.filter(|own| own.has_key()).ok_or(TlsError::NoKey)?;
    let keys = Keys::load(own, &provider)?;
    let builder = ServerConfig::builder_with_provider(Arc::clone(&provider));
    let builder = builder.with_protocol_versions(&versions(config)?)?;
    let builder = match config.client_auth {
        ClientAuth::None => builder.with_no_client_auth(),
        asked => {
            let trust = Trust::new(trust.ok_or(TlsError::NoTrust)?, config.allows_weak)?;
            builder.with_client_cert_verifier(Arc::new(Clients::new(trust, asked == ClientAuth::Required)))
        }
    };
    Ok(Arc::new(builder.with_cert_resolver(Arc::new(keys))))
}

/// Builds the TLS configuration for outgoing connections. The key in `own` is presented if the server requests a client
/// certificate.
///
/// # Errors
/// The settings are inconsistent with the stores or with each other.
pub fn for_client(
    config: &TlsConfig,
    own: Option<&Store>,
    trust: &Store,
) -> Result<Arc<ClientConfig>, TlsError> {
    let provider = provider(config)?;
    let servers = Arc::new(Servers {
        trust: Trust::new(trust, config.allows_weak)?,
        verifies_hostname: config.verifies_hostname,
    });
    let builder = ClientConfig::builder_with_provider(Arc::clone(&provider));
    let builder = builder.with_protocol_versions(&versions(config)?)?;
    let builder = builder.dangerous().with_custom_certificate_verifier(servers);
    let own = own.filter(|own| own.has_key()).map(|own| Keys::load(own, &provider)).transpose()?;
    Ok(Arc::new(match own {
        Some(keys) => builder.with_client_cert_resolver(Arc::new(keys)),
        None => builder.with_no_client_auth(),
    }))
}

fn versions(config: &TlsConfig) -> Result<Vec<&'static SupportedProtocolVersion>, TlsError> {
    let known = config.protocols.iter().filter_map(|name| match &**name {
        "TLSv1.3" => Some(&rustls::version::TLS13),
        "TLSv1.2" => Some(&rustls::version::TLS12),
        _ => None,
    });
    let known: Vec<_> = known.collect();
    if known.is_empty() {
        return Err(TlsError::Unknown { name: "ssl.enabled.protocols", value: config.protocols.join(",") });
    }
    Ok(known)
}

/// Returns the crypto provider, restricted to `ssl.cipher.suites`.
fn provider(config: &TlsConfig) -> Result<Arc<CryptoProvider>, TlsError> {
    let mut provider = aws_lc_rs::default_provider();
    #[cfg(all(feature = "ring", target_arch = "x86_64"))]
    use_ring_if_faster(&mut provider);
    if !config.cipher_suites.is_empty() {
        // `TLS_AES_128_GCM_SHA256` is `TLS13_AES_128_GCM_SHA256` in the library.
        let wanted = |name: String| {
            let name = name.replacen("TLS13_", "TLS_", 1);
            config.cipher_suites.iter().any(|wanted| **wanted == *name)
        };
        provider.cipher_suites.retain(|suite| wanted(format!("{:?}", suite.suite())));
        if provider.cipher_suites.is_empty() {
            let value = config.cipher_suites.join(",");
            return Err(TlsError::Unknown { name: "ssl.cipher.suites", value });
        }
    }
    Ok(Arc::new(provider))
}

/// Lets `ring` encrypt if the CPU has vector AES but not AVX-512, like AMD's Zen 3 and Intel's desktop processors.
/// AWS-LC uses vector AES only with AVX-512, while `ring` also uses it with AVX2.
#[cfg(all(feature = "ring", target_arch = "x86_64"))]
fn use_ring_if_faster(provider: &mut CryptoProvider) {
    if !is_x86_feature_detected!("vaes") || is_x86_feature_detected!("avx512f") {
        return;
    }
    for suite in &mut provider.cipher_suites {
        // Swap only TLS 1.3 suites. TLS 1.2 suites also determine the signature schemes, and `ring` supports fewer.
        let same = rustls::crypto::ring::ALL_CIPHER_SUITES
            .iter()
            .find(|of_ring| of_ring.tls13().is_some() && of_ring.suite() == suite.suite());
        *suite = same.copied().unwrap_or(*suite);
    }
}

#[cfg(test)]
mod tests;
