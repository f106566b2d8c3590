//! Delivery at a given time: the leader of a schedule's partition appends each of its records to the target when it is
//! due, exactly once (docs/design/schedules.md).
//!
//! - [`check`] refuses a produced record that does not say when it is due.
//! - [`store`] keeps the pending records, in the partition's own log. It does no I/O but through [`source`].
//! - [`task`] drives one store, and [`target`] sends its rounds. [`status`] has what they tell others.
//!
//! Without a schedule, the only work is to look at each change of the settings.

mod check;
mod source;
mod status;
mod store;
mod target;
mod task;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

pub use check::{check_origin, check_records};
use chronik_broker_core::Service;
use chronik_broker_core::coordinators::Coordinators;
use chronik_calls::Refusal;
use chronik_calls::schedule::{Pending, Select, Status};
use chronik_config::{Schedule, Writer};
use chronik_metadata::cluster::ResourceKind;
use chronik_metadata::image::MetadataImage;
use chronik_replica::watch::Watch;
use chronik_runtime::metrics::{Counter, Page};
use chronik_runtime::wait::unless;
use chronik_types::{ErrorCode, Name, PartitionIndex, TopicPartition};
use parking_lot::Mutex;

use crate::status::Handle;
use crate::target::Connections;

/// How long a query waits for the partition's task: for its records, and for numbers that are up to date.
const LIST_WAIT: Duration = Duration::from_secs(10);
const STATUS_WAIT: Duration = Duration::from_millis(500);

/// The connections to the target of each schedule.
type Targets = BTreeMap<Name, Arc<Connections>>;

/// The schedules whose partitions this broker leads.
pub struct Schedules {
    coordinators: Arc<Coordinators>,
    led: Mutex<BTreeMap<TopicPartition, Arc<Handle>>>,
}

impl Service for Schedules {
    fn start(self: Arc<Self>) {
        let cluster = Arc::clone(&self.coordinators.cluster);
        Arc::clone(&cluster.tasks).spawn(async move {
            let mut before: Option<Arc<MetadataImage>> = None;
            let mut targets = BTreeMap::new();
            loop {
                let changed = cluster.quorum.image_changed();
                let image = cluster.image();
                // The partitions must have this image's roles and settings.
                cluster.images.reached(image.end).await;
                if !before.is_some_and(|before| image.state.has_configs_of(&before.state)) {
                    targets = self.targets(&image, &targets);
                    self.all().iter().for_each(|handle| handle.wake());
                }
                self.reconcile(&image, &targets).await;
                before = Some(image);
                changed.over().await;
            }
        });
    }

    fn metrics(&self) -> Page {
        status::page(&self.all(), &self.coordinators.cluster)
    }
}

impl Schedules {
    pub fn new(coordinators: &Arc<Coordinators>) -> Arc<Schedules> {
        Arc::new(Schedules { coordinators: Arc::clone(coordinators), led: Mutex::default() })
    }

    /// Returns the state of the partitions that this broker leads, of the schedules that `is_wanted` accepts.
    pub async fn status(&self, is_wanted: impl Fn(&str) -> bool) -> Vec<Status> {
        let mut handles = self.all();
        handles.retain(|handle| is_wanted(&handle.name.topic));
        let queries: Vec<_> = handles.iter().map(|handle| handle.ask(None, 0)).collect();
        let answered = async {
            for query in &queries {
                query.answered.over().await;
            }
        };
        unless(answered, self.coordinators.cluster.env.sleep(STATUS_WAIT)).await;
        handles.iter().map(|handle| handle.status(&self.coordinators.cluster)).collect()
    }

