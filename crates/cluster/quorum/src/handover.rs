//! Tells leaders of the elections that the controller plans, so that no record acknowledged with acks=1 is lost.
//!
//! A command that would take a partition from a running leader is set aside. The response to that leader's next heartbeat
//! names the partition. The leader then acknowledges only what its followers have, and reports when they have all that
//! it has acknowledged before. The command is decided, anew, once all its leaders have reported or its time is up.
//!
//! Producers without idempotence wait from the start of a handover until the election, and what piles up meanwhile may be
//! reordered when they send it again. So all leaders of a command start together, when the last one's heartbeat is due.
//!
//! All of this is in memory. Other commands go on meanwhile, and fencing never waits. A leader's hold expires by itself.

use std::time::Duration;

use chronik_metadata::cluster::{Command, Partition, PartitionKey};
use chronik_metadata::records::{Change, Record};
use chronik_types::{BrokerEpoch, ErrorCode, LeaderEpoch, Millis, NodeId, SortedMap, SortedSet};

use super::backlog::Submitted;
use super::control::ActiveController;
use super::{Quorum, State};

/// How long a command waits for its leaders, beyond the time until their next heartbeats.
const DRAIN_MAX: Duration = Duration::from_millis(750);
/// The longest time until a heartbeat that is waited for.
const INTERVAL_MAX: Duration = Duration::from_secs(3);
/// For how long a leader's report counts. Its hold lasts seconds longer.
const READY_FOR: Duration = Duration::from_secs(1);

/// A partition, and the leader that is to give it up.
type Handover = (NodeId, PartitionKey);

/// A broker that hands over. Kafka's do not.
#[derive(Clone, Copy)]
struct Participant {
    epoch: BrokerEpoch,
    /// The time between its heartbeats.
    interval: Duration,
    next_heartbeat: Duration,
}

/// A command that is set aside.
struct Deferred {
    submitted: Submitted,
    /// The handovers that it still waits for.
    missing: SortedSet<Handover>,
    /// When they are to start, in elapsed time.
    start: Duration,
    /// The brokers that were active when it was set aside.
    active: Vec<NodeId>,
}

/// The planned changes of leader.
#[derive(Default)]
pub(super) struct Handovers {
    brokers: SortedMap<NodeId, Participant>,
    deferred: Vec<Deferred>,
    /// In which epoch, and when, leaders have reported that they are ready.
    ready: SortedMap<Handover, (LeaderEpoch, Duration)>,
}

impl Handovers {
    pub(super) fn is_empty(&self) -> bool {
        self.deferred.is_empty()
    }

    pub(super) fn refuse(&mut self, code: ErrorCode) {
        self.deferred.drain(..).for_each(|deferred| deferred.submitted.pending.refuse(code));
    }
}

impl ActiveController {
    fn active_brokers(&self) -> Vec<NodeId> {
        self.state().brokers().filter(|broker| broker.is_active()).map(|broker| broker.id).collect()
    }

    /// Returns the handovers that `command` needs and that are not ready, and how long they may take.
    fn missing_handovers(
        &self,
        command: &Command,
        at: Millis,
        now: Duration,
    ) -> (SortedSet<Handover>, Duration) {
        let is_planned = matches!(
            command,
            Command::ElectLeaders(_)
                | Command::BalanceLeaders(_)
                | Command::Balance(_)
                | Command::AlterPartitionReassignments(_)
                | Command::UnregisterBroker(_)
        );
        if !is_planned || self.handovers.brokers.is_empty() {
            return (SortedSet::new(), Duration::ZERO);
        }
        let mut longest = Duration::ZERO;
        let changes = self.leader.preview(at, command.clone());
        let missing = changes.iter().filter_map(|change| {
            let Change { record: Record::PartitionChange(record), .. } = change else { return None };
            let key = (record.topic_id, record.partition_id);
            let &Partition { leader, leader_epoch, .. } = self.state().find(key)?.2;
            let Participant { epoch, interval, .. } = *self.handovers.brokers.get(&leader)?;
            let is_ready = self
                .handovers
                .ready
                .get(&(leader, key))
                .is_some_and(|(epoch, at)| *epoch == leader_epoch && now < *at + READY_FOR);
            let is_moved = record.leader.0 >= 0 && record.leader != leader;
            if !is_moved || is_ready || self.state().broker(leader)?.epoch != epoch {
                return None;
            }
            longest = longest.max(interval);
            Some((leader, key))
        });
        (missing.collect(), longest.min(INTERVAL_MAX) + DRAIN_MAX)
    }
}

