//! The leader role: append, track the followers' progress, and acknowledge records once all in-sync replicas have them.
//!
//! The high watermark is computed over the *maximal* ISR: the committed ISR plus any proposed additions, since the
//! controller may already have accepted the proposal (`Partition.maximalIsr`). While the ISR is smaller than
//! `min.insync.replicas`, the high watermark does not advance (KIP-966).

use std::sync::Arc;
use std::time::Duration;

use chronik_log::{AppendError, Appended, Log, REORDERING_MAX, SequenceContext};
use chronik_metadata::cluster::Nodes;
use chronik_records::batch::{Header, Validated};
use chronik_runtime::metrics::Metrics;
use chronik_runtime::wait::Wait;
use chronik_types::{
    BrokerEpoch, ErrorCode, LeaderEpoch, Millis, NodeId, Offset, PartitionEpoch, ProducerEpoch,
};

use super::acknowledge::Unreplicated;
use super::mirror::Appender;
use super::{AppendOptions, Fence, Partition, PartitionState, Refusal, Role, Sent, Verified};
use crate::watch::{LastFetch, PartitionEvent};

/// The partition state with which the controller makes this broker the leader.
pub struct LeaderAssignment {
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: PartitionEpoch,
    pub isr: Nodes,
    /// The other replicas.
    pub others: Nodes,
    /// The replicas that must not join the ISR, because their disk is full or has lost their log.
    pub barred: Nodes,
    /// Whether one of the replicas is a copy that automatic balancing has yet to finish.
    pub has_unfinished_copy: bool,
}

pub(super) struct Leading {
    pub(super) epoch_start: Offset,
    pub(super) appender: Appender,
    /// The ISR as committed by the controller.
    pub(super) isr: Nodes,
    /// The complete ISR of the pending proposal, if there is one.
    pub(super) proposed: Option<Nodes>,
    /// The other replicas.
    pub(super) others: Vec<Replica>,
    /// See [`LeaderAssignment::has_unfinished_copy`]. Such a copy does not make the partition under-replicated.
    pub(super) has_unfinished_copy: bool,
    /// When this broker took over leadership. `None` if leading is the first role since the log was opened, or if this
    /// is the only replica and the partition had no leader.
    pub(super) took_over_at: Option<Duration>,
    pub(super) unreplicated: Unreplicated,
}

/// The leader's view of a follower (`Replica`).
pub(super) struct Replica {
    pub(super) id: NodeId,
    pub(super) broker_epoch: BrokerEpoch,
    /// The follower's log end offset, or -1 if it has not fetched from this leader.
    pub(super) end: Offset,
    pub(super) start: Offset,
    /// When the follower was last caught up with the leader's log end.
    pub(super) caught_up: Option<Duration>,
    /// The arrival time of the fetch whose response the follower has to confirm next.
    pub(super) last_fetch: Duration,
    /// When the follower's session last fetched, whether or not the request listed this partition.
    pub(super) heard: Option<LastFetch>,
    /// The leader's end at `last_fetch`.
    pub(super) end_at_last_fetch: Offset,
    /// Whether the follower's broker is alive and fetched with its current broker epoch.
    pub(super) eligible: bool,
    /// Whether the follower is about to join the ISR, so that the high watermark must not pass it.
    pub(super) joining: bool,
    /// Whether the controller would refuse to add the follower to the ISR.
    pub(super) barred: bool,
}

impl Replica {
    fn new(id: NodeId, caught_up: Option<Duration>) -> Replica {
        Replica {
            id,
            broker_epoch: BrokerEpoch(-1),
            end: Offset::NONE,
            start: Offset::NONE,
            caught_up,
            last_fetch: Duration::ZERO,
            heard: None,
            end_at_last_fetch: Offset(i64::MAX),
            eligible: false,
            joining: false,
            barred: false,
        }
    }

    /// Whether the follower is at the log end, or was caught up within `lag_max`.
    pub(super) fn is_caught_up(&self, end: Offset, now: Duration, lag_max: Duration) -> bool {
        self.end == end || self.caught_up.is_some_and(|at| now.saturating_sub(at) <= lag_max)
    }
}

impl Leading {
    /// How many replicas there are, the leader's own included.
    pub(super) fn replicas(&self) -> usize {
        self.others.len() + 1
    }

    /// Whether a replica is in the committed or the proposed ISR.
    pub(super) fn is_in_maximal_isr(&self, id: NodeId) -> bool {
        self.isr.contains(&id) || self.proposed.as_ref().is_some_and(|proposed| proposed.contains(&id))
    }

