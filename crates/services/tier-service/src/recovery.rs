//! The bucket's part in a recovery of the quorum (docs/design/quorum-recovery.md#the-bucket).
//!
//! The bucket is one more replica of a tiered partition, and may be the most complete one. So before a broker reports
//! its log for the election, it brings first the catalog and then the log up to date with the bucket. The partition has
//! no leader meanwhile, so nothing is uploaded or appended.

use std::convert::Infallible;
use std::sync::Arc;

use chronik_broker_core::supervisor::{Context, Problem};
use chronik_metadata::cluster::LogEnd;
use chronik_replica::partition::{Partition, PendingTruncation, persist_starts};
use chronik_replica::truncation::truncate_together;
use chronik_tier::restore::{self, InBucket, Rebuild, Saved, SavedPartition, Survey, choose_in};
use chronik_tier::{Lineage, PartitionId, RemoteSegment, SegmentState, Segments};
use chronik_types::permit::Reason;
use chronik_types::{LeaderEpoch, NodeId, Offset, SortedMap, SortedSet, TopicId};

use super::catalogs::RECORDS_MAX;
use super::{Failure, Tiering};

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
    /// Compares partitions with the bucket. They must be grouped by topic. One that fails does not keep the others
    /// waiting.
    async fn compare_all(self: &Arc<Self>, partitions: &[Arc<Partition>]) -> Result<(), Failure> {
        if partitions.is_empty() {
            return Ok(());
        }
        // Check the store's id first: with an empty mount point, every segment would seem to be gone.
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
                match self.compare(&mut survey, partition, saved.partition(key.0, key.1)).await {
                    Ok(()) => self.remote.set_compared(key),
                    Err(failure) => outcome = Err(failure),
                }
            }
            for error in &survey.damaged {
                tracing::warn!(%error, "skipping a damaged remote segment");
            }
        }
        outcome
    }

    /// Returns the state that this cluster has saved, also under an earlier `__remote_log_metadata` topic. Also returns
    /// the topics that other clusters tier under the same prefix, which can have our ids, since a mirrored topic has
    /// its source's id.
    async fn load_saved(&self) -> Result<(Saved, SortedSet<TopicId>), Failure> {
        Ok(Self::merge_saved(&self.cluster.cluster_id, restore::load(&self.remote.bucket).await?))
    }

    /// Merges the saved states of the cluster `cluster_id`, and collects the tiered topics of the other clusters.
    fn merge_saved(cluster_id: &str, catalogs: SortedMap<String, Saved>) -> (Saved, SortedSet<TopicId>) {
        let own = format!("{cluster_id}.");
        let mut all = Saved::default();
        let mut shared = SortedSet::new();
        let mut catalogs: Vec<_> = catalogs.into_iter().collect();
        catalogs.sort_by_key(|(_, saved)| saved.sequence);
        for (name, saved) in catalogs {
            if name.starts_with(&own) {
                // Take a topic's start offsets from the latest saved state that has the topic. An earlier one may have
                // those of a lost log.
                all.partitions.retain(|id, _| !saved.topics.all.contains_key(id));
                all.merge(saved);
            } else {
                shared.extend(saved.topics.all.iter().filter(|(_, it)| it.is_tiered).map(|(id, _)| id.0));
            }
        }
        (all, shared)
    }

    async fn compare(
        &self,
        survey: &mut Survey<'_>,
        partition: &Arc<Partition>,
        saved: Option<&SavedPartition>,
    ) -> Result<(), Failure> {
        if chronik_types::planted!(RecoverWithoutBucket) {
            return Ok(());
        }
        let id = id_of(partition);
        let local = partition.log_end().ok_or(Failure::Stale)?;
        let starts = partition.with_log(|log, _| {
            let epoch = log.epochs().last().map(|(epoch, _)| epoch.0);
            let own = SavedPartition { start: local.start.0, epoch, ..SavedPartition::default() };
            let saved = saved.cloned().unwrap_or_default();
            [own, SavedPartition { start: saved.start_in(log.epochs()).0, ..saved }]
        });
        let start = self.update_catalog(survey, &id, &starts.ok_or(Failure::Stale)?).await?;

        let finished = |all: &Segments| {
            all.finished().filter(|one| one.end > start).map(|one| (**one).clone()).collect()
        };
        let finished: Vec<_> = self.remote.with(id.topic_id, id.index, finished).ok_or(Failure::Stale)?;
        let chosen = choose_in(&self.remote.bucket, &finished).await?;
        let last = chosen.last().filter(|last| is_ahead(last, local));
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
            end.map_or(Ok(false), |end| partition.start_after_remote(epoch, end, &remote, now))
        };
        if !self.cluster.run_maintenance(catch_up).await? {
            return Err(Failure::Stale);
        }
        tracing::info!(partition = %id, end = %local.offset, "the object store has later records than the local log, \
            so the log now continues after the last remote segment");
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
            // The bucket ends before the local segments begin if the partition has started anew since they were written.
            at.min(local.end).min(remote.end)
        });
        agreed.ok_or(Failure::Stale)
    }

    /// Adds the bucket's unknown segments to the catalog, and removes those whose objects are gone. Deletes no object.
    /// Returns the log start offset: the higher of the replica's own and the saved one. Either may be that of a lost
    /// log, so each stops at the bucket's first record of a later epoch.
    async fn update_catalog(
        &self,
        survey: &mut Survey<'_>,
        id: &PartitionId,
        [own, saved]: &[SavedPartition; 2],
    ) -> Result<Offset, Failure> {
        self.catch_up(id, self.env().elapsed()).await?;
        // Treat an upload that the catalog lists as only started as unknown, so that it is added again as finished.
        let settled = |all: &Segments| {
            let deleting = all.unfinished().filter(|one| one.state == SegmentState::DeleteStarted);
            all.finished().chain(deleting).map(|one| (**one).clone()).collect()
        };
        let known: Vec<_> = self.remote.with(id.topic_id, id.index, settled).ok_or(Failure::Stale)?;
        let InBucket { unknown, gone: unlisted } =
            survey.compare(id, &known, Offset(own.start.max(saved.start))).await?;
        let epochs = known.iter().chain(&unknown).flat_map(|segment| &segment.epochs);
        let start = own.start_in(epochs.clone()).max(saved.start_in(epochs));
        let mut removals = Vec::new();
        for segment in known.iter().filter(|one| one.state == SegmentState::CopyFinished && one.end > start) {
            // Look an unlisted segment up directly, since a Kafka storage plugin may have put it under another prefix.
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
        Ok(start)
    }
}

