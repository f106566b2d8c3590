//! A node's client for topics that any broker may lead: it appends to a partition and follows partitions.
//!
//! Leaders come from the node's metadata image ([`Leaders`]), so no Metadata request is sent. A request is abandoned as
//! soon as the image names another leader: a frozen leader costs no timeout. Requests go to the inter-broker listener,
//! also when this node leads, and the broker's own principal needs the rights for them.
//!
//! Callers name topics by id, so a topic that is deleted and created again is not mistaken for the old one.

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_types::{ErrorCode, LeaderEpoch, Name, NodeId, Offset, PartitionIndex, TopicId};
use chronik_wire::messages::fetch_request::{FetchPartition, FetchTopic};
use chronik_wire::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use chronik_wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use chronik_wire::messages::{FetchRequest, ListOffsetsRequest, ProduceRequest, RequestMessage};
use futures_util::future::{Either, join, join_all, select};
use parking_lot::Mutex;

use crate::peers::{Peers, Purpose};
use chronik_runtime::env::Env;
use chronik_runtime::tasks::Tasks;
use chronik_runtime::wait::Wait;

pub use crate::fetched::{Fetched, FetchedBatch};

/// How long a leader may wait for its in-sync replicas before it answers an append.
const COMMIT_TIMEOUT_MS: i32 = 10_000;
/// How long a leader holds a fetch when there are no new records.
const FETCH_WAIT_MS: i32 = 500;
/// A connection whose request is not answered within this time is closed.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
const BACKOFF_MIN: Duration = Duration::from_millis(20);
const BACKOFF_MAX: Duration = Duration::from_secs(1);
const FETCH_BYTES_MAX: i32 = 1 << 20;
/// The ListOffsets timestamps that ask for the high watermark and for the log start offset.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

/// The leader of a partition, and its inter-broker address.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leader {
    /// The topic's name, for the requests that cannot carry its id.
    pub topic: Arc<str>,
    pub epoch: LeaderEpoch,
    pub host: Arc<str>,
    pub port: u16,
}

/// The part of the cluster's metadata that the client needs.
pub trait Leaders: Send + Sync + 'static {
    /// The partition's leader; `None` if it has none or does not exist.
    fn leader(&self, topic: TopicId, index: PartitionIndex) -> Option<Leader>;

    /// Completes with the next change of metadata. Call it before [`Leaders::leader`], or a change may be missed.
    fn changed(&self) -> Arc<Wait>;
}

/// What [`TopicClient::follow`] reports about a partition.
#[derive(Debug)]
pub enum Event {
    /// A fetch succeeded. Also reported without records, so that the reader learns that it has caught up.
    Fetched(Fetched),
    /// The position is outside of the log (retention, or an unclean election). Reading continues at this log start
    /// offset.
    Reset(Offset),
    /// A fetch failed and will be repeated.
    Failed(ErrorCode),
}

/// What [`TopicClient::read`] asks for.
#[derive(Clone, Copy, Debug)]
pub struct Read {
    pub from: Offset,
    /// The first batch is returned even if it is larger.
    pub bytes_max: i32,
    /// How long the leader waits for records if it has none.
    pub wait: Duration,
    /// Whether to stop at the last stable offset, and to skip the records of aborted transactions.
    pub is_committed: bool,
}

/// The client of one subsystem. It has two connections to each leader: one for fetches, one for everything else.
#[derive(Clone)]
pub struct TopicClient {
    env: Arc<dyn Env>,
    peers: Arc<Peers>,
    leaders: Arc<dyn Leaders>,
    user: &'static str,
}

/// The state of one call of [`TopicClient::follow`].
struct Reader<F> {
    positions: BTreeMap<PartitionIndex, Offset>,
    report: F,
}

impl TopicClient {
    /// Creates a client. Clients with the same `user` share their connections, and so can delay each other.
    pub fn new(env: Arc<dyn Env>, peers: Arc<Peers>, leaders: Arc<dyn Leaders>, user: &'static str) -> Self {
        TopicClient { env, peers, leaders, user }
    }

