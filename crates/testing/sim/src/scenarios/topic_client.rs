//! Every broker appends to and follows one topic with its [`TopicClient`], under all kinds of faults.
//!
//! The clients are tasks of their nodes, so they die with them and start again from offset 0. No acknowledged record
//! may be lost or moved, and every reader must see the same records, in offset order and without gaps. Duplicates are
//! allowed. Finally the oldest records of partition 0 are deleted, and a new reader must be reset to the new log start.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use chronik_broker::Node;
use chronik_client::fetch::{Fetched, Read};
use chronik_client::follow::Event;
use chronik_client::offsets::LATEST;
use chronik_client::route::TopicRef;
use chronik_client::topic_client::{Retry, TopicClient};
use chronik_records::batch::{BatchBuilder, Compression, NewRecord};
use chronik_types::{Millis, NodeId, Offset, PartitionIndex, SortedMap, TopicId};

use super::cluster::{SETTLE_MAX, is_fully_replicated};
use super::zones::{RACK_AWARE, SELECTOR};
use crate::clients::Clients;
use crate::clients::keyed::Model;
use crate::clients::produce::TOPIC;
use crate::cluster::{Cluster, Tally};
use crate::node::{Death, SimNode};
use crate::plan::Plan;
use crate::world::{Life, World};

const PARTITIONS: i32 = 4;
const FAULT_PHASE: Duration = Duration::from_secs(15);
const FETCH_WAIT: Duration = Duration::from_millis(500);
const APPEND_TIMEOUT: Duration = Duration::from_secs(3);

/// Records what the clients of all nodes have seen. Clones share the same state.
#[derive(Clone, Default)]
struct Oracle(Arc<Mutex<Observed>>);

#[derive(Default)]
struct Observed {
    /// The value at each offset, from acknowledgements and from readers.
    values: SortedMap<(PartitionIndex, Offset), Vec<u8>>,
    /// The next offset that each reader must see, by the node's life.
    positions: SortedMap<(Life, PartitionIndex), Offset>,
    /// How many events each reader has had.
    events: SortedMap<(Life, PartitionIndex), u32>,
    /// The log start offset of partition 0, the only partition whose records are deleted.
    log_start: Offset,
    acknowledged: u64,
    is_stopping: bool,
    violations: Vec<String>,
}

/// Runs the scenario.
///
/// # Errors
/// An invariant is violated, or the readers do not catch up after the faults have ended.
pub fn run(world: &World, tally: &mut Tally) -> Result<Vec<String>> {
    let mut plan = Plan::draw_redundant(world);
    if world.chance(50) {
        plan.common.insert("broker.rack".into(), "a,b,c".into());
        plan.common.insert(SELECTOR.into(), RACK_AWARE.into());
    }
    let mut cluster = Cluster::new(world, plan)?;
    let oracle = Oracle::default();
    let result = exercise(&mut cluster, &oracle);
    let mut observed = oracle.lock();
    *tally =
        Tally { elections: cluster.invariants.elections, records: observed.acknowledged, ..cluster.tally };
    observed.violations.truncate(5);
    if observed.violations.is_empty() { result.map(|()| Vec::new()) } else { Ok(observed.violations.clone()) }
}

fn exercise(cluster: &mut Cluster, oracle: &Oracle) -> Result<()> {
    let world = cluster.world.clone();
    let mut admin = Clients::new(&world, &cluster.network, cluster.plan.brokers(), Vec::new());
    admin.run("c1", |here| async move { here.create_topic(PARTITIONS, 3).await });
    cluster.start_all()?;
    cluster
        .expect_within(SETTLE_MAX, "the topic exists", |now| !admin.are_busy() && is_fully_replicated(now))?;
    let node = cluster.nodes.values().find_map(SimNode::node).context("no node is up")?;
    let topic = node.inspect().image.state.topic_id(TOPIC).context("the topic is missing")?;
    drop(node);

    let end = world.now() + FAULT_PHASE;
    while world.now() < end {
        let interval = world.duration(Duration::from_millis(50), Duration::from_millis(1500));
        cluster.run_until(world.now() + interval, |now| {
            oracle.start_clients(now, topic);
            false
        })?;
        cluster.inject_random_fault()?;
    }
    cluster.heal()?;
    cluster.expect_within(SETTLE_MAX, "whole", is_fully_replicated)?;
    let before = oracle.lock().acknowledged;
    cluster.expect_within(SETTLE_MAX, "appends succeed again", |now| {
        oracle.start_clients(now, topic);
        oracle.lock().acknowledged > before
    })?;
    oracle.lock().is_stopping = true;
    cluster.run_for(APPEND_TIMEOUT)?;
    let caught_up = |now: &Cluster| {
        oracle.start_clients(now, topic);
        oracle.have_caught_up(now)
    };
    cluster.expect_within(SETTLE_MAX, "every reader has caught up", caught_up)?;
    oracle.lock().events.clear();
    cluster.run_for(FETCH_WAIT * 12)?;
    let fewest = oracle.lock().events.values().min().copied().unwrap_or(0);
    ensure!(fewest > 6, "an idle reader had {fewest} responses in the time of 12 waits");

    let (broker, life) = brokers(cluster).next().context("no broker is up")?;
    let log_start = Offset(oracle.lock().positions[&(life, PartitionIndex(0))].0 / 2);
    admin.run("c1", |here| here.delete_records(Model::default(), log_start.0));
    cluster.expect_within(SETTLE_MAX, "records are deleted", |_| !admin.are_busy())?;
    oracle.lock().log_start = log_start;
    cluster.crash_for_a_while(broker, Death::Killed);
    cluster.expect_within(SETTLE_MAX, "a new reader has caught up", |now| {
        caught_up(now) && is_fully_replicated(now)
    })
}

