//! The memory that requests hold while they wait: a body that arrives, its parsed and its encoded form, records that
//! were fetched, and a response that the client has not read.
//!
//! A request may grow while the other requests of its party hold less than a quarter of what is free. So one party gets
//! a fifth of the memory and one request more, and each further party a share of the rest.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use chronik_broker::Party;
use hyper::header::{self, HeaderValue};
use parking_lot::Mutex;

use crate::reply::Reply;

const BYTES_MAX: usize = 256 << 20;
/// A request up to this size is not counted, and never refused.
const SMALL_BYTES: usize = 32 << 10;

/// What all requests of a node hold.
#[derive(Clone, Default)]
pub(crate) struct Memory(Arc<Mutex<Held>>);

#[derive(Default)]
struct Held {
    all: usize,
    /// No entry is zero.
    by_party: BTreeMap<Party, usize>,
}

/// What one request holds. It is given back when the last clone is dropped.
#[derive(Clone)]
pub(crate) struct Reservation(Arc<Reserved>);

struct Reserved {
    memory: Memory,
    party: Party,
    bytes: Mutex<usize>,
}

/// A response that keeps its reservation until it is sent.
struct Unsent {
    bytes: Bytes,
    _reservation: Reservation,
}

impl Memory {
    /// Returns an empty reservation.
    pub(crate) fn reserve(&self, party: Party) -> Reservation {
        Reservation(Arc::new(Reserved { memory: self.clone(), party, bytes: Mutex::new(0) }))
    }
}

impl Reservation {
    /// Sets the size, unless it grows beyond the party's share.
    pub(crate) fn resize(&self, bytes: usize) -> Result<(), Reply> {
        if self.0.resize(bytes, false) {
            return Ok(());
        }
        let message = "Your requests and unread responses take too much of the node's memory. Try again.";
        Err(Reply::error(50301, message).with_header(header::RETRY_AFTER, HeaderValue::from_static("1")))
    }

    /// Counts a response in place of what the request held, even beyond the party's share.
    pub(crate) fn hold(self, response: impl Into<Bytes>) -> Bytes {
        let bytes = response.into();
        self.0.resize(bytes.len(), true);
        if bytes.len() <= SMALL_BYTES {
            bytes
        } else {
            Bytes::from_owner(Unsent { bytes, _reservation: self })
        }
    }
}

impl Reserved {
    fn resize(&self, bytes: usize, is_forced: bool) -> bool {
        let wanted = if bytes > SMALL_BYTES { bytes } else { 0 };
        let mut own = self.bytes.lock();
        if wanted == *own {
            return true;
        }
        let mut held = self.memory.0.lock();
        let of_all = held.all - *own;
        let of_party = held.by_party.get(&self.party).map_or(0, |bytes| bytes - *own);
        let free = BYTES_MAX.saturating_sub(of_all);
        if wanted > *own && !is_forced && (wanted > free || of_party >= free / 4) {
            return false;
        }
        *own = wanted;
        held.all = of_all + wanted;
        match of_party + wanted {
            0 => held.by_party.remove(&self.party),
            bytes => held.by_party.insert(self.party.clone(), bytes),
        };
        true
    }
}

impl Drop for Reserved {
    fn drop(&mut self) {
        self.resize(0, true);
    }
}

impl AsRef<[u8]> for Unsent {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn those_who_take_all_they_can_leave_room_for_others() {
        let memory = Memory::default();
        let take = |user: usize, bytes| {
            let reservation = memory.reserve(Party::User(user.to_string().into()));
            reservation.resize(bytes).ok().map(|()| reservation)
        };
        let take_all = |user| std::iter::from_fn(|| take(user, 4 << 20)).collect::<Vec<_>>();
        let held: Vec<_> = (0..8).map(take_all).collect();
        assert_eq!(held[0].len(), 13);
        assert!(take(0, SMALL_BYTES).is_some() && take(0, SMALL_BYTES + 1).is_none());
        let response = take(8, 16 << 20).unwrap().hold(" ".repeat(100_000));
        drop(held);
        assert_eq!(memory.0.lock().all, 100_000);
        drop(response);
        assert!(memory.0.lock().by_party.is_empty());
    }
}
