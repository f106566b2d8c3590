//! Carries out a plan, a few steps at a time, and watches the copies that are under way.

use std::collections::VecDeque;
use std::time::Duration;

use chronik_calls::balance::{Load, Move};
use chronik_metadata::cluster::{
    Balance, BalanceAction, BalanceRules, BalanceStep, ClusterState, Nodes, Partition, PartitionKey, Swap,
    Topic,
};
use chronik_metadata::planner::Reason;
use chronik_runtime::metrics::{Counter, Gauge};
use chronik_types::{Name, NodeId, SortedMap};

use super::disks::is_offline;

/// The most bytes of replicas that a broker sends or receives at a time. A larger replica is copied alone.
const COPIES_BYTES_MAX: u64 = 64 << 20;
/// Every copy counts as at least this size, which limits the number of concurrent copies.
const COPY_BYTES_MIN: u64 = COPIES_BYTES_MAX / 8;
/// The most planned moves that one round looks at, and the most steps that it takes.
const LOOKAHEAD: usize = 1000;
const STEPS_MAX: usize = 100;
/// A copy is stuck if it has not grown for one load window, or for this long if the window is shorter.
const STUCK_MIN: Duration = Duration::from_secs(10);
/// After a move has failed, plans avoid its partition or its target broker for this many load windows.
const BACKOFF_WINDOWS: u32 = 3;

chronik_runtime::metrics! {
    /// What automatic balancing has done while this node was the active controller.
    #[derive(Default)]
    pub(crate) struct BalanceMetrics {
        leaderships: Counter = "chronik_balance_leaderships_moved_total", "Leaderships that were moved automatically";
        replicas: Counter = "chronik_balance_replicas_moved_total", "Replicas that were moved or made again automatically";
        cancelled: Counter = "chronik_balance_moves_cancelled_total", "Automatic moves that did not complete";
        pub(super) moves: Gauge = "chronik_balance_moves", "Automatic moves that are planned or under way";
        pub(super) is_waiting: Gauge = "chronik_balance_waiting", "1 while automatic balancing may begin no move";
        pub(super) is_blocked: Gauge = "chronik_balance_blocked", "1 while lost replicas or a full disk cannot be repaired";
    }
}

/// The planned move of one partition.
pub(super) struct Planned {
    pub(super) key: PartitionKey,
    /// The replicas that the partition is expected to have now. If it has others, someone else has reassigned it.
    pub(super) from: Nodes,
    pub(super) to: Nodes,
    /// The size of one replica.
    pub(super) bytes: u64,
    pub(super) cause: Reason,
    /// The reason as text, which goes into the move's metadata records.
    pub(super) reason: Name,
}

impl Planned {
    /// Returns the move's next step. If the future leader is already in sync, the leadership moves first, so that it
    /// moves only once.
    fn next(&self, rules: &BalanceRules<'_>, topic: &Topic, partition: &Partition) -> Option<BalanceAction> {
        let leader = *self.to.first()?;
        if partition.isr.contains(&leader) && (partition.leader != leader || partition.replicas[0] != leader)
        {
            return Some(BalanceAction::Lead(leader));
        }
        let leaving = self.from.iter().filter(|id| !self.to.contains(id));
        let coming = || self.to.iter().filter(|id| !self.from.contains(id));
        let swaps = leaving.flat_map(|&from| coming().map(move |&to| Swap { from, to }));
        swaps.min_by_key(|swap| rules.check_swap(topic, partition, *swap).is_err()).map(BalanceAction::Swap)
    }
}

/// A replica that is being copied.
struct Copying {
    swap: Swap,
    bytes: u64,
    /// The largest size that the new replica has reported, and when.
    copied: u64,
    grown_at: Duration,
}

/// Whether `broker` has room for `bytes` more. They must be below its `room_bytes`, and either leave a tenth of its
/// disk free or take at most a tenth of the free space. A broker without a load report counts as having room.
fn has_room(load: &Load, broker: NodeId, bytes: u64) -> bool {
    load.brokers.get(&broker).is_none_or(|disks| {
        let spare = disks.free_bytes.saturating_sub(disks.total_bytes / 10);
        bytes < disks.room_bytes && bytes <= spare.max(disks.free_bytes / 10)
    })
}

