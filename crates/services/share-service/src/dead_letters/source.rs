//! Reads the piece of the source partition from which a round makes its dead letters.

use std::ops::RangeInclusive;
use std::sync::Arc;

use chronik_broker_core::replicas::Replicas;
use chronik_broker_core::replicas::read::{Read, ReadError};
use chronik_log::AbortedTxn;
use chronik_replica::partition::Partition;
use chronik_tier::reader::Client;
use chronik_types::{LeaderEpoch, Name, Offset};

use super::obstacle::Obstacle;

/// The bytes to read for each wanted offset, and the limit for the whole read. A larger first batch is read whole.
const BYTES_PER_OFFSET: usize = 4 << 10;
const READ_BYTES_MAX: usize = 1 << 20;

/// A piece of the source's log, from the first wanted offset up to `until`.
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

/// Reads a piece of `source` on behalf of `group`, starting at the first of `offsets`.
pub(super) async fn read(
    replicas: &Replicas,
    source: &Arc<Partition>,
    epoch: LeaderEpoch,
    offsets: RangeInclusive<Offset>,
    group: &Name,
    read_committed: bool,
) -> Result<Piece, Obstacle> {
    let (from, last) = offsets.into_inner();
    let unreadable = |why: &dyn ToString| Obstacle::Unreadable { offset: from, why: why.to_string() };
    let is_compacted = source.settings().topic.cleanup_compact;
    if from >= source.offsets_in(epoch).map_err(|code| unreadable(&code))?.log_end {
        // An unclean election has truncated the log.
        return Ok(Piece::Removed { until: last.next(), is_compacted });
    }
    let read = Read {
        partition: source,
        epoch,
        client: &Client::ShareGroup(group.clone()),
        from,
        bytes_max: (last.0.abs_diff(from.0) as usize + 1)
            .saturating_mul(BYTES_PER_OFFSET)
            .min(READ_BYTES_MAX),
        read_committed,
        // A new leader's high watermark may still be below what its predecessor has delivered.
        reaches_log_end: true,
        inline_bytes_max: 0,
    };
    let batches = match replicas.read(read, None).await {
        Err(ReadError::BeforeStart(until)) => return Ok(Piece::Removed { until, is_compacted }),
        batches => batches.map_err(|error| unreadable(&error))?,
    };
    let verified = batches.verify(&read).map_err(|code| unreadable(&code))?;
    if verified.next <= from {
        return Err(unreadable(&"the read ends before it; its transaction may still be open"));
    }
    Ok(Piece::Batches { bytes: verified.records.into(), until: verified.next, aborted: batches.aborted })
}
