//! Implements `Site` for a simulated cluster, so that the random operator can start, stop and damage its nodes.

use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result};
use chronik_admin::platform::Platform;
use chronik_client::Address;
use chronik_config::{Finding, Layers};
use chronik_config_loader::validate::validate;
use chronik_log::disk::Disk;
use chronik_runtime::store::Store;
use chronik_sim_operator::{Balanced, LOG_DIRS, Layout, PASSWORD, Site, User};
use chronik_types::{Millis, NodeId, SortedMap, SortedSet};
use futures_util::FutureExt;
use uuid::Uuid;

use super::backup::Backup;
use super::platform::SimPlatform;
use crate::cluster::{Cluster, Repair};
use crate::env::{Machine, SimEnv};
use crate::journal;
use crate::network::Network;
use crate::node::{Death, SimNode};
use crate::outside::Outside;
use crate::plan::{self, BROKER_PORT, CLUSTER_ID, CONTROLLER_PORT, DATA, LOGIN_PORT, NodePlan, Plan};
use crate::scenarios::lost_quorum::recover_quorum;
use crate::store::{Condition, SimStore};
use crate::tools::{Tools, lock, servers};
use crate::world::{CLIENTS, World};

pub(super) const DIRS: [&str; LOG_DIRS] = [DATA, "/second"];
const CLUSTER_IDS: [&str; 3] = [CLUSTER_ID, "dGhlLXNlY29uZC1zaXRlLg", "dGhlLXRoaXJkLXNpdGUuLg"];
const STORE: &str = "s3://bucket/sim";
const PROTOCOLS: &str = "PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT";
/// How long a node may take to stop, before it is killed as a supervisor would.
const STOP_MAX: Duration = Duration::from_secs(30);
const FAULT_MIN: Duration = Duration::from_millis(200);
const FAULT_MAX: Duration = Duration::from_secs(8);
const FAULTS: &[&str] = &[
    "crash",
    "power-loss",
    "blackout",
    "freeze",
    "partition",
    "bad-network",
    "resets",
    "clock",
    "disk-error",
    "disk-full",
    "slow-disk",
    "hanging-disk",
    "store-down",
    "store-hangs",
    "store-lies",
    "store-garbles",
];

pub(super) struct SimSite {
    tools: Arc<Tools>,
    store: SimStore,
    /// Every skew that a clock has had, at any site. The clients' skew is 0.
    skews_ms: Arc<Mutex<SortedSet<i64>>>,
    backup: Option<Backup>,
}

impl SimSite {
    pub(super) fn new(world: &World, layout: &Layout, beside: Option<&SimSite>) -> Result<SimSite> {
        let number = layout.brokers()[0].0 / 10;
        let users = [User::App.name(), User::Alice.name(), "mirror"]
            .map(|user| format!("user_{user}={PASSWORD}"))
            .join(" ");
        let mut common = layout.file.clone();
        for (key, value) in [
            ("cluster.id", CLUSTER_IDS[number as usize]),
            ("controller.listener.names", "CONTROLLER"),
            ("log.dirs", &DIRS.join(",")),
            ("listener.security.protocol.map", PROTOCOLS),
            ("sasl.enabled.mechanisms", "PLAIN"),
            ("listener.name.sasl_plaintext.plain.sasl.jaas.config", &format!("x required {users};")),
            ("chronik.registry.listener", "localhost:8081"),
            ("chronik.tier.url", STORE),
        ] {
            common.insert(key.to_owned(), value.to_owned());
        }
        let nodes = layout.nodes.iter().map(|(id, roles)| NodePlan {
            id: *id,
            is_broker: roles.is_broker,
            is_controller: roles.is_controller,
            votes: roles.votes,
            directory: Uuid::from_u128(u128::from(world.bits()) << 64 | u128::from(world.bits() | 1 << 63)),
        });
        let plan = Plan { nodes: nodes.collect(), is_dynamic: layout.is_dynamic, common };
        let store = SimStore::new(world);
        let network =
            beside.map_or_else(|| Network::new(world), |other| other.tools.cluster().network.clone());
        let cluster = build(world, network, plan, &store)?;
        let site = match beside {
            Some(other) => SimSite {
                tools: other.tools.beside(cluster),
                store,
                skews_ms: other.skews_ms.clone(),
                backup: None,
            },
            None => SimSite {
                tools: Tools::new(cluster),
                store,
                skews_ms: Arc::new(Mutex::new([0].into())),
                backup: None,
            },
        };
        site.note_skews();
        Ok(site)
    }

