//! Tests of compaction, one rule at a time. Crashes, and the comparison with an uncompacted log, are in
//! `tests/it/compaction.rs`.

mod staging;

use std::path::Path;

use chronik_types::permit::Permit;
use chronik_types::{LeaderEpoch, ProducerEpoch, ProducerId, TopicId};

use super::*;
use crate::disk::Disk;
use crate::disk::memory::MemoryDisk;
use crate::retention::Retention;
use crate::{Log, LogToClean, Open};
use chronik_records::batch::{BatchBuilder, BatchIter, Compression, NewRecord, Origin, Records};

const DIR: &str = "/data/t-0";

fn options() -> LogOptions {
    LogOptions { compact: true, delete: false, delete_retention_ms: 1000, ..LogOptions::default() }
}

fn open(disk: &MemoryDisk, options: LogOptions) -> Log {
    let files = Files::new(Arc::new(disk.clone()), 8);
    let open = Open {
        dir: DIR.into(),
        topic_id: TopicId(uuid::Uuid::from_u128(3)),
        options: Arc::new(options),
        start_offset: Offset::ZERO,
        recovery_point: Offset::ZERO,
        cleaned_to: None,
        known_durable: Offset::ZERO,
        on_damage: crate::OnDamage::Refuse,
        clean: false,
        rewrite: false,
        journal: None,
        now: Millis(0),
    };
    Log::open(&files, open).unwrap().0
}

/// Appends one batch with these keys and values. A value of `None` is a tombstone.
fn put(log: &mut Log, now: i64, records: &[(&str, Option<&str>)]) {
    put_as(log, now, records, BatchBuilder::new(Compression::None));
}

fn put_as(log: &mut Log, now: i64, records: &[(&str, Option<&str>)], builder: BatchBuilder) {
    let mut builder = builder;
    for (key, value) in records {
        let key = Some(key.as_bytes());
        let value = value.map(str::as_bytes);
        builder.push(NewRecord { timestamp: Millis(now), key, value, headers: &[] });
    }
    log.append(&mut builder.build_validated(), LeaderEpoch(0), Origin::Client, Millis(now)).unwrap();
}

/// Rolls and syncs the active segment, so that it can be cleaned.
fn seal(log: &mut Log, now: i64) {
    log.roll(Millis(now)).unwrap();
    log.sync().unwrap();
}

fn log_to_clean(log: &mut Log, now: i64) -> LogToClean {
    log.log_to_clean(log.end_offset(), Millis(now)).unwrap()
}

fn begin(log: &mut Log, now: i64, keys: usize) -> Option<Cleaning> {
    let log_to_clean = log_to_clean(log, now);
    log.begin_cleaning(
        &log_to_clean,
        OffsetMap::new((keys + 2) * 24, 0.95, 1),
        Millis(now),
        &Permit::for_own_log(),
    )
}

fn clean(log: &mut Log, now: i64, keys: usize) -> Offset {
    let cleaning = begin(log, now, keys).expect("there is something to clean");
    run_to_end(log, cleaning)
}

fn run_to_end(log: &mut Log, mut cleaning: Cleaning) -> Offset {
    loop {
        match cleaning.step(1).unwrap() {
            Step::More => {}
            Step::Cleaned(cleaned) => {
                log.swap_in(cleaned).unwrap().expect("nothing has changed").run().unwrap();
            }
            Step::Done(to) => {
                log.finish_cleaning(&cleaning, to);
                return to;
            }
        }
    }
}

#[test]
fn a_cleaning_keeps_no_removed_segment_open() {
    let disk = MemoryDisk::new(1);
    let mut log = open(&disk, LogOptions { segment_bytes: 100, ..options() });
    for _ in 0..4 {
        put(&mut log, 0, &[("a", Some("1"))]);
        seal(&mut log, 0);
    }
    let mut cleaning = begin(&mut log, 0, 10).unwrap();
    let first = std::iter::repeat_with(|| cleaning.step(1).unwrap()).find(|step| !matches!(step, Step::More));
    let Some(Step::Cleaned(cleaned)) = first else { panic!("{first:?}") };
    log.swap_in(cleaned).unwrap().unwrap().run().unwrap();
    assert_eq!(disk.deleted_open_files(), []);
    assert!(!cleaning.has_lost_input());
    log.delete_records(Offset(2), &Permit::for_own_log());
    log.apply_retention(Millis(0), log.end_offset()).unwrap().unwrap().run().unwrap();
    assert!(cleaning.has_lost_input());
}

