//! Local retention of tiered logs (`local.retention.ms`, `local.retention.bytes`), on leaders and followers alike.
//!
//! A segment is deleted only if it is covered by finished remote segments with this log's leader epochs (its lineage).
//! That is checked under the partition's lock. A replica deletes nothing until its remote segment catalog is loaded.

use std::sync::Arc;

use chronik_log::{Log, LogError, Offload};
use chronik_replica::partition::Partition;
use chronik_replica::removal::remove_later;
use chronik_tier::Lineage;
use chronik_types::Millis;
use chronik_types::permit::Reason;

use super::Replicas;

/// Deletes the local segments that are due. Returns why the first remaining segment cannot be deleted yet, or `None` if
/// local retention does not apply to the log. Blocks.
pub(crate) fn offload(
    replicas: &Replicas,
    partition: &Arc<Partition>,
    now: Millis,
) -> Result<Option<Offload>, LogError> {
    let Some(remote) = &replicas.remote else { return Ok(None) };
    let topic_id = partition.topic_id;
    let index = partition.name.partition;
    let covered = |log: &Log| {
        let covered = remote.covered(topic_id, index, &Lineage::of(log), log.first_segment());
        let mistaken = if chronik_types::planted!(TrustUploadedOffset) {
            replicas.remote_segments(partition, |all| Some(all.removed_end()))
        } else if chronik_types::planted!(DeleteBeforeUploaded) {
            replicas.remote_segments(partition, |all| all.unfinished().map(|segment| segment.end).max())
        } else {
            return covered;
        };
        mistaken.ok().flatten().map_or(covered, |end| end.max(covered))
    };
    loop {
        let plan = |log: &mut Log, high_watermark| {
            log.is_offloaded().then(|| log.plan_offload(now, high_watermark, covered(log)))
        };
        let base = match partition.with_log(plan).flatten().transpose()? {
            Some(Offload::Due(base)) => base,
            other => return Ok(other),
        };
        let first = partition.with_log(|log, _| log.first_segment()).unwrap_or_default();
        let Some(permit) = partition.permit(Reason::LocalRetention, first) else {
            return Ok(Some(Offload::NotDue(None)));
        };
        partition.leave_journal(base.next());
        let removal =
            partition.with_log(|log, high_watermark| log.offload(now, high_watermark, covered(log), &permit));
        let Some(job) = removal.transpose()?.flatten() else { return Ok(Some(Offload::AwaitsUpload)) };
        job.make_durable()?;
        remove_later(&replicas.cluster.env, &replicas.cluster.tasks, partition, job);
    }
}
