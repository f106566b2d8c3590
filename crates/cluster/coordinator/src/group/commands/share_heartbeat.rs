//! ShareGroupHeartbeat (76) (`GroupMetadataManager.shareGroupHeartbeat`). A member joins, sends its subscription, and
//! receives its epoch and assignment.
//!
//! A heartbeat starts the initialization of subscribed partitions that have no state. If it carries a subscription, its
//! response is held until that is done, for at most [`HOLD_MS`], so that a new member gets partitions with its first
//! response. A member that is still waiting for its first partitions is given a short heartbeat interval.

use std::cell::OnceCell;

use chronik_types::{ErrorCode, Name, Offset, SortedSet, TopicId};
use chronik_wire::messages::ShareGroupHeartbeatResponse;
use chronik_wire::messages::share_group_heartbeat_response::{Assignment, TopicPartitions};

use super::after;
use crate::group::GroupShard;
use crate::group::api::{GroupError, GroupReply, JobKind, JobPartition, ShareHeartbeat, Start};
use crate::group::kind::Existing;
use crate::group::modern::{
    Draft, JOIN_EPOCH, Partitions, Policy, ReconcileInput, Sender, StepOutcome, WAITING_INTERVAL_MS,
};
use crate::group::records::ShareMemberValue;
use crate::group::shard::Timer;
use crate::group::share::{Share, ShareMember, assign, check_keys, has_unassigned};
use crate::view::EventContext;

/// How long a response waits for the initialization.
const HOLD_MS: i32 = 1_000;
/// The member epoch that a leaving member sends.
const LEAVE_EPOCH: i32 = -1;
/// Share group members own no partition exclusively, so they report this empty set and never wait for a revocation.
const NOTHING: &Partitions<TopicId> = &Partitions::new();

/// A decided heartbeat.
struct Decision {
    stepped: StepOutcome<Share>,
    /// The partitions to initialize; `None` if the heartbeat did not check.
    missing: Option<Vec<JobPartition>>,
}

/// How a heartbeat is answered.
#[derive(Clone, Copy)]
struct Answering {
    /// Whether the response has the assignment even if it is unchanged.
    is_full: bool,
    may_hold: bool,
}

impl<T> GroupShard<T> {
    pub(in crate::group) fn share_heartbeat(
        &mut self,
        at: &EventContext<'_>,
        request: &ShareHeartbeat,
        token: T,
    ) {
        let name = &request.group_id;
        let id = &request.member_id;
        if let Err(refused) = check(request) {
            return self.reply(token, GroupReply::ShareHeartbeat(Err(refused)));
        }
        let sender = Sender { id, instance: None, epoch: request.member_epoch, owned: Some(NOTHING) };
        if sender.epoch == LEAVE_EPOCH {
            let left = self.leave_member::<Share>(at, name, &sender).map(|()| ShareGroupHeartbeatResponse {
                member_id: Some(id.clone()),
                member_epoch: LEAVE_EPOCH,
                ..Default::default()
            });
            return self.reply(token, GroupReply::ShareHeartbeat(left));
        }
        let decided = self.decide_share_heartbeat(at, request, &sender);
        let is_full = request.subscribed_topic_names.is_some();
        self.answer_share_heartbeat(at, name, decided, Answering { is_full, may_hold: is_full }, token);
    }

    /// Continues the group's held heartbeats, after its initialization has ended or they have waited long enough.
    pub(in crate::group) fn resume_held(&mut self, at: &EventContext<'_>, name: &Name, may_hold: bool) {
        for (token, id) in self.shares.held.remove(name).unwrap_or_default() {
            let decided = self.draft::<Share>(name, false).and_then(|draft| {
                let member = draft.known_member(&id, None)?.clone();
                self.step_share(at, draft, &id, member.metadata.clone(), member)
            });
            self.answer_share_heartbeat(at, name, decided, Answering { is_full: true, may_hold }, token);
        }
        if !self.shares.held.contains_key(name) {
            self.timers.cancel(&Timer::ShareHold(name.clone()));
        }
    }

