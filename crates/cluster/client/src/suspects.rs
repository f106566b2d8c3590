//! Tracks brokers that seem to have died, until the metadata image confirms it.
//!
//! When this node's fetch connection to a leader is reset, the leader's process is probably gone, but the image still
//! lists it as leader. A client that asks for the leader at that moment should not be given the dead one, because it
//! would retry only after its own backoff (librdkafka: up to a second). So its request waits for the next image, for at
//! most [`HOLD_MAX`] after the reset: the process may still be alive, or there may be no controller to decide.

use std::sync::Arc;
use std::time::Duration;

use chronik_types::SortedMap;
use chronik_types::lock::Mutex;

use chronik_runtime::wait::{Changes, Wait};

/// How long clients wait for the controller's decision about a broker whose connection was reset.
const HOLD_MAX: Duration = Duration::from_millis(500);

/// A broker's host and port.
pub type Address = (Arc<str>, u16);

/// The addresses of the suspected brokers, each with the time at which the suspicion began.
#[derive(Default)]
pub struct SuspectedBrokers {
    suspected: Mutex<SortedMap<Address, Duration>>,
    resolutions: Changes,
}

/// A handle for waiting until a suspicion is resolved.
pub struct Suspicion {
    /// Completes when any suspicion is confirmed or cleared.
    pub over: Arc<Wait>,
    /// The maximum time to wait.
    pub at_most: Duration,
}

impl SuspectedBrokers {
    /// Marks a broker as suspected because its connection was reset.
    pub fn lost(&self, at: Address, now: Duration) {
        self.suspected.lock().insert(at, now);
    }

    /// Marks a broker as suspected because it refused a connection. An existing suspicion keeps its start time.
    pub fn missed(&self, at: Address, now: Duration) {
        self.suspected.lock().entry(at).or_insert(now);
    }

    /// Clears the suspicion of a broker that has answered on a new connection.
    pub fn heard(&self, at: &Address) {
        if self.suspected.lock().remove(at).is_some() {
            self.resolutions.notify();
        }
    }

    /// Drops the suspicions of brokers that a new metadata image shows to be out of service.
    pub fn retain(&self, is_in_service: impl Fn(&Address) -> bool) {
        let mut suspected = self.suspected.lock();
        let before = suspected.len();
        suspected.retain(|at, _| is_in_service(at));
        let has_changed = suspected.len() < before;
        drop(suspected);
        if has_changed {
            self.resolutions.notify();
        }
    }

    /// Returns a handle to wait on before reading the image, if an address for which `matters` is true is under
    /// suspicion.
    pub fn suspicion(&self, now: Duration, matters: impl Fn(&Address) -> bool) -> Option<Suspicion> {
        let suspected = self.suspected.lock();
        let left = suspected.iter().map(|(at, since)| (at, (*since + HOLD_MAX).saturating_sub(now)));
        let at_most = left.filter(|(at, left)| !left.is_zero() && matters(at)).map(|(_, left)| left).max()?;
        // Register under the lock, so that no later resolution is missed.
        Some(Suspicion { over: self.resolutions.next(), at_most })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Duration = Duration::from_secs(100);

    fn address() -> Address {
        ("dead".into(), 9092)
    }

    #[test]
    fn a_loss_is_waited_for_until_the_image_knows() {
        let suspects = SuspectedBrokers::default();
        assert!(suspects.suspicion(NOW, |_| true).is_none());
        suspects.lost(address(), NOW);
        assert!(suspects.suspicion(NOW, |at| *at != address()).is_none(), "nobody asks for what it leads");
        let suspicion = suspects.suspicion(NOW, |at| *at == address()).expect("a doubt");
        assert_eq!((suspicion.at_most, suspicion.over.outcome()), (HOLD_MAX, None));
        suspects.retain(|_| false);
        assert!(suspicion.over.outcome().is_some() && suspects.suspicion(NOW, |_| true).is_none());
    }

    #[test]
    fn a_loss_is_waited_for_once_and_not_for_long() {
        let suspects = SuspectedBrokers::default();
        suspects.lost(address(), NOW);
        let half = HOLD_MAX / 2;
        assert_eq!(suspects.suspicion(NOW + half, |_| true).map(|suspicion| suspicion.at_most), Some(half));
        assert!(suspects.suspicion(NOW + HOLD_MAX, |_| true).is_none());
    }

    #[test]
    fn a_broker_that_answers_is_not_suspected() {
        let suspects = SuspectedBrokers::default();
        suspects.lost(address(), NOW);
        let suspicion = suspects.suspicion(NOW, |_| true).expect("a doubt");
        suspects.heard(&address());
        assert!(suspicion.over.outcome().is_some() && suspects.suspicion(NOW, |_| true).is_none());
    }
}
