//! Periodic background tasks: retention, time-based flushing, checkpoints, producer expiry, compaction, and monitoring
//! of failed or full directories and of hanging transactions.
//!
//! A task visits only the partitions that have changed or whose deadline has come ([`chronik_replica::schedule`]), and
//! holds each lock only briefly; blocking work runs as a background job.
//! Intervals are read again every time, because they can be changed dynamically.

use std::cmp::Reverse;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use chronik_config::BrokerConfig;
use chronik_log::{Journal, LogError, Offload, RetentionBlock, SetAsideSizes};
use chronik_replica::partition::{Partition, persist_starts, sync_together};
use chronik_replica::removal::remove_later;
use chronik_replica::schedule::{Next, Work};
use chronik_runtime::blocking;
use chronik_runtime::env::Urgency;
use chronik_runtime::usage::{BlockedRetention, SetAsideUsage};
use chronik_runtime::wait::Wait;
use chronik_types::{ErrorCode, Millis, Offset, SortedMap};

use crate::lifecycle::Lifecycle;
use crate::replicas::Replicas;
use crate::replicas::offload::offload;
use crate::replicas::replication::Key;

/// The interval between attempts to open logs that failed on a full disk.
const REOPEN_INTERVAL: Duration = Duration::from_secs(1);

/// The interval between checks of a log directory. Every [`DIR_CHECKS_PER_WRITE`]th check also writes to it.
const DIR_CHECK_INTERVAL: Duration = Duration::from_secs(2);
const DIR_CHECKS_PER_WRITE: u32 = 15;

/// The interval at which new deletions are timestamped for the deletion history, and so the precision of its times.
const HISTORY_INTERVAL_MS: u64 = 1_000;
/// The interval between checks for long-running transactions.
const TRANSACTIONS_INTERVAL_MS: u64 = 1_000;
/// A transaction counts as late when it is open this much longer than the maximum transaction timeout
/// (`ProducerStateManager.LATE_TRANSACTION_BUFFER_MS`).
const LATE_TRANSACTION_BUFFER: Duration = Duration::from_mins(5);
/// A partition is reported to the tools that look for hanging transactions once its last stable offset has been stuck
/// for this long.
const UNSTABLE_AFTER: Duration = Duration::from_secs(10);
/// The most partitions that are reported to the tools that look for hanging transactions.
const UNSTABLE_MAX: usize = 1000;

/// Starts all maintenance tasks. They end when the node stops.
pub(crate) fn start(lifecycle: &Arc<Lifecycle>) {
    let replicas = &lifecycle.replicas;
    every(replicas, |config| config.maintenance.retention_check_interval_ms, retention);
    every(replicas, |config| config.maintenance.flush_check_interval_ms.min(1000), flush);
    every(
        replicas,
        |config| config.maintenance.recovery_point_checkpoint_interval_ms,
        |replicas| replicas.checkpoints.take(),
    );
    every(replicas, |config| config.requests.producer_id_check_interval_ms, expire_producers);
    every(
        replicas,
        |config| config.replication.checkpoint_interval_ms,
        |replicas| replicas.checkpoints.write(),
    );
    every(replicas, |_| TRANSACTIONS_INTERVAL_MS, measure_transactions);
    every(replicas, |_| HISTORY_INTERVAL_MS, |replicas| replicas.keep_history(false));
    tick_journals(replicas);
    replicas.cleaner.start();
    reopen(replicas);
    check_dirs(replicas);
    watch_dirs(lifecycle);
}

fn every(replicas: &Arc<Replicas>, interval_ms: fn(&BrokerConfig) -> u64, work: fn(&Arc<Replicas>)) {
    let here = Arc::clone(replicas);
    replicas.cluster.tasks.spawn(async move {
        loop {
            let interval = Duration::from_millis(interval_ms(&here.cluster.config()).max(1));
            here.cluster.env.sleep(interval).await;
            let replicas = Arc::clone(&here);
            here.cluster.env.block(Urgency::Maintenance, Box::new(move || work(&replicas)));
        }
    });
}

