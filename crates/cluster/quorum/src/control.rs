//! The active controller, which exists only on the quorum leader.
//!
//! [`ActiveController`] holds the cluster state machine and the in-memory state, such as broker sessions. It is created
//! once the log is applied past the start of this node's epoch, and dropped together with its pending requests when
//! leadership is lost. Any other node answers `NOT_CONTROLLER`.
//!
//! Commands are decided in `submit.rs`, and broker liveness is tracked in `liveness.rs`.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use chronik_metadata::cluster::{
    Activate, Activated, Ask, BalanceLeaders, ClusterMachine, ClusterOptions, CommandReply, CreateMetaTopic,
    ElectLeaderless, Heartbeat, LogReport, META_TOPIC, MaintainInternalTopics, RegisterBroker,
    RemoveExpiredTokens, Seed, Sessions,
};
use chronik_metadata::leader::Leader;
use chronik_types::{BrokerEpoch, ErrorCode, LeaderEpoch, Millis, NodeId, Offset, PartitionIndex, SortedMap};

use super::backlog::{Backlog, Pending, Subject, Submitted};
use super::balancer::Balancer;
use super::handover::Handovers;
use super::room::RETRY;
use super::silence::BrokerSilences;
use super::{MemberState, Quorum};

/// How long a new controller waits for all brokers of a new cluster before it creates `__meta` without them.
const META_GRACE: Duration = Duration::from_secs(5);
/// How long a restarted broker must have been in sync before it leads its preferred partitions again. The delay keeps a
/// broker in a crash loop from getting them back.
const RETURN_DELAY: Duration = Duration::from_secs(5);
/// The longest time that an unclean election waits for the active brokers to report their logs, and the interval at
/// which it checks for the reports.
const REPORTS_WAIT_MAX: Duration = Duration::from_secs(3);
const REPORTS_POLL: Duration = Duration::from_millis(20);

/// Configuration of the active controller.
pub struct ControllerOptions {
    pub cluster: ClusterOptions,
    /// Whether this node is a broker too. If so, all voters are assumed to be brokers, and a new cluster waits for them
    /// before it creates `__meta`.
    pub is_combined: bool,
    /// Whether to create the change feed topic `__meta` in a new cluster.
    pub feeds_changes: bool,
    /// The name of the inter-broker listener.
    pub inter_broker_listener: Arc<str>,
    /// The name of the controller listener.
    pub quorum_listener: Arc<str>,
    /// `controller.quorum.request.timeout.ms`.
    pub request_timeout: Duration,
    /// The interval between preferred leader elections; `None` disables them.
    pub balance_interval: Option<Duration>,
    /// The interval between checks for expired delegation tokens.
    pub token_interval: Duration,
}

pub(super) struct PendingLeadership {
    pub(super) epoch: LeaderEpoch,
    pub(super) start_offset: Offset,
}

/// The state that a node holds while it is the active controller.
pub(super) struct ActiveController {
    pub(super) leader: Leader<ClusterMachine, Arc<Pending>>,
    pub(super) backlog: Backlog,
    pub(super) sessions: Sessions,
    /// Brokers whose heartbeat connection ended, and which have not been heard from since, with the time of that end.
    pub(super) detached: SortedMap<(NodeId, BrokerEpoch), Millis>,
    pub(super) silences: BrokerSilences,
    pub(super) balancer: Balancer,
    pub(super) handovers: Handovers,
    /// When this node became the active controller.
    pub(super) since: Duration,
    /// When the last round of preferred leader elections began. `None` if that round left partitions for the next one.
    balanced_at: Option<Duration>,
    /// The restarted brokers that wait to get their leaderships back. Each has the time at which all of its replicas
    /// came in sync, or `None` while some lag.
    returning: SortedMap<NodeId, Option<Duration>>,
    tokens_at: Duration,
}

impl ActiveController {
    /// The machine's speculative state.
    pub(super) fn state(&self) -> &chronik_metadata::cluster::ClusterState {
        self.leader.machine().state()
    }

