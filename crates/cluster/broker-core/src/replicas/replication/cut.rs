//! Handles a follower whose log has diverged from its leader's: truncates the log where it diverges, or restarts it at
//! the leader's log start offset. A truncation saves the removed batches if the disk has room
//! ([`chronik_replica::partition::PendingTruncation`]).
//!
//! Saving the batches may take long, so truncations run concurrently with fetching; only their own partitions are
//! paused. Each fetcher runs one group of truncations at a time, and those of a group share their syncs
//! ([`chronik_replica::truncation`]).

use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use chronik_client::offsets::{EARLIEST, LATEST, Lookup};
use chronik_client::peers::Channel;
use chronik_client::route::Routed;
use chronik_log::{AppendError, EpochEnd, LogError};
use chronik_records::batch::Verified;
use chronik_replica::partition::{Partition, PendingTruncation, persist_starts};
use chronik_replica::truncation::truncate_together;
use chronik_runtime::blocking;
use chronik_types::{ErrorCode, LeaderEpoch, Offset, SortedSet, TopicId};
use futures_util::future::BoxFuture;

use super::Key;
use super::fetcher::Fetcher;

/// The most logs that are truncated together. None of them is fetched until all are done.
const TOGETHER_MAX: usize = 4096;

/// A fetcher's queued and running truncations, in FIFO order.
#[derive(Default)]
pub(super) struct Truncations {
    waiting: VecDeque<(Key, PendingTruncation)>,
    running: Option<Pin<Box<dyn Future<Output = TruncationOutcome> + Send>>>,
}

/// Finished truncations: for each the partition, the leader epoch, and the result.
pub(super) type TruncationOutcome = Vec<((Key, LeaderEpoch), Result<(), LogError>)>;

impl Truncations {
    /// Whether no truncation is queued or running.
    pub(super) fn is_idle(&self) -> bool {
        self.waiting.is_empty() && self.running.is_none()
    }

    /// Polls the running truncations.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<TruncationOutcome> {
        let Some(making) = &mut self.running else { return Poll::Pending };
        let outcome = std::task::ready!(making.as_mut().poll(cx));
        self.running = None;
        Poll::Ready(outcome)
    }
}

impl Fetcher {
    /// Queues the truncation for a diverging epoch in the leader's response.
    pub(super) fn queue_truncation(&mut self, key: Key, end: EpochEnd) {
        let Some(one) = self.followed.get(&key) else { return };
        let partition = Arc::clone(&one.partition);
        let epoch = one.epoch;
        if let Some(to) = partition.truncation_offset(epoch, end) {
            let reason = "the leader's log differs from here on";
            self.cut(key, PendingTruncation { epoch, leader: self.leader(), to, reason });
        }
    }

    fn cut(&mut self, key: Key, truncation: PendingTruncation) {
        self.pause_for_rewrite(key);
        self.truncations.waiting.push_back((key, truncation));
        self.start_truncation();
    }

    /// Starts the queued truncations together, unless some are running.
    fn start_truncation(&mut self) {
        if self.truncations.running.is_some() {
            return;
        }
        let mut keys = Vec::new();
        let mut logs = Vec::new();
        let mut named = SortedSet::new();
        while logs.len() < TOGETHER_MAX
            && let Some((key, truncation)) = self.truncations.waiting.pop_front()
        {
            // Skip it if the epoch has changed, since the new leader's log may differ.
            let one = self.followed.get(&key).filter(|one| one.epoch == truncation.epoch);
            if let Some(one) = one
                && named.insert(key)
            {
                keys.push((key, truncation.epoch));
                logs.push((Arc::clone(&one.partition), truncation));
            }
        }
        if logs.is_empty() {
            return;
        }
        let replicas = Arc::clone(&self.replicas);
        let here = Arc::clone(&self.replicas);
        let truncate = move || truncate_together(&here.checkpoints, &logs, here.cluster.env.now());
        self.truncations.running = Some(Box::pin(async move {
            chronik_types::mark!(TruncationBegins);
            let results = blocking::run(&*replicas.cluster.env, truncate).await;
            keys.into_iter().zip(results).collect()
        }));
    }

