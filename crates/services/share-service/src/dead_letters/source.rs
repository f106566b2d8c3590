//! Reads the piece of the source partition from which a round makes its dead letters.

use std::ops::RangeInclusive;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use chronik_broker_core::replicas::Replicas;
use chronik_log::AbortedTxn;
use chronik_records::batch::Entries;
use chronik_replica::partition::Partition;
use chronik_runtime::blocking;
use chronik_tier::reader::{Client, Request, Taken};
use chronik_types::{ErrorCode, LeaderEpoch, Name, Offset};
use futures_util::future::{Either, select};

use super::obstacle::Obstacle;

/// How much is read for each offset that is wanted, and in all. A larger first batch is read whole.
const BYTES_PER_OFFSET: usize = 4 << 10;
const READ_BYTES_MAX: usize = 1 << 20;
/// How long a round keeps its turn for the object store. The download goes on, and a later round finds its result.
const REMOTE_WAIT: Duration = Duration::from_secs(2);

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

/// Reads from the first of `offsets` on, for a group.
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
    let max_bytes =
        (last.0.abs_diff(from.0) as usize + 1).saturating_mul(BYTES_PER_OFFSET).min(READ_BYTES_MAX);
    let env = &*replicas.cluster.env;
    let offsets = source.offsets_in(epoch).map_err(|code| unreadable(&code))?;
    if (offsets.log_start..offsets.local_start).contains(&from) {
        let (readers, remote) = replicas.remote_log(source).map_err(|code| unreadable(&code))?;
        let client = &Client::ShareGroup(group.clone());
        let upper = if read_committed { offsets.last_stable } else { offsets.log_end };
        let request = Request {
            client,
            offset: from,
            upper,
            min_bytes: 0,
            max_bytes,
            at_least_one: true,
            read_committed,
        };
        return match select(pin!(readers.read(&remote, request)), env.sleep(REMOTE_WAIT)).await {
            Either::Left((Taken::Batches(mut batches), _)) => {
                let bytes = batches.send().into();
                Ok(Piece::Batches { bytes, until: batches.end, aborted: batches.aborted })
            }
            Either::Left((Taken::Local(until), _)) => {
                Ok(Piece::Batches { bytes: Vec::new(), until, aborted: Vec::new() })
            }
            Either::Left((Taken::Failed(code), _)) => Err(unreadable(&code)),
            Either::Left(_) => Err(unreadable(&"its transaction is still open")),
            Either::Right(_) => Err(unreadable(&"the object store is slow")),
        };
    }
    let source = Arc::clone(source);
    blocking::run(env, move || read_local(&source, epoch, from..=last, max_bytes, read_committed)).await
}

/// Blocks.
fn read_local(
    source: &Partition,
    epoch: LeaderEpoch,
    offsets: RangeInclusive<Offset>,
    bytes_max: usize,
    read_committed: bool,
) -> Result<Piece, Obstacle> {
    let (from, last) = offsets.into_inner();
    let unreadable = |why: &dyn ToString| Obstacle::Unreadable { offset: from, why: why.to_string() };
    // A new leader's high watermark may still be below what its predecessor has delivered.
    let planned = source.with_log(|log, _| {
        (log.read(from, bytes_max, log.end_offset(), true), log.start_offset(), log.end_offset())
    });
    let (slice, start, end) = planned.ok_or_else(|| unreadable(&ErrorCode::NotLeaderOrFollower))?;
    let is_compacted = source.settings().topic.cleanup_compact;
    let slice = match slice {
        _ if from < start => return Ok(Piece::Removed { until: start, is_compacted }),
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
