//! AWS Signature Version 4, with which a mirror logs in to MSK and readers fetch the files of tables.

use std::fmt::Write;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::{digest, hmac};

pub const ALGORITHM: &str = "AWS4-HMAC-SHA256";

/// What is signed.
pub struct Signed<'a> {
    /// As in `20270107T120000Z`.
    pub time: &'a str,
    /// `DATE/REGION/SERVICE/aws4_request`.
    pub scope: &'a str,
    /// The canonical request.
    pub request: &'a str,
}

impl Signed<'_> {
    /// Returns the signature in hexadecimal digits.
    pub fn signature(&self, secret: &str) -> String {
        let text = format!("{ALGORITHM}\n{}\n{}\n{}", self.time, self.scope, sha256(self.request));
        // The key is derived from the parts of the scope, one after the other.
        let first = format!("AWS4{secret}").into_bytes();
        hex(&self.scope.split('/').chain([&*text]).fold(first, |key, text| sign(&key, text)))
    }

    /// Checks a signature in constant time.
    pub fn has_signature(&self, secret: &str, signature: &str) -> bool {
        verify_slices_are_equal(self.signature(secret).as_bytes(), signature.as_bytes()).is_ok()
    }
}

/// Returns the secret of an access key that is not stored: whoever has `root` can compute it again.
pub fn derived_secret(root: &[u8], key_id: &str) -> String {
    hex(&sign(root, key_id))
}

/// Returns the SHA-256 of a text in hexadecimal digits.
pub fn sha256(text: &str) -> String {
    hex(digest::digest(&digest::SHA256, text.as_bytes()).as_ref())
}

fn sign(key: &[u8], text: &str) -> Vec<u8> {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), text.as_bytes()).as_ref().to_vec()
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    })
}
