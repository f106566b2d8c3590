//! Records of an earlier epoch are committed only by replicas whose disks show that they have reached the new one.

use chronik_log::CaughtUp;

use super::*;

#[test]
fn a_leader_commits_older_records_once_all_have_recorded_its_epoch() {
    let leader = fresh();
    lead(&leader, 1, 1, &[1, 2]);
    append(&leader, &["a", "b"], true).unwrap();
    leader.sync(&at_once());
    lead(&leader, 3, 3, &[1, 2]);
    fetch(&leader, 2, 3, 2, 0).unwrap();
    assert_eq!((mark(&leader), leader.log_end().unwrap().epoch), (0, LeaderEpoch(1)));
    persist_epochs(vec![(Arc::clone(&leader), leader.unrecorded_epoch().unwrap())]);
    assert_eq!((mark(&leader), leader.log_end().unwrap().epoch), (2, LeaderEpoch(3)));
}

#[test]
fn an_epoch_that_a_full_disk_has_not_recorded_commits_nothing() {
    for operation in [Operation::Write, Operation::Sync] {
        let disk = MemoryDisk::new(1);
        let leader = partition(&disk, settings(1, 1));
        lead(&leader, 1, 1, &[1, 2]);
        append(&leader, &["a", "b"], true).unwrap();
        leader.sync(&at_once());
        lead(&leader, 3, 3, &[1, 2]);
        fetch(&leader, 2, 3, 2, 0).unwrap();
        let failure = Failure::Error(std::io::ErrorKind::StorageFull);
        disk.inject(Fault {
            operation: Some(operation),
            path: "log-bounds".into(),
            after: 0,
            times: 1,
            failure,
        });
        for committed in [0, 2] {
            persist_epochs(vec![(Arc::clone(&leader), leader.unrecorded_epoch().unwrap())]);
            assert_eq!(mark(&leader), committed);
        }
    }
}

#[test]
fn a_follower_that_awaits_the_epoch_neither_confirms_nor_joins() {
    let leader = fresh();
    lead(&leader, 1, 1, &[1, 2]);
    append(&leader, &["a", "b"], true).unwrap();
    leader.sync(&at_once());
    lead(&leader, 3, 3, &[1, 2]);
    persist_epochs(vec![(Arc::clone(&leader), leader.unrecorded_epoch().unwrap())]);
    let awaiting = PartitionFetch { awaits_epoch_start: true, ..wanted(3, 2, -1) };
    fetch_as(&leader, 2, &awaiting, 0).unwrap();
    assert_eq!(mark(&leader), 0);
    fetch(&leader, 2, 3, 2, 0).unwrap();
    assert_eq!(mark(&leader), 2);
    assert_eq!((fetch_as(&leader, 3, &awaiting, 0), fetch(&leader, 3, 3, 2, 0)), (Ok(false), Ok(true)));
}

#[test]
fn a_follower_awaits_the_epoch_until_it_has_a_record_or_a_batch_of_it() {
    let follower = fresh();
    let awaits = |epoch| follower.received(LeaderEpoch(epoch)).unwrap().awaits_epoch_start;
    follow(&follower, 3);
    follower.copy(LeaderEpoch(3), &copied(0, 1, &["a"], 0), Millis(0)).unwrap();
    assert!(awaits(3));
    persist_epochs(vec![(Arc::clone(&follower), CaughtUp { epoch: LeaderEpoch(3), epoch_start: Offset(1) })]);
    assert!(!awaits(3));
    follow(&follower, 4);
    assert!(awaits(4));
    follower.copy(LeaderEpoch(4), &copied(1, 4, &["b"], 0), Millis(0)).unwrap();
    assert!(!awaits(4));
}
