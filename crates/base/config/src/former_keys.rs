//! Converts the plain keys in which earlier releases kept state to [`crate::stored`] values, and a renamed setting to
//! its present name (docs/design/stored-state.md).
//!
//! A release that ignores the former keys may have run on them for a long time. So a present value wins over a former
//! one or is merged with it, and a topic that clients can write to never becomes a copy.

use std::str::FromStr;

use chronik_types::{LeaderEpoch, Millis, ProducerId, TopicId};

use crate::stored::{
    DeletedCopies, MirrorSources, MirroredTopic, ProducerIdMin, RecalledTopics, Stored, TableOrigin,
};
use crate::{Lookup, MirrorConfig, MirrorState, Resource, Scope};

const MIRROR: &str = "chronik.mirror";
const STATE: &str = "chronik.mirror.state";
const SOURCE_ID: &str = "chronik.mirror.source.id";
const ID_FROM: &str = "chronik.mirror.source.cluster.id";
const FROM: &str = "chronik.mirror.from.ms";
const SINCE: &str = "chronik.mirror.since.ms";
const FAILBACK: &str = "chronik.mirror.failback.ms";
const EPOCH: &str = "chronik.mirror.epoch";
const LIMIT: &str = "chronik.mirror.max.message.bytes";
/// A bucket may have this key among the saved settings of a topic.
pub const ORIGIN: &str = "chronik.table.origin";
const PRODUCER_ID_MIN: &str = "chronik.producer.id.min";
const DELETED: &str = "chronik.mirrors.deleted.topics";
const RECALL: &str = "chronik.tier.recall";
/// The end of `chronik.mirror.NAME.cluster.id`.
const CLUSTER_ID: &str = "cluster.id";
const DEFERRED: &str = "chronik.share.partition.max.deferred.records";
const LOOKAHEAD: &str = "chronik.share.partition.max.lookahead.records";

/// A key and its new value.
type Entry = (&'static str, String);

/// Whether [`migrate`] removes the key.
pub fn is_key(scope: Scope, key: &str) -> bool {
    match scope {
        Scope::Topic => {
            [MIRROR, STATE, SOURCE_ID, ID_FROM, FROM, SINCE, FAILBACK, EPOCH, LIMIT, ORIGIN].contains(&key)
        }
        Scope::Broker => {
            [PRODUCER_ID_MIN, DELETED, RECALL].contains(&key)
                || MirrorConfig::split(key).is_some_and(|(_, setting)| setting == CLUSTER_ID)
        }
        Scope::Group => key == DEFERRED,
        Scope::ClientMetrics => false,
    }
}

/// Returns the present name of a group's setting.
pub fn group_key(key: &str) -> &str {
    if key == DEFERRED { LOOKAHEAD } else { key }
}

/// Returns the keys to set, and then with `None` those to remove, for a resource with the overrides `own`. Returns
/// nothing if it has no former key. `cluster` holds the cluster-wide settings, which must be migrated after all topics.
pub fn migrate(
    resource: Resource,
    own: &dyn Lookup,
    cluster: &dyn Lookup,
    now: Millis,
) -> Vec<(String, Option<String>)> {
    let mut former = own.set_names();
    former.retain(|key| is_key(resource.scope(), key));
    if former.is_empty() {
        return Vec::new();
    }
    let entries = match resource {
        Resource::Topic => vec![
            merged::<MirroredTopic>(own, |present| present.or_else(|| mirrored_topic(own, cluster, now))),
            merged::<TableOrigin>(own, |present| present.or_else(|| parsed(own, ORIGIN).map(TableOrigin))),
        ],
        Resource::AllBrokers => vec![
            merged(own, |present| producer_id_min(own, present)),
            merged(own, |present| mirror_sources(own, present)),
            merged(own, |present| deleted_copies(own, present)),
            merged(own, |present| recalled_topics(own, present)),
        ],
        Resource::Group if own.get(LOOKAHEAD).is_none() => {
            vec![own.get(DEFERRED).map(|value| (LOOKAHEAD, value.to_owned()))]
        }
        _ => Vec::new(),
    };
    let set = entries.into_iter().flatten().map(|(key, value)| (key.to_owned(), Some(value)));
    set.chain(former.into_iter().map(|key| (key.to_owned(), None))).collect()
}

/// Returns the entry for what `merge` makes of the present value, if that differs. An unreadable value is left alone.
fn merged<T: Stored + Clone + PartialEq>(
    own: &dyn Lookup,
    merge: impl FnOnce(Option<T>) -> Option<T>,
) -> Option<Entry> {
    let present = match own.get(T::KEY) {
        Some(value) => Some(T::decode(value)?),
        None => None,
    };
    let value = merge(present.clone())?;
    (present.as_ref() != Some(&value)).then(|| (T::KEY, value.encode()))
}

fn parsed<T: FromStr>(own: &dyn Lookup, key: &str) -> Option<T> {
    own.get(key)?.trim().parse().ok()
}

fn list<'a>(own: &'a dyn Lookup, key: &str) -> Vec<&'a str> {
    own.get(key).unwrap_or_default().split(',').map(str::trim).filter(|one| !one.is_empty()).collect()
}

