//! A fair queue for writes that must run one at a time, such as the writes to `_schemas`.
//!
//! When a write ends, the other writes of the same party move to the back. One party's backlog thus delays another
//! party by at most one write.

use std::sync::Arc;

use chronik_types::ErrorCode;
use chronik_types::lock::Mutex;

use crate::owner::Party;
use crate::wait::Wait;

/// The queue of writes. The first entry is the one being served.
#[derive(Default)]
pub struct Writers(Mutex<Vec<Writer>>);

struct Writer {
    party: Party,
    is_first: Arc<Wait>,
}

/// A place in the queue. Dropping it gives the place up, whether or not it was served.
pub struct Place<'a> {
    writers: &'a Writers,
    is_first: Arc<Wait>,
}

impl Writers {
    pub fn join(&self, party: Party) -> Place<'_> {
        let is_first = Wait::new();
        let mut queue = self.0.lock();
        queue.push(Writer { party, is_first: Arc::clone(&is_first) });
        queue[0].is_first.complete(ErrorCode::None);
        Place { writers: self, is_first }
    }
}

impl Place<'_> {
    /// Waits until this write may begin.
    pub async fn turn(&self) {
        self.is_first.over().await;
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        let mut queue = self.writers.0.lock();
        let at = queue.iter().position(|writer| Arc::ptr_eq(&writer.is_first, &self.is_first));
        let at = at.expect("only a place removes its writer");
        let left = queue.remove(at);
        if at == 0 {
            queue.sort_by_key(|writer| writer.party == left.party);
        }
        if let Some(first) = queue.first() {
            first.is_first.complete(ErrorCode::None);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parties_take_turns_and_one_that_leaves_lets_nobody_ahead() {
        let writers = Writers::default();
        let [first, left, second, other] =
            ["a", "a", "a", "b"].map(|name| writers.join(Party::User(name.into())));
        let may_begin = |place: &Place<'_>| place.is_first.outcome().is_some();
        drop(left);
        assert_eq!([&first, &second, &other].map(may_begin), [true, false, false]);
        drop(first);
        assert_eq!([&second, &other].map(may_begin), [false, true]);
        drop(other);
        assert!(may_begin(&second));
    }
}
