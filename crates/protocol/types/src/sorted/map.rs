//! The ordered map. Its methods do what those of [`std::collections::BTreeMap`] do, with these exceptions:
//!
//! - A range whose start is beyond its end is empty, and does not panic.
//! - `extract_if` removes all chosen entries at once, whether or not its result is used.
//! - For duplicate keys, `collect` keeps the first key and the last value.
//! - `min` and `max` of an iterator visit all entries. `next` and `next_back` do not.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::fmt::{self, Debug};
use std::hash::{Hash, Hasher};
use std::mem;
use std::ops::{Bound, Index, RangeBounds};

use super::iter::{Chain, IntoIter, IntoKeys, Iter, IterMut, Keys, Range, RangeMut, Values, ValuesMut};

/// A map that iterates in the order of its keys.
#[derive(Clone)]
pub struct SortedMap<K, V> {
    /// The entries in order. No chunk is empty, or longer than [`SortedMap::CHUNK_MAX`].
    chunks: Vec<Vec<(K, V)>>,
    len: usize,
}

/// The place of an entry, or of the gap before it. `index` may be the length of the chunk.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Place {
    chunk: usize,
    index: usize,
}

const START: Place = Place { chunk: 0, index: 0 };

impl<K, V> SortedMap<K, V> {
    /// As many entries as fit into 4 KiB, within limits.
    const CHUNK_MAX: usize = match size_of::<(K, V)>() {
        ..=32 => 128,
        size @ ..=256 => 1 << (4096 / size).ilog2(),
        _ => 16,
    };

    pub const fn new() -> Self {
        SortedMap { chunks: Vec::new(), len: 0 }
    }

    pub const fn len(&self) -> usize {
        self.len
    }

    pub const fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn clear(&mut self) {
        *self = Self::new();
    }

