//! Truncates a copy where it differs from its source, when an operator has asked for that: `recover`, or a failback.
//!
//! The source's epochs name the offset. Servers have answered that question wrongly, so the offset counts only if the
//! source's own batch there is of another epoch, or its log ends there. The removed batches are saved, as a follower's are.

use std::sync::Arc;
use std::time::Duration;

use chronik_client::Error;
use chronik_client::fetch::Read;
use chronik_client::offsets::{EARLIEST, Lookup};
use chronik_client::peers::{CallError, Purpose};
use chronik_client::route::Leader;
use chronik_client::topic_client::Retry;
use chronik_log::EpochEnd;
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
    for (at, to) in found {
        let Assigned { partition, epoch, .. } = &all[at].0;
        leaders[at] = Err(match to {
            // The records that are to go may have replaced older ones, which the source still has.
            Ok(Some(to)) if partition.with_log(|log, _| log.cleaned_to()).flatten() > Some(to) => {
                let reason = format!(
                    "the copy differs from its source from offset {to} on, and is compacted beyond that"
                );
                CopyError::failure(Remedy::CopyAnew, reason)
            }
            Ok(Some(to)) => {
                let reason = "the mirror's source differs from here on";
                let pending =
                    PendingTruncation { epoch: *epoch, leader: mirror.cluster().node_id(), to, reason };
                truncations.push((Arc::clone(partition), pending));
                CopyError::Retriable("it has been truncated, and is compared again".to_owned())
            }
            Err(error) if error.code().is_retriable() => CopyError::Retriable(explain(&error)),
            Ok(None) | Err(_) => CopyError::failure(
                Remedy::CopyAnew,
                "the source's records differ from the copy's, and its epochs do not show from where"
                    .to_owned(),
            ),
        });
    }
    if !truncations.is_empty() {
        let replicas = Arc::clone(&mirror.coordinators.replicas);
        let work = move || truncate_together(&replicas.checkpoints, &truncations, replicas.cluster.env.now());
        // A failure has been reported to the log directory, and the next comparison finds the difference again.
        blocking::run(mirror.env(), work).await;
    }
}

/// Returns the first offset at which the log may differ from the source's, if the source's epochs and batches agree on one.
async fn divergence(mirror: &Mirror, one: &Assigned, leader: &Leader) -> Result<Option<Offset>, Error> {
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
        return Ok(None);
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
        // If the source went on in the same epoch, a follower that is away would never see the difference.
        None => fetched.high_watermark == to && Some(leader.partition.leader_epoch) > own_epoch(to),
    };
    if !is_confirmed || to == start {
        return Ok(is_confirmed.then_some(to));
    }
    let earliest = Lookup::at(EARLIEST);
    let source_start =
        mirror.source.client.offsets(&[one.at_source()], earliest, Retry::NEVER).await.remove(0)?;
    if to > source_start {
        return Ok(Some(to));
    }
    // A log's start ends all earlier epochs, so the difference may begin anywhere before it. If the start here follows,
    // those records are to go anyway.
    Ok(mirror.view().config.follows_log_start().then_some(start))
}

async fn epoch_end(mirror: &Mirror, leader: &Leader, epoch: LeaderEpoch) -> Result<EpochEnd, Error> {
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
