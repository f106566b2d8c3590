//! Encodes the producer state in a log's [summary](crate::Summaries), the cached state that speeds up startup. Unlike a
//! snapshot, a summary keeps every batch that a producer may retry, and has no open transactions.
//!
//! ```text
//! for each producer: id i64 | epoch i16 | timestamp i64 | coordinator epoch i32 | count u8
//! then for each of its batches: last sequence i32 | last offset i64 | offset delta i32 | timestamp i64
//! ```

use bytes::{Buf, BufMut, TryGetError};
use chronik_types::{Millis, Offset, ProducerEpoch, ProducerId};

use super::Producers;
use super::by_id::ById;
use super::entry::{AppendedBatch, Producer};

impl Producers {
    pub(crate) fn write_summary(&self, out: &mut Vec<u8>) {
        assert!(!self.has_unstable(), "a log with an unfinished transaction has no summary");
        for (id, producer) in self.entries.iter() {
            out.put_i64(id.0);
            out.put_i16(producer.epoch.0);
            out.put_i64(producer.last_timestamp.0);
            out.put_i32(producer.coordinator_epoch);
            out.put_u8(producer.batches.len() as u8);
            for batch in &producer.batches {
                out.put_i32(batch.last_sequence);
                out.put_i64(batch.last_offset.0);
                out.put_i32(batch.offset_delta);
                out.put_i64(batch.timestamp.0);
            }
        }
    }

    /// Reads all of `from`. Returns `None` if it ends inside a producer.
    pub(crate) fn from_summary(mut from: &[u8]) -> Option<Producers> {
        let read = std::iter::from_fn(|| (!from.is_empty()).then(|| read_producer(&mut from).ok()));
        Some(Producers { entries: read.collect::<Option<ById>>()?.into(), ..Producers::default() })
    }
}

fn read_producer(from: &mut &[u8]) -> Result<(ProducerId, Producer), TryGetError> {
    let id = ProducerId(from.try_get_i64()?);
    let mut producer = Producer::new(ProducerEpoch(from.try_get_i16()?));
    producer.last_timestamp = Millis(from.try_get_i64()?);
    producer.coordinator_epoch = from.try_get_i32()?;
    // The summarized state may itself have been loaded from a snapshot, which keeps only the last batch.
    producer.may_lack_batches = true;
    let count = from.try_get_u8()?;
    producer.batches.reserve_exact(count.into());
    for _ in 0..count {
        producer.batches.push_back(AppendedBatch {
            last_sequence: from.try_get_i32()?,
            last_offset: Offset(from.try_get_i64()?),
            offset_delta: from.try_get_i32()?,
            timestamp: Millis(from.try_get_i64()?),
        });
    }
    Ok((id, producer))
}