#[test]
fn a_group_may_have_more_segments_than_files_may_be_open() {
    let mut log = open(&MemoryDisk::new(1), options());
    for value in 0..200 {
        put(&mut log, 0, &[("a", Some(&value.to_string()))]);
        seal(&mut log, 0);
    }
    let unloaded = log.read(Offset(7), 1, log.end_offset(), true).unwrap();
    assert_eq!(clean(&mut log, 0, 10), Offset(200));
    assert_eq!(content(&log).0, [(199, "a".to_owned(), Some("199".to_owned()))]);
    let bytes = unloaded.load().unwrap();
    assert_eq!(BatchIter::new(&bytes).next().unwrap().unwrap().header().base_offset(), Offset(7));
}

#[test]
fn old_messages_stay_as_they_are_when_their_segment_has_no_room_to_grow() {
    let old = include_bytes!("../../tests/fixtures/old-formats/magic1-none.log");
    let mut log = open(&MemoryDisk::new(1), options());
    log.append_as_follower(&chronik_records::batch::verify(old[..].into()).unwrap().unwrap(), Millis(0))
        .unwrap();
    seal(&mut log, 0);
    let mut cleaning = begin(&mut log, 0, 20).unwrap();
    while !matches!(cleaning.phase, Phase::Copying { output: Some(_), .. }) {
        cleaning.step(1).unwrap();
    }
    cleaning.upgrade.room = 100;
    let Step::Cleaned(cleaned) = cleaning.step(1 << 20).unwrap() else { panic!("one step is enough") };
    log.swap_in(cleaned).unwrap().unwrap().run().unwrap();
    let bytes = log.read(Offset(0), 1 << 20, Offset(20), true).unwrap().load().unwrap();
    let magics: Vec<i8> = chronik_records::batch::Entries::new(&bytes)
        .map(|entry| entry.unwrap().describe().view().magic())
        .collect();
    assert_eq!(magics, [vec![2; 3], vec![1; 17]].concat());
}

/// Offset, key and value of all records, and the number of batches.
fn content(log: &Log) -> (Vec<(i64, String, Option<String>)>, usize) {
    let mut records = Vec::new();
    let mut batches = 0;
    let mut from = log.start_offset();
    let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
    loop {
        let bytes = log.read(from, 1 << 20, log.end_offset(), true).unwrap().load().unwrap();
        if bytes.is_empty() {
            return (records, batches);
        }
        for batch in BatchIter::new(&bytes).map(Result::unwrap) {
            from = batch.header().next_offset();
            batches += 1;
            for record in Records::new(batch.header(), batch.body()).map(Result::unwrap) {
                records.push((record.offset.0, text(record.key.unwrap()), record.value.map(text)));
            }
        }
    }
}

fn kept(log: &Log) -> Vec<i64> {
    content(log).0.into_iter().map(|(offset, ..)| offset).collect()
}

fn names(disk: &MemoryDisk) -> Vec<String> {
    disk.list(Path::new(DIR)).unwrap().into_iter().map(|entry| entry.name).collect()
}

#[test]
fn retention_may_take_what_is_being_cleaned() {
    let disk = MemoryDisk::new(1);
    let mut log = open(&disk, LogOptions { delete: true, retention_ms: 1000, ..options() });
    for now in [1, 2, 3] {
        put(&mut log, now, &[("a", Some("x")), ("b", Some("y"))]);
        seal(&mut log, now);
    }
    put(&mut log, 9000, &[("c", Some("z"))]);
    log.sync().unwrap();
    let mut cleaning = begin(&mut log, 4, 10).unwrap();
    assert!(matches!(cleaning.step(1), Ok(Step::More)));
    log.apply_retention(Millis(9001), Offset(7)).unwrap().unwrap().run().unwrap();
    assert_eq!(log.start_offset(), Offset(6));
    let cleaned = loop {
        match cleaning.step(1).unwrap() {
            Step::More => {}
            Step::Cleaned(cleaned) => break cleaned,
            Step::Done(to) => panic!("clean up to {to}"),
        }
    };
    log.swap_in(cleaned).unwrap().expect_err("it is gone").discard().unwrap();
    assert_eq!(kept(&log), [6]);
}

