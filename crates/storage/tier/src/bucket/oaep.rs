//! RSA-OAEP with SHA3-512 as its hash and in MGF1, which protects the data keys of Aiven's plugin.
//!
//! AWS-LC implements it, but `aws-lc-rs` offers OAEP only with SHA-1 and SHA-2. A key is parsed for each operation, so
//! no pointer outlives a call.

use std::ptr::null_mut;

use aws_lc_sys as lc;

/// Encrypts with a public key (SubjectPublicKeyInfo in DER). Returns `None` if the key is not RSA, or is too short.
pub(super) fn encrypt(public: &[u8], plain: &[u8]) -> Option<Vec<u8>> {
    apply(true, public, plain)
}

/// Decrypts with a private key (PKCS #8 in DER). Returns `None` for every kind of failure.
pub(super) fn decrypt(private: &[u8], encrypted: &[u8]) -> Option<Vec<u8>> {
    apply(false, private, encrypted)
}

#[expect(unsafe_code, reason = "an algorithm that `aws-lc-rs` does not wrap")]
fn apply(encrypts: bool, der: &[u8], input: &[u8]) -> Option<Vec<u8>> {
    aws_lc_rs::init();
    let mut cursor = lc::CBS { data: der.as_ptr(), len: der.len() };
    // SAFETY: `cursor` and `input` point to live slices with their lengths, and the parsers copy what they keep. `key`
    // and `context` are used only if they are not null, and freed once, which does nothing for null. The operations
    // write at most `len` bytes, the size of `output`.
    unsafe {
        let key = if encrypts {
            lc::EVP_parse_public_key(&raw mut cursor)
        } else {
            lc::EVP_parse_private_key(&raw mut cursor)
        };
        let is_rsa = !key.is_null() && lc::EVP_PKEY_id(key) == lc::EVP_PKEY_RSA;
        let context = if is_rsa { lc::EVP_PKEY_CTX_new(key, null_mut()) } else { null_mut() };
        let mut output =
            vec![0; if is_rsa { usize::try_from(lc::EVP_PKEY_size(key)).unwrap_or(0) } else { 0 }];
        let mut len = output.len();
        let begin = if encrypts { lc::EVP_PKEY_encrypt_init } else { lc::EVP_PKEY_decrypt_init };
        let run = if encrypts { lc::EVP_PKEY_encrypt } else { lc::EVP_PKEY_decrypt };
        let is_done = !context.is_null()
            && begin(context) == 1
            && lc::EVP_PKEY_CTX_set_rsa_padding(context, lc::RSA_PKCS1_OAEP_PADDING) == 1
            && lc::EVP_PKEY_CTX_set_rsa_oaep_md(context, lc::EVP_sha3_512()) == 1
            && lc::EVP_PKEY_CTX_set_rsa_mgf1_md(context, lc::EVP_sha3_512()) == 1
            && run(context, output.as_mut_ptr(), &raw mut len, input.as_ptr(), input.len()) == 1;
        lc::EVP_PKEY_CTX_free(context);
        lc::EVP_PKEY_free(key);
        lc::ERR_clear_error();
        output.truncate(len);
        is_done.then_some(output)
    }
}
