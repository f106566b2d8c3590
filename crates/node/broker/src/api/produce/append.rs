//! The second half of a Produce request: the appends, and the waits before its response.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use chronik_broker_core::holds::Unacknowledged;
use chronik_broker_core::produce::Forwarder;
use chronik_records::batch::Validated;
use chronik_replica::partition::{AppendOptions, AppendOutcome, Partition, Refusal, Sent};
use chronik_runtime::wait::{Wait, WaitOrDeadline};
use chronik_types::{ErrorCode, Millis, NodeId, Offset, ProducerId, SortedMap, SortedSet};
use chronik_wire::TopicKey;
use chronik_wire::messages::ProduceResponse;
use chronik_wire::messages::produce_response::{
    BatchIndexAndErrorMessage, NodeEndpoint, PartitionProduceResponse, TopicProduceResponse,
};
use futures_util::future::join_all;
use smallvec::SmallVec;

use super::{Checked, CheckedPartition, Failure, Produce, Stage};
use crate::activity::Direction;
use crate::api::topics::{endpoints, find, name_and_id};
use crate::context::RequestContext;
use crate::limits::refused_batches::Sequence;
use crate::reply::{Reply, Started};

/// The most partitions that a request appends to in one poll. Between polls its connection can give up the thread.
const APPENDS_IN_A_ROW_MAX: usize = 2000;
/// The log start offset that is sent with `UNKNOWN_PRODUCER_ID`. Only a producer whose transaction was interrupted by a
/// move from a mirror's source gets that error (docs/design/mirror-following.md), and it must not retry. The Java
/// producer retries if the log start offset is -1 or above the last offset that it knows, so -2 prevents a retry.
const NO_RETRY: Offset = Offset(-2);

/// A partition waiting for its commit: its position in the response, and the wait.
struct Awaited {
    topic: usize,
    partition: usize,
    wait: Arc<Wait>,
}

/// What the response to a request waits for.
#[derive(Default)]
struct AllAwaited {
    commits: SmallVec<Awaited, 1>,
    unacknowledged: AllUnacknowledged,
}

/// The acks=1 batches of replicated partitions, whose acknowledgement may have to wait for the followers. Each has the
/// positions of its topic and its partition in the response.
type AllUnacknowledged = SmallVec<(usize, usize, Unacknowledged), 1>;

/// Appends the batches of a request. If a batch without a producer id goes to a partition that is paused for a planned
/// change of leader, the request first waits for that pause to end.
pub(super) fn append_all(context: &RequestContext, mut produce: Produce) -> Started {
    if produce.acks == 0 || !context.cluster().has_paused_partitions() {
        return append_now(context, produce);
    }
    let now = context.cluster().env.elapsed();
    let paused = produce.stages().filter_map(|(.., stage)| match stage {
        Stage::Valid(log, batch, _) if !batch.header().has_producer() && log.is_paused(now) => {
            Some(Arc::clone(log))
        }
        _ => None,
    });
    let paused: Vec<_> = paused.collect();
    if paused.is_empty() {
        return append_now(context, produce);
    }
    let context = context.clone();
    Started::Preparing(Box::pin(async move {
        context.cluster().await_pauses(&paused).await;
        append_now(&context, produce)
    }))
}

