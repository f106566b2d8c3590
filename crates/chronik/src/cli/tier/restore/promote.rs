//! The end of a restore: ends open transactions, commits the groups' offsets, and only then makes the topics writable.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use chronik_client::admin::group::{self, Committed, Offsets};
use chronik_client::admin::tier::READ_ONLY_KEY;
use chronik_client::text::{counted, named};
use chronik_client::{Client, Owner, Topic};
use chronik_log::batch::EndTxnMarker;
use chronik_tier::bucket::Bucket;
use chronik_tier::restore::{SavedOffset, aborted_later};
use chronik_types::{PartitionIndex, TopicId};
use tokio::runtime::Runtime;

use super::Warnings;
use super::contents::Contents;
use super::fill::Target;

/// Writes the markers that were never uploaded. Aborts a transaction if the manifest does not tell its outcome.
pub fn end_transactions(
    target: &mut Target<'_>,
    (bucket, runtime): (&Bucket, &Runtime),
    topics: &[Topic],
    warnings: &mut Warnings,
) -> Result<()> {
    target.catalog.catch_up(&mut target.client)?;
    let ids: BTreeMap<&str, TopicId> = topics.iter().map(|topic| (&*topic.name, topic.id)).collect();
    let names: Vec<&str> = ids.keys().copied().collect();
    let find = |client: &mut Client| {
        let topics = client.existing_topics(&names)?;
        // A partition without a leader would be skipped.
        for topic in &topics {
            topic.by_leader(&topic.partitions.iter().map(|one| one.index).collect::<Vec<_>>())?;
        }
        client.open_transactions(&topics)
    };
    let mut unknown = Vec::new();
    for open in target.client.retry(find)? {
        let name = format!("{}-{}", open.topic, open.partition);
        let segments = target.catalog.segments(ids[&*open.topic], PartitionIndex(open.partition));
        let last = segments.iter().max_by_key(|segment| segment.end);
        let last = last.with_context(|| format!("{name} has an open transaction and no segment"))?;
        let aborted = aborted_later(runtime.block_on(bucket.open(last))?.extra());
        unknown.extend(aborted.is_none().then_some(name));
        let commit = aborted.is_some_and(|aborted| !aborted.contains(&open.producer.producer_id));
        // No coordinator has this epoch, so it fences none, and a read-only topic accepts it.
        target.client.write_marker(&open, EndTxnMarker { commit, coordinator_epoch: -1 })?;
    }
    if !unknown.is_empty() {
        let count = counted(unknown.len(), "transaction");
        warnings.add(format!("aborted {count} whose outcome is not in the bucket, in {}", named(&unknown)));
    }
    Ok(())
}

/// Returns each group's saved offsets in the topics that `includes` accepts, moved into the range that is restored.
pub fn offsets(contents: &Contents, includes: impl Fn(&str) -> bool) -> BTreeMap<&str, Offsets> {
    let Some(saved) = &contents.saved else { return BTreeMap::new() };
    let mut groups = BTreeMap::new();
    for (group, topics) in saved.offsets.values().flat_map(|shard| &shard.groups) {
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
        groups.extend((!offsets.is_empty()).then_some((group.as_str(), offsets)));
    }
    groups
}

/// Commits a group's offsets, except where it has committed in this cluster.
pub fn commit(client: &mut Client, group: &str, mut offsets: Offsets, warnings: &mut Warnings) -> Result<()> {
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
    group::commit_all(client, group, &offsets).with_context(|| {
        format!("restore the offsets of group {group}; stop its consumers and run the command again")
    })
}

pub fn make_writable(target: &mut Target<'_>, contents: &Contents, topics: &[Topic]) -> Result<()> {
    let changes = topics.iter().map(|topic| {
        let limit = target.settings(contents, &contents.topics[&topic.name]).remove(READ_ONLY_KEY);
        // The saved cluster may itself have followed another.
        let limit = limit.filter(|limit| limit != "0");
        (Owner::Topic(topic.name.clone()), vec![(READ_ONLY_KEY.to_owned(), limit)])
    });
    let changes: Vec<_> = changes.collect();
    Ok(target.client.alter_settings(&changes)?)
}