/// Tries again to open logs that could not be opened because the disk was full, for as long as the node runs.
fn reopen(replicas: &Arc<Replicas>) {
    let env = Arc::clone(&replicas.cluster.env);
    let here = Arc::clone(replicas);
    replicas.cluster.tasks.spawn(async move {
        loop {
            env.sleep(REOPEN_INTERVAL).await;
            let replicas = Arc::clone(&here);
            if replicas.dirs.iter().any(|dir| dir.awaits_room.load(Ordering::Acquire)) {
                env.block(Urgency::Maintenance, Box::new(move || replicas.reopen_partitions()));
            }
        }
    });
}

fn tick_journals(replicas: &Arc<Replicas>) {
    for dir in replicas.dirs.iter().filter(|dir| dir.data.journal.is_some()) {
        let env = Arc::clone(&replicas.cluster.env);
        let dir = Arc::clone(&dir.data);
        let checkpoints = Arc::clone(&replicas.checkpoints);
        replicas.cluster.tasks.spawn(async move {
            loop {
                env.sleep(Journal::TICK).await;
                if !dir.is_unusable() {
                    let dir = Arc::clone(&dir);
                    let checkpoints = Arc::clone(&checkpoints);
                    let tick = async move {
                        if dir.tick_journal().await {
                            checkpoints.summarize();
                        }
                    };
                    env.block_in_steps(Urgency::Maintenance, blocking::Steps::new(tick));
                }
            }
        });
    }
}

fn retention(replicas: &Arc<Replicas>) {
    measure_set_aside(replicas);
    let mut blocked = BlockedRetention::new();
    let mut unchecked = Vec::new();
    let now = || replicas.cluster.clocks.expiry_time(&*replicas.cluster.env);
    // A tiered log's start offset cannot be derived from its files, so it must be durable before a file is removed. On a
    // node with an object store, any log may be tiered when it is next opened.
    let durable_starts = replicas.remote.is_some().then(|| expire_durably(replicas, now()));
    replicas.partitions.visit(Work::Retention, now(), |partition| {
        if partition.dir().is_unusable() {
            return if partition.dir().is_offline() { Next::Idle } else { Next::Again };
        }
        let failed = |error: &LogError| partition.dir().failed(error);
        let removed = remove_expired(replicas, partition, now(), durable_starts.as_ref()).inspect_err(failed);
        let next = note_blocked(partition, now(), &mut blocked).inspect_err(failed);
        let next = match offload(replicas, partition, now()).inspect_err(failed) {
            Ok(None) => next,
            Ok(Some(Offload::NotDue(deadline))) => Ok(deadline.into()),
            Ok(Some(Offload::AwaitsCheckpoint)) => {
                unchecked.push(Arc::clone(partition));
                Ok(Next::Again)
            }
            _ => Ok(Next::Again),
        };
        removed.and(next).unwrap_or(Next::Again)
    });
    if !unchecked.is_empty() {
        replicas.checkpoints.take();
    }
    for partition in unchecked {
        if let Err(error) = offload(replicas, &partition, now()) {
            partition.dir().failed(&error);
        }
    }
    *replicas.metrics.usage.blocked_retention.lock() = blocked;
}

fn measure_set_aside(replicas: &Replicas) {
    let dirs = replicas.dirs.iter().filter(|dir| !dir.data.is_unusable()).map(|dir| {
        let files = dir.log_dir.files();
        let SetAsideSizes { truncated_files, truncated_bytes, stray_logs, stray_bytes } =
            files.set_aside.measure(&**files.disk(), dir.log_dir.path());
        let path = dir.data.path.display().to_string();
        SetAsideUsage { path, truncated_files, truncated_bytes, stray_logs, stray_bytes }
    });
    let measured = dirs.collect();
    *replicas.metrics.usage.set_aside.lock() = measured;
}

