//! The end of a restore: ends open transactions, gives the groups their settings and offsets, and only then
//! makes the topics writable.

use anyhow::{Context, Result};
use chronik_admin::group::{self, Committed, Offsets, share};
use chronik_admin::text::{counted, format_error, named};
use chronik_admin::tier::READ_ONLY_KEY;
use chronik_admin::{Client, Owner, Topic};
use chronik_config::former_keys;
use chronik_records::batch::EndTxnMarker;
use chronik_tier::bucket::Bucket;
use chronik_tier::restore::{Saved, SavedOffset, SavedOffsets, aborted_later};
use chronik_types::{PartitionIndex, SortedMap, TopicId};

use super::Warnings;
use super::contents::Contents;
use super::fill::Target;

/// Writes the markers that were never uploaded. Aborts a transaction if the manifest does not record its outcome.
pub(super) fn end_transactions(
    target: &mut Target<'_>,
    bucket: &Bucket,
    topics: &[Topic],
    warnings: &mut Warnings,
) -> Result<()> {
    target.catalog.catch_up(&mut target.client)?;
    let ids: SortedMap<&str, TopicId> = topics.iter().map(|topic| (&*topic.name, topic.id)).collect();
    let names: Vec<&str> = ids.keys().copied().collect();
    let find = |client: &mut Client| {
        let topics = client.existing_topics(&names)?;
        // Fail, and so retry, while a partition has no leader, because `open_transactions` would skip it.
        for topic in &topics {
            topic.refs(topic.partitions.iter().map(|one| one.index))?;
        }
        client.open_transactions(&topics)
    };
    let mut unknown = Vec::new();
    for open in target.client.retry(find)? {
        let name = format!("{}-{}", open.topic, open.partition);
        let segments = target.catalog.segments(ids[&*open.topic], PartitionIndex(open.partition));
        let last = segments.iter().max_by_key(|segment| segment.end);
        let last = last.with_context(|| format!("{name} has an open transaction and no segment"))?;
        let aborted = aborted_later(target.client.block_on(bucket.open(last))?.extra());
        unknown.extend(aborted.is_none().then_some(name));
        let commit = aborted.is_some_and(|aborted| !aborted.contains(&open.producer.producer_id));
        // Use coordinator epoch -1. No real coordinator has it, so the marker fences none, and a read-only topic
        // accepts it.
        target.client.write_marker(&open, EndTxnMarker { commit, coordinator_epoch: -1 })?;
    }
    if !unknown.is_empty() {
        let count = counted(unknown.len(), "transaction");
        warnings.add(format!("aborted {count} whose outcome is not in the bucket, in {}", named(&unknown)));
    }
    Ok(())
}

/// The saved offsets of each group, clamped to the restored offset ranges.
#[derive(Default)]
pub(super) struct Groups<'a> {
    pub(super) consumers: SortedMap<&'a str, Offsets>,
    pub(super) shares: SortedMap<&'a str, Offsets>,
    pub(super) warnings: Vec<String>,
}

impl<'a> Groups<'a> {
    /// Takes the offsets in the topics that `includes` accepts.
    pub(super) fn of(contents: &'a Contents, includes: impl Fn(&str) -> bool) -> Groups<'a> {
        let Some(saved) = &contents.saved else { return Groups::default() };
        let mut consumers = offsets(contents, saved, &saved.offsets, &includes);
        Groups {
            warnings: super::streams::withhold(contents, saved, &mut consumers),
            consumers,
            shares: offsets(contents, saved, &saved.share_offsets, &includes),
        }
    }

    pub(super) fn contains(&self, group: &str) -> bool {
        self.consumers.contains_key(group) || self.shares.contains_key(group)
    }

    pub(super) fn restore(&self, client: &mut Client, warnings: &mut Warnings) -> Result<()> {
        self.warnings.iter().for_each(|text| warnings.add(text));
        for (group, offsets) in &self.consumers {
            commit(client, group, offsets, warnings).with_context(|| advice(group))?;
        }
        for (group, offsets) in &self.shares {
            start_shares(client, group, offsets, warnings).with_context(|| advice(group))?;
        }
        Ok(())
    }
}

fn advice(group: &str) -> String {
    format!("restore the offsets of group {group}; stop its consumers and run the command again")
}

fn offsets<'a>(
    contents: &Contents,
    saved: &Saved,
    shards: &'a SortedMap<i32, SavedOffsets>,
    includes: impl Fn(&str) -> bool,
) -> SortedMap<&'a str, Offsets> {
    let mut groups = SortedMap::<_, Offsets>::new();
    for (group, topics) in shards.values().flat_map(|shard| &shard.groups) {
        let mut offsets = Offsets::new();
        for (id, partitions) in topics {
            let source = saved.topic(id.0).and_then(|topic| contents.topics.get(&topic.name));
            let Some(source) = source.filter(|one| one.saved.is_tiered && includes(&one.saved.name)) else {
                continue;
            };
            for (index, SavedOffset(offset, metadata)) in partitions.range(..source.saved.partitions) {
                let offset =
                    source.partitions.get(index).map_or(0, |one| *offset.clamp(&one.start.0, &one.end.0));
                let committed = Committed { offset, leader_epoch: -1, metadata: metadata.clone() };
                offsets.insert((source.saved.name.clone(), *index), committed);
            }
        }
        // Merge instead of replacing: the offsets of a share group are spread over all partitions of its state topic.
        if !offsets.is_empty() {
            groups.entry(group.as_str()).or_default().extend(offsets);
        }
    }
    groups
}

