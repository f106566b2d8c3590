//! Reads the piece of the source partition from which a round makes its dead letters.

use std::ops::RangeInclusive;

use chronik_log::batch::Entries;
use chronik_log::{AbortedTxn, ReadError};
use chronik_replica::partition::Partition;
use chronik_types::{ErrorCode, LeaderEpoch, Offset};

use super::obstacle::Obstacle;

/// How much is read for each offset that is wanted, and in all. A larger first batch is read whole.
const BYTES_PER_OFFSET: usize = 4 << 10;
const READ_BYTES_MAX: usize = 1 << 20;

/// What the log has, from the first wanted offset up to `until`.
pub(super) enum Piece {
    /// An offset that has no record in these batches was compacted away.
    Batches {
        bytes: Vec<u8>,
        until: Offset,
        /// The transactions whose records the group does not see.
        aborted: Vec<AbortedTxn>,
    },
    /// The offsets are outside of the log, so it is unknown what they held.
    Removed { until: Offset, is_compacted: bool },
}

/// Reads from the first of `offsets` on. Blocks.
pub(super) fn read(
    source: &Partition,
    epoch: LeaderEpoch,
    offsets: RangeInclusive<Offset>,
    read_committed: bool,
) -> Result<Piece, Obstacle> {
    let (from, last) = offsets.into_inner();
    let unreadable = |why: &dyn ToString| Obstacle::Unreadable { offset: from, why: why.to_string() };
    let bytes_max =
        (last.0.abs_diff(from.0) as usize + 1).saturating_mul(BYTES_PER_OFFSET).min(READ_BYTES_MAX);
    // A new leader's high watermark may still be below what its predecessor has delivered.
    let planned =
        source.with_log(|log, _| (log.read(from, bytes_max, log.end_offset(), true), log.end_offset()));
    let (slice, end) = planned.ok_or_else(|| unreadable(&ErrorCode::NotLeaderOrFollower))?;
    let is_compacted = source.settings().topic.cleanup_compact;
    let slice = match slice {
        Err(ReadError::OffsetOutOfRange { start, .. }) if from < start => {
            return Ok(Piece::Removed { until: start, is_compacted });
        }
        // An unclean election has cut the log.
        _ if from >= end => return Ok(Piece::Removed { until: last.next(), is_compacted }),
        slice => slice.map_err(|error| unreadable(&error))?,
    };
    let bytes = source.load(epoch, &slice).map_err(|code| unreadable(&code))?;
    // If the read returns no batch and there is no more, compaction has removed everything up to the end.
    let mut until = if slice.is_partial() { from } else { end };
    for entry in Entries::new(&bytes) {
        let entry = entry.and_then(|entry| entry.verify_crc().map(|()| entry));
        until = entry.map_err(|error| unreadable(&error))?.next_offset();
    }
    if until <= from {
        return Err(unreadable(&"the read ends before it"));
    }
    let aborted = if read_committed && !bytes.is_empty() {
        source.aborted_in(epoch, &slice, until).map_err(|code| unreadable(&code))?
    } else {
        Vec::new()
    };
    Ok(Piece::Batches { bytes, until, aborted })
}
