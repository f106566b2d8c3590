//! AssignReplicasToDirs (73): a broker reports which log directory holds each of its replicas (KIP-858).
//!
//! A replica that is assigned to an offline directory leaves the ISR and loses leadership.

use chronik_types::{BrokerEpoch, ErrorCode, NodeId, PartitionIndex, TopicId};
use uuid::Uuid;

use super::too_old;
use super::{Change, CommandError, Context, Decision, broker_in_epoch};
use crate::cluster::leadership::{self, Event, Rules, Target, TopicRules, may_lead};
use crate::cluster::{LOST_DIRECTORY, Located, RESERVED_DIRECTORIES, UNAVAILABLE_DIRECTORY};

/// A broker has put replicas into log directories.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AssignReplicasToDirs {
    /// The broker.
    pub broker: NodeId,
    /// The broker's current epoch.
    pub broker_epoch: BrokerEpoch,
    /// Its replicas by log directory and topic.
    pub directories: Vec<(Uuid, Vec<TopicReplicas>)>,
}

/// A broker's replicas of one topic.
pub type TopicReplicas = (TopicId, Vec<PartitionIndex>);

/// The result for each replica, by log directory in request order.
pub type DirectoryResults = Vec<(Uuid, Vec<TopicResults>)>;

/// The result for each replica of one topic.
pub type TopicResults = (TopicId, Vec<(PartitionIndex, Result<(), ErrorCode>)>);

pub(super) fn decide(
    context: &Context<'_>,
    command: AssignReplicasToDirs,
) -> Decision<Change, Result<DirectoryResults, CommandError>> {
    if !context.state.metadata_version().has_directories() {
        return Decision::reply(Err(too_old("Recording log directories", "3.7-IV2")));
    }
    let broker = match broker_in_epoch(context, command.broker, command.broker_epoch) {
        Ok(broker) => broker,
        Err(refused) => return Decision::reply(Err(refused)),
    };
    let topic_rules = TopicRules::open(context);
    let mut changes = Vec::new();
    let mut offline: Vec<Located<'_>> = Vec::new();
    let mut lost: Vec<Located<'_>> = Vec::new();
    let mut results = DirectoryResults::new();
    for (directory, topics) in command.directories {
        let works = broker.has_online_directory(directory);
        let mut by_topic = Vec::with_capacity(topics.len());
        for (topic, partitions) in topics {
            let assigned = partitions.into_iter().map(|index| {
                let found = find(context, topic, index, command.broker).map(|located| {
                    changes.extend(assign(context, &topic_rules, located, command.broker, directory));
                    if directory == LOST_DIRECTORY {
                        lost.push(located);
                    } else if !works {
                        offline.push(located);
                    }
                });
                (index, found)
            });
            let assigned = assigned.collect();
            by_topic.push((topic, assigned));
        }
        results.push((directory, by_topic));
    }
    // A lost replica counts as an unclean shutdown, so it also leaves the ELR. The broker will recreate it empty, and
    // an empty replica must not be elected.
    let broker = command.broker;
    for (mut gone, event) in [(offline, Event::Gone(vec![broker])), (lost, Event::Crashed(broker))] {
        gone.sort_unstable_by_key(|(topic, index, _)| (topic.id, *index));
        gone.dedup_by_key(|(topic, index, _)| (topic.id, *index));
        changes.extend(leadership::changes_of(context, &event, gone.into_iter()).map(|(_, change)| change));
    }
    if changes.len() > context.options.step_partitions {
        // This many changes may be split into several batches. Sort them so that the changes of one partition stay
        // together, because a batch ends only between partitions.
        changes.sort_by_cached_key(Change::partition);
    }
    Decision { changes, reply: Ok(results) }
}

fn find<'a>(
    context: &Context<'a>,
    topic: TopicId,
    index: PartitionIndex,
    broker: NodeId,
) -> Result<Located<'a>, ErrorCode> {
    let topic = context.state.topic(topic).ok_or(ErrorCode::UnknownTopicId)?;
    let partition = topic.partition(index).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    if partition.replicas.contains(&broker) {
        Ok((topic, index, partition))
    } else {
        Err(ErrorCode::NotLeaderOrFollower)
    }
}

fn assign(
    context: &Context<'_>,
    topic_rules: &TopicRules<'_>,
    (topic, index, partition): Located<'_>,
    broker: NodeId,
    directory: Uuid,
) -> Option<Change> {
    let rules = Rules { unclean: false, ..topic_rules.of(topic, partition) };
    let is_back =
        partition.directory(broker).is_some_and(|at| at == UNAVAILABLE_DIRECTORY || at == LOST_DIRECTORY);
    let works =
        |id| context.state.broker(id).is_some_and(|at| at.is_active() && at.has_online_directory(directory));
    // If this replica was unavailable or lost and is now in a working directory, it may lead a partition that was
    // waiting for it.
    let acceptable =
        |node| if node == broker && is_back { works(node) } else { may_lead(context, partition, node) };
    let mut target = Target::of(partition).directory(broker, directory);
    // A replica whose directory is gone starts again with an empty log, even if its broker has stopped cleanly.
    let is_gone = |at: Uuid| {
        at >= RESERVED_DIRECTORIES
            && context.state.broker(broker).is_some_and(|it| !it.has_online_directory(at))
    };
    if rules.compares && partition.directory(broker).is_some_and(|at| at != directory && is_gone(at)) {
        target = target.unclean_shutdown(broker).unverified(broker);
    }
    target.change(topic.id, index, &rules, &acceptable)
}
