//! A test harness that runs readers on one thread, in simulated time, against a store with latency.

use std::fmt;
use std::io::Cursor;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use chronik_fakes::store::MemoryStore;
use chronik_log::{AbortedTxn, SegmentIndexes};
use chronik_records::batch::{BatchBuilder, Compression, Entries, NewRecord};
use chronik_runtime::env::{Blocking, Connecting, Destination, Env, OwnedTask, Task, Urgency};
use chronik_runtime::store::{Object, Pending, Store, Upload};
use chronik_runtime::tasks::Tasks;
use chronik_types::lock::Mutex;
use chronik_types::{ErrorCode, LeaderEpoch, Millis, NodeId, Offset, PartitionIndex, SortedMap, TopicId};
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use uuid::Uuid;

use crate::bucket::{Bucket, Content, Options, Workers};
use crate::reader::{Client, Limits, Place, ReadMetrics, Readers, Request, Source, Taken};
use crate::{PartitionId, RemoteSegment, SegmentId, SegmentState, Span};

pub(super) const MIB: usize = 1 << 20;

#[derive(Default)]
pub(super) struct Clock {
    now: Arc<AtomicU64>,
    timers: Arc<Mutex<SortedMap<u64, Vec<Waker>>>>,
    spawned: Mutex<Vec<Task>>,
}

impl Env for Clock {
    fn now(&self) -> Millis {
        Millis(0)
    }
    fn elapsed(&self) -> Duration {
        Duration::from_micros(self.now.load(Ordering::Relaxed))
    }
    fn random(&self) -> u128 {
        0
    }
    fn sleep(&self, duration: Duration) -> Task {
        let due = (self.elapsed() + duration).as_micros() as u64;
        let now = Arc::clone(&self.now);
        let timers = Arc::clone(&self.timers);
        Box::pin(std::future::poll_fn(move |cx| {
            if now.load(Ordering::Relaxed) >= due {
                return Poll::Ready(());
            }
            timers.lock().entry(due).or_default().push(cx.waker().clone());
            Poll::Pending
        }))
    }
    fn spawn(&self, task: OwnedTask) {
        self.spawned.lock().push(task.into_future());
    }
    fn connect(&self, _: &str, _: u16, _: Destination) -> Connecting {
        Box::pin(std::future::pending())
    }
    fn block(&self, _: Urgency, work: Blocking) {
        work();
    }
    fn halt(&self, reason: &str) {
        panic!("{reason}");
    }
}

/// A store whose reads have a latency of `first_byte`, and a throughput of 80 MB/s.
struct Slow {
    store: MemoryStore,
    clock: Arc<Clock>,
    first_byte: Duration,
}

impl Store for Slow {
    fn put(&self, key: &str, size_hint: u64) -> Box<dyn Upload> {
        self.store.put(key, size_hint)
    }
    fn get(&self, key: &str, range: Option<Range<u64>>) -> Pending<'static, Bytes> {
        let transfer = Duration::from_micros(range.as_ref().map_or(0, |range| range.end - range.start) / 80);
        let time = self.clock.sleep(self.first_byte + transfer);
        let bytes = self.store.get(key, range);
        Box::pin(time.then(|()| bytes))
    }
    fn delete(&self, key: &str) -> Pending<'static, ()> {
        self.store.delete(key)
    }
    fn list(&self, prefix: &str) -> Pending<'static, Vec<Object>> {
        self.store.list(prefix)
    }
}

/// A partition whose local log begins behind its last segment. Of overlapping segments the later counts.
#[derive(Default)]
pub(super) struct Log {
    pub(super) index: i32,
    pub(super) segments: Mutex<Vec<Arc<RemoteSegment>>>,
    pub(super) local_aborted: Mutex<Vec<AbortedTxn>>,
}

impl Log {
    pub(super) fn spans(&self) -> Vec<Span> {
        let span = |it: &Arc<RemoteSegment>| Span { segment: Arc::clone(it), start: it.start, end: it.end };
        self.segments.lock().iter().map(span).collect()
    }
}

impl fmt::Display for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.index.fmt(f)
    }
}

