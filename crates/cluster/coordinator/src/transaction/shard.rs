//! The transaction shard on a partition's leader: its ledger, plus the state that Kafka keeps only in memory.

use std::collections::VecDeque;

use chronik_config::TransactionConfig;
use chronik_runtime::panics;
use chronik_types::{ErrorCode, Millis, Name, Offset, ProducerEpoch, SortedMap, SortedSet};

use super::requests::{Describe, Inclusion, Markers, TransactionReply, TransactionRequest};
use super::state::{Change, NO_ID, Status, Transaction, TransactionState};
use super::waiting::{WaitingRequests, waits_for};
use crate::ages::Ages;
use crate::ledger::{Ledger, Log};
use crate::machine::{CoordinatorState, Machine};
use crate::view::EventContext;

/// The maximum number of expired transactional ids that one tick deletes.
const FORGOTTEN_MAX: usize = 4000;
/// The pause between two ticks when a timer has more work than one tick may do. Requests are served meanwhile.
const STEP_PAUSE_MS: i64 = 10;

/// The size of a record batch header.
const BATCH_OVERHEAD: usize = 61;

/// The transactions of one partition of `__transaction_state`, in one epoch. `T` identifies a waiting caller.
pub struct Transactions<T> {
    pub(super) options: TransactionConfig,
    pub(super) batch_bytes_max: usize,
    pub(super) ledger: Ledger<TransactionState, T, TransactionReply>,
    /// The previous epoch of each transactional id, used to recognize retries.
    pub(super) former_epochs: SortedMap<Name, ProducerEpoch>,
    /// When the latest transaction of each id began, on the monotonic clock. Every open one has an entry.
    pub(super) began: SortedMap<Name, Millis>,
    ages: Ages,
    /// Prepared transactions, each with the offset that must be committed before its markers are sent.
    prepared: VecDeque<(Offset, Name)>,
    /// Requests that wait for a transaction's end.
    pub(super) parked: WaitingRequests<T>,
    /// When to check next for timed-out transactions, on the monotonic clock.
    next_timeout_check: Millis,
    next_expiry: Millis,
    /// The ids whose transactions do not time out for now, because aborting them has panicked.
    pub(super) suspended: SortedSet<Name>,
}

impl<T> Transactions<T> {
    /// Becomes leader. Markers of prepared transactions that are not known to be complete are sent again.
    pub fn new(
        options: TransactionConfig,
        batch_bytes_max: usize,
        machine: Machine<TransactionState>,
        log: Log,
        at: &EventContext<'_>,
    ) -> Self {
        let prepared = machine.state().iter().filter(|(_, transaction)| transaction.status.is_prepared());
        let prepared = prepared.map(|(id, _)| (log.end, id.clone())).collect();
        let open = machine.state().iter().filter(|(_, transaction)| transaction.status == Status::Ongoing);
        let age_ms = |started: Millis| at.expiry_time.0.saturating_sub(started.0).max(0);
        let began = open.map(|(id, open)| (id.clone(), Millis(at.clock.0 - age_ms(open.started)))).collect();
        let mut shard = Transactions {
            options,
            batch_bytes_max,
            ledger: Ledger::new(machine, log),
            former_epochs: SortedMap::new(),
            began,
            ages: Ages::default(),
            prepared,
            parked: WaitingRequests::new(),
            next_timeout_check: Millis(0),
            next_expiry: Millis(0),
            suspended: SortedSet::new(),
        };
        shard.next_timeout_check = after(at, shard.options.timeout_check_interval_ms);
        shard.next_expiry = after(at, shard.options.expiration_check_interval_ms);
        shard
    }

    /// Returns the replicated state, including changes that are not committed yet.
    pub fn state(&self) -> &TransactionState {
        self.ledger.machine().state()
    }

    /// Decides a request, or parks it until the previous transaction completes. The resulting records and replies are
    /// then in the ledger.
    pub fn handle(&mut self, at: &EventContext<'_>, request: TransactionRequest, token: T) {
        if let Some((request, token)) = self.wait_for_end(at, request, token) {
            self.decide(at, request, token);
        }
    }

    /// Parks the request if its transaction is completing, or if earlier requests for the id are parked. Otherwise
    /// returns it.
    pub(super) fn wait_for_end(
        &mut self,
        at: &EventContext<'_>,
        request: TransactionRequest,
        token: T,
    ) -> Option<(TransactionRequest, T)> {
        let wait_ms = self.parked.wait_max_ms;
        let id = if wait_ms > 0 { waits_for(&request) } else { None };
        let id = id.filter(|id| self.is_ending(id) || self.parked.contains(id)).cloned();
        let Some(id) = id else { return Some((request, token)) };
        self.parked.push(id, after(at, wait_ms), request, token);
        None
    }

