//! Some time after the last fault, no work remains. Every closed segment is uploaded, and every replica can serve its
//! whole log. The store holds no objects left over from interrupted uploads, expired segments or deleted topics.

use std::path::Path;

use chronik_log::disk::Disk;
use chronik_tier::SegmentState;
use chronik_types::{NodeId, Offset, SortedMap};

use super::catalog::is_saved_state;
use super::{History, Replica, covered};
use crate::invariants::Violation;
use crate::node::SimNode;
use crate::plan::DATA;

impl History {
    /// Checks that nothing is left to do.
    ///
    /// # Errors
    /// Describes the first unfinished piece of work.
    pub fn check_at_rest(&self, nodes: &SortedMap<NodeId, SimNode>) -> Result<(), Violation> {
        let known = self.lock();
        let left = |what: String| Err(Violation::new("nothing is left", what));
        for segment in known.catalog.segments.values() {
            let partition = &segment.partition;
            let id = segment.id;
            let key = (partition.topic_id, partition.index);
            let mut replicas = known.replicas.values().filter(|replica| replica.key() == key);
            let why = match segment.state {
                SegmentState::DeleteFinished => continue,
                _ if known.is_gone(partition.topic_id) => "its topic is deleted",
                SegmentState::CopyStarted | SegmentState::DeleteStarted => "it is not finished",
                _ if known.has_config(&partition.topic, "remote.storage.enable", "false") => "tiering is off",
                _ if replicas.all(|replica| segment.end <= replica.view.log_start) => {
                    "it lies below the start"
                }
                SegmentState::CopyFinished => continue,
            };
            return left(format!("segment {id} of {partition} stays, and {why}"));
        }
        for key in known.store.objects.keys() {
            let is_finished =
                known.catalog.owner(&key).is_some_and(|it| it.state == SegmentState::CopyFinished);
            if !is_finished && !is_saved_state(&key) && !known.foreign.contains(&key) {
                return left(format!("{key} is an orphan"));
            }
        }
        for replica in known.replicas.values() {
            let view = &replica.view;
            covered::check_from(&known, replica, view.log_start)?;
            let uploads = known.has_config(&view.name.topic, "remote.storage.enable", "true")
                && !known.has_config(&view.name.topic, "remote.log.copy.disable", "true");
            let uploaded = known.catalog.covered(replica.key(), view.log_start);
            if view.leads && uploads && uploaded < active_segment(nodes, replica) {
                return left(format!(
                    "{replica}: offset {uploaded} is in a closed segment, and is not uploaded"
                ));
            }
        }
        Ok(())
    }
}

/// The base offset of a replica's last segment.
fn active_segment(nodes: &SortedMap<NodeId, SimNode>, replica: &Replica) -> Offset {
    let folder = Path::new(DATA).join(replica.view.name.to_string());
    let files = nodes[&replica.node].disk.list(&folder).unwrap_or_default();
    let bases = files.iter().filter_map(|file| file.name.strip_suffix(".log")?.parse().ok());
    bases.max().map_or(Offset::ZERO, Offset)
}
