//! Reads of remote segments.
//!
//! A request never waits for the store: [`Readers::take`] serves what is in memory and leaves the rest to a *reader*,
//! which outlives the request. A reader belongs to one position in one partition, serves all clients there, and reads
//! ahead of them. All readers of a node share one bound on memory. While nobody reads there is no task and no memory.

mod aborted;
mod copies;
mod download;
mod indexes;
mod memory;
mod split;
mod take;
#[cfg(test)]
mod tests;
mod time;

use std::any::Any;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use chronik_log::AbortedTxn;
use chronik_runtime::env::Env;
use chronik_runtime::line_limit::LineLimit;
use chronik_runtime::metrics::{Counter, Gauge};
use chronik_runtime::tasks::Tasks;
use chronik_types::lock::Mutex;
use chronik_types::{ErrorCode, Name, Offset, PartitionIndex, SortedMap, TopicId};
use futures_util::future::BoxFuture;

use crate::bucket::Bucket;
use crate::{SegmentId, Span};
use indexes::Lanes;
use memory::Memory;
pub use take::{Batches, Request, Taken};
pub use time::Search;

/// The most manifests and the most indexes that are loaded at a time.
const MANIFEST_LANES: usize = 64;
const INDEX_LANES: usize = 16;
/// The interval between two sweeps of the readers. The interval is shorter while a rate quota applies, since readers
/// may be waiting for the quota to refill.
const SWEEP: Duration = Duration::from_secs(1);
const SWEEP_WITH_QUOTA: Duration = Duration::from_millis(100);

/// A replica whose remote segments are read. It is displayed as the partition's name.
pub trait Source: fmt::Display + Send + Sync {
    fn key(&self) -> (TopicId, PartitionIndex);

    /// Returns where an offset is stored at the moment.
    fn find(&self, offset: Offset) -> Place;

    /// Returns the spans of the segments that also have `offset`, although a later upload has replaced them.
    fn copies(&self, offset: Offset) -> Vec<Span>;

    /// Returns the aborted transactions that begin below `to` and whose markers are at or after `from`, or `None` if
    /// `from` is no longer local.
    ///
    /// # Errors
    /// The local log is closed, or its transaction indexes cannot be read.
    fn local_aborted(
        &self,
        from: Offset,
        to: Offset,
    ) -> BoxFuture<'_, Result<Option<Vec<AbortedTxn>>, ErrorCode>>;
}

/// Where an offset is.
pub enum Place {
    /// The offset is in this span, which ends no later than the local log start offset.
    Remote(Span),
    Local,
    /// The offset should be in a remote segment, but the catalog has none for it.
    Missing,
    /// The catalog is not loaded, or the replica has been closed or no longer has the offset.
    Unknown,
}

/// The client on whose behalf segments are read. Memory is divided among clients.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Client {
    Connection(u64),
    ShareGroup(Name),
    Schedule(TopicId, PartitionIndex),
}

/// The settings that may change at any time.
#[derive(Clone, Copy, Debug, Default)]
pub struct Limits {
    pub memory_bytes: u64,
    /// The most bytes of segments that are downloaded in a second.
    pub rate_max: Option<u64>,
}

impl Limits {
    /// The part of the memory that is for indexes.
    fn index_bytes(self) -> u64 {
        self.memory_bytes / 8
    }
}

chronik_runtime::metrics! {
    /// The metrics of remote reads.
    #[derive(Clone, Debug, Default)]
    pub struct ReadMetrics {
        pub bytes: Counter = "chronik_tier_read_bytes_total", "Bytes of remote batches that were served";
        pub failures: Counter = "chronik_tier_read_failures_total", "Reads of remote records that failed";
        pub readers: Gauge = "chronik_tier_readers", "Positions in remote segments that are being read";
        pub memory_bytes: Gauge = "chronik_tier_read_memory_bytes", "Memory that holds remote batches and indexes";
    }
}

/// A callback that wakes a parked request once, when the request is worth repeating.
pub struct Waiter {
    target: Weak<dyn Any + Send + Sync>,
    wake: Box<dyn FnOnce() + Send>,
}

impl Waiter {
    /// Creates a waiter that expires when `target` is dropped. Registering it replaces an earlier waiter for the same
    /// target. `wake` is called without a lock held.
    pub fn new<T: Send + Sync + 'static>(target: &Arc<T>, wake: impl FnOnce(&T) + Send + 'static) -> Waiter {
        let weak = Arc::downgrade(target);
        let target = Weak::<T>::clone(&weak);
        Waiter { target, wake: Box::new(move || weak.upgrade().map_or((), |target| wake(&target))) }
    }

    fn is_alive(&self) -> bool {
        self.target.strong_count() > 0
    }

    fn is_same(&self, other: &Waiter) -> bool {
        self.target.ptr_eq(&other.target)
    }
}

