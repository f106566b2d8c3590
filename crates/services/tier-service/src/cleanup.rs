//! Deletes objects: those of segments whose deletion has begun, and all those of a topic that is gone, or whose tiering
//! was switched off with `remote.log.delete.on.disable`.
//!
//! One broker per partition of `__remote_log_metadata` does this for all the segments recorded there, even if their own
//! partitions have no leader or replica left. It never lists the bucket, and deletes only segments in the catalog.
//! Deletion is idempotent, so two brokers may overlap.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use chronik_broker_core::replicas::replication::Key;
use chronik_broker_core::supervisor::{Context, Problem};
use chronik_metadata::cluster::{ClusterState, ConfigResource};
use chronik_metadata::image::MetadataImage;
use chronik_tier::{METADATA_TOPIC, PartitionId, RemoteSegment, SegmentId, SegmentState, TopicMetrics};
use chronik_types::permit::Reason;
use chronik_types::{NodeId, Offset, PartitionIndex, SortedMap, SortedSet, TopicId};
use futures_util::{StreamExt, stream};

use super::catalogs::RECORDS_MAX;
use super::{Failure, Tiering, is_chronik, is_tiered};

/// The most segments that are deleted before the cluster's metadata is checked again.
const ROUND_MAX: usize = 1024;
/// A round ends after this many failures.
const FAILURES_MAX: usize = 16;

#[derive(Default)]
struct Cleanup {
    /// The loaded catalogs, each with whether this broker is responsible for it.
    catalogs: SortedMap<PartitionIndex, bool>,
    /// The topics in those catalogs, each with whether its segments were to be kept at the metadata offset `checked`.
    topics: SortedMap<TopicId, bool>,
    checked: Offset,
    /// The topics whose deletion this broker has seen. They stay here until their segments are deleted.
    deleted: SortedSet<TopicId>,
    /// The partitions that may have something to delete.
    pending: SortedSet<Key>,
    /// The segments whose deletion has begun, each with the elapsed time at which that was noticed.
    noticed: SortedMap<SegmentId, Duration>,
    /// The segments whose objects could not be deleted, each with the elapsed time of the next attempt.
    postponed: SortedMap<SegmentId, Duration>,
    /// The partitions in which a deletion has failed, each with the elapsed time of the next attempt. Their segments
    /// come last in a round, so that they cannot end it with `FAILURES_MAX` failures before the others have had their
    /// turn.
    failing: SortedMap<Key, Duration>,
    /// The metrics of the topics that have segments awaiting deletion.
    lagging: SortedMap<Arc<str>, Arc<TopicMetrics>>,
}

pub(super) async fn run(tiering: Arc<Tiering>, context: Context) -> Result<Infallible, Problem> {
    let mut cleanup = Cleanup::default();
    let mut failures = 0;
    loop {
        cleanup.find_pending(&tiering);
        let round = cleanup.round(&tiering).await;
        crate::report(&context.monitor, "deleting", round.as_ref().err());
        let pause = match round {
            Ok(is_full) => {
                failures = 0;
                if is_full { Duration::ZERO } else { tiering.tick() }
            }
            Err(_) => {
                failures += 1;
                tiering.backoff(failures)
            }
        };
        tiering.env().sleep(pause).await;
    }
}

