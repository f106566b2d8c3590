//! Elections by a comparison of logs, one example for each rule. `cargo elections` checks them in every state.

use chronik_config::AlterOp;
use chronik_metadata::cluster::*;
use chronik_metadata::records::{Change, ConfigRecord, FeatureRangeRecord, PartitionChangeRecord};
use chronik_types::{BrokerEpoch, LeaderEpoch, Millis, NodeId, Offset, PartitionIndex};
use uuid::Uuid;

use crate::partitions::nodes;
use crate::support::*;

const SESSION_MS: i64 = 9000;

/// How a broker's last process has ended.
#[derive(Clone, Copy)]
enum End {
    Clean,
    /// The process was killed, and its disk shows no loss.
    Killed,
    Crashed,
}

/// Returns three Chronik brokers and one partition with these replicas.
fn cluster(replicas: &[i32], min_isr: &str, has_elr: bool) -> Cluster {
    let mut levels = InitialLevels::default();
    levels.set(ELIGIBLE_LEADER_REPLICAS_VERSION, has_elr.into()).unwrap();
    cluster_at(&levels, replicas, min_isr)
}

fn cluster_at(levels: &InitialLevels, replicas: &[i32], min_isr: &str) -> Cluster {
    let mut cluster = Cluster::unformed();
    cluster.ask(Activate { bootstrap: levels.records() });
    for id in 1..=3 {
        cluster.start(id, registration(id));
    }
    let assignments = vec![(PartitionIndex(0), nodes(replicas))];
    cluster.ask(create(vec![NewTopic { assignments, ..topic("t", -1, -1) }]));
    cluster.set("min.insync.replicas", min_isr);
    cluster
}

/// Returns a cluster whose three replicas have failed together.
fn after_an_outage(min_isr: &str, has_elr: bool) -> Cluster {
    let mut cluster = cluster(&[1, 2, 3], min_isr, has_elr);
    let brokers = [1, 2, 3].map(|id| (NodeId(id), cluster.epoch(id))).to_vec();
    cluster.ask(FenceBrokers { brokers }).unwrap();
    cluster
}

impl Cluster {
    fn start(&mut self, id: i32, mut command: RegisterBroker) {
        let Feature { name, max, .. } = CHRONIK_FEATURE;
        command.features.push(FeatureRangeRecord {
            name: name.into(),
            max_supported_version: max,
            ..Default::default()
        });
        let incarnation = Uuid::from_u128(1000 + self.leader.end().0 as u128);
        self.ask(RegisterBroker { incarnation, session_is_valid: false, ..command }).unwrap();
        self.beat(id);
    }

    fn start_after(&mut self, end: End, ids: &[i32]) {
        for &id in ids {
            let epoch = self.epoch(id);
            let none = BrokerEpoch(-1);
            let (previous_epoch, killed_epoch) = match end {
                End::Clean => (epoch, none),
                End::Killed => (none, epoch),
                End::Crashed => (none, none),
            };
            self.start(id, RegisterBroker { previous_epoch, killed_epoch, ..registration(id) });
        }
    }

    /// Has brokers report their logs at `now_ms`, each given as broker id, epoch and end offset. Returns the leader, or
    /// -1.
    fn report(&mut self, now_ms: i64, logs: &[(i32, i32, i64)]) -> i32 {
        for &(id, epoch, offset) in logs {
            self.report_log(now_ms, id, log(epoch, offset));
        }
        self.partition("t", 0).leader.0
    }

    fn report_log(&mut self, now_ms: i64, id: i32, end: LogEnd) {
        self.send(now_ms, id, LogReport { end: Some(end), ..self.empty_report() });
    }

    fn empty_report(&self) -> LogReport {
        LogReport {
            partition: (self.state().topic_id("t").unwrap(), PartitionIndex(0)),
            leader_epoch: self.partition("t", 0).leader_epoch,
            end: None,
            was_in_isr: false,
            is_damaged: false,
        }
    }

    fn send(&mut self, now_ms: i64, id: i32, report: LogReport) {
        if let Some(command) = self.leader.machine_mut().note_heard(NodeId(id), Millis(now_ms), &[report]) {
            self.ask(command);
        }
    }

