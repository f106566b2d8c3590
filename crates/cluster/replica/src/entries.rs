//! The content of one log directory's checkpoint files, in memory.
//!
//! Entries are updated as logs change, so writing a file locks no partition, and a file that has not changed is not
//! written. A log keeps its entry while it is closed, until it is deleted. A recovery point, log start offset or high
//! watermark of 0 is left out, because that is what a missing entry means. The start of a tiered log is listed even at
//! 0, as in Kafka.

use chronik_log::{CheckpointFile, CheckpointText};
use chronik_types::{Offset, PartitionMap, TopicPartition};
use foldhash::fast::FixedState;
use indexmap::IndexSet;

/// The files, in the order of the offsets in an [`Entry`].
const FILES: [CheckpointFile; 4] = [
    CheckpointFile::RecoveryPoints,
    CheckpointFile::StartOffsets,
    CheckpointFile::HighWatermarks,
    CheckpointFile::CleanedTo,
];

/// A log's offset in each file, or [`Offset::NONE`] where it is not listed.
type Entry = [Offset; FILES.len()];
const ABSENT: Entry = [Offset::NONE; FILES.len()];

/// A log's entries in the checkpoint files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogCheckpoint {
    pub recovery_point: Offset,
    pub log_start: Offset,
    pub high_watermark: Offset,
    pub cleaned_to: Option<Offset>,
    /// Whether the log is tiered, so that its start is listed even at 0.
    pub is_tiered: bool,
    /// Whether the log was closed cleanly.
    pub is_closed: bool,
    /// The log's generation, if the checkpoint files do not list this log yet.
    pub unlisted: Option<u64>,
}

/// The checkpoint entries of a log directory.
pub struct Entries {
    by_name: PartitionMap<TopicPartition, Entry>,
    is_sorted: bool,
    /// Whether each file may differ from the entries.
    is_unwritten: [bool; FILES.len()],
    /// The logs that have no entry any more but may still be in the files. `removed` has those removed since the last
    /// write began, and `removing` those that this write leaves out.
    removed: IndexSet<TopicPartition, FixedState>,
    removing: IndexSet<TopicPartition, FixedState>,
}

/// The checkpoint files that must be written. Pass this to [`Entries::finish_write`] afterwards.
pub(crate) struct Unwritten {
    pub(crate) texts: Vec<CheckpointText>,
    files: [bool; FILES.len()],
}

impl Unwritten {
    pub(crate) fn has_recovery_points(&self) -> bool {
        self.files[0]
    }
}

impl Entries {
    /// Starts with the entries of the `logs` that exist. `listed` are all names in the files.
    pub fn new(
        logs: impl IntoIterator<Item = (TopicPartition, LogCheckpoint)>,
        listed: Vec<TopicPartition>,
    ) -> Entries {
        let mut entries = Entries {
            by_name: PartitionMap::default(),
            is_sorted: true,
            is_unwritten: [true; FILES.len()],
            removed: IndexSet::default(),
            removing: IndexSet::default(),
        };
        logs.into_iter().for_each(|(name, checkpoint)| entries.set(&name, &checkpoint));
        entries.removed = listed.into_iter().filter(|name| !entries.by_name.contains_key(name)).collect();
        entries
    }

    /// Sets a log's entry.
    pub fn set(&mut self, name: &TopicPartition, checkpoint: &LogCheckpoint) {
        let listed = |offset: Offset| if offset > Offset::ZERO { offset } else { Offset::NONE };
        let LogCheckpoint { recovery_point, log_start, high_watermark, cleaned_to, is_tiered, .. } =
            *checkpoint;
        let log_start = if is_tiered { log_start } else { listed(log_start) };
        let cleaned_to = cleaned_to.unwrap_or(Offset::NONE);
        self.replace(name, [listed(recovery_point), log_start, listed(high_watermark), cleaned_to]);
    }

    /// Sets the entry of a log that has only a recovery point.
    pub(crate) fn set_recovery_point(&mut self, name: &TopicPartition, recovery_point: Offset) {
        self.replace(name, [recovery_point, Offset::NONE, Offset::NONE, Offset::NONE]);
    }

    /// Removes the entry of a log that has left the directory.
    pub fn remove(&mut self, name: &TopicPartition) {
        self.replace(name, ABSENT);
    }

