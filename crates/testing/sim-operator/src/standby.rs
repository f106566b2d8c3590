//! A further cluster, and what the operator has said of its mirror.

use chronik_types::{SortedMap, SortedSet, TopicId};

use crate::operator::Operator;

/// A cluster without applications.
pub(crate) struct Standby {
    pub(crate) operator: Operator,
    /// Its mirror of the home, which has the home's name.
    pub(crate) mirror: Option<Mirror>,
}

/// What the operator has said of a mirror.
#[derive(Default)]
pub(crate) struct Mirror {
    /// Whether its login may not read the source's settings.
    pub(crate) is_blind: bool,
    /// The topic that was started `--from latest`.
    pub(crate) late: Option<String>,
    /// The topics with a short retention before a failback. Each replica has applied it by itself, so the copy may start
    /// later after any change of leader.
    pub(crate) expired: SortedSet<String>,
    /// The offsets below which the copy owes no records, by the source's topic and partition.
    pub(crate) floors: SortedMap<(TopicId, i32), i64>,
}
