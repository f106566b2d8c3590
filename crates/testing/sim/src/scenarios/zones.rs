//! A consumer reads promptly from the follower in its rack, and from the leader whenever that follower is not eligible.
//!
//! The consumer is passive. It has a fetch session, its fetches wait for minutes, and it switches brokers only when a
//! response names a preferred read replica. It sets no `client.rack`, and reads only committed records.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use chronik_client::fetch::Fetched;
use chronik_config::ClientRacks;
use chronik_records::batch::{BatchBuilder, Compression, NewRecord};
use chronik_types::{Millis, NodeId, Offset, PartitionIndex};
use chronik_wire::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use chronik_wire::messages::fetch_request::{FetchPartition, FetchTopic};
use chronik_wire::messages::{CreateTopicsRequest, FetchRequest};

use super::cluster::{SETTLE_MAX, is_settled};
use crate::client::{Address, Session};
use crate::clients::Clients;
use crate::clients::moves::reassign;
use crate::clients::produce::{PRODUCE, request_for, topic};
use crate::cluster::{Cluster, Tally};
use crate::node::Death;
use crate::plan::{BROKER_PORT, NodePlan, Plan, host};
use crate::tools::lock;
use crate::world::{EPOCH_MS, World};

pub(super) const SELECTOR: &str = "replica.selector.class";
pub(super) const RACK_AWARE: &str = "org.apache.kafka.common.replica.RackAwareReplicaSelector";
const CONTROLLER: NodeId = NodeId(1);
const LEADER: NodeId = NodeId(2);
/// The follower in the consumer's rack.
const NEAR: NodeId = NodeId(3);
const FAR: NodeId = NodeId(4);
const SPARE: NodeId = NodeId(5);
const BROKER_RESOURCE: i8 = 4;
const FETCH_WAIT: Duration = Duration::from_mins(5);
/// Long enough for a few round trips, but far shorter than the time that a follower's fetch may wait.
const PROMPTLY: Duration = Duration::from_millis(50);
/// Long enough for a metadata change to spread, but shorter than a follower takes to notice that it has stalled.
const SOON: Duration = Duration::from_secs(1);

struct Zones {
    cluster: Cluster,
    operator: Clients,
    /// The broker from which the consumer has got each record.
    sources: Arc<Mutex<Vec<NodeId>>>,
    produced: usize,
}

/// Runs the scenario.
///
/// # Errors
/// An invariant is violated, or a record comes late or from the wrong broker.
pub fn run(world: &World, tally: &mut Tally) -> Result<Vec<String>> {
    let mut plan = Plan::separate_controller();
    let operator_brokers = plan.brokers();
    plan.nodes.push(NodePlan { id: SPARE, ..plan.nodes[1].clone() });
    let settings =
        [("broker.rack", "a,b,c"), ("replica.lag.time.max.ms", "2000"), ("chronik.failure.timeout.ms", "0")];
    plan.common.extend(settings.map(|(key, value)| (key.to_owned(), value.to_owned())));
    let near = format!("127.0.0.0/8={}", plan.configuration(&plan.nodes[2])["broker.rack"]);
    plan.common.insert(ClientRacks::KEY.to_owned(), near);
    let cluster = Cluster::new(world, plan)?;
    let operator = Clients::new(world, &cluster.network, operator_brokers, Vec::new());
    let mut zones = Zones { cluster, operator, sources: Arc::default(), produced: 0 };
    let result = zones.start().and_then(|()| zones.exercise());
    *tally = Tally { records: zones.produced as u64, ..zones.cluster.tally };
    result.map(|()| Vec::new())
}

impl Zones {
    fn start(&mut self) -> Result<()> {
        self.cluster.start_all()?;
        self.cluster.expect_within(SETTLE_MAX, "settled", is_settled)?;
        self.act(|here| async move {
            let broker_ids = vec![LEADER, NEAR, FAR];
            let assignments =
                vec![CreatableReplicaAssignment { partition_index: PartitionIndex(0), broker_ids }];
            let topic = CreatableTopic {
                name: topic(),
                num_partitions: -1,
                replication_factor: -1,
                assignments,
                ..Default::default()
            };
            let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
            connect(&here, LEADER).await.call(7, &request).await.expect("the leader is up");
        })?;
        self.cluster.run_for(SOON)?;
        let sources = Arc::clone(&self.sources);
        Clients::new(&self.cluster.world, &self.cluster.network, Vec::new(), Vec::new())
            .run("c2", |here| consume(here, sources));
        Ok(())
    }

