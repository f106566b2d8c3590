//! Races that random faults cause too rarely. Each scenario arranges one, and its test runs seeds until the node's
//! [`Mark`] shows that the race has happened.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use chronik_types::marks::{self, Mark};
use chronik_types::{ErrorCode, NodeId};
use chronik_wire::messages::DeleteTopicsRequest;
use chronik_wire::messages::delete_topics_request::DeleteTopicState;

use super::cluster::{SETTLE_MAX, is_fully_replicated};
use super::workload::Configs;
use crate::clients::Clients;
use crate::clients::keyed::Model;
use crate::clients::moves::reassign;
use crate::clients::produce::TOPIC;
use crate::cluster::{Cluster, Repair, Tally};
use crate::invariants::mirror::Case;
use crate::node::Death;
use crate::plan::{Plan, host};
use crate::world::World;

/// Longer than a broker's session, so that its partition gets another leader meanwhile.
const STALL: Duration = Duration::from_secs(7);
/// A `replica.lag.time.max.ms` with which an idle follower stays in sync during [`Pair::diverge`].
const LAG_MAX: Duration = Duration::from_secs(2);

/// The controller of [`Plan::separate_controller`].
const CONTROLLER: NodeId = NodeId(1);

/// A partition on two of three brokers.
struct Pair {
    cluster: Cluster,
    clients: Clients,
    leader: NodeId,
    follower: NodeId,
    spare: NodeId,
}

impl Pair {
    /// Starts the cluster, runs `race`, and waits until the follower is in sync again.
    fn run(
        world: &World,
        tally: &mut Tally,
        lag_max: Duration,
        configs: Configs,
        race: impl FnOnce(&mut Pair) -> Result<()>,
    ) -> Result<Vec<String>> {
        let mut plan = Plan::separate_controller();
        plan.common.insert("replica.lag.time.max.ms".to_owned(), lag_max.as_millis().to_string());
        let mut cluster = Cluster::new(world, plan)?;
        let mut clients =
            Clients::new(world, &cluster.network, cluster.plan.brokers(), cluster.plan.controllers());
        cluster.start_all()?;
        cluster.expect_within(SETTLE_MAX, "whole", is_fully_replicated)?;
        cluster.complete(&mut clients, |here| async move { here.create_topic_with(1, 2, configs).await })?;
        cluster.complete(&mut clients, |here| here.write_keys(Model::default(), 2, None))?;
        let partition = cluster.partitions().pop().context("the topic has a partition")?;
        let other = |is_replica| {
            let mut others = cluster.plan.broker_ids().into_iter().filter(|id| *id != partition.leader);
            others.find(|id| partition.replicas.contains(id) == is_replica).context("there are three brokers")
        };
        let follower = other(true)?;
        let spare = other(false)?;
        let mut pair = Pair { cluster, clients, leader: partition.leader, follower, spare };
        let found = race(&mut pair).and_then(|()| pair.cluster.heal());
        let found =
            found.and_then(|()| pair.cluster.expect_within(SETTLE_MAX, "in sync again", is_fully_replicated));
        *tally = pair.cluster.tally.clone();
        found.map(|()| Vec::new())
    }

    /// Makes the leader append a batch that its follower does not get. The client keeps retrying until a leader
    /// acknowledges the batch.
    fn diverge(&mut self) -> Result<()> {
        self.cluster.network.cut(&host(self.leader), &host(self.follower));
        self.clients.run("c1", |here| here.write_keys(Model::default(), 1, None));
        self.cluster.run_for(Duration::from_millis(300))
    }

    /// Freezes the leader until the follower leads, and waits for the client of [`Pair::diverge`].
    fn replace_leader(&mut self) -> Result<()> {
        let Pair { cluster, clients, leader, follower, .. } = self;
        cluster.set_paused(*leader, true);
        let is_replaced = |cluster: &Cluster| cluster.partitions().iter().all(|one| one.leader == *follower);
        cluster.expect_within(SETTLE_MAX, "another leader", is_replaced)?;
        cluster.repair(Repair::Network)?;
        cluster.set_paused(*leader, false);
        cluster.expect_within(SETTLE_MAX, "the client has finished", |_| !clients.are_busy())
    }