    fn note_skews(&self) {
        let cluster = self.tools.cluster();
        lock(&self.skews_ms)
            .extend(cluster.nodes.values().map(|node| node.machine.skew_ms.load(Ordering::Relaxed)));
    }
}

fn build(world: &World, network: Network, plan: Plan, store: &SimStore) -> Result<Cluster> {
    let mut cluster = Cluster::on(world, network, plan)?;
    cluster.invariants.ignores_replicas = true;
    cluster.held = cluster.nodes.keys().copied().collect();
    for node in cluster.nodes.values_mut() {
        node.machine.store = node.plan.is_broker.then(|| store.clone());
        node.machine.skew_ms.store(world.below(1000) as i64 - 500, Ordering::Relaxed);
        node.validate = Arc::new(|layers, _| validate(layers, &[]));
        node.reserve_bytes = 4096;
        node.open_files_max = [8, 1000][world.below(2) as usize];
    }
    Ok(cluster)
}

/// Returns the files and folders in a node's log directories.
pub(super) fn paths(node: &SimNode) -> Vec<PathBuf> {
    let mut paths = Vec::from(DIRS.map(PathBuf::from));
    let mut next = 0;
    while let Some(dir) = paths.get(next).cloned() {
        paths.extend(node.disk.list(&dir).unwrap_or_default().iter().map(|entry| dir.join(&entry.name)));
        next += 1;
    }
    paths.split_off(DIRS.len())
}

/// Unwinds with the violation if `outcome` is an error, which ends the run. `Site` methods use this to report one.
fn or_unwind(outcome: Result<()>) {
    if let Err(violation) = outcome {
        std::panic::resume_unwind(Box::new(format!("{violation:#}")));
    }
}

impl Site for SimSite {
    fn platform(&self, user: User) -> Arc<dyn Platform> {
        let cluster = self.tools.cluster();
        // Put the applications on the host c1, which network partitions affect.
        let machine = Machine::new(if user == User::App { "c1" } else { "c9" }.into(), 0);
        let env = SimEnv::new(cluster.network.clone(), cluster.world.clone(), CLIENTS, machine);
        let jaas = format!("x required username={} password={PASSWORD};", user.name());
        let outside = Outside { env, jaas: (user != User::Admin).then(|| jaas.into()) };
        Arc::new(SimPlatform { tools: Arc::clone(&self.tools), outside, store: self.store.clone(), user })
    }

    fn servers(&self, user: User) -> Vec<Address> {
        servers(&self.tools.cluster(), if user == User::Admin { BROKER_PORT } else { LOGIN_PORT })
    }

    fn variables(&self) -> SortedMap<String, String> {
        let common = [("$STORE", STORE), ("$LISTENER", "sasl_plaintext"), ("$PROTOCOLS", PROTOCOLS)];
        let mut variables = SortedMap::from(common.map(|(name, value)| (name.to_owned(), value.to_owned())));
        for (id, node) in &self.tools.cluster().nodes {
            variables
                .extend((1..).zip(DIRS).map(|(number, dir)| (format!("$DIR{number}_{id}"), dir.to_owned())));
            variables.insert(format!("$ENDPOINTS_{id}"), node.file["listeners"].clone());
            variables.insert(format!("$CONTROLLER_{id}"), format!("{}:{CONTROLLER_PORT}", plan::host(*id)));
        }
        variables
    }

