//! An object store backed by a folder, with one file per object, like Aiven's `FileSystemStorage` and Kafka's
//! `LocalTieredStorage`.
//!
//! An object is written to `KEY.partial`, synced and renamed, and then the folders above it are synced. Deleting a key
//! also deletes its partial file, which an interrupted upload may have left. This module never creates the root: if a
//! network file system is not mounted, segments must not end up on one broker's disk.
//!
//! A topic's name and id together may be too long for a folder's name. Such a part of a key becomes several folders,
//! one inside the other, of which all but the last end with `+`.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Seek, Write};
use std::ops::Range;
use std::os::fd::AsFd;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use bytes::Bytes;
use chronik_runtime::store::{Object, Pending, Store, StoreError, Upload};
use chronik_types::Millis;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::limits::{check_key, time_for};
use super::threads::{Threads, joined};

const PARTIAL: &str = ".partial";
/// The longest file name that file systems accept. A longer name is split into nested folders of `PIECE_BYTES` each.
const NAME_BYTES_MAX: usize = 255;
const PIECE_BYTES: usize = 250;
const CONTINUED: &str = "+/";
/// How many file operations run at a time, and so how many threads a hung file system can hold.
const JOBS_MAX: usize = 16;
/// A file operation gets the same timeout as a request of this size, since a sync may have to write a whole segment.
const JOB_BYTES: u64 = 32 << 20;

#[derive(Clone)]
pub(super) struct Folder {
    root: Arc<Path>,
    threads: Arc<Threads>,
    jobs: Arc<Semaphore>,
}

struct FolderUpload {
    folder: Folder,
    key: String,
    /// The file, once it has been created. A failed write leaves `None`, so that all later writes fail too.
    partial: Option<Partial>,
    has_begun: bool,
}

/// The file of an unfinished object. Dropping it deletes the file.
struct Partial {
    file: File,
    path: PathBuf,
}

/// Checks that `root` is a folder.
pub(super) fn check(root: &Path) -> Result<()> {
    let found = fs::metadata(root).context("create or mount the folder, which all brokers must share")?;
    ensure!(found.is_dir(), "it is not a folder");
    Ok(())
}

impl Folder {
    pub(super) fn open(root: &Path, on_idle: fn()) -> Result<Folder> {
        check(root)?;
        Ok(Folder {
            root: root.into(),
            threads: Threads::start(1, on_idle)?,
            jobs: Arc::new(Semaphore::new(JOBS_MAX)),
        })
    }

    /// Runs blocking `work` on the root and the path of `key` below it. `verb` and `key` describe it in errors.
    fn job<T: Send + 'static>(
        &self,
        verb: &'static str,
        key: &str,
        work: impl FnOnce(&Path, &str) -> io::Result<T> + Send + 'static,
    ) -> Pending<'static, T> {
        let action = format!("{verb} {}/{key}", self.root.display());
        let late = StoreError::Unavailable(format!("{action}: the file system does not answer"));
        let root = Arc::clone(&self.root);
        let key = key.to_owned();
        let jobs = Arc::clone(&self.jobs);
        let job = move || {
            if verb != "list" {
                check_key(&key)?;
            }
            work(&root, &path_of(&key)).map_err(|error| match error.kind() {
                _ if !root.is_dir() => StoreError::Refused(format!("{action}: the store's folder is gone")),
                ErrorKind::NotFound if verb == "read" => StoreError::NotFound(key),
                ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => {
                    StoreError::Refused(format!("{action}: {error}"))
                }
                _ => StoreError::Unavailable(format!("{action}: {error}")),
            })
        };
        self.threads.run(Box::pin(async move {
            let done = async move {
                let permit = jobs.acquire_owned().await;
                joined(tokio::task::spawn_blocking(move || (job(), permit).0).await)
            };
            tokio::time::timeout(time_for(JOB_BYTES), done).await.unwrap_or(Err(late))
        }))
    }
}

impl Store for Folder {
    fn put(&self, key: &str, _size_hint: u64) -> Box<dyn Upload> {
        Box::new(FolderUpload { folder: self.clone(), key: key.to_owned(), partial: None, has_begun: false })
    }

    fn get(&self, key: &str, range: Option<Range<u64>>) -> Pending<'static, Bytes> {
        self.job("read", key, move |root, key| {
            let file = File::open(root.join(key))?;
            let Range { start, end } = range.unwrap_or(0..u64::MAX);
            let length = end.min(file.metadata()?.len()).saturating_sub(start) as usize;
            let mut bytes = Vec::new();
            bytes.try_reserve_exact(length)?;
            bytes.resize(length, 0);
            file.read_exact_at(&mut bytes, start)?;
            Ok(bytes.into())
        })
    }

    fn delete(&self, key: &str) -> Pending<'static, ()> {
        self.job("delete", key, |root, key| {
            let path = root.join(key);
            unless_gone(fs::remove_file(root.join(format!("{key}{PARTIAL}"))))?;
            unless_gone(fs::remove_file(&path))?;
            // Also remove parent folders that are now empty, since a bucket has no empty folders.
            for folder in path.ancestors().skip(1).take_while(|folder| *folder != root) {
                if unless_gone(fs::remove_dir(folder)).is_err() {
                    return unless_gone(sync(folder)).map(drop);
                }
            }
            sync(root)
        })
    }

    fn list(&self, prefix: &str) -> Pending<'static, Vec<Object>> {
        let wanted = prefix.to_owned();
        self.job("list", prefix, move |root, _| list(root, &wanted))
    }
}

