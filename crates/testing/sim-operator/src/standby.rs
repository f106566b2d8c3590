//! A standby cluster, and the options with which the operator started its mirror.

use chronik_types::{SortedMap, SortedSet, TopicId};

use crate::operator::Operator;

/// A cluster without applications.
pub(crate) struct Standby {
    pub(crate) operator: Operator,
    /// The standby's mirror of the cluster that hosts the applications. The mirror is named after that cluster.
    pub(crate) mirror: Option<Mirror>,
}

/// The options and known limits of a mirror.
#[derive(Default)]
pub(crate) struct Mirror {
    /// Whether the mirror is blind: its user may not read the source's settings.
    pub(crate) is_blind: bool,
    /// The topic that was started `--from latest`.
    pub(crate) late: Option<String>,
    /// The topics that had a short retention before a failback. Each replica applied that retention independently, so
    /// the copy's start offset may rise at any leader change.
    pub(crate) expired: SortedSet<String>,
    /// The offsets below which the copy need not have any records, by the source's topic and partition.
    pub(crate) floors: SortedMap<(TopicId, i32), i64>,
}
