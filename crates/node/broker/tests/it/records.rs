//! Produce and Fetch as clients see them: order, duplicates, limits, and the effects of topic configuration.

use std::task::{Context, Waker};

use crate::support::records::{
    batch, compressed, create, delete_records, fetch, fetch_request, idempotent, produce, produce_request,
};
use crate::support::{Client, encode, node};
use chronik_fakes::disk::MemoryDisk;
use chronik_records::batch::{Codec, Compression};
use chronik_types::ErrorCode;
use chronik_wire::Listener;
use chronik_wire::messages::IncrementalAlterConfigsRequest;
use chronik_wire::messages::incremental_alter_configs_request::{AlterConfigsResource, AlterableConfig};

fn client() -> Client {
    Client::new(&node(&MemoryDisk::new(1), &[]), Listener::Broker)
}

#[test]
fn a_backlog_that_is_not_cached_is_read_in_full() {
    let disk = MemoryDisk::new(1);
    let mut client = Client::new(&node(&disk, &[]), Listener::Broker);
    create(&mut client, "orders", &[]);
    let values: Vec<String> = (0..150).map(|number| format!("{number:40000}")).collect();
    for value in &values {
        produce(&mut client, "orders", batch(&[value])).unwrap();
    }
    let mut read = Vec::new();
    for fetches in 0..10 {
        // The pages that were read ahead may be gone again.
        disk.set_cached(fetches % 3 == 1);
        read.extend(fetch(&mut client, "orders", read.len() as i64).unwrap());
    }
    assert!(read == values);
}

#[test]
fn a_duplicate_is_answered_with_its_original_and_stored_once() {
    let mut client = client();
    create(&mut client, "orders", &[]);
    assert_eq!(produce(&mut client, "orders", idempotent(&["a", "b"], 5, 0)), Ok(0));
    assert_eq!(produce(&mut client, "orders", idempotent(&["c"], 5, 2)), Ok(2));
    assert_eq!(produce(&mut client, "orders", idempotent(&["a", "b"], 5, 0)), Ok(0));
    let gap = produce(&mut client, "orders", idempotent(&["z"], 5, 9));
    assert_eq!(gap, Err(ErrorCode::OutOfOrderSequenceNumber));
    assert_eq!(fetch(&mut client, "orders", 0).unwrap(), ["a", "b", "c"]);
}

#[test]
fn a_batch_behind_a_refused_one_gets_the_same_error_until_that_is_sent_again() {
    let mut client = client();
    let unknown = Err(ErrorCode::UnknownTopicOrPartition);
    assert_eq!(produce(&mut client, "orders", idempotent(&["a", "b"], 5, 0)), unknown);
    create(&mut client, "orders", &[]);
    assert_eq!(produce(&mut client, "orders", idempotent(&["c"], 5, 2)), unknown);
    assert_eq!(produce(&mut client, "orders", idempotent(&["other"], 6, 2)), Ok(0));
    assert_eq!(produce(&mut client, "orders", idempotent(&["d"], 5, 3)), unknown);
    assert_eq!(produce(&mut client, "orders", idempotent(&["a", "b"], 5, 0)), Ok(1));
    assert_eq!(produce(&mut client, "orders", idempotent(&["c"], 5, 2)), Ok(3));
    assert_eq!(produce(&mut client, "orders", idempotent(&["d"], 5, 3)), Ok(4));
    assert_eq!(produce(&mut client, "orders", idempotent(&["e"], 5, 4)), Ok(5));
    assert_eq!(fetch(&mut client, "orders", 0).unwrap(), ["other", "a", "b", "c", "d", "e"]);
}

const DECOMPRESSED_MAX: &str = "max.decompressed.message.bytes";

/// The boundary is that of Kafka 4.4.0: with a value of 993 bytes, a record has 1000 after its length field.
#[test]
fn the_limit_for_decompressed_bytes_applies_to_each_record_of_a_compressed_batch() {
    let mut client = client();
    let fits = "v".repeat(993);
    let too_large = "v".repeat(994);
    for stored_as in ["producer", "gzip", "uncompressed"] {
        create(&mut client, stored_as, &[(DECOMPRESSED_MAX, "1000"), ("compression.type", stored_as)]);
        for codec in Codec::ALL {
            let mut refusal = |values: &[&str]| {
                produce(&mut client, stored_as, compressed(Compression::of(codec), values)).err()
            };
            assert_eq!(refusal(&[&fits, &fits, &fits]), None, "{codec} as {stored_as}");
            let expected = (codec != Codec::None).then_some(ErrorCode::InvalidRecord);
            assert_eq!(refusal(&["v", &too_large, "v"]), expected, "{codec} as {stored_as}");
        }
    }
}

