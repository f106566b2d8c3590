//! Saves in the bucket what a restore needs besides the segments: the [`metadata`], the log starts and the positions of
//! groups (docs/design/tier-restore.md). Each broker keeps one object, which it replaces only when something has
//! changed. The [`schemas`] have an object of their own.

mod metadata;
pub(super) mod schemas;

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use chronik_broker_core::supervisor::{Context, Problem};
use chronik_coordinator::group::Groups;
use chronik_coordinator::share_state::ShareStates;
use chronik_metadata::image::MetadataImage;
use chronik_replica::partition::Partition;
use chronik_replica::schedule::{Next, Work};
use chronik_tier::Segments;
use chronik_tier::bucket::Error;
use chronik_tier::restore::{self, Id, Saved, SavedObject, SavedOffset, SavedOffsets, SavedPartition};
use chronik_types::{LeaderEpoch, Offset, SortedMap, TopicId};

use super::{Failure, Tiering};

/// The longest pause between two checks for changed metadata and log start offsets. The pause is shorter if the
/// configured interval for saving group offsets is.
const INTERVAL_MAX: Duration = Duration::from_secs(5);

/// What this broker has saved, or is about to.
#[derive(Default)]
struct Saver {
    /// The name under which this cluster saves.
    cluster: String,
    saved: Saved,
    has_changed: bool,
    sequence: u64,
    /// The objects whose content `saved` includes. After a successful write the last one is the current object, and the
    /// others are deleted.
    superseded: Vec<SavedObject>,
    /// The number of registered brokers at the last search for objects that were left behind.
    searched_with: Option<usize>,
    /// The elapsed time at which offsets are collected next.
    offsets_due: Duration,
}

pub(super) async fn run(tiering: Arc<Tiering>, context: Context) -> Result<Infallible, Problem> {
    let mut saver = Saver::default();
    loop {
        let interval = Duration::from_millis(tiering.setting(|tier| tier.save_interval_ms));
        let Some(cluster) = tiering.saving_name() else {
            context.monitor.report("saving", None);
            tiering.env().sleep(tiering.tick()).await;
            continue;
        };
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
        (encoded, saver) = tiering.cluster.run_maintenance(collect).await;
        let saved = saver.write(&tiering, encoded).await.and(adopted.map_err(Failure::Store));
        crate::report(&context.monitor, "saving", saved.as_ref().err());
        tiering.env().sleep(interval.min(INTERVAL_MAX)).await;
    }
}

