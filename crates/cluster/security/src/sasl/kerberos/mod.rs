//! Kerberos 5 (RFC 4120) as the SASL mechanism GSSAPI (RFC 4752), with the AES encryption types.
//!
//! An [`Acceptor`] checks clients' tickets with the keys of a [`Keytab`], and never talks to a KDC. A client gets its
//! [`Ticket`] through [`kdc`]. Callers supply the files, the connection to the KDC, the time and random numbers.

mod acceptor;
mod asn1;
mod crypto;
mod entry;
mod exchange;
mod files;
mod gss;
pub mod kdc;
mod krb5_conf;
mod message;
mod name;
mod refusal;
mod replay;
mod rules;
#[cfg(test)]
mod tests;
mod ticket;

pub use acceptor::{Accepted, Acceptor};
pub use entry::Krb5Entry;
pub use exchange::{Client, Server};
pub use files::{FileError, Keytab, read_ticket_cache};
pub use krb5_conf::Krb5Conf;
pub use message::decode_plaintexts;
pub use name::Name;
pub use refusal::Refusal;
pub use replay::ReplayCache;
pub use rules::NameRules;
pub use ticket::Ticket;
