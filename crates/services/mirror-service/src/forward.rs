//! Forwards producers' batches to a mirror's source, so that applications can move here one by one.
//!
//! Batches are sent unchanged, in the order of their client connection. A batch is acknowledged only once the mirror
//! has copied it back and committed it here. So no acknowledged record is lost, no matter when the mirror stops.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use chronik_broker_core::produce::Refused;
use chronik_broker_core::replicas::replication::Key;
use chronik_client::Error;
use chronik_client::peers::Purpose;
use chronik_client::route::{Leader, TopicRef};
use chronik_log::{Log, ProducerSummary};
use chronik_records::batch::{
    Entries, Entry, Header, OwnedHeader, Validated, has_records_of, is_created_apart,
};
use chronik_replica::partition::Partition;
use chronik_runtime::blocking;
use chronik_runtime::wait::{Wait, run_until};
use chronik_types::lock::Mutex;
use chronik_types::{ErrorCode, LeaderEpoch, Name, NodeId, Offset, ProducerId, SortedMap, SortedSet};
use chronik_wire::messages::ProduceRequest;
use chronik_wire::messages::produce_request::{PartitionProduceData, TopicProduceData};
use chronik_wire::messages::produce_response::PartitionProduceResponse;
use futures_util::future::{BoxFuture, join_all};

use crate::Mirrors;
use crate::copy::bytes_at;
use crate::mirror::Mirror;
use crate::source::{TIMEOUT, explain};
use crate::unmoved::Producers;

/// The connections to each broker of the source. Kafka answers the requests of a connection one after the other.
const CONNECTIONS: u64 = 8;
/// The most bytes that a mirror has in flight. Further batches are refused, and their producers retry.
const IN_FLIGHT_BYTES_MAX: usize = 64 << 20;
const PASSED_IDS_MAX: usize = 100_000;
/// The last version of Produce that identifies topics by name and does not implicitly add partitions to transactions.
const VERSION_MAX: i16 = 11;
const SHARED_ID: &str = "A producer of the mirror's source may have the same producer id. This producer can write after the \
                         cut-over, or after a restart.";

/// A batch that is admitted for forwarding.
pub(crate) struct Batch {
    sent: Sent,
    leader: Leader,
    batch: Validated,
}

pub(crate) type Outcome = Result<PartitionProduceResponse, Refused>;

/// Translates an error of the source. Errors about the batch or its producer are passed on unchanged.
fn refused_by_source(error: &Error) -> Refused {
    let code = match error.code() {
        ErrorCode::TopicAuthorizationFailed | ErrorCode::ClusterAuthorizationFailed => {
            ErrorCode::PolicyViolation
        }
        // The source may have appended the batch.
        _ if matches!(error, Error::Call { .. }) => ErrorCode::RequestTimedOut,
        code @ (ErrorCode::RequestTimedOut | ErrorCode::NotEnoughReplicasAfterAppend) => code,
        // Clients would treat this code as a success.
        ErrorCode::DuplicateSequenceNumber => ErrorCode::NotEnoughReplicasAfterAppend,
        code if code.is_retriable() || code == ErrorCode::InconsistentClusterId => {
            ErrorCode::NotEnoughReplicas
        }
        code => code,
    };
    Refused {
        code,
        message: Some(format!("The batch was forwarded to a mirror's source: {}", explain(error)).into()),
    }
}

/// Whether a producer id is below this cluster's own range, so that both clusters may have given it out.
fn may_share(mirror: &Mirror, id: ProducerId) -> bool {
    (ProducerId(0)..mirror.coordinators.cluster.config.load().transactions.producer_id_min).contains(&id)
}

/// Whether a batch begins a later epoch than the log knows for its producer id.
fn would_fence(log: &Log, batch: Header<'_>) -> bool {
    let is_older = |one: ProducerSummary| {
        one.producer_id == batch.producer_id() && one.producer_epoch < batch.producer_epoch()
    };
    batch.base_sequence() == 0 && log.producers().any(is_older)
}

