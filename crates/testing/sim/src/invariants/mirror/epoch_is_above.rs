//! No leader's epoch is below that of a batch in its log, or consumers would take the log for truncated. A mirror's is
//! far above those of the batches that it copies, so that no epoch which the source reaches unseen is used here too.

use chronik_metadata::mirror::EPOCH_GAP;

use super::{History, Key, Log};
use crate::invariants::Violation;

pub(super) fn check(history: &History, key: Key, log: &Log) -> Result<(), Violation> {
    let Some(last) = log.batches.last().map(|last| &history.lineages[*last]) else { return Ok(()) };
    let epoch = log.view.leader_epoch;
    let room = if last.side == key.0 { 0 } else { EPOCH_GAP / 2 };
    if epoch.0 - room >= last.epoch.0 {
        return Ok(());
    }
    Err(Violation::new("epoch is above", format!("it leads in epoch {epoch}, and has {last}")))
}
