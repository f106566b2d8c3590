//! The partitions that Kafka's clients choose for a key.

use chronik_config::Partitioner;
use chronik_types::{PartitionIndex, java};

/// Returns the partition that `partitioner` chooses for `key` in a topic with `count` partitions.
pub(crate) fn partition_of(partitioner: Partitioner, key: &[u8], count: i32) -> PartitionIndex {
    let count = count.max(1);
    PartitionIndex(match partitioner {
        Partitioner::Murmur2 => java::partition_of(key, count),
        Partitioner::Crc32 => (crc_fast::crc32_iso_hdlc(key) % count.unsigned_abs()) as i32,
        Partitioner::Fnv1a => {
            let step = |hash: u32, byte: &u8| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193);
            (key.iter().fold(0x811c_9dc5, step) as i32 % count).abs()
        }
    })
}
