//! Compares a producer's batch with a stored one, to tell a retry from the batch of another producer with the same id.

use super::{Batch, Header, Records, TimestampType, Validated, decompress, decompress_body};

/// Batches that are larger than this when decompressed are compared only as they are stored.
const DECOMPRESSED_MAX: usize = 16 << 20;

/// Whether each record of `stored` has the key, value and headers of the record at the same position in `sent`.
/// Compaction may have removed some of the stored records. Timestamps are not compared, since a broker or a retrying
/// client may have replaced them. Returns `None` if `stored` has no records left, or a batch cannot be decompressed.
pub fn has_records_of(stored: Batch<'_>, sent: &Validated) -> Option<bool> {
    let old = stored.header();
    let new = sent.header();
    if old.record_count() == 0 {
        return None;
    }
    if stored.body() == &sent.body()[..] {
        return Some(true);
    }
    let old_body = decompress(stored, DECOMPRESSED_MAX).ok()?;
    let new_body = decompress_body(new.codec().ok()?, sent.body(), DECOMPRESSED_MAX).ok()?;
    let mut candidates = Records::new(new, &new_body).map_while(Result::ok).zip(old.base_offset().0..);
    Some(Records::new(old, &old_body).map_while(Result::ok).all(|kept| {
        candidates
            .find(|(_, offset)| *offset == kept.offset.0)
            .is_some_and(|(own, _)| (own.key, own.value, own.headers) == (kept.key, kept.value, kept.headers))
    }))
}

/// Whether the first records of two batches got different timestamps from their producers. `LogAppendTime` leaves that
/// timestamp in the header, unless a broker has rebuilt the batch. Returns false if the headers do not tell.
pub fn is_created_apart(stored: Header<'_>, sent: Header<'_>) -> bool {
    let is_whole = stored.record_count() == sent.record_count() && stored.delete_horizon().is_none();
    let may_be_replaced = stored.timestamp_type() == TimestampType::LogAppendTime
        && stored.base_timestamp() == stored.max_timestamp();
    // A retry was created before its original was appended.
    let is_apart = if may_be_replaced {
        sent.base_timestamp() > stored.base_timestamp()
    } else {
        sent.base_timestamp() != stored.base_timestamp()
    };
    is_whole && is_apart
}

#[cfg(test)]
mod tests {
    use chronik_types::Millis;

    use super::*;
    use crate::batch::{BatchBuilder, Compression, NewRecord};

    #[test]
    fn equal_records_are_told_apart_by_their_producers_timestamps() {
        let batch = |created| {
            let mut builder = BatchBuilder::new(Compression::None);
            builder.push(NewRecord { timestamp: Millis(created), ..NewRecord::default() });
            builder.build_validated()
        };
        // When the stored batch, created at 5, was appended, and whether batches created at 4, 5 and 6 are others.
        let cases =
            [(None, [true, false, true]), (Some(9), [true, false, true]), (Some(5), [false, false, true])];
        for (appended, expected) in cases {
            let mut stored = batch(5);
            if let Some(now) = appended {
                stored.header_mut().set_log_append_time(Millis(now));
            }
            assert_eq!(
                [4, 5, 6].map(|sent| is_created_apart(stored.header(), batch(sent).header())),
                expected
            );
        }
    }
}
