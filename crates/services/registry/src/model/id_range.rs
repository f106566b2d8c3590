//! The schema ids that a registry hands out if its cluster has records with another registry's ids.
//!
//! This registry may not know all of those ids: the other registry may still be running, or may have been lost before
//! its last schemas were copied. To avoid collisions, the ids are divided into periods of a million. In each period, a
//! cluster uses only one block of a thousand, chosen by a hash of its cluster id.

use md5::{Digest, Md5};

use super::SchemaId;
use crate::IDS_SKIPPED;

const BLOCK: i32 = 1_000;
const PERIOD: i32 = 1_000_000;

/// One block of ids in each period but the first.
#[derive(Clone, Copy, Debug)]
pub struct IdRange {
    /// Where the block begins within a period.
    start: i32,
}

impl IdRange {
    pub fn of_cluster(cluster_id: &str) -> IdRange {
        let hash = Md5::digest(cluster_id);
        let block = i32::from(u16::from_be_bytes([hash[0], hash[1]])) % ((PERIOD - IDS_SKIPPED) / BLOCK);
        IdRange { start: IDS_SKIPPED + block * BLOCK }
    }

    /// Returns the id after `highest`, unless the range is used up. After an id of another registry, at least
    /// [`IDS_SKIPPED`] are left out.
    pub(crate) fn after(self, SchemaId(highest): SchemaId) -> Option<SchemaId> {
        let goes_on = highest >= PERIOD && (self.start..self.start + BLOCK - 1).contains(&(highest % PERIOD));
        let next = if goes_on {
            highest.checked_add(1)
        } else {
            (highest / PERIOD * PERIOD).checked_add(PERIOD + self.start)
        };
        next.map(SchemaId)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_stay_in_the_clusters_own_blocks() {
        let after = |highest| IdRange { start: 20_000 }.after(SchemaId(highest)).map(|id| id.0);
        for (highest, next) in [
            (0, 1_020_000),
            (20_000, 1_020_000),
            (1_019_999, 2_020_000),
            (1_020_000, 1_020_001),
            (1_020_999, 2_020_000),
        ] {
            assert_eq!(after(highest), Some(next), "{highest}");
        }
        assert_eq!(after(i32::MAX), None);
    }
}
