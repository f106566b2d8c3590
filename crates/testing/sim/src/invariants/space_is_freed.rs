//! Deleting a file frees its space: no node keeps a deleted file open for longer than a read or a sync takes.
//!
//! The timer is reset whenever the node is stopped or frozen, or its disk is slow or hung.

use std::time::Duration;

use chronik_types::{NodeId, SortedMap};

use super::Violation;
use crate::node::SimNode;

/// How long a deleted file may stay open. An upload holds its segment while it waits up to 15 s for the catalog.
const OPEN_MAX: Duration = Duration::from_secs(16);

/// For each node, when each of its deleted files was first seen open.
#[derive(Default)]
pub struct DeletedFiles(SortedMap<NodeId, SortedMap<u64, Duration>>);

impl DeletedFiles {
    /// Resets the timers of a node's files, because the node was stopped or frozen.
    pub fn forget(&mut self, node: NodeId) {
        self.0.remove(&node);
    }

    /// Checks the files that a node has open.
    pub fn check(&mut self, node: &SimNode, now: Duration) -> Result<(), Violation> {
        let before = self.0.remove(&node.id).unwrap_or_default();
        if node.machine.has_disk_trouble(now) {
            return Ok(());
        }
        for (file, path) in node.disk.deleted_open_files() {
            let since = before.get(&file).copied().unwrap_or(now);
            if now > since + OPEN_MAX {
                let what =
                    format!("n{} has kept the deleted {} open since {since:?}", node.id, path.display());
                return Err(Violation::new("space is freed", what));
            }
            self.0.entry(node.id).or_default().insert(file, since);
        }
        Ok(())
    }
}
