//! The operator's actions. Each has a weight, a condition on the mirror's state, and steps that are separated by
//! semicolons.
//!
//! A step begins with the cluster that it is for: `source` or `copy`. The rest is a command, a request of
//! `chronik_sim_operator`, or a keyword of [`Operator::step`]. `{a|b}` is a random choice, and any other word in braces
//! is a placeholder that `Operator::value` fills in.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use chronik_admin::text::joined;
use chronik_config::MirrorState;
use chronik_types::{NodeId, PartitionIndex};

use super::Operator;
use crate::clients::mirror::{Kind, watch};
use crate::cluster::Repair;
use crate::invariants::mirror::{Side, TOPIC};
use crate::journal;
use crate::node::Death;
use crate::plan::{BROKER_PORT, LOGIN_PORT};
use crate::store::Condition;
use crate::tools::servers;
use crate::world::{CLIENTS, EPOCH_MS, World};

/// After this time the operator interrupts a command.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(3);
const FAULT: [Duration; 2] = [Duration::from_millis(200), Duration::from_secs(8)];
const COMPACTED: &str =
    "cleanup.policy=compact,delete delete.retention.ms=1500 min.cleanable.dirty.ratio=0.01";
const TIERED: &str = "remote.storage.enable=true local.retention.bytes=1200";
const SEGMENTS: &str = "internal.segment.bytes=1024";

type When = fn(MirrorState) -> bool;
const ALWAYS: When = |_| true;
const COPYING: When = MirrorState::is_read_only;
const STEADY: When =
    |state| matches!(state, MirrorState::Mirroring | MirrorState::Paused | MirrorState::Forwarding);
const ENDED: When = |state| !state.is_read_only();

const ACTIONS: &[(u64, When, &str)] = &[
    (8, ALWAYS, "{source|copy} fault"),
    (3, ALWAYS, "{source|copy} fault-at-leader"),
    (2, ALWAYS, "{source|copy} cut"),
    (1, ALWAYS, "{source|copy} store-fault"),
    (3, ALWAYS, "{source|copy|copy} move-one"),
    (2, ALWAYS, "{source|copy} reassign orders {partition} {brokers}"),
    (1, ALWAYS, "{source|copy} elect preferred orders"),
    (1, ALWAYS, "{source|copy} chronik topic alter orders --partitions {2|3}"),
    (
        2,
        ALWAYS,
        "{source|copy} chronik topic trim orders --before {offset} --partition {partition} --execute",
    ),
    (2, COPYING, "copy chronik topic trim orders --before {offset} --partition 0 --execute"),
    (1, ALWAYS, "{source|copy} chronik topic alter orders {compacted}"),
    (1, ALWAYS, "{source|copy|copy} chronik topic alter orders {tiered}"),
    (
        1,
        ALWAYS,
        "{source|copy} chronik topic alter orders --set \
         {min.insync.replicas=2|message.timestamp.type=LogAppendTime|compression.type=lz4}",
    ),
    // This action needs a steady state, because during or after a cut-over it would reopen the source to producers.
    (1, STEADY, "{source|copy} chronik topic alter orders --set max.message.bytes=5000"),
    (1, ALWAYS, "copy chronik mirror {list|describe m --partitions|check m|verify m --batches --wait 0s}"),
    (2, COPYING, "copy chronik mirror pause m"),
    (
        5,
        STEADY,
        "copy wait 1500; copy chronik mirror pause m; copy wait {absence}; copy chronik mirror resume m",
    ),
    (2, COPYING, "copy chronik mirror resume m"),
    (1, COPYING, "copy chronik mirror alter m --throttle {300|2000}"),
    // Make responses small and slow, with a backlog in several partitions, so that the mirror adds connections.
    (
        4,
        STEADY,
        "copy chronik mirror pause m; copy chronik mirror alter m --throttle 2000; copy wait 2500; source far; \
         copy chronik mirror resume m; copy wait 3000",
    ),
    (1, COPYING, "copy chronik mirror recover m --yes"),
    (4, STEADY, "copy chronik mirror forward m; copy move-all"),
    (
        3,
        STEADY,
        "copy chronik mirror forward m; copy move-all; copy wait 700; \
         copy chronik mirror cutover m --force --yes --exclude *:*",
    ),
    (1, STEADY, "copy chronik mirror cutover m --force --yes --exclude *:*"),
    (3, STEADY, "copy chronik mirror forward m; copy move-one; copy fault-while-fencing"),
    (1, COPYING, "copy chronik mirror stop m --yes; copy move-one"),
    (2, COPYING, "{source|copy} cut; copy wait 700; copy chronik mirror stop m --yes; copy move-one"),
    (2, COPYING, "source outage; copy chronik mirror stop m --yes; copy move-all"),
    (2, STEADY, "source elect-stale"),
    (1, STEADY, "source lose-writes"),
    (
        1,
        STEADY,
        "source lose-writes; copy chronik mirror pause m; copy wait 4000; copy chronik mirror resume m",
    ),
    (
        2,
        STEADY,
        "source chronik topic delete orders --execute; source chronik topic create orders {features}",
    ),
    (1, STEADY, "copy chronik topic delete orders --execute"),
    (12, ENDED, "source mirror"),
    (3, ENDED, "copy move-all"),
    (1, ENDED, "copy chronik mirror delete m"),
];

