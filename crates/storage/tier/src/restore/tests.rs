//! The choice of a lineage, the plan of a restore, and the saved state.

use std::sync::Arc;

use chronik_fakes::store::MemoryStore;
use chronik_types::{LeaderEpoch, Millis, NodeId, Offset, PartitionIndex, ProducerId, SortedMap, TopicId};
use futures_util::FutureExt;
use uuid::Uuid;

use super::*;
use crate::bucket::{Bucket, Error, Options, Workers};
use crate::{Catalog, PartitionId, RemoteSegment, SegmentId, SegmentState};

const ALL: Offset = Offset(i64::MAX);

fn partition(topic: u128) -> PartitionId {
    PartitionId {
        topic: "orders".into(),
        topic_id: TopicId(Uuid::from_u128(topic)),
        index: PartitionIndex(0),
    }
}

fn epochs(list: &[(i32, i64)]) -> Vec<(LeaderEpoch, Offset)> {
    list.iter().map(|&(epoch, start)| (LeaderEpoch(epoch), Offset(start))).collect()
}

/// A segment of topic 1 whose id is also the time of its upload.
fn segment(id: u8, list: &[(i32, i64)], end: i64) -> RemoteSegment {
    RemoteSegment {
        partition: partition(1),
        id: SegmentId(Uuid::from_u128(id.into())),
        start: Offset(list[0].1),
        end: Offset(end),
        broker: NodeId(1),
        max_timestamp: Millis(0),
        event_time: Millis(id.into()),
        epochs: epochs(list),
        size_bytes: 100,
        custom: None,
        has_no_aborted: false,
        state: SegmentState::CopyFinished,
        origin: None,
    }
}

fn shown(segments: &[RemoteSegment]) -> String {
    let each = segments.iter().map(|one| format!("{}:{}-{}", one.id.0.as_u64_pair().1, one.start, one.end));
    each.collect::<Vec<_>>().join(" ")
}

fn restorable(segments: &[RemoteSegment], start: Option<i64>) -> Restorable {
    let parts = [("a/".into(), choose(segments, &[]).segments, ALL)];
    Restorable::new(("a/", &partition(1)), &parts, start.map(Offset))
}

#[test]
fn replacements_win_and_overlaps_stay() {
    let all = [
        segment(1, &[(0, 0)], 10),
        segment(2, &[(0, 10)], 20),
        segment(3, &[(0, 15), (2, 25)], 30),
        segment(4, &[(0, 0)], 20),
        segment(5, &[(0, 16)], 19),
        segment(6, &[(2, 40)], 50),
    ];
    let chosen = choose(&all, &[]);
    assert_eq!(shown(&chosen.segments), "4:0-20 3:15-30 6:40-50");
    assert_eq!((&chosen.holes[..], chosen.has_conflicts), (&[Offset(30)..Offset(40)][..], false));
    let split = [segment(1, &[(0, 0)], 20), segment(2, &[(0, 0)], 10), segment(3, &[(0, 10)], 20)];
    assert_eq!(shown(&choose(&split, &[]).segments), "2:0-10 3:10-20");
    assert_eq!(shown(&choose(&split[..2], &[]).segments), "1:0-20");
}

#[test]
fn the_latest_leader_wins_even_if_a_deposed_one_uploads_later_and_more() {
    let all = [segment(1, &[(0, 0)], 100), segment(2, &[(0, 40), (1, 50)], 90), segment(3, &[(0, 100)], 200)];
    let chosen = choose(&all, &[]);
    assert_eq!((shown(&chosen.segments), chosen.has_conflicts), ("1:0-50 2:40-90".into(), true));
}

#[test]
fn the_history_decides_between_two_earlier_leaders() {
    let all = [segment(1, &[(0, 0)], 120), segment(2, &[(0, 0), (1, 50)], 120), segment(3, &[(2, 120)], 150)];
    assert!(choose(&all, &[]).has_conflicts);
    assert_eq!(shown(&choose(&all, &epochs(&[(0, 0), (2, 120)])).segments), "1:0-120 3:120-150");
    assert_eq!(shown(&choose(&all, &epochs(&[(0, 0), (1, 50), (2, 120)])).segments), "2:0-120 3:120-150");
}

