//! Runs arbitrary bytes through every batch parser in the crate, and checks the invariants that must hold for any
//! input. Shared by the hostile-bytes test and the fuzz target.

use bytes::Bytes;
use chronik_records::batch::{
    Batch, Codec, Compression, Entries, Entry, Origin, Records, TopicCompression, ValidateOptions,
    decompress, first_at_or_after, max_timestamp_record, validate, verify,
};
use chronik_types::{Millis, Offset};

/// The limit on the decompressed size.
const DECOMPRESSED_MAX: usize = 64 * 1024;
/// The leader's clock.
pub(crate) const NOW: Millis = Millis(1_700_000_000_000);

/// Runs all parsers on `bytes`. Returns how many of several topic configurations would accept them from a client.
pub(crate) fn read_in_every_way(bytes: &Bytes) -> usize {
    let mut upgraded = Bytes::new();
    for entry in Entries::new(bytes).map_while(Result::ok) {
        let Ok(batch) = entry.to_batch(&mut upgraded, DECOMPRESSED_MAX) else { continue };
        read(batch);
        let described = entry.describe();
        let described = described.view();
        let header = batch.header();
        assert_eq!(described.size(), entry.as_bytes().len());
        assert_eq!(
            (described.base_offset(), described.next_offset()),
            (header.base_offset(), entry.next_offset())
        );
        assert_eq!(
            (described.last_offset(), described.record_count()),
            (header.last_offset(), header.record_count())
        );
    }
    if let Ok(Some(verified)) = verify(bytes.clone()) {
        let size: usize = verified.entries().map(|(header, _)| header.size()).sum();
        assert_eq!(size, verified.bytes().len(), "what was verified is whole entries");
        assert!(verified.first_offset() <= verified.last_offset());
    }
    topics().iter().filter(|options| is_accepted(bytes, options)).count()
}

fn read(batch: Batch<'_>) {
    if let Ok(body) = decompress(batch, DECOMPRESSED_MAX) {
        let is_compressed = batch.header().codec() != Ok(Codec::None);
        assert!(!is_compressed || body.len() <= DECOMPRESSED_MAX);
        for record in Records::new(batch.header(), &body).map_while(Result::ok) {
            assert_eq!(record.headers.iter().count(), record.headers.len());
        }
    }
    let _ = first_at_or_after(batch, NOW, Offset(1), DECOMPRESSED_MAX);
    let _ = max_timestamp_record(batch, DECOMPRESSED_MAX);
}

fn is_accepted(bytes: &Bytes, options: &ValidateOptions) -> bool {
    let Ok(validated) = validate(bytes.clone(), options) else { return false };
    let stored = validated.to_bytes();
    let stored = Batch::parse(&stored).expect("what is stored is a batch");
    stored.verify_crc().expect("what is stored has a valid checksum");
    assert!(stored.as_bytes().len() <= options.batch_bytes_max);
    true
}

fn topics() -> [ValidateOptions; 4] {
    let base = ValidateOptions {
        decompressed_bytes_max: DECOMPRESSED_MAX,
        ..ValidateOptions::new(Origin::Client, NOW)
    };
    let fixed = |codec| TopicCompression::Fixed(Compression::of(codec));
    [
        base,
        ValidateOptions { keys_required: true, ..base },
        ValidateOptions { compression: fixed(Codec::None), ..base },
        ValidateOptions { compression: fixed(Codec::Lz4), timestamp_before_max_ms: 1000, ..base },
    ]
}

/// Makes the checksum of the first batch or old message fit its bytes, if there is a whole one.
pub(crate) fn forge_checksum(bytes: &mut [u8]) {
    let (at, crc) = match Entry::parse(bytes) {
        Ok(Entry::Batch(batch)) => (17, crc_fast::crc32_iscsi(&batch.as_bytes()[21..])),
        Ok(Entry::Message(message)) => (12, crc_fast::crc32_iso_hdlc(&message.as_bytes()[16..])),
        Err(_) => return,
    };
    bytes[at..at + 4].copy_from_slice(&crc.to_be_bytes());
}
