//! The values that settings may have had in this round: those of the last check, and all that were asked for since.
//!
//! An unanswered change may have taken effect, and brokers learn of a change at different times. So the model never
//! asks which value is in force, only which values are possible.

use chronik_admin::Changes;
use chronik_types::{NodeId, SortedMap, SortedSet};

pub(crate) const TARGET: &str = "chronik.schedule.target";
pub(crate) const TIERING: &str = "remote.storage.enable";

/// Where a setting is stored.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Level {
    Topic(String),
    Group(String),
    Broker(NodeId),
    Cluster,
    File(NodeId),
    Subscription,
}

pub(crate) type Overrides = SortedMap<Level, SortedMap<String, String>>;

impl Level {
    pub(crate) fn word(&self) -> &'static str {
        match self {
            Level::Topic(_) => "topic",
            Level::Group(_) => "group",
            Level::Broker(_) => "broker",
            Level::Cluster => "cluster",
            Level::File(_) => "file",
            Level::Subscription => "subscription",
        }
    }

    /// Returns the step that makes `changes`.
    pub(crate) fn step(&self, changes: &Changes) -> String {
        let (start, set) = match self {
            Level::Topic(name) => (format!("chronik topic alter {name}"), "--set "),
            Level::Group(name) => (format!("chronik group alter {name}"), "--set "),
            Level::Broker(id) => (format!("chronik config set --broker {id}"), ""),
            Level::Cluster => ("chronik config set".to_owned(), ""),
            Level::File(id) => (format!("node {id} restart"), ""),
            Level::Subscription => ("subscription".to_owned(), ""),
        };
        changes.iter().fold(start, |line, (key, value)| match value {
            Some(value) => format!("{line} {set}{key}={value}"),
            None => format!("{line} --unset {key}"),
        })
    }
}

/// Returns the changes in the words of a step: `KEY=VALUE`, and `--unset KEY`.
pub(crate) fn changes_in(words: &[&str]) -> Changes {
    let set = words.iter().filter_map(|word| word.split_once('='));
    let set = set.map(|(key, value)| (key.to_owned(), Some(value.to_owned())));
    let unset = words.windows(2).filter(|pair| pair[0] == "--unset").map(|pair| (pair[1].to_owned(), None));
    set.chain(unset).collect()
}

#[derive(Default)]
pub(crate) struct Settings {
    /// The overrides that the last check found.
    pub(crate) checked: Overrides,
    /// The changes that were requested since the last check.
    pub(crate) asked: SortedMap<Level, SortedSet<(String, Option<String>)>>,
    /// The levels whose overrides may all have been removed since.
    pub(crate) cleared: SortedSet<Level>,
}

impl Settings {
    pub(crate) fn ask(&mut self, level: Level, changes: Changes) {
        self.asked.entry(level).or_default().extend(changes);
    }

    /// Treats the changes requested at a level as being in force. That is true for a client that starts afterwards.
    pub(crate) fn settle(&mut self, level: Level) {
        let asked = self.asked.remove(&level).into_iter().flatten();
        self.checked.entry(level).or_default().extend(asked.filter_map(|(key, value)| Some((key, value?))));
    }

    /// Returns the key's value if it was the same throughout the round, and `None` otherwise. `default` is the value
    /// to assume when there is no override.
    pub(crate) fn constant<'a>(&'a self, level: &Level, key: &str, default: &'a str) -> Option<&'a str> {
        let mut values: SortedSet<&str> =
            self.values(level, key).iter().map(|it| it.unwrap_or(default)).collect();
        if values.len() == 1 { values.pop_first() } else { None }
    }

    /// Returns the possible overrides of a key. The set contains `None` if the key may have had no override.
    pub(crate) fn values(&self, level: &Level, key: &str) -> SortedSet<Option<&str>> {
        let checked = self.checked.get(level).and_then(|all| all.get(key)).map(String::as_str);
        let asked = self.asked.get(level).into_iter().flatten().filter(|(name, _)| name == key);
        let asked = asked.map(|(_, value)| value.as_deref());
        asked.chain([checked]).chain(self.cleared.contains(level).then_some(None)).collect()
    }

    /// Whether some broker may have had a value of a key for which `is_so` holds.
    pub(crate) fn may_default(&self, key: &str, is_so: fn(&str) -> bool) -> bool {
        let levels = self.checked.keys().chain(self.asked.keys());
        let mut levels =
            levels.filter(|level| matches!(level, Level::Broker(_) | Level::Cluster | Level::File(_)));
        levels.any(|level| self.values(level, key).into_iter().flatten().any(is_so))
    }

    /// Returns the lowest number that a topic may have had as a limit. `keys` are the topic's key, and the broker's.
    pub(crate) fn least(&self, topic: &str, keys: [&str; 2]) -> Option<i64> {
        let own = self.values(&Level::Topic(topic.to_owned()), keys[0]);
        let levels = self.checked.keys().chain(self.asked.keys()).filter(|level| {
            own.contains(&None) && matches!(level, Level::Broker(_) | Level::Cluster | Level::File(_))
        });
        let values = levels.flat_map(|level| self.values(level, keys[1])).chain(own.iter().copied());
        values.filter_map(|value| value?.parse().ok()).filter(|limit| *limit >= 0).min()
    }

    /// Whether a topic may have had a value for which `is_so` holds. `keys` are the topic key and the broker key for
    /// its default.
    pub(crate) fn may(&self, topic: &str, keys: [&str; 2], is_so: fn(&str) -> bool) -> bool {
        let own = self.values(&Level::Topic(topic.to_owned()), keys[0]);
        own.iter().flatten().any(|value| is_so(value))
            || own.contains(&None) && self.may_default(keys[1], is_so)
    }
}
