//! Searches the batches of one read for the wanted keys, and collects the key hashes for their Bloom filter.

use std::ops::{ControlFlow, Range};

use bytes::Bytes;
use chronik_calls::search::{Match, Stop, Wanted};
use chronik_client::fetch::{DECOMPRESSED_BYTES_MAX, Fetched};
use chronik_records::batch::{Entry, Record};
use chronik_registry::framing::{Framed, Identifier, Part};
use chronik_schema::Format;
use chronik_types::Offset;
use siphasher::sip::SipHasher13;

use super::filter::Hashes;

/// A scan stops after the batch in which it reaches `KEYS_MAX` or `RECORD_BYTES_MAX`, to bound its time and memory.
pub(super) const KEYS_MAX: usize = 1 << 17;
const RECORD_BYTES_MAX: usize = 16 << 20;
/// Matches that are at most this many bytes apart are merged, so that the client reads them with one fetch.
const GAP_BYTES_MAX: usize = 64 << 10;

/// What a scan has found in the offsets from its start up to `end`.
pub(super) struct Scanned {
    pub(super) end: Offset,
    pub(super) matches: Vec<Match>,
    pub(super) stop: Option<Stop>,
    /// Whether the scan has ended because it reached `KEYS_MAX` or `RECORD_BYTES_MAX`.
    pub(super) is_full: bool,
    /// The size of the batches that hold those offsets. `span` is the number of offsets that these batches cover.
    pub(super) size_bytes: usize,
    pub(super) span: usize,
    /// Whether some of the offsets have no record.
    pub(super) has_holes: bool,
    /// See [`super::filter::Block::last_batch`].
    pub(super) last_batch: Option<(Offset, u32)>,
}

/// Returns a checksum that distinguishes a batch from a different batch at the same offsets.
pub(super) fn checksum(batch: Entry<'_>) -> u32 {
    // The first 32 bytes include the offset, the length, the leader epoch, and the CRC of the rest of the batch.
    let bytes = batch.as_bytes();
    crc_fast::crc32_iscsi(&bytes[..bytes.len().min(32)])
}

/// Returns the schema id of a record's key, if the key looks like it was encoded with a registry schema.
fn schema_of(record: &Record<'_>) -> Option<Identifier> {
    let headers = record.headers.iter().map(|header| (header.key, header.value));
    Some(Framed::of(Part::Key, record.key, record.value, headers)?.identifier)
}

/// Estimates a record's size when it is decompressed.
fn size_of_record(record: &Record<'_>) -> usize {
    let headers = record.headers.iter().flat_map(|header| [Some(header.key), header.value]);
    headers.chain([record.key, record.value]).map(|part| 4 + part.map_or(0, <[u8]>::len)).sum()
}

/// Searches the records of `fetched` that are in `offsets`. The fetch must begin at `offsets.start`. Also returns the
/// hashes of the records' keys.
pub(super) fn scan(
    fetched: &Fetched,
    offsets: Range<Offset>,
    wanted: &Wanted,
    hasher: SipHasher13,
) -> (Scanned, Hashes) {
    let mut end = fetched.next.min(offsets.end);
    let mut stop = None;
    let mut matches: Vec<Match> = Vec::new();
    let mut keys = Vec::new();
    let mut schemas = Vec::new();
    let mut last_schema = None;
    let mut record_bytes = 0;
    // Where the last batch has ended, and the bytes since the last match.
    let mut done = offsets.start;
    let mut gap_bytes = usize::MAX;
    for batch in fetched.batches() {
        if done >= end || keys.len() >= KEYS_MAX || record_bytes >= RECORD_BYTES_MAX {
            end = end.min(done);
            break;
        }
        let entry = batch.entry();
        let mut first_match = None;
        let visited = batch.visit(DECOMPRESSED_BYTES_MAX, &mut |_, record| {
            record_bytes += size_of_record(&record);
            let (Some(key), true) = (record.key, record.offset < end) else {
                return ControlFlow::Continue(());
            };
            if let Some(schema) = schema_of(&record)
                && last_schema.replace(schema) != Some(schema)
            {
                let mut identifier = Vec::new();
                schema.write(Format::Avro, &[], &mut identifier);
                schemas.push(hasher.hash(&identifier));
                let identifier = Bytes::from(identifier);
                if wanted.schemas.as_ref().is_some_and(|listed| !listed.contains(&identifier)) {
                    stop = Some(Stop::Schema(identifier));
                    return ControlFlow::Break(());
                }
            }
            keys.push(hasher.hash(key));
            if wanted.keys.iter().any(|one| one == key) {
                first_match.get_or_insert(record.offset);
            }
            ControlFlow::Continue(())
        });
        if !matches!(visited, Ok(ControlFlow::Continue(()))) {
            stop.get_or_insert(Stop::Unreadable);
            end = done;
            break;
        }
        done = entry.next_offset();
        let size_bytes = entry.as_bytes().len();
        match (first_match, matches.last_mut()) {
            (None, _) => gap_bytes = gap_bytes.saturating_add(size_bytes),
            (Some(_), Some(last)) if gap_bytes <= GAP_BYTES_MAX => {
                last.until = done.min(end);
                last.size_bytes += std::mem::take(&mut gap_bytes) + size_bytes;
            }
            (Some(from), _) => {
                matches.push(Match { from, until: done.min(end), size_bytes });
                gap_bytes = 0;
            }
        }
    }
    let is_full = keys.len() >= KEYS_MAX || record_bytes >= RECORD_BYTES_MAX;
    let mut scanned =
        Scanned { end, matches, stop, is_full, size_bytes: 0, span: 0, has_holes: false, last_batch: None };
    scanned.describe_batches(fetched, offsets.start);
    (scanned, Hashes { keys, schemas: Some(schemas) })
}

impl Scanned {
    fn describe_batches(&mut self, fetched: &Fetched, start: Offset) {
        let mut expected = start;
        for entry in fetched.entries() {
            if expected >= self.end {
                break;
            }
            self.has_holes |= match entry {
                Entry::Batch(batch) => {
                    let header = batch.header();
                    // A control batch outside of a transaction is a placeholder for damaged records, so it counts as a
                    // hole.
                    let is_filler = header.is_control() && !header.is_transactional();
                    is_filler
                        || header.base_offset() > expected
                        || header.record_count() <= header.last_offset_delta()
                }
                // A message of the old formats does not say how many records it has.
                Entry::Message(_) => true,
            };
            self.size_bytes += entry.as_bytes().len();
            self.span += (entry.next_offset().0 - expected.min(entry.stored_offset()).0) as usize;
            // A read from `expected` begins with this batch.
            self.last_batch = Some((expected, checksum(entry)));
            expected = entry.next_offset();
        }
    }
}
