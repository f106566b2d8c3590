//! Processes a fetch response on a follower: appends, syncs, and handles partitions whose logs have diverged from the
//! leader's.

use std::sync::Arc;

use chronik_log::disk::scheduler::Work;
use chronik_log::{CaughtUp, EpochEnd};
use chronik_records::batch::{BatchError, Message, Verified, verify};
use chronik_replica::partition::{
    CopyError, CopyOutcome, Fetched, Partition, Position, make_durable_together, persist_epochs,
    persist_starts,
};
use chronik_runtime::blocking;
use chronik_runtime::env::Urgency;
use chronik_types::{ErrorCode, Offset};
use chronik_wire::messages::FetchResponse;
use chronik_wire::messages::fetch_response::PartitionData;

use super::fetcher::{Fetcher, Followed};
use super::skip::Skip;
use super::{ByKey, Key, Keys, lag_max};

/// Once a round of an ordinary fetcher has received this many bytes for replicas that are not in sync, further backlogs
/// are left to the catch-up fetcher, because producers wait for the ordinary one. A replica that has come back from
/// the catch-up fetcher is exempt.
const BACKLOG_BYTES_MAX: usize = 256 << 10;
/// A lagging replica's records count as a backlog from this size on. Fewer bytes are handled like any other append.
const BACKLOG_BYTES_MIN: usize = 8 << 10;

/// The follow-up action for a partition after its part of a fetch response.
enum FollowUp {
    /// The fetch position is still the one that was sent, with this log end offset.
    Unchanged(Offset),
    /// The response is obsolete, because it was sent before the partition's fetch position was last reset.
    Void,
    /// The response does not continue the log, so the fetch position must be reset.
    Restart,
    /// The high watermark or the log start offset has moved.
    Updated,
    /// Records were appended. Holds the partition if they must be synced before the next fetch.
    Appended(Option<Arc<Partition>>),
    /// Leave the records to the catch-up fetcher.
    CatchUp,
    Truncate(EpochEnd),
    OutOfRange,
    /// Skip the records that are in the object store, and continue after them.
    Skip(Skip),
    /// Restart the log at this offset, with the batches that contain it, if any.
    StartOver(Offset, Option<Verified>),
    /// Replace the log with its second copy, which was fetched anew because the replica may have missed tombstones.
    Replace,
    /// Wait for room for a second copy, or for more replicas in sync.
    AwaitRoom,
    BackOff(ErrorCode),
}

/// The work that remains for a *round*: the responses that share one sync.
#[derive(Default)]
pub(super) struct Round {
    /// The size of all records received, including those of obsolete responses.
    bytes: usize,
    syncs: ByKey<Arc<Partition>>,
    /// The logs that have reached the start of their leader's epoch.
    caught_up: Vec<(Arc<Partition>, CaughtUp)>,
    diverged: Vec<(Key, Option<EpochEnd>)>,
    starting_over: Vec<(Key, Offset, Option<Verified>)>,
    replacing: Keys,
    /// The partitions to hand to the catch-up fetcher or, if this is the catch-up fetcher, back to the ordinary one.
    leaving: Keys,
    /// The partitions that have caught up but are not in the ISR yet, and whose leader sends records ahead (streams).
    joining: Keys,
    backlog_bytes: usize,
}

impl Round {
    /// Returns the bytes that were received, and the number of partitions to sync.
    pub(super) fn size(&self) -> (usize, usize) {
        (self.bytes, self.syncs.len())
    }
}