    pub fn iter(&self) -> Iter<'_, K, V> {
        Iter { chain: Chain::new(self.chunks.iter()), len: self.len }
    }

    pub fn iter_mut(&mut self) -> IterMut<'_, K, V> {
        IterMut { chain: Chain::new(self.chunks.iter_mut()), len: self.len }
    }

    pub fn keys(&self) -> Keys<'_, K, V> {
        Keys { chain: Chain::new(self.chunks.iter()), len: self.len }
    }

    pub fn values(&self) -> Values<'_, K, V> {
        Values { chain: Chain::new(self.chunks.iter()), len: self.len }
    }

    pub fn values_mut(&mut self) -> ValuesMut<'_, K, V> {
        ValuesMut { chain: Chain::new(self.chunks.iter_mut()), len: self.len }
    }

    pub fn into_keys(self) -> IntoKeys<K, V> {
        IntoKeys { chain: Chain::new(self.chunks.into_iter()), len: self.len }
    }

    pub fn into_values(self) -> impl DoubleEndedIterator<Item = V> + ExactSizeIterator {
        self.into_iter().map(|(_, value)| value)
    }

    pub fn first_key_value(&self) -> Option<(&K, &V)> {
        self.iter().next()
    }

    pub fn last_key_value(&self) -> Option<(&K, &V)> {
        self.iter().next_back()
    }

    pub fn first_entry(&mut self) -> Option<OccupiedEntry<'_, K, V>> {
        if self.is_empty() { None } else { Some(OccupiedEntry { map: self, place: START }) }
    }

    pub fn last_entry(&mut self) -> Option<OccupiedEntry<'_, K, V>> {
        let end = self.end();
        let place = Place { index: end.index.checked_sub(1)?, ..end };
        Some(OccupiedEntry { map: self, place })
    }

    pub fn pop_first(&mut self) -> Option<(K, V)> {
        Some(self.first_entry()?.remove_entry())
    }

    pub fn pop_last(&mut self) -> Option<(K, V)> {
        Some(self.last_entry()?.remove_entry())
    }

    pub fn retain(&mut self, mut keep: impl FnMut(&K, &mut V) -> bool) {
        self.extract(START, self.end(), &mut |key, value| !keep(key, value), &mut drop);
    }

    #[cfg(test)]
    pub(super) fn assert_chunks(&self) {
        assert!(self.chunks.iter().all(|chunk| (1..=Self::CHUNK_MAX).contains(&chunk.len())));
        assert!(self.chunks.len() <= 2 + self.len * 8 / Self::CHUNK_MAX, "small chunks are merged");
    }

    fn end(&self) -> Place {
        match &*self.chunks {
            [] => START,
            [before @ .., last] => Place { chunk: before.len(), index: last.len() },
        }
    }

    fn at(&self, place: Place) -> &(K, V) {
        &self.chunks.as_slice()[place.chunk].as_slice()[place.index]
    }

    fn at_mut(&mut self, place: Place) -> &mut (K, V) {
        &mut self.chunks.as_mut_slice()[place.chunk].as_mut_slice()[place.index]
    }

    /// Inserts an entry at `place`. Returns the entry's place afterwards, which differs if its chunk was split.
    fn insert_at(&mut self, mut place: Place, entry: (K, V)) -> Place {
        let is_last = place == self.end();
        if self.is_empty() {
            self.chunks = Vec::with_capacity(1);
            self.chunks.insert(0, Vec::new());
        }
        let chunk = &mut self.chunks.as_mut_slice()[place.chunk];
        if chunk.len() == Self::CHUNK_MAX {
            // Keys often arrive in order. So when appending, leave the chunk full instead of splitting it in half.
            let kept = if is_last { Self::CHUNK_MAX } else { Self::CHUNK_MAX / 2 };
            let rest = chunk.split_off(kept);
            self.chunks.insert(place.chunk + 1, rest);
            if place.index >= kept {
                place = Place { chunk: place.chunk + 1, index: place.index - kept };
            }
        }
        self.chunks.as_mut_slice()[place.chunk].insert(place.index, entry);
        self.len += 1;
        place
    }

    fn remove_at(&mut self, place: Place) -> (K, V) {
        let entry = self.chunks.as_mut_slice()[place.chunk].remove(place.index);
        self.len -= 1;
        self.merge_small(place.chunk);
        entry
    }

    /// Removes a chunk if it is empty, and merges it with a neighbour if both fit into half a chunk. So a map that
    /// has shrunk frees the memory of its entries.
    fn merge_small(&mut self, at: usize) {
        let chunks = self.chunks.as_mut_slice();
        let len = chunks[at].len();
        let left = if len == 0 {
            self.chunks.remove(at);
            if self.chunks.len() <= self.chunks.capacity() / 4 {
                self.chunks.shrink_to_fit();
            }
            return;
        } else if at + 1 < chunks.len() && len + chunks[at + 1].len() <= Self::CHUNK_MAX / 2 {
            at
        } else if at > 0 && len + chunks[at - 1].len() <= Self::CHUNK_MAX / 2 {
            at - 1
        } else {
            return;
        };
        let mut right = self.chunks.remove(left + 1);
        self.chunks.as_mut_slice()[left].append(&mut right);
    }

    /// Removes the entries between two places that `is_chosen` picks, and passes them to `take` in order. The map is
    /// consistent whenever one of the closures is called.
    fn extract(
        &mut self,
        from: Place,
        to: Place,
        is_chosen: &mut dyn FnMut(&K, &mut V) -> bool,
        take: &mut dyn FnMut((K, V)),
    ) {
        let chunks = self.chunks.as_slice();
        let mut left = 0;
        if from < to {
            left = to.index;
            for chunk in &chunks[from.chunk..to.chunk] {
                left += chunk.len();
            }
            left -= from.index;
        }
        let mut place = from;
        while left > 0 {
            if place.index == self.chunks.as_slice()[place.chunk].len() {
                place = Place { chunk: place.chunk + 1, index: 0 };
            }
            left -= 1;
            let (key, value) = self.at_mut(place);
            if !is_chosen(key, value) {
                place.index += 1;
                continue;
            }
            let chunk = &mut self.chunks.as_mut_slice()[place.chunk];
            let entry = chunk.remove(place.index);
            self.len -= 1;
            if chunk.is_empty() {
                self.merge_small(place.chunk);
            }
            take(entry);
        }
        let mut at = self.chunks.len().min(place.chunk + 1);
        while at > from.chunk {
            at -= 1;
            self.merge_small(at);
        }
    }
}