    /// Whether a restarted broker has now been in sync for [`RETURN_DELAY`]. Returns true only once for each restart.
    fn has_broker_returned(&mut self, now: Duration) -> bool {
        let state = self.leader.machine().state();
        self.returning.retain(|id, _| state.broker(*id).is_some());
        let waiting = self.returning.len();
        self.returning.retain(|id, since| {
            let is_active = state.broker(*id).is_some_and(|broker| broker.is_active());
            let is_in_sync = is_active && state.load_of(*id).lagging == 0;
            *since = is_in_sync.then(|| since.unwrap_or(now));
            since.is_none_or(|since| now.saturating_sub(since) < RETURN_DELAY)
        });
        self.returning.len() < waiting
    }

    /// Records that a broker is waiting for the reply to a heartbeat that is not decided yet. The broker sends no other
    /// heartbeat meanwhile, so the wait must not count toward its failure timeout.
    pub(super) fn owe_reply(&mut self, id: NodeId, epoch: BrokerEpoch, failure_timeout: Option<Duration>) {
        if self.state().broker(id).is_some_and(|broker| broker.epoch == epoch) {
            self.silences.heard(id, epoch, failure_timeout, Offset(i64::MAX));
        }
    }
}

impl Quorum {
    /// Submits a command to the controller. The reply arrives once its records are committed and applied on this node.
    ///
    /// Errors: `NotController` if this node is not the active controller, or loses leadership before the commit;
    /// `KafkaStorageError` while the metadata log's disk is full; `PolicyViolation` if the records would be too large.
    pub fn ask<A: Ask>(&self, command: A) -> Answer<A> {
        let mut state = self.lock();
        let asked = self.ask_locked(&mut state, command);
        self.settle(state);
        asked
    }

    /// Registers a broker. Replies and errors are as for [`Quorum::ask`], plus `RequestTimedOut` while the broker's
    /// previous process waits to be fenced. `is_own` says whether the broker runs in this process.
    pub fn register(&self, command: RegisterBroker, is_own: bool) -> Answer<RegisterBroker> {
        let mut state = self.lock();
        let id = command.id;
        let incarnation = command.incarnation;
        if let Some(controlling) = &mut state.controlling
            && controlling.state().broker(id).is_some_and(|broker| broker.incarnation != incarnation)
        {
            controlling.returning.insert(id, None);
        }
        self.end_predecessor(&mut state, &command, is_own);
        self.fence_expired(&mut state);
        let is_waiting = |it: &ActiveController| {
            // The previous process is fenced only after a roll call (`liveness.rs`), which cannot begin while a command
            // has steps left.
            (it.sessions.is_calling_roll() || it.leader.is_busy())
                && it
                    .state()
                    .broker(id)
                    .is_some_and(|known| !known.fenced && known.incarnation != incarnation)
        };
        if state.controlling.as_ref().is_some_and(is_waiting) {
            self.settle(state);
            return Answer::refused(ErrorCode::RequestTimedOut);
        }
        let asked = self.ask_locked(&mut state, command);
        self.settle(state);
        asked
    }

    /// Handles a broker heartbeat; replies and errors are as for [`Quorum::ask`]. With a `failure_timeout`, the broker
    /// is fenced after that long without a heartbeat.
    pub fn heartbeat(&self, command: Heartbeat, failure_timeout: Option<Duration>) -> Answer<Heartbeat> {
        let mut state = self.lock();
        let id = command.id;
        let epoch = command.epoch;
        let mut may_be_awaited = false;
        if let Some(controlling) = &mut state.controlling
            && let Some(broker) = controlling.state().broker(id).filter(|broker| broker.epoch == epoch)
        {
            may_be_awaited = broker.is_active()
                && controlling.state().leaderless_count() > 0
                && controlling.sessions.metadata_offset(id) == Some(Offset::NONE);
            controlling.sessions.heard(id, epoch, command.metadata_offset, self.millis());
            controlling.detached.remove(&(id, epoch));
        }
        state.listeners.heard(id, epoch, self.env.elapsed());
        // This heartbeat may be the last answer that a roll call was waiting for.
        self.fence_expired(&mut state);
        let (submitted, asked) = Answer::to(command, failure_timeout);
        self.submit(&mut state, submitted);
        if may_be_awaited {
            drop(self.ask_locked(&mut state, ElectLeaderless { broker: id }));
        }
        self.settle(state);
        asked
    }

