//! Remote reads from a store in memory, on a simulated clock.

mod world;

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use chronik_fakes::store::Operation;
use chronik_log::{AbortedTxn, Located, SegmentIndexes};
use chronik_records::batch::{BatchBuilder, Compression, Header};
use chronik_runtime::env::Env;
use chronik_runtime::wait::{Wait, WaitOrDeadline};
use chronik_types::lock::Mutex;
use chronik_types::{ErrorCode, LeaderEpoch, Millis, Offset, ProducerEpoch, ProducerId, TopicId};
use futures_util::future::{join, join_all, select};

use super::split::Splitter;
use super::{Client, Limits, Request, Search, Taken, Waiter};
use crate::bucket::Options;
use crate::{Origin, RemoteSegment};
use world::{Log, MIB, World, batch, indexes, record, request, source};

const FIRST_BYTE: Duration = Duration::from_millis(30);
const CLIENT: &Client = &Client::Connection(0);

fn batches(offsets: Range<i64>, value_bytes: usize) -> Vec<Bytes> {
    offsets.map(|offset| batch(offset, value_bytes)).collect()
}

/// Returns a log of `segments` segments with `count` batches each.
fn log(world: &World, segments: i64, count: i64, value_bytes: usize) -> Arc<Log> {
    let log = Arc::new(Log::default());
    for offsets in (0..segments).map(|n| n * count..(n + 1) * count) {
        world.add(&log, offsets.clone(), &batches(offsets, value_bytes));
    }
    log
}

fn limited(memory_mib: u64, options: Options) -> World {
    World::with(Limits { memory_bytes: memory_mib << 20, rate_max: None }, FIRST_BYTE, options)
}

fn amplification(world: &World) -> f64 {
    world.store.counts().read_bytes as f64 / world.metrics.bytes.get() as f64
}

/// Fetches like a consumer of many partitions: 8 MiB at a time, the partitions in turn.
async fn consume_all(world: &World, log: &Log, partitions: Range<i32>, pause: Duration) {
    let copy = |index| Log { index, segments: Mutex::new(log.segments.lock().clone()), ..Log::default() };
    let mut left: Vec<_> = partitions.map(|index| (source(&Arc::new(copy(index))), 0)).collect();
    while !left.is_empty() {
        let wait = Wait::new();
        let mut size = 0;
        let mut served = Vec::new();
        left.retain_mut(|(source, offset)| {
            let max_bytes = (8 * MIB).saturating_sub(size).min(MIB);
            let request = Request { max_bytes, at_least_one: size == 0, ..request(CLIENT, *offset) };
            match world
                .readers
                .take(source, request, || Waiter::new(&wait, |it| it.complete(ErrorCode::None)))
            {
                Taken::Batches(mut batches) => {
                    size += batches.send().len();
                    served.push((Arc::clone(source), batches.end.0));
                    false
                }
                taken => !matches!(taken, Taken::Local(_)),
            }
        });
        left.append(&mut served);
        if size == 0 {
            world.readers.starve(CLIENT, false);
            WaitOrDeadline { wait: &wait, deadline: &mut world.clock.sleep(Duration::from_millis(500)) }
                .await;
        } else {
            world.clock.sleep(pause).await;
        }
    }
}

#[test]
fn consumers_at_one_place_share_few_parallel_downloads_and_leave_nothing() {
    let world = World::new();
    let log = log(&world, 4, 1000, 64_000);
    let consume = |client| world.consume(&log, (client, 0), Duration::from_millis(1));
    let (one, other) = world.run(join(consume(1), consume(2)));
    assert!(one == Ok((0..4000).collect()) && one == other);
    let counts = world.store.counts();
    let seconds = world.clock.elapsed().as_secs_f64();
    assert!(counts.read_bytes < 257_000_000 && counts.gets <= 15 * 256 / 100, "{counts:?}");
    assert!(256.0 / seconds > 2.0 * 80.0, "{seconds}");
    world.wait(32);
    assert!(world.metrics.memory_bytes.get() == 0 && !world.has_tasks());
}

