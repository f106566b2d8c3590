//! A cluster keeps its committed records, whatever its mirror source does. A copy is truncated only during a recovery
//! that the operator has requested, and only where it differs from its source.

use std::time::Duration;

use super::{Case, History, Key, Log, Term};
use crate::invariants::Violation;

/// Checks a leader's log, and records what it has committed. Returns whether the committed offset has advanced.
pub(super) fn check(
    history: &mut History,
    key: Key,
    log: &Log,
    term: Term,
    now: Duration,
) -> Result<bool, Violation> {
    let view = &log.view;
    let committed = log.last_below(view.high_watermark, &history.lineages);
    history.lineages.commit(committed, key.0, now);
    let at_source = history.tip(1 - key.0, key.2);
    let lineages = &history.lineages;
    let tip = history.tips.entry(key).or_default();
    let before = tip.end;
    if view.leader_epoch < tip.epoch {
        tip.stale_at = Some(now);
        return Ok(false);
    }
    let last = log.batches.last().copied();
    let is_lost = |id: &_| {
        let next = lineages[*id].next;
        let is_readable = next > view.local_start && last.is_some_and(|last| lineages[last].next >= next);
        view.log_end < next || is_readable && !lineages.has(last, *id)
    };
    if let Some(lost) = tip.batch.filter(is_lost) {
        let is_needless = lineages.has(at_source.batch, lost) && history.may_lose == [false; 2];
        if !history.may_lose[key.0] && (!term.recovers || is_needless) {
            let what = format!(
                "{} was committed, and the leader of epoch {} lacks it",
                lineages[lost], view.leader_epoch
            );
            return Err(Violation::new("committed stays", what));
        }
        let mut all_lost = lineages.back_from(Some(lost)).take_while(|(id, _)| is_lost(id));
        history.has_lost_marker |= !term.recovers && all_lost.any(|(_, one)| one.commits.is_some());
        history.cases.count(Case::Truncation, usize::from(term.recovers));
        history.has_forked = true;
        tip.batch = committed;
        tip.end = view.high_watermark;
    }
    if view.high_watermark >= tip.end.min(view.log_end) {
        tip.batch = committed.or(tip.batch);
        tip.end = view.high_watermark;
    } else {
        tip.stale_at = Some(now);
    }
    tip.epoch = view.leader_epoch;
    tip.start = view.log_start;
    tip.reached = tip.reached.max(tip.end);
    Ok(tip.end > before)
}