    /// Has a broker that is no replica send a heartbeat every second, so that the controller is evidently running.
    fn listen(&mut self, ms: std::ops::Range<i64>) {
        for now in ms.step_by(1000) {
            self.leader.machine_mut().note_heard(NodeId(9), Millis(now), &[]);
        }
    }
}

fn log(epoch: i32, offset: i64) -> LogEnd {
    LogEnd { epoch: LeaderEpoch(epoch), offset: Offset(offset), start: Offset::ZERO }
}

#[test]
fn brokers_that_are_fenced_together_leave_kafkas_fields_as_if_fenced_one_by_one() {
    for (min_isr, has_elr) in [("1", true), ("2", true), ("3", true), ("2", false)] {
        let together = after_an_outage(min_isr, has_elr).partition("t", 0);
        let mut cluster = cluster(&[1, 2, 3], min_isr, has_elr);
        (1..=3).for_each(|id| cluster.fence(id));
        let fields = |it: &Partition| (it.isr.clone(), it.rare.elr.clone(), it.rare.last_known_elr.clone());
        assert_eq!(fields(&together), fields(&cluster.partition("t", 0)));
        assert!((1..=3).all(|id| together.is_complete(NodeId(id))));
    }
}

#[test]
fn a_killed_replica_waits_for_one_that_has_stopped_cleanly() {
    let mut cluster = after_an_outage("2", true);
    cluster.start_after(End::Killed, &[3]);
    cluster.fence(3);
    cluster.start_after(End::Clean, &[3]);
    cluster.report(0, &[(3, 0, 100)]);
    cluster.listen(0..SESSION_MS);
    assert_eq!(cluster.report(SESSION_MS, &[(3, 0, 100)]), -1, "a clean restart verifies nothing");
    cluster.start_after(End::Clean, &[2]);
    assert_eq!(cluster.partition("t", 0).leader, NodeId(2));
}

#[test]
fn the_most_complete_log_is_elected_with_and_without_elr() {
    for (end, has_elr) in [(End::Killed, true), (End::Crashed, true), (End::Killed, false)] {
        let mut cluster = after_an_outage("2", has_elr);
        cluster.start_after(end, &[1, 2, 3]);
        assert_eq!(cluster.report(0, &[(3, 0, 900), (2, 1, 500)]), -1, "1 is about to report");
        assert_eq!(cluster.report(0, &[(1, 1, 499)]), 2);
        assert!(!cluster.partition("t", 0).recovering);
    }
}

#[test]
fn a_log_whose_records_were_all_deleted_is_more_complete_than_an_old_copy() {
    let mut cluster = after_an_outage("3", true);
    cluster.set("min.insync.replicas", "2");
    cluster.start_after(End::Killed, &[1, 2, 3]);
    assert_eq!(cluster.report(0, &[(1, 0, 100), (2, -1, 900), (3, -1, 0)]), 2);
}

#[test]
fn deleted_records_do_not_come_back() {
    let mut cluster = after_an_outage("1", true);
    cluster.start_after(End::Killed, &[1, 2, 3]);
    cluster.report_log(0, 2, LogEnd { epoch: LeaderEpoch(0), offset: Offset(100), start: Offset(90) });
    assert_eq!(cluster.report(0, &[(1, 0, 100), (3, 0, 100)]), 2);
}

#[test]
fn two_of_three_go_on_after_a_session_if_their_disks_show_no_loss() {
    for (end, survivors, leader) in
        [(End::Killed, [1, 2], 2), (End::Crashed, [1, 2], -1), (End::Crashed, [3, 2], 2)]
    {
        let mut cluster = after_an_outage("2", true);
        cluster.start_after(end, &survivors);
        let logs = [(survivors[0], 0, 4), (survivors[1], 0, 5)];
        assert_eq!(cluster.report(0, &logs), -1);
        cluster.listen(0..SESSION_MS);
        assert_eq!(cluster.report(SESSION_MS - 1, &logs), -1);
        assert_eq!(cluster.report(SESSION_MS, &logs), leader);
    }
}

