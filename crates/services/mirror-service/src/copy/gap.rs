//! Detects whether the source's log ends in a gap, as a compacted log can after an unclean election. Fetches cannot
//! get past such a gap until a producer writes again, so the copy fills the gap with an empty batch.
//!
//! A false positive would skip records, and a size limit or slow tiered storage can also cause an empty response. So a
//! gap is reported only if its offsets are in the leader's local log, single-partition fetches at its first and last
//! offset return nothing, and a lookup by timestamp finds no record in it.

use std::ops::Range;
use std::time::Duration;

use chronik_client::Error;
use chronik_client::fetch::Read;
use chronik_client::offsets::{EARLIEST_LOCAL, Lookup};
use chronik_client::route::{Leader, PartitionRef};
use chronik_client::topic_client::Retry;
use chronik_types::{LeaderEpoch, Millis, Offset};

use super::position::Gap;
use super::recover::epoch_end;
use crate::mirror::Mirror;

const READ: Read = Read { bytes_max: 1, wait: Duration::from_millis(50), is_committed: false };
/// The maximum number of OffsetForLeaderEpoch requests sent to find a gap's epoch.
const EPOCHS_MAX: usize = 64;

/// Returns the gap, if the source has no batch from `from` to its high watermark. `last_record` is the timestamp of the
/// last record that was copied.
pub(super) async fn find(
    mirror: &Mirror,
    partition: PartitionRef,
    from: Offset,
    last_record: Option<Millis>,
) -> Result<Option<Gap>, Error> {
    let client = &mirror.source.client;
    let leader = mirror.source.leader(&partition)?;
    let partition = [partition];
    let look_up = |timestamp| client.offsets(&partition, Lookup::at(timestamp), Retry::NEVER);
    match look_up(EARLIEST_LOCAL).await.remove(0) {
        Ok(local_start) if local_start > from => return Ok(None),
        Err(error) if error.code().is_retriable() => return Err(error),
        // A source without tiered storage may refuse the `EARLIEST_LOCAL` lookup.
        _ => {}
    }
    let first = client.fetch(&partition, &[from], READ, Retry::NEVER).await.remove(0)?.unless_stuck()?;
    let offsets = from..first.high_watermark;
    if offsets.is_empty() || !first.records.is_empty() {
        return Ok(None);
    }
    let last = client
        .fetch(&partition, &[offsets.end.plus(-1)], READ, Retry::NEVER)
        .await
        .remove(0)?
        .unless_stuck()?;
    let later = look_up(last_record.map_or(0, |time| time.0.saturating_add(1))).await.remove(0)?;
    if !last.records.is_empty() || offsets.contains(&later) {
        return Ok(None);
    }
    let epoch = last_epoch(mirror, &leader, &offsets).await?;
    Ok(Some(Gap { from, until: offsets.end, epoch, source_epoch: leader.partition.leader_epoch }))
}

/// Returns the epoch of the last of `offsets`, or `LeaderEpoch::NONE` if the source does not report it.
async fn last_epoch(mirror: &Mirror, leader: &Leader, offsets: &Range<Offset>) -> Result<LeaderEpoch, Error> {
    let mut epoch = leader.partition.leader_epoch;
    for _ in 0..EPOCHS_MAX {
        if epoch.0 <= 0 {
            return Ok(epoch);
        }
        match epoch_end(mirror, leader, LeaderEpoch(epoch.0 - 1)).await {
            Ok(before) if before.end_offset < offsets.end => return Ok(epoch),
            Ok(before) => epoch = before.epoch,
            Err(error) if error.code().is_retriable() => return Err(error),
            Err(_) => break,
        }
    }
    Ok(LeaderEpoch::NONE)
}
