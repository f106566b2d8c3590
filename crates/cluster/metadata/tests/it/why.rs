//! Tests the partition history that is reconstructed from the metadata log.

use std::fmt::Write;

use crate::balance::{proposal, setting, step, swap};
use crate::support::*;
use chronik_config::AlterOp;
use chronik_metadata::cluster::*;
use chronik_metadata::leader::Batch;
use chronik_metadata::records::Change;
use chronik_metadata::why::{History, Place, Step, Why};
use chronik_types::{Millis, NodeId, Offset, PartitionIndex};
use expect_test::expect;
use uuid::Uuid;

/// A test cluster that records the batches of its log.
struct Recorder {
    cluster: Cluster,
    log: Vec<Batch<Change>>,
}

impl Recorder {
    fn ask<A: Ask>(&mut self, command: A) -> A::Answer {
        let batch = self.cluster.leader.submit(Millis(1000 + self.log.len() as i64), command.into(), ());
        self.log.extend(batch);
        let end = self.cluster.leader.end();
        A::answer(self.cluster.leader.committed(end).remove(0).1)
    }

    fn places(batch: &Batch<Change>) -> impl Iterator<Item = (Place, &Change)> {
        batch.changes.iter().enumerate().map(|(at, change)| {
            let offset = batch.base_offset.plus(at as i64);
            (Place { offset, batch: batch.base_offset, epoch: batch.epoch, timestamp: Millis(7) }, change)
        })
    }

    fn why(&self, index: i32) -> History {
        let mut why = Why::of("t", PartitionIndex(index));
        for (place, change) in self.log.iter().flat_map(Recorder::places) {
            why.read(place, change);
        }
        why.finish().unwrap()
    }

    fn restart(&mut self, id: i32) {
        let incarnation = Uuid::from_u128(500 + self.log.len() as u128);
        let previous_epoch = self.cluster.epoch(id);
        let again =
            RegisterBroker { incarnation, previous_epoch, session_is_valid: false, ..registration(id) };
        let epoch = self.ask(again).unwrap();
        self.ask(heartbeat(id, epoch)).unwrap();
    }

    fn propose(&mut self, isr: &[i32]) {
        self.ask(proposal(&self.cluster, isr)).unwrap();
    }

    fn fence(&mut self, id: i32) {
        let epoch = self.cluster.epoch(id);
        self.ask(FenceBrokers::one(NodeId(id), epoch)).unwrap();
    }
}

fn recorder() -> Recorder {
    let mut recorder = Recorder { cluster: Cluster::of(4), log: Vec::new() };
    let assignments = vec![(PartitionIndex(0), vec![NodeId(1), NodeId(2), NodeId(3)])];
    recorder.ask(create(vec![NewTopic { assignments, ..topic("t", -1, -1) }, topic("other", 3, 3)]));
    recorder
}

fn render(history: &History) -> String {
    let mut text = String::new();
    for step in &history.steps {
        write!(text, "{:3} {}", step.place.offset, step.explanation()).unwrap();
        if let Some(now) = &step.after {
            write!(text, ": leader={} isr={:?} replicas={:?}", now.leader, now.isr, now.replicas).unwrap();
        }
        text.push('\n');
    }
    let leader = history.now().map_or(NodeId::NONE, |now| now.leader);
    writeln!(text, "leader {leader} since {}", history.leading_since().place.offset).unwrap();
    text
}

