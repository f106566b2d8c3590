//! Fetches the committed records of `_schemas` from its leader, applies them, and publishes snapshots of the state.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use chronik_broker_core::supervisor::{Context, Monitor, Problem};
use chronik_client::fetch::{Fetched, Read};
use chronik_client::follow::{Event, Follower};
use chronik_client::offsets::LATEST;
use chronik_client::route::TopicRef;
use chronik_client::topic_client::Retry;
use chronik_registry::{Code, Decoded, Error};
use chronik_runtime::blocking;
use chronik_runtime::env::Urgency;
use chronik_runtime::heavy;
use chronik_runtime::owner::Owner;
use chronik_runtime::wait::until;
use chronik_types::{ErrorCode, Offset, SortedMap, TopicId};
use futures_util::future::join;

use super::{PARTITION, Registry, Snapshot, TIMEOUT};

const READ: Read = Read { bytes_max: 1 << 20, wait: Duration::from_secs(5), is_committed: false };
/// The polling interval while this broker waits to be sure that it is not fenced.
const FENCED_POLL: Duration = Duration::from_millis(50);

/// The records of one fetch.
struct Chunk {
    records: Vec<(Offset, Decoded)>,
    next: Offset,
    /// Whether the records reach the high watermark.
    is_last: bool,
    /// Whether the state must be discarded and rebuilt, starting at `next`.
    restarts: bool,
}

impl Registry {
    pub(super) fn topic_id(&self) -> Option<TopicId> {
        self.cluster.image().state.topic_id(&self.config.topic)
    }

    /// Returns the name of the mirror that is copying the topic from another cluster, if there is one.
    pub(super) fn mirror(&self) -> Option<Arc<str>> {
        let mirrored = self.cluster.image().state.mirrored(&self.config.topic)?;
        mirrored.state.is_read_only().then_some(mirrored.mirror)
    }

    fn publish(&self, snapshot: &Snapshot) {
        self.snapshot.store(Some(Arc::new(snapshot.clone())));
        self.advanced.notify();
    }

    /// Replays the topic from its beginning, and then follows it. Without a topic, the registry is empty.
    pub(super) async fn follow(
        self: Arc<Self>,
        topic: Option<TopicId>,
        context: Context,
    ) -> Result<Infallible, Problem> {
        if self.snapshot().is_some_and(|known| known.topic.is_some() && known.topic != topic) {
            tracing::error!(topic = %self.config.topic, "the registry's topic was deleted: its schemas are gone");
        }
        let env = &self.cluster.env;
        let mut own = Snapshot { topic, ..Snapshot::default() };
        let Some(topic) = topic else {
            self.publish(&own);
            return std::future::pending().await;
        };
        let began = env.elapsed();
        let mut is_loaded = false;
        let from = SortedMap::from([(PARTITION, own.next)]);
        let mut follower = self.client.follow(&context.tasks, TopicRef::Id(topic), &from, READ);
        let mut chunk = self.read(&mut follower, false, &context.monitor).await;
        loop {
            if chunk.restarts {
                (own, is_loaded) = (Snapshot { topic: Some(topic), ..Snapshot::default() }, false);
            }
            let was_loaded = is_loaded;
            is_loaded |= chunk.is_last;
            // The next records are fetched and parsed while these are applied.
            let read = self.read(&mut follower, is_loaded, &context.monitor);
            let apply = async {
                let this = Arc::clone(&self);
                let fold = move || this.fold(own, chunk);
                let own = if was_loaded {
                    self.compute(fold).await
                } else {
                    blocking::run_as(&**env, Urgency::Maintenance, fold).await
                };
                if is_loaded && !was_loaded {
                    let (subjects, versions) = own.state.counts();
                    let millis = env.elapsed().saturating_sub(began).as_millis() as u64;
                    tracing::info!(subjects, versions, millis, "the registry is loaded");
                }
                if is_loaded {
                    self.publish(&own);
                }
                own
            };
            (own, chunk) = join(apply, read).await;
        }
    }

    /// Parses the records of the next fetch. With `waits`, empty fetches are skipped.
    async fn read(self: &Arc<Self>, follower: &mut Follower, waits: bool, monitor: &Monitor) -> Chunk {
        loop {
            let event = follower.next(Retry::within(READ.wait + TIMEOUT)).await;
            let topic = &self.config.topic;
            let problem = event.as_ref().err().map(|error| {
                let reason = format!("{topic} cannot be read ({})", error.code());
                Problem::new(reason, format!("see `chronik topic describe {topic}`"))
            });
            monitor.report("reading", problem);
            match event {
                Ok(Event::Fetched(fetched)) if waits && fetched.next == fetched.from => {}
                Ok(Event::Fetched(fetched)) => {
                    let this = Arc::clone(self);
                    let bytes = fetched.decompressed_bound();
                    return self
                        .cluster
                        .compute(&Owner::node("registry"), bytes, move || this.decode(&fetched))
                        .await;
                }
                // The position is out of range: the log's start has moved past it, or an unclean election has truncated
                // the log.
                Ok(Event::Reset { start, .. }) => {
                    return Chunk { records: Vec::new(), next: start, is_last: false, restarts: true };
                }
                Err(_) => {}
            }
        }
    }

