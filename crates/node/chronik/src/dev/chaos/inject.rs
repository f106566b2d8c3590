//! Injects faults synchronously, one by one. Leaders are moved and members removed with the ordinary requests that an
//! administrator or the member itself would send, so the cluster runs its usual code.

use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use chronik_admin::group::{self, Described};
use chronik_admin::text::{counted, joined};
use chronik_admin::{Client, ClientOptions, Error};
use chronik_broker::Node;
use chronik_metadata::cluster::{Partition, Topic};
use chronik_server::{Nodes, Shutdown};
use chronik_types::{ErrorCode, Name, NodeId, PartitionIndex, java};
use chronik_wire::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use chronik_wire::messages::elect_leaders_request::TopicPartitions;
use chronik_wire::messages::leave_group_request::MemberIdentity;
use chronik_wire::messages::{
    AlterPartitionReassignmentsRequest, ElectLeadersRequest, LeaveGroupRequest, Message,
    ShareGroupHeartbeatRequest, StreamsGroupHeartbeatRequest,
};
use serde_json::json;

use super::fault::{Fault, Kind, Trigger};
use super::{Chaos, Injection, Job, Release, TIMEOUT, Waiter};

/// How long a node stays down at least.
const DOWNTIME: Duration = Duration::from_millis(300);
/// How long a node that is about to crash may take to respond to a write.
const RESPONSE_MAX: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// The member epoch with which a heartbeat leaves its group.
const LEAVE_EPOCH: i32 = -1;

/// The `chronik dev` cluster that faults are injected into.
pub struct Cluster {
    pub chaos: Arc<Chaos>,
    pub nodes: Arc<Nodes>,
    pub client: ClientOptions,
}

impl Cluster {
    /// Injects a fault, reports it, and returns when the cluster has recovered.
    pub fn run(&self, Job { injection, waiter }: Job) {
        let (call, mut tap) = match waiter {
            Waiter::Call(call) => (Some(call), None),
            Waiter::Tap(tap) => (None, Some(tap)),
        };
        if tap.as_ref().is_some_and(|tap| tap.is_closed()) {
            // An earlier fault has cut the request's connection, or has taken too long.
            return self.chaos.postpone(injection);
        }
        let Injection { fault, request, .. } = &injection;
        let mut outcome = match fault.kind {
            Kind::LoseResponse => unreachable!("a tap loses responses itself"),
            Kind::MoveLeader => self.move_leaders(fault),
            Kind::MoveCoordinator => self.move_coordinator(fault),
            Kind::Restart => {
                // Release the held request, so that it proceeds during the node's controlled shutdown.
                tap = None;
                self.stop(fault, Shutdown::Clean).map(|node| format!("node {node} stopped cleanly"))
            }
            Kind::Crash => self.crash(&injection, &mut tap),
            Kind::Disconnect => Ok(self.disconnect(fault.node)),
            Kind::Rebalance => {
                self.rebalance(fault, request.as_ref().and_then(|request| request.member.as_deref()))
            }
            Kind::ExpireLocks => self.expire_locks(fault.group.as_deref()),
        };
        self.chaos.report(&injection, &outcome);
        drop(tap);
        if let (Kind::Restart | Kind::Crash, Some(node), Ok(_)) = (fault.kind, fault.node, &outcome)
            && let Err(error) = self.bring_back(NodeId(node))
        {
            tracing::error!(node, error = format!("{error:#}"), "the node has not come back");
            outcome = Err(error);
        }
        // Ignore a send error: the caller may have disconnected.
        drop(call.map(|call| call.send(outcome)));
    }

    fn stop(&self, fault: &Fault, shutdown: Shutdown) -> Result<NodeId> {
        let node = NodeId(fault.node.context("name the node with --node, or a request with --at")?);
        self.nodes.stop(node, shutdown).map(|()| node)
    }

    /// Crashes a node. If a write has triggered the fault, the crash comes at the worst moment: after the write is
    /// stored and before its response is sent or, with `acks=1`, after the response is sent and before any follower has
    /// the write.
    fn crash(&self, injection: &Injection, tap: &mut Option<Release>) -> Result<String> {
        let Injection { fault, request, .. } = injection;
        let write =
            request.as_ref().filter(|request| request.trigger != Trigger::Fetch && request.has_response());
        let mut moment = "";
        if let Some((write, tap)) = write.and_then(|write| Some((write, tap.take()?))) {
            let is_unreplicated = write.acks == Some(1);
            self.chaos.state.lock().isolated = if is_unreplicated { fault.node } else { None };
            let (sender, responded) = mpsc::channel();
            if tap.send(sender).is_ok() && responded.recv_timeout(RESPONSE_MAX).is_ok() {
                moment = if is_unreplicated {
                    " after its response, which with acks=1 waits for no follower"
                } else {
                    " after it had handled the request, and before its response"
                };
            }
        }
        let stopped = self.stop(fault, Shutdown::Crash);
        self.chaos.state.lock().isolated = None;
        Ok(format!("node {} crashed{moment}", stopped?))
    }

