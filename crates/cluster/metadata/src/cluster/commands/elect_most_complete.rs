//! Elects leaders by a [comparison](crate::cluster::leadership) of logs. The shell submits this command after each
//! heartbeat of a broker that has replicas without a leader.

use chronik_types::PartitionEpoch;

use super::{Change, Context, Decision};
use crate::cluster::leadership::{Target, TopicRules, compare, may_lead};
use crate::cluster::{Partition, PartitionKey};
use crate::records::Record;

/// Elects the most complete replica of each of these partitions that has no leader and need not wait any longer. One
/// without logs to compare gets Kafka's choice.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ElectMostComplete {
    pub partitions: Vec<PartitionKey>,
}

pub(super) fn decide(context: &Context<'_>, command: ElectMostComplete) -> Decision<Change, ()> {
    let topic_rules = TopicRules::open(context);
    let mut changes = Vec::new();
    for key in command.partitions {
        let Some((topic, index, partition)) = context.state.find(key).filter(|(.., it)| !it.has_leader())
        else {
            continue;
        };
        let rules = topic_rules.of(topic, partition);
        let mut target = Target::of(partition);
        if rules.compares {
            let Some(winner) = compare(context, &rules, key, partition, false) else { continue };
            // A mirror may have skipped more epochs than the margin of a recovery.
            if winner.epoch > partition.leader_epoch {
                let partition_epoch = PartitionEpoch(partition.partition_epoch.0.wrapping_add(1));
                let raised = Partition { leader_epoch: winner.epoch, partition_epoch, ..partition.clone() };
                changes.push(raised.to_change(topic.id, index, context.state.metadata_version()));
            }
            target = target.led_by(winner);
        }
        let change = target.change(topic.id, index, &rules, &|id| may_lead(context, partition, id));
        let elects = |it: &Change| matches!(&it.record, Record::PartitionChange(it) if it.leader.0 >= 0);
        changes.extend(change.filter(elects));
    }
    Decision { changes, reply: () }
}
