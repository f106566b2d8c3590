//! Tiered storage on three brokers, with segments of a few batches. Producers write with and without transactions,
//! consumers read from every replica, and an operator deletes records, moves replicas and reconfigures topics.
//!
//! First only the store fails. Then nodes, disks and the network fail too, uploads are interrupted and disks are
//! replaced. Within a bounded time after the last fault nothing is left to upload or delete, and every replica is read
//! from its start.

mod acknowledged_stays;
mod faults;
pub mod restore;
mod setup;
pub mod undelete;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use anyhow::{Context, Result};
use chronik_types::SortedMap;

use self::setup::{DOOMED, LOCAL_BYTES, PREFIX, SWITCHED, Topic};
use super::cluster::{SETTLE_MAX, is_fully_replicated};
use crate::clients::Clients;
use crate::clients::produce::TOPIC;
use crate::clients::records::Oracle;
use crate::clients::transactions::Transactions;
use crate::cluster::{Cluster, Tally};
use crate::invariants::tiered::History;
use crate::invariants::tiered::only_the_tail::Uploaded;
use crate::store::SimStore;
use crate::world::World;

const THINK_TIME: Duration = Duration::from_millis(350);
const TRANSACTION_THINK_TIME: Duration = Duration::from_millis(1500);
const READERS: u32 = 2;
/// How long the cluster first runs without faults, so that there are remote segments when the faults begin.
const WARM_UP: Duration = Duration::from_secs(2);
/// How long faults are injected.
const FAULT_PHASE: Duration = Duration::from_secs(12);
/// How long uploads and deletions may take once the cluster has settled.
const REST_MAX: Duration = Duration::from_secs(30);

struct Run {
    cluster: Cluster,
    store: SimStore,
    history: History,
    clients: Clients,
    topics: [Topic; 3],
    /// For each topic, the oracles that record the responses to its producers.
    oracles: SortedMap<&'static str, (Oracle, Transactions)>,
    moves: Arc<AtomicU64>,
}

/// Runs the scenario.
///
/// # Errors
/// An invariant is violated, or the cluster does not settle.
pub fn run(world: &World, tally: &mut Tally) -> Result<Vec<String>> {
    let mut cluster = Cluster::new(world, setup::plan(world))?;
    let store = SimStore::new(world);
    let topics = setup::topics(world.seed());
    let mut skews_ms = SortedMap::new();
    for node in cluster.nodes.values_mut().filter(|node| node.plan.is_broker) {
        node.machine.store = Some(store.clone());
        // Keep the clock skew small. The simulation's usual skew exceeds the length of a run, and therefore any
        // retention time.
        node.machine.skew_ms.store(world.below(1000) as i64 - 500, Ordering::Relaxed);
        skews_ms.insert(node.id, Arc::clone(&node.machine.skew_ms));
    }
    let history = History::new(&store, topics.iter().map(|it| (it.name, it.cleanup)).collect(), skews_ms);
    cluster.invariants.tiered = Some(history.clone());
    let clients = Clients::new(world, &cluster.network, cluster.plan.brokers(), cluster.plan.controllers());
    let mut clients = clients.with_pauses(THINK_TIME).with_keys();
    clients.tiered = Some(history.clone());
    let oracles = topics.iter().map(|topic| (topic.name, Default::default())).collect();
    let mut run = Run { cluster, store, history, clients, topics, oracles, moves: Arc::default() };
    let found = run.phases();
    *tally = run.cluster.tally.clone();
    tally.elections = run.cluster.invariants.elections;
    tally.changes = run.cluster.invariants.committed.end().0 as u64;
    tally.moves = run.moves.load(Ordering::Relaxed);
    tally.tiering = run.history.cases();
    let mut violations = Vec::new();
    // Skip the topic that gets deleted. Its producers get errors, and see the same offsets again once it is recreated.
    for (_, (records, transactions)) in run.oracles.iter().filter(|(name, _)| **name != DOOMED) {
        tally.records += records.acked_count() as u64;
        tally.transactions += transactions.committed_count();
        violations.extend(records.violations().into_iter().chain(transactions.violations()));
    }
    if violations.is_empty() { found.map(|()| violations) } else { Ok(violations) }
}

