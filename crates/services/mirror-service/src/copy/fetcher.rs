//! The fetches from one broker of the source: one session, on a connection of its own, with one request at a time.
//!
//! A response is checked and appended on a thread for blocking work, so that no source keeps a network thread busy. The
//! next request goes out while those records are committed, and its response waits for that.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use chronik_broker_core::replicas::replication::Key;
use chronik_broker_core::replicas::replication::session::{SentState, Session};
use chronik_client::peers::{Channel, Purpose};
use chronik_client::route::{Leader, Routed};
use chronik_metadata::mirror::Remedy;
use chronik_records::batch::Verified;
use chronik_replica::partition::{self, Refusal, sync_together};
use chronik_runtime::wait::{Wait, unless};
use chronik_types::{ErrorCode, LeaderEpoch, Millis, Name, NodeId, Offset, TopicId};
use chronik_wire::messages::fetch_response::PartitionData;
use chronik_wire::messages::{FetchRequest, FetchResponse};
use futures_util::future::{BoxFuture, join_all};

use super::position::{CopyError, Gaps, Mismatch, Position};
use super::prepare::Assigned;
use crate::mirror::Mirror;
use crate::source::{TIMEOUT, explain};

/// How long the source waits for records. An idle copy's lag is up to twice this.
const WAIT: Duration = Duration::from_millis(250);
const RESPONSE_BYTES_MAX: u64 = 8 << 20;
const PARTITION_BYTES_MAX: u32 = 4 << 20;
/// How long a response waits for the commit of the one before it. A partition that takes longer is fetched again later.
const COMMIT_WAIT_MAX: Duration = Duration::from_secs(1);
/// The last version of Fetch that names topics, and the first with `last_fetched_epoch`.
const BY_NAME: i16 = 12;

/// What the partitions of a fetcher have in common.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct FetcherId {
    broker: NodeId,
    has_topic_ids: bool,
    /// They are far behind. A tiered source serves such partitions slowly, which must not delay the others.
    pub(super) is_backlog: bool,
}

impl FetcherId {
    pub(super) fn of(leader: &Leader, is_backlog: bool) -> FetcherId {
        FetcherId {
            broker: leader.broker.id,
            has_topic_ids: leader.partition.topic_id != TopicId::ZERO,
            is_backlog,
        }
    }
}

pub(super) struct Fetcher {
    id: FetcherId,
    channel: Arc<Channel>,
    pub(super) session: Session,
    /// The source's name and id of each topic, by its id here, and the reverse.
    names: BTreeMap<TopicId, (Name, TopicId)>,
    by_name: BTreeMap<Name, TopicId>,
    by_id: BTreeMap<TopicId, TopicId>,
    /// Partitions whose position has changed since the last request.
    pub(super) due: Vec<Key>,
    /// Partitions whose fetch offset is below the source's high watermark: the next response should have records.
    pub(super) behind: BTreeSet<Key>,
    pub(super) is_busy: bool,
    /// Whether it knows a topic that was made again. It then takes no partitions, so that it ends with its request.
    pub(super) is_outdated: bool,
    /// The commits of the last response's records.
    pub(super) commits: Vec<Arc<Wait>>,
    /// When the last request was sent whose response has been applied.
    pub(super) answered: Option<Millis>,
    /// The elapsed time before which the source wants no request.
    pub(super) throttled_until: Duration,
}

/// A response, and what its request was.
pub(super) struct Fetched {
    pub(super) sent: Millis,
    pub(super) session_epoch: i32,
    pub(super) bytes_max: usize,
    pub(super) response: Result<FetchResponse, String>,
}

impl Fetcher {
    pub(super) fn new(mirror: &Mirror, id: FetcherId, leader: &Leader) -> Fetcher {
        let purpose = Purpose::Mirroring(2 * u32::from(id.is_backlog) + u32::from(id.has_topic_ids));
        Fetcher {
            id,
            channel: mirror.source.client.peers.channel(&leader.broker.host, leader.broker.port, purpose),
            session: Session::default(),
            names: BTreeMap::new(),
            by_name: BTreeMap::new(),
            by_id: BTreeMap::new(),
            due: Vec::new(),
            behind: BTreeSet::new(),
            is_busy: false,
            is_outdated: false,
            commits: Vec::new(),
            answered: None,
            throttled_until: Duration::ZERO,
        }
    }

    /// Notes what the source calls a topic. Returns false if the session knows either side as another topic.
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
        // Only a partition that is new to the session is certain to get an answer: the source may lack even the anchor.
        if self.session.is_forgetting(key) {
            if !self.session.is_empty() {
                return self.due.push(key);
            }
            self.session.lost();
        }
        let position = partition::Position {
            end: position.fetch_offset(),
            last_epoch: position.last_epoch(),
            start: Offset::NONE,
            high_watermark: chronik_replica::watch::NO_HIGH_WATERMARK,
        };
        self.session.want(key, SentState { epoch: source_epoch, position });
    }

    /// Whether the connection has broken since the last response. The next one may lead to another log.
    pub(super) fn is_disconnected(&self) -> bool {
        self.answered.is_some() && !self.channel.is_open()
    }

    /// Sends the next request, for at most `bytes_max` if that is less than usual.
    pub(super) fn fetch<'a>(&mut self, mirror: &'a Mirror, bytes_max: Option<u64>) -> BoxFuture<'a, Fetched> {
        let mut asked = self.session.ask(PARTITION_BYTES_MAX);
        for topic in &mut asked.topics {
            (topic.topic, topic.topic_id) = self.names[&topic.topic_id].clone();
        }
        for topic in &mut asked.forgotten {
            (topic.topic, topic.topic_id) = self.names[&topic.topic_id].clone();
        }
        let session_epoch = asked.epoch;
        let bytes_max = bytes_max.unwrap_or(u64::MAX).clamp(1, RESPONSE_BYTES_MAX) as usize;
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
        let response =
            self.channel.ask_up_to(if self.id.has_topic_ids { i16::MAX } else { BY_NAME }, TIMEOUT, request);
        let channel = Arc::clone(&self.channel);
        let commits = std::mem::take(&mut self.commits);
        self.is_busy = true;
        Box::pin(async move {
            let response = response.await.map_err(|error| explain(&channel.failed(error)));
            unless(join_all(commits.iter().map(|commit| commit.over())), mirror.env().sleep(COMMIT_WAIT_MAX))
                .await;
            Fetched { sent, session_epoch, bytes_max, response }
        })
    }
}

