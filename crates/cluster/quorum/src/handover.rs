//! Handovers: the controller warns a partition's leader before a planned election, so that no record acknowledged with
//! acks=1 is lost.
//!
//! A command that would take a partition from a running leader is deferred. The response to that leader's next
//! heartbeat lists the partition. From then on the leader acknowledges only records that its followers have, and it
//! reports "ready" once they also have everything that it acknowledged before. The command is decided, on the state at
//! that time, once all of its leaders are ready or its deadline has passed.
//!
//! Producers without idempotence are held up from the start of a handover until the election, and the requests that
//! pile up meanwhile may be reordered when they are retried. To keep that time short, all leaders of a command start
//! their handovers together, when the last of their heartbeats is due.
//!
//! This state is only in memory. Other commands are not blocked, and fencing never waits for a handover. If no election
//! follows, the leader ends its handover after a timeout.

use std::time::Duration;

use chronik_metadata::cluster::{Command, Partition, PartitionKey};
use chronik_metadata::records::{Change, Record};
use chronik_types::{BrokerEpoch, ErrorCode, LeaderEpoch, Millis, NodeId, SortedMap, SortedSet};

use super::backlog::Submitted;
use super::control::ActiveController;
use super::{MemberState, Quorum};

/// How long a command waits for its leaders, beyond the time until their next heartbeats.
const DRAIN_MAX: Duration = Duration::from_millis(750);
/// The longest heartbeat interval that a command waits for.
const INTERVAL_MAX: Duration = Duration::from_secs(3);
/// How long a leader's "ready" report stays valid. The leader keeps its handover going for several seconds longer.
const READY_FOR: Duration = Duration::from_secs(1);

/// A partition, and the leader that is to give it up.
type Handover = (NodeId, PartitionKey);

/// A broker that takes part in handovers. Kafka's brokers do not.
#[derive(Clone, Copy)]
struct Participant {
    epoch: BrokerEpoch,
    /// The time between its heartbeats.
    interval: Duration,
    next_heartbeat: Duration,
}

/// A command that waits for handovers.
struct Deferred {
    submitted: Submitted,
    /// The handovers that it still waits for.
    missing: SortedSet<Handover>,
    /// The monotonic time at which the leaders are to start the handovers.
    start: Duration,
}

/// The planned changes of leader.
#[derive(Default)]
pub(super) struct Handovers {
    brokers: SortedMap<NodeId, Participant>,
    deferred: Vec<Deferred>,
    /// The handovers that leaders have reported as ready, each with the leader epoch and the time of the report.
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
    fn active_brokers(&self) -> Vec<BrokerEpoch> {
        self.state().brokers().filter(|broker| broker.is_active()).map(|broker| broker.epoch).collect()
    }

    /// Whether a broker has left, returned or restarted while the balancer's steps waited. The balancer starts no move
    /// just after that, so the steps are refused, and it plans again.
    fn is_overtaken(&self, submitted: &Submitted) -> bool {
        submitted.planned_with.as_ref().is_some_and(|active| *active != self.active_brokers())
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
    /// Defers a command if it needs handovers and its deadline has not passed. Otherwise returns it, to be decided now.
    pub(super) fn defer(
        &self,
        controlling: &mut ActiveController,
        mut submitted: Submitted,
    ) -> Option<Submitted> {
        if controlling.is_overtaken(&submitted) {
            submitted.pending.refuse(ErrorCode::OperationNotAttempted);
            return None;
        }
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
        if matches!(submitted.command, Command::Balance(_)) {
            submitted.planned_with = Some(controlling.active_brokers());
        }
        controlling.handovers.deferred.push(Deferred { submitted, missing, start });
        None
    }

    /// Submits the commands whose leaders are ready or replaced, or whose time is up.
    fn resume_deferred(&self, state: &mut MemberState) {
        let now = self.env.elapsed();
        let Some(controlling) = &mut state.controlling else { return };
        let mut deferred = std::mem::take(&mut controlling.handovers.deferred);
        for overtaken in deferred.extract_if(.., |it| controlling.is_overtaken(&it.submitted)) {
            overtaken.submitted.pending.refuse(ErrorCode::OperationNotAttempted);
        }
        let leads = |(leader, key): &Handover| {
            controlling.state().find(*key).is_some_and(|it| it.2.leader == *leader)
        };
        // A leader that has been replaced meanwhile will never report. Submit the command again with a fresh deadline,
        // because the new leader needs the full time for its handover.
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

    /// Processes the handover fields of a heartbeat: the `interval` until the next one, and the partitions that are
    /// `ready`. Returns the partitions that the broker must hand over, and how long it should wait before it starts.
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
