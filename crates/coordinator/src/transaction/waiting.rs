//! Requests about a transaction that is ending wait for its end, for a short time.
//!
//! Kafka refuses with `CONCURRENT_TRANSACTIONS`, and clients ask again after a pause of 20 ms or more. So a producer's requests may change
//! places: librdkafka aborts what it has only just begun without waiting for its first request's answer, and the abort, which then meets the transaction
//! before, is fatal to it.

use std::collections::{BTreeMap, VecDeque};

use chronik_types::{Millis, Name};

use super::requests::TransactionRequest;
use super::shard::Transactions;
use crate::view::EventContext;

/// How long a request waits at most: partitions without a leader cannot get a transaction's marker.
const WAIT_MAX_MS: i64 = 5000;

/// Requests that wait, by transactional id.
pub(super) struct WaitingRequests<T> {
    waiting: BTreeMap<Name, Waiting<T>>,
    /// When those of an id have waited long enough, in order. One whose id no longer waits until then counts for nothing.
    deadlines: VecDeque<(Millis, Name)>,
    /// 0: no request waits.
    pub(super) wait_max_ms: i64,
}

/// The requests of one id, in the order in which they came.
struct Waiting<T> {
    until: Millis,
    requests: VecDeque<(TransactionRequest, T)>,
}

impl<T> WaitingRequests<T> {
    pub(super) fn new() -> Self {
        WaitingRequests { waiting: BTreeMap::new(), deadlines: VecDeque::new(), wait_max_ms: WAIT_MAX_MS }
    }

    fn push(&mut self, id: Name, until: Millis, request: TransactionRequest, token: T) {
        let waiting = self.waiting.entry(id).or_insert_with_key(|id| {
            self.deadlines.push_back((until, id.clone()));
            Waiting { until, requests: VecDeque::new() }
        });
        waiting.requests.push_back((request, token));
    }

    /// No timer is needed for requests that were served in time.
    fn forget_served(&mut self) {
        let is_served = |(until, id): &mut (Millis, Name)| {
            self.waiting.get(id).is_none_or(|waiting| waiting.until != *until)
        };
        while self.deadlines.pop_front_if(is_served).is_some() {}
    }

    /// When the first have waited long enough.
    pub(super) fn next_deadline(&self) -> Option<Millis> {
        self.deadlines.front().map(|(until, _)| *until)
    }

    /// All waiting callers.
    pub(super) fn into_tokens(self) -> impl Iterator<Item = T> {
        self.waiting.into_values().flat_map(|waiting| waiting.requests).map(|(_, token)| token)
    }
}

/// Whose end a request waits for. What brokers ask for their producers they repeat themselves: their connection is shared by many.
fn waits_for(request: &TransactionRequest) -> Option<&Name> {
    match request {
        TransactionRequest::InitProducerId(request) => Some(&request.id),
        TransactionRequest::AddPartitions(request, false) => Some(&request.id),
        TransactionRequest::EndTransaction(request) => Some(&request.id),
        _ => None,
    }
}

impl<T> Transactions<T> {
    pub(super) fn is_ending(&self, id: &Name) -> bool {
        self.state().get(id).is_some_and(|known| known.status.is_prepared())
    }

    /// Gives a request back that need not wait.
    pub(super) fn wait_for_end(
        &mut self,
        at: &EventContext<'_>,
        request: TransactionRequest,
        token: T,
    ) -> Option<(TransactionRequest, T)> {
        let wait_ms = self.behind.wait_max_ms;
        let id = waits_for(&request).filter(|_| wait_ms > 0);
        let id = id.filter(|id| self.is_ending(id) || self.behind.waiting.contains_key(*id)).cloned();
        let Some(id) = id else { return Some((request, token)) };
        self.behind.push(id, Millis(at.clock.0.saturating_add(wait_ms)), request, token);
        None
    }

    /// The transaction may be over: requests that waited for that are served, up to one that ends the next
    /// transaction.
    pub(super) fn ended(&mut self, at: &EventContext<'_>, id: &Name) {
        while !self.is_ending(id) {
            let Some(waiting) = self.behind.waiting.get_mut(id) else { return };
            match waiting.requests.pop_front() {
                Some((request, token)) => self.decide(at, request, token),
                None => {
                    self.behind.waiting.remove(id);
                    self.behind.forget_served();
                }
            }
        }
    }

    /// A request that has waited long enough gets the answer that is possible now.
    pub(super) fn give_up_waiting(&mut self, at: &EventContext<'_>) {
        while let Some((until, id)) = self.behind.deadlines.pop_front_if(|(until, _)| *until <= at.clock) {
            if self.behind.waiting.get(&id).is_none_or(|waiting| waiting.until != until) {
                continue;
            }
            let waiting = self.behind.waiting.remove(&id);
            for (request, token) in waiting.into_iter().flat_map(|waiting| waiting.requests) {
                self.decide(at, request, token);
            }
        }
    }
}