    fn start(&mut self, id: NodeId, extra: &SortedMap<String, String>) -> Result<(), String> {
        let cluster = &mut *self.tools.cluster();
        let node = cluster.nodes.get_mut(&id).ok_or("there is no such node")?;
        let mut file = cluster.plan.configuration(&node.plan);
        file.extend(extra.clone());
        if let Some(fault) =
            validate(&Layers { file: &file, ..Layers::none() }, &[]).into_iter().find(Finding::is_fault)
        {
            return Err(fault.message);
        }
        node.file = file;
        cluster.held.remove(&id);
        cluster.start(id).map_err(|error| error.to_string())
    }

    fn stop(&mut self, id: NodeId, is_clean: bool) {
        let mut cluster = self.tools.cluster();
        cluster.held.insert(id);
        // A node that is still starting is killed at once.
        if is_clean && cluster.nodes[&id].has_joined() {
            cluster.set_paused(id, false);
            cluster.stop(id);
            let until = cluster.world.now() + STOP_MAX;
            while cluster.world.now() < until && cluster.nodes[&id].life.is_some() {
                drop(cluster);
                or_unwind(self.tools.step());
                cluster = self.tools.cluster();
            }
        }
        cluster.crash(id, Death::Killed);
    }

    fn wipe(&mut self, id: NodeId, first: usize) -> Vec<String> {
        let cluster = self.tools.cluster();
        let disk = &cluster.nodes[&id].disk;
        let ids = DIRS[first..].iter().map(Path::new).filter_map(|dir| {
            let properties = String::from_utf8(disk.content(&dir.join("meta.properties")).ok()?).ok()?;
            disk.remove_dir_all(dir)
                .and_then(|()| disk.sync_dir(Path::new("/")))
                .expect("the disk has no fault");
            properties.lines().find_map(|line| line.strip_prefix("directory.id=")).map(String::from)
        });
        ids.collect()
    }

    fn lose_cluster(&mut self) {
        let mut cluster = self.tools.cluster();
        for id in cluster.alive() {
            cluster.crash(id, Death::PowerLoss);
        }
        let mut plan = cluster.plan.clone();
        plan.common.insert("cluster.id".to_owned(), "cmVzdG9yZWQtY2x1c3Rlcg".to_owned());
        *cluster = build(&cluster.world, cluster.network.clone(), plan, &self.store)
            .expect("the plan has worked before");
        drop(cluster);
        self.note_skews();
    }

    fn back_up(&mut self) -> Result<()> {
        self.backup = Some(Backup::take(&self.tools.cluster())?);
        Ok(())
    }

    fn restore(&mut self) -> Result<()> {
        self.backup.as_ref().context("there is no backup")?.restore(&self.tools.cluster())
    }

    fn recover_quorum(&mut self, now: Millis) -> Result<()> {
        let backup = self.backup.as_ref().context("there is no backup")?;
        recover_quorum(&mut self.tools.cluster(), &backup.metadata, now)
    }