#[test]
fn a_partition_begins_at_its_saved_start_or_after_the_last_hole() {
    let all = [segment(1, &[(3, 10)], 20), segment(2, &[(3, 30)], 40), segment(3, &[(3, 40)], 50)];
    let of = |start| {
        let found = restorable(&all, start);
        (found.start.0, found.end.0, shown(&found.segments), found.missing.map(|range| range.start.0))
    };
    assert_eq!(of(None), (30, 50, "2:30-40 3:40-50".into(), Some(10)));
    assert_eq!(of(Some(0)), (30, 50, "2:30-40 3:40-50".into(), Some(0)));
    assert_eq!(of(Some(45)), (45, 50, "3:40-50".into(), None));
    assert_eq!(of(Some(70)), (70, 70, "70:69-70".into(), None));
    assert_eq!(restorable(&[], Some(0)).segments, []);
}

/// A read-only partition of topic 2.
#[derive(Default)]
struct Follower {
    catalog: Catalog,
    start: Offset,
    end: Offset,
}

impl Follower {
    fn segments(&self) -> Vec<RemoteSegment> {
        let segments = self.catalog.partition(partition(2).topic_id, PartitionIndex(0));
        segments.finished().chain(segments.unfinished()).map(|one| (**one).clone()).collect()
    }

    /// Applies at most `count_max` records of the next step. Returns how many it applied.
    fn follow(&mut self, wanted: &Restorable, count_max: usize) -> Result<usize, Obstacle> {
        let present =
            Present { id: partition(2), start: self.start, end: self.end, segments: &self.segments() };
        let step = wanted.step(&present, Millis(0))?;
        let records: Vec<_> =
            step.additions.into_iter().chain(step.removals).flatten().take(count_max).collect();
        let count = records.len();
        for record in records {
            self.catalog.apply(record);
        }
        let finished = self.catalog.partition(partition(2).topic_id, PartitionIndex(0)).finished();
        let (range, _) = restored_range(self.start, finished);
        (self.start, self.end) = (range.start, range.end);
        Ok(count)
    }
}

#[test]
fn a_restore_can_be_interrupted_after_any_record() {
    let wanted = restorable(&[segment(1, &[(3, 0)], 10), segment(2, &[(4, 10)], 20)], Some(5));
    for count in 0..=4 {
        let mut follower = Follower::default();
        follower.follow(&wanted, count).unwrap();
        assert!(follower.end == Offset(0) || follower.start == Offset(5), "deleted records are never served");
        follower.follow(&wanted, usize::MAX).unwrap();
        assert_eq!(
            (follower.start.0, follower.end.0, shown(&follower.segments())),
            (5, 20, "1:0-10 2:10-20".into())
        );
        assert!(follower.segments().iter().all(|one| one.epochs == [(crate::Origin::EPOCH, one.start)]));
        assert_eq!(follower.follow(&wanted, usize::MAX), Ok(0));
    }
}

#[test]
fn a_follower_takes_replacements_and_starts_but_never_goes_back() {
    let first = segment(1, &[(0, 0)], 10);
    let second = segment(2, &[(0, 10)], 20);
    let mut follower = Follower::default();
    let mut follow = |segments: &[RemoteSegment], start| {
        follower.follow(&restorable(segments, Some(start)), usize::MAX)?;
        Ok(format!("{}..{} {}", follower.start, follower.end, shown(&follower.segments())))
    };
    assert_eq!(follow(&[first.clone(), second.clone()], 0), Ok("0..20 1:0-10 2:10-20".into()));
    assert_eq!(follow(&[first.clone(), second, segment(3, &[(0, 0)], 20)], 0), Ok("0..20 3:0-20".into()));
    assert_eq!(follow(&[first], 0), Err(Obstacle::Behind { bucket: Offset(10), present: Offset(20) }));
    assert_eq!(follow(&[], 30), Ok("30..30 30:29-30".into()));
    assert_eq!(follow(&[segment(4, &[(0, 25)], 40)], 30), Ok("30..40 4:25-40".into()));
    follower.end = Offset(41);
    assert_eq!(follower.follow(&restorable(&[], Some(50)), 0), Err(Obstacle::Closed));
}

#[test]
fn a_restored_cluster_is_restored_without_what_the_original_wrote_later() {
    let original = [segment(1, &[(7, 0)], 10), segment(2, &[(7, 10)], 20)];
    let saved = SavedPartition::new(Offset(3), restorable(&original[..1], Some(0)).segments.iter());
    let [ancestor] = &saved.ancestors[..] else { panic!("{saved:?}") };
    let own = RemoteSegment { partition: partition(2), ..segment(3, &[(0, 10)], 15) };
    let parts = [
        (ancestor.prefix.as_str().into(), original.to_vec(), Offset(ancestor.end)),
        ("b/".into(), vec![own], ALL),
    ];
    let again = Restorable::new(("b/", &partition(2)), &parts, Some(Offset(saved.start)));
    assert_eq!((again.start.0, shown(&again.segments)), (3, "1:0-10 3:10-15".into()));
    let prefixes: Vec<&str> =
        again.segments.iter().map(|one| &*one.origin.as_ref().unwrap().prefix).collect();
    assert_eq!(prefixes, ["a/", "b/"]);
}

