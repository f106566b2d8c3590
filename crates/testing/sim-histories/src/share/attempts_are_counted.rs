//! Only a delivery uses up an attempt, and no record gets more than `share.delivery.count.limit` (KIP-932).
//!
//! A fetch whose response is lost may cost each record of its partitions one attempt, at some time before the broker's
//! end of the connection closes. An answered fetch costs an attempt only for the records that it delivers, so a
//! throttled or failed fetch costs nothing. Counts may fall after a leader change, since acquisitions are not stored.

use std::time::Duration;

use super::history::{History, LostFetch, Position};
use super::log::Log;
use crate::Violation;

const INVARIANT: &str = "attempts are counted";

pub(super) fn check(history: &History, logs: &[Log]) -> Result<(), Violation> {
    for (&position, trail) in &history.trails {
        for delivery in trail.deliveries.iter().filter(|delivery| delivery.content.is_some()) {
            let count = delivery.count;
            if !(1..=history.rules.attempts_max).contains(&count) {
                return Err(history.violation(INVARIANT, position, &format!("has delivery count {count}")));
            }
            if !may_have_used(history, logs, position, count - 1, delivery.exchange.received) {
                let what = format!("has delivery count {count}, and had fewer attempts");
                return Err(history.violation(INVARIANT, position, &what));
            }
        }
    }
    Ok(())
}

/// Whether the record can have had `attempts` attempts by the time `by`.
pub(super) fn may_have_used(
    history: &History,
    logs: &[Log],
    position: Position,
    attempts: i16,
    by: Duration,
) -> bool {
    let lost_since = |since: Duration| {
        let may_count = |fetch: &&LostFetch| {
            fetch.partitions.contains(&position.0) && fetch.sent <= by && fetch.connection.end() >= since
        };
        history.lost.iter().filter(may_count).count() as i64
    };
    let seen = history.trail(position).deliveries.iter();
    let seen = seen.map(|delivery| (delivery.count, delivery.exchange.sent));
    let written = (0, logs[position.0 as usize].written_after(position.1));
    seen.chain([written]).any(|(count, since)| {
        count <= attempts && since <= by && i64::from(attempts - count) <= lost_since(since)
    })
}