    /// Starts a node again after the others have taken over, and waits until its replicas are in sync. Does nothing if
    /// the cluster is stopping.
    fn bring_back(&self, id: NodeId) -> Result<()> {
        self.wait_until(|| {
            let others = self.nodes.running();
            let is_fenced =
                |node: &Arc<Node>| node.inspect().image.state.broker(id).is_none_or(|it| it.fenced);
            // A single remaining node is not a majority, so do not wait for it to fence the stopped node.
            others.len() < 2 || others.iter().all(is_fenced)
        });
        if self.chaos.pause(DOWNTIME) {
            self.nodes.start(id)?;
            self.chaos.print(json!({ "started": id.0 }), &format!("node {id} is back"));
            self.wait_until(|| self.nodes.running().iter().all(|node| node.lags_behind().is_none()));
        }
        Ok(())
    }

    fn disconnect(&self, node: Option<i32>) -> String {
        let clients = &mut self.chaos.state.lock().clients;
        let cut = clients.extract_if(.., |(to, _)| node.is_none_or(|node| node == *to));
        let cut = counted(cut.filter(|(_, open)| !open.is_closed()).count(), "connection");
        node.map_or_else(|| format!("cut {cut}"), |node| format!("cut {cut} to node {node}"))
    }

    fn expire_locks(&self, group: Option<&str>) -> Result<String> {
        let records: u64 = self.nodes.running().iter().map(|node| node.expire_share_locks(group)).sum();
        ensure!(records > 0, "no share consumer holds a record");
        Ok(format!("the locks of {} timed out", counted(records as usize, "record")))
    }

    fn move_leaders(&self, fault: &Fault) -> Result<String> {
        let name = fault.topic.as_ref().context("name the topic with --topic")?;
        let topic = self.topic(name).with_context(|| format!("there is no topic {name}"))?;
        let moves = self.elect_next(&topic, topic.partitions.keys().copied())?;
        Ok(match moves.as_slice() {
            [(index, to)] => format!("the leader of {name}-{index} moved to node {to}"),
            _ => format!("the leaders of {} partitions of {name} moved", moves.len()),
        })
    }

    fn move_coordinator(&self, fault: &Fault) -> Result<String> {
        let (what, key, topic) = match (&fault.group, &fault.transactional_id) {
            (Some(group), _) => ("group", group, "__consumer_offsets"),
            (None, Some(id)) => ("transactional id", id, "__transaction_state"),
            (None, None) => bail!("name a group with --group, or a producer with --transactional-id"),
        };
        let topic = self.topic(topic).with_context(|| format!("{what} {key} has no coordinator yet"))?;
        let hash = java::hash_code(key).checked_abs().unwrap_or(0);
        let index = PartitionIndex(hash % topic.partitions.len() as i32);
        let moves = self.elect_next(&topic, [index].into_iter())?;
        Ok(format!("the coordinator of {what} {key} moved to node {}", moves[0].1))
    }

    /// Returns a topic as the node with the newest metadata has it.
    fn topic(&self, name: &str) -> Option<Arc<Topic>> {
        let images = self.nodes.running().into_iter().map(|node| node.inspect().image);
        images.max_by_key(|image| image.end)?.state.topic_named(name).cloned()
    }

    /// Makes the next in-sync replica of each partition its preferred leader, and elects it. Returns the partitions
    /// that had such a replica, with their new leaders.
    fn elect_next(
        &self,
        topic: &Topic,
        indexes: impl Iterator<Item = PartitionIndex>,
    ) -> Result<Vec<(PartitionIndex, NodeId)>> {
        let orders: Vec<_> =
            indexes.filter_map(|index| Some((index, rotated(topic.partition(index)?)?))).collect();
        ensure!(!orders.is_empty(), "{} has no other replica in sync", topic.name);
        let partitions = orders.iter().map(|(index, replicas)| ReassignablePartition {
            partition_index: *index,
            replicas: Some(replicas.clone()),
        });
        let topics = vec![ReassignableTopic { name: topic.name.clone(), partitions: partitions.collect() }];
        let timeout_ms = TIMEOUT.as_millis() as i32;
        let reorder = AlterPartitionReassignmentsRequest { timeout_ms, topics, ..Default::default() };
        let moves: Vec<_> = orders.iter().map(|(index, replicas)| (*index, replicas[0])).collect();
        let partitions = moves.iter().map(|(index, _)| *index).collect();
        let topic_partitions = Some(vec![TopicPartitions { topic: topic.name.clone(), partitions }]);
        let elect = ElectLeadersRequest { topic_partitions, timeout_ms, ..Default::default() };
        Client::new(self.client.clone()).retry(|client| {
            check("reorder the replicas", &client.call_any(1, |_| reorder.clone())?)?;
            check("elect the leaders", &client.call_any(2, |_| elect.clone())?)
        })?;
        self.wait_until(|| {
            self.nodes.running().iter().all(|node| {
                let image = node.inspect().image;
                let leader = |index| Some(image.state.topic(topic.id)?.partition(index)?.leader);
                moves.iter().all(|(index, to)| leader(*index).is_none_or(|leader| leader == *to))
            })
        });
        Ok(moves)
    }

