//! Builds record batches, for the controller, the coordinators, the CLI, compaction and tests.

use bytes::Bytes;
use chronik_types::{LeaderEpoch, Millis, Offset, ProducerEpoch, ProducerId};

use super::compression::compress;
use super::header::Fields;
use super::{
    Codec, Compression, HEADER_LEN, Header, Record, RecordHeaders, TimestampType, Validated, varint,
};

/// A record to be written.
#[derive(Clone, Copy, Debug, Default)]
pub struct NewRecord<'a> {
    /// Becomes the record's create time.
    pub timestamp: Millis,
    /// The record's key; `None` is null.
    pub key: Option<&'a [u8]>,
    /// The record's value; `None` is null (a tombstone).
    pub value: Option<&'a [u8]>,
    /// Key and value of each header, in order.
    pub headers: &'a [(&'a [u8], Option<&'a [u8]>)],
}

/// Collects records into one batch.
///
/// The defaults are base offset 0, leader epoch -1 (as clients send it), no producer, and `CreateTime`.
#[derive(Clone, Debug)]
pub struct BatchBuilder {
    fields: Fields,
    compression: Compression,
    /// Room for the header, then the uncompressed records.
    bytes: Vec<u8>,
    /// The offset delta of the next record, relative to the base offset.
    next_delta: i64,
    /// Whether the last offset is fixed instead of derived from the records (see `like`).
    keeps_last_offset: bool,
    log_append_time: Option<Millis>,
}

impl BatchBuilder {
    /// An empty batch.
    pub fn new(compression: Compression) -> BatchBuilder {
        BatchBuilder::with(Fields::EMPTY, compression, false)
    }

    /// Creates an empty batch that copies the base offset, last offset, epoch, producer and flags from `header`.
    /// Compaction uses this to rewrite a batch (`MemoryRecords.filterTo`).
    pub fn like(header: Header<'_>, compression: Compression) -> BatchBuilder {
        let fields = Fields { record_count: 0, ..Fields::of(header) };
        let builder = BatchBuilder::with(fields, compression, true);
        match header.timestamp_type() {
            TimestampType::LogAppendTime => builder.log_append_time(header.max_timestamp()),
            TimestampType::CreateTime => builder,
        }
    }

    /// Returns the batch of `header` with all records removed. Offsets, epoch, producer and last sequence number are
    /// preserved (`DefaultRecordBatch.writeEmptyHeader`).
    pub fn emptied(header: Header<'_>) -> Bytes {
        let attributes = header.attributes().with_delete_horizon(false);
        let fields =
            Fields { base_timestamp: Millis::NONE, record_count: 0, attributes, ..Fields::of(header) };
        Bytes::copy_from_slice(&fields.write(Codec::None, &[]))
    }

    /// Returns an empty batch with the offsets, epoch and max timestamp of `header`, but no producer or transaction.
    pub fn placeholder(header: Header<'_>) -> Bytes {
        let Fields { base_offset, leader_epoch, last_offset_delta, max_timestamp, .. } = Fields::of(header);
        let fields = Fields { base_offset, leader_epoch, last_offset_delta, max_timestamp, ..Fields::EMPTY };
        Bytes::copy_from_slice(&fields.write(Codec::None, &[]))
    }

    fn with(fields: Fields, compression: Compression, keeps_last_offset: bool) -> BatchBuilder {
        BatchBuilder {
            fields,
            compression,
            bytes: vec![0; HEADER_LEN],
            next_delta: 0,
            keeps_last_offset,
            log_append_time: None,
        }
    }

    /// Sets the offset of the first record.
    pub fn base_offset(mut self, offset: Offset) -> BatchBuilder {
        self.fields.base_offset = offset;
        self
    }

    /// Sets the epoch of the leader that appends the batch.
    pub fn leader_epoch(mut self, epoch: LeaderEpoch) -> BatchBuilder {
        self.fields.leader_epoch = epoch;
        self
    }

    /// Sets the idempotent producer and its first sequence number (-1 for a transaction marker).
    pub fn producer(mut self, id: ProducerId, epoch: ProducerEpoch, base_sequence: i32) -> BatchBuilder {
        self.fields.producer_id = id;
        self.fields.producer_epoch = epoch;
        self.fields.base_sequence = base_sequence;
        self
    }

    /// Marks the batch as transactional.
    pub fn transactional(mut self) -> BatchBuilder {
        self.fields.attributes = self.fields.attributes.with_transactional(true);
        self
    }

