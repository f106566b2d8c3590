//! Briefly parks requests for a transaction that is completing, until it has completed.
//!
//! Kafka answers them with `CONCURRENT_TRANSACTIONS`, and clients retry after 20 ms or more. That can reorder a
//! producer's requests: librdkafka aborts a transaction that it has just begun without waiting for the first response.
//! The abort then hits the previous transaction, which is a fatal error for the client.

use std::collections::VecDeque;

use chronik_types::{Millis, Name, SortedMap};

use super::requests::{Inclusion, TransactionRequest};

/// The longest that a request is parked. The wait must be bounded, because a leaderless partition cannot receive its
/// marker.
const WAIT_MAX_MS: i64 = 5000;

/// Requests that wait, by transactional id.
pub(super) struct WaitingRequests<T> {
    waiting: SortedMap<Name, Waiting<T>>,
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
        WaitingRequests { waiting: SortedMap::new(), deadlines: VecDeque::new(), wait_max_ms: WAIT_MAX_MS }
    }

    pub(super) fn push(&mut self, id: Name, until: Millis, request: TransactionRequest, token: T) {
        let waiting = self.waiting.entry(id).or_insert_with_key(|id| {
            self.deadlines.push_back((until, id.clone()));
            Waiting { until, requests: VecDeque::new() }
        });
        waiting.requests.push_back((request, token));
    }

    pub(super) fn contains(&self, id: &Name) -> bool {
        self.waiting.contains_key(id)
    }

    /// Takes the oldest request of an id. If there is none left, the id no longer waits.
    pub(super) fn pop(&mut self, id: &Name) -> Option<(TransactionRequest, T)> {
        let oldest = self.waiting.get_mut(id)?.requests.pop_front();
        if oldest.is_none() {
            self.waiting.remove(id);
            self.forget_served();
        }
        oldest
    }

    /// Takes the requests of the next id whose deadline has passed.
    pub(super) fn pop_overdue(&mut self, now: Millis) -> Option<VecDeque<(TransactionRequest, T)>> {
        loop {
            let (until, id) = self.deadlines.pop_front_if(|(until, _)| *until <= now)?;
            if self.waiting.get(&id).is_some_and(|waiting| waiting.until == until) {
                return self.waiting.remove(&id).map(|waiting| waiting.requests);
            }
        }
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
pub(super) fn waits_for(request: &TransactionRequest) -> Option<&Name> {
    match request {
        TransactionRequest::InitProducerId(request) => Some(&request.id),
        TransactionRequest::Partitions(request) if request.inclusion == Inclusion::Add => Some(&request.id),
        TransactionRequest::EndTransaction(request) => Some(&request.id),
        _ => None,
    }
}
