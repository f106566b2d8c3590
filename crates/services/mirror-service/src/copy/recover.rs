//! Truncates a copy where it differs from its source, when an operator has asked for that: `recover`, or a failback.
//!
//! The offset is found with OffsetForLeaderEpoch. Some servers answer that request wrongly, so the offset is used only
//! if the source's batch there has another epoch than ours, or its log ends there. No record is removed unless it can
//! be saved for `chronik salvage`.

use std::sync::Arc;
use std::time::Duration;

use chronik_client::Error;
use chronik_client::fetch::Read;
use chronik_client::offsets::{EARLIEST, Lookup};
use chronik_client::peers::{CallError, Purpose};
use chronik_client::route::Leader;
use chronik_client::topic_client::Retry;
use chronik_config::stored::PastCompaction;
use chronik_log::EpochEnd;
use chronik_metadata::cluster::ConfigResource;
use chronik_metadata::mirror::Remedy;
use chronik_replica::partition::PendingTruncation;
use chronik_replica::truncation::truncate_together;
use chronik_runtime::blocking;
use chronik_types::{ErrorCode, LeaderEpoch, NodeId, Offset};
use chronik_wire::messages::OffsetForLeaderEpochRequest;
use chronik_wire::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use futures_util::future::join_all;

use super::position::CopyError;
use super::prepare::{Assigned, History};
use crate::mirror::Mirror;
use crate::source::{TIMEOUT, explain};

/// Truncates the logs that are marked for it. Their entries in `leaders` become errors, so that they are prepared
/// again.
pub(super) async fn truncate(
    mirror: &Mirror,
    all: &[(Assigned, History)],
    leaders: &mut [Result<Leader, CopyError>],
) {
    let wanted = all.iter().zip(&*leaders).enumerate().filter(|(_, ((_, history), _))| history.truncates);
    let searches = wanted.filter_map(|(at, ((one, _), leader))| {
        let leader = leader.as_ref().ok()?;
        Some(async move { (at, divergence(mirror, one, leader).await) })
    });
    let found = join_all(searches.collect::<Vec<_>>()).await;
    let mut truncations = Vec::new();
    for (at, divergence) in found {
        let Assigned { partition, epoch, .. } = &all[at].0;
        leaders[at] = Err(match plan(mirror, &all[at].0, divergence) {
            Ok(to) => {
                let reason = "the mirror's source differs from here on";
                let pending =
                    PendingTruncation { epoch: *epoch, leader: mirror.cluster().node_id(), to, reason };
                truncations.push((Arc::clone(partition), pending));
                CopyError::Retriable(
                    "the records that differ from the source are being saved, which needs free disk space"
                        .to_owned(),
                )
            }
            Err(error) => error,
        });
    }
    if !truncations.is_empty() {
        let replicas = Arc::clone(&mirror.coordinators.replicas);
        let work = move || truncate_together(&replicas.checkpoints, &truncations, replicas.cluster.env.now());
        // Ignore the results: a failed truncation is reported to its log directory, and the next comparison finds the
        // difference again.
        blocking::run(mirror.env(), work).await;
    }
}

/// Where a log begins to differ from the source's.
enum Divergence {
    At(Offset),
    /// The logs diverge at or before this offset, which is the source's log start. The source reports its log start
    /// as the end of every earlier epoch.
    ByStart(Offset),
    /// The source's epochs and batches do not agree on an offset.
    Unknown,
}

/// Returns the offset to truncate to, unless that would lose records.
fn plan(mirror: &Mirror, one: &Assigned, divergence: Result<Divergence, Error>) -> Result<Offset, CopyError> {
    let log =
        one.partition.with_log(|log, _| (log.start_offset(), log.local_start_offset(), log.cleaned_to()));
    let (start, local_start, cleaned_to) =
        log.ok_or_else(|| CopyError::Retriable("the log is closed".to_owned()))?;
    let anew = |reason| Err(CopyError::failure(Remedy::CopyAnew, reason));
    let config = mirror.view().config;
    let to = match divergence {
        Ok(Divergence::At(to)) => to,
        Ok(Divergence::ByStart(_)) if config.follows_deletions || config.follows_log_start(&one.of) => start,
        Ok(Divergence::ByStart(source_start)) => {
            return anew(format!(
                "the source differs from its first offset on, so the records from offset {start} to {source_start} \
                 cannot be compared. After `chronik mirror alter {} --follow-deletions`, a recovery truncates them",
                mirror.name
            ));
        }
        Err(error) if error.code().is_retriable() => return Err(CopyError::Retriable(explain(&error))),
        Ok(Divergence::Unknown) | Err(_) => {
            return anew(
                "the source's records differ from the copy's, and its epochs do not show from where"
                    .to_owned(),
            );
        }
    };
    let differs = format!("the copy differs from its source from offset {to} on");
    // Compaction may have removed older records in favour of those to be truncated, and the source still has the older
    // ones.
    if cleaned_to > Some(to) {
        return anew(format!("{differs}, and is compacted beyond that"));
    }
    // The check above covers only this replica's cleaner. Each follower and the bucket are compacted independently, and
    // this log may have been copied from one of them.
    let image = mirror.cluster().image();
    let stored = image.state.config(&ConfigResource::all_brokers());
    let is_compacted = one.partition.settings().topic.cleanup_compact
        || stored.is_some_and(|stored| PastCompaction::covers(stored, &one.partition.name.topic));
    if (is_compacted || cleaned_to.is_some()) && start < to {
        return anew(format!("{differs}, and may be compacted beyond that"));
    }
    if to.max(start) < local_start {
        let reason = format!("{differs}, and its records up to offset {local_start} are only in the bucket");
        return Err(CopyError::failure(Remedy::Recall, reason));
    }
    Ok(to)
}