    /// Records the log reports in an accepted heartbeat, and runs the leader elections that were waiting for them.
    pub fn report_logs(&self, (id, epoch): (NodeId, BrokerEpoch), logs: &[LogReport]) {
        let mut state = self.lock();
        let is_registered =
            |it: &&mut ActiveController| it.state().broker(id).is_some_and(|it| it.epoch == epoch);
        let Some(controlling) = state.controlling.as_mut().filter(is_registered) else { return };
        let command = controlling.leader.machine_mut().note_heard(id, self.millis(), logs);
        // Skip the elections while other commands wait. The broker's next heartbeat triggers them again.
        if controlling.backlog.is_empty()
            && let Some(command) = command
        {
            drop(self.ask_locked(&mut state, command));
            self.settle(state);
        }
    }

    /// Waits until the active brokers have reported the logs of all partitions without a leader, for a few seconds at
    /// most.
    pub async fn await_log_reports(&self) {
        let deadline = self.env.elapsed() + REPORTS_WAIT_MAX;
        let lacks_reports =
            || self.lock().controlling.as_ref().is_some_and(|it| it.leader.machine().lacks_reports());
        while self.env.elapsed() < deadline && lacks_reports() {
            self.env.sleep(REPORTS_POLL).await;
        }
    }

    /// Spawns a task that expires sessions and does other timed work, as long as this node is the active controller in
    /// `epoch`.
    fn watch(&self, epoch: LeaderEpoch) {
        let this = self.this.clone();
        let env = Arc::clone(&self.env);
        self.tasks.spawn(async move {
            loop {
                let pause = {
                    let Some(this) = this.upgrade() else { return };
                    let mut state = this.lock();
                    if state.controlling.as_ref().is_none_or(|now| now.leader.epoch() != epoch) {
                        return;
                    }
                    this.fence_expired(&mut state);
                    this.create_meta_topic(&mut state);
                    this.maintain_internal_topics(&mut state);
                    this.elect_preferred(&mut state);
                    this.balance(&mut state);
                    this.expire_tokens(&mut state);
                    let now = this.millis();
                    let is_held_up = state.is_waiting_for_disk()
                        || state
                            .controlling
                            .as_ref()
                            .is_some_and(|it| it.leader.is_busy() || it.sessions.is_calling_roll());
                    let least_ms = if is_held_up { RETRY.as_millis() as i64 } else { 1 };
                    let pause = state.controlling.as_ref().map_or(Duration::ZERO, |controlling| {
                        let next = controlling.sessions.next_expiry();
                        let pause = next.map_or(1000, |next| (next.0 - now.0).clamp(least_ms, 1000));
                        Duration::from_millis(pause as u64)
                    });
                    this.settle(state);
                    pause
                };
                env.sleep(pause).await;
            }
        });
    }

    /// Runs the preferred leader elections when they are due. If a round cannot cover all partitions, the next round is
    /// due at once.
    fn elect_preferred(&self, state: &mut MemberState) {
        let now = self.env.elapsed();
        let (Some(controlling), Some(interval)) =
            (&mut state.controlling, state.controller_options.balance_interval)
        else {
            return;
        };
        let is_due = controlling.balanced_at.is_none_or(|at| now.saturating_sub(at) >= interval);
        if !controlling.has_broker_returned(now) && !is_due {
            return;
        }
        controlling.balanced_at = Some(now);
        let asked = self.ask_locked(state, BalanceLeaders);
        let this = self.this.clone();
        self.tasks.spawn(async move {
            let Ok(elected) = asked.await else { return };
            if elected.partitions > 0 {
                tracing::info!(partitions = elected.partitions, "leaders were elected");
            }
            if elected.more
                && let Some(this) = this.upgrade()
                && let Some(controlling) = &mut this.lock().controlling
            {
                controlling.balanced_at = None;
            }
        });
    }