fn append_now(context: &RequestContext, produce: Produce) -> Started {
    let mut appends = Appends {
        acks: produce.acks,
        timeout: produce.timeout,
        in_transaction: produce.transactional_id.is_some(),
        responses: Vec::with_capacity(produce.topics.len()),
        awaited: AllAwaited::default(),
        forwarded: SortedMap::new(),
        topics: produce.topics.into_iter(),
        current: None,
    };
    if appends.proceed(context) {
        return appends.finish(context);
    }
    let context = context.clone();
    let mut has_yielded = false;
    Started::Preparing(Box::pin(poll_fn(move |cx| {
        if std::mem::replace(&mut has_yielded, true) && appends.proceed(&context) {
            return Poll::Ready(appends.finish(&context));
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    })))
}

/// Updates the metrics for a rejected batch. As in Kafka, the errors in `NOT_FAILED` do not count as failed batches.
fn count_refused(context: &RequestContext, topic: &TopicKey, code: ErrorCode) {
    const NOT_FAILED: &[ErrorCode] = &[
        ErrorCode::UnknownTopicOrPartition,
        ErrorCode::UnknownTopicId,
        ErrorCode::NotLeaderOrFollower,
        ErrorCode::MessageTooLarge,
        ErrorCode::RecordListTooLarge,
        ErrorCode::CorruptMessage,
        ErrorCode::KafkaStorageError,
        ErrorCode::InvalidTopicException,
        ErrorCode::InvalidRequiredAcks,
        ErrorCode::TopicAuthorizationFailed,
        ErrorCode::ClusterAuthorizationFailed,
        ErrorCode::TransactionalIdAuthorizationFailed,
        ErrorCode::RequestTimedOut,
    ];
    let metrics = &context.shared.metrics;
    metrics.batches_refused.inc();
    let image = context.image();
    let Ok(topic) = find(&image.state, topic) else { return };
    let traffic = metrics.traffic(&Arc::from(&*topic.name));
    traffic.batches.inc();
    if !NOT_FAILED.contains(&code) {
        metrics.batches_failed.inc();
        traffic.batches_failed.inc();
    }
}

/// The positions of a forwarded batch's topic and partition in the response, and its sequence if it has one.
struct Place {
    topic: usize,
    partition: usize,
    sequence: Option<(TopicKey, Sequence)>,
}

/// The progress of a request's appends.
struct Appends {
    acks: i16,
    timeout: Duration,
    in_transaction: bool,
    responses: Vec<TopicProduceResponse>,
    awaited: AllAwaited,
    /// The batches that hooks forward, keyed by the hook's index in `produce_hooks`.
    forwarded: SortedMap<usize, Forwarded>,
    topics: std::vec::IntoIter<Checked>,
    /// The topic being appended to, which is the last one in `responses`, and its remaining partitions.
    current: Option<(TopicKey, smallvec::IntoIter<CheckedPartition, 1>)>,
}

impl Appends {
    /// Appends to the next partitions. Returns whether all are done.
    fn proceed(&mut self, context: &RequestContext) -> bool {
        let append = Append {
            context,
            all: self.acks == -1,
            in_transaction: self.in_transaction,
            now: context.cluster().env.now(),
            elapsed: context.cluster().env.elapsed(),
            may_be_fenced: context.cluster().may_be_fenced(),
            producer_id_min: context.cluster().config.load().transactions.producer_id_min,
        };
        // With acks=0, append everything in one poll: the producer may close its connection at once, which would drop
        // the remaining batches.
        let mut left = if self.acks == 0 { usize::MAX } else { APPENDS_IN_A_ROW_MAX };
        loop {
            if let Some((key, partitions)) = &mut self.current {
                let topic = self.responses.len() - 1;
                let answers = &mut self.responses[topic].partition_responses;
                let mut topic_id = None;
                let mut written = 0;
                for CheckedPartition { index, sequence, forwarded_by, stage } in
                    partitions.by_ref().take(left)
                {
                    let partition = answers.len();
                    let refused_batches = &context.client.refused_batches;
                    let predecessor_error = sequence.and_then(|sequence| {
                        refused_batches.lock().arrived((key, index), sequence, append.elapsed)
                    });
                    let mut size = 0;
                    if let Stage::Valid(log, batch, _) = &stage {
                        topic_id = Some(log.topic_id);
                        size = batch.size();
                    }
                    let appended = match (stage, forwarded_by) {
                        (Stage::Valid(log, batch, _), Some(hook)) => {
                            let sequence = sequence.map(|sequence| (key.clone(), sequence));
                            let forwarded =
                                self.forwarded.entry(hook).or_insert_with(|| Forwarded::new(context, hook));
                            let place = Place { topic, partition, sequence };
                            forwarded.add(place, &log, batch, predecessor_error).map(|()| None)
                        }
                        (stage, _) => append.place(stage, predecessor_error).map(Some),
                    };
                    let mut answer = PartitionProduceResponse { index, ..Default::default() };
                    match appended {
                        Ok(Some((log, AppendOutcome { appended, epoch, is_replicated, committed, .. }))) => {
                            written += if appended.duplicate { 0 } else { size };
                            answer.base_offset = appended.first_offset;
                            answer.log_append_time_ms = appended.log_append_time.0;
                            answer.log_start_offset = appended.log_start_offset;
                            self.awaited.commits.extend(committed.map(|wait| Awaited {
                                topic,
                                partition,
                                wait,
                            }));
                            if self.acks == 1 && is_replicated {
                                let batch = Unacknowledged {
                                    partition: log,
                                    epoch,
                                    end: appended.last_offset.next(),
                                };
                                self.awaited.unacknowledged.push((topic, partition, batch));
                            }
                        }
                        Ok(None) => {}
                        Err(failure) => {
                            answer = Append::refused(answer, failure);
                            count_refused(context, key, answer.error_code);
                            if let Some(sequence) = sequence {
                                let code = answer.error_code;
                                refused_batches.lock().refused((key, index), sequence, code, append.elapsed);
                            }
                        }
                    }
                    answers.push(answer);
                    left -= 1;
                }
                let mut counter = context.count_activity();
                if let Some(topic_id) = topic_id {
                    counter.add(topic_id, Direction::Written, written);
                }
                if partitions.len() > 0 {
                    return false;
                }
            }
            let Some(Checked { topic, partitions }) = self.topics.next() else { return true };
            let (name, topic_id) = name_and_id(&topic);
            let partition_responses = Vec::with_capacity(partitions.len());
            self.responses.push(TopicProduceResponse { name, topic_id, partition_responses });
            self.current = Some((topic, partitions.into_iter()));
        }
    }

    fn finish(&mut self, context: &RequestContext) -> Started {
        let response =
            ProduceResponse { responses: std::mem::take(&mut self.responses), ..Default::default() };
        let mut places = Vec::new();
        let mut forwarded = Vec::new();
        while let Some((_, one)) = self.forwarded.pop_first() {
            places.extend(one.places);
            forwarded.push(one.forwarder.send(context.client.number(), self.timeout));
        }
        if self.acks == 0 {
            return Started::Done(reply_for_acks_0(&response));
        }
        if self.awaited.commits.is_empty() && places.is_empty() {
            return match std::mem::take(&mut self.awaited.unacknowledged) {
                batches if batches.is_empty() => Started::Done(with_leaders(context, response)),
                batches => Started::Parked(Box::pin(acknowledge_last(context.clone(), response, batches))),
            };
        }
        let deadline = context.cluster().env.sleep(self.timeout);
        let awaited = std::mem::take(&mut self.awaited);
        let context = context.clone();
        if places.is_empty() {
            return Started::Parked(Box::pin(commit(context, response, awaited, deadline)));
        }
        Started::Parked(Box::pin(async move {
            let mut response = response;
            let outcomes = join_all(forwarded).await.into_iter().flatten();
            for (Place { topic, partition, sequence }, outcome) in places.into_iter().zip(outcomes) {
                let answer = &mut response.responses[topic].partition_responses[partition];
                *answer = outcome
                    .unwrap_or_else(|refused| Append::refused(answer.clone(), Failure::Explained(refused)));
                if let Some((key, sequence)) = sequence
                    && !answer.error_code.is_none()
                {
                    context.client.refused_batches.lock().refused(
                        (&key, answer.index),
                        sequence,
                        answer.error_code,
                        context.cluster().env.elapsed(),
                    );
                }
            }
            commit(context, response, awaited, deadline).await
        }))
    }
}

/// The batches of a request that one hook forwards.
struct Forwarded {
    forwarder: Box<dyn Forwarder>,
    places: Vec<Place>,
}

impl Forwarded {
    fn new(context: &RequestContext, hook: usize) -> Forwarded {
        let forwarder = Arc::clone(&context.shared.produce_hooks[hook]).forwarder();
        Forwarded { forwarder: forwarder.expect("a hook that forwards has a forwarder"), places: Vec::new() }
    }

    fn add(
        &mut self,
        place: Place,
        partition: &Arc<Partition>,
        batch: Validated,
        predecessor_error: Option<ErrorCode>,
    ) -> Result<(), Failure> {
        let is_next =
            |code| partition.with_log(|log, _| log.lacks_predecessor(batch.header(), code)) == Some(false);
        if let Some(code) = predecessor_error.filter(|code| !is_next(*code)) {
            return Err(Failure::Code(code));
        }
        self.forwarder.add(partition, batch).map_err(Failure::Explained)?;
        self.places.push(place);
        Ok(())
    }
}

struct Append<'a> {
    context: &'a RequestContext,
    all: bool,
    /// Whether the request has a transactional id that the client is authorized to write with.
    in_transaction: bool,
    now: Millis,
    elapsed: Duration,
    may_be_fenced: bool,
    producer_id_min: ProducerId,
}

