//! A member's share session with one broker: ShareFetch and ShareAcknowledge, and the records that it holds.
//!
//! Acknowledgements are sent in a ShareFetch or in a separate ShareAcknowledge. Some offsets act as poison pills: every
//! member releases them, or never acknowledges them, so that their attempts run out.

use std::time::Duration;

use chronik_types::{ErrorCode, Name, Offset, PartitionIndex, SortedMap, SortedSet, TopicId};
use chronik_wire::messages::share_acknowledge_request::{AcknowledgePartition, AcknowledgeTopic};
use chronik_wire::messages::share_fetch_request::{FetchPartition, FetchTopic, ForgottenTopic};
use chronik_wire::messages::share_fetch_response::PartitionData;
use chronik_wire::messages::{
    ShareAcknowledgeRequest, ShareFetchRequest, share_acknowledge_request, share_fetch_request,
};

use super::{Case, ShareGroup};
use crate::client::{Lost, Session};
use crate::clients::Clients;
use crate::invariants::share::{
    Acknowledgement, Delivery, Entry, Exchange, LostFetch, Position, Verdict, entries,
};
use crate::node::NodeHandle;
use crate::world::CLIENTS;

const OPENS: i32 = 0;
const CLOSES: i32 = -1;

/// The partition errors in a fetch that Kafka's Java client retries. It raises any other error to the application.
const RETRIED: [ErrorCode; 10] = [
    ErrorCode::NotLeaderOrFollower,
    ErrorCode::ReplicaNotAvailable,
    ErrorCode::KafkaStorageError,
    ErrorCode::FencedLeaderEpoch,
    ErrorCode::UnknownLeaderEpoch,
    ErrorCode::OffsetNotAvailable,
    ErrorCode::UnknownTopicOrPartition,
    ErrorCode::UnknownTopicId,
    ErrorCode::InconsistentTopicId,
    ErrorCode::UnknownServerError,
];

/// What all sessions of a member have in common.
#[derive(Clone)]
pub(super) struct Identity {
    pub(super) clients: Clients,
    pub(super) group: ShareGroup,
    pub(super) id: Name,
    /// The version of ShareFetch and ShareAcknowledge. Version 2 adds renewals and the acquire mode.
    pub(super) version: i16,
    /// The acquire mode is `record_limit` (KIP-1206).
    pub(super) limits_records: bool,
    /// The member uses the client id that has a quota.
    pub(super) is_limited: bool,
}

pub(super) struct ShareSession {
    member: Identity,
    connection: Session,
    broker: NodeHandle,
    topic_id: TopicId,
    /// The session's index in the history.
    number: usize,
    epoch: i32,
    partitions: SortedSet<i32>,
    /// The offsets that are not acknowledged yet, each with its index in the offset's deliveries.
    held: SortedMap<Position, usize>,
}

/// A request that was sent.
struct Pending {
    sent: Duration,
    epochs: SortedMap<i32, i32>,
    /// The request's acknowledgements, each with the index of its delivery.
    verdicts: SortedMap<Position, (Verdict, usize)>,
}

/// A partition's acknowledgements: first offset, last offset and types of each batch.
type Batches = Vec<(Offset, Offset, Vec<i8>)>;

impl ShareSession {
    pub(super) fn new(
        member: &Identity,
        connection: Session,
        broker: NodeHandle,
        topic_id: TopicId,
    ) -> ShareSession {
        let member = member.clone();
        let partitions = SortedSet::new();
        let held = SortedMap::new();
        ShareSession { member, connection, broker, topic_id, number: 0, epoch: OPENS, partitions, held }
    }

    /// Sends one request that fetches from `wanted`, acknowledges, or both. Returns the partitions whose leader must be
    /// found again.
    pub(super) async fn exchange(&mut self, wanted: &SortedSet<i32>) -> Result<Vec<i32>, Lost> {
        if self.epoch == OPENS {
            let sessions = &mut self.member.group.lock().history.sessions;
            self.number = sessions.len();
            sessions.push(Duration::ZERO);
        }
        let pending = self.decide();
        if !pending.verdicts.is_empty() && self.member.clients.world.chance(30) {
            return self.acknowledge(pending, self.epoch).await.map(|()| Vec::new());
        }
        self.fetch(pending, wanted).await
    }

