//! Made-up credentials for unknown users.
//!
//! The server's first message shows a salt and an iteration count to anybody. For an unknown name, both must look like
//! those of a real user, and must be the same on every node and at every try.

use super::{Credential, Hash, ITERATIONS};

/// The length of a salt if there is no real one to imitate.
const SALT_BYTES: usize = 24;
const DIGITS: &[u8; 36] = b"0123456789abcdefghijklmnopqrstuvwxyz";
/// Kafka's tools write 130 random bits as a number in base 36. Nearly all such numbers have these lengths.
const NUMBER_DIGITS: std::ops::RangeInclusive<usize> = 23..=26;

impl Credential {
    /// Returns a fake credential for an unknown user, which matches no password. Like a real one, its salt is stable
    /// for a given user, as long as `secret` is unchanged.
    pub fn decoy(hash: Hash, user: &str, secret: u128) -> Credential {
        let of = |what: &[u8]| {
            let key = hash.hmac(&secret.to_be_bytes(), what);
            hash.hmac(key.as_ref(), user.as_bytes()).as_ref().to_vec()
        };
        let mut salt = of(b"salt");
        salt.truncate(SALT_BYTES);
        Credential {
            salt,
            iterations: *ITERATIONS.start(),
            stored_key: of(b"stored"),
            server_key: of(b"server"),
        }
    }

    /// Gives a decoy the iteration count of a real credential, and a salt of the same length and alphabet.
    #[must_use]
    pub fn resembling(self, salt: &[u8], iterations: i32) -> Credential {
        let random = |count: usize| {
            let block = |number: u32| Hash::Sha256.hmac(&self.salt, &number.to_be_bytes()).as_ref().to_vec();
            (0..).flat_map(block).take(count).collect::<Vec<u8>>()
        };
        let alphabet = [&DIGITS[..10], &DIGITS[..16], DIGITS]
            .into_iter()
            .find(|alphabet| salt.iter().all(|byte| alphabet.contains(byte)));
        let salt = match alphabet {
            Some(all) if all == DIGITS && NUMBER_DIGITS.contains(&salt.len()) => in_base_36(random(17)),
            Some(all) => random(salt.len()).iter().map(|byte| all[usize::from(*byte) % all.len()]).collect(),
            None => random(salt.len()),
        };
        Credential { salt, iterations, ..self }
    }
}

/// Writes the low 130 bits of 17 big-endian bytes as a number in base 36.
fn in_base_36(mut number: Vec<u8>) -> Vec<u8> {
    number[0] &= 0b11;
    let mut digits = Vec::new();
    while number.iter().any(|byte| *byte != 0) {
        let mut rest = 0;
        for byte in &mut number {
            let part = rest * 256 + usize::from(*byte);
            (*byte, rest) = ((part / DIGITS.len()) as u8, part % DIGITS.len());
        }
        digits.push(DIGITS[rest]);
    }
    digits.reverse();
    digits
}
