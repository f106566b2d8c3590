//! The topic oracle: remembers the admin responses, and checks the committed metadata log against them.
//!
//! - An acknowledged creation is in the log, with the acknowledged id, name and number of partitions, and was committed
//!   before it was acknowledged.
//! - No two live topics share a name, no id is reused, and a name is not created more often than was requested.
//! - A topic exists unless its deletion was requested, and is gone once its deletion was acknowledged.
//! - A topic has at least the partitions that were acknowledged, and never a number that was not requested.
//! - A configuration has the last acknowledged value, or a value from a request with an unknown outcome.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use chronik_metadata::records::Record;
use chronik_types::{Offset, SortedMap, SortedSet, TopicId};

use crate::invariants::{Committed, CommittedChange};

/// The topic oracle. Clones share its state.
#[derive(Clone, Default)]
pub struct Topics {
    known: Arc<Mutex<Known>>,
}

#[derive(Default)]
struct Known {
    /// The partition count of each creation request, by topic name.
    asked: SortedMap<String, Vec<i32>>,
    created: SortedMap<TopicId, Created>,
    deletion_asked: SortedSet<TopicId>,
    deleted: SortedMap<TopicId, Duration>,
    violations: Vec<String>,
}

#[derive(Clone, Debug)]
struct Created {
    name: String,
    partitions: i32,
    at: Duration,
    /// The partition counts of later CreatePartitions requests.
    grown_to: Vec<i32>,
    grown: i32,
    /// Values that the configuration may have.
    values: SortedSet<Option<String>>,
}

/// A topic's state after replaying the metadata log.
#[derive(Debug, Default)]
struct Logged {
    name: String,
    /// The partition count at creation; `partitions` is the current one.
    first: i32,
    partitions: i32,
    value: Option<String>,
    in_batch: Offset,
    committed: Duration,
    removed: Option<Duration>,
}

/// The configuration that administrators change.
pub const CONFIG: &str = "retention.ms";