impl Fetcher {
    /// Appends the records of a response. `epoch` is the session epoch of the last request that the leader had applied.
    pub(super) async fn append(&mut self, epoch: i32, response: FetchResponse, round: &mut Round) {
        for topic in response.responses {
            for mut data in topic.partitions {
                let key = (topic.topic_id, data.partition_index);
                let committed = data.high_watermark;
                let records = data.records.take().unwrap_or_default();
                let is_streamed = data.continued_offset != Offset::NONE && !records.is_empty();
                round.bytes += records.len();
                let is_backlog = self.inbox.is_catch_up() && records.len() >= BACKLOG_BYTES_MIN;
                // Verifying the old message formats decompresses them, which is too slow for this thread.
                let records = if Message::parse(&records).is_ok() {
                    blocking::run(&*self.replicas.cluster.env, move || verify(records)).await
                } else {
                    verify(records)
                };
                let follow_up = self.take(key, epoch, &data, records, &mut round.backlog_bytes);
                if matches!(follow_up, FollowUp::Unchanged(_) | FollowUp::Updated | FollowUp::Appended(_)) {
                    self.note_epoch_start(key, data.epoch_start, round);
                }
                match follow_up {
                    FollowUp::Void => {
                        chronik_types::mark!(StreamVoided, is_streamed);
                        continue;
                    }
                    FollowUp::Restart => self.restart(key),
                    FollowUp::CatchUp => {
                        self.restart(key);
                        round.leaving.insert(key);
                    }
                    FollowUp::Unchanged(end) => self.record_unchanged(key, end >= committed),
                    FollowUp::Updated => self.record_success(key, committed),
                    FollowUp::Appended(unsynced) => {
                        self.record_success(key, committed);
                        self.session.set_sends_ahead(key, is_streamed && !self.may_be_held_back(key));
                        round.syncs.extend(unsynced.map(|partition| (key, partition)));
                    }
                    FollowUp::Truncate(end) => {
                        self.record_success(key, committed);
                        self.restart(key);
                        round.diverged.push((key, Some(end)));
                    }
                    FollowUp::OutOfRange => {
                        self.restart(key);
                        round.diverged.push((key, None));
                    }
                    FollowUp::StartOver(start, first_batches) => {
                        self.restart(key);
                        round.starting_over.push((key, start, first_batches));
                    }
                    FollowUp::Replace => {
                        self.restart(key);
                        round.replacing.insert(key);
                    }
                    FollowUp::AwaitRoom => self.pause_for_room(key),
                    FollowUp::Skip(skip) => self.skip(key, skip),
                    FollowUp::BackOff(code) => self.back_off(key, code),
                }
                if is_backlog {
                    self.write_back(key).await;
                }
                if self.inbox.is_catch_up() && self.followed.get(&key).is_some_and(|one| one.is_in_sync) {
                    // Handing a partition back restarts its stream, which costs round trips. A busy partition would
                    // fall behind in that time unless it is in the ISR, so it may stay with the catch-up fetcher until
                    // it has joined the ISR.
                    let may_stay = is_streamed && !self.is_in_isr(key);
                    if may_stay { &mut round.joining } else { &mut round.leaving }.insert(key);
                }
            }
        }
    }

    /// If the log has reached the start of its leader's epoch, adds it to `round`, which makes that fact durable. The
    /// log must agree with the leader's.
    fn note_epoch_start(&mut self, key: Key, epoch_start: Offset, round: &mut Round) {
        if epoch_start <= Offset::ZERO {
            return;
        }
        let Some(one) = self.followed.get(&key) else { return };
        if one.partition.received(one.epoch).is_some_and(|position| position.end >= epoch_start) {
            round.caught_up.push((Arc::clone(&one.partition), CaughtUp { epoch: one.epoch, epoch_start }));
            self.mark_due(key);
        }
    }

    /// Whether the follower replication quota applies to a partition now. The leader must not send such a partition
    /// ahead, because those records would escape the quota.
    fn may_be_held_back(&self, key: Key) -> bool {
        self.followed.get(&key).is_some_and(|one| !one.is_in_sync && self.is_throttled(&one.partition))
            && self.config().follower_rate_max.is_some()
    }

    fn is_in_isr(&self, key: Key) -> bool {
        let cluster = &self.replicas.cluster;
        cluster
            .image()
            .state
            .find(key)
            .is_some_and(|(.., partition)| partition.isr.contains(&cluster.node_id()))
    }

