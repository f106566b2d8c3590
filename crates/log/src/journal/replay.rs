//! Journal replay. After a crash, before any log is opened, the journal's entries are written to their segments and the
//! journal is removed.
//!
//! A replay can be interrupted and repeated. If entries may be missing, the directory is no longer marked lossless
//! ([`LogBounds::lossless_epoch`]). Entries after a missing one are still replayed and the logs' bounds are raised to
//! cover them, so that a log with a hole is reported as damaged instead of being silently truncated.

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use super::format::Entry;
use super::{FILES, FOLDER, read};
use crate::bounds::{Bounds, LogBounds};
use crate::checkpoint::{clean_shutdown, partition_metadata};
use crate::dir_name::DirName;
use crate::disk::{Disk, File, Mode, is_full, map_parallel, read_file, sync_all};
use crate::error::{Context, LogError};
use crate::segment::Kind;

/// The report of a journal replay.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Replayed {
    /// How many logs had entries.
    pub logs: usize,
    /// The total size of the replayed batches in bytes.
    pub bytes: u64,
    /// One message, with file and position, for each unreadable part. After a power failure, acknowledged records may
    /// be missing.
    pub damage: Vec<String>,
    /// Files that end in an incomplete block: an unacknowledged write, or damage that looks like one.
    pub torn_writes: Vec<String>,
    /// Damage that was repaired without a loss.
    pub repairs: Vec<String>,
}

/// The files and new directory of one log that must be synced after the replay.
#[derive(Default)]
struct Rewritten {
    files: Vec<PathBuf>,
    new_dir: Option<PathBuf>,
}

/// Replays and removes the journal of the log directory. Returns `None` if there is no journal.
pub(crate) fn replay(disk: &dyn Disk, dir: &Path, bounds: &LogBounds) -> Result<Option<Replayed>, LogError> {
    let folder = dir.join(FOLDER);
    let marker = dir.join(clean_shutdown::NAME);
    let has_marker = disk.exists(&marker).context("stat", &marker)?;
    let is_expected = (0..FILES.len()).any(|index| bounds.expects_journal_file(index));
    if !disk.exists(&folder).context("stat", &folder)? && (has_marker || !is_expected) {
        // If the clean shutdown marker exists, the journal was removed by hand and Kafka has used the directory since.
        return Ok(None);
    }
    // Kafka may leave this marker when it refuses the directory.
    if has_marker {
        disk.remove_file(&marker).context("remove", &marker)?;
    }
    let whole = disk.whole(dir);
    let mut replayed = Replayed::default();
    let mut logs: BTreeMap<Arc<str>, Vec<Entry>> = BTreeMap::new();
    for (index, name) in FILES.into_iter().enumerate() {
        for entry in
            read_entries(disk, &folder.join(name), bounds.expects_journal_file(index), &mut replayed)?
        {
            replayed.bytes += entry.batches.len() as u64;
            logs.entry(Arc::clone(&entry.log)).or_default().push(entry);
        }
    }
    replayed.logs = logs.len();
    let is_complete = replayed.damage.is_empty() && replayed.torn_writes.is_empty();
    let rewritten =
        map_parallel(disk, logs.iter_mut().collect(), |(name, entries): (&Arc<str>, &mut Vec<Entry>)| {
            entries.sort_by_key(|entry| (entry.segment, entry.position));
            let log = dir.join(&**name);
            if !is_complete && let Some(first) = entries.first_mut() {
                // The entry that creates the log may be among the missing ones.
                let segment = log.join(Kind::Log.name(first.segment));
                first.is_first |= !disk.exists(&segment).context("stat", &segment)?;
            }
            rewrite(disk, &log, entries).context("replay the journal (do not delete it) into", &log)
        });
    let rewritten = rewritten.into_iter().collect::<Result<Vec<_>, _>>()?;
    let sync = |log: &Rewritten| {
        log.files.iter().try_for_each(|path| disk.open(path, Mode::Write)?.sync_data())?;
        log.new_dir.iter().try_for_each(|dir| disk.sync_dir(dir))
    };
    let synced: io::Result<()> =
        sync_all(whole.as_deref(), &rewritten, sync, |error| error).into_iter().collect();
    synced.and_then(|()| disk.sync_dir(dir)).context("sync the logs in", dir)?;
    logs.values().filter_map(|entries| entries.last()).for_each(|last| raise(bounds, last));
    bounds.write_noted();
    if !is_complete {
        bounds.mark_lossy()?;
    }
    (0..FILES.len()).try_for_each(|index| bounds.expect_journal_file(index, false))?;
    remove_folder(disk, &folder).context("remove", &folder)?;
    Ok(Some(replayed))
}

