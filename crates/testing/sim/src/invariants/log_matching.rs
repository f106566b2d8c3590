//! Log matching (Raft paper 5.3): a batch that ends at a given offset in a given epoch is the same in every log, and so
//! is what precedes it.
//!
//! Batches are looked up by end offset and epoch, and compared by base offset and checksum.

use chronik_quorum::MetadataBatch;
use chronik_types::{LeaderEpoch, NodeId, Offset, SortedMap};

use super::Violation;

/// Bytes of a batch's header that hold its checksum (CRC-32C).
const CHECKSUM: std::ops::Range<usize> = 17..21;

/// Maps a batch's end offset and epoch to its base offset, its checksum and, if known, the previous batch's epoch.
type Prints = SortedMap<(Offset, LeaderEpoch), (Offset, Vec<u8>, Option<LeaderEpoch>)>;

/// Every batch that was seen in a log.
#[derive(Default)]
pub(super) struct Batches(Prints);

impl Batches {
    pub(super) fn check(&mut self, node: NodeId, batches: &[MetadataBatch]) -> Result<(), Violation> {
        let mut before = None;
        for batch in batches {
            let checksum = batch.bytes.get(CHECKSUM).unwrap_or_default().to_vec();
            let print = (batch.base_offset, checksum, before);
            before = Some(batch.epoch);
            let first = self.0.entry((batch.end_offset, batch.epoch)).or_insert_with(|| print.clone());
            first.2 = first.2.or(print.2);
            if (first.0, &first.1) != (print.0, &print.1) || (print.2.is_some() && first.2 != print.2) {
                let what = format!(
                    "{node} has {print:?} before offset {} in epoch {}, another node had {first:?}",
                    batch.end_offset, batch.epoch
                );
                return Err(Violation::new("log matching", what));
            }
        }
        Ok(())
    }
}