/// Commits a group's saved offsets, except in partitions where it already has an offset in this cluster.
fn commit(client: &mut Client, group: &str, saved: &Offsets, warnings: &mut Warnings) -> Result<()> {
    let mut offsets = saved.clone();
    let own = client.retry(|client| group::committed(client, group))?;
    let mut differs = false;
    offsets.retain(|key, saved| {
        let own = own.get(key).filter(|own| own.offset >= 0);
        differs |= own.is_some_and(|own| own.offset != saved.offset);
        own.is_none()
    });
    if differs {
        warnings.add(format!("group {group} keeps the offsets that it has committed in this cluster"));
    }
    Ok(group::commit_all(client, group, &offsets)?)
}

/// Sets a share group's start offsets, except in partitions where it already has one in this cluster.
fn start_shares(client: &mut Client, group: &str, saved: &Offsets, warnings: &mut Warnings) -> Result<()> {
    let own = share::starts(client, group, None)?;
    let mut due = SortedMap::new();
    for (key, saved) in saved {
        match own.get(key).and_then(|start| start.offset) {
            None => drop(due.insert(key.clone(), saved.offset)),
            Some(own) if own == saved.offset => {}
            Some(_) => warnings
                .add(format!("share group {group} keeps the start offsets that it has in this cluster")),
        }
    }
    if !due.is_empty() {
        share::alter(client, group, &due)?;
    }
    Ok(())
}

/// Applies a group's saved settings, except the keys that are already set for it in this cluster.
pub(super) fn configure(
    client: &mut Client,
    group: &str,
    saved: &SortedMap<String, String>,
    warnings: &mut Warnings,
) {
    let mut add_missing = || {
        let own = group::own_settings(client, group)?.unwrap_or_default();
        let renamed: SortedMap<_, _> =
            saved.iter().map(|(key, value)| (former_keys::group_key(key), value)).collect();
        let missing = renamed.into_iter().filter(|(key, _)| !own.contains_key(*key));
        let changes: Vec<_> = missing.map(|(key, value)| (key.to_owned(), Some(value.clone()))).collect();
        if changes.is_empty() {
            Ok(())
        } else {
            client.alter_settings(&[(Owner::Group(group.to_owned()), changes)])
        }
    };
    // A failure is only a warning, because this cluster's brokers may allow other ranges for these settings.
    if let Err(error) = add_missing() {
        let settings: Vec<_> = saved.iter().map(|(key, value)| format!("{key}={value}")).collect();
        warnings.add(format!(
            "not restored: the settings of group {group} ({}), which runs with the defaults: {}",
            settings.join(", "),
            format_error(&error.into())
        ));
    }
}

pub(super) fn make_writable(target: &mut Target<'_>, contents: &Contents, topics: &[Topic]) -> Result<()> {
    let changes = topics.iter().map(|topic| {
        let limit = target.settings(contents, &contents.topics[&topic.name]).remove(READ_ONLY_KEY);
        // A saved limit of 0 means that the saved cluster was itself following a bucket. Drop it, or the topic would
        // stay read-only.
        let limit = limit.filter(|limit| limit != "0");
        (Owner::Topic(topic.name.clone()), vec![(READ_ONLY_KEY.to_owned(), limit)])
    });
    let changes: Vec<_> = changes.collect();
    Ok(target.client.alter_settings(&changes)?)
}