#[test]
fn the_last_leader_waits_for_enough_others_until_they_are_unregistered() {
    let mut cluster = after_an_outage("2", true);
    cluster.start_after(End::Crashed, &[2, 3]);
    cluster.fence(2);
    cluster.report(0, &[(3, 0, 5)]);
    cluster.listen(0..9 * SESSION_MS);
    assert_eq!(cluster.report(9 * SESSION_MS, &[(3, 0, 5)]), -1, "Kafka would elect it");
    cluster.ask(UnregisterBroker { id: NodeId(2) }).unwrap();
    assert_eq!(cluster.report(9 * SESSION_MS, &[(3, 0, 5)]), 3);
}

#[test]
fn the_only_in_sync_replica_does_not_wait_for_one_that_is_down() {
    let mut cluster = cluster(&[1, 2], "1", true);
    cluster.fence(2);
    cluster.fence(1);
    cluster.start_after(End::Killed, &[1]);
    assert_eq!(cluster.report(0, &[(1, 0, 5)]), 1);
    assert!(!cluster.partition("t", 0).recovering);
}

#[test]
fn an_unclean_election_waits_for_kafkas_session_and_takes_the_most_complete() {
    let mut cluster = cluster(&[1, 2, 3], "1", true);
    cluster.set("unclean.leader.election.enable", "true");
    assert_eq!(cluster.propose(0, &[1]), None);
    cluster.fence(1);
    let logs = [(2, 0, 4), (3, 0, 5)];
    assert_eq!(cluster.report(0, &logs), -1);
    cluster.leader.machine_mut().note_heard(NodeId(1), Millis(1000), &[]);
    cluster.listen(1000..SESSION_MS);
    assert_eq!(cluster.report(SESSION_MS, &logs), -1, "1 has been heard since");
    let before = cluster.partition("t", 0);
    assert_eq!(cluster.report(SESSION_MS + 1000, &logs), 3);
    assert!(before.is_unclean_election(&cluster.partition("t", 0)));
}

#[test]
fn an_operator_ends_the_wait_and_gets_the_most_complete() {
    let mut cluster = cluster(&[1, 2, 3], "1", true);
    assert_eq!(cluster.propose(0, &[1]), None);
    cluster.fence(1);
    assert!(cluster.leader.machine().lacks_reports());
    assert_eq!(cluster.report(0, &[(2, 0, 4), (3, 0, 5)]), -1);
    assert!(!cluster.leader.machine().lacks_reports());
    cluster.elect(Election::Unclean, &[0]);
    assert_eq!(cluster.partition("t", 0).leader, NodeId(3));
}

#[test]
fn a_reassignment_keeps_enough_complete_logs() {
    let mut cluster = cluster(&[1, 2], "2", true);
    cluster.fence(2);
    cluster.reassign(0, Some(&[2, 3]));
    assert_eq!(cluster.propose(0, &[1, 3]), None);
    assert_eq!(cluster.partition("t", 0).isr, nodes(&[1, 3]));
    cluster.reassign(0, None);
    assert!(cluster.partition("t", 0).is_reassigning(), "cancelling would leave one too");
    cluster.beat(2);
    cluster.propose(0, &[1, 3, 2]);
    assert_eq!(cluster.partition("t", 0).replicas, nodes(&[2, 3]));
}

#[test]
fn an_elr_that_release_1_0_has_written_is_understood() {
    let mut cluster = cluster(&[1, 2, 3], "1", true);
    let record = PartitionChangeRecord {
        topic_id: cluster.state().topic_id("t").unwrap(),
        partition_id: PartitionIndex(0),
        leader: NodeId::NONE,
        isr: Some(Vec::new()),
        eligible_leader_replicas: Some(nodes(&[1, 2, 3])),
        last_known_elr: Some(nodes(&[1])),
        unverified_replicas: nodes(&[1, 2]),
        ..Default::default()
    };
    chronik_metadata::machine::Machine::apply(cluster.leader.machine_mut(), &Change::versioned(record, 2));
    let mut cluster = cluster.succeeded(STEP_PARTITIONS);
    cluster.ask(ElectLeaderless { broker: NodeId(1) });
    assert_eq!(cluster.partition("t", 0).leader, NodeId::NONE, "it is unverified");
    cluster.ask(ElectLeaderless { broker: NodeId(3) });
    let partition = cluster.partition("t", 0);
    assert_eq!(partition.leader, NodeId(3));
    assert!(partition.rare.elr.is_empty(), "it commits alone");
}

