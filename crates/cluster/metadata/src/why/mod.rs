//! Reconstructs a partition's leadership history from the metadata log (`chronik cluster why TOPIC-PARTITION`).
//!
//! Only automatic balancing records its reasons. But a broker event that changed a partition (fencing, registration,
//! controlled shutdown, unregistration) is in the same batch as the change, or in the same run of full batches if it
//! took several steps. A change without such an event came from an ISR proposal, an election, a reassignment or a
//! directory assignment, and the change itself shows which. The history starts at the snapshot, if the log has one.

mod cause;

use chronik_types::{LeaderEpoch, Millis, NodeId, Offset, PartitionIndex, TopicId};

use crate::cluster::{Partition, STEP_PARTITIONS};
use crate::records::{BrokerRegistrationChangeRecord, Change, Name, Record};

pub use cause::{BrokerEvent, Cause};

/// The position of a change in the metadata log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Place {
    /// The record's offset.
    pub offset: Offset,
    /// The base offset of the record's batch.
    pub batch: Offset,
    /// The epoch of the controller that wrote the record.
    pub epoch: LeaderEpoch,
    /// When the record was written.
    pub timestamp: Millis,
}

/// One change of the partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// The record's position; for a snapshot, that of the last record that the snapshot covers.
    pub place: Place,
    /// The cause of the change.
    pub cause: Cause,
    /// The reason that automatic balancing recorded, if it made this change.
    pub balancer_reason: Option<Name>,
    /// The partition before; `None` if there was none.
    pub before: Option<Partition>,
    /// The partition after; `None` if it is gone.
    pub after: Option<Partition>,
}

impl Step {
    /// Describes the cause.
    pub fn explanation(&self) -> String {
        match (&self.balancer_reason, self.cause) {
            (None, cause) => cause.to_string(),
            (Some(reason), cause) => format!("{cause} automatically: {reason}"),
        }
    }

    /// Whether this step changed the leader, including to or from no leader.
    pub fn changes_leader(&self) -> bool {
        leader(self.before.as_ref()) != leader(self.after.as_ref())
    }
}

fn leader(partition: Option<&Partition>) -> NodeId {
    partition.map_or(NodeId::NONE, |partition| partition.leader)
}

/// All that the log says about one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct History {
    /// The topic's name.
    pub topic: Name,
    /// The topic id; the latest one, if the topic was deleted and created again.
    pub id: TopicId,
    /// The partition.
    pub index: PartitionIndex,
    /// The partition's changes in log order; never empty.
    pub steps: Vec<Step>,
}

impl History {
    /// Returns the partition's current state, or `None` if it was deleted.
    pub fn now(&self) -> Option<&Partition> {
        self.steps.last().and_then(|step| step.after.as_ref())
    }

    /// Returns the most recent step that changed the leader, or the first step if none did.
    pub fn leading_since(&self) -> &Step {
        let since = self.steps.iter().rev().find(|step| step.changes_leader());
        since.unwrap_or(&self.steps[0])
    }
}

/// Collects the history of one partition from a snapshot and the log after it, fed in their order.
#[derive(Clone, Debug)]
pub struct Why {
    topic: Name,
    index: PartitionIndex,
    id: Option<TopicId>,
    now: Option<Partition>,
    steps: Vec<Step>,
    /// The base offset of the batch being read. `events` and `pending` hold its broker events and its changes to the
    /// partition, with those of the full batches directly before it.
    batch: Option<Offset>,
    /// How many partitions the batch has changed so far.
    changed: usize,
    events: Vec<(Place, BrokerEvent)>,
    pending: Vec<Step>,
    before_transaction: Option<Box<Why>>,
}

impl Why {
    /// Starts an empty history for a partition.
    pub fn of(topic: impl Into<Name>, index: PartitionIndex) -> Why {
        Why {
            topic: topic.into(),
            index,
            id: None,
            now: None,
            steps: Vec::new(),
            batch: None,
            changed: 0,
            events: Vec::new(),
            pending: Vec::new(),
            before_transaction: None,
        }
    }

    /// Reads a record of the initial snapshot. `place` is the position of the last record that the snapshot covers.
    pub fn read_snapshot(&mut self, place: Place, change: &Change) {
        match &change.record {
            Record::Topic(record) if record.name == self.topic => self.id = Some(record.topic_id),
            Record::Partition(record) if self.is_tracked(record.topic_id, record.partition_id) => {
                self.note(place, Cause::Snapshot, Some(Partition::from_record(record)));
            }
            _ => {}
        }
    }

