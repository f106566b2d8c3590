//! Saves in the bucket what a restore needs besides the segments: the topics, the log starts and the committed offsets
//! (docs/design/tier-restore.md). Each broker keeps one object, which it replaces only when something has changed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use chronik_config::{NoOverrides, TopicConfig};
use chronik_coordinator::group::Groups;
use chronik_replica::schedule::{Next, Work};
use chronik_runtime::blocking;
use chronik_runtime::env::Urgency;
use chronik_state::cluster::{ConfigResource, Topic, can_be_tiered};
use chronik_state::image::MetadataImage;
use chronik_tier::Segments;
use chronik_tier::bucket::Error;
use chronik_tier::restore::{
    self, Id, Saved, SavedObject, SavedOffset, SavedOffsets, SavedPartition, SavedTopic, Topics,
};
use chronik_types::{LeaderEpoch, TopicId};

use super::{Failure, Tiering, is_tiered};
use crate::replicas::settings::with_layers;

/// How often changed topics and starts are saved, unless offsets are saved more often.
const INTERVAL_MAX: Duration = Duration::from_secs(5);

/// What this broker has saved, or is about to.
#[derive(Default)]
struct Saver {
    /// The name under which this cluster saves.
    cluster: String,
    saved: Saved,
    has_changed: bool,
    sequence: u64,
    /// The objects that go once `saved` is written, since it includes them.
    superseded: Vec<SavedObject>,
    /// The number of registered brokers at the last search for objects that were left behind.
    searched_with: Option<usize>,
    /// The elapsed time at which offsets are collected next.
    offsets_due: Duration,
}

pub(super) async fn run(tiering: Arc<Tiering>) {
    let mut saver = Saver::default();
    loop {
        let interval = Duration::from_millis(tiering.setting(|tier| tier.save_interval_ms));
        let Some(topic) = tiering.metadata_topic().filter(|_| !interval.is_zero()) else {
            tiering.env().sleep(tiering.tick()).await;
            continue;
        };
        let cluster = format!("{}.{topic}", tiering.cluster.cluster_id);
        if saver.cluster != cluster {
            saver = Saver { cluster, saved: saver.saved, has_changed: true, ..Saver::default() };
        }
        // What this broker knows is saved even if an older object cannot be read.
        let adopted = saver.adopt(&tiering).await;
        let here = Arc::clone(&tiering);
        let collect = move || {
            saver.collect(&here, interval);
            (saver.has_changed.then(|| saver.saved.encode()), saver)
        };
        let encoded;
        (encoded, saver) = blocking::run_as(tiering.env(), Urgency::Maintenance, collect).await;
        if let Err(error) = saver.write(&tiering, encoded).await.and(adopted) {
            tiering.warn(format_args!("saving the state for a restore"), &Failure::Store(error));
        }
        tiering.env().sleep(interval.min(INTERVAL_MAX)).await;
    }
}

impl Saver {
    /// Takes over the objects of this broker's earlier runs, and those of brokers that are no longer registered.
    async fn adopt(&mut self, tiering: &Tiering) -> Result<(), Error> {
        let (image, own) = (tiering.cluster.image(), tiering.cluster.node_id());
        let count = image.state.brokers().len();
        if self.searched_with.is_none_or(|known| count < known) {
            for object in restore::list_saved(&tiering.remote.bucket, Some(&self.cluster)).await? {
                if (object.broker != own && image.state.broker(object.broker).is_some())
                    || self.superseded.contains(&object)
                {
                    continue;
                }
                self.sequence = self.sequence.max(object.sequence);
                match object.read(&tiering.remote.bucket).await {
                    Ok(saved) => self.saved.merge(saved),
                    Err(Error::Missing(_)) => continue,
                    // Leaders and coordinators save everything again when they take over.
                    Err(error @ Error::Damaged { .. }) => {
                        tracing::warn!(%error, "a saved state is replaced without being read");
                    }
                    Err(error) => return Err(error),
                }
                self.superseded.push(object);
                self.has_changed = true;
            }
        }
        self.searched_with = Some(count);
        Ok(())
    }

    /// Blocks.
    fn collect(&mut self, tiering: &Tiering, interval: Duration) {
        let (image, env) = (tiering.cluster.image(), tiering.env());
        if image.end.0 > self.saved.topics.version {
            let topics = tiering.topics(&image);
            self.has_changed |=
                (&topics.all, &topics.defaults) != (&self.saved.topics.all, &self.saved.topics.defaults);
            self.saved.topics = topics;
        }
        tiering.replicas.partitions.visit(Work::SavedStart, env.now(), |partition| {
            if partition.dir().is_hanging() {
                return Next::Again;
            }
            let (topic_id, index) = (partition.topic_id, partition.name.partition);
            let offsets = partition.offsets_in(LeaderEpoch::NONE).ok();
            let Some(offsets) = offsets.filter(|_| partition.settings().topic.remote_storage) else {
                return Next::Idle;
            };
            let describe = |segments: &Segments| {
                let restored = segments.restored();
                SavedPartition::new(offsets.log_start, restored.map(|segment| &**segment))
            };
            let Some(known) = tiering.remote.with(topic_id, index, describe) else { return Next::Again };
            self.has_changed |= self.saved.merge_partition(topic_id, index, known);
            Next::Idle
        });
        if env.elapsed() >= self.offsets_due {
            self.offsets_due = env.elapsed() + interval.saturating_sub(INTERVAL_MAX / 2);
            self.collect_offsets(tiering, &image);
        }
        if self.has_changed {
            self.saved.forget_deleted();
            self.saved.time = env.now().0;
        }
    }

