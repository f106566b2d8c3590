//! Implements the engine's `Coordinator` trait for transactions. They keep their deleted partitions, which need no
//! marker, and their timeouts run on while writes are blocked.

use std::sync::Arc;

use chronik_config::BrokerConfig;
use chronik_runtime::pending_reply::PendingReply;
use chronik_types::Millis;

use super::{Markers, TransactionReply, TransactionRequest, TransactionState, Transactions};
use crate::engine::{Coordinator, Settings, Token};
use crate::ledger::{Ledger, Log};
use crate::machine::Machine;
use crate::view::EventContext;

/// A transaction shard whose caller tokens are pending replies.
pub type TransactionShard = Transactions<Arc<PendingReply<TransactionReply>>>;

impl Coordinator for TransactionShard {
    const WHAT: &'static str = "transactions";
    type State = TransactionState;
    type Request = TransactionRequest;
    type Reply = TransactionReply;
    type Action = Markers;

    fn settings(config: &BrokerConfig) -> Settings {
        Settings { codec: 0, load_bytes: config.transactions.load_bytes as usize }
    }

    fn lead(
        config: &BrokerConfig,
        batch_bytes_max: usize,
        machine: Machine<TransactionState>,
        log: Log,
        at: &EventContext<'_>,
    ) -> Self {
        Transactions::new(config.transactions.clone(), batch_bytes_max, machine, log, at)
    }

    fn reconfigure(&mut self, config: &BrokerConfig, batch_bytes_max: usize) {
        (self.options, self.batch_bytes_max) = (config.transactions.clone(), batch_bytes_max);
    }

    fn may_write(request: &TransactionRequest) -> bool {
        !matches!(request, TransactionRequest::Describe(_) | TransactionRequest::List(_))
    }

    fn handle(&mut self, at: &EventContext<'_>, request: TransactionRequest, token: Token<Self>) {
        self.handle(at, request, token);
    }

    fn tick(&mut self, at: &EventContext<'_>) {
        self.tick(at);
    }

    fn next_deadline(&self) -> Option<Millis> {
        Some(self.next_deadline())
    }

    fn ledger(&mut self) -> &mut Ledger<TransactionState, Token<Self>, TransactionReply> {
        &mut self.ledger
    }

    fn refused(&mut self, _: &EventContext<'_>) -> Vec<Token<Self>> {
        self.refused()
    }

    fn actions(&mut self) -> Vec<Markers> {
        self.markers()
    }

    fn resign(self) -> Vec<Token<Self>> {
        self.resign()
    }
}
