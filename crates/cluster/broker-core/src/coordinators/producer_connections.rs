//! Tracks the latest connection of each transactional producer that uses the protocol from before KIP-890.
//!
//! In that protocol EndTxn does not identify its transaction. A producer that gets no response reconnects and retries,
//! while TCP may still deliver the first request, which would then end a later transaction. Such a request is
//! recognized by its connection, which is older than the producer's latest one.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use chronik_types::lock::Mutex;
use chronik_types::{Name, SortedMap};

/// The minimum time an idle producer is remembered. TCP has stopped retransmitting by then.
const REMEMBERED: Duration = Duration::from_mins(30);

/// The latest connection number of each transactional id.
#[derive(Default)]
pub struct ProducerConnections {
    accepted: AtomicU64,
    latest: Mutex<Latest>,
}

#[derive(Default)]
struct Latest {
    /// By transactional id: the connection's number, and when the id was last used.
    by_id: SortedMap<Name, (u64, Duration)>,
    next_expiry: Duration,
}

impl ProducerConnections {
    /// Returns the sequence number for a new connection.
    pub fn next_number(&self) -> u64 {
        self.accepted.fetch_add(1, Ordering::Relaxed)
    }

    /// Records an authorized request for `id` on `connection`. Returns the latest connection that the id has used.
    pub fn record(&self, id: &str, connection: u64, now: Duration) -> u64 {
        let mut latest = self.latest.lock();
        if now >= latest.next_expiry {
            latest.next_expiry = now + REMEMBERED;
            latest.by_id.retain(|_, (_, used)| now < *used + REMEMBERED);
        }
        let (newest, used) = latest.by_id.entry(id.into()).or_default();
        *newest = connection.max(*newest);
        *used = now;
        *newest
    }
}
