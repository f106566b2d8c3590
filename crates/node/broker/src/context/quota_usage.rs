//! What each client has recently used of its quotas, on all of its connections.

use std::sync::Arc;
use std::time::Duration;

use chronik_broker_core::limits::rate::{Rate, Tokens};
use chronik_config::QuotaWindows;
use chronik_metadata::cluster::quota::{QuotaKey, QuotaScope};
use chronik_types::SortedMap;
use chronik_types::lock::Mutex;

/// The recent quota usage of all clients.
#[derive(Default)]
pub(crate) struct QuotaUsage {
    rates: Mutex<ClientMap<(QuotaKey, QuotaScope), Arc<Rate>>>,
    pub(super) tokens: Mutex<ClientMap<QuotaScope, Tokens>>,
}

/// Per-client state, from which idle clients are evicted as the map grows.
pub(super) struct ClientMap<K, V> {
    pub(super) all: SortedMap<K, V>,
    /// The map size at which idle clients are next evicted.
    evict_at: usize,
}

impl<K, V> Default for ClientMap<K, V> {
    fn default() -> Self {
        ClientMap { all: SortedMap::new(), evict_at: 1000 }
    }
}

impl<K: Ord, V> ClientMap<K, V> {
    pub(super) fn forget(&mut self, is_idle: impl Fn(&V) -> bool) {
        if self.all.len() >= self.evict_at {
            self.all.retain(|_, value| !is_idle(value));
            self.evict_at = (2 * self.all.len()).max(1000);
        }
    }
}

impl QuotaUsage {
    pub(super) fn rate(
        &self,
        key: (QuotaKey, QuotaScope),
        windows: QuotaWindows,
        now: Duration,
    ) -> Arc<Rate> {
        let mut rates = self.rates.lock();
        rates.forget(|rate| rate.is_idle(windows, now));
        Arc::clone(rates.all.entry(key).or_default())
    }
}