/// Returns the former cluster id of a mirror's source.
fn former_source<'a>(cluster: &'a dyn Lookup, mirror: &str) -> Option<&'a str> {
    cluster.get(&MirrorConfig::key(mirror, CLUSTER_ID))
}

fn mirrored_topic(own: &dyn Lookup, cluster: &dyn Lookup, now: Millis) -> Option<MirroredTopic> {
    let name = own.get(MIRROR)?;
    // The mirror may have been deleted, and its name may have been used again for another source.
    let has_mirror = MirrorConfig::named(name, cluster).is_some_and(|mirror| {
        let ids = mirror.cluster_id.as_deref().zip(former_source(cluster, name));
        ids.is_none_or(|(present, former)| present == former)
    });
    let state = parsed(own, STATE).unwrap_or(MirrorState::Paused);
    let was_made_writable = state.is_read_only() && parsed::<u32>(own, "max.message.bytes") != Some(0);
    let state = if has_mirror && !was_made_writable { state } else { MirrorState::Stopped };
    let time = |key: &str| parsed(own, key).map(Millis);
    // A time in the future means that the operator has accepted gaps until then.
    let since = time(SINCE).unwrap_or(Millis(0));
    let limit: Option<u32> = if state.is_read_only() { parsed(own, LIMIT) } else { None };
    Some(MirroredTopic {
        source_id: parsed(own, SOURCE_ID).unwrap_or(TopicId::ZERO),
        id_from_cluster: own.get(ID_FROM).map(Into::into),
        from: time(FROM).filter(|from| from.0 > 0),
        began_late: time(FROM).is_some(),
        since: since.min(now),
        failback: time(FAILBACK).filter(|failback| failback.0 > 0),
        accepts_gaps_until: (since > now).then_some(since),
        first_own_epoch: parsed(own, EPOCH).map_or(LeaderEpoch::NONE, LeaderEpoch),
        max_message_bytes: limit,
        // A failed cut-over restores these at the source. The copy's own settings have followed the source's.
        source_max_message_bytes: limit,
        source_compression_type: own.get("compression.type").map(Into::into),
        ..MirroredTopic::new(name.into(), state)
    })
}

fn producer_id_min(own: &dyn Lookup, present: Option<ProducerIdMin>) -> Option<ProducerIdMin> {
    let former = ProducerId(parsed(own, PRODUCER_ID_MIN)?);
    Some(ProducerIdMin(present.map_or(former, |ProducerIdMin(id)| id.max(former))))
}

fn mirror_sources(own: &dyn Lookup, present: Option<MirrorSources>) -> Option<MirrorSources> {
    let mut sources = present.unwrap_or_default();
    for mirror in MirrorConfig::all(own) {
        if let (None, Some(id)) = (&mirror.cluster_id, former_source(own, &mirror.name)) {
            sources.0.insert(mirror.name.to_string(), id.to_owned());
        }
    }
    (!sources.0.is_empty()).then_some(sources)
}

fn deleted_copies(own: &dyn Lookup, present: Option<DeletedCopies>) -> Option<DeletedCopies> {
    let present = present.unwrap_or_default();
    let mut all = DeletedCopies::default();
    // Both lists are newest first. Without a source id, `insert` takes an entry as it is.
    for entry in present.0.iter().map(String::as_str).chain(list(own, DELETED)).rev() {
        all.insert(entry, TopicId::ZERO);
    }
    (!all.0.is_empty()).then_some(all)
}

fn recalled_topics(own: &dyn Lookup, present: Option<RecalledTopics>) -> Option<RecalledTopics> {
    let mut recalled = present.unwrap_or_default();
    recalled.0.extend(list(own, RECALL).into_iter().filter_map(|id| id.parse::<TopicId>().ok()));
    (!recalled.0.is_empty()).then_some(recalled)
}

#[cfg(test)]
mod tests {
    use chronik_types::SortedMap;

    use super::*;

    /// Parses `key=value` pairs. `~` stands for `chronik.`, and `#` for all but the first letter of a topic id.
    fn pairs(text: &str) -> SortedMap<String, String> {
        let text = text.replace('~', "chronik.").replace('#', &"A".repeat(21));
        let split = text.split_whitespace().map(|pair| pair.split_once('=').unwrap());
        split.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    }