/// The batches that this broker is forwarding for a mirror, and the producers that still write to the source.
#[derive(Default)]
pub(crate) struct Forwarded {
    /// The number of batches in flight, by partition.
    in_flight: SortedMap<Key, usize>,
    bytes: usize,
    pub(crate) producers: Producers,
    /// The ids that both a producer of the source and one of this cluster use in a partition. None of their batches is
    /// forwarded: the source would take a later one for its own producer's, and a raised epoch would fence that producer.
    shared_ids: SortedSet<(Key, ProducerId)>,
    /// The ids that might have been shared, and whose batches this broker has forwarded. Only these may raise an epoch
    /// that the log knows.
    passed_ids: SortedSet<(Key, ProducerId)>,
}

impl Forwarded {
    pub(crate) fn is_drained(&self, key: Key) -> bool {
        !self.in_flight.contains_key(&key)
    }
}

/// A forwarded batch. It counts as in flight until this is dropped.
struct Sent {
    mirror: Arc<Mirror>,
    partition: Arc<Partition>,
    header: OwnedHeader,
    epoch: LeaderEpoch,
    /// The local log end offset when the batch was sent.
    end: Offset,
    /// Whether the source has appended the batch at or after `end`, so that the mirror will copy it back.
    is_appended: bool,
}

impl Drop for Sent {
    fn drop(&mut self) {
        let key = (self.partition.topic_id, self.partition.name.partition);
        let forwarded = &mut *self.mirror.forwarded.lock();
        forwarded.bytes -= self.header.view().size();
        let count = forwarded.in_flight.get_mut(&key).expect("a batch is counted while it is on its way");
        *count -= 1;
        if *count == 0 {
            forwarded.in_flight.remove(&key);
            forwarded.producers.note_drained(key);
        } else if !self.is_appended {
            forwarded.producers.note_failed(key, self.header.view());
        }
    }
}

