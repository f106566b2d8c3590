//! A node's log directories: locked, checked, and formatted if they are empty.
//!
//! The files are those of `kafka-storage.sh format`. A directory of another cluster or node is refused. An empty
//! directory is formatted at startup if its cluster id is known: from the node's other directories, or from
//! `cluster.id`. A single-node quorum generates one if it has neither. Ambiguous cases are left to `chronik format`.

mod checkpoint;
mod dirs;
mod error;
mod format;
mod recover;

use std::sync::Arc;

use chronik_config::NodeConfig;
use chronik_log::disk::Mode;
use chronik_log::{DirKind, DirName, Files, JournalOptions, LogDir, LogError, MetaProperties};
use chronik_replica::data_dir::PROBE;
use chronik_types::{Millis, SortedMap, SortedSet, TopicPartition, uuid_to_text};
use uuid::Uuid;

pub use chronik_quorum::recovery::MetadataCopy;
use dirs::metadata_dir;
pub use dirs::{METADATA_LOG, check, directories, lock, new_id};
pub use error::StorageError;
pub(crate) use format::own_endpoints;
pub use format::{Format, FormatOutcome, InitialVoters, format_directories};
pub use recover::{RecoverQuorum, rejoin_quorum};

/// The node's locked directories.
#[derive(Debug)]
pub struct Storage {
    /// The cluster that the node belongs to.
    pub cluster_id: String,
    /// The log directories in configuration order, followed by the metadata log's directory if it is a separate one.
    pub dirs: Vec<Opened>,
    /// The index in `dirs` of the directory that holds the metadata log.
    pub metadata_dir: usize,
}

/// A log directory that was opened.
#[derive(Debug)]
pub struct Opened {
    /// The directory.
    pub log_dir: LogDir,
    /// Its `directory.id` (KIP-858).
    pub directory_id: Uuid,
}

/// Locks the node's directories, formats the empty ones and checks the others. `random` generates ids, and
/// `busy_appends` is for the [`JournalOptions`].
///
/// # Errors
/// A directory is in use, belongs to another node or cluster, or needs `chronik format`; or the disk fails.
pub fn open(
    files: &Arc<Files>,
    config: &NodeConfig,
    busy_appends: usize,
    now: Millis,
    random: &mut dyn FnMut() -> u128,
) -> Result<Storage, StorageError> {
    let journal =
        JournalOptions { bytes_max: config.journal_bytes, dir: config.journal_dir.clone(), busy_appends };
    if let Some(dir) = &journal.dir {
        let probe = files.disk().open(&dir.join(PROBE), Mode::Create);
        probe.map_err(|source| StorageError::JournalDir { path: dir.clone(), source })?;
    }
    let mut held = Vec::new();
    for path in directories(config) {
        let log_dir = lock(files, &path)?.with_journal(journal.clone(), random());
        let meta = log_dir.meta()?;
        if let Some(meta) = &meta {
            check(&path, meta, config)?;
        }
        held.push((log_dir, meta));
    }
    let mut known = None;
    for (log_dir, meta) in &held {
        format::join(log_dir.path(), meta.as_ref().and_then(|meta| meta.cluster_id.clone()), &mut known)?;
    }
    let cluster_id = match known {
        Some(known) => known,
        None => format::cluster_id_for_new(config, random)?,
    };
    let metadata_dir = metadata_dir(config);
    if held[metadata_dir].1.is_none() && held.iter().any(|(_, meta)| meta.is_some()) {
        return Err(StorageError::NoMetadata { path: held[metadata_dir].0.path().to_owned(), cluster_id });
    }
    if held.len() > 1 {
        for (log_dir, name) in check_logs(&held, metadata_dir)? {
            log_dir.demote(&name, Uuid::from_u128(random()))?;
        }
    }
    let mut dirs = Vec::new();
    // Format the metadata directory first, so that finding it empty next to a formatted one always means that it was
    // lost.
    for at in std::iter::once(metadata_dir).chain((0..held.len()).filter(|at| *at != metadata_dir)) {
        let (log_dir, meta) = &held[at];
        let directory_id = match meta {
            Some(meta) => directory_id(log_dir, meta.clone(), random)?,
            None => format::format_empty(log_dir, config, &cluster_id, at == metadata_dir, now, random)?,
        };
        dirs.push((at, directory_id));
    }
    dirs.sort_unstable_by_key(|(at, _)| *at);
    let opened = held.into_iter().zip(dirs);
    let dirs: Vec<Opened> =
        opened.map(|((log_dir, _), (_, directory_id))| Opened { log_dir, directory_id }).collect();
    check_ids(&dirs)?;
    Ok(Storage { cluster_id, dirs, metadata_dir })
}

/// Checks, before anything is changed, that no log is misplaced or duplicated. Returns the harmless duplicates, left by
/// a move between directories that was interrupted just after renaming its copy.
fn check_logs(
    held: &[(LogDir, Option<MetaProperties>)],
    metadata_dir: usize,
) -> Result<Vec<(&LogDir, TopicPartition)>, StorageError> {
    let mut seen: SortedMap<TopicPartition, &LogDir> = SortedMap::new();
    let mut copies = Vec::new();
    for (at, (log_dir, _)) in held.iter().enumerate() {
        let dir = log_dir.path();
        let entries = log_dir.files().disk().list(dir).map_err(|error| LogError::io("list", dir, error))?;
        for entry in entries.into_iter().filter(|entry| entry.is_dir) {
            let Some(DirName { topic_partition: name, kind: DirKind::Current }) = DirName::parse(&entry.name)
            else {
                continue;
            };
            let path = dir.join(&entry.name);
            if entry.name == METADATA_LOG && at != metadata_dir {
                let expected = held[metadata_dir].0.path().to_owned();
                return Err(StorageError::MisplacedMetadata { path, expected });
            }
            let Some(other) = seen.insert(name.clone(), log_dir) else { continue };
            match (other.is_copy_of(log_dir, &name)?, log_dir.is_copy_of(other, &name)?) {
                (true, false) => copies.push((other, name)),
                (false, true) => {
                    seen.insert(name.clone(), other);
                    copies.push((log_dir, name));
                }
                _ => return Err(StorageError::Duplicate { first: other.log_path(&name), second: path }),
            }
        }
    }
    Ok(copies)
}

/// Returns a formatted directory's id, generating and storing one if `meta.properties` predates directory ids.
fn directory_id(
    log_dir: &LogDir,
    meta: MetaProperties,
    random: &mut dyn FnMut() -> u128,
) -> Result<Uuid, StorageError> {
    if let Some(id) = meta.directory_id {
        return Ok(id);
    }
    let id = new_id(random);
    log_dir.write_meta(&MetaProperties { directory_id: Some(id), ..meta })?;
    Ok(id)
}

fn check_ids(dirs: &[Opened]) -> Result<(), StorageError> {
    let mut seen = SortedSet::new();
    match dirs.iter().find(|opened| !seen.insert(opened.directory_id)) {
        Some(twice) => Err(StorageError::SameId {
            path: twice.log_dir.path().to_owned(),
            id: uuid_to_text(twice.directory_id),
        }),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests;
