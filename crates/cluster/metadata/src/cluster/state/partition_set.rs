//! A persistent set of partitions. Neighbouring partitions of a topic are bits of one entry.

use std::fmt;

use chronik_types::{PartitionIndex, TopicId};
use imbl::OrdMap;

/// Identifies a partition in the cluster.
pub type PartitionKey = (TopicId, PartitionIndex);

/// The key before all others.
pub(crate) const FIRST_KEY: PartitionKey = (TopicId::ZERO, PartitionIndex(i32::MIN));

const BITS: i32 = u64::BITS as i32;

/// The key of a bit mask for [`BITS`] consecutive partitions: the topic, and the partition index divided by `BITS`.
pub(super) type Word = (TopicId, i32);

/// A set of partitions, sorted by topic id and index. Cheap to clone.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct PartitionSet {
    /// The members' bits; never zero.
    words: OrdMap<Word, u64>,
    len: usize,
}

pub(super) fn word_and_bit((topic, index): PartitionKey) -> (Word, u64) {
    ((topic, index.0.div_euclid(BITS)), 1 << index.0.rem_euclid(BITS))
}

impl PartitionSet {
    /// The number of partitions.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether the set has no partitions.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Whether the set has this partition.
    pub fn contains(&self, key: &PartitionKey) -> bool {
        let (word, bit) = word_and_bit(*key);
        self.words.get(&word).is_some_and(|bits| bits & bit != 0)
    }

    /// Every partition.
    pub fn iter(&self) -> impl Iterator<Item = PartitionKey> {
        self.from(FIRST_KEY)
    }

    /// The partitions from `first` on.
    pub(crate) fn from(&self, first: PartitionKey) -> impl Iterator<Item = PartitionKey> {
        let (first_word, first_bit) = word_and_bit(first);
        self.words.range(first_word..).flat_map(move |(&word, &bits)| {
            let mut bits = if word == first_word { bits & !(first_bit - 1) } else { bits };
            std::iter::from_fn(move || {
                let bit = (bits != 0).then(|| bits.trailing_zeros() as i32)?;
                bits &= bits - 1;
                Some((word.0, PartitionIndex(word.1 * BITS + bit)))
            })
        })
    }

    pub(crate) fn insert(&mut self, key: PartitionKey) {
        let (word, bit) = word_and_bit(key);
        self.update(word, bit, 0);
    }

    /// Adds partitions. It is fastest if `keys` is sorted.
    pub(crate) fn extend(&mut self, keys: impl Iterator<Item = PartitionKey>) {
        let mut keys = keys.map(word_and_bit).peekable();
        while let Some((word, mut bits)) = keys.next() {
            while let Some((_, bit)) = keys.next_if(|(next, _)| *next == word) {
                bits |= bit;
            }
            self.update(word, bits, 0);
        }
    }

    /// Adds all partitions of another set.
    pub(crate) fn insert_all(&mut self, other: &PartitionSet) {
        for (word, bits) in &other.words {
            self.update(*word, *bits, 0);
        }
    }

    /// Adds and then removes partitions of one word.
    pub(super) fn update(&mut self, word: Word, added: u64, removed: u64) {
        if added | removed == 0 {
            return;
        }
        let before = self.words.get(&word).copied().unwrap_or(0);
        let after = (before | added) & !removed;
        if after == 0 && before != 0 {
            self.words.remove(&word);
        } else if after != before {
            self.words.insert(word, after);
        }
        self.len = self.len + after.count_ones() as usize - before.count_ones() as usize;
    }

    /// Removes all partitions of a topic.
    pub(crate) fn remove_topic(&mut self, topic: TopicId) {
        let words = self.words.range((topic, i32::MIN)..=(topic, i32::MAX));
        for word in words.map(|(word, _)| *word).collect::<Vec<_>>() {
            self.len -= self.words.remove(&word).map_or(0, u64::count_ones) as usize;
        }
    }
}

impl fmt::Debug for PartitionSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {

    use chronik_types::SortedSet;
    use proptest::prelude::*;
    use uuid::Uuid;

    use super::*;

    fn keys() -> impl Strategy<Value = PartitionKey> {
        let index = prop_oneof![8 => -70..140, 1 => Just(i32::MIN), 1 => Just(i32::MAX)];
        (0..30u128, index).prop_map(|(topic, index)| (TopicId(Uuid::from_u128(topic)), PartitionIndex(index)))
    }

    proptest! {
            #[test]
            fn the_set_behaves_as_a_sorted_set(moves in prop::collection::vec((0..12, keys()), 0..200), first in keys()) {
    let mut set = PartitionSet::default();
    let mut model = SortedSet::new();
                for (kind, key) in moves {
                    match kind {
                        0 => {
                            set.remove_topic(key.0);
                            model.retain(|(topic, _)| *topic != key.0);
                        }
                        1 => {
                            let key = model.range(key..).next().copied().unwrap_or(key);
                            let (word, bit) = word_and_bit(key);
                            set.update(word, 0, bit);
                            model.remove(&key);
                        }
                        2 => set.insert_all(&set.clone()),
                        3 => {
                            let keys = (60..70).map(|index| (key.0, PartitionIndex(index)));
                            set.extend(keys.clone());
                            model.extend(keys);
                        }
                        _ => {
                            set.insert(key);
                            model.insert(key);
                        }
                    }
                    prop_assert_eq!((set.len(), set.contains(&key)), (model.len(), model.contains(&key)));
                }
                prop_assert!(set.iter().eq(model.iter().copied()));
                prop_assert!(set.from(first).eq(model.range(first..).copied()));
            }
        }
}
