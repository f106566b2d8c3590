//! One connection to a broker of the source, with one fetch session and one request at a time.
//!
//! Fetches are pipelined: the next request is sent while the previous response is being appended and committed. The new
//! response is processed only after that.

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use chronik_broker_core::replicas::replication::Key;
use chronik_broker_core::replicas::replication::session::{SentState, Session};
use chronik_client::peers::{Channel, Purpose};
use chronik_client::route::{Leader, Routed};
use chronik_replica::partition;
use chronik_runtime::budget::Kept;
use chronik_runtime::owner::Party;
use chronik_runtime::tasks::Tasks;
use chronik_runtime::wait::Wait;
use chronik_types::{LeaderEpoch, Millis, Name, NodeId, Offset, SortedMap, SortedSet, TopicId};
use chronik_wire::messages::{ApiVersionsRequest, FetchRequest, FetchResponse};
use futures_util::future::{BoxFuture, join_all};

use super::position::Position;
use super::width::Sample;
use crate::mirror::Mirror;
use crate::source::{TIMEOUT, explain};

/// The `max_wait_ms` of a fetch. The reported lag of an idle partition is up to twice this.
const WAIT: Duration = Duration::from_millis(250);
/// The usual `max_bytes` of a group's fetches together, and of one partition. Both grow for a distant source.
const GROUP_BYTES: usize = 8 << 20;
const PARTITION_BYTES: usize = 4 << 20;
/// Each response costs a round trip, so the fetch size for a distant source grows until a response takes this long. The
/// next two constants limit the size of one response, and of a group's responses together.
const RESPONSE_TIME: Duration = Duration::from_millis(600);
const RESPONSE_BYTES_MAX: usize = 16 << 20;
const GROUP_BYTES_MAX: u64 = 48 << 20;
/// How long a response waits for the commit of the one before it. A partition that takes longer is fetched again later.
const COMMIT_WAIT_MAX: Duration = Duration::from_secs(1);
/// If new partitions wait for a request that has been in flight for this long, the connection is probed.
const PROBE_AFTER: Duration = Duration::from_secs(2);
/// Longer than a source may throttle a connection, since a probe that times out closes it.
const PROBE_TIMEOUT: Duration = Duration::from_mins(2);
/// The last version of Fetch that identifies topics by name, and the first with `last_fetched_epoch`.
const BY_NAME: i16 = 12;

/// The key of a group of fetchers: only partitions that agree in these fields share a fetcher.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Group {
    broker: NodeId,
    has_topic_ids: bool,
    /// Whether the partitions are far behind. A tiered source serves those slowly, which must not delay the others.
    pub(super) is_backlog: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct FetcherId {
    pub(super) group: Group,
    /// The connection's number in its group. Partitions begin on connection 0, and return there after an error.
    pub(super) number: usize,
}

impl Group {
    pub(super) fn ids(self) -> RangeInclusive<FetcherId> {
        FetcherId { group: self, number: 0 }..=FetcherId { group: self, number: usize::MAX }
    }

    pub(super) fn of(leader: &Leader, is_backlog: bool) -> Group {
        Group {
            broker: leader.broker.id,
            has_topic_ids: leader.partition.topic_id != TopicId::ZERO,
            is_backlog,
        }
    }
}

pub(super) struct Fetcher {
    id: FetcherId,
    channel: Arc<Channel>,
    /// The tasks of an additional connection, which closes with its fetcher. `None` for a group's first connection,
    /// which stays open for retries.
    tasks: Option<Arc<Tasks>>,
    pub(super) session: Session,
    /// The source's name and id of each topic, by its id here, and the reverse.
    names: SortedMap<TopicId, (Name, TopicId)>,
    by_name: SortedMap<Name, TopicId>,
    by_id: SortedMap<TopicId, TopicId>,
    /// Partitions whose position has changed since the last request.
    pub(super) due: Vec<Key>,
    /// Partitions whose fetch offset is below the source's high watermark: the next response should have records.
    pub(super) behind: SortedSet<Key>,
    /// Partitions that are to move, each with its next fetcher.
    pub(super) leaving: SortedMap<Key, FetcherId>,
    /// Whether a request is out, or its response is not yet checked.
    pub(super) is_busy: bool,
    pub(super) is_appending: bool,
    /// The elapsed time from which the connection may be probed, once for each request.
    probe_at: Option<Duration>,
    /// A response that waits until the one before it is appended.
    pub(super) arrived: Option<Fetched>,
    /// The elapsed time at which the last response was checked.
    checked_at: Option<Duration>,
    /// The bytes that the connection carries in [`RESPONSE_TIME`], or 0 if the connection is not the bottleneck.
    wanted_bytes: usize,
    /// The throughput measured since the group's number of connections was last reviewed.
    pub(super) sample: Option<Sample>,
    /// Whether the session contains a topic that has been deleted and recreated. The fetcher then takes no more
    /// partitions, and is dropped after its current request.
    pub(super) is_outdated: bool,
    /// The commits of the last response's records.
    pub(super) commits: Vec<Arc<Wait>>,
    /// The send time of the last request whose response has been applied.
    pub(super) answered: Option<Millis>,
    /// The elapsed time until which the source has throttled this connection.
    pub(super) throttled_until: Duration,
}