impl Saver {
    /// Takes over the objects of this broker's earlier runs, and those of brokers that are no longer registered.
    async fn adopt(&mut self, tiering: &Tiering) -> Result<(), Error> {
        let image = tiering.cluster.image();
        let own = tiering.cluster.node_id();
        let count = image.state.brokers().len();
        if self.searched_with.is_none_or(|known| count < known) {
            let own_prefix = format!("{}.", tiering.cluster.cluster_id);
            let mut objects = restore::list_saved(&tiering.remote.bucket).await?;
            objects.retain(|object| object.cluster.starts_with(&own_prefix));
            self.sequence = objects.iter().map(|object| object.sequence).fold(self.sequence, u64::max);
            for object in objects.into_iter().filter(|object| object.cluster == self.cluster) {
                if (object.broker != own && image.state.broker(object.broker).is_some())
                    || self.superseded.contains(&object)
                {
                    continue;
                }
                match object.read(&tiering.remote.bucket).await {
                    Ok(saved) => self.saved.merge(saved),
                    Err(Error::Missing(_)) => continue,
                    // Skip the damaged object. Leaders and coordinators save everything again when they take over.
                    Err(error @ Error::Damaged { .. }) => {
                        tracing::warn!(%error, "the state saved in the bucket for a restore is damaged, and \
                            will be replaced");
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

    /// Updates `saved` with the current metadata, the log start offsets and, once per `interval`, the offsets of
    /// groups. Blocks.
    fn collect(&mut self, tiering: &Tiering, interval: Duration) {
        let image = tiering.cluster.image();
        let env = tiering.env();
        if image.end.0 > self.saved.topics.version {
            let topics = metadata::describe(&tiering.cluster, &image);
            self.saved.topics.version = topics.version;
            self.has_changed |= topics != self.saved.topics;
            self.saved.topics = topics;
        }
        tiering.replicas.partitions.visit(Work::SavedStart, env.now(), |partition| {
            if partition.dir().is_hanging() {
                return Next::Again;
            }
            let topic_id = partition.topic_id;
            let index = partition.name.partition;
            let Ok(offsets) = partition.offsets() else { return Next::Idle };
            if !partition.settings().topic.remote_storage {
                return Next::Idle;
            }
            let epoch = partition.with_log(|log, _| Some(log.epochs().last()?.0.0)).flatten();
            let describe = |segments: &Segments| {
                let restored = segments.restored().map(|segment| &**segment);
                SavedPartition { epoch, ..SavedPartition::new(offsets.log_start, restored) }
            };
            let Some(known) = tiering.remote.with(topic_id, index, describe) else { return Next::Again };
            // A higher saved start offset belongs to a log that has been lost. Its epoch does not show that if the node was
            // restored from a backup, and uses the same epochs again.
            let saved = self.saved.partitions.get_mut(&Id(topic_id)).and_then(|all| all.get_mut(&index.0));
            if let Some(saved) = saved.filter(|saved| saved.start > known.start) {
                (saved.start, saved.epoch) = (known.start, known.epoch);
                self.has_changed = true;
            }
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
        let Saved { topics, offsets, share_offsets, .. } = &mut self.saved;
        let is_tiered = |id: TopicId| topics.all.get(&Id(id)).is_some_and(|topic| topic.is_tiered);
        let tiered_id = |name: &str| image.state.topic_id(name).filter(|id| is_tiered(*id));
        let engine = &tiering.coordinators.engine;
        for shard in engine.shards::<Groups>().all() {
            let read = || shard.inspect(|groups| committed(groups, tiered_id));
            self.has_changed |= update_shard(offsets, shard.partition(), shard.epoch(), read);
        }
        for shard in engine.shards::<ShareStates>().all() {
            let read = || shard.inspect(|states| share_starts(states, is_tiered));
            self.has_changed |= update_shard(share_offsets, shard.partition(), shard.epoch(), read);
        }
    }

    async fn write(&mut self, tiering: &Tiering, encoded: Option<bytes::Bytes>) -> Result<(), Failure> {
        let bucket = &tiering.remote.bucket;
        if let Some(encoded) = encoded {
            tiering.confirm_store().await?;
            // Use the clock as a lower bound, so that the number exceeds that of a write from before a restart that is
            // still in flight.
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

/// Replaces what is known of a coordinator's shard, unless that is newer. Returns whether an offset has changed.
fn update_shard(
    known: &mut SortedMap<i32, SavedOffsets>,
    partition: &Partition,
    epoch: LeaderEpoch,
    read: impl FnOnce() -> Option<restore::Groups>,
) -> bool {
    let Some(end) = partition.with_log(|log, _| log.end_offset()) else { return false };
    let index = partition.name.partition.0;
    let version = (epoch.0, end.0);
    if known.get(&index).is_some_and(|known| known.version > version) {
        return false;
    }
    let Some(groups) = read() else { return false };
    let has_changed = known.get(&index).is_none_or(|known| known.groups != groups);
    known.insert(index, SavedOffsets { version, groups });
    has_changed
}

/// Returns the start offsets of a shard's share partitions in tiered topics.
fn share_starts(states: &ShareStates, is_tiered: impl Fn(TopicId) -> bool) -> restore::Groups {
    let mut all = restore::Groups::new();
    for (key, state) in &states.state().partitions {
        if is_tiered(key.topic) && state.start_offset != Offset::NONE {
            let partitions = all.entry(key.group.to_string()).or_default().entry(Id(key.topic)).or_default();
            partitions.insert(key.partition.0, SavedOffset(state.start_offset.0, String::new()));
        }
    }
    all
}

/// Returns a shard's offsets in the topics to which `tiered_id` gives an id.
fn committed(groups: &Groups, tiered_id: impl Fn(&str) -> Option<TopicId>) -> restore::Groups {
    let mut all = restore::Groups::new();
    for (group, offsets) in groups.state().groups_with_offsets() {
        let mut topics = SortedMap::<_, SortedMap<_, _>>::new();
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
    /// Returns the name under which this cluster saves; `None` if it saves nothing, or not yet.
    fn saving_name(&self) -> Option<String> {
        let is_due = self.setting(|tier| tier.save_interval_ms > 0)
            && self.remote.confirmed_store().is_some()
            && self.owns_bucket();
        if !is_due {
            return None;
        }
        let topic = self.metadata_topic()?;
        Some(format!("{}.{topic}", self.cluster.cluster_id))
    }
}