    /// Sends the last acknowledgements and closes the session, which releases the other records.
    pub(super) async fn close(mut self) {
        if self.epoch != OPENS {
            let mut pending = self.decide();
            pending.verdicts.retain(|_, (verdict, _)| *verdict != Verdict::Renew);
            // An error can be ignored: the connection closes next, which also releases the records.
            let _ = self.acknowledge(pending, CLOSES).await;
        }
    }

    /// Chooses the acknowledgements of the next request.
    fn decide(&mut self) -> Pending {
        let world = &self.member.clients.world;
        let sent = world.now();
        let mut verdicts = SortedMap::new();
        let mut known = self.member.group.lock();
        let is_calm = known.is_calm;
        // Some clients give whole acquired ranges one type, gaps included.
        let for_all =
            world.chance(10).then(|| world.pick(&[Verdict::Accept, Verdict::Release, Verdict::Reject]));
        let renews = self.member.version >= 2 && world.chance(15);
        self.held.retain(|&position, &mut index| {
            let trail = known.history.trails.get_mut(&position).expect("a held offset was delivered");
            let delivery = &mut trail.deliveries[index];
            let verdict = match (for_all.flatten(), world.below(100)) {
                (Some(verdict), _) if !is_calm => verdict,
                _ if !is_calm && position.1 % 29 == 5 => return false,
                _ if delivery.content.is_none() => Verdict::Gap,
                _ if is_calm => Verdict::Accept,
                _ if position.1 % 13 == 3 => Verdict::Release,
                (_, 0..=49) if renews => Verdict::Renew,
                (_, 0..=9) => return true,
                (_, 50..=59) => Verdict::Release,
                (_, 60..=66) => Verdict::Reject,
                _ => Verdict::Accept,
            };
            verdicts.insert(position, (verdict, index));
            delivery.given_up = (verdict != Verdict::Renew).then_some(sent);
            verdict == Verdict::Renew
        });
        Pending { sent, epochs: self.broker.leader_epochs(self.topic_id), verdicts }
    }

    async fn acknowledge(&mut self, pending: Pending, epoch: i32) -> Result<(), Lost> {
        let partition = |(partition, batches): (i32, Batches)| {
            let batch = |(first_offset, last_offset, acknowledge_types)| {
                share_acknowledge_request::AcknowledgementBatch {
                    first_offset,
                    last_offset,
                    acknowledge_types,
                }
            };
            let acknowledgement_batches = batches.into_iter().map(batch).collect();
            AcknowledgePartition { partition_index: PartitionIndex(partition), acknowledgement_batches }
        };
        let partitions = pending.batches().into_iter().map(partition).collect();
        let request = ShareAcknowledgeRequest {
            group_id: Some(self.member.group.name.clone()),
            member_id: Some(self.member.id.clone()),
            share_session_epoch: epoch,
            is_renew_ack: pending.renews(),
            topics: vec![AcknowledgeTopic { topic_id: self.topic_id, partitions }],
        };
        let Ok(response) = self.connection.call(self.member.version, &request).await else {
            self.settle(&pending, |_| None);
            return Err(Lost);
        };
        if self.is_open(&pending, response.error_code)? {
            let answers = || response.responses.iter().flat_map(|topic| &topic.partitions);
            self.settle(&pending, |partition| {
                answers().find(|answer| answer.partition_index.0 == partition).map(|answer| answer.error_code)
            });
        }
        Ok(())
    }

    async fn fetch(&mut self, pending: Pending, wanted: &SortedSet<i32>) -> Result<Vec<i32>, Lost> {
        let world = self.member.clients.world.clone();
        let request = self.fetch_request(&pending, wanted);
        self.connection.send(self.member.version, &request)?;
        let response = if !self.member.group.is_calm() && world.chance(1) {
            // The member closes the connection while the fetch is under way.
            world.sleep(CLIENTS, world.duration(Duration::ZERO, Duration::from_millis(100))).await;
            Err(Lost)
        } else {
            self.connection.receive::<ShareFetchRequest>(self.member.version).await
        };
        let Ok(response) = response else {
            self.settle(&pending, |_| None);
            self.member
                .group
                .note(&format!("session {} loses a fetch of {:?}", self.number, self.partitions));
            let partitions =
                if request.is_renew_ack { Vec::new() } else { self.partitions.iter().copied().collect() };
            let lost = LostFetch { partitions, sent: pending.sent, connection: self.connection.at_node() };
            self.member.group.lock().history.lost.push(lost);
            return Err(Lost);
        };
        if !self.is_open(&pending, response.error_code)? {
            return Ok(Vec::new());
        }
        let answers = || response.responses.iter().flat_map(|topic| &topic.partitions);
        self.settle(&pending, |partition| {
            let answer = answers().find(|answer| answer.partition_index.0 == partition);
            answer.map(|answer| answer.acknowledge_error_code)
        });
        let records: usize = answers().map(|answer| self.take(&pending, answer)).sum();
        if (self.member.limits_records || request.is_renew_ack) && records > request.max_records as usize {
            self.member
                .group
                .violated(&format!("{records} records came for a limit of {}", request.max_records));
        }
        if response.throttle_time_ms > 0 {
            self.member.group.lock().cases.count(Case::Throttled, 1);
            world.sleep(CLIENTS, Duration::from_millis(response.throttle_time_ms as u64)).await;
        }
        let failed = answers().filter(|answer| answer.error_code != ErrorCode::None);
        Ok(failed.map(|answer| answer.partition_index.0).collect())
    }

