//! A lightweight model of a broker. It registers, sends heartbeats and fetches the metadata log as often as a real
//! broker does. It keeps neither a metadata image nor partitions, so that hundreds fit into one process.

use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use chronik_metadata::cluster::SUPPORTED_FEATURES;
use chronik_records::batch::BatchIter;
use chronik_runtime::health::tick_interval;
use chronik_types::{BrokerEpoch, ErrorCode, LeaderEpoch, NodeId, Offset, TopicId};
use chronik_wire::messages::broker_registration_request::{Feature, Listener};
use chronik_wire::messages::fetch_request::{FetchPartition, FetchTopic, ReplicaState};
use chronik_wire::messages::{
    BrokerHeartbeatRequest, BrokerRegistrationRequest, FetchRequest, RequestMessage,
};
use uuid::Uuid;

use crate::client::{Address, Session};
use crate::network::Network;
use crate::plan::{BROKER_PORT, CLUSTER_ID, host};
use crate::world::{EPOCH_MS, Life, World};

/// The default of `chronik.failure.timeout.ms`, which sets the interval of heartbeats.
const FAILURE_TIMEOUT: Duration = Duration::from_secs(10);
/// The pause of a broker that waits for a decision of the controller.
const BACKOFF: Duration = Duration::from_millis(50);
const FETCH_WAIT_MS: i32 = 500;
const FETCH_BYTES_MAX: i32 = 8 << 20;

/// The network route to the active controller, with counters of the traffic on it.
pub(super) struct Route {
    pub world: World,
    pub network: Network,
    pub address: Address,
    pub epoch: LeaderEpoch,
    pub requests: AtomicU64,
    pub response_bytes: AtomicU64,
    /// The first error of a task.
    pub failure: OnceLock<String>,
}

impl Route {
    /// Runs a task, and notes its failure.
    pub(super) fn spawn(
        self: &Arc<Route>,
        life: Life,
        task: impl Future<Output = Result<()>> + Send + 'static,
    ) {
        let this = Arc::clone(self);
        self.world.spawn(
            life,
            Box::pin(async move {
                if let Err(error) = task.await {
                    this.failure.get_or_init(|| format!("{error:#}"));
                }
            }),
        );
    }

    pub(super) async fn connect(&self, from: NodeId) -> Result<Session> {
        let session = Session::open(&self.world, &self.network, &host(from), &self.address).await;
        session.map_err(|_| anyhow!("node {from} cannot connect to the controller"))
    }

    /// Sends a request in its newest version.
    pub(super) async fn call<R: RequestMessage>(
        &self,
        session: &mut Session,
        request: &R,
    ) -> Result<R::Response> {
        let before = session.received_bytes;
        let response = session.call(R::VERSIONS.max, request).await;
        self.requests.fetch_add(1, Relaxed);
        self.response_bytes.fetch_add(session.received_bytes - before, Relaxed);
        response.map_err(|_| anyhow!("the controller does not answer {}", R::API))
    }
}

/// What a broker keeps across restarts.
pub(super) struct Broker {
    pub id: NodeId,
    directory: Uuid,
    epoch: AtomicI64,
    /// The end offset of the broker's copy of the metadata log. The next field is the epoch of its last batch.
    log_end: AtomicI64,
    last_epoch: AtomicI64,
    high_watermark: AtomicI64,
    /// The size of the broker's copy of the metadata log.
    pub log_bytes: AtomicU64,
    pub is_leaving: AtomicBool,
    /// Whether the controller has allowed the broker to shut down.
    pub may_stop: AtomicBool,
}

fn random_id(world: &World) -> Uuid {
    Uuid::from_u64_pair(world.bits() | 1 << 62, world.bits())
}

impl Broker {
    pub(super) fn new(world: &World, id: NodeId) -> Arc<Broker> {
        Arc::new(Broker {
            id,
            directory: random_id(world),
            epoch: AtomicI64::new(-1),
            log_end: AtomicI64::new(0),
            last_epoch: AtomicI64::new(0),
            high_watermark: AtomicI64::new(-1),
            log_bytes: AtomicU64::new(0),
            is_leaving: AtomicBool::new(false),
            may_stop: AtomicBool::new(false),
        })
    }

    /// Returns the offset after the last committed record that the broker has.
    pub(super) fn committed(&self) -> Offset {
        Offset(self.log_end.load(Relaxed).min(self.high_watermark.load(Relaxed)))
    }

