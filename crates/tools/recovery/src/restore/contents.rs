//! Reads one cluster's data from a bucket: its saved state, and the manifests of each partition. If replicas have
//! uploaded diverging segments, one consistent sequence of them (a lineage) is chosen.

use std::sync::Arc;

use anyhow::{Context, Result, bail};
use chronik_admin::text::{counted, named, time};
use chronik_admin::tier::ENABLE_KEY;
use chronik_config::RegistryConfig;
use chronik_tier::bucket::{Bucket, Error, Listed};
use chronik_tier::restore::{self, Id, Restorable, Saved, SavedSchemas, SavedTopic};
use chronik_tier::{PartitionId, RemoteSegment, SegmentId};
use chronik_types::sorted::Entry;
use chronik_types::{Millis, Offset, PartitionIndex, SortedMap, SortedSet, TopicId};
use futures_util::{StreamExt, stream};

use super::{READS_MAX, Selection, Warnings};

/// The complete segments under one prefix.
type Listing = SortedMap<TopicId, Vec<Listed>>;

/// A topic to restore.
pub struct SourceTopic {
    pub id: TopicId,
    pub saved: SavedTopic,
    /// The partitions that have records or do not begin at 0.
    pub partitions: SortedMap<i32, Restorable>,
    /// The topic's own id, and the ids of the topics that it was restored from.
    pub origins: SortedSet<TopicId>,
}

/// What is to be restored.
pub struct Contents {
    pub prefix: Arc<str>,
    /// The cluster's saved state; `None` if the bucket has only segments, or with `--ignore-saved`.
    pub saved: Option<Saved>,
    pub topics: SortedMap<String, SourceTopic>,
    /// The ids of the topics that have segments in the bucket, or that any cluster's saved state lists as tiered.
    pub live: SortedSet<TopicId>,
    /// The schema registry; `None` if the cluster had none, or if it is not restored separately from the topics.
    pub registry: Option<SourceRegistry>,
}

/// The schema registry to restore.
pub struct SourceRegistry {
    pub topic: SavedTopic,
    /// The saved schemas; `None` if the registry's records did not reach the bucket.
    pub schemas: Option<SavedSchemas>,
}

/// Reads a bucket in repeated passes, and caches the manifests between them.
pub(super) struct Reader {
    bucket: Bucket,
    /// The saved state of each cluster. It is merged over all passes, so that a listing that misses an object cannot
    /// revert it to an older state.
    clusters: SortedMap<String, Saved>,
    /// The cluster that the first pass chose.
    chosen: Option<String>,
    manifests: SortedMap<SegmentId, RemoteSegment>,
}

impl Reader {
    pub(super) fn new(bucket: Bucket) -> Reader {
        Reader { bucket, clusters: SortedMap::new(), chosen: None, manifests: SortedMap::new() }
    }

