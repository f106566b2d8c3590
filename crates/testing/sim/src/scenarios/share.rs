//! Two share groups consume a topic with plain and transactional records, on a cluster whose nodes are killed, frozen,
//! disconnected, and lose power or disk space; then the faults stop.
//!
//! The topic may be compacted or lose its oldest records, and the dead-letter topic may be unusable for a while. Within
//! a bounded time after the last fault, the groups have no lag. What their members saw is then checked against the
//! logs.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{Context, Result};
use chronik_metadata::cluster::UNAVAILABLE_DIRECTORY;
use chronik_types::{SortedMap, uuid_to_text};

use super::cluster::{SETTLE_MAX, TRANSACTIONS_END_MAX, is_settled};
use super::groups::OFFSETS_TOPIC;
use crate::clients::Clients;
use crate::clients::keyed::Model;
use crate::clients::produce::TOPIC;
use crate::clients::share::{Case, Cases, DEAD_LETTERS, Obstacle, ShareGroup};
use crate::clients::transactions::Transactions;
use crate::cluster::{Cluster, Tally};
use crate::invariants::share::{DeadLetter, Log, Rules};
use crate::plan::Plan;
use crate::world::{CLIENTS, World};

const STATE_TOPIC: &str = "__share_group_state";
const PARTITIONS: i32 = 2;
/// How long faults are injected, once the topic exists.
const FAULT_PHASE: Duration = Duration::from_secs(15);
/// The longest pause of a producer.
const THINK_TIME: Duration = Duration::from_millis(1500);
/// How long the groups may take to finish all records, once the cluster has settled and the producers have stopped.
const DRAIN_MAX: Duration = Duration::from_secs(40);

/// Runs the scenario.
///
/// # Errors
/// An invariant is violated, or the cluster does not settle.
pub fn run(world: &World, tally: &mut Tally) -> Result<Vec<String>> {
    let obstacle = Obstacle::ALL[world.below(Obstacle::ALL.len() as u64) as usize];
    let mut cluster = Cluster::new(world, draw(world, obstacle))?;
    let clients =
        || Clients::new(world, &cluster.network, cluster.plan.brokers(), cluster.plan.controllers());
    let mut work = Work {
        producers: clients().with_pauses(THINK_TIME).with_keys(),
        consumers: clients(),
        groups: [("workers", true), ("auditors", false)]
            .map(|(name, reads_committed)| ShareGroup::new(name, draw_rules(world, reads_committed))),
        transactions: Transactions::default(),
        obstacle,
        is_compacted: world.chance(30),
        replication_factor: cluster.plan.brokers().len().min(3) as i16,
        cases: Cases::default(),
    };
    let found = work.run(&mut cluster);
    *tally = cluster.tally.clone();
    tally.elections = cluster.invariants.elections;
    tally.snapshots = cluster.invariants.snapshots;
    tally.changes = cluster.invariants.committed.end().0 as u64;
    tally.transactions = work.transactions.committed_count();
    tally.shares = work.cases;
    let mut wrong: Vec<String> = work.groups.iter().flat_map(ShareGroup::violations).collect();
    wrong.extend(work.transactions.violations());
    wrong.truncate(5);
    if wrong.is_empty() { found } else { Ok(wrong) }
}