    /// Marks the batch as a control batch. Its records' keys must be [`ControlType::key`](super::ControlType::key).
    pub fn control(mut self) -> BatchBuilder {
        self.fields.attributes = self.fields.attributes.with_control(true);
        self
    }

    /// Uses `LogAppendTime`, with `now` as the timestamp of all records.
    pub fn log_append_time(mut self, now: Millis) -> BatchBuilder {
        self.fields.attributes = self.fields.attributes.with_timestamp_type(TimestampType::LogAppendTime);
        self.log_append_time = Some(now);
        self
    }

    /// Sets the delete horizon (KIP-534). It is stored as the base timestamp, so it must be set before the first record
    /// is added.
    pub fn delete_horizon(mut self, horizon: Millis) -> BatchBuilder {
        assert!(self.is_empty(), "records count their timestamps from the delete horizon");
        self.fields.attributes = self.fields.attributes.with_delete_horizon(true);
        self.fields.base_timestamp = horizon;
        self
    }

    /// Fixes the batch's last offset at `last`, regardless of the records added.
    pub fn last_offset(mut self, last: Offset) -> BatchBuilder {
        let delta = last.0 - self.fields.base_offset.0;
        self.fields.last_offset_delta = i32::try_from(delta).expect("a batch has at most 2^31 offsets");
        self.keeps_last_offset = true;
        self
    }

    /// Adds a record at the next offset.
    pub fn push(&mut self, record: NewRecord<'_>) {
        let mut headers = Vec::new();
        for &(key, value) in record.headers {
            write_bytes(Some(key), &mut headers);
            write_bytes(value, &mut headers);
        }
        let count = record.headers.len();
        self.push_encoded(
            self.next_delta,
            record.timestamp,
            [record.key, record.value],
            RecordHeaders::encoded(count, &headers),
        );
    }

    /// Adds a record at the base offset, even if another record already has that offset. This is only for records that
    /// no application ever reads, such as those of the filler batches that replace corrupt ones.
    pub fn push_unread(&mut self, key: &[u8], value: &[u8]) {
        self.push_encoded(0, Millis::NONE, [Some(key), Some(value)], RecordHeaders::encoded(0, &[]));
    }

    /// Copies a record from another batch, keeping its offset. Panics if offsets do not increase.
    pub fn push_kept(&mut self, record: &Record<'_>) {
        let delta = record.offset.0 - self.fields.base_offset.0;
        assert!(delta >= self.next_delta, "records are kept in the order of their offsets");
        self.push_encoded(delta, record.timestamp, [record.key, record.value], record.headers);
    }

    fn push_encoded(
        &mut self,
        delta: i64,
        timestamp: Millis,
        [key, value]: [Option<&[u8]>; 2],
        headers: RecordHeaders<'_>,
    ) {
        if self.is_empty() && !self.fields.attributes.has_delete_horizon() {
            self.fields.base_timestamp = timestamp;
        }
        if self.is_empty() || timestamp > self.fields.max_timestamp {
            self.fields.max_timestamp = timestamp;
        }
        let timestamp_delta = timestamp.0.wrapping_sub(self.fields.base_timestamp.0);
        let header_count = headers.len() as i64;
        let len = 1
            + varint::len(timestamp_delta)
            + varint::len(delta)
            + bytes_len(key)
            + bytes_len(value)
            + varint::len(header_count)
            + headers.as_bytes().len();
        let out = &mut self.bytes;
        out.reserve(len + 5);
        varint::write(len as i64, out);
        let attributes = 0;
        out.push(attributes);
        varint::write(timestamp_delta, out);
        varint::write(delta, out);
        write_bytes(key, out);
        write_bytes(value, out);
        varint::write(header_count, out);
        out.extend_from_slice(headers.as_bytes());
        self.fields.record_count += 1;
        self.next_delta = delta + 1;
    }

    /// How many records there are.
    pub fn len(&self) -> usize {
        self.fields.record_count as usize
    }

    /// Whether the batch has no records.
    pub fn is_empty(&self) -> bool {
        self.fields.record_count == 0
    }

    /// Bytes of the batch if it were not compressed.
    pub fn size_uncompressed(&self) -> usize {
        self.bytes.len()
    }

    /// Encodes the batch. An empty batch is allowed: compaction uses one to preserve a producer's last sequence number.
    pub fn build(self) -> Bytes {
        let (header, mut bytes) = self.finish();
        bytes[..HEADER_LEN].copy_from_slice(&header);
        bytes.into()
    }

