//! Prepares a partition for fetching, at first and after every error: looks up its leader at the source, and reads its
//! position from the log. Only the [`History`] is kept from earlier attempts.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use chronik_calls::FollowSourceTopics;
use chronik_client::fetch::Read;
use chronik_client::offsets::{EARLIEST, LATEST, Lookup};
use chronik_client::route::{Leader, PartitionRef};
use chronik_client::topic_client::Retry;
use chronik_config::MirroredTopic;
use chronik_metadata::mirror::{EPOCH_GAP, Remedy, SourceTopic};
use chronik_records::batch::{Entries, Entry, OwnedHeader};
use chronik_replica::partition::Partition;
use chronik_runtime::blocking;
use chronik_types::{LeaderEpoch, Offset, SortedSet, TopicId};

use super::position::{CopyError, Gap, Mismatch, Position, is_filler};
use super::recover;
use crate::mirror::Mirror;
use crate::source::{by_name, explain};

/// The timeout of an offset lookup at the source, and of reading a batch from the object store.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

/// A partition that this broker leads, and is to copy.
#[derive(Clone)]
pub(super) struct Assigned {
    pub(super) partition: Arc<Partition>,
    pub(super) epoch: LeaderEpoch,
    pub(super) of: MirroredTopic,
}

/// The results of earlier attempts that the next one needs.
#[derive(Clone, Copy)]
pub(super) struct History {
    pub(super) mismatch: Option<Mismatch>,
    /// The highest epoch in a batch of the source.
    pub(super) source_epoch: LeaderEpoch,
    /// Whether the log differs from the source's, and is to be truncated.
    pub(super) truncates: bool,
    /// A gap that was found at the end of the source's log. Only the next attempt uses it.
    pub(super) gap: Option<Gap>,
}

pub(super) struct Prepared {
    pub(super) leader: Leader,
    pub(super) position: Position,
    /// Whether the log has neither records nor open transactions.
    pub(super) is_empty: bool,
    /// The end offset of the empty filler batch with which the log starts, if a former leader has not moved the log
    /// start past it.
    pub(super) filled: Option<Offset>,
}

impl Assigned {
    pub(super) fn at_source(&self) -> PartitionRef {
        by_name(&self.partition.name)
    }

    /// Whether copied batches are checked for unmoved producers, those that still write directly to the source.
    pub(super) fn is_watched(&self) -> bool {
        self.of.state.forwards() || self.of.state.holds()
    }

    /// Whether the leader epoch is far enough above an epoch of the source.
    pub(super) fn is_above(&self, source_epoch: LeaderEpoch) -> bool {
        source_epoch.0 <= self.epoch.0 - EPOCH_GAP / 2
    }
}

/// Prepares partitions, and returns a result for each.
pub(super) async fn prepare(
    mirror: &Mirror,
    all: Vec<(Assigned, History)>,
) -> Vec<Result<Prepared, CopyError>> {
    let topics: SortedSet<_> = all.iter().map(|(one, _)| Arc::clone(&one.partition.name.topic)).collect();
    let refreshed = mirror.source.refresh(topics).await.map_err(|error| explain(&error));
    mirror.report("source", refreshed.clone().err());
    if let Err(error) = refreshed {
        return all.iter().map(|_| Err(CopyError::Retriable(error.clone()))).collect();
    }
    let mut leaders: Vec<_> = all.iter().map(|(one, _)| leader(mirror, one)).collect();
    raise_epochs(mirror, &all, &mut leaders).await;
    recover::truncate(mirror, &all, &mut leaders).await;
    let assigned = all.clone();
    let read = move || {
        let prepare = |((one, history), leader): (&(Assigned, History), Result<Leader, CopyError>)| {
            read_position(one, *history, leader?)
        };
        assigned.iter().zip(leaders).map(prepare).collect()
    };
    let mut prepared: Vec<_> = blocking::run(mirror.env(), read).await;
    read_remote_anchors(mirror, &all, &mut prepared).await;
    if chronik_types::planted!(SkipAnchor) {
        for one in prepared.iter_mut().flatten() {
            one.position.anchor = None;
            one.position.sends_epoch = false;
        }
    }
    locate(mirror, &all, &mut prepared).await;
    prepared
}

