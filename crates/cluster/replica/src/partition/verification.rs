//! Transaction verification (KIP-890). A transaction's first batch in a partition is accepted only if the coordinator
//! has added the partition to the transaction. Otherwise no marker would ever arrive, and `read_committed` consumers
//! would block forever.
//!
//! The coordinator is asked outside of the partition's lock. If the transaction ends meanwhile, its marker arrives
//! first and invalidates the verification.
//!
//! A log accepts any sequence number from an unknown producer. So the verification also records which batch must come
//! first. Otherwise a batch that overtakes it would be appended, and the first one rejected permanently.

use std::time::Duration;

use chronik_records::batch::Origin;
use chronik_types::{ErrorCode, LeaderEpoch, Offset, ProducerEpoch, ProducerId, SortedMap};

use super::{Partition, PartitionState};

/// The precondition of an append that this node makes itself. The node has computed the batch from the log's state in
/// one leader epoch, so the batch is valid only in that epoch.
#[derive(Clone, Copy)]
pub struct Fence {
    /// The epoch that the decision was made in.
    pub epoch: LeaderEpoch,
    /// The log end offset that the append requires, if any.
    pub end: Option<Offset>,
}

/// The conditions for an append on the leader.
#[derive(Clone, Copy)]
pub struct AppendOptions {
    /// Whether this is acks=all: the ISR size is checked first, and the outcome includes a wait for the commit.
    pub all: bool,
    /// Whether the batch comes from a client or from a coordinator.
    pub origin: Origin,
    /// The leader epoch and log end offset that the append requires, if any.
    pub fence: Option<Fence>,
    /// Whether the batch is a marker that ends a transaction of an earlier producer epoch. A transaction open in the
    /// marker's own epoch is then the next one, which it must not end.
    pub is_of_former_epoch: bool,
    /// The verification that allows the batch to begin a transaction in this partition.
    pub verified: Option<Verified>,
    /// The circumstances of the batch, if it comes from a Produce request.
    pub sent: Option<Sent>,
}

/// The broker's knowledge that affects the check of a client's sequence number ([`chronik_log::SequenceContext`]).
#[derive(Clone, Copy)]
pub struct Sent {
    /// The time of the append, on the monotonic clock.
    pub at: Duration,
    pub predecessor_error: Option<ErrorCode>,
    /// Whether the request's version lets a refusal name the new leader (KIP-951).
    pub takes_leader_hints: bool,
    /// Whether the controller may have fenced this broker.
    pub may_be_fenced: bool,
    /// Whether the producer id is below this cluster's own range, so that another cluster may have given it out too.
    pub may_share_id: bool,
}

impl AppendOptions {
    /// Returns the options for a client's batch that does not begin a transaction.
    pub fn of_client(all: bool) -> AppendOptions {
        AppendOptions {
            all,
            origin: Origin::Client,
            fence: None,
            is_of_former_epoch: false,
            verified: None,
            sent: None,
        }
    }
}

/// Why a transaction may begin in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verified {
    /// The coordinator confirmed the transaction after [`Partition::begin_verification`].
    ByCoordinator(Verification),
    /// Verification is off (`transaction.partition.verification.enable`).
    Disabled,
}

/// A token for one verification request to the coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Verification {
    epoch: LeaderEpoch,
    producer_epoch: ProducerEpoch,
    number: u64,
}

/// The pending verifications of a partition: one per producer, for its latest epoch.
#[derive(Default)]
pub(super) struct Verifications {
    last: u64,
    under_way: SortedMap<ProducerId, Pending>,
}

impl Verifications {
    pub(super) const NONE: Verifications = Verifications { last: 0, under_way: SortedMap::new() };

    /// Whether no verification was ever begun. Only then may this state be freed, because the counter must never give a
    /// number twice.
    pub(super) fn is_unused(&self) -> bool {
        self.last == 0
    }
}

#[derive(Clone, Copy)]
struct Pending {
    verification: Verification,
    /// The highest sequence number that the producer's first batch may have.
    first_sequence: i32,
}

/// The maximum number of verifications that a partition keeps for producers that are expected to retry.
const RETRIED_MAX: usize = 10_000;