impl FolderUpload {
    /// Runs `work` on the file, which is created first if need be.
    fn with_file<T: Send + 'static>(
        &mut self,
        work: impl FnOnce(Partial, &Path, &str) -> io::Result<T> + Send + 'static,
    ) -> Pending<'static, T> {
        let partial = self.partial.take();
        let has_begun = std::mem::replace(&mut self.has_begun, true);
        self.folder.job("write", &self.key, move |root, key| match partial {
            Some(partial) => work(partial, root, key),
            None if has_begun => Err(io::Error::other("an earlier part was not written")),
            None => work(Partial::create(root, key)?, root, key),
        })
    }
}

impl Upload for FolderUpload {
    fn write(&mut self, bytes: Bytes) -> Pending<'_, ()> {
        Box::pin(async move {
            let written = self.with_file(move |mut partial, _, _| partial.append(&bytes).map(|()| partial));
            self.partial = Some(written.await?);
            Ok(())
        })
    }

    fn finish(mut self: Box<Self>) -> Pending<'static, ()> {
        Box::pin(async move { self.with_file(|partial, root, key| partial.publish(root, key)).await })
    }
}

impl Drop for FolderUpload {
    fn drop(&mut self) {
        if let Some(partial) = self.partial.take() {
            self.folder.threads.handle().spawn_blocking(move || drop(partial));
        }
    }
}

/// Held while a partial file is replaced, or checked and renamed, so that an abandoned upload cannot publish the
/// unfinished file of a later one with the same key.
static NAMES: Mutex<()> = Mutex::new(());

impl Partial {
    fn create(root: &Path, key: &str) -> io::Result<Partial> {
        let path = root.join(format!("{key}{PARTIAL}"));
        let attempt = || {
            for (end, _) in key.match_indices('/') {
                match fs::create_dir(root.join(&key[..end])) {
                    Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(error),
                    _ => {}
                }
            }
            let _names = NAMES.lock();
            unless_gone(fs::remove_file(&path))?;
            File::create_new(&path)
        };
        // Try three times, because a concurrent deletion may remove a folder that was just created and is still empty.
        let file = attempt().or_else(|_| attempt()).or_else(|_| attempt())?;
        Ok(Partial { file, path })
    }

    /// Appends `bytes`, and has the kernel start writing them to the disk. One large sync at the end would hold up the
    /// syncs of logs on the same disk.
    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        let at = self.file.stream_position()?;
        self.file.write_all(bytes)?;
        chronik_os::advise_unneeded(self.file.as_fd(), at, bytes.len() as u64);
        Ok(())
    }

    fn publish(self, root: &Path, key: &str) -> io::Result<()> {
        let path = root.join(key);
        self.file.sync_all()?;
        self.if_not_replaced(|partial| fs::rename(partial, &path))?;
        path.ancestors().skip(1).take(key.split('/').count()).try_for_each(sync)
    }

    /// Runs `work` on `self.path`, or fails if a later upload has replaced the file at that path.
    fn if_not_replaced(&self, work: impl FnOnce(&Path) -> io::Result<()>) -> io::Result<()> {
        let _names = NAMES.lock();
        if fs::metadata(&self.path)?.ino() != self.file.metadata()?.ino() {
            return Err(io::Error::other("a later upload has taken its place"));
        }
        work(&self.path)
    }
}

impl Drop for Partial {
    fn drop(&mut self) {
        // If this fails, the partial file is deleted later, together with its key.
        let _ = self.if_not_replaced(|partial| fs::remove_file(partial));
    }
}

fn list(root: &Path, prefix: &str) -> io::Result<Vec<Object>> {
    let mut objects = Vec::new();
    let mut folders = vec![String::new()];
    while let Some(folder) = folders.pop() {
        let entries = fs::read_dir(root.join(&folder));
        let entries = if folder.is_empty() { Some(entries?) } else { unless_gone(entries)? };
        for entry in entries.into_iter().flatten() {
            let entry = entry?;
            let path = format!("{folder}{}", entry.file_name().to_string_lossy());
            let key = key_of(&path);
            if entry.file_type()?.is_dir() {
                let inner = path + "/";
                let start = key_of(&inner);
                let is_wanted = start.starts_with(prefix) || prefix.starts_with(&start);
                // Skip `lost+found`, which only root may read.
                if is_wanted && inner != "lost+found/" {
                    folders.push(inner);
                }
            } else if key.starts_with(prefix)
                && !key.ends_with(PARTIAL)
                && let Some(found) = unless_gone(entry.metadata())?
            {
                let modified = Millis(found.mtime().saturating_mul(1000) + found.mtime_nsec() / 1_000_000);
                objects.push(Object { key, size_bytes: found.len(), modified });
            }
        }
    }
    Ok(objects)
}

/// Returns the path of the object with this key, relative to the root.
fn path_of(key: &str) -> String {
    let mut path = String::new();
    for mut part in key.split_inclusive('/') {
        while part.trim_end_matches('/').len() > NAME_BYTES_MAX {
            let (piece, rest) = part.split_at(part.ceil_char_boundary(PIECE_BYTES));
            path.extend([piece, CONTINUED]);
            part = rest;
        }
        path.push_str(part);
    }
    path
}

/// The inverse of [`path_of`].
fn key_of(path: &str) -> String {
    let parts = path.split_inclusive('/');
    parts
        .map(|part| part.strip_suffix(CONTINUED).filter(|piece| piece.len() >= PIECE_BYTES).unwrap_or(part))
        .collect()
}

fn sync(folder: &Path) -> io::Result<()> {
    File::open(folder)?.sync_all()
}

fn unless_gone<T>(outcome: io::Result<T>) -> io::Result<Option<T>> {
    match outcome {
        // A file whose name is too long was never created.
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::InvalidFilename) => Ok(None),
        other => other.map(Some),
    }
}