/// A partition's part of a response.
pub(super) struct Received {
    pub(super) assigned: Assigned,
    pub(super) position: Position,
    pub(super) gaps: Gaps,
    pub(super) data: PartitionData,
}

/// What has come of it.
pub(super) struct Applied {
    pub(super) position: Position,
    pub(super) source_start: Offset,
    pub(super) source_end: Offset,
    pub(super) commit: Option<Arc<Wait>>,
    /// The largest timestamp that was appended.
    pub(super) timestamp: Option<Millis>,
}

/// A setback, with the highest epoch in the source's batches if that is its cause.
pub(super) type NotApplied = (CopyError, Option<LeaderEpoch>);

/// Appends the records of a response, and starts their sync. Returns a result for each partition. Blocks.
pub(super) fn apply(mirror: &Mirror, all: Vec<Received>) -> Vec<Result<Applied, NotApplied>> {
    let mut unsynced = Vec::new();
    let results = all.into_iter().map(|one| apply_one(mirror, one, &mut unsynced)).collect();
    sync_together(unsynced, &mirror.cluster().env);
    results
}

fn apply_one(
    mirror: &Mirror,
    Received { assigned, mut position, gaps, data }: Received,
    unsynced: &mut Vec<Arc<partition::Partition>>,
) -> Result<Applied, NotApplied> {
    let Assigned { partition, epoch, of } = &assigned;
    let here = |code: ErrorCode| (CopyError::Retriable(format!("the partition here answers {code}")), None);
    match data.error_code {
        ErrorCode::None if data.diverging_epoch.end_offset >= Offset::ZERO => {
            return Err((CopyError::Mismatch(Mismatch::Epoch), None));
        }
        ErrorCode::None => {}
        ErrorCode::OffsetOutOfRange => return Err((CopyError::Mismatch(Mismatch::Range), None)),
        code => return Err((CopyError::Retriable(explain(&code.into())), None)),
    }
    let end = position.end;
    let gaps =
        if chronik_types::planted!(IgnoreCompactedGaps) && gaps == (Gaps::Refused { is_compacted: true }) {
            Gaps::Kept
        } else {
            gaps
        };
    if chronik_types::planted!(LeaveGapUnfilled) {
        position.end = position.next;
    }
    let records = data.records.unwrap_or_default();
    let mut runs = position.accept(records, data.high_watermark, gaps).map_err(|error| (error, None))?;
    if !of.state.copies() {
        // A recovery only compares.
        runs.clear();
    }
    let source_start = data.log_start_offset;
    let mut applied =
        Applied { position, source_start, source_end: data.high_watermark, commit: None, timestamp: None };
    if runs.is_empty() {
        return Ok(applied);
    }
    let is_above = assigned.is_above(applied.position.epoch) || chronik_types::planted!(KeepLowLeaderEpoch);
    if !is_above {
        return Err((
            CopyError::Retriable("its leader epoch has to be raised".to_owned()),
            Some(applied.position.epoch),
        ));
    }
    if partition.offsets_in(*epoch).map_err(here)?.high_watermark < end {
        return Err((
            CopyError::Retriable("what was copied before is not yet committed here".to_owned()),
            None,
        ));
    }
    // Count the batches before the append, whose commit ends the wait for those that were forwarded.
    if of.state.forwards() || of.state.holds() {
        let key = (partition.topic_id, partition.name.partition);
        let now = mirror.env().now();
        let producers = &mut mirror.forwarded.lock().producers;
        for (batch, _) in runs.iter().flat_map(Verified::entries) {
            producers.note_copied(&partition.name.topic, key, batch, now);
        }
    }
    let appended = partition.append_mirrored(*epoch, end, &runs, mirror.env().now());
    if !matches!(appended, Ok(false)) {
        unsynced.push(Arc::clone(partition));
    }
    appended.map_err(|refusal| match refusal {
        Refusal::Append(error @ chronik_log::AppendError::TooLarge { .. }) => {
            (CopyError::failure(Remedy::Other, format!("{error}; raise the topic's segment.bytes")), None)
        }
        other => here(other.code()),
    })?;
    mirror.copied_bytes.inc_by(runs.iter().map(|run| run.bytes().len() as u64).sum());
    applied.timestamp = runs.iter().map(Verified::max_timestamp).max();
    applied.commit = partition.when_committed(*epoch, applied.position.end).map_err(here)?;
    Ok(applied)
}