    /// Encodes the batch for appending. Locally built batches need no validation.
    pub fn build_validated(self) -> Validated {
        let (header, bytes) = self.finish();
        Validated::new(header, Bytes::from(bytes).slice(HEADER_LEN..))
    }

    /// Returns the header, and a buffer that has `HEADER_LEN` reserved bytes followed by the body.
    fn finish(mut self) -> ([u8; HEADER_LEN], Vec<u8>) {
        if !self.keeps_last_offset {
            self.fields.last_offset_delta =
                i32::try_from((self.next_delta - 1).max(0)).expect("a batch has at most 2^31 offsets");
        }
        if let Some(now) = self.log_append_time {
            self.fields.max_timestamp = now;
        }
        let codec = self.compression.codec();
        let bytes = if self.compression == Compression::None {
            self.bytes
        } else {
            let mut compressed = vec![0; HEADER_LEN];
            compress(self.compression, &self.bytes[HEADER_LEN..], &mut compressed);
            compressed
        };
        (self.fields.write(codec, &bytes[HEADER_LEN..]), bytes)
    }
}

fn write_bytes(field: Option<&[u8]>, out: &mut Vec<u8>) {
    match field {
        None => varint::write(-1, out),
        Some(field) => {
            varint::write(field.len() as i64, out);
            out.extend_from_slice(field);
        }
    }
}

fn bytes_len(field: Option<&[u8]>) -> usize {
    field.map_or(varint::len(-1), |field| varint::len(field.len() as i64) + field.len())
}

#[cfg(test)]
mod tests {
    use super::super::{Batch, Records, decompress};
    use super::*;

    fn timestamps_and_offsets(bytes: &[u8]) -> Vec<(i64, i64)> {
        let batch = Batch::parse(bytes).unwrap();
        batch.verify_crc().unwrap();
        let body = decompress(batch, 1 << 20).unwrap();
        Records::new(batch.header(), &body)
            .map(|record| record.map(|record| (record.offset.0, record.timestamp.0)).unwrap())
            .collect()
    }

    #[test]
    fn compaction_keeps_offsets_and_the_end() {
        let mut builder = BatchBuilder::new(Compression::Lz4)
            .base_offset(Offset(10))
            .leader_epoch(LeaderEpoch(4))
            .producer(ProducerId(1), ProducerEpoch(2), 30);
        for timestamp in [100, 300, 200] {
            builder.push(NewRecord { timestamp: Millis(timestamp), key: Some(b"k"), ..NewRecord::default() });
        }
        let original = builder.build();
        let original = Batch::parse(&original).unwrap();
        let body = decompress(original, 1000).unwrap();
        let mut kept = BatchBuilder::like(original.header(), Compression::Lz4).delete_horizon(Millis(9000));
        Records::new(original.header(), &body).step_by(2).for_each(|record| kept.push_kept(&record.unwrap()));
        let kept = kept.build();
        assert_eq!(timestamps_and_offsets(&kept), [(10, 100), (12, 200)]);
        let header = Batch::parse(&kept).unwrap().header();
        assert_eq!((header.base_offset(), header.last_offset()), (Offset(10), Offset(12)));
        assert_eq!((header.base_sequence(), header.last_sequence(), header.record_count()), (30, 32, 2));
        assert_eq!((header.delete_horizon(), header.max_timestamp()), (Some(Millis(9000)), Millis(200)));

        let empty = BatchBuilder::emptied(Batch::parse(&kept).unwrap().header());
        assert_eq!(timestamps_and_offsets(&empty), []);
        assert_eq!(Batch::parse(&empty).unwrap().header().delete_horizon(), None);
        let empty = BatchBuilder::emptied(original.header());
        assert_eq!(timestamps_and_offsets(&empty), []);
        let header = Batch::parse(&empty).unwrap().header();
        assert_eq!((header.last_offset(), header.last_sequence()), (Offset(12), 32));
        assert_eq!(header.max_timestamp(), Millis(300));
    }

    #[test]
    fn built_and_validated_are_the_same_bytes() {
        for codec in Codec::ALL {
            let mut builder = BatchBuilder::new(Compression::of(codec)).log_append_time(Millis(7));
            builder.push(NewRecord { value: Some(b"v"), ..NewRecord::default() });
            let bytes = builder.clone().build();
            assert_eq!(builder.build_validated().to_bytes(), bytes);
            assert_eq!(timestamps_and_offsets(&bytes), [(0, 7)]);
        }
    }
}
