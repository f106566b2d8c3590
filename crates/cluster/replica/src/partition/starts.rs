//! Makes the bounds of logs durable: a raised start offset, so that deleted records do not reappear after a crash, and
//! the end that a truncation is about to leave.

use std::sync::Arc;

use chronik_log::{Log, LogBounds, LogError};

use super::Partition;
use crate::data_dir::DataDir;

/// Makes the partitions' log start offsets durable, with one sync for each log directory. If the disk is full, the
/// directory's bounds are discarded instead. Other errors are reported to the directory. Blocks.
pub fn persist_starts(partitions: &[Arc<Partition>]) {
    let mut rest: Vec<&Partition> = partitions.iter().map(|partition| &**partition).collect();
    while let Some(dir) = rest.first().map(|first| first.dir.load_full()) {
        if let Err(error) = persist_bounds(&dir, rest.extract_if(.., |partition| partition.is_in(&dir))) {
            dir.failed(&error);
        }
    }
}

/// Makes the bounds of `partitions`, which are in `dir`, durable with one sync. Blocks.
///
/// # Errors
/// The file of bounds cannot be written or synced. A full disk is not an error.
pub(crate) fn persist_bounds<'a>(
    dir: &DataDir,
    partitions: impl IntoIterator<Item = &'a Partition>,
) -> Result<(), LogError> {
    let note = |partition: &'a Partition| {
        let state = partition.state.lock();
        partition.note_bounds_by(&state, LogBounds::note_in_memory);
        let start = state.log.as_ref()?.start_offset();
        Some((partition, state.rare.truncating_to.map_or(start, |to| start.min(to))))
    };
    let noted: Vec<_> = partitions.into_iter().filter_map(note).collect();
    if noted.is_empty() {
        return Ok(());
    }
    dir.bounds
        .keep_noted_of(noted.iter().map(|(partition, _)| (partition.topic_id, partition.name.partition)))?;
    for (partition, start) in noted {
        let mut state = partition.state.lock();
        if state.log.as_ref().map(Log::start_offset) == Some(start) {
            state.rare.durable_start = None;
        }
    }
    Ok(())
}