/// Returns the options with which a run creates its topic.
pub(super) fn features(world: &World) -> String {
    let settings = [(SEGMENTS, 100), (COMPACTED, 30), (TIERED, 15)];
    let settings = settings.into_iter().filter(|(_, percent)| world.chance(*percent));
    let settings = joined(settings.flat_map(|(all, _)| all.split(' ')), " --config ");
    format!("-p {} --config {settings}", 1 + world.below(2))
}

/// Draws the action weights of a run. Many are zero, so that the remaining actions coincide more often.
pub(super) fn weigh(world: &World) -> Vec<u64> {
    ACTIONS.iter().map(|(weight, ..)| weight * world.pick(&[0, 0, 1, 1, 1, 4]).unwrap_or(1)).collect()
}

impl Operator {
    pub(super) fn act_at_random(&mut self, weights: &[u64]) -> Result<()> {
        let Some(state) = self.state() else { return self.step("copy mirror").map(drop) };
        let possible = ACTIONS.iter().zip(weights).filter(|((_, when, _), _)| when(state));
        let all: Vec<_> =
            possible.flat_map(|((.., steps), weight)| (0..*weight).map(move |_| *steps)).collect();
        self.world
            .pick(&all)
            .into_iter()
            .flat_map(|steps| steps.split("; "))
            .try_for_each(|step| self.step(step).map(drop))
    }

