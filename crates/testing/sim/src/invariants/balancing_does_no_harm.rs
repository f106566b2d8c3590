//! Automatic balancing does no harm (docs/design/balancer.md). Each committed record that the balancer wrote is checked
//! against the state before it:
//!
//! - The record does not reduce the replicas, the ISR or the number of their racks, and the partition keeps a leader.
//! - It touches no excluded topic and no operator's reassignment, and gives no replica to a cordoned broker.
//! - It starts a move only in the mode `auto`, and only if no broker has recently stopped or returned. No whole rack
//!   may be down, and at most one broker or a quarter of the brokers. A broker does not count as down if it is
//!   unregistered, or has no replica left that the balancer could move.
//!
//! If a setting is not in the metadata log, the check accepts the value from any node's config file.

use std::time::Duration;

use anyhow::{Result, ensure};
use chronik_config::{Scope, find, matches_pattern};
use chronik_metadata::cluster::{ClusterState, ConfigResource, Partition, PartitionKey};
use chronik_metadata::records::{Change, PartitionChangeRecord, Record};
use chronik_sim_operator::Balanced;
use chronik_types::{Millis, NodeId, SortedMap, SortedSet};

use super::Violation;

/// When a record was committed, and when it was decided by the controller's clock. Commits may lag and clocks may jump,
/// so the time between two records is the longer of the two differences.
#[derive(Clone, Copy)]
pub(super) struct Moment {
    pub(super) committed: Duration,
    pub(super) decided: Millis,
}

impl Moment {
    fn ms_since(self, earlier: Moment) -> i64 {
        const JITTER_MS: i64 = 200;
        let committed = self.committed.saturating_sub(earlier.committed).as_millis() as i64;
        committed.max(self.decided.0 - earlier.decided.0) + JITTER_MS
    }
}

/// The committed state, and what automatic balancing has done to it.
#[derive(Default)]
pub struct Balancing {
    pub state: ClusterState,
    pub counts: Balanced,
    /// The files that nodes were started with.
    pub files: SortedSet<SortedMap<String, String>>,
    /// Whether each broker is active, and when that last changed.
    brokers: SortedMap<NodeId, (bool, Moment)>,
    /// The partitions whose reassignments are automatic.
    own: SortedSet<PartitionKey>,
}

impl Balancing {
    pub(super) fn check(&mut self, change: &Change, now: Moment) -> Result<(), Violation> {
        if let Record::PartitionChange(record) = &change.record
            && let key = (record.topic_id, record.partition_id)
            && (record.balancer_reason.is_some() || self.own.contains(&key))
        {
            let before = self.state.clone();
            self.state.apply(change);
            let judged = self.judge(&before, record, now);
            return judged.map_err(|error| Violation::new("no harm", format!("{error}: {record:?}")));
        }
        self.state.apply(change);
        if change.partition().is_none() {
            let ids = self.brokers.keys().copied().chain(self.state.brokers().map(|broker| broker.id));
            for id in ids.collect::<SortedSet<_>>() {
                let is_active =
                    self.state.broker(id).is_some_and(|it| !it.fenced && !it.in_controlled_shutdown);
                if self.brokers.get(&id).is_none_or(|(was, _)| *was != is_active) {
                    self.brokers.insert(id, (is_active, now));
                }
            }
        }
        Ok(())
    }

    fn judge(&mut self, state: &ClusterState, record: &PartitionChangeRecord, now: Moment) -> Result<()> {
        let key = (record.topic_id, record.partition_id);
        let (topic, _, before) = state.find(key).expect("the record was applied");
        let after = self.state.find(key).expect("the record was applied").2.clone();
        if record.balancer_reason.is_none() {
            return self.judge_progress(key, before, &after, record.replicas.is_some());
        }
        ensure!(before.isr.iter().all(|id| after.isr.contains(id)), "a replica leaves the ISR of {before:?}");
        ensure!(
            !before.has_leader() || before.isr.contains(&after.leader),
            "{before:?} gets no clean leader"
        );
        let [old, new] =
            [without(before, &before.rare.adding_replicas), without(&after, &after.rare.removing_replicas)];
        ensure!(old.len() == new.len(), "the replication factor of {before:?} changes");
        ensure!(self.racks(&new) >= self.racks(&old), "{before:?} loses a rack");
        if before.is_reassigning() {
            ensure!(self.own.remove(&key), "an operator's reassignment is touched");
            ensure!(old == new && !after.is_reassigning(), "{before:?} is not cancelled cleanly");
            self.counts.cancelled += 1;
            return Ok(());
        }
        ensure!(self.values("chronik.balance").contains(&"auto"), "the mode is not auto");
        let excludes =
            |patterns: &&str| patterns.split(',').any(|it| matches_pattern(it.trim(), &topic.name));
        ensure!(!self.values("chronik.balance.exclude").iter().all(excludes), "{} is excluded", topic.name);
        for id in new.difference(&old) {
            ensure!(
                state.broker(*id).is_some_and(|it| it.is_active() && !it.is_cordoned()),
                "{id} takes nothing"
            );
        }
        self.own.extend(after.is_reassigning().then_some(key));
        self.counts.leaderships += u64::from(old == new);
        self.judge_brokers(now)
    }

