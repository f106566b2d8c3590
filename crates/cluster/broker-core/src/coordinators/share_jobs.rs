//! Carries out the group coordinator's [`ShareJob`]s at the share coordinator.
//!
//! A group with `share.auto.offset.reset=latest` is initialized with each partition's end offset, so that it keeps its
//! place from its first join. With the other settings, the start offset is -1 and the leader chooses it at the first
//! fetch. If the leader cannot be asked, the state gets that leader's epoch, and the group starts where the epoch ends.

use std::sync::Arc;
use std::time::Duration;

use chronik_calls::CheckShareState;
use chronik_client::peers::Purpose;
use chronik_config::OffsetReset;
use chronik_coordinator::group::{JobKind, JobPartition, ShareJob, Start};
use chronik_coordinator::share_state::{Delete, Initialize, Summarize, Write};
use chronik_runtime::backoff::Backoff;
use chronik_runtime::wait::run_until;
use chronik_types::share::SharePartitionKey;
use chronik_types::{ErrorCode, Name, NodeId, Offset, SortedSet};
use futures_util::future::join_all;

use super::Coordinators;

const BACKOFF: Backoff = Backoff::from_millis(5, 100);
/// How long the lookup of end offsets is retried. A leader that is silent answers again or is replaced well within
/// this time.
const LOOKUP_MAX: Duration = Duration::from_secs(30);
const TELL_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs a job for `user`, and returns the job with its results. An initialization is cut off after
/// `initialize_retry_interval_ms`, and its unfinished partitions then keep their initial error.
pub(super) async fn run(coordinators: &Arc<Coordinators>, user: Option<Name>, mut job: ShareJob) -> ShareJob {
    let env = &coordinators.cluster.env;
    if let JobKind::Initialize { .. } = job.kind {
        look_up_ends(coordinators, &mut job).await;
        let limit_ms = coordinators.cluster.config().shares.initialize_retry_interval_ms;
        let limit = env.sleep(Duration::from_millis(limit_ms.unsigned_abs()));
        run_until(carry_out(coordinators, user.as_ref(), &mut job), limit).await;
    } else {
        carry_out(coordinators, user.as_ref(), &mut job).await;
        tell_leaders(coordinators, &job).await;
    }
    let image = coordinators.cluster.image();
    let mut failed = job.partitions.iter().filter(|one| !one.error.is_none());
    if let Some((topic, one)) = failed.find_map(|one| Some((image.state.topic(one.topic)?, one))) {
        tracing::warn!(
            group = %job.group, topic = %topic.name, partition = %one.index, code = %one.error,
            "the share coordinator did not change the state of a share group; check __share_group_state"
        );
    }
    job
}

/// Fills in the end offsets that a group with `latest` starts at. Only the leader of the epoch in which the group joins
/// is asked, because a later leader's log may end after records that were produced since the join.
async fn look_up_ends(coordinators: &Arc<Coordinators>, job: &mut ShareJob) {
    if !starts_at_end(coordinators, &job.group) {
        return;
    }
    let cluster = &coordinators.cluster;
    let deadline = cluster.env.elapsed() + LOOKUP_MAX;
    let mut backoff = BACKOFF;
    let leadership = |one: &JobPartition| {
        let image = cluster.image();
        let partition = image.state.topic(one.topic)?.partition(one.index)?;
        Some((partition.leader_epoch, partition.leader != NodeId::NONE))
    };
    let mut open = Vec::new();
    for one in job.partitions.iter_mut().filter(|one| one.start == Start::ByPolicy { end: None }) {
        if let Some((epoch, has_leader)) = leadership(one) {
            one.start = Start::AfterEpoch(epoch);
            open.extend(has_leader.then_some((one, epoch)));
        }
    }
    while !open.is_empty() {
        let ends =
            coordinators.end_offsets(open.iter().map(|(one, _)| (one.topic, one.index)).collect()).await;
        open.retain_mut(|(one, epoch)| match ends.get(&(one.topic, one.index)) {
            _ if leadership(one) != Some((*epoch, true)) => false,
            Some(Ok(end)) => {
                one.start = Start::ByPolicy { end: Some(*end) };
                false
            }
            Some(Err(code)) => code.is_retriable(),
            None => true,
        });
        if open.is_empty() || cluster.env.elapsed() >= deadline {
            return;
        }
        backoff.sleep(&*cluster.env).await;
    }
}

