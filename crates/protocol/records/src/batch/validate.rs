//! The leader's validation before an append (`ProduceRequest.validateRecords`, `UnifiedLog.analyzeAndValidateRecords`,
//! `LogValidator`).
//!
//! Every record from a client is parsed, after decompression if needed. This guarantees that consumers can read what is
//! stored, and that the header's max timestamp, which retention uses, matches the records.

use std::io::BufRead;
use std::ops::RangeInclusive;

use bytes::Bytes;
use chronik_types::{ErrorCode, Millis, Offset};

use super::compression::{ENCODER_BYTES, read_through, reading_memory, recompress};
use super::walk::walk;
use super::{
    Batch, BatchError, BatchIter, Codec, Compression, HEADER_LEN, Header, RecordError, TimestampType,
    Validated, decompressed_bound,
};

/// The smallest record: seven fields of one byte each.
const RECORD_LEN_MIN: usize = 7;
/// The maximum number of per-record errors reported. A small batch may decompress to millions of records.
const ERRORS_MAX: usize = 1000;

/// Limits for inline decompression: a fixed allowance plus a multiple of the compressed size, up to a maximum. This
/// keeps the work that a client can cause on a shared thread proportional to the bytes it sends.
const QUICK_BYTES: usize = 64 << 10;
const QUICK_RATIO: usize = 8;
const QUICK_BYTES_MAX: usize = 2 << 20;
/// The largest batch that is recompressed inline, and the most that it may decompress to.
const RECODED_BYTES_MAX: usize = 16 << 10;
const RECODED_PLAIN_MAX: usize = 64 << 10;

/// Who wrote a batch, which determines the checks applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// A produce request: base offset 0, consistent counts, no control records.
    Client,
    /// This node's controller or coordinators, including transaction markers.
    Coordinator,
}

/// A topic's `compression.type`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TopicCompression {
    /// `producer`: keep the producer's codec.
    Producer,
    /// One codec for all batches; batches with another one are rewritten.
    Fixed(Compression),
}

/// The inputs to validation: the topic's configuration and the current time.
#[derive(Clone, Copy, Debug)]
pub struct ValidateOptions {
    /// Who wrote the batch.
    pub origin: Origin,
    /// `max.message.bytes`: the size limit of a batch including its header, both before and after recompression.
    pub batch_bytes_max: usize,
    /// `compression.type`.
    pub compression: TopicCompression,
    /// `message.timestamp.type`.
    pub timestamp_type: TimestampType,
    /// `message.timestamp.before.max.ms`; `i64::MAX` is no limit.
    pub timestamp_before_max_ms: i64,
    /// `message.timestamp.after.max.ms`.
    pub timestamp_after_max_ms: i64,
    /// `cleanup.policy` contains `compact`: every record from a client needs a key.
    pub keys_required: bool,
    /// The largest decompressed size of the records, in bytes.
    pub decompressed_bytes_max: usize,
    /// `max.decompressed.message.bytes`: the size limit of each record of a client's compressed batch, without the
    /// record's length field.
    pub record_bytes_max: usize,
    /// The leader's clock.
    pub now: Millis,
}

impl ValidateOptions {
    /// Kafka's topic defaults, at `now`: batches of up to 1048588 bytes, `compression.type=producer`, `CreateTime`, and
    /// timestamps up to an hour in the future.
    pub fn new(origin: Origin, now: Millis) -> ValidateOptions {
        ValidateOptions {
            origin,
            batch_bytes_max: 1_048_588,
            compression: TopicCompression::Producer,
            timestamp_type: TimestampType::CreateTime,
            timestamp_before_max_ms: i64::MAX,
            timestamp_after_max_ms: 3_600_000,
            keys_required: false,
            decompressed_bytes_max: 64 * 1024 * 1024,
            record_bytes_max: usize::MAX,
            now,
        }
    }

    /// Returns the compression with which a batch of this codec must be rewritten, or `None` if it is stored as it is.
    pub fn recompression(&self, codec: Codec) -> Option<Compression> {
        match self.compression {
            TopicCompression::Fixed(target) if target.codec() != codec => Some(target),
            _ => None,
        }
    }

