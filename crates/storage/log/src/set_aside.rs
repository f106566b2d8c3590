//! Measures the data that stays until an operator removes it: files of truncated records, and stray logs.
//!
//! Their folders are recorded when they are found at startup and when they are created, so measuring visits no other
//! folder.

use std::io;
use std::path::{Path, PathBuf};

use crate::lock::Mutex;
use chronik_types::SortedSet;

use crate::dir_name::{DirKind, DirName};
use crate::disk::Disk;

/// The folders of a node that are stray logs, or have had truncated records.
#[derive(Debug, Default)]
pub struct SetAside(Mutex<SortedSet<PathBuf>>);

/// The number and the size of the truncated files and the stray logs in one log directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SetAsideSizes {
    pub truncated_files: u64,
    pub truncated_bytes: u64,
    pub stray_logs: u64,
    pub stray_bytes: u64,
}

impl SetAside {
    pub(crate) fn note(&self, folder: &Path) {
        self.0.lock().insert(folder.to_owned());
    }

    /// Records a folder if it is a stray log, or if one of its file `names` is a file of truncated records.
    pub(crate) fn note_found<'a>(&self, folder: &Path, mut names: impl Iterator<Item = &'a str>) {
        if names.any(is_truncated) || is_stray(folder) {
            self.note(folder);
        }
    }

    /// Measures one log directory, and stops tracking the folders that an operator has cleaned up. Blocks.
    pub fn measure(&self, disk: &dyn Disk, log_dir: &Path) -> SetAsideSizes {
        let folders: Vec<PathBuf> = self.0.lock().extract_if(.., |it| it.parent() == Some(log_dir)).collect();
        let mut sizes = SetAsideSizes::default();
        for folder in folders {
            match disk.list(&folder) {
                Ok(entries) if is_stray(&folder) => {
                    sizes.stray_logs += 1;
                    sizes.stray_bytes += entries.iter().map(|entry| entry.len).sum::<u64>();
                }
                Ok(mut entries) => {
                    entries.retain(|entry| is_truncated(&entry.name));
                    if entries.is_empty() {
                        continue;
                    }
                    sizes.truncated_files += entries.len() as u64;
                    sizes.truncated_bytes += entries.iter().map(|entry| entry.len).sum::<u64>();
                }
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                Err(_) => {}
            }
            self.note(&folder);
        }
        sizes
    }
}

fn is_truncated(name: &str) -> bool {
    name.ends_with(".truncated")
}

fn is_stray(folder: &Path) -> bool {
    let name = folder.file_name().and_then(|name| DirName::parse(name.to_str()?));
    name.is_some_and(|name| name.kind == DirKind::Stray)
}