    /// Returns at most `limit` pending records of a partition.
    ///
    /// # Errors
    /// This broker does not deliver that partition, cannot read it, or is too busy with it.
    pub async fn pending(
        &self,
        partition: &TopicPartition,
        select: Select,
        limit: usize,
    ) -> Result<Vec<Pending>, Refusal> {
        let cluster = &self.coordinators.cluster;
        let Some(handle) = self.led.lock().get(partition).cloned() else {
            let TopicPartition { topic, .. } = partition;
            let config = cluster.topic_config(&cluster.image(), topic);
            let refuse = |why| Refusal::new(ErrorCode::InvalidRequest, format!("{topic} {why}"));
            return Err(match config.writer {
                _ if config.schedule.is_none() => refuse("is no schedule: it has no chronik.schedule.target"),
                Writer::Clients => ErrorCode::NotLeaderOrFollower.into(),
                _ => refuse("is a copy, whose records are looked at only once it is writable"),
            });
        };
        let query = handle.ask(Some(select), limit);
        cluster.wait_for(&query.answered, LIST_WAIT).await;
        let reply = query.reply.lock().take();
        let busy = || Refusal::new(ErrorCode::RequestTimedOut, format!("{partition} is busy; try again"));
        reply.unwrap_or_else(|| Err(busy()))
    }

    fn all(&self) -> Vec<Arc<Handle>> {
        self.led.lock().values().cloned().collect()
    }

    /// Returns the target of each schedule. One that a mirror or a restore fills is left to its source.
    fn targets(&self, image: &MetadataImage, before: &Targets) -> Targets {
        let cluster = &self.coordinators.cluster;
        let mut known: Targets = before.values().map(|to| (Arc::clone(&to.target), Arc::clone(to))).collect();
        let named = image.state.configs_of(ResourceKind::Topic);
        let named = named.filter(|(_, overrides)| overrides.contains_key(Schedule::TARGET));
        let with_target = named.filter_map(|(topic, _)| {
            let config = cluster.topic_config(image, topic);
            let target = config.schedule.filter(|_| config.writer == Writer::Clients)?.target;
            let to = known.entry(target).or_insert_with_key(|target| Connections::new(cluster, target));
            Some((Arc::clone(topic), Arc::clone(to)))
        });
        with_target.collect()
    }

    /// Ends the tasks of partitions whose leader epoch has changed, then starts those that are missing.
    async fn reconcile(self: &Arc<Self>, image: &MetadataImage, targets: &Targets) {
        let cluster = &self.coordinators.cluster;
        let mut wanted = BTreeMap::new();
        for (topic, target) in
            targets.iter().filter_map(|(name, to)| Some((image.state.topic_named(name)?, to)))
        {
            for index in (0..topic.partitions.len() as i32).map(PartitionIndex) {
                if let Some(led) = topic.partition(index).filter(|one| one.leader == cluster.node_id()) {
                    let name = TopicPartition { topic: Arc::clone(&topic.name), partition: index };
                    wanted.insert(name, (topic.id, led.leader_epoch, target));
                }
            }
        }
        for handle in self.all() {
            let same = wanted
                .get(&handle.name)
                .filter(|(id, epoch, _)| (*id, *epoch) == (handle.topic_id, handle.epoch));
            if let Some((.., target)) = same {
                *handle.connections.lock() = Arc::clone(target);
                wanted.remove(&handle.name);
            } else {
                self.led.lock().remove(&handle.name);
                handle.tasks.end().await;
            }
        }
        let mut started = Vec::new();
        for (name, (topic_id, epoch, target)) in wanted {
            let handle = Arc::new(Handle {
                name: name.clone(),
                topic_id,
                epoch,
                connections: Mutex::new(Arc::clone(target)),
                tasks: cluster.tasks.child(),
                watch: Watch::new(None),
                progress: Mutex::default(),
                delivered: Counter::default(),
                queries: Mutex::default(),
            });
            handle.progress.lock().is_loading = true;
            self.led.lock().insert(name, Arc::clone(&handle));
            started.push(handle);
        }
        for handle in started {
            Arc::clone(&handle.tasks).spawn(task::run(Arc::clone(self), handle));
        }
    }
}