impl Quorum {
    /// Sets a command aside if it needs handovers and its time is not up. Otherwise returns it.
    pub(super) fn defer(
        &self,
        controlling: &mut ActiveController,
        mut submitted: Submitted,
    ) -> Option<Submitted> {
        let now = self.env.elapsed();
        if submitted.decide_by.is_some_and(|deadline| now >= deadline) {
            return Some(submitted);
        }
        let (missing, limit) = controlling.missing_handovers(&submitted.command, self.env.now(), now);
        if missing.is_empty() {
            return Some(submitted);
        }
        if submitted.decide_by.is_none() {
            submitted.decide_by = Some(now + limit);
            self.later(limit, Quorum::resume_deferred);
        }
        let leaders = missing.iter().filter_map(|(leader, _)| controlling.handovers.brokers.get(leader));
        let last_told = leaders.map(|leader| leader.next_heartbeat).max();
        let latest = submitted.decide_by.map(|deadline| deadline.saturating_sub(DRAIN_MAX));
        let start = last_told.min(latest).unwrap_or(now);
        let active = controlling.active_brokers();
        controlling.handovers.deferred.push(Deferred { submitted, missing, start, active });
        None
    }

    /// Submits the commands whose leaders are ready or replaced, or whose time is up.
    fn resume_deferred(&self, state: &mut State) {
        let now = self.env.elapsed();
        let Some(controlling) = &mut state.controlling else { return };
        let mut deferred = std::mem::take(&mut controlling.handovers.deferred);
        // The balancer begins nothing just after a broker has left or returned. It plans again instead.
        let is_overtaken = |it: &mut Deferred| {
            matches!(it.submitted.command, Command::Balance(_)) && it.active != controlling.active_brokers()
        };
        for overtaken in deferred.extract_if(.., is_overtaken) {
            overtaken.submitted.pending.refuse(ErrorCode::OperationNotAttempted);
        }
        let leads = |(leader, key): &Handover| {
            controlling.state().find(*key).is_some_and(|it| it.2.leader == *leader)
        };
        // A leader that has been replaced meanwhile will never report, and its successor needs the whole time.
        for outdated in deferred.iter_mut().filter(|it| !it.missing.iter().all(leads)) {
            outdated.missing.clear();
            outdated.submitted.decide_by = None;
        }
        let is_due = |Deferred { submitted, missing, .. }: &mut Deferred| {
            missing.is_empty() || submitted.decide_by.is_none_or(|deadline| now >= deadline)
        };
        let due: Vec<_> = deferred.extract_if(.., is_due).collect();
        controlling.handovers.deferred = deferred;
        for Deferred { mut submitted, missing, .. } in due {
            let has_untold_leader = |controlling: &ActiveController| {
                !controlling.missing_handovers(&submitted.command, self.env.now(), now).0.is_subset(&missing)
            };
            let is_late = submitted.decide_by.is_some_and(|deadline| now + DRAIN_MAX / 2 >= deadline);
            if is_late && !submitted.is_prolonged && state.controlling.as_ref().is_some_and(has_untold_leader)
            {
                (submitted.decide_by, submitted.is_prolonged) = (None, true);
            } else if let Some((leader, _)) = missing.first() {
                tracing::info!(
                    %leader, partitions = missing.len(),
                    "leaders change before the followers have caught up: records acknowledged with acks=1 may be lost"
                );
            }
            self.submit(state, submitted);
        }
    }

    /// Takes the part of a heartbeat that is about handovers: the time until the next one, and the partitions that are
    /// `ready`. Returns the partitions that the broker is to hand over, and the time until it is to start.
    pub fn exchange_handovers(
        &self,
        (id, epoch): (NodeId, BrokerEpoch),
        interval: Duration,
        ready: &[(PartitionKey, LeaderEpoch)],
    ) -> (Vec<PartitionKey>, Duration) {
        let now = self.env.elapsed();
        let mut state = self.lock();
        let is_registered =
            |it: &&mut ActiveController| it.state().broker(id).is_some_and(|it| it.epoch == epoch);
        let Some(ActiveController { handovers, .. }) = state.controlling.as_mut().filter(is_registered)
        else {
            return (Vec::new(), Duration::ZERO);
        };
        handovers.brokers.insert(id, Participant { epoch, interval, next_heartbeat: now + interval });
        handovers.ready.retain(|_, (_, at)| now < *at + READY_FOR);
        if handovers.is_empty() {
            return (Vec::new(), Duration::ZERO);
        }
        for Deferred { missing, .. } in &mut handovers.deferred {
            let done = ready.iter().filter(|(key, _)| missing.remove(&(id, *key)));
            handovers.ready.extend(done.map(|(key, epoch)| ((id, *key), (*epoch, now))));
        }
        self.resume_deferred(&mut state);
        let deferred = state.controlling.iter().flat_map(|controlling| &controlling.handovers.deferred);
        let handovers = deferred.flat_map(|it| it.missing.iter().map(|handover| (handover, it.start)));
        let own = handovers.filter(|((leader, _), _)| *leader == id);
        let start = own.clone().map(|(_, start)| start).min().unwrap_or(now);
        let announced: SortedSet<PartitionKey> = own.map(|((_, key), _)| *key).collect();
        self.settle(state);
        (announced.into_iter().collect(), start.saturating_sub(now))
    }
}
