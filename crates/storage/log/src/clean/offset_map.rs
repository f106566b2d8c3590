//! The latest offset of each key: Kafka's `SkimpyOffsetMap`.
//!
//! Keys are identified by a 128-bit hash, so entries have a fixed size (24 bytes) and memory is bounded regardless of
//! key size. The table grows on demand up to that bound. Keys that do not fit are left for the next compaction pass.
//!
//! The hash is SipHash with a random key for each map. A producer therefore cannot choose record keys whose hashes
//! collide, or that crowd one part of the table.
//!
//! A finished map also lists its offsets in order (8 more bytes for each key). A mapped batch that holds none of them
//! is dropped without decoding its records.

use chronik_types::Offset;
use siphasher::sip128::SipHasher13;

/// The size of one entry in bytes. `log.cleaner.dedupe.buffer.size` limits the sum over all entries.
const ENTRY_LEN: usize = size_of::<Entry>();
/// The number of slots in the smallest table.
const SLOTS_MIN: usize = 1024;

/// The hash of a record key. Hashes from different maps cannot be compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct KeyHash(u64, u64);

#[derive(Clone, Copy, Debug)]
struct Entry {
    hash: KeyHash,
    /// The key's latest offset, or -1 if the slot is free.
    offset: i64,
}

const FREE: Entry = Entry { hash: KeyHash(0, 0), offset: -1 };

/// A hash table from record keys to their latest offsets.
#[derive(Debug)]
pub struct OffsetMap {
    hasher: SipHasher13,
    slots: Vec<Entry>,
    len: usize,
    len_max: usize,
    /// The highest offset covered by the map.
    latest: Offset,
    /// The first offset covered by the map, once it is finished.
    first: Option<Offset>,
    /// The offsets in `slots` in ascending order, once the map is finished.
    offsets: Vec<i64>,
}

impl OffsetMap {
    /// Creates an empty map that holds as many keys as fit into `bytes_max` at the given `load_factor` (capped at
    /// 0.95), but at least one. `secret` is the key of the hash function, and must be random.
    pub fn new(bytes_max: usize, load_factor: f64, secret: u128) -> OffsetMap {
        let slots_max = (bytes_max / ENTRY_LEN) as f64;
        let len_max = ((slots_max * load_factor.clamp(0.0, 0.95)) as usize).max(1);
        let hasher = SipHasher13::new_with_key(&secret.to_le_bytes());
        OffsetMap {
            hasher,
            slots: Vec::new(),
            len: 0,
            len_max,
            latest: Offset(-1),
            first: None,
            offsets: Vec::new(),
        }
    }

    /// Returns the number of keys in the map.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether the map has no keys.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Returns the number of keys that the map can hold.
    pub fn len_max(&self) -> usize {
        self.len_max
    }

    /// Returns the highest offset covered by the map, or -1 if there is none.
    pub(super) fn latest(&self) -> Offset {
        self.latest
    }

    /// Records that the map covers all offsets up to `offset`.
    pub(super) fn reached(&mut self, offset: Offset) {
        self.latest = self.latest.max(offset);
    }

    pub(super) fn hash(&self, key: &[u8]) -> KeyHash {
        let (high, low) = self.hasher.hash(key).as_u64();
        KeyHash(high, low)
    }

    /// Loads the slots of these keys into the processor's cache. In a large table nearly every access is a cache miss,
    /// and the processor can overlap the misses of a loop that does nothing else.
    pub(super) fn prefetch(&self, hashes: impl Iterator<Item = KeyHash>) {
        let entries = hashes.filter_map(|hash| self.slots.get(self.home_of(hash)));
        // Read both ends of each entry, since it may span two cache lines.
        std::hint::black_box(entries.fold(0, |sum, entry| sum ^ entry.hash.0 ^ entry.offset as u64));
    }

    /// Notes the key's last offset. Returns false, and does nothing, if the map is full.
    pub(super) fn put(&mut self, hash: KeyHash, offset: Offset) -> bool {
        if self.len >= self.len_max {
            return false;
        }
        if self.slots.len() * 3 <= self.len * 4 {
            self.grow();
        }
        let at = self.slot_of(hash);
        self.len += usize::from(self.slots[at].offset < 0);
        self.slots[at] = Entry { hash, offset: offset.0 };
        self.reached(offset);
        true
    }

    /// The key's last offset; -1 if it was not seen.
    pub(super) fn get(&self, hash: KeyHash) -> Offset {
        if self.slots.is_empty() {
            return Offset(-1);
        }
        Offset(self.slots[self.slot_of(hash)].offset)
    }

    /// Ends the mapping. The caller must have added the key of every committed record from `first` to
    /// [`OffsetMap::latest`].
    pub(super) fn finish(&mut self, first: Offset) {
        self.first = Some(first);
        self.offsets = Vec::with_capacity(self.len);
        self.offsets.extend(self.slots.iter().map(|entry| entry.offset).filter(|&offset| offset >= 0));
        self.offsets.sort_unstable();
    }

