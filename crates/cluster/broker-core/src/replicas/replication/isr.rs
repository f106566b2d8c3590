//! Proposes ISR changes to the controller (AlterPartition). One request of bounded size is in flight at a time, and
//! partitions whose producers wait go first. Unanswered proposals are retried.
//!
//! Source: `DefaultAlterPartitionManager`.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use chronik_client::peers::Purpose;
use chronik_metadata::cluster::Nodes;
use chronik_replica::partition::{Partition, Proposal};
use chronik_runtime::wait::WaitOrDeadline;
use chronik_types::lock::Mutex;
use chronik_types::{BrokerEpoch, ErrorCode, NodeId, PartitionEpoch};
use chronik_wire::messages::alter_partition_request::{BrokerState, PartitionData, TopicData};
use chronik_wire::messages::{AlterPartitionRequest, AlterPartitionResponse};
use futures_util::task::AtomicWaker;

use super::queue::Queue;
use super::{ByKey, Key, lag_max};
use crate::holds::DRAIN_MAX;
use crate::replicas::Replicas;

/// Pause before an unanswered proposal is repeated.
const BACKOFF: Duration = Duration::from_millis(50);
/// The most partitions per request. The controller decides a request in one step, and writes it as one batch.
const PARTITIONS_MAX: usize = 4000;
/// Up to this many ISR changes per response are logged individually at INFO. Beyond that, one line summarizes them.
const LOGGED_MAX: usize = 20;

/// Partitions whose ISR may need to change.
#[derive(Default)]
pub(super) struct Checks {
    waiting: Mutex<Waiting>,
    woken: AtomicWaker,
}

#[derive(Default)]
struct Waiting {
    urgent: Queue<Arc<Partition>>,
    others: Queue<Arc<Partition>>,
}

impl Checks {
    pub(super) fn push(&self, partition: &Arc<Partition>) {
        let key = (partition.topic_id, partition.name.partition);
        let is_urgent = partition.is_isr_change_urgent();
        let mut waiting = self.waiting.lock();
        let queue = if is_urgent { &mut waiting.urgent } else { &mut waiting.others };
        queue.push(key, Arc::clone(partition));
        drop(waiting);
        self.woken.wake();
    }

    async fn take(&self) -> Vec<(Key, Arc<Partition>)> {
        poll_fn(|cx| {
            self.woken.register(cx.waker());
            let mut waiting = self.waiting.lock();
            let mut taken = waiting.urgent.take(PARTITIONS_MAX);
            taken.extend(waiting.others.take(PARTITIONS_MAX - taken.len()));
            if taken.is_empty() { Poll::Pending } else { Poll::Ready(taken) }
        })
        .await
    }
}

/// Sends ISR proposals for as long as the node runs.
pub(super) async fn run(replicas: Arc<Replicas>) {
    loop {
        let waiting = replicas.replication.isr.take().await;
        let now = replicas.cluster.env.elapsed();
        let lag_max = lag_max(&replicas);
        let own = own(&replicas);
        let mut proposed: ByKey<(Arc<Partition>, Proposal)> = ByKey::default();
        for (key, partition) in waiting {
            if let Some(proposal) = partition.propose(own, now, lag_max) {
                proposed.insert(key, (partition, proposal));
            }
        }
        while !proposed.is_empty() {
            replicas.cluster.hand_over(&leaving(&replicas, &proposed), DRAIN_MAX).await;
            let changed = replicas.cluster.quorum.leader_changed();
            proposed = once(&replicas, proposed).await;
            if !proposed.is_empty() {
                let mut pause = replicas.cluster.env.sleep(BACKOFF);
                WaitOrDeadline { wait: &changed, deadline: &mut pause }.await;
            }
        }
    }
}

/// Returns the partitions whose proposals may complete a reassignment that removes this broker.
fn leaving(replicas: &Replicas, proposed: &ByKey<(Arc<Partition>, Proposal)>) -> Vec<Arc<Partition>> {
    let image = replicas.cluster.image();
    let leaving = proposed.iter().filter(|(key, (_, proposal))| {
        let Some((.., registered)) = image.state.find(**key) else { return false };
        let is_proposed = |added: &NodeId| proposal.isr.iter().any(|(id, _)| id == added);
        registered.rare.removing_replicas.contains(&replicas.cluster.node_id())
            && registered.rare.adding_replicas.iter().all(is_proposed)
    });
    leaving.map(|(_, (partition, _))| Arc::clone(partition)).collect()
}