impl Append<'_> {
    fn place(
        &self,
        stage: Stage,
        predecessor_error: Option<ErrorCode>,
    ) -> Result<(Arc<Partition>, AppendOutcome), Failure> {
        let (partition, mut batch, verified) = match stage {
            Stage::Valid(_, batch, _) if batch.header().is_transactional() && !self.in_transaction => {
                return Err(Failure::Code(ErrorCode::TransactionalIdAuthorizationFailed));
            }
            Stage::Valid(partition, batch, verified) => (partition, batch, verified),
            Stage::Refused(failure) => return Err(failure),
            Stage::Long(..) => unreachable!("`finish_long` validates or refuses every long batch first"),
        };
        let may_share_id = (ProducerId(0)..self.producer_id_min).contains(&batch.header().producer_id());
        let sent = Some(Sent {
            at: self.elapsed,
            predecessor_error,
            takes_leader_hints: self.context.header.version >= 10,
            may_be_fenced: self.may_be_fenced,
            may_share_id,
        });
        let options = AppendOptions { verified, sent, ..AppendOptions::of_client(self.all) };
        let placed = partition.append(&mut batch, options, self.now).map_err(Failure::Refused)?;
        if placed.wants_sync {
            self.context.client.writes.appended_to(&partition);
        }
        Ok((partition, placed))
    }

    fn refused(mut answer: PartitionProduceResponse, failure: Failure) -> PartitionProduceResponse {
        (answer.error_code, answer.error_message) = match failure {
            Failure::Code(code) => (code, None),
            Failure::Explained(refused) => (refused.code, refused.message),
            Failure::Batch(error) => {
                let records = error.record_errors().iter().map(|record| BatchIndexAndErrorMessage {
                    batch_index: record.batch_index,
                    batch_index_error_message: Some(record.message.as_str().into()),
                });
                answer.record_errors = records.collect();
                (error.code(), Some(error.to_string().into()))
            }
            Failure::Refused(ref refusal @ Refusal::Append(ref error)) => {
                (refusal.code(), Some(error.to_string().into()))
            }
            Failure::Refused(refusal) => (refusal.code(), None),
        };
        PartitionProduceResponse {
            base_offset: Offset::NONE,
            log_append_time_ms: -1,
            log_start_offset: if answer.error_code == ErrorCode::UnknownProducerId {
                NO_RETRY
            } else {
                Offset::NONE
            },
            ..answer
        }
    }
}

