//! Searches the indexes of remote segments, which are held entirely in memory. `base` is the segment's base offset.

use chronik_types::{Millis, Offset};

use super::{AbortedTxn, OffsetEntry, TimeEntry, decode, search, txn};

/// Returns the position from which to scan for `offset`, according to an offset index.
pub fn position_before(index: &[u8], base: Offset, offset: Offset) -> u32 {
    let before = |entry: &OffsetEntry| i64::from(entry.offset) <= offset.0.saturating_sub(base.0);
    search(&decode(index), before).map_or(0, |entry| entry.position)
}

/// Returns the offset from which to scan for `timestamp`, according to a time index.
pub fn offset_before(index: &[u8], base: Offset, timestamp: Millis) -> Offset {
    let entry = search(&decode(index), |entry: &TimeEntry| entry.timestamp < timestamp.0);
    Offset(base.0.saturating_add(entry.map_or(0, |entry| entry.offset.into())))
}

/// Decodes a transaction index. Returns `None` if it is malformed.
pub fn aborted_in_index(index: &[u8], base: Offset) -> Option<Vec<AbortedTxn>> {
    txn::decode(index, base)
}
