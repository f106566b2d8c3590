//! The log start offset advances only through retention, through DeleteRecords, or to a local log start offset when
//! tiering is disabled. Raising it deletes records on all replicas, so it must never be derived from the files that one
//! replica happens to have.

use chronik_replica::view::ReplicaView;
use chronik_tier::RemoteSegment;
use chronik_types::Offset;

use super::{Case, Cleanup, History, Key, Known, Log, Replica};
use crate::invariants::Violation;

/// An upper bound on a record's size, including its share of the batch header.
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

/// When two remote segments overlap, the leader estimates the bytes of the overlap in proportion to its offsets.
/// Returns the total error of those estimates, in bytes.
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

/// Checks a replica's log start offset, and raises `Log::floor` to it.
pub(super) fn check(known: &mut Known, replica: &Replica) -> Result<(), Violation> {
    let ReplicaView { topic_id, log_start: start, local_start, log_end, .. } = replica.view;
    // The catalog may know of a topic's deletion before the leader does, and the leader then takes its start from the
    // catalog.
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