    /// Syncs a round's appends, and then does the work that had to wait for the sync.
    pub(super) async fn finish(&mut self, round: Round) {
        let Round { syncs, caught_up, diverged, starting_over, replacing, mut leaving, joining, .. } = round;
        // From the next fetch on, commits of the joining partitions wait for this fetcher. If it still has other
        // partitions' backlogs to copy, hand the joining ones back, so that their producers do not wait for those.
        if !joining.is_empty()
            && self.followed.iter().any(|(_, one)| !one.is_in_sync && one.paused_until.is_none())
        {
            leaving.extend(joining);
        }
        for wait in make_durable_together(syncs.into_values().collect(), &self.replicas.cluster.env) {
            if !chronik_types::planted!(ConfirmReceived) {
                wait.over().await;
            }
        }
        self.persist_log_starts().await;
        if !caught_up.is_empty() {
            blocking::run(&*self.replicas.cluster.env, move || persist_epochs(caught_up)).await;
        }
        for (key, start, first_batches) in starting_over {
            self.start_over(key, start, first_batches).await;
        }
        for key in replacing {
            self.replace_log(key).await;
        }
        for (key, end) in diverged {
            match end {
                Some(end) => self.queue_truncation(key, end),
                None => self.handle_out_of_range(key).await,
            }
        }
        // Do not hand over a paused partition. Its log may be being truncated, and must not grow meanwhile.
        for one in
            leaving.iter().filter_map(|key| self.followed.get(key)).filter(|one| one.paused_until.is_none())
        {
            self.replicas.replication.hand_over(&self.inbox, &one.partition, one.epoch);
        }
    }

    /// Writes a partition's appends back to its device at background priority, unless the directory's policy leaves
    /// them to the sync at the end of the round.
    async fn write_back(&mut self, key: Key) {
        let Some(one) = self.followed.get(&key) else { return };
        let is_wanted = one.partition.dir().policy().writes_back_catch_up;
        let job = one.partition.begin_write_back();
        if let Some(job) = job
            && is_wanted
        {
            blocking::run_as(&*self.replicas.cluster.env, Urgency::Maintenance, || job.run(Work::CatchUp))
                .await;
        }
    }

    /// Persists advanced log start offsets before the next fetch reports them to the leader.
    async fn persist_log_starts(&mut self) {
        let unpersisted = self.due.iter().filter_map(|key| self.followed.get(key)).map(|one| &one.partition);
        let unpersisted: Vec<_> =
            unpersisted.filter(|partition| partition.has_unsynced_start()).cloned().collect();
        if unpersisted.is_empty() {
            return;
        }
        blocking::run(&*self.replicas.cluster.env, move || persist_starts(&unpersisted)).await;
    }

