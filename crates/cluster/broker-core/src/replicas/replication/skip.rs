//! Lets a follower skip the records that are in the object store, and continue after them instead of copying them
//! (KIP-405, KIP-1023; `TierStateMachine`).
//!
//! A follower must skip when the leader no longer has its fetch offset on disk. An empty follower also skips by choice,
//! up to the end of the uploaded segments, and falls back to copying if the store does not answer. The leader epochs
//! and the producer state come from the indexes of a remote segment, once the leader has confirmed that this segment is
//! part of its log.
//!
//! Only the skipping partition is paused meanwhile, so a slow store delays no other partition.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use chronik_client::offsets::EARLIEST_LOCAL;
use chronik_client::peers::Purpose;
use chronik_config::Writer;
use chronik_log::RemotePart;
use chronik_replica::partition::Partition;
use chronik_runtime::blocking;
use chronik_tier::{Lineage, Remote, RemoteSegment, Segments};
use chronik_types::{ErrorCode, LeaderEpoch, NodeId, Offset};
use chronik_wire::messages::OffsetForLeaderEpochRequest;
use chronik_wire::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use futures_util::StreamExt;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;

use super::Key;
use super::fetcher::{Fetcher, Followed};
use crate::replicas::Replicas;

/// The most skips of one fetcher at a time.
const RUNNING_MAX: usize = 16;
/// A follower that skips by choice falls back to copying after this many attempts, each limited to [`ATTEMPT_TIMEOUT`].
const ATTEMPTS_MAX: u32 = 3;
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(5);
/// A follower that cannot copy keeps trying to skip, and logs a warning once in this many attempts.
const WARN_EVERY: u32 = 60;
/// The lookups have a connection of their own, since a fetch may be parked on the fetcher's.
const PURPOSE: Purpose = Purpose::TopicRequests("skip");

/// The details of a skip, taken from the fetch response.
#[derive(Clone, Copy)]
pub(super) struct Skip {
    /// The follower's log end offset.
    pub(super) end: Offset,
    pub(super) leader_start: Offset,
    /// Whether the follower must skip, because the leader no longer has the fetch offset on disk.
    pub(super) is_needed: bool,
}

/// How an attempt to skip has ended.
pub(super) struct SkipOutcome {
    key: Key,
    epoch: LeaderEpoch,
    is_needed: bool,
    /// Whether the skip was made, or why it failed.
    made: Result<bool, String>,
}

/// A fetcher's queued and running skips.
#[derive(Default)]
pub(super) struct Skips {
    waiting: VecDeque<BoxFuture<'static, SkipOutcome>>,
    running: FuturesUnordered<BoxFuture<'static, SkipOutcome>>,
}

impl Skips {
    pub(super) fn is_idle(&self) -> bool {
        self.waiting.is_empty() && self.running.is_empty()
    }

    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<SkipOutcome> {
        if self.is_idle() {
            return Poll::Pending;
        }
        let room = RUNNING_MAX.saturating_sub(self.running.len()).min(self.waiting.len());
        self.running.extend(self.waiting.drain(..room));
        self.running.poll_next_unpin(cx).map(|outcome| outcome.expect("one is running"))
    }
}

impl Fetcher {
    /// Whether a follower that is behind should look for remote segments before it copies.
    pub(super) fn may_skip(&self, one: &Followed) -> bool {
        let Some(remote) = &self.replicas.remote else { return false };
        if one.failed_skips >= ATTEMPTS_MAX {
            return false;
        }
        let empty_end = one
            .partition
            .with_log(|log, _| (log.is_offloaded() && log.size_bytes() == 0).then(|| log.end_offset()));
        let Some(end) = empty_end.flatten() else { return false };
        if !self.prefers_to_skip() {
            return false;
        }
        let has_more = |segments: &Segments| segments.finished().any(|segment| segment.end > end);
        remote.with(one.partition.topic_id, one.partition.name.partition, has_more) != Some(false)
    }

    /// Returns `follower.fetch.last.tiered.offset.enable`.
    fn prefers_to_skip(&self) -> bool {
        self.replicas.cluster.config.load().tier.follower_skips_uploaded
            && !chronik_types::planted!(CopyUploadedRecords)
    }