    /// Handles finished truncations and resumes fetching their partitions.
    pub(super) fn on_truncated(&mut self, outcome: TruncationOutcome) {
        // Any other queued truncation of these partitions was computed from the old log, so drop it. Report it as
        // finished, because it may belong to a later leader epoch, and the partition would otherwise stay paused in
        // that epoch.
        let truncated: SortedSet<Key> = outcome.iter().map(|((key, _), _)| *key).collect();
        let (outdated, waiting) =
            self.truncations.waiting.drain(..).partition(|(key, _)| truncated.contains(key));
        self.truncations.waiting = waiting;
        chronik_types::mark!(NewEpochDuringTruncation, !VecDeque::is_empty(&outdated));
        self.start_truncation();
        let outdated =
            if chronik_types::planted!(AwaitObsoleteTruncation) { VecDeque::new() } else { outdated };
        let outdated = outdated.into_iter().map(|(key, truncation)| ((key, truncation.epoch), Ok(())));
        for ((key, epoch), result) in outdated.chain(outcome) {
            if self.followed.get(&key).is_none_or(|one| one.epoch != epoch) {
                continue;
            }
            match result {
                Ok(()) => self.pause_until(key, self.replicas.cluster.env.elapsed()),
                Err(error) => self.failed(key, &error),
            }
        }
    }

    fn failed(&mut self, key: Key, error: &dyn std::error::Error) {
        tracing::debug!(%error, "a follower's log could not be truncated");
        self.back_off(key, ErrorCode::KafkaStorageError);
    }

    /// Handles OFFSET_OUT_OF_RANGE: truncates to the leader's log end, or restarts at its log start
    /// (`AbstractFetcherThread.fetchOffsetAndTruncate`).
    pub(super) async fn handle_out_of_range(&mut self, key: Key) {
        let Some(one) = self.followed.get(&key) else { return };
        let partition = Arc::clone(&one.partition);
        let epoch = one.epoch;
        let Some(position) = partition.position(epoch) else { return };
        let latest = match self.ask_offset(self.channel().ok(), &partition, epoch, LATEST).await {
            Ok(latest) => latest,
            Err(code) => return self.back_off(key, code),
        };
        if latest < position.end {
            let reason = "the leader's log ends here";
            return self.cut(key, PendingTruncation { epoch, leader: self.leader(), to: latest, reason });
        }
        let earliest = match self.ask_offset(self.channel().ok(), &partition, epoch, EARLIEST).await {
            Ok(earliest) => earliest,
            Err(code) => return self.back_off(key, code),
        };
        if earliest <= position.end {
            // The offset is in range by now, so just retry.
            return self.back_off(key, ErrorCode::OffsetOutOfRange);
        }
        tracing::info!(
            partition = %partition.name, end = %position.end, start = %earliest, leader = %self.leader(),
            "the leader's log starts after the end of this one: starting over there"
        );
        self.start_over(key, earliest, None).await;
    }

    /// Empties the partition's log, which continues at `start` (see [`Partition::start_over`]).
    pub(super) async fn start_over(&mut self, key: Key, start: Offset, first_batches: Option<Verified>) {
        let Some(one) = self.followed.get(&key) else { return };
        let replicas = Arc::clone(&self.replicas);
        let partition = Arc::clone(&one.partition);
        let epoch = one.epoch;
        let work = move || {
            let base = first_batches.as_ref().map_or(start, Verified::first_offset);
            let start_over = || {
                if partition.with_log(|log, _| log.end_offset() > base) == Some(true) {
                    partition.prepare_start_over(epoch, base)?;
                    let at = partition.dir_index(&replicas.dirs);
                    replicas.checkpoints.lower_recovery_points(at, std::iter::once(&partition))?;
                }
                let was_cleaned = partition.checkpoint().is_some_and(|entry| entry.cleaned_to.is_some());
                partition.start_over(epoch, start, first_batches.as_ref(), replicas.cluster.env.now())?;
                // The new segment's name records the start, unless that is inside the first batch.
                if start > base {
                    persist_starts(std::slice::from_ref(&partition));
                }
                if was_cleaned || start > base {
                    replicas.checkpoints.write();
                }
                Ok(())
            };
            start_over().inspect_err(|error| {
                partition.cancel_truncation(epoch);
                if let AppendError::Log(fault) = error {
                    partition.dir().failed(fault);
                }
            })
        };
        if let Err(error) = blocking::run(&*self.replicas.cluster.env, work).await {
            self.failed(key, &error);
        }
    }

    /// Asks the leader for the offset of `timestamp`, when the future is polled.
    pub(super) fn ask_offset(
        &self,
        channel: Option<Arc<Channel>>,
        partition: &Partition,
        leader_epoch: LeaderEpoch,
        timestamp: i64,
    ) -> BoxFuture<'static, Result<Offset, ErrorCode>> {
        let lookup = Lookup { replica: self.replicas.cluster.node_id(), ..Lookup::at(timestamp) };
        let timeout = Duration::from_millis(self.config().timeout_ms);
        let name = &partition.name;
        let wanted = Routed {
            topic: name.topic.clone(),
            topic_id: TopicId::default(),
            index: name.partition,
            leader_epoch,
        };
        Box::pin(async move {
            let answer = lookup.ask_one(&channel.ok_or(ErrorCode::NetworkException)?, timeout, wanted).await;
            answer.map_err(|error| error.code())
        })
    }
}
