//! Checks what `chronik.balance=auto` must do, and when it must do nothing. The seed chooses one of the [`STORIES`].
//!
//! Brokers 1 to 6 start with equal numbers of replicas: the even partitions are on the first three, and the odd ones on
//! the others. Broker 7 has never run. Nodes 8 to 10 are the controllers.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use chronik_admin::{Client, Owner};
use chronik_calls::balance::Status;
use chronik_calls::{DescribeBalancer, DescribeLoad};
use chronik_fakes::disk::{Failure, Fault};
use chronik_metadata::cluster::{ClusterState, Partition};
use chronik_types::{NodeId, PartitionIndex};
use chronik_wire::messages::CreateTopicsRequest;
use chronik_wire::messages::create_topics_request::{CreatableReplicaAssignment, CreatableTopic};
use uuid::Uuid;

use super::cluster::{SETTLE_MAX, is_fully_replicated};
use crate::clients::Clients;
use crate::clients::produce::TOPIC;
use crate::clients::records::Oracle;
use crate::cluster::{Cluster, Tally};
use crate::node::Death;
use crate::plan::{NodePlan, Plan};
use crate::tools::Tools;
use crate::world::World;

const PARTITIONS: i32 = 12;
/// The partitions that get records.
const HOT: [i32; 2] = [0, 2];
const WINDOW: Duration = Duration::from_secs(5);
const HEAL_DELAY: Duration = Duration::from_secs(6);
const THINK_TIME: Duration = Duration::from_millis(60);

type Story = fn(&mut Run) -> Result<()>;

type Settings = &'static [(&'static str, &'static str)];

/// These racks are assigned to the brokers round-robin.
const RACKS: Settings = &[("broker.rack", "a,b,c")];

/// Each story (a sequence of events and expectations), with the broker settings that it needs.
const STORIES: [(Settings, Story); 11] = [
    (RACKS, a_burst_moves_nothing_and_a_steady_load_comes_to_rest),
    (RACKS, one_lost_broker_is_healed_and_a_larger_outage_is_not),
    (RACKS, a_rolling_restart_is_waited_for),
    (RACKS, a_move_outlives_its_controller_and_is_cancelled_cleanly),
    (RACKS, a_filling_disk_is_relieved),
    (RACKS, a_new_broker_fills_unless_the_topic_is_excluded),
    (&[], a_broker_is_healed_without_racks),
    (&[("broker.rack", "a,b,c,d,e,f")], the_only_broker_of_a_rack_is_not_healed),
    (&[("log.segment.delete.delay.ms", "500")], a_full_disk_is_relieved),
    (&[("log.dirs", "/data,/second")], the_replicas_of_a_failed_disk_are_made_again),
    (&[], what_is_left_of_one_loss_does_not_block_the_next),
];

/// Runs the scenario.
///
/// # Errors
/// An invariant is violated, or the cluster does not do what the story expects.
pub fn run(world: &World, tally: &mut Tally) -> Result<Vec<String>> {
    let (settings, story) = STORIES[world.seed() as usize % STORIES.len()];
    let mut run = Run::start(world, settings)?;
    story(&mut run)?;
    run.stop_load()?;
    let reader = run.clients();
    for partition in HOT {
        run.records.judge(partition, &run.admin.block_on(reader.read_all(&run.records, partition)));
    }
    let cluster = run.tools.cluster();
    let counts = cluster.invariants.balancing.counts;
    *tally = cluster.tally.clone();
    tally.moves = counts.replicas + counts.healed;
    tally.records = run.records.acked_count() as u64;
    Ok(run.records.violations())
}

fn a_burst_moves_nothing_and_a_steady_load_comes_to_rest(run: &mut Run) -> Result<()> {
    run.expect_rest(WINDOW * 3 / 2)?;
    run.start_load();
    run.expect_rest(WINDOW / 4)?;
    run.stop_load()?;
    run.expect_rest(WINDOW * 3 / 2)?;
    ensure!(run.status()?.waits_because.is_none(), "the burst has met a balancer that waits");
    run.start_load();
    run.expect("the hot partitions are apart", are_apart)?;
    run.pass(WINDOW * 2)?;
    run.expect_rest(WINDOW * 3)
}

