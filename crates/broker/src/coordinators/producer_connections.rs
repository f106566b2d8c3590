//! The latest connection of each transactional producer of the older protocol.
//!
//! Its EndTxn does not say which transaction it means. A producer that gets no answer connects again and repeats it, while TCP
//! keeps trying to deliver the first one: if that arrives after all, it would end a later transaction. It is recognized by its
//! connection, which is older than one that the producer has used since.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use chronik_types::Name;
use parking_lot::Mutex;

/// For how long an idle producer is remembered at least: TCP has given up by then.
const REMEMBERED: Duration = Duration::from_mins(30);

/// See the module.
#[derive(Default)]
pub(crate) struct ProducerConnections {
    accepted: AtomicU64,
    latest: Mutex<Latest>,
}

#[derive(Default)]
struct Latest {
    /// By transactional id: the connection's number, and when the id was last used.
    by_id: BTreeMap<Name, (u64, Duration)>,
    next_expiry: Duration,
}

impl ProducerConnections {
    /// The number of a new connection: higher than all before it.
    pub(crate) fn next_number(&self) -> u64 {
        self.accepted.fetch_add(1, Ordering::Relaxed)
    }

    /// An authorized request for `id` came by `connection`. Returns the latest connection that the id has used.
    pub(crate) fn record(&self, id: &str, connection: u64, now: Duration) -> u64 {
        let mut latest = self.latest.lock();
        if now >= latest.next_expiry {
            latest.next_expiry = now + REMEMBERED;
            latest.by_id.retain(|_, (_, used)| now < *used + REMEMBERED);
        }
        let entry = latest.by_id.entry(id.into()).or_default();
        *entry = (connection.max(entry.0), now);
        entry.0
    }
}
