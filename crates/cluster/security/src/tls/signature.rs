//! Public keys and signatures, of certificates and of TLS handshakes.
//!
//! Java accepts SHA-1 signatures and RSA keys as short as 1024 bits. Here, SHA-1 and RSA keys below 2048 bits fail with
//! [`SignatureError::Weak`], unless `chronik.ssl.allow.weak.certificates` is set.

use aws_lc_rs::rsa::{KeySize, RsaPssSaltLength, RsaSignaturePadding};
use aws_lc_rs::signature::{self, RsaParameters, VerificationAlgorithm};
use rustls::SignatureScheme;

use super::certificate::Certificate;
use super::hash::Hash;
use super::short_pss;
use crate::der::{BIT_STRING, CONTEXT_0, Der, INTEGER, Malformed, OID, SEQUENCE, oid_text};

/// OID prefixes of algorithm families. The last arc selects the algorithm.
const PKCS1: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x01];
const ECDSA: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 0x04];
const ECDSA_SHA2: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 0x04, 0x03];
const SECG_CURVE: &[u8] = &[0x2b, 0x81, 0x04, 0x00];
pub(super) const SHA2: &[u8] = &[0x60, 0x86, 0x48, 0x01, 0x65, 0x03, 0x04, 0x02];

const EC_KEY: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 0x02, 0x01];
const P256: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 0x03, 0x01, 0x07];
const ED25519: &[u8] = &[0x2b, 0x65, 0x70];

/// The schemes that peers may sign handshakes with, the preferred ones first.
pub(super) const SCHEMES: &[(SignatureScheme, Algorithm)] = &[
    (SignatureScheme::ECDSA_NISTP384_SHA384, Algorithm::Ecdsa(Hash::Sha384)),
    (SignatureScheme::ECDSA_NISTP256_SHA256, Algorithm::Ecdsa(Hash::Sha256)),
    (SignatureScheme::ECDSA_NISTP521_SHA512, Algorithm::Ecdsa(Hash::Sha512)),
    (SignatureScheme::ED25519, Algorithm::Ed25519),
    (SignatureScheme::RSA_PSS_SHA256, Algorithm::Pss(Hash::Sha256, 32)),
    (SignatureScheme::RSA_PSS_SHA384, Algorithm::Pss(Hash::Sha384, 48)),
    (SignatureScheme::RSA_PSS_SHA512, Algorithm::Pss(Hash::Sha512, 64)),
    // `rsa_pss_pss_*`, for keys that are only for PSS.
    (SignatureScheme::Unknown(0x0809), Algorithm::Pss(Hash::Sha256, 32)),
    (SignatureScheme::Unknown(0x080a), Algorithm::Pss(Hash::Sha384, 48)),
    (SignatureScheme::Unknown(0x080b), Algorithm::Pss(Hash::Sha512, 64)),
    (SignatureScheme::RSA_PKCS1_SHA256, Algorithm::Pkcs1(Hash::Sha256)),
    (SignatureScheme::RSA_PKCS1_SHA384, Algorithm::Pkcs1(Hash::Sha384)),
    (SignatureScheme::RSA_PKCS1_SHA512, Algorithm::Pkcs1(Hash::Sha512)),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Algorithm {
    Pkcs1(Hash),
    /// RSASSA-PSS with this hash and salt length in bytes.
    Pss(Hash, u16),
    Ecdsa(Hash),
    Ed25519,
}

/// Why a signature is not accepted.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SignatureError {
    /// The signature was made with another key, or the signed bytes were changed.
    #[error("the signature is wrong")]
    Wrong,
    /// The key or algorithm is accepted by Java, but weak enough to forge.
    #[error("{0} is too weak; replace the certificate, or set chronik.ssl.allow.weak.certificates=true")]
    Weak(String),
    /// The key type or algorithm is not supported.
    #[error("{0} is not supported; use RSA, ECDSA on P-256, P-384 or P-521, or Ed25519, and SHA-2")]
    Unsupported(String),
}

impl From<Malformed> for SignatureError {
    fn from(Malformed: Malformed) -> SignatureError {
        SignatureError::Wrong
    }
}

/// The content of a `SubjectPublicKeyInfo`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct PublicKey<'a> {
    kind: KeyKind,
    pub(super) bytes: &'a [u8],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum KeyKind {
    Rsa { bits: usize },
    P256,
    P384,
    P521,
    Ed25519,
}