#[test]
fn small_segments_are_read_in_parallel_from_a_very_slow_store() {
    let world =
        World::with(Limits { memory_bytes: 64 << 20, rate_max: None }, 67 * FIRST_BYTE, Options::default());
    assert_eq!(world.read_all(&log(&world, 100, 2, 50_000), 0), Ok((0..200).collect()));
    assert!(world.clock.elapsed().as_secs() < 60, "{:?}", world.clock.elapsed());
}

#[test]
fn a_consumer_of_more_partitions_than_fit_downloads_everything_once() {
    // The slow consumer takes three times as long as an idle reader is kept.
    for (partitions, count, pause_ms) in [(1000, 2, 1), (40, 40, 8000)] {
        let world = limited(16, Options::default());
        let log = log(&world, 1, count, 60_000);
        world.run(consume_all(&world, &log, 0..partitions, Duration::from_millis(pause_ms)));
        assert_eq!(
            world.metrics.bytes.get(),
            partitions as u64 * u64::from(log.spans()[0].segment.size_bytes)
        );
        assert!(amplification(&world) < 1.02, "{}", amplification(&world));
        assert!(world.peak_bytes.load(Ordering::Relaxed) <= 16 << 20);
    }
}

#[test]
fn partial_batches_and_a_batch_larger_than_the_memory_block_nobody() {
    let world = limited(16, Options::default());
    let log = log(&world, 1, 3, 700_000);
    world.run(consume_all(&world, &log, 0..60, Duration::ZERO));
    assert!(world.peak_bytes.load(Ordering::Relaxed) <= 16 << 20);
    let large = Arc::new(Log { index: -1, ..Log::default() });
    world.add(&large, 0..3, &[batch(0, 10), batch(1, 17 * MIB), batch(2, 10)]);
    assert_eq!(world.read_all(&large, 0), Ok(vec![0, 1, 2]));
}

#[test]
fn chunks_are_downloaded_once_and_clients_that_stop_reading_give_way() {
    let options = Options {
        layout: chronik_config::LayoutConfig { compression: true, ..Default::default() },
        keys: None,
    };
    let world = limited(16, options);
    let log = log(&world, 1, 100, 100_000);
    let copy =
        |index| Arc::new(Log { index, segments: Mutex::new(log.segments.lock().clone()), ..Log::default() });
    let stop = |client: i32| {
        let world = &world;
        let log = source(&copy(client));
        async move { drop(world.readers.read(&log, request(&Client::Connection(client as u64), 0)).await) }
    };
    world.run(join_all((1..4).map(stop)));
    world.store.take_gets();
    assert_eq!(world.read_all(&log, 0), Ok((0..100).collect()));
    assert!(world.clock.elapsed().as_secs() < 10 && world.store.take_gets().len() <= 3);
    // A client's own paused partitions do not hold it up either.
    let world = World::new();
    let log = self::log(&world, 1, 20, 100_000);
    let began = world.clock.elapsed();
    for index in 0..20 {
        let paused =
            Arc::new(Log { index, segments: Mutex::new(log.segments.lock().clone()), ..Log::default() });
        assert!(matches!(
            world.run(world.readers.read(&source(&paused), request(CLIENT, 0))),
            Taken::Batches(_)
        ));
    }
    assert!(world.clock.elapsed() < began + Duration::from_secs(2));
}

#[test]
fn downloads_keep_to_the_quota() {
    let limits = Limits { memory_bytes: 64 << 20, rate_max: Some(1_000_000) };
    let world = World::with(limits, FIRST_BYTE, Options::default());
    assert_eq!(world.read_all(&log(&world, 1, 100, 100_000), 0).unwrap().len(), 100);
    assert!((7..11).contains(&world.clock.elapsed().as_secs()), "{:?}", world.clock.elapsed());
}

