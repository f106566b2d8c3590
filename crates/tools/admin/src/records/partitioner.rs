//! Chooses a key's partition as one of Kafka's clients does.

pub use chronik_config::Partitioner;
use chronik_types::java;

use crate::{Client, Owner};

const SCHEDULE_KEY: &str = "chronik.schedule.partitioner";

/// Returns the partition that `partitioner` chooses for `key` among `count` partitions.
pub fn partition_of(partitioner: Partitioner, key: &[u8], count: i32) -> i32 {
    let count = count.max(1);
    match partitioner {
        Partitioner::Murmur2 => java::partition_of(key, count),
        Partitioner::Crc32 => (crc_fast::crc32_iso_hdlc(key) % count.unsigned_abs()) as i32,
        Partitioner::Fnv1a => {
            let step = |hash: u32, byte: &u8| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193);
            (key.iter().fold(0x811c_9dc5, step) as i32 % count).abs()
        }
    }
}

/// Parses the name of a hash, or of the client whose default it is.
///
/// # Errors
/// The name is unknown.
pub fn partitioner_named(name: &str) -> Result<Partitioner, String> {
    match name {
        "murmur2" | "java" => Ok(Partitioner::Murmur2),
        "crc32" | "librdkafka" => Ok(Partitioner::Crc32),
        "fnv1a" | "sarama" => Ok(Partitioner::Fnv1a),
        _ => Err("it must be murmur2 (or java), crc32 (or librdkafka), or fnv1a (or sarama)".to_owned()),
    }
}

/// Returns the partitioner that a schedule names, if it names one and the client may read its settings.
pub fn schedule_partitioner(client: &mut Client, schedule: &str) -> Option<Partitioner> {
    let name = client.setting(Owner::Topic(schedule.to_owned()), SCHEDULE_KEY).ok()??;
    partitioner_named(&name).ok()
}

#[cfg(test)]
mod tests {
    use super::{Partitioner, partition_of, partitioner_named};

    #[test]
    fn the_hashes_have_their_published_check_values() {
        // CRC-32 of "123456789" is 0xCBF43926. FNV-1a of "a" is 0xE40C292C, which is negative as an `i32`.
        assert_eq!(partition_of(Partitioner::Crc32, b"123456789", 1000), 262);
        assert_eq!(partition_of(Partitioner::Fnv1a, b"a", 1000), 76);
        for partitioner in Partitioner::ALL {
            assert_eq!(partitioner_named(partitioner.name()), Ok(partitioner));
        }
    }
}