    /// Pauses a partition, and queues its skip.
    pub(super) fn skip(&mut self, key: Key, skip: Skip) {
        let Some((one, remote)) = self.followed.get(&key).zip(self.replicas.remote.clone()) else {
            return self.back_off(key, ErrorCode::OffsetMovedToTieredStorage);
        };
        let topic = &one.partition.settings().topic;
        let job = Job {
            replicas: Arc::clone(&self.replicas),
            remote,
            partition: Arc::clone(&one.partition),
            leader: self.leader(),
            epoch: one.epoch,
            goes_far: self.prefers_to_skip()
                && (!topic.remote_copy_disabled || topic.writer == Writer::Restore),
            skip,
        };
        let channel = self.replicas.cluster.channel_to(self.leader(), PURPOSE);
        let lookup = self.ask_offset(channel, &one.partition, one.epoch, EARLIEST_LOCAL);
        self.skips.waiting.push_back(Box::pin(async move {
            let limit = if skip.is_needed { 12 * ATTEMPT_TIMEOUT } else { ATTEMPT_TIMEOUT };
            let planned = job.replicas.cluster.env.timeout(limit, job.plan(lookup)).await;
            let planned = planned
                .unwrap_or_else(|| Err("the object store or the leader did not answer in time".to_owned()));
            let made = match planned {
                Ok(Some(remote)) => job.start_after_remote(remote).await.map(|()| true),
                other => other.map(|_| false),
            };
            SkipOutcome { key, epoch: job.epoch, is_needed: skip.is_needed, made }
        }));
        self.pause_for_rewrite(key);
    }

    /// Resumes fetching a partition.
    pub(super) fn on_skipped(&mut self, outcome: SkipOutcome) {
        let SkipOutcome { key, epoch, is_needed, made } = outcome;
        let Some(one) = self.followed.get_mut(&key).filter(|one| one.epoch == epoch) else { return };
        match made {
            Ok(is_made) if is_made || !is_needed => {
                // Do not skip by choice again. Segments that are uploaded from now on are recent, and copying them
                // costs no more than skipping them.
                one.failed_skips = ATTEMPTS_MAX;
                return self.pause_until(key, self.replicas.cluster.env.elapsed());
            }
            Ok(_) => {}
            Err(reason) => {
                if one.failed_skips % WARN_EVERY == ATTEMPTS_MAX - 1 {
                    let what = if is_needed { "stays out of sync" } else { "copies them from the leader" };
                    tracing::warn!(
                        partition = %one.partition.name,
                        "the follower cannot skip the remote records, and {what}: {reason}"
                    );
                }
                one.failed_skips = one.failed_skips.saturating_add(1);
            }
        }
        self.back_off(key, ErrorCode::OffsetMovedToTieredStorage);
    }
}

struct Job {
    replicas: Arc<Replicas>,
    remote: Arc<Remote>,
    partition: Arc<Partition>,
    leader: NodeId,
    epoch: LeaderEpoch,
    /// Whether to skip all uploaded records, rather than only those that the leader no longer has on disk.
    goes_far: bool,
    skip: Skip,
}

impl Job {
    /// Returns the remote part of the log to skip, or `None` if nothing can be skipped.
    async fn plan(
        &self,
        local_start: BoxFuture<'static, Result<Offset, ErrorCode>>,
    ) -> Result<Option<RemotePart>, String> {
        let local_start = local_start.await.map_err(|code| format!("asking the leader fails with {code}"))?;
        let start = self.skip.leader_start;
        let floor = self.skip.end.max(self.skip.leader_start);
        let mut candidates: Vec<Arc<RemoteSegment>> = loop {
            let changed = self.remote.changed();
            let reaches = |segment: &&Arc<RemoteSegment>| segment.end > floor && segment.end >= local_start;
            match self.segments(|segments| segments.finished().filter(reaches).cloned().collect()) {
                Some(candidates) => break candidates,
                None => changed.over().await,
            };
        };
        candidates.sort_by_key(|segment| segment.end);
        let straddling: Vec<_> =
            candidates.iter().filter(|segment| segment.start < local_start).cloned().collect();
        let newest = loop {
            let Some(candidate) = candidates.pop() else { return self.cut(straddling, local_start).await };
            if self.is_leaders(&candidate).await? {
                break candidate;
            }
        };
        let part = self.part(&newest).await?;
        let lineage = Lineage { epochs: part.epochs.clone(), start, end: newest.end };
        // Records that the leader has on disk, and the store lacks, must be copied.
        let wanted = if self.goes_far {
            self.segments(|all| all.covered(&lineage, local_start))
        } else {
            Some(local_start)
        };
        let Some(wanted) = wanted.filter(|wanted| *wanted > floor) else { return Ok(None) };
        match candidates
            .into_iter()
            .find(|segment| (wanted..newest.end).contains(&segment.end) && lineage.is_valid(segment))
        {
            Some(earlier) if earlier.start < wanted => self.part(&earlier).await.map(Some),
            None if newest.start < wanted => Ok(Some(part)),
            _ => self.nothing(local_start),
        }
    }