async fn commit(
    context: RequestContext,
    mut response: ProduceResponse,
    awaited: AllAwaited,
    mut deadline: chronik_runtime::env::Task,
) -> Reply {
    let mut timed_out = false;
    context.throttle.progress.note_synced(context.cluster().env.elapsed());
    // Partitions tend to commit in the order of their appends, so waiting for the last one first saves wake-ups.
    for Awaited { topic, partition, wait } in awaited.commits.into_iter().rev() {
        let outcome = if timed_out {
            wait.outcome().unwrap_or(ErrorCode::RequestTimedOut)
        } else {
            WaitOrDeadline { wait: &wait, deadline: &mut deadline }.await
        };
        context.throttle.progress.include(&wait.progress);
        timed_out |= outcome == ErrorCode::RequestTimedOut;
        conclude(&mut response.responses[topic].partition_responses[partition], outcome);
    }
    acknowledge(context, response, awaited.unacknowledged).await
}

/// Like [`acknowledge`], but decides only when the connection asks for the response. The connection syncs before that,
/// and the process may be frozen meanwhile, so an earlier check that this broker still leads could be stale.
async fn acknowledge_last(
    context: RequestContext,
    response: ProduceResponse,
    batches: AllUnacknowledged,
) -> Reply {
    let mut has_yielded = false;
    // No waker is needed: the connection polls every request again when its response is due.
    poll_fn(|_| if std::mem::replace(&mut has_yielded, true) { Poll::Ready(()) } else { Poll::Pending })
        .await;
    acknowledge(context, response, batches).await
}