    fn decide_share_heartbeat(
        &self,
        at: &EventContext<'_>,
        request: &ShareHeartbeat,
        sender: &Sender<'_, TopicId>,
    ) -> Result<Decision, GroupError> {
        let name = &request.group_id;
        let joins = sender.epoch == JOIN_EPOCH;
        if !joins && matches!(self.existing(name), Existing::Missing) {
            let message = format!("There is no share group {name}.");
            return Err(GroupError::with_message(ErrorCode::GroupIdNotFound, message));
        }
        // The group must stay empty while its offsets are reset or deleted.
        if joins && self.shares.serves_admin(name) {
            return Err(GroupError::share_group_busy());
        }
        let mut draft = self.draft::<Share>(name, joins)?;
        self.check_capacity(&draft, sender.id, None)?;
        let before = draft.find_member(sender)?;
        let metadata = updated_metadata(&before.metadata, request);
        self.step_share(at, draft, sender.id, metadata, before)
    }

    fn step_share(
        &self,
        at: &EventContext<'_>,
        mut draft: Draft<'_, Share>,
        id: &Name,
        metadata: ShareMemberValue,
        before: ShareMember,
    ) -> Result<Decision, GroupError> {
        let resubscribed = metadata.subscribed_topic_names != before.metadata.subscribed_topic_names;
        Self::subscribe(at, &mut draft, id, metadata)?;
        // Comparing all partitions is only needed after something has changed.
        let may_differ = resubscribed || self.may_topics_differ(at, &draft);
        if may_differ {
            await_absent_topics(at, &mut draft);
        }
        let recheck = self.shares.recheck_from(&draft.name).map(|from| from <= at.clock);
        let may_initialize = recheck.unwrap_or(may_differ) && !self.shares.is_running(&draft.name);
        let missing = may_initialize.then(|| self.begin_initializing(at, &mut draft));
        if missing.as_ref().is_some_and(|missing| !missing.is_empty()) {
            check_keys(&draft)?;
        }
        let has_unassigned = (may_differ || recheck.is_some()) && has_unassigned(draft.group(), at.view);
        let needs_state_epoch = missing.as_ref().is_some_and(|missing| !missing.is_empty());
        self.raise_epoch(at, &mut draft, resubscribed || needs_state_epoch || has_unassigned);
        // Partitions without any member do not wait for the assignment interval.
        if has_unassigned || self.is_target_due(at, &draft) {
            self.assign_target(at, &mut draft, 0, assign);
        }
        let subscribed: OnceCell<SortedSet<TopicId>> = OnceCell::new();
        let input: ReconcileInput<'_, Share> = ReconcileInput {
            owned: Some(NOTHING),
            resubscribed,
            is_subscribed: &|_, member, topic| {
                let names = member.metadata.subscribed_topic_names.iter();
                subscribed
                    .get_or_init(|| names.filter_map(|name| Some(at.view.topic(name)?.id)).collect())
                    .contains(topic)
            },
            must_wait: &|_, _, _, _| false,
        };
        Ok(Decision { stepped: self.reconcile(draft, id, before, &input)?, missing })
    }

    /// Records the subscribed partitions that have no state as initializing, and returns them.
    fn begin_initializing(&self, at: &EventContext<'_>, draft: &mut Draft<'_, Share>) -> Vec<JobPartition> {
        let name = draft.name.clone();
        let topics = Share::topics(draft.group());
        let mut missing = Vec::new();
        draft.edit_partitions(at.view, |known| {
            for topic in topics.iter().filter_map(|topic| at.view.topic(topic)) {
                // As in Kafka, a partition that is added to a topic of the group is read from its beginning. The same
                // goes for a topic that was created, or created again, while the group subscribed to it.
                let is_known =
                    known.initialized(topic.id).next().is_some() || known.awaited.contains(&topic.name);
                let start = if is_known { Start::At(Offset::ZERO) } else { Start::ByPolicy { end: None } };
                for index in topic.indexes() {
                    if !known.is_initialized(topic.id, index) {
                        known.begin_initializing(&topic, index);
                        let start = self.shares.former_start(&name, topic.id, index).unwrap_or(start);
                        missing.push(JobPartition::new(topic.id, index, start));
                    }
                }
            }
        });
        missing
    }

    fn answer_share_heartbeat(
        &mut self,
        at: &EventContext<'_>,
        name: &Name,
        decided: Result<Decision, GroupError>,
        answering: Answering,
        token: T,
    ) {
        let Decision { mut stepped, missing } = match decided {
            Ok(decision) => decision,
            Err(refused) => return self.reply(token, GroupReply::ShareHeartbeat(Err(refused))),
        };
        self.take_step(at, name, &mut stepped);
        let group = self.group::<Share>(name).expect("it has a member");
        let state_epoch = group.epoch;
        let is_assigning = group.epoch > group.target_epoch;
        match missing {
            Some(missing) if missing.is_empty() => self.shares.checked(name),
            Some(missing) => self.start_job(name, JobKind::Initialize { state_epoch }, missing, None),
            None => {}
        }
        let is_initializing = self.shares.is_running(name);
        if is_initializing && answering.may_hold {
            self.shares.held.entry(name.clone()).or_default().push((token, stepped.id));
            let timer = Timer::ShareHold(name.clone());
            if !self.timers.is_set(&timer) {
                self.timers.set(timer, after(at, HOLD_MS));
            }
            return;
        }
        let mut heartbeat_interval_ms = self.heartbeat_interval_ms::<Share>(at, name);
        if stepped.after.assigned.is_empty() && (is_initializing || is_assigning) {
            heartbeat_interval_ms = heartbeat_interval_ms.min(WAITING_INTERVAL_MS);
        }
        let sends_assignment = answering.is_full || stepped.before.assigned != stepped.after.assigned;
        let response = ShareGroupHeartbeatResponse {
            member_epoch: stepped.after.epoch,
            heartbeat_interval_ms,
            assignment: sends_assignment.then(|| assignment(&stepped.after)),
            member_id: Some(stepped.id),
            ..Default::default()
        };
        self.reply(token, GroupReply::ShareHeartbeat(Ok(response)));
    }
}

