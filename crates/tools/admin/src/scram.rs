//! Derives SCRAM credentials from passwords, for `format --add-scram` and `user add`.

use chronik_security::sasl::scram::Hash;

use crate::platform;

/// The default number of iterations, as in Kafka's tools.
pub const ITERATIONS: i32 = 4096;
const SALT_BYTES: usize = 24;

/// A salted password, with its salt and iteration count.
pub struct Salted {
    pub salt: Vec<u8>,
    pub iterations: i32,
    pub password: Vec<u8>,
}

impl Salted {
    /// Salts a password with a new salt.
    pub fn new(hash: Hash, password: &str, iterations: i32) -> Salted {
        let salt: [u8; SALT_BYTES] = platform::random_bytes();
        Salted::with(hash, password, salt.to_vec(), iterations)
    }

    /// Salts a password with the given salt.
    pub fn with(hash: Hash, password: &str, salt: Vec<u8>, iterations: i32) -> Salted {
        let password = hash.salt_password(password, &salt, iterations.unsigned_abs());
        Salted { salt, iterations, password }
    }
}
