//! The recovery of a lost quorum from one copy of its metadata (docs/design/quorum-recovery.md).
//!
//! The copy may be stale, so it cannot show which brokers have a partition's records. Partitions therefore start with
//! no leader, ISR or ELR. Before a broker asks to be unfenced, it reports any logs that the copy does not assign to it.
//! Once all brokers are unfenced, [`super::ElectMostComplete`] compares the logs.

use chronik_config::stored::{MirroredTopic, ProducerIdMin, QuorumRecovery, Stored};
use chronik_config::trust::{ShortenedRetention, trust};
use chronik_config::{Layers, Lookup, NoOverrides};
use chronik_types::permit::Trust;
use chronik_types::{BrokerEpoch, ErrorCode, LeaderEpoch, NodeId, PartitionEpoch, ProducerId, SortedSet};

use super::stored_state::store;
use super::{Change, CommandError, Context, Decision, InitialLevels, broker_in_epoch};
use crate::cluster::leadership::{Target, TopicRules};
use crate::cluster::{ClusterState, ConfigResource, PartitionKey, ResourceKind, configuration};
use crate::records::{PartitionRecord, ProducerIdsRecord, Record};

/// By how much a recovery raises the counters that the lost quorum may have raised after the copy was made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Margins {
    /// The metadata offset, and with it the brokers' epochs.
    pub offsets: i64,
    /// Each partition's leader epoch and partition epoch.
    pub partition_epochs: i32,
    /// The next producer id. This margin is far smaller than the range of ids that a mirroring cluster has for itself,
    /// so the ids stay within that range.
    pub producer_ids: i64,
}

impl Margins {
    /// Returns the margins of the `count`th recovery since a copy was made.
    pub fn times(count: i32) -> Margins {
        Margins {
            offsets: 1_000_000_000 * i64::from(count),
            partition_epochs: 100_000 * count,
            producer_ids: 100_000_000 * i64::from(count),
        }
    }
}

impl ClusterState {
    /// Returns the cluster's last recovery, if it has had one.
    pub fn recovery(&self) -> Option<QuorumRecovery> {
        self.stored(&ConfigResource::all_brokers())
    }

    /// Whether a recovery waits for the operator's confirmation.
    pub fn is_recovering(&self) -> bool {
        self.recovery().is_some_and(|recovery| !recovery.is_confirmed)
    }

    /// Returns which kinds of deletion this metadata is trusted to justify, without regard to any topic's settings.
    pub fn trust(&self) -> Trust {
        let cluster = configuration::overrides(self, &ConfigResource::all_brokers());
        trust(&NoOverrides, &Layers { cluster, ..Layers::none() })
    }

    /// Returns the brokers that the elections of a recovery wait for. Any broker may hold a log that the recovered
    /// metadata does not list.
    pub fn missing_brokers(&self, recovery: &QuorumRecovery) -> SortedSet<NodeId> {
        let all = self.brokers().map(|broker| broker.id).chain(recovery.awaited.iter().copied());
        let is_here = |id: &NodeId| self.broker(*id).is_some_and(|it| it.is_active() && it.is_chronik());
        all.filter(|id| !is_here(id) && !recovery.excluded.contains(id)).collect()
    }

    /// Returns the state with which a recovered quorum begins.
    #[must_use]
    pub fn recovered(&self, margins: Margins, recovery: &QuorumRecovery) -> ClusterState {
        let mut state = ClusterState::default();
        let levels = if self.is_empty() { InitialLevels::default().records() } else { Vec::new() };
        for mut change in levels.into_iter().chain(self.snapshot()) {
            match &mut change.record {
                Record::RegisterController(_) => continue,
                // Drop the notes of shortened retention that an earlier, unconfirmed recovery has left in the copy.
                Record::Config(config) if *config.name == *ShortenedRetention::KEY => continue,
                Record::RegisterBroker(broker) => broker.fenced = true,
                Record::Partition(partition) => reset(partition, margins.partition_epochs),
                _ => {}
            }
            state.apply(&change);
        }
        let cluster = ConfigResource::all_brokers();
        let lowest = self.stored(&cluster).map_or(ProducerId(0), |ProducerIdMin(id)| id);
        let next_producer_id =
            ProducerId(self.next_producer_id().max(lowest).0.saturating_add(margins.producer_ids));
        state.apply(&Change::new(ProducerIdsRecord { next_producer_id, ..Default::default() }));
        state.apply(&store(&cluster, Some(recovery)));
        state
    }
}