    fn take(
        &self,
        key: Key,
        epoch: i32,
        data: &PartitionData,
        records: Result<Option<Verified>, BatchError>,
        backlog_bytes: &mut usize,
    ) -> FollowUp {
        let (Some(one), Some(sent)) = (self.followed.get(&key), self.session.sent(&key, epoch)) else {
            return FollowUp::Void;
        };
        let Some(Position { end, .. }) = one.partition.received(sent.epoch) else { return FollowUp::Restart };
        let from =
            if data.continued_offset == Offset::NONE { sent.position.end } else { data.continued_offset };
        if from != end {
            return FollowUp::Restart;
        }
        chronik_types::mark!(RecordsSentAhead, end > sent.position.end && matches!(records, Ok(Some(_))));
        let skip = |is_needed| Skip { end, leader_start: data.log_start_offset, is_needed };
        let diverging = &data.diverging_epoch;
        let is_diverging = data.error_code == ErrorCode::None && diverging.end_offset >= Offset(0);
        // If a second copy of the log is being fetched, the response is about that copy, and says nothing about the old
        // log.
        if (is_diverging || data.error_code == ErrorCode::OffsetOutOfRange)
            && one.partition.abandon_second_copy()
        {
            return FollowUp::Restart;
        }
        match data.error_code {
            ErrorCode::None => {}
            ErrorCode::OffsetOutOfRange => return FollowUp::OutOfRange,
            ErrorCode::OffsetMovedToTieredStorage => return FollowUp::Skip(skip(true)),
            code => return FollowUp::BackOff(code),
        }
        if is_diverging {
            let epoch = diverging.epoch;
            return FollowUp::Truncate(EpochEnd { epoch, end_offset: diverging.end_offset });
        }
        // A replica that ends below the high watermark is not in sync, so no producer waits for it.
        if end < data.high_watermark && self.may_skip(one) {
            return FollowUp::Skip(skip(false));
        }
        let records = match records {
            Ok(records) => records,
            Err(error) => {
                tracing::warn!(
                    partition = %one.partition.name, leader = %self.leader(), %error,
                    "the leader sent records that are damaged"
                );
                return FollowUp::BackOff(ErrorCode::CorruptMessage);
            }
        };
        if let Some(records) = &records
            && end < data.high_watermark
            && !self.inbox.is_catch_up()
        {
            let bytes = records.bytes().len();
            *backlog_bytes += bytes;
            let is_large =
                bytes >= BACKLOG_BYTES_MIN && *backlog_bytes > BACKLOG_BYTES_MAX && !one.has_caught_up;
            if is_large || records.last_offset().0 + 1 < data.high_watermark.0 {
                return FollowUp::CatchUp;
            }
        }
        let fetched = Fetched {
            from,
            records,
            high_watermark: data.high_watermark,
            log_start: data.log_start_offset,
            received: self.replicas.cluster.env.elapsed(),
            lag_max: lag_max(&self.replicas),
        };
        let bytes = fetched.records.as_ref().map_or(0, |records| records.bytes().len());
        let copied = one.partition.copy(one.epoch, &fetched, self.replicas.cluster.env.now());
        if copied.is_ok() && bytes > 0 && self.is_throttled(&one.partition) {
            self.count_copied(bytes);
        }
        match copied {
            Ok(CopyOutcome::Nothing)
                if fetched.log_start <= sent.position.start
                    && fetched.high_watermark <= sent.position.high_watermark =>
            {
                FollowUp::Unchanged(fetched.from)
            }
            Ok(CopyOutcome::Nothing) => FollowUp::Updated,
            Ok(CopyOutcome::Cached) => FollowUp::Appended(None),
            Ok(CopyOutcome::Appended(_)) => FollowUp::Appended(Some(Arc::clone(&one.partition))),
            Ok(CopyOutcome::CopyIsWhole) => FollowUp::Replace,
            Err(error) => self.follow_up(key, one, fetched, error),
        }
    }

    /// Decides what to do about a response that could not be applied.
    fn follow_up(&self, key: Key, one: &Followed, fetched: Fetched, error: CopyError) -> FollowUp {
        match error {
            CopyError::Stale => FollowUp::Restart,
            CopyError::InsideBatch => FollowUp::StartOver(fetched.from, fetched.records),
            CopyError::Compacted if chronik_types::planted!(DiscardBeforeCopying) => {
                FollowUp::StartOver(fetched.log_start, None)
            }
            CopyError::Compacted => match self.begin_second_copy(one, &fetched) {
                Ok(()) => FollowUp::Restart,
                Err(error) => self.follow_up(key, one, fetched, error),
            },
            CopyError::NoRoom if self.is_dispensable(key, &one.partition) => {
                tracing::warn!(
                    partition = %one.partition.name, leader = %self.leader(),
                    "the leader has compacted records that this replica missed, and there is no room for a second \
                     copy: the log is discarded and copied again"
                );
                FollowUp::StartOver(fetched.log_start, None)
            }
            CopyError::NoRoom => FollowUp::AwaitRoom,
            CopyError::Append(error) => {
                let code = error.code();
                if code != ErrorCode::KafkaStorageError {
                    tracing::warn!(
                        partition = %one.partition.name, leader = %self.leader(), %error,
                        "the fetched records cannot be appended to the follower's log"
                    );
                }
                // Some batches may have been appended. Sync them, because the next fetch offset acknowledges them.
                one.partition.sync(&self.replicas.cluster.env);
                FollowUp::BackOff(code)
            }
        }
    }
}
