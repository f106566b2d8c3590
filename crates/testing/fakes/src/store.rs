//! A store in memory, for tests and the simulation. It counts requests, and can be told to fail or hold them, and to
//! lose or damage objects.
//!
//! A request is counted when its future is first polled, and completes in that poll unless it is held.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use chronik_runtime::store::{Object, Pending, Store, StoreError, Upload};
use chronik_runtime::wait::Wait;
use chronik_types::{Millis, SortedMap};
use parking_lot::Mutex;

/// How many reads [`MemoryStore::take_gets`] remembers.
const GETS_MAX: usize = 1024;

/// A kind of request. `Put` is the end of an upload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    Put,
    Get,
    Delete,
    List,
}

/// Request statistics. The request counts include failures; the byte counts cover only requests that took effect.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub puts: u64,
    pub gets: u64,
    pub deletes: u64,
    pub lists: u64,
    pub written_bytes: u64,
    pub read_bytes: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Effect {
    Fail,
    FailAfter,
    Refuse,
    Hold,
}

struct Rule {
    operation: Operation,
    part: String,
    times: usize,
    effect: Effect,
}

#[derive(Default)]
struct BucketState {
    objects: SortedMap<String, (Bytes, Millis)>,
    now_ms: i64,
    counts: Counts,
    gets: VecDeque<(String, Option<Range<u64>>)>,
    rules: Vec<Rule>,
    held: Vec<Arc<Wait>>,
}

/// A bucket in memory. Its clones share the objects.
#[derive(Clone, Default)]
pub struct MemoryStore(Arc<Mutex<BucketState>>);

impl MemoryStore {
    /// Creates an empty store.
    pub fn new() -> MemoryStore {
        MemoryStore::default()
    }

    /// The requests and bytes so far.
    pub fn counts(&self) -> Counts {
        self.0.lock().counts
    }

    /// The keys and ranges of the latest reads since the previous call.
    pub fn take_gets(&self) -> Vec<(String, Option<Range<u64>>)> {
        self.0.lock().gets.drain(..).collect()
    }

    /// The keys of all objects, sorted.
    pub fn keys(&self) -> Vec<String> {
        self.0.lock().objects.keys().cloned().collect()
    }

    /// Returns the content of an object, without counting a request.
    pub fn object(&self, key: &str) -> Option<Bytes> {
        self.0.lock().objects.get(key).map(|(bytes, _)| bytes.clone())
    }

    /// Stores an object without counting a request.
    pub fn insert(&self, key: &str, bytes: Bytes) {
        self.0.lock().insert(key.to_owned(), bytes);
    }

    /// Removes an object without counting a request, and returns its content.
    pub fn lose(&self, key: &str) -> Option<Bytes> {
        self.0.lock().objects.remove(key).map(|(bytes, _)| bytes)
    }

    /// Inverts a byte of an object.
    ///
    /// # Panics
    /// If there is no such byte.
    pub fn damage(&self, key: &str, position: usize) {
        let mut state = self.0.lock();
        let (bytes, _) = state.objects.get_mut(key).expect("only an object that exists can be damaged");
        let mut damaged = bytes.to_vec();
        damaged[position] = !damaged[position];
        *bytes = damaged.into();
    }

    /// Sets the modification time of later writes.
    pub fn set_now(&self, now: Millis) {
        self.0.lock().now_ms = now.0;
    }

    /// Fails the next `times` requests whose key contains `part`.
    pub fn fail(&self, operation: Operation, part: &str, times: usize) {
        self.add_rule(operation, part, times, Effect::Fail);
    }

    /// As [`MemoryStore::fail`], but the requests take effect.
    pub fn fail_after(&self, operation: Operation, part: &str, times: usize) {
        self.add_rule(operation, part, times, Effect::FailAfter);
    }

    /// As [`MemoryStore::fail`], with [`StoreError::Refused`].
    pub fn refuse(&self, operation: Operation, part: &str, times: usize) {
        self.add_rule(operation, part, times, Effect::Refuse);
    }

    /// Makes requests whose key contains `part` wait for [`MemoryStore::heal`].
    pub fn hold(&self, operation: Operation, part: &str) {
        self.add_rule(operation, part, usize::MAX, Effect::Hold);
    }

    /// The number of requests that are held and have not been abandoned.
    pub fn held(&self) -> usize {
        self.0.lock().held.iter().filter(|wait| Arc::strong_count(wait) > 1).count()
    }

    /// Removes all injected faults, and releases the held requests.
    pub fn heal(&self) {
        let held = {
            let mut state = self.0.lock();
            state.rules.clear();
            std::mem::take(&mut state.held)
        };
        for wait in held {
            wait.complete(chronik_types::ErrorCode::None);
        }
    }

    fn add_rule(&self, operation: Operation, part: &str, times: usize, effect: Effect) {
        self.0.lock().rules.push(Rule { operation, part: part.to_owned(), times, effect });
    }

