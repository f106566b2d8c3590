//! Encodes the record batches of the prebuilt requests, and generates their values.
//!
//! The values come from a fixed seed, so that every broker and every run gets the same bytes.

use std::io::Write;
use std::time::{SystemTime, UNIX_EPOCH};

use lz4::liblz4::BlockChecksum;
use lz4::{BlockMode, ContentChecksum, EncoderBuilder};

/// The compression of a batch, numbered as in its attributes.
#[derive(Clone, Copy, Debug)]
pub enum Codec {
    None = 0,
    Lz4 = 3,
    Zstd = 4,
}

/// What the records of a batch hold. They have no keys.
#[derive(Clone, Copy, Debug)]
pub enum Values {
    /// Random bytes of this length, not compressed.
    Random(usize),
    /// JSON events of about 170 bytes.
    Events(Codec),
}

impl Values {
    /// Encodes a batch of `count` such records.
    pub fn batch(self, count: usize) -> Vec<u8> {
        let mut random = Random::default();
        match self {
            Self::Random(length) => encode((0..count).map(|_| (None, random.bytes(length))), Codec::None),
            Self::Events(codec) => encode((0..count).map(|_| (None, random.event().into_bytes())), codec),
        }
    }
}

/// The generator SplitMix64.
#[derive(Default)]
pub struct Random(u64);

impl Random {
    pub fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        (mixed ^ (mixed >> 31)) % bound
    }

    pub fn bytes(&mut self, length: usize) -> Vec<u8> {
        (0..length).map(|_| self.below(256) as u8).collect()
    }

    /// Returns a web shop event as one line of JSON. With lz4, a batch of them compresses to about 40 %.
    pub fn event(&mut self) -> String {
        format!(
            r#"{{"trace": "{:016x}", "customer": {}, "time": {}, "action": "{}", "path": "/shop/{}/product/{}", "device": "{}", "cents": {}, "country": "DE"}}"#,
            self.below(u64::MAX),
            self.below(1_000_000),
            1_800_000_000_000 + self.below(1_000_000),
            ["open", "search", "save", "order"][self.below(4) as usize],
            self.below(500),
            self.below(100_000),
            ["android-phone", "tablet", "desktop"][self.below(3) as usize],
            self.below(100_000),
        )
    }
}

/// Encodes a v2 batch of keys and values.
pub fn encode(records: impl Iterator<Item = (Option<Vec<u8>>, Vec<u8>)>, codec: Codec) -> Vec<u8> {
    let mut plain = Vec::new();
    let mut count = 0;
    for (key, value) in records {
        let mut record = vec![0, 0]; // attributes, timestamp delta
        put_varint(&mut record, count as usize);
        match key {
            Some(key) => put_bytes(&mut record, &key),
            None => record.push(1),
        }
        put_bytes(&mut record, &value);
        record.push(0); // no headers
        put_bytes(&mut plain, &record);
        count += 1_i32;
    }
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |d| d.as_millis() as i64);
    let mut checked = (codec as i16).to_be_bytes().to_vec(); // attributes
    checked.extend((count - 1).to_be_bytes()); // last offset delta
    checked.extend(now.to_be_bytes());
    checked.extend(now.to_be_bytes());
    checked.extend((-1_i64).to_be_bytes()); // producer id
    checked.extend((-1_i16).to_be_bytes());
    checked.extend((-1_i32).to_be_bytes());
    checked.extend(count.to_be_bytes());
    checked.extend(compress(plain, codec).expect("compressing into memory cannot fail"));
    let crc = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32Iscsi, &checked) as u32;
    let mut batch = 0_i64.to_be_bytes().to_vec();
    batch.extend((4 + 1 + 4 + checked.len() as i32).to_be_bytes());
    batch.extend((-1_i32).to_be_bytes()); // leader epoch
    batch.push(2);
    batch.extend(crc.to_be_bytes());
    batch.extend(checked);
    batch
}

fn compress(plain: Vec<u8>, codec: Codec) -> std::io::Result<Vec<u8>> {
    match codec {
        Codec::None => Ok(plain),
        Codec::Lz4 => {
            // Use the same lz4 frame format as the Java client.
            let mut encoder = EncoderBuilder::new()
                .block_mode(BlockMode::Independent)
                .block_checksum(BlockChecksum::NoBlockChecksum)
                .checksum(ContentChecksum::NoChecksum)
                .build(Vec::new())?;
            encoder.write_all(&plain)?;
            let (frame, finished) = encoder.finish();
            finished.map(|()| frame)
        }
        Codec::Zstd => zstd::bulk::compress(&plain, zstd::DEFAULT_COMPRESSION_LEVEL),
    }
}

fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    put_varint(out, bytes.len());
    out.extend(bytes);
}

/// Appends a number as a zigzag varint, as in the record format.
fn put_varint(out: &mut Vec<u8>, number: usize) {
    let mut rest = number << 1;
    while rest >= 0x80 {
        out.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    out.push(rest as u8);
}
