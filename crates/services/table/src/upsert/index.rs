//! The index from keys to row positions that each data file of an upsert table contains.
//!
//! It consists of *segments*, which lie between the file's row groups, where readers never look. The footer lists them.
//! A segment has three parts. Numbers are little-endian, and a CRC-32C follows each block, the fences and each page.
//!
//! | part | content |
//! | --- | --- |
//! | blocks | 256 entries each, sorted: the hash of a key (12 bytes) and the position of its row (4) |
//! | fences | the first four bytes of each block |
//! | filter | a Bloom filter with 12 bits per key, in pages of 16 words; a key sets five bits of one 64-bit word |

use std::ops::Range;

use serde::{Deserialize, Serialize};

use super::{Hasher, Key};
use crate::columns::Columns;
use crate::rows::Rows;
use crate::{Error, checksum};

/// A segment ends with the row group that brings it to this many rows. Until then its entries are kept in memory.
const SEGMENT_ROWS: usize = 400_000;
const BLOCK_ENTRIES: usize = 256;
const ENTRY_BYTES: usize = 16;
const CHECKSUM_BYTES: usize = 4;
const BLOCK_BYTES: usize = BLOCK_ENTRIES * ENTRY_BYTES + CHECKSUM_BYTES;
const FILTER_BITS: usize = 12;
const PAGE_WORDS: usize = 16;
/// The size of the part of a filter that one key needs.
pub const FILTER_PAGE_BYTES: usize = PAGE_WORDS * size_of::<u64>() + CHECKSUM_BYTES;
/// A request to the store costs about as much as reading this many more blocks.
const REQUEST_BLOCKS: usize = 8;
/// The most blocks that one request reads.
const RANGE_BLOCKS_MAX: usize = 64;

/// Collects the entries of a file that is being written.
pub(crate) struct Builder {
    hasher: Hasher,
    entries: Vec<(Key, u32)>,
    rows: u32,
    segments: Vec<Segment>,
}

/// Where a segment is in its file.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Segment {
    start: u64,
    entries: usize,
}

/// The fences of a segment: the first four bytes of each block, by which the block for a key is found.
pub struct Fences {
    pub segment: Segment,
    firsts: Vec<u32>,
}

/// Returns the footer's metadata key for the list of segments. It depends on the hash seed, so the index in a file that
/// was copied from another table is not used.
pub(crate) fn footer_key(hasher: &Hasher) -> String {
    format!("chronik.key-index.{:08x}", hasher.key(b"").0[0])
}

/// Returns a key's word of a filter, and its bits there. Sorted keys visit the words in order.
fn filter_bits(key: Key, words: usize) -> (usize, u64) {
    let word = (u64::from(key.0[0]) * words as u64) >> 32;
    (word as usize, (0..5).fold(0, |bits, at| bits | 1 << (key.0[1] >> (6 * at) & 63)))
}

fn append_checked<const N: usize>(out: &mut Vec<u8>, words: impl Iterator<Item = [u8; N]>) {
    let start = out.len();
    words.for_each(|word| out.extend_from_slice(&word));
    out.extend(checksum(&out[start..]).to_le_bytes());
}

fn checked(bytes: &[u8]) -> Result<&[u8], Error> {
    match bytes.split_last_chunk() {
        Some((content, sum)) if checksum(content) == u32::from_le_bytes(*sum) => Ok(content),
        _ => Err(Error::malformed("its key index is damaged")),
    }
}

impl Builder {
    pub(crate) fn new(hasher: Hasher) -> Builder {
        Builder { hasher, entries: Vec::new(), rows: 0, segments: Vec::new() }
    }

    pub(crate) fn add(&mut self, columns: &Columns, rows: &Rows) {
        self.entries.reserve_exact(rows.count());
        self.entries.extend(self.hasher.keys(columns, rows).into_iter().zip(self.rows..));
        self.rows += rows.count() as u32;
    }

    pub(crate) fn is_full(&self) -> bool {
        self.entries.len() >= SEGMENT_ROWS
    }

