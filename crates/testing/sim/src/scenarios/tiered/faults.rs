//! The faults that are particular to tiered storage, mixed with those of the other scenarios.

use std::path::Path;
use std::time::Duration;

use anyhow::Result;
use chronik_broker::Inspection;
use chronik_log::disk::Disk;
use chronik_metadata::cluster::Partition;
use chronik_types::{NodeId, TopicId};

use super::Run;
use super::setup::DOOMED;
use crate::cluster::Cluster;
use crate::invariants::tiered::Case;
use crate::invariants::tiered::producers_go_on::{Committed, GAP_MAX};
use crate::journal;
use crate::node::{Death, SimNode};
use crate::plan::DATA;
use crate::store::Condition;

const MS: Duration = Duration::from_millis(1);
/// How long a fault waits for the state that it needs, before it is given up.
const WAIT_MAX: Duration = Duration::from_secs(4);
/// The store faults to choose from. `Lying` is the likeliest, because the brokers keep working while it lasts.
const CONDITIONS: [Condition; 8] = {
    use Condition::{Down, Hanging, Lying, Refusing, Slow};
    [Slow, Down, Refusing, Hanging, Lying, Lying, Lying, Lying]
};

impl Run {
    /// Makes only the object store fail, and checks that producers do not notice.
    pub(super) fn fail_the_store_alone(&mut self) -> Result<()> {
        let condition = self.cluster.world.pick(&CONDITIONS[..5]).unwrap_or_default();
        self.store.set_condition(condition, 2 * GAP_MAX);
        for _ in 0..2 {
            let before = Committed::of(&self.history);
            self.cluster.run_for(GAP_MAX)?;
            before.check(&self.history)?;
        }
        Ok(())
    }

    /// Injects faults for `duration`, and then repairs them all.
    pub(super) fn inject_faults(&mut self, duration: Duration) -> Result<()> {
        let world = self.cluster.world.clone();
        let end = world.now() + duration;
        let pause_max = [1500 * MS, 4000 * MS][world.below(2) as usize];
        while world.now() < end {
            self.cluster.run_for(world.duration(100 * MS, pause_max))?;
            match world.below(100) {
                0..=29 => {
                    let condition = world.pick(&CONDITIONS).unwrap_or_default();
                    self.store.set_condition(condition, world.duration(1000 * MS, duration));
                }
                30..=44 => self.crash_an_uploader()?,
                45..=51 => drop(self.replace_a_disk()?),
                52..=61 => self.delete_a_topic()?,
                _ => self.cluster.inject_random_fault()?,
            }
        }
        self.store.set_condition(Condition::Good, Duration::ZERO);
        self.cluster.heal()
    }

    /// Crashes a broker soon after it has begun an upload.
    fn crash_an_uploader(&mut self) -> Result<()> {
        let world = self.cluster.world.clone();
        let until = world.now() + 1000 * MS;
        let before = self.history.latest_upload();
        while world.now() < until && self.history.latest_upload() == before {
            self.cluster.step()?;
        }
        let Some((_, uploader)) = self.history.latest_upload() else { return Ok(()) };
        self.cluster.run_for(world.duration(MS, 100 * MS))?;
        self.cluster
            .crash_for_a_while(uploader, if world.chance(50) { Death::Killed } else { Death::PowerLoss });
        Ok(())
    }

    /// Gives a broker an empty disk, if others have all of its records. Returns that broker.
    pub(super) fn replace_a_disk(&mut self) -> Result<Option<NodeId>> {
        let cluster = &mut self.cluster;
        let mut brokers = cluster.plan.broker_ids();
        brokers.retain(|id| cluster.replicas_are(*id, |it| it.isr.iter().any(|other| other != id)));
        let Some(victim) = cluster.world.pick(&brokers) else { return Ok(None) };
        cluster.crash(victim, Death::Killed);
        // If the victim was among the last in sync, an election after another fault would wait for its old disk.
        let is_spare = |cluster: &Cluster| {
            cluster.down().contains(&victim)
                && cluster.replicas_are(victim, |it| it.has_leader() && !it.was_in_sync(victim))
        };
        cluster.run_until(cluster.world.now() + WAIT_MAX, is_spare)?;
        let is_replaced = is_spare(cluster);
        if is_replaced {
            journal::note(&format!("n{victim} gets an empty disk"));
            let disk = &cluster.nodes[&victim].disk;
            disk.clear_faults();
            disk.remove_dir_all(Path::new(DATA))?;
            disk.sync_dir(Path::new("/"))?;
            self.history.count(Case::DiskReplaced);
        }
        cluster.start(victim)?;
        Ok(is_replaced.then_some(victim))
    }

    /// Deletes the topic `DOOMED`, usually while its only replica is down, and creates it again.
    fn delete_a_topic(&mut self) -> Result<()> {
        let cluster = &mut self.cluster;
        let topic = self.topics.into_iter().find(|topic| topic.name == DOOMED);
        let (Some(topic), Some(id)) = (topic, cluster.topic_id(DOOMED)) else { return Ok(()) };
        let Some(partition) = cluster.partitions_of(DOOMED).pop() else { return Ok(()) };
        let is_leaderless =
            |cluster: &Cluster| cluster.partitions_of(DOOMED).iter().all(|it| !it.has_leader());
        if cluster.world.chance(70) {
            cluster.crash(partition.replicas[0], Death::Killed);
            cluster.run_until(cluster.world.now() + WAIT_MAX, is_leaderless)?;
        }
        if is_leaderless(cluster) {
            self.history.count(Case::Leaderless);
        }
        self.clients.run("c3", |here| async move {
            here.delete_topic(id).await;
            here.create_named_topic(&DOOMED.into(), 1, topic.replication_factor, &topic.configs()).await;
        });
        cluster.run_until(cluster.world.now() + WAIT_MAX, |cluster| cluster.topic_id(DOOMED) != Some(id))?;
        cluster.start(partition.replicas[0])
    }
}

impl Cluster {
    /// The id of a topic, in the newest image of any node.
    pub(super) fn topic_id(&self, name: &str) -> Option<TopicId> {
        let images = self.nodes.values().filter_map(SimNode::node).map(|node| node.inspect().image);
        images.max_by_key(|image| image.end)?.state.topic_named(name).map(|topic| topic.id)
    }

    /// Whether the controller is up, and a condition holds for all partitions that have a replica on a broker.
    fn replicas_are(&self, broker: NodeId, is_so: impl Fn(&Partition) -> bool) -> bool {
        let controller = self.nodes.values().find(|node| node.plan.is_controller && node.has_joined());
        controller.and_then(SimNode::node).is_some_and(|controller| {
            let Inspection { quorum, image } = controller.inspect();
            let partitions = image.state.topics().flat_map(|topic| topic.partitions.values());
            // The image must be current. A controller that has just started, or has a slow disk, may have decided more
            // than its image shows.
            image.end == quorum.log_end
                && partitions.filter(|partition| partition.replicas.contains(&broker)).all(is_so)
        })
    }
}