/// The brokers that are up.
fn brokers(cluster: &Cluster) -> impl Iterator<Item = (NodeId, Life)> {
    let up = cluster.nodes.values().filter(|node| node.plan.is_broker && node.has_joined());
    up.filter_map(|node| Some((node.id, node.life?)))
}

impl Oracle {
    fn lock(&self) -> MutexGuard<'_, Observed> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Starts a writer and a reader on each broker that has none.
    fn start_clients(&self, cluster: &Cluster, topic: TopicId) {
        for (id, life) in brokers(cluster) {
            let is_new = !self.lock().positions.contains_key(&(life, PartitionIndex(0)));
            if is_new && let Some(node) = cluster.nodes[&id].node() {
                self.start_client(&node, &cluster.world, life, topic);
            }
        }
    }

    fn start_client(&self, node: &Node, world: &World, life: Life, topic: TopicId) {
        let client = node.topic_client("simulation");
        let from: SortedMap<_, _> =
            (0..PARTITIONS).map(|index| (PartitionIndex(index), Offset::ZERO)).collect();
        self.lock().positions.extend(from.iter().map(|(index, offset)| ((life, *index), *offset)));
        let oracle = self.clone();
        let read = Read { bytes_max: 1 << 20, wait: FETCH_WAIT, is_committed: false };
        let mut follower = client.follow(node.tasks(), TopicRef::Id(topic), &from, read);
        node.tasks().spawn(async move {
            loop {
                if let Ok(event) = follower.next(Retry::NEVER).await {
                    oracle.lock().read(life, &event);
                }
            }
        });
        node.tasks().spawn(self.clone().write(client, world.clone(), life, topic));
    }

    async fn write(self, client: TopicClient, world: World, life: Life, topic: TopicId) {
        while !self.lock().is_stopping {
            let index = PartitionIndex(world.below(PARTITIONS as u64) as i32);
            let values: Vec<_> = (0..=world.below(3)).map(|_| world.bits().to_be_bytes()).collect();
            let mut batch = BatchBuilder::new(Compression::None);
            for value in &values {
                batch.push(NewRecord {
                    timestamp: Millis(1_700_000_000_000),
                    value: Some(value),
                    ..Default::default()
                });
            }
            match client.append(topic, index, batch.build(), APPEND_TIMEOUT).await {
                Ok(base) => {
                    let high_watermark = client.offset(topic, index, LATEST, APPEND_TIMEOUT).await;
                    let mut observed = self.lock();
                    (0..).zip(&values).for_each(|(at, value)| observed.holds(index, base.plus(at), value));
                    observed.acknowledged += values.len() as u64;
                    if high_watermark.is_ok_and(|mark| mark <= base) {
                        observed.violations.push(format!("{index}@{base} is above the high watermark"));
                    }
                }
                Err(error) if error.code().is_retriable() => {}
                Err(error) => {
                    self.lock().violations.push(format!("an append to {index} failed with {error}"));
                }
            }
            world.sleep(life, world.duration(Duration::from_millis(1), Duration::from_millis(150))).await;
        }
    }

    /// Whether the reader of every broker has passed every offset that was acknowledged or read.
    fn have_caught_up(&self, cluster: &Cluster) -> bool {
        let observed = self.lock();
        brokers(cluster).all(|(_, life)| {
            observed.values.keys().all(|(index, offset)| observed.positions[&(life, *index)] > *offset)
        })
    }
}

impl Observed {
    fn holds(&mut self, index: PartitionIndex, offset: Offset, value: &[u8]) {
        if self.values.entry((index, offset)).or_insert_with(|| value.to_vec()) != value {
            self.violations.push(format!("{index}@{offset} has changed: a committed record was lost"));
        }
    }

    fn read(&mut self, life: Life, event: &Event) {
        let (Event::Fetched(Fetched { index, .. }) | Event::Reset { index, .. }) = *event;
        *self.events.entry((life, index)).or_default() += 1;
        let mut next = self.positions[&(life, index)];
        match event {
            Event::Fetched(fetched) => {
                let parsed = fetched.for_each_record(|record| {
                    if record.offset != next {
                        self.violations.push(format!("{index}: read {}, expected {next}", record.offset));
                    }
                    next = record.offset.next();
                    self.holds(index, record.offset, record.value.unwrap_or_default());
                });
                parsed.expect("the log holds what was sent");
            }
            Event::Reset { start, .. } if index.0 == 0 && next < *start && *start == self.log_start => {
                next = *start;
            }
            Event::Reset { start, .. } => {
                self.violations.push(format!("{index}: reset from {next} to {start}"));
            }
        }
        self.positions.insert((life, index), next);
    }
}