    /// Makes one pass over the bucket. `target` is the id of the new cluster's `__remote_log_metadata` topic, and is
    /// used to ignore the state that the new cluster itself has saved.
    pub(super) async fn read(
        &mut self,
        selection: &Selection,
        target: Option<TopicId>,
        warnings: &mut Warnings,
    ) -> Result<Contents> {
        let saved = if selection.ignore_saved { None } else { self.saved(selection, target).await? };
        let prefix = Arc::clone(self.bucket.prefix());
        let names = &listed_names(selection, saved.as_ref());
        let mut listings = SortedMap::from([(Arc::clone(&prefix), list(&self.bucket, names).await?)]);
        let own = &listings[&prefix];
        let mut live: SortedSet<TopicId> = own.keys().copied().collect();
        let all = self.clusters.values().flat_map(|saved| &saved.topics.all);
        live.extend(all.filter(|(_, topic)| topic.is_tiered).map(|(id, _)| id.0));
        let mut found = match &saved {
            Some(saved) => {
                self.report_unsaved(own, warnings);
                saved.topics.all.clone()
            }
            None => guess_topics(own, warnings),
        };
        let registry = match &saved {
            Some(saved) => self.registry(saved, selection).await?,
            None => None,
        };
        // The registry's topic is restored from the saved copy of its records. Treat it as an ordinary topic only if
        // there is no such copy and it is tiered.
        let name = saved.as_ref().map(schemas_topic);
        let has_copy = registry.as_ref().is_some_and(|registry| registry.schemas.is_some());
        found.retain(|_, topic| {
            name != Some(&topic.name) || (topic.is_tiered && !has_copy && !selection.skip_schemas)
        });
        let registry = registry.filter(|registry| has_copy || !registry.topic.is_tiered);
        let mut topics = SortedMap::new();
        let mut known = std::mem::take(&mut self.manifests);
        for (id, mut topic) in found.into_iter().filter(|(_, topic)| selection.includes(&topic.name)) {
            let mut of_topic = SourceTopic::new(id.0);
            if topic.is_tiered {
                let starts = saved.as_ref().and_then(|saved| saved.partitions.get(&id));
                let mut sources = SortedMap::from([(id.0, Arc::clone(&prefix))]);
                for ancestor in starts.into_iter().flat_map(SortedMap::values).flat_map(|one| &one.ancestors)
                {
                    sources.insert(ancestor.topic_id.0, ancestor.prefix.as_str().into());
                }
                let mut lineages = SortedMap::new();
                for (source, prefix) in sources {
                    let bucket = self.bucket.with_prefix(&prefix);
                    let listing = match listings.entry(prefix) {
                        Entry::Occupied(entry) => entry.into_mut(),
                        Entry::Vacant(entry) => entry.insert(list(&bucket, names).await?),
                    };
                    let listed = listing.get(&source).map_or(&[][..], Vec::as_slice);
                    for (index, segments) in self
                        .describe(
                            &bucket,
                            listed,
                            &mut known,
                            selection.accept_holes.then_some(&mut *warnings),
                        )
                        .await?
                    {
                        lineages.insert((source, index), restore::choose_in(&bucket, &segments).await?);
                    }
                    of_topic.origins.insert(source);
                }
                of_topic.join(&prefix, &topic.name, saved.as_ref(), lineages);
            }
            let highest =
                of_topic.partitions.last_key_value().map_or(0, |(index, _)| index.saturating_add(1));
            topic.partitions = topic.partitions.max(highest);
            topics.insert(topic.name.clone(), SourceTopic { saved: topic, ..of_topic });
        }
        Ok(Contents { prefix, saved, topics, live, registry })
    }

    async fn registry(&self, saved: &Saved, selection: &Selection) -> Result<Option<SourceRegistry>> {
        if selection.skip_schemas {
            return Ok(None);
        }
        let Some(cluster) = &self.chosen else { return Ok(None) };
        let schemas = SavedSchemas::load(&self.bucket, cluster).await;
        let schemas = schemas.context("read the saved schemas (--skip-schemas restores without them)")?;
        let name = schemas_topic(saved);
        let topic = saved.topics.all.values().find(|topic| topic.name == name).cloned();
        // The first schema may be saved before the list of topics includes the registry's topic. Then assume default
        // settings.
        let unlisted = || SavedTopic { name: name.to_owned(), ..SavedTopic::default() };
        let topic = topic.or_else(|| schemas.is_some().then(unlisted));
        Ok(topic.map(|topic| SourceRegistry { topic, schemas }))
    }