    fn reassign(&mut self, replicas: Option<Vec<NodeId>>) -> Result<()> {
        self.cluster.complete(&mut self.clients, |here| async move {
            while !matches!(
                reassign(&mut here.open_any().await, 0, replicas.clone()).await,
                Ok(ErrorCode::None)
            ) {
                here.pause().await;
            }
        })
    }
}

/// A follower's truncation is slow, and its leader gets a new epoch meanwhile ([`Mark::NewEpochDuringTruncation`]).
///
/// # Errors
/// An invariant is violated, or the follower never catches up.
pub fn new_epoch_during_truncation(world: &World, tally: &mut Tally) -> Result<Vec<String>> {
    Pair::run(world, tally, LAG_MAX, &[], |pair| {
        pair.diverge()?;
        let Pair { cluster, clients, leader, follower, spare } = pair;
        cluster.crash(*leader, Death::PowerLoss);
        cluster.repair(Repair::Network)?;
        cluster.expect_within(SETTLE_MAX, "the client has finished", |_| !clients.are_busy())?;
        cluster.crash(*spare, Death::Killed);
        cluster.nodes[leader].machine.stall_after(Mark::TruncationBegins, STALL);
        let before = marks::hits(Mark::TruncationBegins);
        cluster.start(*leader)?;
        cluster.run_until(world.now() + STALL, |_| marks::hits(Mark::TruncationBegins) > before)?;
        // Cancelling a move removes a replica, which raises the epoch and keeps the leader.
        let replicas = vec![*follower, *leader, *spare];
        pair.reassign(Some(replicas))?;
        pair.reassign(None)
    })
}

/// A leader is replaced during a slow sync, and truncates the records of that sync before it finishes
/// ([`Mark::TruncationDuringSync`]). `flush.messages` is relaxed, or the follower would not fetch until its sync ends.
///
/// # Errors
/// An invariant is violated, or the former leader never catches up.
pub fn truncation_during_sync(world: &World, tally: &mut Tally) -> Result<Vec<String>> {
    Pair::run(world, tally, LAG_MAX, &[("flush.messages", "2")], |pair| {
        pair.cluster.run_for(Duration::from_millis(300))?;
        pair.cluster.stall_sync(pair.leader, STALL);
        pair.diverge()?;
        pair.replace_leader()?;
        pair.cluster.run_for(STALL)?;
        pair.cluster.complete(&mut pair.clients, |here| here.write_keys(Model::default(), 2, None))
    })
}

/// A replaced leader truncates a batch that its journal still has. It leads again, and loses power before the journal
/// is emptied.
///
/// # Errors
/// An invariant is violated, or the former leader never catches up.
pub fn power_loss_after_truncation(world: &World, tally: &mut Tally) -> Result<Vec<String>> {
    Pair::run(world, tally, LAG_MAX, &[], |pair| {
        pair.diverge()?;
        pair.replace_leader()?;
        pair.cluster.expect_within(SETTLE_MAX, "truncated and in sync", is_fully_replicated)?;
        // Make the former leader lead again, because as a follower it would just truncate the batch a second time.
        pair.cluster.crash(pair.follower, Death::Killed);
        let leads = |cluster: &Cluster| cluster.partitions().iter().all(|one| one.leader == pair.leader);
        pair.cluster.expect_within(SETTLE_MAX, "the first leader again", leads)?;
        pair.cluster.crash(pair.leader, Death::PowerLoss);
        Ok(())
    })
}

/// A leader wants to remove its follower from the ISR, but cannot reach the controller, which elects that follower.
///
/// # Errors
/// An invariant is violated, or the former leader never catches up.
pub fn unconfirmed_isr_shrink(world: &World, tally: &mut Tally) -> Result<Vec<String>> {
    Pair::run(world, tally, Duration::from_millis(600), &[], |pair| {
        pair.cluster.network.cut(&host(pair.leader), &host(CONTROLLER));
        // Append several times, so that the last appends come after the leader has proposed the smaller ISR.
        for _ in 0..5 {
            pair.diverge()?;
        }
        pair.cluster.run_for(Duration::from_secs(2))
    })
}