impl Cleanup {
    /// Notes the partitions whose segments have changed, whose topic has gone, or whose catalog is new to this broker.
    fn find_pending(&mut self, tiering: &Tiering) {
        let image = tiering.cluster.image();
        let mut changed = std::mem::take(&mut tiering.catalogs.lock().changed);
        let mut must_scan = false;
        let checked = std::mem::replace(&mut self.checked, image.end);
        if checked != image.end {
            for (id, was_wanted) in &mut self.topics {
                let is_wanted = tiering.is_wanted(&image, *id);
                if chronik_types::planted!(KeepLeaderlessObjects)
                    && image.state.brokers().any(|broker| broker.fenced || broker.epoch.0 >= checked.0)
                    && image.state.topic(*id).is_none()
                {
                    continue;
                }
                must_scan |= std::mem::replace(was_wanted, is_wanted) && !is_wanted;
            }
            let is_gone = |id: &TopicId| image.state.topic(*id).is_none() && !image.state.is_kept(*id);
            self.deleted.extend(self.topics.keys().copied().filter(is_gone));
            self.topics.retain(|id, _| !is_gone(id));
        }
        let known = std::mem::take(&mut self.catalogs);
        let metadata = image.state.topic_named(METADATA_TOPIC);
        for (&at, partition) in metadata.iter().flat_map(|topic| topic.partitions.iter()) {
            let is_own = responsible(&image.state, at, partition.leader) == Some(tiering.cluster.node_id());
            tiering.remote.followed(at, |followed| {
                if followed.current_at.is_some() {
                    self.catalogs.insert(at, is_own);
                    if must_scan || known.get(&at) != Some(&is_own) {
                        changed.extend(followed.catalog.partitions().map(|(id, _)| (id.topic_id, id.index)));
                    }
                }
            });
        }
        for (topic_id, index) in changed {
            let at = tiering.remote.place(topic_id, index);
            if image.state.topic(topic_id).is_some() || image.state.is_kept(topic_id) {
                self.topics.entry(topic_id).or_insert_with(|| tiering.is_wanted(&image, topic_id));
            }
            if self.catalogs.get(&at) == Some(&true) {
                self.pending.insert((topic_id, index));
            }
            if image.state.topic(topic_id).is_none() {
                tiering.remote.update(at, |followed| followed.catalog.forget(topic_id, index));
            }
        }
        self.pending.retain(|&(topic_id, index)| {
            self.catalogs.get(&tiering.remote.place(topic_id, index)) == Some(&true)
        });
        self.deleted.retain(|id| {
            self.pending.range((*id, PartitionIndex(0))..).next().is_some_and(|key| key.0 == *id)
        });
    }

    /// Does some of the pending work. Returns whether there may be more to do at once.
    async fn round(&mut self, tiering: &Tiering) -> Result<bool, Failure> {
        let condemned = self.condemn_unwanted(tiering).await;
        let permitted = |(segment, metrics): (Arc<RemoteSegment>, _)| {
            Some((tiering.permit(Reason::Begun, &segment)?, segment, metrics))
        };
        let due: Vec<_> = self.due(tiering).into_iter().filter_map(permitted).collect();
        let is_full = due.len() == ROUND_MAX;
        if !due.is_empty() {
            // Check the store's id first. A deletion in the wrong store would succeed, and the real objects would stay
            // for ever.
            tiering.confirm_store().await?;
        }
        let deletions = due.into_iter().map(|(permit, segment, metrics)| async move {
            assert_eq!(
                segment.state,
                SegmentState::DeleteStarted,
                "objects go only after the catalog says so"
            );
            metrics.delete_requests.inc();
            let deleted = tiering.remote.bucket.delete(&segment, &permit).await;
            (segment, deleted.inspect_err(|_| _ = metrics.delete_errors.inc()))
        });
        let deletions: Vec<_> = deletions.collect();
        let mut deletions =
            stream::iter(deletions).buffer_unordered(tiering.setting(|tier| tier.deletions_max) as usize);
        let mut deleted = SortedMap::<PartitionId, Vec<_>>::new();
        let mut failures = 0;
        // Continue after a failure, so that one undeletable object does not block the others. Stop after several, since
        // the store may be down.
        while failures < FAILURES_MAX
            && let Some((segment, outcome)) = deletions.next().await
        {
            match outcome {
                Ok(()) => deleted.entry(segment.partition.clone()).or_default().push(segment),
                Err(error) => {
                    self.postponed
                        .insert(segment.id, tiering.env().elapsed() + 2 * tiering.backoff(u32::MAX));
                    let key = (segment.partition.topic_id, segment.partition.index);
                    self.failing.insert(key, tiering.env().elapsed() + tiering.backoff(u32::MAX));
                    let what = format_args!("deleting a remote segment of {}", segment.partition);
                    tiering.warn(what, &Failure::Store(error));
                    failures += 1;
                }
            }
        }
        drop(deletions);
        let mut outcome = condemned;
        for some in deleted.values().flat_map(|segments| segments.chunks(RECORDS_MAX / 2)) {
            let mut records = Vec::new();
            for segment in some {
                // Kafka brokers ignore the record that abandons an upload, so they need a `DeleteStarted` before
                // `DeleteFinished`.
                let is_abandoned = tiering.was_finished(segment) == Some(false);
                records.extend(is_abandoned.then(|| tiering.update(segment, SegmentState::DeleteStarted)));
                records.push(tiering.update(segment, SegmentState::DeleteFinished));
            }
            outcome = tiering.write(&records).await.and(outcome);
        }
        outcome.map(|()| is_full && failures == 0)
    }

