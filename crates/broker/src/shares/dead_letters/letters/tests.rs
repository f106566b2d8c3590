//! Which offsets get a dead letter, and what is in it.

use chronik_coordinator::Producer;
use chronik_coordinator::engine::marker_batch;
use chronik_log::batch::{Batch, Codec, EndTxnMarker, HeaderMut, Record, RecordHeaders};
use chronik_types::{ProducerEpoch, ProducerId};

use super::*;

const PRODUCER: Producer = Producer { id: ProducerId(7), epoch: ProducerEpoch(0) };

fn form() -> Form {
    Form {
        group: "g".into(),
        source: TopicPartition::new("orders", 3),
        copies: true,
        needs_key: false,
        batch_bytes_max: 1000,
        one_by_one: false,
        now: Millis(5),
    }
}

fn range(first: i64, last: i64, cause: Cause) -> DeadRange {
    DeadRange { first: Offset(first), last: Offset(last), delivery_count: 2, cause }
}

/// Builds a batch whose records have these offsets and values. A value that begins with `k` has a key.
fn batch(builder: BatchBuilder, records: &[(i64, &str)]) -> Vec<u8> {
    let mut builder = builder.base_offset(Offset(records[0].0));
    for &(offset, value) in records {
        let (key, value) = (value.starts_with('k').then_some(&b"key"[..]), Some(value.as_bytes()));
        let headers = RecordHeaders::default();
        builder.push_kept(&Record { offset: Offset(offset), timestamp: Millis(1), key, value, headers });
    }
    builder.build().to_vec()
}

fn plain(records: &[(i64, &str)]) -> Vec<u8> {
    batch(BatchBuilder::new(Compression::None), records)
}

fn zipped(records: &[(i64, &str)]) -> Vec<u8> {
    batch(BatchBuilder::new(Compression::of(Codec::Zstd)), records)
}

fn transactional(records: &[(i64, &str)]) -> Vec<u8> {
    batch(
        BatchBuilder::new(Compression::None).producer(PRODUCER.id, PRODUCER.epoch, 0).transactional(),
        records,
    )
}

fn marker(offset: i64, commit: bool) -> Vec<u8> {
    let marker = marker_batch(PRODUCER, EndTxnMarker { commit, coordinator_epoch: 0 }, Millis(1));
    let mut bytes = marker.parts().concat();
    HeaderMut::parse(&mut bytes).unwrap().set_base_offset(Offset(offset));
    bytes
}

fn piece(batches: &[Vec<u8>], until: i64) -> Piece {
    Piece::Batches { bytes: batches.concat(), until: Offset(until), aborted: Vec::new() }
}

fn text(bytes: Option<&[u8]>) -> &str {
    bytes.map_or("-", |bytes| str::from_utf8(bytes).unwrap())
}

/// Returns `offset=value` for each letter.
fn summary(letters: &Letters) -> Vec<String> {
    let batches = letters.batches.iter().map(|batch| Batch::parse(&batch.bytes).unwrap());
    let records = batches.flat_map(|batch| Records::new(batch.header(), batch.body()).map(Result::unwrap));
    let offset = |record: &Record<'_>| text(record.headers.iter().nth(2).unwrap().value).to_owned();
    records.map(|record| format!("{}={}", offset(&record), text(record.value))).collect()
}

#[test]
fn a_letter_has_kafkas_headers_and_a_copy_only_on_request() {
    let source = piece(&[plain(&[(10, "other"), (11, "kept")])], 12);
    for (copies, cause, expected) in [
        (true, Cause::Rejected, ["key", "kept", "Offset rejected by client."]),
        (false, Cause::Exhausted, ["-", "-", "Offset delivery count exceeded the threshold."]),
    ] {
        let letters = make(&Form { copies, ..form() }, &source, &[range(11, 11, cause)]);
        let batch = Batch::parse(&letters.batches[0].bytes).unwrap();
        assert_eq!((batch.header().record_count(), batch.header().has_producer()), (1, false));
        let record = Records::new(batch.header(), batch.body()).next().unwrap().unwrap();
        assert_eq!(
            (text(record.key), text(record.value), record.timestamp),
            (expected[0], expected[1], Millis(5))
        );
        let headers =
            record.headers.iter().map(|header| format!("{}={}", text(Some(header.key)), text(header.value)));
        let message = format!("message={}", expected[2]);
        let all = ["topic=orders", "partition=3", "offset=11", "group=g", "delivery.count=2", &message];
        assert_eq!(headers.collect::<Vec<_>>(), all.map(|header| format!("__dlq.errors.{header}")));
    }
}

