//! The state of the HTTP API on one node.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use chronik_broker::Node;
use chronik_config::RegistryConfig;
use tokio::sync::Semaphore;

/// The most requests that are forwarded to another registry at once. Each takes a thread.
const FORWARDED_MAX: usize = 8;

/// What all connections of a node share.
pub struct Service {
    pub(crate) node: Arc<Node>,
    pub(crate) config: RegistryConfig,
    pub(crate) forwarded: Arc<Semaphore>,
    /// Whether a forwarded write has already asked the other registry for its default compatibility level.
    pub(crate) has_asked_for_level: AtomicBool,
}

impl Service {
    /// Creates the service for `node`. Returns `None` if `chronik.registry.listener` is not set.
    pub fn new(node: &Arc<Node>) -> Option<Arc<Service>> {
        let config = node.options().registry.clone()?;
        Some(Arc::new(Service {
            node: Arc::clone(node),
            config,
            forwarded: Arc::new(Semaphore::new(FORWARDED_MAX)),
            has_asked_for_level: AtomicBool::new(false),
        }))
    }
}
