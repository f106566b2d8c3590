//! The simulated object store: a [`MemoryStore`] with random delays and failures, determined by the seed.
//!
//! A request can take effect even after its sender has died, but at most [`LANDS_MAX`] after it was sent. The store
//! never loses or damages a stored object: only its responses can be wrong.

use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use chronik_fakes::store::MemoryStore;
use chronik_runtime::store::{Object, Pending, Store, StoreError, Upload};
use chronik_types::Millis;
use futures_util::FutureExt;

use crate::journal;
use crate::world::{CLIENTS, EPOCH_MS, Life, World};

const MS: Duration = Duration::from_millis(1);
const TIMEOUT: Duration = Duration::from_secs(2);
/// The longest time from sending a request to its effect.
pub const LANDS_MAX: Duration = Duration::from_secs(3);
/// The probability, in percent, of each kind of fault under [`Condition::Lying`] and [`Condition::Garbling`].
const LIES: u64 = 12;

/// How the store behaves.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Condition {
    /// It answers within 30 ms.
    #[default]
    Good,
    /// It takes up to the time-out.
    Slow,
    /// It fails at once.
    Down,
    /// It refuses the credentials.
    Refusing,
    /// Requests time out. Half of them still take effect, before or after the timeout.
    Hanging,
    /// Some requests fail or time out, with or without effect. Some reads are short, damaged or find nothing.
    Lying,
    /// No request fails, so long jobs can finish. Some reads return damaged bytes.
    Garbling,
}

/// What the store has done, for the invariants and the statistics.
#[derive(Debug, Default)]
pub struct Events {
    /// The keys of the delete requests that took effect.
    pub deleted: Vec<String>,
    /// Requests that took effect although their sender saw an error, or had died.
    pub unnoticed: usize,
    /// Reads with a wrong answer.
    pub lies: usize,
}

#[derive(Default)]
struct StoreState {
    condition: Condition,
    until: Duration,
    events: Events,
}

/// The store of a cluster. Clones share it.
#[derive(Clone)]
pub struct SimStore {
    /// The objects.
    pub objects: MemoryStore,
    world: World,
    state: Arc<Mutex<StoreState>>,
    /// The run of the node that sends the requests.
    life: Life,
}

/// The outcome of a request: the delay until it takes effect (`None` if it never does), the delay until the response,
/// and the error that replaces its result, if any.
type Fate = (Option<Duration>, Duration, Option<StoreError>);

impl SimStore {
    /// An empty store in good condition.
    pub fn new(world: &World) -> SimStore {
        SimStore { objects: MemoryStore::new(), world: world.clone(), state: Arc::default(), life: CLIENTS }
    }

    /// Returns a handle for `life`, which is one run of a node from its start until it stops.
    pub fn for_life(&self, life: Life) -> Arc<dyn Store> {
        Arc::new(SimStore { life, ..self.clone() })
    }

    /// Puts the store into `condition` for `duration`. Afterwards it returns to [`Condition::Good`].
    pub fn set_condition(&self, condition: Condition, duration: Duration) {
        journal::note(&format!("the store is {condition:?} for {duration:?}"));
        let until = self.world.now() + duration;
        let mut state = self.lock();
        (state.condition, state.until) = (condition, until);
    }

    /// Takes the events since the previous call.
    pub fn take_events(&self) -> Events {
        std::mem::take(&mut self.lock().events)
    }