async fn divergence(mirror: &Mirror, one: &Assigned, leader: &Leader) -> Result<Divergence, Error> {
    let log = one.partition.with_log(|log, _| (log.epochs().to_vec(), log.start_offset(), log.end_offset()));
    let (epochs, start, end) = log.ok_or(ErrorCode::NotLeaderOrFollower)?;
    let mut to = start;
    let mut own_end = end;
    let mut highest = LeaderEpoch(i32::MAX);
    for &(epoch, first) in epochs.iter().rev() {
        if epoch <= highest {
            let theirs = epoch_end(mirror, leader, epoch).await?;
            if theirs.epoch == epoch && theirs.end_offset > first {
                to = own_end.min(theirs.end_offset);
                break;
            }
            highest = if theirs.epoch.0 < 0 { highest } else { theirs.epoch };
        }
        own_end = first;
    }
    if to >= end {
        return Ok(Divergence::Unknown);
    }
    let read = Read { bytes_max: 1, wait: Duration::ZERO, is_committed: false };
    let fetched =
        mirror.source.client.fetch(&[one.at_source()], &[to], read, Retry::NEVER).await.remove(0)?;
    let own_epoch =
        |offset: Offset| epochs.iter().rev().find(|(_, first)| *first <= offset).map(|(epoch, _)| *epoch);
    let first = fetched.entries().next().map(chronik_records::batch::Entry::describe);
    let is_confirmed = match first {
        Some(batch) => {
            let batch = batch.view();
            batch.base_offset() >= to
                && batch.leader_epoch().0 >= 0
                && own_epoch(batch.base_offset()) != Some(batch.leader_epoch())
        }
        None if fetched.high_watermark < to => return Err(ErrorCode::OffsetNotAvailable.into()),
        // The source must be in a later epoch. If it kept writing in the epoch of the truncated records, a local
        // follower that is offline now would never detect the truncation.
        None => fetched.high_watermark == to && Some(leader.partition.leader_epoch) > own_epoch(to),
    };
    if !is_confirmed {
        return Ok(Divergence::Unknown);
    }
    let earliest = Lookup::at(EARLIEST);
    let source_start =
        mirror.source.client.offsets(&[one.at_source()], earliest, Retry::NEVER).await.remove(0)?;
    Ok(if to == start || to > source_start { Divergence::At(to) } else { Divergence::ByStart(to) })
}

pub(super) async fn epoch_end(
    mirror: &Mirror,
    leader: &Leader,
    epoch: LeaderEpoch,
) -> Result<EpochEnd, Error> {
    let Leader { broker, partition } = leader;
    let asked = OffsetForLeaderPartition {
        partition: partition.index,
        current_leader_epoch: partition.leader_epoch,
        leader_epoch: epoch,
    };
    let topics = vec![OffsetForLeaderTopic { topic: partition.topic.clone(), partitions: vec![asked] }];
    let channel =
        mirror.source.client.peers.channel(&broker.host, broker.port, Purpose::TopicRequests("mirror"));
    let response = channel
        .request(i16::MAX, TIMEOUT, OffsetForLeaderEpochRequest { replica_id: NodeId::NONE, topics })
        .await?;
    let answer = response.topics.into_iter().flat_map(|topic| topic.partitions).next();
    let answer = answer.ok_or_else(|| channel.failed(CallError::TimedOut(TIMEOUT)))?;
    Error::check(answer.error_code, None)
        .map(|()| EpochEnd { epoch: answer.leader_epoch, end_offset: answer.end_offset })
}