    /// Starts the broker's tasks. Ending the returned [`Life`] kills them. The broker has no listener, so the
    /// controller's probe is refused once the broker's connections have closed.
    pub(super) fn start(self: &Arc<Broker>, route: &Arc<Route>) -> Life {
        let life = route.world.begin();
        route.spawn(life, Arc::clone(self).fetch(Arc::clone(route)));
        route.spawn(life, Arc::clone(self).send_heartbeats(Arc::clone(route), life));
        life
    }

    async fn fetch(self: Arc<Broker>, route: Arc<Route>) -> Result<()> {
        let mut session = route.connect(self.id).await?;
        loop {
            let partition = FetchPartition {
                current_leader_epoch: route.epoch,
                fetch_offset: Offset(self.log_end.load(Relaxed)),
                last_fetched_epoch: LeaderEpoch(self.last_epoch.load(Relaxed) as i32),
                replica_directory_id: self.directory,
                high_watermark: Offset(self.high_watermark.load(Relaxed)),
                ..Default::default()
            };
            let request = FetchRequest {
                cluster_id: Some(CLUSTER_ID.into()),
                replica_state: ReplicaState { replica_id: self.id, ..Default::default() },
                max_wait_ms: FETCH_WAIT_MS,
                max_bytes: FETCH_BYTES_MAX,
                topics: vec![FetchTopic {
                    topic_id: TopicId::METADATA,
                    partitions: vec![partition],
                    ..Default::default()
                }],
                ..Default::default()
            };
            let topics = route.call(&mut session, &request).await?.responses;
            let data =
                topics.into_iter().flat_map(|topic| topic.partitions).next().context("a fetch is refused")?;
            ensure!(data.error_code.is_none(), "a fetch gets {}", data.error_code);
            ensure!(
                data.snapshot_id.end_offset < Offset(0),
                "broker {} would have to fetch a snapshot",
                self.id
            );
            self.high_watermark.store(data.high_watermark.0, Relaxed);
            let records = data.records.unwrap_or_default();
            for batch in BatchIter::new(&records).map_while(Result::ok) {
                self.log_end.store(batch.header().next_offset().0, Relaxed);
                self.last_epoch.store(batch.header().leader_epoch().0.into(), Relaxed);
                self.log_bytes.fetch_add(batch.as_bytes().len() as u64, Relaxed);
            }
        }
    }

    async fn send_heartbeats(self: Arc<Broker>, route: Arc<Route>, life: Life) -> Result<()> {
        let mut session = route.connect(self.id).await?;
        let registration = self.registration(&route.world);
        let broker_epoch = loop {
            let response = route.call(&mut session, &registration).await?;
            if response.error_code != ErrorCode::DuplicateBrokerRegistration {
                ensure!(response.error_code.is_none(), "a registration gets {}", response.error_code);
                break response.broker_epoch;
            }
            route.world.sleep(life, BACKOFF).await;
        };
        self.epoch.store(broker_epoch.0, Relaxed);
        loop {
            let request = BrokerHeartbeatRequest {
                broker_id: self.id,
                broker_epoch,
                current_metadata_offset: Offset((self.committed().0 - 1).max(-1)),
                want_shut_down: self.is_leaving.load(Relaxed),
                clock_ms: EPOCH_MS + route.world.now().as_millis() as i64,
                failure_timeout_ms: FAILURE_TIMEOUT.as_millis() as i32,
                sync_latency_ms: 1,
                ..Default::default()
            };
            let response = route.call(&mut session, &request).await?;
            ensure!(response.error_code.is_none(), "a heartbeat gets {}", response.error_code);
            self.may_stop.store(response.should_shut_down, Relaxed);
            let is_waiting = response.is_fenced || request.want_shut_down;
            route.world.sleep(life, if is_waiting { BACKOFF } else { tick_interval(FAILURE_TIMEOUT) }).await;
        }
    }

    fn registration(&self, world: &World) -> BrokerRegistrationRequest {
        let features = SUPPORTED_FEATURES.iter().map(|feature| Feature {
            name: feature.name.into(),
            min_supported_version: feature.min,
            max_supported_version: feature.max,
        });
        let listener = Listener {
            name: "PLAINTEXT".into(),
            host: host(self.id),
            port: BROKER_PORT,
            security_protocol: 0,
        };
        BrokerRegistrationRequest {
            broker_id: self.id,
            cluster_id: CLUSTER_ID.into(),
            incarnation_id: random_id(world),
            listeners: vec![listener],
            features: features.collect(),
            log_dirs: vec![self.directory],
            previous_broker_epoch: BrokerEpoch(self.epoch.load(Relaxed)),
            ..Default::default()
        }
    }
}