fn draw(world: &World, obstacle: Obstacle) -> Plan {
    let mut plans = std::iter::repeat_with(|| Plan::draw(world));
    let mut plan = plans.find(|plan| plan.nodes.len() <= 4).expect("the draws do not end");
    let copies = plan.brokers().len().min(3);
    for (key, value) in [
        ("default.replication.factor", copies),
        ("offsets.topic.num.partitions", 1),
        ("offsets.topic.replication.factor", copies),
        ("transaction.state.log.num.partitions", 1),
        ("transaction.state.log.replication.factor", copies),
        ("transaction.state.log.min.isr", copies.min(2)),
        ("transaction.abort.timed.out.transaction.cleanup.interval.ms", 500),
        ("share.coordinator.state.topic.num.partitions", 1 + world.below(2) as usize),
        ("share.coordinator.state.topic.replication.factor", copies),
        ("share.coordinator.state.topic.min.isr", copies.min(2)),
        // Make the coordinator write snapshots and delete the records before them while it is in use.
        ("share.coordinator.snapshot.update.records.per.snapshot", [0, 5, 500][world.below(3) as usize]),
        ("share.coordinator.cold.partition.snapshot.interval.ms", 3000),
        ("share.coordinator.state.topic.prune.interval.ms", 2000),
        ("group.share.min.session.timeout.ms", 3000),
        ("group.share.session.timeout.ms", 3000),
        ("group.share.min.heartbeat.interval.ms", 700),
        ("group.share.heartbeat.interval.ms", 700),
        ("group.share.assignment.interval.ms", 200),
        ("group.share.initialize.retry.interval.ms", 3000),
        ("group.share.min.record.lock.duration.ms", 1000),
        ("group.share.partition.max.record.locks", 100),
        ("chronik.group.inline.assignment.max", world.seed() as usize % 2 * 2000),
        ("quota.window.num", 2),
        ("log.roll.ms", 2000),
        ("log.cleaner.backoff.ms", 500),
    ] {
        plan.common.insert(key.to_owned(), value.to_string());
    }
    // A power failure can take the new, empty log of a replica that a full disk has withdrawn. No disk is ever missing
    // here, so give the answer that the broker would ask of the operator.
    plan.common.insert("chronik.log.dirs.lost".to_owned(), uuid_to_text(UNAVAILABLE_DIRECTORY));
    let creates = obstacle == Obstacle::CreatedOnDemand;
    plan.common.insert("errors.deadletterqueue.auto.create.topics.enable".to_owned(), creates.to_string());
    plan
}

fn draw_rules(world: &World, reads_committed: bool) -> Rules {
    Rules {
        lock: Duration::from_millis(1000 + 500 * world.below(3)),
        attempts_max: [2, 3, 5][world.below(3) as usize],
        reads_committed,
        starts_at_latest: world.chance(25),
        has_dead_letters: world.chance(80),
        copies_records: world.chance(70),
    }
}

struct Work {
    /// The clients that stop with the faults: producers and the administrator.
    producers: Clients,
    consumers: Clients,
    groups: [ShareGroup; 2],
    transactions: Transactions,
    obstacle: Obstacle,
    is_compacted: bool,
    replication_factor: i16,
    cases: Cases,
}

impl Work {
    fn run(&mut self, cluster: &mut Cluster) -> Result<Vec<String>> {
        cluster.start_all()?;
        self.set_up(cluster)?;
        self.start(cluster);
        let most = [1500, 4000, 8000, 20_000][cluster.world.below(4) as usize];
        cluster.inject_faults(
            FAULT_PHASE,
            Duration::from_millis(most),
            &[TOPIC, STATE_TOPIC, OFFSETS_TOPIC],
        )?;
        self.groups.iter().for_each(ShareGroup::calm_down);
        self.producers.stop();
        cluster.expect_within(SETTLE_MAX, "settled", is_settled)?;
        self.finish(cluster, SETTLE_MAX, "producers have finished")?;
        self.read(cluster, TOPIC, PARTITIONS, self.is_compacted)?;
        for group in self.groups.clone() {
            self.producers.run("c2", |here| async move { here.await_no_lag(&group, PARTITIONS).await });
        }
        self.finish(cluster, DRAIN_MAX, "the groups are without lag")?;
        // Read again, since a batch that its producer gave up on may have been committed after the first read.
        let logs = self.read(cluster, TOPIC, PARTITIONS, self.is_compacted)?;
        // Records are finished only when their dead letters are durable, so no more waiting is needed.
        let letters = self.dead_letters(cluster)?;
        self.consumers.stop();
        cluster.expect_within(SETTLE_MAX, "members have finished", |_| !self.consumers.are_busy())?;
        for (case, topic) in [(Case::ShareCoordinator, STATE_TOPIC), (Case::GroupCoordinator, OFFSETS_TOPIC)]
        {
            let epochs = cluster.partitions_of(topic).into_iter().map(|it| it.leader_epoch.0 as usize);
            self.cases.count(case, epochs.sum());
        }
        Ok(self.groups.iter().flat_map(|group| group.judge(&logs, &letters, &mut self.cases)).collect())
    }

