//! Drives the real `decide` and `apply` of Chronik's controller, and applies the decisions of Kafka's model.
//!
//! Epochs are reset after each decision, so the metadata can take only a few values. Each value gets a number, and each
//! decision is computed once and cached.

use bytes::Bytes;
use chronik_config::AlterOp;
use chronik_config::stored::QuorumRecovery;
use chronik_metadata::cluster::*;
use chronik_metadata::machine::{DecisionContext, Machine};
use chronik_metadata::records::*;
use chronik_types::{
    BrokerEpoch, LeaderEpoch, Millis, NodeId, Offset, PartitionEpoch, PartitionIndex, TopicId,
};
use foldhash::fast::FixedState;
use indexmap::IndexMap;
use uuid::Uuid;

use crate::kafka::{Kafka, Metadata};
use crate::model::{Rank, Scenario};
use crate::set::{BROKERS, Id, Replicas, Set};

const TOPIC: &str = "t";
const TOPIC_ID: TopicId = TopicId(Uuid::from_u128(7 << 64));
const INDEX: PartitionIndex = PartitionIndex(0);
const BROKER_EPOCH: BrokerEpoch = BrokerEpoch(1);
/// The partition's leader epoch in the metadata. It is higher than every epoch in the model's logs.
const LEADER_EPOCH: LeaderEpoch = LeaderEpoch(100);
const PARTITION_EPOCH: PartitionEpoch = PartitionEpoch(100);
const SESSION_MS: i64 = 9000;

/// How a registering broker's last run ended, as far as the broker can prove it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Stop {
    Clean,
    /// The broker was killed, and its disk shows no loss.
    Killed,
    /// The broker was killed, and may have lost records.
    Crashed,
    DiskReplaced,
    /// The broker stopped cleanly, but the directory with the log is missing.
    DirectoryMissing,
}

impl Stop {
    pub fn lacks_directory(self) -> bool {
        matches!(self, Stop::DiskReplaced | Stop::DirectoryMissing)
    }
}

/// What the active controller holds in memory about a leaderless partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Reports {
    /// The brokers that have sent a heartbeat while unfenced.
    pub reported: Set,
    /// The rank of each reported log, indexed by broker id.
    pub logs: [Rank; 4],
    /// See [`crate::model::ModelState::were_in_isr`].
    pub were_in_isr: Set,
    pub damaged: Set,
    /// The brokers that the controller has heard from within the last session timeout.
    pub running: Set,
    /// How long the controller has waited: 0 at the first report, 1 after one session timeout, and 2 after five.
    pub waited: u8,
}

/// What a controller is asked to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Request {
    Fence(Set),
    ShutDown(Id),
    Unregister(Id),
    Register(Id, Stop),
    Unfence(Id),
    /// A broker has created an empty log in another directory.
    AssignDirectory(Id),
    AlterIsr(Set),
    SetMinIsr(u8),
    ElectPreferred,
    ElectUnclean(Reports),
    /// The elections that follow a broker's heartbeat.
    Compare(Reports),
    Reassign(Replicas),
    Cancel,
    RecoverQuorum,
}

/// The number that identifies one value of the metadata.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Version(u32);

/// The result of a request.
#[derive(Clone, Copy)]
pub struct Decided {
    pub version: Version,
    pub raises_epoch: bool,
}

pub struct Controller {
    scenario: Scenario,
    /// A cluster without brokers and topics.
    empty: ClusterState,
    /// Every value of the metadata seen so far, keyed by Kafka's fields and the encoded partition record.
    versions: IndexMap<(Metadata, Bytes), (ClusterState, bool), FixedState>,
    decided: IndexMap<(Version, bool, Request), Decided, FixedState>,
}

impl Controller {
    /// Returns a controller, and the metadata in which all replicas are in sync.
    pub fn new(scenario: Scenario) -> (Controller, Version) {
        let mut levels = InitialLevels::default();
        levels.set(ELIGIBLE_LEADER_REPLICAS_VERSION, scenario.has_elr.into()).expect("both levels exist");
        let empty = recovered(&restore(&levels.records()));
        let mut controller =
            Controller { scenario, empty, versions: IndexMap::default(), decided: IndexMap::default() };
        let replicas = ids(scenario.replicas().iter());
        let record = PartitionRecord {
            topic_id: TOPIC_ID,
            partition_id: INDEX,
            leader: replicas[0],
            isr: replicas.clone(),
            replicas,
            ..Default::default()
        };
        let brokers = Metadata {
            min_isr: scenario.min_isr,
            registered: BROKERS,
            active: BROKERS,
            ..Metadata::default()
        };
        let version = controller.number(record, brokers);
        (controller, version)
    }