/// Whether a segment would win an election against a log that ends at `local`.
fn is_ahead(segment: &RemoteSegment, local: LogEnd) -> bool {
    match segment.epochs.last() {
        Some(&(epoch, _)) if epoch != LeaderEpoch::NONE && local.epoch != LeaderEpoch::NONE => {
            (epoch, segment.end) > (local.epoch, local.offset)
        }
        _ => segment.end > local.offset,
    }
}

pub(super) fn id_of(partition: &Partition) -> PartitionId {
    PartitionId {
        topic: partition.name.topic.clone(),
        topic_id: partition.topic_id,
        index: partition.name.partition,
    }
}

#[cfg(test)]
mod tests {
    use chronik_tier::restore::SavedTopic;
    use chronik_types::PartitionIndex;
    use uuid::Uuid;

    use super::*;
    use crate::tests::segment;

    const TOPIC: TopicId = TopicId(Uuid::from_u128(7));

    /// Returns a saved state in which partition 0 of the tiered `topic` begins at `start`. Its clock runs backwards.
    fn saved(sequence: u64, topic: TopicId, start: i64) -> Saved {
        let mut saved = Saved { sequence, time: 1000 - sequence.cast_signed(), ..Saved::default() };
        saved.topics.all.insert(restore::Id(topic), SavedTopic { is_tiered: true, ..SavedTopic::default() });
        saved.merge_partition(
            topic,
            PartitionIndex(0),
            SavedPartition { start, ..SavedPartition::default() },
        );
        saved
    }

    fn start_in(saved: &Saved) -> Option<i64> {
        saved.partition(TOPIC, PartitionIndex(0)).map(|partition| partition.start)
    }

    #[test]
    fn the_start_offset_is_that_of_the_latest_saved_state_with_the_topic() {
        let cases = [
            (saved(2, TOPIC, 40), Some(40)),
            (saved(2, TOPIC, 0), None),
            (saved(2, TopicId(Uuid::from_u128(8)), 40), Some(100)),
        ];
        for (later, expected) in cases {
            // The names sort against the sequence numbers.
            let catalogs = [("own.a".to_owned(), later), ("own.b".to_owned(), saved(1, TOPIC, 100))];
            assert_eq!(start_in(&Tiering::merge_saved("own", catalogs.into()).0), expected);
        }
    }

    #[test]
    fn another_cluster_gives_no_start_offset_and_shares_only_its_tiered_topics() {
        let mut other = saved(1, TOPIC, 100);
        other.topics.all.insert(restore::Id(TopicId(Uuid::from_u128(8))), SavedTopic::default());
        let (own, shared) = Tiering::merge_saved("own", [("owner.a".to_owned(), other)].into());
        assert_eq!((start_in(&own), shared), (None, SortedSet::from([TOPIC])));
    }

    #[test]
    fn the_bucket_is_ahead_by_epoch_first_and_by_offset_if_an_epoch_is_unknown() {
        // The segment's epochs and end, and the epoch of a log that ends at 100.
        let cases: [(&[i32], i64, i32, bool); 9] = [
            (&[5], 101, 5, true),
            (&[5], 100, 5, false),
            (&[4, 6], 50, 5, true),
            (&[4], 200, 5, false),
            (&[-1], 101, 5, true),
            (&[-1], 100, 5, false),
            (&[], 101, 5, true),
            (&[5], 101, -1, true),
            (&[5], 100, -1, false),
        ];
        for case @ (epochs, end, epoch, expected) in cases {
            let local = LogEnd { epoch: LeaderEpoch(epoch), offset: Offset(100), start: Offset::ZERO };
            assert_eq!(is_ahead(&segment(0..end, epochs), local), expected, "{case:?}");
        }
    }
}