    /// Waits for the producers and the administrator.
    fn finish(&self, cluster: &mut Cluster, most: Duration, what: &str) -> Result<()> {
        let finished = cluster.expect_within(most, what, |_| !self.producers.are_busy());
        finished.with_context(|| format!("clients still {}", self.producers.describe()))
    }

    /// Configures the groups and the quota before creating the topics, so that no broker uses the old settings.
    fn set_up(&mut self, cluster: &mut Cluster) -> Result<()> {
        let groups = self.groups.clone();
        let obstacle = self.obstacle;
        let copies = self.replication_factor;
        let compacted = [("cleanup.policy", "compact,delete"), ("min.cleanable.dirty.ratio", "0.1")];
        let configs = if self.is_compacted { compacted.to_vec() } else { Vec::new() };
        self.producers.run("c1", |here| async move {
            for group in &groups {
                here.configure_group(group).await;
            }
            here.limit_byte_rate().await;
            here.create_dead_letter_topic(obstacle, copies).await;
            here.create_topic_with(PARTITIONS, copies, &configs).await;
        });
        self.finish(cluster, SETTLE_MAX, "set up")
    }

    fn start(&mut self, cluster: &Cluster) {
        let world = &cluster.world;
        for partition in 0..PARTITIONS {
            self.producers.run("c2", |here| here.produce_work(partition));
        }
        let oracle = self.transactions.clone();
        let is_newer = world.chance(50);
        self.producers.run("c3", |here| here.transact(oracle, 0, PARTITIONS, is_newer));
        let moment = || world.sleep(CLIENTS, FAULT_PHASE.mul_f64(world.below(100) as f64 / 100.0));
        let groups = self.groups.clone();
        let obstacle = self.obstacle;
        let copies = self.replication_factor;
        let alert = moment();
        self.producers.run("c2", |here| async move {
            alert.await;
            here.repair_dead_letter_topic(obstacle, copies, &groups).await;
        });
        if world.chance(20) {
            let due = moment();
            self.producers.run("c2", |here| async move {
                due.await;
                here.delete_records(Model::default(), -1).await;
            });
        }
        let nodes: SortedMap<_, _> = cluster.nodes.values().map(|node| (node.id, node.handle())).collect();
        for group in &self.groups {
            // Three members share two partitions, so at least one partition has two of them.
            for slot in 1..=if group.rules.reads_committed { 3 } else { 1 + 2 * world.below(2) } {
                self.consumers
                    .run(&format!("c{slot}"), |here| here.consume_shared(group.clone(), nodes.clone()));
            }
        }
    }

    fn read(
        &mut self,
        cluster: &mut Cluster,
        topic: &'static str,
        count: i32,
        compacted: bool,
    ) -> Result<Vec<Log>> {
        let logs = Arc::new(OnceLock::new());
        let found = Arc::clone(&logs);
        self.producers.run("c2", |here| async move {
            let mut logs = Vec::new();
            for partition in 0..count {
                logs.push(here.read_log(&topic.into(), partition, compacted).await);
            }
            found.get_or_init(|| logs);
        });
        self.finish(cluster, TRANSACTIONS_END_MAX, "every transaction has ended, and the logs are read")?;
        logs.get().cloned().context("the reader has finished")
    }

    fn dead_letters(&mut self, cluster: &mut Cluster) -> Result<Vec<DeadLetter>> {
        let count = cluster.partitions_of(DEAD_LETTERS).len() as i32;
        let logs = self.read(cluster, DEAD_LETTERS, count, false)?;
        let records = logs.iter().flat_map(|log| log.offsets().filter_map(|offset| log.record(offset)));
        let parse =
            |record| DeadLetter::parse(TOPIC, record).with_context(|| format!("wrong headers: {record:?}"));
        records.map(parse).collect()
    }
}
