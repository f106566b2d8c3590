//! A first-in, first-out queue with one entry per partition, from which bounded requests are filled.

use std::collections::VecDeque;

use super::{ByKey, Key};

pub(super) struct Queue<T> {
    order: VecDeque<Key>,
    items: ByKey<T>,
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        Queue { order: VecDeque::new(), items: ByKey::default() }
    }
}

impl<T> Queue<T> {
    pub(super) fn is_empty(&self) -> bool {
        self.order.is_empty()
    }

    pub(super) fn contains(&self, key: Key) -> bool {
        self.items.contains_key(&key)
    }

    /// Adds an entry. If the partition is already queued, replaces its entry and keeps its position.
    pub(super) fn push(&mut self, key: Key, item: T) {
        if self.items.insert(key, item).is_none() {
            self.order.push_back(key);
        }
    }

    /// Takes up to `most` of the oldest entries. An empty queue gives its memory back.
    pub(super) fn take(&mut self, most: usize) -> Vec<(Key, T)> {
        let oldest = self.order.drain(..most.min(self.order.len()));
        let taken = oldest.filter_map(|key| self.items.swap_remove_entry(&key)).collect();
        if self.is_empty() {
            *self = Queue::default();
        }
        taken
    }
}

#[cfg(test)]
mod tests {
    use chronik_types::{PartitionIndex, TopicId};

    use super::*;

    #[test]
    fn a_partition_keeps_its_place() {
        let key = |index| (TopicId(uuid::Uuid::from_u128(1)), PartitionIndex(index));
        let mut queue = Queue::default();
        for (index, item) in [(5, 'a'), (3, 'b'), (5, 'c'), (4, 'd')] {
            queue.push(key(index), item);
        }
        assert_eq!(queue.take(2), [(key(5), 'c'), (key(3), 'b')]);
        queue.push(key(5), 'e');
        assert_eq!(queue.take(9), [(key(4), 'd'), (key(5), 'e')]);
        assert!(queue.is_empty() && !queue.contains(key(5)));
    }
}
