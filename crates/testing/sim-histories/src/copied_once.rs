//! Exactly-once copying: output records and their input offsets are committed together or not at all (KIP-98, KIP-447).
//!
//! A copy that always resumes from its group's offset is therefore a prefix of the original. An offset committed
//! without its records would leave a gap, and records committed without their offset would be duplicated.

use super::all_or_nothing::Record;
use crate::Violation;

/// Compares the committed records of two partitions.
pub fn check(original: &[Record], copy: &[Record]) -> Result<(), Violation> {
    let Some(at) = (0..copy.len()).find(|&at| original.get(at) != copy.get(at)) else { return Ok(()) };
    let what =
        format!("record {at} of the copy is {:?}, that of the original {:?}", copy[at], original.get(at));
    Err(Violation::new("copied once", what))
}