    /// Whether the high watermark waits for a follower.
    pub(super) fn is_awaited(&self, replica: &Replica) -> bool {
        replica.joining || self.is_in_maximal_isr(replica.id)
    }

    fn maximal_len(&self) -> usize {
        let added = self.proposed.iter().flatten().filter(|id| !self.isr.contains(id)).count();
        self.isr.len() + added
    }

    /// Returns the offset that the maximal ISR and all joining replicas have reached, given the leader's `own` end.
    /// Returns `None` if the ISR is smaller than `min_in_sync`.
    pub(super) fn committed(&self, own: Offset, min_in_sync: usize) -> Option<Offset> {
        if self.isr.len() < min_in_sync {
            return None;
        }
        let counts = |replica: &&Replica| self.is_awaited(replica);
        let committed = self.others.iter().filter(counts).fold(own, |least, replica| least.min(replica.end));
        debug_assert!(
            self.others.iter().all(|replica| replica.end >= committed || !self.isr.contains(&replica.id)),
            "every in-sync replica holds what is committed"
        );
        Some(committed)
    }
}

/// The result of an append on the leader.
pub struct AppendOutcome {
    pub appended: Appended,
    /// The leader epoch of the append.
    pub epoch: LeaderEpoch,
    /// Whether the partition has other replicas.
    pub is_replicated: bool,
    /// The wait that must complete before the response, if any. With acks=all it waits for the commit. Otherwise it
    /// waits for a sync, if the batch is only in the log's write buffer.
    pub committed: Option<Arc<Wait>>,
    /// Whether the caller should start a sync.
    pub wants_sync: bool,
}

impl Partition {
    /// Makes this replica the leader, or updates its ISR and replicas within the same epoch. A stale epoch is ignored.
    /// Returns false if the replica was already the leader in this epoch.
    pub fn lead(&self, assignment: LeaderAssignment, now: Duration) -> bool {
        let mut state = self.state.lock();
        let state = &mut *state;
        let is_leader = matches!(state.role, Role::Leader(_));
        let Some(log) = &mut state.log else { return true };
        if assignment.leader_epoch < state.leader_epoch {
            return true;
        }
        if is_leader && assignment.leader_epoch == state.leader_epoch {
            let is_current = assignment.partition_epoch >= state.partition_epoch;
            state.apply_isr(
                assignment.partition_epoch,
                assignment.isr,
                &assignment.others,
                now,
                &self.metrics,
            );
            if is_current && let Role::Leader(leading) = &mut state.role {
                leading.has_unfinished_copy = assignment.has_unfinished_copy;
                state.bar(&assignment.barred);
            }
            return false;
        }
        if let Role::Leader(leading) = &state.role {
            self.metrics.isr_changed(&leading.isr, &assignment.isr);
        }
        let appender = Appender::of(&state.settings);
        if appender == Appender::Mirror {
            log.forget_empty_epoch();
        } else {
            log.assign_epoch(assignment.leader_epoch);
        }
        if chronik_types::planted!(StartEpochInMirror) {
            log.assign_epoch(assignment.leader_epoch);
        }
        let in_sync = |id: &NodeId| assignment.isr.contains(id).then_some(now);
        let others = assignment.others.iter().map(|id| Replica::new(*id, in_sync(id))).collect();
        let (took_over_at, unreplicated) = match &state.role {
            Role::Leader(former) => (former.took_over_at, former.unreplicated.clone()),
            Role::Follower(former) if former.leader != NodeId::NONE || !assignment.others.is_empty() => {
                (Some(now), Unreplicated::NONE)
            }
            Role::Follower(_) | Role::None => (None, Unreplicated::NONE),
        };
        let leading = Leading {
            epoch_start: log.end_offset(),
            appender,
            isr: assignment.isr,
            proposed: None,
            others,
            has_unfinished_copy: assignment.has_unfinished_copy,
            took_over_at,
            unreplicated,
        };
        state.role = Role::Leader(Box::new(leading));
        state.raise_leader_epoch(assignment.leader_epoch);
        state.partition_epoch = assignment.partition_epoch;
        // Followers that still use the former epoch learn of the new one at once.
        state.notify_watches(PartitionEvent::Role);
        state.bar(&assignment.barred);
        true
    }

