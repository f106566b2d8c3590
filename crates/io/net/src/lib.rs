//! Real connections, for both commands and nodes: names, sockets, TLS and its stores, tokens, Kerberos tickets, HTTP.

pub mod clock;
pub mod identity;
pub mod jvm;
pub mod kerberos;
pub mod link;
pub mod material;
pub mod names;
pub mod outbox;
pub mod own_token;
pub mod properties;
pub mod signals;
pub mod sigv4;
pub mod source;
pub mod spare_buffers;
pub mod stores;
pub mod tcp;
pub mod transport;
pub mod url;
