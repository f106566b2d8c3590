//! The offsets that a group has committed, which are also where a reader of records may begin.

use std::collections::BTreeMap;

/// A committed offset.
#[derive(Clone)]
pub struct Committed {
    pub offset: i64,
    pub leader_epoch: i32,
    pub metadata: String,
}

/// Committed offsets by topic and partition.
pub type Offsets = BTreeMap<(String, i32), Committed>;
