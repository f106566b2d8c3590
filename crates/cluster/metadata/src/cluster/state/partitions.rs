//! The partitions of a topic, stored side by side in chunks that versions of the topic share.
//!
//! A change copies one chunk, and only if an older version still uses it. The indexes may have gaps while a snapshot is
//! being loaded, because Kafka writes a topic's partitions in hash table order.

use std::fmt;
use std::ops::RangeFrom;
use std::sync::Arc;

use chronik_types::PartitionIndex;

use super::Partition;

/// How many consecutive indexes share a chunk.
const CHUNK: i32 = 64;
/// How many preceding partitions `insert` searches for an equal list of directories, to share its allocation.
const SHARING_MAX: usize = 16;

/// Sorted by index, and never empty.
type Chunk = Vec<(PartitionIndex, Partition)>;

/// A topic's partitions, sorted by index.
#[derive(Clone, Default, PartialEq)]
pub struct Partitions {
    /// Sorted by the chunk's number, which is a partition's index divided by [`CHUNK`].
    chunks: Vec<(i32, Arc<Chunk>)>,
    len: usize,
}

impl Partitions {
    /// The number of partitions.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether the topic has no partitions. That is true only until its first partition record is applied.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// A partition by its index.
    pub fn get(&self, index: PartitionIndex) -> Option<&Partition> {
        let chunk = &self.chunks[self.find_chunk(index).ok()?].1;
        Some(&chunk[find_in(chunk, index).ok()?].1)
    }

    /// Every partition with its index.
    pub fn iter(&self) -> Iter<'_> {
        Iter { entries: [].iter(), chunks: self.chunks.iter() }
    }

    /// The partitions from an index on.
    pub fn range(&self, from: RangeFrom<PartitionIndex>) -> Iter<'_> {
        match self.find_chunk(from.start) {
            Err(next) => Iter { entries: [].iter(), chunks: self.chunks[next..].iter() },
            Ok(at) => {
                let chunk = &self.chunks[at].1;
                let (Ok(first) | Err(first)) = find_in(chunk, from.start);
                Iter { entries: chunk[first..].iter(), chunks: self.chunks[at + 1..].iter() }
            }
        }
    }

    /// Every index.
    pub fn keys(&self) -> impl Iterator<Item = &PartitionIndex> {
        self.iter().map(|(index, _)| index)
    }

    /// Every partition.
    pub fn values(&self) -> impl Iterator<Item = &Partition> {
        self.iter().map(|(_, partition)| partition)
    }

    /// Adds or replaces a partition. Returns the one that it replaces, and the new one.
    pub(super) fn insert(
        &mut self,
        index: PartitionIndex,
        mut partition: Partition,
    ) -> (Option<Partition>, &Partition) {
        let at = self.find_chunk(index).unwrap_or_else(|at| {
            insert_sparing(&mut self.chunks, at, (index.0.div_euclid(CHUNK), Arc::default()));
            at
        });
        let chunk = Arc::make_mut(&mut self.chunks[at].1);
        let found = find_in(chunk, index);
        let (Ok(at) | Err(at)) = found;
        let mut before = chunk[..at].iter().rev().take(SHARING_MAX).map(|(_, other)| &other.directories);
        if let Some(equal) = before.find(|other| **other == partition.directories) {
            partition.directories = Arc::clone(equal);
        }
        let replaced = if found.is_ok() {
            Some(std::mem::replace(&mut chunk[at].1, partition))
        } else {
            insert_sparing(chunk, at, (index, partition));
            self.len += 1;
            None
        };
        (replaced, &chunk[at].1)
    }

    pub(super) fn get_mut(&mut self, index: PartitionIndex) -> Option<&mut Partition> {
        let at = self.find_chunk(index).ok()?;
        let chunk = Arc::make_mut(&mut self.chunks[at].1);
        let at = find_in(chunk, index).ok()?;
        Some(&mut chunk[at].1)
    }

    fn find_chunk(&self, index: PartitionIndex) -> Result<usize, usize> {
        let number = index.0.div_euclid(CHUNK);
        find(&self.chunks, number as usize, &number)
    }
}

fn find_in(chunk: &Chunk, index: PartitionIndex) -> Result<usize, usize> {
    find(chunk, index.0.rem_euclid(CHUNK) as usize, &index)
}

/// Searches like `binary_search`, but first tries the position `dense`, where the key is if no smaller key is missing.
fn find<K: Ord, V>(entries: &[(K, V)], dense: usize, key: &K) -> Result<usize, usize> {
    if entries.get(dense).is_some_and(|(found, _)| found == key) {
        return Ok(dense);
    }
    entries.binary_search_by(|(found, _)| found.cmp(key))
}

/// Inserts, and grows a full vector by an eighth instead of doubling it.
fn insert_sparing<T>(entries: &mut Vec<T>, at: usize, entry: T) {
    if entries.len() == entries.capacity() {
        entries.reserve_exact(entries.len() / 8 + 1);
    }
    entries.insert(at, entry);
}

/// An iterator over a topic's partitions.
#[derive(Clone)]
pub struct Iter<'a> {
    entries: std::slice::Iter<'a, (PartitionIndex, Partition)>,
    chunks: std::slice::Iter<'a, (i32, Arc<Chunk>)>,
}

impl<'a> Iterator for Iter<'a> {
    type Item = (&'a PartitionIndex, &'a Partition);

    #[inline]
    fn next(&mut self) -> Option<Self::Item> {
        if self.entries.len() == 0 {
            self.entries = self.chunks.next()?.1.iter();
        }
        self.entries.next().map(|(index, partition)| (index, partition))
    }
}

impl<'a> IntoIterator for &'a Partitions {
    type Item = (&'a PartitionIndex, &'a Partition);
    type IntoIter = Iter<'a>;

    fn into_iter(self) -> Iter<'a> {
        self.iter()
    }
}

impl fmt::Debug for Partitions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self).finish()
    }
}

#[cfg(test)]
mod tests {

    use chronik_types::{NodeId, SortedMap};
    use proptest::prelude::*;

    use super::*;
    use crate::records::PartitionRecord;

    fn led_by(leader: i32) -> Partition {
        let leader = NodeId(leader);
        let replicas = vec![NodeId(1)];
        Partition::from_record(&PartitionRecord { leader, replicas, ..Default::default() })
    }

    proptest! {
            #[test]
            fn partitions_behave_as_a_sorted_map(indexes in prop::collection::vec(-70..200, 0..150), from in -80..210) {
    let mut partitions = Partitions::default();
    let mut model = SortedMap::new();
                for (leader, index) in (0..).zip(indexes.into_iter().map(PartitionIndex)) {
    let older = partitions.clone();
    let older_model = model.get(&index).cloned();
                    prop_assert_eq!(partitions.insert(index, led_by(leader)).0, model.insert(index, led_by(leader)));
                    prop_assert_eq!(older.get(index), older_model.as_ref());
                }
                prop_assert_eq!(partitions.len(), model.len());
                prop_assert!(partitions.iter().eq(&model));
                prop_assert!(partitions.range(PartitionIndex(from)..).eq(model.range(PartitionIndex(from)..)));
            }
        }

    #[test]
    fn a_partition_takes_few_bytes() {
        assert!(size_of::<(PartitionIndex, Partition)>() <= 80);
        let mut partitions = Partitions::default();
        let first = Arc::clone(&partitions.insert(PartitionIndex(0), led_by(1)).1.directories);
        assert!(Arc::ptr_eq(&first, &partitions.insert(PartitionIndex(1), led_by(2)).1.directories));
    }
}
