//! The encryption of Aiven's plugin: AES-256-GCM with a data key for each segment. The manifest stores the data key,
//! encrypted with an RSA key.
//!
//! Keys and nonces come from the system's random source and not from `Env`, whose numbers need not be secret. No size
//! and no decision depends on them, so a simulation stays deterministic.

use std::fmt;
use std::sync::Arc;

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use chronik_config::EncryptionConfig;
use chronik_types::SortedMap;
use serde::{Deserialize, Serialize};

use super::error::Error;
use super::oaep;

/// What encryption adds to a chunk: the nonce before it and the tag after it.
pub(super) const OVERHEAD_BYTES: u64 = NONCE_LEN as u64 + 16;

/// The RSA keys of a cluster, in DER.
pub struct Keys {
    /// The id of the pair for new segments.
    active: Arc<str>,
    public: Vec<u8>,
    private: SortedMap<Arc<str>, Vec<u8>>,
}

/// The member `encryption` of a manifest.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Envelope {
    /// `<id of the RSA pair>:<base64>`.
    data_key: String,
    /// The additional authenticated data of every chunk, in base64.
    aad: String,
}

/// The data key of one segment.
pub(super) struct Cipher {
    key: LessSafeKey,
    aad: Vec<u8>,
}

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.private.keys()).finish()
    }
}

impl Keys {
    /// Reads the key pairs, and tests each by encrypting and decrypting, so that nothing is uploaded that cannot be
    /// read again.
    pub(super) fn load(
        config: &EncryptionConfig,
        mut read_file: impl FnMut(&str) -> Result<Vec<u8>, String>,
    ) -> Result<Keys, String> {
        let mut keys = Keys { active: config.active.clone(), public: Vec::new(), private: SortedMap::new() };
        for pair in &config.pairs {
            let mut read = |path: &str, label: &str| {
                let problem = || format!("{path} has no section that begins with -----BEGIN {label}-----");
                pem_section(&read_file(path)?, label).ok_or_else(problem)
            };
            let public = read(&pair.public_file, "PUBLIC KEY")?;
            let private = read(&pair.private_file, "PRIVATE KEY")?;
            let problem = || format!("{} is not an RSA key of 2048 bits or more", pair.public_file);
            let encrypted = oaep::encrypt(&public, &[7; 32]).ok_or_else(problem)?;
            if oaep::decrypt(&private, &encrypted).is_none_or(|plain| plain != [7; 32]) {
                return Err(format!("{} is not the private key of {}", pair.private_file, pair.public_file));
            }
            keys.private.insert(pair.id.clone(), private);
            if pair.id == keys.active {
                keys.public = public;
            }
        }
        assert!(!keys.public.is_empty(), "the configuration requires the active pair to be listed");
        Ok(keys)
    }

    /// Generates a random data key for a new segment, and its encrypted form for the manifest.
    pub(super) fn draw(&self) -> Result<(Cipher, Envelope), String> {
        let key = random::<32>()?;
        let aad = random::<32>()?;
        let encrypted = oaep::encrypt(&self.public, &key).ok_or("the data key could not be encrypted")?;
        let data_key = format!("{}:{}", self.active, STANDARD.encode(encrypted));
        let cipher = Cipher::new(&key, aad.to_vec()).expect("the key has 32 bytes");
        Ok((cipher, Envelope { data_key, aad: STANDARD.encode(aad) }))
    }
}

impl Envelope {
    /// Decrypts the data key. `manifest` is the manifest's object key, for error messages.
    pub(super) fn open(&self, keys: Option<&Keys>, manifest: &str) -> Result<Cipher, Error> {
        let malformed = || Error::damaged(manifest, "its member `encryption` is malformed");
        let (id, encrypted) = self.data_key.rsplit_once(':').ok_or_else(malformed)?;
        let encrypted = STANDARD.decode(encrypted).map_err(|_| malformed())?;
        let aad = STANDARD.decode(&self.aad).map_err(|_| malformed())?;
        let refused = |problem: &str| {
            let id: String = id.chars().take(100).collect();
            Error::Refused(format!("{manifest} is encrypted with the key pair {id:?}, {problem}"))
        };
        let private = keys.and_then(|keys| keys.private.get(id));
        let private = private.ok_or_else(|| refused("which is not in rsm.config.encryption.key.pairs"))?;
        let key = oaep::decrypt(private, &encrypted);
        let key = key.ok_or_else(|| refused("but the configured pair of that name does not decrypt it"))?;
        Cipher::new(&key, aad).ok_or_else(malformed)
    }
}

impl Cipher {
    fn new(key: &[u8], aad: Vec<u8>) -> Option<Cipher> {
        Some(Cipher { key: LessSafeKey::new(UnboundKey::new(&AES_256_GCM, key).ok()?), aad })
    }

    /// Appends the encrypted form of a chunk to `out`.
    pub(super) fn seal(&self, plain: &[u8], out: &mut Vec<u8>) -> Result<(), String> {
        let nonce = random::<NONCE_LEN>()?;
        out.reserve(plain.len() + OVERHEAD_BYTES as usize);
        out.extend_from_slice(&nonce);
        let start = out.len();
        out.extend_from_slice(plain);
        let nonce = Nonce::assume_unique_for_key(nonce);
        let tag = self.key.seal_in_place_separate_tag(nonce, Aad::from(&self.aad), &mut out[start..]);
        out.extend_from_slice(tag.map_err(|_| "a chunk could not be encrypted")?.as_ref());
        Ok(())
    }

    /// Decrypts a chunk in place. Returns `None` if it is not authentic.
    pub(super) fn open<'a>(&self, sealed: &'a mut [u8]) -> Option<&'a [u8]> {
        let (nonce, rest) = sealed.split_first_chunk_mut::<NONCE_LEN>()?;
        let plain = self.key.open_in_place(Nonce::assume_unique_for_key(*nonce), Aad::from(&self.aad), rest);
        Some(plain.ok()?)
    }
}

fn random<const N: usize>() -> Result<[u8; N], String> {
    let mut bytes = [0; N];
    aws_lc_rs::rand::fill(&mut bytes).map_err(|_| "the system gave no random numbers")?;
    Ok(bytes)
}

fn pem_section(file: &[u8], label: &str) -> Option<Vec<u8>> {
    let text = String::from_utf8_lossy(file);
    let (body, _) = text.split_once(&format!("-----BEGIN {label}-----"))?.1.split_once("-----END")?;
    STANDARD.decode(body.split_whitespace().collect::<String>()).ok()
}