    /// Returns an upper bound on the memory that [`validate`] takes for these bytes, its result included.
    pub fn memory(&self, bytes: &[u8]) -> usize {
        let Ok((batch, codec)) = single(bytes).and_then(|batch| Ok((batch, batch.header().codec()?))) else {
            return 0;
        };
        let plain = decompressed_bound(codec, batch.body(), self.decompressed_bytes_max);
        let encoding =
            self.recompression(codec).map_or(0, |_| ENCODER_BYTES + plain.min(self.batch_bytes_max));
        reading_memory(codec, plain) + encoding
    }
}

/// Validates the single batch in `bytes`, and rewrites it if the topic's configuration requires that
/// (codec, log-append time). `bytes` is the partition's data of a produce request; it is shared, not copied.
///
/// As in Kafka, a partial batch after the first is ignored, and the header's max timestamp is corrected.
///
/// # Errors
/// The batch is malformed, fails its CRC, or breaks a rule in `options`.
pub fn validate(bytes: Bytes, options: &ValidateOptions) -> Result<Validated, BatchError> {
    validate_single(&bytes, single(&bytes)?, options)
}

/// Validates `batch`, which is the start of `bytes`.
fn validate_single(
    bytes: &Bytes,
    batch: Batch<'_>,
    options: &ValidateOptions,
) -> Result<Validated, BatchError> {
    let header = batch.header();
    let is_client = options.origin == Origin::Client;
    if is_client && header.base_offset() != Offset::ZERO {
        return Err(BatchError::Header("base offset must be 0"));
    }
    check_size(header.size(), options)?;
    batch.verify_crc()?;
    if is_client {
        check_client_header(header)?;
    }
    let target = match options.compression {
        TopicCompression::Fixed(_) if !header.is_control() => options.recompression(header.codec()?),
        _ => None,
    };
    let mut validated = Validated::new(*header.as_bytes(), bytes.slice(HEADER_LEN..header.size()));
    let mut newest = header.max_timestamp();
    let mut oldest = newest;
    let check_records = |plain: &mut dyn BufRead| check_records(header, plain, options);
    if let Some(target) = target {
        let limits = (options.decompressed_bytes_max, options.batch_bytes_max);
        let body;
        ((oldest, newest), body) = recompress(batch, target, limits, check_records)?;
        validated.replace_body(target.codec(), body.into());
        check_size(validated.size(), options)?;
    } else if is_client {
        (oldest, newest) =
            read_through(header.codec()?, batch.body(), options.decompressed_bytes_max, check_records)?;
    }
    let max_timestamp = match options.timestamp_type {
        TimestampType::LogAppendTime => options.now,
        TimestampType::CreateTime => newest,
    };
    validated.header_mut().set_timestamps(options.timestamp_type, max_timestamp);
    validated.oldest = if options.timestamp_type == TimestampType::CreateTime { oldest } else { options.now };
    Ok(validated)
}

/// Like [`validate`], but returns `None` if validation is expensive and should run on a background thread.
///
/// # Errors
/// As [`validate`].
pub fn validate_if_quick(bytes: &Bytes, options: &ValidateOptions) -> Result<Option<Validated>, BatchError> {
    let batch = single(bytes)?;
    let codec = batch.header().codec()?;
    let quick = match options.recompression(codec) {
        Some(target) if bytes.len() > RECODED_BYTES_MAX || target != target.at_most_default() => {
            return Ok(None);
        }
        Some(_) => RECODED_PLAIN_MAX,
        None => (QUICK_BYTES + bytes.len().saturating_mul(QUICK_RATIO)).min(QUICK_BYTES_MAX),
    };
    let decompressed_bytes_max = options.decompressed_bytes_max.min(quick);
    match validate_single(bytes, batch, &ValidateOptions { decompressed_bytes_max, ..*options }) {
        Err(BatchError::DecompressedTooLarge { .. }) if quick < options.decompressed_bytes_max => Ok(None),
        other => other.map(Some),
    }
}

/// Returns the only batch in `bytes`. Fails if there is none or more than one.
fn single(bytes: &[u8]) -> Result<Batch<'_>, BatchError> {
    let mut batches = BatchIter::new(bytes);
    let first = match batches.next() {
        None | Some(Err(BatchError::Truncated { .. })) => return Err(BatchError::BatchCount("none")),
        Some(first) => first?,
    };
    match batches.next() {
        None | Some(Err(BatchError::Truncated { .. })) => Ok(first),
        Some(Ok(_)) => Err(BatchError::BatchCount("more than one")),
        Some(Err(error)) => Err(error),
    }
}

