//! Authentication: the SASL login of a connection, and the keys and passwords that it is checked with.

pub(crate) mod account;
mod decoy;
mod keytabs;
mod known_passwords;
pub(crate) mod login;
mod provider_keys;
pub(crate) mod risks;