/// Expires segments, and makes the start offsets of the logs with removable files durable, with one sync for each
/// directory. Returns those offsets, and leaves the partitions marked for the rest of the round.
fn expire_durably(replicas: &Replicas, now: Millis) -> SortedMap<Key, Offset> {
    let mut raised = Vec::new();
    replicas.partitions.visit(Work::Retention, now, |partition| {
        if !partition.dir().is_unusable()
            && partition.expire(now).inspect_err(|error| partition.dir().failed(error)).is_ok()
            && let Some(Some(start)) =
                partition.with_log(|log, _| log.removable_below().map(|_| log.start_offset()))
        {
            raised.push((Arc::clone(partition), start));
        }
        Next::Again
    });
    let (partitions, starts): (Vec<_>, Vec<_>) =
        raised.into_iter().filter(|(partition, _)| !partition.dir().is_unusable()).unzip();
    persist_starts(&partitions);
    partitions.iter().map(|partition| (partition.topic_id, partition.name.partition)).zip(starts).collect()
}

/// With `durable_starts`, only the files below the offset listed there are removed. The others wait for the next round.
fn remove_expired(
    replicas: &Replicas,
    partition: &Arc<Partition>,
    now: Millis,
    durable_starts: Option<&SortedMap<Key, Offset>>,
) -> Result<(), LogError> {
    partition.expire(now)?;
    let Some(below) = partition.with_log(|log, _| log.removable_below()).flatten() else { return Ok(()) };
    partition.leave_journal(below);
    let key = (partition.topic_id, partition.name.partition);
    let limit = match durable_starts {
        Some(_) if partition.dir().is_unusable() => Offset::ZERO,
        Some(starts) => starts.get(&key).copied().unwrap_or_default(),
        None => Offset(i64::MAX),
    };
    let removal = partition.with_log(|log, _| log.remove_below(limit));
    if partition.with_log(|log, _| log.removable_below()).flatten().is_some() {
        partition.mark(Work::Retention);
    }
    if let Some(job) = removal.transpose()?.flatten() {
        tracing::debug!(partition = %partition.name, segments = job.segments().len(), "retention removes segments");
        remove_later(&replicas.cluster.env, &replicas.cluster.tasks, partition, job);
    }
    Ok(())
}

/// Adds the partition to `blocked` if retention cannot delete its first segment. Returns when to visit the partition
/// again. For a blocked partition that time is in the past, so every round visits it.
fn note_blocked(
    partition: &Partition,
    now: Millis,
    blocked: &mut BlockedRetention,
) -> Result<Next, LogError> {
    let found = partition.with_log(|log, high_watermark| {
        Ok::<_, LogError>((
            log.retention_block(now, high_watermark)?,
            log.retention_deadline(now, high_watermark)?,
        ))
    });
    let (block, deadline) = found.transpose()?.unwrap_or_default();
    if let Some((block, age_ms)) = block {
        let reason = match block {
            RetentionBlock::Uncommitted => "uncommitted",
            RetentionBlock::FutureTimestamp => "future_timestamp",
        };
        let oldest = blocked.entry((partition.name.topic.clone(), reason)).or_default();
        *oldest = (age_ms.unsigned_abs() / 1000).max(*oldest);
    }
    Ok(deadline.into())
}

fn flush(replicas: &Arc<Replicas>) {
    let now = replicas.cluster.env.now();
    // Close idle files. Files with unsynced data stay open, so sync everything if descriptors are running short.
    let files = replicas.dirs.first().map(|dir| dir.log_dir.files());
    files.inspect(|files| files.close_idle());
    let is_crowded = files.is_some_and(|files| files.is_crowded());
    let until = if is_crowded { Millis(i64::MAX) } else { now };
    let mut due = Vec::new();
    replicas.partitions.visit(Work::Flush, until, |partition| {
        match partition.flush_deadline() {
            Some(_) if partition.dir().is_offline() => Next::Idle,
            Some(deadline) if deadline <= until => {
                due.push(Arc::clone(partition));
                // Visit it again, because a sync that is already running may not cover all of its records.
                Next::Again
            }
            deadline => deadline.into(),
        }
    });
    sync_together(due, &replicas.cluster.env);
    if replicas.dirs.iter().any(|dir| dir.data.needs_early_checkpoint()) {
        replicas.checkpoints.take();
    } else if replicas.cluster.quorum.take_checkpoint_request() {
        replicas.checkpoints.take_of_metadata();
    }
}