    /// Checks that the migration sets exactly `expected`, removes the former keys, and has nothing left to do then.
    fn check(resource: Resource, before: &str, expected: &str) {
        let cluster = pairs(
            "~mirror.m.bootstrap.servers=a:1 ~mirror.m.cluster.id=x
             ~mirror.reused.bootstrap.servers=a:1 ~mirror.reused.cluster.id=x
             ~state.mirror.sources=version=1&mirror=reused&cluster_id=y",
        );
        let mut own = pairs(before);
        let mut set = SortedMap::new();
        for (key, value) in migrate(resource, &own, &cluster, Millis(100)) {
            match value {
                Some(value) => assert!(set.insert(key, value).is_none()),
                None => {
                    assert_eq!(crate::outdated(resource.scope(), &key, "1"), None);
                    assert!(crate::find(resource.scope(), &key).is_none(), "{key} is a setting");
                    assert!(own.remove(&key).is_some());
                }
            }
        }
        assert_eq!(set, pairs(expected), "{before}");
        own.extend(set);
        assert!(migrate(resource, &own, &cluster, Millis(100)).is_empty(), "{before}");
    }

    #[test]
    fn only_a_read_only_topic_of_an_existing_mirror_is_a_copy() {
        let copy = "~mirror.state=mirroring ~mirror.max.message.bytes=9";
        for (before, mirror, state) in [
            ("~mirror=m max.message.bytes=0".to_owned(), "m", "paused"),
            ("~mirror=m max.message.bytes=0 ~mirror.state=odd".to_owned(), "m", "paused"),
            ("~mirror=m ~mirror.state=moved ~mirror.failback.ms=0".to_owned(), "m", "moved"),
            ("~mirror=gone ~mirror.state=moved".to_owned(), "gone", "stopped"),
            (format!("~mirror=m {copy}"), "m", "stopped"),
            (format!("~mirror=m {copy} max.message.bytes=5"), "m", "stopped"),
            (format!("~mirror=gone {copy} max.message.bytes=0"), "gone", "stopped"),
            (format!("~mirror=reused {copy} max.message.bytes=0"), "reused", "stopped"),
        ] {
            let value = format!("mirror={mirror}&state={state}&source_id=A#&since=0&first_own_epoch=-1");
            check(Resource::Topic, &before, &format!("~state.mirrored.topic=version=1&{value}"));
        }
    }

    #[test]
    fn former_values_are_converted_and_present_ones_win_or_are_merged() {
        for (resource, before, expected) in [
            (Resource::Topic, "retention.ms=1", ""),
            (
                Resource::Topic,
                "max.message.bytes=0 ~mirror=m ~mirror.state=mirroring ~mirror.source.id=B#
                 ~mirror.source.cluster.id=x ~mirror.from.ms=3 ~mirror.since.ms=200 ~mirror.failback.ms=4
                 ~mirror.epoch=5 ~mirror.max.message.bytes=9 compression.type=lz4",
                "~state.mirrored.topic=version=1&mirror=m&state=mirroring&source_id=B#&id_from_cluster=x&from=3\
                 &began_late=true&since=100&failback=4&accepts_gaps_until=200&first_own_epoch=5\
                 &max_message_bytes=9&source_max_message_bytes=9&source_compression_type=lz4",
            ),
            (
                Resource::Topic,
                "max.message.bytes=0 ~mirror=m
                 ~state.mirrored.topic=version=1&mirror=n&state=stopped&source_id=A#&since=1&first_own_epoch=2",
                "",
            ),
            (Resource::Topic, "~mirror=m ~state.mirrored.topic=version=2", ""),
            (Resource::Topic, "~table.origin=a/b", "~state.table.origin=version=1&folder=a%2Fb"),
            (Resource::Topic, "~table.origin=a ~state.table.origin=version=1&folder=b", ""),
            (Resource::AllBrokers, "~producer.id.min=7 ~state.producer.id.min=version=1&id=8", ""),
            (
                Resource::AllBrokers,
                "~producer.id.min=9 ~state.producer.id.min=version=1&id=8",
                "~state.producer.id.min=version=1&id=9",
            ),
            (
                Resource::AllBrokers,
                "~mirror.m.bootstrap.servers=a:1 ~mirror.m.cluster.id=x ~mirror.gone.cluster.id=x
                 ~mirror.n.bootstrap.servers=a:1 ~mirror.n.cluster.id=x
                 ~state.mirror.sources=version=1&mirror=n&cluster_id=y",
                "~state.mirror.sources=version=1&mirror=m&cluster_id=x&mirror=n&cluster_id=y",
            ),
            (
                Resource::AllBrokers,
                "~mirrors.deleted.topics=b,c,a ~state.deleted.copies=version=1&t=d&t=c",
                "~state.deleted.copies=version=1&t=d&t=c&t=b&t=a",
            ),
            (
                Resource::AllBrokers,
                "~tier.recall=B#,odd ~state.recalled.topics=version=1&id=C#",
                "~state.recalled.topics=version=1&id=B#&id=C#",
            ),
            (Resource::AllBrokers, "~tier.recall=", ""),
            (Resource::Broker, "~producer.id.min=7", ""),
            (
                Resource::Group,
                "~share.partition.max.deferred.records=200",
                "~share.partition.max.lookahead.records=200",
            ),
        ] {
            check(resource, before, expected);
        }
    }
}