    fn collect_offsets(&mut self, tiering: &Tiering, image: &MetadataImage) {
        let tiered_id = |name: &str| {
            let id = image.state.topic_id(name)?;
            self.saved.topic(id).is_some_and(|topic| topic.is_tiered).then_some(id)
        };
        let mut collected = Vec::new();
        for shard in tiering.coordinators.engine.shards::<Groups>().all() {
            let Some(end) = shard.partition().with_log(|log, _| log.end_offset()) else { continue };
            let (index, version) = (shard.partition().name.partition.0, (shard.epoch().0, end.0));
            if self.saved.offsets.get(&index).is_none_or(|known| known.version <= version) {
                let groups = shard.inspect(|groups| committed(groups, tiered_id));
                collected.extend(groups.map(|groups| (index, SavedOffsets { version, groups })));
            }
        }
        for (index, offsets) in collected {
            self.has_changed |=
                self.saved.offsets.get(&index).is_none_or(|known| known.groups != offsets.groups);
            self.saved.offsets.insert(index, offsets);
        }
    }

    async fn write(&mut self, tiering: &Tiering, encoded: Option<bytes::Bytes>) -> Result<(), Error> {
        let bucket = &tiering.remote.bucket;
        if let Some(encoded) = encoded {
            // The clock keeps the number above that of a write of the last run that has yet to land.
            self.sequence = self.sequence.saturating_add(1).max(tiering.env().now().0.unsigned_abs());
            let object = SavedObject {
                cluster: self.cluster.clone(),
                broker: tiering.cluster.node_id(),
                sequence: self.sequence,
            };
            let name = object.name();
            self.superseded.push(object);
            bucket.put_object(&name, encoded).await?;
            self.has_changed = false;
        }
        // The last one is the current object.
        while !self.has_changed && self.superseded.len() > 1 {
            bucket.delete_object(&self.superseded[0].name()).await?;
            self.superseded.remove(0);
        }
        Ok(())
    }
}

/// Returns a shard's offsets in the topics to which `tiered_id` gives an id.
fn committed(groups: &Groups, tiered_id: impl Fn(&str) -> Option<TopicId>) -> restore::Groups {
    let mut all = restore::Groups::new();
    for (group, offsets) in groups.state().groups_with_offsets() {
        let mut topics = BTreeMap::<_, BTreeMap<_, _>>::new();
        for (topic, index, value) in offsets.iter() {
            let is_same_topic = |id: &TopicId| value.topic_id == *id || value.topic_id == TopicId::ZERO;
            if let Some(id) = tiered_id(topic).filter(is_same_topic) {
                topics
                    .entry(Id(id))
                    .or_default()
                    .insert(index.0, SavedOffset(value.offset.0, value.metadata.to_string()));
            }
        }
        all.extend((!topics.is_empty()).then(|| (group.to_string(), topics)));
    }
    all
}

impl Tiering {
    fn topics(&self, image: &MetadataImage) -> Topics {
        let describe = |topic: &Arc<Topic>| {
            let overrides = image.state.config(&ConfigResource::topic(topic.name.clone()));
            let settings =
                overrides.into_iter().flatten().map(|(key, value)| (key.to_string(), value.to_string()));
            let settled = topic.partitions.values().find(|partition| !partition.is_reassigning());
            let saved = SavedTopic {
                name: topic.name.to_string(),
                partitions: topic.partitions.len() as i32,
                replication_factor: settled.map(|partition| partition.replicas.len() as i16),
                is_tiered: overrides.is_some_and(is_tiered),
                settings: settings.collect(),
            };
            (Id(topic.id), saved)
        };
        let own = image.state.topics().filter(|topic| can_be_tiered(&topic.name));
        let resolve = |layers: &chronik_config::Layers<'_>| TopicConfig::resolve(&NoOverrides, layers);
        let plain = with_layers(image, self.cluster.node_id(), &self.cluster.file, resolve);
        let limit = |limit: Option<u64>| limit.map_or(-1, u64::cast_signed).to_string();
        let policies = [plain.cleanup_compact.then_some("compact"), plain.cleanup_delete.then_some("delete")];
        let defaults = [
            ("retention.ms", limit(plain.retention_ms)),
            ("retention.bytes", limit(plain.retention_bytes)),
            ("cleanup.policy", policies.into_iter().flatten().collect::<Vec<_>>().join(",")),
        ];
        let defaults = defaults.into_iter().map(|(key, value)| (key.to_owned(), value)).collect();
        Topics { version: image.end.0, defaults, all: own.map(describe).collect() }
    }
}