#[test]
fn the_last_of_each_key_is_kept_where_it_was() {
    let disk = MemoryDisk::new(1);
    let mut log = open(&disk, options());
    put(&mut log, 1, &[("a", Some("1")), ("b", Some("1")), ("a", Some("2"))]);
    seal(&mut log, 1);
    put(&mut log, 2, &[("b", Some("2")), ("c", Some("1"))]);
    seal(&mut log, 2);
    put(&mut log, 3, &[("c", Some("2"))]);
    assert_eq!(clean(&mut log, 10, 100), Offset(5));
    assert_eq!(kept(&log), [2, 3, 4, 5], "the active segment is neither cleaned nor looked at");
    assert_eq!((log.segment_count(), log.cleaned_to()), (2, Some(Offset(5))));
    assert_eq!(log_to_clean(&mut log, 10).cleanable_bytes, 0);
    assert!(begin(&mut log, 10, 100).is_none());
    let reopened = open(&disk, options());
    assert_eq!(content(&reopened), content(&log));
}

#[test]
fn a_tombstone_goes_when_its_horizon_has_passed() {
    let disk = MemoryDisk::new(1);
    let mut log = open(&disk, options());
    put(&mut log, 1, &[("a", Some("1")), ("a", None), ("b", Some("1"))]);
    seal(&mut log, 1);
    clean(&mut log, 5000, 100);
    assert_eq!(kept(&log), [1, 2], "from now on it has 1000 ms left, however old it is");
    let bytes = log.read(Offset(0), 1000, Offset(3), true).unwrap().load().unwrap();
    let header = chronik_records::batch::Header::parse(&bytes).unwrap();
    assert_eq!(
        (header.delete_horizon(), header.base_offset(), header.last_offset()),
        (Some(Millis(6000)), Offset(0), Offset(2))
    );
    for (now, expected) in [(5999, vec![1, 2, 3]), (6000, vec![2, 3, 4])] {
        put(&mut log, now, &[(&format!("{now}"), Some("1"))]);
        seal(&mut log, now);
        clean(&mut log, now, 100);
        assert!(kept(&log).starts_with(&expected[..2]), "{now}: {:?}", kept(&log));
    }
}

#[test]
fn a_horizon_counts_from_its_date_and_not_from_a_slow_clock() {
    let mut log = open(&MemoryDisk::new(1), options());
    put(&mut log, 1, &[("a", Some("1")), ("a", None)]);
    seal(&mut log, 1);
    let mut cleaning = begin(&mut log, 5000, 100).unwrap();
    cleaning.date_horizons(Millis(90_000));
    run_to_end(&mut log, cleaning);
    let bytes = log.read(Offset(0), 1000, Offset(2), true).unwrap().load().unwrap();
    assert_eq!(chronik_records::batch::Header::parse(&bytes).unwrap().delete_horizon(), Some(Millis(91_000)));
}

#[test]
fn a_small_map_needs_more_rounds() {
    let disk = MemoryDisk::new(1);
    let mut log = open(&disk, options());
    for n in 0..6 {
        let key = format!("{}", n % 3);
        put(&mut log, 1, &[(&key, Some("1")), ("other", Some("2"))]);
        seal(&mut log, 1);
    }
    let mut to = Offset::ZERO;
    let mut rounds = 0;
    while log_to_clean(&mut log, 2).cleanable_bytes > 0 && to < Offset(12) {
        let next = clean(&mut log, 2, 1);
        assert!(next > to, "each round gets on");
        to = next;
        rounds += 1;
    }
    assert!(rounds > 1);
    assert_eq!(kept(&log), [6, 8, 10, 11]);
}

#[test]
fn the_last_batches_of_producers_and_of_the_range_stay_empty() {
    let disk = MemoryDisk::new(1);
    let mut log = open(&disk, options());
    let of = |id| BatchBuilder::new(Compression::None).producer(ProducerId(id), ProducerEpoch(0), 0);
    put_as(&mut log, 1, &[("a", Some("1"))], of(1));
    put_as(&mut log, 1, &[("a", Some("2"))], of(2));
    put(&mut log, 1, &[("a", Some("3"))]);
    put(&mut log, 1, &[("b", Some("1")), ("b", None)]);
    seal(&mut log, 1);
    put(&mut log, 1, &[("a", Some("4"))]);
    seal(&mut log, 1);
    clean(&mut log, 1, 100);
    // Four batches remain: the two producers' empty batches, the tombstone's batch and the last batch.
    assert_eq!((kept(&log), content(&log).1), (vec![4, 5], 4));
    clean_again_after(&mut log, 1001);
    assert_eq!(
        (kept(&log), content(&log).1),
        (vec![6], 3),
        "the last batch of the former range is not the last any more"
    );
    let known = open(&disk, options()).producers().map(|known| known.last_sequence).collect::<Vec<_>>();
    assert_eq!(known, [0, 0]);
}

