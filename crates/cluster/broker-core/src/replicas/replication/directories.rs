//! Reports this broker's replica directories to the controller (`AssignReplicasToDirs`, KIP-858), whenever the image
//! has a different directory than the actual one. This lets the controller know which partitions need a new leader when
//! a directory fails.
//!
//! A starting broker asks to be unfenced only after all assignments are reported ([`DirectoryReports::is_settled`]), so
//! that the controller elects only replicas whose directory it knows.
//!
//! One request is in flight at a time. A rejected assignment is retried, unless the image has it by then or the replica
//! is gone.
//!
//! Source: `AssignmentsManager`, `ReplicaManager.maybeUpdateTopicAssignment`.

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use chronik_client::peers::Purpose;
use chronik_metadata::cluster::UNAVAILABLE_DIRECTORY;
use chronik_runtime::backoff::Backoff;
use chronik_runtime::wait::{Changes, Wait, WaitOrDeadline};
use chronik_types::lock::Mutex;
use chronik_types::{BrokerEpoch, ErrorCode, NodeId, SortedMap, TopicId};
use chronik_wire::messages::assign_replicas_to_dirs_request::{DirectoryData, PartitionData, TopicData};
use chronik_wire::messages::{AssignReplicasToDirsRequest, AssignReplicasToDirsResponse};
use futures_util::task::AtomicWaker;
use uuid::Uuid;

use super::queue::Queue;
use super::{ByKey, Key, Keys};
use crate::replicas::Replicas;

/// The most replicas per request (`AssignReplicasToDirsRequest.MAX_ASSIGNMENTS_PER_REQUEST`).
const REPLICAS_MAX: usize = 2250;
/// How long a leader waits for its followers to catch up before it reports its replica as unavailable. The wait is
/// short, since the same fault may keep them from fetching.
const WITHDRAWAL_DRAIN_MAX: Duration = Duration::from_millis(50);
const BACKOFF: Backoff = Backoff::from_millis(50, 10_000);

/// Replicas whose directory must be reported to the controller.
#[derive(Default)]
pub(crate) struct DirectoryReports {
    waiting: Mutex<Waiting>,
    woken: AtomicWaker,
    settled: Changes,
}

#[derive(Default)]
struct Waiting {
    replicas: Queue<Uuid>,
    /// Whether a request is in flight.
    is_in_flight: bool,
}

impl DirectoryReports {
    pub(super) fn push(&self, key: Key, directory: Uuid) {
        self.waiting.lock().replicas.push(key, directory);
        self.woken.wake();
    }

    /// Whether the controller has acknowledged all assignments.
    pub(crate) fn is_settled(&self) -> bool {
        let waiting = self.waiting.lock();
        waiting.replicas.is_empty() && !waiting.is_in_flight
    }

    /// Completes the next time that the last outstanding assignment is acknowledged or dropped. Call this before
    /// [`DirectoryReports::is_settled`], so that no update is missed.
    pub(crate) fn settled(&self) -> Arc<Wait> {
        self.settled.next()
    }

    async fn take(&self) -> ByKey<Uuid> {
        poll_fn(|cx| {
            self.woken.register(cx.waker());
            let mut waiting = self.waiting.lock();
            if waiting.replicas.is_empty() {
                return Poll::Pending;
            }
            waiting.is_in_flight = true;
            Poll::Ready(waiting.replicas.take(REPLICAS_MAX).into_iter().collect())
        })
        .await
    }

    /// Requeues unacknowledged assignments, unless a newer one is queued for the same replica.
    fn put_back(&self, rest: ByKey<Uuid>) {
        let mut waiting = self.waiting.lock();
        waiting.is_in_flight = false;
        for (key, directory) in rest {
            if !waiting.replicas.contains(key) {
                waiting.replicas.push(key, directory);
            }
        }
        let is_settled = waiting.replicas.is_empty();
        drop(waiting);
        if is_settled {
            self.settled.notify();
        }
    }
}