#[test]
fn a_lost_broker_is_fenced_once_the_others_have_answered_or_are_lost_too() {
    let cluster = cluster(&[1, 2, 3], "2", true);
    let state = cluster.state();
    let epoch = |id| cluster.epoch(id);
    let fenced = |sessions: &mut Sessions, now_ms| -> Vec<i32> {
        let limits = RollCallLimits { total_ms: i64::MAX, first_heartbeat_ms: &|_, _| 1500 };
        sessions.to_fence(state, NodeId(9), limits, Millis(now_ms)).iter().map(|(id, _)| id.0).collect()
    };
    let mut sessions = Sessions::start(state, SESSION_MS, Millis(0));
    sessions.lost(NodeId(1), epoch(1));
    let mut unheard = sessions.clone();
    assert!(fenced(&mut unheard, 0).is_empty());
    unheard.answer_roll_call(NodeId(3), Millis(1));
    unheard.heard(NodeId(2), epoch(2), Offset(1), Millis(1));
    assert!(fenced(&mut unheard, 1499).is_empty(), "the fetch may be that of a new process");
    assert_eq!(fenced(&mut unheard, 1500), [1, 3]);

    for id in [2, 3] {
        sessions.heard(NodeId(id), epoch(id), Offset(1), Millis(100));
    }
    assert!(fenced(&mut sessions, 200).is_empty());
    sessions.answer_roll_call(NodeId(2), Millis(201));
    assert!(fenced(&mut sessions, 5000).is_empty());
    sessions.answer_roll_call(NodeId(3), Millis(202));
    assert_eq!(fenced(&mut sessions, 5000), [1]);
}

#[test]
fn a_paused_broker_delays_the_fencing_of_a_dead_one_only_briefly_and_keeps_its_session() {
    let cluster = cluster(&[1, 2, 3], "2", true);
    let limits = RollCallLimits { total_ms: 2000, first_heartbeat_ms: &|_, _| 10_000 };
    let mut sessions = Sessions::start(cluster.state(), SESSION_MS, Millis(0));
    sessions.lost(NodeId(1), cluster.epoch(1));
    let mut fenced = |now_ms| -> Vec<i32> {
        let fenced = sessions.to_fence(cluster.state(), NodeId(9), limits, Millis(now_ms));
        sessions.heard(NodeId(2), cluster.epoch(2), Offset(1), Millis(now_ms));
        fenced.iter().map(|(id, _)| id.0).collect()
    };
    assert_eq!([500, 2499, 2500].map(&mut fenced), [vec![], vec![], vec![1]]);
}

#[test]
fn a_replica_that_has_only_paused_does_not_wait_for_one_that_has_died() {
    for has_elr in [true, false] {
        let mut cluster = after_an_outage("1", has_elr);
        cluster.beat(1);
        cluster.send(0, 1, LogReport { end: Some(log(0, 5)), was_in_isr: true, ..cluster.empty_report() });
        assert_eq!(cluster.partition("t", 0).leader, NodeId(1));
    }
}

#[test]
fn a_stale_replica_does_not_outrank_members_that_show_no_loss() {
    for (members, stale) in [(&[2, 3][..], (1, 7, 900)), (&[2], (1, -1, 900))] {
        let mut cluster = cluster(&[2, 3, 1], "1", true);
        assert_eq!(cluster.propose(0, members), None);
        let brokers = members.iter().map(|id| (NodeId(*id), cluster.epoch(*id))).collect();
        cluster.ask(FenceBrokers { brokers }).unwrap();
        cluster.start_after(End::Killed, members);
        assert_eq!(cluster.report(0, &[stale, (3, 5, 100), (2, 5, 100)]), 2);
    }
}

#[test]
fn an_elr_from_before_the_feature_was_switched_off_is_cleared() {
    let mut cluster = cluster(&[1, 2, 3], "3", false);
    let record = PartitionChangeRecord {
        topic_id: cluster.state().topic_id("t").unwrap(),
        partition_id: PartitionIndex(0),
        isr: Some(nodes(&[1, 3])),
        eligible_leader_replicas: Some(nodes(&[2])),
        ..Default::default()
    };
    chronik_metadata::machine::Machine::apply(cluster.leader.machine_mut(), &Change::versioned(record, 2));
    let mut cluster = cluster.succeeded(STEP_PARTITIONS);
    cluster.fence(3);
    assert!(!cluster.partition("t", 0).was_in_sync(NodeId(2)));
}