    /// Stops waiting for a follower outside the ISR whose broker was fenced or has restarted. `active` is the epoch of
    /// that broker, or `None` if the broker is not active. Only a fetch makes the follower eligible again.
    pub fn note_broker(&self, id: NodeId, active: Option<BrokerEpoch>) {
        let mut state = self.state.lock();
        let Role::Leader(leading) = &mut state.role else { return };
        let is_gone = |replica: &Replica| replica.eligible && active != Some(replica.broker_epoch);
        let Some(replica) = leading.others.iter_mut().find(|replica| replica.id == id && is_gone(replica))
        else {
            return;
        };
        (replica.eligible, replica.joining) = (false, false);
        state.notify_watches(PartitionEvent::Changed);
        state.advance();
        state.complete_deletions();
    }

    /// Appends a batch as the leader. The conditions in the options are checked under the same lock.
    ///
    /// # Errors
    /// `NOT_LEADER_OR_FOLLOWER`, also if the fence's epoch or end offset does not match; `NOT_ENOUGH_REPLICAS`;
    /// `KAFKA_STORAGE_ERROR`; `INVALID_TXN_STATE` for an unverified transaction; `INVALID_PRODUCER_EPOCH` for a late
    /// marker; and the log's append errors.
    pub fn append(
        &self,
        batch: &mut Validated,
        options: AppendOptions,
        now: Millis,
    ) -> Result<AppendOutcome, Refusal> {
        let AppendOptions { all, origin, fence, is_of_former_epoch, verified, sent } = options;
        let mut state = self.open_state().map_err(Refusal::Code)?;
        let state = &mut *state;
        if fence.is_some_and(|fence| !state.holds(fence)) {
            return Err(Refusal::Code(ErrorCode::NotLeaderOrFollower));
        }
        let Role::Leader(leading) = &state.role else {
            return Err(Refusal::Code(ErrorCode::NotLeaderOrFollower));
        };
        if all && leading.isr.len() < state.settings.min_in_sync(leading.replicas()) {
            return Err(Refusal::Code(ErrorCode::NotEnoughReplicas));
        }
        let is_replicated = !leading.others.is_empty();
        // Check the settings too: when a topic becomes a mirror, they change before the role does.
        let is_mirror = leading.appender == Appender::Mirror
            || state.settings.topic.writer == chronik_config::Writer::Mirror;
        if is_mirror && !chronik_types::planted!(WriteMarkersToMirror) {
            return Err(Refusal::Code(ErrorCode::NotLeaderOrFollower));
        }
        if !self.dir().takes_appends() {
            return Err(Refusal::Code(ErrorCode::KafkaStorageError));
        }
        let is_new_leader = |sent: Sent| leading.took_over_at.is_some_and(|at| sent.at < at + REORDERING_MAX);
        let mut circumstances = sent.map_or_else(SequenceContext::default, |sent| SequenceContext {
            predecessor_error: sent.predecessor_error,
            is_new_leader: is_new_leader(sent),
            may_overtake_first: is_new_leader(sent) && sent.takes_leader_hints,
            may_be_replaced: is_replicated
                && (sent.may_be_fenced || self.dir().is_handing_over() || leading.is_handing_over(sent.at)),
            first_verified: None,
            // Without verification, only its epoch fences a transactional batch, so it must not take an id over.
            shared_id: sent.may_share_id.then(|| match verified {
                Some(Verified::Disabled) => Offset::ZERO,
                _ => state.end_of_copy().unwrap_or(Offset::ZERO),
            }),
        });
        self.abort_mirrored(state, now)?;
        let header = batch.header();
        let is_transactional = header.is_transactional();
        let producer = header.producer_id();
        let producer_epoch = header.producer_epoch();
        if is_transactional {
            let is_open = state.log.as_ref().is_some_and(|log| log.has_transaction(producer, producer_epoch));
            if header.is_control() && is_open && is_of_former_epoch {
                return Err(Refusal::Code(ErrorCode::InvalidProducerEpoch));
            }
            if !header.is_control() && !is_open {
                state.check_begin(producer, verified).map_err(Refusal::Code)?;
                circumstances.first_verified = state.first_verified(producer);
            }
        }
        let epoch = state.leader_epoch;
        let Some(log) = &mut state.log else { return Err(Refusal::Code(ErrorCode::NotLeaderOrFollower)) };
        let end = log.end_offset();
        // Without acks=all, the batch must at least reach the operating system before it is acknowledged, so that it
        // survives a crash of this process.
        let mut append = |log: &mut Log| log.append_under(circumstances, batch, epoch, origin, now);
        let appended = match if all { append(log) } else { log.write_through(append) } {
            Ok(appended) => appended,
            Err(error) => {
                if let AppendError::Log(fault) = &error {
                    self.dir().failed(fault);
                }
                return Err(error.into());
            }
        };
        let awaits_sync = !all && log.is_buffered() && log.durable_offset() <= appended.last_offset;
        self.dir().note_room();
        if !appended.duplicate {
            state.dirty_bytes += batch.size() as u64;
            self.count_appended(batch.header(), sent.is_some());
            if is_transactional {
                // Forget the producer's verification. But if this marker ends a transaction of an earlier producer
                // epoch, a verification in the marker's own epoch belongs to the next transaction, and must stay.
                let next = ProducerEpoch(producer_epoch.0.saturating_add(1));
                state.forget_verification(producer, if is_of_former_epoch { producer_epoch } else { next });
            }
            state.update_caught_up(end);
            state.notify_watches(PartitionEvent::Appended);
        }
        state.advance();
        let until = appended.last_offset.next();
        let mut committed = (all && state.high_watermark < until).then(|| state.wait_for(until));
        if awaits_sync {
            state.waits.durable.push((until, Arc::clone(committed.insert(Wait::new()))));
        }
        Ok(AppendOutcome {
            appended,
            epoch,
            is_replicated,
            committed,
            wants_sync: awaits_sync || state.wants_sync(until),
        })
    }

