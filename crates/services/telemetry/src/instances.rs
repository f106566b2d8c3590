//! When a client instance may ask for its subscription, and when it may push (`ClientMetricsManager`).
//!
//! Kafka forgets an instance when its connection closes, so the state is kept with the connection. That bounds it, and
//! no client can throttle or terminate another by sending its instance id.

use std::sync::Arc;
use std::time::Duration;

use chronik_types::ErrorCode;
use uuid::Uuid;

use crate::Selection;

/// The maximum number of instances per connection; a client needs one. Beyond it, the least recently used is evicted.
const INSTANCES_MAX: usize = 16;

/// The client instances of one connection, the most recently used last.
#[derive(Default)]
pub struct Instances(Vec<Instance>);

/// The state of one client instance.
pub struct Instance {
    id: Uuid,
    generation: u64,
    /// What the instance is asked to push.
    pub selection: Arc<Selection>,
    /// The time of the last request that was not throttled or early, and whether it was a push.
    last: Option<(Duration, bool)>,
    is_terminating: bool,
    /// Whether the last push was refused with an error that tells the client to get its subscription again.
    may_ask_early: bool,
}

impl Instances {
    /// Returns the instance `id`. If it is unknown, or the subscriptions have a new `generation`, it starts afresh with
    /// what `select` returns.
    pub fn get(&mut self, id: Uuid, generation: u64, select: impl FnOnce() -> Selection) -> &mut Instance {
        self.0.retain(|instance| instance.generation == generation);
        let instance = match self.0.iter().position(|instance| instance.id == id) {
            Some(at) => self.0.remove(at),
            None => Instance {
                id,
                generation,
                selection: Arc::new(select()),
                last: None,
                is_terminating: false,
                may_ask_early: false,
            },
        };
        if self.0.len() == INSTANCES_MAX {
            self.0.remove(0);
        }
        self.0.push(instance);
        self.0.last_mut().expect("one was just added")
    }
}

impl Instance {
    /// Admits a request for the subscription at the elapsed time `now`.
    ///
    /// # Errors
    /// `THROTTLING_QUOTA_EXCEEDED` within an interval of the last request, unless that request was a push whose error
    /// told the client to get its subscription again.
    pub fn ask(&mut self, now: Duration) -> Result<(), ErrorCode> {
        let may_ask_early = std::mem::take(&mut self.may_ask_early);
        if self.is_due(now) {
            self.last = Some((now, false));
        } else if !may_ask_early {
            return Err(ErrorCode::ThrottlingQuotaExceeded);
        }
        Ok(())
    }

    /// Admits a push at the elapsed time `now`. The first one after [`Instance::ask`] and a terminating one may come at
    /// any time.
    ///
    /// # Errors
    /// In this order: `INVALID_REQUEST` after a terminating push, `THROTTLING_QUOTA_EXCEEDED`,
    /// `UNKNOWN_SUBSCRIPTION_ID`, and `UNSUPPORTED_COMPRESSION_TYPE` without `has_known_codec`.
    pub fn push(
        &mut self,
        now: Duration,
        subscription_id: i32,
        is_terminating: bool,
        has_known_codec: bool,
    ) -> Result<(), ErrorCode> {
        self.may_ask_early = false;
        if std::mem::replace(&mut self.is_terminating, is_terminating) {
            return Err(ErrorCode::InvalidRequest);
        }
        if self.is_due(now) || matches!(self.last, Some((_, false))) {
            self.last = Some((now, true));
        } else if !is_terminating {
            return Err(ErrorCode::ThrottlingQuotaExceeded);
        }
        let refusal = match (subscription_id == self.selection.id, has_known_codec) {
            (true, true) => return Ok(()),
            (true, false) => ErrorCode::UnsupportedCompressionType,
            (false, _) => ErrorCode::UnknownSubscriptionId,
        };
        self.may_ask_early = true;
        Err(refusal)
    }

    fn is_due(&self, now: Duration) -> bool {
        self.last.is_none_or(|(at, _)| now >= at + self.selection.interval())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_holds_few_instances() {
        let mut instances = Instances::default();
        let mut ask = |id| {
            let select = || Selection { id: 0, metrics: Vec::new(), interval_ms: 1000 };
            instances.get(Uuid::from_u128(id), 0, select).ask(Duration::ZERO)
        };
        assert_eq!(ask(0), Ok(()));
        for other in 1..1000 {
            assert_eq!((ask(other), ask(0)), (Ok(()), Err(ErrorCode::ThrottlingQuotaExceeded)));
        }
        assert_eq!(instances.0.len(), INSTANCES_MAX);
    }
}
