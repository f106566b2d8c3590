//! Decides which kinds of deletion a topic's settings may cause ([`chronik_types::permit`]).
//!
//! Normally all kinds are allowed. After a recovery of the quorum the settings may be stale. So until the operator
//! confirms the recovery, only retention limits that were shortened after it may delete data.

use chronik_types::SortedSet;
use chronik_types::permit::{Reason, Trust};

use crate::stored::{Fields, QuorumRecovery, Stored};
use crate::synonyms::effective;
use crate::{Layers, Lookup, NoOverrides, Scope};

/// Each retention limit: the kind of deletion it causes, its topic key, and its dynamic broker key, if any.
const LIMITS: [(Reason, &str, Option<&str>); 5] = [
    (Reason::RetentionTime, "retention.ms", Some("log.retention.ms")),
    (Reason::RetentionSize, "retention.bytes", Some("log.retention.bytes")),
    (Reason::LocalRetention, "local.retention.ms", Some("log.local.retention.ms")),
    (Reason::LocalRetention, "local.retention.bytes", Some("log.local.retention.bytes")),
    (Reason::TableRetention, "chronik.table.retention.ms", None),
];

/// Returns the kinds of deletion that are allowed for a topic with these overrides.
pub fn trust(overrides: &dyn Lookup, layers: &Layers<'_>) -> Trust {
    if !QuorumRecovery::is_pending(layers.cluster) {
        return Trust::FULL;
    }
    let shortened = LIMITS.into_iter().filter(|&(_, own, default)| {
        let defaults = default.into_iter().flat_map(|key| [(layers.broker, key), (layers.cluster, key)]);
        let in_force =
            std::iter::once((overrides, own)).chain(defaults).find(|(it, key)| it.get(key).is_some());
        in_force
            .is_some_and(|(layer, key)| ShortenedRetention::of(layer).is_some_and(|it| it.0.contains(key)))
    });
    Trust::only(shortened.map(|(reason, ..)| reason))
}

/// The retention keys of a topic, a broker or the cluster that were shortened while a quorum recovery was unconfirmed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShortenedRetention(SortedSet<String>);

impl ShortenedRetention {
    /// Returns the state to store when overrides change from `before` to `after`, or `None` if no limit becomes
    /// shorter. `is_topic` says whether these are topic overrides or broker overrides.
    pub fn after(
        is_topic: bool,
        before: &dyn Lookup,
        after: &dyn Lookup,
        layers: &Layers<'_>,
    ) -> Option<Self> {
        let limit = |key, overrides: &dyn Lookup| {
            let value = if is_topic {
                effective(Scope::Topic, key, overrides, layers)
            } else {
                effective(Scope::Topic, key, &NoOverrides, &Layers { broker: overrides, ..*layers })
            };
            // A negative limit means no limit.
            value.and_then(|value| u64::try_from(value.as_integer()?).ok()).unwrap_or(u64::MAX)
        };
        let shorter = LIMITS.into_iter().filter(|(_, key, _)| limit(key, after) < limit(key, before));
        let keys = shorter.filter_map(|(_, own, default)| if is_topic { Some(own) } else { default });
        let mut keys: SortedSet<String> =
            keys.filter(|key| after.get(key).is_some()).map(str::to_owned).collect();
        if keys.is_empty() {
            return None;
        }
        keys.extend(Self::of(before).unwrap_or_default().0);
        Some(ShortenedRetention(keys))
    }
}

impl Stored for ShortenedRetention {
    const KEY: &str = "chronik.state.shortened.retention";
    const VERSION: u16 = 1;

    fn write(&self, fields: &mut Fields<'_>) {
        fields.add("key", &self.0);
    }

    fn read(fields: &Fields<'_>) -> Option<Self> {
        Some(ShortenedRetention(fields.all::<String>("key")?.into_iter().collect()))
    }
}

#[cfg(test)]
mod tests {
    use chronik_types::SortedMap;

    use super::*;

    type Overrides = SortedMap<String, String>;

    fn set(overrides: &mut Overrides, is_topic: bool, key: &str, value: &str) {
        let before = overrides.clone();
        overrides.insert(key.to_owned(), value.to_owned());
        let noted = ShortenedRetention::after(is_topic, &before, overrides, &Layers::none());
        overrides.extend(noted.map(|noted| (ShortenedRetention::KEY.to_owned(), noted.encode())));
    }

    #[test]
    fn only_the_limit_that_was_shortened_and_is_in_force_is_trusted() {
        let mut cluster =
            Overrides::from([(QuorumRecovery::KEY.to_owned(), QuorumRecovery::default().encode())]);
        let mut topic = Overrides::from([("retention.ms".to_owned(), "1000".to_owned())]);
        let of = |topic: &Overrides, cluster: &Overrides| trust(topic, &Layers { cluster, ..Layers::none() });
        let only = |reason| Trust::only([reason].into_iter());
        assert_eq!(of(&topic, &Overrides::new()), Trust::FULL);

        set(&mut topic, true, "retention.ms", "2000");
        set(&mut cluster, false, "log.retention.ms", "5");
        assert_eq!(of(&topic, &cluster), Trust::default(), "the topic's own limit has become longer");
        assert_eq!(of(&Overrides::new(), &cluster), only(Reason::RetentionTime));

        set(&mut topic, true, "retention.bytes", "100");
        assert_eq!(of(&topic, &cluster), only(Reason::RetentionSize));
    }
}
