//! The settings of mirrors (docs/design/mirroring.md).
//!
//! A mirror is a set of cluster-wide broker settings, `chronik.mirror.NAME.*`. The state of each mirrored topic is
//! stored separately, in [`crate::MirroredTopic`].

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use chronik_types::{SortedMap, SortedSet};

use crate::setting::{Reader, key, settings};
use crate::stored::{MirrorSources, MirroredTopic, Stored};
use crate::{ConfigError, Exclusion, Layers, Lookup, Scope, StateKind, find};

const PREFIX: &str = "chronik.mirror.";
const TEMPLATE: &str = "chronik.mirror.NAME.";
const NAME_LEN_MAX: usize = 64;

settings! { Reader, Broker;
    /// A named connection to a source cluster.
    #[derive(Clone, PartialEq, Eq)]
    pub struct MirrorConfig(read, name: &str, sources: &MirrorSources) {
        pub name: Arc<str> = name.into(),
        pub servers: Vec<String> = "chronik.mirror.NAME.bootstrap.servers",
        /// A secret: the text of a client's properties file.
        pub client: String = "chronik.mirror.NAME.client",
        /// The source's cluster id. The controller stores it when the mirror gets its first topic.
        pub cluster_id: Option<Arc<str>> = sources.0.get(name).map(|id| id.as_str().into()),
        /// Name patterns of the topics to mirror; see [`matches_pattern`].
        pub topics: Vec<String> = "chronik.mirror.NAME.topics",
        pub exclusions: Vec<Exclusion> = read
            .get::<Vec<String>>(key!("chronik.mirror.NAME.exclude"))
            .iter()
            .filter_map(|text| text.parse().ok())
            .collect(),
        pub topic_settings: SortedMap<String, String> = read
            .get::<Vec<String>>(key!("chronik.mirror.NAME.topic.settings"))
            .iter()
            .filter_map(|pair| pair.split_once('='))
            .map(|(key, value)| (key.trim().to_owned(), value.trim().to_owned()))
            .collect(),
        pub follows_deletions: bool = "chronik.mirror.NAME.deletions.enable",
        pub forwards: bool = "chronik.mirror.NAME.forward.enable",
        pub replication_factor: Option<u32> = "chronik.mirror.NAME.replication.factor",
        /// Name patterns of the groups whose offsets are mirrored; see [`matches_pattern`].
        pub groups: Vec<String> = "chronik.mirror.NAME.groups",
        pub follows_acls: bool = "chronik.mirror.NAME.acls.enable",
        pub bytes_per_second: Option<u64> = "chronik.mirror.NAME.bytes.per.second",
        pub fences: bool = "chronik.mirror.NAME.fence.enable",
    }
}

/// Looks up one mirror's settings by their names in the key table, `chronik.mirror.NAME.*`.
struct OfMirror<'a> {
    name: &'a str,
    cluster: &'a dyn Lookup,
}

impl Lookup for OfMirror<'_> {
    fn get(&self, key: &str) -> Option<&str> {
        self.cluster.get(&MirrorConfig::key(self.name, key.strip_prefix(TEMPLATE)?))
    }
}

impl MirrorConfig {
    /// The topic settings whose effective values a mirror copies from its source. A restore brings back the same
    /// settings.
    pub const FOLLOWED: [&str; 19] = [
        crate::Schedule::TARGET,
        "chronik.schedule.max.delay.ms",
        "chronik.schedule.partitioner",
        "cleanup.policy",
        "compression.type",
        "delete.retention.ms",
        "errors.deadletterqueue.group.enable",
        "max.compaction.lag.ms",
        "max.decompressed.message.bytes",
        "max.message.bytes",
        "message.timestamp.after.max.ms",
        "message.timestamp.before.max.ms",
        "message.timestamp.type",
        "min.cleanable.dirty.ratio",
        "min.compaction.lag.ms",
        "retention.bytes",
        "retention.ms",
        "segment.bytes",
        "segment.ms",
    ];

    /// The settings among [`MirrorConfig::FOLLOWED`] for which a lower value deletes or rejects more records. A
    /// negative value means no limit.
    pub const LIMITS: [&str; 6] = [
        "delete.retention.ms",
        "max.compaction.lag.ms",
        "max.message.bytes",
        "min.compaction.lag.ms",
        "retention.bytes",
        "retention.ms",
    ];

    /// Whether `key` is one of the [`MirrorConfig::LIMITS`], and `value` is a lower limit than `other`.
    pub fn is_lower_limit(key: &str, value: &str, other: &str) -> bool {
        let limit = |text: &str| text.trim().parse().unwrap_or(u64::MAX);
        MirrorConfig::LIMITS.contains(&key) && limit(value) < limit(other)
    }