    /// Begins the deletion of all segments of the topics for which [`Tiering::is_wanted`] is false, oldest first.
    async fn condemn_unwanted(&self, tiering: &Tiering) -> Result<(), Failure> {
        let image = tiering.cluster.image();
        let mut unwanted = Vec::new();
        for &(topic_id, index) in self.pending.iter().filter(|(id, _)| !tiering.is_wanted(&image, *id)) {
            let standing = tiering.remote.with(topic_id, index, |segments| {
                let begun =
                    segments.unfinished().filter(|segment| segment.state == SegmentState::CopyStarted);
                segments.finished().chain(begun).take(RECORDS_MAX).cloned().collect::<Vec<_>>()
            });
            unwanted.extend(standing.filter(|segments| !segments.is_empty()));
        }
        for segments in unwanted {
            // Check again with the controller's current image. This broker's image may not yet show that the topic was
            // just created, or that tiering was just enabled again.
            let image = tiering.cluster.current_image().await;
            let image = image.map_err(|code| Failure::Other(format!("the controller answers {code}")))?;
            let id = segments[0].partition.topic_id;
            let reason = match image.state.topic(id) {
                Some(_) => Reason::NotTiered,
                None if self.deleted.contains(&id) => Reason::KeepingEnded,
                None => Reason::UnknownTopic,
            };
            if !tiering.is_wanted(&image, id) {
                tiering.delete(reason, &segments).await?;
            }
        }
        Ok(())
    }

