//! Periodic background tasks: retention, time-based flushing, checkpoints, producer expiry, compaction, and monitoring
//! of failed or full directories and of hanging transactions.
//!
//! Each task walks over all partitions and holds each lock only briefly; blocking work runs as a background job.
//! Intervals are read again every time, because they can be changed dynamically.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use chronik_log::{Journal, RetentionBlock};
use chronik_replica::partition::sync_together;
use chronik_replica::removal::remove_later;
use chronik_runtime::env::Urgency;
use chronik_runtime::usage::BlockedRetention;
use chronik_runtime::wait::Wait;
use chronik_types::ErrorCode;

use crate::lifecycle::Lifecycle;
use crate::replicas::Replicas;

/// The interval between attempts to open logs that failed on a full disk.
const REOPEN_INTERVAL: Duration = Duration::from_secs(1);

/// The interval of [`Journal::tick`].
const JOURNAL_INTERVAL_MS: u64 = 1_000;

/// The interval between checks for long-running transactions.
const TRANSACTIONS_INTERVAL_MS: u64 = 1_000;
/// A transaction counts as late when it is open this much longer than the maximum transaction timeout
/// (`ProducerStateManager.LATE_TRANSACTION_BUFFER_MS`).
const LATE_TRANSACTION_BUFFER: Duration = Duration::from_mins(5);

type Work = fn(&Arc<Replicas>);

/// Starts all maintenance tasks. They end when the node stops.
pub(crate) fn start(lifecycle: &Arc<Lifecycle>) {
    let replicas = &lifecycle.replicas;
    every(
        replicas,
        |replicas| replicas.cluster.config.load().maintenance.retention_check_interval_ms,
        retention,
    );
    every(
        replicas,
        |replicas| replicas.cluster.config.load().maintenance.flush_check_interval_ms.min(1000),
        flush,
    );
    every(
        replicas,
        |replicas| replicas.cluster.config.load().maintenance.recovery_point_checkpoint_interval_ms,
        |replicas| replicas.checkpoints.take(),
    );
    every(
        replicas,
        |replicas| replicas.cluster.config.load().requests.producer_id_check_interval_ms,
        expire_producers,
    );
    every(
        replicas,
        |replicas| replicas.cluster.config.load().replication.checkpoint_interval_ms,
        |replicas| {
            replicas.checkpoints.write_high_watermarks();
        },
    );
    every(replicas, |_| TRANSACTIONS_INTERVAL_MS, measure_transactions);
    every(replicas, |_| JOURNAL_INTERVAL_MS, tick_journals);
    replicas.cleaner.start();
    reopen(replicas);
    watch_dirs(lifecycle);
}

fn every(replicas: &Arc<Replicas>, interval_ms: fn(&Replicas) -> u64, work: Work) {
    let here = Arc::clone(replicas);
    replicas.cluster.tasks.spawn(async move {
        loop {
            here.cluster.env.sleep(Duration::from_millis(interval_ms(&here).max(1))).await;
            let replicas = Arc::clone(&here);
            here.cluster.env.block(Urgency::Maintenance, Box::new(move || work(&replicas)));
        }
    });
}

/// Tries again to open logs that could not be opened because the disk was full, for as long as the node runs.
fn reopen(replicas: &Arc<Replicas>) {
    let (env, here) = (Arc::clone(&replicas.cluster.env), Arc::clone(replicas));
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
    let usable = replicas.dirs.iter().filter(|dir| !dir.data.is_unusable());
    usable.for_each(|dir| dir.data.with_journal(Journal::tick));
}

fn flush_journals(replicas: &Arc<Replicas>) {
    let usable = replicas.dirs.iter().filter(|dir| !dir.data.is_unusable());
    usable.for_each(|dir| dir.data.with_journal(Journal::flush));
}

fn retention(replicas: &Arc<Replicas>) {
    // Flush the journals first, or a log would have to do so while holding its partition's lock.
    flush_journals(replicas);
    let mut blocked = BlockedRetention::new();
    for partition in replicas.partitions.all() {
        if partition.dir().is_unusable() {
            continue;
        }
        let now = replicas.cluster.clocks.now(&*replicas.cluster.env);
        let removal = partition.with_log(|log, high_watermark| log.apply_retention(now, high_watermark));
        match removal {
            None | Some(Ok(None)) => {}
            Some(Ok(Some(job))) => {
                tracing::debug!(partition = %partition.name, segments = job.segments().len(), "retention removes segments");
                remove_later(&replicas.cluster.env, &replicas.cluster.tasks, &partition, job);
            }
            Some(Err(error)) => partition.dir().failed(&error),
        }
        match partition.with_log(|log, high_watermark| log.retention_block(now, high_watermark)) {
            None | Some(Ok(None)) => {}
            Some(Ok(Some((block, age_ms)))) => {
                let reason = match block {
                    RetentionBlock::Uncommitted => "uncommitted",
                    RetentionBlock::FutureTimestamp => "future_timestamp",
                };
                let oldest = blocked.entry((partition.name.topic.clone(), reason)).or_default();
                *oldest = (age_ms.unsigned_abs() / 1000).max(*oldest);
            }
            Some(Err(error)) => partition.dir().failed(&error),
        }
    }
    *replicas.metrics.usage.blocked_retention.lock() = blocked;
}

fn flush(replicas: &Arc<Replicas>) {
    let now = replicas.cluster.env.now();
    // Close idle files. Files with unsynced data stay open, so sync everything if descriptors are running short.
    let files = replicas.dirs.first().map(|dir| dir.log_dir.files());
    files.inspect(|files| files.close_idle());
    let is_crowded = files.is_some_and(|files| files.is_crowded());
    let mut due = replicas.partitions.all();
    due.retain(|partition| !partition.dir().is_offline() && (is_crowded || partition.flush_is_due(now)));
    sync_together(due, &replicas.cluster.env);
    if replicas.dirs.iter().any(|dir| dir.data.needs_early_checkpoint()) {
        replicas.checkpoints.take();
    }
}

fn expire_producers(replicas: &Arc<Replicas>) {
    let now = replicas.cluster.clocks.now(&*replicas.cluster.env);
    for partition in replicas.partitions.all() {
        partition.with_log(|log, _| log.expire_producers(now));
    }
}

fn measure_transactions(replicas: &Arc<Replicas>) {
    let now = replicas.cluster.env.elapsed();
    let longest =
        u64::try_from(replicas.cluster.config.load().transactions.timeout_max_ms).unwrap_or_default();
    let late = Duration::from_millis(longest) + LATE_TRANSACTION_BUFFER;
    let ages =
        replicas.partitions.all().into_iter().filter_map(|partition| partition.unstable_for(now, late));
    let oldest = ages.max().unwrap_or_default().as_secs();
    replicas.metrics.last_stable_offset_age.set(i64::try_from(oldest).unwrap_or(i64::MAX));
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
            std::future::poll_fn(|cx| failure.poll(cx)).await;
            let replicas = &lifecycle.replicas;
            let gone = Arc::clone(&replicas.dirs[at].data);
            for partition in replicas.partitions.all() {
                if partition.is_in(&gone) {
                    partition.fail(ErrorCode::KafkaStorageError);
                }
            }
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
