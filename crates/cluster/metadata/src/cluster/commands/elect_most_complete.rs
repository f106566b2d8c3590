//! Elects leaders by a [comparison](crate::cluster::leadership) of logs. The active controller submits this command
//! after each heartbeat from a broker that has replicas of leaderless partitions.

use chronik_types::PartitionEpoch;

use super::{Change, Context, Decision};
use crate::cluster::leadership::{Rules, Target, TopicRules, compare, may_lead};
use crate::cluster::{Located, Partition, PartitionKey};
use crate::records::Record;

/// For each listed partition that has no leader, elects the replica with the most complete log, once enough replicas
/// have reported. If logs are not compared, because the partition has a single replica or only replicas on Kafka
/// brokers, the partition gets the leader that Kafka would elect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ElectMostComplete {
    pub partitions: Vec<PartitionKey>,
}

pub(super) fn decide(context: &Context<'_>, command: ElectMostComplete) -> Decision<Change, ()> {
    let topic_rules = TopicRules::open(context);
    let found = command.partitions.into_iter().filter_map(|key| context.state.find(key));
    let changes = found
        .filter(|(.., partition)| !partition.has_leader())
        .flat_map(|it @ (topic, _, partition)| elect(context, &topic_rules.of(topic, partition), it, false));
    Decision { changes: changes.collect(), reply: () }
}

/// Returns the changes that elect a leader for a leaderless partition, or no changes if the election must wait.
/// `is_forced` is true if an operator has asked for an unclean election.
pub(super) fn elect(
    context: &Context<'_>,
    rules: &Rules,
    (topic, index, partition): Located<'_>,
    is_forced: bool,
) -> Vec<Change> {
    let mut changes = Vec::new();
    let mut target = Target::of(partition);
    if rules.compares {
        let Some(winner) = compare(context, rules, (topic.id, index), partition, is_forced) else {
            return changes;
        };
        // The winner's log can have a higher epoch than the metadata: after a quorum recovery, a mirror may have
        // skipped more epochs than the recovery added. Raise the partition's epoch to match.
        if winner.epoch > partition.leader_epoch {
            let partition_epoch = PartitionEpoch(partition.partition_epoch.0.wrapping_add(1));
            let raised = Partition { leader_epoch: winner.epoch, partition_epoch, ..partition.clone() };
            changes.push(raised.to_change(topic.id, index, context.state.metadata_version()));
        }
        target = target.led_by(winner);
    }
    // Always allow a partition's only replica to be elected. It must have been the last leader, even if a change of
    // `min.insync.replicas` has erased that from the metadata.
    let rules = Rules { unclean: rules.unclean || partition.replicas.len() == 1, ..*rules };
    let change = target.change(topic.id, index, &rules, &|id| may_lead(context, partition, id));
    let elects = |it: &Change| matches!(&it.record, Record::PartitionChange(it) if it.leader.0 >= 0);
    changes.extend(change.filter(elects));
    changes
}