fn reset(partition: &mut PartitionRecord, margin: i32) {
    *partition = PartitionRecord {
        leader: NodeId::NONE,
        leader_epoch: LeaderEpoch(partition.leader_epoch.0.saturating_add(margin)),
        partition_epoch: PartitionEpoch(partition.partition_epoch.0.saturating_add(margin)),
        isr: Vec::new(),
        eligible_leader_replicas: None,
        last_known_elr: None,
        unverified_replicas: Vec::new(),
        last_in_sync: Vec::new(),
        leader_recovery_state: 0,
        balancer_reason: None,
        awaits_recovery: true,
        ..std::mem::take(partition)
    };
}

/// Takes a step of the recovery.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AdvanceRecovery {
    /// A broker has logs of these partitions, although it is not among their replicas. It becomes a replica, as if a
    /// reassignment were removing it: it can be elected, and is removed again once the replicas that the metadata had
    /// assigned are all in sync.
    Claim { broker: NodeId, epoch: BrokerEpoch, partitions: SortedSet<PartitionKey> },
    /// The elections no longer wait for these brokers.
    Exclude(SortedSet<NodeId>),
    /// The operator accepts the result.
    Confirm,
}

pub(super) fn decide(
    context: &Context<'_>,
    command: AdvanceRecovery,
) -> Decision<Change, Result<(), CommandError>> {
    match changes(context, command) {
        Ok(changes) => Decision { changes, reply: Ok(()) },
        Err(error) => Decision::reply(Err(error)),
    }
}

fn changes(context: &Context<'_>, command: AdvanceRecovery) -> Result<Vec<Change>, CommandError> {
    let state = context.state;
    let refused = |message: String| Err(CommandError::new(ErrorCode::InvalidRequest, message));
    let Some(mut recovery) = state.recovery() else {
        return refused("The quorum of this cluster was never recovered.".to_owned());
    };
    let mut changes = Vec::new();
    match command {
        AdvanceRecovery::Claim { broker, epoch, partitions } => {
            broker_in_epoch(context, broker, epoch)?;
            return Ok(claim(context, broker, &partitions));
        }
        AdvanceRecovery::Exclude(brokers) => {
            let is_unknown = |id: &&NodeId| state.broker(**id).is_none() && !recovery.awaited.contains(id);
            if let Some(id) = brokers.iter().find(is_unknown) {
                return refused(format!(
                    "Broker {id} is not registered, and the recovery is not waiting for it."
                ));
            }
            recovery.excluded.extend(brokers);
        }
        AdvanceRecovery::Confirm => {
            let is_waiting = state.leaderless().any(|(.., partition)| partition.rare.awaits_recovery);
            if is_waiting && let Some(id) = state.missing_brokers(&recovery).first() {
                return refused(format!(
                    "The elections still wait for broker {id}. Start it, or go on with `chronik cluster review-recovery \
                     --without {id}`."
                ));
            }
            recovery.is_confirmed = true;
            let shortened = state.configs().filter(|(_, own)| own.contains_key(ShortenedRetention::KEY));
            changes.extend(shortened.map(|(resource, _)| store::<ShortenedRetention>(resource, None)));
        }
    }
    changes.push(store(&ConfigResource::all_brokers(), Some(&recovery)));
    Ok(changes)
}

/// While a recovery is unconfirmed, retention does not trust the recovered settings. If this change of settings
/// shortens the retention, returns the record that notes it as an explicit request to delete.
pub(super) fn note_shortened(
    context: &Context<'_>,
    resource: &ConfigResource,
    before: &dyn Lookup,
    after: &dyn Lookup,
) -> Option<Change> {
    // A mirrored topic takes its settings from the source, so a change of them is no operator's request to delete.
    let is_copied = || MirroredTopic::of(before).is_some_and(|of| of.state.is_read_only());
    if !context.state.is_recovering() || is_copied() {
        return None;
    }
    let is_topic = resource.kind == ResourceKind::Topic;
    let shortened = ShortenedRetention::after(is_topic, before, after, &configuration::layers(context))?;
    Some(store(resource, Some(&shortened)))
}

fn claim(context: &Context<'_>, broker: NodeId, partitions: &SortedSet<PartitionKey>) -> Vec<Change> {
    let topic_rules = TopicRules::open(context);
    let found = partitions.iter().filter_map(|key| context.state.find(*key));
    let unlisted = found.filter(|(.., it)| it.rare.awaits_recovery && !it.replicas.contains(&broker));
    let added = unlisted.filter_map(|(topic, index, partition)| {
        let with_broker = |nodes: &[NodeId]| [nodes, &[broker]].concat();
        let removing = with_broker(&partition.rare.removing_replicas);
        Target::of(partition)
            .replicas(with_broker(&partition.replicas), partition.rare.adding_replicas.to_vec(), removing)
            .change(topic.id, index, &topic_rules.of(topic, partition), &|_| false)
    });
    added.collect()
}
