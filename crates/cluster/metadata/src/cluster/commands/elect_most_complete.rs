//! Elects a leader for the partitions whose eligible replicas have restarted after an unclean stop.
//!
//! A disk cannot show that it is not an old copy. So they and the last leader report where their logs end, and the replica with the
//! highest leader epoch, and then the highest offset, is elected: it has every committed record that any of them has.
//!
//! The election waits for each eligible replica whose broker is opening its logs. After a session timeout it goes ahead, as an
//! unclean one, without those that stay away, if Kafka might not have waited for them either.
//!
//! After a [recovery](super::recovery) of the quorum all replicas are compared, and only the operator ends the wait.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use chronik_types::{LeaderEpoch, NodeId, Offset, PartitionEpoch};

use super::{Change, Context, Decision, Elected};
use crate::cluster::leadership::{Target, TopicRules, may_lead};
use crate::cluster::{Partition, PartitionKey, RareLists};

/// Where a replica's log ends. Of two logs with batches, the greater is the more complete.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogEnd {
    /// The leader epoch of its last batch, or -1.
    pub last_epoch: LeaderEpoch,
    /// -1 if the log could not be opened.
    pub offset: Offset,
}

/// A broker's reports, each with the leader epoch of the partition at that time.
pub type LogEnds = BTreeMap<PartitionKey, (LeaderEpoch, LogEnd)>;

/// Runs the elections that the reports of `broker` complete.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ElectMostComplete {
    pub broker: NodeId,
    /// Whether it has been reporting for a session timeout.
    pub has_waited: bool,
    /// The latest reports of every broker that has a session, unless it hangs in its start.
    pub running: BTreeMap<NodeId, Arc<LogEnds>>,
}

pub(super) fn decide(context: &Context<'_>, command: ElectMostComplete) -> Decision<Change, Elected> {
    let topic_rules = TopicRules::open(context);
    let reported = command.running.get(&command.broker).into_iter().flat_map(|reports| reports.keys());
    let recovery =
        context.state.recovery().filter(|recovery| context.state.missing_brokers(recovery).is_empty());
    let elections = reported.filter_map(|key| {
        let (topic, index, partition) = context.state.find(*key).filter(|(.., it)| it.awaits_comparison())?;
        let rules = topic_rules.of(topic);
        let ((leader, end), with_all) = if partition.rare.awaits_recovery {
            (most_complete_of_all(context, &command, (*key, partition), &recovery.as_ref()?.excluded)?, true)
        } else {
            most_complete(context, &command, (*key, partition), rules.min_isr)?
        };
        let election =
            Target::of(partition).compared(with_all).change(topic.id, index, &rules, &|id| id == leader)?;
        // A mirror may have skipped more epochs than the margin of a recovery.
        let raise = (partition.rare.awaits_recovery && end.last_epoch > partition.leader_epoch).then(|| {
            let partition_epoch = PartitionEpoch(partition.partition_epoch.0.wrapping_add(1));
            let raised = Partition { leader_epoch: end.last_epoch, partition_epoch, ..partition.clone() };
            raised.to_change(topic.id, index, context.state.metadata_version())
        });
        Some(raise.into_iter().chain([election]))
    });
    let changes: Vec<Change> = elections.flatten().collect();
    let partitions = changes.iter().filter_map(Change::partition).count();
    Decision { reply: Elected { partitions, more: false }, changes }
}

/// Returns the replica to elect after a recovery. `None`: one must be waited for, or none has a log.
fn most_complete_of_all(
    context: &Context<'_>,
    command: &ElectMostComplete,
    (key, partition): (PartitionKey, &Partition),
    excluded: &BTreeSet<NodeId>,
) -> Option<(NodeId, LogEnd)> {
    let mut compared = Vec::new();
    for &id in &partition.replicas {
        let report = command.running.get(&id).and_then(|reports| reports.get(&key));
        match report.filter(|(epoch, _)| *epoch == partition.leader_epoch) {
            Some((_, end)) if end.offset == Offset::NONE => {}
            Some((_, end)) if may_lead(context, partition, id) => compared.push((id, *end)),
            _ if excluded.contains(&id) || context.state.broker(id).is_none() => {}
            _ => return None,
        }
    }
    greatest(&compared, &[])
}

/// Returns the most complete log. Of equal ones, that is the first of `preferred`, or else the first.
fn greatest(logs: &[(NodeId, LogEnd)], preferred: &[NodeId]) -> Option<(NodeId, LogEnd)> {
    // A log whose records were all deleted has no epoch, but everything up to its end was committed.
    let has_epoch = |end: &LogEnd| end.last_epoch != LeaderEpoch::NONE;
    let latest = logs.iter().map(|(_, end)| *end).filter(has_epoch).max();
    let candidates = logs.iter().filter(|(_, end)| !has_epoch(end) || Some(*end) == latest);
    candidates.rev().max_by_key(|(id, end)| (end.offset, preferred.contains(id))).copied()
}

/// Returns the replica to elect, and whether all eligible ones were compared. `None`: one must be waited for.
fn most_complete(
    context: &Context<'_>,
    command: &ElectMostComplete,
    (key, partition): (PartitionKey, &Partition),
    min_isr: usize,
) -> Option<((NodeId, LogEnd), bool)> {
    let RareLists { elr, unverified, last_known_elr, was_leader_alone, .. } = &*partition.rare;
    let mut compared = Vec::new();
    let mut with_all = true;
    // A last leader that has restarted as Kafka counts as back, although it cannot be compared.
    let mut has_last_leader = false;
    for &id in partition.replicas.iter().filter(|id| partition.is_compared(**id)) {
        let report = command.running.get(&id).and_then(|reports| reports.get(&key));
        let report =
            report.filter(|(epoch, _)| *epoch == partition.leader_epoch && may_lead(context, partition, id));
        let disk = partition.directory(id).zip(context.state.broker(id));
        let has_disk = disk.is_some_and(|(directory, broker)| broker.has_online_directory(directory));
        let can_report = context.state.broker(id).is_some_and(|broker| broker.is_chronik());
        match report {
            Some((_, end)) if end.offset != Offset::NONE => compared.push((id, *end)),
            None if has_disk && can_report && command.running.contains_key(&id) => return None,
            None if has_disk => {
                with_all = false;
                has_last_leader |= !can_report && !elr.contains(&id);
            }
            // A last leader that is not eligible is not missed if its log is gone.
            _ => with_all &= !elr.contains(&id),
        }
    }
    // Kafka elects the last leader once all eligible replicas have restarted. And its ELR has at most `min_isr` members,
    // since it fences brokers one by one: where ours has more, the missing ones might not be among them.
    has_last_leader |= compared.iter().any(|(id, _)| last_known_elr.contains(id));
    let would_kafka_elect = (has_last_leader && unverified.len() == elr.len())
        || (compared.len() >= min_isr.max(2) && (has_last_leader || !was_leader_alone));
    let leader = greatest(&compared, elr)?;
    (with_all || (command.has_waited && would_kafka_elect)).then_some((leader, with_all))
}
