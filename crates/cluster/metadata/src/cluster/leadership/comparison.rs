//! Finds the leader of a partition by comparing the logs of its replicas (docs/design/controller.md#who-leads).
//!
//! The *members* are the replicas that were last in sync. Each has had every committed record. So if fewer than
//! `min.insync.replicas` disks have lost anything, the most complete log among that many members has all of them.
//!
//! If the metadata names no members, every replica is one. That is so after a
//! [recovery](crate::cluster::AdvanceRecovery) of the quorum, where only the operator ends the wait for a replica.

use chronik_types::{LeaderEpoch, NodeId, planted};
use smallvec::SmallVec;

use super::reports::Round;
use super::{LogEnd, Rules, has_replica_online, may_lead};
use crate::cluster::{Context, Partition, PartitionKey, UNAVAILABLE_DIRECTORY};

/// The replica that a comparison elects.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Winner {
    pub(crate) id: NodeId,
    /// See [`LogEnd::epoch`].
    pub(crate) epoch: LeaderEpoch,
    /// If false, the election needs the consent of the topic or of an operator.
    pub(crate) is_clean: bool,
}

/// What is known of a replica.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Answer {
    Log(LogEnd),
    /// Its disk is lost, or its broker was removed.
    Gone,
    /// It could lead, but its broker runs Kafka and reports nothing.
    Unknown,
    /// Its broker is active, and will report with its next heartbeat.
    Due,
    /// Its broker is down or starting, or cannot use the log for now.
    Missing,
}

/// Returns the replica to elect, or `None` if the partition must wait. `is_forced`: an operator has asked for an unclean
/// election.
pub(crate) fn compare(
    context: &Context<'_>,
    rules: &Rules,
    key: PartitionKey,
    partition: &Partition,
    is_forced: bool,
) -> Option<Winner> {
    let round = context.reports.round(key, partition);
    let is_recovery = partition.rare.awaits_recovery;
    let has_members = partition.replicas.iter().any(|id| partition.was_in_sync(*id));
    let is_member = |id: NodeId| !has_members || partition.was_in_sync(id);
    // A copy that nobody has asked for must not turn an outage into a loss.
    let replicas = partition.replicas.iter().copied().filter(|id| Some(*id) != partition.unfinished_copy());
    let mut answers: SmallVec<[_; 4]> =
        replicas.map(|id| (id, answer(context, partition, round, id))).collect();
    answers.sort_by_key(|(id, _)| (!partition.is_complete(*id), !is_member(*id)));
    let members = || answers.iter().filter(|(id, _)| is_member(*id));
    let with_log = || members().filter(|(_, answer)| matches!(answer, Answer::Log(_)));
    let back = with_log().count() + members().filter(|(_, answer)| *answer == Answer::Gone).count();
    let verified = with_log().filter(|(id, _)| partition.is_complete(*id)).count();
    let needed = rules.commit_size().min(members().count());
    let has_all = back == members().count() && with_log().next().is_some();

    let is_clean = if is_recovery {
        has_all && context.state.recovery().is_some_and(|it| context.state.missing_brokers(&it).is_empty())
    } else {
        let kafka_elects =
            members().any(|(id, _)| partition.awaits(*id) && may_lead(context, partition, *id));
        let is_enough = has_all || (rules.elr && verified >= rules.min_isr.max(2));
        (kafka_elects && (back >= needed || needed == 1 || !rules.compares))
            || (is_enough && !planted!(AwaitKafkasChoice))
    };
    let is_awaited = |&(id, answer): &(NodeId, Answer)| match answer {
        Answer::Due => true,
        Answer::Missing
            if !rules.compares || (has_all && verified > 0) || planted!(CompareWithoutWaiting) =>
        {
            false
        }
        Answer::Missing => context.reports.awaits(round, id),
        Answer::Log(_) | Answer::Gone | Answer::Unknown => false,
    };
    if !is_forced && (!(is_clean || rules.unclean && !is_recovery) || answers.iter().any(is_awaited)) {
        return None;
    }

    // Under a Kafka leader no follower learns that it has caught up, so another replica's stale log might rank higher.
    let is_ranked = |id: &NodeId| context.state.broker(*id).is_none_or(|broker| broker.reports_logs());
    let takes_all = with_log().next().is_none() || partition.replicas.iter().all(is_ranked);
    let logs = answers
        .iter()
        .filter(|(id, _)| takes_all || is_member(*id))
        .filter_map(|(id, answer)| if let Answer::Log(end) = answer { Some((*id, *end)) } else { None });
    // Kafka's choice stands although it shows nothing, unless the other members' logs can be relied on.
    let is_reliable = verified > 0 || (needed > 1 && back >= needed);
    let is_chosen =
        |id| (partition.awaits(id) && !is_reliable) || (is_member(id) && with_log().next().is_none());
    let guess = answers.iter().find(|(id, answer)| *answer == Answer::Unknown && is_chosen(*id));
    let any = || {
        answers.iter().find(|(id, answer)| *answer != Answer::Missing && may_lead(context, partition, *id))
    };
    let unranked = |&(id, _): &(NodeId, Answer)| (id, LeaderEpoch::NONE);
    let best = most_complete(logs).map(|(id, end)| (id, end.epoch));
    let (id, epoch) = guess.map(unranked).or(best).or_else(|| any().map(unranked))?;
    Some(Winner { id, epoch, is_clean })
}

/// Returns the most complete log. Of equal ones, that is the first.
pub(crate) fn most_complete<T>(logs: impl Iterator<Item = (T, LogEnd)> + Clone) -> Option<(T, LogEnd)> {
    // A log whose records were all deleted may have no epoch, but everything up to its end was committed.
    let has_epoch = |end: &LogEnd| end.epoch != LeaderEpoch::NONE;
    let latest = logs.clone().map(|(_, end)| end).filter(has_epoch).max();
    let candidates = logs.filter(|(_, end)| !has_epoch(end) || Some(*end) == latest);
    candidates.min_by_key(|(_, end)| std::cmp::Reverse((end.offset, end.start)))
}

fn answer(context: &Context<'_>, partition: &Partition, round: Option<&Round>, id: NodeId) -> Answer {
    let Some(broker) = context.state.broker(id) else { return Answer::Gone };
    let is_online = has_replica_online(context, partition, id);
    let is_excluded = || {
        partition.rare.awaits_recovery && context.state.recovery().is_some_and(|it| it.excluded.contains(&id))
    };
    match (broker.is_active(), round.and_then(|round| round.report_of(broker))) {
        (true, Some(Some(end))) if is_online => Answer::Log(end),
        (true, Some(None)) if !is_online && partition.directory(id) != Some(UNAVAILABLE_DIRECTORY) => {
            Answer::Gone
        }
        _ if is_excluded() => Answer::Gone,
        (true, None) if broker.reports_logs() => Answer::Due,
        (true, None) if is_online => Answer::Unknown,
        _ => Answer::Missing,
    }
}
