//! A follower of a compacted topic returns over a slow link, after its leader has compacted what it missed. While it
//! catches up, the leader's disk dies and the election is unclean, or the follower itself fails, or it has no room.
//!
//! No key that the follower held may be lost. The follower may copy the whole log again only if it was down for longer
//! than `delete.retention.ms`, or a power loss has taken the evidence to the contrary. In the end it must have the same
//! keys as the leader.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use chronik_fakes::disk::{Failure, Fault, Operation};
use chronik_metadata::cluster::Partition;
use chronik_types::NodeId;
use chronik_types::marks::{self, Mark};

use super::absence::table_of;
use super::cluster::{SETTLE_MAX, is_fully_replicated};
use crate::clients::Clients;
use crate::clients::keyed::{Model, Table};
use crate::clients::produce::TOPIC;
use crate::cluster::{Cluster, Tally};
use crate::node::Death;
use crate::plan::{self, Plan};
use crate::world::World;

const MS: Duration = Duration::from_millis(1);
const CONTROLLER: NodeId = NodeId(1);
/// The number of distinct keys. It is large, so that most keys are written once and compaction leaves a long log.
const KEYS: Option<u64> = Some(250);

/// What happens while the follower catches up.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Story {
    /// The leader's disk dies.
    LeaderDies,
    /// The leader's disk dies while two followers, which left at different times, are catching up.
    LeaderOfTwoDies,
    /// The follower crashes, perhaps while it replaces its log.
    FollowerCrashes,
    /// The follower has no room for a second log, and another follower is in sync.
    NoRoom,
    /// The follower has no room, too few replicas are in sync, and the leader's disk dies.
    NoRoomAndLeaderDies,
}

const STORIES: [Story; 5] = [
    Story::LeaderDies,
    Story::FollowerCrashes,
    Story::NoRoom,
    Story::NoRoomAndLeaderDies,
    Story::LeaderOfTwoDies,
];

struct Run<'a> {
    cluster: &'a mut Cluster,
    clients: Clients,
    model: Model,
    story: Story,
    /// Whether the absence outlasts `delete.retention.ms`.
    is_long: bool,
}

/// Runs the scenario. The seed chooses the story.
///
/// # Errors
/// An invariant is violated, a key is lost or comes back, or the cluster does not settle.
pub fn run(world: &World, tally: &mut Tally) -> Result<Vec<String>> {
    let mut plan = Plan::separate_controller();
    for (key, value) in [
        ("log.cleaner.backoff.ms", "100"),
        ("log.segment.delete.delay.ms", "100"),
        ("replica.lag.time.max.ms", "600"),
        // A follower gets one batch for each round trip.
        ("replica.fetch.max.bytes", "100"),
        ("replica.fetch.response.max.bytes", "100"),
    ] {
        plan.common.insert(key.to_owned(), value.to_owned());
    }
    let mut cluster = Cluster::new(world, plan)?;
    let clients = Clients::new(world, &cluster.network, cluster.plan.brokers(), cluster.plan.controllers());
    let story = STORIES[world.seed() as usize % STORIES.len()];
    let is_long = world.chance(75);
    let found = Run { cluster: &mut cluster, clients, model: Model::default(), story, is_long }.tell();
    *tally = cluster.tally.clone();
    found.map(|()| Vec::new())
}