#[test]
fn limits_of_a_request_hold() {
    let world = World::new();
    let log = source(&log(&world, 1, 30, 100_000));
    let size = batch(0, 100_000).len();
    let read = |request| match world.run(world.readers.read(&log, request)) {
        Taken::Batches(batches) => Ok((batches.end.0, batches.size_bytes / size, batches.will_grow)),
        taken => Err(matches!(taken, Taken::TooLarge)),
    };
    assert_eq!(read(request(CLIENT, 0)), Ok((10, 10, false)));
    assert_eq!(read(Request { max_bytes: 3 * size - 1, ..request(CLIENT, 1) }), Ok((3, 2, false)));
    assert_eq!(read(Request { max_bytes: 0, ..request(CLIENT, 1) }), Ok((2, 1, false)));
    assert_eq!(read(Request { max_bytes: 9, at_least_one: false, ..request(CLIENT, 1) }), Err(true));
    assert_eq!(read(Request { upper: Offset(4), ..request(CLIENT, 1) }), Ok((4, 3, false)));
    let much = Request { min_bytes: 15 * size, max_bytes: 15 * size, ..request(CLIENT, 0) };
    assert_eq!(read(much), Ok((10, 10, true)));
    world.wait(1);
    assert_eq!(read(much), Ok((15, 15, false)));
}

#[test]
fn gaps_old_messages_and_useless_indexes_are_read_through() {
    let world = World::new();
    let old = [&3i64.to_be_bytes()[..], &[0, 0, 0, 14, 0xa7, 0xec, 0x68, 3, 0, 0], &[0xff; 8]].concat();
    let log = Arc::new(Log::default());
    world.add_with(&log, 0..10, &[old.into(), batch(5, 10)], SegmentIndexes::default());
    world.add(&log, 10..20, &[]);
    world.add_with(&log, 20..60, &batches(25..55, 100_000), SegmentIndexes::default());
    // This index points too far.
    let wrong = [1, 3 * batch(60, 50_000).len() as u32].map(u32::to_be_bytes).concat().into();
    world.add_with(
        &log,
        60..70,
        &batches(60..65, 50_000),
        SegmentIndexes { offset: wrong, ..Default::default() },
    );
    let all: Vec<i64> = [3, 5].into_iter().chain(25..55).chain(60..65).collect();
    for from in [0, 4, 6, 15, 50, 57, 62, 65] {
        let expected = all.iter().copied().filter(|offset| *offset >= from).collect();
        assert_eq!(world.read_all(&log, from), Ok(expected), "from {from}");
        world.wait(32);
    }
}

#[test]
fn ranges_may_end_anywhere() {
    let world = World::new();
    let log = Log::default();
    let batches = [batch(0, 1), batch(1, 90), batch(4, 0), batch(6, 30), batch(7, 0)];
    world.add(&log, 0..9, &batches);
    for len in 1..200 {
        let mut splitter = Splitter::new(crate::Span { start: Offset(1), ..log.spans().remove(0) }, 0);
        let all = batches.concat();
        let pieces: Vec<_> = all.chunks(len).flat_map(|range| splitter.push(range).0).collect();
        assert_eq!(
            pieces.iter().map(|it| it.bytes.clone()).collect::<Vec<_>>().concat(),
            batches[1..].concat()
        );
        assert!(splitter.is_done() && pieces.windows(2).all(|pair| pair[0].end == pair[1].start));
    }
}

#[test]
fn no_damaged_byte_is_served_or_hides_a_record() {
    let world = World::new();
    let log = Log::default();
    let batches = batches(0..4, 3);
    world.add(&log, 0..4, &batches);
    let sound = batches.concat();
    let size = batches[0].len();
    for (at, bit) in (0..sound.len()).flat_map(|at| [(at, 1), (at, 128)]) {
        let mut damaged = sound.clone();
        damaged[at] ^= bit;
        let (pieces, result) = Splitter::new(log.spans().remove(0), 0).push(&damaged);
        let served = pieces.iter().map(|piece| piece.bytes.clone()).collect::<Vec<_>>().concat();
        if (12..16).contains(&(at % size)) {
            // The leader epoch has no checksum, and is taken from the catalog.
            assert!(result.is_ok() && served == sound, "{at}");
        } else {
            assert!(result.is_err() && served == sound[..at / size * size], "{at}");
        }
    }
}

