//! Starts and stops keeping deleted topics, so that they can be undeleted (docs/design/undelete.md).
//!
//! The batch that removes a topic also marks it as *kept*, so no broker sees the removal alone and deletes the logs. An
//! undelete creates a *successor*: a topic with a new id that takes over the kept logs.

use chronik_config::stored::{self, PastCompaction, Stored};
use chronik_config::{Footprint, Grant, KeptTopic, TopicPolicy, UndeleteConfig};
use chronik_types::permit::{Deletion, Permit, Reason};
use chronik_types::{ErrorCode, Millis, SortedMap, TopicId};

use super::alter_configs::{VALUE_MAX, record};
use super::{
    BATCH_BYTES_MAX, Change, CommandError, Context, Decision, PARTITIONS_MAX, crowded, guard_internal_topics,
    past_compaction,
};
use crate::cluster::{ConfigResource, Partition, Random, Seed, Topic, configuration};
use crate::records::{Name, RemoveTopicRecord};

/// The maximum number of kept topics. Beyond it, [`crowded::take`] chooses which are given up.
const KEPT_MAX: usize = 10_000;
/// The size of the record that ends the keeping of a topic, rounded up.
const FORGET_BYTES: usize = 64;

/// The setting that is 0 while an undelete is unfinished, so that no producer can append.
pub(super) const READ_ONLY_KEY: &str = "max.message.bytes";
/// The settings that are -1 while an undelete is unfinished, so that retention deletes nothing.
pub(super) const RETENTION_KEYS: [&str; 2] = ["retention.ms", "retention.bytes"];

/// Stops keeping deleted topics. A topic that is not kept is ignored, so the command can be repeated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ForgetKeptTopics {
    /// The time for which these topics are kept has run out. A topic stays kept while its undelete is unfinished, or
    /// while a quorum recovery is unconfirmed.
    Expired(Vec<TopicId>),
    /// An operator purges the kept topic with this id and name. If its undelete is unfinished, the successor is deleted
    /// too.
    Purged { id: TopicId, name: String },
    /// The undelete is finished: the successor has all records of the kept topic, and becomes writable. Without
    /// `restores_retention`, it gets the longest retention that `chronik.topic.rules` allow.
    Returned { id: TopicId, restores_retention: bool },
}

pub(super) fn decide(context: &Context<'_>, command: ForgetKeptTopics) -> Decision<Change, ()> {
    let state = context.state;
    let mut changes = Vec::new();
    match command {
        ForgetKeptTopics::Expired(ids) => {
            let expired = ids.into_iter().filter(|id| state.is_kept(*id) && state.successor(*id).is_none());
            changes.extend(expired.filter_map(|id| expire(context, id)));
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
                let restore = |key: &str| {
                    record(&resource, key, kept.settings.get(key).map(|value| value.as_str().into()))
                };
                if restores_retention {
                    changes.extend(RETENTION_KEYS.map(restore));
                } else {
                    let layers = configuration::layers(context);
                    let rules = TopicPolicy::resolve(&layers);
                    for key in RETENTION_KEYS {
                        let longest = rules.longest_retention(&topic.name, key, &kept.settings, &layers);
                        if longest.as_deref() != Some("-1") {
                            changes.push(record(&resource, key, longest.map(Name::from)));
                        }
                    }
                }
                changes.push(restore(READ_ONLY_KEY));
                changes.push(forget(id));
            }
        }
    }
    Decision { changes, reply: () }
}

fn forget(id: TopicId) -> Change {
    record(&ConfigResource::all_brokers(), &KeptTopic::key(id), None)
}

/// Returns the record that ends the keeping of a topic without an operator's request, if that is permitted.
fn expire(context: &Context<'_>, id: TopicId) -> Option<Change> {
    let deletion = Deletion::of_topic(Reason::KeptTime, &Name::default(), id);
    Permit::decide(context.state.trust(), deletion).map(|permit| forget(permit.deletion().topic_id))
}

/// Refuses to delete a successor whose undelete is unfinished, because it may share remote objects with the kept topic.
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

/// Returns the records that mark the topics that are being deleted as kept. Nothing is kept while a node runs Kafka,
/// which would delete its logs anyway.
pub(super) fn keep<'a>(context: &Context<'_>, names: impl Iterator<Item = &'a Name>) -> Vec<Change> {
    let state = context.state;
    let layers = configuration::layers(context);
    if state.kafka_node().is_some() || UndeleteConfig::resolve(&layers).kept_ms == 0 {
        return Vec::new();
    }
    // Kept topics count against the totals of `chronik.topic.rules`. Otherwise a team could fill the object store and
    // the space for kept logs by deleting its topics again and again.
    let rules = TopicPolicy::resolve(&layers);
    let all: Vec<_> = state.kept_ids().filter_map(|id| Some((id, state.kept_topic(id)?))).collect();
    // When space for kept logs is short, brokers prefer the topics that were deleted first. So date this deletion after
    // all earlier ones, even if the clock has gone back.
    let deleted_at =
        all.iter().map(|(_, kept)| Millis(kept.deleted_at.0 + 1)).fold(context.date, Millis::max);
    let is_used_up = rules.used_up_by(all.iter().map(|(_, kept)| {
        let replicas = kept.partitions as u64 * kept.replication_factor as u64;
        (
            kept.name.clone(),
            Footprint { replicas, ..Footprint::default() }.with_settings(&kept.settings, &layers),
        )
    }));
    let mut bytes = 0;
    let mut new: SortedMap<TopicId, (&str, Change)> = names
        .filter(|name| guard_internal_topics::find(context, name).is_none() && !is_used_up(name))
        .filter_map(|name| state.topic_named(name))
        .filter(|topic| topic.partitions.len() as i64 <= PARTITIONS_MAX)
        .filter_map(|topic| {
            let kept = describe(context, topic, deleted_at)?;
            let encode = |kept: &KeptTopic| Some(kept.encode()).filter(|value| value.len() <= VALUE_MAX);
            let value = encode(&kept).or_else(|| encode(&KeptTopic { complete: Vec::new(), ..kept }))?;
            let change =
                record(&ConfigResource::all_brokers(), &KeptTopic::key(topic.id), Some(value.into()));
            Some((topic.id, (&*topic.name, change)))
        })
        .take_while(|(_, (_, change))| {
            bytes += change.encode().len() + FORGET_BYTES;
            bytes <= BATCH_BYTES_MAX / 2
        })
        .collect();
    let excess = (state.kept_ids().count() + new.len()).saturating_sub(KEPT_MAX).min(new.len());
    let mut changes = Vec::new();
    if excess > 0 {
        let old = all
            .iter()
            .filter(|(id, kept)| state.topic(kept.next_id).is_none() && expire(context, *id).is_some());
        let old = old.map(|(id, kept)| (&*kept.name, kept.deleted_at, *id));
        let candidates = old.chain(new.iter().map(|(id, (name, _))| (*name, deleted_at, *id))).collect();
        for id in crowded::take(candidates, excess) {
            if new.remove(&id).is_none() {
                changes.extend(expire(context, id));
            }
        }
    }
    changes.extend(new.into_values().map(|(_, change)| change));
    changes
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
        // Derive the successor's id from the topic's random id. Mix in the time, because a mirror's copy in another
        // cluster has the same topic id.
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
