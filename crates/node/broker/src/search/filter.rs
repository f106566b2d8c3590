//! The format of a partition's filters: a header, and a Bloom filter for each block of offsets that was searched.
//!
//! ```text
//! header: version u8 (1) | hash key, 16 bytes | log start i64 | compaction state u64 | CRC-32C u32
//! block:  length u32 | CRC-32C u32 | start i64 | end i64 | epoch i32 | holes epoch i32 | last batch i64 |
//!         its checksum u32 | number of schemas u8 | their hashes, u64 each | filter
//! ```
//!
//! Numbers are big-endian. A block's CRC is mixed with the file's hash key, so a block of another file is not mistaken
//! for one of this file.

use std::ops::Range;

use bytes::{Buf, BufMut};
use chronik_types::{LeaderEpoch, Offset};
use crc_fast::crc32_iscsi;
use siphasher::sip::SipHasher13;

const VERSION: u8 = 1;
pub(super) const HEADER_BYTES: usize = 37;
/// The filter has 16 bits for each key, and a key sets 8 bits. That gives about one false positive in 1,700.
const BYTES_PER_KEY: usize = 2;
const PROBES: u32 = 8;
/// The most schema hashes that a block stores. A block with more schemas stores only [`UNLISTED`].
const SCHEMAS_MAX: usize = 16;
const UNLISTED: u64 = 0;
/// The limit on a block's length. A larger length field means that the file is damaged.
const BLOCK_BYTES_MAX: usize = 4 << 20;

/// The start of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Header {
    /// The seed of the key hashes. It is random, so a producer cannot choose keys that collide.
    pub(super) hash_key: u128,
    /// The log's start offset when the file was written. No block begins before it.
    pub(super) log_start: Offset,
    /// A value that changes whenever compaction has removed records from the log.
    pub(super) compaction: u64,
}

/// Which records a filter was made from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Block {
    pub(super) offsets: Range<Offset>,
    /// The leader epoch that the log has for the last of these offsets.
    pub(super) epoch: LeaderEpoch,
    /// If some offsets had no record: the partition's leader epoch when they were read.
    pub(super) holes_in: Option<LeaderEpoch>,
    /// An offset from which a read begins with the block's last batch, and a checksum of that batch.
    pub(super) last_batch: (Offset, u32),
}

/// A block as it is stored.
pub(super) struct Stored<'a> {
    pub(super) block: Block,
    /// All of its bytes in the file.
    pub(super) bytes: &'a [u8],
    schemas: &'a [u8],
    filter: &'a [u8],
}

/// Why some bytes do not begin with a block.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum NoBlock {
    Incomplete,
    Damaged,
}

/// The hashes of a set of record keys, and of the ids of the schemas that those keys are encoded with.
#[derive(Default)]
pub(super) struct Hashes {
    pub(super) keys: Vec<u64>,
    /// The hashes of the schema identifiers. In a query, `None` if schemas do not matter.
    pub(super) schemas: Option<Vec<u64>>,
}

/// Returns the byte and the bit of each probe of a hash, in a filter of `len` bytes.
fn probes(hash: u64, len: usize) -> impl Iterator<Item = (usize, u8)> {
    let first = hash as u32;
    let step = (hash >> 32) as u32;
    (0..PROBES).map(move |probe| {
        let bit = (u64::from(first.wrapping_add(step.wrapping_mul(probe))) * (8 * len as u64)) >> 32;
        ((bit / 8) as usize, 1 << (bit % 8))
    })
}

impl Header {
    pub(super) fn hasher(&self) -> SipHasher13 {
        SipHasher13::new_with_key(&self.hash_key.to_be_bytes())
    }

    fn checksum(&self, bytes: &[u8]) -> u32 {
        crc32_iscsi(bytes) ^ self.hash_key as u32
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut bytes = vec![VERSION];
        bytes.put_u128(self.hash_key);
        bytes.put_i64(self.log_start.0);
        bytes.put_u64(self.compaction);
        bytes.put_u32(crc32_iscsi(&bytes));
        bytes
    }

    /// Returns `None` for a damaged header, and for one of another version.
    pub(super) fn decode(bytes: &[u8; HEADER_BYTES]) -> Option<Header> {
        let mut fields = &bytes[1..];
        let header = Header {
            hash_key: fields.get_u128(),
            log_start: Offset(fields.get_i64()),
            compaction: fields.get_u64(),
        };
        (header.encode() == bytes).then_some(header)
    }

    /// Encodes a block with the filter of `hashes`. Returns `None` if it has too many keys.
    pub(super) fn encode_block(&self, block: &Block, hashes: Hashes) -> Option<Vec<u8>> {
        let [keys, mut schemas] = [hashes.keys, hashes.schemas.unwrap_or_default()].map(|mut all| {
            all.sort_unstable();
            all.dedup();
            all
        });
        if schemas.len() > SCHEMAS_MAX {
            schemas = vec![UNLISTED];
        }
        let mut body = Vec::new();
        body.put_i64(block.offsets.start.0);
        body.put_i64(block.offsets.end.0);
        body.put_i32(block.epoch.0);
        body.put_i32(block.holes_in.unwrap_or(LeaderEpoch::NONE).0);
        body.put_i64(block.last_batch.0.0);
        body.put_u32(block.last_batch.1);
        body.put_u8(schemas.len() as u8);
        for hash in schemas {
            body.put_u64(hash);
        }
        let filter_at = body.len();
        let len = (keys.len() * BYTES_PER_KEY).max(8);
        if filter_at + len > BLOCK_BYTES_MAX {
            return None;
        }
        body.resize(filter_at + len, 0);
        for (byte, bit) in keys.into_iter().flat_map(|hash| probes(hash, len)) {
            body[filter_at + byte] |= bit;
        }
        Some([&(body.len() as u32).to_be_bytes()[..], &self.checksum(&body).to_be_bytes(), &body].concat())
    }

