//! The bucket's part in a recovery of the quorum (docs/design/quorum-recovery.md#the-bucket).
//!
//! The bucket is one more replica of a tiered partition, and may be the most complete one. So before a broker reports its
//! log for the election, it makes the catalog agree with the bucket, and lets the log catch up with it. The partition
//! has no leader meanwhile, so nothing is uploaded or appended.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use chronik_broker_core::supervisor::{Context, Problem};
use chronik_calls::deletion::Pending;
use chronik_metadata::cluster::{ClusterState, ConfigResource};
use chronik_replica::partition::{Partition, PendingTruncation, persist_starts};
use chronik_replica::truncation::truncate_together;
use chronik_runtime::wait::unless;
use chronik_tier::restore::{self, InBucket, Rebuild, Saved, Survey, choose_in};
use chronik_tier::{Lineage, PartitionId, RemoteSegment, SegmentState, Segments};
use chronik_types::permit::{Deletion, Extent, Reason};
use chronik_types::{LeaderEpoch, NodeId, Offset, PartitionIndex, SortedSet, TopicId};

use super::catalogs::RECORDS_MAX;
use super::{Failure, Tiering, deletion, is_tiered};

/// How long a review waits for the bucket.
const REVIEW_TIMEOUT: Duration = Duration::from_secs(5);

/// Compares this broker's tiered replicas with the bucket, for as long as partitions await their election.
pub(super) async fn run(tiering: Arc<Tiering>, context: Context) -> Result<Infallible, Problem> {
    let mut failures = 0;
    loop {
        let image = tiering.cluster.image();
        let awaiting = image.state.leaderless().filter(|(.., it)| it.rare.awaits_recovery);
        let keys: Vec<_> = awaiting.map(|(topic, index, _)| (topic.id, index)).collect();
        drop(image);
        let uncompared = keys.iter().filter(|key| tiering.replicas.awaits_bucket(**key));
        let partitions: Vec<_> =
            uncompared.filter_map(|(id, index)| tiering.replicas.partitions.get(*id, *index)).collect();
        let failure = tiering.compare_all(&partitions).await.err().filter(|it| !matches!(it, Failure::Stale));
        failures = if failure.is_some() { failures + 1 } else { 0 };
        let remedy = "tiered partitions get no leader until the bucket can be read and __remote_log_metadata takes writes; \
                      if its replicas are lost, lower its min.insync.replicas";
        context.monitor.report("comparing", failure.map(|failure| Problem::new(failure, remedy)));
        if keys.is_empty() {
            return std::future::pending().await;
        }
        tiering.env().sleep(if failures == 0 { tiering.tick() } else { tiering.backoff(failures) }).await;
    }
}

impl Tiering {
    /// Compares partitions, which come by topic. One that fails does not keep the others waiting.
    async fn compare_all(self: &Arc<Self>, partitions: &[Arc<Partition>]) -> Result<(), Failure> {
        if partitions.is_empty() {
            return Ok(());
        }
        // An empty mount point would make every segment seem gone.
        self.confirm_store().await?;
        let (saved, shared) = self.load_saved().await?;
        let mut outcome = Ok(());
        for of_topic in partitions.chunk_by(|one, next| one.topic_id == next.topic_id) {
            let id = restore::Id(of_topic[0].topic_id);
            let starts = saved.partitions.get(&id).map(|starts| (id, starts.clone()));
            let of_saved = Saved { partitions: starts.into_iter().collect(), ..Saved::default() };
            let mut survey = Survey::new(&self.remote.bucket, true, of_saved);
            survey.is_shared = shared.contains(&id.0);
            for partition in of_topic {
                let key = (partition.topic_id, partition.name.partition);
                let saved_start = saved.partition(key.0, key.1).map_or(Offset::ZERO, |it| Offset(it.start));
                match self.compare(&mut survey, partition, saved_start).await {
                    Ok(()) => self.remote.set_compared(key),
                    Err(failure) => outcome = Err(failure),
                }
            }
            for error in &survey.damaged {
                tracing::warn!(%error, "a remote segment is left out");
            }
        }
        outcome
    }

    /// Returns what this cluster has saved, also under an earlier catalog, and the topics that other clusters tier under
    /// the same prefix. A mirror's topic has its source's id.
    async fn load_saved(&self) -> Result<(Saved, SortedSet<TopicId>), Failure> {
        let own = format!("{}.", self.cluster.cluster_id);
        let mut all = Saved::default();
        let mut shared = SortedSet::new();
        for (name, saved) in restore::load(&self.remote.bucket).await? {
            if name.starts_with(&own) {
                all.merge(saved);
            } else {
                shared.extend(saved.topics.all.iter().filter(|(_, it)| it.is_tiered).map(|(id, _)| id.0));
            }
        }
        Ok((all, shared))
    }

