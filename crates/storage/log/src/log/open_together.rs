//! Opens many logs at broker startup: in parallel, and with a single sync for everything that recovery has written.

use std::sync::Arc;

use super::open::{Folder, Opening};
use super::opening::Open;
use super::{Context, Flush, Log, Recovery};
use crate::disk::{FileSystem, map_parallel};
use crate::error::LogError;
use crate::files::Files;

impl Log {
    /// Like [`Log::open`], with what is known of the folder. With [`Folder::Missing`] it does no I/O, unless the log
    /// should have records.
    ///
    /// # Errors
    /// As [`Log::open`].
    pub fn open_in(files: &Arc<Files>, open: &Open, folder: &Folder) -> Result<(Log, Recovery), LogError> {
        let Opening { log, mut recovery, flush } = Log::begin_open(files, open, folder)?;
        flush.iter().try_for_each(|flush| flush.run())?;
        for path in std::mem::take(&mut recovery.leftovers) {
            files.disk().remove_file(&path).context("remove", &path)?;
        }
        Ok((log, recovery))
    }

    /// Opens logs of one log directory like [`Log::open_in`], but leaves [`Recovery::leftovers`] to the caller. `whole`
    /// is the directory's file system. Blocks until all are open.
    pub fn open_together(
        files: &Arc<Files>,
        logs: Vec<(&Open, &Folder)>,
        whole: Option<&dyn FileSystem>,
    ) -> impl Iterator<Item = Result<(Log, Recovery), LogError>> + use<> {
        // The logs are boxed, because each vector that they pass through would otherwise take megabytes of fresh pages.
        let begin = |(open, folder)| Log::begin_open(files, open, folder).map(Box::new);
        let opening = map_parallel(&**files.disk(), logs, begin);
        let flushes: Vec<&Flush> = opening.iter().flatten().filter_map(|one| one.flush.as_deref()).collect();
        // Count the logs for which recovery deferred a sync. A sync of the file system covers these logs too, and lets
        // them use the journal at once.
        let deferred = opening.iter().flatten().filter(|one| one.log.sync.needs_files()).count();
        let mut singly = None;
        let mut each = || singly = Some(Flush::run_together(&flushes, None));
        let together = match whole {
            Some(whole) if flushes.len() + deferred > 1 => whole.sync(flushes.len() + deferred, &mut each),
            _ => {
                each();
                Ok(())
            }
        };
        let is_all_synced = singly.is_none() && together.is_ok();
        let mut singly = singly.map(Vec::into_iter);
        let finish = move |opening: Result<Box<Opening>, LogError>| {
            let Opening { mut log, recovery, flush } = *opening?;
            if let Err(error) = &together {
                let error = std::io::Error::new(error.kind(), error.to_string());
                return Err(LogError::io("sync the file system of", &log.dir, error));
            }
            flush.and_then(|_| singly.as_mut()?.next()).transpose()?;
            if is_all_synced {
                log.sync.undefer();
            }
            Ok((log, recovery))
        };
        opening.into_iter().map(finish)
    }
}