    async fn compute<T: Send + 'static>(&self, work: impl FnOnce() -> T + Send + 'static) -> T {
        heavy::run(&self.cluster.env, &Owner::node("registry"), Duration::MAX, |_| work()).await
    }

    fn decode(&self, fetched: &Fetched) -> Chunk {
        let mut records = Vec::new();
        for batch in fetched.batches() {
            let read = batch.for_each_record(|record| {
                let offset = record.offset;
                let key = record.key.unwrap_or_default();
                match Decoded::new(offset.0, record.timestamp.0, key, record.value) {
                    Ok(decoded) => records.push((offset, decoded)),
                    Err(error) => self.log_ignored(offset, &error.message),
                }
            });
            read.unwrap_or_else(|error| self.log_ignored(fetched.from, &error));
        }
        Chunk {
            records,
            next: fetched.next,
            is_last: fetched.next >= fetched.high_watermark,
            restarts: false,
        }
    }

    fn fold(&self, mut snapshot: Snapshot, chunk: Chunk) -> Snapshot {
        for (offset, record) in chunk.records {
            snapshot.state.apply(record).unwrap_or_else(|error| self.log_ignored(offset, &error.message));
        }
        Snapshot { next: chunk.next, ..snapshot }
    }

    fn log_ignored(&self, offset: Offset, reason: &dyn std::fmt::Display) {
        if let Some(left_out) = self.lines.take(self.cluster.env.elapsed()) {
            tracing::warn!(topic = %self.config.topic, %offset, %reason, left_out, "the registry ignores a record");
        }
    }

    /// Returns the current snapshot, if the topic has been read once.
    pub fn snapshot(&self) -> Option<Arc<Snapshot>> {
        self.snapshot.load_full()
    }

    async fn until(&self, is_wanted: impl Fn(&Snapshot) -> bool) -> Result<Arc<Snapshot>, Error> {
        let wanted = || self.snapshot().filter(|snapshot| is_wanted(snapshot));
        if let Some(snapshot) = wanted() {
            return Ok(snapshot);
        }
        let found = self.cluster.env.timeout(TIMEOUT, until(|| self.advanced.next(), wanted)).await;
        found.ok_or_else(|| self.timed_out("reading"))
    }

    /// Waits until the topic has been read once.
    ///
    /// # Errors
    /// The wait times out.
    pub async fn loaded(&self) -> Result<Arc<Snapshot>, Error> {
        self.until(|_| true).await
    }

    /// Waits until the records before `end` are applied.
    pub(super) async fn reached(&self, topic: TopicId, end: Offset) -> Result<Arc<Snapshot>, Error> {
        self.until(|snapshot| snapshot.topic == Some(topic) && snapshot.next >= end).await
    }

    /// Returns a snapshot with every write that was acknowledged before this call, by any node.
    ///
    /// # Errors
    /// The topic's end offset is unknown at the moment, or is not reached in time.
    pub async fn catch_up(&self) -> Result<Arc<Snapshot>, Error> {
        let name = &self.config.topic;
        let unknown = |code: ErrorCode| {
            Code::NoLeader
                .with(format!("The end of the topic {name} is unknown at the moment ({code}). Try again."))
        };
        let topic = match self.topic_id() {
            Some(topic) => Some(topic),
            None => self.cluster.current_image().await.map_err(unknown)?.state.topic_id(name),
        };
        let Some(topic) = topic else { return self.loaded().await };
        // Wait while this broker leads but may be fenced. After a pause it may have lost the leadership, and would
        // answer with a stale end offset.
        let leads = || {
            let image = self.cluster.image();
            let partition = image.state.topic(topic).and_then(|topic| topic.partition(PARTITION));
            partition.is_some_and(|partition| {
                partition.leader == self.cluster.node_id() && partition.replicas.len() > 1
            })
        };
        let deadline = self.cluster.env.elapsed() + TIMEOUT;
        while self.cluster.may_be_fenced() && leads() {
            if self.cluster.env.elapsed() >= deadline {
                return Err(unknown(ErrorCode::NotLeaderOrFollower));
            }
            self.cluster.env.sleep(FENCED_POLL).await;
        }
        let end = self.client.offset(topic, PARTITION, LATEST, TIMEOUT).await.map_err(unknown)?;
        self.reached(topic, end).await
    }
}
