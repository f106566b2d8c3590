//! Compares a producer's batch with a stored one, to tell a retry from the batch of another producer with the same id.

use super::{Batch, Records, Validated, decompress, decompress_body};

/// Batches that are larger than this when decompressed are compared only as they are stored.
const DECOMPRESSED_MAX: usize = 16 << 20;

/// Whether each record of `stored` has the key, value and headers of the record at the same position in `sent`.
/// Compaction may have removed some of the stored records. Timestamps are not compared, since a broker or a retrying
/// client may have replaced them. Returns `None` if `stored` has no records left, or a batch cannot be decompressed.
pub fn has_records_of(stored: Batch<'_>, sent: &Validated) -> Option<bool> {
    let (old, new) = (stored.header(), sent.header());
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