fn clean_again_after(log: &mut Log, now: i64) {
    put(log, now, &[("a", Some("5"))]);
    seal(log, now);
    clean(log, now, 100);
}

#[test]
fn what_is_young_or_not_committed_or_not_on_disk_is_left_alone() {
    let disk = MemoryDisk::new(1);
    let mut log =
        open(&disk, LogOptions { min_compaction_lag_ms: 100, max_compaction_lag_ms: 500, ..options() });
    for now in [1000, 1050, 1100] {
        put(&mut log, now, &[("a", Some("1"))]);
        seal(&mut log, now);
    }
    let uncleanable = |log: &mut Log, mark: i64, now: i64| {
        log.log_to_clean(Offset(mark), Millis(now)).unwrap().first_uncleanable.0
    };
    assert_eq!([1099, 1100, 1151, 1300].map(|now| uncleanable(&mut log, 3, now)), [0, 1, 2, 3]);
    assert_eq!([0, 1, 2].map(|mark| uncleanable(&mut log, mark, 2000)), [0, 1, 2]);
    assert!(!log_to_clean(&mut log, 1400).is_overdue && log_to_clean(&mut log, 1501).is_overdue);
    let changes = [1099, 1100, 1151, 1200, 1501, 1601].map(|now| log_to_clean(&mut log, now).changes_at);
    assert_eq!(changes.map(|at| at.map_or(0, |at| at.0)), [1100, 1150, 1200, 1501, 1551, 0]);
    put(&mut log, 3000, &[("a", Some("1"))]);
    assert_eq!(uncleanable(&mut log, 4, 9000), 3, "the segment that was begun is the active one");
    // The active segment rolls once a record in it is older than `max.compaction.lag.ms`.
    put(&mut log, 3501, &[("a", Some("1"))]);
    assert_eq!(log.segment_count(), 5);
}

#[test]
fn an_idle_log_rolls_when_its_first_record_is_overdue() {
    let disk = MemoryDisk::new(1);
    let mut log = open(&disk, LogOptions { max_compaction_lag_ms: 500, ..options() });
    assert_eq!(log.roll_for_compaction(Millis(900)).unwrap(), None);
    put(&mut log, 1000, &[("a", Some("secret"))]);
    put(&mut log, 1400, &[("a", None)]);
    assert_eq!(
        (log.roll_for_compaction(Millis(1500)).unwrap(), log.segment_count()),
        (Some(Millis(1501)), 1)
    );
    for now in [1501, 9000] {
        assert_eq!((log.roll_for_compaction(Millis(now)).unwrap(), log.segment_count()), (None, 2));
    }
}

#[test]
fn a_log_that_was_cut_in_the_meantime_is_not_touched() {
    let disk = MemoryDisk::new(1);
    let mut log = open(&disk, options());
    for _ in 0..3 {
        put(&mut log, 1, &[("a", Some("1"))]);
        seal(&mut log, 1);
    }
    let mut cleaning = begin(&mut log, 2, 10).unwrap();
    let cleaned = loop {
        if let Step::Cleaned(cleaned) = cleaning.step(1000).unwrap() {
            break cleaned;
        }
    };
    log.truncate_to(Offset(2), Millis(2), &Permit::for_own_log()).unwrap();
    put(&mut log, 2, &[("b", Some("1"))]);
    seal(&mut log, 2);
    log.swap_in(cleaned).unwrap().expect_err("it does not fit any more").discard().unwrap();
    log.finish_cleaning(&cleaning, Offset(3));
    assert_eq!((kept(&log), log.cleaned_to()), (vec![0, 1, 2], None));
    assert!(names(&disk).iter().all(|name| !name.ends_with(CLEANED)), "{:?}", names(&disk));
}

#[test]
fn readers_of_the_originals_can_continue() {
    let disk = MemoryDisk::new(1);
    let mut log = open(&disk, options());
    put(&mut log, 1, &[("a", Some("1"))]);
    put(&mut log, 1, &[("a", Some("2"))]);
    seal(&mut log, 1);
    let before = log.read(Offset(0), 1000, Offset(2), true).unwrap();
    let expected = before.load().unwrap();
    clean(&mut log, 2, 10);
    assert_eq!(before.load().unwrap(), expected);
    let after = log.read(Offset(0), 1000, Offset(2), true).unwrap().load().unwrap();
    assert!(after.len() < expected.len());
}

