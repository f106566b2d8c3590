//! The in-memory state of `follow`. It may be lost at any time: what must survive a change of coordinator is in the
//! coordinators' topics.

use std::sync::Arc;
use std::time::Duration;

use chronik_coordinator::group::CopiedOffset;
use chronik_metadata::mirror::GroupStatus;
use chronik_runtime::wait::Wait;
use chronik_types::{Name, SortedMap, SortedSet, TopicPartition};

/// What a broker remembers of the groups and transactional ids that follow a mirror's source.
#[derive(Default)]
pub(crate) struct Followed {
    pub(crate) groups: SortedMap<Name, Group>,
    /// The number of the latest snapshot of the source's offsets. An older snapshot overwrites a newer one only if it
    /// is a group's final copy.
    pub(crate) last_snapshot: u64,
    /// Snapshots up to this number were taken before a recovery, and are discarded.
    pub(crate) rewound: u64,
    /// Whether the last round has compared the offsets of all groups here with the source's.
    pub(crate) is_compared: bool,
    /// The copies of group offsets that clients are waiting for.
    pub(crate) arrivals: SortedMap<(Name, Client), Arrival>,
    /// The transactional ids that are looked up at the source, each with the time at which its lookup ended, or `None`
    /// while it runs.
    pub(crate) lookups: SortedMap<Name, Option<Duration>>,
    /// The transactional ids for which an abort at the source is running or was just attempted. Limits the retry rate.
    pub(crate) interrupted: SortedSet<Name>,
    /// When the first probe since the source's last answer was sent.
    pub(crate) silent_since: Option<Duration>,
}

impl Followed {
    pub(crate) fn groups(&self, now: Duration) -> Vec<GroupStatus> {
        self.groups.iter().filter_map(|(name, group)| group.status(name, now)).collect()
    }
}

/// The in-memory state of a group whose offsets follow the source.
#[derive(Default)]
pub(crate) struct Group {
    /// The number of the last snapshot that was committed for the group.
    pub(crate) snapshot: u64,
    /// Whether the group has offsets in the mirror's topics, here or at the source.
    pub(crate) uses_mirrored_topics: bool,
    pub(crate) has_moved: bool,
    pub(crate) has_members_at_source: bool,
    /// The start time of the latest snapshot that matched the group's local offsets.
    pub(crate) in_sync_at: Option<Duration>,
    /// The start offsets that this broker has given a share group.
    pub(crate) starts: SortedMap<TopicPartition, CopiedOffset>,
}

impl Group {
    fn status(&self, name: &str, now: Duration) -> Option<GroupStatus> {
        let in_sync_at = if self.has_moved { None } else { self.in_sync_at };
        self.uses_mirrored_topics.then(|| GroupStatus {
            group: name.to_owned(),
            has_moved: self.has_moved,
            has_members_at_source: self.has_members_at_source,
            age_ms: in_sync_at.map(|at| now.saturating_sub(at).as_millis() as i64),
        })
    }
}

/// A copy of a group's offsets that a client waits for.
#[derive(Clone)]
pub(crate) struct Arrival {
    pub(crate) done: Arc<Wait>,
    pub(crate) began: Duration,
    /// The arrival time of the latest request that waits for this copy.
    pub(crate) asked: Duration,
}

/// Who needs a group's offsets.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Client {
    Member,
    ShareMember,
    /// A consumer with manual assignment, or a tool. The group's offsets keep following the source until it commits.
    Other,
}
