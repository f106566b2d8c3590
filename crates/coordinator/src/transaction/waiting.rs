//! Briefly parks requests for a transaction that is completing, until it has completed.
//!
//! Kafka answers them with `CONCURRENT_TRANSACTIONS`, and clients retry after 20 ms or more. That can reorder a
//! producer's requests: librdkafka aborts a transaction that it has just begun without waiting for the first response.
//! The abort then hits the previous transaction, which is a fatal error for the client.

use std::collections::{BTreeMap, VecDeque};

use chronik_types::{Millis, Name};

use super::requests::Inclusion;
use super::requests::TransactionRequest;
use super::shard::Transactions;
use crate::view::EventContext;

/// The longest that a request is parked. The wait must be bounded, because a leaderless partition cannot receive its
/// marker.
const WAIT_MAX_MS: i64 = 5000;

/// Requests that wait, by transactional id.
pub(super) struct WaitingRequests<T> {
    waiting: BTreeMap<Name, Waiting<T>>,
    /// The deadline of each id's parked requests, in order. Entries for requests that were already served are ignored.
    deadlines: VecDeque<(Millis, Name)>,
    /// The longest wait; 0 disables parking.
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

    /// Drops the leading deadlines of requests that were already served, so that no timer fires for them.
    fn forget_served(&mut self) {
        let is_served = |(until, id): &mut (Millis, Name)| {
            self.waiting.get(id).is_none_or(|waiting| waiting.until != *until)
        };
        while self.deadlines.pop_front_if(is_served).is_some() {}
    }

    /// Returns the earliest deadline.
    pub(super) fn next_deadline(&self) -> Option<Millis> {
        self.deadlines.front().map(|(until, _)| *until)
    }

    /// All waiting callers.
    pub(super) fn into_tokens(self) -> impl Iterator<Item = T> {
        self.waiting.into_values().flat_map(|waiting| waiting.requests).map(|(_, token)| token)
    }
}

/// Returns the transactional id whose completion this request may wait for. Requests that brokers send for their
/// producers are never parked, since many producers share that connection; the brokers retry instead.
fn waits_for(request: &TransactionRequest) -> Option<&Name> {
    match request {
        TransactionRequest::InitProducerId(request) => Some(&request.id),
        TransactionRequest::Partitions(request) if request.inclusion == Inclusion::Add => Some(&request.id),
        TransactionRequest::EndTransaction(request) => Some(&request.id),
        _ => None,
    }
}

impl<T> Transactions<T> {
    pub(super) fn is_ending(&self, id: &Name) -> bool {
        self.state().get(id).is_some_and(|known| known.status.is_prepared())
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
        let id = waits_for(&request).filter(|_| wait_ms > 0);
        let id = id.filter(|id| self.is_ending(id) || self.parked.waiting.contains_key(*id)).cloned();
        let Some(id) = id else { return Some((request, token)) };
        self.parked.push(id, Millis(at.clock.0.saturating_add(wait_ms)), request, token);
        None
    }

    /// Serves the parked requests of a completed transaction in order, stopping after one that ends the next
    /// transaction.
    pub(super) fn ended(&mut self, at: &EventContext<'_>, id: &Name) {
        while !self.is_ending(id) {
            let Some(waiting) = self.parked.waiting.get_mut(id) else { return };
            match waiting.requests.pop_front() {
                Some((request, token)) => self.decide(at, request, token),
                None => {
                    self.parked.waiting.remove(id);
                    self.parked.forget_served();
                }
            }
        }
    }

    /// Decides the parked requests whose deadline has passed, against the current state.
    pub(super) fn give_up_waiting(&mut self, at: &EventContext<'_>) {
        while let Some((until, id)) = self.parked.deadlines.pop_front_if(|(until, _)| *until <= at.clock) {
            if self.parked.waiting.get(&id).is_none_or(|waiting| waiting.until != until) {
                continue;
            }
            let waiting = self.parked.waiting.remove(&id);
            for (request, token) in waiting.into_iter().flat_map(|waiting| waiting.requests) {
                self.decide(at, request, token);
            }
        }
    }
}