#[test]
fn other_copies_are_read_while_a_segment_is_missing_or_damaged() {
    for is_missing in [true, false] {
        let world = World::new();
        let log = log(&world, 2, 3, 50_000);
        let key = world.add(&log, 0..6, &batches(0..6, 50_000));
        if is_missing {
            world.store.lose(&key).unwrap();
        } else {
            world.store.damage(&key, 60_000);
        }
        for from in [0, 4, 0] {
            assert_eq!(world.read_all(&log, from), Ok((from..6).collect()));
            world.wait(40);
        }
        assert_eq!(world.metrics.failures.get(), 0);
    }
}

#[test]
fn failures_are_reported_and_heal() {
    let world = World::new();
    let log = Arc::new(Log::default());
    let key = world.add(&log, 0..3, &batches(0..3, 50_000));
    let fails = |from| {
        let before = world.metrics.failures.get();
        world.read_all(&log, from) == Err(ErrorCode::KafkaStorageError)
            && world.metrics.failures.get() > before
    };
    let heals = |from| {
        world.wait(5);
        let healed = world.read_all(&log, from).or_else(|_| {
            world.wait(1);
            world.read_all(&log, from)
        });
        assert_eq!(healed, Ok((from..3).collect()));
        world.wait(32);
    };
    world.store.fail(Operation::Get, "", usize::MAX);
    assert!(fails(0));
    world.store.heal();
    heals(0);
    let object = world.store.lose(&key).unwrap();
    assert!(fails(1));
    world.store.insert(&key, object);
    heals(1);
    world.store.damage(&key, 60_000);
    assert!(fails(0) && world.read_all(&log, 2) == Ok(vec![2]), "a consumer can be moved past the damage");
    world.store.damage(&key, 60_000);
    heals(0);
    world.add(&log, 5..6, &[batch(5, 1)]);
    assert!(fails(0), "a hole is not skipped");
}

#[test]
fn a_segment_is_replaced_while_it_is_read() {
    let world = World::new();
    let log = Arc::new(Log::default());
    let old = world.add(&log, 0..30, &batches(0..30, 100_000));
    world.store.hold(Operation::Get, &old);
    let mut reading = std::pin::pin!(world.consume(&log, (0, 0), Duration::ZERO));
    world.run(select(reading.as_mut(), world.clock.sleep(Duration::from_secs(1))));
    world.add(&log, 0..30, &[batch(3, 1), batch(20, 1)]);
    world.store.lose(&old);
    world.store.heal();
    assert_eq!((world.run(reading), world.metrics.failures.get()), (Ok(vec![3, 20]), 0));
    // What is in memory of a replaced segment is not served.
    world.add(&log, 0..30, &[batch(20, 1)]);
    assert_eq!(world.read_all(&log, 0), Ok(vec![20]));
}

#[test]
fn a_restored_segment_has_this_clusters_epoch_and_its_own_end() {
    let world = World::new();
    let log = Log::default();
    let foreign =
        |offset| record(BatchBuilder::new(Compression::None).leader_epoch(LeaderEpoch(9)), offset, 0, 1);
    let batches = [0, 1, 2].map(foreign);
    world.add(&log, 0..2, &batches);
    let mut span = log.spans().remove(0);
    let origin = Origin {
        is_own: false,
        prefix: "".into(),
        topic: "t".into(),
        topic_id: TopicId::METADATA,
        log_start: Offset(0),
    };
    span.segment = Arc::new(RemoteSegment { origin: Some(origin), ..RemoteSegment::clone(&span.segment) });
    let (pieces, result) = Splitter::new(span, 0).push(&batches.concat());
    assert_eq!((pieces.len(), pieces[0].batches.len(), result), (1, 2, Ok(())));
    assert_eq!(Header::parse(&pieces[0].bytes).unwrap().leader_epoch(), LeaderEpoch(0));
}

