//! The working memory of one partition of a schedule, out of the node's budget.
//!
//! The store claims memory as it learns the size of the data that it reads or sends. A claim never waits: if it fails,
//! the task releases its memory, queues for the larger amount, and repeats the step.

use std::sync::Arc;
use std::time::Duration;

use chronik_broker_core::cluster::Cluster;
use chronik_runtime::owner::Owner;
use chronik_runtime::pool::Permit;
use chronik_types::Name;
use chronik_types::lock::Mutex;

use crate::store::{Fault, UNCLAIMED_BYTES_MAX};

/// How many copies of each record to reserve memory for. A record can be in several places at once, such as a page, the
/// outbox, a checkpoint, a round and its request.
const COPIES: usize = 6;
/// How long a task may hold memory that others wait for, while it waits for replicas or for its target.
const HOLD_MAX: Duration = Duration::from_secs(5);

pub(crate) struct WorkingMemory {
    cluster: Arc<Cluster>,
    pub(crate) owner: Owner,
    /// The memory that is held, and the elapsed time at which it was granted.
    held: Mutex<Option<(Permit, Duration)>>,
}

impl WorkingMemory {
    pub(crate) fn new(cluster: &Arc<Cluster>, topic: &Name) -> WorkingMemory {
        let owner = Owner::service("schedules", topic);
        WorkingMemory { cluster: Arc::clone(cluster), owner, held: Mutex::default() }
    }

    /// Returns how many bytes of records fit into the memory that is held.
    pub(crate) fn bytes(&self) -> usize {
        self.held.lock().as_ref().map_or(0, |(permit, _)| permit.units() / COPIES)
    }

    /// See [`Log::claim`](crate::store::Log::claim).
    pub(crate) fn claim(&self, bytes: usize) -> Result<(), Fault> {
        if bytes <= UNCLAIMED_BYTES_MAX || bytes <= self.bytes() {
            return Ok(());
        }
        // Reserve some headroom, so that a step is not repeated for each further record.
        let bytes = bytes + bytes.min(4 << 20) / 4;
        let permit =
            self.cluster.budget.try_reserve(&self.owner, bytes * COPIES).ok_or(Fault::Memory(bytes))?;
        *self.held.lock() = Some((permit, self.cluster.env.elapsed()));
        Ok(())
    }

    pub(crate) fn release(&self) {
        *self.held.lock() = None;
    }

    /// Releases the memory that is held, and waits for enough for `bytes` of records.
    pub(crate) async fn wait_for(&self, bytes: usize) {
        self.release();
        if bytes > 0 {
            let permit = self.cluster.budget.reserve(&self.owner, bytes * COPIES).await;
            *self.held.lock() = Some((permit, self.cluster.env.elapsed()));
        }
    }

    /// Fails if the memory has been held for too long, and others wait for it.
    pub(crate) fn check_turn(&self) -> Result<(), Fault> {
        match &*self.held.lock() {
            Some((permit, since))
                if self.cluster.env.elapsed() >= *since + HOLD_MAX && permit.is_wanted() =>
            {
                Err(Fault::Evicted(permit.units() / COPIES))
            }
            _ => Ok(()),
        }
    }
}
