//! Identifies on whose behalf work is done, so that threads and memory can be shared fairly among clients.

use std::hash::BuildHasher;
use std::net::IpAddr;

use chronik_types::Name;

use crate::fair_queue::Key;

/// The unit of fairness: each party gets its own share of the threads and memory that clients compete for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Party {
    /// The node itself.
    Node,
    /// A service, such as schedules. For its jobs, [`Owner::client`] is the topic or group that the job is for.
    Service(&'static str),
    /// All clients that have not authenticated yet, together.
    Strangers,
    /// The clients at one address of a listener without authentication.
    Anonymous(IpAddr),
    User(Name),
    /// The share partitions that a principal has opened. Their memory is counted apart, so that it does not limit the
    /// principal's requests.
    Queues(Name),
}

/// The owner of a job. Jobs are served in rotation by party, within a party by address, and within an address by
/// client.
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
