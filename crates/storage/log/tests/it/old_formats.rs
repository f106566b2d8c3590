//! Tests with segments in the message formats 0 and 1 that Apache Kafka wrote (see `fixtures/old-formats/README.md`).

use crate::retention::Retention;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use chronik_fakes::disk::MemoryDisk;
use chronik_log::disk::real::RealDisk;
use chronik_log::disk::{Disk, replace_file};
use chronik_log::{
    Files, Log, LogError, LogOptions, OffsetMap, OnDamage, Open, Recovery, Step, TimestampQuery,
};
use chronik_records::batch::{
    Codec, Entries, Origin, Records, TimestampType, ValidateOptions, decompress, validate, verify,
};
use chronik_types::permit::Permit;
use chronik_types::{ErrorCode, LeaderEpoch, Millis, Offset, TopicId};

const PLAIN: [&str; 8] = [
    "magic0-none",
    "magic0-gzip",
    "magic0-snappy",
    "magic0-lz4",
    "magic1-none",
    "magic1-gzip",
    "magic1-snappy",
    "magic1-lz4",
];
const OTHERS: [&str; 8] = [
    "magic0-gaps",
    "magic1-gaps",
    "magic0-table",
    "magic1-table",
    "magic0-table-cleaned-by-4.4",
    "magic1-table-cleaned-by-4.4",
    "magic0-then-2",
    "magic1-append-time",
];
const NOW: Millis = Millis(1_798_300_000_000);

pub fn fixture(name: &str) -> Vec<u8> {
    std::fs::read(
        Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/fixtures/old-formats/{name}.log")),
    )
    .unwrap()
}

/// The folder of one log, and how it is opened.
struct Folder {
    disk: Arc<dyn Disk>,
    open: Open,
}

impl Folder {
    fn at(disk: Arc<dyn Disk>, dir: PathBuf) -> Folder {
        disk.create_dir_all(&dir).unwrap();
        let open = Open {
            dir,
            topic_id: TopicId(uuid::Uuid::from_u128(3)),
            options: Arc::new(LogOptions { index_interval_bytes: 100, ..LogOptions::default() }),
            start_offset: Offset::ZERO,
            recovery_point: Offset::ZERO,
            cleaned_to: None,
            known_durable: Offset::ZERO,
            on_damage: OnDamage::Refuse,
            clean: false,
            rewrite: false,
            journal: None,
            now: NOW,
        };
        Folder { disk, open }
    }

    fn empty() -> Folder {
        Folder::at(Arc::new(MemoryDisk::new(1)), "/data/t-0".into())
    }

    fn with(bytes: &[u8]) -> Folder {
        Folder::empty().holding(0, bytes)
    }

    fn holding(self, base: i64, bytes: &[u8]) -> Folder {
        replace_file(&*self.disk, &self.segment(base), bytes).unwrap();
        self
    }

    fn compacted(mut self) -> Folder {
        self.open.options = Arc::new(LogOptions { compact: true, ..(*self.open.options).clone() });
        self
    }

    fn segment(&self, base: i64) -> PathBuf {
        self.open.dir.join(format!("{base:020}.log"))
    }

    fn try_open(&self, open: Open) -> Result<(Log, Recovery), LogError> {
        Log::open(&Files::new(Arc::clone(&self.disk), 8), open)
    }

    /// Opens the log, which must need no truncation and no repair.
    fn open_at(&self, recovery_point: Offset, clean: bool) -> Log {
        let (log, recovery) = self.try_open(Open { recovery_point, clean, ..self.open.clone() }).unwrap();
        assert!(recovery.cuts.is_empty() && recovery.repairs.is_empty(), "{recovery:?}");
        log
    }

    fn open(&self) -> Log {
        self.open_at(Offset::ZERO, false)
    }
}

/// A record with the properties of its batch.
#[derive(Clone, Debug, PartialEq)]
struct Seen {
    offset: i64,
    timestamp: i64,
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
    codec: Codec,
    timestamp_type: TimestampType,
}

fn records(bytes: &[u8]) -> Vec<Seen> {
    let mut seen = Vec::new();
    let mut upgraded = Bytes::new();
    for entry in Entries::new(bytes).map(Result::unwrap) {
        entry.verify_crc().unwrap();
        let batch = entry.to_batch(&mut upgraded, 1 << 20).unwrap();
        let body = decompress(batch, 1 << 20).unwrap();
        let records: Vec<_> = Records::new(batch.header(), &body).map(Result::unwrap).collect();
        if batch.header().is_control() {
            continue;
        }
        seen.extend(records.into_iter().map(|record| Seen {
            offset: record.offset.0,
            timestamp: record.timestamp.0,
            key: record.key.map(<[u8]>::to_vec),
            value: record.value.map(<[u8]>::to_vec),
            codec: entry.describe().view().codec().unwrap(),
            timestamp_type: batch.header().timestamp_type(),
        }));
    }
    seen
}