/// The bytes that each broker is copying, as a leader or as a target.
#[derive(Default)]
struct InFlight(SortedMap<NodeId, u64>);

impl InFlight {
    fn add(&mut self, brokers: [NodeId; 2], bytes: u64) {
        for id in brokers {
            *self.0.entry(id).or_default() += bytes.clamp(COPY_BYTES_MIN, COPIES_BYTES_MAX);
        }
    }

    fn admits(&self, brokers: [NodeId; 2], bytes: u64) -> bool {
        let room = COPIES_BYTES_MAX.saturating_sub(bytes.max(COPY_BYTES_MIN));
        brokers.iter().filter_map(|id| self.0.get(id)).all(|sum| *sum <= room)
    }
}

/// The partitions that plans must not move and the brokers that must get no replicas, each with the backoff's end time.
#[derive(Clone, Default)]
pub(super) struct Backoffs {
    pub(super) partitions: SortedMap<PartitionKey, Duration>,
    pub(super) targets: SortedMap<NodeId, Duration>,
}

impl Backoffs {
    /// Removes the backoffs that have expired. Returns whether there were any.
    pub(super) fn expire(&mut self, now: Duration) -> bool {
        let partitions = self.partitions.extract_if(.., |_, until| *until <= now).count();
        partitions + self.targets.extract_if(.., |_, until| *until <= now).count() > 0
    }
}

/// The automatic moves that are planned or under way.
#[derive(Default)]
pub(super) struct Moves {
    /// The unfinished moves of the plan. A move stays here until its last step has ended.
    pub(super) planned: VecDeque<Planned>,
    copying: SortedMap<PartitionKey, Copying>,
    pub(super) backoffs: Backoffs,
}

impl Moves {
    /// Takes over the replica copies that former controllers started. Each counts as large until its leader reports the
    /// size.
    pub(super) fn inherit(state: &ClusterState, now: Duration) -> Moves {
        let copying = state.reassigning().filter_map(|(topic, index, partition)| {
            let swap = partition.automatic_swap()?;
            Some(((topic.id, index), Copying { swap, bytes: COPIES_BYTES_MAX, copied: 0, grown_at: now }))
        });
        Moves { copying: copying.collect(), ..Moves::default() }
    }

    /// Returns the number of moves that are planned or under way.
    pub(super) fn count(&self) -> usize {
        self.planned.len().max(self.copying.len())
    }

    pub(super) fn copying_count(&self) -> usize {
        self.copying.len()
    }

    /// Drops the rest of the plan. Returns the bytes that its moves for load balancing had yet to copy.
    pub(super) fn drop_planned(&mut self) -> u64 {
        let for_load = self.planned.drain(..).filter(|it| it.cause.shifted_load().is_some());
        for_load.map(|it| it.bytes * it.to.iter().filter(|id| !it.from.contains(id)).count() as u64).sum()
    }

    pub(super) fn describe(&self, state: &ClusterState) -> Vec<Move> {
        let moves = self.copying.keys().filter_map(|key| {
            let (topic, index, partition) = state.find(*key)?;
            let Swap { from, to } = partition.automatic_swap()?;
            let reason = partition.rare.balancer_reason.as_deref()?.to_owned();
            Some(Move { topic: topic.name.to_string(), partition: index, from, to, reason })
        });
        moves.collect()
    }

    /// Records the size that a broker reports for a replica. The leader's size is the total to copy, and the target's
    /// size is the progress.
    pub(super) fn note_size(
        &mut self,
        state: &ClusterState,
        (broker, key): (NodeId, PartitionKey),
        bytes: u64,
        now: Duration,
    ) {
        let Some(copy) = self.copying.get_mut(&key) else { return };
        if state.find(key).is_some_and(|(_, _, partition)| partition.leader == broker) {
            copy.bytes = bytes;
        } else if copy.swap.to == broker && bytes > copy.copied {
            copy.copied = bytes;
            copy.grown_at = now;
        }
    }