    /// Appends one record batch with acks=all, and returns its base offset.
    ///
    /// Delivery is **at least once**. An attempt whose outcome is unknown is repeated, so the log may hold further
    /// copies of the batch, even behind batches that were appended later. The returned offset is that of a committed
    /// copy.
    ///
    /// # Errors
    /// The leader's error if it is not retriable, else the last error when `timeout` has passed. The batch may be in
    /// the log even so.
    pub async fn append(
        &self,
        topic: TopicId,
        index: PartitionIndex,
        batch: Bytes,
        timeout: Duration,
    ) -> Result<Offset, ErrorCode> {
        self.append_explained(topic, index, batch, timeout).await.map_err(|(code, _)| code)
    }

    /// Like [`TopicClient::append`], with the message that came with the leader's last error.
    pub async fn append_explained(
        &self,
        topic: TopicId,
        index: PartitionIndex,
        batch: Bytes,
        timeout: Duration,
    ) -> Result<Offset, (ErrorCode, Option<Name>)> {
        let message = Mutex::new(None);
        let attempt = |leader| self.produce(leader, (topic, index), batch.clone(), &message);
        self.retry(topic, index, timeout, attempt).await.map_err(|code| (code, message.lock().take()))
    }

    /// Fetches records of a partition once.
    ///
    /// # Errors
    /// As [`TopicClient::append`].
    pub async fn read(
        &self,
        topic: TopicId,
        index: PartitionIndex,
        read: Read,
        timeout: Duration,
    ) -> Result<Fetched, ErrorCode> {
        let attempt = |leader: Leader| async move {
            let mut request = FetchRequest {
                max_wait_ms: read.wait.as_millis() as i32,
                max_bytes: read.bytes_max,
                isolation_level: read.is_committed.into(),
                ..fetch_request(topic, &[(index, leader.clone())], &BTreeMap::from([(index, read.from)]))
            };
            request.topics[0].partitions[0].partition_max_bytes = read.bytes_max;
            let response = self.ask(&leader, Purpose::TopicFetches(self.user), request).await?;
            check(response.error_code)?;
            let mut partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
            Fetched::new(read.from, partitions.next().ok_or(ErrorCode::UnknownServerError)?)
        };
        self.retry(topic, index, timeout, attempt).await
    }

    /// Returns the log start offset.
    ///
    /// # Errors
    /// As [`TopicClient::append`].
    pub async fn log_start(
        &self,
        topic: TopicId,
        index: PartitionIndex,
        timeout: Duration,
    ) -> Result<Offset, ErrorCode> {
        self.retry(topic, index, timeout, |leader| self.list_offset(leader, index, EARLIEST)).await
    }

    /// Runs `work`, and drops it if the partition gets another leader first.
    pub async fn unless_leader_changes<T>(
        &self,
        topic: TopicId,
        index: PartitionIndex,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        let address = || self.leaders.leader(topic, index).map(|leader| (leader.host, leader.port));
        let known = address();
        unless(work, self.until(|| address() != known)).await
    }

    /// Returns the high watermark. A reader that has reached it has seen every append that was acknowledged before this
    /// call, unless the answer came from a stale leader, and neither that broker nor this node knew of the leader
    /// change.
    ///
    /// # Errors
    /// As [`TopicClient::append`].
    pub async fn high_watermark(
        &self,
        topic: TopicId,
        index: PartitionIndex,
        timeout: Duration,
    ) -> Result<Offset, ErrorCode> {
        self.retry(topic, index, timeout, |leader| self.list_offset(leader, index, LATEST)).await
    }