    /// Counts a batch that the leader has appended. `is_produced` says that it came in a Produce request.
    pub(super) fn count_appended(&self, batch: Header<'_>, is_produced: bool) {
        let records = u64::try_from(batch.record_count()).unwrap_or(0);
        let bytes = batch.size() as u64;
        self.metrics.batches_in.inc();
        self.metrics.records_in.inc_by(records);
        self.metrics.bytes_in.inc_by(bytes);
        if !is_produced {
            self.metrics.own_bytes_in.inc_by(bytes);
        }
        self.traffic.batches.inc();
        self.traffic.records_in.inc_by(records);
        self.count_produced(bytes);
    }

    /// Checks that this replica leads in `epoch` and that the ISR is large enough for an append with acks=all.
    ///
    /// # Errors
    /// `KAFKA_STORAGE_ERROR`, `NOT_ENOUGH_REPLICAS`, and those of [`Partition::check_leads`].
    pub fn check_can_commit(&self, epoch: LeaderEpoch) -> Result<(), ErrorCode> {
        let mut state = self.open_state()?;
        let state = &mut *state;
        let leading = state.leading(epoch)?;
        let in_sync = leading.isr.len();
        let replicas = leading.replicas();
        if in_sync < state.settings.min_in_sync(replicas) {
            return Err(ErrorCode::NotEnoughReplicas);
        }
        Ok(())
    }

    /// Returns a wait that completes once the high watermark reaches `until`, or `None` if it already has.
    ///
    /// # Errors
    /// As [`Partition::check_leads`].
    pub fn when_committed(&self, epoch: LeaderEpoch, until: Offset) -> Result<Option<Arc<Wait>>, ErrorCode> {
        let mut state = self.state.lock();
        state.leading(epoch)?;
        Ok((state.high_watermark < until).then(|| state.wait_for(until)))
    }

    /// Completes `wait` once every live replica's log start offset has reached `start`.
    ///
    /// # Errors
    /// `NOT_LEADER_OR_FOLLOWER`; `wait` is then not completed.
    pub fn await_deletion(&self, start: Offset, wait: &Arc<Wait>) -> Result<(), ErrorCode> {
        let mut state = self.state.lock();
        let low = state.low_watermark().ok_or(ErrorCode::NotLeaderOrFollower)?;
        if low < start {
            state.rare.deletions.push((start, Arc::clone(wait)));
        } else {
            wait.complete(ErrorCode::None);
        }
        Ok(())
    }
}

impl PartitionState {
    /// Updates the caught-up time of the followers that were at `end` before an append. They were caught up at their
    /// session's last fetch, which did not read this partition while it had no new data.
    pub(super) fn update_caught_up(&mut self, end: Offset) {
        let Role::Leader(leading) = &mut self.role else { return };
        for replica in leading.others.iter_mut().filter(|replica| replica.end >= end) {
            let heard = replica.heard.as_ref().map(LastFetch::get);
            replica.caught_up = replica.caught_up.max(heard);
        }
    }

