//! Quotas of clients (KIP-13, KIP-124, KIP-599): how much a user or a client id may produce, fetch, keep the node busy, and change the
//! cluster.
//!
//! Whatever a request draws is measured when it is served. A client above its quota gets its answer at once,
//! with the time that it must wait, and nothing more is read from its connection until then (KIP-219).
//! Fetched records are sent anyway; Kafka leaves them out of such an answer, and the client must ask
//! again. What nodes ask of each other is not limited.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use chronik_config::QuotaWindows;
use chronik_state::cluster::CommandError;
use chronik_state::cluster::quota::{QuotaKey, QuotaScope};
use chronik_types::ErrorCode;
use chronik_wire::api::Quota;
use parking_lot::Mutex;

use super::RequestContext;
use super::services::Services;
use crate::rate::{Limit, Rate, Tokens};

/// For how long a client is held back after a request; 0 for most.
#[derive(Debug, Default)]
pub(crate) struct Throttle {
    ms: AtomicU64,
    /// It is a node that asks.
    is_exempt: AtomicBool,
}

impl Throttle {
    /// At least for so long.
    pub(crate) fn hold_back(&self, time: Duration) {
        let ms = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        self.ms.fetch_max(ms, Ordering::Relaxed);
    }

    /// In ms, as answers say it.
    pub(crate) fn ms(&self) -> i32 {
        i32::try_from(self.ms.load(Ordering::Relaxed)).unwrap_or(i32::MAX)
    }

    /// The request does not count for any quota.
    pub(crate) fn exempt(&self) {
        self.is_exempt.store(true, Ordering::Relaxed);
    }

    pub(crate) fn is_exempt(&self) -> bool {
        self.is_exempt.load(Ordering::Relaxed)
    }
}

/// The clients' recent use.
#[derive(Default)]
pub(crate) struct QuotaUsage {
    rates: Mutex<Remembered<(QuotaKey, QuotaScope), Arc<Rate>>>,
    tokens: Mutex<Remembered<QuotaScope, Tokens>>,
}

/// What is known of clients. Clients without recent use are forgotten from time to time.
struct Remembered<K, V> {
    all: BTreeMap<K, V>,
    /// With so many they are looked for.
    look_at: usize,
}

impl<K, V> Default for Remembered<K, V> {
    fn default() -> Self {
        Remembered { all: BTreeMap::new(), look_at: 1000 }
    }
}

impl<K: Ord, V> Remembered<K, V> {
    fn forget(&mut self, is_silent: impl Fn(&V) -> bool) {
        if self.all.len() >= self.look_at {
            self.all.retain(|_, value| !is_silent(value));
            self.look_at = (2 * self.all.len()).max(1000);
        }
    }
}

impl QuotaUsage {
    fn rate(&self, key: (QuotaKey, QuotaScope), windows: QuotaWindows, now: Duration) -> Arc<Rate> {
        let mut rates = self.rates.lock();
        rates.forget(|rate| rate.is_silent(windows, now));
        Arc::clone(rates.all.entry(key).or_default())
    }
}

impl Services {
    /// An address connects. If it does so too often (`connection_creation_rate`, KIP-612), for how long it is to be kept waiting before
    /// it is turned away.
    pub(crate) fn connection_from(&self, address: IpAddr) -> Option<Duration> {
        let image = self.cluster.image();
        if image.state.quotas().len() == 0 {
            return None;
        }
        let name = address.to_string();
        let limit = image.state.connection_quota(&name)?;
        let sharers = QuotaScope { user: None, client_id: Some(name.as_str().into()) };
        let windows = self.cluster.config.load().client_quota;
        let now = self.cluster.env.elapsed();
        let rate = self.drawn.rate((QuotaKey::Connection, sharers), windows, now);
        let at_least = windows.length * windows.count.saturating_sub(1).max(1);
        rate.record(windows, now, 1.0);
        let time = rate.exceeded_for(Limit { rate: limit, windows, at_least }, now)?;
        // It is not one of those that the address may have.
        rate.record(windows, now, -1.0);
        Some(time.min(windows.length))
    }
}

impl RequestContext {
    /// The request has moved so many bytes of records.
    pub(crate) fn charge_bytes(&self, bytes: usize) {
        match self.header.api.info().quota {
            Quota::Produce => self.charge(QuotaKey::Produce, bytes as f64),
            Quota::Fetch => self.charge(QuotaKey::Fetch, bytes as f64),
            Quota::Exempt | Quota::Time | Quota::Mutation(_) => {}
        }
    }

    /// The client draws so much on a quota. It is too late to refuse it: the client is throttled afterwards.
    fn charge(&self, key: QuotaKey, amount: f64) {
        let image = self.image();
        if image.state.quotas().len() == 0 {
            return;
        }
        let found = image.state.client_quota(key, &self.principal.name, &self.header.client_id);
        let Some((limit, sharers)) = found else { return };
        let windows = self.cluster().config.load().client_quota;
        let now = self.cluster().env.elapsed();
        let rate = self.services.drawn.rate((key, sharers), windows, now);
        rate.record(windows, now, amount);
        let at_least = windows.length * windows.count.saturating_sub(1).max(1);
        if let Some(time) = rate.exceeded_for(Limit { rate: limit, windows, at_least }, now) {
            // Time passes for idle clients too: one sample is enough.
            let time = if key == QuotaKey::Request { time.min(windows.length) } else { time };
            self.throttle.hold_back(time);
        }
    }

    /// The client's request has kept the node busy for so long.
    pub(crate) fn charge_time(&self, busy: Duration) {
        if self.header.api.info().quota != Quota::Exempt && !self.throttle.is_exempt() {
            self.charge(QuotaKey::Request, busy.as_secs_f64() * 100.0);
        }
    }

    /// The client creates or deletes so many partitions. With a version that knows the error
    /// the client is refused if it is above its quota already; with older ones it is throttled.
    ///
    /// Errors: `THROTTLING_QUOTA_EXCEEDED`.
    pub(crate) fn charge_mutations(&self, partitions: usize) -> Result<(), CommandError> {
        let Quota::Mutation(refused_from) = self.header.api.info().quota else { return Ok(()) };
        let image = self.image();
        let (user, client_id) = (&self.principal.name, &self.header.client_id);
        let Some((rate, sharers)) = image.state.client_quota(QuotaKey::Mutation, user, client_id) else {
            return Ok(());
        };
        let windows = self.cluster().config.load().mutation_quota;
        let now = self.cluster().env.elapsed();
        let mut known = self.services.drawn.tokens.lock();
        known.forget(|tokens| tokens.are_full(windows, now));
        let tokens = known.all.entry(sharers).or_insert_with(|| Tokens::full(rate, windows, now));
        tokens.refill(rate, windows, now);
        let owed = tokens.debt_duration(rate);
        let result = match owed {
            Some(_) if self.header.version >= refused_from => Err(CommandError::new(
                ErrorCode::ThrottlingQuotaExceeded,
                "The throttling quota has been exceeded.",
            )),
            _ => {
                tokens.take(partitions as f64);
                Ok(())
            }
        };
        if let Some(time) = tokens.debt_duration(rate) {
            self.throttle.hold_back(time);
        }
        result
    }
}