fn check_size(size: usize, options: &ValidateOptions) -> Result<(), BatchError> {
    let size_max = options.batch_bytes_max;
    if size > size_max { Err(BatchError::TooLarge { size, size_max }) } else { Ok(()) }
}

/// Applies the client checks of `LogValidator.validateBatch`, and checks the record count as far as possible without
/// decoding.
fn check_client_header(header: Header<'_>) -> Result<(), BatchError> {
    let count = header.record_count();
    if count <= 0 {
        return Err(BatchError::Header("record count must be positive"));
    }
    if header.last_offset_delta() != count - 1 {
        return Err(BatchError::Header("last offset delta does not agree with the record count"));
    }
    if header.codec()? == Codec::None && header.body_len() / RECORD_LEN_MIN < count as usize {
        return Err(BatchError::Header("record count is larger than the batch can hold"));
    }
    if header.is_control() {
        return Err(BatchError::Header("only a broker writes control records"));
    }
    if header.has_producer() && header.base_sequence() < 0 {
        return Err(BatchError::Header("a batch with a producer id needs a sequence number"));
    }
    Ok(())
}

/// The timestamps that a client may give its records.
fn allowed_timestamps(options: &ValidateOptions) -> RangeInclusive<i64> {
    if options.origin != Origin::Client || options.timestamp_type != TimestampType::CreateTime {
        return i64::MIN..=i64::MAX;
    }
    let now = options.now.0;
    now.saturating_sub(options.timestamp_before_max_ms)..=now.saturating_add(options.timestamp_after_max_ms)
}

/// Checks every record, and returns the lowest and the highest timestamp. These are the records' own timestamps, since
/// the topic decides the timestamp type of the stored batch.
fn check_records(
    header: Header<'_>,
    plain: &mut dyn BufRead,
    options: &ValidateOptions,
) -> Result<(Millis, Millis), BatchError> {
    let is_client = options.origin == Origin::Client;
    let needs_key = is_client && options.keys_required;
    let (earliest, latest) = allowed_timestamps(options).into_inner();
    let base = header.base_timestamp();
    let mut faults = RecordErrors::default();
    let mut newest = Millis::NONE;
    let mut oldest = Millis(i64::MAX);
    let mut longest = 0;
    walk(
        header.record_count(),
        plain,
        #[inline(always)]
        |seen| {
            // Wrap on overflow, as Java does, so a bogus base timestamp does not panic.
            let timestamp = Millis(base.0.wrapping_add(seen.timestamp_delta));
            if needs_key && !seen.has_key {
                faults.add(seen.index, || "the topic is compacted, so each record needs a key".to_owned());
            } else if !(earliest..=latest).contains(&timestamp.0) && timestamp != Millis::NONE {
                faults.is_timestamp = true;
                faults.add(seen.index, move || {
                    format!("the topic takes timestamps from {earliest} to {latest}, but not {timestamp}")
                });
            }
            longest = longest.max(seen.length);
            newest = newest.max(timestamp);
            oldest = oldest.min(timestamp);
        },
    )?;
    if is_client && longest > options.record_bytes_max && header.codec()? != Codec::None {
        let max = options.record_bytes_max;
        let message = format!("A record of {longest} bytes exceeds max.decompressed.message.bytes ({max})");
        return Err(BatchError::Records { code: ErrorCode::InvalidRecord, message, errors: Vec::new() });
    }
    faults.into_result()?;
    Ok((oldest, newest))
}

/// Collects the per-record validation errors of a batch.
#[derive(Default)]
struct RecordErrors {
    /// The first [`ERRORS_MAX`] errors.
    errors: Vec<RecordError>,
    total: usize,
    is_timestamp: bool,
}

impl RecordErrors {
    #[cold]
    fn add(&mut self, index: usize, message: impl FnOnce() -> String) {
        self.total += 1;
        if self.errors.len() < ERRORS_MAX {
            self.errors.push(RecordError { batch_index: index as i32, message: message() });
        }
    }

