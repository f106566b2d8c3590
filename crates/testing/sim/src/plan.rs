//! The layout of a simulated cluster: its nodes, their roles in the quorum, and their configuration.

use std::time::Duration;

use chronik_broker::storage::InitialVoters;
use chronik_raft::{DirectoryId, Endpoints, KRaftVersionRange, ReplicaKey, Voter, VoterSet};
use chronik_types::{NodeId, SortedMap};
use uuid::Uuid;

use crate::client::Address;
use crate::network::Host;
use crate::world::World;

/// The port of the broker listener.
pub const BROKER_PORT: u16 = 9092;
/// The port of the controller listener.
pub const CONTROLLER_PORT: u16 = 9093;
/// The port of the SASL listener, which a broker has if `sasl.enabled.mechanisms` is set.
pub const LOGIN_PORT: u16 = 9094;
/// The cluster id of every simulation.
pub const CLUSTER_ID: &str = "c2ltdWxhdGVkY2x1c3Rlcg";
/// The log directory of every node.
pub const DATA: &str = "/data";

/// A node's identity and roles.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodePlan {
    /// The node id.
    pub id: NodeId,
    /// Whether `process.roles` includes `broker`.
    pub is_broker: bool,
    /// Whether `process.roles` includes `controller`.
    pub is_controller: bool,
    /// Whether the node is one of the initial voters.
    pub votes: bool,
    /// The directory id of the node's metadata log, for a dynamic quorum.
    pub directory: Uuid,
}

/// A cluster to be built.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The cluster's nodes.
    pub nodes: Vec<NodePlan>,
    /// Whether the voter set is stored in the metadata log (KIP-853) instead of the configuration.
    pub is_dynamic: bool,
    /// Configuration that all nodes have.
    pub common: SortedMap<String, String>,
}

/// The host of a node.
pub fn host(node: NodeId) -> Host {
    format!("n{node}").into()
}

/// A short `chronik.failure.timeout.ms`, with which a pause or a cut of a few seconds changes leaders.
pub const QUICK_FAILOVER: Duration = Duration::from_millis(1500);

/// Whether this seed's clusters have [`QUICK_FAILOVER`]. The other half of the seeds has the default.
pub fn has_quick_failover(world: &World) -> bool {
    world.seed().is_multiple_of(2)
}

impl Plan {
    /// Sets the failure timeout to [`QUICK_FAILOVER`], unless the plan has one.
    pub fn fail_over_quickly(&mut self) {
        let key = "chronik.failure.timeout.ms".to_owned();
        self.common.entry(key).or_insert_with(|| QUICK_FAILOVER.as_millis().to_string());
    }

    /// A cluster of one node, which formats its own directory when it first starts.
    pub fn single() -> Plan {
        let directory = Uuid::nil();
        let only = NodePlan { id: NodeId(1), is_broker: true, is_controller: true, votes: true, directory };
        Plan { nodes: vec![only], is_dynamic: true, common: common() }
    }

    /// Returns a random layout: 1 to 7 nodes, combined or separate roles, and a static or dynamic quorum.
    pub fn draw(world: &World) -> Plan {
        let count = 1 + world.below(7) as i32;
        let is_dynamic = world.chance(60);
        let is_apart = count >= 4 && world.chance(40);
        let voters = if is_apart {
            1 + 2 * world.below(2) as i32
        } else {
            1 + world.below(count.min(5) as u64) as i32
        };
        let node = |id: i32| NodePlan {
            id: NodeId(id),
            is_broker: !is_apart || id > voters,
            // In a dynamic quorum, further nodes may be controllers that can be added as voters.
            is_controller: id <= voters || (is_dynamic && !is_apart && world.chance(50)),
            votes: id <= voters,
            directory: Uuid::from_u128(u128::from(world.bits()) << 64 | u128::from(world.bits() | 1 << 63)),
        };
        let nodes = (1..=count).map(node).collect();
        let mut common = common();
        let snapshot_bytes = [500, 2_000, 20_000][world.below(3) as usize];
        // Vary the election timeouts relative to all other timeouts.
        let quick = 1 + 3 * world.below(2);
        let lag_ms = [600, 2_000, 30_000][world.below(3) as usize];
        for (key, value) in [
            ("controller.quorum.election.timeout.ms", 1000 / quick),
            ("controller.quorum.election.backoff.max.ms", 1000 / quick),
            ("controller.quorum.fetch.timeout.ms", 2000 / quick),
            ("replica.lag.time.max.ms", lag_ms),
            ("log.segment.delete.delay.ms", 500),
            ("internal.metadata.log.segment.bytes", if world.seed() % 3 == 1 { 4096 } else { 1 << 30 }),
            ("metadata.log.max.record.bytes.between.snapshots", snapshot_bytes),
            ("metadata.max.retention.bytes", if world.chance(70) { 4_000 } else { 100_000_000 }),
        ] {
            common.insert(key.to_owned(), value.to_string());
        }
        Plan { nodes, is_dynamic, common }
    }