fn offsets(bytes: &[u8]) -> Vec<i64> {
    records(bytes).iter().map(|record| record.offset).collect()
}

/// Reads the log from `from` to its end, `max_bytes` at a time.
fn read(log: &Log, mut from: Offset, max_bytes: usize) -> Vec<u8> {
    let mut all = Vec::new();
    while from < log.end_offset() {
        let bytes = log.read(from, max_bytes, log.end_offset(), true).unwrap().load().unwrap();
        let Some(last) = Entries::new(&bytes).last() else { break };
        from = last.unwrap().next_offset();
        all.extend_from_slice(&bytes);
    }
    all
}

fn all(log: &Log) -> Vec<u8> {
    read(log, log.start_offset(), 1 << 20)
}

/// The entries of `bytes` that end at or after `offset`.
fn tail(bytes: &[u8], offset: i64) -> &[u8] {
    let before = Entries::new(bytes).map(Result::unwrap).take_while(|entry| entry.next_offset().0 <= offset);
    &bytes[before.map(|entry| entry.as_bytes().len()).sum()..]
}

fn find(log: &Log, query: TimestampQuery) -> Option<(i64, i64)> {
    log.lookup(query).run().unwrap().map(|found| (found.offset.0, found.timestamp.0))
}

fn clean(log: &mut Log) {
    log.roll(NOW).unwrap();
    log.sync().unwrap();
    let dirty = log.log_to_clean(log.end_offset(), NOW).unwrap();
    let mut cleaning =
        log.begin_cleaning(&dirty, OffsetMap::new(1 << 16, 0.9, 1), NOW, &Permit::for_own_log()).unwrap();
    loop {
        match cleaning.step(100).unwrap() {
            Step::More => {}
            Step::Cleaned(cleaned) => log.swap_in(cleaned).unwrap().unwrap().run().unwrap(),
            Step::Done(to) => return log.finish_cleaning(&cleaning, to),
        }
    }
}

/// The format and leader epoch of the entries, without repetitions.
fn kinds(bytes: &[u8]) -> Vec<(i8, i32)> {
    let headers = Entries::new(bytes).map(|entry| entry.unwrap().describe());
    let mut kinds: Vec<_> =
        headers.map(|header| (header.view().magic(), header.view().leader_epoch().0)).collect();
    kinds.dedup();
    kinds
}

#[test]
fn the_records_are_those_that_were_produced() {
    for name in PLAIN {
        let expected = (0..20).map(|n| Seen {
            offset: n,
            timestamp: match &name[..6] {
                "magic0" => -1,
                _ => 1_500_000_000_000 + 1000 * n + if n % 10 == 3 { 6500 } else { 0 },
            },
            key: Some(format!("key-{n}").into()),
            value: Some(format!("value-{n}").into()),
            codec: Codec::from_name(&name[7..]).unwrap(),
            timestamp_type: TimestampType::CreateTime,
        });
        assert_eq!(records(&fixture(name)), expected.collect::<Vec<_>>(), "{name}");
    }
    for name in ["magic0-gaps", "magic1-gaps"] {
        assert_eq!(offsets(&fixture(name)), [0, 3, 4, 6, 7, 8, 9, 10, 13, 14, 16, 17, 18, 19]);
    }
    for record in records(&fixture("magic1-append-time")) {
        let time = 1_798_248_667_000 + [753, 842, 916, 997][record.offset as usize / 10];
        assert_eq!((record.timestamp, record.timestamp_type), (time, TimestampType::LogAppendTime));
    }
}

#[test]
fn no_producer_may_write_them() {
    for name in PLAIN {
        let refused = validate(fixture(name).into(), &ValidateOptions::new(Origin::Client, NOW)).unwrap_err();
        assert_eq!(refused.code(), ErrorCode::InvalidRecord, "{name}");
    }
}

#[test]
fn they_are_served_as_they_are_after_any_kind_of_start() {
    for name in PLAIN.into_iter().chain(OTHERS) {
        let bytes = fixture(name);
        let folder = Folder::with(&bytes);
        let end = folder.open().close().unwrap();
        assert_eq!(end.0, offsets(&bytes).last().unwrap() + 1, "{name}");
        for (point, clean) in [(end, true), (end, false), (Offset(15), false), (Offset::ZERO, false)] {
            let log = folder.open_at(point, clean);
            assert_eq!(log.end_offset(), end, "{name}");
            for (from, max_bytes) in (0..end.0).step_by(3).zip([1, 100, 1 << 20].into_iter().cycle()) {
                assert!(read(&log, Offset(from), max_bytes) == tail(&bytes, from), "{name} from {from}");
            }
            log.close().unwrap();
        }
    }
}

