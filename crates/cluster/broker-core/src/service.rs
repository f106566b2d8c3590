//! The [`Service`] trait, through which a node runs each part that works in the background.

use std::future::ready;
use std::sync::Arc;

use chronik_calls::deletion::Pending;
use chronik_metadata::image::MetadataImage;
use chronik_records::batch::{BatchError, Validated};
use chronik_replica::partition::Partition;
use chronik_runtime::metrics::Page;
use chronik_runtime::wait::{run_until, until};
use chronik_types::{LeaderEpoch, Name, NodeId, PartitionIndex, SortedSet, TopicId};
use futures_util::future::BoxFuture;

use crate::calls::Handlers;
use crate::cluster::Cluster;
use crate::produce::ProduceHook;
use crate::supervisor::Plan;

/// A part of a node that is started, stopped and observed through the node's one list of services.
pub trait Service: Send + Sync {
    /// Declares in `plan` which tasks this broker should run after a change. Called for each new image once the broker
    /// has joined its cluster, so it must be quick, and look only at what has changed.
    fn plan(self: Arc<Self>, _change: &ImageChange, _plan: &mut Plan) {}

    /// Ends the work that must not just be dropped. Called on every node after it has handed over its partitions, and
    /// while its listeners are still served.
    fn stop(&self) -> BoxFuture<'_, ()> {
        Box::pin(ready(()))
    }

    /// Adds a handler for each of the service's calls.
    fn calls(self: Arc<Self>, _handlers: &mut Handlers) {}

    /// Returns what the service would delete if a quorum recovery were confirmed, and for which of its parts that is
    /// not known yet. The caller adds the deletions that were already tried and refused.
    fn pending_deletions(self: Arc<Self>) -> BoxFuture<'static, Pending> {
        Box::pin(ready(Pending::default()))
    }

    /// Returns the service's hook into Produce, if it has one. Called once.
    fn produce_hook(self: Arc<Self>) -> Option<Arc<dyn ProduceHook>> {
        None
    }

    /// Updates the service's gauges for a scrape, and returns its part of the metrics page.
    fn metrics(&self) -> Page {
        Page::default()
    }
}

/// Checks records against their schemas, for a service that appends them with the broker's own rights.
pub trait SchemaValidator: Send + Sync {
    /// Validates a batch against the topic's schemas. Always succeeds if the topic does not ask for validation. `user`
    /// is the name of the calling service.
    ///
    /// # Errors
    /// The topic asks for validation, and the batch does not pass it.
    fn validate_own(
        self: Arc<Self>,
        user: &'static str,
        partition: &Partition,
        batch: &Validated,
    ) -> BoxFuture<'static, Result<(), BatchError>>;
}

/// The changes since the services last planned their tasks. In the first plan, everything counts as changed.
pub struct ImageChange {
    /// The new image. This broker's partitions already have the roles and settings that it gives them.
    pub image: Arc<MetadataImage>,
    /// The topics that were created or deleted, or whose partitions or own settings have changed.
    pub topics: SortedSet<Name>,
    /// Whether any dynamic setting has changed.
    pub has_new_configs: bool,
    node_id: NodeId,
}

impl ImageChange {
    /// Returns the partitions of a topic that this broker leads, each with its topic id and leader epoch. That pair
    /// serves as the epoch of a task that must restart when the leadership changes.
    pub fn led(&self, topic: &str) -> Vec<(PartitionIndex, (TopicId, LeaderEpoch))> {
        let Some(topic) = self.image.state.topic_named(topic) else { return Vec::new() };
        let led = topic.partitions.iter().filter(|(_, partition)| partition.leader == self.node_id);
        led.map(|(index, partition)| (*index, (topic.id, partition.leader_epoch))).collect()
    }
}

/// Keeps the tasks of all services in line with the image.
pub(crate) async fn supervise(cluster: Arc<Cluster>, services: Vec<Arc<dyn Service>>) {
    let mut before: Option<Arc<MetadataImage>> = None;
    loop {
        let changed = cluster.images.next();
        let replan = cluster.supervisor.replans.next();
        let (image, topics) = until(|| cluster.images.next(), || cluster.images.take_changes()).await;
        let has_new_configs = before
            .replace(Arc::clone(&image))
            .is_none_or(|before| !image.state.has_configs_of(&before.state));
        let change = ImageChange { image, topics, has_new_configs, node_id: cluster.node_id() };
        let mut plan = Plan::new(&cluster.supervisor);
        for service in &services {
            Arc::clone(service).plan(&change, &mut plan);
        }
        drop(change);
        plan.carry_out().await;
        run_until(changed.over(), replan.over()).await;
    }
}