fn expire_producers(replicas: &Arc<Replicas>) {
    let now = replicas.cluster.clocks.expiry_time(&*replicas.cluster.env);
    replicas.partitions.visit(Work::Producers, now, |partition| {
        let deadline = partition.with_log(|log, _| {
            log.expire_producers(now);
            log.producer_deadline()
        });
        deadline.flatten().into()
    });
}

fn measure_transactions(replicas: &Arc<Replicas>) {
    let now = replicas.cluster.env.elapsed();
    let longest =
        u64::try_from(replicas.cluster.config.load().transactions.timeout_max_ms).unwrap_or_default();
    let late = Duration::from_millis(longest) + LATE_TRANSACTION_BUFFER;
    let mut oldest = 0;
    let mut unstable = Vec::new();
    replicas.partitions.visit(Work::Transactions, replicas.cluster.env.now(), |partition| {
        let Some(age) = partition.unstable_for(now, late) else { return Next::Idle };
        oldest = age.as_secs().max(oldest);
        if age >= UNSTABLE_AFTER {
            unstable.push((Reverse(age), partition.name.clone()));
        }
        Next::Again
    });
    replicas.metrics.last_stable_offset_age.set(i64::try_from(oldest).unwrap_or(i64::MAX));
    unstable.sort_unstable();
    *replicas.unstable.lock() = unstable.into_iter().take(UNSTABLE_MAX).map(|(_, name)| name).collect();
}

/// Checks each log directory periodically, so that the failure of an idle directory is detected too.
fn check_dirs(replicas: &Arc<Replicas>) {
    for dir in replicas.dirs.iter() {
        let env = Arc::clone(&replicas.cluster.env);
        let dir = Arc::clone(&dir.data);
        replicas.cluster.tasks.spawn(async move {
            for round in (1..=DIR_CHECKS_PER_WRITE).cycle() {
                env.sleep(DIR_CHECK_INTERVAL).await;
                if dir.is_unusable() {
                    continue;
                }
                let checked = Arc::clone(&dir);
                let check = move || checked.check(round == DIR_CHECKS_PER_WRITE);
                let mut check = pin!(blocking::run_as(&*env, Urgency::Maintenance, check));
                while env.timeout(DIR_CHECK_INTERVAL, &mut check).await.is_none() {
                    // The check is slow, so the disk may hang. The failure detector probes only directories that sync,
                    // so mark this one as syncing.
                    dir.syncs(0);
                }
            }
        });
    }
}

/// Watches for failed log directories and fails their partitions' parked requests. As in Kafka, the node halts if the
/// metadata directory or the last log directory fails.
fn watch_dirs(lifecycle: &Arc<Lifecycle>) {
    let replicas = &lifecycle.replicas;
    for (at, dir) in replicas.dirs.iter().enumerate() {
        let failure = Wait::new();
        dir.data.on_failure(&failure);
        let lifecycle = Arc::clone(lifecycle);
        replicas.cluster.tasks.spawn(async move {
            failure.over().await;
            let replicas = &lifecycle.replicas;
            let gone = Arc::clone(&replicas.dirs[at].data);
            let partitions = Arc::clone(&replicas.partitions);
            let fail = move || {
                for partition in partitions.all().iter().filter(|partition| partition.is_in(&gone)) {
                    partition.fail(ErrorCode::KafkaStorageError);
                }
            };
            blocking::run_as(&*replicas.cluster.env, Urgency::Handover, fail).await;
            let is_last =
                replicas.cluster.options.is_broker && replicas.broker_dirs().all(|dir| dir.data.is_offline());
            if at == replicas.checkpoints.metadata_dir() || is_last {
                replicas.cluster.env.halt("no log directory is left");
            } else if replicas.cluster.options.is_broker {
                lifecycle.directory_failed().await;
            }
        });
    }
}
