//! An object is deleted only if the catalog lists its segment, and that segment is not finished or its topic is gone.
//! All other objects must stay, because clusters may share a bucket and object keys contain no cluster id.

use bytes::Bytes;
use chronik_tier::SegmentState;

use super::catalog::is_saved_state;
use super::{History, Known};
use crate::invariants::Violation;

impl History {
    /// Adds an object to the bucket that does not belong to this cluster, and must never be deleted.
    pub fn add_foreign(&self, key: String) {
        let mut known = self.lock();
        known.store.objects.insert(&key, Bytes::from_static(b"foreign"));
        known.foreign.insert(key);
    }
}

pub(super) fn check(known: &Known, key: &str) -> Result<(), Violation> {
    let what = match known.catalog.owner(key) {
        None if !is_saved_state(key) => "the catalog does not name it",
        Some(segment)
            if segment.state == SegmentState::CopyFinished && !known.is_gone(segment.partition.topic_id) =>
        {
            "its segment is finished"
        }
        _ => return Ok(()),
    };
    Err(Violation::new("named before deleted", format!("{key} is deleted, and {what}")))
}
