//! Implements the traits through which produce hooks check a client's ACLs, charge its quota and run CPU-bound work.

use chronik_broker_core::produce::{Compute, HeavyWork, Sender};
use chronik_types::acl::Operation;
use futures_util::future::BoxFuture;

use super::RequestContext;

impl Sender for RequestContext {
    fn is_denied(&self, topic: &str) -> bool {
        self.has_deny_acl(Operation::Write, topic) && self.authorize_topic(Operation::Write, topic).is_err()
    }

    fn charge_bytes(&self, bytes: usize) {
        RequestContext::charge_bytes(self, bytes);
    }
}

impl Compute for RequestContext {
    fn run(&self, work: HeavyWork) -> BoxFuture<'_, ()> {
        Box::pin(self.compute(work))
    }
}