impl<'a> PublicKey<'a> {
    pub(super) fn read(info: &'a [u8]) -> Result<PublicKey<'a>, SignatureError> {
        let mut info = Der(info).enter(SEQUENCE)?;
        let mut algorithm = info.enter(SEQUENCE)?;
        let bytes = info.content(BIT_STRING)?.strip_prefix(&[0]).ok_or(Malformed)?;
        let id = algorithm.content(OID)?;
        let kind = match id.split_last() {
            Some((1 | 10, PKCS1)) => KeyKind::Rsa { bits: modulus_bits(bytes)? },
            _ if id == ED25519 => KeyKind::Ed25519,
            _ if id == EC_KEY => match algorithm.content(OID)? {
                P256 => KeyKind::P256,
                curve if curve.split_last() == Some((&34, SECG_CURVE)) => KeyKind::P384,
                curve if curve.split_last() == Some((&35, SECG_CURVE)) => KeyKind::P521,
                curve => return Err(SignatureError::Unsupported(format!("the curve {}", oid_text(curve)))),
            },
            _ => return Err(SignatureError::Unsupported(format!("a key of type {}", oid_text(id)))),
        };
        Ok(PublicKey { kind, bytes })
    }

    /// Whether TLS 1.3 allows the algorithm for this key. TLS 1.3 forbids PKCS #1 `v1.5` padding, and ties each curve
    /// to one hash.
    pub(super) fn fits_tls13(&self, algorithm: Algorithm) -> bool {
        matches!(
            (self.kind, algorithm),
            (KeyKind::Rsa { .. }, Algorithm::Pss(..))
                | (KeyKind::P256, Algorithm::Ecdsa(Hash::Sha256))
                | (KeyKind::P384, Algorithm::Ecdsa(Hash::Sha384))
                | (KeyKind::P521, Algorithm::Ecdsa(Hash::Sha512))
                | (KeyKind::Ed25519, Algorithm::Ed25519)
        )
    }

    /// Checks that this key has signed the certificate.
    pub(super) fn verify_certificate(
        &self,
        certificate: &Certificate<'_>,
        allows_weak: bool,
    ) -> Result<(), SignatureError> {
        let algorithm = Algorithm::read(Der(certificate.algorithm))?;
        self.verify(algorithm, certificate.signed, certificate.signature, allows_weak)
    }

    /// Verifies a signature. Only a valid one is reported as weak, so that a forgery never prompts the advice to allow
    /// weak certificates.
    pub(super) fn verify(
        &self,
        algorithm: Algorithm,
        message: &[u8],
        signature: &[u8],
        allows_weak: bool,
    ) -> Result<(), SignatureError> {
        if !self.has_signed(algorithm, message, signature)? {
            return Err(SignatureError::Wrong);
        }
        match (self.kind, algorithm) {
            _ if allows_weak => Ok(()),
            (KeyKind::Rsa { bits: bits @ ..2048 }, _) => {
                Err(SignatureError::Weak(format!("an RSA key of {bits} bits")))
            }
            (_, Algorithm::Pkcs1(Hash::Sha1) | Algorithm::Ecdsa(Hash::Sha1)) => {
                Err(SignatureError::Weak("a signature with SHA-1".to_owned()))
            }
            _ => Ok(()),
        }
    }

    fn has_signed(
        &self,
        algorithm: Algorithm,
        message: &[u8],
        signed: &[u8],
    ) -> Result<bool, SignatureError> {
        use Algorithm::{Ecdsa, Pkcs1, Pss};
        use Hash::{Sha1, Sha224, Sha256, Sha384, Sha512};
        use KeyKind::{P256, P384, P521, Rsa};
        let unsupported = || SignatureError::Unsupported(format!("{algorithm:?} with {:?}", self.kind));
        let rsa = |padding, hash: Hash| {
            RsaParameters::get(padding, hash.digest(), KeySize::Rsa2048).ok_or_else(unsupported)
        };
        let pss;
        let verifier: &dyn VerificationAlgorithm = match (self.kind, algorithm) {
            (Rsa { bits: bits @ (..1024 | 8193..) }, _) => {
                return Err(SignatureError::Unsupported(format!("an RSA key of {bits} bits")));
            }
            (Rsa { .. }, Pkcs1(Sha1)) => &signature::RSA_PKCS1_1024_8192_SHA1_FOR_LEGACY_USE_ONLY,
            (Rsa { .. }, Pkcs1(Sha256)) => &signature::RSA_PKCS1_1024_8192_SHA256_FOR_LEGACY_USE_ONLY,
            (Rsa { .. }, Pkcs1(Sha512)) => &signature::RSA_PKCS1_1024_8192_SHA512_FOR_LEGACY_USE_ONLY,
            (Rsa { bits: 2048.. }, Pkcs1(hash)) => rsa(RsaSignaturePadding::PKCS1, hash)?,
            (Rsa { bits: 2048.. }, Pss(hash, salt)) => {
                pss = rsa(RsaSignaturePadding::PSS, hash)?
                    .copy_with_pss_salt_length(RsaPssSaltLength::Custom(salt));
                &pss
            }
            (Rsa { .. }, Pss(hash, salt)) => {
                return Ok(short_pss::verify(self.bytes, hash, salt, message, signed));
            }
            (P256, Ecdsa(Sha1)) => &signature::ECDSA_P256_SHA1_ASN1,
            (P256, Ecdsa(Sha256)) => &signature::ECDSA_P256_SHA256_ASN1,
            (P256, Ecdsa(Sha384)) => &signature::ECDSA_P256_SHA384_ASN1,
            (P256, Ecdsa(Sha512)) => &signature::ECDSA_P256_SHA512_ASN1,
            (P384, Ecdsa(Sha256)) => &signature::ECDSA_P384_SHA256_ASN1,
            (P384, Ecdsa(Sha384)) => &signature::ECDSA_P384_SHA384_ASN1,
            (P384, Ecdsa(Sha512)) => &signature::ECDSA_P384_SHA512_ASN1,
            (P521, Ecdsa(Sha1)) => &signature::ECDSA_P521_SHA1_ASN1,
            (P521, Ecdsa(Sha224)) => &signature::ECDSA_P521_SHA224_ASN1,
            (P521, Ecdsa(Sha256)) => &signature::ECDSA_P521_SHA256_ASN1,
            (P521, Ecdsa(Sha384)) => &signature::ECDSA_P521_SHA384_ASN1,
            (P521, Ecdsa(Sha512)) => &signature::ECDSA_P521_SHA512_ASN1,
            (KeyKind::Ed25519, Algorithm::Ed25519) => &signature::ED25519,
            (Rsa { .. }, Pkcs1(_)) | (P256 | P384, Ecdsa(_)) => return Err(unsupported()),
            _ => return Ok(false),
        };
        Ok(verifier.verify_sig(self.bytes, message, signed).is_ok())
    }
}

impl Algorithm {
    /// Reads the content of an `AlgorithmIdentifier`.
    fn read(mut identifier: Der<'_>) -> Result<Algorithm, SignatureError> {
        let id = identifier.content(OID)?;
        let known = match id.split_last() {
            Some((5, PKCS1)) => Some(Algorithm::Pkcs1(Hash::Sha1)),
            Some((10, PKCS1)) => pss_parameters(identifier).ok(),
            Some((11, PKCS1)) => Some(Algorithm::Pkcs1(Hash::Sha256)),
            Some((12, PKCS1)) => Some(Algorithm::Pkcs1(Hash::Sha384)),
            Some((13, PKCS1)) => Some(Algorithm::Pkcs1(Hash::Sha512)),
            Some((14, PKCS1)) => Some(Algorithm::Pkcs1(Hash::Sha224)),
            Some((1, ECDSA)) => Some(Algorithm::Ecdsa(Hash::Sha1)),
            Some((1, ECDSA_SHA2)) => Some(Algorithm::Ecdsa(Hash::Sha224)),
            Some((2, ECDSA_SHA2)) => Some(Algorithm::Ecdsa(Hash::Sha256)),
            Some((3, ECDSA_SHA2)) => Some(Algorithm::Ecdsa(Hash::Sha384)),
            Some((4, ECDSA_SHA2)) => Some(Algorithm::Ecdsa(Hash::Sha512)),
            _ => (id == ED25519).then_some(Algorithm::Ed25519),
        };
        known.ok_or_else(|| SignatureError::Unsupported(format!("the signature algorithm {}", oid_text(id))))
    }
}

/// Parses `RSASSA-PSS-params` (RFC 4055) with SHA-2. The mask generation function is assumed to use the same hash; if
/// it does not, the signature fails to verify.
fn pss_parameters(mut identifier: Der<'_>) -> Result<Algorithm, Malformed> {
    let mut parameters = identifier.enter(SEQUENCE)?;
    let hash = match parameters.enter(CONTEXT_0)?.enter(SEQUENCE)?.content(OID)?.split_last() {
        Some((1, SHA2)) => Hash::Sha256,
        Some((2, SHA2)) => Hash::Sha384,
        Some((3, SHA2)) => Hash::Sha512,
        Some((4, SHA2)) => Hash::Sha224,
        _ => return Err(Malformed),
    };
    parameters.optional(CONTEXT_0 + 1)?;
    let salt = parameters.optional(CONTEXT_0 + 2)?.map_or(Ok(20), |salt| Der(salt.content).number())?;
    Ok(Algorithm::Pss(hash, salt.try_into().map_err(|_| Malformed)?))
}

/// Returns the size in bits of the modulus of an `RSAPublicKey`.
fn modulus_bits(key: &[u8]) -> Result<usize, Malformed> {
    let modulus = Der(key).enter(SEQUENCE)?.content(INTEGER)?;
    let first = modulus.iter().position(|byte| *byte != 0).ok_or(Malformed)?;
    Ok((modulus.len() - first) * 8 - modulus[first].leading_zeros() as usize)
}