    /// Returns the segment of the rows since the last one, if any. It is to be written at `start`.
    pub(crate) fn end_segment(&mut self, start: u64) -> Vec<u8> {
        let mut entries = std::mem::take(&mut self.entries);
        if entries.is_empty() {
            return Vec::new();
        }
        entries.sort_unstable();
        let segment = Segment { start, entries: entries.len() };
        let mut out = Vec::with_capacity((segment.filter().end - start) as usize);
        for block in entries.chunks(BLOCK_ENTRIES) {
            let words = block.iter().flat_map(|(Key(key), position)| [key[0], key[1], key[2], *position]);
            append_checked(&mut out, words.map(u32::to_le_bytes));
        }
        append_checked(
            &mut out,
            entries.iter().step_by(BLOCK_ENTRIES).map(|(key, _)| key.0[0].to_le_bytes()),
        );
        let mut filter = vec![0; segment.filter_words()];
        for (key, _) in entries {
            let (word, bits) = filter_bits(key, filter.len());
            filter[word] |= bits;
        }
        for page in filter.chunks(PAGE_WORDS) {
            append_checked(&mut out, page.iter().copied().map(u64::to_le_bytes));
        }
        assert_eq!(start + out.len() as u64, segment.filter().end, "the count of entries locates all parts");
        self.segments.push(segment);
        out
    }

    /// Returns the key and the value for the file's footer.
    pub(crate) fn finish(self) -> (String, String) {
        assert!(self.entries.is_empty(), "each row is in a segment");
        (footer_key(&self.hasher), serde_json::json!(self.segments).to_string())
    }
}

impl Segment {
    /// Parses the list of segments from a footer. Returns `None` unless the segments have one entry for each row, and
    /// lie within the file.
    pub(crate) fn parse_list(text: &str, rows: u64, size_bytes: u64) -> Option<Vec<Segment>> {
        let segments: Vec<Segment> = serde_json::from_str(text).ok()?;
        let fits = |one: &Segment| one.start < size_bytes && (1..size_bytes).contains(&(one.entries as u64));
        (segments.iter().all(fits) && segments.iter().map(|one| one.entries as u64).sum::<u64>() == rows)
            .then_some(segments)
    }

    fn blocks(&self) -> usize {
        self.entries.div_ceil(BLOCK_ENTRIES)
    }

    fn filter_words(&self) -> usize {
        (self.entries * FILTER_BITS).div_ceil(64).next_multiple_of(PAGE_WORDS)
    }

    /// Returns the byte range of the file that [`Fences::parse`] needs.
    pub fn fences(&self) -> Range<u64> {
        let start = self.start + (self.entries * ENTRY_BYTES + self.blocks() * CHECKSUM_BYTES) as u64;
        start..start + (self.blocks() * size_of::<u32>() + CHECKSUM_BYTES) as u64
    }

    /// Returns the byte range of the file that [`Segment::candidates`] needs.
    pub fn filter(&self) -> Range<u64> {
        let start = self.fences().end;
        start..start + (self.filter_words() / PAGE_WORDS * FILTER_PAGE_BYTES) as u64
    }

    /// Returns those of the sorted `keys` that pass the Bloom filter, which has about 1% false positives.
    ///
    /// # Errors
    /// [`Error::Malformed`] if a page that they need is missing or damaged.
    pub fn candidates(&self, keys: &[Key], filter: &[u8]) -> Result<Vec<Key>, Error> {
        self.candidates_by_page(keys, |at| filter.get(at..)?.first_chunk().copied())
    }

    /// Like [`Segment::candidates`]. `read` returns the page that begins at a byte of the filter.
    ///
    /// # Errors
    /// As [`Segment::candidates`].
    pub fn candidates_by_page(
        &self,
        keys: &[Key],
        read: impl Fn(usize) -> Option<[u8; FILTER_PAGE_BYTES]>,
    ) -> Result<Vec<Key>, Error> {
        let words = self.filter_words();
        let page_of = |key: &Key| filter_bits(*key, words).0 / PAGE_WORDS;
        let mut found = Vec::new();
        for some in keys.chunk_by(|a, b| page_of(a) == page_of(b)) {
            let page = read(page_of(&some[0]) * FILTER_PAGE_BYTES);
            let page = checked(page.as_slice().as_flattened())?.as_chunks().0;
            found.extend(some.iter().filter(|key| {
                let (word, bits) = filter_bits(**key, words);
                u64::from_le_bytes(page[word % PAGE_WORDS]) & bits == bits
            }));
        }
        Ok(found)
    }

