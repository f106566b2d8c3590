//! A node reads a second cluster, of which it knows only the bootstrap servers and a password.
//!
//! The second cluster has all kinds of faults, and its sessions expire every few seconds. An idempotent and a
//! transactional producer write to it. The node must read each acknowledged write exactly once, and no aborted write.
//! Any other write must be read completely or not at all. The node copies what it reads to a topic of its own.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context, Result};
use chronik_broker::Node;
use chronik_client::Error;
use chronik_client::fetch::Read;
use chronik_client::follow::{Event, Follower};
use chronik_client::metadata::{Bootstrap, MetadataRoute};
use chronik_client::peers::{CallError, Peers};
use chronik_client::produce::{Acks, Producer, Transactional};
use chronik_client::route::TopicRef;
use chronik_client::topic_client::{Retry, TopicClient};
use chronik_records::batch::{BatchBuilder, Compression, NewRecord};
use chronik_runtime::env::Stage;
use chronik_types::{Millis, NodeId, Offset, PartitionIndex, SortedMap, TopicId};

use super::cluster::{SETTLE_MAX, is_fully_replicated};
use crate::clients::Clients;
use crate::clients::produce::TOPIC;
use crate::cluster::{Cluster, Tally};
use crate::outside::Outside;
use crate::plan::{LOGIN_PORT, Plan};
use crate::tools::servers;
use crate::world::{Life, World};

const HOME: NodeId = NodeId(9);
const PARTITIONS: i32 = 3;
const FAULT_PHASE: Duration = Duration::from_secs(12);
const TIMEOUT: Duration = Duration::from_secs(4);
const READ: Read = Read { bytes_max: 2000, wait: Duration::from_millis(500), is_committed: true };
const SETTINGS: [(&str, &str); 5] = [
    ("sasl.enabled.mechanisms", "PLAIN"),
    (
        "listener.security.protocol.map",
        "PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
    ),
    ("listener.name.sasl_plaintext.plain.sasl.jaas.config", "x required user_reader=secret;"),
    ("connections.max.reauth.ms", "3000"),
    ("transaction.state.log.num.partitions", "2"),
];

/// Records the outcomes of the producers' writes, and what the reader has seen. Clones share the same state.
#[derive(Clone)]
struct Oracle {
    world: World,
    life: Life,
    observed: Arc<Mutex<Observed>>,
}

#[derive(Default)]
struct Observed {
    /// The writes, indexed by the number that their records carry.
    writes: Vec<Write>,
    transactions: u64,
    copied: usize,
    is_stopping: bool,
    /// How many tasks have finished: the two producers, and the client with the wrong password.
    finished: usize,
    violations: Vec<String>,
}

struct Write {
    records: usize,
    /// `None` while the outcome is unknown.
    is_committed: Option<bool>,
    seen: usize,
}

/// Runs the scenario.
///
/// # Errors
/// An invariant is violated, or the reader does not catch up after the faults have ended.
pub fn run(world: &World, tally: &mut Tally) -> Result<Vec<String>> {
    let mut plan = Plan::single();
    plan.nodes[0].id = HOME;
    let home = start(world, plan, 1)?;
    let mut plan = Plan::draw_redundant(world);
    plan.common.extend(SETTINGS.map(|(key, value)| (key.to_owned(), value.to_owned())));
    let mut source = start(world, plan, 3)?;

    let life = home.nodes[&HOME].life.context("the reading node is down")?;
    let node = home.nodes[&HOME].node().context("the reading node is down")?;
    let oracle = Oracle { world: world.clone(), life, observed: Arc::default() };
    let result = oracle.exercise(&mut source, &node);
    let mut observed = oracle.lock();
    *tally = Tally { records: observed.copied as u64, transactions: observed.transactions, ..source.tally };
    observed.violations.truncate(5);
    if observed.violations.is_empty() { result.map(|()| Vec::new()) } else { Ok(observed.violations.clone()) }
}

fn start(world: &World, plan: Plan, replication_factor: i16) -> Result<Cluster> {
    let mut cluster = Cluster::new(world, plan)?;
    let mut admin = Clients::new(world, &cluster.network, cluster.plan.brokers(), Vec::new());
    admin.run("c1", |here| async move { here.create_topic(PARTITIONS, replication_factor).await });
    cluster.start_all()?;
    cluster
        .expect_within(SETTLE_MAX, "the topic exists", |now| !admin.are_busy() && is_fully_replicated(now))?;
    Ok(cluster)
}

