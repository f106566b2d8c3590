//! A batch is acknowledged only when it is committed in the answering cluster, at the offset in the response. No log
//! has a record twice, whichever cluster its producer sent the retry to. A producer that moves to the other cluster can
//! continue its sequence numbers.

use chronik_sim_operator::Found;
use chronik_types::{Offset, PartitionIndex};

use super::lineage::Batch;
use super::{Case, History, Log, Side};
use crate::invariants::Violation;
use crate::plan::host;

fn wrong(what: String) -> Result<(), Violation> {
    Err(Violation::new("acknowledged once", what))
}

/// Checks a batch that is new to all logs.
pub(super) fn check_append(history: &History, log: &Log, batch: &Batch) -> Result<(), Violation> {
    let lineages = &history.lineages;
    let serial = batch.records.first().and_then(Found::serial);
    let mut earlier = serial.into_iter().flat_map(|serial| lineages.holding(serial));
    // A duplicate of a batch below the log's start is allowed, because a copy has no producer state for such batches.
    match earlier.find(|id| lineages[*id].next > log.view.log_start && lineages.has(batch.parent, *id)) {
        Some(first) => wrong(format!("{batch} repeats {}", lineages[first])),
        None => Ok(()),
    }
}

impl History {
    /// Checks that a cluster was right to acknowledge, at `offset`, the batch that begins with the record `serial`.
    ///
    /// # Errors
    /// The batch is not committed at that offset in that cluster.
    pub fn check_acknowledged(&mut self, side: Side, serial: usize, offset: Offset) -> Result<(), Violation> {
        let mut holding = self.lineages.holding(serial).map(|id| &self.lineages[id]);
        let Some(batch) = holding.find(|batch| batch.base == offset && batch.committed[side].is_some())
        else {
            return wrong(format!(
                "cluster {side} acknowledges record {serial} at offset {offset}, and lacks it"
            ));
        };
        self.cases.count(Case::Forwarded, usize::from(batch.side != side));
        Ok(())
    }

    /// Whether the batch with the record `serial` was written below the offset at which this cluster's copy began.
    pub fn is_skipped(&self, side: Side, index: PartitionIndex, serial: usize) -> bool {
        let first = self.first(side, index);
        self.lineages.holding(serial).any(|id| self.lineages[id].next <= first)
    }

    /// Checks that the broker on the host `from` may refuse an idempotent producer's next sequence number. A deposed
    /// leader may, since it has not seen the new leader's batches. Real clients never return to one (KIP-320).
    ///
    /// # Errors
    /// The broker is the current leader, and no record was ever lost or left behind.
    pub fn check_out_of_order(&self, side: Side, index: PartitionIndex, from: &str) -> Result<(), Violation> {
        let leader = self.topic(side).and_then(|topic| Some(topic.partition(index)?.leader));
        let is_deposed = leader.is_some_and(|leader| *host(leader) != *from);
        if is_deposed || self.has_forked || self.may_lose != [false; 2] {
            return Ok(());
        }
        wrong(format!("cluster {side} takes a producer's next batch for out of order"))
    }
}
