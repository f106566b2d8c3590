//! The steps of automatic balancing do no harm, whatever a plan asks for and whatever happens meanwhile.

use chronik_config::AlterOp;
use chronik_metadata::cluster::*;
use chronik_types::{BrokerEpoch, ErrorCode, NodeId, PartitionIndex};

use crate::support::*;

/// Returns a cluster with one broker for each letter of `racks`, and one partition.
fn cluster(racks: &str, replicas: &[i32]) -> Cluster {
    let mut cluster = Cluster::of(0);
    for (id, rack) in (1..).zip(racks.chars()) {
        let epoch = cluster.ask(RegisterBroker { rack: Some(rack.to_string().into()), ..registration(id) });
        cluster.ask(heartbeat(id, epoch.unwrap())).unwrap();
    }
    let assignments = vec![(PartitionIndex(0), ids(replicas))];
    cluster.ask(create(vec![NewTopic { assignments, ..topic("t", -1, -1) }]));
    cluster.ask(setting("chronik.balance", "auto"));
    cluster
}

fn ids(ids: &[i32]) -> Vec<NodeId> {
    ids.iter().copied().map(NodeId).collect()
}

pub fn setting(key: &str, value: &str) -> AlterConfigs {
    let resources = vec![(ConfigResource::all_brokers(), vec![(name(key), AlterOp::Set, Some(name(value)))])];
    AlterConfigs { principal: None, resources, validate_only: false }
}

pub fn step(cluster: &Cluster, action: BalanceAction, reason: &str) -> Balance {
    let key = (cluster.state().topic_id("t").unwrap(), PartitionIndex(0));
    Balance([(key, BalanceStep { action, reason: name(reason) })].into())
}

pub fn swap(from: i32, to: i32) -> BalanceAction {
    BalanceAction::Swap(Swap { from: NodeId(from), to: NodeId(to) })
}

/// Returns whether the step was taken.
fn take(cluster: &mut Cluster, action: BalanceAction) -> bool {
    let before = cluster.partition("t", 0);
    cluster.ask(step(cluster, action, "a reason"));
    cluster.partition("t", 0) != before
}

fn fence(cluster: &mut Cluster, id: i32) {
    cluster.ask(FenceBrokers::one(NodeId(id), cluster.epoch(id))).unwrap();
}

fn reassign(cluster: &mut Cluster, replicas: Option<&[i32]>) {
    let topics = vec![(name("t"), vec![(PartitionIndex(0), replicas.map(ids))])];
    cluster.ask(AlterPartitionReassignments {
        principal: None,
        topics,
        allow_replication_factor_change: false,
    });
}

pub fn proposal(cluster: &Cluster, isr: &[i32]) -> AlterPartition {
    let now = cluster.partition("t", 0);
    let proposal = ProposedIsr {
        topic: cluster.state().topic_id("t").unwrap(),
        partition: PartitionIndex(0),
        leader_epoch: now.leader_epoch,
        partition_epoch: now.partition_epoch,
        isr: isr.iter().map(|node| (NodeId(*node), BrokerEpoch(-1))).collect(),
        recovering: false,
    };
    AlterPartition {
        broker: now.leader,
        broker_epoch: cluster.epoch(now.leader.0),
        partitions: vec![proposal],
    }
}

#[test]
fn a_harmful_or_stale_step_is_skipped() {
    let fresh = || cluster("abcab", &[1, 2, 3]);
    assert!(take(&mut fresh(), swap(1, 4)));
    for action in [
        swap(3, 4),
        swap(5, 4),
        swap(1, 2),
        swap(1, 9),
        BalanceAction::Lead(NodeId(4)),
        BalanceAction::Cancel,
    ] {
        assert!(!take(&mut fresh(), action), "{action:?}");
    }
    for (key, value) in
        [("chronik.balance", "advise"), ("chronik.balance.exclude", "x,?"), ("min.insync.replicas", "4")]
    {
        let mut cluster = fresh();
        cluster.ask(setting(key, value));
        assert!(!take(&mut cluster, swap(1, 4)), "{key}");
    }
    let mut cluster = fresh();
    fence(&mut cluster, 2);
    fence(&mut cluster, 4);
    assert!(!take(&mut cluster, swap(1, 4)) && !take(&mut cluster, BalanceAction::Lead(NodeId(2))));
}

#[test]
fn a_move_is_known_after_a_snapshot_and_is_cancelled_to_the_former_order() {
    let mut cluster = cluster("abca", &[1, 2, 3]);
    take(&mut cluster, swap(1, 4));
    let mut restored = ClusterState::default();
    for change in cluster.state().snapshot() {
        restored.apply(&chronik_metadata::records::Change::decode(&change.encode()).unwrap());
    }
    assert!(restored.reassigning().any(|(_, _, partition)| partition.automatic_swap().is_some()));
    assert!(take(&mut cluster, BalanceAction::Cancel));
    let now = cluster.partition("t", 0);
    assert_eq!((now.replicas.to_vec(), &*now.rare), (ids(&[1, 2, 3]), &RareLists::default()));
}

#[test]
fn an_operator_takes_a_move_over() {
    for target in [[1, 2, 4], [1, 2, 5]] {
        let mut cluster = cluster("abccc", &[1, 2, 3]);
        take(&mut cluster, swap(3, 4));
        reassign(&mut cluster, Some(&target));
        assert!(
            !take(&mut cluster, BalanceAction::Cancel) && !take(&mut cluster, BalanceAction::Lead(NodeId(2)))
        );
        reassign(&mut cluster, None);
        assert_eq!(cluster.partition("t", 0).replicas.to_vec(), ids(&[1, 2, 3]));
    }
}

#[test]
fn a_move_does_not_complete_once_that_would_cost_the_isr_a_rack() {
    let mut cluster = cluster("abba", &[1, 2, 3]);
    assert!(take(&mut cluster, swap(3, 4)));
    fence(&mut cluster, 2);
    let answer = cluster.ask(proposal(&cluster, &[1, 3, 4])).unwrap();
    assert_eq!(answer[0].result, Err(ErrorCode::IneligibleReplica));
}

#[test]
fn an_unfinished_copy_wins_no_unclean_election() {
    let mut cluster = cluster("aa", &[1]);
    cluster.ask(setting("unclean.leader.election.enable", "true"));
    assert!(take(&mut cluster, swap(1, 2)));
    fence(&mut cluster, 1);
    assert!(!cluster.partition("t", 0).has_leader());
}
