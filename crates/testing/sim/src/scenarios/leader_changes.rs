//! Leaders change in every possible way, one change at a time. The load comes from idempotent producers that pipeline
//! and reorder as real clients do, and from one producer with acks=1.
//!
//! Even with acks=1, a preferred election, a clean shutdown or a reassignment loses no record. A killed or frozen
//! leader loses only the records that it acknowledged last. An isolated leader may lose another 0.8 s of records.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result};
use chronik_types::{ErrorCode, NodeId, SortedSet};
use chronik_wire::messages::ElectLeadersRequest;

use super::cluster::{SETTLE_MAX, is_fully_replicated};
use super::single_node::judge;
use super::workload::PARTITIONS;
use crate::clients::Clients;
use crate::clients::acks_one::Acknowledged;
use crate::clients::moves::reassign;
use crate::clients::records::Oracle;
use crate::cluster::{Cluster, Repair, Tally};
use crate::journal;
use crate::node::Death;
use crate::plan::{Plan, has_quick_failover, host};
use crate::world::World;

const MS: Duration = Duration::from_millis(1);
const CHANGES: usize = 5;
/// The partition that the acks=1 producer writes to. The idempotent producers use the partitions before it.
const ACKS_ONE: i32 = PARTITIONS;
/// An extra delay on every disk, so that the followers are always some records behind.
const DISK_DELAY: Duration = Duration::from_millis(10);
/// How far the followers can lag with [`DISK_DELAY`].
const LAG_MAX: Duration = Duration::from_millis(300);

type Change = fn(&mut Run) -> Result<()>;

struct Run {
    cluster: Cluster,
    clients: Clients,
    /// An acks=1 record may be lost if it was acknowledged during one of these periods.
    excused: Vec<Range<Duration>>,
}

/// Runs the scenario.
///
/// # Errors
/// An invariant is violated, or the cluster does not settle.
pub fn run(world: &World, tally: &mut Tally) -> Result<Vec<String>> {
    run_with(world, tally, Plan::separate_controller(), Run::change_leader)
}

/// Like [`run`], but the partition leader is always on the active controller's node. That node is frozen while the
/// other voters' fetches are in flight to it.
///
/// # Errors
/// An invariant is violated, or the cluster does not settle.
pub fn pause_controller(world: &World, tally: &mut Tally) -> Result<Vec<String>> {
    run_with(world, tally, Plan::combined(), Run::pause_controller)
}

fn run_with(world: &World, tally: &mut Tally, mut plan: Plan, change: Change) -> Result<Vec<String>> {
    // A leader that doubts its leadership holds back its responses for one session timeout, which must outlast the
    // faults.
    plan.common.insert("broker.session.timeout.ms".to_owned(), "9000".to_owned());
    let cluster = Cluster::new(world, plan)?;
    let clients = Clients::new(world, &cluster.network, cluster.plan.brokers(), cluster.plan.controllers());
    let mut run = Run { cluster, clients: clients.with_pauses(30 * MS).rude(), excused: Vec::new() };
    let records = Oracle::default();
    let found = run.all(&records, change);
    *tally = run.cluster.tally.clone();
    tally.records = records.acked_count() as u64;
    let violations = records.violations();
    if violations.is_empty() { found } else { Ok(violations) }
}

impl Run {
    fn all(&mut self, records: &Oracle, change: Change) -> Result<Vec<String>> {
        self.cluster.start_all()?;
        self.cluster.expect_within(SETTLE_MAX, "whole", is_fully_replicated)?;
        self.delay_disks();
        let acknowledged = Acknowledged::default();
        // With a minimum of 3, even the leaders that do not change refuse batches while a broker is away.
        let min_in_sync = if self.cluster.world.chance(30) { "3" } else { "1" };
        for partition in 0..PARTITIONS {
            let written = records.clone();
            self.clients.run("c1", |here| async move {
                here.create_topic_with(PARTITIONS + 1, 3, &[("min.insync.replicas", min_in_sync)]).await;
                here.produce(written, partition).await;
            });
        }
        self.clients.run("c2", |here| here.produce_with_acks_one(acknowledged.clone(), ACKS_ONE));
        for _ in 0..CHANGES {
            let before = acknowledged.times().len();
            self.cluster.expect_within(SETTLE_MAX, "whole, and taking records", |cluster| {
                is_fully_replicated(cluster) && acknowledged.times().len() > before + 10
            })?;
            change(self)?;
        }
        self.cluster.expect_within(SETTLE_MAX, "whole", is_fully_replicated)?;
        self.clients.stop();
        self.cluster.expect_within(SETTLE_MAX, "clients have finished", |_| !self.clients.are_busy())?;
        self.cluster.run_for(LAG_MAX)?;
        judge(&mut self.clients, records, &Arc::default());
        let kept = Arc::new(Mutex::new(SortedSet::new()));
        let numbers = Arc::clone(&kept);
        let oracle = records.clone();
        self.clients.run("c2", |here| async move {
            let log = here.read_all(&oracle, ACKS_ONE).await;
            numbers
                .lock()
                .unwrap_or_else(PoisonError::into_inner)
                .extend(log.iter().map(|(_, id)| id.number));
        });
        self.cluster.expect_within(SETTLE_MAX, "everything is read", |_| !self.clients.are_busy())?;
        let kept = kept.lock().unwrap_or_else(PoisonError::into_inner);
        let promised =
            (0..).zip(acknowledged.times()).filter(|(_, at)| !self.excused.iter().any(|it| it.contains(at)));
        let lost = promised.filter(|(number, _)| !kept.contains(number)).take(3);
        Ok(lost
            .map(|(number, at)| format!("acks=1: record {number}, acknowledged at {at:?}, is lost"))
            .collect())
    }