fn one_lost_broker_is_healed_and_a_larger_outage_is_not(run: &mut Run) -> Result<()> {
    run.write_some()?;
    run.kill(1);
    for (other, because) in [(4, "rack a"), (5, "2 of 6 brokers")] {
        run.kill(other);
        run.expect_no_healing(because)?;
        run.tools.cluster().start(NodeId(other))?;
    }
    run.expect("broker 4 has the replicas of broker 1", |state| {
        state.load_of(NodeId(1)).replicas == 0 && partitions(state).all(|it| it.isr.contains(&NodeId(4)))
    })
}

fn a_broker_is_healed_without_racks(run: &mut Run) -> Result<()> {
    run.write_some()?;
    run.kill(1);
    run.expect_rest(HEAL_DELAY)?;
    run.expect("broker 1 has no replicas", |state| state.load_of(NodeId(1)).replicas == 0)
}

fn the_only_broker_of_a_rack_is_not_healed(run: &mut Run) -> Result<()> {
    run.kill(1);
    run.expect_no_healing("rack a")
}

fn a_rolling_restart_is_waited_for(run: &mut Run) -> Result<()> {
    run.expect_rest(WINDOW)?;
    run.start_load();
    for id in 1..=4 {
        run.tools.cluster().stop(NodeId(id));
        run.expect_rest(WINDOW * 4 / 5)?;
    }
    run.expect("the hot partitions are apart", are_apart)
}

fn a_move_outlives_its_controller_and_is_cancelled_cleanly(run: &mut Run) -> Result<()> {
    run.write_some()?;
    run.set(Owner::Topic(TOPIC.into()), "leader.replication.throttled.replicas", "*")?;
    run.set(Owner::AllBrokers, "leader.replication.throttled.rate", "1")?;
    run.start_load();
    run.expect("a move has begun", |state| state.reassigning().next().is_some())?;
    let begun = run.status()?.moves;
    let controller = (8..=10).find(|id| run.tools.cluster().leads(NodeId(*id)));
    run.kill(controller.context("there is no controller")?);
    run.pass(WINDOW)?;
    let inherited = run.status()?.moves;
    ensure!(begun.first().is_some_and(|it| inherited.contains(it)), "{begun:?} have become {inherited:?}");

    run.set(Owner::AllBrokers, "chronik.balance", "off")?;
    run.pass(WINDOW / 3)?;
    ensure!(run.state().reassigning().next().is_none(), "a move goes on");
    ensure!(run.admin.ask(None, "the load", &DescribeLoad {})?.brokers.is_empty(), "brokers still report");

    run.set(Owner::AllBrokers, "chronik.balance", "auto")?;
    let cancelled = |cluster: &Cluster| cluster.invariants.balancing.counts.cancelled;
    let before = cancelled(&run.tools.cluster());
    run.tools.cluster().expect_within(SETTLE_MAX, "a stuck move is cancelled", |now| cancelled(now) > before)
}

fn a_filling_disk_is_relieved(run: &mut Run) -> Result<()> {
    run.set(Owner::AllBrokers, "chronik.balance.min.bytes.per.second", "1000000")?;
    run.start_load();
    run.expect_rest(WINDOW * 3)?;
    run.stop_load()?;
    let disk = run.tools.cluster().nodes[&NodeId(1)].disk.clone();
    // At first the broker makes room by itself, by freeing a file of its journal.
    for _ in 0..2 {
        disk.set_capacity(disk.used_bytes() * 100 / 82);
        run.pass(WINDOW / 4)?;
    }
    let held = |state: &ClusterState| hot(state).iter().filter(|it| it.replicas.contains(&NodeId(1))).count();
    run.expect("broker 1 has given up a large replica", |state| held(state) < HOT.len())?;
    // The moved replica's files are deleted only after a minute. The balancer must not move more in the meantime.
    run.pass(WINDOW * 2)?;
    ensure!(held(&run.state()) == 1, "the disk was relieved twice");
    Ok(())
}

fn a_full_disk_is_relieved(run: &mut Run) -> Result<()> {
    run.set(Owner::AllBrokers, "chronik.balance", "advise")?;
    run.set(Owner::AllBrokers, "chronik.balance.min.bytes.per.second", "1000000")?;
    run.start_load();
    run.pass(WINDOW * 2)?;
    let disk = run.tools.cluster().nodes[&NodeId(1)].disk.clone();
    // At first the broker makes room by itself, from its journal and its reserve.
    for _ in 0..4 {
        disk.set_capacity(disk.used_bytes());
        run.pass(WINDOW / 4)?;
    }
    run.expect("the disk is full", |state| !are_whole(state))?;
    run.set(Owner::AllBrokers, "chronik.balance", "auto")?;
    run.expect_whole_and_writable()
}