#[test]
fn a_pause_of_the_controller_does_not_end_the_wait_for_a_replica() {
    let mut cluster = cluster(&[1, 2], "1", true);
    cluster.set("unclean.leader.election.enable", "true");
    assert_eq!(cluster.propose(0, &[1]), None);
    cluster.fence(1);
    assert_eq!(cluster.report(0, &[(2, 0, 4)]), -1);
    assert_eq!(cluster.report(9 * SESSION_MS, &[(2, 0, 4)]), -1, "a heartbeat of 1 may be waiting");
    cluster.listen(9 * SESSION_MS..10 * SESSION_MS);
    assert_eq!(cluster.report(10 * SESSION_MS, &[(2, 0, 4)]), 2);
}

#[test]
fn a_first_partition_with_one_replica_does_not_lower_min_isr_for_the_others() {
    let mut cluster = cluster(&[1, 2], "2", true);
    let assignments = vec![(PartitionIndex(0), nodes(&[3])), (PartitionIndex(1), nodes(&[3]))];
    cluster.ask(create(vec![NewTopic { assignments, ..topic("u", -1, -1) }]));
    let topic_id = cluster.state().topic_id("u").unwrap();
    let record = PartitionChangeRecord {
        topic_id,
        partition_id: PartitionIndex(1),
        replicas: Some(nodes(&[1, 2])),
        isr: Some(nodes(&[1, 2])),
        leader: NodeId(1),
        ..Default::default()
    };
    let min_isr = ConfigRecord {
        resource_type: ResourceKind::Topic.code(),
        resource_name: "u".into(),
        name: "min.insync.replicas".into(),
        value: Some("2".into()),
        ..Default::default()
    };
    for change in [Change::versioned(record, 2), Change::new(min_isr)] {
        chronik_metadata::machine::Machine::apply(cluster.leader.machine_mut(), &change);
    }
    let mut cluster = cluster.succeeded(STEP_PARTITIONS);
    cluster.fence(2);
    cluster.fence(1);
    let partition = cluster.partition("u", 1);
    assert_eq!(partition.rare.elr, nodes(&[1]), "as in Kafka");
    assert!(partition.is_complete(NodeId(2)), "1 could not commit alone");
}

#[test]
fn a_damaged_log_gives_way_to_a_member_that_reaches_beyond_the_damage() {
    for (other, leader) in [(log(0, 51), 2), (log(0, 50), 1), (log(-1, 0), 1)] {
        let mut cluster = cluster(&[1, 2, 3], "2", true);
        assert_eq!(cluster.propose(0, &[1, 2]), None);
        let brokers = [1, 2].map(|id| (NodeId(id), cluster.epoch(id))).to_vec();
        cluster.ask(FenceBrokers { brokers }).unwrap();
        cluster.start_after(End::Crashed, &[1, 2]);
        cluster.send(0, 1, LogReport { end: Some(log(-1, 51)), is_damaged: true, ..cluster.empty_report() });
        cluster.report_log(0, 2, other);
        assert_eq!(cluster.report(0, &[(3, 0, 60)]), leader, "3 may lack what came after it left the ISR");
    }
}

#[test]
fn a_damaged_log_gives_way_to_a_verified_one_whatever_it_claims() {
    let mut cluster = after_an_outage("2", true);
    cluster.start_after(End::Crashed, &[1, 3]);
    cluster.start_after(End::Killed, &[2]);
    cluster.send(0, 1, LogReport { end: Some(log(-1, 900)), is_damaged: true, ..cluster.empty_report() });
    assert_eq!(cluster.report(0, &[(2, 0, 100), (3, 0, 100)]), 2);
}

