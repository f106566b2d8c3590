//! Checks a fetch response, and then appends it. Both steps run on a blocking thread, to keep the network threads
//! free. The check yields the next fetch offsets, so the next request need not wait for the append.

use std::sync::Arc;

use chronik_metadata::mirror::Remedy;
use chronik_records::batch::Verified;
use chronik_replica::partition::{Partition, Refusal, sync_together};
use chronik_runtime::wait::Wait;
use chronik_types::{ErrorCode, LeaderEpoch, Millis, Offset};
use chronik_wire::messages::fetch_response::PartitionData;

use super::position::{CopyError, Gaps, Mismatch, Position};
use super::prepare::Assigned;
use crate::mirror::Mirror;
use crate::source::explain;

/// A partition's part of a response.
pub(super) struct Received {
    pub(super) assigned: Assigned,
    pub(super) position: Position,
    pub(super) gaps: Gaps,
    pub(super) data: PartitionData,
}

/// A partition's part of a response, after the check has shown that it continues the local log.
pub(super) struct Checked {
    assigned: Assigned,
    /// The end of the log before `runs`.
    end: Offset,
    pub(super) runs: Vec<Verified>,
    /// The result that applies once `runs` are appended.
    pub(super) applied: Applied,
}

/// The result of appending a partition's part of a response.
pub(super) struct Applied {
    pub(super) position: Position,
    pub(super) source_start: Offset,
    pub(super) source_end: Offset,
    pub(super) commit: Option<Arc<Wait>>,
    /// The largest timestamp that was appended.
    pub(super) timestamp: Option<Millis>,
    /// Whether batches were appended without checking for unmoved producers, those that still write to the source.
    pub(super) is_unwatched: bool,
}

/// Why a partition's batches were rejected. If the local leader epoch was too low, the second field has the highest
/// epoch in the source's batches.
pub(super) type NotApplied = (CopyError, Option<LeaderEpoch>);

/// Verifies a partition's batches, and that they continue its log.
pub(super) fn check(
    Received { assigned, mut position, gaps, data }: Received,
) -> Result<Checked, NotApplied> {
    match data.error_code {
        ErrorCode::None if data.diverging_epoch.end_offset >= Offset::ZERO => {
            return Err((CopyError::Mismatch(Mismatch::Epoch), None));
        }
        ErrorCode::None => {}
        ErrorCode::OffsetOutOfRange => return Err((CopyError::Mismatch(Mismatch::Range), None)),
        code => return Err((CopyError::Retriable(explain(&code.into())), None)),
    }
    let end = position.end;
    let gaps =
        if chronik_types::planted!(IgnoreCompactedGaps) && gaps == (Gaps::Refused { is_compacted: true }) {
            Gaps::Kept
        } else {
            gaps
        };
    if chronik_types::planted!(LeaveGapUnfilled) {
        position.end = position.next;
    }
    let records = data.records.unwrap_or_default();
    let mut runs = position.accept(records, data.high_watermark, gaps).map_err(|error| (error, None))?;
    if !assigned.of.state.copies() {
        // A recovering topic only compares its log with the source's, and appends nothing.
        runs.clear();
    }
    let applied = Applied {
        position,
        source_start: data.log_start_offset,
        source_end: data.high_watermark,
        commit: None,
        timestamp: runs.iter().map(Verified::max_timestamp).max(),
        is_unwatched: !runs.is_empty() && !assigned.is_watched(),
    };
    let is_above = assigned.is_above(applied.position.epoch) || chronik_types::planted!(KeepLowLeaderEpoch);
    if !is_above && !runs.is_empty() {
        return Err((
            CopyError::Retriable("its leader epoch has to be raised".to_owned()),
            Some(applied.position.epoch),
        ));
    }
    Ok(Checked { assigned, end, runs, applied })
}

/// Appends the records of a response, and starts their sync. Returns a result for each partition. Blocks.
pub(super) fn append(mirror: &Mirror, all: Vec<Checked>) -> Vec<Result<Applied, CopyError>> {
    let mut unsynced = Vec::new();
    let results = all.into_iter().map(|one| append_one(mirror, one, &mut unsynced)).collect();
    sync_together(unsynced, &mirror.cluster().env);
    results
}

fn append_one(
    mirror: &Mirror,
    Checked { assigned, end, runs, mut applied }: Checked,
    unsynced: &mut Vec<Arc<Partition>>,
) -> Result<Applied, CopyError> {
    if runs.is_empty() {
        return Ok(applied);
    }
    let Assigned { partition, epoch, .. } = &assigned;
    let here = |code: ErrorCode| CopyError::Retriable(format!("the partition here answers {code}"));
    if partition.offsets_in(*epoch).map_err(here)?.high_watermark < end {
        return Err(CopyError::Retriable("what was copied before is not yet committed here".to_owned()));
    }
    // Record the batches' producers before the append. Once a forwarded batch is committed here it is no longer
    // tracked, so recording it later would mistake it for a direct write to the source.
    if assigned.is_watched() {
        let key = (partition.topic_id, partition.name.partition);
        let now = mirror.env().now();
        let producers = &mut mirror.forwarded.lock().producers;
        for (batch, _) in runs.iter().flat_map(Verified::entries) {
            producers.note_copied(&partition.name.topic, key, batch, now);
        }
    }
    let appended = partition.append_mirrored(*epoch, end, &runs, mirror.env().now());
    if !matches!(appended, Ok(false)) {
        unsynced.push(Arc::clone(partition));
    }
    appended.map_err(|refusal| match refusal {
        Refusal::Append(error @ chronik_log::AppendError::TooLarge { .. }) => {
            CopyError::failure(Remedy::Other, format!("{error}; raise the topic's segment.bytes"))
        }
        other => here(other.code()),
    })?;
    mirror.copied_bytes.inc_by(runs.iter().map(|run| run.bytes().len() as u64).sum());
    applied.commit = partition.when_committed(*epoch, applied.position.end).map_err(here)?;
    Ok(applied)
}