    /// Reads a committed record of the log.
    pub fn read(&mut self, place: Place, change: &Change) {
        if self.batch != Some(place.batch) {
            if std::mem::take(&mut self.changed) != STEP_PARTITIONS {
                self.finish_batch();
            }
            self.batch = Some(place.batch);
        }
        self.changed += usize::from(change.partition().is_some());
        match &change.record {
            Record::Topic(record) if record.name == self.topic => self.id = Some(record.topic_id),
            Record::RemoveTopic(record) if Some(record.topic_id) == self.id && self.now.is_some() => {
                self.note(place, Cause::TopicDeleted, None);
            }
            Record::Partition(record) if self.is_tracked(record.topic_id, record.partition_id) => {
                let cause = if self.now.is_some() { Cause::EpochRaised } else { Cause::Created };
                self.note(place, cause, Some(Partition::from_record(record)));
            }
            Record::PartitionChange(record) if self.is_tracked(record.topic_id, record.partition_id) => {
                let mut after = self.now.clone();
                if let Some(partition) = &mut after {
                    partition.merge(record);
                }
                // The batch that clears the ELR may also record the last in-sync replicas. Both have the same cause.
                let is_cleared =
                    self.pending.last().is_some_and(|step| step.cause == Cause::EligibilityCleared);
                self.note(place, if is_cleared { Cause::EligibilityCleared } else { Cause::Unknown }, after);
                if let Some(step) = self.pending.last_mut() {
                    step.balancer_reason.clone_from(&record.balancer_reason);
                }
            }
            Record::ClearElr(record) if record.topic_name.is_empty() || record.topic_name == self.topic => {
                self.clear_elr(place);
            }
            Record::BeginTransaction(_) => {
                self.finish_batch();
                self.before_transaction = Some(Box::new(self.clone()));
            }
            Record::EndTransaction(_) => self.before_transaction = None,
            Record::AbortTransaction(_) => {
                if let Some(before) = self.before_transaction.take() {
                    *self = *before;
                }
            }
            record => self.events.extend(broker_event(record).map(|event| (place, event))),
        }
    }

    /// Returns the history, or `None` if the log never mentions the partition.
    pub fn finish(mut self) -> Option<History> {
        self.finish_batch();
        let id = self.id?;
        let history = History { topic: self.topic, id, index: self.index, steps: self.steps };
        (!history.steps.is_empty()).then_some(history)
    }

    fn is_tracked(&self, topic: TopicId, index: PartitionIndex) -> bool {
        self.id == Some(topic) && self.index == index
    }

    fn note(&mut self, place: Place, cause: Cause, after: Option<Partition>) {
        let before = std::mem::replace(&mut self.now, after.clone());
        self.pending.push(Step { place, cause, balancer_reason: None, before, after });
    }

    fn clear_elr(&mut self, place: Place) {
        let Some(mut after) = self.now.clone().filter(Partition::has_eligibility) else { return };
        after.clear_eligibility();
        self.note(place, Cause::EligibilityCleared, Some(after));
    }

    /// Assigns causes to the pending steps, now that all events of their batch are known.
    fn finish_batch(&mut self) {
        for mut step in self.pending.drain(..) {
            if step.cause == Cause::Unknown {
                step.cause = cause::of(&step, &self.events);
            }
            if let (Cause::MoveCompleted, Some(before), Some(after)) = (step.cause, &step.before, &step.after)
                && before.automatic_swap().is_some_and(|swap| after.isr.contains(&swap.to))
            {
                step.balancer_reason.clone_from(&before.rare.balancer_reason);
            }
            self.steps.push(step);
        }
        self.events.clear();
    }
}

fn broker_event(record: &Record) -> Option<BrokerEvent> {
    match record {
        Record::RegisterBroker(record) => Some(BrokerEvent::Registered(record.broker_id)),
        Record::UnregisterBroker(record) => Some(BrokerEvent::Unregistered(record.broker_id)),
        Record::FenceBroker(record) => Some(BrokerEvent::Fenced(record.id)),
        Record::UnfenceBroker(record) => Some(BrokerEvent::Unfenced(record.id)),
        Record::BrokerRegistrationChange(record) => registration_changed(record),
        _ => None,
    }
}

fn registration_changed(record: &BrokerRegistrationChangeRecord) -> Option<BrokerEvent> {
    let id = record.broker_id;
    match record {
        _ if record.fenced > 0 => Some(BrokerEvent::Fenced(id)),
        _ if record.fenced < 0 => Some(BrokerEvent::Unfenced(id)),
        _ if record.in_controlled_shutdown > 0 => Some(BrokerEvent::ShuttingDown(id)),
        _ if !record.log_dirs.is_empty() => Some(BrokerEvent::DirectoryFailed(id)),
        _ => None,
    }
}
