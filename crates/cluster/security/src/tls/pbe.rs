//! Password-based encryption: PBES2 (RFC 8018), which current tools write, and the two legacy PKCS #12 schemes
//! (RFC 7292) found in older files.

use aws_lc_rs::cipher::{
    AES_128, AES_192, AES_256, Algorithm, DecryptionContext, PaddedBlockDecryptingKey, UnboundCipherKey,
};
use aws_lc_rs::iv::FixedLength;
use aws_lc_rs::{digest, pbkdf2};
use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockModeDecrypt, InnerIvInit, KeyIvInit};

use super::store::StoreError;
use crate::der::{Der, Malformed, OCTET_STRING, OID, SEQUENCE};

/// Bounds the cost of key derivation: a billion iterations would stall a node for minutes.
pub(super) const ITERATIONS_MAX: u32 = 10_000_000;

const PBES2: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x05, 0x0d];
const PBKDF2: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x05, 0x0c];
/// The OID prefix `pkcs-12PbeIds`. The last arc selects the scheme.
const PKCS12_PBE: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x01, 0x0c, 0x01];
/// The OID prefix of `hmacWithSHA1` and its successors. The last arc selects the hash.
const HMAC: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x02];
/// Triple DES, with which `openssl req` encrypts a new key.
const DES_EDE3_CBC: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 0x03, 0x07];
/// NIST's OID prefix for AES. The last arc selects the key size and mode.
const AES: &[u8] = &[0x60, 0x86, 0x48, 0x01, 0x65, 0x03, 0x04, 0x01];

/// Decrypts an `EncryptedPrivateKeyInfo` into a PKCS #8 `PrivateKeyInfo`.
pub(super) fn open_key(bytes: &[u8], password: &str) -> Result<Vec<u8>, StoreError> {
    let mut fields = Der(bytes).enter(SEQUENCE)?;
    let algorithm = fields.enter(SEQUENCE)?;
    let key = open(algorithm, fields.content(OCTET_STRING)?, password);
    let key =
        key.map_err(|error| if error == StoreError::Password { StoreError::KeyPassword } else { error })?;
    // A wrong password can yield valid padding by chance, so check that the result is DER.
    Der(&key).enter(SEQUENCE).map_err(|Malformed| StoreError::KeyPassword)?;
    Ok(key)
}

/// Decrypts `sealed` with the scheme that `algorithm`, the content of an `AlgorithmIdentifier`, describes.
pub(super) fn open(mut algorithm: Der<'_>, sealed: &[u8], password: &str) -> Result<Vec<u8>, StoreError> {
    let kind = algorithm.content(OID)?;
    let parameters = algorithm.enter(SEQUENCE)?;
    if kind == PBES2 {
        return open_pbes2(parameters, sealed, password);
    }
    match kind.split_last() {
        Some((which, PKCS12_PBE)) => open_pkcs12(*which, parameters, sealed, password),
        _ => Err(StoreError::Algorithm("its encryption scheme")),
    }
}

fn open_pbes2(mut parameters: Der<'_>, sealed: &[u8], password: &str) -> Result<Vec<u8>, StoreError> {
    let mut derivation = parameters.enter(SEQUENCE)?;
    if derivation.content(OID)? != PBKDF2 {
        return Err(StoreError::Algorithm("its key derivation"));
    }
    let mut derivation = derivation.enter(SEQUENCE)?;
    let salt = derivation.content(OCTET_STRING)?;
    let iterations = iterations(&mut derivation)?;
    if !derivation.is_empty() && derivation.0[0] == crate::der::INTEGER {
        derivation.number()?;
    }
    let prf = match derivation.optional(SEQUENCE)? {
        None => pbkdf2::PBKDF2_HMAC_SHA1,
        Some(prf) => match Der(prf.content).content(OID)?.split_last() {
            Some((7, HMAC)) => pbkdf2::PBKDF2_HMAC_SHA1,
            Some((9, HMAC)) => pbkdf2::PBKDF2_HMAC_SHA256,
            Some((10, HMAC)) => pbkdf2::PBKDF2_HMAC_SHA384,
            Some((11, HMAC)) => pbkdf2::PBKDF2_HMAC_SHA512,
            _ => return Err(StoreError::Algorithm("its key derivation")),
        },
    };
    let mut cipher = parameters.enter(SEQUENCE)?;
    let kind = cipher.content(OID)?;
    if kind == DES_EDE3_CBC {
        let mut key = [0; 24];
        pbkdf2::derive(prf, iterations, salt, password.as_bytes(), &mut key);
        let cipher = cbc::Decryptor::<des::TdesEde3>::new_from_slices(&key, cipher.content(OCTET_STRING)?);
        let opened = cipher.map_err(|_| StoreError::Damaged)?.decrypt_padded_vec::<Pkcs7>(sealed);
        return opened.map_err(|_| StoreError::Password);
    }
    let (algorithm, length): (&'static Algorithm, usize) = match kind.split_last() {
        Some((2, AES)) => (&AES_128, 16),
        Some((22, AES)) => (&AES_192, 24),
        Some((42, AES)) => (&AES_256, 32),
        _ => return Err(StoreError::Algorithm("its cipher")),
    };
    let iv: [u8; 16] = cipher.content(OCTET_STRING)?.try_into().map_err(|_| StoreError::Damaged)?;
    let mut key = [0; 32];
    pbkdf2::derive(prf, iterations, salt, password.as_bytes(), &mut key[..length]);
    let key = UnboundCipherKey::new(algorithm, &key[..length]).and_then(PaddedBlockDecryptingKey::cbc_pkcs7);
    let mut bytes = sealed.to_vec();
    let context = DecryptionContext::Iv128(FixedLength::from(iv));
    let opened = key.and_then(|key| key.decrypt(&mut bytes, context).map(|opened| opened.len()));
    bytes.truncate(opened.map_err(|_| StoreError::Password)?);
    Ok(bytes)
}

