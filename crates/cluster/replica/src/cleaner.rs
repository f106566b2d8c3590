//! Schedules log compaction: which log is cleaned next, how many at a time, and how fast (`LogCleaner`,
//! `LogCleanerManager`).
//!
//! The dirtiest log goes first. A log's dirty ratio is computed again only when the log has changed or one of its
//! compaction lags has passed. A job runs in steps on the blocking pool, with pauses that throttle it to
//! `log.cleaner.io.max.bytes.per.second`. It reads without a lock, and its work is discarded if the log is truncated or
//! closed meanwhile. A corrupt log is reported once and then skipped.

use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use chronik_config::{BrokerConfig, CleanerConfig};
use chronik_log::disk::scheduler;
use chronik_log::{Cleaning, LogError, LogToClean, OffsetMap, Step};
use chronik_records::internal::tier::METADATA_TOPIC;
use chronik_runtime::blocking;
use chronik_runtime::clocks::Clocks;
use chronik_runtime::env::{Env, Urgency};
use chronik_runtime::metrics::Metrics;
use chronik_runtime::tasks::Tasks;
use chronik_types::lock::Mutex;
use chronik_types::permit::Reason;
use chronik_types::{Millis, Offset, PartitionIndex, SortedMap, SortedSet, TopicId};

use crate::catalog_rules::CatalogRules;
use crate::checkpoints::Checkpoints;
use crate::partition::Partition;
use crate::partitions::Partitions;
use crate::removal::remove_later;
use crate::schedule::{Next, Work};

/// How often a throttled cleaner checks whether its limit has been raised, or whether it is keeping deleted segments
/// open.
const THROTTLE_RECHECK: Duration = Duration::from_secs(1);

/// Says whether all replicas of a partition are in sync, and are on brokers that compact it by the same rules as this
/// one.
pub type IsInStep = Box<dyn Fn(TopicId, PartitionIndex) -> bool + Send + Sync>;

/// The log cleaner, which tracks the logs being cleaned and the uncleanable ones.
pub struct Cleaner {
    env: Arc<dyn Env>,
    tasks: Arc<Tasks>,
    config: Arc<ArcSwap<BrokerConfig>>,
    metrics: Arc<Metrics>,
    checkpoints: Arc<Checkpoints>,
    clocks: Arc<Clocks>,
    is_in_step: IsInStep,
    /// Held while a log is being chosen, until it is marked as being cleaned: two cleaners in one log would
    /// write the same files.
    choosing: Mutex<DirtyLogs>,
    state: Mutex<CleanerState>,
}

#[derive(Default)]
struct CleanerState {
    workers: u32,
    in_progress: SortedSet<Key>,
    uncleanable: SortedSet<Key>,
    /// The elapsed time at which the throttle allows more I/O.
    free_at: Duration,
}

type Key = (TopicId, PartitionIndex);

/// The lowest key, for use in the bound of a range.
const NO_KEY: Key = (TopicId(uuid::Uuid::nil()), PartitionIndex(0));

/// Whether a log is due for compaction, and the bits of its dirty ratio, which sort like the ratio.
type Rank = (bool, u64);

/// The logs that have something to compact and are not being compacted.
#[derive(Default)]
struct DirtyLogs {
    ranks: SortedMap<Key, Rank>,
    by_rank: SortedSet<(Rank, Key)>,
}

impl DirtyLogs {
    fn set(&mut self, key: Key, rank: Option<Rank>) {
        if let Some(before) = self.ranks.remove(&key) {
            self.by_rank.remove(&(before, key));
        }
        if let Some(rank) = rank {
            self.ranks.insert(key, rank);
            self.by_rank.insert((rank, key));
        }
    }

    /// Returns the dirtiest log and its ratio. `is_due` selects the logs that are due for compaction, or the rest.
    fn dirtiest(&mut self, is_due: bool, partitions: &Partitions) -> Option<(Arc<Partition>, f64)> {
        loop {
            let last = self.by_rank.range(..=((is_due, u64::MAX), NO_KEY)).next_back();
            let &((_, ratio), key @ (topic, index)) = last.filter(|(rank, _)| rank.0 == is_due)?;
            match partitions.get(topic, index) {
                Some(partition) => return Some((partition, f64::from_bits(ratio))),
                None => self.set(key, None),
            }
        }
    }

