//! What a node knows of each part that works in the background.

use std::future::ready;
use std::sync::Arc;

use chronik_records::batch::{BatchError, Validated};
use chronik_replica::partition::Partition;
use chronik_runtime::metrics::Page;
use futures_util::future::BoxFuture;

/// A part of a node that is started, stopped and observed through the node's one list of services.
pub trait Service: Send + Sync {
    /// Spawns its tasks on [`crate::cluster::Cluster::tasks`], which ends them when the node stops. Called once, on a
    /// broker that has joined its cluster.
    fn start(self: Arc<Self>) {}

    /// Ends the work that must not just be dropped. Called on every node after it has handed over its partitions, and
    /// while its listeners are still served.
    fn stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(ready(()))
    }

    /// Updates its gauges for a scrape, and returns its own part of the metrics page.
    fn metrics(&self) -> Page;

    /// Describes a problem that makes the node unhealthy, if there is one.
    fn health_problem(&self) -> Option<&'static str> {
        None
    }
}

/// Checks records against their schemas, for a service that appends them with the broker's own rights.
pub trait SchemaValidator: Send + Sync {
    /// Passes a batch for a topic that does not ask for validation. `user` names the service.
    fn validate_own(
        self: Arc<Self>,
        user: &'static str,
        partition: &Partition,
        batch: &Validated,
    ) -> BoxFuture<'static, Result<(), BatchError>>;
}
