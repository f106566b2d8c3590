//! ListTransactions (`TransactionStateManager.listTransactionStates`).

use super::requests::{List, Listed, TransactionReply};
use super::shard::Transactions;
use super::state::Transaction;
use crate::view::EventContext;

impl<T> Transactions<T> {
    pub(super) fn list(&mut self, at: &EventContext<'_>, request: &List, token: T) {
        let is_wanted = |transaction: &Transaction| {
            let age_ms = at.date.0.saturating_sub(transaction.started.0);
            request.statuses.as_ref().is_none_or(|statuses| statuses.contains(&transaction.status))
                && request.older_than_ms.is_none_or(|least| age_ms > least)
        };
        let wanted = self.state().iter().filter(|(_, transaction)| is_wanted(transaction));
        let listed = wanted.map(|(id, transaction)| Listed {
            id: id.clone(),
            producer: transaction.producer.id,
            status: transaction.status,
        });
        let listed = listed.collect();
        self.reply(token, TransactionReply::Listed(listed));
    }
}
