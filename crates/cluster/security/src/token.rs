//! Delegation tokens (KIP-48). A token's secret is the HMAC of its id, under a key that all nodes share.
//!
//! A client logs in with a token over SCRAM, with the token id as the user name and the base64 HMAC as the password.

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::hmac;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;

/// The HMAC of a token (`DelegationTokenManager.createHmac`).
pub fn token_hmac(secret: &str, id: &str) -> Vec<u8> {
    hmac::sign(&hmac::Key::new(hmac::HMAC_SHA512, secret.as_bytes()), id.as_bytes()).as_ref().to_vec()
}

/// Finds the token id among `ids` whose HMAC is `mac`.
pub fn token_of<'a>(secret: &str, mac: &[u8], mut ids: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    ids.find(|id| verify_slices_are_equal(&token_hmac(secret, id), mac).is_ok())
}

/// The password that a token's owner logs in with.
pub fn token_password(mac: &[u8]) -> String {
    STANDARD.encode(mac)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_found_by_its_hmac() {
        let mac = token_hmac("secret", "two");
        assert_eq!(mac.len(), 64);
        assert_eq!(token_of("secret", &mac, ["one", "two"].into_iter()), Some("two"));
        assert_eq!(token_of("other", &mac, ["one", "two"].into_iter()), None);
        assert_eq!(token_of("secret", b"", ["one"].into_iter()), None);
    }
}
