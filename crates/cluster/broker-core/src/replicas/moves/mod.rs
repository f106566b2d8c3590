//! Moves of replicas between this broker's log directories (KIP-113): which are wanted, and in which order they run.
//!
//! A move exists on disk as its `-future` folder, from the request on, so it survives a restart ([`found`]). Requests
//! start and cancel moves ([`alter`]), and tasks run a few of them at a time ([`run`]). The controller learns of the
//! new directory only after the switch, because Kafka treats a future log as complete if the metadata assigns the
//! replica to its directory.

mod alter;
pub(crate) mod found;
pub(crate) mod markers;
mod run;

use std::collections::VecDeque;
use std::sync::Arc;

use chronik_replica::moves::Move;
use chronik_runtime::wait::Changes;
use chronik_types::lock::Mutex;
use chronik_types::{SortedMap, TopicPartition};

use super::replication::Key;
use crate::limits::rate::Rate;

pub use alter::{alter, name_fits};
pub(crate) use run::start;

/// The maximum size of `MovesState::preferred`. The limit is needed because the partitions in that map may never be
/// assigned to this broker.
const PREFERRED_MAX: usize = 100_000;

/// The moves of this broker.
#[derive(Default)]
pub struct Moves {
    state: Mutex<MovesState>,
    /// Notified when a move is queued or a task has ended.
    changed: Changes,
    /// The rate of bytes copied.
    copied: Rate,
    /// Held while a request is carried out.
    altering: Mutex<()>,
}

#[derive(Default)]
struct MovesState {
    all: SortedMap<Key, Arc<Move>>,
    /// The moves that have not begun, oldest first. Some may have been cancelled since.
    queue: VecDeque<Key>,
    /// The moves that have a task.
    running: Vec<Arc<Move>>,
    /// The directories that were requested for replicas which are not here yet.
    preferred: SortedMap<TopicPartition, usize>,
}

impl Moves {
    /// Returns the unfinished move of a partition.
    pub fn get(&self, key: Key) -> Option<Arc<Move>> {
        self.state.lock().all.get(&key).cloned()
    }

    /// The number of unfinished moves.
    pub fn count(&self) -> usize {
        self.state.lock().all.len()
    }

    /// Prepares the unfinished moves for a clean shutdown. Blocks.
    pub(crate) fn park(&self) {
        let all = std::mem::take(&mut self.state.lock().all);
        for one in all.values() {
            one.park();
        }
    }

    fn add(&self, one: Move) {
        let key = key_of(&one);
        let mut state = self.state.lock();
        let former = state.all.insert(key, Arc::new(one));
        assert!(former.is_none(), "a partition has one move at a time");
        state.queue.push_back(key);
        drop(state);
        self.changed.notify();
    }

    /// Forgets a move, unless another has taken its place.
    fn remove(&self, one: &Arc<Move>) {
        let mut state = self.state.lock();
        if state.all.get(&key_of(one)).is_some_and(|known| Arc::ptr_eq(known, one)) {
            state.all.remove(&key_of(one));
        }
        // Drop the keys of cancelled moves once they are the majority.
        if state.queue.len() > 2 * state.all.len() {
            let MovesState { all, queue, .. } = &mut *state;
            let mut seen = chronik_types::SortedSet::new();
            queue.retain(|key| all.contains_key(key) && seen.insert(*key));
        }
    }

    /// Takes the next move to run, if fewer than `running_max` are running.
    fn next(&self, running_max: usize) -> Option<Arc<Move>> {
        let mut state = self.state.lock();
        while state.running.len() < running_max {
            let key = state.queue.pop_front()?;
            let Some(one) = state.all.get(&key).cloned() else { continue };
            if !state.running.iter().any(|other| Arc::ptr_eq(other, &one)) {
                state.running.push(Arc::clone(&one));
                return Some(one);
            }
        }
        None
    }

    fn stopped(&self, one: &Arc<Move>) {
        self.state.lock().running.retain(|other| !Arc::ptr_eq(other, one));
        self.changed.notify();
    }

    fn prefer(&self, name: &TopicPartition, dir: usize) {
        let mut state = self.state.lock();
        if state.preferred.len() >= PREFERRED_MAX {
            state.preferred.pop_first();
        }
        state.preferred.insert(name.clone(), dir);
    }

    /// Returns the directory that was requested for a replica before it existed, and forgets it.
    pub(super) fn take_preferred(&self, name: &TopicPartition) -> Option<usize> {
        self.state.lock().preferred.remove(name)
    }
}

fn key_of(one: &Move) -> Key {
    (one.partition.topic_id, one.partition.name.partition)
}
