//! Transactional producers. They use the KIP-890 protocol if `is_newer`, and else the older one. They write to several
//! partitions, commit, abort, abandon transactions, send late batches, and carry on after being fenced. [`copy`] adds
//! consume-transform-produce, and [`offsets`] tests offset expiry.
//!
//! The responses are checked by [`all_or_nothing`](crate::invariants::all_or_nothing).

mod copy;
mod offsets;
mod oracle;
mod producer;
mod read;

use chronik_types::SortedMap;

use super::Clients;
use super::records::Partition;
use crate::invariants::all_or_nothing::{Id, Record};
pub use oracle::Transactions;
use producer::{Producer, Step, Stop};
pub(crate) use read::record_of;

impl Clients {
    /// Runs one transaction after the other until stopped.
    pub async fn transact(self, oracle: Transactions, slot: u64, partitions: i32, is_newer: bool) {
        let mut number = 0;
        let mut zombie = None::<Producer>;
        while let Some(mut producer) = Producer::start(&self, &oracle, slot, is_newer).await {
            if let Some(zombie) = zombie.take() {
                zombie.continue_fenced(Id { slot, number }, partitions).await;
            }
            self.does("have transactions");
            while !self.is_stopping() {
                number += 1;
                let id = Id { slot, number };
                if producer.fill(id, partitions).await.is_none() {
                    break;
                }
                if !self.think_time.is_zero() {
                    self.pause_briefly().await;
                }
                if self.world.chance(6) {
                    zombie = Some(producer);
                    break;
                }
                if producer.finish(id, partitions).await.is_none() {
                    break;
                }
            }
        }
    }
}

impl Producer {
    fn any_of(&self, partitions: i32) -> Partition {
        self.clients.world.below(partitions as u64) as i32
    }

    /// Writes the records of a transaction. Returns `None` if the producer must start over, which may leave the
    /// transaction open.
    async fn fill(&mut self, id: Id, partitions: i32) -> Option<()> {
        let records = 1 + self.clients.world.below(5);
        self.oracle.note(|ledger| ledger.begin(id, records));
        let mut batches: SortedMap<Partition, Vec<Record>> = SortedMap::new();
        for record in 0..records {
            batches.entry(self.any_of(partitions)).or_default().push((id, record));
        }
        for (partition, records) in batches {
            self.send(partition, &records).await?;
            self.oracle.note(|ledger| ledger.written(id, partition, self.last_offset));
        }
        Some(())
    }

    /// Commits or aborts the transaction. Returns `None` if the producer must start over.
    async fn finish(&mut self, id: Id, partitions: i32) -> Option<()> {
        if self.clients.world.chance(70) {
            self.oracle.note(|ledger| ledger.commit_requested(id));
            self.take(Step::End(true)).await?;
            self.oracle.judge(|ledger| ledger.commit_confirmed(id));
            return Some(());
        }
        let mut before = self.duplicate();
        self.take(Step::End(false)).await?;
        if self.clients.world.chance(70) {
            return Some(());
        }
        // Simulate a delayed batch that arrives after the abort, which KIP-890's verification must reject.
        match before.write(self.any_of(partitions), &[(id, 0)]).await {
            // The batch arrived before the marker, and is aborted with the rest.
            Ok(()) if !self.is_newer => self.sequences = before.sequences,
            // Start over: the batch may still arrive, and the older protocol would add it to the next transaction.
            Err(Stop::Again) if !self.is_newer => return None,
            _ => {}
        }
        Some(())
    }

    /// Tries to write and commit after a newer producer has taken over the transactional id. Both must fail.
    async fn continue_fenced(mut self, id: Id, partitions: i32) {
        let wrote = self.write(self.any_of(partitions), &[(id, 0)]).await.is_ok();
        let committed = self.end(true).await.is_ok();
        if wrote || committed {
            let what = if wrote { "wrote to" } else { "committed" };
            self.oracle.violated(format!("fencing: a producer {what} {id:?} after it was replaced"));
        }
    }
}
