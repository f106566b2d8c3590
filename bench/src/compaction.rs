//! Compacts one partition that holds every key ten times, always in the same shuffled order.
//!
//! The topic is written with `cleanup.policy=delete`, so that the cleaner starts only when the measurement does.

use std::time::Duration;

use anyhow::Result;

use super::batch::{Codec, Random, encode};
use super::peer::Running;
use super::{quiet, raw};

pub const RECORDS_PER_KEY: u64 = 10;
const RECORDS_PER_BATCH: usize = 500;
const VALUE_BYTES: usize = 200;
/// A segment's size grows with the number of keys, which keeps the log at 14 segments.
const SEGMENT_BYTES_PER_KEY: u64 = 168;

/// Writes the log.
pub fn fill(broker: &Running, topic: &str, keys: u64) -> Result<()> {
    let mut client = broker.client()?;
    client.configure(topic, "segment.bytes", &(keys * SEGMENT_BYTES_PER_KEY).to_string())?;
    // Restore the default delay, so that the replaced segments are deleted after the measurement.
    client.configure(topic, "file.delete.delay.ms", "60000")?;
    let mut random = Random::default();
    let value = random.bytes(VALUE_BYTES);
    let mut order: Vec<u64> = (0..keys).collect();
    order.sort_by_cached_key(|_| random.below(u64::MAX));
    let record = |key: &u64| (Some(format!("account-{key:09}").into_bytes()), value.clone());
    let request = |keys: &[u64]| raw::produce(topic, &[0], &encode(keys.iter().map(record), Codec::None));
    let frames: Vec<Vec<u8>> = order.chunks(RECORDS_PER_BATCH).map(request).collect();
    raw::pipeline(broker.port()?, &frames, RECORDS_PER_KEY, 100)
}

/// Switches compaction on, and waits until it is done. Returns the size that the log had before.
pub fn compact(broker: &Running, topic: &str, keys: u64) -> Result<u64> {
    let size = || -> Result<u64> {
        // The cleaner may replace a segment after it was listed and before its size is read.
        Ok(broker.segments(topic)?.iter().filter_map(|path| path.metadata().ok()).map(|it| it.len()).sum())
    };
    let before = size()?;
    broker.client()?.configure(topic, "cleanup.policy", "compact")?;
    // Compaction leaves one record for each key, plus the active segment.
    let after = before / RECORDS_PER_KEY + keys * SEGMENT_BYTES_PER_KEY;
    quiet::until("the log is compacted", || Ok(size()? < after))?;
    // The last segments do not shrink, so the cleaner may still be copying them.
    broker.settle(Duration::from_secs(5));
    // Shorten the delay again, because it would also delay the deletion of the topic.
    broker.client()?.configure(topic, "file.delete.delay.ms", "100")?;
    Ok(before)
}
