//! A group's committed offsets. The `group` module shares these types with `records`, whose readers can start there.

use chronik_types::SortedMap;

/// A committed offset.
#[derive(Clone)]
pub struct Committed {
    pub offset: i64,
    pub leader_epoch: i32,
    pub metadata: String,
}

/// Committed offsets by topic and partition.
pub type Offsets = SortedMap<(String, i32), Committed>;