#[test]
fn a_follower_stores_the_same_bytes_and_no_epoch() {
    for name in PLAIN.into_iter().chain(OTHERS) {
        let bytes = fixture(name);
        let folder = Folder::empty();
        let mut log = folder.open();
        while !tail(&bytes, log.end_offset().0).is_empty() {
            // A response may end in the middle of a message.
            let rest = tail(&bytes, log.end_offset().0);
            let fetched = verify(Bytes::copy_from_slice(&rest[..rest.len().min(400)])).unwrap().unwrap();
            log.append_as_follower(&fetched, NOW).unwrap();
        }
        assert!(all(&log) == bytes, "{name}");
        let newest = kinds(&bytes).last().map(|(_, epoch)| LeaderEpoch(*epoch));
        assert_eq!(log.latest_epoch(), newest.filter(|epoch| epoch.0 >= 0), "{name}");
        assert_eq!(log.epoch_at(Offset(7)), None);
        log.sync().unwrap();
        drop(log);
        assert!(all(&folder.open()) == bytes, "{name}");
    }
    let gap = |name| verify(fixture(name).into()).unwrap().unwrap().first_gap(Offset::ZERO);
    assert_eq!([gap("magic1-gzip"), gap("magic1-gaps")], [None, Some(Offset::ZERO)]);
}

#[test]
fn a_search_by_time_keeps_its_memory_limit() {
    let log = Folder::with(&fixture("magic1-gzip")).open();
    let mut lookup = log.lookup(TimestampQuery::AtOrAfter(Millis(0)));
    assert!(lookup.run_within(10).is_err());
    assert!(lookup.run().unwrap().is_some());
}

#[test]
fn an_earlier_epoch_ends_where_the_first_leader_began() {
    let log = Folder::with(&fixture("magic0-then-2")).open();
    let end = log.end_offset_for_epoch(LeaderEpoch(0)).unwrap();
    assert_eq!((end.epoch, end.end_offset), (LeaderEpoch(0), Offset(100)));
    assert_eq!(log.lookup(TimestampQuery::Earliest).run().unwrap().unwrap().leader_epoch, None);
}

#[test]
fn truncation_removes_whole_wrappers() {
    for name in PLAIN {
        let folder = Folder::with(&fixture(name));
        let mut log = folder.open();
        let end = if name.ends_with("none") { 15 } else { 10 };
        assert_eq!(log.truncation_point(Offset(15)).unwrap(), Offset(end), "{name}");
        log.truncate_to(Offset(15), NOW, &Permit::for_own_log()).unwrap();
        assert_eq!(offsets(&all(&log)), (0..end).collect::<Vec<_>>(), "{name}");
        assert_eq!(log.close().unwrap(), Offset(end));
        assert_eq!(folder.open_at(Offset(end), true).end_offset(), Offset(end));
    }
}

#[test]
fn a_search_by_time_looks_inside_wrappers_and_never_below_the_start() {
    for name in PLAIN.into_iter().chain(OTHERS) {
        let bytes = fixture(name);
        let mut log = Folder::with(&bytes).open();
        for start in [0, 5, 14, 19] {
            log.delete_records(Offset(start), &Permit::for_own_log());
            let left = records(&bytes).into_iter().map(|record| (record.offset, record.timestamp));
            let left: Vec<_> = left.filter(|(offset, time)| *offset >= start && *time >= 0).collect();
            for time in left.iter().take(40).flat_map(|(_, time)| [*time, time + 1]).chain([0]) {
                let expected = left.iter().find(|(_, other)| *other >= time).copied();
                assert_eq!(find(&log, TimestampQuery::AtOrAfter(Millis(time))), expected, "{name} at {time}");
            }
            let newest = left.iter().copied().max_by_key(|(offset, time)| (*time, -offset));
            assert_eq!(find(&log, TimestampQuery::MaxTimestamp), newest, "{name} from {start}");
        }
    }
}