    /// Forgets deleted logs. This scans the list only when it has more logs than the broker has partitions.
    fn prune(&mut self, partitions: &Partitions) {
        if self.ranks.len() > partitions.count() {
            self.ranks.retain(|&(topic, index), _| partitions.get(topic, index).is_some());
            self.by_rank.retain(|(_, key)| self.ranks.contains_key(key));
        }
    }
}

/// The compaction of one partition.
struct Job {
    partition: Arc<Partition>,
    cleaning: Cleaning,
}

impl Cleaner {
    /// Creates a cleaner for the partitions of `checkpoints`. It does nothing until [`Cleaner::start`].
    pub fn new(
        env: Arc<dyn Env>,
        tasks: Arc<Tasks>,
        config: Arc<ArcSwap<BrokerConfig>>,
        metrics: Arc<Metrics>,
        checkpoints: Arc<Checkpoints>,
        clocks: Arc<Clocks>,
        is_in_step: IsInStep,
    ) -> Arc<Cleaner> {
        let choosing = Mutex::default();
        let state = Mutex::default();
        Arc::new(Cleaner { env, tasks, config, metrics, checkpoints, clocks, is_in_step, choosing, state })
    }

    /// Starts cleaning, unless it is switched off.
    pub fn start(self: &Arc<Self>) {
        if !self.config.load().cleaner.enable {
            return;
        }
        let cleaner = Arc::clone(self);
        self.tasks.spawn(async move {
            loop {
                let config = cleaner.config.load().cleaner.clone();
                cleaner.add_workers(config.threads);
                cleaner.env.sleep(Duration::from_millis(config.backoff_ms.max(1))).await;
            }
        });
    }

    fn add_workers(self: &Arc<Self>, threads: u32) {
        let mut state = self.state.lock();
        while state.workers < threads {
            state.workers += 1;
            self.tasks.spawn(Arc::clone(self).work());
        }
    }

    /// Cleans one log after the other until none is due, or until a storage error other than corruption.
    async fn work(self: Arc<Self>) {
        loop {
            let cleaner = Arc::clone(&self);
            let picked = blocking::run_as(&*self.env, Urgency::Maintenance, move || pick(&cleaner));
            let Some(job) = picked.await else { break };
            let partition = Arc::clone(&job.partition);
            let generation = job.cleaning.generation();
            let result = self.clean(job).await;
            self.state.lock().in_progress.remove(&key(&partition));
            partition.mark_rewritten();
            let Err(error) = result else { continue };
            if partition.with_log(|log, _| log.generation()) != Some(generation) {
                // The log was deleted, truncated or moved while it was read, which explains the error.
                continue;
            }
            failed(&self, &partition, &error);
            if !matches!(error, LogError::Corrupt { .. }) {
                break;
            }
        }
        self.state.lock().workers -= 1;
    }

    async fn clean(self: &Arc<Self>, job: Job) -> Result<(), LogError> {
        let Job { partition, mut cleaning } = job;
        loop {
            let config = self.config.load().cleaner.clone();
            let bytes = step_bytes(&config);
            let step = move || (scheduler::Work::Compaction.run(|| cleaning.step(bytes)), cleaning);
            let (step, back) = blocking::run_as(&*self.env, Urgency::Maintenance, step).await;
            cleaning = back;
            let io_bytes = cleaning.take_io_bytes();
            self.metrics.cleaner_bytes.inc_by(io_bytes);
            let stays = is_compacted(&partition)
                && !partition.is_moving()
                && !cleaning.has_lost_input()
                && partition.with_log(|_, _| ()).is_some();
            match step {
                Ok(Step::More) if stays => {}
                Ok(Step::Cleaned(cleaned)) if stays => {
                    let here = Arc::clone(self);
                    let partition = Arc::clone(&partition);
                    let swapped = blocking::run_as(&*self.env, Urgency::Maintenance, move || {
                        swap_in(&here, &partition, cleaned)
                    })
                    .await?;
                    if !swapped {
                        return cleaning.abandon();
                    }
                }
                Ok(Step::Done(to)) if stays => {
                    let keys = cleaning.keys();
                    tracing::debug!(partition = %partition.name, to = %to, keys, "compacted");
                    partition.with_log(|log, _| log.finish_cleaning(&cleaning, to));
                    self.metrics.cleanings.inc();
                    let checkpoints = Arc::clone(&self.checkpoints);
                    blocking::run_as(&*self.env, Urgency::Maintenance, move || checkpoints.write()).await;
                    return Ok(());
                }
                Ok(Step::Cleaned(cleaned)) => {
                    cleaned.discard()?;
                    return cleaning.abandon();
                }
                Ok(_) => return cleaning.abandon(),
                Err(error) => {
                    // Report the step's error, even if abandoning the job fails too.
                    let _ = cleaning.abandon();
                    return Err(error);
                }
            }
            let mut pause = pause(self, &config, io_bytes);
            while !pause.is_zero() && !cleaning.has_lost_input() && partition.is_open() {
                self.env.sleep(pause.min(THROTTLE_RECHECK)).await;
                pause = pause.saturating_sub(THROTTLE_RECHECK);
                if self.config.load().cleaner.io_bytes_per_second > config.io_bytes_per_second {
                    (pause, self.state.lock().free_at) = (Duration::ZERO, Duration::ZERO);
                }
            }
        }
    }
}