fn the_replicas_of_a_failed_disk_are_made_again(run: &mut Run) -> Result<()> {
    run.set(Owner::AllBrokers, "chronik.balance.min.bytes.per.second", "1000000")?;
    run.start_load();
    run.pass(WINDOW)?;
    let failure = Failure::Error(ErrorKind::Other);
    let fault = Fault { operation: None, path: "/second".to_owned(), after: 0, times: u64::MAX, failure };
    run.tools.cluster().nodes[&NodeId(1)].disk.inject(fault);
    run.expect("the disk has failed", |state| !are_whole(state))?;
    run.expect_rest(HEAL_DELAY * 3 / 4)?;
    run.expect_whole_and_writable()?;
    ensure!(partitions(&run.state()).any(|it| it.isr.contains(&NodeId(1))), "the other disk was emptied too");
    Ok(())
}

fn what_is_left_of_one_loss_does_not_block_the_next(run: &mut Run) -> Result<()> {
    run.set(Owner::AllBrokers, "chronik.balance.exclude", "pinned")?;
    create(&mut run.admin, "scratch", vec![vec![1]])?;
    create(&mut run.admin, "pinned", vec![vec![1, 3]])?;
    run.write_some()?;
    for id in [1, 2] {
        run.kill(id);
        run.expect("the broker is healed", |state| {
            state.partitions_of(NodeId(id)).all(|(topic, ..)| ["scratch", "pinned"].contains(&&*topic.name))
        })?;
    }
    Ok(())
}

fn a_new_broker_fills_unless_the_topic_is_excluded(run: &mut Run) -> Result<()> {
    run.write_some()?;
    run.set(Owner::AllBrokers, "chronik.balance.exclude", "ord*")?;
    run.tools.cluster().start(NodeId(7))?;
    run.expect_rest(WINDOW * 3)?;
    run.set(Owner::AllBrokers, "chronik.balance.exclude", "")?;
    run.expect("broker 7 has a third of its rack", |state| {
        partitions(state).filter(|it| it.isr.contains(&NodeId(7))).count() >= 4 && state.leads(NodeId(7))
    })?;
    run.pass(WINDOW)?;
    run.expect_rest(WINDOW * 2)
}

fn partitions(state: &ClusterState) -> impl Iterator<Item = &Partition> {
    state.topic_named(TOPIC).into_iter().flat_map(|topic| topic.partitions.values())
}

fn hot(state: &ClusterState) -> [&Partition; 2] {
    HOT.map(|index| partitions(state).nth(index as usize).expect("the topic exists"))
}

fn are_whole(state: &ClusterState) -> bool {
    partitions(state).all(|it| it.isr.len() == 3 && it.replicas.len() == 3)
}

/// Creates a topic whose partitions have these replicas.
fn create(admin: &mut Client, name: &str, lists: Vec<Vec<i32>>) -> Result<()> {
    let assignments = lists.into_iter().zip(0..).map(|(ids, index)| CreatableReplicaAssignment {
        partition_index: PartitionIndex(index),
        broker_ids: ids.into_iter().map(NodeId).collect(),
    });
    let topic = CreatableTopic {
        name: name.into(),
        num_partitions: -1,
        replication_factor: -1,
        assignments: assignments.collect(),
        ..Default::default()
    };
    admin.call_any(7, |_| CreateTopicsRequest { topics: vec![topic], ..Default::default() })?;
    Ok(())
}

fn are_apart(state: &ClusterState) -> bool {
    let [one, other] = hot(state);
    one.replicas.iter().all(|id| !other.replicas.contains(id))
}

struct Run {
    tools: Arc<Tools>,
    admin: Client,
    records: Oracle,
    producers: Option<Clients>,
}

