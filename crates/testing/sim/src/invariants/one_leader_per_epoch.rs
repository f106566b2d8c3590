//! Election safety (Raft paper 5.2): at most one node leads the quorum in an epoch.

use chronik_raft::{Inspection, Role};
use chronik_types::{LeaderEpoch, NodeId, SortedMap};

use super::Violation;

/// The leader of each epoch.
#[derive(Default)]
pub(super) struct Leaders(SortedMap<LeaderEpoch, NodeId>);

impl Leaders {
    /// Checks a node's leadership. Returns whether it is the first leader seen in its epoch.
    pub(super) fn check(&mut self, node: NodeId, seen: &Inspection) -> Result<bool, Violation> {
        if seen.role != Role::Leader {
            return Ok(false);
        }
        match self.0.insert(seen.epoch, node) {
            None => Ok(true),
            Some(other) if other == node => Ok(false),
            Some(other) => {
                let what = format!("{node} leads epoch {}, and so did {other}", seen.epoch);
                Err(Violation::new("one leader per epoch", what))
            }
        }
    }
}