    fn exercise(&mut self) -> Result<()> {
        self.expect_from(LEADER, PROMPTLY).context("without a selector")?;
        self.set(SELECTOR, RACK_AWARE)?;
        self.expect_near()?;

        for (what, cut_from, within) in [
            ("the follower has left the ISR", &[LEADER][..], SOON),
            (
                "the follower is cut off, and cannot know that it has left the ISR",
                &[LEADER, CONTROLLER],
                10 * SOON,
            ),
        ] {
            for other in cut_from {
                self.cluster.network.cut(&host(*other), &host(NEAR));
                self.cluster.network.cut(&host(NEAR), &host(*other));
            }
            self.expect_from(LEADER, within).context(what)?;
            self.cluster.network.heal();
            self.expect_near().context(what)?;
        }

        self.cluster.crash(SPARE, Death::Killed);
        self.move_to(Some(vec![LEADER, SPARE, FAR]))?;
        self.expect_from(LEADER, PROMPTLY).context("the replica is being moved away")?;
        self.move_to(None)?;
        self.expect_near().context("the move was cancelled")?;

        self.set(SELECTOR, "org.apache.kafka.common.replica.LeaderSelector")?;
        self.expect_from(LEADER, PROMPTLY).context("the selector was set back")?;
        self.set(SELECTOR, RACK_AWARE)?;
        self.expect_near()?;
        self.set(ClientRacks::KEY, "")?;
        self.expect_from(LEADER, PROMPTLY).context("the consumer's network was taken out of the map")
    }

    fn act<F: Future<Output = ()> + Send + 'static>(
        &mut self,
        action: impl FnOnce(Clients) -> F,
    ) -> Result<()> {
        self.operator.run("c1", action);
        self.cluster.expect_within(SETTLE_MAX, "a request is answered", |_| !self.operator.are_busy())
    }

    fn set(&mut self, key: &'static str, value: &'static str) -> Result<()> {
        self.act(|here| async move { here.configure(BROKER_RESOURCE, &"".into(), &[(key, value)]).await })?;
        self.cluster.run_for(SOON)
    }

    fn move_to(&mut self, replicas: Option<Vec<NodeId>>) -> Result<()> {
        self.act(|here| async move {
            reassign(&mut connect(&here, LEADER).await, 0, replicas).await.expect("the leader is up");
        })?;
        self.cluster.run_for(SOON)
    }

    /// Produces a record, and waits up to `within` for the consumer to get it. Returns the broker that served it.
    fn pass_record(&mut self, within: Duration) -> Result<NodeId> {
        self.act(|here| async move {
            let mut batch = BatchBuilder::new(Compression::None);
            batch.push(NewRecord { timestamp: Millis(EPOCH_MS), ..Default::default() });
            let request = request_for(0, batch.build());
            connect(&here, LEADER).await.call(PRODUCE, &request).await.expect("the leader is up");
        })?;
        self.produced += 1;
        self.cluster.expect_within(within, "the consumer has the record", |_| {
            lock(&self.sources).len() == self.produced
        })?;
        Ok(lock(&self.sources)[self.produced - 1])
    }

    fn expect_from(&mut self, broker: NodeId, within: Duration) -> Result<()> {
        let source = self.pass_record(within)?;
        ensure!(source == broker, "the record came from broker {source}, and not from {broker}");
        Ok(())
    }

    /// Checks that the consumer switches to the near follower once that is in sync, and gets each record promptly after
    /// any pause.
    fn expect_near(&mut self) -> Result<()> {
        self.cluster.expect_within(SETTLE_MAX, "the follower is in sync", |now| now.is_in_sync(NEAR))?;
        self.cluster.run_for(10 * SOON)?;
        for pause_max in [SOON, 15 * SOON, PROMPTLY, PROMPTLY] {
            self.expect_from(NEAR, PROMPTLY).context("with the follower in sync")?;
            self.cluster.run_for(self.cluster.world.duration(Duration::ZERO, pause_max))?;
        }
        Ok(())
    }
}

async fn connect(clients: &Clients, broker: NodeId) -> Session {
    let address = Address { host: host(broker), port: BROKER_PORT };
    let mut session = clients.open(&address).await.expect("clients reach all replicas");
    session.timeout = 2 * FETCH_WAIT;
    session
}

async fn consume(clients: Clients, sources: Arc<Mutex<Vec<NodeId>>>) {
    let mut sessions = [connect(&clients, LEADER).await, connect(&clients, NEAR).await];
    let mut broker = LEADER;
    let mut request = FetchRequest {
        max_wait_ms: FETCH_WAIT.as_millis() as i32,
        min_bytes: 1,
        isolation_level: 1,
        session_epoch: 0,
        ..Default::default()
    };
    loop {
        let fetch_offset = Offset(lock(&sources).len() as i64);
        let partitions =
            vec![FetchPartition { fetch_offset, partition_max_bytes: 1 << 14, ..Default::default() }];
        request.topics = vec![FetchTopic { topic: topic(), partitions, ..Default::default() }];
        let session = if broker == NEAR { &mut sessions[1] } else { &mut sessions[0] };
        let Ok(response) = session.call(12, &request).await else { return };
        request.session_id = response.session_id;
        request.session_epoch += 1;
        for answer in response.responses.into_iter().flat_map(|topic| topic.partitions) {
            if answer.preferred_read_replica != NodeId::NONE {
                broker = answer.preferred_read_replica;
                request.session_epoch = 0;
            } else if let Ok(fetched) = Fetched::of(fetch_offset, answer) {
                lock(&sources).resize(fetched.next.0 as usize, broker);
            }
        }
    }
}