impl Mirrors {
    /// If a cut-over holds the producers of one of `topics`, returns a future that waits up to `timeout` for its end.
    pub(crate) fn await_cutover(
        &self,
        topics: impl Iterator<Item = Name>,
        timeout: Duration,
    ) -> Option<BoxFuture<'static, ()>> {
        if !self.is_holding.load(Ordering::Acquire) {
            return None;
        }
        let topics: Vec<Name> = topics.collect();
        let holds = move |view: &crate::View| {
            topics.iter().filter_map(|name| view.topics.get(name)).any(|of| of.state.holds())
        };
        let mirror = self.all().into_iter().find(|mirror| holds(&mirror.view()))?;
        Some(Box::pin(async move {
            mirror.env().timeout(timeout, mirror.until(|view| (!holds(view)).then_some(()))).await;
        }))
    }

    /// Sends the batches of a request to their sources at once. `connection` is the number of the client's connection.
    /// The future yields an outcome for each batch within `timeout`. Dropping it does not cancel the requests.
    pub(crate) fn forward(
        &self,
        batches: Vec<Batch>,
        connection: u64,
        timeout: Duration,
    ) -> BoxFuture<'static, Vec<Outcome>> {
        let outcomes = Arc::new(Mutex::new(vec![Err(ErrorCode::RequestTimedOut.into()); batches.len()]));
        let mut requests: SortedMap<(Name, NodeId), Vec<_>> = SortedMap::new();
        for (at, batch) in batches.into_iter().enumerate() {
            let key = (Arc::clone(&batch.sent.mirror.name), batch.leader.broker.id);
            requests.entry(key).or_default().push((at, batch));
        }
        let mut ended = Vec::new();
        for request in requests.into_values() {
            let (places, batches): (Vec<usize>, Vec<Batch>) = request.into_iter().unzip();
            let mirror = Arc::clone(&batches[0].sent.mirror);
            let answers = send(&batches, connection);
            let sent: Vec<_> = places.into_iter().zip(batches).collect();
            let outcomes = Arc::clone(&outcomes);
            let done = Wait::new();
            ended.push(Arc::clone(&done));
            Arc::clone(&mirror.tasks).spawn(async move {
                let answers = answers.await;
                let finish = |(at, Batch { sent, batch, .. }): (usize, Batch)| {
                    let answer = answers.as_ref().map_err(Error::clone).and_then(|answers| {
                        let name = &sent.partition.name;
                        answers
                            .get(&(Arc::clone(&name.topic), name.partition.0))
                            .cloned()
                            .ok_or(ErrorCode::RequestTimedOut.into())
                    });
                    let outcomes = &outcomes;
                    async move {
                        let outcome = sent.await_return(batch, answer).await;
                        outcomes.lock()[at] = outcome;
                    }
                };
                mirror.env().timeout(timeout, join_all(sent.into_iter().map(finish))).await;
                done.complete(ErrorCode::None);
            });
        }
        let deadline = self.coordinators.cluster.env.sleep(timeout);
        Box::pin(async move {
            run_until(join_all(ended.iter().map(|done| done.over())), deadline).await;
            outcomes.lock().clone()
        })
    }

    /// Checks that a valid batch for a partition can be forwarded now, and counts it as in flight.
    ///
    /// # Errors
    /// This broker does not lead the partition or cannot commit, the mirror is not ready or has too many bytes in
    /// flight, or the source's leader is unknown. All are retriable, unless the source has refused the topic's
    /// metadata.
    pub(crate) fn prepare_forward(
        &self,
        partition: &Arc<Partition>,
        batch: Validated,
    ) -> Result<Batch, Refused> {
        let changing = || Refused::retriable("The topic's mirror is changing its state.");
        let key = (partition.topic_id, partition.name.partition);
        let mirrored = || partition.settings().topic.mirrored.clone();
        let mirror = mirrored().and_then(|of| self.named(&of.mirror).ok()).ok_or_else(changing)?;
        let epoch = partition.leader_epoch();
        partition.check_can_commit(epoch)?;
        let end = partition.offsets_in(epoch)?.log_end;
        if !mirror.copies.lock().is_healthy(key) {
            return Err(Refused::retriable(
                "The partition is not being copied. See `chronik mirror describe`.",
            ));
        }
        let at_source = TopicRef::Name(Arc::clone(&partition.name.topic)).partition(key.1);
        let leader = mirror.source.leader(&at_source).map_err(|error| refused_by_source(&error))?;
        let id = batch.header().producer_id();
        let is_suspect = may_share(&mirror, id);
        let has_namesake = is_suspect && {
            let has_passed = mirror.forwarded.lock().passed_ids.contains(&(key, id));
            let check = |log: &mut Log, _| {
                log.has_namesake_of(&batch) || !has_passed && would_fence(log, batch.header())
            };
            partition.with_log(check) == Some(true)
        };
        {
            let forwarded = &mut *mirror.forwarded.lock();
            if has_namesake {
                forwarded.shared_ids.insert((key, id));
            }
            if forwarded.shared_ids.contains(&(key, id)) {
                return Err(Refused::retriable(SHARED_ID));
            }
            if is_suspect && forwarded.passed_ids.len() < PASSED_IDS_MAX {
                forwarded.passed_ids.insert((key, id));
            }
            if forwarded.bytes > IN_FLIGHT_BYTES_MAX {
                return Err(Refused::retriable(
                    "The mirror's source takes batches more slowly than they arrive.",
                ));
            }
            forwarded.bytes += batch.size();
            *forwarded.in_flight.entry(key).or_default() += 1;
            forwarded.producers.note_forwarded(key, batch.header());
        }
        let sent = Sent {
            mirror,
            partition: Arc::clone(partition),
            header: batch.header().into(),
            epoch,
            end,
            is_appended: false,
        };
        // Count the batch as in flight before checking the state, or a cut-over could miss it.
        if mirrored().is_some_and(|of| of.state.forwards()) {
            Ok(Batch { sent, leader, batch })
        } else {
            Err(changing())
        }
    }
}

