//! AddPartitionsToTxn: adds partitions to a transaction, which begins with the first one. Also lets a partition leader
//! verify that its partition is in a transaction (KIP-890).

use chronik_types::{ErrorCode, Name};

use super::requests::Inclusion;
use super::requests::{Partitions, TransactionReply};
use super::shard::Transactions;
use super::state::{Status, Transaction};
use crate::machine::Producer;
use crate::view::EventContext;

impl<T> Transactions<T> {
    pub(super) fn add_partitions(&mut self, at: &EventContext<'_>, request: Partitions, token: T) {
        let count = request.partitions.len();
        let known = match self.transaction_of(&request.id, request.producer) {
            Ok(known) => known,
            Err(code) => {
                return self.refuse_with(token, code, TransactionReply::Partitions(vec![code; count]));
            }
        };
        let is_open = known.status == Status::Ongoing;
        let done = TransactionReply::Partitions(vec![ErrorCode::None; count]);
        if is_open && request.partitions.iter().all(|partition| known.partitions.contains(partition)) {
            return self.reply_as_leader(token, done);
        }
        let mut next = Transaction {
            previous_id: known.producer.id,
            status: Status::Ongoing,
            updated: at.date,
            started: if is_open { known.started } else { at.date },
            client_version: if request.inclusion == Inclusion::AddV2 { 2 } else { 0 },
            ..known.clone()
        };
        if !is_open {
            self.began.insert(request.id.clone(), at.clock);
        }
        next.partitions.extend(request.partitions);
        if let Err(Some(token)) = self.write(&request.id, vec![next], Some((token, done))) {
            self.reply(token, TransactionReply::Partitions(vec![ErrorCode::UnknownServerError; count]));
        }
    }

    pub(super) fn verify(&mut self, request: &Partitions, token: T) {
        let codes = match self.transaction_of(&request.id, request.producer) {
            Err(code) => vec![code; request.partitions.len()],
            Ok(known) => {
                let is_in =
                    |partition| known.status == Status::Ongoing && known.partitions.contains(partition);
                let code = |is_in| if is_in { ErrorCode::None } else { ErrorCode::TransactionAbortable };
                request.partitions.iter().map(|partition| code(is_in(partition))).collect()
            }
        };
        match codes.iter().find(|code| !code.is_none()) {
            Some(&code) => self.refuse_with(token, code, TransactionReply::Partitions(codes)),
            None => self.reply(token, TransactionReply::Partitions(codes)),
        }
    }

    /// Returns the transaction of `id`, if `producer` may write to it.
    ///
    /// Errors: `INVALID_PRODUCER_ID_MAPPING`, `PRODUCER_FENCED`, or `CONCURRENT_TRANSACTIONS` while the previous
    /// transaction is completing.
    fn transaction_of(&self, id: &Name, producer: Producer) -> Result<&Transaction, ErrorCode> {
        let known = self.state().get(id).ok_or(ErrorCode::InvalidProducerIdMapping)?;
        if known.status.is_prepared() && [known.producer, known.successor()].contains(&producer) {
            return Err(ErrorCode::ConcurrentTransactions);
        }
        if known.producer.id != producer.id {
            return Err(ErrorCode::InvalidProducerIdMapping);
        }
        if known.producer.epoch != producer.epoch {
            return Err(ErrorCode::ProducerFenced);
        }
        Ok(known)
    }
}