impl<K: Ord, V> SortedMap<K, V> {
    /// Returns the place of the first entry whose key is not less than `key`, and whether that key is equal.
    fn search<Q: Ord + ?Sized>(&self, key: &Q) -> (Place, bool)
    where
        K: Borrow<Q>,
    {
        let chunks = self.chunks.as_slice();
        if chunks.is_empty() {
            return (START, false);
        }
        // The last chunk that does not begin above the key, or else the first.
        let mut chunk = 0;
        let mut above = chunks.len();
        while above - chunk > 1 {
            let middle = chunk.midpoint(above);
            if chunks[middle].as_slice()[0].0.borrow().cmp(key).is_gt() {
                above = middle;
            } else {
                chunk = middle;
            }
        }
        let entries = chunks[chunk].as_slice();
        let mut index = 0;
        let mut end = entries.len();
        while index < end {
            let middle = index.midpoint(end);
            match entries[middle].0.borrow().cmp(key) {
                Ordering::Less => index = middle + 1,
                Ordering::Equal => return (Place { chunk, index: middle }, true),
                Ordering::Greater => end = middle,
            }
        }
        (Place { chunk, index }, false)
    }

    /// Returns the gaps between which the entries of a range lie.
    fn places<Q: Ord + ?Sized>(&self, start: Bound<&Q>, end: Bound<&Q>) -> (Place, Place)
    where
        K: Borrow<Q>,
    {
        let after = |key| match self.search(key) {
            (place, true) => Place { index: place.index + 1, ..place },
            (place, false) => place,
        };
        let from = match start {
            Bound::Included(key) => self.search(key).0,
            Bound::Excluded(key) => after(key),
            Bound::Unbounded => START,
        };
        let to = match end {
            Bound::Included(key) => after(key),
            Bound::Excluded(key) => self.search(key).0,
            Bound::Unbounded => self.end(),
        };
        (from, to)
    }

