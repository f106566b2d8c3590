//! Leader completeness (Raft paper 5.4): every committed record is in the log of every later leader.
//!
//! By log matching, it suffices that the leader has the last committed record with the right epoch, or a snapshot that
//! covers it. Delayed votes can elect a leader after a later epoch has already committed records; such a leader is not
//! checked, since it need not have them.

use chronik_raft::Inspection;
use chronik_types::{LeaderEpoch, NodeId, Offset};

use super::{Committed, Violation};

pub(super) fn check(node: NodeId, seen: &Inspection, committed: &Committed) -> Result<(), Violation> {
    let Some((end, epoch)) = committed.last() else { return Ok(()) };
    if epoch > seen.epoch {
        return Ok(());
    }
    let in_snapshot = seen.snapshot.is_some_and(|snapshot| snapshot.offset >= end);
    let in_log = seen.log_end >= end && epoch_at(seen, Offset(end.0 - 1)) == Some(epoch);
    if in_snapshot || in_log {
        return Ok(());
    }
    let what = format!(
        "{node} leads epoch {} without the record before {end} of epoch {epoch}: {seen:?}",
        seen.epoch
    );
    Err(Violation::new("leader completeness", what))
}

fn epoch_at(seen: &Inspection, offset: Offset) -> Option<LeaderEpoch> {
    let after = seen.epochs.partition_point(|entry| entry.start_offset <= offset);
    seen.epochs.get(after.checked_sub(1)?).map(|entry| entry.epoch)
}