/// A broker's state with topics 1 up to `topics`, and one start and one committed offset in topic 1.
fn saved(version: i64, topics: u128, start: i64, (epoch, committed): (i32, i64)) -> Saved {
    let id = |topic| Id(partition(topic).topic_id);
    let mut saved = Saved::default();
    let all = (1..=topics).map(|topic| (id(topic), SavedTopic::default())).collect();
    saved.topics = Topics { version, all, ..Topics::default() };
    saved.merge_partition(id(1).0, PartitionIndex(0), SavedPartition { start, ..SavedPartition::default() });
    let offsets = SortedMap::from([(id(1), SortedMap::from([(0, SavedOffset(committed, "m".into()))]))]);
    let groups = Groups::from([("billing".to_owned(), offsets)]);
    saved.offsets.insert(7, SavedOffsets { version: (epoch, committed), groups });
    saved
}

#[test]
fn stale_writers_and_other_clusters_change_nothing() {
    let store = MemoryStore::new();
    let bucket = Bucket::new(Arc::new(store.clone()), Options::default(), Workers::Inline);
    let put = |cluster: &str, broker, sequence, saved: Saved| {
        let name = SavedObject { cluster: cluster.into(), broker: NodeId(broker), sequence }.name();
        store.insert(&name, saved.encode());
        name
    };
    put("c.1", 1, 9, saved(10, 2, 50, (1, 900)));
    put("c.1", 2, 1, saved(20, 1, 40, (2, 30)));
    put("c.1", 3, 1, saved(15, 3, 0, (0, 5)));
    let other = put("c.2", 1, 1, saved(99, 0, 99, (9, 9)));
    let loaded = || load(&bucket).now_or_never().unwrap();
    assert_eq!(loaded().unwrap()["c.1"], Saved { sequence: 9, ..saved(20, 1, 50, (2, 30)) });
    let mut emptied = loaded().unwrap().remove("c.2").unwrap();
    emptied.forget_deleted();
    assert!(emptied.partitions.is_empty() && emptied.offsets[&7].groups.is_empty());
    store.damage(&other, 40);
    assert!(matches!(loaded(), Err(Error::Damaged { .. })));
}

#[test]
fn the_highest_start_keeps_its_own_epoch_in_any_order() {
    let id = partition(1).topic_id;
    let index = PartitionIndex(0);
    // A saved start with its epoch, and another that it beats.
    let cases =
        [((100, Some(1)), (40, Some(2))), ((100, None), (40, Some(2))), ((40, Some(2)), (40, Some(1)))];
    for (winner, other) in cases {
        for order in [[winner, other], [other, winner]] {
            let mut saved = Saved::default();
            for (start, epoch) in order {
                saved.merge_partition(id, index, SavedPartition { start, epoch, ancestors: Vec::new() });
            }
            let saved = Saved::decode("", &saved.encode()).unwrap();
            assert_eq!(saved.partition(id, index).map(|it| (it.start, it.epoch)), Some(winner), "{order:?}");
        }
    }
}

#[test]
fn a_saved_start_deletes_no_record_of_a_later_leader() {
    let saved = SavedPartition { start: 100, epoch: Some(3), ancestors: Vec::new() };
    // A log's epochs with their first offsets, and where its records that are not deleted begin.
    let cases: [(&[(i32, i64)], i64); 5] = [
        (&[], 100),
        (&[(2, 0), (3, 50)], 100),
        (&[(3, 0), (4, 120)], 100),
        (&[(2, 0), (4, 60), (5, 80)], 60),
        (&[(4, 0)], 0),
    ];
    for (epochs, expected) in cases {
        let epochs: Vec<_> =
            epochs.iter().map(|&(epoch, first)| (LeaderEpoch(epoch), Offset(first))).collect();
        assert_eq!(saved.start_in(&epochs), Offset(expected), "{epochs:?}");
    }
}

#[test]
fn a_manifest_of_kafka_does_not_tell_outcomes() {
    let aborted = vec![ProducerId(7)];
    assert_eq!(aborted_later(Some(&describe_aborted(&aborted))), Some(aborted));
    assert_eq!(aborted_later(None), None);
}