/// The leader of a partition learns of a failback later than the mirror's coordinator
/// ([`Mark::LeaderUnawareOfFailback`]).
///
/// # Errors
/// An invariant is violated, the copy fails, or the clusters do not settle.
pub fn failback_at_lagging_leader(world: &World, tally: &mut Tally) -> Result<Vec<String>> {
    // Broker 12 coordinates the mirror, and 13 leads the partition.
    const SCRIPT: &str = "
        source write 0
        copy chronik mirror create m --source n1:9092 --no-check
        copy chronik mirror start m --topic orders
        copy wait 500
        copy reassign orders 0 13
        copy wait 1000
        copy chronik mirror stop m --yes
        copy write 0
        copy write 0
        source write 0
        copy delay 11 13 600
        try copy mirror
        copy wait 3000";
    let violations = super::mirror::replay(world, tally, ["voter+broker", "voter broker broker"], SCRIPT)?;
    let has_failed = tally.mirroring.0[Case::Failure as usize] > 0;
    ensure!(!has_failed, "the copy has failed, because its failback ended before the leader had truncated");
    Ok(violations)
}

/// A broker is still connecting to the controller, to forward a deletion, when the controller is replaced. The next one
/// deletes the topic, the client creates it again, and the first controller returns to office before the connection
/// opens.
///
/// # Errors
/// An invariant is violated, or the new topic is deleted too.
pub fn request_for_replaced_controller(world: &World, tally: &mut Tally) -> Result<Vec<String>> {
    /// How long connecting takes. It is less than the time after which the broker would give up.
    const CONNECTING: Duration = Duration::from_millis(4500);
    const BROKER: NodeId = NodeId(4);
    let mut plan = Plan::separate_controller();
    for node in &mut plan.nodes {
        node.is_broker = node.id == BROKER;
        node.is_controller = !node.is_broker;
        node.votes = node.is_controller;
    }
    let mut cluster = Cluster::new(world, plan)?;
    let mut clients =
        Clients::new(world, &cluster.network, cluster.plan.brokers(), cluster.plan.controllers());
    let create = |here: Clients| async move { here.create_topic_with(1, 1, &[]).await };
    let leader = |cluster: &Cluster| cluster.alive().into_iter().find(|id| cluster.leads(*id));
    cluster.start_all()?;
    cluster.expect_within(SETTLE_MAX, "whole", is_fully_replicated)?;
    cluster.complete(&mut clients, create)?;
    cluster.network.reset_some(100);
    cluster.run_for(Duration::from_secs(2))?;

    let first = leader(&cluster).context("there is a controller")?;
    let opens = world.now() + CONNECTING;
    cluster.network.slow_down(&host(BROKER), &host(first), CONNECTING);
    clients.run("c1", |here| async move {
        let topics = vec![DeleteTopicState { name: Some(TOPIC.into()), ..Default::default() }];
        let request = DeleteTopicsRequest { topics, timeout_ms: 30_000, ..Default::default() };
        _ = here.open_any().await.call(6, &request).await;
    });
    cluster.run_for(Duration::from_millis(20))?;
    cluster.network.heal();
    cluster.crash(first, Death::Killed);
    cluster.expect_within(SETTLE_MAX, "deleted", |it| !clients.are_busy() && it.partitions().is_empty())?;
    cluster.start(first)?;
    cluster.complete(&mut clients, create)?;
    while world.now() + Duration::from_secs(1) < opens {
        if let Some(other) = leader(&cluster).filter(|id| *id != first) {
            cluster.stop(other);
        }
        cluster.run_for(Duration::from_millis(500))?;
    }
    cluster.run_for(Duration::from_secs(3))?;
    *tally = cluster.tally.clone();
    ensure!(!cluster.partitions().is_empty(), "one request has deleted the topic and its successor");
    Ok(Vec::new())
}