    /// Forgets the copies that have ended. Returns steps that cancel the copies that are stuck or no longer allowed.
    pub(super) fn review(
        &mut self,
        rules: &BalanceRules<'_>,
        load: &Load,
        metrics: &BalanceMetrics,
        now: Duration,
    ) -> Balance {
        let stuck_after = rules.config.window.max(STUCK_MIN);
        let until = now + stuck_after * BACKOFF_WINDOWS;
        let mut steps = SortedMap::new();
        self.copying.retain(|key, &mut Copying { swap, bytes, copied, grown_at }| {
            let Some((topic, index, partition)) = rules.state.find(*key) else { return false };
            if partition.automatic_swap() != Some(swap) {
                if partition.replicas.contains(&swap.to) && !partition.replicas.contains(&swap.from) {
                    tracing::info!(topic = %topic.name, %index, from = %swap.from, to = %swap.to, "a replica has moved");
                    metrics.replicas.inc();
                } else {
                    // An operator has cancelled the move, or replaced it with another reassignment.
                    metrics.cancelled.inc();
                    self.backoffs.partitions.insert(*key, until);
                }
                return false;
            }
            let reason = match rules.check_swap(topic, partition, swap) {
                Err(objection) => objection.to_string(),
                Ok(()) if !has_room(load, swap.to, bytes.saturating_sub(copied)) => {
                    self.backoffs.targets.insert(swap.to, until);
                    format!("the disk of broker {} has no room for the rest of the copy", swap.to)
                }
                Ok(()) if is_offline(rules.state, partition, swap.to) => {
                    self.backoffs.targets.insert(swap.to, until);
                    format!("the copy on broker {} is offline", swap.to)
                }
                Ok(()) if now < grown_at + stuck_after => return true,
                Ok(()) => {
                    // Try another target first. If the copy fails there too, the partition may be at fault.
                    if !self.backoffs.targets.is_empty() {
                        self.backoffs.partitions.insert(*key, until + stuck_after);
                    }
                    self.backoffs.targets.insert(swap.to, until);
                    self.planned.clear();
                    format!("the copy on broker {} has not grown for {} s", swap.to, stuck_after.as_secs())
                }
            };
            steps.insert(*key, BalanceStep { action: BalanceAction::Cancel, reason: reason.into() });
            true
        });
        Balance(steps)
    }

    /// Returns the next steps of the plan. Each step briefly interrupts its partition's clients, so a round is limited
    /// to one step per hundred partitions of the cluster, but may always take one. Steps that replace out-of-sync
    /// replicas are limited only by [`STEPS_MAX`].
    pub(super) fn advance(&mut self, rules: &BalanceRules<'_>, load: &Load, now: Duration) -> Balance {
        let mut all = InFlight::default();
        // A missing replica does not wait for moves that only improve the balance.
        let mut urgent = InFlight::default();
        for (key, Copying { swap, bytes, .. }) in &self.copying {
            let Some((_, _, partition)) = rules.state.find(*key) else { continue };
            all.add([partition.leader, swap.to], *bytes);
            if !partition.isr.contains(&swap.from) {
                urgent.add([partition.leader, swap.to], *bytes);
            }
        }
        let pace = (rules.state.partition_count() / 100).clamp(1, STEPS_MAX);
        let mut steps = SortedMap::new();
        let mut first: Vec<_> = self.planned.drain(..self.planned.len().min(LOOKAHEAD)).collect();
        first.retain(|planned| {
            let Some((topic, _, partition)) = rules.state.find(planned.key) else { return false };
            if matches!(planned.cause, Reason::Offline { broker } if !is_offline(rules.state, partition, broker)) {
                return false;
            }
            let is_urgent =
                planned.from.iter().any(|id| !planned.to.contains(id) && !partition.isr.contains(id));
            if self.copying.contains_key(&planned.key)
                || steps.len() >= if is_urgent { STEPS_MAX } else { pace }
            {
                return true;
            }
            if partition.replicas != planned.from {
                return false;
            }
            let Some(action) = planned.next(rules, topic, partition) else { return false };
            if let BalanceAction::Swap(Swap { to, .. }) = action {
                let is_relief = matches!(planned.cause, Reason::FillingDisk { .. });
                if !is_urgent && !is_relief && partition.isr.len() < partition.replicas.len() {
                    return false;
                }
                let brokers = [partition.leader, to];
                let in_flight = if is_urgent { &urgent } else { &all };
                if !in_flight.admits(brokers, planned.bytes) {
                    return true;
                }
                if !has_room(load, to, planned.bytes) {
                    self.backoffs.targets.insert(to, now + rules.config.window * BACKOFF_WINDOWS);
                    return false;
                }
                all.add(brokers, planned.bytes);
                urgent.add(brokers, planned.bytes);
            }
            steps.insert(planned.key, BalanceStep { action, reason: planned.reason.clone() });
            true
        });
        for planned in first.into_iter().rev() {
            self.planned.push_front(planned);
        }
        Balance(steps)
    }