    pub fn get_key_value<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(&K, &V)>
    where
        K: Borrow<Q>,
    {
        let (place, true) = self.search(key) else { return None };
        let (key, value) = self.at(place);
        Some((key, value))
    }

    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let (place, true) = self.search(key) else { return None };
        Some(&self.at(place).1)
    }

    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let (place, true) = self.search(key) else { return None };
        Some(&mut self.at_mut(place).1)
    }

    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.search(key).1
    }

    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let (place, is_present) = self.search(&key);
        if is_present {
            return Some(mem::replace(&mut self.at_mut(place).1, value));
        }
        self.insert_at(place, (key, value));
        None
    }

    pub fn entry(&mut self, key: K) -> Entry<'_, K, V> {
        match self.search(&key) {
            (place, true) => Entry::Occupied(OccupiedEntry { map: self, place }),
            (place, false) => Entry::Vacant(VacantEntry { map: self, place, key }),
        }
    }

    pub fn remove_entry<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<(K, V)>
    where
        K: Borrow<Q>,
    {
        let (place, true) = self.search(key) else { return None };
        Some(self.remove_at(place))
    }

    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let (place, true) = self.search(key) else { return None };
        Some(self.remove_at(place).1)
    }

    pub fn range<Q: Ord + ?Sized, R: RangeBounds<Q>>(&self, range: R) -> Range<'_, K, V>
    where
        K: Borrow<Q>,
    {
        let (from, to) = self.places(range.start_bound(), range.end_bound());
        let mut chain = Chain::new([].iter());
        if from < to {
            match &self.chunks[from.chunk..=to.chunk] {
                [first, between @ .., last] => {
                    let front = first[from.index..].iter();
                    let back = last[..to.index].iter();
                    chain = Chain { front, chunks: between.iter(), back };
                }
                only => chain.front = only[0][from.index..to.index].iter(),
            }
        }
        Range { chain }
    }

    pub fn range_mut<Q: Ord + ?Sized, R: RangeBounds<Q>>(&mut self, range: R) -> RangeMut<'_, K, V>
    where
        K: Borrow<Q>,
    {
        let (from, to) = self.places(range.start_bound(), range.end_bound());
        let mut chain = Chain::new([].iter_mut());
        if from < to {
            match &mut self.chunks[from.chunk..=to.chunk] {
                [first, between @ .., last] => {
                    let front = first[from.index..].iter_mut();
                    let back = last[..to.index].iter_mut();
                    chain = Chain { front, chunks: between.iter_mut(), back };
                }
                only => chain.front = only[0][from.index..to.index].iter_mut(),
            }
        }
        RangeMut { chain }
    }

    /// Removes the entries within `range` that `is_chosen` picks, all at once, and returns them in order.
    pub fn extract_if(
        &mut self,
        range: impl RangeBounds<K>,
        mut is_chosen: impl FnMut(&K, &mut V) -> bool,
    ) -> std::vec::IntoIter<(K, V)> {
        let (from, to) = self.places(range.start_bound(), range.end_bound());
        let mut removed = Vec::new();
        self.extract(from, to, &mut is_chosen, &mut |entry| removed.push(entry));
        removed.into_iter()
    }

    /// Removes the entries from `key` on, and returns them.
    #[must_use]
    pub fn split_off<Q: Ord + ?Sized>(&mut self, key: &Q) -> Self
    where
        K: Borrow<Q>,
    {
        if self.is_empty() {
            return Self::new();
        }
        let (place, _) = self.search(key);
        let mut chunks = self.chunks.split_off(place.chunk + 1);
        chunks.insert(0, self.chunks[place.chunk].split_off(place.index));
        let mut rest = SortedMap { len: 0, chunks };
        // Counting the shorter part keeps a split near either end cheap.
        let count = |chunks: &[Vec<(K, V)>]| chunks.iter().map(Vec::len).sum::<usize>();
        rest.len = if rest.chunks.len() < self.chunks.len() {
            count(&rest.chunks)
        } else {
            self.len - count(&self.chunks)
        };
        self.len -= rest.len;
        self.merge_small(place.chunk);
        rest.merge_small(0);
        rest
    }

    /// Moves all entries of `other` into this map. If a key is in both, the value from `other` wins.
    pub fn append(&mut self, other: &mut Self) {
        self.extend(mem::take(other));
    }
}

/// The place of a key in a [`SortedMap`].
pub enum Entry<'a, K, V> {
    Vacant(VacantEntry<'a, K, V>),
    Occupied(OccupiedEntry<'a, K, V>),
}

/// The place of a key that is not in the map.
pub struct VacantEntry<'a, K, V> {
    map: &'a mut SortedMap<K, V>,
    place: Place,
    key: K,
}

/// The place of a key that is in the map.
pub struct OccupiedEntry<'a, K, V> {
    map: &'a mut SortedMap<K, V>,
    place: Place,
}

impl<'a, K, V> Entry<'a, K, V> {
    pub fn or_insert_with_key(self, make: impl FnOnce(&K) -> V) -> &'a mut V {
        match self {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => {
                let value = make(&entry.key);
                entry.insert(value)
            }
        }
    }

    pub fn or_insert_with(self, make: impl FnOnce() -> V) -> &'a mut V {
        match self {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(make()),
        }
    }

    pub fn or_insert(self, value: V) -> &'a mut V {
        self.or_insert_with(|| value)
    }

    pub fn or_default(self) -> &'a mut V
    where
        V: Default,
    {
        self.or_insert_with(V::default)
    }

    pub fn and_modify(mut self, change: impl FnOnce(&mut V)) -> Self {
        if let Entry::Occupied(entry) = &mut self {
            change(entry.get_mut());
        }
        self
    }
}