fn key(partition: &Partition) -> Key {
    (partition.topic_id, partition.name.partition)
}

fn is_catalog(partition: &Partition) -> bool {
    &*partition.name.topic == METADATA_TOPIC
}

/// Whether the cleaner handles this partition. That includes the catalog of tiered storage, which cannot have
/// `cleanup.policy=compact` because its records have no keys.
fn is_compacted(partition: &Partition) -> bool {
    partition.settings().topic.cleanup_compact || is_catalog(partition)
}

/// Computes how dirty a log is, if it may be compacted now, and when to look again. Blocks.
fn assess(cleaner: &Cleaner, partition: &Partition, now: Millis) -> (Option<(LogToClean, Rank)>, Next) {
    let settings = partition.settings();
    let is_taken = || {
        let state = cleaner.state.lock();
        state.in_progress.contains(&key(partition)) || state.uncleanable.contains(&key(partition))
    };
    if !is_compacted(partition) || partition.dir().is_offline() || is_taken() || partition.is_moving() {
        return (None, Next::Idle);
    }
    if partition.dir().is_hanging() {
        return (None, Next::Again);
    }
    let roll_at = match partition.with_log(|log, _| log.roll_for_compaction(now)).transpose() {
        Ok(at) => at.flatten(),
        // Try again in the next round. Meanwhile the closed segments can be compacted.
        Err(error) => {
            partition.dir().failed(&error);
            Some(Millis(now.0.saturating_add(1)))
        }
    };
    match partition.with_log(|log, high_watermark| log.log_to_clean(high_watermark, now)) {
        None => (None, Next::Idle),
        Some(Ok(log)) => {
            let is_due = log.is_overdue || log.ratio() > settings.topic.min_cleanable_dirty_ratio;
            (
                (log.cleanable_bytes > 0).then_some((log, (is_due, log.ratio().to_bits()))),
                log.changes_at.into_iter().chain(roll_at).min().into(),
            )
        }
        Some(Err(error)) => {
            failed(cleaner, partition, &error);
            (None, Next::Again)
        }
    }
}

/// Picks the dirtiest log that is due for compaction and creates its job. Blocks.
fn pick(cleaner: &Cleaner) -> Option<Job> {
    let mut dirty = cleaner.choosing.lock();
    let now = cleaner.clocks.expiry_time(&*cleaner.env);
    let partitions = cleaner.checkpoints.partitions();
    partitions.visit(Work::Compaction, now, |partition| {
        let (log, next) = assess(cleaner, partition, now);
        dirty.set(key(partition), log.map(|(_, rank)| rank));
        next
    });
    dirty.prune(partitions);
    let ratios = [true, false].into_iter().filter_map(|is_due| dirty.dirtiest(is_due, partitions));
    let ratio_max = ratios.map(|(_, ratio)| ratio).fold(0.0, f64::max);
    cleaner.metrics.max_dirty_percent.set((ratio_max * 100.0) as i64);
    loop {
        let (partition, _) = dirty.dirtiest(true, partitions)?;
        dirty.set(key(&partition), None);
        // The log, the clock or the disk may have changed since the log was ranked.
        partition.mark(Work::Compaction);
        if let (Some((log_to_clean, (true, _))), _) = assess(cleaner, &partition, now)
            && let Some(job) = begin(cleaner, partition, &log_to_clean, now)
        {
            return Some(job);
        }
    }
}