impl Run {
    fn phases(&mut self) -> Result<()> {
        self.cluster.start_all()?;
        self.cluster.expect_within(SETTLE_MAX, "whole", is_fully_replicated)?;
        self.start_producers()?;
        for _ in 0..READERS {
            let history = self.history.clone();
            self.clients.run("c2", |here| here.read_anywhere(history));
        }
        self.cluster.run_for(WARM_UP)?;
        self.fail_the_store_alone()?;
        self.start_operator();
        self.inject_faults(FAULT_PHASE)?;
        self.clients.stop();
        self.finish_clients()?;
        self.come_to_rest()?;
        let uploaded = Uploaded::of(&self.history);
        if let Some(victim) = self.replace_a_disk()? {
            self.cluster.expect_within(SETTLE_MAX, "whole", is_fully_replicated)?;
            uploaded.check(&self.history, victim)?;
        }
        self.judge()
    }

    fn start_producers(&mut self) -> Result<()> {
        let mut slots = 0..;
        for topic in self.topics {
            let (records, transactions) = &self.oracles[topic.name];
            let of_topic = move |here: Clients| here.with_topic(topic.name, topic.style);
            for partition in 0..topic.partitions {
                let records = records.clone();
                self.clients.run("c1", |here| async move {
                    let here = of_topic(here);
                    here.create_topic_with(topic.partitions, topic.replication_factor, &topic.configs())
                        .await;
                    here.produce(records, partition).await;
                });
            }
            for slot in slots.by_ref().take(topic.slots as usize) {
                let oracle = transactions.clone();
                let is_newer = self.cluster.world.chance(50);
                self.clients.run("c1", |here| {
                    of_topic(here).with_pauses(TRANSACTION_THINK_TIME).transact(
                        oracle,
                        slot,
                        topic.partitions,
                        is_newer,
                    )
                });
            }
        }
        let has_begun = |topic: &Topic| {
            self.oracles[topic.name].0.acked_by_partition().len() == topic.partitions as usize
        };
        self.cluster
            .expect_within(SETTLE_MAX, "records in every partition", |_| self.topics.iter().all(has_begun))
    }

    fn start_operator(&mut self) {
        self.history.add_foreign(format!("{PREFIX}notes.txt"));
        for topic in self.topics {
            let Some(id) = self.cluster.topic_id(topic.name) else { continue };
            // A restored or cloned cluster may share even the topic's id.
            self.history.add_foreign(format!("{PREFIX}{}-{id}/0/{:020}-{id}.log", topic.name, 0));
            let history = self.history.clone();
            let of_topic = move |here: Clients| here.with_topic(topic.name, topic.style);
            match topic.name {
                TOPIC => self.clients.run("c3", |here| of_topic(here).trim(history)),
                SWITCHED => self.clients.run("c3", |here| of_topic(here).switch(history, id, LOCAL_BYTES)),
                _ => {}
            }
        }
        let partitions = self.topics[0].partitions;
        let brokers = self.cluster.plan.broker_ids();
        let moves = Arc::clone(&self.moves);
        self.clients.run("c3", |here| here.move_replicas(partitions, brokers, moves));
    }

    fn finish_clients(&mut self) -> Result<()> {
        let finished =
            self.cluster.expect_within(SETTLE_MAX, "clients have finished", |_| !self.clients.are_busy());
        finished.with_context(|| format!("clients still {}", self.clients.describe()))
    }

    fn come_to_rest(&mut self) -> Result<()> {
        self.cluster.expect_within(SETTLE_MAX, "whole", is_fully_replicated)?;
        let history = &self.history;
        let until = self.cluster.world.now() + REST_MAX;
        self.cluster.run_until(until, |cluster| history.check_at_rest(&cluster.nodes).is_ok())?;
        Ok(history.check_at_rest(&self.cluster.nodes)?)
    }

    fn judge(&mut self) -> Result<()> {
        for replica in self.history.replicas() {
            let history = self.history.clone();
            self.clients.run("c2", |here| here.read_whole(history, replica));
        }
        self.finish_clients()?;
        self.history.take_violation()?;
        for topic in self.topics.iter().filter(|topic| topic.name != DOOMED) {
            let (records, transactions) = &self.oracles[topic.name];
            // Skip the record oracle if there are tombstones, because a tombstone has no value that identifies its
            // producer.
            acknowledged_stays::check(
                &self.history,
                topic.name,
                (!topic.style.has_tombstones).then_some(records),
                transactions,
            );
        }
        Ok(())
    }
}