impl Run<'_> {
    fn tell(&mut self) -> Result<()> {
        let world = self.cluster.world.clone();
        let replaced_before = marks::hits(Mark::LogReplaced);
        self.create_topic()?;
        self.write(50, KEYS)?;
        self.cluster.run_for(2000 * MS)?;
        let Partition { leader, replicas, .. } = partition(self.cluster).context("the topic exists")?;
        let absent = if self.story == Story::LeaderOfTwoDies { 2 } else { 1 };
        let replicas: Vec<NodeId> =
            replicas.iter().copied().filter(|id| *id != leader).take(absent).collect();
        let follower = *replicas.last().context("there is a follower")?;
        let mut held = Table::new();
        let mut has_evidence = !self.is_long;
        for id in &replicas {
            held = self.model.table();
            has_evidence &= self.crash(*id, if world.chance(50) { Death::Killed } else { Death::PowerLoss });
            self.cluster.expect_within(SETTLE_MAX, "the follower is fenced", |it| !it.is_in_sync(*id))?;
            self.write(10, KEYS)?;
        }
        self.write(60, Some(2))?;
        if matches!(self.story, Story::NoRoom | Story::NoRoomAndLeaderDies) && self.is_long {
            self.leave_little_room(follower)?;
        }
        for id in &replicas {
            self.cluster.network.slow_down(&plan::host(leader), &plan::host(*id), 100 * MS);
            self.cluster.start(*id)?;
        }
        self.cluster.run_for(world.duration(1000 * MS, 6000 * MS))?;
        match self.story {
            Story::LeaderDies | Story::LeaderOfTwoDies | Story::NoRoomAndLeaderDies => {
                return self.lose_leader(leader, held);
            }
            Story::FollowerCrashes => self.crash_follower(follower)?,
            Story::NoRoom => {}
        }
        self.cluster.expect_within(SETTLE_MAX, "in sync again", is_fully_replicated)?;
        let found = self.table_on(follower)?;
        ensure!(
            found == self.model.table(),
            "n{follower} has other keys: {found:?}, not {:?}",
            self.model.table()
        );
        let has_replaced = marks::hits(Mark::LogReplaced) > replaced_before;
        ensure!(
            !(has_evidence && has_replaced),
            "n{follower} has copied its log again after a short absence"
        );
        Ok(())
    }

    /// Crashes a follower. Returns false if that has taken its `in-sync-checkpoint`, which is never synced.
    fn crash(&mut self, id: NodeId, death: Death) -> bool {
        let disk = self.cluster.nodes[&id].disk.clone();
        let path = Path::new(plan::DATA).join(format!("{TOPIC}-0/in-sync-checkpoint"));
        let before = disk.content(&path).ok();
        self.cluster.crash(id, death);
        disk.content(&path).ok() == before
    }

    fn create_topic(&mut self) -> Result<()> {
        let replicas = if matches!(self.story, Story::LeaderOfTwoDies | Story::NoRoom) { 3 } else { 2 };
        let configs = [
            ("cleanup.policy", "compact"),
            ("delete.retention.ms", if self.is_long { "100" } else { "86400000" }),
            ("min.cleanable.dirty.ratio", "0.01"),
            ("unclean.leader.election.enable", "true"),
            ("min.insync.replicas", "1"),
        ];
        self.cluster.start_all()?;
        self.cluster.expect_within(SETTLE_MAX, "whole", is_fully_replicated)?;
        let create = move |here: Clients| async move { here.create_topic_with(1, replicas, &configs).await };
        self.cluster.complete(&mut self.clients, create)
    }

    fn write(&mut self, batches: u64, keys_max: Option<u64>) -> Result<()> {
        let model = self.model.clone();
        self.cluster.complete(&mut self.clients, |here| here.write_keys(model, batches, keys_max))?;
        self.cluster.tally.records = self.model.end() as u64;
        Ok(())
    }

    /// Leaves the follower too little room for a second log.
    fn leave_little_room(&mut self, follower: NodeId) -> Result<()> {
        if self.story == Story::NoRoomAndLeaderDies {
            let raise = |here: Clients| async move {
                here.configure(2, &TOPIC.into(), &[("min.insync.replicas", "2")]).await;
            };
            self.cluster.complete(&mut self.clients, raise)?;
        }
        let disk = &self.cluster.nodes[&follower].disk;
        disk.set_capacity(disk.used_bytes() + 16_000);
        Ok(())
    }

    fn crash_follower(&mut self, follower: NodeId) -> Result<()> {
        let world = self.cluster.world.clone();
        if world.chance(70) {
            // The renames that replace a log happen in one step, so use a disk fault to cut the power between them.
            self.cluster.nodes[&follower].disk.inject(Fault {
                operation: Some(Operation::Rename),
                path: format!("{TOPIC}-0"),
                after: world.below(5),
                times: 1,
                failure: Failure::PowerOff,
            });
            let is_over =
                |cluster: &Cluster| cluster.nodes[&follower].disk.is_off() || is_fully_replicated(cluster);
            self.cluster.expect_within(SETTLE_MAX, "the follower has caught up", is_over)?;
            self.cluster.crash(follower, Death::PowerLoss);
            // If the node has already halted, the call above did nothing, so crash its disk explicitly.
            self.cluster.nodes[&follower].disk.crash();
        } else {
            self.cluster.crash(follower, Death::Killed);
        }
        self.cluster.start(follower)
    }

    /// Crashes the leader, and checks that the next leader has every key in `held` that has not been written since.
    fn lose_leader(&mut self, leader: NodeId, mut held: Table) -> Result<()> {
        self.cluster.invariants.ignores_replicas = true;
        self.cluster.crash(leader, Death::PowerLoss);
        let successor = |cluster: &Cluster| {
            partition(cluster).filter(|it| it.has_leader() && it.leader != leader).map(|it| it.leader)
        };
        self.cluster.expect_within(SETTLE_MAX, "another leader", |cluster| successor(cluster).is_some())?;
        self.cluster.run_for(2000 * MS)?;
        let elected = successor(self.cluster).context("the partition keeps its leader")?;
        let found = self.table_on(elected)?;
        let written = self.model.table();
        held.retain(|key, offset| written.get(key) == Some(offset) && found.get(key) != Some(offset));
        ensure!(held.is_empty(), "n{elected} leads without the keys {held:?}");
        Ok(())
    }

    fn table_on(&self, id: NodeId) -> Result<Table> {
        table_of(&*self.cluster.nodes[&id].node().context("the node runs")?)
    }
}

fn partition(cluster: &Cluster) -> Option<Partition> {
    let image = cluster.invariants.image_of(CONTROLLER)?;
    image.state.topic_named(TOPIC)?.partitions.values().next().cloned()
}
