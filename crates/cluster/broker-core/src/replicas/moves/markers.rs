//! Markers that record, in a log's former directory, where the log has moved. They stay until the controller knows the
//! new directory.
//!
//! A move does not wait for the controller. If the node restarts before the controller has heard of the move, and the
//! new directory is missing, the metadata still points to the former directory, which has no log. Without a marker that
//! would look like a partition that was never written, and it would start again empty.
//!
//! A marker is an empty file `<topic id>.<partition>.<directory id>.moved`, which Kafka ignores.

use std::path::PathBuf;

use chronik_log::LogError;
use chronik_log::disk::Mode;
use chronik_replica::dirs::Dir;
use chronik_types::{PartitionIndex, SortedMap, TopicId, uuid_from_text, uuid_to_text};
use uuid::Uuid;

use crate::replicas::replication::Key;

const SUFFIX: &str = ".moved";

/// A record that a log has moved from one directory to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Marker {
    /// The index of the directory that the log has left.
    pub(crate) from: usize,
    /// The id of the directory that the log has moved to.
    pub(crate) to: Uuid,
}

/// The markers of a node. A log that has moved more than once has several.
#[derive(Debug, Default)]
pub(crate) struct Markers(SortedMap<Key, Vec<Marker>>);

impl Marker {
    fn path(self, dirs: &[Dir], (topic, index): Key) -> PathBuf {
        dirs[self.from].data.path.join(format!(
            "{}.{index}.{}{SUFFIX}",
            uuid_to_text(topic.0),
            uuid_to_text(self.to)
        ))
    }

    /// Durably creates the file. Blocks.
    pub(crate) fn write(self, dirs: &[Dir], key: Key) -> Result<(), LogError> {
        let disk = dirs[self.from].log_dir.files().disk();
        let path = self.path(dirs, key);
        let written = disk.open(&path, Mode::Create).and_then(|_| disk.sync_dir(&dirs[self.from].data.path));
        written.map_err(|error| LogError::io("create", &path, error))
    }
}

impl Markers {
    /// Adds the marker for the file `name` in the directory with index `from`. Ignores files that are not markers.
    pub(crate) fn add_file(&mut self, from: usize, name: &str) {
        let parse = || {
            let (topic, rest) = name.strip_suffix(SUFFIX)?.split_once('.')?;
            let (index, to) = rest.split_once('.')?;
            let key = (TopicId(uuid_from_text(topic)?), PartitionIndex(index.parse().ok()?));
            Some((key, Marker { from, to: uuid_from_text(to)? }))
        };
        if let Some((key, marker)) = parse() {
            self.add(key, marker);
        }
    }

    pub(crate) fn add(&mut self, key: Key, marker: Marker) {
        self.0.entry(key).or_default().push(marker);
    }

    pub(crate) fn of(&self, key: Key) -> &[Marker] {
        self.0.get(&key).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn keys(&self) -> Vec<Key> {
        self.0.keys().copied().collect()
    }

    /// Removes the markers of a log, with their files. If a file cannot be removed, the next start finds it and tries
    /// again.
    pub(crate) fn remove(&mut self, dirs: &[Dir], key: Key) {
        for marker in self.0.remove(&key).unwrap_or_default() {
            let _ = dirs[marker.from].log_dir.files().disk().remove_file(&marker.path(dirs, key));
        }
    }
}