    async fn compare(
        &self,
        survey: &mut Survey<'_>,
        partition: &Arc<Partition>,
        saved_start: Offset,
    ) -> Result<(), Failure> {
        let id = id_of(partition);
        let local = partition.log_end().ok_or(Failure::Stale)?;
        let start = local.start.max(saved_start);
        self.update_catalog(survey, &id, start).await?;

        let finished = |all: &Segments| {
            all.finished().filter(|one| one.end > start).map(|one| (**one).clone()).collect()
        };
        let finished: Vec<_> = self.remote.with(id.topic_id, id.index, finished).ok_or(Failure::Stale)?;
        let chosen = choose_in(&self.remote.bucket, &finished).await?;
        let is_more_complete = |last: &&RemoteSegment| match last.epochs.last() {
            Some(&(epoch, _)) if epoch != LeaderEpoch::NONE && local.epoch != LeaderEpoch::NONE => {
                (epoch, last.end) > (local.epoch, local.offset)
            }
            _ => last.end > local.offset,
        };
        let last = chosen.last().filter(is_more_complete);
        let trimmed = Arc::clone(partition);
        let trim = move || trimmed.trim(Reason::LeaderStart, start).then(|| persist_starts(&[trimmed]));
        self.cluster.run_maintenance(trim).await;
        if last.is_none() && start <= local.offset {
            return Ok(());
        }
        // Segments are uploaded in order, so those before the first have expired.
        let offsets = last.map_or(start..start, |last| start.max(chosen[0].start)..last.end);
        let remote = self.remote_part(offsets, last).await?;
        let to = self.end_of_agreement(
            partition,
            &Lineage { epochs: remote.epochs.clone(), start, end: remote.end },
        )?;
        let epoch = partition.leader_epoch();
        let replicas = Arc::clone(&self.replicas);
        let partition = Arc::clone(partition);
        let now = self.env().now();
        let catch_up = move || {
            if to < local.offset {
                let reason = "the bucket has later records, and lacks these";
                let pending = PendingTruncation { epoch, leader: NodeId::NONE, to, reason };
                truncate_together(&replicas.checkpoints, &[(Arc::clone(&partition), pending)], now)
                    .remove(0)?;
            }
            let end = partition.with_log(|log, _| log.end_offset()).filter(|end| *end <= to);
            end.map_or(Ok(false), |end| partition.start_behind(epoch, end, &remote, now))
        };
        if !self.cluster.run_maintenance(catch_up).await? {
            return Err(Failure::Stale);
        }
        tracing::info!(partition = %id, end = %local.offset, "the bucket is ahead of the log, which continues behind it");
        Ok(())
    }

    /// Returns the first local offset whose record is neither deleted nor part of the `remote` lineage in the bucket.
    fn end_of_agreement(&self, partition: &Partition, remote: &Lineage) -> Result<Offset, Failure> {
        let log = partition.with_log(|log, _| (Lineage::of(log), log.local_start_offset()));
        let (local, local_start) = log.ok_or(Failure::Stale)?;
        let agreed = self.remote.with(partition.topic_id, partition.name.partition, |segments| {
            let mut at = local_start.max(remote.start);
            while let Some((own, other)) = segments.find(&local, at).zip(segments.find(remote, at))
                && own.segment.id == other.segment.id
            {
                at = own.end.min(other.end);
            }
            at.min(local.end)
        });
        agreed.ok_or(Failure::Stale)
    }

    /// Enters the segments that the catalog lacks, and takes out those whose objects are gone. No object is deleted.
    async fn update_catalog(
        &self,
        survey: &mut Survey<'_>,
        id: &PartitionId,
        start: Offset,
    ) -> Result<(), Failure> {
        self.catch_up(id, self.env().elapsed()).await?;
        // An upload that the catalog has only begun is entered again, which finishes it.
        let settled = |all: &Segments| {
            let deleting = all.unfinished().filter(|one| one.state == SegmentState::DeleteStarted);
            all.finished().chain(deleting).map(|one| (**one).clone()).collect()
        };
        let known: Vec<_> = self.remote.with(id.topic_id, id.index, settled).ok_or(Failure::Stale)?;
        let InBucket { unknown, gone: unlisted } = survey.compare(id, &known, start).await?;
        let mut removals = Vec::new();
        for segment in known.iter().filter(|one| one.state == SegmentState::CopyFinished && one.end > start) {
            // A plugin of Kafka's may have put a segment under another prefix.
            if unlisted.contains(&segment.id) && !self.remote.bucket.has_segment(segment).await? {
                removals.push(segment.clone());
            }
        }
        let gone = removals.iter().map(|segment| segment.id).collect();
        let changes = Rebuild { removals, ..Rebuild::plan(start, &known, &gone, unknown) };
        let records: Vec<_> = changes.records(self.env().now()).collect();
        for pairs in records.chunks(RECORDS_MAX / 2) {
            self.write(&pairs.concat()).await?;
        }
        Ok(())
    }
}