#[test]
fn aborted_transactions_are_found_in_later_segments() {
    let world = World::new();
    let log = Arc::new(Log::default());
    let txn = |producer, first, last, stable| AbortedTxn {
        producer_id: ProducerId(producer),
        first_offset: Offset(first),
        last_offset: Offset(last),
        last_stable_offset: Offset(stable),
    };
    let own = txn(1, 0, 2, 1);
    let later = txn(2, 1, 25, 3);
    let unrelated = txn(3, 21, 26, 3);
    let local = txn(4, 3, 40, 41);
    for (start, aborted) in [(0, vec![own]), (10, vec![]), (20, vec![later, unrelated])] {
        let builder = || BatchBuilder::new(Compression::None).producer(ProducerId(1), ProducerEpoch(0), 0);
        let batches: Vec<_> =
            (start..start + 10).map(|at| record(builder().transactional(), at, 0, 1)).collect();
        let entry = |it: &AbortedTxn| {
            let fields = [it.producer_id.0, it.first_offset.0, it.last_offset.0, it.last_stable_offset.0];
            [vec![0, 0], fields.map(i64::to_be_bytes).concat()].concat()
        };
        let transaction = (!aborted.is_empty()).then(|| aborted.iter().flat_map(entry).collect());
        world.add_with(
            &log,
            start..start + 10,
            &batches,
            SegmentIndexes { transaction, ..indexes(start, &batches) },
        );
    }
    let read = |offset, upper| {
        let request = Request { read_committed: true, upper: Offset(upper), ..request(CLIENT, offset) };
        match world.run(world.readers.read(&source(&log), request)) {
            Taken::Batches(batches) => Ok((batches.end.0, batches.aborted)),
            taken => Err(matches!(taken, Taken::Failed(_))),
        }
    };
    world.store.fail(Operation::Get, ".indexes", 1);
    assert_eq!(read(0, 3), Err(true), "nothing is served without them");
    assert!(read(0, 3).is_err() && world.read_all(&log, 0).is_ok());
    world.wait(1);
    assert_eq!(read(0, 3), Ok((3, vec![own, later])));
    log.local_aborted.lock().push(local);
    assert_eq!(read(3, 41), Ok((10, vec![later, local])));
}

#[test]
fn searches_by_time_keep_to_the_spans() {
    let world = World::new();
    let log = Arc::new(Log::default());
    for (start, times) in [(0, [10, 90, 20, 70]), (4, [30, 40, 70, 60]), (8, [50, 80, 75, 65])] {
        let build = |(at, time)| record(BatchBuilder::new(Compression::None), at, time, 40_000);
        world.add(&log, start..start + 4, &(start..).zip(times).map(build).collect::<Vec<_>>());
    }
    let search = Search { readers: &world.readers, source: &source(&log), client: CLIENT };
    let offset = |found: Result<Option<Located>, _>| found.unwrap().map(|found| found.offset.0);
    let mut spans = log.spans();
    let at = |spans: &[_], time| offset(world.run(search.at_or_after(spans, Millis(time))));
    let max = |spans: &[_], later| offset(world.run(search.max_timestamp(spans.to_vec(), later)));
    let local = |time| Some(Located { timestamp: Millis(time), offset: Offset(20), leader_epoch: None });
    assert_eq!([0, 11, 90, 91].map(|time| at(&spans, time)), [Some(0), Some(1), Some(1), None]);
    assert_eq!([None, local(90), local(91)].map(|later| max(&spans, later)), [Some(1), Some(1), Some(20)]);
    // Records have been deleted.
    spans[0].start = Offset(2);
    assert_eq!([0, 70, 71, 81].map(|time| at(&spans, time)), [Some(2), Some(3), Some(9), None]);
    assert_eq!([max(&spans, None), max(&spans[..2], None)], [Some(9), Some(3)]);
}
