//! Elects leaders by a [comparison](crate::cluster::leadership) of logs. The shell submits this command after each
//! heartbeat of a broker that has replicas without a leader.

use chronik_types::PartitionEpoch;

use super::{Change, Context, Decision};
use crate::cluster::leadership::{Target, TopicRules, compare};
use crate::cluster::{Partition, PartitionKey};

/// Elects the most complete replica of each of these partitions that has no leader and need not wait any longer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ElectMostComplete {
    pub partitions: Vec<PartitionKey>,
}

pub(super) fn decide(context: &Context<'_>, command: ElectMostComplete) -> Decision<Change, ()> {
    let topic_rules = TopicRules::open(context);
    let elections = command.partitions.into_iter().filter_map(|key| {
        let (topic, index, partition) = context.state.find(key).filter(|(.., it)| !it.has_leader())?;
        let rules = topic_rules.of(topic, partition);
        let winner = compare(context, &rules, key, partition, false)?;
        let election = Target::of(partition).led_by(winner).change(topic.id, index, &rules, &|_| true)?;
        // A mirror may have skipped more epochs than the margin of a recovery.
        let raise = (winner.epoch > partition.leader_epoch).then(|| {
            let partition_epoch = PartitionEpoch(partition.partition_epoch.0.wrapping_add(1));
            let raised = Partition { leader_epoch: winner.epoch, partition_epoch, ..partition.clone() };
            raised.to_change(topic.id, index, context.state.metadata_version())
        });
        Some(raise.into_iter().chain([election]))
    });
    Decision { changes: elections.flatten().collect(), reply: () }
}
