//! For whom work is done, so that clients can take turns at what they compete for.

use std::net::IpAddr;

use chronik_types::Name;

/// Who has a share of his own in what clients compete for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Party {
    /// The node itself.
    Node,
    /// All clients whose credentials are still to be checked.
    Strangers,
    /// The clients at one address of a listener without authentication.
    Anonymous(IpAddr),
    User(Name),
}

/// For whom a job is done. Parties take turns, within a party its addresses, and within an address its clients.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Owner {
    pub party: Party,
    pub address: Option<IpAddr>,
    /// A name that the client has chosen, such as its client id.
    pub client: Name,
}

impl Owner {
    /// Returns the owner of the work that one part of the node does on its own behalf.
    pub fn node(part: &str) -> Owner {
        Owner { party: Party::Node, address: None, client: part.into() }
    }
}
