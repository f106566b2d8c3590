//! Implements the engine's `Coordinator` trait for transactions.
//!
//! `topics_deleted` and `writes_were_blocked` keep their empty defaults on purpose. Deleted topics are ignored, because
//! their partitions simply need no marker. Transaction timeouts are not extended while writes are blocked.

use chronik_config::BrokerConfig;
use chronik_runtime::pending_reply::Responder;
use chronik_types::{ErrorCode, Millis, Name, SortedSet};

use super::{Markers, TransactionReply, TransactionRequest, TransactionState, Transactions};
use crate::engine::{Coordinator, Settings, Token, Work};
use crate::ledger::{Ledger, Log};
use crate::machine::Machine;
use crate::view::{EventContext, View};

/// A transaction shard whose caller tokens are pending replies.
pub type TransactionShard = Transactions<Responder<TransactionReply>>;

impl Coordinator for TransactionShard {
    const WHAT: &'static str = "transactions";
    const NAME: &'static str = "transaction-coordinator";
    const SUBJECT: &'static str = "transactional_id";
    /// The timeout must keep running, because an open transaction blocks the consumers of its partitions until it ends.
    const KEEPS_TIMERS_WHILE_SUSPENDED: bool = true;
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
        suspended: SortedSet<Name>,
        at: &EventContext<'_>,
    ) -> Self {
        let mut shard = Transactions::new(config.transactions.clone(), batch_bytes_max, machine, log, at);
        shard.suspended = suspended;
        shard
    }

    fn resume(&mut self, _: &EventContext<'_>, suspended: SortedSet<Name>) {
        self.suspended = suspended;
    }

    fn has(&self, id: &Name) -> bool {
        self.state().get(id).is_some()
    }

    fn work(request: &TransactionRequest) -> Work {
        let (kind, is_served_while_suspended) = match request {
            TransactionRequest::InitProducerId(_) => ("InitProducerId", false),
            TransactionRequest::Partitions(_) => ("AddPartitions", false),
            TransactionRequest::EndTransaction(_) => ("EndTransaction", false),
            TransactionRequest::Import(_) => ("Import", false),
            TransactionRequest::MarkersWritten(..) => ("MarkersWritten", true),
            TransactionRequest::Describe(_) => ("Describe", true),
            TransactionRequest::List(_) => ("List", true),
        };
        Work { kind, subject: request.id().cloned(), is_served_while_suspended }
    }

    fn screen(request: &mut TransactionRequest, view: &dyn View, _: usize) -> Result<(), TransactionReply> {
        match request {
            TransactionRequest::Partitions(request) if request.partitions.len() > view.entries_max() => {
                Err(TransactionReply::Refused(ErrorCode::InvalidRequest))
            }
            _ => Ok(()),
        }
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
