//! Disk space reserved for the quorum, as a few preallocated files in the log directory that holds the metadata log.
//!
//! A vote, a new epoch or a topic deletion must be written even when the disk is out of space or inodes, so the files
//! are deleted one at a time as needed. They are recreated once there is space again.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use chronik_log::disk::{Disk, Mode, is_full};

/// The number of reserve files. Each also reserves an inode.
const FILES: u64 = 8;

/// The set of reserve files.
pub struct Reserve {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    /// The total size of all files.
    bytes: u64,
}

impl Reserve {
    pub fn new(disk: &Arc<dyn Disk>, dir: &Path, bytes: u64) -> Reserve {
        Reserve { disk: Arc::clone(disk), dir: dir.to_owned(), bytes }
    }

    fn path(&self, number: u64) -> PathBuf {
        if chronik_types::planted!(NameReserveLikePartitions) {
            return self.dir.join(format!("reserve-{number}"));
        }
        path_in(&self.dir, number)
    }

    /// Creates the missing files, as far as space allows. Blocks on disk I/O.
    pub fn fill(&self) {
        let each = self.bytes / FILES;
        if each == 0 {
            return;
        }
        for path in (0..FILES).map(|number| self.path(number)) {
            if self.disk.exists(&path).unwrap_or(true) {
                continue;
            }
            let made = self.disk.open(&path, Mode::Create).and_then(|file| file.allocate(each));
            if let Err(error) = made {
                let _ = self.delete_file(&path);
                if !is_full(&error) {
                    tracing::warn!(path = %path.display(), %error, "no disk space could be reserved for the quorum");
                }
                return;
            }
        }
    }

    /// Deletes one file to free its space. Returns `false` if none is left.
    pub fn release(&self) -> bool {
        self.bytes > 0 && (0..FILES).any(|number| self.delete_file(&self.path(number)).is_ok())
    }

    fn delete_file(&self, path: &Path) -> io::Result<()> {
        self.disk.open(path, Mode::Write)?.set_len(0)?;
        self.disk.remove_file(path)
    }
}

/// Returns the path of a reserve file. The name must not end in a dash and a number, which would look like a
/// partition's folder.
fn path_in(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("reserve.{number}"))
}

#[cfg(test)]
mod tests {
    use chronik_fakes::disk::MemoryDisk;

    use super::*;

    #[test]
    fn each_file_gives_its_place_up_once() {
        let memory = MemoryDisk::new(1);
        let disk: Arc<dyn Disk> = Arc::new(memory.clone());
        let reserve = Reserve::new(&disk, Path::new("/"), 8000);
        memory.set_capacity(4500);
        reserve.fill();
        assert_eq!(memory.used_bytes(), 4000, "as much as there is room for");
        memory.set_capacity(u64::MAX);
        reserve.fill();
        assert_eq!(memory.used_bytes(), 8000);
        for _ in 0..8 {
            assert!(reserve.release());
        }
        assert!(!reserve.release());
        assert_eq!(memory.used_bytes(), 0);
        assert!(!Reserve::new(&disk, Path::new("/"), 0).release());
    }
}
