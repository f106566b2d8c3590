//! Transactional ids that come from the source of a mirror (docs/design/mirror-following.md).
//!
//! An imported transaction never has partitions. One that was open at the source counts as aborted, as after a timeout.
//! Its producer is *interrupted*: it can only abort, and then continues with a producer id from this cluster. So no
//! transaction spans both clusters.

use chronik_config::{MirrorState, MirroredTopic};
use chronik_types::{ErrorCode, Millis, ProducerEpoch, SortedSet};

use super::requests::{EndTransaction, Import, TransactionReply, TransactionRequest};
use super::shard::Transactions;
use super::state::{Change, IMPORTED_VERSION, NO_ID, Status, Transaction, is_exhausted};
use crate::machine::Producer;
use crate::view::EventContext;

/// The longest time between the import of transactional ids and the end of their cut-over, by the controller's clock.
const CUTOVER_MAX_MS: i64 = 30_000;

impl<T> Transactions<T> {
    pub(super) fn import(&mut self, at: &EventContext<'_>, request: &Import, token: T) {
        let Import { id, producer, .. } = request;
        let is_valid =
            !id.is_empty() && i16::try_from(id.len()).is_ok() && producer.id.0 >= 0 && producer.epoch.0 >= 0;
        if !is_valid || self.state().get(id).is_some_and(|known| is_in_use(known, request)) {
            return self.reply(token, TransactionReply::Imported(false));
        }
        let (status, bump) = match request.status {
            Status::Empty => (Status::Empty, 0),
            Status::Ongoing => (Status::CompleteAbort, 1),
            Status::PrepareAbort | Status::CompleteAbort => (Status::CompleteAbort, 0),
            Status::PrepareCommit | Status::CompleteCommit => (Status::CompleteCommit, 0),
        };
        let transaction = Transaction {
            producer: Producer {
                id: producer.id,
                epoch: ProducerEpoch(producer.epoch.0.saturating_add(bump)),
            },
            previous_id: NO_ID,
            next_id: NO_ID,
            timeout_ms: i64::from(request.timeout_ms).min(self.options.timeout_max_ms).max(1) as i32,
            status,
            partitions: SortedSet::new(),
            updated: at.date,
            started: Millis::NONE,
            client_version: IMPORTED_VERSION,
        };
        self.former_epochs.remove(id);
        let change = Change { id: id.clone(), transaction: Some(transaction) };
        self.ledger.write(&[change], Some((token, TransactionReply::Imported(true))));
    }

    /// Whether the request is an abort by an imported producer that uses transaction version 2, or a retry of such an
    /// abort. A producer of the older protocol calls InitProducerId after its abort, and gets its new producer id
    /// there.
    pub(super) fn is_abort_of_import(&self, request: &EndTransaction) -> bool {
        if request.commit || !request.raises_epoch {
            return false;
        }
        let given = request.producer;
        self.state().get(&request.id).is_some_and(|known| {
            // Apart from the import itself, only `replace_imported_id` writes `CompleteAbort` without a start time.
            let is_repeated = known.status == Status::CompleteAbort
                && known.started == Millis::NONE
                && known.previous_id == given.id
                && known.producer.id != given.id
                && self.former_epochs.get(&request.id).is_none_or(|former| *former == given.epoch);
            if known.is_imported() {
                given == known.producer || was_aborted(known, given)
            } else {
                is_repeated
            }
        })
    }

    /// Answers an imported producer's abort with a new producer id, because the imported id may not be unique in this
    /// cluster.
    pub(super) fn replace_imported_id(&mut self, at: &EventContext<'_>, request: &EndTransaction, token: T) {
        let known = self.state().get(&request.id).expect("the id was imported").clone();
        if !known.is_imported() {
            return self.reply_as_leader(token, TransactionReply::Producer(Some(known.producer)));
        }
        let Some(id) = request.fresh else { return self.reply(token, TransactionReply::Producer(None)) };
        let producer = Producer { id, epoch: ProducerEpoch(0) };
        let previous_id = known.producer.id;
        let aborted =
            Transaction { producer, previous_id, status: Status::CompleteAbort, updated: at.date, ..known };
        self.former_epochs.insert(request.id.clone(), request.producer.epoch);
        let change = Change { id: request.id.clone(), transaction: Some(aborted) };
        self.ledger.write(&[change], Some((token, TransactionReply::Producer(Some(producer)))));
    }

    /// Returns the reply to a request from an interrupted producer, or `None` if the ordinary rules apply.
    pub(super) fn answer_interrupted(
        &self,
        at: &EventContext<'_>,
        request: &TransactionRequest,
    ) -> Option<TransactionReply> {
        let imported = |id: &str, producer: Producer| {
            let known = self.state().get(id).filter(|known| known.is_imported())?;
            // The imported epoch is unusable if it is the maximum, which the end of a transaction cannot bump, or if
            // the import is out of date.
            let is_unusable = || {
                is_exhausted(ProducerEpoch(producer.epoch.0.saturating_sub(1)))
                    || at.view.all_mirrored().iter().any(|of| is_outdated(known.updated, of))
            };
            (was_aborted(known, producer) || producer == known.producer && is_unusable()).then_some(known)
        };
        // Producers react to UNKNOWN_PRODUCER_ID by aborting, and those of the older protocol also call InitProducerId.
        let unknown = ErrorCode::UnknownProducerId;
        match request {
            TransactionRequest::Partitions(request) => imported(&request.id, request.producer)
                .map(|_| TransactionReply::Partitions(vec![unknown; request.partitions.len()])),
            TransactionRequest::EndTransaction(request) => {
                let known = imported(&request.id, request.producer)?;
                if request.commit {
                    let code = if request.raises_epoch { ErrorCode::TransactionAbortable } else { unknown };
                    return Some(TransactionReply::Refused(code));
                }
                (!request.raises_epoch).then_some(TransactionReply::Producer(Some(known.producer)))
            }
            _ => None,
        }
    }
}

/// Whether this producer's transaction was aborted with an epoch bump, either by the source or by the import, which
/// aborts a transaction that was still open.
pub(super) fn was_aborted(known: &Transaction, producer: Producer) -> bool {
    known.is_imported()
        && known.status == Status::CompleteAbort
        && producer.id == known.producer.id
        && i32::from(producer.epoch.0) + 1 == i32::from(known.producer.epoch.0)
}

/// Whether the transactional id is in use in this cluster, so that the import must not overwrite it: its transaction is
/// open, it was used here since mirroring began, or the source has not used it more recently.
fn is_in_use(known: &Transaction, source: &Import) -> bool {
    let is_open = known.status == Status::Ongoing || known.status.is_prepared();
    let has_moved_on = source.started > known.updated
        || source.producer.id == known.producer.id && source.producer.epoch > known.producer.epoch;
    !known.is_imported() && (is_open || known.updated >= source.unused_since || !has_moved_on)
}

/// Whether an import is out of date, because mirroring of the topic may have continued after the import. The producer
/// may then have written part of a later transaction to the source.
fn is_outdated(imported: Millis, of: &MirroredTopic) -> bool {
    match of.state {
        MirrorState::Stopped => of.since.0 > imported.0 - CUTOVER_MAX_MS,
        MirrorState::Moved => of.since.0 > imported.0 + CUTOVER_MAX_MS,
        _ => false,
    }
}
