//! Chooses a record's partition: by key hash, like Kafka's Java client, or round-robin per batch.

use chronik_types::java;

/// Chooses among `count` partitions, numbered from 0.
pub struct Partitioner {
    count: i32,
    fixed: Option<i32>,
    next: i32,
}

impl Partitioner {
    /// `fixed` is the partition for all records, if the user named one.
    pub fn new(count: i32, fixed: Option<i32>) -> Self {
        Self { count, fixed, next: 0 }
    }

    pub fn partition(&self, key: Option<&[u8]>) -> i32 {
        match (self.fixed, key) {
            (Some(partition), _) => partition,
            (None, Some(key)) => java::partition_of(key, self.count),
            (None, None) => self.next,
        }
    }

    /// Moves on to the next partition for records without a key. Called after each flush.
    pub fn rotate(&mut self) {
        self.next = (self.next + 1) % self.count;
    }
}

#[cfg(test)]
mod tests {
    use super::Partitioner;

    #[test]
    fn records_without_key_take_turns_by_batch() {
        let mut partitioner = Partitioner::new(2, None);
        assert_eq!([partitioner.partition(None), partitioner.partition(None)], [0, 0]);
        partitioner.rotate();
        assert_eq!(partitioner.partition(None), 1);
        partitioner.rotate();
        assert_eq!(partitioner.partition(None), 0);
        assert_eq!(Partitioner::new(3, Some(2)).partition(Some(b"x")), 2);
    }
}