/// Waits until the batches may be acknowledged.
async fn acknowledge(
    context: RequestContext,
    mut response: ProduceResponse,
    batches: AllUnacknowledged,
) -> Reply {
    let cluster = context.cluster();
    let progress = &context.throttle.progress;
    let held = batches.into_iter().filter(|(.., batch)| !cluster.may_acknowledge(batch));
    let held = held.map(|(topic, partition, batch)| async move {
        progress.note_synced(cluster.env.elapsed());
        progress.await_follower(NodeId::NONE);
        (topic, partition, cluster.await_acknowledgement(batch).await)
    });
    for (topic, partition, outcome) in join_all(held).await {
        conclude(&mut response.responses[topic].partition_responses[partition], outcome);
    }
    with_leaders(&context, response)
}

/// If the wait for an appended batch ended in an error, sets it in `answer` and clears the offset and timestamp.
fn conclude(answer: &mut PartitionProduceResponse, outcome: ErrorCode) {
    if outcome != ErrorCode::None {
        answer.error_code = outcome;
        answer.base_offset = Offset::NONE;
        answer.log_append_time_ms = -1;
    }
}

/// With `acks=0` the broker sends no response. It closes the connection if a partition has failed.
fn reply_for_acks_0(response: &ProduceResponse) -> Reply {
    let mut partitions = response.responses.iter().flat_map(|topic| &topic.partition_responses);
    match partitions.find(|partition| partition.error_code != ErrorCode::None) {
        None => Reply::Silent,
        Some(failed) => {
            let code = failed.error_code;
            Reply::Close(format!("a produce with acks=0 failed for partition {}: {code}", failed.index))
        }
    }
}

/// Adds the current leader and its address to partitions for which the client asked the wrong broker (KIP-951).
fn with_leaders(context: &RequestContext, mut response: ProduceResponse) -> Reply {
    let version = context.header.version;
    let is_wrong_leader =
        |answer: &PartitionProduceResponse| answer.error_code == ErrorCode::NotLeaderOrFollower;
    if version < 10
        || !response.responses.iter().flat_map(|topic| &topic.partition_responses).any(is_wrong_leader)
    {
        return response.into();
    }
    let image = context.image();
    let mut leaders = SortedSet::new();
    for of in &mut response.responses {
        let Ok(topic) = find(&image.state, &TopicKey::of(version >= 13, &of.name, of.topic_id)) else {
            continue;
        };
        for answer in of.partition_responses.iter_mut().filter(|answer| is_wrong_leader(answer)) {
            let Some(partition) = topic.partition(answer.index) else { continue };
            answer.current_leader.leader_id = partition.leader;
            answer.current_leader.leader_epoch = partition.leader_epoch;
            leaders.insert(partition.leader);
        }
    }
    let node_endpoints =
        endpoints(context, leaders, |node_id, host, port, rack| NodeEndpoint { node_id, host, port, rack });
    ProduceResponse { node_endpoints, ..response }.into()
}
