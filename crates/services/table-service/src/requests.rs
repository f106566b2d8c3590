//! The long work that clients have asked of a table's committer.
//!
//! A client repeats its call, with the same ticket, until there is an answer. So a new committer learns of the request
//! too, and begins it again. Running a request twice does no harm.

use std::collections::VecDeque;
use std::time::Duration;

use chronik_calls::table::{Erased, Selection, Verdict};
use chronik_table::committer::Requested;

use crate::Failure;

/// How many requests of a table may wait, and how many answers are kept.
const REQUESTS_MAX: usize = 16;

#[derive(Clone, PartialEq)]
pub(crate) enum Work {
    Verify,
    Erase(Selection),
}

#[derive(Clone)]
pub(crate) enum Answer {
    Verified(Verdict),
    Erased(Erased),
}

#[derive(Clone, PartialEq)]
pub(crate) struct Request {
    pub(crate) ticket: u64,
    pub(crate) work: Work,
}

#[derive(Default)]
pub(crate) struct Requests {
    /// The unanswered requests, each with the elapsed time of its arrival. The first may be running.
    waiting: VecDeque<(Request, Duration)>,
    answered: VecDeque<(Request, Result<Answer, Failure>)>,
}

impl Requests {
    /// Adds a request unless it is known. If the queue is full, nothing is added until the client calls again.
    pub(crate) fn add(&mut self, request: &Request, now: Duration) {
        let is_known = self.answer(request).is_some() || self.waiting.iter().any(|(own, _)| own == request);
        if !is_known && self.waiting.len() < REQUESTS_MAX {
            self.waiting.push_back((request.clone(), now));
        }
    }

    pub(crate) fn answer(&self, request: &Request) -> Option<Result<Answer, Failure>> {
        self.answered.iter().find(|(own, _)| own == request).map(|(_, answer)| answer.clone())
    }

    pub(crate) fn first(&self) -> Option<&Work> {
        self.waiting.front().map(|(request, _)| &request.work)
    }

    /// Returns the first request as input for the committer's state machine.
    pub(crate) fn requested(&self) -> Option<Requested> {
        let (request, since) = self.waiting.front()?;
        Some(if request.work == Work::Verify {
            Requested::Verify
        } else {
            Requested::Erase { since: *since }
        })
    }

    /// Answers the first request.
    pub(crate) fn finish(&mut self, answer: Result<Answer, Failure>) {
        self.answered.extend(self.waiting.pop_front().map(|(request, _)| (request, answer)));
        self.answered.drain(..self.answered.len().saturating_sub(REQUESTS_MAX));
    }

    pub(crate) fn fail_all(&mut self, failure: &Failure) {
        while !self.waiting.is_empty() {
            self.finish(Err(failure.clone()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeated_request_is_done_once() {
        let mut requests = Requests::default();
        let erase = Request { ticket: 1, work: Work::Erase(Selection::default()) };
        for second in [1, 2] {
            requests.add(&erase, Duration::from_secs(second));
        }
        assert_eq!(requests.requested(), Some(Requested::Erase { since: Duration::from_secs(1) }));
        requests.fail_all(&Failure::Replaced);
        requests.add(&erase, Duration::ZERO);
        assert!(
            requests.first().is_none() && matches!(requests.answer(&erase), Some(Err(Failure::Replaced)))
        );
    }
}
