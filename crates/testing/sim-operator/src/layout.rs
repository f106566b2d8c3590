//! The cluster that a script begins with: its nodes and their configuration. The script's first line describes it, such
//! as `cluster voter+broker voter+broker voter broker dynamic min.insync.replicas=2`.

use std::str::FromStr;

use anyhow::{Error, Result, bail, ensure};
use chronik_types::{NodeId, SortedMap};

use crate::dice::Dice;

/// The settings of every node, besides those that the site adds for its listeners, directories, registry and store.
/// Intervals are short, so that all periodic work happens within a round.
const COMMON: &[(&str, &str)] = &[
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("super.users", "User:ANONYMOUS;User:admin"),
    ("delegation.token.secret.key", "the operator at random"),
    ("broker.heartbeat.interval.ms", "1000"),
    ("broker.session.timeout.ms", "4000"),
    ("replica.lag.time.max.ms", "3000"),
    ("leader.imbalance.check.interval.seconds", "10"),
    ("quota.window.num", "2"),
    ("log.roll.ms", "3000"),
    ("log.index.interval.bytes", "256"),
    ("log.retention.check.interval.ms", "1000"),
    ("log.segment.delete.delay.ms", "1000"),
    ("log.cleaner.backoff.ms", "2000"),
    ("log.flush.offset.checkpoint.interval.ms", "3000"),
    ("offsets.topic.num.partitions", "1"),
    ("transaction.state.log.num.partitions", "1"),
    ("transaction.abort.timed.out.transaction.cleanup.interval.ms", "1000"),
    ("share.coordinator.state.topic.num.partitions", "1"),
    ("share.coordinator.cold.partition.snapshot.interval.ms", "5000"),
    ("share.coordinator.state.topic.prune.interval.ms", "5000"),
    ("group.share.initialize.retry.interval.ms", "3000"),
    ("group.share.min.record.lock.duration.ms", "1000"),
    ("group.share.record.lock.duration.ms", "3000"),
    ("group.initial.rebalance.delay.ms", "0"),
    ("group.streams.initial.rebalance.delay.ms", "0"),
    ("rlmm.config.remote.log.metadata.topic.num.partitions", "1"),
    ("remote.log.manager.task.interval.ms", "1000"),
    ("remote.log.manager.task.retry.backoff.ms", "200"),
    ("remote.log.manager.task.retry.backoff.max.ms", "2000"),
    ("chronik.tier.settle.ms", "4000"),
    ("chronik.tier.replace.delay.ms", "4000"),
    ("chronik.tier.save.interval.ms", "3000"),
];

/// Settings that each cluster has with a probability of one half.
const VARIED: &[&str] = &[
    "chronik.journal.bytes=32768",
    "chronik.tier.merge.bytes=4096",
    "chronik.tier.upload.interval.ms=1500",
    "metadata.log.max.record.bytes.between.snapshots=5000",
    "auto.create.topics.enable=false",
    "chronik.schedule.buffer.bytes=1000",
    "broker.rack=a,b,c",
    "replica.selector.class=org.apache.kafka.common.replica.RackAwareReplicaSelector chronik.client.racks=127.0.0.1=a",
];

/// The settings for automatic balancing, which some small clusters and most large ones have.
const AUTO: &str = "chronik.balance=auto chronik.balance.window.ms=4000 chronik.balance.heal.delay.ms=3000 \
                    chronik.balance.min.bytes.per.second=100";

/// The roles of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Roles {
    pub is_broker: bool,
    pub is_controller: bool,
    /// Whether the node is one of the initial voters.
    pub votes: bool,
}

/// A cluster to be built.
#[derive(Clone, Debug)]
pub struct Layout {
    pub nodes: SortedMap<NodeId, Roles>,
    /// Whether the voters are stored in the metadata log (KIP-853), and not in the config file.
    pub is_dynamic: bool,
    /// The settings that the config files of all nodes share.
    pub file: SortedMap<String, String>,
}

impl Layout {
    /// Returns the script line for a random cluster, whose node count is picked from `counts`.
    pub(crate) fn draw(dice: &mut Dice, counts: &[usize]) -> String {
        let count = dice.pick(counts);
        let is_dynamic = dice.chance(50);
        let voters = if count >= 3 && dice.chance(60) { 3 } else { 1 };
        let is_apart = count > voters + 1 && dice.chance(50);
        let mut words = vec!["cluster"];
        words.extend((0..count).map(|at| match (at < voters, is_apart) {
            (true, true) => "voter",
            (true, false) => "voter+broker",
            (false, false) if is_dynamic && dice.chance(40) => "controller+broker",
            (false, _) => "broker",
        }));
        words.extend(is_dynamic.then_some("dynamic"));
        words.extend(VARIED.iter().filter(|_| dice.chance(50)));
        words.extend((count > 1 && dice.chance(if count > 3 { 80 } else { 40 })).then_some(AUTO));
        words.join(" ")
    }

    /// The ids of the brokers.
    pub fn brokers(&self) -> Vec<NodeId> {
        self.nodes.iter().filter(|(_, roles)| roles.is_broker).map(|(id, _)| *id).collect()
    }
}

/// Returns a node's copy of the shared settings. The racks in `broker.rack=a,b,c` are assigned round-robin.
pub fn file_of(node: NodeId, common: &SortedMap<String, String>) -> SortedMap<String, String> {
    let mut file = common.clone();
    if let Some(racks) = file.get_mut("broker.rack") {
        *racks = racks.split(',').cycle().nth(node.0 as usize - 1).unwrap_or_default().into();
    }
    file
}

impl FromStr for Layout {
    type Err = Error;

    fn from_str(line: &str) -> Result<Layout> {
        let mut words = line.split_whitespace();
        ensure!(words.next() == Some("cluster"), "a script begins with `cluster` and the nodes' roles");
        let file = COMMON.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect();
        let mut layout = Layout { nodes: SortedMap::new(), is_dynamic: false, file };
        for word in words {
            if let Some((key, value)) = word.split_once('=') {
                layout.file.insert(key.to_owned(), value.to_owned());
            } else if word == "dynamic" {
                layout.is_dynamic = true;
            } else if ["voter", "broker", "voter+broker", "controller+broker"].contains(&word) {
                let roles = Roles {
                    is_broker: word.ends_with("broker"),
                    is_controller: word != "broker",
                    votes: word.starts_with("voter"),
                };
                layout.nodes.insert(NodeId(layout.nodes.len() as i32 + 1), roles);
            } else {
                bail!("{word} is no role, no setting and not `dynamic`");
            }
        }
        let copies = layout.brokers().len().min(3);
        for (key, value) in [
            ("default.replication.factor", copies),
            ("offsets.topic.replication.factor", copies),
            ("transaction.state.log.replication.factor", copies),
            ("share.coordinator.state.topic.replication.factor", copies),
            ("rlmm.config.remote.log.metadata.topic.replication.factor", copies),
            ("transaction.state.log.min.isr", copies.div_ceil(2)),
            ("share.coordinator.state.topic.min.isr", copies.div_ceil(2)),
            ("rlmm.config.remote.log.metadata.topic.min.isr", copies.div_ceil(2)),
        ] {
            layout.file.entry(key.to_owned()).or_insert(value.to_string());
        }
        Ok(layout)
    }
}
