//! Authentication and authorization of clients. Pure: bytes and values in, decisions out; sockets and clocks
//! are the callers'.

pub mod acl;
mod der;
mod pattern;
mod principal;
pub mod sasl;
#[cfg(test)]
mod tests;
pub mod tls;
mod token;

pub use principal::Principal;
pub use token::{token_hmac, token_of, token_password};