#[test]
fn a_segment_may_begin_inside_its_first_wrapper() {
    for name in ["magic0-gzip", "magic1-lz4"] {
        let bytes = fixture(name);
        let mut folder = Folder::empty().compacted().holding(5, &bytes);
        folder.open.start_offset = Offset(5);
        let end = folder.open().close().unwrap();
        let mut log = folder.open_at(end, true);
        assert_eq!((log.start_offset(), end), (Offset(5), Offset(20)));
        assert!(all(&log) == bytes, "{name}");
        clean(&mut log);
        assert_eq!(records(&all(&log)), records(&bytes)[5..]);
        log.close().unwrap();
        folder.open();
    }
}

#[test]
fn the_cleaner_keeps_what_kafkas_keeps_but_with_an_epoch() {
    for magic in [0, 1] {
        let mut expected = records(&fixture(&format!("magic{magic}-table-cleaned-by-4.4")));
        expected.retain(|record| record.offset < 32);
        let folder = Folder::with(&fixture(&format!("magic{magic}-table"))).compacted();
        let mut log = folder.open();
        clean(&mut log);
        assert_eq!(records(&all(&log)), expected);
        assert_eq!(kinds(&all(&log)), [(2, 0)]);
        assert_eq!(log.latest_epoch(), Some(LeaderEpoch(0)));
        let end = log.close().unwrap();
        folder.open_at(end, true);
        assert_eq!(records(&all(&folder.open())), expected);
    }
}

#[test]
fn the_cleaner_rewrites_untouched_messages_and_mends_kafkas_batches() {
    for name in PLAIN.into_iter().chain(["magic1-append-time", "magic1-table-cleaned-by-4.4"]) {
        let bytes = fixture(name);
        let mut log = Folder::with(&bytes).compacted().open();
        log.assign_epoch(LeaderEpoch(4));
        clean(&mut log);
        assert_eq!((records(&all(&log)), kinds(&all(&log))), (records(&bytes), vec![(2, 0)]), "{name}");
        assert_eq!(Entries::new(&all(&log)).count(), Entries::new(&bytes).count());
        assert_eq!(log.end_offset_for_epoch(LeaderEpoch(0)).unwrap().end_offset, log.end_offset());
    }
}

#[test]
fn format_0_is_as_old_as_its_file_even_after_compaction() {
    let dir = tempfile::tempdir().unwrap();
    let folder = Folder::at(RealDisk::shared(), dir.path().join("t-0"));
    let folder = folder.compacted().holding(0, &fixture("magic0-table"));
    let written = Millis(1_600_000_000_000);
    folder.disk.set_modified(&folder.segment(0), written).unwrap();
    let mut log = folder.open();
    clean(&mut log);
    let expiry = written.0 + folder.open.options.retention_ms;
    assert!(log.apply_retention(Millis(expiry), Offset(32)).unwrap().is_none());
    assert!(log.apply_retention(Millis(expiry + 1), Offset(32)).unwrap().is_some());
}

#[test]
fn damage_costs_little_more_than_the_damaged_message() {
    for (name, at, lost) in
        [("magic0-none", 37 * 4 + 30, 4..6), ("magic1-lz4", 100, 0..10), ("magic1-none", 8, 0..2)]
    {
        let mut bytes = fixture(name);
        bytes[at] ^= 0x44;
        let folder = Folder::with(&bytes);
        let open =
            |on_damage| folder.try_open(Open { known_durable: Offset(20), on_damage, ..folder.open.clone() });
        assert!(matches!(open(OnDamage::Repair), Err(LogError::Damaged { .. })), "{name}");
        let (log, _) = open(OnDamage::Bridge).unwrap();
        let left: Vec<i64> = (0..20).filter(|offset| !lost.contains(offset)).collect();
        assert_eq!(offsets(&all(&log)), left, "{name}");
    }
}

#[test]
fn a_wrapper_that_only_a_consumer_may_understand_is_no_damage() {
    let mut bytes = fixture("magic1-gzip");
    let second = bytes.len() - tail(&bytes, 10).len();
    bytes[second + 34] ^= 0xff;
    crate::every_way::forge_checksum(&mut bytes[second..]);
    let log = Folder::with(&bytes).open();
    assert_eq!(log.end_offset(), Offset(20));
    assert!(read(&log, Offset(12), 1) == bytes[second..]);
}

#[test]
fn a_batch_whose_magic_is_damaged_does_not_pass_for_an_old_message() {
    let mut bytes = fixture("magic0-then-2");
    let folder = Folder::with(&bytes);
    let end = folder.open().close().unwrap();
    let at = bytes.len() - tail(&bytes, 150).len();
    bytes[at + 16] = 0;
    let log = folder.holding(0, &bytes).open_at(end, true);
    for from in [150, 151] {
        log.read(Offset(from), 1 << 20, end, true).unwrap().load().unwrap_err();
    }
}