fn own(replicas: &Replicas) -> (NodeId, BrokerEpoch) {
    (replicas.cluster.node_id(), replicas.cluster.broker_epoch())
}

/// Sends one AlterPartition request. Returns the proposals to retry.
async fn once(
    replicas: &Arc<Replicas>,
    proposed: ByKey<(Arc<Partition>, Proposal)>,
) -> ByKey<(Arc<Partition>, Proposal)> {
    let timeout = replicas.cluster.controller_timeout();
    let answer =
        replicas.cluster.ask_controller(Purpose::InSync, timeout, request(replicas, &proposed)).await;
    let mut answers = match answer {
        Ok(answer) => match answer.error_code {
            ErrorCode::None => by_key(answer),
            code => {
                tracing::debug!(%code, "the controller refused proposals of in-sync replicas");
                ByKey::default()
            }
        },
        Err(code) => {
            tracing::debug!(%code, "the controller did not answer a proposal of in-sync replicas");
            ByKey::default()
        }
    };
    let mut again = ByKey::default();
    let changed = answers.values().filter(|answer| answer.is_ok()).count();
    if changed > LOGGED_MAX {
        let first = proposed.iter().find(|(key, _)| answers.get(*key).is_some_and(Result::is_ok));
        let first = first.map(|(_, (partition, _))| tracing::field::display(&partition.name));
        tracing::info!(partitions = changed, first, "in-sync replicas changed");
    }
    for (key, (partition, proposal)) in proposed {
        let answer = answers.swap_remove(&key).unwrap_or(Err(ErrorCode::NetworkException));
        match &answer {
            Ok((epoch, isr)) if changed > LOGGED_MAX => tracing::debug!(
                partition = %partition.name, isr = ?isr, partition_epoch = %epoch, "in-sync replicas changed"
            ),
            Ok((epoch, isr)) => tracing::info!(
                partition = %partition.name, isr = ?isr, partition_epoch = %epoch, "in-sync replicas changed"
            ),
            Err(code) => tracing::debug!(partition = %partition.name, %code, "proposal of in-sync replicas"),
        }
        if partition.proposal_answered(proposal.leader_epoch, answer.map(|(epoch, _)| epoch))
            && let Some(proposal) = partition.repropose(own(replicas))
        {
            again.insert(key, (partition, proposal));
        }
    }
    again
}

fn request(replicas: &Replicas, proposed: &ByKey<(Arc<Partition>, Proposal)>) -> AlterPartitionRequest {
    let mut topics: Vec<TopicData> = Vec::new();
    for (&(topic, index), (_, proposal)) in proposed {
        let isr = proposal.isr.iter().map(|(id, epoch)| BrokerState { broker_id: *id, broker_epoch: *epoch });
        let data = PartitionData {
            partition_index: index,
            leader_epoch: proposal.leader_epoch,
            partition_epoch: proposal.partition_epoch,
            new_isr_with_epochs: isr.collect(),
            ..Default::default()
        };
        match topics.last_mut() {
            Some(last) if last.topic_id == topic => last.partitions.push(data),
            _ => topics.push(TopicData { topic_id: topic, partitions: vec![data] }),
        }
    }
    AlterPartitionRequest {
        broker_id: replicas.cluster.node_id(),
        broker_epoch: replicas.cluster.broker_epoch(),
        topics,
    }
}

fn by_key(answer: AlterPartitionResponse) -> ByKey<Result<(PartitionEpoch, Nodes), ErrorCode>> {
    let mut all: ByKey<Result<(PartitionEpoch, Nodes), ErrorCode>> = ByKey::default();
    for topic in answer.topics {
        for data in topic.partitions {
            let key: Key = (topic.topic_id, data.partition_index);
            let result = match data.error_code {
                ErrorCode::None => {
                    let isr = data.isr.iter().copied().collect();
                    Ok((data.partition_epoch, isr))
                }
                code => Err(code),
            };
            all.insert(key, result);
        }
    }
    all
}
