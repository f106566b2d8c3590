//! The errors of building a TLS configuration.

/// Why a TLS configuration cannot be built from these settings.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// A server needs a key.
    #[error(
        "there is no private key: set ssl.keystore.location, or ssl.keystore.key and ssl.keystore.certificate.chain"
    )]
    NoKey,
    /// A key has no certificate.
    #[error("the key store has a private key without a valid certificate")]
    NoCertificate,
    /// The private key of this subject has an unsupported type or size.
    #[error(
        "the private key of \"{0}\" is not supported; use RSA with 2048 bits or more, ECDSA on P-256, P-384 or P-521, \
         or Ed25519"
    )]
    KeyType(String),
    /// The certificate of this subject is for another key.
    #[error("the private key does not belong to the certificate of \"{0}\", which is the first of its chain")]
    KeyMismatch(String),
    /// Client certificates are requested or required, but there is no trust store.
    #[error(
        "ssl.client.auth needs trusted certificates: set ssl.truststore.location or ssl.truststore.certificates"
    )]
    NoTrust,
    /// The trust store holds nothing that certificates could be checked against.
    #[error("the trust store holds no trusted certificate")]
    EmptyTrust,
    /// A setting lists only unsupported values.
    #[error("{name}: none of {value} is supported")]
    Unknown {
        /// The setting's name.
        name: &'static str,
        /// Its value.
        value: String,
    },
    /// Key or certificates cannot be used.
    #[error(transparent)]
    Rustls(#[from] rustls::Error),
}
