//! Accounts for the memory that requests hold while they wait: a body that is arriving, its parsed and its encoded
//! form, records that were fetched, and a response that the client has not read. The node's [`Budget`] charges this
//! memory to the client's *party*: its user, or its address if it is anonymous.

use std::sync::Arc;

use bytes::Bytes;
use chronik_broker::{Budget, Kept, Party};
use chronik_types::lock::Mutex;
use hyper::header::{self, HeaderValue};

use crate::reply::Reply;

/// A request up to this size is not counted, and never refused.
const SMALL_BYTES: usize = 32 << 10;

/// The memory that one request holds. It is released when the last clone is dropped.
#[derive(Clone)]
pub(crate) struct Reservation {
    budget: Budget,
    party: Party,
    kept: Arc<Mutex<Kept>>,
}

impl Reservation {
    /// Returns an empty reservation.
    pub(crate) fn new(budget: &Budget, party: Party) -> Reservation {
        Reservation {
            kept: Arc::new(Mutex::new(budget.keep(party.clone(), 0))),
            budget: budget.clone(),
            party,
        }
    }

    /// Sets the reservation's size. Fails if it would grow beyond the share of the client's party.
    pub(crate) fn resize(&self, bytes: usize) -> Result<(), Reply> {
        if self.kept.lock().try_resize(if bytes > SMALL_BYTES { bytes } else { 0 }) {
            return Ok(());
        }
        let message = "Your requests and unread responses take too much of the node's memory. Try again.";
        Err(Reply::error(50301, message).with_header(header::RETRY_AFTER, HeaderValue::from_static("1")))
    }

    /// Replaces the reservation with one for `response`, which lasts as long as the returned bytes. This succeeds even
    /// beyond the party's share.
    pub(crate) fn hold(self, response: impl Into<Bytes>) -> Bytes {
        let bytes = response.into();
        self.kept.lock().resize(0);
        if bytes.len() <= SMALL_BYTES { bytes } else { self.budget.keep_bytes(self.party, bytes) }
    }
}