    /// Builds an incremental fetch, and updates the session's partitions as the broker will.
    fn fetch_request(&mut self, pending: &Pending, wanted: &SortedSet<i32>) -> ShareFetchRequest {
        let world = &self.member.clients.world;
        let topic_id = self.topic_id;
        let mut named = pending.batches();
        for partition in wanted.difference(&self.partitions) {
            named.entry(*partition).or_default();
        }
        self.partitions.extend(named.keys());
        let is_needed = |partition: i32| {
            wanted.contains(&partition)
                || named.contains_key(&partition)
                || self.held.keys().any(|position| position.0 == partition)
        };
        let forgotten: Vec<_> =
            self.partitions.extract_if(.., |it| !is_needed(*it)).map(PartitionIndex).collect();
        let partition = |(partition, batches): (i32, Batches)| {
            let batch = |(first_offset, last_offset, acknowledge_types)| {
                share_fetch_request::AcknowledgementBatch { first_offset, last_offset, acknowledge_types }
            };
            let acknowledgement_batches = batches.into_iter().map(batch).collect();
            FetchPartition { partition_index: PartitionIndex(partition), acknowledgement_batches }
        };
        let partitions: Vec<_> = named.into_iter().map(partition).collect();
        let request = ShareFetchRequest {
            group_id: Some(self.member.group.name.clone()),
            member_id: Some(self.member.id.clone()),
            share_session_epoch: self.epoch,
            share_acquire_mode: self.member.limits_records.into(),
            topics: Vec::from_iter((!partitions.is_empty()).then_some(FetchTopic { topic_id, partitions })),
            forgotten_topics_data: Vec::from_iter(
                (!forgotten.is_empty()).then_some(ForgottenTopic { topic_id, partitions: forgotten }),
            ),
            ..Default::default()
        };
        if pending.renews() {
            return ShareFetchRequest { is_renew_ack: true, max_bytes: 0, ..request };
        }
        let draw = |from: [i32; 4]| from[world.below(4) as usize];
        let max_records = draw([1, 4, 20, 500]);
        ShareFetchRequest {
            max_wait_ms: draw([0, 100, 300, 300]),
            min_bytes: draw([1, 1, 1, 400]),
            max_bytes: draw([1, 500, 1 << 20, 1 << 20]),
            max_records,
            batch_size: draw([3, max_records, max_records, max_records]),
            ..request
        }
    }

    /// Handles the top-level error code. Returns whether the session is still open; if not, the next request opens a
    /// new one on the same connection.
    fn is_open(&mut self, pending: &Pending, code: ErrorCode) -> Result<bool, Lost> {
        match code {
            ErrorCode::None => {
                self.member.group.lock().history.sessions[self.number] = pending.sent;
                self.epoch += 1;
                Ok(true)
            }
            ErrorCode::ShareSessionNotFound | ErrorCode::InvalidShareSessionEpoch => {
                self.member.group.note(&format!("session {}: {code}", self.number));
                (self.epoch, self.partitions, self.held) = (OPENS, SortedSet::new(), SortedMap::new());
                Ok(false)
            }
            code => {
                self.member.group.violated(&format!("a request of session {}: {code}", self.number));
                Err(Lost)
            }
        }
    }

    fn exchange_of(&self, pending: &Pending, partition: i32) -> Exchange {
        let of = |epochs: &SortedMap<i32, i32>| epochs.get(&partition).copied().unwrap_or(-1);
        let epochs = (of(&pending.epochs), of(&self.broker.leader_epochs(self.topic_id)));
        Exchange {
            session: self.number,
            sent: pending.sent,
            received: self.member.clients.world.now(),
            epochs,
        }
    }

