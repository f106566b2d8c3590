//! Idempotent batches that overtake each other on their way to a new leader.

use chronik_types::{ProducerEpoch, ProducerId};

use super::*;

const RETRY: Result<i64, ErrorCode> = Err(ErrorCode::NotLeaderOrFollower);
const OUT_OF_ORDER: Result<i64, ErrorCode> = Err(ErrorCode::OutOfOrderSequenceNumber);

/// Appends one record for each sequence number, and returns the offsets.
fn send<const N: usize>(partition: &Partition, sequences: [i32; N], now: i64) -> [Result<i64, ErrorCode>; N] {
    sequences.map(|sequence| {
        let mut batch = records(&["a"]).producer(ProducerId(7), ProducerEpoch(0), sequence).build_validated();
        let outcome = partition.append(&mut batch, AppendOptions::of_client(false), Millis(now));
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
    assert_eq!(send(&partition, [5, 7], 1000), [Ok(0), OUT_OF_ORDER]);
}

#[test]
fn a_batch_that_has_overtaken_another_is_retried() {
    let partition = taken_over();
    assert_eq!(send(&partition, [1, 0, 1], 1000), [RETRY, Ok(0), Ok(1)]);
    assert_eq!(send(&partition, [3, 2, 3], 60_000), [RETRY, Ok(2), Ok(3)]);
}

#[test]
fn a_gap_that_stays_is_reported() {
    let partition = taken_over();
    assert_eq!(send(&partition, [0, 5], 1000), [Ok(0), RETRY]);
    lead(&partition, 3, 3, &[1]);
    assert_eq!(send(&partition, [0, 5], 1199), [Ok(0), RETRY]);
    assert_eq!(send(&partition, [5], 1200), [OUT_OF_ORDER]);
}

#[test]
fn a_forgotten_producer_continues_with_the_first_batch_that_was_refused() {
    let partition = taken_over();
    assert_eq!(send(&partition, [5], 1000), [RETRY]);
    assert_eq!(send(&partition, [6, 5, 6], 1200), [RETRY, Ok(0), Ok(1)]);
}