#[test]
fn a_history_lists_each_change_with_its_cause() {
    let mut recorder = recorder();
    recorder.fence(1);
    recorder.restart(1);
    recorder.propose(&[1, 2, 3]);
    recorder.ask(BalanceLeaders);
    let epoch = recorder.cluster.epoch(1);
    recorder.ask(Heartbeat { want_shut_down: true, ..heartbeat(1, epoch) }).unwrap();
    recorder.propose(&[2]);
    recorder.fence(2);
    recorder.ask(ElectLeaders { election: Election::Unclean, partitions: None });
    recorder.restart(2);
    let moves = vec![(PartitionIndex(0), Some(vec![NodeId(4)]))];
    let reassign = AlterPartitionReassignments {
        principal: None,
        topics: vec![(name("t"), moves)],
        allow_replication_factor_change: true,
    };
    recorder.ask(reassign.clone());
    let cancelled = vec![(name("t"), vec![(PartitionIndex(0), None)])];
    recorder.ask(AlterPartitionReassignments { topics: cancelled, ..reassign.clone() });
    recorder.ask(reassign);
    recorder.propose(&[3, 4]);
    recorder.ask(UnregisterBroker { id: NodeId(4) }).unwrap();
    let operations = vec![(name("min.insync.replicas"), AlterOp::Set, Some(name("1")))];
    let resources = vec![(ConfigResource::topic("t"), operations)];
    recorder.ask(AlterConfigs { principal: None, resources, validate_only: false });
    recorder.ask(DeleteTopics { topics: vec![TopicRef::Name(name("t"))] });
    expect![[r#"
         18 created: leader=1 isr=[1, 2, 3] replicas=[1, 2, 3]
         25 broker 1 was fenced (offset 26): leader=2 isr=[2, 3] replicas=[1, 2, 3]
         29 leader 2 proposed a new ISR: leader=2 isr=[1, 2, 3] replicas=[1, 2, 3]
         30 preferred replica elected: leader=1 isr=[1, 2, 3] replicas=[1, 2, 3]
         32 broker 1 is shutting down (offset 31): leader=2 isr=[2, 3] replicas=[1, 2, 3]
         33 leader 2 proposed a new ISR: leader=2 isr=[2] replicas=[1, 2, 3]
         37 broker 2 was fenced (offset 38): leader=-1 isr=[] replicas=[1, 2, 3]
         39 unclean election: records may be lost: leader=3 isr=[3] replicas=[1, 2, 3]
         42 reassignment started: leader=3 isr=[3] replicas=[4, 1, 2, 3]
         43 reassignment cancelled: leader=3 isr=[3] replicas=[1, 2, 3]
         44 reassignment started: leader=3 isr=[3] replicas=[4, 1, 2, 3]
         45 reassignment completed: leader=4 isr=[4] replicas=[4]
         48 broker 4 was unregistered (offset 49): leader=-1 isr=[] replicas=[4]
         51 min.insync.replicas changed: leader=-1 isr=[] replicas=[4]
         52 min.insync.replicas changed: leader=-1 isr=[] replicas=[4]
         53 topic deleted
        leader -1 since 48
    "#]]
    .assert_eq(&render(&recorder.why(0)));
}

#[test]
fn an_unclean_election_is_reported_ahead_of_broker_events() {
    let mut recorder = recorder();
    let operations = vec![(name("unclean.leader.election.enable"), AlterOp::Set, Some(name("true")))];
    let resources = vec![(ConfigResource::topic("t"), operations)];
    recorder.ask(AlterConfigs { principal: None, resources, validate_only: false });
    recorder.propose(&[1]);
    recorder.fence(2);
    recorder.fence(3);
    recorder.fence(1);
    recorder.restart(3);
    recorder.propose(&[3]);
    recorder.restart(2);
    recorder.fence(3);
    expect![[r#"
         18 created: leader=1 isr=[1, 2, 3] replicas=[1, 2, 3]
         24 leader 1 proposed a new ISR: leader=1 isr=[1] replicas=[1, 2, 3]
         34 broker 1 was fenced (offset 35): leader=-1 isr=[] replicas=[1, 2, 3]
         38 unclean election: records may be lost: leader=3 isr=[3] replicas=[1, 2, 3]
         39 leader 3 proposed a new ISR: leader=3 isr=[3] replicas=[1, 2, 3]
         42 unclean election: records may be lost: leader=2 isr=[2] replicas=[1, 2, 3]
        leader 2 since 42
    "#]]
    .assert_eq(&render(&recorder.why(0)));
}

#[test]
fn a_history_starts_at_the_snapshot() {
    let mut recorder = recorder();
    recorder.fence(1);
    let snapshot = recorder.cluster.leader.machine().state().snapshot().collect::<Vec<_>>();
    let end = recorder.cluster.leader.end();
    let in_snapshot = Offset(end.0 - 1);
    let from = recorder.log.len();
    recorder.fence(2);
    let mut why = Why::of("t", PartitionIndex(0));
    let epoch = recorder.cluster.leader.epoch();
    let place = Place { offset: in_snapshot, batch: in_snapshot, epoch, timestamp: Millis(5) };
    for change in &snapshot {
        why.read_snapshot(place, change);
    }
    for (place, change) in recorder.log[from..].iter().flat_map(Recorder::places) {
        why.read(place, change);
    }
    expect![[r#"
         26 in the snapshot: leader=2 isr=[2, 3] replicas=[1, 2, 3]
         30 broker 2 was fenced (offset 31): leader=3 isr=[3] replicas=[1, 2, 3]
        leader 3 since 30
    "#]]
    .assert_eq(&render(&why.finish().unwrap()));
    assert_eq!(Why::of("nonesuch", PartitionIndex(0)).finish(), None);
}

/// The log of a real Kafka, with a crash in it.
#[test]
fn a_history_is_built_from_kafkas_log() {
    let mut why = Why::of("cfg", PartitionIndex(1));
    for (offset, line) in (0..).map(Offset).zip(include_str!("../fixtures/kafka-4.3.1-log.txt").lines()) {
        let hex = line.rsplit(' ').next().unwrap().as_bytes();
        let bytes = hex.chunks(2).map(|pair| u8::from_str_radix(str::from_utf8(pair).unwrap(), 16).unwrap());
        let change = Change::decode(&bytes.collect::<Vec<u8>>().into()).unwrap();
        // Where the batches of the crash, the registration and the unfencing start.
        let batch = [56, 62, 68, 69, 75].into_iter().rfind(|start| *start <= offset.0);
        let place = Place {
            offset,
            batch: Offset(batch.unwrap_or(0)),
            epoch: chronik_types::LeaderEpoch(1),
            timestamp: Millis(0),
        };
        why.read(place, &change);
    }
    expect![[r#"
         27 created: leader=1 isr=[1] replicas=[1]
         57 broker 1 was fenced (offset 61): leader=-1 isr=[] replicas=[1]
         63 broker 1 registered again (offset 67): leader=-1 isr=[] replicas=[1]
         71 broker 1 was unfenced (offset 69): leader=1 isr=[1] replicas=[1]
        leader 1 since 71
    "#]]
    .assert_eq(&render(&why.finish().unwrap()));
}

#[test]
fn automatic_moves_have_their_reasons() {
    let mut recorder = recorder();
    recorder.ask(setting("chronik.balance", "auto"));
    for (action, reason) in [
        (BalanceAction::Lead(NodeId(2)), "1 is hot"),
        (swap(1, 4), "1 is full"),
        (BalanceAction::Cancel, "it is stuck"),
        (swap(3, 4), "3 is full"),
    ] {
        recorder.ask(step(&recorder.cluster, action, reason));
    }
    recorder.propose(&[1, 2, 3, 4]);
    let explained: Vec<String> = recorder.why(0).steps.iter().map(Step::explanation).collect();
    let expected = [
        "created",
        "leadership moved automatically: 1 is hot",
        "reassignment started automatically: 1 is full",
        "reassignment cancelled automatically: it is stuck",
        "reassignment started automatically: 3 is full",
        "reassignment completed automatically: 3 is full",
    ];
    assert_eq!(explained, expected);
}
