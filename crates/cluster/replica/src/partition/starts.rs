//! Makes raised log start offsets durable, so that deleted records do not reappear after a crash.

use std::sync::Arc;

use chronik_log::Bounds;

use super::Partition;

/// Makes the partitions' log start offsets durable, with one sync for each log directory. If the disk is full, the
/// directory's bounds are discarded instead. Other errors are reported to the directory. Blocks.
pub fn persist_starts(partitions: &[Arc<Partition>]) {
    let mut rest: Vec<_> = partitions.iter().collect();
    while let Some(dir) = rest.first().map(|first| first.dir.load_full()) {
        let here = rest.extract_if(.., |partition| partition.is_in(&dir));
        let here: Vec<_> = here.filter_map(|partition| Some((partition, partition.bounds()?))).collect();
        let bounds =
            here.iter().map(|(partition, bounds)| (partition.topic_id, partition.name.partition, *bounds));
        if let Err(error) = dir.bounds.lower_all(bounds) {
            dir.failed(&error);
            continue;
        }
        for (partition, bounds) in here {
            let mut state = partition.state.lock();
            if state.log.as_ref().is_some_and(|log| log.start_offset() == bounds.start) {
                state.rare.durable_start = None;
            }
        }
    }
}

impl Partition {
    fn bounds(&self) -> Option<Bounds> {
        self.with_log(|log, _| Bounds { start: log.start_offset(), end: log.durable_offset() })
    }
}