    /// Follows partitions from the given offsets in a task of `owner`, until that is cancelled. Each record below the
    /// high watermark is reported once and in offset order, across leader changes; after an [`Event::Reset`], records
    /// may be skipped or repeated. `report` must not block.
    ///
    /// Partitions with the same leader share one fetch request. To change the set, cancel the task and follow again.
    pub fn follow(
        &self,
        owner: &Arc<Tasks>,
        topic: TopicId,
        from: BTreeMap<PartitionIndex, Offset>,
        report: impl FnMut(PartitionIndex, Event) + Send + 'static,
    ) {
        let client = self.clone();
        owner.spawn(async move {
            let indexes: Vec<_> = from.keys().copied().collect();
            let reader = Mutex::new(Reader { positions: from, report });
            let leaders = || -> Vec<_> {
                indexes
                    .iter()
                    .filter_map(|&index| Some((index, client.leaders.leader(topic, index)?)))
                    .collect()
            };
            loop {
                let known = leaders();
                let mut by_broker = BTreeMap::<_, Vec<_>>::new();
                for (index, leader) in &known {
                    by_broker.entry((&leader.host, leader.port)).or_default().push((*index, leader.clone()));
                }
                let fetchers = by_broker.into_values().map(|led| client.fetch_forever(topic, led, &reader));
                // Without any leader there are no fetchers, and only a change of metadata ends the wait.
                let fetching = join(join_all(fetchers), std::future::pending::<()>());
                unless(fetching, client.until(|| leaders() != known)).await;
            }
        });
    }

    /// Repeats `attempt` with the current leader while it fails with retriable errors.
    async fn retry<T, F: Future<Output = Result<T, ErrorCode>>>(
        &self,
        topic: TopicId,
        index: PartitionIndex,
        timeout: Duration,
        attempt: impl Fn(Leader) -> F,
    ) -> Result<T, ErrorCode> {
        let mut last_error = ErrorCode::RequestTimedOut;
        let attempts = async {
            loop {
                let known = self.leaders.leader(topic, index);
                let with_this_leader = async {
                    let mut backoff = BACKOFF_MIN;
                    loop {
                        let result = match known.clone() {
                            Some(leader) => attempt(leader).await,
                            None => Err(ErrorCode::LeaderNotAvailable),
                        };
                        match result {
                            Err(code) if code.is_retriable() => last_error = code,
                            result => return result,
                        }
                        self.back_off(&mut backoff).await;
                    }
                };
                let replaced = self.until(|| self.leaders.leader(topic, index) != known);
                if let Some(result) = unless(with_this_leader, replaced).await {
                    return result;
                }
            }
        };
        let result = unless(attempts, self.env.sleep(timeout)).await;
        result.unwrap_or(Err(last_error))
    }

    async fn produce(
        &self,
        leader: Leader,
        (topic, index): (TopicId, PartitionIndex),
        batch: Bytes,
        message: &Mutex<Option<Name>>,
    ) -> Result<Offset, ErrorCode> {
        let partition_data = vec![PartitionProduceData { index, records: Some(batch) }];
        let request = ProduceRequest {
            transactional_id: None,
            acks: -1,
            timeout_ms: COMMIT_TIMEOUT_MS,
            topic_data: vec![TopicProduceData { name: leader.topic_name(), topic_id: topic, partition_data }],
        };
        let response = self.ask(&leader, Purpose::TopicRequests(self.user), request).await?;
        let mut partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
        let partition = partitions.next().ok_or(ErrorCode::UnknownServerError)?;
        message.lock().clone_from(&partition.error_message);
        check(partition.error_code).map(|()| partition.base_offset)
    }

    async fn list_offset(
        &self,
        leader: Leader,
        index: PartitionIndex,
        timestamp: i64,
    ) -> Result<Offset, ErrorCode> {
        let partition =
            ListOffsetsPartition { partition_index: index, current_leader_epoch: leader.epoch, timestamp };
        let request = ListOffsetsRequest {
            replica_id: NodeId(-1),
            topics: vec![ListOffsetsTopic { name: leader.topic_name(), partitions: vec![partition] }],
            ..Default::default()
        };
        let response = self.ask(&leader, Purpose::TopicRequests(self.user), request).await?;
        let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        let partition = partitions.next().ok_or(ErrorCode::UnknownServerError)?;
        check(partition.error_code).map(|()| partition.offset)
    }