impl Source for Log {
    fn key(&self) -> (TopicId, PartitionIndex) {
        (TopicId::METADATA, PartitionIndex(self.index))
    }
    fn find(&self, offset: Offset) -> Place {
        let spans = self.spans();
        let rest = if spans.iter().any(|span| span.end > offset) { Place::Missing } else { Place::Local };
        spans.into_iter().rfind(|span| (span.start..span.end).contains(&offset)).map_or(rest, Place::Remote)
    }
    fn copies(&self, offset: Offset) -> Vec<Span> {
        self.spans()
            .into_iter()
            .rev()
            .filter(|span| (span.start..span.end).contains(&offset))
            .skip(1)
            .collect()
    }
    fn local_aborted(
        &self,
        _: Offset,
        _: Offset,
    ) -> BoxFuture<'_, Result<Option<Vec<AbortedTxn>>, ErrorCode>> {
        Box::pin(std::future::ready(Ok(Some(self.local_aborted.lock().clone()))))
    }
}

pub(super) struct World {
    pub(super) clock: Arc<Clock>,
    pub(super) store: MemoryStore,
    pub(super) readers: Arc<Readers>,
    pub(super) metrics: ReadMetrics,
    /// The most memory that was in use when time passed.
    pub(super) peak_bytes: AtomicU64,
    bucket: Bucket,
    tasks: Mutex<FuturesUnordered<Task>>,
}

/// A batch of one record, whose timestamp is its offset.
pub(super) fn batch(offset: i64, value_bytes: usize) -> Bytes {
    record(BatchBuilder::new(Compression::None), offset, offset, value_bytes)
}

pub(super) fn record(builder: BatchBuilder, offset: i64, timestamp: i64, value_bytes: usize) -> Bytes {
    let mut builder = builder.base_offset(Offset(offset)).leader_epoch(LeaderEpoch(0));
    let value = vec![7; value_bytes];
    builder.push(NewRecord { timestamp: Millis(timestamp), value: Some(&value), ..NewRecord::default() });
    builder.build()
}

pub(super) fn request(client: &Client, offset: i64) -> Request<'_> {
    let offset = Offset(offset);
    let upper = Offset(i64::MAX);
    Request { client, offset, upper, min_bytes: 1, max_bytes: MIB, at_least_one: true, read_committed: false }
}

pub(super) fn source(log: &Arc<Log>) -> Arc<dyn Source> {
    Arc::<Log>::clone(log)
}

/// Returns an offset index and a time index with an entry for every batch but the first.
pub(super) fn indexes(base: i64, batches: &[Bytes]) -> SegmentIndexes {
    let mut offsets = Vec::new();
    let mut times = Vec::new();
    let mut position = 0;
    let mut max = Millis::NONE;
    for entry in batches.iter().flat_map(|batch| Entries::new(batch)) {
        let header = entry.unwrap().describe();
        let relative = (header.view().last_offset().0 - base) as u32;
        let header = header.view();
        if position > 0 {
            offsets.extend([relative, position].map(u32::to_be_bytes).concat());
        }
        if header.max_timestamp() > max {
            max = header.max_timestamp();
            times.extend([&max.0.to_be_bytes()[..], &relative.to_be_bytes()].concat());
        }
        position += header.size() as u32;
    }
    SegmentIndexes { offset: offsets.into(), timestamp: times.into(), ..SegmentIndexes::default() }
}

impl World {
    pub(super) fn new() -> World {
        World::with(
            Limits { memory_bytes: 256 << 20, rate_max: None },
            Duration::from_millis(30),
            Options::default(),
        )
    }

    pub(super) fn with(limits: Limits, first_byte: Duration, options: Options) -> World {
        let clock = Arc::new(Clock::default());
        let store = MemoryStore::new();
        let metrics = ReadMetrics::default();
        let slow = Slow { store: store.clone(), clock: Arc::clone(&clock), first_byte };
        let bucket = Bucket::new(Arc::new(slow), options, Workers::Inline);
        let env: Arc<dyn Env> = Arc::<Clock>::clone(&clock);
        let readers =
            Readers::new(bucket.clone(), Arc::clone(&env), Tasks::new(env), move || limits, metrics.clone());
        World {
            clock,
            store,
            readers,
            metrics,
            peak_bytes: AtomicU64::new(0),
            bucket,
            tasks: Mutex::default(),
        }
    }

    /// Uploads a segment with full indexes, and adds it to the log.
    pub(super) fn add(&self, log: &Log, offsets: Range<i64>, batches: &[Bytes]) -> String {
        self.add_with(log, offsets.clone(), batches, indexes(offsets.start, batches))
    }