impl<'a, K, V> VacantEntry<'a, K, V> {
    pub fn key(&self) -> &K {
        &self.key
    }

    pub fn insert(self, value: V) -> &'a mut V {
        let place = self.map.insert_at(self.place, (self.key, value));
        &mut self.map.at_mut(place).1
    }
}

impl<'a, K, V> OccupiedEntry<'a, K, V> {
    pub fn key(&self) -> &K {
        &self.map.at(self.place).0
    }

    pub fn get(&self) -> &V {
        &self.map.at(self.place).1
    }

    pub fn get_mut(&mut self) -> &mut V {
        &mut self.map.at_mut(self.place).1
    }

    pub fn into_mut(self) -> &'a mut V {
        &mut self.map.at_mut(self.place).1
    }

    pub fn remove_entry(self) -> (K, V) {
        self.map.remove_at(self.place)
    }

    pub fn remove(self) -> V {
        self.remove_entry().1
    }
}

impl<K, V> Default for SortedMap<K, V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K: Debug, V: Debug> Debug for SortedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self).finish()
    }
}

// Two equal maps may be divided into different chunks, so these cannot be derived.
impl<K: PartialEq, V: PartialEq> PartialEq for SortedMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len && self.iter().eq(other)
    }
}

impl<K: Eq, V: Eq> Eq for SortedMap<K, V> {}

impl<K: PartialOrd, V: PartialOrd> PartialOrd for SortedMap<K, V> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        self.iter().partial_cmp(other)
    }
}

impl<K: Ord, V: Ord> Ord for SortedMap<K, V> {
    fn cmp(&self, other: &Self) -> Ordering {
        self.iter().cmp(other)
    }
}

impl<K: Hash, V: Hash> Hash for SortedMap<K, V> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write_usize(self.len);
        self.iter().for_each(|entry| entry.hash(state));
    }
}

impl<K: Ord + Borrow<Q>, Q: Ord + ?Sized, V> Index<&Q> for SortedMap<K, V> {
    type Output = V;

    #[track_caller]
    fn index(&self, key: &Q) -> &V {
        self.get(key).expect("the key is in the map")
    }
}

impl<K: Ord, V> Extend<(K, V)> for SortedMap<K, V> {
    fn extend<I: IntoIterator<Item = (K, V)>>(&mut self, entries: I) {
        for (key, value) in entries {
            self.insert(key, value);
        }
    }
}

impl<'a, K: Ord + Copy, V: Copy> Extend<(&'a K, &'a V)> for SortedMap<K, V> {
    fn extend<I: IntoIterator<Item = (&'a K, &'a V)>>(&mut self, entries: I) {
        self.extend(entries.into_iter().map(|(key, value)| (*key, *value)));
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for SortedMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(entries: I) -> Self {
        let mut map = Self::new();
        map.extend(entries);
        map
    }
}

impl<K: Ord, V, const N: usize> From<[(K, V); N]> for SortedMap<K, V> {
    fn from(entries: [(K, V); N]) -> Self {
        Self::from_iter(entries)
    }
}

impl<K, V> IntoIterator for SortedMap<K, V> {
    type Item = (K, V);
    type IntoIter = IntoIter<K, V>;

    fn into_iter(self) -> IntoIter<K, V> {
        IntoIter { chain: Chain::new(self.chunks.into_iter()), len: self.len }
    }
}

impl<'a, K, V> IntoIterator for &'a SortedMap<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = Iter<'a, K, V>;

    fn into_iter(self) -> Iter<'a, K, V> {
        self.iter()
    }
}

impl<'a, K, V> IntoIterator for &'a mut SortedMap<K, V> {
    type Item = (&'a K, &'a mut V);
    type IntoIter = IterMut<'a, K, V>;

    fn into_iter(self) -> IterMut<'a, K, V> {
        self.iter_mut()
    }
}
