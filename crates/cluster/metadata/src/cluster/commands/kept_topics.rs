//! Begins and ends the keeping of deleted topics (docs/design/undelete.md).
//!
//! A topic is kept by the batch that removes it, so no broker sees it gone without knowing that.

use chronik_config::stored::{self, PastCompaction, Stored};
use chronik_config::{Footprint, Grant, KeptTopic, TopicPolicy, UndeleteConfig};
use chronik_types::permit::{Deletion, Permit, Reason};
use chronik_types::{ErrorCode, Millis, SortedMap, TopicId};

use super::alter_configs::{VALUE_MAX, record};
use super::{
    BATCH_BYTES_MAX, Change, CommandError, Context, Decision, PARTITIONS_MAX, guard_internal_topics,
    past_compaction,
};
use crate::cluster::{ConfigResource, Partition, Random, Seed, Topic, configuration};
use crate::records::{Name, RemoveTopicRecord};

/// The most topics that are kept. Further deletions cannot be undone, and displace none.
const KEPT_MAX: usize = 10_000;

/// The key that is 0 while an undelete is unfinished, so that nobody appends.
pub(super) const READ_ONLY_KEY: &str = "max.message.bytes";
/// The keys that are -1 meanwhile.
pub(super) const RETENTION_KEYS: [&str; 2] = ["retention.ms", "retention.bytes"];

/// Stops keeping deleted topics. A topic that is not kept is ignored, so the command can be repeated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ForgetKeptTopics {
    /// Their time is over. Those with an unfinished undelete stay.
    Expired(Vec<TopicId>),
    /// An operator gives up the topic that had this id and name, with its unfinished successor.
    Purged { id: TopicId, name: String },
    /// Its successor has all its records, and becomes writable.
    Returned { id: TopicId, restores_retention: bool },
}

pub(super) fn decide(context: &Context<'_>, command: ForgetKeptTopics) -> Decision<Change, ()> {
    let state = context.state;
    let forget = |id| record(&ConfigResource::all_brokers(), &KeptTopic::key(id), None);
    let mut changes = Vec::new();
    match command {
        ForgetKeptTopics::Expired(ids) => {
            let expired = ids.into_iter().filter(|id| state.is_kept(*id) && state.successor(*id).is_none());
            let ask = |id| {
                Permit::decide(state.trust(), Deletion::of_topic(Reason::KeptTime, &Name::default(), id))
            };
            changes.extend(expired.filter_map(ask).map(|permit| forget(permit.deletion().topic_id)));
        }
        ForgetKeptTopics::Purged { id, name } => {
            if state.kept_topic(id).is_some_and(|kept| kept.name == name) {
                if let Some(topic) = state.successor(id) {
                    changes.push(Change::new(RemoveTopicRecord { topic_id: topic.id, ..Default::default() }));
                    changes.extend(past_compaction::note_deletion(context, &topic.name));
                }
                changes.push(forget(id));
            }
        }
        ForgetKeptTopics::Returned { id, restores_retention } => {
            if let Some((kept, topic)) = state.kept_topic(id).zip(state.successor(id)) {
                let resource = ConfigResource::topic(topic.name.clone());
                for key in RETENTION_KEYS.into_iter().filter(|_| restores_retention).chain([READ_ONLY_KEY]) {
                    changes.push(record(
                        &resource,
                        key,
                        kept.settings.get(key).map(|value| value.as_str().into()),
                    ));
                }
                changes.push(forget(id));
            }
        }
    }
    Decision { changes, reply: () }
}

/// Refuses to delete an unfinished successor, which may share objects with the kept topic.
pub(super) fn check_deletion(context: &Context<'_>, topic: &Topic) -> Result<(), CommandError> {
    let state = context.state;
    if configuration::overrides(state, &ConfigResource::topic(topic.name.clone())).get(READ_ONLY_KEY)
        != Some("0")
    {
        return Ok(());
    }
    let mut all = state.kept_ids().filter_map(|id| Some((id, state.kept_topic(id)?)));
    let Some((id, KeptTopic { name, .. })) = all.find(|(_, kept)| kept.next_id == topic.id) else {
        return Ok(());
    };
    let message = format!(
        "Its undelete is unfinished. Finish it with `chronik topic undelete {name} --id {id}`, or give its records up \
         with `chronik topic delete {name} --purge --id {id}`."
    );
    Err(CommandError::new(ErrorCode::PolicyViolation, message))
}

