//! After a crash, before any log is opened: the journal's entries are written over their segments, and it is removed.
//!
//! It can be interrupted and repeated. A bad block at the end is a torn write, which was not acknowledged; one that is followed by a
//! good one is damage, and is reported. What lies behind it is still replayed, and the logs' bounds are raised to it, so that a log
//! with a hole counts as damaged and is not cut silently.

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use chronik_types::codec::Reader;

use super::format::{Entry, FIRST_BLOCK, FRAME_LEN, HEADERS, MAGIC, SECTOR, content_at, generation_at};
use super::{FILES, FOLDER};
use crate::bounds::{Bounds, LogBounds};
use crate::checkpoint::{UNLISTED, clean_shutdown, partition_metadata};
use crate::dir_name::DirName;
use crate::disk::{Disk, File, Mode, is_full, read_file, sync_all};
use crate::error::{Context, LogError};
use crate::segment::Kind;

/// What a replay has done.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Replayed {
    /// How many logs had entries.
    pub logs: usize,
    /// The bytes of their batches.
    pub bytes: u64,
    /// What could not be read, as sentences with file and position. After a power failure, acknowledged records may be missing.
    pub damage: Vec<String>,
}

/// What is to be synced of a log.
#[derive(Default)]
struct Rewritten {
    files: Vec<PathBuf>,
    new_dir: Option<PathBuf>,
}

/// Replays and removes the journal of the log directory. `None`: there is none.
pub(crate) fn replay(disk: &dyn Disk, dir: &Path, bounds: &LogBounds) -> Result<Option<Replayed>, LogError> {
    let folder = dir.join(FOLDER);
    if !disk.exists(&folder).context("look at", &folder)? {
        return Ok(None);
    }
    // Kafka may leave this marker when it refuses the directory.
    let marker = dir.join(clean_shutdown::NAME);
    if disk.exists(&marker).context("look at", &marker)? {
        disk.remove_file(&marker).context("remove", &marker)?;
    }
    let whole = disk.whole(dir);
    let mut replayed = Replayed::default();
    let mut logs: BTreeMap<Arc<str>, Vec<Entry>> = BTreeMap::new();
    for name in FILES {
        for entry in read_entries(disk, &folder.join(name), &mut replayed.damage)? {
            replayed.bytes += entry.batches.len() as u64;
            logs.entry(Arc::clone(&entry.log)).or_default().push(entry);
        }
    }
    replayed.logs = logs.len();
    let mut rewritten = Vec::new();
    for (name, entries) in &mut logs {
        entries.sort_by_key(|entry| (entry.segment, entry.position));
        let log = dir.join(&**name);
        rewritten
            .push(rewrite(disk, &log, entries).context("replay the journal (do not delete it) into", &log)?);
    }
    let sync = |log: &Rewritten| {
        log.files.iter().try_for_each(|path| disk.open(path, Mode::Write)?.sync_data())?;
        log.new_dir.iter().try_for_each(|dir| disk.sync_dir(dir))
    };
    let synced: io::Result<()> =
        sync_all(whole.as_deref(), &rewritten, sync, |error| error).into_iter().collect();
    synced.and_then(|()| disk.sync_dir(dir)).context("sync the logs in", dir)?;
    logs.values().filter_map(|entries| entries.last()).for_each(|last| raise(bounds, last));
    if !replayed.damage.is_empty() {
        bounds.forget_epoch()?;
    }
    remove_folder(disk, &folder).context("remove", &folder)?;
    Ok(Some(replayed))
}

pub(super) fn remove_folder(disk: &dyn Disk, folder: &Path) -> io::Result<()> {
    disk.remove_dir_all(folder)?;
    folder.parent().map_or(Ok(()), |dir| disk.sync_dir(dir))
}

/// The entries of a file, which is cut behind them: on a full disk, the segments need that room.
fn read_entries(disk: &dyn Disk, path: &Path, damage: &mut Vec<String>) -> Result<Vec<Entry>, LogError> {
    let file = match read_file(disk, path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        other => Bytes::from(other.context("read", path)?),
    };
    let headers = HEADERS.into_iter().filter_map(|at| generation_at(&file, at).zip(content_at(&file, at)));
    let Some((generation, magic)) = headers.max() else {
        damage.push(format!("{} has no valid header", path.display()));
        return Ok(Vec::new());
    };
    if magic != MAGIC {
        return Err(LogError::corrupt(
            path,
            "another version of Chronik wrote it: run `chronik log replay` of that version",
        ));
    }
    let (mut entries, mut end, mut at) = (Vec::new(), FIRST_BLOCK, FIRST_BLOCK);
    while let Some(found) = generation_at(&file, at) {
        let Some(block) = (found == generation).then(|| content_at(&file, at)).flatten() else {
            at += SECTOR;
            continue;
        };
        if at > end {
            damage.push(format!("{} is damaged from position {end} to {at}", path.display()));
        }
        let mut reader = Reader::new(&block);
        while reader.remaining() > 0 {
            let entry = Entry::read(&mut reader).ok().filter(|entry| is_log_name(&entry.log));
            entries.push(
                entry.ok_or_else(|| {
                    LogError::corrupt(path, format!("a malformed entry in the block at {at}"))
                })?,
            );
        }
        at += (FRAME_LEN + block.len()).next_multiple_of(SECTOR);
        end = at;
    }
    disk.open(path, Mode::Write)
        .and_then(|open| open.set_len(end.min(file.len()) as u64))
        .context("cut", path)?;
    Ok(entries)
}

fn is_log_name(name: &str) -> bool {
    !name.contains('/') && DirName::parse(name).is_some()
}

/// Writes a log's entries, whatever its files seem to hold: after a failed sync, that may be in the page cache only.
fn rewrite(disk: &dyn Disk, dir: &Path, entries: &[Entry]) -> io::Result<Rewritten> {
    let mut rewritten = Rewritten::default();
    for of_segment in entries.chunk_by(|a, b| a.segment == b.segment) {
        let first = &of_segment[0];
        let path = dir.join(Kind::Log.name(first.segment));
        let exists = disk.exists(&path)?;
        if first.is_first {
            disk.create_dir_all(dir)?;
            let (metadata, text) =
                (dir.join(partition_metadata::NAME), partition_metadata::format(first.topic_id));
            write_again(&*disk.open(&metadata, Mode::Create)?, &[text.as_bytes()], 0)?;
            if !exists {
                disk.open(&dir.join(UNLISTED), Mode::Create)?;
            }
            rewritten.files.push(metadata);
            rewritten.new_dir = Some(dir.to_owned());
        } else if !exists {
            // It was on disk: opening the log reports the loss.
            continue;
        }
        let file = disk.open(&path, Mode::Create)?;
        for run in of_segment.chunk_by(|a, b| a.position as usize + a.batches.len() == b.position as usize) {
            let parts: Vec<_> = run.iter().map(|entry| &entry.batches[..]).collect();
            write_again(&*file, &parts, u64::from(run[0].position))?;
        }
        rewritten.files.push(path);
    }
    Ok(rewritten)
}

/// A full disk may refuse to write over what is there. The node is to start all the same, if nothing is missing.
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
    bounds.note(last.topic_id, partition, Bounds { end: known.end.max(last.bounds.end), ..known });
}