impl Partition {
    /// Starts a verification if the producer's batch would begin a transaction here. Returns `None` if a transaction is
    /// already open, so that the coordinator need not be asked.
    ///
    /// `first_sequence` is 0 for a producer that bumps its epoch with every transaction (KAFKA-18202), and otherwise
    /// the batch's base sequence.
    pub fn begin_verification(
        &self,
        producer: ProducerId,
        epoch: ProducerEpoch,
        first_sequence: i32,
    ) -> Option<Verification> {
        let mut state = self.state.lock();
        let state = &mut *state;
        if state.log.as_ref()?.has_transaction(producer, epoch) {
            return None;
        }
        let verifications = &mut state.rare.verifications;
        // Concurrent first requests of one transaction share a verification.
        if let Some(pending) = verifications.under_way.get_mut(&producer)
            && (pending.verification.epoch, pending.verification.producer_epoch)
                == (state.leader_epoch, epoch)
        {
            pending.first_sequence = pending.first_sequence.min(first_sequence);
            return Some(pending.verification);
        }
        verifications.last += 1;
        let verification =
            Verification { epoch: state.leader_epoch, producer_epoch: epoch, number: verifications.last };
        verifications.under_way.insert(producer, Pending { verification, first_sequence });
        Some(verification)
    }

    /// Checks that a verification is still valid.
    ///
    /// # Errors
    /// `INVALID_TXN_STATE` if the transaction has ended since the coordinator was asked, and `NOT_LEADER_OR_FOLLOWER`
    /// if the leader epoch has changed.
    pub fn check_verified(&self, producer: ProducerId, verification: Verification) -> Result<(), ErrorCode> {
        let state = self.state.lock();
        if state.log.as_ref().is_some_and(|log| log.has_transaction(producer, verification.producer_epoch)) {
            return Ok(());
        }
        state.check_begin(producer, Some(Verified::ByCoordinator(verification)))
    }

    /// Invalidates the producer's verification if its epoch is below `below`, because the transaction is ending or the
    /// coordinator rejected it.
    pub fn end_verification(&self, producer: ProducerId, below: ProducerEpoch) {
        self.state.lock().forget_verification(producer, below);
    }

    /// Handles a retriable verification failure, after which the producer will resend its batch. The verification is
    /// kept, so that no later batch overtakes the resent one. It is dropped if more than `RETRIED_MAX` are pending.
    pub fn postpone_verification(&self, producer: ProducerId) {
        let verifications = &mut self.state.lock().rare.verifications;
        if verifications.under_way.len() > RETRIED_MAX {
            verifications.under_way.remove(&producer);
        }
    }
}

impl PartitionState {
    /// Returns the highest sequence number with which the producer's transaction may begin, if a verification is
    /// pending.
    pub(super) fn first_verified(&self, producer: ProducerId) -> Option<i32> {
        self.rare.verifications.under_way.get(&producer).map(|pending| pending.first_sequence)
    }

    /// Checks that a batch with this verification may begin a transaction.
    pub(super) fn check_begin(
        &self,
        producer: ProducerId,
        verified: Option<Verified>,
    ) -> Result<(), ErrorCode> {
        let pending = self.rare.verifications.under_way.get(&producer).map(|pending| pending.verification);
        match verified {
            Some(Verified::Disabled) => Ok(()),
            // The marker may have gone to another leader. More often a reassignment has only raised the epoch and the
            // transaction is intact, so return a retriable error.
            Some(Verified::ByCoordinator(own)) if own.epoch != self.leader_epoch => {
                Err(ErrorCode::NotLeaderOrFollower)
            }
            Some(Verified::ByCoordinator(own)) if pending == Some(own) => Ok(()),
            _ => Err(ErrorCode::InvalidTxnState),
        }
    }

    /// Removes the producer's pending verification if its producer epoch is below `below`.
    pub(super) fn forget_verification(&mut self, producer: ProducerId, below: ProducerEpoch) {
        let asked = self.rare.verifications.under_way.get(&producer);
        if asked.is_some_and(|asked| asked.verification.producer_epoch < below) {
            self.rare.verifications.under_way.remove(&producer);
            if self.rare.verifications.under_way.is_empty() {
                // An emptied tree keeps its root, so replace it to free that memory.
                self.rare.verifications.under_way = SortedMap::new();
            }
        }
    }
}