    /// Removes one member from each group that the fault names: `member` if the group has it, and otherwise the one
    /// with the most partitions.
    fn rebalance(&self, fault: &Fault, member: Option<&str>) -> Result<String> {
        let client = &mut Client::new(self.client.clone());
        let names = match &fault.group {
            Some(group) => vec![group.clone()],
            None => {
                let listed = client.retry(group::list)?.into_iter();
                listed.filter(|listed| listed.state != "Empty").map(|listed| listed.group).collect()
            }
        };
        let topic = if fault.group.is_none() { fault.topic.as_ref() } else { None };
        let reads =
            |one: &&group::Member| topic.is_none_or(|topic| one.assigned.iter().any(|(own, _)| own == topic));
        let rank = |one: &&group::Member| {
            let partitions: usize = one.assigned.iter().map(|(_, partitions)| partitions.len()).sum();
            (Some(&*one.id) == member, partitions)
        };
        let mut removed = Vec::new();
        for name in names {
            let Some(described) = group::describe_if_exists(client, &name)? else { continue };
            let Some(one) = described.members.iter().filter(reads).max_by_key(rank) else { continue };
            client.retry(|client| remove(client, &described, &one.id))?;
            removed.push(format!("group {name} lost its member {}", one.id));
        }
        ensure!(!removed.is_empty(), "no such group has a member");
        Ok(joined(removed, "; "))
    }

    /// Waits until `holds`, the timeout has passed, or the cluster is stopping.
    fn wait_until(&self, holds: impl Fn() -> bool) {
        let deadline = Instant::now() + TIMEOUT;
        while !holds() && Instant::now() < deadline && self.chaos.pause(POLL_INTERVAL) {}
    }
}

/// Returns the replicas, beginning with the next in-sync one after the leader. `None` if there is none, or if that
/// would disturb a reassignment.
fn rotated(partition: &Partition) -> Option<Vec<NodeId>> {
    let mut replicas = partition.replicas.to_vec();
    let leader = replicas.iter().position(|replica| *replica == partition.leader)?;
    replicas.rotate_left(leader);
    let next = 1 + replicas[1..].iter().position(|replica| partition.isr.contains(replica))?;
    replicas.rotate_left(next);
    (!partition.is_reassigning()).then_some(replicas)
}

/// Leaves a group on behalf of `member`, which finds out at its next heartbeat or commit.
fn remove(client: &mut Client, described: &Described, member: &str) -> Result<(), Error> {
    let node = group::coordinator::find(client, &described.group)?;
    let group_id = Name::from(&*described.group);
    let member_id = Name::from(member);
    let member_epoch = LEAVE_EPOCH;
    let subject = format!("remove a member of group {group_id}");
    match described.kind {
        group::Kind::Classic | group::Kind::Consumer => {
            let members = vec![MemberIdentity { member_id, group_instance_id: None, reason: None }];
            let request = LeaveGroupRequest { group_id, members, ..Default::default() };
            check(&subject, &client.call_node(node, 5, |_| request)?)
        }
        group::Kind::Share => {
            let request =
                ShareGroupHeartbeatRequest { group_id, member_id, member_epoch, ..Default::default() };
            check(&subject, &client.call_node(node, 1, |_| request)?)
        }
        group::Kind::Streams => {
            let request =
                StreamsGroupHeartbeatRequest { group_id, member_id, member_epoch, ..Default::default() };
            check(&subject, &client.call_node(node, 0, |_| request)?)
        }
    }
}

/// Fails with the first error in a response. `ELECTION_NOT_NEEDED` counts as success: the wanted leader leads.
fn check(subject: &str, response: &impl Message) -> Result<(), Error> {
    let mut first = ErrorCode::None;
    response.errors(&mut |code| {
        if first.is_none() && code != ErrorCode::ElectionNotNeeded {
            first = code;
        }
    });
    Error::check(subject, first, None)
}
