//! The history of the node's recent deletions, which the command `chronik why` shows (docs/design/deleting.md).
//!
//! Code that deletes something only leaves a note in memory. A background task timestamps the notes, and stores them in
//! a file in the first log directory. Nothing depends on the file: if it is lost or unreadable, the history starts
//! empty.

use std::path::PathBuf;

use chronik_calls::Field;
use chronik_calls::deletion::{Entry, History};
use chronik_log::disk::{Disk, read_file, replace_file};
use chronik_types::SortedMap;
use chronik_types::codec::{Reader, Writer};

use super::Replicas;

const FILE: &str = "deletions";
const ENTRIES_MAX: usize = 4096;
/// A changed history is written after `len / ENTRIES_PER_ROUND` further calls of [`Replicas::keep_history`] (rounds).
/// A longer history is thus written less often, which bounds the bytes written per second.
const ENTRIES_PER_ROUND: usize = 256;

/// The history in memory.
#[derive(Default)]
pub(crate) struct RecentDeletions {
    /// `None` until the file has been read.
    entries: Option<History>,
    /// For how many rounds the file has been out of date; `None` if it is up to date.
    unwritten_rounds: Option<usize>,
}

impl Replicas {
    /// Returns the history of the topics with this name. Blocks.
    pub(crate) fn deletions_of(&self, topic: &str) -> History {
        let mut recent = self.recent_deletions.lock();
        let entries = self.update_history(&mut recent);
        entries.iter().filter(|(_, entry)| *entry.topic == *topic).cloned().collect()
    }

    /// Timestamps the new deletions, and writes the file if that is due or the node `is_stopping`. Blocks.
    pub(crate) fn keep_history(&self, is_stopping: bool) {
        let mut recent = self.recent_deletions.lock();
        let len = self.update_history(&mut recent).len();
        let Some(rounds) = &mut recent.unwritten_rounds else { return };
        *rounds += 1;
        if (*rounds <= len / ENTRIES_PER_ROUND && !is_stopping) || !self.dirs[0].data.takes_appends() {
            return;
        }
        recent.unwritten_rounds = None;
        let mut writer = Writer::new("History", 0, true, 0);
        self.update_history(&mut recent).write(&mut writer);
        let Ok(bytes) = writer.into_body() else { return };
        let (disk, path) = self.history_file();
        drop(recent);
        if let Err(error) = replace_file(disk, &path, &bytes) {
            tracing::debug!(%error, path = %path.display(), "the history of deletions was not written");
        }
    }

    fn update_history<'a>(&self, recent: &'a mut RecentDeletions) -> &'a History {
        let entries = recent.entries.get_or_insert_with(|| {
            let (disk, path) = self.history_file();
            let bytes = read_file(disk, &path).unwrap_or_default();
            History::read(&mut Reader::of_version(bytes.into(), 0, true), "history").unwrap_or_default()
        });
        let new = self.metrics.deletions.take();
        if !new.is_empty() {
            let now = self.cluster.clocks.timestamp(&*self.cluster.env);
            entries.extend(new.into_iter().map(|deletion| (now, Entry::from(deletion))));
            recent.unwritten_rounds.get_or_insert(0);
            thin_out(entries);
        }
        entries
    }

    fn history_file(&self) -> (&dyn Disk, PathBuf) {
        let dir = &self.dirs[0].log_dir;
        (&**dir.files().disk(), dir.path().join(FILE))
    }
}

/// Shrinks a history that exceeds [`ENTRIES_MAX`]. It drops the oldest entries of the (topic, reason) pairs that have
/// the most, so that the frequent retention of a busy topic does not displace a rare deletion.
fn thin_out(entries: &mut History) {
    if entries.len() <= ENTRIES_MAX {
        return;
    }
    let mut counts = SortedMap::<_, usize>::new();
    let mut ranks = Vec::with_capacity(entries.len());
    for (age, (_, entry)) in entries.iter().rev().enumerate() {
        let count = counts.entry((&entry.topic, &entry.reason)).or_default();
        *count += 1;
        ranks.push((*count, age));
    }
    let first_dropped = *ranks.clone().select_nth_unstable(ENTRIES_MAX * 7 / 8).1;
    entries.retain(|_| ranks.pop().is_some_and(|rank| rank < first_dropped));
}

#[cfg(test)]
mod tests {
    use chronik_types::permit::{Deletion, Reason};
    use chronik_types::{Millis, TopicId};

    use super::*;

    #[test]
    fn frequent_deletions_displace_no_rare_one() {
        let entry =
            |time, reason| (Millis(time), Deletion::of_topic(reason, &"t".into(), TopicId::ZERO).into());
        let mut entries = vec![entry(0, Reason::DeleteRecords)];
        entries.extend((1..10_000).map(|time| entry(time, Reason::RetentionTime)));
        thin_out(&mut entries);
        assert_eq!(entries.len(), ENTRIES_MAX * 7 / 8);
        assert_eq!([entries[0].0, entries[entries.len() - 1].0], [Millis(0), Millis(9999)]);
    }
}