    /// Applies the ISR of the metadata image.
    fn apply_isr(
        &mut self,
        epoch: PartitionEpoch,
        isr: Nodes,
        others: &[NodeId],
        now: Duration,
        metrics: &Metrics,
    ) {
        let Role::Leader(leading) = &mut self.role else { return };
        if epoch <= self.partition_epoch {
            return;
        }
        self.partition_epoch = epoch;
        leading.proposed = None;
        let before = std::mem::replace(&mut leading.isr, isr);
        metrics.isr_changed(&before, &leading.isr);
        // A replica that the controller removed no longer holds back the high watermark. It can start to rejoin with
        // its next fetch.
        for replica in &mut leading.others {
            replica.joining &= !before.contains(&replica.id) || leading.isr.contains(&replica.id);
        }
        if !leading.others.iter().map(|replica| &replica.id).eq(others) {
            let mut before = std::mem::take(&mut leading.others);
            leading.others = others
                .iter()
                .map(|id| match before.iter().position(|known| known.id == *id) {
                    Some(at) => before.swap_remove(at),
                    None => Replica::new(*id, leading.isr.contains(id).then_some(now)),
                })
                .collect();
        }
        // Notify the watches of consumers, and of followers that are out of sync or have joined without all records.
        // Nothing changes for the other followers.
        let end = self.log.as_ref().map(Log::end_offset);
        let has_all = |id| leading.others.iter().any(|replica| replica.id == id && Some(replica.end) == end);
        let stays = |id: NodeId| leading.isr.contains(&id) && (before.contains(&id) || has_all(id));
        for (watch, slot) in self.watches.iter().filter(|(watch, _)| !watch.follower.is_some_and(stays)) {
            watch.note(*slot, PartitionEvent::Changed);
        }
        self.advance();
        self.complete_deletions();
    }

    /// Marks the replicas that must not join the ISR, so that the high watermark does not wait for them.
    fn bar(&mut self, barred: &[NodeId]) {
        let Role::Leader(leading) = &mut self.role else { return };
        let mut is_lifted = false;
        for replica in &mut leading.others {
            let is_barred = barred.contains(&replica.id);
            is_lifted |= replica.barred && !is_barred;
            replica.barred = is_barred;
            replica.joining &= !is_barred;
        }
        if is_lifted {
            self.notify_watches(PartitionEvent::Changed);
        }
        self.advance();
    }

    /// Completes the produce requests whose records are now below the high watermark.
    pub(super) fn acknowledge(&mut self) {
        let Role::Leader(leading) = &self.role else {
            unreachable!("only a leader has produce requests waiting")
        };
        let enough = leading.maximal_len() >= self.settings.min_in_sync(leading.replicas());
        let outcome = if enough { ErrorCode::None } else { ErrorCode::NotEnoughReplicasAfterAppend };
        debug_assert!(
            self.waits.acks.is_sorted_by_key(|(until, _)| *until),
            "produce requests wait in offset order"
        );
        let count = self.waits.acks.partition_point(|(until, _)| *until <= self.high_watermark);
        self.waits.acks.drain(..count).for_each(|(_, wait)| wait.complete(outcome));
    }

    fn holds(&self, fence: Fence) -> bool {
        let end = self.log.as_ref().map(chronik_log::Log::end_offset);
        fence.epoch == self.leader_epoch && (fence.end.is_none() || fence.end == end)
    }

    fn wait_for(&mut self, until: Offset) -> Arc<Wait> {
        assert!(matches!(self.role, Role::Leader(_)), "only a leader has produce requests waiting");
        assert!(until > self.high_watermark, "nothing waits for an offset that is already committed");
        let wait = Wait::new();
        self.begin_progress(until, &wait.progress);
        // Keep the queue sorted: a duplicate waits for its original's offset, which may be lower than those already
        // queued.
        let at = self.waits.acks.partition_point(|(other, _)| *other <= until);
        self.waits.acks.insert(at, (until, Arc::clone(&wait)));
        wait
    }

    /// Returns the lowest log start offset among the live replicas.
    fn low_watermark(&self) -> Option<Offset> {
        let Role::Leader(leading) = &self.role else { return None };
        let live = leading.others.iter().filter(|replica| replica.eligible);
        let own = self.log.as_ref()?.start_offset();
        Some(live.fold(own, |least, replica| least.min(replica.start)))
    }

    pub(super) fn complete_deletions(&mut self) {
        if self.rare.deletions.is_empty() {
            return;
        }
        let Some(low) = self.low_watermark() else { return };
        self.rare.deletions.retain(|(start, wait)| {
            let waits = low < *start;
            if !waits {
                wait.complete(ErrorCode::None);
            }
            waits
        });
    }
}