    /// Cuts one of `segments` at the leader's local start offset, and returns the remote part up to there. These
    /// segments extend beyond that offset with records that the leader does not have, which happens only if an unclean
    /// election follows a merge of remote segments. The producer state at that offset is lost.
    async fn cut(
        &self,
        segments: Vec<Arc<RemoteSegment>>,
        local_start: Offset,
    ) -> Result<Option<RemotePart>, String> {
        if !self.skip.is_needed {
            return Ok(None);
        }
        for segment in &segments {
            let cut = RemoteSegment { end: local_start, ..RemoteSegment::clone(segment) };
            if self.is_leaders(&cut).await? {
                return Ok(Some(RemotePart { producer_snapshot: Bytes::new(), ..self.part(&cut).await? }));
            }
        }
        self.nothing(local_start)
    }

    /// Returns the outcome for when no remote segment ends at a usable offset: an error if the skip is needed, else
    /// `None`.
    fn nothing(&self, local_start: Offset) -> Result<Option<RemotePart>, String> {
        if self.skip.is_needed {
            return Err(format!(
                "no remote segment reaches offset {local_start}, the leader's local log start offset"
            ));
        }
        Ok(None)
    }

    fn segments<T>(&self, look: impl FnOnce(&Segments) -> T) -> Option<T> {
        self.remote.with(self.partition.topic_id, self.partition.name.partition, look)
    }

    /// Whether `segment` is part of the leader's log: the leader has its last offset in the same epoch, and therefore
    /// everything before it.
    async fn is_leaders(&self, segment: &RemoteSegment) -> Result<bool, String> {
        let last = segment.epochs.iter().rfind(|(_, first)| *first < segment.end);
        let Some(&(leader_epoch, _)) = last.filter(|(epoch, _)| epoch.0 >= 0) else { return Ok(true) };
        let cluster = &self.replicas.cluster;
        let name = &self.partition.name;
        let wanted = OffsetForLeaderPartition {
            partition: name.partition,
            current_leader_epoch: self.epoch,
            leader_epoch,
        };
        let topics = vec![OffsetForLeaderTopic { topic: (&*name.topic).into(), partitions: vec![wanted] }];
        let request = OffsetForLeaderEpochRequest { replica_id: cluster.node_id(), topics };
        let channel = cluster.channel_to(self.leader, PURPOSE).ok_or("the leader has no address")?;
        let response =
            channel.ask(ATTEMPT_TIMEOUT, move |_| request).await.map_err(|error| error.to_string())?;
        match response.topics.first().and_then(|topic| topic.partitions.first()) {
            Some(found) if found.error_code == ErrorCode::None => {
                Ok(found.leader_epoch == leader_epoch && found.end_offset >= segment.end)
            }
            found => Err(format!(
                "the leader answers {}",
                found.map_or(ErrorCode::UnknownServerError, |it| it.error_code)
            )),
        }
    }

    async fn part(&self, segment: &RemoteSegment) -> Result<RemotePart, String> {
        let read = async { self.remote.bucket.open(segment).await?.indexes().await };
        let indexes = read.await.map_err(|error| error.to_string())?;
        let damaged = || format!("the leader epochs of the remote segment {} are damaged", segment.id);
        let start = self.skip.leader_start;
        let end = segment.end;
        let epochs = indexes.epochs().ok_or_else(damaged)?;
        if !(Lineage { epochs: epochs.clone(), start, end }).is_valid(segment) {
            return Err(damaged());
        }
        Ok(RemotePart { start, end, epochs, producer_snapshot: indexes.producer_snapshot })
    }

    async fn start_after_remote(&self, remote: RemotePart) -> Result<(), String> {
        let partition = Arc::clone(&self.partition);
        let epoch = self.epoch;
        let end = self.skip.end;
        let env = &self.replicas.cluster.env;
        let to = remote.end;
        let now = env.now();
        match blocking::run(&**env, move || partition.start_after_remote(epoch, end, &remote, now)).await {
            Ok(true) => {
                tracing::debug!(
                    partition = %self.partition.name, from = %end, %to,
                    "the follower has skipped remote records"
                );
                Ok(())
            }
            Ok(false) => Err("the log has changed meanwhile".to_owned()),
            Err(error) => Err(error.to_string()),
        }
    }
}