    /// Fetches the partitions that one broker leads.
    async fn fetch_forever<F: FnMut(PartitionIndex, Event)>(
        &self,
        topic: TopicId,
        mut led: Vec<(PartitionIndex, Leader)>,
        reader: &Mutex<Reader<F>>,
    ) {
        let mut backoff = BACKOFF_MIN;
        loop {
            let request = fetch_request(topic, &led, &reader.lock().positions);
            let response = self.ask(&led[0].1, Purpose::TopicFetches(self.user), request).await;
            let response =
                response.and_then(|response| check(response.error_code).map(|()| response.responses));
            let (mut has_failed, mut has_records) = (false, false);
            for (index, leader) in &led {
                let from = reader.lock().positions[index];
                let data = response.as_ref().map_err(|code| *code).and_then(|topics| {
                    let mut partitions = topics.iter().flat_map(|topic| &topic.partitions);
                    partitions
                        .find(|data| data.partition_index == *index)
                        .ok_or(ErrorCode::UnknownServerError)
                });
                let event = match data.and_then(|data| Fetched::new(from, data)) {
                    Ok(fetched) => Event::Fetched(fetched),
                    Err(ErrorCode::OffsetOutOfRange) => {
                        let start = self.list_offset(leader.clone(), *index, EARLIEST).await;
                        start.map_or_else(Event::Failed, Event::Reset)
                    }
                    Err(code) => Event::Failed(code),
                };
                let next = match &event {
                    Event::Fetched(fetched) => fetched.next,
                    Event::Reset(start) => *start,
                    Event::Failed(_) => from,
                };
                has_failed |= !matches!(event, Event::Fetched(_));
                has_records |= next > from;
                let mut reader = reader.lock();
                reader.positions.insert(*index, next);
                (reader.report)(*index, event);
            }
            // A leader fills its response in request order, so rotate the partitions to keep the last one from
            // starving.
            led.rotate_left(1);
            // A leader answers at once if any partition fails. The others are not slowed down while they have records.
            if has_failed && !has_records {
                self.back_off(&mut backoff).await;
            } else {
                backoff = BACKOFF_MIN;
            }
        }
    }

    async fn ask<R: RequestMessage + Send + 'static>(
        &self,
        leader: &Leader,
        purpose: Purpose,
        request: R,
    ) -> Result<R::Response, ErrorCode> {
        let channel = self.peers.channel(&leader.host, leader.port, purpose);
        channel.ask(REQUEST_TIMEOUT, move |_| request).await.map_err(|error| {
            tracing::debug!(user = self.user, topic = %leader.topic, %error, "a partition's leader did not answer");
            error.code()
        })
    }

    async fn back_off(&self, backoff: &mut Duration) {
        self.env.sleep(*backoff).await;
        *backoff = BACKOFF_MAX.min(*backoff * 2);
    }

    /// Completes when a condition on the metadata holds.
    async fn until(&self, condition: impl Fn() -> bool) {
        loop {
            let changed = self.leaders.changed();
            if condition() {
                return;
            }
            changed.over().await;
        }
    }
}

impl Leader {
    fn topic_name(&self) -> Name {
        self.topic.to_string().into()
    }
}

/// Builds a sessionless consumer Fetch request. `led` must not be empty.
fn fetch_request(
    topic: TopicId,
    led: &[(PartitionIndex, Leader)],
    positions: &BTreeMap<PartitionIndex, Offset>,
) -> FetchRequest {
    let partitions = led.iter().map(|(index, leader)| FetchPartition {
        partition: *index,
        current_leader_epoch: leader.epoch,
        fetch_offset: positions[index],
        partition_max_bytes: FETCH_BYTES_MAX,
        ..Default::default()
    });
    FetchRequest {
        max_wait_ms: FETCH_WAIT_MS,
        min_bytes: 1,
        max_bytes: FETCH_BYTES_MAX,
        topics: vec![FetchTopic {
            topic: led[0].1.topic_name(),
            topic_id: topic,
            partitions: partitions.collect(),
        }],
        ..Default::default()
    }
}

fn check(error_code: ErrorCode) -> Result<(), ErrorCode> {
    match error_code {
        ErrorCode::None => Ok(()),
        code => Err(code),
    }
}

/// Runs `work`, and drops it if `interruption` completes first.
async fn unless<T>(work: impl Future<Output = T>, interruption: impl Future<Output = ()>) -> Option<T> {
    match select(pin!(work), pin!(interruption)).await {
        Either::Left((output, _)) => Some(output),
        Either::Right(_) => None,
    }
}
