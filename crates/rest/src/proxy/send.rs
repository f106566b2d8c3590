//! Sends the records of one request to their partitions.
//!
//! A key chooses its partition as in Kafka's Java client. The request's records without a key share a random
//! one. Each partition gets its records in order, with acks=all; after a failure the rest is not sent.

use std::collections::BTreeMap;

use bytes::Bytes;
use chronik_broker::Meter;
use chronik_client::records::Partitioner;
use chronik_log::batch::{BatchBuilder, Compression, NewRecord};
use chronik_state::cluster::Topic;
use chronik_types::{ErrorCode, Millis, Offset, PartitionIndex};
use futures_util::future::join_all;

use crate::Call;
use crate::reply::Reply;

/// A batch ends before it would exceed this size, so that topics with Kafka's default limit take it.
const BATCH_BYTES_MAX: usize = 512 << 10;

/// What the records of one request may take once they are encoded. With its defaults or its alternatives, a schema can
/// make both their size and the time for encoding them far larger than the body.
const ENCODED_BYTES_MAX: usize = 16 << 20;

/// Counts what encoding a request has cost so far.
pub(super) struct Cost<'a> {
    bytes: usize,
    meter: &'a Meter<'a>,
}

impl<'a> Cost<'a> {
    pub(super) fn new(meter: &'a Meter<'a>) -> Cost<'a> {
        Cost { bytes: 0, meter }
    }

    /// Adds a record. An error fails the whole request.
    pub(super) fn add(&mut self, record: Option<&Outgoing>) -> Result<(), Reply> {
        let parts = record.into_iter().flat_map(|record| [&record.key, &record.value]).flatten();
        self.bytes += parts.map(Vec::len).sum::<usize>();
        if self.bytes > ENCODED_BYTES_MAX || self.meter.is_over() {
            return Err(Reply::error(
                413,
                "Encoding these records takes more than 16 MiB or 5 s: send fewer.",
            ));
        }
        Ok(())
    }
}

pub(super) struct Outgoing {
    pub(super) partition: Option<PartitionIndex>,
    pub(super) timestamp: Millis,
    pub(super) key: Option<Vec<u8>>,
    pub(super) value: Option<Vec<u8>>,
    pub(super) headers: Vec<(String, Option<Vec<u8>>)>,
}

/// Where a record is, or the error and its explanation.
pub(super) type Sent = Result<(PartitionIndex, Offset), (ErrorCode, String)>;

/// The batches of each partition, each with the positions of its records in the request.
pub(super) struct Batches(BTreeMap<PartitionIndex, Vec<(Vec<usize>, Bytes)>>);

impl Batches {
    /// Assigns records to partitions and builds their batches. This may take long.
    pub(super) fn new(topic: &Topic, records: &[Outgoing]) -> Batches {
        let count = topic.partitions.len() as i32;
        let (partitioner, keyless) = (Partitioner::new(count, None), rand::random_range(0..count));
        let mut builders = BTreeMap::<_, Vec<(Vec<usize>, BatchBuilder)>>::new();
        for (position, Outgoing { partition, timestamp, key, value, headers }) in records.iter().enumerate() {
            let (key, value) = (key.as_deref(), value.as_deref());
            let chosen = || PartitionIndex(key.map_or(keyless, |key| partitioner.partition(Some(key))));
            let batches = builders.entry(partition.unwrap_or_else(chosen)).or_default();
            let headers: Vec<_> =
                headers.iter().map(|(name, value)| (name.as_bytes(), value.as_deref())).collect();
            let parts = headers.iter().flat_map(|(name, value)| [Some(*name), *value]).chain([key, value]);
            let bytes: usize = parts.flatten().map(<[u8]>::len).sum();
            if batches.last().is_none_or(|(_, last)| last.size_uncompressed() + bytes > BATCH_BYTES_MAX) {
                batches.push((Vec::new(), BatchBuilder::new(Compression::None)));
            }
            let (positions, builder) = batches.last_mut().expect("one was just added if there was none");
            positions.push(position);
            builder.push(NewRecord { timestamp: *timestamp, key, value, headers: &headers });
        }
        let build = |(positions, builder): (_, BatchBuilder)| (positions, builder.build());
        Batches(
            builders
                .into_iter()
                .map(|(index, batches)| (index, batches.into_iter().map(build).collect()))
                .collect(),
        )
    }

    /// Returns the outcome for each record, in the request's order.
    pub(super) async fn send(self, call: &Call<'_>, topic: &Topic) -> Vec<Sent> {
        let partitions = self.0.into_iter().map(async |(index, batches)| {
            let (mut outcomes, mut last) = (Vec::new(), Ok(Offset::ZERO));
            for (positions, batch) in batches {
                if last.is_ok() {
                    last = call.client.append(topic, index, batch).await.map_err(|(code, message)| {
                        (
                            code,
                            message.map_or_else(|| code.to_string(), |message| format!("{code}: {message}")),
                        )
                    });
                }
                let sent = |delta: i64| last.clone().map(|first| (index, first.plus(delta)));
                outcomes.extend(positions.into_iter().zip((0..).map(sent)));
            }
            outcomes
        });
        let mut outcomes: Vec<_> = join_all(partitions).await.into_iter().flatten().collect();
        outcomes.sort_by_key(|(position, _)| *position);
        outcomes.into_iter().map(|(_, sent)| sent).collect()
    }
}
