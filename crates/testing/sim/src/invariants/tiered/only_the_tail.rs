//! While the store is available, an empty replica fetches only the records that have not been uploaded (KIP-1023).

use chronik_types::{NodeId, Offset, SortedMap};

use super::{History, Key};
use crate::invariants::Violation;

/// A snapshot of the end offsets of the remote segments, for each partition that uploads.
pub struct Uploaded(SortedMap<Key, Offset>);

impl Uploaded {
    /// Takes the snapshot.
    pub fn of(history: &History) -> Uploaded {
        let known = history.lock();
        let is_copied = |topic| !known.has_config(topic, "remote.log.copy.disable", "true");
        let logs = known.logs.iter().filter(|(_, log)| is_copied(&log.name.topic));
        let ends =
            logs.filter_map(|(key, _)| Some((*key, known.catalog.finished(*key).map(|it| it.end).max()?)));
        Uploaded(ends.collect())
    }

    /// Checks the replicas of a node whose disk was replaced after the snapshot.
    ///
    /// # Errors
    /// A replica has copied records that were already uploaded.
    pub fn check(&self, history: &History, node: NodeId) -> Result<(), Violation> {
        for (key, end) in &self.0 {
            if let Some(replica) =
                history.replica(*key, node).filter(|replica| replica.view.local_start < *end)
            {
                return Err(Violation::new(
                    "only the tail",
                    format!("{replica}: all up to {end} was uploaded"),
                ));
            }
        }
        Ok(())
    }
}