    /// Reads a mirror from the cluster-wide settings. Returns `None` if there is no such mirror.
    pub fn named(name: &str, cluster: &dyn Lookup) -> Option<MirrorConfig> {
        let layers = Layers { cluster: &OfMirror { name, cluster }, ..Layers::none() };
        Some(MirrorConfig::read(
            &Reader::of_broker(&layers),
            name,
            &MirrorSources::of(cluster).unwrap_or_default(),
        ))
        .filter(|mirror| !mirror.servers.is_empty())
    }

    /// Reads all mirrors from the cluster-wide settings, sorted by name.
    pub fn all(cluster: &dyn Lookup) -> Vec<MirrorConfig> {
        let names: SortedSet<_> =
            cluster.set_names().into_iter().filter_map(MirrorConfig::split).map(|(name, _)| name).collect();
        names.into_iter().filter_map(|name| MirrorConfig::named(name, cluster)).collect()
    }

    /// Whether `wanted` contains the topic's exact name, or a pattern that matches it. Exclusions apply only to
    /// patterns.
    pub fn selects(&self, wanted: &[String], topic: &str) -> bool {
        let is_excluded = || self.exclusions.iter().any(|one| one.covers(StateKind::Topic, topic, ""));
        wanted.iter().any(|one| one == topic || matches_pattern(one, topic) && !is_excluded())
    }

    /// Returns the key of a mirror's setting, such as `bootstrap.servers`.
    pub fn key(name: &str, setting: &str) -> String {
        format!("{PREFIX}{name}.{setting}")
    }

    /// Splits a broker's key into the name of a mirror and its setting.
    pub fn split(key: &str) -> Option<(&str, &str)> {
        key.strip_prefix(PREFIX)?.split_once('.')
    }

    /// Whether a broker's key belongs to mirroring.
    pub fn owns(key: &str) -> bool {
        key.starts_with("chronik.mirror")
    }

    /// Whether a topic keeps its records from before a failback (a reversal of the mirroring direction). The new source
    /// used to be the copy, so it may never have had all of those records.
    pub fn keeps_history(&self, topic: &MirroredTopic) -> bool {
        topic.failback.is_some() && !self.follows_deletions
    }

    /// Whether a topic's log start offsets follow the source's.
    pub fn follows_log_start(&self, topic: &MirroredTopic) -> bool {
        !self.keeps_history(topic) && self.own_retention().next().is_none()
    }

    /// Whether the operator has chosen a finite retention, which may delete records that the source still has.
    pub fn limits_retention(&self) -> bool {
        self.own_retention().any(|value| !value.starts_with('-'))
    }

    fn own_retention(&self) -> impl Iterator<Item = &String> {
        ["retention.bytes", "retention.ms"].into_iter().filter_map(|key| self.topic_settings.get(key))
    }

    /// Validates the mirror's name and the value, if `key` is a mirror setting. The type is checked elsewhere.
    pub(crate) fn check(key: &str, value: &str) -> Result<(), ConfigError> {
        let Some((name, setting)) = MirrorConfig::split(key) else { return Ok(()) };
        let refuse = |why: String| Err(ConfigError::Conflict(format!("{key}: {why}")));
        let is_allowed = |letter: u8| letter.is_ascii_alphanumeric() || matches!(letter, b'-' | b'_');
        if !(1..=NAME_LEN_MAX).contains(&name.len()) || !name.bytes().all(is_allowed) {
            return refuse(format!("a mirror's name has 1 to {NAME_LEN_MAX} letters, digits, - and _"));
        }
        let mut elements = value.split(',').map(str::trim).filter(|element| !element.is_empty());
        match setting {
            "bootstrap.servers" => elements.try_for_each(|server| match server.rsplit_once(':') {
                Some((host, port)) if !host.is_empty() && port.parse::<u16>().is_ok() => Ok(()),
                _ => refuse(format!("{server} is not host:port")),
            }),
            "exclude" => elements.try_for_each(|text| match text.parse::<Exclusion>() {
                Ok(_) => Ok(()),
                Err(error) => refuse(error.to_string()),
            }),
            "topic.settings" => elements.try_for_each(|pair| {
                let found = pair
                    .split_once('=')
                    .and_then(|(key, value)| Some((find(Scope::Topic, key.trim())?, value)));
                match found {
                    Some((key, value)) => key.parse(value).map(drop),
                    None => {
                        refuse(format!("{pair} is not of the form key=value, where key is a topic setting"))
                    }
                }
            }),
            "replication.factor" if value.trim().parse::<i16>().is_ok_and(|factor| factor < 1) => {
                refuse("a topic needs at least one replica".to_owned())
            }
            "bytes.per.second" if value.trim() == "0" => {
                refuse("to copy nothing, pause the mirror".to_owned())
            }
            _ => Ok(()),
        }
    }
}