impl Topics {
    fn lock(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Records that a creation is about to be requested.
    pub fn asks_creation(&self, name: &str, partitions: i32) {
        self.lock().asked.entry(name.to_owned()).or_default().push(partitions);
    }

    /// Records that a creation was acknowledged at time `at`.
    pub fn created(&self, at: Duration, id: TopicId, name: &str, partitions: i32) {
        let name = name.to_owned();
        let values = SortedSet::from([None]);
        let created = Created { name, partitions, at, grown_to: Vec::new(), grown: partitions, values };
        let mut known = self.lock();
        if let Some(other) = known.created.insert(id, created) {
            known.violations.push(format!("two creations were acknowledged with the id {id}: {other:?}"));
        }
    }

    /// Records that a deletion is about to be requested.
    pub fn asks_deletion(&self, id: TopicId) {
        self.lock().deletion_asked.insert(id);
    }

    /// Records that a deletion was acknowledged at time `at`.
    pub fn deleted(&self, at: Duration, id: TopicId) {
        self.lock().deleted.insert(id, at);
    }

    /// Records that a higher partition count is about to be requested.
    pub fn asks_growth(&self, id: TopicId, partitions: i32) {
        if let Some(topic) = self.lock().created.get_mut(&id) {
            topic.grown_to.push(partitions);
        }
    }

    /// Records that a higher partition count was acknowledged.
    pub fn grown(&self, id: TopicId, partitions: i32) {
        if let Some(topic) = self.lock().created.get_mut(&id) {
            topic.grown = topic.grown.max(partitions);
        }
    }

    /// Records that a config value is about to be requested.
    pub fn asks_value(&self, id: TopicId, value: &str) {
        if let Some(topic) = self.lock().created.get_mut(&id) {
            topic.values.insert(Some(value.to_owned()));
        }
    }

    /// Records an acknowledged config value. It replaces earlier ones, but values in `unknown` may still be applied
    /// later.
    pub fn has_value(&self, id: TopicId, value: &str, unknown: &SortedSet<String>) {
        if let Some(topic) = self.lock().created.get_mut(&id) {
            topic.values = unknown.iter().cloned().map(Some).collect();
            topic.values.insert(Some(value.to_owned()));
        }
    }

    /// Records a violation.
    pub fn violated(&self, what: String) {
        crate::journal::note(&what);
        self.lock().violations.push(what);
    }

    /// How many creations were acknowledged.
    pub fn created_count(&self) -> u64 {
        self.lock().created.len() as u64
    }

    /// All violations found.
    pub fn violations(&self) -> Vec<String> {
        self.lock().violations.clone()
    }

    /// Checks the committed log, after the cluster has settled. `foreign` lists topics not created by the
    /// administrators.
    pub fn judge(&self, committed: &Committed, foreign: &[&str]) -> Vec<String> {
        let known = self.lock();
        let mut replay = Replay::default();
        for change in committed.changes() {
            replay.apply(&change);
        }
        let mut found = std::mem::take(&mut replay.violations);
        found.extend(known.judge_creations(&replay, foreign));
        found.extend(known.judge_topics(&replay));
        found
    }
}

/// The topics obtained by replaying the metadata log.
#[derive(Default)]
struct Replay {
    topics: SortedMap<TopicId, Logged>,
    live: SortedMap<String, TopicId>,
    creations: SortedMap<String, usize>,
    violations: Vec<String>,
}

impl Replay {
    fn apply(&mut self, change: &CommittedChange) {
        let at = change.at;
        match &change.record {
            Record::Topic(topic) => {
                let name = topic.name.to_string();
                *self.creations.entry(name.clone()).or_default() += 1;
                if let Some(other) = self.live.insert(name.clone(), topic.topic_id) {
                    self.violations.push(format!("{name} is created as {} and is {other}", topic.topic_id));
                }
                let in_batch = change.in_batch;
                let logged = Logged { name, in_batch, committed: at, ..Logged::default() };
                if self.topics.insert(topic.topic_id, logged).is_some() {
                    self.violations.push(format!("the id {} is used twice", topic.topic_id));
                }
            }
            Record::Partition(partition) => {
                if let Some(topic) = self.topics.get_mut(&partition.topic_id) {
                    topic.partitions += 1;
                    topic.first += i32::from(topic.in_batch == change.in_batch);
                }
            }
            Record::RemoveTopic(removal) => {
                if let Some(topic) = self.topics.get_mut(&removal.topic_id) {
                    topic.removed = Some(at);
                    self.live.remove(&topic.name);
                }
            }
            Record::Config(config) if config.resource_type == 2 && &*config.name == CONFIG => {
                let live = self.live.get(&*config.resource_name);
                if let Some(topic) = live.and_then(|id| self.topics.get_mut(id)) {
                    topic.value = config.value.as_ref().map(ToString::to_string);
                }
            }
            _ => {}
        }
    }
}

impl Known {
    fn judge_creations(&self, replay: &Replay, foreign: &[&str]) -> Vec<String> {
        let mut found = Vec::new();
        for (name, count) in replay.creations.iter().filter(|(name, _)| !foreign.contains(&name.as_str())) {
            let asked = self.asked.get(name).map_or(0, Vec::len);
            if *count > asked {
                found.push(format!("{name} was created {count} times and asked for {asked} times"));
            }
        }
        for topic in replay.topics.values().filter(|topic| !foreign.contains(&topic.name.as_str())) {
            if !self.asked.get(&topic.name).is_some_and(|asked| asked.contains(&topic.first)) {
                found.push(format!("nobody asked for {} with {} partitions", topic.name, topic.first));
            }
        }
        found
    }

    fn judge_topics(&self, replay: &Replay) -> Vec<String> {
        let mut found = Vec::new();
        for (id, acknowledged) in &self.created {
            let Some(topic) = replay.topics.get(id) else {
                found.push(format!("{} ({id}) was acknowledged and is not in the log", acknowledged.name));
                continue;
            };
            if topic.name != acknowledged.name
                || topic.first != acknowledged.partitions
                || topic.committed > acknowledged.at
            {
                found.push(format!("{id} was acknowledged as {acknowledged:?} and is {topic:?}"));
            }
            match topic.removed {
                Some(_) if !self.deletion_asked.contains(id) => {
                    found.push(format!("{} ({id}) was removed and nobody asked for it", acknowledged.name));
                }
                Some(_) => {}
                None => found.extend(judge_live(*id, acknowledged, topic)),
            }
        }
        for (id, at) in &self.deleted {
            if replay.topics.get(id).and_then(|topic| topic.removed).is_none_or(|removed| removed > *at) {
                found.push(format!(
                    "the deletion of {id} was acknowledged at {at:?} and is not in the log then"
                ));
            }
        }
        found
    }
}

/// Checks the partition count and configuration of a topic that still exists.
fn judge_live(id: TopicId, acknowledged: &Created, topic: &Logged) -> Vec<String> {
    let mut found = Vec::new();
    let was_asked =
        topic.partitions == acknowledged.partitions || acknowledged.grown_to.contains(&topic.partitions);
    if topic.partitions < acknowledged.grown || !was_asked {
        found.push(format!(
            "{} ({id}) has {} partitions, and was told of {acknowledged:?}",
            acknowledged.name, topic.partitions
        ));
    }
    if !acknowledged.values.contains(&topic.value) {
        found.push(format!(
            "{} ({id}) has {CONFIG}={:?}, and was told of {acknowledged:?}",
            acknowledged.name, topic.value
        ));
    }
    found
}