    /// Decodes the block at the start of `bytes`.
    pub(super) fn decode_block<'a>(&self, bytes: &'a [u8]) -> Result<Stored<'a>, NoBlock> {
        let mut frame = bytes.get(..8).ok_or(NoBlock::Incomplete)?;
        let len = frame.get_u32() as usize;
        let checksum = frame.get_u32();
        if len > BLOCK_BYTES_MAX {
            return Err(NoBlock::Damaged);
        }
        let bytes = bytes.get(..8 + len).ok_or(NoBlock::Incomplete)?;
        if self.checksum(&bytes[8..]) != checksum {
            return Err(NoBlock::Damaged);
        }
        Stored::parse(bytes).ok_or(NoBlock::Damaged)
    }
}

impl<'a> Stored<'a> {
    fn parse(bytes: &'a [u8]) -> Option<Stored<'a>> {
        let mut body = &bytes[8..];
        let block = Block {
            offsets: Offset(body.try_get_i64().ok()?)..Offset(body.try_get_i64().ok()?),
            epoch: LeaderEpoch(body.try_get_i32().ok()?),
            holes_in: Some(LeaderEpoch(body.try_get_i32().ok()?)).filter(|epoch| *epoch != LeaderEpoch::NONE),
            last_batch: (Offset(body.try_get_i64().ok()?), body.try_get_u32().ok()?),
        };
        let count = usize::from(body.try_get_u8().ok()?);
        let (schemas, filter) = body.split_at_checked(8 * count)?;
        let is_valid = !filter.is_empty() && !block.offsets.is_empty();
        is_valid.then_some(Stored { block, bytes, schemas, filter })
    }

    /// Whether the block must be read: it may have one of the keys, or it uses a schema that is not in the query.
    pub(super) fn may_match(&self, query: &Hashes) -> bool {
        let has_key =
            |hash: &u64| probes(*hash, self.filter.len()).all(|(byte, bit)| self.filter[byte] & bit != 0);
        let has_other_schema =
            |listed: &Vec<u64>| self.schemas.chunks(8).any(|mut hash| !listed.contains(&hash.get_u64()));
        query.keys.iter().any(has_key) || query.schemas.as_ref().is_some_and(has_other_schema)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEADER: Header = Header { hash_key: 7, log_start: Offset(0), compaction: 0 };
    const BLOCK: Block = Block {
        offsets: Offset(10)..Offset(1010),
        epoch: LeaderEpoch(3),
        holes_in: Some(LeaderEpoch(0)),
        last_batch: (Offset(1000), 99),
    };

    fn hashes(keys: Range<u32>, schemas: Option<Vec<u64>>) -> Hashes {
        Hashes { keys: keys.map(|key| HEADER.hasher().hash(&key.to_be_bytes())).collect(), schemas }
    }

    #[test]
    fn a_filter_has_all_of_its_keys_and_few_others() {
        let bytes = HEADER.encode_block(&BLOCK, hashes(0..1000, None)).unwrap();
        assert!(bytes.len() < 2050);
        let stored = HEADER.decode_block(&bytes).unwrap();
        assert_eq!(stored.block, BLOCK);
        let count =
            |keys: Range<u32>| keys.filter(|key| stored.may_match(&hashes(*key..key + 1, None))).count();
        assert_eq!(count(0..1000), 1000);
        assert!(count(1000..21_000) < 30);
    }

    #[test]
    fn a_block_is_read_for_a_schema_that_the_query_lacks() {
        let is_read = |own: Vec<u64>, listed| {
            let bytes = HEADER.encode_block(&BLOCK, hashes(0..0, Some(own))).unwrap();
            HEADER.decode_block(&bytes).unwrap().may_match(&hashes(0..1, listed))
        };
        assert!(!is_read(vec![1, 2], None) && !is_read(vec![1, 2], Some(vec![2, 1, 3])));
        assert!(is_read(vec![1, 2], Some(vec![1])) && is_read((1..40).collect(), Some((1..40).collect())));
    }

    #[test]
    fn any_damage_is_noticed_and_so_is_the_block_of_another_file() {
        let block = HEADER.encode_block(&BLOCK, hashes(0..5, Some(vec![1]))).unwrap();
        let flipped = |bytes: &[u8], bit: usize| {
            let mut bytes = bytes.to_vec();
            bytes[bit / 8] ^= 1 << (bit % 8);
            bytes
        };
        assert!((0..8 * block.len()).all(|bit| HEADER.decode_block(&flipped(&block, bit)).is_err()));
        assert!((0..block.len()).all(|len| HEADER.decode_block(&block[..len]).is_err()));
        assert!(Header { hash_key: 8, ..HEADER }.decode_block(&block).is_err());
        let decode = |bytes: Vec<u8>| Header::decode(&bytes.try_into().unwrap());
        assert_eq!(decode(HEADER.encode()), Some(HEADER));
        assert!((0..8 * HEADER_BYTES).all(|bit| decode(flipped(&HEADER.encode(), bit)).is_none()));
    }
}