/// Returns the records that keep topics which are being deleted. Kafka's nodes would keep nothing.
pub(super) fn keep<'a>(context: &Context<'_>, names: impl Iterator<Item = &'a Name>) -> Vec<Change> {
    let state = context.state;
    let layers = configuration::layers(context);
    if state.kafka_node().is_some() || UndeleteConfig::resolve(&layers).kept_ms == 0 {
        return Vec::new();
    }
    // Otherwise a team could fill the bucket and the room for kept logs by deleting its topics again and again.
    let rules = TopicPolicy::resolve(&layers);
    let all: Vec<_> = state.kept_ids().filter_map(|id| state.kept_topic(id)).collect();
    // Brokers give earlier deletions their room first, so the order must not depend on a clock.
    let deleted_at = all.iter().map(|kept| Millis(kept.deleted_at.0 + 1)).fold(context.date, Millis::max);
    let is_used_up = rules.used_up_by(all.into_iter().map(|kept| {
        let replicas = kept.partitions as u64 * kept.replication_factor as u64;
        (kept.name, Footprint { replicas, ..Footprint::default() }.with_settings(&kept.settings, &layers))
    }));
    let mut bytes = 0;
    names
        .filter(|name| guard_internal_topics::find(context, name).is_none() && !is_used_up(name))
        .filter_map(|name| state.topic_named(name))
        .filter(|topic| topic.partitions.len() as i64 <= PARTITIONS_MAX)
        .filter_map(|topic| {
            let kept = describe(context, topic, deleted_at)?;
            let encode = |kept: &KeptTopic| Some(kept.encode()).filter(|value| value.len() <= VALUE_MAX);
            let value = encode(&kept).or_else(|| encode(&KeptTopic { complete: Vec::new(), ..kept }))?;
            Some(record(&ConfigResource::all_brokers(), &KeptTopic::key(topic.id), Some(value.into())))
        })
        .take(KEPT_MAX.saturating_sub(state.kept_ids().count()))
        .take_while(|change| {
            bytes += change.encode().len();
            bytes <= BATCH_BYTES_MAX / 2
        })
        .collect()
}

fn describe(context: &Context<'_>, topic: &Topic, deleted_at: Millis) -> Option<KeptTopic> {
    let overrides = context.state.config(&ConfigResource::topic(topic.name.clone())).into_iter().flatten();
    let is_setting =
        |key: &str| !stored::is_key(key) && !Grant::is_key(key) && !key.ends_with(".throttled.replicas");
    let mut settings: SortedMap<String, String> = overrides
        .filter(|(key, _)| is_setting(key))
        .map(|(key, value)| (key.to_string(), value.to_string()))
        .collect();
    let mirrored = context.state.mirrored(&topic.name).filter(|mirrored| mirrored.state.is_read_only());
    if let Some(mirrored) = &mirrored {
        mirrored.restore_limit(&mut settings);
    }
    let complete = |one: &Partition| {
        one.replicas.iter().copied().filter(|id| one.isr.contains(id) || one.is_complete(*id)).collect()
    };
    let factors = topic.partitions.values().map(|one| one.replicas.len() - one.rare.adding_replicas.len());
    let layers = configuration::layers(context);
    Some(KeptTopic {
        name: topic.name.to_string(),
        deleted_at,
        kept_ms: UndeleteConfig::resolve(&layers).kept_ms,
        is_compacted: chronik_config::TopicConfig::resolve_compact(&settings, &layers),
        // The topic's id is random, and the time tells it from a mirror's copy with the same id.
        next_id: TopicId(
            Random::new(Seed(topic.id.0.as_u128() ^ u128::from(deleted_at.0.unsigned_abs()))).id(),
        ),
        partitions: topic.partitions.len() as i32,
        replication_factor: factors.max()? as i16,
        leader_epoch: topic.partitions.values().map(|one| one.leader_epoch).max()?,
        complete: topic.partitions.values().map(complete).collect(),
        settings,
        mirror: mirrored.map(|mirrored| mirrored.mirror.to_string()),
        was_compacted: PastCompaction::covers(layers.cluster, &topic.name),
    })
}