    /// Whether the map covers the offsets from `first` to `last`, and none of them is the latest offset of any key.
    pub(super) fn supersedes(&self, first: Offset, last: Offset) -> bool {
        if self.first.is_none_or(|mapped| first < mapped) || last > self.latest {
            return false;
        }
        let at = self.offsets.partition_point(|&offset| offset < first.0);
        self.offsets.get(at).is_none_or(|&offset| offset > last.0)
    }

    /// The slot where the search for this hash begins. The table's size need not be a power of two.
    fn home_of(&self, hash: KeyHash) -> usize {
        ((u128::from(hash.0) * self.slots.len() as u128) >> 64) as usize
    }

    /// The slot that has this hash, or the free one where it belongs. There is always a free slot.
    fn slot_of(&self, hash: KeyHash) -> usize {
        let mut at = self.home_of(hash);
        while self.slots[at].offset >= 0 && self.slots[at].hash != hash {
            at = if at + 1 == self.slots.len() { 0 } else { at + 1 };
        }
        at
    }

    fn grow(&mut self) {
        let slots_max = self.len_max + self.len_max / 10 + 2;
        // Both tables are in memory during a resize. Jumping to the final size early keeps the old one small.
        let doubled = (self.slots.len() * 2).max(SLOTS_MIN);
        let slots = if doubled > slots_max / 3 { slots_max } else { doubled };
        if slots <= self.slots.len() {
            return;
        }
        let old = std::mem::replace(&mut self.slots, vec![FREE; slots]);
        for entry in old.into_iter().filter(|entry| entry.offset >= 0) {
            let at = self.slot_of(entry.hash);
            self.slots[at] = entry;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: u128 = 7;

    fn key(n: usize) -> KeyHash {
        OffsetMap::new(0, 0.9, SECRET).hash(n.to_string().as_bytes())
    }

    #[test]
    fn the_last_offset_of_each_key_is_kept() {
        let mut map = OffsetMap::new(10_000 * ENTRY_LEN, 0.9, SECRET);
        assert_eq!(map.len_max(), 9000);
        for n in 0..20_000 {
            assert!(map.put(key(n % 5000), Offset(n as i64)));
        }
        assert_eq!(map.len(), 5000);
        assert_eq!(map.latest(), Offset(19_999));
        for n in 0..5000 {
            assert_eq!(map.get(key(n)), Offset(15_000 + n as i64));
        }
        assert_eq!(map.get(key(5000)), Offset(-1));
    }

    #[test]
    fn a_full_map_takes_no_more_and_says_so() {
        for len_max in [1, 2, 700, 3000] {
            let mut map = OffsetMap::new(ENTRY_LEN * (len_max + 1), 0.95, SECRET);
            let len_max = map.len_max();
            for n in 0..len_max {
                assert!(map.put(key(n), Offset(n as i64)), "{n} of {len_max}");
            }
            assert!(!map.put(key(len_max), Offset(len_max as i64)));
            assert_eq!(map.latest(), Offset(len_max as i64 - 1));
            assert!((0..len_max).all(|n| map.get(key(n)) == Offset(n as i64)));
            assert_eq!(map.get(key(len_max)), Offset(-1));
        }
    }

    #[test]
    fn only_mapped_offsets_without_a_last_record_are_superseded() {
        let mut map = OffsetMap::new(100 * ENTRY_LEN, 0.9, SECRET);
        for (n, offset) in [(0, 10), (1, 11), (2, 12), (0, 13), (1, 14), (1, 15)] {
            assert!(map.put(key(n), Offset(offset)));
        }
        map.reached(Offset(17));
        assert!(!map.supersedes(Offset(10), Offset(11)), "it is not finished");
        map.finish(Offset(10));
        let superseded = [(10, 11), (14, 14), (16, 17)].map(|range| (range, true));
        let others = [(9, 11), (10, 12), (13, 14), (11, 14), (16, 18)].map(|range| (range, false));
        for ((first, last), expected) in superseded.into_iter().chain(others) {
            assert_eq!(map.supersedes(Offset(first), Offset(last)), expected, "{first} to {last}");
        }
    }

    #[test]
    fn the_hash_of_a_key_depends_on_the_secret() {
        assert_ne!(OffsetMap::new(0, 0.9, SECRET + 1).hash(b"0"), key(0));
    }

    #[test]
    fn an_idle_map_costs_nothing() {
        let map = OffsetMap::new(128 << 20, 0.9, SECRET);
        assert_eq!(map.slots.capacity(), 0);
        map.prefetch([key(0)].into_iter());
        assert_eq!(map.get(key(0)), Offset(-1));
    }
}