type Answers = SortedMap<(Name, i32), PartitionProduceResponse>;

/// Queues one Produce request with these batches immediately. The future yields the source's answer for each partition.
fn send(batches: &[Batch], connection: u64) -> BoxFuture<'static, Result<Answers, Error>> {
    let Batch { sent: Sent { mirror, .. }, leader, .. } = &batches[0];
    let of_topic = |same: &[Batch]| {
        let data = same.iter().map(|one| PartitionProduceData {
            index: one.sent.partition.name.partition,
            records: Some(one.batch.to_bytes()),
        });
        TopicProduceData {
            name: same[0].sent.partition.name.topic.clone(),
            partition_data: data.collect(),
            ..Default::default()
        }
    };
    let topic_data = batches
        .chunk_by(|a, b| a.sent.partition.topic_id == b.sent.partition.topic_id)
        .map(of_topic)
        .collect();
    let request = ProduceRequest {
        transactional_id: None,
        acks: -1,
        timeout_ms: TIMEOUT.as_millis() as i32 / 2,
        topic_data,
    };
    mirror.forwarded_bytes.inc_by(batches.iter().map(|one| one.batch.size() as u64).sum());
    let purpose = Purpose::Relay((connection % CONNECTIONS) as u32);
    let channel = mirror.source.client.peers.channel(&leader.broker.host, leader.broker.port, purpose);
    let response = channel.request(VERSION_MAX, TIMEOUT, request);
    Box::pin(async move {
        let mut answers = Answers::new();
        for topic in response.await?.responses {
            answers.extend(
                topic.partition_responses.into_iter().map(|one| ((topic.name.clone(), one.index.0), one)),
            );
        }
        Ok(answers)
    })
}