/// Sends reports to the controller until the node stops.
pub(super) async fn run(replicas: Arc<Replicas>) {
    let mut backoff = BACKOFF;
    loop {
        let mut placed = replicas.replication.directories.take().await;
        let image = replicas.cluster.image();
        placed.retain(|&(topic, index), directory| {
            let registered = image.state.topic(topic).and_then(|topic| topic.partition(index));
            registered
                .and_then(|one| one.directory(replicas.cluster.node_id()))
                .is_some_and(|known| known != *directory)
        });
        if placed.is_empty() {
            replicas.replication.directories.put_back(placed);
            continue;
        }
        let withdrawn = placed.iter().filter(|(_, directory)| **directory == UNAVAILABLE_DIRECTORY);
        let withdrawn: Vec<_> =
            withdrawn.filter_map(|(key, _)| replicas.partitions.get(key.0, key.1)).collect();
        replicas.cluster.hand_over(&withdrawn, WITHDRAWAL_DRAIN_MAX).await;
        let changed = replicas.cluster.quorum.leader_changed();
        let timeout = replicas.cluster.controller_timeout();
        let request = request(replicas.cluster.node_id(), replicas.cluster.broker_epoch().0, &placed);
        let taken = match replicas.cluster.ask_controller(Purpose::Forwarding, timeout, request).await {
            Ok(answer) => taken(&answer),
            Err(code) => {
                tracing::debug!(%code, "replica directories could not be reported to the controller");
                Keys::default()
            }
        };
        placed.retain(|key, _| !taken.contains(key));
        let is_done = placed.is_empty();
        replicas.replication.directories.put_back(placed);
        if is_done {
            backoff.reset();
            continue;
        }
        let mut pause = backoff.sleep(&*replicas.cluster.env);
        WaitOrDeadline { wait: &changed, deadline: &mut pause }.await;
    }
}

fn request(broker: NodeId, epoch: i64, placed: &ByKey<Uuid>) -> AssignReplicasToDirsRequest {
    let mut by_directory: SortedMap<Uuid, SortedMap<TopicId, Vec<PartitionData>>> = SortedMap::new();
    for (&(topic, index), &directory) in placed {
        let partition = PartitionData { partition_index: index };
        by_directory.entry(directory).or_default().entry(topic).or_default().push(partition);
    }
    let directories = by_directory.into_iter().map(|(directory, topics)| {
        let topics = topics.into_iter().map(|(topic, partitions)| TopicData { topic_id: topic, partitions });
        DirectoryData { id: directory, topics: topics.collect() }
    });
    AssignReplicasToDirsRequest {
        broker_id: broker,
        broker_epoch: BrokerEpoch(epoch),
        directories: directories.collect(),
    }
}

/// Returns the replicas whose assignments the controller accepted.
fn taken(answer: &AssignReplicasToDirsResponse) -> Keys {
    let code = answer.error_code;
    if code != ErrorCode::None {
        tracing::debug!(%code, "the controller refused the reported replica directories");
        return Keys::default();
    }
    let topics = answer.directories.iter().flat_map(|directory| &directory.topics);
    let all = topics.flat_map(|topic| topic.partitions.iter().map(|one| (topic.topic_id, one)));
    let good = all.filter(|(_, one)| one.error_code == ErrorCode::None);
    good.map(|(topic, one)| (topic, one.partition_index)).collect()
}

#[cfg(test)]
mod tests {
    use chronik_types::PartitionIndex;
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn all_are_said_when_nothing_waits_and_nothing_is_under_way() {
        let placements = DirectoryReports::default();
        let key = (TopicId(Uuid::from_u128(1)), PartitionIndex(0));
        let take = || placements.take().now_or_never();
        assert!(placements.is_settled() && take().is_none());
        placements.push(key, Uuid::from_u128(201));
        let settled = placements.settled();
        let first = take().expect("there is one");
        assert!(!placements.is_settled(), "nobody has answered");
        placements.push(key, Uuid::from_u128(202));
        placements.put_back(first);
        assert!(!placements.is_settled() && settled.outcome().is_none());
        assert_eq!(take().expect("there is one")[&key], Uuid::from_u128(202), "the newer news");
        placements.put_back(ByKey::default());
        assert!(placements.is_settled() && settled.outcome().is_some());
    }

    #[test]
    fn replicas_are_named_by_directory_and_topic() {
        let one = TopicId(Uuid::from_u128(1));
        let two = TopicId(Uuid::from_u128(2));
        let here = Uuid::from_u128(201);
        let there = Uuid::from_u128(202);
        let placed = [
            ((two, PartitionIndex(0)), here),
            ((one, PartitionIndex(1)), there),
            ((two, PartitionIndex(3)), here),
        ];
        let request = request(NodeId(4), 77, &placed.into_iter().collect());
        assert_eq!((request.broker_id.0, request.broker_epoch), (4, BrokerEpoch(77)));
        let named: Vec<_> = request.directories.iter().map(|dir| (dir.id, dir.topics.len())).collect();
        assert_eq!(named, [(here, 1), (there, 1)]);
        let indexes = &request.directories[0].topics[0].partitions;
        assert_eq!(
            indexes.iter().map(|one| one.partition_index).collect::<Vec<_>>(),
            [PartitionIndex(0), PartitionIndex(3)]
        );
    }
}