    pub fn metadata(&self, version: Version) -> Metadata {
        self.versions.get_index(version.0 as usize).expect("it was numbered").0.0
    }

    pub fn awaits_recovery(&self, version: Version) -> bool {
        self.versions[version.0 as usize].1
    }

    pub fn decide(&mut self, version: Version, is_kafka: bool, request: Request) -> Decided {
        if let Some(known) = self.decided.get(&(version, is_kafka, request)) {
            return *known;
        }
        let before = self.metadata(version);
        let mut state = self.versions[version.0 as usize].0.clone();
        let brokers = if is_kafka {
            let after = Kafka::of(self.scenario).decide(before, request);
            state.apply_all(&kafka_records(before, after, request));
            after
        } else {
            state = self.run(state, before, request);
            let min_isr = if let Request::SetMinIsr(min_isr) = request { min_isr } else { before.min_isr };
            Metadata { min_isr, ..brokers_of(&state) }
        };
        let record = state.snapshot().find_map(|change| match change.record {
            Record::Partition(record) => Some(record),
            _ => None,
        });
        let record = record.expect("the partition stays");
        let raises_epoch = record.leader_epoch != LEADER_EPOCH;
        let decided = Decided { version: self.number(record, brokers), raises_epoch };
        self.decided.insert((version, is_kafka, request), decided);
        decided
    }

    /// Returns the brokers that Chronik's controller fences along with `lost`, if the `silent` brokers are down too.
    pub fn fenced_with(&self, version: Version, lost: Id, silent: Set) -> Set {
        let state = &self.versions[version.0 as usize].0;
        let mut sessions = Sessions::start(state, SESSION_MS, Millis(0));
        sessions.lost(node(lost), BROKER_EPOCH);
        let mut seconds = (0..).map(|second| Millis(second * 1000));
        let fenced = seconds.find_map(|now| {
            let limits = RollCallLimits { total_ms: 2000, first_heartbeat_ms: &|_, _| 1500 };
            let fenced = sessions.to_fence(state, NodeId::NONE, limits, now);
            for id in (self.metadata(version).active - silent).iter() {
                sessions.heard(node(id), BROKER_EPOCH, Offset(1), now);
            }
            (!fenced.is_empty()).then_some(fenced)
        });
        fenced.into_iter().flatten().map(|(id, _)| id.0 as Id).collect()
    }

    fn run(&self, state: ClusterState, now: Metadata, request: Request) -> ClusterState {
        let mut machine = ClusterMachine::new(ClusterOptions::default(), state);
        let elect = |election| ElectLeaders { election, partitions: Some(vec![(TOPIC.into(), vec![INDEX])]) };
        let reassign = |replicas| AlterPartitionReassignments {
            principal: None,
            topics: vec![(TOPIC.into(), vec![(INDEX, replicas)])],
            allow_replication_factor_change: true,
        };
        let command: Command = match request {
            Request::Fence(brokers) => {
                FenceBrokers { brokers: brokers.iter().map(|id| (node(id), BROKER_EPOCH)).collect() }.into()
            }
            Request::ShutDown(id) => {
                let leave = Heartbeat { want_shut_down: true, shutdown_is_known: true, ..heartbeat(id) };
                submit(&mut machine, leave.clone().into());
                leave.into()
            }
            Request::Unregister(id) => UnregisterBroker { id: node(id) }.into(),
            Request::Register(id, stop) => self.registration(now, id, stop).into(),
            Request::Unfence(id) => heartbeat(id).into(),
            Request::AssignDirectory(id) => AssignReplicasToDirs {
                broker: node(id),
                broker_epoch: BROKER_EPOCH,
                directories: vec![(directory(id, true), vec![(TOPIC_ID, vec![INDEX])])],
            }
            .into(),
            Request::AlterIsr(isr) => alter_isr(now, isr).into(),
            Request::SetMinIsr(min_isr) => {
                let change = ("min.insync.replicas".into(), AlterOp::Set, Some(min_isr.to_string().into()));
                let resources = vec![(ConfigResource::topic(Name::from(TOPIC)), vec![change])];
                AlterConfigs { principal: None, resources, validate_only: false }.into()
            }
            Request::ElectPreferred => elect(Election::Preferred).into(),
            Request::ElectUnclean(reports) => {
                self.report(&mut machine, now, reports);
                elect(Election::Unclean).into()
            }
            Request::Compare(reports) => {
                self.report(&mut machine, now, reports);
                ElectMostComplete { partitions: vec![(TOPIC_ID, INDEX)] }.into()
            }
            Request::Reassign(replicas) => reassign(Some(ids(replicas.iter()))).into(),
            Request::Cancel => reassign(None).into(),
            Request::RecoverQuorum => return recovered(machine.state()),
        };
        submit(&mut machine, command);
        machine.state().clone()
    }