fn leader(mirror: &Mirror, one: &Assigned) -> Result<Leader, CopyError> {
    let leader = mirror.source.leader(&one.at_source()).map_err(|error| match error {
        chronik_client::Error::Missing => CopyError::failure(
            Remedy::Other,
            "the source no longer has this partition; `chronik mirror stop` makes the topic an ordinary one"
                .to_owned(),
        ),
        other => CopyError::Retriable(explain(&other)),
    })?;
    let ids = [one.of.source_id, leader.partition.topic_id];
    let ids = if chronik_types::planted!(FollowRecreatedTopic) { [TopicId::ZERO; 2] } else { ids };
    if ids[0] != ids[1] && !ids.contains(&TopicId::ZERO) {
        let reason =
            format!("the source's topic was deleted and made again: its id is {}, not {}", ids[1], ids[0]);
        return Err(CopyError::failure(Remedy::CopyAnew, reason));
    }
    if !one.partition.is_ready_to_mirror(one.epoch) {
        return Err(CopyError::Retriable(
            "the partition's leader in this cluster is waiting for its followers".to_owned(),
        ));
    }
    Ok(leader)
}

/// Has the controller raise each leader epoch that is not far enough above the source's. The partition is then retried.
async fn raise_epochs(
    mirror: &Mirror,
    all: &[(Assigned, History)],
    leaders: &mut [Result<Leader, CopyError>],
) {
    let mut topics = Vec::new();
    for ((one, history), leader) in all.iter().zip(leaders) {
        let Ok(Leader { partition, .. }) = leader else { continue };
        let epoch = partition.leader_epoch.max(history.source_epoch);
        if chronik_types::planted!(KeepLowLeaderEpoch) {
            continue;
        }
        if !one.is_above(epoch) {
            let name = partition.topic.to_string();
            topics.push(SourceTopic {
                name,
                id: one.of.source_id,
                leader_epoch: epoch.0,
                ..SourceTopic::default()
            });
            *leader = Err(CopyError::Retriable(format!(
                "its leader epoch is not yet raised above the source's, {epoch}"
            )));
        }
    }
    if !topics.is_empty() {
        // If a topic is listed twice, the controller takes the last entry, which must have the highest epoch.
        topics.sort_by_key(|topic| topic.leader_epoch);
        let _ = mirror.change(FollowSourceTopics { mirror: mirror.name.to_string(), topics }).await;
    }
}

/// Reads the header of the batch that holds `offset`, if the local log has one. Blocks.
fn batch_at(
    partition: &Partition,
    epoch: LeaderEpoch,
    offset: Offset,
) -> Result<Option<OwnedHeader>, String> {
    let bytes = bytes_at(partition, epoch, offset)?;
    Ok(Entries::new(&bytes).next().and_then(Result::ok).map(Entry::describe))
}

/// Reads the batch that [`batch_at`] describes. Returns no bytes if there is none.
pub(crate) fn bytes_at(partition: &Partition, epoch: LeaderEpoch, offset: Offset) -> Result<Vec<u8>, String> {
    let read = partition.with_log(|log, _| {
        let is_there = (log.local_start_offset()..log.end_offset()).contains(&offset);
        is_there.then(|| log.read(offset, 0, offset.next(), true))
    });
    let Some(slice) = read.ok_or("the log is closed")? else { return Ok(Vec::new()) };
    partition.load(epoch, &slice.map_err(|error| error.to_string())?).map_err(|code| code.to_string())
}

fn read_position(one: &Assigned, history: History, leader: Leader) -> Result<Prepared, CopyError> {
    let log = one.partition.with_log(|log, _| {
        let is_empty = log.start_offset() == log.end_offset() && !log.has_unstable_records();
        (log.start_offset()..log.end_offset(), log.latest_epoch(), is_empty)
    });
    let (Range { start, end }, epoch, is_empty) =
        log.ok_or_else(|| CopyError::Retriable("the log is closed".to_owned()))?;
    let last = batch_at(&one.partition, one.epoch, end.plus(-1)).map_err(CopyError::Retriable)?;
    let ends_in_filler = last.as_ref().is_some_and(|last| is_filler(last.view()));
    let gap = history.gap.filter(|gap| gap.source_epoch == leader.partition.leader_epoch);
    let is_gone = gap.is_some_and(|gap| gap.from < end);
    let anchor = last.filter(|last| !ends_in_filler && !is_gone && last.view().next_offset() == end);
    if history.mismatch == Some(Mismatch::Epoch) && anchor.is_none() {
        let reason = format!("the source's epochs differ from the copy's before offset {end}");
        return Err(CopyError::failure(Remedy::Truncate, reason));
    }
    let filled = || {
        let first = batch_at(&one.partition, one.epoch, start).ok()??;
        // A filler has no timestamp, unlike a batch that compaction has emptied.
        (is_filler(first.view()) && first.view().max_timestamp().0 < 0).then(|| first.view().next_offset())
    };
    // A filler's epoch is the source's only if the filler follows records in a compacted log.
    let is_made_up =
        ends_in_filler && (!one.partition.settings().topic.cleanup_compact || filled().is_some());
    let sends_epoch = epoch.is_some() && !is_empty && !is_made_up;
    let epoch = epoch.unwrap_or(LeaderEpoch(0));
    let position = Position {
        end,
        next: end,
        epoch,
        sends_epoch,
        anchor,
        mismatch: history.mismatch,
        gap,
        is_confirmed: false,
    };
    Ok(Prepared { leader, position, is_empty, filled: one.of.began_late.then(filled).flatten() })
}