    /// Records which of `steps` the controller has carried out. `rules` holds the cluster state after its decision.
    pub(super) fn conclude(
        &mut self,
        rules: &BalanceRules<'_>,
        steps: Balance,
        metrics: &BalanceMetrics,
        now: Duration,
    ) {
        for (key, BalanceStep { action, reason }) in steps.0 {
            let Some((topic, index, partition)) = rules.state.find(key) else { continue };
            let topic = &topic.name;
            let at = self.planned.iter().take(LOOKAHEAD).position(|planned| planned.key == key);
            match (action, at) {
                (BalanceAction::Lead(to), Some(at))
                    if partition.leader == to && partition.replicas[0] == to =>
                {
                    tracing::info!(%topic, %index, %to, %reason, "moving a leadership");
                    metrics.leaderships.inc();
                    self.planned[at].from = partition.replicas.clone();
                }
                (BalanceAction::Swap(swap), Some(at)) if partition.automatic_swap() == Some(swap) => {
                    tracing::info!(%topic, %index, from = %swap.from, to = %swap.to, %reason, "moving a replica");
                    let planned = &mut self.planned[at];
                    planned.from = partition.replicas.iter().copied().filter(|id| *id != swap.from).collect();
                    self.copying
                        .insert(key, Copying { swap, bytes: planned.bytes, copied: 0, grown_at: now });
                }
                (BalanceAction::Cancel, _) if !partition.is_reassigning() => {
                    tracing::warn!(%topic, %index, %reason, "the move of a replica was cancelled");
                    metrics.cancelled.inc();
                    self.copying.remove(&key);
                }
                (_, Some(at)) => {
                    self.planned.remove(at);
                    self.backoffs.partitions.insert(key, now + rules.config.window * BACKOFF_WINDOWS);
                }
                (_, None) => {}
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use chronik_metadata::records::{Change, PartitionRecord, TopicRecord};
    use chronik_types::{PartitionIndex, TopicId};

    use super::*;

    #[test]
    fn an_inherited_copy_is_as_large_as_its_leader_reports() {
        let key @ (topic_id, _) = (TopicId(uuid::Uuid::from_u128(7)), PartitionIndex(0));
        let [leader, from, to] = [1, 2, 3].map(NodeId);
        let mut state = ClusterState::default();
        state.apply(&Change::new(TopicRecord { name: "t".into(), topic_id, ..Default::default() }));
        let replicas = vec![leader, from, to];
        let isr = vec![leader, from];
        state.apply(&Change::new(PartitionRecord {
            topic_id,
            partition_id: key.1,
            leader,
            replicas,
            isr,
            ..Default::default()
        }));
        let now = Duration::ZERO;
        let copy = Copying { swap: Swap { from, to }, bytes: COPIES_BYTES_MAX, copied: 0, grown_at: now };
        let mut moves = Moves::default();
        moves.copying.insert(key, copy);
        for (broker, bytes) in [(leader, 1 << 30), (from, 5), (to, 1 << 28)] {
            moves.note_size(&state, (broker, key), bytes, now);
        }
        assert_eq!(moves.copying.get(&key).map(|copy| (copy.bytes, copy.copied)), Some((1 << 30, 1 << 28)));
    }
}