#[test]
fn a_bad_batch_makes_a_log_uncleanable_and_nothing_else() {
    let disk = MemoryDisk::new(1);
    let mut log = open(&disk, options());
    put(&mut log, 1, &[("a", Some("1"))]);
    seal(&mut log, 1);
    let path = Path::new(DIR).join("00000000000000000000.log");
    disk.open(&path, Mode::Write).unwrap().write_all_at(&mut [io::IoSlice::new(b"x")], 68).unwrap();
    let mut cleaning = begin(&mut log, 2, 10).unwrap();
    let error = cleaning.step(1000).unwrap_err();
    assert!(matches!(&error, LogError::Corrupt { path: at, .. } if *at == path), "{error}");
    cleaning.abandon().unwrap();
    put(&mut log, 3, &[("a", Some("2"))]);
    assert!(!log.is_poisoned());
}

#[test]
fn a_damaged_base_offset_makes_a_log_uncleanable() {
    // The second batch is at offset 1. It is moved onto the first, onto the third, and beyond the segment.
    for offset in [0_i64, 2, 3] {
        let disk = MemoryDisk::new(1);
        let mut log = open(&disk, options());
        put(&mut log, 1, &[("a", Some("1"))]);
        let position = log.read(Offset(0), 1000, Offset(1), true).unwrap().load().unwrap().len() as u64;
        put(&mut log, 1, &[("b", Some("1"))]);
        put(&mut log, 1, &[("a", Some("2"))]);
        seal(&mut log, 1);
        let file = disk.open(&Path::new(DIR).join("00000000000000000000.log"), Mode::Write).unwrap();
        file.write_all_at(&mut [io::IoSlice::new(&offset.to_be_bytes())], position).unwrap();
        let error = begin(&mut log, 2, 10).unwrap().step(1000).unwrap_err();
        assert!(error.to_string().contains("out of place"), "{offset}: {error}");
    }
}

#[test]
fn opening_finishes_what_has_got_as_far_as_swap() {
    // `stage` is the number of renames done before the crash: first the cleaned files, then the originals.
    for stage in 0..6 {
        let disk = MemoryDisk::new(1);
        let mut log = open(&disk, options());
        for value in ["1", "2"] {
            put(&mut log, 1, &[("a", Some(value)), ("b", Some(value))]);
            seal(&mut log, 1);
        }
        let mut cleaning = begin(&mut log, 2, 10).unwrap();
        while !matches!(cleaning.step(1000).unwrap(), Step::Cleaned(_)) {}
        drop((log, cleaning));
        let rename =
            |from: &str, to: &str| disk.rename(&Path::new(DIR).join(from), &Path::new(DIR).join(to)).unwrap();
        let base = "00000000000000000000";
        for kind in ["log", "index", "timeindex"].iter().take(stage) {
            rename(&format!("{base}.{kind}{CLEANED}"), &format!("{base}.{kind}.swap"));
        }
        if stage > 3 {
            rename(&format!("{base}.log"), &format!("{base}.log.deleted"));
        }
        if stage > 4 {
            rename("00000000000000000002.log", "00000000000000000002.log.deleted");
        }
        let log = open(&disk, options());
        assert_eq!(kept(&log), if stage == 0 { vec![0, 1, 2, 3] } else { vec![2, 3] }, "stage {stage}");
        let leftover = |name: &String| [CLEANED, ".swap", ".deleted"].iter().any(|end| name.ends_with(end));
        assert!(!names(&disk).iter().any(leftover), "{:?}", names(&disk));
    }
}

#[test]
fn the_batches_still_show_where_an_epoch_began() {
    let disk = MemoryDisk::new(1);
    let mut log = open(&disk, options());
    put(&mut log, 1, &[("a", Some("x"))]);
    for _ in 0..2 {
        for _ in 0..3 {
            let mut batch = BatchBuilder::new(Compression::None);
            batch.push(NewRecord { timestamp: Millis(1), key: Some(b"b"), value: Some(b"y"), headers: &[] });
            log.append(&mut batch.build_validated(), LeaderEpoch(1), Origin::Client, Millis(1)).unwrap();
        }
        seal(&mut log, 2);
        clean(&mut log, 3, 10);
    }
    assert_eq!(kept(&log), [0, 6]);
    drop(log);
    let recovered = open(&disk, options());
    assert_eq!(recovered.end_offset_for_epoch(LeaderEpoch(0)).unwrap().end_offset, Offset(1));
}
