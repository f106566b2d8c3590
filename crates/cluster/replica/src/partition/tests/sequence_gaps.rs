//! Idempotent batches that overtake each other on their way to a new leader.

use chronik_log::REORDERING_MAX;
use chronik_types::{ProducerEpoch, ProducerId};

use super::*;

const RETRY: Result<i64, ErrorCode> = Err(ErrorCode::NotLeaderOrFollower);
const OUT_OF_ORDER: Result<i64, ErrorCode> = Err(ErrorCode::OutOfOrderSequenceNumber);

/// Appends one record for each sequence number at the time `at`, and returns the offsets.
fn send<const N: usize>(
    partition: &Partition,
    at: Duration,
    sequences: [i32; N],
) -> [Result<i64, ErrorCode>; N] {
    send_as(false, partition, at, sequences)
}

fn send_as<const N: usize>(
    takes_leader_hints: bool,
    partition: &Partition,
    at: Duration,
    sequences: [i32; N],
) -> [Result<i64, ErrorCode>; N] {
    let sent = Some(Sent {
        at,
        predecessor_error: None,
        takes_leader_hints,
        may_be_fenced: false,
        may_share_id: false,
    });
    sequences.map(|sequence| {
        let mut batch = records(&["a"]).producer(ProducerId(7), ProducerEpoch(0), sequence).build_validated();
        let options = AppendOptions { sent, ..AppendOptions::of_client(false) };
        let outcome = partition.append(&mut batch, options, Millis(1_000));
        outcome.map(|outcome| outcome.appended.first_offset.0).map_err(|refusal| refusal.code())
    })
}

#[test]
fn the_first_leader_applies_kafkas_rules_at_once() {
    let partition = fresh();
    lead(&partition, 1, 1, &[1]);
    assert_eq!(send(&partition, Duration::ZERO, [5, 7]), [Ok(0), OUT_OF_ORDER]);
}

#[test]
fn a_gap_is_retried_for_some_seconds_after_a_change_of_leader() {
    for former in [chronik_types::NodeId(2), chronik_types::NodeId::NONE] {
        let partition = fresh();
        partition.follow(former, LeaderEpoch(1), PartitionEpoch(1));
        lead(&partition, 2, 2, &[1]);
        assert_eq!(send(&partition, Duration::ZERO, [5, 7, 6, 7]), [Ok(0), RETRY, Ok(1), Ok(2)]);
        lead(&partition, 3, 3, &[1]);
        assert_eq!(send(&partition, REORDERING_MAX / 2, [9]), [RETRY]);
        assert_eq!(send(&partition, REORDERING_MAX, [9, 8]), [OUT_OF_ORDER, Ok(3)]);
    }
}

#[test]
fn a_new_leader_waits_some_seconds_for_the_first_batch_of_a_client_that_takes_hints() {
    let taken_over = || {
        let partition = fresh();
        partition.follow(chronik_types::NodeId(2), LeaderEpoch(1), PartitionEpoch(1));
        lead(&partition, 2, 2, &[1]);
        partition
    };
    assert_eq!(send_as(true, &taken_over(), Duration::ZERO, [1, 0, 1]), [RETRY, Ok(0), Ok(1)]);
    assert_eq!(send_as(true, &taken_over(), REORDERING_MAX, [5]), [Ok(0)]);
    let first = fresh();
    lead(&first, 1, 1, &[1]);
    assert_eq!(send_as(true, &first, Duration::ZERO, [5]), [Ok(0)]);
}