    async fn saved(&mut self, selection: &Selection, target: Option<TopicId>) -> Result<Option<Saved>> {
        let loaded = restore::load(&self.bucket).await;
        for (cluster, saved) in loaded.context("read the saved state (--ignore-saved restores without it)")? {
            self.clusters.entry(cluster).or_default().merge(saved);
        }
        if self.chosen.is_none() {
            let own = target.map(|id| format!(".{id}"));
            let is_other = |name: &&String| own.as_ref().is_none_or(|own| !name.ends_with(own));
            let others: Vec<&String> = self.clusters.keys().filter(is_other).collect();
            let wanted = selection.cluster.as_deref().unwrap_or_default();
            let fitting: Vec<&String> =
                others.iter().copied().filter(|name| name.starts_with(wanted)).collect();
            if fitting.len() > 1 || (fitting.is_empty() && selection.cluster.is_some()) {
                let line = |name: &String| {
                    let Saved { time: at, topics, .. } = &self.clusters[name];
                    format!(
                        "\n  {name}  {}, saved {}",
                        counted(topics.all.len(), "topic"),
                        time::format(Millis(*at))
                    )
                };
                let lines: String = others.iter().copied().map(line).collect();
                bail!(
                    "the bucket has the state of {}; choose one with --cluster{lines}",
                    counted(others.len(), "cluster")
                );
            }
            self.chosen = fitting.first().copied().cloned();
        }
        Ok(self.chosen.as_ref().map(|name| self.clusters[name].clone()))
    }

    fn report_unsaved(&self, listing: &Listing, warnings: &mut Warnings) {
        let partitions =
            self.clusters.values().flat_map(|saved| saved.partitions.values()).flat_map(SortedMap::values);
        let ancestors: SortedSet<_> =
            partitions.flat_map(|one| &one.ancestors).map(|one| one.topic_id.0).collect();
        let is_saved = |id: TopicId| {
            ancestors.contains(&id) || self.clusters.values().any(|saved| saved.topic(id).is_some())
        };
        let unsaved = listing.iter().filter(|(id, _)| !is_saved(**id));
        let names: Vec<String> =
            unsaved.map(|(_, segments)| segments[0].partition.topic.to_string()).collect();
        if !names.is_empty() {
            warnings.add(format!(
                "not restored, because they were deleted, created at the last moment, or written by another cluster: \
                 segments of {}. --ignore-saved with --topic restores them",
                named(&names)
            ));
        }
    }

    /// Reads the manifests of the `listed` segments, except those cached in `known`, and groups the segments by
    /// partition. A damaged manifest is an error if `warnings` is `None`. Otherwise it is skipped with a warning.
    async fn describe(
        &mut self,
        bucket: &Bucket,
        listed: &[Listed],
        known: &mut SortedMap<SegmentId, RemoteSegment>,
        mut warnings: Option<&mut Warnings>,
    ) -> Result<SortedMap<PartitionIndex, Vec<RemoteSegment>>> {
        let reads = listed.iter().map(|one| {
            let known = known.remove(&one.id);
            async move {
                match known {
                    Some(segment) => Ok(segment),
                    None => bucket.describe(one).await.map(|described| described.segment),
                }
            }
        });
        let mut reads = stream::iter(reads).buffer_unordered(READS_MAX);
        let mut partitions: SortedMap<_, Vec<_>> = SortedMap::new();
        while let Some(read) = reads.next().await {
            match read {
                Ok(segment) => {
                    self.manifests.insert(segment.id, segment.clone());
                    partitions.entry(segment.partition.index).or_default().push(segment);
                }
                // The source cluster has deleted the segment since the listing.
                Err(Error::Missing(_)) => {}
                Err(error @ Error::Damaged { .. }) => match &mut warnings {
                    Some(warnings) => warnings.add(format!("a segment is left out: {error}")),
                    None => bail!("{error}. Put it back, or restore without it: --accept-holes"),
                },
                Err(error) => return Err(error).context("read a manifest"),
            }
        }
        Ok(partitions)
    }
}

impl SourceTopic {
    fn new(id: TopicId) -> SourceTopic {
        SourceTopic {
            id,
            saved: SavedTopic::default(),
            partitions: SortedMap::new(),
            origins: SortedSet::new(),
        }
    }