    fn lock(&self) -> MutexGuard<'_, StoreState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn condition(&self) -> Condition {
        let now = self.world.now();
        let state = self.lock();
        if now < state.until { state.condition } else { Condition::Good }
    }

    fn lies(&self) -> bool {
        self.condition() == Condition::Lying && self.world.chance(LIES)
    }

    fn draw_fate(&self, key: &str) -> Fate {
        let world = &self.world;
        let quick = world.duration(MS, 30 * MS);
        let failed = |how: &str| Some(StoreError::Unavailable(format!("the request for {key} {how}")));
        let condition = self.condition();
        if condition == Condition::Hanging || self.lies() {
            let lands = MS * world.below(LANDS_MAX.as_millis() as u64) as u32;
            return (world.chance(50).then_some(lands), TIMEOUT, failed("timed out"));
        }
        match condition {
            Condition::Slow => {
                let slow = world.duration(100 * MS, TIMEOUT);
                (Some(slow / 2), slow, None)
            }
            Condition::Down => (None, quick, failed("was not answered")),
            Condition::Refusing => (None, quick, Some(StoreError::Refused(format!("{key} is forbidden")))),
            _ if self.lies() => (world.chance(50).then_some(quick / 2), quick, failed("failed")),
            _ => (Some(quick / 2), quick, None),
        }
    }

    /// Sends a request, whose `effect` is a request to [`SimStore::objects`].
    fn send<T: Send + 'static>(&self, key: &str, effect: Pending<'static, T>) -> Pending<'static, T> {
        let store = self.clone();
        let key = key.to_owned();
        Box::pin(async move {
            let (lands, answers, error) = store.draw_fate(&key);
            let result = Arc::new(Mutex::new(None));
            if let Some(after) = lands {
                let there = store.clone();
                let result = Arc::clone(&result);
                let has_failed = error.is_some();
                let land = move || {
                    there.objects.set_now(Millis(EPOCH_MS + there.world.now().as_millis() as i64));
                    *result.lock().unwrap_or_else(PoisonError::into_inner) = effect.now_or_never();
                    let is_unnoticed = has_failed || !there.world.is_alive(there.life);
                    there.lock().events.unnoticed += usize::from(is_unnoticed);
                };
                store.world.work(CLIENTS, after, Box::new(land));
            }
            store.world.sleep(store.life, answers).await;
            let result = result.lock().unwrap_or_else(PoisonError::into_inner).take();
            error.map(Err).or(result).expect("a request that does not fail lands before it is answered")
        })
    }
}

impl Store for SimStore {
    fn put(&self, key: &str, size_hint: u64) -> Box<dyn Upload> {
        Box::new(SimUpload {
            store: self.clone(),
            key: key.to_owned(),
            parts: self.objects.put(key, size_hint),
        })
    }

    fn get(&self, key: &str, range: Option<Range<u64>>) -> Pending<'static, Bytes> {
        let store = self.clone();
        let read = self.send(key, self.objects.get(key, range));
        let key = key.to_owned();
        Box::pin(async move {
            let bytes = read.await?;
            // Never corrupt an index in the layout of `LocalTieredStorage`. It has no checksum, so a broker could not
            // notice.
            let is_unchecked = key.starts_with("kafka-tiered-storage/")
                && !key.contains(".log")
                && !key.contains(".chronik/");
            let is_garbled = store.condition() == Condition::Garbling && store.world.chance(LIES);
            if bytes.is_empty() || is_unchecked || !(is_garbled || store.lies()) {
                return Ok(bytes);
            }
            store.lock().events.lies += 1;
            let at = store.world.below(bytes.len() as u64) as usize;
            let (lie, answer) = match store.world.below(3) {
                0 if !is_garbled => ("missing", Err(StoreError::NotFound(key.clone()))),
                1 if !is_garbled => ("cut", Ok(bytes.slice(..at))),
                _ => {
                    let mut damaged = bytes.to_vec();
                    damaged[at] = !damaged[at];
                    ("damaged", Ok(damaged.into()))
                }
            };
            journal::note(&format!("{key} is {lie} for one read, at byte {at} of {}", bytes.len()));
            answer
        })
    }

    fn delete(&self, key: &str) -> Pending<'static, ()> {
        let store = self.clone();
        let deleted = key.to_owned();
        let noted = self.objects.delete(key).inspect(move |_| store.lock().events.deleted.push(deleted));
        self.send(key, Box::pin(noted))
    }

    fn list(&self, prefix: &str) -> Pending<'static, Vec<Object>> {
        let world = self.world.clone();
        let listed = self.send(prefix, self.objects.list(prefix));
        Box::pin(async move {
            let mut objects = listed.await?;
            objects.sort_by_cached_key(|_| world.bits());
            Ok(objects)
        })
    }
}

struct SimUpload {
    store: SimStore,
    key: String,
    parts: Box<dyn Upload>,
}

impl Upload for SimUpload {
    fn write(&mut self, bytes: Bytes) -> Pending<'_, ()> {
        if self.store.lies() {
            let failed = StoreError::Unavailable(format!("a part of {} failed", self.key));
            return Box::pin(std::future::ready(Err(failed)));
        }
        self.parts.write(bytes)
    }

    fn finish(self: Box<Self>) -> Pending<'static, ()> {
        let SimUpload { store, key, parts } = *self;
        store.send(&key, parts.finish())
    }
}