impl Sent {
    /// Given the source's `answer`, waits until the mirror has copied the batch back and committed it here.
    async fn await_return(
        mut self,
        batch: Validated,
        answer: Result<PartitionProduceResponse, Error>,
    ) -> Outcome {
        self.is_appended =
            answer.as_ref().is_ok_and(|one| one.error_code.is_none() && one.base_offset >= self.end);
        let Sent { mirror, partition, header, epoch, end, .. } = &self;
        let topic = &partition.name.topic;
        if let Ok(unknown @ PartitionProduceResponse { error_code: ErrorCode::UnknownProducerId, .. }) =
            answer
        {
            // Pass the response on unchanged: the producer needs the source's log start offset to handle this error.
            return Ok(unknown);
        }
        let answer = answer.and_then(|answer| {
            Error::check(answer.error_code, answer.error_message.as_ref()).map(|()| answer)
        });
        let answer = answer.map_err(|error| self.refused(&error))?;
        let base = answer.base_offset;
        let until = Offset(base.0.saturating_add(i64::from(header.view().last_offset_delta()) + 1));
        let left = || Refused {
            code: ErrorCode::NotEnoughReplicasAfterAppend,
            message: Some("The batch has not come back from the mirror's source.".into()),
        };
        if base < Offset::ZERO {
            return Err(left());
        }
        if chronik_types::planted!(AcknowledgeForwardedEarly) {
            return Ok(answer);
        }
        let is_copied = || {
            let own = partition
                .settings()
                .topic
                .mirrored
                .as_ref()
                .filter(|of| !of.state.is_read_only())
                .map(|of| of.first_own_epoch);
            let last = partition
                .with_log(|log, _| (log.end_offset() >= until).then(|| log.epoch_at(until.plus(-1))));
            last.flatten().is_some_and(|last| own.zip(last).is_none_or(|(own, last)| last < own))
        };
        if let Some(commit) = partition.when_committed(LeaderEpoch::NONE, until)? {
            let is_left_behind = |view: &crate::View| {
                let copies = view.topics.get(topic).is_some_and(|of| of.state.copies());
                (!copies && !is_copied()).then_some(())
            };
            Error::check(
                run_until(commit.over(), mirror.until(is_left_behind)).await.ok_or_else(left)?,
                None,
            )
            .map_err(|error| error.code())?;
        }
        if !is_copied() {
            return Err(left());
        }
        // Check that the batch at that offset is ours: a source that has lost records reuses their offsets. An offset
        // below our log end at the time of sending is possible only for an idempotent producer's retry.
        let may_share_id = may_share(&self.mirror, self.header.view().producer_id());
        let is_earlier = base < *end;
        let identity = |batch: Header<'_>| {
            batch.has_producer().then(|| (batch.producer_id(), batch.producer_epoch(), batch.base_sequence()))
        };
        let read = {
            let partition = Arc::clone(partition);
            let epoch = *epoch;
            move || {
                let bytes = bytes_at(&partition, epoch, base)?;
                let Some(Ok(found)) = Entries::new(&bytes).next() else { return Ok(None) };
                let is_other = match found {
                    Entry::Batch(found) if may_share_id => {
                        is_earlier && is_created_apart(found.header(), batch.header())
                            || has_records_of(found, &batch) == Some(false)
                    }
                    _ => false,
                };
                Ok::<_, String>(Some((identity(found.describe().view()), is_other)))
            }
        };
        let found = blocking::run(mirror.env(), read).await;
        if let Ok(Some((_, true))) = found {
            // The source has taken the batch for a retry of another producer's.
            return Err(self.refuse_id());
        }
        // If the log no longer has a batch at that offset, use the producer state to check that ours was appended.
        let was_here = || {
            let sent = header.view();
            let has_passed = |one: ProducerSummary| {
                one.producer_id == sent.producer_id()
                    && (one.producer_epoch, one.last_sequence)
                        >= (sent.producer_epoch(), sent.last_sequence())
            };
            !sent.has_producer() || partition.with_log(|log, _| log.producers().any(has_passed)) == Some(true)
        };
        let is_own = found
            .is_ok_and(|found| found.map_or_else(was_here, |(found, _)| found == identity(header.view())));
        if !is_own || base < *end && !header.view().has_producer() {
            return Err(left());
        }
        let log_start_offset = partition.offsets().map_or(Offset::NONE, |offsets| offsets.log_start);
        let PartitionProduceResponse { index, base_offset, log_append_time_ms, .. } = answer;
        Ok(PartitionProduceResponse {
            index,
            base_offset,
            log_append_time_ms,
            log_start_offset,
            ..Default::default()
        })
    }

    /// Refuses the batch, and remembers to refuse all others with its producer id.
    fn refuse_id(&self) -> Refused {
        let key = (self.partition.topic_id, self.partition.name.partition);
        self.mirror.forwarded.lock().shared_ids.insert((key, self.header.view().producer_id()));
        Refused::retriable(SHARED_ID)
    }

    fn refused(&self, error: &Error) -> Refused {
        // A producer's first batch is out of order or fenced only if the source knows another producer by its id.
        if matches!(error.code(), ErrorCode::OutOfOrderSequenceNumber | ErrorCode::InvalidProducerEpoch)
            && self.header.view().base_sequence() == 0
            && may_share(&self.mirror, self.header.view().producer_id())
        {
            return self.refuse_id();
        }
        let forwards =
            self.partition.settings().topic.mirrored.as_ref().is_some_and(|of| of.state.forwards());
        if error.code() == ErrorCode::MessageTooLarge && !forwards {
            return Refused::retriable("A cut-over has just closed the mirror's source.");
        }
        // No metadata is refreshed here: the fetcher notices a leader change too, and looks the new leader up.
        refused_by_source(error)
    }
}