    /// Fills `self.partitions` from the lineages of this topic and of the topics that it was restored from.
    fn join(
        &mut self,
        prefix: &Arc<str>,
        name: &str,
        saved: Option<&Saved>,
        mut lineages: SortedMap<(TopicId, PartitionIndex), Vec<RemoteSegment>>,
    ) {
        let mut indexes: SortedSet<_> = lineages.keys().map(|(_, index)| *index).collect();
        let started = saved.and_then(|saved| saved.partitions.get(&Id(self.id)));
        indexes.extend(started.into_iter().flat_map(SortedMap::keys).map(|index| PartitionIndex(*index)));
        for index in indexes {
            let mut take = |id| lineages.remove(&(id, index)).unwrap_or_default();
            let mut parts = vec![(Arc::clone(prefix), take(self.id), Offset(i64::MAX))];
            for one in
                saved.and_then(|saved| saved.partition(self.id, index)).iter().flat_map(|one| &one.ancestors)
            {
                parts.push((one.prefix.as_str().into(), take(one.topic_id.0), Offset(one.end)));
            }
            let id = PartitionId { topic: name.into(), topic_id: self.id, index };
            let start = saved.and_then(|saved| saved.start(self.id, index, &parts[0].1));
            let found = Restorable::new((prefix, &id), &parts, start);
            self.partitions.extend((found.end > Offset::ZERO).then_some((index.0, found)));
        }
    }
}

fn schemas_topic(saved: &Saved) -> &str {
    saved.topics.schemas_topic.as_deref().unwrap_or(RegistryConfig::DEFAULT_TOPIC)
}

/// Returns the selected topics' names, including their names before an undelete. Returns nothing if all are selected.
fn listed_names(selection: &Selection, saved: Option<&Saved>) -> Vec<String> {
    let former = saved.into_iter().flat_map(|saved| {
        let is_selected =
            |id: &Id| saved.topic(id.0).is_some_and(|topic| selection.topic.contains(&topic.name));
        let partitions =
            saved.partitions.iter().filter(move |(id, _)| is_selected(id)).flat_map(|(_, all)| all.values());
        partitions.flat_map(|one| &one.ancestors).map(|ancestor| &ancestor.topic)
    });
    selection.topic.iter().chain(former).cloned().collect()
}

async fn list(bucket: &Bucket, names: &[String]) -> Result<Listing> {
    let names: SortedSet<Option<&str>> = names.iter().map(|name| Some(name.as_str())).collect();
    let mut listing = Listing::new();
    for name in if names.is_empty() { SortedSet::from([None]) } else { names } {
        let segments = bucket.list(name).await.context("list the bucket")?.segments;
        for segment in segments.into_iter().filter(|segment| segment.is_complete) {
            listing.entry(segment.partition.topic_id).or_default().push(segment);
        }
    }
    Ok(listing)
}

/// Infers the topics of a bucket without saved state. If several topics have the same name, the one with the latest
/// upload wins.
fn guess_topics(listing: &Listing, warnings: &mut Warnings) -> SortedMap<Id, SavedTopic> {
    let mut by_name: SortedMap<&str, Vec<_>> = SortedMap::new();
    for (id, segments) in listing {
        let modified =
            segments.iter().flat_map(|segment| &segment.objects).map(|object| object.modified).max();
        by_name.entry(&segments[0].partition.topic).or_default().push((modified, *id));
    }
    if !listing.is_empty() {
        warnings.add(
            "only the segments are used, without saved state: topics get default settings and retention.ms=-1, \
             partitions above the last with segments are missing, deleted records and topics return if their segments \
             are still there, and no group gets offsets. No schemas are restored either: if records name any, \
             import them with their ids before anything else is registered, or they will be decoded wrongly",
        );
    }
    let settings = [(ENABLE_KEY, "true"), ("retention.ms", "-1"), ("retention.bytes", "-1")];
    let settings = SortedMap::from(settings.map(|(key, value)| (key.to_owned(), value.to_owned())));
    let topics = by_name.into_iter().filter_map(|(name, found)| {
        let (_, id) = found.iter().max()?;
        if found.len() > 1 {
            warnings
                .add(format!("{} topics were named {name}; taking the latest, with id {id}", found.len()));
        }
        let name = name.to_owned();
        let settings = settings.clone();
        Some((
            Id(*id),
            SavedTopic {
                name,
                partitions: 1,
                replication_factor: None,
                is_tiered: true,
                settings,
                table_origin: None,
            },
        ))
    });
    topics.collect()
}