    /// Records the outcome of a request's acknowledgements. `outcome` returns a partition's error code, if one arrived.
    fn settle(&mut self, pending: &Pending, outcome: impl Fn(i32) -> Option<ErrorCode>) {
        let group = self.member.group.clone();
        for (partition, batches) in pending.batches() {
            let code = outcome(partition);
            let exchange = self.exchange_of(pending, partition);
            group.note(&format!("session {} acknowledges {partition}: {batches:?}: {code:?}", self.number));
            // INVALID_REQUEST: a new leader has not handed out these offsets yet.
            let is_refused = matches!(code, Some(ErrorCode::InvalidRecordState | ErrorCode::InvalidRequest));
            if let Some(code) =
                code.filter(|code| *code != ErrorCode::None && !is_refused && !code.is_retriable())
            {
                group.violated(&format!("an acknowledgement of session {}: {code}", self.number));
            }
            let confirmed = (code == Some(ErrorCode::None)).then_some(exchange);
            let known = &mut *group.lock();
            known.cases.count(Case::Refused, is_refused.into());
            for (position, &(verdict, index)) in pending.verdicts.range((partition, 0)..(partition + 1, 0)) {
                let trail = known.history.trails.get_mut(position).expect("a held offset was delivered");
                let delivery = &mut trail.deliveries[index];
                if verdict == Verdict::Renew && confirmed.is_some() {
                    delivery.locked = pending.sent;
                    known.cases.count(Case::Renewed, 1);
                } else if verdict == Verdict::Renew {
                    self.held.remove(position);
                } else if !is_refused {
                    trail.acknowledgements.push(Acknowledgement {
                        verdict,
                        count: delivery.count,
                        confirmed,
                    });
                }
            }
        }
    }

    /// Records what a partition's answer delivers. Returns the number of records.
    fn take(&mut self, pending: &Pending, answer: &PartitionData) -> usize {
        let group = &self.member.group;
        let partition = answer.partition_index.0;
        if answer.error_code != ErrorCode::None {
            let what = format!("session {} fetches {partition}: {}", self.number, answer.error_code);
            if RETRIED.contains(&answer.error_code) {
                group.note(&what);
            } else {
                group.violated(&what);
            }
            return 0;
        }
        let mut found = entries(&answer.records).unwrap_or_else(|error| {
            group.violated(&format!("session {} gets a damaged batch of {partition}: {error}", self.number));
            SortedMap::new()
        });
        let mut records = 0;
        let mut next = 0;
        for range in &answer.acquired_records {
            let first = range.first_offset.0;
            let last = range.last_offset.0;
            let count = range.delivery_count;
            group.note(&format!(
                "session {} acquires {partition}@{first}..={last}, count {count}",
                self.number
            ));
            if first < next || last < first {
                group.violated(&format!("acquired ranges are out of order: {:?}", answer.acquired_records));
            }
            next = last + 1;
            let exchange = self.exchange_of(pending, partition);
            for offset in first..=last {
                let content = match found.remove(&offset) {
                    Some(Entry::Record(content)) => Some(content),
                    _ => None,
                };
                records += usize::from(content.is_some());
                let mut known = group.lock();
                let deliveries = &mut known.history.trails.entry((partition, offset)).or_default().deliveries;
                self.held.insert((partition, offset), deliveries.len());
                deliveries.push(Delivery { exchange, count, content, locked: pending.sent, given_up: None });
            }
        }
        records
    }
}

impl Pending {
    fn renews(&self) -> bool {
        self.verdicts.values().any(|(verdict, _)| *verdict == Verdict::Renew)
    }

    /// Returns each partition's acknowledgements. A batch has one type for all offsets, or one for each.
    fn batches(&self) -> SortedMap<i32, Batches> {
        let mut all: SortedMap<i32, Batches> = SortedMap::new();
        for (&(partition, offset), &(verdict, _)) in &self.verdicts {
            let batches = all.entry(partition).or_default();
            match batches.last_mut() {
                Some((_, last, types)) if last.0 + 1 == offset => {
                    *last = Offset(offset);
                    types.push(verdict as i8);
                }
                _ => batches.push((Offset(offset), Offset(offset), vec![verdict as i8])),
            }
        }
        for (_, _, types) in all.values_mut().flatten() {
            if types.iter().all(|code| *code == types[0]) {
                types.truncate(1);
            }
        }
        all
    }
}
