//! Broker events that take several steps: they end as one batch would, and the next controller can finish them.

use crate::support::*;
use chronik_metadata::cluster::*;
use chronik_metadata::records::Change;
use chronik_metadata::why::{BrokerEvent, Cause, Place, Why};
use chronik_types::{Millis, NodeId, PartitionIndex};
use uuid::Uuid;

const STEP: usize = 4;
const SECOND_DIRECTORY: Uuid = Uuid::from_u128(777);

/// Three brokers, with topics of one, two and three replicas. Broker 1 has a second, empty directory.
fn cluster(version: MetadataVersion) -> Cluster {
    let mut cluster = Cluster::at(version, 3);
    cluster.ask(create(vec![topic("one", 15, 1), topic("two", 15, 2), topic("three", 70, 3)]));
    cluster
        .ask(RegisterBroker { log_dirs: vec![directory(1), SECOND_DIRECTORY], ..registration(1) })
        .unwrap();
    cluster
}

/// Each event of broker 1, with the cluster before it.
fn events() -> Vec<(Cluster, Command)> {
    let mut events = Vec::new();
    for version in [MetadataVersion::MIN, MetadataVersion::LATEST] {
        let one = cluster(version).epoch(1);
        let two = cluster(version).epoch(2);
        let restart =
            RegisterBroker { incarnation: Uuid::from_u128(9), session_is_valid: false, ..registration(1) };
        let mut commands: Vec<Command> = vec![
            FenceBrokers::one(NodeId(1), one).into(),
            FenceBrokers { brokers: vec![(NodeId(1), one), (NodeId(2), two)] }.into(),
            Heartbeat { want_fence: true, ..heartbeat(1, one) }.into(),
            Heartbeat { want_shut_down: true, ..heartbeat(1, one) }.into(),
            RegisterBroker { previous_epoch: one, ..restart.clone() }.into(),
            restart.into(),
            UnregisterBroker { id: NodeId(1) }.into(),
        ];
        if version.has_directories() {
            commands.push(Heartbeat { offline_log_dirs: vec![directory(1)], ..heartbeat(1, one) }.into());
        }
        events.extend(commands.into_iter().map(|command| (cluster(version), command)));
        let mut fenced = cluster(version);
        fenced.ask(FenceBrokers::one(NodeId(1), one)).unwrap();
        events.push((fenced, heartbeat(1, one).into()));
    }
    events
}

fn assert_leaders_are_unfenced(state: &ClusterState) {
    for broker in state.brokers().filter(|broker| broker.fenced) {
        assert!(!state.leads(broker.id), "{} is fenced and leads", broker.id);
    }
}

#[test]
fn steps_are_bounded_move_leaders_first_and_end_as_one_batch_does() {
    for (before, command) in events() {
        let mut whole = before.succeeded(STEP_PARTITIONS);
        assert_eq!(whole.decide(command.clone()).len(), 1);
        let mut stepped = before.succeeded(STEP);
        let batches = stepped.decide(command.clone());
        assert!(batches.len() > 1, "{command:?}");
        assert!(stepped.state().topics().eq(whole.state().topics()), "{command:?}");
        assert_eq!(stepped.leader.end(), whole.leader.end(), "no partition changes twice");
        let mut state = before.state().clone();
        let mut moves_leader = Vec::new();
        for batch in &batches {
            let keys: Vec<PartitionKey> = batch.changes.iter().filter_map(Change::partition).collect();
            assert!(keys.len() <= STEP);
            let leader =
                |state: &ClusterState, (id, index)| state.topic(id).unwrap().partition(index).unwrap().leader;
            moves_leader.push(
                keys.iter().filter(|key| leader(&state, **key) != leader(whole.state(), **key)).count(),
            );
            batch.changes.iter().for_each(|change| state.apply(change));
            assert_leaders_are_unfenced(&state);
        }
        assert!(moves_leader.iter().skip_while(|count| **count == STEP).skip(1).all(|count| *count == 0));
    }
}

#[test]
fn internal_and_small_topics_are_changed_in_the_first_step() {
    let mut cluster = Cluster::of(3);
    let large = (0..20).map(|number| topic(&format!("large-{number}"), 60, 3));
    let urgent = [topic("__consumer_offsets", 50, 3), topic("small", 2, 3)];
    cluster.ask(create(large.chain(urgent).collect()));
    let mut cluster = cluster.succeeded(512);
    let first = cluster.decide(FenceBrokers::one(NodeId(1), cluster.epoch(1)).into()).remove(0);
    let name = |(id, _)| &*cluster.state().topic(id).unwrap().name;
    let names = first.changes.iter().filter_map(Change::partition).map(name);
    assert_eq!(names.take_while(|name| !name.starts_with("large")).count(), 52);
}