/// A failed read: the error code for clients, and a reason to log unless the cause is transient.
struct Failure {
    code: ErrorCode,
    reason: Option<String>,
}

impl Failure {
    fn of_store(reason: &dyn fmt::Display) -> Failure {
        Failure { code: ErrorCode::KafkaStorageError, reason: Some(reason.to_string()) }
    }

    fn silent(code: ErrorCode) -> Failure {
        Failure { code, reason: None }
    }

    fn at(place: &Place, offset: Offset) -> Failure {
        match place {
            Place::Missing => Failure::of_store(&format!("no remote segment has the offset {offset}")),
            _ => Failure::silent(ErrorCode::ReplicaNotAvailable),
        }
    }
}

/// The remote reads of a node.
pub struct Readers {
    bucket: Bucket,
    env: Arc<dyn Env>,
    tasks: Arc<Tasks>,
    limits: Box<dyn Fn() -> Limits + Send + Sync>,
    metrics: ReadMetrics,
    memory: Mutex<Memory>,
    /// Whether any reader waits for memory. Fetches of local records check this instead of taking the lock.
    has_queue: AtomicBool,
    /// The segments whose objects were missing or damaged, each with the time until which other copies are preferred.
    unreadable: Mutex<SortedMap<SegmentId, Duration>>,
    manifest_lanes: Lanes,
    index_lanes: Lanes,
    lines: LineLimit,
}

impl Readers {
    pub fn new(
        bucket: Bucket,
        env: Arc<dyn Env>,
        tasks: Arc<Tasks>,
        limits: impl Fn() -> Limits + Send + Sync + 'static,
        metrics: ReadMetrics,
    ) -> Arc<Readers> {
        Arc::new(Readers {
            bucket,
            env,
            tasks,
            limits: Box::new(limits),
            metrics,
            memory: Mutex::default(),
            has_queue: AtomicBool::new(false),
            unreadable: Mutex::default(),
            manifest_lanes: Lanes::new(MANIFEST_LANES),
            index_lanes: Lanes::new(INDEX_LANES),
            lines: LineLimit::default(),
        })
    }

    /// Records that none of the remote batches that a client wants are in memory. The client may then exceed its
    /// allowance, which unread batches of paused partitions could be filling. `has_asked` is true if the client has
    /// just requested remote batches.
    pub fn starve(self: &Arc<Self>, client: &Client, has_asked: bool) {
        if has_asked || self.has_queue.load(Ordering::Relaxed) {
            self.with(|memory| memory.starve(client));
        }
    }

    fn report(&self, source: &dyn Source, failure: &Failure) -> ErrorCode {
        if let Some(reason) = &failure.reason {
            self.metrics.failures.inc();
            // Clients retry for as long as the cause lasts. Dividing the time by 60 turns the limit of lines per second
            // into one per minute.
            if let Some(left_out) = self.lines.take(self.env.elapsed() / 60) {
                tracing::warn!(
                    partition = %source,
                    left_out,
                    "remote records cannot be read: {reason}. Clients retry; `chronik tier verify --config FILE` checks the bucket"
                );
            }
        }
        failure.code
    }

    /// Calls `change` under the lock. Then it grants memory to queued readers, updates the metrics, wakes waiters, and
    /// starts the sweeper if needed.
    fn with<T>(self: &Arc<Self>, change: impl FnOnce(&mut Memory) -> T) -> T {
        let limits = (self.limits)();
        let now = self.env.elapsed();
        let mut memory = self.memory.lock();
        (memory.limits, memory.now) = (limits, now.max(memory.now));
        let result = change(&mut memory);
        memory.grant();
        self.has_queue.store(memory.has_queue(), Ordering::Relaxed);
        let bytes = memory.usage.total() + memory.indexes.bytes;
        self.metrics.memory_bytes.set(bytes as i64);
        self.metrics.readers.set(memory.readers.len() as i64);
        let is_used = bytes > 0 || !memory.readers.is_empty();
        let needs_sweeper = is_used && !std::mem::replace(&mut memory.has_sweeper, true);
        let woken = std::mem::take(&mut memory.woken);
        drop(memory);
        for waiter in woken {
            (waiter.wake)();
        }
        if needs_sweeper {
            self.tasks.spawn(Arc::clone(self).sweep());
        }
        result
    }

    fn sweep(self: Arc<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            loop {
                self.env
                    .sleep(if (self.limits)().rate_max.is_some() { SWEEP_WITH_QUOTA } else { SWEEP })
                    .await;
                let goes_on = self.with(|memory| {
                    memory.has_sweeper = memory.sweep();
                    memory.has_sweeper
                });
                if !goes_on {
                    return;
                }
            }
        })
    }
}