#[test]
fn the_limit_for_decompressed_bytes_has_a_dynamic_default() {
    let mut client = Client::new(&node(&MemoryDisk::new(1), &[(DECOMPRESSED_MAX, "1000")]), Listener::Broker);
    create(&mut client, "orders", &[]);
    let large = compressed(Compression::Lz4, &[&"v".repeat(994)]);
    assert_eq!(produce(&mut client, "orders", large.clone()), Err(ErrorCode::InvalidRecord));
    let raise =
        AlterableConfig { name: DECOMPRESSED_MAX.into(), config_operation: 0, value: Some("1001".into()) };
    let brokers = AlterConfigsResource { resource_type: 4, resource_name: "".into(), configs: vec![raise] };
    client.call(1, &IncrementalAlterConfigsRequest { resources: vec![brokers], ..Default::default() });
    assert_eq!(produce(&mut client, "orders", large), Ok(0));
}

#[test]
fn limits_of_a_topic_are_kept() {
    let mut client = client();
    create(&mut client, "small", &[("max.message.bytes", "100")]);
    let large = "x".repeat(200);
    assert_eq!(produce(&mut client, "small", batch(&[&large])), Err(ErrorCode::MessageTooLarge));
    create(&mut client, "safe", &[("min.insync.replicas", "2")]);
    // The effective minimum is capped at the replication factor (`Partition.effectiveMinIsr`).
    assert_eq!(produce(&mut client, "safe", batch(&["a"])), Ok(0));
}

#[test]
fn acks_that_mean_nothing_are_refused() {
    let mut client = client();
    create(&mut client, "orders", &[]);
    let response = client.call(11, &produce_request("orders", 2, batch(&["a"])));
    let code = response.responses[0].partition_responses[0].error_code;
    assert_eq!(code, ErrorCode::InvalidRequiredAcks);
}

#[test]
fn without_acks_there_is_no_answer_and_a_failure_closes_the_connection() {
    let mut client = client();
    create(&mut client, "orders", &[]);
    let good = client.raw(encode(11, &produce_request("orders", 0, batch(&["a"]))));
    assert!(good.unwrap().is_none());
    assert_eq!(fetch(&mut client, "orders", 0).unwrap(), ["a"]);
    assert!(client.raw(encode(11, &produce_request("nowhere", 0, batch(&["a"])))).is_err());
}

#[test]
fn deleted_records_are_gone_for_readers() {
    let mut client = client();
    create(&mut client, "orders", &[]);
    for value in ["a", "b", "c"] {
        produce(&mut client, "orders", batch(&[value])).unwrap();
    }
    assert_eq!(delete_records(&mut client, "orders", 2), Ok(2));
    assert_eq!(delete_records(&mut client, "orders", 9), Err(ErrorCode::OffsetOutOfRange));
    assert_eq!(fetch(&mut client, "orders", 0), Err(ErrorCode::OffsetOutOfRange));
    assert_eq!(fetch(&mut client, "orders", 2).unwrap(), ["c"]);
}

#[test]
fn a_fetch_waits_for_records_and_is_woken_by_them() {
    let node = node(&MemoryDisk::new(1), &[]);
    let mut reader = Client::new(&node, Listener::Broker);
    create(&mut reader, "orders", &[]);
    let request = chronik_wire::messages::FetchRequest {
        max_wait_ms: 60_000,
        min_bytes: 1,
        ..fetch_request("orders", 0)
    };
    assert!(reader.raw(encode(11, &request)).unwrap().is_none(), "nothing is there yet");
    let mut writer = Client::new(&node, Listener::Broker);
    produce(&mut writer, "orders", batch(&["a"])).unwrap();
    assert!(reader.poll(&mut Context::from_waker(Waker::noop())).is_some(), "the append is answered");
}

#[test]
fn pipelined_requests_are_answered_in_order() {
    let mut client = client();
    create(&mut client, "orders", &[]);
    let waiting = chronik_wire::messages::FetchRequest {
        max_wait_ms: 60_000,
        min_bytes: 1,
        ..fetch_request("orders", 0)
    };
    assert!(client.raw(encode(11, &waiting)).unwrap().is_none());
    // The produce behind the waiting fetch is started anyway, and its append answers the fetch first.
    let first = client.raw(encode(11, &produce_request("orders", -1, batch(&["a"])))).unwrap();
    assert!(first.is_some(), "the fetch");
    assert!(client.poll(&mut Context::from_waker(Waker::noop())).is_some(), "the produce");
}

#[test]
fn fetches_that_are_sent_together_each_get_their_records() {
    let node = node(&MemoryDisk::new(1), &[]);
    let mut reader = Client::new(&node, Listener::Broker);
    create(&mut reader, "orders", &[]);
    let waiting = chronik_wire::messages::FetchRequest {
        max_wait_ms: 60_000,
        min_bytes: 1,
        ..fetch_request("orders", 0)
    };
    assert!(reader.raw(encode(11, &waiting)).unwrap().is_none());
    let mut writer = Client::new(&node, Listener::Broker);
    produce(&mut writer, "orders", batch(&["a"])).unwrap();
    // The second fetch is queued behind the first, and reads its records once that is answered.
    let first = reader.raw(encode(11, &waiting)).unwrap().expect("the first");
    let second = reader.poll(&mut Context::from_waker(Waker::noop())).expect("the second");
    assert_eq!(first[4..], second[8..], "but for sizes and ids");
}
