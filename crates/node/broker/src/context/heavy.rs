//! Runs the CPU-bound work of a request on other threads.
//!
//! A job is queued fairly among clients, is cancelled when the request is dropped, and is charged to the request quota.
//! All jobs of one request share one time budget.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use chronik_runtime::heavy::{self, Meter};
use chronik_runtime::owner::{Owner, Party};
use chronik_security::Principal;

use super::RequestContext;

/// The total time for which the jobs of one request may run.
const REQUEST_TIME_MAX: Duration = Duration::from_secs(5);

/// Returns the party of an authenticated client, the unit by which memory and threads are shared fairly: its user, or
/// its address if it is anonymous.
pub(crate) fn party_of(principal: &Principal, address: IpAddr) -> Party {
    if principal.is_named("User:ANONYMOUS") {
        Party::Anonymous(address)
    } else {
        Party::User(Arc::clone(&principal.name))
    }
}

impl RequestContext {
    /// Returns the party whose share of the node's memory and threads this request uses.
    pub(crate) fn party(&self) -> Party {
        party_of(&self.principal, self.address)
    }

    pub(crate) fn owner(&self) -> Owner {
        Owner { party: self.party(), address: Some(self.address), client: Arc::clone(&self.header.client_id) }
    }

    /// Runs `work` on another thread. `work` should stop when its [`Meter`] reports that the request's time budget is
    /// spent.
    pub(crate) async fn compute<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Meter<'_>) -> T + Send + 'static,
    ) -> T {
        let context = self.clone();
        let charged = move |meter: &Meter<'_>| {
            let result = work(meter);
            context.throttle.add_computed(meter.spent());
            context.charge_time(meter.spent());
            result
        };
        let left = REQUEST_TIME_MAX.saturating_sub(self.throttle.computed());
        heavy::run(&self.cluster().env, &self.owner(), left, charged).await
    }
}