    /// Whether reading the filter for one search of so many keys is cheaper than reading a block for each.
    pub fn is_worth_filtering(&self, keys: usize) -> bool {
        keys.saturating_sub(1) * REQUEST_BLOCKS * BLOCK_BYTES > self.filter_words() * size_of::<u64>()
    }
}

impl Fences {
    /// # Errors
    /// [`Error::Malformed`] if the bytes are damaged.
    pub fn parse(segment: Segment, bytes: &[u8]) -> Result<Fences, Error> {
        let firsts = checked(bytes)?.as_chunks().0.iter().map(|first| u32::from_le_bytes(*first)).collect();
        Ok(Fences { segment, firsts })
    }

    /// Returns the ranges of the file in which to [`search`] for sorted `keys`.
    pub fn ranges(&self, keys: &[Key]) -> Vec<Range<u64>> {
        let mut ranges = Vec::<Range<usize>>::new();
        for Key([first, ..]) in keys {
            let start = self.firsts.partition_point(|own| own < first).saturating_sub(1);
            for block in start..self.firsts.partition_point(|own| own <= first) {
                match ranges.last_mut() {
                    Some(last) if block < (last.end + REQUEST_BLOCKS).min(last.start + RANGE_BLOCKS_MAX) => {
                        last.end = last.end.max(block + 1);
                    }
                    _ => ranges.push(block..block + 1),
                }
            }
        }
        let offset =
            |block| (self.segment.start + (block * BLOCK_BYTES) as u64).min(self.segment.fences().start);
        ranges.into_iter().map(|blocks| offset(blocks.start)..offset(blocks.end)).collect()
    }
}

/// Returns the entries of some blocks that have one of the sorted `keys`.
///
/// # Errors
/// [`Error::Malformed`] if a block is damaged.
pub fn search(blocks: &[u8], keys: &[Key]) -> Result<Vec<(Key, u64)>, Error> {
    let decode = |entry: &[u8; ENTRY_BYTES]| {
        let entry = u128::from_le_bytes(*entry);
        (Key::truncated(entry), (entry >> 96) as u64)
    };
    let mut found = Vec::new();
    for block in blocks.chunks(BLOCK_BYTES) {
        let entries = checked(block)?.as_chunks().0;
        let Some(((first, _), (last, _))) = entries.first().map(decode).zip(entries.last().map(decode))
        else {
            continue;
        };
        for key in keys[keys.partition_point(|key| *key < first)..].iter().take_while(|key| **key <= last) {
            let from = entries.partition_point(|entry| decode(entry).0 < *key);
            found.extend(entries[from..].iter().map(decode).take_while(|(own, _)| own == key));
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_segment_finds_each_row_of_a_key_once_and_notices_damage() {
        let hasher = Hasher::new("table");
        let key = |number: u32| hasher.key(&number.to_le_bytes());
        // The rows of the last key fill several blocks.
        let entries: Vec<_> = (0..20_000).map(|row| (key(row.min(19_000)), row)).collect();
        let mut builder = Builder { entries: entries.clone(), ..Builder::new(hasher) };
        let mut file = [vec![0; 7], builder.end_segment(7)].concat();
        let segment = Segment::parse_list(&builder.finish().1, 20_000, file.len() as u64).unwrap()[0];
        let read = |range: Range<u64>| &file[range.start as usize..range.end as usize];
        let fences = Fences::parse(segment, read(segment.fences())).unwrap();
        let filter = read(segment.filter());
        for numbers in [5..6, 18_995..19_005, 0..21_000] {
            let mut keys: Vec<_> = numbers.map(key).collect();
            keys.sort_unstable();
            let ranges = fences.ranges(&segment.candidates(&keys, filter).unwrap());
            let mut found: Vec<_> =
                ranges.into_iter().flat_map(|range| search(read(range), &keys).unwrap()).collect();
            found.sort_unstable_by_key(|(_, row)| *row);
            let wanted = entries.iter().filter(|(key, _)| keys.binary_search(key).is_ok());
            assert!(wanted.map(|(key, row)| (*key, u64::from(*row))).eq(found));
        }
        let absent: Vec<_> = (20_000..30_000).map(key).collect();
        assert!(segment.candidates(&absent, filter).unwrap().len() < 200);
        for lost in [&[][..], &vec![0; filter.len()]] {
            assert!(segment.candidates(&absent, lost).is_err());
        }
        file[100] ^= 1;
        assert!(search(&file[7..][..BLOCK_BYTES], &[]).is_err());
    }
}
