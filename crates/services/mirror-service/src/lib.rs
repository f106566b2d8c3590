//! Mirroring: topics that are copies of another cluster's, with the same offsets (docs/design/mirroring.md).
//!
//! Batches, epochs, producer ids and topic ids are never changed. What a mirror is to do is stored in the metadata log,
//! and every part here acts on that alone, so any broker can take over from any other.
//!
//! - [`copy`] fetches the partitions that this broker leads, and [`forward`] sends their producers' batches back.
//! - [`steward`] runs on one broker. It follows the source's topics ([`survey`]), and drives a [`cutover`].
//! - [`follow`] copies the offsets of groups, transactional ids and ACLs.
//! - [`status`] and [`check`] answer commands, and fill the metrics page.
//!
//! Without a mirror, the only work is to look at each change of the settings.

mod check;
mod copy;
mod cutover;
mod follow;
mod followed;
mod forward;
mod mirror;
mod source;
mod status;
mod steward;
mod survey;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use chronik_broker_core::Service;
use chronik_broker_core::coordinators::Coordinators;
use chronik_config::MirrorConfig;
use chronik_metadata::cluster::ConfigResource;
use chronik_metadata::image::MetadataImage;
use chronik_runtime::metrics::Page;
use chronik_types::Name;
use parking_lot::Mutex;

pub use forward::{Batch, Refused};
use mirror::{Mirror, Topics, View};

/// The mirrors of a cluster, as one of its brokers runs them.
pub struct Mirrors {
    coordinators: Arc<Coordinators>,
    running: Mutex<BTreeMap<Name, Arc<Mirror>>>,
    /// Whether the producers of some topic are to wait. Every produce request reads this.
    is_holding: AtomicBool,
    /// Whether a mirror has topics. The requests of groups and transactions read this.
    has_topics: AtomicBool,
}

impl Service for Mirrors {
    fn start(self: Arc<Self>) {
        let cluster = Arc::clone(&self.coordinators.cluster);
        Arc::clone(&cluster.tasks).spawn(async move {
            let mut before: Option<Arc<MetadataImage>> = None;
            loop {
                let changed = cluster.quorum.image_changed();
                let image = cluster.image();
                // Mirrors act on the partitions, so those must have this image's roles and settings.
                cluster.images.reached(image.end).await;
                if before.is_some_and(|before| image.state.has_configs_of(&before.state)) {
                    for mirror in self.all() {
                        mirror.follow(View { image: Arc::clone(&image), ..mirror.view() });
                    }
                } else {
                    self.reconcile(&image);
                }
                before = Some(image);
                changed.over().await;
            }
        });
    }

    fn metrics(&self) -> Page {
        status::page(&self.all())
    }
}

impl Mirrors {
    pub fn new(coordinators: &Arc<Coordinators>) -> Arc<Mirrors> {
        let coordinators = Arc::clone(coordinators);
        Arc::new(Mirrors {
            coordinators,
            running: Mutex::default(),
            is_holding: AtomicBool::new(false),
            has_topics: AtomicBool::new(false),
        })
    }

    fn all(&self) -> Vec<Arc<Mirror>> {
        self.running.lock().values().cloned().collect()
    }

    /// Returns no mirror unless one has topics, which costs one atomic load.
    fn in_use(&self) -> Vec<Arc<Mirror>> {
        if self.has_topics.load(Ordering::Acquire) { self.all() } else { Vec::new() }
    }

    /// Whether topics were mirrored from the cluster with this id, so that its clients may come here.
    pub fn has_source(&self, cluster_id: &str) -> bool {
        self.in_use().iter().any(|mirror| mirror.view().config.cluster_id.as_deref() == Some(cluster_id))
    }

    fn named(&self, name: &str) -> Result<Arc<Mirror>, String> {
        let found = self.running.lock().get(name).cloned();
        found.ok_or_else(|| format!("There is no mirror {name}. See `chronik mirror list`."))
    }

    /// Starts, updates and ends mirrors after a change of settings. One that is to log in differently starts anew.
    fn reconcile(&self, image: &Arc<MetadataImage>) {
        let settings = image.state.config(&ConfigResource::all_brokers());
        let configs = settings.map(|settings| MirrorConfig::all(settings)).unwrap_or_default();
        let mut topics: BTreeMap<Name, Topics> = BTreeMap::new();
        if !configs.is_empty() {
            for (name, of) in image.state.mirrored_topics() {
                topics.entry(Arc::clone(&of.mirror)).or_default().insert(Arc::clone(name), of);
            }
        }
        let is_holding = topics.values().flat_map(Topics::values).any(|of| of.state.holds());
        let has_topics = !topics.is_empty();
        let mut running = self.running.lock();
        let mut former = std::mem::take(&mut *running);
        for config in configs {
            let name = Arc::clone(&config.name);
            let topics = Arc::new(topics.remove(&name).unwrap_or_default());
            let view = View { image: Arc::clone(image), config: Arc::new(config), topics };
            let mirror = match former.get(&name).filter(|mirror| mirror.source.serves(&view.config)).cloned()
            {
                Some(mirror) => {
                    former.remove(&name);
                    mirror.follow(view);
                    mirror
                }
                None => {
                    let mirror = Mirror::new(&self.coordinators, view);
                    mirror.tasks.spawn(copy::run(Arc::clone(&mirror)));
                    mirror.tasks.spawn(follow::run(Arc::clone(&mirror)));
                    mirror.tasks.spawn(steward::run(Arc::clone(&mirror)));
                    mirror
                }
            };
            running.insert(name, mirror);
        }
        drop(running);
        self.is_holding.store(is_holding, Ordering::Release);
        self.has_topics.store(has_topics, Ordering::Release);
        for mirror in former.values() {
            mirror.end();
        }
    }
}
