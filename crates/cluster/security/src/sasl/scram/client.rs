//! The client side of SCRAM.

use aws_lc_rs::constant_time::verify_slices_are_equal;

use super::Hash;
use super::message::{attribute, decode, encode, escape_name};
use crate::sasl::ClientError;

/// The iteration counts that a server may ask for. Fewer would make the password cheap to guess from the client's
/// proof (RFC 7677), and more would cost the client too much CPU time.
const ITERATIONS: std::ops::RangeInclusive<u32> = 4096..=1_000_000;

#[derive(Debug)]
pub(in crate::sasl) struct Client {
    hash: Hash,
    password: String,
    /// The first message without its GS2 header (`client-first-message-bare`).
    pub(super) bare: String,
    pub(super) nonce: String,
    /// The server signature expected in the final message.
    signature: Option<Vec<u8>>,
}

impl Client {
    /// Starts a login. `nonce` must be fresh and unpredictable. With `by_token`, user and password are a delegation
    /// token's id and HMAC.
    pub(in crate::sasl) fn new(
        hash: Hash,
        user: &str,
        password: &str,
        by_token: bool,
        nonce: u128,
    ) -> Client {
        let nonce = format!("{nonce:032x}");
        let extension = if by_token { ",tokenauth=true" } else { "" };
        let bare = format!("n={},r={nonce}{extension}", escape_name(user));
        Client { hash, password: password.to_owned(), bare, nonce, signature: None }
    }

    pub(in crate::sasl) fn first(&self) -> Vec<u8> {
        format!("n,,{}", self.bare).into_bytes()
    }

    /// Returns the reply to a server message, or `None` once the server's signature has been verified.
    pub(in crate::sasl) fn step(&mut self, message: &[u8]) -> Result<Option<Vec<u8>>, ClientError> {
        let text = std::str::from_utf8(message).map_err(|_| ClientError::Malformed)?;
        if let Some(expected) = &self.signature {
            let signature = text.strip_prefix("v=").and_then(decode).ok_or(ClientError::Malformed)?;
            verify_slices_are_equal(&signature, expected).map_err(|_| ClientError::Impostor)?;
            return Ok(None);
        }
        let mut fields = text;
        let nonce = attribute(&mut fields, "r").ok_or(ClientError::Malformed)?;
        let salt = attribute(&mut fields, "s").and_then(decode).ok_or(ClientError::Malformed)?;
        let iterations: u32 =
            attribute(&mut fields, "i").and_then(|count| count.parse().ok()).ok_or(ClientError::Malformed)?;
        let is_extended = nonce.starts_with(&self.nonce) && nonce.len() > self.nonce.len();
        if !is_extended || !ITERATIONS.contains(&iterations) {
            return Err(ClientError::Malformed);
        }
        let without_proof = format!("c=biws,r={nonce}");
        let seen = format!("{},{text},{without_proof}", self.bare);
        let salted = self.hash.salt_password(&self.password, &salt, iterations);
        let client_key = self.hash.hmac(&salted, b"Client Key");
        let stored_key = aws_lc_rs::digest::digest(self.hash.digest(), client_key.as_ref());
        let signature = self.hash.hmac(stored_key.as_ref(), seen.as_bytes());
        let proof: Vec<u8> =
            client_key.as_ref().iter().zip(signature.as_ref()).map(|(key, mask)| key ^ mask).collect();
        let server_key = self.hash.hmac(&salted, b"Server Key");
        self.signature = Some(self.hash.hmac(server_key.as_ref(), seen.as_bytes()).as_ref().to_vec());
        Ok(Some(format!("{without_proof},p={}", encode(&proof)).into_bytes()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_proof_is_sent_for_too_few_or_too_many_iterations() {
        for (iterations, is_answered) in [(4095, false), (4096, true), (1_000_001, false)] {
            let mut client = Client::new(Hash::Sha256, "user", "password", false, 1);
            let challenge = format!("r={}server,s=c2FsdA==,i={iterations}", client.nonce);
            assert_eq!(client.step(challenge.as_bytes()).is_ok(), is_answered, "{iterations}");
        }
    }
}