/// Reads the anchor (the last batch) from the object store, for each log that no longer has it locally and has got
/// `OFFSET_OUT_OF_RANGE`. The source may not know such a log's epoch, so only the anchor can show a divergence.
async fn read_remote_anchors(
    mirror: &Mirror,
    all: &[(Assigned, History)],
    prepared: &mut [Result<Prepared, CopyError>],
) {
    const READ: Read = Read { bytes_max: 1, wait: LOOKUP_TIMEOUT, is_committed: false };
    for ((Assigned { partition, .. }, _), slot) in all.iter().zip(prepared) {
        let Ok(Prepared { position, .. }) = slot else { continue };
        let last = position.end.plus(-1);
        let is_remote = || partition.offsets().is_ok_and(|at| (at.log_start..at.local_start).contains(&last));
        if position.mismatch != Some(Mismatch::Range) || !is_remote() {
            continue;
        }
        let client = mirror.cluster().topic_client("mirror");
        let fetched =
            client.read(partition.topic_id, partition.name.partition, last, READ, LOOKUP_TIMEOUT).await;
        match fetched.ok().and_then(|fetched| fetched.entries().next().map(Entry::describe)) {
            Some(batch) => position.anchor = Some(batch).filter(|batch| !is_filler(batch.view())),
            None => {
                *slot = Err(CopyError::Retriable(
                    "its last batch cannot be read from the bucket here".to_owned(),
                ));
            }
        }
    }
}

/// Asks the source for the offsets of the partitions that are new, or may be out of its range.
async fn locate(mirror: &Mirror, all: &[(Assigned, History)], prepared: &mut [Result<Prepared, CopyError>]) {
    let is_new = |one: &Prepared| one.position.end == Offset::ZERO;
    let needs = |one: &Prepared| is_new(one) || one.position.mismatch == Some(Mismatch::Range);
    let asked: Vec<usize> = (0..all.len()).filter(|&at| prepared[at].as_ref().is_ok_and(needs)).collect();
    let look_up = async |places: &[usize], lookup: Lookup| {
        let partitions: Vec<_> = places.iter().map(|&at| all[at].0.at_source()).collect();
        let retry = Retry { timeout: Some(LOOKUP_TIMEOUT), abandons_calls: true, ..Retry::NEVER };
        let offsets = mirror.source.client.offsets(&partitions, lookup, retry).await;
        offsets.into_iter().map(|offset| offset.map_err(|error| CopyError::Retriable(explain(&error))))
    };
    let bounds = look_up(&asked, Lookup::at(EARLIEST)).await.zip(look_up(&asked, Lookup::at(LATEST)).await);
    for (&at, (start, end)) in asked.iter().zip(bounds) {
        let Ok(one) = &mut prepared[at] else { continue };
        if let Err(error) = start.and_then(|start| one.position.locate(start, end?, one.is_empty)) {
            prepared[at] = Err(error);
        }
    }
    let from = |at: usize| if prepared[at].as_ref().is_ok_and(is_new) { all[at].0.of.from } else { None };
    let mut timed: Vec<_> = asked.iter().filter_map(|&at| Some((from(at)?, at))).collect();
    timed.sort_unstable();
    for same in timed.chunk_by(|a, b| a.0 == b.0) {
        let places: Vec<_> = same.iter().map(|(_, at)| *at).collect();
        // Read the last stable offset first, so that a record that arrives between the two lookups is not skipped.
        // Starting at or before that offset keeps open transactions whole.
        let stable = look_up(&places, Lookup { is_committed: true, ..Lookup::at(LATEST) }).await;
        let found = look_up(&places, Lookup::at(same[0].0.0)).await;
        for (&at, (stable, found)) in places.iter().zip(stable.zip(found)) {
            let first = stable
                .and_then(|stable| found.map(|found| if found.0 < 0 { stable } else { found.min(stable) }));
            match (first, &mut prepared[at]) {
                (Ok(first), Ok(one)) => one.position.next = one.position.next.max(first),
                (Ok(_), Err(_)) => {}
                (Err(error), slot) => *slot = Err(error),
            }
        }
    }
}