impl Oracle {
    fn lock(&self) -> MutexGuard<'_, Observed> {
        self.observed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn exercise(&self, source: &mut Cluster, node: &Node) -> Result<()> {
        let connect = |jaas: &str, user| {
            let outside = Outside { jaas: Some(jaas.into()), ..Outside::of(source, self.life) };
            let peers =
                Peers::foreign(Arc::clone(&outside.env), Arc::clone(node.tasks()), user, Arc::new(outside));
            let bootstrap = Bootstrap {
                servers: servers(source, LOGIN_PORT),
                local: None,
                uses_known_brokers: false,
                timeout: TIMEOUT,
                user,
            };
            let route = MetadataRoute::new(Arc::clone(&peers), bootstrap);
            (route.clone(), TopicClient { peers, route, user, request_timeout: TIMEOUT, rack: None })
        };
        let client = |user| connect("x required username=reader password=secret;", user).1;
        let (stranger, _) = connect("x required username=reader password=guess;", "stranger");
        let from = (0..PARTITIONS).map(|index| (PartitionIndex(index), Offset::ZERO)).collect();
        let follower = client("reader").follow(node.tasks(), TopicRef::Name(TOPIC.into()), &from, READ);
        let copy = node.inspect().image.state.topic_id(TOPIC).context("the node has no topic")?;
        node.tasks().spawn(self.clone().read(follower, node.topic_client("simulation"), copy));
        node.tasks().spawn(self.clone().be_refused(stranger));
        node.tasks().spawn(self.clone().produce(client("idempotent"), None));
        let transactional = Transactional { id: "writer".into(), timeout_ms: 60_000 };
        node.tasks().spawn(self.clone().produce(client("transactional"), Some(transactional)));

        source.expect_within(SETTLE_MAX, "a wrong password is refused", |_| self.lock().finished == 1)?;
        source.inject_faults(FAULT_PHASE, Duration::from_millis(1500), &[TOPIC])?;
        source.expect_within(SETTLE_MAX, "whole", is_fully_replicated)?;
        let before = self.lock().transactions;
        source.expect_within(SETTLE_MAX, "transactions succeed again", |_| {
            self.lock().transactions > before + 5
        })?;
        self.lock().is_stopping = true;
        source.expect_within(SETTLE_MAX, "the producers have ended", |_| self.lock().finished == 3)?;
        source.expect_within(SETTLE_MAX, "every write is seen as a whole or not at all, and copied", |_| {
            let observed = self.lock();
            let is_whole = |write: &Write| {
                write.seen == write.records || (write.seen == 0 && write.is_committed != Some(true))
            };
            observed.writes.iter().all(is_whole)
                && observed.writes.iter().map(|write| write.seen).sum::<usize>() == observed.copied
        })
    }

    async fn be_refused(self, route: Arc<MetadataRoute>) {
        match route.fetch(None, false).await {
            Err(Error::Call { error: CallError::Broken(broken), .. }) if broken.stage == Stage::Login => {}
            other => self.lock().violations.push(format!("a wrong password gives {:?}", other.map(drop))),
        }
        self.lock().finished += 1;
    }

    /// Writes until it is told to stop. A new producer replaces one that has failed, and so ends its transaction.
    async fn produce(self, client: TopicClient, transactional: Option<Transactional>) {
        let contact = TopicRef::Name(TOPIC.into()).partition(PartitionIndex(0));
        loop {
            let opened = Producer::open(
                client.clone(),
                contact.clone(),
                transactional.clone(),
                Retry::within(TIMEOUT),
            );
            let Ok(mut producer) = opened.await else { continue };
            loop {
                if self.lock().is_stopping {
                    self.lock().finished += 1;
                    return;
                }
                self.world
                    .sleep(
                        self.life,
                        self.world.duration(Duration::from_millis(20), Duration::from_millis(600)),
                    )
                    .await;
                if self.write(&mut producer, transactional.is_some()).await.is_err() {
                    break;
                }
            }
        }
    }

    /// Writes one record, or a transaction with one in each partition.
    async fn write(&self, producer: &mut Producer, is_transaction: bool) -> Result<(), Error> {
        let chosen = self.world.below(PARTITIONS as u64) as i32;
        let indexes = if is_transaction { 0..PARTITIONS } else { chosen..chosen + 1 };
        let commit = !is_transaction || self.world.chance(70);
        let number = self.lock().writes.len();
        self.lock().writes.push(Write {
            records: indexes.len(),
            is_committed: (!commit).then_some(false),
            seen: 0,
        });
        let batches: SortedMap<_, _> =
            indexes.map(|index| (PartitionIndex(index), batch([number]))).collect();
        producer
            .send(&TOPIC.into(), batches, Acks::ALL)
            .await
            .into_iter()
            .try_for_each(|sent| sent.map(drop))?;
        producer.end_transaction(commit).await?;
        let mut observed = self.lock();
        observed.writes[number].is_committed = Some(commit);
        observed.transactions += u64::from(is_transaction && commit);
        Ok(())
    }

    async fn read(self, mut follower: Follower, home: TopicClient, copy: TopicId) {
        loop {
            let numbers = match follower.next(Retry::within(TIMEOUT)).await {
                Err(error) if error.code().is_retriable() => continue,
                Ok(Event::Fetched(fetched)) => {
                    let mut numbers = Vec::new();
                    let parsed = fetched.for_each_record(|record| {
                        numbers.extend(
                            record.value.and_then(|value| value.try_into().ok()).map(usize::from_be_bytes),
                        );
                    });
                    parsed.expect("the log holds what was sent");
                    numbers
                }
                other => return self.lock().violations.push(format!("the reader gets {other:?}")),
            };
            for &number in &numbers {
                self.lock().saw(number);
            }
            let count = numbers.len();
            if count > 0
                && home.append(copy, PartitionIndex(0), batch(numbers).build(), TIMEOUT).await.is_ok()
            {
                self.lock().copied += count;
            }
        }
    }
}

impl Observed {
    fn saw(&mut self, number: usize) {
        let write = &mut self.writes[number];
        write.seen += 1;
        if write.is_committed == Some(false) {
            self.violations.push(format!("write {number} was read, although it was aborted"));
        } else if write.seen > write.records {
            self.violations.push(format!("a record of write {number} was read twice"));
        }
    }
}

fn batch(numbers: impl IntoIterator<Item = usize>) -> BatchBuilder {
    let mut batch = BatchBuilder::new(Compression::None);
    for number in numbers {
        let timestamp = Millis(crate::world::EPOCH_MS);
        batch.push(NewRecord { timestamp, value: Some(&number.to_be_bytes()), ..NewRecord::default() });
    }
    batch
}
