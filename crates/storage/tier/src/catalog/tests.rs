//! The catalog: steps of state, overlapping segments, lineages and snapshots.

use std::ops::Range;

use bytes::Bytes;
use chronik_types::{LeaderEpoch, NodeId, Offset};
use proptest::prelude::*;
use uuid::Uuid;

use super::*;
use crate::Lineage;
use SegmentState::{CopyFinished, CopyStarted, DeleteFinished, DeleteStarted};

fn epochs(list: &[(i32, i64)]) -> Vec<(LeaderEpoch, Offset)> {
    list.iter().map(|&(epoch, first)| (LeaderEpoch(epoch), Offset(first))).collect()
}

/// A segment with 10 bytes for each offset, whose largest timestamp is its end.
pub(crate) fn segment(id: u128, offsets: Range<i64>, list: &[(i32, i64)]) -> RemoteSegment {
    RemoteSegment {
        partition: PartitionId { topic: "t".into(), topic_id: TopicId::ZERO, index: PartitionIndex(0) },
        id: SegmentId(Uuid::from_u128(id)),
        start: Offset(offsets.start),
        end: Offset(offsets.end),
        broker: NodeId(1),
        max_timestamp: Millis(offsets.end),
        event_time: Millis(0),
        epochs: epochs(list),
        size_bytes: (offsets.end - offsets.start) as u32 * 10,
        custom: None,
        has_no_aborted: false,
        state: CopyStarted,
        origin: None,
    }
}

pub(crate) fn lineage(offsets: Range<i64>, list: &[(i32, i64)]) -> Lineage {
    Lineage { epochs: epochs(list), start: Offset(offsets.start), end: Offset(offsets.end) }
}

pub(crate) fn step(catalog: &mut Catalog, segment: &RemoteSegment, state: SegmentState) -> bool {
    catalog.apply(Record::update(segment, state, NodeId(1), Millis(0)))
}

pub(crate) fn finish(catalog: &mut Catalog, segment: &RemoteSegment) -> bool {
    catalog.apply(Record::Segment(segment.clone())) | step(catalog, segment, CopyFinished)
}

pub(crate) fn of(catalog: &Catalog) -> &Segments {
    catalog.partition(TopicId::ZERO, PartitionIndex(0))
}

#[test]
fn late_repeats_change_nothing() {
    let mut catalog = Catalog::default();
    let segment = segment(1, 0..10, &[(0, 0)]);
    assert!(!step(&mut catalog, &segment, CopyFinished), "an unknown id");
    assert!(finish(&mut catalog, &segment));
    assert!(!step(&mut catalog, &segment, DeleteFinished), "1>3 is no step");
    assert!(!finish(&mut catalog, &segment));
    for state in [DeleteStarted, DeleteFinished] {
        assert!(step(&mut catalog, &segment, state));
        assert!(!finish(&mut catalog, &segment) && !catalog.apply(Record::Abandon(segment.clone())));
    }
    assert!(of(&catalog).is_empty() && catalog.is_deleted(segment.id));
}

#[test]
fn an_upload_is_either_finished_or_abandoned() {
    let [won, lost] = [1, 2].map(|id| segment(id, 0..10, &[(0, 0)]));
    let mut catalog = Catalog::default();
    finish(&mut catalog, &won);
    assert!(!catalog.apply(Record::Abandon(won.clone())));
    catalog.apply(Record::Segment(lost.clone()));
    assert!(catalog.apply(Record::Abandon(lost.clone())) && !step(&mut catalog, &lost, CopyFinished));
    assert_eq!([won, lost].map(|it| of(&catalog).get(it.id).unwrap().state), [CopyFinished, DeleteStarted]);
}

#[test]
fn the_copies_of_an_offset_are_the_shadowed_segments_of_its_epoch() {
    let mut catalog = Catalog::default();
    finish(&mut catalog, &segment(1, 0..10, &[(0, 0)]));
    finish(&mut catalog, &segment(2, 0..12, &[(0, 0), (1, 6)]));
    finish(&mut catalog, &segment(3, 0..20, &[(0, 0)]));
    let copies = |offset| {
        let spans = of(&catalog).copies(&lineage(0..20, &[(0, 0)]), Offset(offset));
        spans.iter().map(|span| (span.segment.id.0.as_u128(), span.end.0)).collect::<Vec<_>>()
    };
    assert_eq!([3, 7, 11].map(copies), [vec![(2, 6), (1, 10)], vec![(1, 10)], vec![]]);
}

#[test]
fn a_segment_of_another_lineage_is_read_as_far_as_it_agrees_and_covers_nothing() {
    let mut catalog = Catalog::default();
    finish(&mut catalog, &segment(1, 0..32, &[(0, 0), (2, 22)]));
    let same = lineage(0..40, &[(0, 0), (1, 22), (2, 22)]);
    let other = lineage(0..40, &[(0, 0), (3, 15)]);
    let segments = of(&catalog);
    assert_eq!([&same, &other].map(|log| segments.find(log, Offset(3)).unwrap().end.0), [32, 15]);
    assert_eq!([&same, &other].map(|log| segments.covered(log, Offset(3)).0), [32, 3]);
    assert_eq!(segments.find(&other, Offset(15)), None);
}