    /// Checks a change that the balancer did not write, to a partition that the balancer is moving.
    fn judge_progress(
        &mut self,
        key: PartitionKey,
        before: &Partition,
        after: &Partition,
        ends: bool,
    ) -> Result<()> {
        let added = &before.rare.adding_replicas;
        ensure!(
            !(after.recovering && added.contains(&after.leader)),
            "the unfinished copy of {before:?} leads"
        );
        if !(ends && self.own.remove(&key) && added.iter().all(|id| after.isr.contains(id))) {
            return Ok(());
        }
        let [old, new] = [before, after].map(|it| it.isr.iter().copied().collect::<SortedSet<_>>());
        ensure!(new.len() >= old.len(), "fewer replicas of {before:?} are in sync");
        ensure!(self.racks(&new) >= self.racks(&old), "the in-sync replicas of {before:?} lose a rack");
        let is_healed = before.rare.removing_replicas.iter().any(|id| !self.brokers[id].0);
        *if is_healed { &mut self.counts.healed } else { &mut self.counts.replicas } += 1;
        Ok(())
    }

    fn judge_brokers(&self, now: Moment) -> Result<()> {
        let least_ms =
            |key| self.values(key).iter().filter_map(|it| it.parse::<i64>().ok()).min().unwrap_or(0);
        let delay_ms = least_ms("chronik.balance.heal.delay.ms");
        let calm_ms = least_ms("chronik.balance.window.ms").min(delay_ms);
        let mut up = SortedSet::new();
        let mut down = SortedSet::new();
        for (&id, &(is_active, since)) in &self.brokers {
            let ms = now.ms_since(since);
            if is_active {
                ensure!(ms >= calm_ms, "broker {id} has returned only {ms} ms ago");
                up.insert(id);
            } else if self.state.partitions_of(id).next().is_some() {
                ensure!(ms >= delay_ms, "broker {id} has been down for only {ms} ms");
                down.extend(self.awaits_healing(id).then_some(id));
            }
        }
        ensure!(down.len() <= 1 || 3 * down.len() <= up.len(), "the brokers {down:?} are down");
        ensure!(
            self.racks(&up) == self.racks(&up.union(&down).copied().collect()),
            "a whole rack is down with {down:?}"
        );
        Ok(())
    }

    fn awaits_healing(&self, id: NodeId) -> bool {
        const MIN_ISR: &str = "min.insync.replicas";
        let patterns = self.values("chronik.balance.exclude").join(",");
        self.state.broker(id).is_some()
            && self.state.partitions_of(id).any(|(topic, _, partition)| {
                let own = self
                    .state
                    .config(&ConfigResource::topic(topic.name.clone()))
                    .and_then(|all| all.get(MIN_ISR));
                let minima = own.map_or_else(|| self.values(MIN_ISR), |own| vec![&**own]);
                partition.has_leader()
                    && !patterns.split(',').any(|it| matches_pattern(it.trim(), &topic.name))
                    && minima
                        .iter()
                        .filter_map(|it| it.parse::<usize>().ok())
                        .all(|min| min <= partition.replicas.len())
            })
    }

    fn racks(&self, brokers: &SortedSet<NodeId>) -> usize {
        brokers.iter().filter_map(|id| self.state.broker(*id)?.rack.clone()).collect::<SortedSet<_>>().len()
    }

    /// Returns the values that a setting may have on the controller.
    fn values(&self, key: &str) -> Vec<&str> {
        if let Some(value) = self.state.config(&ConfigResource::all_brokers()).and_then(|all| all.get(key)) {
            return vec![value];
        }
        let default = find(Scope::Broker, key).and_then(|key| key.default);
        self.files.iter().filter_map(|file| file.get(key).map(String::as_str).or(default)).collect()
    }
}

fn without(partition: &Partition, some: &[NodeId]) -> SortedSet<NodeId> {
    partition.replicas.iter().copied().filter(|id| !some.contains(id)).collect()
}