    /// Gives the internal topics the pinned and initial settings that they lack, and the replication factor that the
    /// number of brokers calls for.
    fn maintain_internal_topics(&self, state: &mut MemberState) {
        let Some(controlling) = &state.controlling else { return };
        let command = MaintainInternalTopics { is_broker: state.controller_options.is_combined };
        if controlling.backlog.is_empty()
            && !state.is_waiting_for_disk()
            && !controlling.state().is_recovering()
            && command.is_due(controlling.state(), &state.controller_options.cluster)
        {
            let asked = self.ask_locked(state, command);
            self.tasks.spawn(async move {
                if let Ok(changes @ 1..) = asked.await {
                    tracing::info!(changes, "adjusting the replicas or settings of internal topics");
                }
            });
        }
    }

    /// Removes expired delegation tokens, at most once per interval.
    fn expire_tokens(&self, state: &mut MemberState) {
        let now = self.env.elapsed();
        let interval = state.controller_options.token_interval;
        let Some(controlling) = &mut state.controlling else { return };
        if now.saturating_sub(controlling.tokens_at) >= interval && state.builder.state().tokens().len() > 0 {
            controlling.tokens_at = now;
            drop(self.ask_locked(state, RemoveExpiredTokens));
        }
    }

    /// Creates `__meta` once the expected brokers have registered or the grace period is over.
    pub(super) fn create_meta_topic(&self, state: &mut MemberState) {
        if state.is_waiting_for_disk() || !state.controller_options.feeds_changes {
            return;
        }
        let controlling = state.controlling.as_ref();
        let Some(controlling) = controlling.filter(|now| now.state().topic_id(META_TOPIC).is_none()) else {
            return;
        };
        let voters: Vec<NodeId> = state.raft.voters().iter().map(|voter| voter.key.id).collect();
        let command = CreateMetaTopic {
            expected: if state.controller_options.is_combined { voters } else { Vec::new() },
            led_ms: (self.env.elapsed().saturating_sub(controlling.since)).as_millis() as i64,
            grace_ms: META_GRACE.as_millis() as i64,
            seed: Seed(self.env.random()),
        };
        if !controlling.backlog.is_empty() || !command.is_due(controlling.state()) {
            return;
        }
        tracing::info!("This node is Raft leader - initializing partition metadata");
        drop(self.ask_locked(state, command));
        let proposed = state.controlling.as_ref().and_then(|controlling| {
            let topic = controlling.state().topic_named(META_TOPIC)?;
            topic.partition(PartitionIndex(0)).cloned()
        });
        if let Some(partition) = proposed {
            tracing::info!(
                "Proposed Raft metadata for __meta-0: {}",
                super::committed::format_assignment(&partition)
            );
        }
    }

    pub(super) fn ask_locked<A: Ask>(&self, state: &mut MemberState, command: A) -> Answer<A> {
        let (submitted, asked) = Answer::to(command, None);
        self.submit(state, submitted);
        asked
    }

    /// Completes the pending requests whose records are now committed and applied.
    pub(super) fn deliver(state: &mut MemberState) {
        let Some(controlling) = &mut state.controlling else { return };
        for (pending, reply) in controlling.leader.committed(state.builder.end()) {
            pending.answer(reply);
        }
    }

    /// Lets the controller's state share memory with the image, if the two are equal. Both are copy-on-write, so each
    /// later copies only the parts that it changes.
    pub(super) fn share_memory(state: &mut MemberState) {
        let Some(controlling) = &mut state.controlling else { return };
        if let Some(machine) = controlling.leader.machine_if_committed() {
            machine.share_memory_with(state.builder.state());
        }
    }

