//! Outgoing connections of both commands and nodes: name resolution, TLS stores, SASL login, Kerberos, HTTP.

pub mod clock;
pub mod jvm;
pub mod kerberos;
pub mod login;
pub mod names;
pub mod own_token;
pub mod signals;
pub mod stores;
pub mod stream;
pub mod url;