    /// Turns the collected errors into the error of the whole batch (`LogValidator.processRecordErrors`).
    fn into_result(self) -> Result<(), BatchError> {
        let errors = self.errors;
        if errors.is_empty() {
            return Ok(());
        }
        if self.is_timestamp {
            let message = "A timestamp is too far from the broker's clock. Check the producer's, or raise \
                message.timestamp.before.max.ms or message.timestamp.after.max.ms"
                .to_owned();
            return Err(BatchError::Records { code: ErrorCode::InvalidTimestamp, message, errors });
        }
        let shown: Vec<_> = errors
            .iter()
            .take(3)
            .map(|error| format!("record {}: {}", error.batch_index, error.message))
            .collect();
        let message = format!(
            "The batch is refused for {} of its records, first for [{}]",
            self.total,
            shown.join(", ")
        );
        Err(BatchError::Records { code: ErrorCode::InvalidRecord, message, errors })
    }
}

#[cfg(test)]
mod tests {
    use chronik_types::{ProducerEpoch, ProducerId};

    use super::super::{BatchBuilder, NewRecord, Records, decompress};
    use super::*;

    const NOW: i64 = 1_700_000_000_000;
    const HOUR: i64 = 3_600_000;

    fn options() -> ValidateOptions {
        ValidateOptions::new(Origin::Client, Millis(NOW))
    }

