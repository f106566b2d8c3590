//! Restores a cluster from its bucket alone (docs/design/tier-restore.md).
//!
//! Brokers upload the state that manifests do not have, such as topics and group offsets ([`Saved`]). For each
//! partition, a restore picks the segments of one leader epoch history ([`choose`]). It adds any segments that the old
//! cluster had itself restored from an earlier cluster ([`Restorable`]), and writes the result to the new cluster's
//! catalog as segments with an [`Origin`](crate::Origin). [`Rebuild`] repairs an incomplete catalog in the same way.

mod choose;
mod objects;
mod outcomes;
mod plan;
mod rebuild;
mod saved;
mod schemas;
mod survey;
#[cfg(test)]
mod tests;

pub use choose::{Chosen, choose, newest};
pub use objects::{SavedObject, list_saved, load};
pub use outcomes::{aborted_later, describe_aborted};
pub use plan::{Obstacle, Present, Restorable, Step, restored_range};
pub use rebuild::Rebuild;
pub use saved::{
    Ancestor, Groups, Id, Saved, SavedOffset, SavedOffsets, SavedPartition, SavedTopic, Topics, Unsaved,
};
pub use schemas::{SavedRecord, SavedSchemas, SchemasVersion};
pub use survey::{InBucket, READS_MAX, Survey, choose_in};