    /// Becomes the active controller, if this node was elected and has applied the log past the start of its epoch.
    pub(super) fn activate_controller(&self, state: &mut MemberState) {
        let epoch = state.raft.epoch();
        let is_due = |elected: &mut PendingLeadership| {
            elected.epoch == epoch && state.builder.end() > elected.start_offset
        };
        let Some(elected) = state.elected.take_if(is_due) else { return };
        assert!(state.raft.is_leader(), "only the quorum's leader becomes the active controller");
        assert!(state.controlling.is_none(), "a node becomes the active controller once per epoch");
        let machine =
            ClusterMachine::new(state.controller_options.cluster.clone(), state.builder.state().clone());
        let timeout_ms = machine.options().session_timeout_ms;
        let sessions = Sessions::start(machine.state(), timeout_ms, self.millis());
        // The previous controller may have been waiting to give these brokers their leaderships back.
        let idle = machine.state().brokers().filter(|broker| !machine.state().leads(broker.id));
        let returning = idle.map(|broker| (broker.id, None)).collect();
        let balancer = Balancer::new(&machine, self.env.elapsed());
        let leader = Leader::new(machine, elected.epoch, state.raft.log_end(), state.builder.end());
        state.controlling = Some(ActiveController {
            leader,
            backlog: Backlog::default(),
            sessions,
            detached: SortedMap::new(),
            silences: BrokerSilences::default(),
            balancer,
            handovers: Handovers::default(),
            since: self.env.elapsed(),
            balanced_at: Some(self.env.elapsed()),
            returning,
            tokens_at: self.env.elapsed(),
        });
        self.leaders.notify();
        self.watch_listeners(state);
        let bootstrap = state.store.bootstrap().to_vec();
        // If formatting left no bootstrap records, start at the newest feature levels, as Kafka does.
        let activate = if bootstrap.is_empty() { Activate::default() } else { Activate { bootstrap } };
        let activated = self.ask_locked(state, activate);
        self.watch(elected.epoch);
        self.later(Duration::ZERO, |this, state| this.fence_expired(state));
        self.tasks.spawn(async move {
            if let Ok(Activated::NewCluster) = activated.await {
                tracing::info!("a new cluster was formed");
            }
        });
    }

    /// Drops the active controller and fails its pending requests with `NOT_CONTROLLER`.
    pub(super) fn deactivate_controller(state: &mut MemberState) {
        state.elected = None;
        let Some(mut controlling) = state.controlling.take() else { return };
        controlling.backlog.refuse(ErrorCode::NotController, |_| true);
        controlling.handovers.refuse(ErrorCode::NotController);
        for pending in controlling.leader.resign() {
            pending.refuse(ErrorCode::NotController);
        }
    }

    /// Returns the monotonic time used for broker sessions.
    pub(super) fn millis(&self) -> Millis {
        Millis(i64::try_from(self.env.elapsed().as_millis()).unwrap_or(i64::MAX))
    }
}

/// A future that resolves to the controller's reply.
pub struct Answer<A> {
    pending: Arc<Pending>,
    answer: std::marker::PhantomData<fn() -> A>,
}

impl<A> Answer<A> {
    /// Returns a future that fails at once with `code`.
    fn refused(code: ErrorCode) -> Answer<A> {
        let pending = Pending::new();
        pending.refuse(code);
        Answer { pending, answer: std::marker::PhantomData }
    }
}

impl<A: Ask> Answer<A> {
    /// Prepares a command for submission. `failure_timeout` is the one that a heartbeat announces.
    pub(super) fn to(command: A, failure_timeout: Option<Duration>) -> (Submitted, Answer<A>) {
        let command = command.into();
        let pending = Pending::new();
        let asked = Answer { pending: Arc::clone(&pending), answer: std::marker::PhantomData };
        (
            Submitted {
                subject: Subject::of(&command, failure_timeout),
                command,
                pending,
                decide_by: None,
                is_prolonged: false,
                planned_with: None,
            },
            asked,
        )
    }
}

impl<A: Ask> Future for Answer<A> {
    type Output = Result<A::Answer, ErrorCode>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        self.pending.poll(cx).map(|reply| match reply? {
            CommandReply::TooLarge => Err(ErrorCode::PolicyViolation),
            reply => Ok(A::answer(reply)),
        })
    }
}
