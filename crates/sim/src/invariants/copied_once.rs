//! Copied once: records and the offsets that they were made from are committed together or not at all (KIP-98, KIP-447).
//!
//! So a copy that always continues from its group's offset is the beginning of the original. An offset that counts without its
//! records leaves a gap; records that count without their offset are there twice.

use super::Violation;
use super::all_or_nothing::Record;

/// Compares the committed records of two partitions.
pub fn check(original: &[Record], copy: &[Record]) -> Result<(), Violation> {
    let Some(at) = (0..copy.len()).find(|&at| original.get(at) != copy.get(at)) else { return Ok(()) };
    let what =
        format!("record {at} of the copy is {:?}, that of the original {:?}", copy[at], original.get(at));
    Err(Violation::new("copied once", what))
}
