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
use super::{LogEnd, LogReport, Rules, has_replica_online, may_lead};
use crate::cluster::{Context, LOST_DIRECTORY, Partition, PartitionKey, UNAVAILABLE_DIRECTORY};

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
    Log {
        end: LogEnd,
        was_in_isr: bool,
    },
    /// Its log is lost, or its broker was removed.
    Lost,
    /// Its log directory has failed or is missing. That disk may be intact.
    Offline,
    /// It could lead, but its broker runs Kafka and reports nothing.
    Unknown,
    /// Its broker is active, and will report with its next heartbeat.
    Due,
    /// Its broker is down or starting, or cannot use the log for now.
    Missing,
}

/// The members of a partition, counted by their answers.
#[derive(Default)]
struct Members {
    all: usize,
    logs: usize,
    /// The logs of disks that show no loss.
    verified: usize,
    /// The logs that have stayed open since they were in sync. Each has every committed record.
    certain: usize,
    lost: usize,
    offline: usize,
}

impl Members {
    fn count(partition: &Partition, answers: impl Iterator<Item = (NodeId, Answer)>) -> Members {
        let mut members = Members::default();
        for (id, answer) in answers {
            members.all += 1;
            match answer {
                Answer::Log { was_in_isr, .. } => {
                    members.logs += 1;
                    members.verified += usize::from(partition.is_complete(id));
                    members.certain += usize::from(partition.is_complete(id) && was_in_isr);
                }
                Answer::Lost => members.lost += 1,
                Answer::Offline => members.offline += 1,
                Answer::Unknown | Answer::Due | Answer::Missing => {}
            }
        }
        members
    }

    fn have_all_answered(&self) -> bool {
        self.logs > 0 && self.logs + self.lost + self.offline == self.all
    }

    /// Whether so many have answered that one log is intact, unless `min_isr` disks have lost something.
    fn include_intact_log(&self, min_isr: usize) -> bool {
        self.logs + self.lost >= min_isr.min(self.all)
    }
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
    let members = Members::count(partition, answers.iter().copied().filter(|(id, _)| is_member(*id)));
    let is_clean = is_safe(context, rules, partition, &members);

    let is_reliable = members.certain > 0 || members.verified > 1;
    let is_settled = members.certain > 0 || (members.have_all_answered() && members.verified > 0);
    let is_awaited = |&(id, answer): &(NodeId, Answer)| {
        let is_needed = match answer {
            Answer::Due => is_member(id) || !is_reliable,
            Answer::Missing => rules.compares && !is_settled && !planted!(CompareWithoutWaiting),
            // A damaged log is opened with what is left of it once no other is complete.
            Answer::Lost => {
                members.verified == 0 && context.state.broker(id).is_some_and(|it| it.is_active())
            }
            _ => false,
        };
        is_needed && context.reports.awaits(round, id)
    };
    let is_allowed = is_clean || (rules.unclean && !is_recovery);
    if !is_forced && (!is_allowed || answers.iter().any(is_awaited)) {
        return None;
    }

    // Kafka's choice stands although it shows nothing, unless the other members' logs say more.
    let say_more =
        members.verified > 0 || (rules.commit_size() > 1 && members.include_intact_log(rules.min_isr));
    let is_chosen = |id| (partition.awaits(id) && !say_more) || (is_member(id) && members.logs == 0);
    if let Some(&(id, _)) = answers.iter().find(|(id, answer)| *answer == Answer::Unknown && is_chosen(*id)) {
        return Some(Winner { id, epoch: LeaderEpoch::NONE, is_clean });
    }
    // Another replica can have more only if the members have lost records. Its rank proves that only if it has an epoch,
    // and if the members have recorded theirs, which they cannot under a Kafka leader.
    let records_epochs = |id: &NodeId| context.state.broker(*id).is_none_or(|broker| broker.reports_logs());
    let admits_others = !is_reliable && partition.replicas.iter().all(records_epochs);
    let logs = answers.iter().filter_map(|&(id, answer)| {
        let Answer::Log { end, .. } = answer else { return None };
        (is_member(id) || members.logs == 0 || (admits_others && end.epoch != LeaderEpoch::NONE))
            .then_some((id, end))
    });
    let any = || {
        answers.iter().find(|(id, answer)| *answer != Answer::Missing && may_lead(context, partition, *id))
    };
    let best = most_complete(logs).map(|(id, end)| (id, end.epoch));
    let (id, epoch) = best.or_else(|| any().map(|(id, _)| (*id, LeaderEpoch::NONE)))?;
    Some(Winner { id, epoch, is_clean })
}

/// Whether the members' answers allow an election without anybody's consent.
fn is_safe(context: &Context<'_>, rules: &Rules, partition: &Partition, members: &Members) -> bool {
    if partition.rare.awaits_recovery {
        let recovery = context.state.recovery();
        return members.have_all_answered()
            && recovery.is_some_and(|it| context.state.missing_brokers(&it).is_empty());
    }
    let has_intact_log = members.include_intact_log(rules.commit_size());
    // Where one disk may lose records anyway, Kafka's choice need not show its log.
    let may_guess = !rules.compares || rules.commit_size().min(members.all) == 1;
    let kafka_elects =
        partition.replicas.iter().any(|id| partition.awaits(*id) && may_lead(context, partition, *id));
    // Where any one disk may be the only intact one, that may be the one that is offline.
    let has_seen_all = members.have_all_answered() && (members.offline == 0 || rules.commit_size() > 1);
    let is_enough = members.certain > 0
        || (has_seen_all && has_intact_log)
        || (rules.elr && members.verified >= rules.min_isr.max(2));
    (kafka_elects && (has_intact_log || may_guess)) || (is_enough && !planted!(AwaitKafkasChoice))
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
    let Some(broker) = context.state.broker(id) else { return Answer::Lost };
    let is_online = has_replica_online(context, partition, id);
    let is_excluded = || {
        partition.rare.awaits_recovery && context.state.recovery().is_some_and(|it| it.excluded.contains(&id))
    };
    let report = if broker.is_active() { round.and_then(|round| round.report_of(broker)) } else { None };
    match (report, partition.directory(id)) {
        (Some(LogReport { end: Some(end), was_in_isr, .. }), _) if is_online => {
            Answer::Log { end, was_in_isr }
        }
        _ if is_excluded() => Answer::Lost,
        (Some(LogReport { end: None, .. }), Some(LOST_DIRECTORY)) => Answer::Lost,
        (Some(LogReport { end: None, .. }), Some(at)) if !is_online && at != UNAVAILABLE_DIRECTORY => {
            Answer::Offline
        }
        (None, _) if broker.is_active() && broker.reports_logs() => Answer::Due,
        (None, _) if broker.is_active() && is_online => Answer::Unknown,
        _ => Answer::Missing,
    }
}
