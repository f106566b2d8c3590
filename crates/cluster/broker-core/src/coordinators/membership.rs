//! Checks with the transaction coordinator that a partition is in a transaction, before its first batch is appended
//! (KIP-890).
//!
//! A producer on the older protocol has added the partition itself, and the coordinator only verifies that. On the
//! newer protocol the partition's leader adds it, and retries briefly while the previous transaction is still
//! completing.

use std::sync::Arc;
use std::time::Duration;

use chronik_client::peers::Purpose;
use chronik_coordinator::Producer;
use chronik_coordinator::transaction::{Inclusion, Partitions, TransactionCall, TransactionShard};
use chronik_types::{ErrorCode, Name, PartitionIndex, ProducerEpoch, TopicPartition};
use chronik_wire::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use chronik_wire::messages::{AddPartitionsToTxnRequest, AddPartitionsToTxnResponse};

use super::Coordinators;
use crate::coordinators::topics::CoordinatorTopic;

/// The minimum backoff before retrying an add. The backoff is a quarter of the time waited so far, since the previous
/// transaction normally completes within milliseconds.
const PAUSE_MIN: Duration = Duration::from_millis(1);
/// The timeout for a request to a remote coordinator.
const ANSWER_MAX: Duration = Duration::from_secs(10);

/// Asks the transaction coordinator to add the partitions or to verify them. Returns one error code
/// per partition.
pub async fn ask(coordinators: &Arc<Coordinators>, request: &Partitions) -> Vec<ErrorCode> {
    let config = coordinators.cluster.config.load_full();
    let began = coordinators.cluster.env.elapsed();
    let deadline = began + Duration::from_millis(config.transactions.retry_max_ms);
    let pause_max = Duration::from_millis(config.transactions.retry_pause_ms);
    loop {
        let codes = once(coordinators, request).await;
        let codes = codes.unwrap_or_else(|code| vec![code; request.partitions.len()]);
        let may_change =
            request.inclusion != Inclusion::Verify && codes.contains(&ErrorCode::ConcurrentTransactions);
        let now = coordinators.cluster.env.elapsed();
        let pause = (now.saturating_sub(began) / 4).min(pause_max).max(PAUSE_MIN);
        if !may_change || now + pause > deadline {
            return codes;
        }
        coordinators.cluster.env.sleep(pause).await;
    }
}

async fn once(coordinators: &Arc<Coordinators>, request: &Partitions) -> Result<Vec<ErrorCode>, ErrorCode> {
    let leader = CoordinatorTopic::TRANSACTIONS.leader(&coordinators.cluster.image().state, &request.id);
    let leader = leader.ok_or(ErrorCode::CoordinatorNotAvailable)?;
    if leader == coordinators.cluster.node_id() {
        let shard = coordinators.shard_of::<TransactionShard>(&request.id)?;
        return shard.ask(&**coordinators, request.clone().into()).await.and_then(Partitions::reply);
    }
    let channel = coordinators
        .cluster
        .channel_to(leader, Purpose::Transactions)
        .ok_or(ErrorCode::CoordinatorNotAvailable)?;
    let message = message(request);
    let answer = channel.ask(ANSWER_MAX, move |_| message).await.map_err(|error| {
        tracing::debug!(%leader, %error, "the transaction coordinator did not respond");
        ErrorCode::NetworkException
    })?;
    codes(request, &answer)
}

fn message(request: &Partitions) -> AddPartitionsToTxnRequest {
    let topics = by_topic(&request.partitions)
        .into_iter()
        .map(|(topic, partitions)| AddPartitionsToTxnTopic { name: topic.clone(), partitions });
    let transaction = AddPartitionsToTxnTransaction {
        transactional_id: request.id.clone(),
        producer_id: request.producer.id,
        producer_epoch: request.producer.epoch,
        verify_only: request.inclusion == Inclusion::Verify,
        topics: topics.collect(),
    };
    AddPartitionsToTxnRequest { transactions: vec![transaction], ..Default::default() }
}

/// Groups partitions by topic, as requests list them.
pub(super) fn by_topic(partitions: &[TopicPartition]) -> Vec<(Name, Vec<PartitionIndex>)> {
    let mut topics: Vec<(Name, Vec<PartitionIndex>)> = Vec::new();
    for TopicPartition { topic, partition } in partitions {
        match topics.iter_mut().find(|(name, _)| name == topic) {
            Some((_, partitions)) => partitions.push(*partition),
            None => topics.push((topic.clone(), vec![*partition])),
        }
    }
    topics
}

fn codes(request: &Partitions, answer: &AddPartitionsToTxnResponse) -> Result<Vec<ErrorCode>, ErrorCode> {
    let code = answer.error_code.known();
    if !code.is_none() {
        return Err(code);
    }
    let topics = answer.results_by_transaction.iter().flat_map(|transaction| &transaction.topic_results);
    let answered: Vec<(TopicPartition, ErrorCode)> = topics
        .flat_map(|topic| {
            topic.results_by_partition.iter().map(|partition| {
                let at = TopicPartition { topic: topic.name.clone(), partition: partition.partition_index };
                (at, partition.partition_error_code.known())
            })
        })
        .collect();
    let of = |wanted: &TopicPartition| answered.iter().find(|(at, _)| at == wanted).map(|(_, code)| *code);
    Ok(request.partitions.iter().map(|at| of(at).unwrap_or(ErrorCode::UnknownServerError)).collect())
}

/// Maps a coordinator error to one that the producer's version understands (`AddPartitionsToTxnManager`,
/// `ReplicaManager`).
pub fn for_producer(code: ErrorCode, knows_abortable: bool) -> ErrorCode {
    match code {
        ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
        ErrorCode::TransactionAbortable if !knows_abortable => ErrorCode::InvalidTxnState,
        code => code,
    }
}

/// Whether a coordinator error is transient, so that a retry may succeed.
pub fn is_transient(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::ConcurrentTransactions
            | ErrorCode::NetworkException
            | ErrorCode::RequestTimedOut
            | ErrorCode::CoordinatorLoadInProgress
            // The coordinator's broker may not have learned of a new partition yet.
            | ErrorCode::UnknownTopicOrPartition
            | ErrorCode::OperationNotAttempted
            | ErrorCode::CoordinatorNotAvailable
            | ErrorCode::NotCoordinator
    )
}

/// Returns the producer's next epoch.
pub fn after(producer: Producer) -> ProducerEpoch {
    ProducerEpoch(producer.epoch.0.saturating_add(1))
}

/// Builds the request to add a producer's partitions or, without `adds`, to verify them.
pub fn of_producer(id: &str, producer: Producer, partitions: Vec<TopicPartition>, adds: bool) -> Partitions {
    let inclusion = if adds { Inclusion::AddV2 } else { Inclusion::Verify };
    Partitions { id: id.into(), producer, partitions, inclusion }
}
