//! The state of a streams group that is kept only in memory. It exists while the group has members, and is rebuilt from
//! their heartbeats after a coordinator change.

use std::sync::Arc;

use chronik_types::{Millis, Name, PartitionIndex, SortedMap};

use super::StreamsGroup;
use super::endpoints::Endpoints;
use super::layout::Layout;
use super::topology::Topology;
use crate::view::View;

/// For each task, the sum of the offsets of its changelogs.
pub(super) type TaskOffsets = SortedMap<(Name, PartitionIndex), i64>;

/// What a member has last reported about the state on its disk.
#[derive(Debug, Default)]
pub(super) struct Reported {
    pub(super) offsets: Arc<TaskOffsets>,
    pub(super) end_offsets: TaskOffsets,
}

/// The in-memory state of one streams group.
#[derive(Debug, Default)]
pub(in crate::group) struct Live {
    pub(super) layout: Arc<Layout>,
    /// The metadata hash that the layout was derived for.
    layout_hash: Option<i64>,
    /// The end of the initial rebalance delay, on the monotonic clock.
    pub(super) delayed_until: Option<Millis>,
    /// The first member that asked the application to shut down.
    pub(super) shutdown_by: Option<Name>,
    pub(super) reported: SortedMap<Name, Reported>,
    /// The cached endpoints for interactive queries; `None` after a change of the group.
    pub(super) endpoints: Option<Endpoints>,
    /// When a member was last asked for the topology description, on the monotonic clock.
    pub(super) description_asked: Option<Millis>,
    /// Whether a description was refused for its size, so that asking again is of no use.
    pub(super) description_refused: bool,
}

impl Live {
    /// Derives the layout again if the metadata of the topology's topics has changed.
    pub(super) fn refresh_layout(&mut self, topology: &Topology, metadata_hash: i64, view: &dyn View) {
        if self.layout_hash.replace(metadata_hash) != Some(metadata_hash) {
            self.layout = Arc::new(Layout::new(&topology.value, view));
        }
    }

    /// Stores the offsets that a member has reported. `None` keeps the previous report.
    pub(super) fn report(
        &mut self,
        id: &Name,
        offsets: Option<TaskOffsets>,
        end_offsets: Option<TaskOffsets>,
    ) {
        if let Some(offsets) = offsets {
            self.reported.entry(id.clone()).or_default().offsets = Arc::new(offsets);
        }
        if let Some(end_offsets) = end_offsets {
            self.reported.entry(id.clone()).or_default().end_offsets = end_offsets;
        }
    }

    /// Drops the cached endpoints, and the reported offsets of members that have left.
    pub(super) fn group_changed(&mut self, group: &StreamsGroup) {
        self.endpoints = None;
        self.reported.retain(|id, _| group.members.contains_key(id));
    }
}
