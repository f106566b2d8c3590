//! Which changes mark a partition for which periodic work.

use chronik_types::permit::Permit;
use chronik_types::{ProducerEpoch, ProducerId};

use super::*;
use crate::partitions::Partitions;
use crate::schedule::{Next, Work};

const UPKEEP: [Work; 4] = [Work::Retention, Work::Producers, Work::Compaction, Work::Metrics];

fn registered() -> (Partitions, Arc<Partition>) {
    let partitions = Partitions::default();
    let partition = fresh();
    partitions.insert(partition.name.partition, Arc::clone(&partition));
    (partitions, partition)
}

fn is_marked(partitions: &Partitions, work: Work) -> bool {
    !partitions.take(work).is_empty()
}

#[test]
fn every_change_marks_and_reading_does_not() {
    let (partitions, partition) = registered();
    let changes: [(&str, &dyn Fn()); 9] = [
        ("opening", &|| {}),
        ("leading", &|| lead(&partition, 1, 1, &[1])),
        ("an append", &|| drop(append(&partition, &["a", "b"], false))),
        ("a sync", &|| partition.sync(&at_once())),
        ("deleting records", &|| {
            _ = partition.with_log(|log, _| log.delete_records(Offset(1), &Permit::for_own_log()));
        }),
        ("new settings", &|| partition.reconfigure(settings(2, 1))),
        ("a new leader epoch", &|| lead(&partition, 2, 2, &[1, 2])),
        ("a move", &|| partition.set_moving(true)),
        ("following", &|| _ = follow(&partition, 3)),
    ];
    for (what, change) in changes {
        change();
        assert_eq!(UPKEEP.map(|work| is_marked(&partitions, work)), [true; 4], "{what}");
        let _ = (
            partition.offsets(),
            partition.with_log(|_, _| ()),
            partition.measure(std::time::Duration::ZERO),
        );
        assert_eq!(UPKEEP.map(|work| is_marked(&partitions, work)), [false; 4], "after {what}");
    }
}

#[test]
fn only_a_log_that_is_not_synced_needs_the_rounds_of_every_second() {
    let (partitions, partition) = registered();
    let marks = || [Work::Flush, Work::Transactions].map(|work| is_marked(&partitions, work));
    assert_eq!(marks(), [false; 2], "an empty log");
    lead(&partition, 1, 1, &[1]);
    assert_eq!(marks(), [false; 2]);
    append(&partition, &["a"], false).unwrap();
    assert_eq!(marks(), [true, false]);
    partition.sync(&at_once());
    follow(&partition, 2);
    assert_eq!(marks(), [false; 2]);
}

#[test]
fn an_open_transaction_is_marked_whether_it_began_before_the_registration_or_after() {
    let partitions = Partitions::default();
    let partition = fresh();
    let begin = |id: i64| {
        let batch = records(&["a"]).producer(ProducerId(id), ProducerEpoch(0), 0).transactional();
        let options = ValidateOptions::new(Origin::Client, Millis(1_000));
        let mut batch = validate(batch.build(), &options).unwrap();
        let options = AppendOptions { verified: Some(Verified::Disabled), ..AppendOptions::of_client(false) };
        partition.append(&mut batch, options, Millis(1_000)).unwrap();
    };
    lead(&partition, 1, 1, &[1]);
    begin(7);
    partitions.insert(partition.name.partition, Arc::clone(&partition));
    assert!(is_marked(&partitions, Work::Transactions) && is_marked(&partitions, Work::Flush));
    assert!(!is_marked(&partitions, Work::Transactions));
    begin(8);
    assert!(is_marked(&partitions, Work::Transactions));
}

#[test]
fn a_new_isr_changes_only_the_gauges() {
    let (partitions, partition) = registered();
    lead(&partition, 1, 1, &[1]);
    let _ = UPKEEP.map(|work| is_marked(&partitions, work));
    lead(&partition, 1, 2, &[1, 2]);
    assert_eq!(UPKEEP.map(|work| is_marked(&partitions, work)), UPKEEP.map(|work| work == Work::Metrics));
}

#[test]
fn only_a_follower_that_is_behind_needs_isr_checks() {
    let (partitions, leader) = registered();
    let checked = |at: u64| {
        let marked = partitions.take(Work::Isr);
        marked
            .iter()
            .map(|one| one.propose(OWN, Duration::from_secs(at), LAG_MAX).is_some())
            .collect::<Vec<_>>()
    };
    lead(&leader, 1, 1, &[1, 2]);
    assert_eq!([checked(1), checked(2)], [[false]; 2], "the follower has not fetched yet");
    fetch(&leader, 2, 1, 0, 3).unwrap();
    checked(4);
    assert!(checked(100).is_empty(), "it has all that there is");
    append(&leader, &["a"], false).unwrap();
    assert_eq!([checked(5), checked(100)], [[false], [true]]);
}

#[test]
fn a_change_during_a_visit_is_seen_by_the_next_round() {
    let (partitions, leader) = registered();
    lead(&leader, 1, 1, &[1]);
    let mut visits = Vec::new();
    for now in [0, 1, 2, 9, 10, 11] {
        partitions.visit(Work::Retention, Millis(now), |partition| {
            visits.push(now);
            if now == 0 {
                append(partition, &["a"], false).unwrap();
            }
            if now < 10 { Next::At(Millis(10)) } else { Next::Idle }
        });
    }
    assert_eq!(visits, [0, 1, 10]);
}

#[test]
fn a_removed_partition_leaves_the_gauges() {
    let (partitions, leader) = registered();
    let gauges = || {
        leader.measure(std::time::Duration::ZERO);
        let metrics = &leader.metrics;
        let is_written = leader.traffic.size_bytes.get().signum();
        assert_eq!(metrics.usage.unhealthy.lock().len() as i64, metrics.partitions_under_replicated.get());
        [metrics.partitions_led.get(), metrics.partitions_under_replicated.get(), is_written]
    };
    lead(&leader, 1, 1, &[1, 2]);
    append(&leader, &["a"], false).unwrap();
    assert_eq!([gauges(), gauges()], [[1, 1, 1]; 2]);
    lead(&leader, 1, 2, &[1, 2, 3]);
    assert_eq!(gauges(), [1, 0, 1]);
    lead(&leader, 1, 3, &[1, 2]);
    assert_eq!(gauges(), [1, 1, 1]);
    partitions.remove(leader.topic_id, leader.name.partition).unwrap();
    assert_eq!(gauges(), [0; 3]);
    assert!(!is_marked(&partitions, Work::Metrics));
}
