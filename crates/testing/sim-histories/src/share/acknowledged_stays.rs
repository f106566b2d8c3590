//! A successful acknowledgement is never undone (KIP-932). An accepted or rejected record is never redelivered, and a
//! released record is redelivered only with a higher delivery count.
//!
//! This applies to every fetch that is sent after the acknowledgement's response, unless the fetch goes to a leader of
//! an older epoch. Such a leader may still deliver from memory, as in Kafka.

use super::history::{Acknowledgement, Delivery, History, Verdict};
use crate::Violation;

pub(super) fn check(history: &History) -> Result<(), Violation> {
    for (&position, trail) in &history.trails {
        for acknowledgement in &trail.acknowledgements {
            if trail.deliveries.iter().any(|delivery| undoes(delivery, acknowledgement)) {
                let what = format!("came again after {:?}", acknowledgement.verdict);
                return Err(history.violation("acknowledged stays", position, &what));
            }
        }
        if trail.is(Verdict::Accept) && trail.is(Verdict::Reject) {
            return Err(history.violation("acknowledged stays", position, "is both accepted and rejected"));
        }
    }
    Ok(())
}

fn undoes(delivery: &Delivery, acknowledgement: &Acknowledgement) -> bool {
    let Some(confirmed) = acknowledgement.confirmed else { return false };
    let fetch = delivery.exchange;
    let is_bound = fetch.sent > confirmed.received && fetch.epochs.0 >= confirmed.epochs.0;
    let is_next_attempt =
        acknowledgement.verdict == Verdict::Release && delivery.count > acknowledgement.count;
    is_bound && !is_next_attempt
}