/// Records the subscribed topics that do not exist, and forgets those that the members no longer subscribe to.
fn await_absent_topics(at: &EventContext<'_>, draft: &mut Draft<'_, Share>) {
    let topics = Share::topics(draft.group());
    draft.edit_partitions(at.view, |known| {
        known.awaited.retain(|topic| topics.contains(topic));
        known.awaited.extend(topics.iter().filter(|topic| at.view.topic(topic).is_none()).cloned());
    });
}

/// Validates the request's fields (`throwIfShareGroupHeartbeatRequestIsInvalid`).
fn check(request: &ShareHeartbeat) -> Result<(), GroupError> {
    let subscribes = request.subscribed_topic_names.as_ref().is_some_and(|names| !names.is_empty());
    GroupError::check_filled(&[
        ("MemberId", Some(&request.member_id)),
        ("GroupId", Some(&request.group_id)),
        ("RackId", request.rack_id.as_ref()),
    ])?;
    match request.member_epoch {
        JOIN_EPOCH if !subscribes => Err(GroupError::invalid("A join needs SubscribedTopicNames.")),
        epoch if epoch < LEAVE_EPOCH => Err(GroupError::invalid("MemberEpoch is below -1.")),
        _ => Ok(()),
    }
}

/// Merges the request into the member's metadata. Fields that the request omits keep their values.
fn updated_metadata(before: &ShareMemberValue, request: &ShareHeartbeat) -> ShareMemberValue {
    let names = request.subscribed_topic_names.clone().map(super::distinct);
    ShareMemberValue {
        rack_id: request.rack_id.clone().or_else(|| before.rack_id.clone()),
        client_id: request.client_id.clone(),
        client_host: request.client_host.clone(),
        subscribed_topic_names: names.unwrap_or_else(|| before.subscribed_topic_names.clone()),
    }
}

fn assignment(member: &ShareMember) -> Assignment {
    let topics = member.partitions().into_iter();
    Assignment {
        topic_partitions: topics
            .map(|(topic_id, partitions)| TopicPartitions { topic_id, partitions })
            .collect(),
    }
}
