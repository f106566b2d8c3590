//! Recognizes the password with which a user has last logged in over HTTP.
//!
//! Checking a SCRAM password takes milliseconds, and unauthenticated clients can request any number of checks, even
//! from the address of a proxy that real users share. Such checks share one queue. A password that was right before is
//! checked in its user's own queue instead, so that a flood of wrong passwords cannot delay it. This only chooses the
//! queue: every password is still checked in full.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::OnceLock;

use chronik_runtime::env::Env;
use chronik_types::SortedMap;
use chronik_types::lock::Mutex;

#[derive(Default)]
pub(crate) struct KnownPasswords {
    salt: OnceLock<u128>,
    /// A short digest for each user who has logged in.
    digests: Mutex<SortedMap<String, u32>>,
}

impl KnownPasswords {
    pub(crate) fn has(&self, env: &dyn Env, user: &str, password: &str) -> bool {
        let digest = self.digest(env, user, password);
        self.digests.lock().get(user) == Some(&digest)
    }

    /// Remembers a password that was found to be right.
    pub(crate) fn insert(&self, env: &dyn Env, user: &str, password: &str) {
        let digest = self.digest(env, user, password);
        self.digests.lock().insert(user.to_owned(), digest);
    }

    fn digest(&self, env: &dyn Env, user: &str, password: &str) -> u32 {
        let salt = self.salt.get_or_init(|| env.random());
        BuildHasherDefault::<DefaultHasher>::default().hash_one((salt, user, password)) as u32
    }
}
