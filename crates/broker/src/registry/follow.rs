//! Reads the committed records of `_schemas` from its leader, wherever that is, and publishes their fold.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use chronik_registry::{Code, Error};
use chronik_runtime::blocking;
use chronik_runtime::env::Urgency;
use chronik_runtime::topic_client::{Fetched, Read};
use chronik_runtime::wait::WaitOrDeadline;
use chronik_types::{ErrorCode, Offset, TopicId};
use futures_util::future::select;

use super::{PARTITION, Registry, Snapshot, TIMEOUT};

const FETCH_BYTES_MAX: i32 = 4 << 20;
/// How long the leader holds a fetch while there are no new records.
const FETCH_WAIT: Duration = Duration::from_secs(5);
const RETRY_AFTER: Duration = Duration::from_secs(1);

impl Registry {
    /// Starts following the topic, whenever it exists.
    pub(crate) fn start(self: &Arc<Self>) {
        let this = Arc::clone(self);
        self.cluster.tasks.spawn(async move {
            loop {
                let topic = this.topic_id();
                select(pin!(this.replaced(topic)), pin!(this.follow(topic))).await;
                if topic.is_some() {
                    tracing::error!(topic = %this.config.topic, "the registry's topic was deleted: its schemas are gone");
                }
            }
        });
    }

    pub(super) fn topic_id(&self) -> Option<TopicId> {
        self.cluster.image().state.topic_id(&self.config.topic)
    }

    async fn replaced(&self, known: Option<TopicId>) {
        loop {
            let changed = self.cluster.quorum.image_changed();
            if self.topic_id() != known {
                return;
            }
            changed.over().await;
        }
    }

    fn publish(&self, snapshot: &Snapshot) {
        self.snapshot.store(Some(Arc::new(snapshot.clone())));
        self.advanced.notify();
    }

    async fn follow(self: &Arc<Self>, topic: Option<TopicId>) {
        let (env, mut own) = (&self.cluster.env, Snapshot { topic, ..Snapshot::default() });
        let Some(topic) = topic else {
            self.publish(&own);
            return std::future::pending().await;
        };
        let (began, mut is_loaded) = (env.elapsed(), false);
        loop {
            let wait = if is_loaded { FETCH_WAIT } else { Duration::ZERO };
            let read = Read { from: own.next, bytes_max: FETCH_BYTES_MAX, wait, is_committed: false };
            let failure = match self.client.read(topic, PARTITION, read, FETCH_WAIT + TIMEOUT).await {
                Ok(fetched) if is_loaded && fetched.next == own.next => continue,
                Ok(fetched) => {
                    let (this, end) = (Arc::clone(self), fetched.high_watermark);
                    own = blocking::run_as(&**env, Urgency::Heavy, move || this.fold(own, &fetched)).await;
                    if !is_loaded && own.next >= end {
                        let ((subjects, versions), took) =
                            (own.state.counts(), env.elapsed().saturating_sub(began));
                        tracing::info!(
                            subjects,
                            versions,
                            millis = took.as_millis() as u64,
                            "the registry is loaded"
                        );
                        is_loaded = true;
                    }
                    if is_loaded {
                        self.publish(&own);
                    }
                    continue;
                }
                // The log no longer starts at 0, or an unclean election has cut it.
                Err(ErrorCode::OffsetOutOfRange) => {
                    match self.client.log_start(topic, PARTITION, TIMEOUT).await {
                        Ok(next) => {
                            (own, is_loaded) =
                                (Snapshot { topic: Some(topic), next, ..Snapshot::default() }, false);
                            continue;
                        }
                        Err(code) => code,
                    }
                }
                Err(code) => code,
            };
            if let Some(left_out) = self.lines.take(env.elapsed()) {
                tracing::warn!(topic = %self.config.topic, code = %failure, left_out, "the registry cannot read its topic");
            }
            env.sleep(RETRY_AFTER).await;
        }
    }

    fn fold(&self, mut snapshot: Snapshot, fetched: &Fetched) -> Snapshot {
        let ignore = |offset: Offset, reason: &dyn std::fmt::Display| {
            if let Some(left_out) = self.lines.take(self.cluster.env.elapsed()) {
                tracing::warn!(topic = %self.config.topic, %offset, %reason, left_out, "the registry ignores a record");
            }
        };
        for batch in fetched.batches() {
            let read = batch.for_each_record(|record| {
                let (offset, key) = (record.offset, record.key.unwrap_or_default());
                if let Err(reason) = snapshot.state.apply(offset.0, record.timestamp.0, key, record.value) {
                    ignore(offset, &reason);
                }
            });
            read.unwrap_or_else(|error| ignore(fetched.from, &error));
        }
        Snapshot { next: fetched.next, ..snapshot }
    }

    /// Returns the current snapshot, if the topic has been read once.
    pub(crate) fn snapshot(&self) -> Option<Arc<Snapshot>> {
        self.snapshot.load_full()
    }

    async fn until(&self, is_wanted: impl Fn(&Snapshot) -> bool) -> Result<Arc<Snapshot>, Error> {
        let wanted = || self.snapshot().filter(|snapshot| is_wanted(snapshot));
        if let Some(snapshot) = wanted() {
            return Ok(snapshot);
        }
        let mut deadline = self.cluster.env.sleep(TIMEOUT);
        loop {
            let advanced = self.advanced.next();
            if let Some(snapshot) = wanted() {
                return Ok(snapshot);
            }
            if (WaitOrDeadline { wait: &advanced, deadline: &mut deadline }).await != ErrorCode::None {
                return Err(self.timed_out("reading"));
            }
        }
    }

    /// Waits until the topic has been read once.
    pub(crate) async fn loaded(&self) -> Result<Arc<Snapshot>, Error> {
        self.until(|_| true).await
    }

    /// Waits until the records before `end` are applied.
    pub(super) async fn reached(&self, topic: TopicId, end: Offset) -> Result<Arc<Snapshot>, Error> {
        self.until(|snapshot| snapshot.topic == Some(topic) && snapshot.next >= end).await
    }

    /// Returns a snapshot with every write that was acknowledged before this call, by any node.
    pub(crate) async fn catch_up(&self) -> Result<Arc<Snapshot>, Error> {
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
        // A broker that was paused may have lost the partition, and would answer with its own old end.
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
            self.cluster.env.sleep(RETRY_AFTER / 20).await;
        }
        let end = self.client.high_watermark(topic, PARTITION, TIMEOUT).await.map_err(unknown)?;
        self.reached(topic, end).await
    }
}