/// Tells the partitions' leaders that their state was replaced. A leader whose sessions stay open would otherwise find
/// that out only at its next write. Kafka's brokers do not know the call, so failures are ignored.
async fn tell_leaders(coordinators: &Coordinators, job: &ShareJob) {
    let cluster = &coordinators.cluster;
    let leaders: SortedSet<NodeId> = {
        let image = cluster.image();
        let leader = |one: &JobPartition| Some(image.state.topic(one.topic)?.partition(one.index)?.leader);
        job.partitions.iter().filter_map(leader).collect()
    };
    let channels =
        leaders.into_iter().filter_map(|id| cluster.channel_to(id, Purpose::TopicRequests("share groups")));
    let calls = channels
        .map(|to| to.request(i16::MAX, TELL_TIMEOUT, CheckShareState { group: job.group.to_string() }));
    join_all(calls.collect::<Vec<_>>()).await;
}

fn starts_at_end(coordinators: &Coordinators, group: &str) -> bool {
    coordinators.cluster.share_group_config(group).offset_reset == OffsetReset::Latest
}

/// Sends the requests of all partitions together, and stores each result as it arrives.
async fn carry_out(coordinators: &Arc<Coordinators>, user: Option<&Name>, job: &mut ShareJob) {
    let group = &job.group;
    let kind = job.kind;
    let calls = job.partitions.iter_mut().map(|one| async move {
        let key = SharePartitionKey { group: group.clone(), topic: one.topic, partition: one.index };
        one.error =
            change_state(coordinators, user, key, kind, one.start).await.err().unwrap_or(ErrorCode::None);
    });
    join_all(calls.collect::<Vec<_>>()).await;
}

async fn change_state(
    coordinators: &Arc<Coordinators>,
    user: Option<&Name>,
    key: SharePartitionKey,
    kind: JobKind,
    start: Start,
) -> Result<(), ErrorCode> {
    let start_offset = |group: &str| match start {
        Start::At(offset) => offset,
        Start::ByPolicy { end: Some(end) } if starts_at_end(coordinators, group) => end,
        Start::ByPolicy { .. } | Start::AfterEpoch(_) => Offset::NONE,
    };
    match kind {
        JobKind::Initialize { state_epoch } => {
            if coordinators.ask_share_state(None, key.clone(), Summarize).await?.start_offset != Offset::NONE
            {
                return Ok(());
            }
            let call =
                Initialize { state_epoch, start_offset: start_offset(&key.group), user: user.cloned() };
            let mut result = coordinators.ask_share_state(None, key.clone(), call).await;
            if let (Ok(()), Start::AfterEpoch(epoch)) = (result, start) {
                let write = Write {
                    state_epoch,
                    leader_epoch: epoch,
                    start_offset: Offset::NONE,
                    delivery_complete_count: -1,
                    batches: Vec::new(),
                    log_epoch: epoch,
                    lock_ms: 0,
                };
                result = coordinators.ask_share_state(None, key, write).await;
            }
            match result {
                // The state has already been initialized with a later state epoch, or a later leader has used it.
                Err(ErrorCode::FencedStateEpoch | ErrorCode::FencedLeaderEpoch) => Ok(()),
                result => result,
            }
        }
        JobKind::Reset { state_epoch } => {
            let call =
                Initialize { state_epoch, start_offset: start_offset(&key.group), user: user.cloned() };
            coordinators.ask_share_state(None, key, call).await
        }
        JobKind::Delete => coordinators.ask_share_state(None, key, Delete).await,
    }
}