    pub(super) fn is_ending(&self, id: &Name) -> bool {
        self.state().get(id).is_some_and(|known| known.status.is_prepared())
    }

    pub(super) fn decide(&mut self, at: &EventContext<'_>, request: TransactionRequest, token: T) {
        if let Some(reply) = self.answer_interrupted(at, &request) {
            return self.reply_as_leader(token, reply);
        }
        match request {
            TransactionRequest::Import(request) => self.import(at, &request, token),
            TransactionRequest::InitProducerId(request) => self.init_producer_id(at, request, token),
            TransactionRequest::Partitions(request) => match request.inclusion {
                Inclusion::Verify => self.verify(&request, token),
                Inclusion::Add | Inclusion::AddV2 => self.add_partitions(at, request, token),
            },
            TransactionRequest::EndTransaction(request) if self.is_abort_of_import(&request) => {
                self.replace_imported_id(at, &request, token);
            }
            TransactionRequest::EndTransaction(request) => self.end_transaction(at, request, token),
            TransactionRequest::MarkersWritten(id, producer) => {
                self.markers_written(at, &id, producer, token);
                // A parked request may end the next transaction, and those behind it then wait again.
                while !self.is_ending(&id)
                    && let Some((request, token)) = self.parked.pop(&id)
                {
                    self.decide(at, request, token);
                }
            }
            TransactionRequest::Describe(Describe(id)) => {
                let transaction = self.state().get(&id).cloned();
                self.reply(token, TransactionReply::Described(transaction));
            }
            TransactionRequest::List(request) => self.list(at, &request, token),
        }
    }

    /// Aborts transactions that have timed out, forgets unused ids, and answers requests that have waited
    /// long enough.
    pub fn tick(&mut self, at: &EventContext<'_>) {
        while let Some(overdue) = self.parked.pop_overdue(at.clock) {
            for (request, token) in overdue {
                let id = request.id().cloned().unwrap_or_default();
                panics::attribute(&id, || self.decide(at, request, token));
            }
        }
        if at.clock >= self.next_timeout_check {
            let pause_ms =
                if self.abort_timed_out(at) { STEP_PAUSE_MS } else { self.options.timeout_check_interval_ms };
            self.next_timeout_check = after(at, pause_ms);
        }
        if at.clock >= self.next_expiry {
            let pause_ms = if self.forget_unused(at) {
                STEP_PAUSE_MS
            } else {
                self.options.expiration_check_interval_ms
            };
            self.next_expiry = after(at, pause_ms);
        }
    }

    /// When [`Transactions::tick`] has something to do, on the monotonic clock.
    pub fn next_deadline(&self) -> Millis {
        let next = self.next_timeout_check.min(self.next_expiry);
        self.parked.next_deadline().map_or(next, |until| until.min(next))
    }

    /// Gives up leadership, and returns all waiting callers.
    #[must_use = "each token is a waiting caller"]
    pub fn resign(self) -> Vec<T> {
        self.ledger.resign().into_iter().chain(self.parked.into_tokens()).collect()
    }

    /// Rolls back the unappended decisions after the log has refused an append. Returns the callers whose requests
    /// failed.
    #[must_use = "each token is a waiting caller"]
    pub fn refused(&mut self) -> Vec<T> {
        let (callers, undone) = self.ledger.refused();
        for change in &undone {
            self.former_epochs.remove(&change.id);
        }
        self.prepared.retain(|(until, _)| *until <= self.ledger.end());
        callers
    }

    /// The markers to send now; each is returned once.
    pub fn markers(&mut self) -> Vec<Markers> {
        let mut markers = Vec::new();
        while let Some((_, id)) = self.prepared.pop_front_if(|(until, _)| self.ledger.is_committed(*until)) {
            let Some(transaction) = self.state().get(&id).filter(|found| found.status.is_prepared()) else {
                continue;
            };
            markers.push(Markers {
                producer: transaction.producer,
                commit: transaction.status == Status::PrepareCommit,
                partitions: transaction.partitions.iter().cloned().collect(),
                client_version: transaction.client_version,
                since: transaction.updated,
                id,
            });
        }
        markers
    }

    /// Queues a reply, which is sent once all earlier decisions are committed.
    pub(super) fn reply(&mut self, token: T, reply: TransactionReply) {
        self.ledger.write(&[], Some((token, reply)));
    }

    /// Sends a reply only after a committed write has proved that this broker is still the leader. Used for replies
    /// that change nothing but that the producer treats as final. Otherwise a deposed coordinator could fence a healthy
    /// producer, or mistake a commit for a retry of the previous one and confirm it. The write is a tombstone for the
    /// empty transactional id, which no producer can use.
    pub(super) fn reply_as_leader(&mut self, token: T, reply: TransactionReply) {
        self.ledger.write(&[Change { id: "".into(), transaction: None }], Some((token, reply)));
    }

