//! The kinds of groups. All kinds share one namespace of ids, which commands look up with [`GroupShard::existing`].

use chronik_types::{ErrorCode, Name, SortedSet};
use chronik_wire::messages::offset_fetch_request::OffsetFetchRequestGroup;

use super::api::{GroupError, OffsetCommit};
use super::commands::{check_member_commit, check_member_fetch};
use super::modern::{Group, Policy};
use super::records::Change;
use super::shard::{ClassicGroup, ClassicState};
use super::{GroupShard, GroupState};

/// A predicate on topic names: whether any member of the group uses the topic's offsets.
pub(in crate::group) type Subscriptions<'a> = Box<dyn Fn(&str) -> bool + 'a>;

/// The kinds of groups other than classic ones. Each implements [`Policy`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::group) enum ModernKind {
    Consumer,
    Share,
    Streams,
}

/// Evaluates `$body` with `$policy` as an alias for the [`Policy`] type that corresponds to `$kind`.
macro_rules! with_policy {
    ($kind:expr, $policy:ident => $body:expr) => {
        match $kind {
            $crate::group::kind::ModernKind::Consumer => {
                type $policy = $crate::group::consumer::Consumer;
                $body
            }
            $crate::group::kind::ModernKind::Share => {
                type $policy = $crate::group::share::Share;
                $body
            }
            $crate::group::kind::ModernKind::Streams => {
                type $policy = $crate::group::streams::Streams;
                $body
            }
        }
    };
}
pub(in crate::group) use with_policy;

impl ModernKind {
    pub(in crate::group) const ALL: &[ModernKind] =
        &[ModernKind::Consumer, ModernKind::Share, ModernKind::Streams];

    /// The group type and the protocol type in ListGroups.
    pub(in crate::group) fn name(self) -> &'static str {
        match self {
            ModernKind::Consumer => "consumer",
            ModernKind::Share => "share",
            ModernKind::Streams => "streams",
        }
    }

    /// Whether groups of this kind commit offsets. Such a group expires with its offsets. It can replace an empty
    /// classic group, and can be replaced by a classic group while it is empty.
    pub(in crate::group) fn commits_offsets(self) -> bool {
        match self {
            ModernKind::Consumer | ModernKind::Streams => true,
            ModernKind::Share => false,
        }
    }

    /// The kind of group that a record belongs to; `None` for offsets and classic groups.
    pub(in crate::group) fn of(change: &Change) -> Option<ModernKind> {
        match change.record_type() {
            3..=8 | 16 => Some(ModernKind::Consumer),
            10..=15 => Some(ModernKind::Share),
            17 | 19..=23 => Some(ModernKind::Streams),
            _ => None,
        }
    }
}

/// The result of looking up a group id.
pub(in crate::group) enum Existing<'a, T> {
    Missing,
    /// Committed offsets without a group, which Kafka shows as an empty classic group.
    Simple,
    Classic(&'a ClassicGroup<T>),
    Modern(&'a dyn AnyGroup),
}

impl<T> Existing<'_, T> {
    /// Whether a group exists and has members.
    pub(in crate::group) fn has_members(&self) -> bool {
        match self {
            Existing::Missing | Existing::Simple => false,
            Existing::Classic(group) => group.state != ClassicState::Empty,
            Existing::Modern(group) => group.has_members(),
        }
    }

    /// The error for a request that needs a group of another kind.
    pub(in crate::group) fn is_not(&self, kind: &str, name: &Name) -> GroupError {
        let message = match self {
            Existing::Missing => format!("There is no group {name}."),
            _ => format!("{name} is another kind of group than {kind}."),
        };
        GroupError::with_message(ErrorCode::GroupIdNotFound, message)
    }
}

/// A [`Group`] of any kind, for the commands that serve all of them.
pub(in crate::group) trait AnyGroup {
    fn kind(&self) -> ModernKind;
    fn has_members(&self) -> bool;
    fn size(&self) -> usize;
    fn state_name(&self) -> &'static str;
    fn subscriptions(&self) -> Subscriptions<'_>;
    fn check_commit(&self, request: &OffsetCommit) -> Result<(), ErrorCode>;
    fn check_fetch(&self, request: &OffsetFetchRequestGroup) -> Result<(), ErrorCode>;
    fn snapshot(&self, name: &Name) -> Vec<Change>;
    fn tombstones(&self, name: &Name) -> Vec<Change>;
}

impl<P: Policy> AnyGroup for Group<P> {
    fn kind(&self) -> ModernKind {
        P::KIND
    }

    fn has_members(&self) -> bool {
        !self.members.is_empty()
    }

    fn size(&self) -> usize {
        Group::size(self)
    }

    fn state_name(&self) -> &'static str {
        P::state_name(self)
    }

    fn subscriptions(&self) -> Subscriptions<'_> {
        P::subscriptions(self)
    }

    fn check_commit(&self, request: &OffsetCommit) -> Result<(), ErrorCode> {
        check_member_commit(self, request)
    }

    fn check_fetch(&self, request: &OffsetFetchRequestGroup) -> Result<(), ErrorCode> {
        check_member_fetch(self, request)
    }

    fn snapshot(&self, name: &Name) -> Vec<Change> {
        Group::snapshot(self, name)
    }

    fn tombstones(&self, name: &Name) -> Vec<Change> {
        Group::tombstones(self, name)
    }
}

impl GroupState {
    /// Returns the consumer, share or streams group with this id.
    pub(in crate::group) fn modern(&self, name: &str) -> Option<&dyn AnyGroup> {
        let of =
            |kind| with_policy!(kind, P => P::groups(self).get(name).map(|group| group as &dyn AnyGroup));
        ModernKind::ALL.iter().copied().find_map(of)
    }

    /// Returns all consumer, share and streams groups.
    pub(in crate::group) fn modern_groups(&self) -> Vec<(&Name, &dyn AnyGroup)> {
        let mut all = Vec::new();
        for kind in ModernKind::ALL {
            with_policy!(kind, P => all.extend(P::groups(self).iter().map(|(name, of)| (name, of as &dyn AnyGroup))));
        }
        all
    }
}

impl<T> GroupShard<T> {
    pub(in crate::group) fn existing(&self, name: &str) -> Existing<'_, T> {
        match (self.state().modern(name), self.classic.get(name)) {
            (Some(group), _) => Existing::Modern(group),
            (None, Some(group)) => Existing::Classic(group),
            (None, None) if self.state().offsets(name).is_some() => Existing::Simple,
            (None, None) => Existing::Missing,
        }
    }

    /// Returns the group with this id, or `GROUP_ID_NOT_FOUND` if it is missing or of another kind.
    pub(in crate::group) fn group<P: Policy>(&self, name: &Name) -> Result<&Group<P>, GroupError> {
        P::groups(self.state()).get(name).ok_or_else(|| self.existing(name).is_not(P::KIND.name(), name))
    }

    /// The ids of all groups.
    pub(in crate::group) fn group_ids(&self) -> SortedSet<Name> {
        let state = self.state();
        let modern = state.modern_groups().into_iter().map(|(name, _)| name);
        modern
            .chain(self.classic.keys())
            .chain(state.classic.keys())
            .chain(state.offsets.keys())
            .cloned()
            .collect()
    }
}