    fn faults(&self) -> &'static [&'static str] {
        FAULTS
    }

    fn inject(&mut self, fault: &str, id: NodeId) {
        let mut cluster = self.tools.cluster();
        let duration = cluster.world.duration(FAULT_MIN, FAULT_MAX);
        match fault {
            "crash" => cluster.crash_for_a_while(id, Death::Killed),
            "power-loss" => cluster.crash_for_a_while(id, Death::PowerLoss),
            "blackout" => {
                let alive = cluster.alive();
                cluster.many_lose_power(&alive);
            }
            "freeze" => {
                cluster.set_paused(id, true);
                cluster.repair_in(duration, Repair::Resume(id));
            }
            "partition" => cluster.partition(Some(id)),
            "cut-off" => {
                for theirs in self.tools.neighbours().into_iter().map(plan::host) {
                    for own in cluster.nodes.values().map(|node| &node.machine.host) {
                        cluster.network.cut(own, &theirs);
                        cluster.network.cut(&theirs, own);
                    }
                }
                cluster.repair_in(FAULT_MAX / 4 + duration, Repair::Network);
            }
            "bad-network" => cluster.change_conditions(),
            "resets" => drop(cluster.network.reset_some(50)),
            "clock" => cluster.move_clock(id),
            "disk-error" => cluster.inject_disk_fault(id),
            "disk-full" => cluster.fill_disk(id),
            "slow-disk" => cluster.slow_disk(id),
            "hanging-disk" => cluster.hang_disk(id, duration),
            "store-down" => self.store.set_condition(Condition::Down, duration),
            "store-hangs" => self.store.set_condition(Condition::Hanging, duration),
            "store-lies" => self.store.set_condition(Condition::Lying, duration),
            "store-garbles" => self.store.set_condition(Condition::Garbling, duration),
            other => panic!("there is no fault {other}"),
        }
        drop(cluster);
        self.note_skews();
    }

    fn clock_error_ms(&self) -> i64 {
        let skews_ms = lock(&self.skews_ms);
        skews_ms.last().zip(skews_ms.first()).map_or(0, |(most, least)| most - least)
    }

    fn move_clock(&mut self, id: NodeId, by_ms: i64) -> Result<()> {
        self.tools.cluster().nodes[&id].machine.skew_ms.fetch_add(by_ms, Ordering::Relaxed);
        Ok(())
    }

    fn heal(&mut self) {
        self.store.set_condition(Condition::Good, Duration::ZERO);
        or_unwind(self.tools.cluster().heal());
    }

    fn take_ends(&mut self) -> Vec<(NodeId, String)> {
        std::mem::take(&mut self.tools.cluster().ends)
    }

    fn metrics(&self) -> Vec<String> {
        self.tools
            .cluster()
            .nodes
            .values()
            .filter_map(SimNode::node)
            .map(|node| node.metrics_page())
            .collect()
    }

    fn file_names(&self) -> SortedSet<String> {
        let objects = self.store.objects.list("").now_or_never().and_then(Result::ok).unwrap_or_default();
        let mut names: SortedSet<String> =
            objects.iter().flat_map(|object| object.key.split('/')).map(String::from).collect();
        for node in self.tools.cluster().nodes.values() {
            names.extend(paths(node).iter().filter_map(|path| Some(path.file_name()?.to_str()?.to_owned())));
        }
        names
    }

    fn balanced(&self) -> Balanced {
        self.tools.cluster().invariants.balancing.counts
    }

    fn has_room(&self) -> bool {
        true
    }

    fn neighbour(&self, layout: &Layout) -> Result<Box<dyn Site>> {
        let world = self.tools.cluster().world.clone();
        Ok(Box::new(SimSite::new(&world, layout, Some(self))?))
    }

    fn rename(&mut self, node: NodeId, from: &Path, to: &Path) -> std::io::Result<()> {
        self.tools.cluster().nodes[&node].disk.rename(from, to)
    }

    fn set_aside(&self) -> Vec<Vec<u8>> {
        let mut files = Vec::new();
        for node in self.tools.cluster().nodes.values() {
            let aside =
                paths(node).into_iter().filter(|path| path.extension().is_some_and(|it| it == "truncated"));
            files.extend(aside.filter_map(|path| node.disk.content(&path).ok()));
        }
        files
    }

    fn objects(&self) -> Option<Arc<dyn Store>> {
        Some(Arc::new(self.store.objects.clone()))
    }

    fn note(&self, line: &str) {
        journal::step(self.tools.cluster().world.now(), CLIENTS);
        journal::note(line);
    }
}

impl Drop for SimSite {
    /// Ends all nodes and clients. The tasks and the world refer to each other, so this is needed to free the run's
    /// memory.
    fn drop(&mut self) {
        let mut cluster = self.tools.cluster();
        if !std::thread::panicking() {
            cluster.nodes.values_mut().for_each(|node| node.die(Death::Killed));
            cluster.world.end(CLIENTS);
        }
    }
}