    /// Sends the error `reply`. If `code` is not retriable, leadership is confirmed first.
    pub(super) fn refuse_with(&mut self, token: T, code: ErrorCode, reply: TransactionReply) {
        if code.is_retriable() { self.reply(token, reply) } else { self.reply_as_leader(token, reply) }
    }

    pub(super) fn refuse(&mut self, token: T, code: ErrorCode) {
        self.refuse_with(token, code, TransactionReply::Refused(code));
    }

    /// Writes the transaction's new states as one batch, and answers the caller once that is committed.
    ///
    /// Errors: the batch would be too large. Nothing is written, and the caller's token is handed back.
    pub(super) fn write(
        &mut self,
        id: &Name,
        steps: Vec<Transaction>,
        caller: Option<(T, TransactionReply)>,
    ) -> Result<(), Option<T>> {
        let mut before = self.state().get(id);
        for step in &steps {
            step.assert_follows(before.replace(step));
        }
        let change = |transaction| Change { id: id.clone(), transaction: Some(transaction) };
        let changes: Vec<Change> = steps.into_iter().map(change).collect();
        let bytes: usize = changes.iter().map(|change| TransactionState::encode(change).bytes()).sum();
        if bytes + BATCH_OVERHEAD > self.batch_bytes_max {
            self.ledger.note_too_large();
            return Err(caller.map(|(token, _)| token));
        }
        self.ledger.write(&changes, caller);
        if self.is_ending(id) {
            self.prepared.push_back((self.ledger.end(), id.clone()));
        }
        Ok(())
    }

    /// Deletes up to [`FORGOTTEN_MAX`] transactional ids that have expired. Returns whether more may remain.
    fn forget_unused(&mut self, at: &EventContext<'_>) -> bool {
        let unused = self.ledger.machine().state().iter().filter(|(id, transaction)| {
            let is_idle = !transaction.status.is_prepared() && transaction.status != Status::Ongoing;
            is_idle && self.ages.age_ms(at, id, transaction.updated) >= self.options.id_expiration_ms
        });
        let unused: SortedSet<Name> = unused.take(FORGOTTEN_MAX).map(|(id, _)| id.clone()).collect();
        let has_more = unused.len() == FORGOTTEN_MAX;
        if !has_more {
            self.ages.end_check();
        }
        for id in unused {
            debug_assert!(!self.is_ending(&id), "an id is kept until its markers are written");
            self.former_epochs.remove(&id);
            self.began.remove(&id);
            self.ledger.write(&[Change { id, transaction: None }], None);
        }
        has_more
    }
}

/// Returns the Empty state for the producer of `of`.
pub(super) fn idle(of: &Transaction, timeout_ms: i32, now: Millis) -> Transaction {
    assert!(
        of.status != Status::Ongoing && !of.status.is_prepared(),
        "a new producer begins only after the markers of the former one"
    );
    Transaction {
        previous_id: of.producer.id,
        next_id: NO_ID,
        timeout_ms,
        status: Status::Empty,
        partitions: SortedSet::new(),
        updated: now,
        started: Millis::NONE,
        ..of.clone()
    }
}

fn after(at: &EventContext<'_>, ms: i64) -> Millis {
    Millis(at.clock.0.saturating_add(ms))
}

impl Transaction {
    /// Asserts that `self`, which is about to be written, is a valid successor of `before`.
    fn assert_follows(&self, before: Option<&Transaction>) {
        let is_complete = matches!(self.status, Status::CompleteCommit | Status::CompleteAbort);
        let is_idle = is_complete || self.status == Status::Empty;
        assert!(!is_idle || self.partitions.is_empty(), "no partition is left without its marker");
        let Some(before) = before else {
            assert_eq!(self.status, Status::Empty, "a transactional id begins without a transaction");
            return;
        };
        assert_eq!(
            is_complete,
            before.status.is_prepared(),
            "a decision is followed by its completion, and by nothing else"
        );
        assert!(
            !is_complete
                || (self.status == Status::CompleteCommit) == (before.status == Status::PrepareCommit),
            "the outcome of a transaction is fixed by its decision"
        );
        debug_assert!(
            self.producer.id != before.producer.id || self.producer.epoch >= before.producer.epoch,
            "a producer's epoch never decreases"
        );
        debug_assert!(
            before.status != Status::Ongoing || self.partitions.is_superset(&before.partitions),
            "an open transaction keeps its partitions"
        );
    }
}
