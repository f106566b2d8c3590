//! The CPU-bound work of a request: it waits for its client's turn, ends when the request is dropped, is charged to
//! the request quota, and has one budget, however many jobs and items it consists of.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use chronik_runtime::heavy::{self, Meter};
use chronik_runtime::owner::{Owner, Party};
use chronik_security::Principal;

use super::RequestContext;

/// For how long the jobs of one request may run together.
const REQUEST_TIME_MAX: Duration = Duration::from_secs(5);

/// Returns the party of an authenticated client.
pub(crate) fn party_of(principal: &Principal, address: IpAddr) -> Party {
    if principal.is_named("User:ANONYMOUS") {
        Party::Anonymous(address)
    } else {
        Party::User(Arc::clone(&principal.name))
    }
}

impl RequestContext {
    /// Returns whose share of the node the request uses.
    pub(crate) fn party(&self) -> Party {
        party_of(&self.principal, self.address)
    }

    pub(crate) fn owner(&self) -> Owner {
        Owner { party: self.party(), address: Some(self.address), client: Arc::clone(&self.header.client_id) }
    }

    /// Runs `work` on another thread. Its meter is over once the request's budget is spent.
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
