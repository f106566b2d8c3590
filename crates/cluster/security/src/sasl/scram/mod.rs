//! SCRAM (RFC 5802) with SHA-256 (RFC 7677) and SHA-512, and Kafka's extension for delegation token logins (KIP-48).
//!
//! The server stores a credential that can verify a password but does not reveal it. As in Kafka, passwords are not
//! normalized with SASLprep.

mod client;
mod decoy;
mod message;
mod server;

use std::num::NonZeroU32;

use aws_lc_rs::{digest, hmac, pbkdf2};

pub(super) use client::Client;
pub use server::Server;

/// The hash of a mechanism.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Hash {
    /// SCRAM-SHA-256.
    Sha256,
    /// SCRAM-SHA-512.
    Sha512,
}

/// The iteration counts that Kafka's controller accepts (`ScramMechanism`). Fewer make brute-forcing too cheap; more
/// cost too much CPU.
pub const ITERATIONS: std::ops::RangeInclusive<i32> = 4096..=16384;

impl Hash {
    /// Kafka's number of the mechanism in requests and records.
    pub fn code(self) -> i8 {
        match self {
            Hash::Sha256 => 1,
            Hash::Sha512 => 2,
        }
    }

    /// The mechanism with this number.
    pub fn from_code(code: i8) -> Option<Hash> {
        [Hash::Sha256, Hash::Sha512].into_iter().find(|hash| hash.code() == code)
    }

    fn digest(self) -> &'static digest::Algorithm {
        match self {
            Hash::Sha256 => &digest::SHA256,
            Hash::Sha512 => &digest::SHA512,
        }
    }

    fn hmac(self, key: &[u8], text: &[u8]) -> hmac::Tag {
        let algorithm = match self {
            Hash::Sha256 => hmac::HMAC_SHA256,
            Hash::Sha512 => hmac::HMAC_SHA512,
        };
        hmac::sign(&hmac::Key::new(algorithm, key), text)
    }

    /// Computes `SaltedPassword` with PBKDF2, which is the expensive step.
    pub fn salt_password(self, password: &str, salt: &[u8], iterations: u32) -> Vec<u8> {
        let algorithm = match self {
            Hash::Sha256 => pbkdf2::PBKDF2_HMAC_SHA256,
            Hash::Sha512 => pbkdf2::PBKDF2_HMAC_SHA512,
        };
        let mut salted = vec![0; self.digest().output_len()];
        let iterations = NonZeroU32::new(iterations).unwrap_or(NonZeroU32::MIN);
        pbkdf2::derive(algorithm, iterations, salt, password.as_bytes(), &mut salted);
        salted
    }
}

/// The stored SCRAM credential that a login is verified against.
#[derive(Clone, PartialEq, Eq)]
pub struct Credential {
    /// The salt.
    pub salt: Vec<u8>,
    /// The PBKDF2 iteration count.
    pub iterations: i32,
    /// `StoredKey`.
    pub stored_key: Vec<u8>,
    /// `ServerKey`.
    pub server_key: Vec<u8>,
}

impl std::fmt::Debug for Credential {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "a credential of {} iterations", self.iterations)
    }
}

impl Credential {
    /// Derives a credential from `SaltedPassword`.
    pub fn of_salted(hash: Hash, salted: &[u8], salt: Vec<u8>, iterations: i32) -> Credential {
        let client_key = hash.hmac(salted, b"Client Key");
        Credential {
            salt,
            iterations,
            stored_key: digest::digest(hash.digest(), client_key.as_ref()).as_ref().to_vec(),
            server_key: hash.hmac(salted, b"Server Key").as_ref().to_vec(),
        }
    }

    /// Derives a credential from a password.
    pub fn of_password(hash: Hash, password: &str, salt: Vec<u8>, iterations: i32) -> Credential {
        let salted = hash.salt_password(password, &salt, iterations.max(1) as u32);
        Credential::of_salted(hash, &salted, salt, iterations)
    }

    /// Returns whether this is the credential of `password`, for a client that sends the password itself.
    pub fn is_of_password(&self, hash: Hash, password: &str) -> bool {
        let derived = Credential::of_password(hash, password, self.salt.clone(), self.iterations);
        aws_lc_rs::constant_time::verify_slices_are_equal(&derived.stored_key, &self.stored_key).is_ok()
    }
}

#[cfg(test)]
mod tests;
