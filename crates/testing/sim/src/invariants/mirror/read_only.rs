//! A mirrored partition changes only by following its source: no client appends to it or moves its log start offset. A
//! partition starts or stops being mirrored only together with a leader epoch bump.

use chronik_types::NodeId;

use super::lineage::{Batch, Origin};
use super::{History, Key, Log, Term};
use crate::invariants::Violation;

fn wrong(what: String) -> Result<(), Violation> {
    Err(Violation::new("read-only", what))
}

pub(super) fn check_term(before: Term, now: Term) -> Result<(), Violation> {
    if before.is_read_only == now.is_read_only {
        return Ok(());
    }
    wrong("a mirror starts or stops, and a leader epoch stays".to_owned())
}

/// Checks that a node may have written a batch that no log had before.
pub(super) fn check_append(history: &History, id: NodeId, key: Key, batch: &Batch) -> Result<(), Violation> {
    match history.terms.get(&(key, batch.epoch)) {
        Some(term) if term.leader == id && !term.is_read_only => Ok(()),
        _ => {
            wrong(format!("{batch} is neither the source's, nor of an epoch in which this node took writes"))
        }
    }
}

/// Checks the start of a leader's log.
pub(super) fn check_start(
    history: &mut History,
    (key, origin): (Key, Origin),
    log: &Log,
    term: Term,
) -> Result<(), Violation> {
    let start = log.view.log_start;
    // `--from` takes a timestamp, so the log may start at any record within the first batch that was copied.
    let first = history.filled.get(&key).max(history.first_held.get(&key));
    let is_left_out = history.starts_late && first.is_some_and(|first| start <= *first);
    let allowed = history.trimmed.entry(origin).or_default();
    if term.is_read_only && start > *allowed && !is_left_out {
        return wrong(format!("it starts at offset {start}, and its source at {allowed}"));
    }
    *allowed = start.max(*allowed);
    Ok(())
}
