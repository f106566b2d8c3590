//! Client quotas (KIP-13, KIP-124, KIP-599): limits per user or client id on produced bytes, fetched bytes, request
//! time and controller mutations.
//!
//! A client over its quota gets its response at once, with a throttle time, and its connection reads and starts no
//! request until that has passed (KIP-219). Usage is tracked per client, not per connection:
//!
//! - A Produce request is charged in full when it starts. The first Produce on a new connection waits until the
//!   client's existing throttle has ended.
//! - A Fetch response is charged in full, and is limited to the remaining quota or one batch. While the client is over
//!   its quota the response is empty, as in Kafka.
//!
//! Requests between nodes are exempt.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use chronik_broker_core::limits::rate::{Limit, Rate, Tokens};
use chronik_metadata::cluster::CommandError;
use chronik_metadata::cluster::quota::{QuotaKey, QuotaScope};
use chronik_types::ErrorCode;
use chronik_wire::api::Quota;

use super::RequestContext;
use super::shared::Shared;

impl Shared {
    /// Counts a new connection against `connection_creation_rate` (KIP-612). If the address is over its quota, returns
    /// how long to hold the connection before closing it.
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
        let rate = self.quota_usage.rate((QuotaKey::Connection, sharers), windows, now);
        let at_least = windows.length * windows.count.saturating_sub(1).max(1);
        rate.record(windows, now, 1.0);
        let time = rate.exceeded_for(Limit { rate: limit, windows, at_least }, now)?;
        // A rejected connection does not count against the quota.
        rate.record(windows, now, -1.0);
        Some(time.min(windows.length))
    }
}

impl RequestContext {
    fn byte_quota(&self) -> Option<QuotaKey> {
        match self.header.api.info().quota {
            Quota::Produce => Some(QuotaKey::Produce),
            Quota::Fetch => Some(QuotaKey::Fetch),
            Quota::Exempt | Quota::Time | Quota::Mutation(_) => None,
        }
    }

    /// The client's usage of a quota and its limit; `None` if it has no such quota.
    fn usage(&self, key: QuotaKey) -> Option<(Arc<Rate>, Limit)> {
        let image = self.image();
        if image.state.quotas().len() == 0 {
            return None;
        }
        let (limit, scope) = image.state.client_quota(key, &self.principal.name, &self.header.client_id)?;
        let windows = self.cluster().config.load().client_quota;
        let rate = self.shared.quota_usage.rate((key, scope), windows, self.cluster().env.elapsed());
        let at_least = windows.length * windows.count.saturating_sub(1).max(1);
        Some((rate, Limit { rate: limit, windows, at_least }))
    }

    /// Returns how many bytes the client may still produce or fetch before it is throttled.
    pub(crate) fn bytes_left(&self) -> usize {
        let Some((rate, limit)) = self.byte_quota().and_then(|key| self.usage(key)) else {
            return usize::MAX;
        };
        rate.left(limit, self.cluster().env.elapsed()) as usize
    }

    /// Returns the throttle time due for the client's earlier bytes, on any connection.
    pub(crate) fn byte_debt(&self) -> Option<Duration> {
        let (rate, limit) = self.usage(self.byte_quota()?)?;
        rate.exceeded_for(limit, self.cluster().env.elapsed())
    }

    /// Returns the throttle for a new connection: [`RequestContext::byte_debt`], capped at the length of the quota
    /// windows.
    pub(crate) fn inherited_throttle(&self) -> Duration {
        let Some(debt) = self.byte_debt() else { return Duration::ZERO };
        let windows = self.cluster().config.load().client_quota;
        debt.min(windows.length.saturating_mul(windows.count))
    }

    /// Charges the bytes of a request or response to the produce or fetch quota.
    pub(crate) fn charge_bytes(&self, bytes: usize) {
        if let Some(key) = self.byte_quota() {
            self.charge(key, bytes as f64);
        }
    }

    /// Charges `amount` to a quota, and throttles the client if it is now over the limit.
    fn charge(&self, key: QuotaKey, amount: f64) {
        let Some((rate, limit)) = self.usage(key) else { return };
        let now = self.cluster().env.elapsed();
        rate.record(limit.windows, now, amount);
        if let Some(time) = rate.exceeded_for(limit, now) {
            // Cap the request-time throttle at one window, since idle time also lowers the usage.
            let time = if key == QuotaKey::Request { time.min(limit.windows.length) } else { time };
            self.throttle.throttle_for(time);
        }
    }

    /// Charges processing time to the request quota.
    pub(crate) fn charge_time(&self, busy: Duration) {
        if self.header.api.info().quota != Quota::Exempt && !self.throttle.is_exempt() {
            self.charge(QuotaKey::Request, busy.as_secs_f64() * 100.0);
        }
    }

    /// Charges created or deleted partitions to the mutation quota. A request version that supports
    /// `THROTTLING_QUOTA_EXCEEDED` is rejected and throttled if the client is already over its quota, and otherwise not
    /// throttled at all. Older versions are only throttled.
    ///
    /// Errors: `THROTTLING_QUOTA_EXCEEDED`.
    pub(crate) fn charge_mutations(&self, partitions: usize) -> Result<(), CommandError> {
        let Quota::Mutation(refused_from) = self.header.api.info().quota else { return Ok(()) };
        let image = self.image();
        let quota =
            image.state.client_quota(QuotaKey::Mutation, &self.principal.name, &self.header.client_id);
        let Some((rate, sharers)) = quota else { return Ok(()) };
        let windows = self.cluster().config.load().mutation_quota;
        let now = self.cluster().env.elapsed();
        let mut known = self.shared.quota_usage.tokens.lock();
        known.forget(|tokens| tokens.are_full(windows, now));
        let tokens = known.all.entry(sharers).or_insert_with(|| Tokens::full(rate, windows, now));
        tokens.refill(rate, windows, now);
        let owed = tokens.debt_duration();
        let result = match owed {
            Some(_) if self.header.version >= refused_from => Err(CommandError::new(
                ErrorCode::ThrottlingQuotaExceeded,
                "The client is over its controller_mutation_rate. Try again later.",
            )),
            _ => {
                tokens.take(partitions as f64);
                Ok(())
            }
        };
        let is_throttled = result.is_err() || self.header.version < refused_from;
        if is_throttled && let Some(time) = tokens.debt_duration() {
            self.throttle.throttle_for(time);
        }
        result
    }
}