    /// Feeds a new controller the heartbeats and log reports that `reports` describes.
    fn report(&self, machine: &mut ClusterMachine, now: Metadata, reports: Reports) {
        for id in reports.reported.iter() {
            let Rank { epoch, end } = reports.logs[id as usize];
            let end = LogEnd {
                epoch: LeaderEpoch(i32::from(epoch) - 1),
                offset: Offset(end.into()),
                start: Offset::ZERO,
            };
            let end = if now.without_directory.has(id) { None } else { Some(end) };
            let report = LogReport {
                partition: (TOPIC_ID, INDEX),
                leader_epoch: LEADER_EPOCH,
                end,
                was_in_isr: reports.were_in_isr.has(id),
                is_damaged: reports.damaged.has(id),
            };
            let report = if self.scenario.kafka_brokers.has(id) { None } else { Some(report) };
            machine.note_heard(node(id), Millis(0), report.as_slice());
        }
        let waited_ms = [0, 1, 5][reports.waited as usize] * SESSION_MS;
        for time in (0..=waited_ms).step_by(SESSION_MS as usize / 4) {
            reports.running.iter().for_each(|id| drop(machine.note_heard(node(id), Millis(time), &[])));
        }
    }

    fn registration(&self, now: Metadata, id: Id, stop: Stop) -> RegisterBroker {
        let epoch_if = |shown| if stop == shown { BROKER_EPOCH } else { BrokerEpoch(-1) };
        RegisterBroker {
            id: node(id),
            cluster_id: String::new(),
            incarnation: Uuid::from_u128(2),
            endpoints: Vec::new(),
            features: self.features(id),
            rack: None,
            log_dirs: vec![directory(id, stop.lacks_directory() || now.without_directory.has(id))],
            previous_epoch: epoch_if(Stop::Clean).max(epoch_if(Stop::DirectoryMissing)),
            killed_epoch: epoch_if(Stop::Killed),
            session_is_valid: false,
        }
    }

    fn features(&self, id: Id) -> Vec<FeatureRangeRecord> {
        let own = (!self.scenario.kafka_brokers.has(id)).then_some(&CHRONIK_FEATURE);
        let range = |feature: &Feature| FeatureRangeRecord {
            name: feature.name.into(),
            min_supported_version: feature.min,
            max_supported_version: feature.max,
            ..Default::default()
        };
        SUPPORTED_FEATURES.iter().chain(own).map(range).collect()
    }

    /// Returns the number of the metadata that has this partition record, and the brokers and settings of `rest`.
    fn number(&mut self, mut record: PartitionRecord, rest: Metadata) -> Version {
        record.leader_epoch = LEADER_EPOCH;
        record.partition_epoch = PARTITION_EPOCH;
        record.leader_recovery_state = 0;
        record.isr.sort_unstable();
        record.directories = record.replicas.iter().map(|id| directory(id.0 as Id, false)).collect();
        let metadata = Metadata {
            replicas: record.replicas.iter().map(|id| id.0 as Id).collect(),
            leader: Id::try_from(record.leader.0).ok(),
            isr: set(&record.isr),
            elr: set(record.eligible_leader_replicas.as_deref().unwrap_or_default()),
            last_known: set(record.last_known_elr.as_deref().unwrap_or_default()),
            adding: set(&record.adding_replicas),
            removing: set(&record.removing_replicas),
            ..rest
        };
        let awaits_recovery = record.awaits_recovery;
        let partition = Change::versioned(record, MetadataVersion::LATEST.partition_record());
        let key = (metadata, partition.encode());
        let at = self.versions.get_index_of(&key).unwrap_or_else(|| {
            let state = self.state_with(metadata, &partition);
            self.versions.insert_full(key, (state, awaits_recovery)).0
        });
        Version(at as u32)
    }