/// Returns what retention would delete of the remote segments, and those that the recovered metadata does not serve.
pub(super) async fn pending_deletions(tiering: Arc<Tiering>) -> Pending {
    // The catalog may be as old as the metadata, or be set aside with the topics that it knows.
    let loaded = match unless(tiering.load_saved(), tiering.env().sleep(REVIEW_TIMEOUT)).await {
        Some(loaded) => loaded.map_err(|failure| failure.to_string()),
        None => Err("it does not answer".to_owned()),
    };
    let failure = loaded.as_ref().err().map(|why| format!("the bucket cannot be read: {why}"));
    let (saved, shared) = loaded.unwrap_or_default();
    let here = Arc::clone(&tiering);
    let ask = move || (here.ask_catalog(&saved), saved);
    let (mut pending, saved) = tiering.cluster.run_maintenance(ask).await;
    pending.unknown.extend(failure);
    let state = &tiering.cluster.image().state;
    for (id, topic) in saved.topics.all.iter().filter(|(_, topic)| topic.is_tiered) {
        let name = topic.name.as_str().into();
        if shared.contains(&id.0) {
            pending.unknown.push(format!(
                "another cluster tiers {name} under the same prefix, so segments that the catalog lacks are not served"
            ));
        }
        if let Some(reason) = unserved(state, id.0, PartitionIndex(0)) {
            pending.add([Deletion::of_topic(reason, &name, id.0)]);
            continue;
        }
        pending.add((1..topic.partitions).map(PartitionIndex).filter_map(|index| {
            let all = Deletion::of_topic(unserved(state, id.0, index)?, &name, id.0);
            Some(Deletion { extent: Extent::Offsets(index, Offset::ZERO..Offset::ZERO), ..all })
        }));
    }
    pending
}

impl Tiering {
    /// Blocks.
    fn ask_catalog(&self, saved: &Saved) -> Pending {
        let mut pending = Pending::default();
        let image = self.cluster.image();
        let mut unloaded = SortedSet::new();
        for partition in self.replicas.partitions.all() {
            let topic = &partition.settings().topic;
            let id = id_of(&partition);
            let expire = |log: &mut chronik_log::Log, _| {
                let bound = if topic.schedule.is_some() { log.retained_from() } else { log.end_offset() };
                Some((
                    log.start_offset(),
                    log.local_start_offset(),
                    self.plan_expiry(&id, topic, log, (bound, self.cluster.clocks.date(self.env())))?.starts,
                ))
            };
            if !topic.remote_storage {
                continue;
            }
            let Some((start, local_start, [(_, deleted), by_size, by_time])) =
                partition.with_log(expire).flatten()
            else {
                unloaded.insert(id.topic.clone());
                continue;
            };
            // While the recovered metadata did not tier the topic, its log began at the local records.
            let first = self.remote.with(id.topic_id, id.index, |all| Some(all.finished().next()?.start));
            let saved_start =
                saved.partition(id.topic_id, id.index).map_or(Offset::ZERO, |it| Offset(it.start));
            let from = first.flatten().map(|first| first.max(saved_start));
            let skipped = from.filter(|from| *from < start && start == local_start);
            pending.add(skipped.map(|from| partition.deletion(Reason::NotTiered, from..start)));
            let raised = [by_size, by_time].into_iter().filter(|(_, to)| *to > deleted);
            pending.add(raised.map(|(reason, to)| partition.deletion(reason, start..to)));
        }
        pending
            .unknown
            .extend(unloaded.iter().map(|topic| format!("it is loading the remote segments of {topic}")));
        let catalogs = image.state.topic_named(chronik_tier::METADATA_TOPIC);
        for &at in catalogs.iter().flat_map(|topic| topic.partitions.keys()) {
            self.remote.followed(at, |followed| {
                for (id, segments) in followed.catalog.partitions() {
                    let Some(reason) = unserved(&image.state, id.topic_id, id.index) else { continue };
                    let end = segments.finished().map(|segment| segment.end).max();
                    let all = segments.finished().next().zip(end);
                    pending.add(
                        all.map(|(first, end)| deletion(reason, &RemoteSegment { end, ..(**first).clone() })),
                    );
                }
            });
        }
        pending
    }
}

/// Returns why the metadata has no use for a partition's remote segments, if it has none.
fn unserved(state: &ClusterState, id: TopicId, index: PartitionIndex) -> Option<Reason> {
    let Some(topic) = state.topic(id).filter(|topic| topic.partition(index).is_some()) else {
        return (!state.is_kept(id)).then_some(Reason::UnknownTopic);
    };
    (!state.config(&ConfigResource::topic(topic.name.clone())).is_some_and(is_tiered))
        .then_some(Reason::NotTiered)
}

fn id_of(partition: &Partition) -> PartitionId {
    PartitionId {
        topic: partition.name.topic.clone(),
        topic_id: partition.topic_id,
        index: partition.name.partition,
    }
}