pub(super) fn remove_folder(disk: &dyn Disk, folder: &Path) -> io::Result<()> {
    disk.remove_dir_all(folder)?;
    folder.parent().map_or(Ok(()), |dir| disk.sync_dir(dir))
}

/// Reads a file's entries and truncates its unused tail, because on a full disk the segments need that space.
fn read_entries(
    disk: &dyn Disk,
    path: &Path,
    is_expected: bool,
    report: &mut Replayed,
) -> Result<Vec<Entry>, LogError> {
    let file = match read_file(disk, path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            report.damage.extend(is_expected.then(|| format!("{} is missing", path.display())));
            return Ok(Vec::new());
        }
        other => Bytes::from(other.context("read", path)?),
    };
    let content = read::parse(&file, path, report)?;
    if let Some(entry) = content.entries.iter().find(|entry| !is_log_name(&entry.log)) {
        return Err(LogError::corrupt(path, format!("an entry is for {:?}, which is no log", entry.log)));
    }
    disk.open(path, Mode::Write)
        .and_then(|open| open.set_len(content.len.min(file.len()) as u64))
        .context("truncate", path)?;
    Ok(content.entries)
}

fn is_log_name(name: &str) -> bool {
    !name.contains('/') && DirName::parse(name).is_some()
}

/// Writes a log's entries even if its files appear to contain them: after a failed sync the data may exist only in the
/// page cache.
fn rewrite(disk: &dyn Disk, dir: &Path, entries: &[Entry]) -> io::Result<Rewritten> {
    let mut rewritten = Rewritten::default();
    for of_segment in entries.chunk_by(|a, b| a.segment == b.segment) {
        let first = &of_segment[0];
        let path = dir.join(Kind::Log.name(first.segment));
        if first.is_first {
            disk.create_dir_all(dir)?;
            let (metadata, text) =
                (dir.join(partition_metadata::NAME), partition_metadata::format(first.topic_id));
            write_again(&*disk.open(&metadata, Mode::Create)?, &[text.as_bytes()], 0)?;
            rewritten.files.push(metadata);
            rewritten.new_dir = Some(dir.to_owned());
        }
        let file = match disk.open(&path, if first.is_first { Mode::Create } else { Mode::Write }) {
            // The segment was durable and is now missing. Opening the log reports the loss.
            Err(error) if error.kind() == io::ErrorKind::NotFound && !first.is_first => continue,
            file => file?,
        };
        for run in of_segment.chunk_by(|a, b| a.position as usize + a.batches.len() == b.position as usize) {
            let parts: Vec<_> = run.iter().map(|entry| &entry.batches[..]).collect();
            write_again(&*file, &parts, u64::from(run[0].position))?;
        }
        rewritten.files.push(path);
    }
    Ok(rewritten)
}

/// Overwrites `file` at `at`. A full disk may refuse even an overwrite; that is ignored if the file already holds these
/// bytes, so that the node can start.
fn write_again(file: &dyn File, parts: &[&[u8]], at: u64) -> io::Result<()> {
    match file.write_all_at(&mut parts.iter().map(|part| IoSlice::new(part)).collect::<Vec<_>>(), at) {
        Err(error) if is_full(&error) => {
            let (wanted, mut found) = (parts.concat(), Vec::new());
            file.read_append(&mut found, at, wanted.len())?;
            if found == wanted { Ok(()) } else { Err(error) }
        }
        other => other,
    }
}

fn raise(bounds: &LogBounds, last: &Entry) {
    let Some(name) = DirName::parse(&last.log) else { return };
    let partition = name.topic_partition.partition;
    let known = bounds.get(last.topic_id, partition).unwrap_or(last.bounds);
    bounds.note_in_memory(last.topic_id, partition, Bounds { end: known.end.max(last.bounds.end), ..known });
}