    fn request<T: Send + 'static>(
        &self,
        operation: Operation,
        key: &str,
        apply: impl FnOnce(&mut BucketState, String) -> Result<T, StoreError> + Send + 'static,
    ) -> Pending<'static, T> {
        let state = Arc::clone(&self.0);
        let key = key.to_owned();
        let wait = Wait::new();
        Box::pin(async move {
            let effect = state.lock().begin(operation, &key, &wait);
            if effect == Some(Effect::Hold) {
                wait.over().await;
            }
            let unavailable = |key: &str| StoreError::Unavailable(format!("the request for {key} failed"));
            match effect {
                None | Some(Effect::Hold) => apply(&mut state.lock(), key),
                Some(Effect::Fail) => Err(unavailable(&key)),
                Some(Effect::FailAfter) => apply(&mut state.lock(), key.clone()).and(Err(unavailable(&key))),
                Some(Effect::Refuse) => Err(StoreError::Refused(format!("access to {key} is denied"))),
            }
        })
    }
}

impl BucketState {
    fn insert(&mut self, key: String, bytes: Bytes) {
        self.objects.insert(key, (bytes, Millis(self.now_ms)));
    }

    /// Counts a request, and returns the effect of the first rule that applies to it.
    fn begin(&mut self, operation: Operation, key: &str, wait: &Arc<Wait>) -> Option<Effect> {
        *match operation {
            Operation::Put => &mut self.counts.puts,
            Operation::Get => &mut self.counts.gets,
            Operation::Delete => &mut self.counts.deletes,
            Operation::List => &mut self.counts.lists,
        } += 1;
        let mut rules = self.rules.iter_mut();
        let rule =
            rules.find(|rule| rule.operation == operation && rule.times > 0 && key.contains(&rule.part))?;
        rule.times -= 1;
        if rule.effect == Effect::Hold {
            self.held.push(Arc::clone(wait));
        }
        Some(rule.effect)
    }
}

impl Store for MemoryStore {
    fn put(&self, key: &str, _size_hint: u64) -> Box<dyn Upload> {
        Box::new(MemoryUpload { store: self.clone(), key: key.to_owned(), bytes: BytesMut::new() })
    }

    fn get(&self, key: &str, range: Option<Range<u64>>) -> Pending<'static, Bytes> {
        assert!(range.as_ref().is_none_or(|range| !range.is_empty()), "a range to read is never empty");
        self.request(Operation::Get, key, move |state, key| {
            if state.gets.len() == GETS_MAX {
                state.gets.pop_front();
            }
            state.gets.push_back((key.clone(), range.clone()));
            let Some((whole, _)) = state.objects.get(&key) else { return Err(StoreError::NotFound(key)) };
            let within = |position: u64| usize::try_from(position).unwrap_or(usize::MAX).min(whole.len());
            let bytes = range
                .map_or_else(|| whole.clone(), |range| whole.slice(within(range.start)..within(range.end)));
            state.counts.read_bytes += bytes.len() as u64;
            Ok(bytes)
        })
    }

    fn delete(&self, key: &str) -> Pending<'static, ()> {
        self.request(Operation::Delete, key, |state, key| {
            state.objects.remove(&key);
            Ok(())
        })
    }

    /// Lists in descending order, so that a caller that relies on the usual order fails.
    fn list(&self, prefix: &str) -> Pending<'static, Vec<Object>> {
        self.request(Operation::List, prefix, |state, prefix| {
            let found = state.objects.iter().rev().filter(|(key, _)| key.starts_with(&prefix));
            let objects = found.map(|(key, (bytes, modified))| Object {
                key: key.clone(),
                size_bytes: bytes.len() as u64,
                modified: *modified,
            });
            Ok(objects.collect())
        })
    }
}

struct MemoryUpload {
    store: MemoryStore,
    key: String,
    bytes: BytesMut,
}

impl Upload for MemoryUpload {
    fn write(&mut self, bytes: Bytes) -> Pending<'_, ()> {
        self.bytes.extend_from_slice(&bytes);
        Box::pin(std::future::ready(Ok(())))
    }

    fn finish(self: Box<Self>) -> Pending<'static, ()> {
        let MemoryUpload { store, key, bytes } = *self;
        store.request(Operation::Put, &key, move |state, key| {
            state.counts.written_bytes += bytes.len() as u64;
            state.insert(key, bytes.freeze());
            Ok(())
        })
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn requests_fail_and_wait_as_told() {
        let store = MemoryStore::new();
        let put = |key: &str| {
            let mut upload = store.put(key, 3);
            assert_eq!(upload.write(Bytes::from_static(b"abc")).now_or_never(), Some(Ok(())));
            upload.finish()
        };
        store.fail(Operation::Put, "a", 1);
        store.fail_after(Operation::Put, "b", 1);
        store.hold(Operation::Put, "c");
        assert!(matches!(put("a").now_or_never(), Some(Err(StoreError::Unavailable(_)))));
        assert!(matches!(put("b").now_or_never(), Some(Err(StoreError::Unavailable(_)))));
        let mut held = put("c");
        assert_eq!((&mut held).now_or_never(), None);
        assert_eq!((store.keys(), store.held()), (vec!["b".to_owned()], 1));
        store.heal();
        assert_eq!(held.now_or_never(), Some(Ok(())));
        assert_eq!(store.get("c", Some(1..9)).now_or_never(), Some(Ok(Bytes::from_static(b"bc"))));
        assert_eq!(
            store.counts(),
            Counts { puts: 3, gets: 1, written_bytes: 6, read_bytes: 2, ..Counts::default() }
        );
    }
}
