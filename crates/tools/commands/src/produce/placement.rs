//! Decides to which partition `chronik produce` writes each record.

use anyhow::{Result, bail};
use chronik_admin::records::{Partitioner, Placement, partitioner_named};
use chronik_admin::text::{counted, quoted};

#[derive(clap::Args, Clone, Copy)]
pub struct Placing {
    /// Write to this partition only [default: the line's partition with --json, else by the key's hash; records without
    /// a key are spread over the partitions]
    #[arg(long, short, value_parser = clap::value_parser!(i32).range(0..))]
    pub partition: Option<i32>,
    /// Partition keys with this hash, also with --json: murmur2 (Java's), crc32 (librdkafka's) or fnv1a (sarama's)
    /// [default: a schedule's own, else murmur2]
    #[arg(long, value_name = "HASH", value_parser = partitioner_named, conflicts_with = "partition")]
    pub partitioner: Option<Partitioner>,
}

/// What a line says about its record's partition.
#[derive(Clone, Copy)]
pub struct Line<'a> {
    pub partition: Option<i32>,
    /// The key, if the value is null.
    pub deleted_key: Option<&'a [u8]>,
}

impl Placing {
    /// Places a record in `topic`, which has `count` partitions. `usual` is the hash that the topic itself asks for.
    ///
    /// # Errors
    /// The line's partition does not exist, or the record is a tombstone whose key may be in any partition.
    pub fn place(
        self,
        line: Line<'_>,
        topic: &str,
        count: usize,
        usual: Option<Partitioner>,
    ) -> Result<Placement> {
        if let Some(chosen) =
            self.partition.map(Placement::Partition).or(self.partitioner.map(Placement::ByKey))
        {
            return Ok(chosen);
        }
        if let Some(partition) = line.partition {
            if !(0..count as i32).contains(&partition) {
                bail!(
                    "the record is from partition {partition}, but {topic} has {}; add partitions with `chronik topic \
                     alter {topic} --partitions N`, or partition the records anew with --partitioner murmur2, crc32 or \
                     fnv1a",
                    counted(count, "partition")
                );
            }
            return Ok(Placement::Partition(partition));
        }
        if let Some(key) = line.deleted_key
            && count > 1
            && usual.is_none()
        {
            // A key that a schema has encoded is searched for by its JSON, which the user has written.
            let text = str::from_utf8(key).ok().filter(|text| !text.contains(char::is_control));
            bail!(
                "a tombstone deletes its key only in its own partition, and clients hash keys differently; give \
                 --partitioner murmur2 (Java), crc32 (librdkafka) or fnv1a (sarama), or the --partition that `chronik \
                 consume {topic} --key {} --print partition` shows",
                text.map_or_else(|| "KEY".to_owned(), quoted)
            );
        }
        Ok(Placement::ByKey(usual.unwrap_or_default()))
    }
}