    /// Carries out a step. Returns the outcome of its command.
    pub(super) fn step(&mut self, step: &str) -> Result<Result<()>> {
        let (role, rest) = step.split_once(' ').context("a step begins with a cluster")?;
        let side = if self.fill(0, role)? == "copy" { self.copy } else { 1 - self.copy };
        let line = self.fill(side, rest)?;
        journal::step(self.world.now(), CLIENTS);
        journal::note(&format!("> {side}: {line}"));
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["wait", millis] => self.sites.sleep(Duration::from_millis(millis.parse()?)),
            ["mirror"] => return self.mirror(side),
            ["move-one"] => self.move_apps(side, false),
            ["move-all"] => self.move_apps(side, true),
            ["fault"] => self.sites.clusters()[side].inject_random_fault()?,
            ["fault-at-leader"] => self.fault_at_leader(side),
            ["begin-cutover"] => self.begin_cutover(side),
            ["fault-while-fencing"] => self.fault_while_fencing(side)?,
            ["store-fault"] => {
                let condition =
                    self.world.pick(&[Condition::Down, Condition::Hanging]).unwrap_or(Condition::Down);
                self.sites.stores[side].set_condition(condition, self.world.duration(FAULT[0], FAULT[1]));
            }
            ["cut"] => self.cut(side),
            ["far"] => self.delay_traffic(side),
            ["outage"] => self.outage(side, self.world.duration(FAULT[0], FAULT[1])),
            ["lose-writes"] => self.lose_writes(side)?,
            ["elect-stale"] => self.elect_stale(side)?,
            _ => return Ok(self.command(side, &line, COMMAND_TIMEOUT)),
        }
        Ok(Ok(()))
    }

    /// Runs a command or sends a request. Records in the history which losses or truncations the command permits.
    fn command(&mut self, side: Side, line: &str, time_limit: Duration) -> Result<()> {
        {
            let history = &mut *self.sites.history.lock();
            history.starts_late |= line.contains("--from") && !line.contains("earliest");
            history.may_lose[side] |= line.contains("elect unclean");
            history.accepts_gaps |= line.contains("--accept-gaps");
            history.may_truncate[side] |= line.contains("--failback") || line.contains("mirror recover");
        }
        self.undo
            .extend(line.contains("--throttle").then_some("copy chronik mirror alter m --throttle 1000000"));
        let outcome = self.shells[side].run(line, time_limit);
        outcome.inspect_err(|error| journal::note(&format!("  error: {:.400}", format!("{error:#}"))))
    }

    fn fill(&self, side: Side, text: &str) -> Result<String> {
        let mut parts = text.split('{');
        let mut filled = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let (name, rest) = part.split_once('}').context("a brace is not closed")?;
            filled = filled + &self.value(side, name)? + rest;
        }
        Ok(filled.split_whitespace().collect::<Vec<_>>().join(" "))
    }

    fn value(&self, side: Side, name: &str) -> Result<String> {
        let world = &self.world;
        let set = |settings: &str, option: &str| {
            joined(settings.split(' ').map(|one| format!("{option} {one}")), " ")
        };
        let history = self.sites.history.lock();
        let partitions = history.topic(side).map_or(1, |topic| topic.partitions.len() as u64);
        Ok(match name {
            _ if name.contains('|') => {
                world.pick(&name.split('|').collect::<Vec<_>>()).unwrap_or_default().to_owned()
            }
            "partition" => world.below(partitions).to_string(),
            "offset" => {
                (1 + world.below(history.end(side, PartitionIndex(0)).0.max(1).unsigned_abs())).to_string()
            }
            "brokers" => {
                let mut brokers = self.sites.clusters()[side].plan.broker_ids();
                let count = brokers.len();
                brokers.rotate_left(world.below(count as u64) as usize);
                joined(&brokers[..=world.below(count as u64) as usize], ",")
            }
            // The cleaner needs this long to remove a tombstone.
            "absence" if self.features.contains("compact") => "12000".to_owned(),
            "absence" => "2000".to_owned(),
            "features" => self.features.clone(),
            "compacted" => set(COMPACTED, "--set"),
            "tiered" => set(TIERED, "--set"),
            "options" if world.chance(25) => set(&format!("{SEGMENTS} {TIERED}"), "--topic-config"),
            "options" => set(SEGMENTS, "--topic-config"),
            "source" => {
                let has_login = world.chance(30);
                let port = if has_login { LOGIN_PORT } else { BROKER_PORT };
                let login =
                    concat!(" --source-config ", env!("CARGO_MANIFEST_DIR"), "/files/source.properties");
                joined(servers(&self.sites.clusters()[1 - side], port), ",")
                    + if has_login { login } else { "" }
            }
            "from" if world.chance(75) => "earliest".to_owned(),
            "from" if world.chance(50) => "latest".to_owned(),
            "from" => format!("@{}", EPOCH_MS + world.below(world.now().as_millis() as u64) as i64),
            _ => bail!("an action has the unknown placeholder {name}"),
        })
    }

    /// Makes `side` mirror the other cluster. This is a failback if `side` already has the topic.
    fn mirror(&mut self, side: Side) -> Result<Result<()>> {
        if std::mem::replace(&mut self.copy, side) != side {
            self.has_begun = false;
            self.undo.clear();
            let apps = &mut self.apps.lock().apps;
            for app in apps.iter_mut().filter(|app| app.kind == Kind::Consumer(watch::FOLLOWED)) {
                app.side = 1 - side;
            }
        }
        if !self.sites.history.lock().has_mirror(side, "m") {
            self.step("copy chronik mirror create m --source {source} {options} --no-check").map(drop)?;
        }
        let exists = self.sites.history.lock().topic(side).is_some();
        let options = if exists { "--failback" } else { "--from {from}" };
        self.step(&format!("copy chronik mirror start m --topic {TOPIC} {options}"))
    }

    /// Moves one random application to the cluster `side`, or nearly all of them if `is_all` is set.
    fn move_apps(&mut self, side: Side, is_all: bool) {
        let is_copy = self.sites.history.lock().mirrored(side).is_some_and(|of| of.state.is_read_only());
        let apps = &mut self.apps.lock().apps;
        let chosen = self.world.below(apps.len() as u64) as usize;
        for (number, app) in apps.iter_mut().enumerate() {
            let moves = match app.kind {
                Kind::Consumer(watch::FOLLOWED) => is_all && !is_copy,
                // A transactional producer that moves to a read-only copy waits there for the cut-over.
                Kind::Transactional if is_all => !is_copy || self.world.chance(50),
                _ => is_all || number == chosen,
            };
            app.side = if moves { side } else { app.side };
        }
    }

    fn leader(&self, side: Side) -> Option<(NodeId, Vec<NodeId>)> {
        let topic = self.sites.history.lock().topic(side)?;
        let partition =
            topic.partition(PartitionIndex(self.world.below(topic.partitions.len() as u64) as i32))?;
        let followers = partition.replicas.iter().copied().filter(|id| *id != partition.leader).collect();
        (partition.leader != NodeId::NONE).then_some((partition.leader, followers))
    }

    fn fault_at_leader(&mut self, side: Side) {
        if let Some((leader, _)) = self.leader(side) {
            self.sites.clusters()[side].inject_fault_on(leader);
        }
    }

    /// Starts a cut-over and interrupts the command, so that the brokers finish it alone.
    fn begin_cutover(&mut self, side: Side) {
        let _ = self.command(
            side,
            "chronik mirror cutover m --force --yes --exclude *:*",
            Duration::from_millis(100),
        );
    }

    /// Begins a cut-over, and injects a fault into its last step.
    fn fault_while_fencing(&mut self, side: Side) -> Result<()> {
        self.begin_cutover(side);
        let until = self.world.now() + COMMAND_TIMEOUT;
        while self.state() == Some(MirrorState::Stopping) && self.world.now() < until {
            self.sites.sleep(Duration::from_millis(10));
        }
        self.sites.sleep(self.world.duration(Duration::from_millis(1), Duration::from_millis(300)));
        self.step("{source|copy} {fault|fault-at-leader|fault-at-leader|cut}").map(drop)
    }

    /// Cuts the network from one cluster to the other, and usually in the other direction too.
    fn cut(&mut self, side: Side) {
        let clusters = &mut *self.sites.clusters();
        let is_mutual = self.world.chance(70);
        for from in clusters[side].nodes.values().map(|node| &node.machine.host) {
            for to in clusters[1 - side].nodes.values().map(|node| &node.machine.host) {
                clusters[side].network.cut(from, to);
                if is_mutual {
                    clusters[side].network.cut(to, from);
                }
            }
        }
        clusters[side].tally.cuts += 1;
        clusters[side].later(FAULT[0], FAULT[1], Repair::Network);
    }

    /// Temporarily delays all traffic from the cluster `side` to the other one.
    fn delay_traffic(&mut self, side: Side) {
        let clusters = &mut *self.sites.clusters();
        for from in clusters[side].nodes.values().map(|node| &node.machine.host) {
            for to in clusters[1 - side].nodes.values().map(|node| &node.machine.host) {
                clusters[side].network.slow_down(from, to, Duration::from_millis(300));
            }
        }
        clusters[side].later(FAULT[1] / 2, FAULT[1], Repair::Network);
    }

    fn outage(&mut self, side: Side, duration: Duration) {
        let cluster = &mut self.sites.clusters()[side];
        for id in cluster.alive() {
            cluster.crash(id, Death::PowerLoss);
            cluster.repair_in(duration, Repair::Start(id));
        }
    }

    /// Relaxes `flush.messages` and cuts the power to all nodes, so that committed but unsynced records are lost.
    fn lose_writes(&mut self, side: Side) -> Result<()> {
        self.sites.history.lock().may_lose[side] = true;
        self.step("source chronik topic alter orders --set flush.messages=100000").map(drop)?;
        self.sites.sleep(Duration::from_millis(1500));
        self.outage(side, Duration::from_millis(100));
        Ok(())
    }

    /// Elects a replica that has missed the last records.
    fn elect_stale(&mut self, side: Side) -> Result<()> {
        let Some((leader, followers)) = self.leader(side).filter(|(_, followers)| !followers.is_empty())
        else {
            return self.lose_writes(side);
        };
        self.sites.history.lock().may_lose[side] = true;
        self.hold(side, &followers[..1])?;
        self.sites.sleep(Duration::from_millis(3500));
        self.hold(side, &[leader])?;
        self.sites.sleep(Duration::from_millis(3500));
        let _ = self.shells[side].run(&format!("elect unclean {TOPIC}"), COMMAND_TIMEOUT);
        self.hold(side, &[])
    }

    /// Kills nodes and keeps them down. Starts all others.
    pub(super) fn hold(&self, side: Side, ids: &[NodeId]) -> Result<()> {
        let cluster = &mut self.sites.clusters()[side];
        cluster.held = ids.iter().copied().collect();
        for id in ids {
            cluster.crash(*id, Death::Killed);
        }
        cluster.down().into_iter().try_for_each(|id| cluster.start(id))
    }
}
