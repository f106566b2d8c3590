//! Tests of when a leader acknowledges records with acks=1.

use super::Acknowledgement::{AfterDoubt, AfterHandover, InDoubt};
use super::*;

const NOW: Result<Acknowledgement, ErrorCode> = Ok(Acknowledgement::Now);
const HEALTHY: BrokerHealth = BrokerHealth {
    now: Duration::ZERO,
    may_be_fenced: false,
    is_returning: false,
    is_heartbeat_late: false,
    is_stopping: false,
    may_hold: true,
};
const FENCED: BrokerHealth = BrokerHealth { may_be_fenced: true, ..HEALTHY };
const STOPPING: BrokerHealth = BrokerHealth { is_stopping: true, ..HEALTHY };
/// A standing in which the followers' fetches are a second overdue.
const SILENT: BrokerHealth = BrokerHealth { now: Duration::from_secs(1), ..HEALTHY };

/// A leader in epoch 1 with one record, and `min.insync.replicas=3`.
fn leader(isr: &[i32]) -> Arc<Partition> {
    let leader = partition(&MemoryDisk::new(1), settings(3, 1));
    lead(&leader, 1, 1, isr);
    append(&leader, &["a"], false).unwrap();
    leader
}

fn ask(leader: &Partition, end: i64, standing: BrokerHealth) -> Result<Acknowledgement, ErrorCode> {
    leader.acknowledgement(LeaderEpoch(1), Offset(end), || standing)
}

#[test]
fn a_leader_in_doubt_waits_for_all_in_sync_followers() {
    for standing in [FENCED, SILENT, STOPPING, BrokerHealth { is_returning: true, ..HEALTHY }] {
        let leader = leader(&[1, 2, 3]);
        assert_eq!(ask(&leader, 1, HEALTHY), NOW);
        assert_eq!(ask(&leader, 1, BrokerHealth { may_hold: false, ..standing }), Ok(InDoubt));
        fetch(&leader, 2, 1, 1, 0).unwrap();
        assert_eq!(ask(&leader, 1, standing), Ok(AfterDoubt));
        fetch(&leader, 3, 1, 1, 0).unwrap();
        assert_eq!(ask(&leader, 1, standing), NOW);
    }
}

#[test]
fn a_small_isr_alone_is_no_doubt() {
    let alone = leader(&[1]);
    let answers = [HEALTHY, SILENT, STOPPING, FENCED].map(|standing| ask(&alone, 1, standing));
    assert_eq!(answers, [NOW, NOW, NOW, Ok(AfterDoubt)]);
    let with_one = leader(&[1, 2]);
    fetch(&with_one, 2, 1, 1, 0).unwrap();
    assert_eq!((mark(&with_one), ask(&with_one, 1, FENCED)), (0, NOW));
}

#[test]
fn a_handover_is_ready_when_the_followers_have_what_was_acknowledged_and_expires() {
    let leader = leader(&[1, 2]);
    assert!(leader.is_ready_for_handover(Duration::ZERO));
    assert_eq!(ask(&leader, 1, HEALTHY), NOW);
    append(&leader, &["b"], false).unwrap();
    leader.begin_handover(Duration::ZERO);
    assert_eq!(ask(&leader, 2, HEALTHY), Ok(AfterHandover));
    let states = || [Duration::ZERO, HANDOVER_PAUSE_MAX].map(|now| leader.is_ready_for_handover(now));
    assert_eq!(states(), [false, false]);
    fetch(&leader, 2, 1, 1, 0).unwrap();
    assert_eq!(states(), [false, true], "the unanswered record is waited for only during the pause");
    assert!(leader.is_paused(Duration::ZERO));
    leader.begin_handover(HANDOVER_PAUSE_MAX);
    assert!(!leader.is_paused(HANDOVER_PAUSE_MAX), "an announcement that is repeated prolongs only the hold");
    let expired = BrokerHealth { now: Duration::from_secs(6), may_hold: false, ..HEALTHY };
    assert_eq!(ask(&leader, 2, expired), Ok(InDoubt));
}

#[test]
fn only_another_leader_fails_a_held_answer() {
    let leader = leader(&[1, 2]);
    lead(&leader, 2, 2, &[1, 2]);
    assert_eq!(ask(&leader, 1, HEALTHY), NOW);
    follow(&leader, 3);
    assert_eq!(ask(&leader, 1, HEALTHY), Err(ErrorCode::NotLeaderOrFollower));
}
