//! A log's start moves only by retention, by DeleteRecords, or to a local start when tiering is switched off. It is a
//! command to delete, which followers pass on, so it must never follow from the files that a replica happens to have.

use chronik_replica::view::ReplicaView;
use chronik_tier::RemoteSegment;
use chronik_types::Offset;

use super::{Case, Cleanup, History, Key, Known, Log, Replica};
use crate::invariants::Violation;

/// No record takes more, with its share of a batch's header.
const RECORD_BYTES_MAX: u64 = 150;

impl History {
    /// Records that DeleteRecords is about to be sent.
    pub fn asks_deletion(&self, key: Key, offset: Offset) {
        self.lock().logs.entry(key).and_modify(|log| log.deletable = log.deletable.max(offset));
    }
}

fn size(log: &Log, from: Offset, to: Offset) -> u64 {
    log.headers(from, to).map(|header| header.size() as u64).sum()
}

/// Where one remote segment begins inside another, the leader divides the bytes of that other by its offsets. Returns by
/// how many bytes that is wrong.
fn estimation_error(log: &Log, segments: &[&RemoteSegment]) -> u64 {
    let mut error = 0;
    for one in segments.iter().filter(|one| one.end > log.floor) {
        for next in segments.iter().filter(|next| one.start < next.start && next.start < one.end) {
            let [overlap, all] = [next.start, one.start].map(|from| one.end.0.abs_diff(from.0));
            error += size(log, next.start, one.end).abs_diff(u64::from(one.size_bytes) * overlap / all) + 1;
        }
    }
    error
}

/// Checks a replica's start, and raises its log's floor.
pub(super) fn check(known: &mut Known, replica: &Replica) -> Result<(), Violation> {
    let ReplicaView { topic_id, log_start: start, local_start, log_end, .. } = replica.view;
    // A leader that has not heard of its topic's deletion yet follows the catalog, which has.
    if known.is_gone(topic_id) {
        return Ok(());
    }
    let may_be_off = known.may_be_off(topic_id);
    let log = known.logs.get_mut(&replica.key()).expect("a log is known before its replicas");
    if may_be_off {
        log.floor = log.floor.max(local_start);
    }
    if start <= log.floor {
        return Ok(());
    }
    let is_allowed = match log.cleanup {
        _ if start <= log.deletable => true,
        Cleanup::Bytes(bytes) => {
            let segments: Vec<_> = known.catalog.finished(replica.key()).collect();
            let left = size(log, start, log.end) + estimation_error(log, &segments);
            left + (log_end.0 - log.end.0).max(0) as u64 * RECORD_BYTES_MAX >= bytes
        }
        Cleanup::Millis(ms) => {
            log.max_timestamp(log.floor, start).is_none_or(|max| max.0 + ms <= known.clock_ms)
        }
        Cleanup::Never | Cleanup::Compact => false,
    };
    if !is_allowed {
        let what = format!("{replica}: the start was {}, and {:?} keeps more", log.floor, log.cleanup);
        return Err(Violation::new("start is allowed", what));
    }
    log.floor = start;
    known.cases.count(Case::StartMoved, 1);
    Ok(())
}
