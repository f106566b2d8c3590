//! Carries out the group coordinator's [`ShareJob`]s at the share coordinator.
//!
//! A group with `share.auto.offset.reset=latest` is initialized with each partition's end offset, so that it keeps its
//! place from its first join. With the other settings, or if the leader cannot be asked, the start offset is -1 and the
//! leader chooses it at the first fetch.

use std::sync::Arc;
use std::time::Duration;

use chronik_config::OffsetReset;
use chronik_coordinator::group::{JobKind, JobPartition, ShareJob, Start};
use chronik_coordinator::share_state::{Delete, Initialize, Summarize};
use chronik_runtime::backoff::Backoff;
use chronik_runtime::wait::run_until;
use chronik_types::share::SharePartitionKey;
use chronik_types::{ErrorCode, Name, Offset};
use futures_util::future::join_all;

use super::Coordinators;

const BACKOFF: Backoff = Backoff::from_millis(5, 1000);
/// How long the lookup of end offsets is retried. The leaders of a new topic need a moment to open their partitions.
const LOOKUP_MAX: Duration = Duration::from_secs(5);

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

/// Fills in the end offsets that a group with `latest` starts at.
async fn look_up_ends(coordinators: &Arc<Coordinators>, job: &mut ShareJob) {
    let env = &coordinators.cluster.env;
    let deadline = env.elapsed() + LOOKUP_MAX;
    let mut backoff = BACKOFF;
    let is_open = |one: &JobPartition| one.start == Start::ByPolicy { end: None };
    while starts_at_end(coordinators, &job.group) {
        let open = job.partitions.iter().filter(|one| is_open(one));
        let ends = coordinators.end_offsets(open.map(|one| (one.topic, one.index)).collect()).await;
        let image = coordinators.cluster.image();
        let mut retries = false;
        for one in job.partitions.iter_mut().filter(|one| is_open(one)) {
            match ends.get(&(one.topic, one.index)) {
                Some(Ok(end)) => one.start = Start::ByPolicy { end: Some(*end) },
                Some(Err(code)) if !code.is_retriable() => {}
                _ => retries |= image.state.topic(one.topic).is_some(),
            }
        }
        if !retries || env.elapsed() >= deadline {
            let mut open = job.partitions.iter().filter(|one| is_open(one));
            if let Some((topic, one)) = open.find_map(|one| Some((image.state.topic(one.topic)?, one))) {
                tracing::warn!(
                    group = %job.group, topic = %topic.name, partition = %one.index,
                    "the leader did not return the log end offset; the share group will start where the log ends at \
                     its first fetch"
                );
            }
            return;
        }
        backoff.sleep(&**env).await;
    }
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
        Start::ByPolicy { .. } => Offset::NONE,
    };
    match kind {
        JobKind::Initialize { state_epoch } => {
            if coordinators.ask_share_state(None, key.clone(), Summarize).await?.start_offset != Offset::NONE
            {
                return Ok(());
            }
            let call =
                Initialize { state_epoch, start_offset: start_offset(&key.group), user: user.cloned() };
            match coordinators.ask_share_state(None, key, call).await {
                // The state has already been initialized, with a later state epoch.
                Err(ErrorCode::FencedStateEpoch) => Ok(()),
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