/// A fetch response, with the parameters of its request.
pub(super) struct Fetched {
    pub(super) transfer: Transfer,
    pub(super) session_epoch: i32,
    /// The request's `max_bytes`, but at most [`GROUP_BYTES`]: the source may cap a larger response at its own limit.
    pub(super) bytes_max: usize,
    pub(super) response: Result<FetchResponse, String>,
}

/// The timing, size and memory of a response, kept until the response is appended.
pub(super) struct Transfer {
    /// When its request was sent, on the wall clock and as an elapsed time.
    pub(super) sent: Millis,
    pub(super) began: Duration,
    waited: Duration,
    /// The size of its records.
    pub(super) bytes: usize,
    /// The memory reserved for the part of the response that exceeds its share of [`GROUP_BYTES`].
    _memory: Kept,
}

impl Drop for Fetcher {
    fn drop(&mut self) {
        if let Some(tasks) = &self.tasks {
            tasks.cancel();
        }
    }
}

impl Fetcher {
    pub(super) fn new(mirror: &Mirror, id: FetcherId, leader: &Leader) -> Fetcher {
        let purpose = Purpose::Mirroring(match (id.group.is_backlog, id.group.has_topic_ids) {
            (false, false) => 0,
            (false, true) => 1,
            (true, false) => 2,
            (true, true) => 3,
        });
        let tasks = (id.number > 0).then(|| mirror.tasks.child());
        let own = tasks.as_ref().map(|tasks| mirror.source.peers_in(mirror.cluster(), tasks));
        let peers = own.as_ref().unwrap_or(&mirror.source.client.peers);
        Fetcher {
            id,
            channel: peers.channel(&leader.broker.host, leader.broker.port, purpose),
            tasks,
            session: Session::default(),
            names: SortedMap::new(),
            by_name: SortedMap::new(),
            by_id: SortedMap::new(),
            due: Vec::new(),
            behind: SortedSet::new(),
            leaving: SortedMap::new(),
            is_busy: false,
            is_appending: false,
            probe_at: None,
            arrived: None,
            checked_at: None,
            wanted_bytes: 0,
            sample: None,
            is_outdated: false,
            commits: Vec::new(),
            answered: None,
            throttled_until: Duration::ZERO,
        }
    }

    /// Records a topic's name and id at the source. Returns false if the session already maps that name, or the local
    /// `id`, to another topic.
    pub(super) fn learn(&mut self, id: TopicId, source: &Routed) -> bool {
        let name = (source.topic.clone(), source.topic_id);
        self.by_id.insert(source.topic_id, id);
        *self.by_name.entry(source.topic.clone()).or_insert(id) == id
            && *self.names.entry(id).or_insert_with(|| name.clone()) == name
    }

    /// Returns the id that a topic has here. A response has its name or its id at the source, depending on the version.
    pub(super) fn topic(&self, name: &str, id: TopicId) -> Option<TopicId> {
        if name.is_empty() { self.by_id.get(&id) } else { self.by_name.get(name) }.copied()
    }

    pub(super) fn want(&mut self, key: Key, source_epoch: LeaderEpoch, position: &Position) {
        // Let the session forget the partition before adding it again. The copy needs an answer even if the source has
        // no batch to send, and only a partition that is new to a session is sure to be in the response.
        if self.session.is_forgetting(key) {
            if !self.session.is_empty() {
                return self.due.push(key);
            }
            self.session.lost();
        }
        let position = partition::Position {
            awaits_epoch_start: false,
            end: position.fetch_offset(),
            last_epoch: position.last_epoch(),
            start: Offset::NONE,
            high_watermark: chronik_replica::watch::NO_HIGH_WATERMARK,
        };
        self.session.want(key, SentState { epoch: source_epoch, position });
    }

    /// Whether the connection has broken since the last response. A new connection may reach a different log.
    pub(super) fn is_disconnected(&self) -> bool {
        self.checked_at.is_some() && !self.channel.is_open()
    }

    pub(super) fn forget(&mut self, key: Key) {
        self.session.forget(key);
        self.behind.remove(&key);
        self.leaving.remove(&key);
    }

    pub(super) fn is_idle(&self) -> bool {
        !self.is_busy && !self.is_appending
    }

    /// Whether the next request may go out. Only a fetcher that is behind gains from sending it during an append.
    pub(super) fn may_fetch(&self) -> bool {
        self.is_idle()
            || !self.is_busy && !self.behind.is_empty() && self.leaving.is_empty() && !self.is_disconnected()
    }