    /// Returns the segments whose objects may be deleted now, and forgets the partitions that have nothing to wait for.
    fn due(&mut self, tiering: &Tiering) -> Vec<(Arc<RemoteSegment>, Arc<TopicMetrics>)> {
        let image = tiering.cluster.image();
        let now = tiering.env().elapsed();
        let settle = tiering.settle();
        let noticed = std::mem::take(&mut self.noticed);
        let mut due = Vec::new();
        self.postponed.retain(|_, until| *until > now);
        let mut retries = Vec::new();
        let mut lags = SortedMap::<Arc<str>, (i64, i64)>::new();
        self.pending.retain(|&(topic_id, index)| {
            let is_wanted = tiering.is_wanted(&image, topic_id);
            let resumes = self.failing.get(&(topic_id, index)).copied();
            let due = if resumes.is_some() { &mut retries } else { &mut due };
            let stays = tiering.remote.with(topic_id, index, |segments| {
                let mut stays = !is_wanted && !segments.is_empty();
                for segment in
                    segments.unfinished().filter(|segment| segment.state == SegmentState::DeleteStarted)
                {
                    let since = noticed.get(&segment.id).copied().unwrap_or(now);
                    self.noticed.insert(segment.id, since);
                    let (count, bytes) = lags.entry(Arc::clone(&segment.partition.topic)).or_default();
                    *count += 1;
                    *bytes += i64::from(segment.size_bytes);
                    stays = true;
                    // Wait for `chronik.tier.settle.ms` if the upload never finished, since its writes may still land,
                    // or if a Kafka broker began the deletion, since it deletes the objects itself.
                    let is_settled =
                        segments.finish(segment.id).is_some() && is_chronik(&image.state, segment.broker);
                    if (is_settled || now >= since + settle)
                        && due.len() < ROUND_MAX
                        && resumes.is_none_or(|resumes| resumes <= now)
                        && !self.postponed.contains_key(&segment.id)
                    {
                        due.push(Arc::clone(segment));
                    }
                }
                stays
            });
            stays == Some(true)
        });
        self.failing.retain(|key, _| self.pending.contains(key));
        due.extend(retries);
        due.truncate(ROUND_MAX);
        for topic in lags.keys() {
            self.lagging.entry(Arc::clone(topic)).or_insert_with(|| tiering.remote.metrics.topic(topic));
        }
        self.lagging.retain(|topic, metrics| {
            let (count, bytes) = lags.get(topic).copied().unwrap_or_default();
            metrics.delete_lag_segments.set(count);
            metrics.delete_lag_bytes.set(bytes);
            count > 0 || image.state.topic_named(topic).is_some()
        });
        due.into_iter()
            .map(|segment| (Arc::clone(&segment), Arc::clone(&self.lagging[&segment.partition.topic])))
            .collect()
    }
}

/// Returns the broker that cleans up for a partition of the metadata topic: its leader, unless that is Kafka.
fn responsible(state: &ClusterState, at: PartitionIndex, leader: NodeId) -> Option<NodeId> {
    if leader == NodeId::NONE || is_chronik(state, leader) {
        return Some(leader);
    }
    let able = || state.brokers().filter(|broker| broker.is_active() && is_chronik(state, broker.id));
    able().nth((at.0 as usize).checked_rem(able().count())?).map(|broker| broker.id)
}

impl Tiering {
    /// Whether a topic's remote segments are to stay. They are deleted when a deleted topic can no longer be undeleted,
    /// or when tiering is switched off with `remote.log.delete.on.disable`.
    fn is_wanted(&self, image: &MetadataImage, id: TopicId) -> bool {
        let Some(topic) = image.state.topic(id) else { return image.state.is_kept(id) };
        let overrides = image.state.config(&ConfigResource::topic(topic.name.clone()));
        overrides.is_none_or(is_tiered)
            || !self.cluster.topic_config(image, &topic.name).remote_delete_on_disable
    }

    /// Returns whether a segment's upload was ever finished, or `None` if the catalog does not have the segment.
    fn was_finished(&self, segment: &RemoteSegment) -> Option<bool> {
        let PartitionId { topic_id, index, .. } = segment.partition;
        self.remote
            .with(topic_id, index, |all| all.get(segment.id).map(|_| all.finish(segment.id).is_some()))
            .flatten()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::cluster;

    #[test]
    fn the_leader_of_a_catalog_cleans_up_unless_it_is_kafka() {
        let state = cluster(&[1, 2, 3], &[4], &[2]);
        let cleaner = |at, leader| responsible(&state, PartitionIndex(at), leader);
        assert_eq!(cleaner(0, NodeId(3)), Some(NodeId(3)));
        assert_eq!(cleaner(0, NodeId::NONE), Some(NodeId::NONE));
        // Kafka's partitions are dealt out to the Chronik brokers that are not fenced.
        assert_eq!([0, 1, 2].map(|at| cleaner(at, NodeId(4))), [1, 3, 1].map(|id| Some(NodeId(id))));
    }

    #[test]
    fn nobody_cleans_up_for_kafka_while_all_chronik_brokers_are_fenced() {
        assert_eq!(responsible(&cluster(&[1], &[4], &[1]), PartitionIndex(0), NodeId(4)), None);
    }
}