    /// Like [`Plan::draw`], but with at least three voters and three brokers, so that any one node can fail.
    pub fn draw_redundant(world: &World) -> Plan {
        loop {
            let plan = Plan::draw(world);
            let voters = plan.nodes.iter().filter(|node| node.votes).count();
            if voters >= 3 && plan.brokers().len() >= 3 {
                return plan;
            }
        }
    }

    /// One controller, node 1, and three brokers: any broker can be down without stopping the quorum.
    pub fn separate_controller() -> Plan {
        let node = |id| NodePlan {
            id: NodeId(id),
            is_broker: id > 1,
            is_controller: id == 1,
            votes: id == 1,
            directory: Uuid::nil(),
        };
        Plan { nodes: (1..=4).map(node).collect(), is_dynamic: false, common: common() }
    }

    /// Three nodes, each a broker and a voter.
    pub fn combined() -> Plan {
        let node = |id| NodePlan {
            id: NodeId(id),
            is_broker: true,
            is_controller: true,
            votes: true,
            directory: Uuid::nil(),
        };
        Plan { nodes: (1..=3).map(node).collect(), is_dynamic: false, common: common() }
    }

    /// The ids of the brokers.
    pub fn broker_ids(&self) -> Vec<NodeId> {
        self.nodes.iter().filter(|node| node.is_broker).map(|node| node.id).collect()
    }

    /// Returns the addresses of the broker listeners.
    pub fn brokers(&self) -> Vec<Address> {
        let brokers = self.nodes.iter().filter(|node| node.is_broker);
        brokers.map(|node| Address { host: host(node.id), port: BROKER_PORT }).collect()
    }

    /// Returns the addresses of the controller listeners.
    pub fn controllers(&self) -> Vec<Address> {
        let controllers = self.nodes.iter().filter(|node| node.is_controller);
        controllers.map(|node| Address { host: host(node.id), port: CONTROLLER_PORT }).collect()
    }

    /// A node's configuration.
    pub fn configuration(&self, node: &NodePlan) -> SortedMap<String, String> {
        let mut file = chronik_sim_operator::file_of(node.id, &self.common);
        let name = host(node.id);
        let mut roles = Vec::new();
        let mut listeners = Vec::new();
        if node.is_broker {
            roles.push("broker");
            listeners.push(format!("PLAINTEXT://{name}:{BROKER_PORT}"));
            let has_login = file.contains_key("sasl.enabled.mechanisms");
            listeners.extend(has_login.then(|| format!("SASL_PLAINTEXT://{name}:{LOGIN_PORT}")));
        }
        if node.is_controller {
            roles.push("controller");
            listeners.push(format!("CONTROLLER://{name}:{CONTROLLER_PORT}"));
        }
        let voters = || self.nodes.iter().filter(|node| node.votes);
        let quorum = if self.is_dynamic {
            // The bootstrap servers must include every possible leader, or observers might not find it.
            let all = self.nodes.iter().filter(|node| node.is_controller);
            let servers: Vec<String> =
                all.map(|node| format!("{}:{CONTROLLER_PORT}", host(node.id))).collect();
            ("controller.quorum.bootstrap.servers", servers.join(","))
        } else {
            let all: Vec<String> =
                voters().map(|node| format!("{}@{}:{CONTROLLER_PORT}", node.id, host(node.id))).collect();
            ("controller.quorum.voters", all.join(","))
        };
        let own = [
            ("process.roles", roles.join(",")),
            ("node.id", node.id.to_string()),
            ("listeners", listeners.join(",")),
            (quorum.0, quorum.1),
        ];
        file.extend(own.map(|(key, value)| (key.to_owned(), value)));
        file
    }

    /// Returns the initial voters to format a node with, or `None` if it formats itself.
    pub fn initial_voters(&self, node: &NodePlan) -> Option<InitialVoters> {
        if !self.is_dynamic || !node.is_controller || node.directory.is_nil() {
            return None;
        }
        if !node.votes {
            return Some(InitialVoters::Elsewhere);
        }
        let voters = self.nodes.iter().filter(|node| node.votes).map(|node| Voter {
            key: ReplicaKey::new(node.id, DirectoryId(node.directory)),
            endpoints: Endpoints::one("CONTROLLER", host(node.id), CONTROLLER_PORT),
            versions: KRaftVersionRange { min: 0, max: 1 },
        });
        Some(InitialVoters::Controllers(VoterSet::new(voters)))
    }
}

fn common() -> SortedMap<String, String> {
    [
        ("cluster.id", CLUSTER_ID),
        ("controller.listener.names", "CONTROLLER"),
        ("log.dirs", DATA),
        ("broker.heartbeat.interval.ms", "500"),
        ("broker.session.timeout.ms", "3000"),
        ("chronik.journal.bytes", "32768"),
        ("log.index.interval.bytes", "256"),
        ("log.retention.check.interval.ms", "500"),
        ("log.flush.offset.checkpoint.interval.ms", "300"),
    ]
    .into_iter()
    .map(|(key, value)| (key.to_owned(), value.to_owned()))
    .collect()
}