    /// Sends ApiVersions as a probe, if new partitions wait for an overdue response. A host that has lost power during
    /// the fetch and restarted resets the connection only when it receives data. Returns the elapsed time at which to
    /// call this again.
    pub(super) fn probe_if_overdue(&mut self, now: Duration) -> Option<Duration> {
        if !self.is_busy || self.due.is_empty() || !self.channel.is_open() {
            return None;
        }
        if self.probe_at.take_if(|at| *at <= now).is_some() {
            drop(self.channel.request(0, PROBE_TIMEOUT, ApiVersionsRequest::default()));
        }
        self.probe_at
    }

    /// Records that a response has been checked. Returns its throughput sample, except for the first response, whose
    /// time includes connecting.
    pub(super) fn note_checked(&mut self, transfer: &Transfer, now: Duration) -> Option<Sample> {
        assert!(self.is_busy && !self.is_appending, "a response is checked after the last one is appended");
        (self.is_busy, self.is_appending) = (false, true);
        let time = now.saturating_sub(self.checked_at.replace(now)?);
        let Transfer { bytes, waited, .. } = *transfer;
        let sample = Sample { responses: 1, bytes, time, waited, behind: self.behind.len() };
        self.wanted_bytes =
            if sample.is_limited() { (sample.rate() * RESPONSE_TIME.as_secs_f64()) as usize } else { 0 };
        Some(sample)
    }

    /// Takes the waiting response, provided that the previous response is appended. The returned future resolves when
    /// the previous response is also committed, or after [`COMMIT_WAIT_MAX`].
    pub(super) fn take_arrived<'a>(&mut self, mirror: &'a Mirror) -> Option<BoxFuture<'a, Fetched>> {
        let fetched = self.arrived.take_if(|_| !self.is_appending)?;
        let commits = std::mem::take(&mut self.commits);
        Some(Box::pin(async move {
            mirror.env().timeout(COMMIT_WAIT_MAX, join_all(commits.iter().map(|commit| commit.over()))).await;
            fetched
        }))
    }

    /// Returns the size of the next response, and the memory for it.
    fn reserve(&self, mirror: &Mirror, connections: usize, throttle: Option<u64>) -> (usize, Kept) {
        let budget = &mirror.cluster().budget;
        let allowed = throttle.map_or(usize::MAX, |rate| (rate as usize / 4 / connections).max(1));
        let usual = allowed.min(GROUP_BYTES / connections);
        let most = allowed.min(RESPONSE_BYTES_MAX).min(budget.buffer_bytes(GROUP_BYTES_MAX) / connections);
        let mut memory = budget.keep(Party::Service("mirror"), 0);
        let wanted = self.wanted_bytes.min(most).max(usual);
        (if memory.try_resize(wanted - usual) { wanted } else { usual }, memory)
    }

    /// Sends the next request, as one of a group's `connections`. `throttle` is in bytes a second.
    pub(super) fn fetch<'a>(
        &mut self,
        mirror: &'a Mirror,
        connections: usize,
        throttle: Option<u64>,
    ) -> BoxFuture<'a, Fetched> {
        let (bytes_max, memory) = self.reserve(mirror, connections, throttle);
        let share = self.wanted_bytes.min(bytes_max) / self.behind.len().max(1);
        let mut asked = self.session.ask(share.max(PARTITION_BYTES) as u32);
        for topic in &mut asked.topics {
            (topic.topic, topic.topic_id) = self.names[&topic.topic_id].clone();
        }
        for topic in &mut asked.forgotten {
            (topic.topic, topic.topic_id) = self.names[&topic.topic_id].clone();
        }
        let session_epoch = asked.epoch;
        let request = move |version| {
            if version < BY_NAME {
                let partitions = asked.topics.iter_mut().flat_map(|topic| &mut topic.partitions);
                partitions.for_each(|partition| partition.last_fetched_epoch = LeaderEpoch::NONE);
            }
            FetchRequest {
                max_wait_ms: WAIT.as_millis() as i32,
                min_bytes: 1,
                max_bytes: bytes_max as i32,
                session_id: asked.id,
                session_epoch,
                topics: asked.topics,
                forgotten_topics_data: asked.forgotten,
                ..Default::default()
            }
        };
        let sent = mirror.env().now();
        let began = mirror.env().elapsed();
        let response = self.channel.ask_up_to(
            if self.id.group.has_topic_ids { i16::MAX } else { BY_NAME },
            TIMEOUT,
            request,
        );
        let channel = Arc::clone(&self.channel);
        self.is_busy = true;
        self.probe_at = Some(began + PROBE_AFTER);
        Box::pin(async move {
            let response = response.await.map_err(|error| explain(&channel.failed(error)));
            let waited = mirror.env().elapsed().saturating_sub(began);
            let transfer = Transfer { sent, began, waited, bytes: 0, _memory: memory };
            Fetched { transfer, session_epoch, bytes_max: bytes_max.min(GROUP_BYTES), response }
        })
    }
}