/// Creates the job that compacts a log, if that is permitted. Blocks.
fn begin(
    cleaner: &Cleaner,
    partition: Arc<Partition>,
    log_to_clean: &LogToClean,
    now: Millis,
) -> Option<Job> {
    let config = cleaner.config.load().cleaner.clone();
    let start = partition.with_log(|log, _| log.start_offset())?;
    let permit = partition.permit(Reason::Compaction, start..log_to_clean.first_uncleanable)?;
    partition.leave_journal(log_to_clean.first_uncleanable);
    let bytes = config.dedupe_buffer_bytes / u64::from(config.threads.max(1));
    let map = OffsetMap::new(
        usize::try_from(bytes).unwrap_or(usize::MAX),
        config.load_factor,
        cleaner.env.random(),
    );
    let first_dirty = if is_catalog(&partition) { Offset::ZERO } else { log_to_clean.first_dirty };
    let range = LogToClean { first_dirty, ..*log_to_clean };
    let mut cleaning =
        partition.with_log(|log, _| log.begin_cleaning(&range, map, now, &permit)).flatten()?;
    cleaning.date_horizons(cleaner.clocks.date(&*cleaner.env));
    let lag_max = Duration::from_millis(cleaner.config.load().replication.lag_max_ms);
    if let Some(offset) = partition.lowest_fetch_offset(cleaner.env.elapsed(), lag_max) {
        cleaning.keep_deletes_from(offset);
    }
    if is_catalog(&partition) {
        let deleted_before = Millis(now.0.saturating_sub(partition.settings().log.delete_retention_ms));
        cleaning.judge_by(Box::new(CatalogRules::new(deleted_before, range.first_uncleanable)));
        // Unless all replicas are in step, keep all tombstones. Another replica may have a segment's upload record,
        // and must still be able to fetch the deletion record from this replica.
        if !(cleaner.is_in_step)(partition.topic_id, partition.name.partition) {
            cleaning.keep_deletes_from(Offset::ZERO);
        }
    }
    let is_free = cleaner.state.lock().in_progress.insert(key(&partition));
    assert!(is_free, "a log is cleaned by one worker at a time");
    Some(Job { partition, cleaning })
}

/// Swaps a cleaned group into the log. Returns false if the log has changed or was closed. Blocks.
fn swap_in(
    cleaner: &Cleaner,
    partition: &Arc<Partition>,
    cleaned: chronik_log::Cleaned,
) -> Result<bool, LogError> {
    let Some(swapped) = partition.with_log(|log, _| log.swap_in(cleaned)) else { return Ok(false) };
    match swapped? {
        Ok(removal) => {
            removal.make_durable()?;
            remove_later(&cleaner.env, &cleaner.tasks, partition, removal);
            Ok(true)
        }
        Err(cleaned) => cleaned.discard().map(|()| false),
    }
}

/// Returns the I/O of one step in bytes: what the throttle allows in 10 ms, within limits. Steps must not be tiny,
/// since each costs two thread switches.
fn step_bytes(config: &CleanerConfig) -> u64 {
    ((config.io_bytes_per_second / 100.0) as u64).clamp(64 << 10, 4 << 20).max(config.io_buffer_bytes)
}

/// How long the throttle delays a cleaner that has read and written this much.
fn pause(cleaner: &Cleaner, config: &CleanerConfig, bytes: u64) -> Duration {
    let seconds = bytes as f64 / config.io_bytes_per_second.max(1.0);
    let now = cleaner.env.elapsed();
    let mut state = cleaner.state.lock();
    state.free_at = state.free_at.max(now) + Duration::from_secs_f64(seconds.min(3600.0));
    let pause = state.free_at.saturating_sub(now);
    // Timers cannot resolve less than a millisecond.
    if pause < Duration::from_millis(1) { Duration::ZERO } else { pause }
}

fn failed(cleaner: &Cleaner, partition: &Partition, error: &LogError) {
    if !matches!(error, LogError::Corrupt { .. }) {
        return partition.dir().failed(error);
    }
    let mut state = cleaner.state.lock();
    if state.uncleanable.insert(key(partition)) {
        tracing::error!(
            partition = %partition.name, %error,
            "log cannot be compacted: it is left as it is until the node restarts"
        );
    }
    cleaner.metrics.uncleanable.set(state.uncleanable.len() as i64);
}
