//! JKS, Java's key store format before PKCS #12 (`sun.security.provider.JavaKeyStore`). The file ends in a SHA-1 digest
//! over the password and the content, and each key is XORed with a keystream of such digests. JCEKS has the same
//! layout, but encrypts its keys with MD5 and DES.

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::digest::{Context, Digest, SHA1_FOR_LEGACY_USE_ONLY, SHA1_OUTPUT_LEN};
use rustls::pki_types::CertificateDer;

use super::store::{Entry, Passwords, Store, StoreError, pkcs8, with_password};
use crate::der::{Der, OCTET_STRING, SEQUENCE};

/// The constant that the file's digest inserts between the password and the content.
const WHITENER: &[u8] = b"Mighty Aphrodite";

/// The unread part of the file.
struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    fn take(&mut self, length: usize) -> Result<&'a [u8], StoreError> {
        let (taken, rest) = self.0.split_at_checked(length).ok_or(StoreError::Damaged)?;
        self.0 = rest;
        Ok(taken)
    }

    fn number(&mut self) -> Result<usize, StoreError> {
        let bytes = self.take(4)?;
        Ok(bytes.iter().fold(0, |number, byte| number << 8 | usize::from(*byte)))
    }

    /// Reads a string with a two-byte length prefix.
    fn text(&mut self) -> Result<&'a [u8], StoreError> {
        let length = self.take(2)?;
        self.take(usize::from(length[0]) << 8 | usize::from(length[1]))
    }

    fn sized(&mut self) -> Result<&'a [u8], StoreError> {
        let length = self.number()?;
        self.take(length)
    }

    fn certificate(&mut self, version: usize) -> Result<CertificateDer<'static>, StoreError> {
        if version == 2 {
            self.text()?;
        }
        Ok(CertificateDer::from(self.sized()?.to_vec()))
    }
}

fn sha1(parts: &[&[u8]]) -> Digest {
    let mut context = Context::new(&SHA1_FOR_LEGACY_USE_ONLY);
    for part in parts {
        context.update(part);
    }
    context.finish()
}

fn utf16(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

pub(super) fn read(bytes: &[u8], passwords: Passwords<'_>) -> Result<Store, StoreError> {
    let (content, digest) =
        bytes.split_at_checked(bytes.len().saturating_sub(SHA1_OUTPUT_LEN)).ok_or(StoreError::Damaged)?;
    if let Some(password) = passwords.store {
        let expected = sha1(&[&utf16(password), WHITENER, content]);
        verify_slices_are_equal(expected.as_ref(), digest).map_err(|_| StoreError::Password)?;
    }
    let mut input = Input(content);
    let is_jceks = input.take(4)? == [0xce; 4];
    let version = input.number()?;
    let count = input.number()?;
    let mut store = Store::default();
    for _ in 0..count {
        let kind = input.number()?;
        let alias = String::from_utf8_lossy(input.text()?).to_lowercase();
        input.take(8)?;
        if kind == 1 {
            let sealed = input.sized()?;
            let length = input.number()?;
            let chain = (0..length).map(|_| input.certificate(version)).collect::<Result<Vec<_>, _>>()?;
            let key = if is_jceks {
                Err(StoreError::Algorithm("a private key in a store of type JCEKS"))
            } else {
                with_password(passwords.of_key(), |password| open(sealed, password)).map(pkcs8)
            };
            store.entries.push(Entry { alias, key, chain });
        } else if kind == 2 {
            store.trusted.push(input.certificate(version)?);
        } else {
            return Err(StoreError::Algorithm("a secret key in a store of type JCEKS"));
        }
    }
    Ok(store)
}

/// Decrypts a private key (`sun.security.provider.KeyProtector`), stored as salt, ciphertext and a digest of the
/// plaintext.
fn open(sealed: &[u8], password: &str) -> Result<Vec<u8>, StoreError> {
    let mut fields = Der(sealed).enter(SEQUENCE)?;
    fields.enter(SEQUENCE)?;
    let mut input = Input(fields.content(OCTET_STRING)?);
    let salt = input.take(SHA1_OUTPUT_LEN)?;
    let length = input.0.len().checked_sub(SHA1_OUTPUT_LEN).ok_or(StoreError::Damaged)?;
    let mut key = input.take(length)?.to_vec();
    let password = utf16(password);
    let mut stream = sha1(&[&password, salt]);
    for part in key.chunks_mut(SHA1_OUTPUT_LEN) {
        part.iter_mut().zip(stream.as_ref()).for_each(|(byte, hidden_by)| *byte ^= hidden_by);
        stream = sha1(&[&password, stream.as_ref()]);
    }
    let digest = sha1(&[&password, &key]);
    verify_slices_are_equal(digest.as_ref(), input.0).map_err(|_| StoreError::KeyPassword)?;
    Ok(key)
}