#[test]
fn markers_hidden_records_and_compacted_offsets_get_no_letter() {
    let log = [
        transactional(&[(0, "aborted")]),
        marker(1, false),
        transactional(&[(2, "committed")]),
        marker(3, true),
        plain(&[(50, "first"), (100, "last")]),
    ];
    let ranges = [range(0, 100, Cause::Exhausted)];
    let all = make(&form(), &piece(&log, 101), &ranges);
    assert_eq!(summary(&all), ["0=aborted", "2=committed", "50=first", "100=last"]);
    let (first_offset, last_offset) = (Offset(0), Offset(1));
    let aborted = vec![AbortedTxn {
        producer_id: PRODUCER.id,
        first_offset,
        last_offset,
        last_stable_offset: Offset(2),
    }];
    let committed =
        make(&form(), &Piece::Batches { bytes: log.concat(), until: Offset(101), aborted }, &ranges);
    assert_eq!(summary(&committed), ["2=committed", "50=first", "100=last"]);
    let none = make(&form(), &piece(&log[4..], 101), &[range(4, 49, Cause::Exhausted)]);
    assert_eq!((none.batches.len(), none.until, none.obstacle), (0, Offset(101), None));
}

#[test]
fn a_copy_does_not_depend_on_the_size_of_its_batch() {
    let large = "x".repeat(100_000);
    let source = piece(&[zipped(&[(0, &large), (1, "small"), (2, &large), (3, "tiny")])], 4);
    let letters = make(&form(), &source, &[range(1, 1, Cause::Rejected), range(3, 3, Cause::Rejected)]);
    assert_eq!(summary(&letters), ["1=small", "3=tiny"]);
    assert_eq!((letters.until, letters.obstacle), (Offset(4), None));
}

#[test]
fn a_record_that_the_topic_cannot_hold_stops_the_round_and_is_not_finished() {
    let large = format!("k{}", "x".repeat(900));
    let (source, ranges) =
        (piece(&[plain(&[(0, "k0"), (1, &large), (2, "keyless")])], 3), [range(0, 2, Cause::Rejected)]);
    let letters = make(&form(), &source, &ranges);
    assert_eq!((summary(&letters), letters.until), (vec!["0=k0".to_owned()], Offset(1)));
    let Some(Obstacle::TooLarge { bytes }) = letters.obstacle else { panic!("{:?}", letters.obstacle) };
    // The size in the message is enough, and no less is.
    assert_eq!(make(&Form { batch_bytes_max: bytes - 1, ..form() }, &source, &ranges).until, Offset(1));
    let letters = make(&Form { batch_bytes_max: bytes, ..form() }, &source, &ranges);
    assert!(letters.until == Offset(3) && letters.batches.iter().all(|batch| batch.bytes.len() <= bytes));

    let source = piece(&[plain(&[(0, "k0"), (1, "no key")])], 2);
    let letters = make(&Form { needs_key: true, ..form() }, &source, &ranges);
    assert_eq!(
        (letters.batches.len(), letters.until, letters.obstacle),
        (1, Offset(1), Some(Obstacle::NeedsKey))
    );
}

#[test]
fn a_removed_record_gets_a_letter_without_a_copy_unless_it_may_never_have_existed() {
    let ranges = [range(0, 0, Cause::Exhausted), range(1, 5, Cause::Rejected)];
    for (is_compacted, expected) in [(false, &["0=-", "1=-"][..]), (true, &["1=-"])] {
        let letters = make(&form(), &Piece::Removed { until: Offset(2), is_compacted }, &ranges);
        assert_eq!(
            (summary(&letters), letters.until),
            (expected.iter().map(|text| (*text).to_owned()).collect(), Offset(2))
        );
    }
}

#[test]
fn a_round_is_bounded_however_far_its_source_unpacks() {
    let value = "x".repeat(500_000);
    let records: Vec<(i64, &str)> = (0..30).map(|offset| (offset, &*value)).collect();
    let form = Form { batch_bytes_max: 1 << 20, ..form() };
    let letters = make(&form, &piece(&[zipped(&records)], 30), &[range(0, 29, Cause::Rejected)]);
    assert_eq!((letters.until, letters.obstacle), (Offset(10), None));
    assert_eq!(letters.batches.iter().map(|batch| batch.until.0).collect::<Vec<_>>(), [2, 4, 6, 8, 10]);
}

#[test]
fn a_batch_that_cannot_be_unpacked_is_not_finished() {
    let mut damaged = zipped(&[(1, "b")]);
    damaged[61..].fill(0xff);
    let letters = make(&form(), &piece(&[plain(&[(0, "a")]), damaged], 2), &[range(0, 1, Cause::Rejected)]);
    assert_eq!((summary(&letters), letters.until), (vec!["0=a".to_owned()], Offset(1)));
    assert!(matches!(letters.obstacle, Some(Obstacle::Unreadable { offset: Offset(1), .. })));
}
