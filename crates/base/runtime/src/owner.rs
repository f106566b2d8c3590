//! For whom work is done, so that clients can take turns at what they compete for.

use std::hash::BuildHasher;
use std::net::IpAddr;

use chronik_types::Name;

use crate::fair_queue::Key;

/// Who has a share of his own in what clients compete for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Party {
    /// The node itself.
    Node,
    /// A service, such as schedules. Its clients are the topics or groups that it works for.
    Service(&'static str),
    /// All clients whose credentials are still to be checked.
    Strangers,
    /// The clients at one address of a listener without authentication.
    Anonymous(IpAddr),
    User(Name),
    /// The share partitions that a principal has opened. What they keep does not hinder the principal's requests.
    Queues(Name),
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

    /// Returns the owner of what a service does for one topic or group.
    pub fn service(service: &'static str, client: &Name) -> Owner {
        Owner { party: Party::Service(service), address: None, client: client.clone() }
    }

    /// Returns the owner's place in a [`FairQueue`](crate::fair_queue::FairQueue).
    pub fn path(&self, keys: &impl BuildHasher) -> [Key; 3] {
        [keys.hash_one(&self.party), keys.hash_one(self.address), keys.hash_one(&self.client)]
    }
}