    /// Whether the files may hold an entry with this name, now or after a write that has begun.
    pub fn may_list(&self, name: &TopicPartition) -> bool {
        self.by_name.contains_key(name) || self.removed.contains(name) || self.removing.contains(name)
    }

    /// Makes the next write include every file.
    pub(crate) fn invalidate(&mut self) {
        self.is_unwritten = [true; FILES.len()];
    }

    /// Returns the content of the files that have changed. Only one write may be in progress at a time.
    pub(crate) fn begin_write(&mut self) -> Unwritten {
        if !std::mem::replace(&mut self.is_sorted, true) {
            self.by_name.sort();
        }
        self.removing.extend(std::mem::take(&mut self.removed));
        let files = std::mem::take(&mut self.is_unwritten);
        let text = |at: usize| {
            let offsets = self.by_name.iter().map(|(name, entry)| (name, entry[at]));
            FILES[at].text(offsets.filter(|(_, offset)| *offset != Offset::NONE))
        };
        Unwritten { texts: (0..FILES.len()).filter(|&at| files[at]).map(text).collect(), files }
    }

    /// Notes whether all files of a write are on disk.
    pub(crate) fn finish_write(&mut self, write: &Unwritten, is_written: bool) {
        if is_written {
            self.removing = IndexSet::default();
        } else {
            self.is_unwritten.iter_mut().zip(write.files).for_each(|(file, failed)| *file |= failed);
        }
    }

    fn replace(&mut self, name: &TopicPartition, entry: Entry) {
        let former = if entry == ABSENT {
            let Some(former) = self.by_name.remove(name) else { return };
            self.removed.insert(name.clone());
            self.is_sorted = false;
            former
        } else if let Some(known) = self.by_name.get_mut(name) {
            std::mem::replace(known, entry)
        } else {
            self.by_name.insert(name, entry);
            self.is_sorted = false;
            ABSENT
        };
        (0..FILES.len()).for_each(|at| self.is_unwritten[at] |= former[at] != entry[at]);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn committed(high_watermark: i64) -> LogCheckpoint {
        LogCheckpoint {
            recovery_point: Offset::ZERO,
            log_start: Offset::ZERO,
            high_watermark: Offset(high_watermark),
            cleaned_to: None,
            is_tiered: false,
            is_closed: false,
            unlisted: None,
        }
    }

    fn write(entries: &mut Entries, is_written: bool) -> usize {
        let write = entries.begin_write();
        entries.finish_write(&write, is_written);
        write.texts.len()
    }

    #[test]
    fn only_files_that_have_changed_are_written() {
        let name = TopicPartition::new("t", 0);
        let mut entries = Entries::new([(name.clone(), committed(3))], Vec::new());
        assert_eq!(write(&mut entries, true), 4);
        entries.set(&name, &committed(3));
        entries.set(&TopicPartition::new("empty", 0), &committed(0));
        assert_eq!(write(&mut entries, true), 0);
        entries.set(&name, &committed(4));
        assert_eq!([false, true, true].map(|is_written| write(&mut entries, is_written)), [1, 1, 0]);
    }

    #[test]
    fn the_start_of_a_tiered_log_is_listed_even_at_zero() {
        let name = TopicPartition::new("t", 0);
        let mut entries = Entries::new([(name.clone(), committed(0))], Vec::new());
        write(&mut entries, true);
        entries.set(&name, &LogCheckpoint { is_tiered: true, ..committed(0) });
        assert_eq!(
            entries.by_name.get(&name),
            Some(&[Offset::NONE, Offset::ZERO, Offset::NONE, Offset::NONE])
        );
        assert_eq!(write(&mut entries, true), 1);
    }

    #[test]
    fn a_name_counts_as_listed_until_the_files_are_written_without_it() {
        let name = TopicPartition::new("t", 0);
        let stale = TopicPartition::new("stale", 0);
        let mut entries = Entries::new([(name.clone(), committed(3))], vec![name.clone(), stale.clone()]);
        write(&mut entries, false);
        assert!(entries.may_list(&stale));
        let under_way = entries.begin_write();
        entries.remove(&name);
        entries.finish_write(&under_way, true);
        assert!(entries.may_list(&name) && !entries.may_list(&stale));
        write(&mut entries, true);
        assert!(!entries.may_list(&name));
    }
}