    /// Uploads a segment with the given indexes, and adds it to the log. Returns the key of its log object.
    pub(super) fn add_with(
        &self,
        log: &Log,
        offsets: Range<i64>,
        batches: &[Bytes],
        indexes: SegmentIndexes,
    ) -> String {
        let bytes = batches.concat();
        let times = Entries::new(&bytes).map(|entry| entry.unwrap().describe().view().max_timestamp());
        let segment = RemoteSegment {
            partition: PartitionId {
                topic: "t".into(),
                topic_id: TopicId::METADATA,
                index: PartitionIndex(0),
            },
            id: SegmentId(Uuid::from_u128(u128::from(self.store.counts().puts) + 1)),
            start: Offset(offsets.start),
            end: Offset(offsets.end),
            broker: NodeId(1),
            max_timestamp: times.max().unwrap_or(Millis::NONE),
            event_time: Millis(0),
            epochs: vec![(LeaderEpoch(0), Offset(offsets.start))],
            size_bytes: bytes.len() as u32,
            custom: None,
            has_no_aborted: indexes.transaction.is_none(),
            state: SegmentState::CopyFinished,
            origin: None,
        };
        if !bytes.is_empty() {
            self.run(self.bucket.upload(&segment, Content::new(Cursor::new(bytes), indexes))).unwrap();
        }
        let name = format!("{}.log", segment.id);
        log.segments.lock().push(Arc::new(segment));
        self.store.keys().into_iter().find(|key| key.ends_with(&name)).unwrap_or_default()
    }

    /// Runs `test` and the readers' tasks. These are polled only when they were woken.
    pub(super) fn run<T>(&self, test: impl Future<Output = T>) -> T {
        struct Flag(AtomicU64);
        impl std::task::Wake for Flag {
            fn wake(self: Arc<Self>) {
                self.0.store(1, Ordering::Relaxed);
            }
        }
        let flag = Arc::new(Flag(AtomicU64::new(0)));
        let mut test = std::pin::pin!(test);
        let waker = Waker::from(Arc::clone(&flag));
        let mut tasks = self.tasks.lock();
        let cx = &mut Context::from_waker(&waker);
        loop {
            if let Poll::Ready(result) = test.as_mut().poll(cx) {
                return result;
            }
            tasks.extend(std::mem::take(&mut *self.clock.spawned.lock()));
            while tasks.poll_next_unpin(cx) == Poll::Ready(Some(())) {}
            if flag.0.swap(0, Ordering::Relaxed) == 0 && self.clock.spawned.lock().is_empty() {
                self.peak_bytes.fetch_max(self.metrics.memory_bytes.get() as u64, Ordering::Relaxed);
                let (due, wakers) = self.clock.timers.lock().pop_first().expect("nothing waits for ever");
                assert!(due < 1_000_000_000, "the test makes no progress");
                self.clock.now.store(due, Ordering::Relaxed);
                wakers.into_iter().for_each(Waker::wake);
            }
        }
    }

    /// Reads from `offset` to the local start, with a pause after each response. Returns the batches' offsets.
    pub(super) async fn consume(
        &self,
        log: &Arc<Log>,
        (client, mut offset): (u64, i64),
        pause: Duration,
    ) -> Result<Vec<i64>, ErrorCode> {
        let mut offsets = Vec::new();
        loop {
            match self.readers.read(&source(log), request(&Client::Connection(client), offset)).await {
                Taken::Batches(mut batches) => {
                    offsets.extend(Entries::new(&batches.send()).map(|it| it.unwrap().stored_offset().0));
                    offset = batches.end.0;
                }
                Taken::Local(_) => return Ok(offsets),
                Taken::Failed(code) => return Err(code),
                _ => unreachable!("there is no upper bound"),
            }
            self.clock.sleep(pause).await;
        }
    }

    pub(super) fn read_all(&self, log: &Arc<Log>, offset: i64) -> Result<Vec<i64>, ErrorCode> {
        self.run(self.consume(log, (0, offset), Duration::from_millis(1)))
    }

    pub(super) fn wait(&self, seconds: u64) {
        self.run(self.clock.sleep(Duration::from_secs(seconds)));
    }

    pub(super) fn has_tasks(&self) -> bool {
        !self.tasks.lock().is_empty()
    }
}