#[test]
fn a_damaged_log_gives_way_after_a_clean_stop_where_it_cannot_be_reported_as_lost() {
    let mut cluster = cluster_at(&InitialLevels::of(MetadataVersion::MIN), &[1, 2], "2");
    let brokers = [1, 2].map(|id| (NodeId(id), cluster.epoch(id))).to_vec();
    cluster.ask(FenceBrokers { brokers }).unwrap();
    assert_eq!(*cluster.partition("t", 0).isr, nodes(&[2]));
    cluster.start_after(End::Clean, &[2, 1]);
    cluster.send(0, 2, LogReport { end: Some(log(-1, 51)), is_damaged: true, ..cluster.empty_report() });
    assert_eq!(cluster.report(0, &[(1, 0, 100)]), 1);
}

#[test]
fn replicas_that_were_in_sync_under_other_settings_are_forgotten() {
    let mut cluster = cluster(&[1, 2, 3], "1", false);
    let record = PartitionChangeRecord {
        topic_id: cluster.state().topic_id("t").unwrap(),
        partition_id: PartitionIndex(0),
        isr: Some(nodes(&[1])),
        eligible_leader_replicas: Some(nodes(&[3])),
        last_in_sync: nodes(&[1, 2, 3]),
        ..Default::default()
    };
    chronik_metadata::machine::Machine::apply(cluster.leader.machine_mut(), &Change::versioned(record, 2));
    let mut cluster = cluster.succeeded(STEP_PARTITIONS);
    cluster.fence(1);
    assert_eq!([1, 2, 3].map(|id| cluster.partition("t", 0).was_in_sync(NodeId(id))), [true, false, false]);
}

#[test]
fn the_feature_stays_on_while_a_partition_has_eligible_replicas() {
    let mut cluster = cluster(&[1, 2], "2", true);
    let update = FeatureUpdate {
        name: ELIGIBLE_LEADER_REPLICAS_VERSION.into(),
        level: 0,
        upgrade: FeatureUpgrade::SafeDowngrade,
    };
    let switch_off = UpdateFeatures { updates: vec![update], validate_only: false, controller: NodeId(1) };
    assert_eq!(cluster.propose(0, &[1]), None);
    assert!(format!("{:?}", cluster.ask(switch_off.clone())).contains("t-0 has fewer than"));
    assert_eq!(cluster.propose(0, &[1, 2]), None);
    cluster.ask(switch_off).unwrap();
}

#[test]
fn a_single_replica_leads_again_after_its_lists_were_cleared() {
    let mut cluster = cluster(&[1], "1", true);
    cluster.ask(FenceBrokers { brokers: vec![(NodeId(1), cluster.epoch(1))] }).unwrap();
    cluster.set("min.insync.replicas", "2");
    assert!(cluster.partition("t", 0).rare.elr.is_empty(), "Kafka's controller must find no stale ELR");
    cluster.start_after(End::Clean, &[1]);
    assert_eq!(cluster.report(0, &[(1, 0, 10)]), 1);
}

#[test]
fn one_request_that_clears_an_elr_twice_keeps_the_last_in_sync_replicas() {
    let mut cluster = cluster(&[1, 2], "2", true);
    assert_eq!(cluster.propose(0, &[1]), None);
    let set = |value: &str| vec![(name("min.insync.replicas"), AlterOp::Set, Some(name(value)))];
    let all_brokers = ConfigResource { kind: ResourceKind::Broker, name: name("") };
    let resources = vec![(ConfigResource::topic(name("t")), set("3")), (all_brokers, set("4"))];
    cluster.ask(AlterConfigs { principal: None, resources, validate_only: false });
    assert!(cluster.partition("t", 0).rare.elr.is_empty());
    assert!(cluster.partition("t", 0).was_in_sync(NodeId(2)));
}

#[test]
fn a_broker_that_reports_no_log_is_awaited_for_one_session() {
    let mut cluster = cluster(&[1, 2, 3], "1", false);
    cluster.set("unclean.leader.election.enable", "true");
    assert_eq!(cluster.propose(0, &[1]), None);
    cluster.ask(FenceBrokers { brokers: vec![(NodeId(1), cluster.epoch(1))] }).unwrap();
    for now in (0..=SESSION_MS).step_by(1000) {
        cluster.send(now, 3, cluster.empty_report());
        assert_eq!(cluster.report(now, &[(2, 0, 10)]), if now < SESSION_MS { -1 } else { 2 });
    }
}