impl Run {
    fn start(world: &World, own: Settings) -> Result<Run> {
        let node = |id| NodePlan {
            id: NodeId(id),
            is_broker: id <= 7,
            is_controller: id > 7,
            votes: id > 7,
            directory: Uuid::nil(),
        };
        let mut plan = Plan { nodes: (1..=10).map(node).collect(), ..Plan::separate_controller() };
        let settings = [
            ("chronik.balance", "auto"),
            ("chronik.balance.window.ms", &WINDOW.as_millis().to_string()),
            ("chronik.balance.heal.delay.ms", &HEAL_DELAY.as_millis().to_string()),
            ("chronik.balance.min.bytes.per.second", "1000"),
            ("replica.fetch.max.bytes", "1000"),
        ];
        plan.common.extend(settings.map(|(key, value)| (key.to_owned(), value.to_owned())));
        plan.common.extend(own.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())));
        let mut cluster = Cluster::new(world, plan)?;
        let spare = cluster.nodes.remove_entry(&NodeId(7));
        cluster.start_all()?;
        cluster.expect_within(SETTLE_MAX, "whole", is_fully_replicated)?;
        cluster.nodes.extend(spare);
        let tools = Tools::new(cluster);
        let mut admin = tools.client();
        let replicas = |index: i32| (0..3).map(|at| 1 + (index / 2 + at) % 3 + index % 2 * 3).collect();
        create(&mut admin, TOPIC, (0..PARTITIONS).map(replicas).collect())?;
        Ok(Run { tools, admin, records: Oracle::default(), producers: None })
    }

    fn clients(&self) -> Clients {
        let cluster = self.tools.cluster();
        let brokers = cluster.plan.brokers()[..6].to_vec();
        Clients::new(&cluster.world, &cluster.network, brokers, Vec::new()).with_pauses(THINK_TIME)
    }

    fn start_load(&mut self) {
        let mut producers = self.clients();
        for partition in HOT {
            producers.run("c1", |here| here.produce(self.records.clone(), partition));
        }
        self.producers = Some(producers);
    }

    fn stop_load(&mut self) -> Result<()> {
        let Some(producers) = self.producers.take() else { return Ok(()) };
        producers.stop();
        self.tools.cluster().expect_within(SETTLE_MAX, "producers have finished", |_| !producers.are_busy())
    }

    fn write_some(&mut self) -> Result<()> {
        self.start_load();
        self.expect_rest(WINDOW / 4)?;
        self.stop_load()
    }

    fn kill(&self, id: i32) {
        self.tools.cluster().crash(NodeId(id), Death::Killed);
    }

    fn set(&mut self, owner: Owner, key: &str, value: &str) -> Result<()> {
        Ok(self.admin.alter_settings(&[(owner, vec![(key.to_owned(), Some(value.to_owned()))])])?)
    }

    fn status(&mut self) -> Result<Status> {
        Ok(self.admin.retry(|admin| admin.ask(None, "the balancer", &DescribeBalancer {}))?)
    }

    fn state(&self) -> ClusterState {
        self.tools.cluster().invariants.balancing.state.clone()
    }

    fn pass(&self, time: Duration) -> Result<()> {
        self.tools.cluster().run_for(time)
    }

    fn expect(&self, what: &str, is_so: impl Fn(&ClusterState) -> bool) -> Result<()> {
        self.tools
            .cluster()
            .expect_within(WINDOW * 6, what, |cluster| is_so(&cluster.invariants.balancing.state))
    }

    fn expect_whole_and_writable(&self) -> Result<()> {
        self.expect("all partitions are whole", are_whole)?;
        let acked = self.records.acked_count();
        self.pass(WINDOW)?;
        ensure!(self.records.acked_count() > acked, "no record is acknowledged");
        self.expect("all partitions stay whole", are_whole)
    }

    fn expect_no_healing(&mut self, because: &str) -> Result<()> {
        self.expect_rest(HEAL_DELAY * 2)?;
        let waits = self.status()?.waits_because;
        ensure!(waits.as_ref().is_some_and(|it| it.contains(because)), "it waits because {waits:?}");
        Ok(())
    }

    /// Runs the cluster for `time`, and fails if the balancer moves anything.
    fn expect_rest(&self, time: Duration) -> Result<()> {
        let counts = || self.tools.cluster().invariants.balancing.counts;
        let before = counts();
        self.pass(time)?;
        let is_moving = partitions(&self.state()).any(Partition::is_reassigning);
        ensure!(counts() == before && !is_moving, "no rest: {before:?} has become {:?}", counts());
        Ok(())
    }
}
