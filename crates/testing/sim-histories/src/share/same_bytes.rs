//! A member receives what the log holds (KIP-932): the same key, value, headers and timestamp at the same offset.
//!
//! An acquired offset may have no record only if it is a marker or may have been removed. A `read_committed` group
//! receives no record of an aborted transaction.

use super::history::History;
use super::log::Log;
use crate::Violation;

const INVARIANT: &str = "same bytes";

pub(super) fn check(history: &History, logs: &[Log]) -> Result<(), Violation> {
    for (&position, trail) in &history.trails {
        let log = &logs[position.0 as usize];
        let offset = position.1;
        let wrong = |what: &str| Err(history.violation(INVARIANT, position, what));
        if !log.reaches(offset) {
            return wrong("is beyond the end of the log");
        }
        let expected = log.record(offset).or_else(|| trail.content());
        for delivery in &trail.deliveries {
            match &delivery.content {
                None if log.is_kept(offset) => return wrong("was acquired without its record"),
                None => {}
                Some(_) if log.is_marker(offset) => return wrong("is a marker, and came as a record"),
                Some(content) if Some(content) != expected => {
                    return wrong(&format!("is {expected:?}, and came as {content:?}"));
                }
                Some(_) if history.is_hidden(position, logs) => {
                    return wrong("is aborted, and was delivered");
                }
                Some(_) => {}
            }
        }
    }
    Ok(())
}