#[test]
fn the_next_controller_finishes_after_any_step() {
    for (before, command) in events() {
        let mut whole = before.succeeded(STEP_PARTITIONS);
        whole.decide(command.clone());
        let leaders = |cluster: &Cluster| -> Vec<NodeId> {
            cluster.state().topics().flat_map(|topic| topic.partitions.values()).map(|it| it.leader).collect()
        };
        let mut failing = before.succeeded(STEP);
        failing.leader.submit(Millis(1), command.clone(), ());
        while failing.leader.is_busy() {
            // The broker repeats its request, or the new controller finds it dead as well.
            let mut next = failing.succeeded(STEP);
            next.decide(command.clone());
            next.decide(ElectLeaderless { broker: NodeId(1) }.into());
            assert_eq!(leaders(&next), leaders(&whole), "{command:?}");
            assert_leaders_are_unfenced(next.state());
            if matches!(command, Command::FenceBrokers(_)) {
                let mut alive = failing.succeeded(STEP);
                alive.decide(ElectLeaderless { broker: NodeId(1) }.into());
                alive.decide(ElectLeaderless { broker: NodeId(2) }.into());
                assert_eq!(alive.state().leaderless_count(), 0);
            }
            failing.leader.resume(Millis(1));
        }
    }
}

#[test]
fn a_broker_that_is_half_fenced_is_elected_only_by_its_own_heartbeat() {
    let mut failing = cluster(MetadataVersion::LATEST).succeeded(STEP);
    let brokers = vec![(NodeId(1), failing.epoch(1)), (NodeId(2), failing.epoch(2))];
    failing.leader.submit(Millis(1), FenceBrokers { brokers }.into(), ());
    let mut most_leaderless = 0;
    while failing.leader.is_busy() {
        let mut next = failing.succeeded(STEP);
        most_leaderless = most_leaderless.max(next.state().leaderless_count());
        assert!(next.decide(ElectLeaderless { broker: NodeId(3) }.into()).is_empty());
        next.decide(ElectLeaderless { broker: NodeId(2) }.into());
        assert_eq!(next.state().load_of(NodeId(1)).led, failing.state().load_of(NodeId(1)).led);
        failing.leader.resume(Millis(1));
    }
    assert!(most_leaderless > 0);
}

#[test]
fn only_what_changes_nothing_is_answered_between_steps() {
    let mut cluster = cluster(MetadataVersion::LATEST).succeeded(STEP);
    let one = cluster.epoch(1);
    let two = cluster.epoch(2);
    cluster.leader.submit(Millis(1), FenceBrokers::one(NodeId(1), one).into(), ());
    let end = cluster.leader.end();
    assert!(cluster.leader.submit_read(Millis(1), heartbeat(2, two).into(), ()));
    assert!(!cluster.leader.submit_read(
        Millis(1),
        Heartbeat { want_fence: true, ..heartbeat(2, two) }.into(),
        ()
    ));
    assert_eq!((cluster.leader.end(), cluster.leader.ready().len()), (end, 0));
    assert_eq!(cluster.leader.committed(end).len(), 1);
    assert_eq!(cluster.leader.resign().len(), 1, "the caller of the unfinished command");
}

#[test]
fn the_history_finds_the_event_in_another_step() {
    let mut cluster = Cluster::of(1);
    let epoch = cluster.epoch(1);
    let mut log = cluster.decide(create(vec![topic("t", STEP_PARTITIONS as i32 + 1, 1)]).into());
    log.extend(cluster.decide(FenceBrokers::one(NodeId(1), epoch).into()));
    log.extend(cluster.decide(heartbeat(1, epoch).into()));
    assert_eq!(log.len(), 5);
    for index in [0, STEP_PARTITIONS as i32] {
        let mut why = Why::of("t", PartitionIndex(index));
        for batch in &log {
            for (at, change) in (0..).zip(&batch.changes) {
                let offset = batch.base_offset.plus(at);
                let epoch = batch.epoch;
                why.read(Place { offset, batch: batch.base_offset, epoch, timestamp: Millis(1) }, change);
            }
        }
        let causes: Vec<Cause> = why.finish().unwrap().steps.iter().map(|step| step.cause).collect();
        assert!(
            matches!(
                causes[1..],
                [Cause::Broker(BrokerEvent::Fenced(_), _), Cause::Broker(BrokerEvent::Unfenced(_), _)]
            ),
            "{causes:?}"
        );
    }
}