    fn record(timestamp: i64) -> NewRecord<'static> {
        NewRecord { timestamp: Millis(timestamp), key: Some(b"k"), value: Some(b"v"), headers: &[] }
    }

    fn batch(codec: Codec, timestamps: &[i64]) -> BatchBuilder {
        let mut builder = BatchBuilder::new(Compression::of(codec));
        for &timestamp in timestamps {
            builder.push(record(timestamp));
        }
        builder
    }

    /// One uncompressed record, with some bytes overwritten and the CRC made right again.
    fn forged(edits: &[(usize, &[u8])]) -> Bytes {
        forge(&batch(Codec::None, &[NOW]).build(), edits)
    }

    fn forge(batch: &[u8], edits: &[(usize, &[u8])]) -> Bytes {
        let mut bytes = batch.to_vec();
        for (at, field) in edits {
            bytes[*at..*at + field.len()].copy_from_slice(field);
        }
        let crc = super::super::crc::crc32c(&bytes[21..]);
        bytes[17..21].copy_from_slice(&crc.to_be_bytes());
        bytes.into()
    }

    fn code(bytes: impl Into<Bytes>) -> Option<ErrorCode> {
        validate(bytes.into(), &options()).err().map(|error| error.code())
    }

    #[test]
    fn highly_compressed_batches_are_not_validated_inline() {
        let zeros = |len: usize, codec| {
            let mut builder = BatchBuilder::new(Compression::of(codec));
            builder.push(NewRecord { value: Some(&vec![0; len]), ..record(NOW) });
            builder.build()
        };
        let is_quick = |bytes: &Bytes, options: &ValidateOptions| {
            validate(bytes.clone(), options).unwrap();
            validate_if_quick(bytes, options).unwrap().is_some()
        };
        for codec in [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd] {
            assert!(is_quick(&zeros(50_000, codec), &options()), "{codec}");
            assert!(!is_quick(&zeros(10 << 20, codec), &options()), "{codec}");
        }
        let plain = zeros(500_000, Codec::None);
        assert!(is_quick(&plain, &options()));
        let compression = TopicCompression::Fixed(Compression::Lz4);
        assert!(!is_quick(&plain, &ValidateOptions { compression, ..options() }));
        let compression = TopicCompression::Fixed(Compression::Zstd(22));
        assert!(!is_quick(&zeros(10, Codec::None), &ValidateOptions { compression, ..options() }));
        let decompressed_bytes_max = 1000;
        let capped = ValidateOptions { decompressed_bytes_max, ..options() };
        let refused = validate_if_quick(&zeros(2000, Codec::Lz4), &capped);
        assert!(matches!(refused, Err(BatchError::DecompressedTooLarge { size_max: 1000 })));
    }

    #[test]
    fn a_large_batch_is_recompressed_piece_by_piece() {
        let value = b"0123456789".repeat(900_000);
        let sources = [Codec::Gzip, Codec::Zstd, Codec::Lz4, Codec::None, Codec::Snappy];
        let targets = [
            Compression::Zstd(22),
            Compression::Lz4,
            Compression::Snappy,
            Compression::Gzip(9),
            Compression::None,
        ];
        for (codec, target) in sources.into_iter().zip(targets) {
            let mut builder = BatchBuilder::new(Compression::of(codec));
            builder.push(NewRecord { value: Some(&value), ..record(NOW) });
            let bytes = builder.build();
            let compression = TopicCompression::Fixed(target);
            let options = ValidateOptions { compression, batch_bytes_max: 10 << 20, ..options() };
            let stored = validate(bytes.clone(), &options).unwrap().to_bytes();
            let stored = Batch::parse(&stored).unwrap();
            assert_eq!(stored.header().codec(), Ok(target.codec()));
            let plain = |batch| decompress(batch, usize::MAX).unwrap();
            assert!(plain(stored) == plain(Batch::parse(&bytes).unwrap()), "{codec} to {target:?}");
            if target == Compression::None {
                let refused = validate(bytes, &ValidateOptions { batch_bytes_max: 1 << 20, ..options });
                assert!(matches!(refused, Err(BatchError::TooLarge { size, .. }) if size < 2 << 20));
            }
        }
    }

    #[test]
    fn the_hot_path_shares_the_bytes_and_changes_nothing() {
        for codec in Codec::ALL {
            let bytes = batch(codec, &[NOW, NOW + 1]).build();
            let mut validated = validate(bytes.clone(), &options()).unwrap();
            assert_eq!(validated.to_bytes(), bytes);
            assert_eq!(validated.body().as_ptr(), bytes[HEADER_LEN..].as_ptr());
            validated.assign(Offset(77), chronik_types::LeaderEpoch(5));
            let stored = validated.to_bytes();
            let stored = Batch::parse(&stored).unwrap();
            stored.verify_crc().unwrap();
            assert_eq!(
                (stored.header().base_offset(), stored.header().last_offset()),
                (Offset(77), Offset(78))
            );
            assert_eq!(stored.header().leader_epoch().0, 5);
        }
    }

    #[test]
    fn exactly_one_batch() {
        let one = batch(Codec::None, &[NOW]).build();
        let invalid = Some(ErrorCode::InvalidRecord);
        let corrupt = Some(ErrorCode::CorruptMessage);
        assert_eq!(code(Bytes::new()), invalid);
        assert_eq!(code(one.slice(..one.len() - 1)), invalid, "cut short");
        assert_eq!(code(one.slice(..20)), invalid);
        assert_eq!(code([&one[..], &one[..]].concat()), invalid, "two");
        assert_eq!(code([&one[..], &one[..60]].concat()), None, "a partial one is ignored");
        assert_eq!(code([&one[..], b"12345"].concat()), None);
        assert_eq!(code([&one[..], &[0; 100]].concat()), corrupt, "what follows is no batch");
    }

    #[test]
    fn formats_lengths_and_checksums() {
        let invalid = Some(ErrorCode::InvalidRecord);
        let corrupt = Some(ErrorCode::CorruptMessage);
        for (magic, expected) in [(0, invalid), (1, invalid), (3, corrupt), (0xff, corrupt), (2, None)] {
            assert_eq!(code(forged(&[(16, &[magic])])), expected, "magic {magic}");
        }
        for length in [48i32, 20, 13, 0, -5] {
            assert_eq!(code(forged(&[(8, &length.to_be_bytes())])), corrupt, "length {length}");
        }
        let mut damaged = batch(Codec::None, &[NOW]).build().to_vec();
        damaged[65] ^= 1;
        assert_eq!(code(damaged), corrupt);
    }

    #[test]
    fn what_clients_may_not_write() {
        let invalid = Some(ErrorCode::InvalidRecord);
        assert_eq!(code(forged(&[(0, &5i64.to_be_bytes())])), invalid, "base offset");
        assert_eq!(code(forged(&[(21, &[0, 32])])), invalid, "control");
        assert_eq!(
            code(forged(&[(43, &9i64.to_be_bytes()), (51, &[0, 0])])),
            invalid,
            "producer, no sequence"
        );
        assert_eq!(code(forged(&[(21, &[0, 5])])), invalid, "codec 5");
        for (last_offset_delta, count) in [(0, 2), (1, 1), (0, 0), (-2, -1), (1, 2), (i32::MAX, i32::MIN)] {
            let edits = [(23, &i32::to_be_bytes(last_offset_delta)[..]), (57, &i32::to_be_bytes(count)[..])];
            assert_eq!(code(forged(&edits)), invalid, "delta {last_offset_delta}, count {count}");
        }
        assert_eq!(code(forged(&[(21, &[0x7f, 0x80])])), None, "unused bits");
        let producer = batch(Codec::None, &[NOW]).producer(ProducerId(9), ProducerEpoch(0), 0);
        assert_eq!(code(producer.build()), None);
    }

    #[test]
    fn coordinators_write_markers() {
        let marker = super::super::EndTxnMarker { commit: true, coordinator_epoch: 3 };
        let mut builder = BatchBuilder::new(Compression::None).transactional().control().producer(
            ProducerId(1),
            ProducerEpoch(2),
            -1,
        );
        let key = marker.control_type().key();
        let value = marker.value();
        builder.push(NewRecord {
            timestamp: Millis(NOW),
            key: Some(&key),
            value: Some(&value),
            headers: &[],
        });
        let bytes = builder.build();
        assert_eq!(code(bytes.clone()), Some(ErrorCode::InvalidRecord));
        let mut options = options();
        options.origin = Origin::Coordinator;
        options.compression = TopicCompression::Fixed(Compression::Zstd(3));
        let validated = validate(bytes, &options).unwrap();
        assert_eq!(validated.header().codec(), Ok(Codec::None), "control batches stay uncompressed");
        let body = validated.body().clone();
        let record = Records::new(validated.header(), &body).next().unwrap().unwrap();
        assert_eq!(super::super::EndTxnMarker::of(&record), Ok(Some(marker)));
    }

    #[test]
    fn size_is_checked_before_the_checksum() {
        let mut bytes = batch(Codec::None, &[NOW]).build().to_vec();
        bytes[65] ^= 1;
        let mut options = options();
        options.batch_bytes_max = bytes.len() - 1;
        let error = validate(bytes.into(), &options).unwrap_err();
        assert_eq!(error.code(), ErrorCode::MessageTooLarge);
    }

    #[test]
    fn a_future_record_is_named() {
        for codec in Codec::ALL {
            let bytes = batch(codec, &[NOW, NOW + HOUR, NOW + HOUR + 1]).build();
            let error = validate(bytes, &options()).unwrap_err();
            assert_eq!(error.code(), ErrorCode::InvalidTimestamp);
            let [only] = error.record_errors() else { panic!("{error:?}") };
            assert_eq!(only.batch_index, 2);
            assert_eq!(
                only.message,
                "the topic takes timestamps from -9223370336854775807 to 1700003600000, but not 1700003600001"
            );
        }
    }

    #[test]
    fn an_old_record_is_found_where_it_matters() {
        let bytes = batch(Codec::None, &[NOW, NOW - HOUR - 1]).build();
        assert_eq!(code(bytes.clone()), None);
        let mut options = options();
        options.timestamp_before_max_ms = HOUR;
        let error = validate(bytes, &options).unwrap_err();
        assert_eq!((error.code(), error.record_errors()[0].batch_index), (ErrorCode::InvalidTimestamp, 1));
        let without = batch(Codec::None, &[-1]).build();
        assert!(validate(without, &options).is_ok(), "no timestamp is no old timestamp");
    }

    #[test]
    fn a_wrong_max_timestamp_is_corrected() {
        let bytes = forged(&[(35, &(NOW + 2 * HOUR).to_be_bytes())]);
        let validated = validate(bytes, &options()).unwrap();
        assert_eq!(validated.header().max_timestamp(), Millis(NOW));
        Batch::parse(&validated.to_bytes()).unwrap().verify_crc().unwrap();
    }

    #[test]
    fn a_max_timestamp_that_is_too_old_is_corrected() {
        for (codec, timestamps) in
            [(Codec::None, [-1, -1]), (Codec::Lz4, [-1, -1]), (Codec::None, [NOW, NOW - 1])]
        {
            let forged = forge(&batch(codec, &timestamps).build(), &[(35, &0_i64.to_be_bytes())]);
            let validated = validate(forged, &options()).unwrap();
            assert_eq!(validated.header().max_timestamp(), Millis(timestamps[0]));
            Batch::parse(&validated.to_bytes()).unwrap().verify_crc().unwrap();
        }
    }

    #[test]
    fn compacted_topics_need_keys() {
        let mut options = options();
        options.keys_required = true;
        for codec in Codec::ALL {
            let mut builder = batch(codec, &[NOW]);
            assert!(validate(builder.clone().build(), &options).is_ok());
            builder.push(NewRecord { key: None, ..record(NOW) });
            let error = validate(builder.clone().build(), &options).unwrap_err();
            assert_eq!((error.code(), error.record_errors()[0].batch_index), (ErrorCode::InvalidRecord, 1));
            builder.push(record(NOW + 2 * HOUR));
            let error = validate(builder.build(), &options).unwrap_err();
            assert_eq!((error.code(), error.record_errors().len()), (ErrorCode::InvalidTimestamp, 2));
        }
    }

    #[test]
    fn record_errors_are_capped() {
        let mut builder = BatchBuilder::new(Compression::Zstd(3));
        (0..3000).for_each(|_| builder.push(NewRecord { key: None, ..record(NOW) }));
        let options = ValidateOptions { keys_required: true, ..options() };
        let error = validate(builder.build(), &options).unwrap_err();
        assert_eq!(error.record_errors().len(), ERRORS_MAX);
        assert!(error.to_string().contains("3000 of its records"), "{error}");
    }

    #[test]
    fn the_topic_chooses_the_codec() {
        for from in Codec::ALL {
            for to in Codec::ALL {
                let mut options = options();
                options.compression = TopicCompression::Fixed(Compression::of(to));
                let bytes = batch(from, &[NOW, NOW + 5, NOW - 5]).build();
                let stored = validate(bytes.clone(), &options).unwrap().to_bytes();
                let before = Batch::parse(&bytes).unwrap();
                let after = Batch::parse(&stored).unwrap();
                after.verify_crc().unwrap();
                assert_eq!(after.header().codec(), Ok(to));
                let plain = [before, after].map(|batch| decompress(batch, 1000).unwrap());
                assert_eq!(plain[0], plain[1]);
                if from == to {
                    assert_eq!(bytes, stored);
                }
            }
        }
    }

    #[test]
    fn what_grows_when_recompressed_is_too_large() {
        let mut builder = BatchBuilder::new(Compression::of(Codec::Zstd));
        builder.push(NewRecord { value: Some(&[0; 10_000]), ..record(NOW) });
        let bytes = builder.build();
        let mut options = options();
        options.batch_bytes_max = 5000;
        options.compression = TopicCompression::Fixed(Compression::None);
        let error = validate(bytes.clone(), &options).unwrap_err();
        assert!(matches!(error, BatchError::TooLarge { .. }), "{error:?}");
        options.decompressed_bytes_max = 5000;
        let error = validate(bytes, &options).unwrap_err();
        assert!(matches!(error, BatchError::DecompressedTooLarge { size_max: 5000 }), "{error:?}");
    }

    #[test]
    fn log_append_time_replaces_the_clients_time() {
        let mut options = options();
        options.timestamp_type = TimestampType::LogAppendTime;
        let validated = validate(batch(Codec::Gzip, &[NOW + 9 * HOUR, 5]).build(), &options).unwrap();
        let stored = validated.to_bytes();
        let stored = Batch::parse(&stored).unwrap();
        stored.verify_crc().unwrap();
        let body = decompress(stored, 1000).unwrap();
        let timestamps: Vec<_> =
            Records::new(stored.header(), &body).map(|record| record.unwrap().timestamp).collect();
        assert_eq!(timestamps, [Millis(NOW), Millis(NOW)]);
    }

    #[test]
    fn a_client_cannot_claim_log_append_time() {
        let bytes = forged(&[(21, &[0, 8])]);
        let validated = validate(bytes, &options()).unwrap();
        assert_eq!(validated.header().timestamp_type(), TimestampType::CreateTime);
        Batch::parse(&validated.to_bytes()).unwrap().verify_crc().unwrap();
    }

    #[test]
    fn the_max_timestamp_is_that_of_the_stored_records() {
        for attributes in [0, 8] {
            let bytes = forged(&[(21, &[0, attributes]), (35, &(NOW + 1).to_be_bytes())]);
            assert_eq!(validate(bytes, &options()).unwrap().header().max_timestamp(), Millis(NOW));
        }
    }

    #[test]
    fn decoded_records_must_be_well_formed_and_in_order() {
        let mut options = options();
        options.keys_required = true;
        let offset_delta_at = HEADER_LEN + 3;
        let error = validate(forged(&[(offset_delta_at, &[2])]), &options).unwrap_err();
        assert!(matches!(error, BatchError::Record { index: 0, .. }), "{error:?}");
        let error = validate(forged(&[(HEADER_LEN, &[0xff; 4])]), &options).unwrap_err();
        assert_eq!(error.code(), ErrorCode::InvalidRecord);
    }
}
