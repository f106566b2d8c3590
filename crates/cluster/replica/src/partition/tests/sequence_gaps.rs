//! Idempotent batches that overtake each other on their way to a new leader.

use chronik_types::{ProducerEpoch, ProducerId};

use super::*;

const RETRY: Result<i64, ErrorCode> = Err(ErrorCode::NotLeaderOrFollower);
const OUT_OF_ORDER: Result<i64, ErrorCode> = Err(ErrorCode::OutOfOrderSequenceNumber);

/// Appends one record for each sequence number, and returns the offsets.
fn send<const N: usize>(partition: &Partition, sequences: [i32; N]) -> [Result<i64, ErrorCode>; N] {
    sequences.map(|sequence| {
        let mut batch = records(&["a"]).producer(ProducerId(7), ProducerEpoch(0), sequence).build_validated();
        let outcome = partition.append(&mut batch, AppendOptions::of_client(false), Millis(1_000));
        outcome.map(|outcome| outcome.appended.first_offset.0).map_err(|refusal| refusal.code())
    })
}

fn taken_over() -> Arc<Partition> {
    let partition = fresh();
    follow(&partition, 1);
    lead(&partition, 2, 2, &[1]);
    partition
}

#[test]
fn the_first_leader_applies_kafkas_rules_at_once() {
    let partition = fresh();
    lead(&partition, 1, 1, &[1]);
    assert_eq!(send(&partition, [5, 7]), [Ok(0), OUT_OF_ORDER]);
}

#[test]
fn a_batch_that_has_overtaken_another_is_retried() {
    let partition = taken_over();
    assert_eq!(send(&partition, [2, 1, 0, 1]), [RETRY, RETRY, Ok(0), Ok(1)]);
    assert_eq!(send(&partition, [3, 2, 3]), [RETRY, Ok(2), Ok(3)]);
}

#[test]
fn a_gap_that_stays_is_reported() {
    let partition = taken_over();
    assert_eq!(send(&partition, [0, 5]), [Ok(0), RETRY]);
    lead(&partition, 3, 3, &[1]);
    assert_eq!(send(&partition, [0, 5, 5]), [Ok(0), OUT_OF_ORDER, OUT_OF_ORDER]);
}

#[test]
fn a_forgotten_producer_needs_one_retry() {
    assert_eq!(send(&taken_over(), [5, 6, 5, 6]), [RETRY, RETRY, Ok(0), Ok(1)]);
    assert_eq!(send(&taken_over(), [5, 6, 6]), [RETRY, RETRY, Ok(0)], "it has given up on a batch");
}

#[test]
fn a_gap_is_also_retried_after_a_time_without_a_leader() {
    let partition = fresh();
    partition.follow(chronik_types::NodeId::NONE, LeaderEpoch(1), PartitionEpoch(1));
    lead(&partition, 2, 2, &[1]);
    assert_eq!(send(&partition, [1, 0]), [RETRY, Ok(0)]);
}