/// Whether `pattern` matches the whole name: `*` matches any text, `?` one byte.
pub fn matches_pattern(pattern: &str, name: &str) -> bool {
    let mut pattern = pattern.as_bytes();
    let mut name = name.as_bytes();
    // The point to backtrack to: the pattern after the last `*`, and the rest of the name at which it was last tried.
    let mut retry: Option<(&[u8], &[u8])> = None;
    loop {
        (pattern, name) = match (pattern, name, retry) {
            ([b'*', rest @ ..], ..) => *retry.insert((rest, name)),
            ([], [], _) => return true,
            ([wanted, rest @ ..], [letter, others @ ..], _) if wanted == letter || *wanted == b'?' => {
                (rest, others)
            }
            (.., Some((rest, [_, others @ ..]))) => *retry.insert((rest, others)),
            _ => return false,
        };
    }
}

/// What a mirror does with a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum MirrorState {
    /// Leaders copy from the source.
    Mirroring,
    Paused,
    /// Leaders compare their logs with the source's, and truncate what differs.
    Recovering,
    /// Leaders copy, and send their producers' batches to the source.
    Forwarding,
    /// As `Forwarding`, while a cut-over waits for the source's open transactions.
    Stopping,
    /// A cut-over is closing the source to producers. Leaders delay produce requests and copy the remaining records.
    Fencing,
    /// A cut-over has failed, and the source is being opened to producers again.
    Unfencing,
    /// The topic is writable after a cut-over. The offsets of groups that still consume at the source are still copied.
    Moved,
    /// Mirroring has ended, and the topic is writable.
    Stopped,
}

impl MirrorState {
    /// Every state, with its name.
    pub const ALL: [(MirrorState, &str); 9] = [
        (MirrorState::Mirroring, "mirroring"),
        (MirrorState::Paused, "paused"),
        (MirrorState::Recovering, "recovering"),
        (MirrorState::Forwarding, "forwarding"),
        (MirrorState::Stopping, "stopping"),
        (MirrorState::Fencing, "fencing"),
        (MirrorState::Unfencing, "unfencing"),
        (MirrorState::Moved, "moved"),
        (MirrorState::Stopped, "stopped"),
    ];

    /// Whether only the mirror appends to the topic.
    pub fn is_read_only(self) -> bool {
        !matches!(self, MirrorState::Moved | MirrorState::Stopped)
    }

    /// Whether leaders append what they fetch from the source.
    pub fn copies(self) -> bool {
        self == MirrorState::Mirroring || self.forwards() || self.holds()
    }

    /// Whether leaders send produced batches to the source.
    pub fn forwards(self) -> bool {
        matches!(self, MirrorState::Forwarding | MirrorState::Stopping)
    }

    /// Whether produce requests wait for the next state.
    pub fn holds(self) -> bool {
        matches!(self, MirrorState::Fencing | MirrorState::Unfencing)
    }
}

impl fmt::Display for MirrorState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(MirrorState::ALL[*self as usize].1)
    }
}

impl FromStr for MirrorState {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<MirrorState, &'static str> {
        let found = MirrorState::ALL.into_iter().find(|(_, name)| *name == text);
        found.map(|(state, _)| state).ok_or("a mirrored topic has no such state")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mirror_is_read_from_its_own_keys() {
        let cluster = SortedMap::from([
            ("chronik.mirror.old.bootstrap.servers", "a:1,b:2"),
            ("chronik.mirror.old.topic.settings", "retention.ms=-1"),
            ("chronik.mirror.gone.topics", "*"),
        ]);
        let [old] = &MirrorConfig::all(&cluster)[..] else { panic!("one mirror has servers") };
        assert_eq!(old.servers, ["a:1", "b:2"]);
        assert_eq!(old.groups, ["*"]);
        assert!(!old.follows_log_start(&MirroredTopic::new("old".into(), MirrorState::Mirroring)));
        assert!(old.fences && !old.limits_retention() && old.bytes_per_second.is_none());
        assert!(find(Scope::Broker, "chronik.mirror.old.client").unwrap().is_sensitive());
        assert!(find(Scope::Broker, "chronik.mirror.old.clients").is_none());
    }

    #[test]
    fn states_have_their_own_names() {
        for (state, name) in MirrorState::ALL {
            assert_eq!(state.to_string(), name);
        }
    }

    #[test]
    fn patterns() {
        for (pattern, name) in [("*", ""), ("a*c", "abcbc"), ("a?c*", "abc"), ("**b", "ab"), ("ab", "ab")] {
            assert!(matches_pattern(pattern, name), "{pattern} {name}");
        }
        for (pattern, name) in [("", "a"), ("a*c", "abcb"), ("a?", "a"), ("b*", "ab")] {
            assert!(!matches_pattern(pattern, name), "{pattern} {name}");
        }
    }
}