    fn delay_disks(&mut self) {
        self.cluster.plan.broker_ids().into_iter().for_each(|id| self.cluster.delay_disk(id, DISK_DELAY));
    }

    /// Moves the leadership of the acks=1 partition, and of its leader's other partitions, by a randomly chosen method.
    fn change_leader(&mut self) -> Result<()> {
        let world = self.cluster.world.clone();
        let leader = self.cluster.partitions().get(ACKS_ONE as usize).context("the topic exists")?.leader;
        let mut others = self.cluster.plan.broker_ids();
        others.retain(|id| *id != leader);
        let now = world.now();
        let mut excuse = |beyond| self.excused.push(now.saturating_sub(LAG_MAX)..now + beyond);
        // A fault must last until the leader has been replaced.
        let patience = if has_quick_failover(&world) { Duration::ZERO } else { 7500 * MS };
        let lasts = world.duration(2000 * MS, 3500 * MS);
        match world.below(6) {
            0 => return self.assign([&others[..], &[leader]].concat()),
            1 => {
                // The first reassignment removes a follower. The second adds it back and removes the leader.
                self.assign(vec![leader, others[0]])?;
                self.assign(others.clone())?;
                return self.assign([&others[..], &[leader]].concat());
            }
            2 => self.cluster.stop(leader),
            3 => {
                excuse(50 * MS);
                self.cluster.crash_for_a_while(leader, Death::Killed);
            }
            4 => {
                excuse(50 * MS);
                self.cluster.set_paused(leader, true);
                self.cluster.repair_in(patience + lasts, Repair::Resume(leader));
            }
            _ => {
                // A follower's next fetch may be due only after `replica.fetch.wait.max.ms`, and is overdue 300 ms later.
                excuse(500 * MS + 300 * MS);
                if !patience.is_zero() {
                    // The cut outlasts the session timeout, after which the leader stops holding its responses.
                    self.excused.push(now..now + patience + lasts * 3 / 2 + 2000 * MS);
                }
                journal::note(&format!("n{leader} is cut off from the other nodes"));
                for other in self.cluster.nodes.keys().filter(|id| **id != leader) {
                    self.cluster.network.cut(&host(leader), &host(*other));
                    self.cluster.network.cut(&host(*other), &host(leader));
                }
                self.cluster.repair_in(patience + lasts * 3 / 2, Repair::Network);
            }
        }
        self.cluster.expect_within(SETTLE_MAX, "another leader", |cluster| !cluster.is_in_sync(leader))?;
        self.cluster.expect_within(SETTLE_MAX, "whole", is_fully_replicated)?;
        self.delay_disks();
        Ok(())
    }

    fn pause_controller(&mut self) -> Result<()> {
        let mut replicas = self.cluster.plan.broker_ids();
        replicas.sort_by_key(|id| !self.cluster.leads(*id));
        let leader = replicas[0];
        self.assign(replicas.clone())?;
        for other in &replicas[1..] {
            self.cluster.network.slow_down(&host(*other), &host(leader), 150 * MS);
        }
        self.cluster.run_for(self.cluster.world.duration(300 * MS, 900 * MS))?;
        let now = self.cluster.world.now();
        self.excused.push(now.saturating_sub(LAG_MAX)..now + 50 * MS);
        self.cluster.set_paused(leader, true);
        self.cluster.expect_within(SETTLE_MAX, "another leader", |cluster| !cluster.is_in_sync(leader))?;
        self.cluster.set_paused(leader, false);
        self.cluster.expect_within(SETTLE_MAX, "whole", is_fully_replicated)?;
        self.cluster.repair(Repair::Network)
    }

    /// Reassigns all partitions to `replicas`, and elects the first replica as leader.
    fn assign(&mut self, replicas: Vec<NodeId>) -> Result<()> {
        journal::note(&format!("the replicas are to be {replicas:?}"));
        self.cluster.tally.moves += 1;
        let is_done = Arc::new(AtomicBool::new(false));
        let done = Arc::clone(&is_done);
        let wanted = replicas.clone();
        self.clients.run("c3", |here| async move {
            for partition in 0..=ACKS_ONE {
                while !matches!(
                    reassign(&mut here.open_any().await, partition, Some(wanted.clone())).await,
                    Ok(ErrorCode::None)
                ) {
                    here.pause().await;
                }
            }
            let election =
                ElectLeadersRequest { topic_partitions: None, timeout_ms: 3000, ..Default::default() };
            while !done.load(Ordering::Relaxed) {
                drop(here.open_any().await.call(2, &election).await);
                here.pause().await;
            }
        });
        let outcome = self.cluster.expect_within(SETTLE_MAX, "reassigned", |cluster| {
            cluster.partitions().iter().all(|it| it.replicas[..] == replicas && it.is_led_by_preferred())
        });
        is_done.store(true, Ordering::Relaxed);
        outcome
    }
}