fn iterations(from: &mut Der<'_>) -> Result<std::num::NonZeroU32, StoreError> {
    let count = from.number()?;
    std::num::NonZeroU32::new(count).filter(|count| count.get() <= ITERATIONS_MAX).ok_or(StoreError::Damaged)
}

fn open_pkcs12(
    which: u8,
    mut parameters: Der<'_>,
    sealed: &[u8],
    password: &str,
) -> Result<Vec<u8>, StoreError> {
    let salt = parameters.content(OCTET_STRING)?;
    let iterations = iterations(&mut parameters)?.get();
    let derive = |purpose, length| {
        derive_pkcs12(&digest::SHA1_FOR_LEGACY_USE_ONLY, purpose, password, salt, iterations, length)
    };
    let iv = derive(Purpose::Iv, 8);
    let opened = match which {
        3 => {
            let cipher = cbc::Decryptor::<des::TdesEde3>::new_from_slices(&derive(Purpose::Key, 24), &iv);
            cipher.map_err(|_| StoreError::Damaged)?.decrypt_padded_vec::<Pkcs7>(sealed)
        }
        5 | 6 => {
            let length = if which == 5 { 16 } else { 5 };
            let key = derive(Purpose::Key, length);
            let cipher = rc2::Rc2::new_with_eff_key_len(&key, length * 8);
            let cipher = cbc::Decryptor::inner_iv_slice_init(cipher, &iv);
            cipher.map_err(|_| StoreError::Damaged)?.decrypt_padded_vec::<Pkcs7>(sealed)
        }
        _ => return Err(StoreError::Algorithm("its cipher")),
    };
    opened.map_err(|_| StoreError::Password)
}

/// The purpose of the bytes derived from a password (RFC 7292, appendix B.3).
#[derive(Clone, Copy)]
pub(super) enum Purpose {
    Key = 1,
    Iv = 2,
    Mac = 3,
}

/// The PKCS #12 key derivation function (RFC 7292, appendix B.2).
pub(super) fn derive_pkcs12(
    hash: &'static digest::Algorithm,
    purpose: Purpose,
    password: &str,
    salt: &[u8],
    iterations: u32,
    length: usize,
) -> Vec<u8> {
    let block = hash.block_len();
    let filled = |text: &[u8]| -> Vec<u8> {
        let length = text.len().div_ceil(block) * block;
        text.iter().copied().cycle().take(length).collect()
    };
    let text: Vec<u8> = password.encode_utf16().chain([0]).flat_map(u16::to_be_bytes).collect();
    let mut input = filled(salt);
    input.extend(filled(&text));
    let mut out = Vec::new();
    while out.len() < length {
        let mut context = digest::Context::new(hash);
        context.update(&vec![purpose as u8; block]);
        context.update(&input);
        let mut hashed = context.finish();
        for _ in 1..iterations {
            hashed = digest::digest(hash, hashed.as_ref());
        }
        let add: Vec<u8> = hashed.as_ref().iter().copied().cycle().take(block).collect();
        for part in input.chunks_exact_mut(block) {
            let mut carry = 1;
            for (byte, more) in part.iter_mut().zip(&add).rev() {
                carry += u16::from(*byte) + u16::from(*more);
                *byte = carry as u8;
                carry >>= 8;
            }
        }
        out.extend_from_slice(hashed.as_ref());
    }
    out.truncate(length);
    out
}