    fn state_with(&self, metadata: Metadata, partition: &Change) -> ClusterState {
        let mut state = self.empty.clone();
        for id in metadata.registered.iter() {
            state.apply(&Change::new(RegisterBrokerRecord {
                broker_id: node(id),
                broker_epoch: BROKER_EPOCH,
                incarnation_id: Uuid::from_u128(1),
                features: self.features(id),
                fenced: !metadata.active.has(id),
                log_dirs: vec![directory(id, metadata.without_directory.has(id))],
                ..Default::default()
            }));
        }
        state.apply(&Change::new(TopicRecord {
            name: TOPIC.into(),
            topic_id: TOPIC_ID,
            ..Default::default()
        }));
        state.apply(partition);
        for (key, value) in [
            ("min.insync.replicas", metadata.min_isr.to_string()),
            ("unclean.leader.election.enable", self.scenario.is_unclean.to_string()),
        ] {
            state.apply(&Change::new(ConfigRecord {
                resource_type: ResourceKind::Topic.code(),
                resource_name: TOPIC.into(),
                name: key.into(),
                value: Some(value.into()),
                ..Default::default()
            }));
        }
        state
    }
}

fn submit(machine: &mut ClusterMachine, command: Command) {
    let decision = machine.decide(DecisionContext { now: Millis(1), end: Offset(2) }, command);
    machine.apply_all(&decision.changes);
}

fn recovered(state: &ClusterState) -> ClusterState {
    state.recovered(Margins::times(1), &QuorumRecovery { is_confirmed: true, ..QuorumRecovery::default() })
}

/// Returns the records that Kafka would write to change the partition. They have none of Chronik's fields.
fn kafka_records(before: Metadata, after: Metadata, request: Request) -> Vec<Change> {
    if let Request::SetMinIsr(_) = request {
        return vec![Change::new(ClearElrRecord { topic_name: TOPIC.into(), ..Default::default() })];
    }
    let changed =
        |list: fn(&Metadata) -> Set| (list(&before) != list(&after)).then(|| ids(list(&after).iter()));
    let keeps_epoch =
        before.leader == after.leader && (before.replicas.set() - after.replicas.set()).is_empty();
    let record = PartitionChangeRecord {
        leader: if keeps_epoch { NO_LEADER_CHANGE } else { after.leader.map_or(NodeId::NONE, node) },
        replicas: (before.replicas != after.replicas).then(|| ids(after.replicas.iter())),
        isr: changed(|it| it.isr),
        eligible_leader_replicas: changed(|it| it.elr),
        last_known_elr: changed(|it| it.last_known),
        adding_replicas: changed(|it| it.adding),
        removing_replicas: changed(|it| it.removing),
        ..Default::default()
    };
    if record == PartitionChangeRecord::default() {
        return Vec::new();
    }
    vec![Change::new(PartitionChangeRecord { topic_id: TOPIC_ID, partition_id: INDEX, ..record })]
}

fn brokers_of(state: &ClusterState) -> Metadata {
    let (.., partition) = state.find((TOPIC_ID, INDEX)).expect("the partition stays");
    let all =
        |is: &dyn Fn(&Broker) -> bool| state.brokers().filter(|it| is(it)).map(|it| it.id.0 as Id).collect();
    Metadata {
        registered: all(&|_| true),
        active: all(&Broker::is_active),
        without_directory: all(&|it| {
            partition.directory(it.id).is_some_and(|at| !it.has_online_directory(at))
        }),
        ..Metadata::default()
    }
}

fn heartbeat(id: Id) -> Heartbeat {
    Heartbeat {
        id: node(id),
        epoch: BROKER_EPOCH,
        metadata_offset: Offset(BROKER_EPOCH.0),
        want_fence: false,
        want_shut_down: false,
        offline_log_dirs: Vec::new(),
        cordoned_log_dirs: None,
        shutdown_is_known: false,
    }
}

fn alter_isr(now: Metadata, isr: Set) -> AlterPartition {
    let proposal = ProposedIsr {
        topic: TOPIC_ID,
        partition: INDEX,
        leader_epoch: LEADER_EPOCH,
        partition_epoch: PARTITION_EPOCH,
        isr: isr.iter().map(|id| (node(id), BROKER_EPOCH)).collect(),
        recovering: false,
    };
    let broker = node(now.leader.expect("a leader proposes"));
    AlterPartition { broker, broker_epoch: BROKER_EPOCH, partitions: vec![proposal] }
}

fn directory(id: Id, is_replaced: bool) -> Uuid {
    let base = if is_replaced { 1010 } else { 1000 };
    Uuid::from_u128(base + u128::from(id))
}

fn node(id: Id) -> NodeId {
    NodeId(id.into())
}

fn ids(brokers: impl Iterator<Item = Id>) -> Vec<NodeId> {
    brokers.map(node).collect()
}

fn set(nodes: &[NodeId]) -> Set {
    nodes.iter().map(|id| id.0 as Id).collect()
}
