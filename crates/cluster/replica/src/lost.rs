//! The committed records that followers have truncated since the broker started, because their leader lacked them.
//!
//! A loss is reported for as long as the file with those records exists, so an operator acknowledges the loss by
//! removing the file.

use std::collections::VecDeque;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use chronik_log::disk::Disk;
use chronik_types::lock::Mutex;
use chronik_types::{Offset, TopicPartition};

/// The most losses that a log directory remembers.
const LOSSES_MAX: usize = 1000;

/// One truncation of committed records.
#[derive(Clone)]
pub struct Loss {
    pub partition: TopicPartition,
    pub offsets: Range<Offset>,
    /// The file that has the records or, if the disk had no room for it, the log's folder.
    pub path: PathBuf,
}

/// The losses of one log directory, oldest first.
pub struct Losses {
    disk: Arc<dyn Disk>,
    all: Mutex<VecDeque<Loss>>,
}

impl Losses {
    pub(crate) fn new(disk: &Arc<dyn Disk>) -> Losses {
        Losses { disk: Arc::clone(disk), all: Mutex::default() }
    }

    pub(crate) fn note(&self, loss: Loss) {
        let mut all = self.all.lock();
        if all.len() < LOSSES_MAX {
            all.push_back(loss);
        }
    }

    /// Returns the oldest loss whose file still exists, and how many later ones are remembered.
    pub fn oldest(&self) -> Option<(Loss, usize)> {
        loop {
            let oldest = self.all.lock().front()?.clone();
            let exists = self.disk.exists(&oldest.path).unwrap_or(true);
            let mut all = self.all.lock();
            if exists {
                return Some((oldest, all.len().saturating_sub(1)));
            }
            all.pop_front_if(|loss| loss.path == oldest.path);
        }
    }
}
