//! Every offset from a log's start to its high watermark is local, or in a finished remote segment, on every replica.
//! `uploads_are_valid` and `named_before_deleted` ensure that such a segment is valid and that its objects exist.
//!
//! A follower learns of a new log start offset later than its leader. So until the faults have ended, the check begins
//! at the highest start of any replica.

use chronik_types::Offset;

use super::{Key, Known, Replica};
use crate::invariants::Violation;

pub(super) fn check(known: &Known, key: Key) -> Result<(), Violation> {
    let Some(log) = known.logs.get(&key) else { return Ok(()) };
    if known.is_gone(key.0) {
        return Ok(());
    }
    let mut replicas = known.replicas.values().filter(|replica| replica.key() == key);
    replicas.try_for_each(|replica| check_from(known, replica, log.floor))
}

pub(super) fn check_from(known: &Known, replica: &Replica, start: Offset) -> Result<(), Violation> {
    let hole = known.catalog.covered(replica.key(), start);
    if hole < replica.view.local_start {
        return Err(Violation::new(
            "covered",
            format!("{replica}: offset {hole} is neither local nor remote"),
        ));
    }
    Ok(())
}
