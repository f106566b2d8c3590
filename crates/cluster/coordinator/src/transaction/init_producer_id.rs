//! InitProducerId of a transactional producer (`TransactionCoordinator.prepareInitProducerIdTransit`).
//!
//! The former producer with this transactional id is fenced by a higher epoch. Its open transaction is
//! aborted first: the response waits for the abort, or is CONCURRENT_TRANSACTIONS if that wait expires. A producer that
//! continues after an error sends its former id and epoch; if these are outdated, it is fenced itself,
//! without harm to its successor (in Kafka it first aborts the successor's transaction).
//!
//! The producer gets a new id if its epochs are exhausted, if its id was imported from a mirror's source, if the id is
//! below the cluster's minimum, or if damage to the log may have lost the id's latest epoch.

use chronik_types::{ErrorCode, Millis, ProducerEpoch, ProducerId, SortedSet};

use super::import::was_aborted;
use super::requests::{InitProducerId, TransactionReply, TransactionRequest};
use super::shard::{Transactions, idle};
use super::state::{NO_ID, Status, Transaction, is_exhausted};
use crate::machine::Producer;
use crate::view::EventContext;

/// The id and epoch for a producer that has no open transaction.
enum Next {
    /// A new id and epoch, and the previous epoch to remember for recognizing retries.
    Is(Producer, ProducerEpoch),
    /// The current id and epoch, because the request is a retry.
    Same,
}

impl<T> Transactions<T> {
    pub(super) fn init_producer_id(&mut self, at: &EventContext<'_>, request: InitProducerId, token: T) {
        if request.timeout_ms <= 0 || i64::from(request.timeout_ms) > self.options.timeout_max_ms {
            return self.refuse(token, ErrorCode::InvalidTransactionTimeout);
        }
        let Some(known) = self.state().get(&request.id).cloned() else {
            let Some(fresh) = request.fresh else {
                return self.reply(token, TransactionReply::Producer(None));
            };
            return self.begin_id(at, &request, fresh, token);
        };
        let former = self.former_epochs.get(&request.id).copied().unwrap_or(ProducerEpoch::NONE);
        let is_fenced =
            |expected| !is_current_or_retry(&known, former, expected) && !was_aborted(&known, expected);
        if request.expected.is_some_and(is_fenced) {
            return self.refuse(token, ErrorCode::ProducerFenced);
        }
        match known.status {
            Status::PrepareCommit | Status::PrepareAbort => {
                self.refuse(token, ErrorCode::ConcurrentTransactions);
            }
            Status::Ongoing => {
                self.fence(at, &request.id, &known);
                if !self.is_ending(&request.id) {
                    return self.refuse(token, ErrorCode::UnknownServerError);
                }
                if let Some((_, token)) =
                    self.wait_for_end(at, TransactionRequest::InitProducerId(request), token)
                {
                    self.refuse(token, ErrorCode::ConcurrentTransactions);
                }
            }
            Status::Empty | Status::CompleteCommit | Status::CompleteAbort => {
                // Replace a producer id that was imported or is below the cluster's minimum: it may also be in use at
                // the source of a mirror.
                let is_foreign = known.is_imported() || known.producer.id < self.options.producer_id_min;
                let needs_id = is_foreign || self.state().is_outdated(known.producer.id);
                let Some(next) = next(&known, former, &request, needs_id) else {
                    return self.reply(token, TransactionReply::Producer(None));
                };
                let producer = match next {
                    Next::Same => known.producer,
                    Next::Is(producer, former) => {
                        self.former_epochs.insert(request.id.clone(), former);
                        producer
                    }
                };
                let now = Transaction { producer, ..idle(&known, request.timeout_ms, at.date) };
                self.answer_producer(&request, now, token);
            }
        }
    }

    /// Creates the state of a new transactional id.
    fn begin_id(&mut self, at: &EventContext<'_>, request: &InitProducerId, fresh: ProducerId, token: T) {
        let transaction = Transaction {
            producer: Producer { id: fresh, epoch: ProducerEpoch(0) },
            previous_id: fresh,
            next_id: NO_ID,
            timeout_ms: request.timeout_ms,
            status: Status::Empty,
            partitions: SortedSet::new(),
            updated: at.date,
            started: Millis::NONE,
            client_version: 0,
        };
        self.answer_producer(request, transaction, token);
    }

    fn answer_producer(&mut self, request: &InitProducerId, transaction: Transaction, token: T) {
        let reply = TransactionReply::Producer(Some(transaction.producer));
        if let Err(Some(token)) = self.write(&request.id, vec![transaction], Some((token, reply))) {
            self.refuse(token, ErrorCode::UnknownServerError);
        }
    }
}

/// Whether `expected` is the current id and epoch, or the previous ones in a retry whose response was lost.
fn is_current_or_retry(known: &Transaction, former: ProducerEpoch, expected: Producer) -> bool {
    let is_same = expected.id == known.producer.id;
    let got_another_id = expected.id == known.previous_id;
    let is_current = is_same && expected.epoch == known.producer.epoch || expected == known.successor();
    is_current || (is_same || got_another_id) && expected.epoch == former
}

/// Computes the producer's next id and epoch. Returns `None` if that needs a new producer id and `fresh` has none.
fn next(
    known: &Transaction,
    former: ProducerEpoch,
    request: &InitProducerId,
    needs_id: bool,
) -> Option<Next> {
    let epoch = known.producer.epoch;
    let is_retry =
        request.expected.is_some_and(|expected| expected != known.producer && expected.epoch == former);
    // The maximum epoch is reserved for fencing and is never given to a producer.
    if is_retry && epoch.0 < i16::MAX {
        return Some(Next::Same);
    }
    // Remember the previous epoch only if the producer sent it. After a takeover, the fenced producer must not pass as
    // a retry.
    let former = request.expected.map_or(ProducerEpoch::NONE, |expected| expected.epoch);
    let producer = if is_exhausted(epoch) || needs_id {
        Producer { id: request.fresh?, epoch: ProducerEpoch(0) }
    } else {
        Producer { id: known.producer.id, epoch: ProducerEpoch(epoch.0 + 1) }
    };
    Some(Next::Is(producer, former))
}
