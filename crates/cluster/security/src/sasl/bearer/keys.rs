//! The keys that an identity provider signs tokens with, as it publishes them (RFC 7517, RFC 7518, RFC 8037).
//!
//! `jsonwebtoken` verifies the signatures. Its key parser is not used, because it misreads the encodings that some
//! providers publish; nor is its check of claims, because that reads the system clock.

use aws_lc_rs::signature::{ECDSA_P521_SHA512_FIXED, UnparsedPublicKey};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::{DecodingKey, crypto};
use serde_json::Value;

/// The provider's public keys.
#[derive(Clone, Debug, Default)]
pub struct KeySet(Vec<Key>);

#[derive(Clone, Debug)]
struct Key {
    id: Option<String>,
    /// The algorithms that a token may name for this key: those of its type, or only the one in its `alg`.
    algorithms: Vec<&'static str>,
    public: DecodingKey,
}

impl KeySet {
    /// Parses `{"keys": [...]}`. Keys of unknown types and keys that are not for signatures are skipped.
    ///
    /// # Errors
    /// The text is not a JWK set.
    pub fn parse(text: &[u8]) -> Result<KeySet, String> {
        let document: Value = serde_json::from_slice(text).map_err(|error| format!("not JSON: {error}"))?;
        let keys = document["keys"].as_array().ok_or("there is no list of keys in it")?;
        Ok(KeySet(keys.iter().filter_map(Key::read).collect()))
    }

    /// Returns the number of keys.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether the set has no keys.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether any key matches a token's key id (`kid`). If the token or a key has no id, they match.
    pub(super) fn has(&self, id: Option<&str>) -> bool {
        self.0.iter().any(|key| key.may_be(id))
    }

    /// Whether `signature` over `text` verifies with a key that matches `id`.
    pub(super) fn verify(&self, id: Option<&str>, algorithm: &str, text: &[u8], signature: &[u8]) -> bool {
        let mut keys = self.0.iter().filter(|key| key.may_be(id));
        keys.any(|key| key.has_signed(algorithm, text, signature))
    }
}

impl Key {
    fn read(value: &Value) -> Option<Key> {
        // Be lenient: providers also use the standard base64 alphabet, padding, sign bytes, and coordinates without
        // leading zeros.
        let bytes = |name: &str| {
            let text = value[name].as_str()?.replace('+', "-").replace('/', "_");
            URL_SAFE_NO_PAD.decode(text.trim_end_matches('=')).ok()
        };
        let number =
            |name: &str| Some(bytes(name)?.into_iter().skip_while(|byte| *byte == 0).collect::<Vec<u8>>());
        let verifies =
            |operations: &Value| operations.as_array().is_some_and(|all| all.contains(&"verify".into()));
        if !(value["use"].is_null() || value["use"] == "sig")
            || !(value["key_ops"].is_null() || verifies(&value["key_ops"]))
        {
            return None;
        }
        let (public, mut algorithms) = match value["kty"].as_str()? {
            "RSA" => (
                DecodingKey::from_rsa_raw_components(&number("n")?, &number("e")?),
                vec!["RS256", "RS384", "RS512", "PS256", "PS384", "PS512"],
            ),
            "EC" => {
                let (size, algorithm): (usize, _) = match value["crv"].as_str()? {
                    "P-256" => (32, "ES256"),
                    "P-384" => (48, "ES384"),
                    "P-521" => (66, "ES512"),
                    _ => return None,
                };
                let mut point = vec![4];
                for coordinate in [number("x")?, number("y")?] {
                    point.resize(point.len() + size.checked_sub(coordinate.len())?, 0);
                    point.extend(coordinate);
                }
                (DecodingKey::from_ec_der(&point), vec![algorithm])
            }
            "OKP" if value["crv"] == "Ed25519" => (DecodingKey::from_ed_der(&bytes("x")?), vec!["EdDSA"]),
            _ => return None,
        };
        algorithms.retain(|algorithm| value["alg"].as_str().is_none_or(|only| only == *algorithm));
        Some(Key { id: value["kid"].as_str().map(str::to_owned), algorithms, public })
    }

    fn may_be(&self, id: Option<&str>) -> bool {
        id.is_none() || self.id.is_none() || self.id.as_deref() == id
    }

    /// Verifies a signature. `algorithm` comes from the untrusted token, so it must fit the key's type.
    fn has_signed(&self, algorithm: &str, text: &[u8], signature: &[u8]) -> bool {
        if !self.algorithms.contains(&algorithm) {
            return false;
        }
        // `jsonwebtoken` does not have ES512.
        if algorithm == "ES512" {
            return self.public.try_get_as_bytes().is_ok_and(|point| {
                UnparsedPublicKey::new(&ECDSA_P521_SHA512_FIXED, point).verify(text, signature).is_ok()
            });
        }
        let signature = URL_SAFE_NO_PAD.encode(signature);
        let verified =
            algorithm.parse().and_then(|known| crypto::verify(&signature, text, &self.public, known));
        verified.unwrap_or(false)
    }
}
