//! Views of mirrors, and of their topics, partitions, groups and producers.

use super::{Cell, View};
use crate::mirror::{
    Aborted, GroupStatus, Judged, Mirror, PartitionStatus, Progress, Significance, TopicProgress,
    UnmovedProducer, remedy,
};
use crate::text::time::lag;

pub fn mirrors(all: &[(Mirror, Progress)]) -> View<'_, (Mirror, Progress)> {
    let fills = |mirror: &Mirror| mirror.topics.iter().any(|one| one.of.state.is_read_only());
    View::of(all)
        .field("name", "Mirror", Cell::Text, |(mirror, _)| mirror.name())
        .field("source", "Source", Cell::Code, |(mirror, _)| &mirror.config.servers)
        .json("clusterId", |(mirror, _)| mirror.config.cluster_id.as_deref())
        .json("patterns", |(mirror, _)| &mirror.config.topics)
        .json("topics", |(mirror, _)| mirror.topics.len())
        .column("Topics", Cell::Text, |(mirror, _)| mirror.states())
        .json("lagMs", |(_, progress)| progress.lag_ms())
        .column("Lag", Cell::Text, move |(mirror, progress)| fills(mirror).then(|| lag(progress.lag_ms())))
        .field("failed", "Failed", Cell::Count, |(_, progress)| {
            progress.topics.iter().flat_map(TopicProgress::failed).count()
        })
        .field("problems", "Problems", Cell::Count, |(_, progress)| progress.problems.len())
}

pub fn topics(all: &[TopicProgress]) -> View<'_, TopicProgress> {
    View::of(all)
        .field("name", "Topic", Cell::Topic, |one| &one.name)
        .field("state", "State", Cell::Text, |one| one.state.to_string())
        .field("partitions", "Partitions", Cell::Count, |one| one.partitions.len())
        .json("lagMs", TopicProgress::lag_ms)
        .column("Lag", Cell::Text, |one| one.state.is_read_only().then(|| lag(one.lag_ms())))
        .field("lagOffsets", "Offsets behind", Cell::Count, TopicProgress::lag_offsets)
        .field("failed", "Failed", Cell::Count, |one| one.failed().count())
}

/// Lists the partitions of the read-only topics. A partition that no leader reports gets an error and end offset -1.
pub fn partition_rows(progress: &Progress) -> Vec<PartitionStatus> {
    let mut rows = Vec::new();
    for topic in progress.topics.iter().filter(|topic| topic.state.is_read_only()) {
        rows.extend((0..).zip(&topic.partitions).map(|(partition, one)| {
            one.clone().unwrap_or_else(|| PartitionStatus {
                topic: topic.name.clone(),
                partition,
                end: -1,
                error: Some("no leader reports it".to_owned()),
                ..PartitionStatus::default()
            })
        }));
    }
    rows
}

pub fn partitions<'a>(mirror: &'a str, all: &'a [PartitionStatus]) -> View<'a, PartitionStatus> {
    let reason = |one: &'a PartitionStatus| one.failure.as_ref().map(|failure| &failure.reason);
    View::of(all)
        .field("topic", "Topic", Cell::Topic, |one| &one.topic)
        .field("partition", "Partition", Cell::Id, |one| one.partition)
        .field("end", "End", Cell::Count, |one| Some(one.end).filter(|end| *end >= 0))
        .field("sourceEnd", "Source's end", Cell::Count, |one| one.source_end)
        .json("lagMs", |one| one.lag_ms)
        .column("Lag", Cell::Text, |one| lag(one.lag_ms))
        .json("verified", |one| one.is_verified)
        .json("error", |one| one.error.as_ref())
        .json("failure", reason)
        .json("remedy", move |one| remedy(mirror, one))
        .column("Note", Cell::Text, move |one| {
            reason(one).map(|reason| format!("failed: {reason}")).or_else(|| one.error.clone())
        })
}

pub fn groups(all: &[GroupStatus]) -> View<'_, GroupStatus> {
    View::of(all)
        .field("group", "Group", Cell::Group, |one| &one.group)
        .json("moved", |one| one.has_moved)
        .json("membersAtSource", |one| one.has_members_at_source)
        .column("State", Cell::Text, |one| match (one.has_moved, one.has_members_at_source) {
            (true, true) => "on both sides",
            (true, false) => "moved",
            (false, true) => "follows, active at the source",
            (false, false) => "follows",
        })
        .json("ageMs", |one| one.age_ms)
        .column("Lag", Cell::Text, |one| (!one.has_moved).then(|| lag(one.age_ms)))
}

pub fn unmoved(all: &[UnmovedProducer]) -> View<'_, UnmovedProducer> {
    View::of(all)
        .field("producerId", "Unmoved producer", Cell::Id, |one| Some(one.producer_id).filter(|id| *id >= 0))
        .field("topic", "Topic", Cell::Topic, |one| &one.topic)
        .json("transactional", |one| one.is_transactional)
        .column("Kind", Cell::Text, |one| match (one.is_transactional, one.producer_id) {
            (true, _) => "transactional: moves at the cut-over",
            (false, -1) => "without idempotence",
            (false, _) => "idempotent",
        })
        .field("idleMs", "Idle", Cell::Age, |one| one.idle_ms)
}

pub fn differences<'a>(all: &'a [Judged<'a>]) -> View<'a, Judged<'a>> {
    View::of(all)
        .field("state", "State", Cell::Text, |one| match one.significance {
            Significance::Note => "note",
            Significance::Excluded => "excluded",
            Significance::Blocks => "blocks",
        })
        .column("Item", Cell::Code, Judged::item)
        .json("kind", |one| one.kind.to_string())
        .json("name", |one| &one.difference.name)
        .json("part", |one| &one.difference.part)
        .field("verdict", "Verdict", Cell::Text, |one| one.difference.verdict.to_string())
        .field("text", "Details", Cell::Text, |one| &one.difference.text)
}

pub fn aborted(all: &[Aborted]) -> View<'_, Aborted> {
    View::of(all)
        .field("producerId", "Producer", Cell::Id, |one| one.producer_id)
        .field("topic", "Topic", Cell::Topic, |one| &one.topic)
        .field("partition", "Partition", Cell::Id, |one| one.partition)
        .field("firstOffset", "First offset", Cell::Count, |one| one.first_offset)
        .json("torn", |one| one.ended_in.is_some())
        .field("endedIn", "Torn: ended in", Cell::Text, |one| one.ended_in.as_ref())
}