#[test]
fn an_unknown_epoch_agrees_with_every_epoch() {
    let mut catalog = Catalog::default();
    finish(&mut catalog, &segment(1, 0..10, &[(-1, 0), (4, 6)]));
    finish(&mut catalog, &segment(2, 10..20, &[(4, 10), (5, 12)]));
    for list in [&[(4, 6), (5, 12)][..], &[(2, 0), (4, 6), (5, 12)], &[(5, 15)], &[]] {
        let segments = of(&catalog);
        let log = lineage(0..30, list);
        assert_eq!(segments.spans(&log, Offset(0)).map(|span| span.end.0).collect::<Vec<_>>(), [10, 20]);
        assert_eq!((segments.covered(&log, Offset(0)), segments.size_in(&log)), (Offset(20), 200));
        assert_eq!(segments.uploaded_end(&log), Some(Offset(20)));
    }
}

#[test]
fn a_damaged_snapshot_is_refused() {
    let mut catalog = Catalog::default();
    finish(&mut catalog, &segment(1, 0..10, &[(0, 0)]));
    let mut file = catalog.snapshot().encode(&position()).unwrap();
    assert!(Snapshot::decode(&file[..file.len() - 1]).is_none() && Snapshot::decode(&[]).is_none());
    file[20] ^= 1;
    assert!(Snapshot::decode(&file).is_none());
}

fn position() -> Position {
    Position {
        topic_id: TopicId::METADATA,
        index: PartitionIndex(3),
        offset: Offset(7),
        value: Bytes::from("v"),
    }
}

/// Three histories of one partition, which unclean elections have separated.
const HISTORIES: [&[(i32, i64)]; 3] =
    [&[(0, 0), (1, 20), (2, 30)], &[(0, 0), (3, 12)], &[(0, 0), (1, 20), (4, 34)]];

proptest! {
    #[test]
    fn look_ups_agree_with_a_search_of_all_segments(
        steps in prop::collection::vec((0..3usize, 0..45i64, 1..15i64, 0..4usize), 0..24),
        history in 0..3usize,
        start in 0..25i64,
    ) {
let mut catalog = Catalog::default();
let mut model = Vec::<RemoteSegment>::new();
        for (id, (history, first, count, what)) in steps.into_iter().enumerate() {
            if what == 0 && !model.is_empty() {
                step(&mut catalog, &model.remove(first as usize % model.len()), DeleteStarted);
                continue;
            }
            let own = lineage(first..first + count, HISTORIES[history]);
            let list: Vec<_> = own.runs().map(|(epoch, run)| (epoch.0, run.start.0)).collect();
            model.push(segment(id as u128, first..first + count, &list));
            finish(&mut catalog, &model[model.len() - 1]);
        }
        let log = lineage(start..50, HISTORIES[history]);
        let holds = |segment: &RemoteSegment, at: Offset| {
            let epoch = segment.epochs.iter().rfind(|(_, first)| *first <= at).map(|(epoch, _)| *epoch);
            at < segment.end.min(log.end) && epoch == Some(log.epoch_at(at))
        };
        let is_valid = |it: &RemoteSegment| (it.start.0.max(start)..it.end.0).all(|at| holds(it, Offset(at)));
        let holder = |at: i64| Some((at, model.iter().rfind(|it| holds(it, Offset(at)))?.id));
        let expected: Vec<_> = (start..50).filter_map(holder).collect();
        let covered = (start..=50).map(Offset).find(|at| !model.iter().any(|it| holds(it, *at) && is_valid(it)));

        let (restored, at) = Snapshot::decode(&catalog.snapshot().encode(&position()).unwrap()).unwrap();
        prop_assert_eq!(at, position());
        prop_assert_eq!(of(&restored).removed_end(), of(&catalog).removed_end());
        for segments in [of(&catalog), of(&restored)] {
            let spans = segments.spans(&log, Offset(0));
            let found = spans.flat_map(|span| (span.start.0..span.end.0).map(move |at| (at, span.segment.id)));
            prop_assert_eq!(&found.collect::<Vec<_>>(), &expected);
            prop_assert_eq!(Some(segments.covered(&log, log.start)), covered);
            prop_assert_eq!(segments.uploaded_end(&log), expected.last().map(|(at, _)| Offset(at + 1)));
            prop_assert_eq!(segments.size_in(&log), expected.len() as u64 * 10);
        }
    }
}

proptest! {
    #[test]
    fn damaged_records_never_panic(changes in prop::collection::vec(any::<(prop::sample::Index, u8)>(), 1..4)) {
        let mut bytes = Record::Segment(segment(1, 0..32, &[(0, 0), (2, 22)])).encode().to_vec();
        for (at, byte) in changes {
            *at.get_mut(&mut bytes) = byte;
        }
        if let Ok(Some(record)) = Record::decode(&bytes) {
            Catalog::default().apply(record);
        }
    }
}
