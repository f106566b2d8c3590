//! Makes raised log start offsets durable, so that deleted records do not reappear after a crash.

use std::sync::Arc;

use chronik_log::LogBounds;
use chronik_types::Offset;

use super::Partition;

/// Makes the partitions' log start offsets durable, with one sync for each log directory. If the disk is full, the
/// directory's bounds are discarded instead. Other errors are reported to the directory. A partition that is being
/// truncated is left out, and [`Partition::has_unsynced_start`] stays as it is. Blocks.
pub fn persist_starts(partitions: &[Arc<Partition>]) {
    let mut rest: Vec<_> = partitions.iter().collect();
    while let Some(dir) = rest.first().map(|first| first.dir.load_full()) {
        let here = rest.extract_if(.., |partition| partition.is_in(&dir));
        let here: Vec<_> = here.filter_map(|partition| Some((partition, partition.note_start()?))).collect();
        let logs = here.iter().map(|(partition, _)| (partition.topic_id, partition.name.partition));
        if let Err(error) = dir.bounds.keep_noted_of(logs) {
            dir.failed(&error);
            continue;
        }
        for (partition, start) in here {
            let mut state = partition.state.lock();
            if state.log.as_ref().is_some_and(|log| log.start_offset() == start) {
                state.rare.durable_start = None;
            }
        }
    }
}

impl Partition {
    /// Notes the log's bounds in memory, and returns its start offset. Returns `None` if nothing was noted.
    fn note_start(&self) -> Option<Offset> {
        let state = self.state.lock();
        if state.is_truncating {
            return None;
        }
        self.note_bounds_by(&state, LogBounds::note_in_memory);
        state.log.as_ref().map(|log| log.start_offset())
    }
}
