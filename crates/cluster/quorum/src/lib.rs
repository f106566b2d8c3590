//! This node's member of the metadata quorum: the raft machine, the metadata log, the image and the active controller.
//!
//! The actions of [`Raft`] are executed in order under one lock; log syncs and `quorum-state` writes run outside it,
//! and work that grows with the cluster is done in pieces, between which the lock is released.
//! Writes that hit a full disk are retried (`room.rs`). Committed records are applied to the image, and each new image
//! goes to the [`Subscriber`], which acts on it outside the lock. Only the active controller (`control.rs`) proposes
//! changes. It is created when the log is applied past the start of this node's epoch, and dropped when raft returns
//! `Resigned`.

mod actions;
mod append;
mod backlog;
mod balancer;
mod batches;
mod boot;
mod committed;
mod contacts;
mod control;
mod damage;
mod features;
mod guard;
mod handover;
pub mod history;
mod image_loader;
mod inputs;
mod inspect;
mod listener_watch;
mod liveness;
mod messages;
pub mod metadata_batch;
mod net;
mod original;
mod planted;
pub mod recovery;
pub mod reserve;
mod room;
mod silence;
pub mod snapshot_file;
mod snapshot_reader;
mod snapshots;
mod store;
mod submit;
mod timer;
mod vote;
mod warnings;

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicI16, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use arc_swap::ArcSwap;
use bytes::Bytes;
use chronik_client::peers::Peers;
use chronik_log::{CheckpointJob, Log, LogError};
use chronik_metadata::image::{ImageBuilder, MetadataImage, Published};
use chronik_raft::{Action, Event, QuorumDescription, QuorumState, Raft, Token};
use chronik_runtime::clocks::Clocks;
use chronik_runtime::critical::{Critical, Locked};
use chronik_runtime::env::Env;
use chronik_runtime::metrics::{Counter, Metrics, Page, write_all};
use chronik_runtime::tasks::Tasks;
use chronik_runtime::wait::{Changes, Wait, WaitOrDeadline};
use chronik_types::{ErrorCode, LeaderEpoch, NodeId, Offset, SortedMap};

use balancer::BalanceMetrics;
pub use committed::Committed;
pub use contacts::Contacts;
use control::{ActiveController, PendingLeadership};
pub use control::{Answer, ControllerOptions};
pub use image_loader::ImageLoader;
pub use inputs::Boot;
pub use inspect::MetadataBatch;
use listener_watch::ListenerWatches;
use net::Slot;
use room::Room;
use silence::LeaderSilence;
use snapshots::Snapshots;
use store::Store;
use timer::Timer;

/// The poll interval while a stopping leader waits for the other voters to acknowledge its resignation.
const RESIGN_POLL_INTERVAL: Duration = Duration::from_millis(5);
const RESIGN_POLLS_MAX: u32 = 40;
/// A voter that has not caught up for this long is down or hung.
const VOTER_BEHIND_AFTER: Duration = Duration::from_secs(10);

/// Receives each new image, in order. Called under the quorum's lock, so it must only queue the image.
pub type Subscriber = Box<dyn Fn(Published) + Send>;

chronik_runtime::metrics! {
    #[derive(Default)]
    struct Counters {
        unclean_elections: Counter = "chronik_unclean_elections_total",
            "Times that this controller has given a partition to a replica that may lack acknowledged records";
        requests: Counter = "chronik_quorum_requests_total", "Requests sent to other members of the quorum";
        responses: Counter = "chronik_quorum_responses_total", "Responses to those requests";
    }
}

/// This node's member of the quorum.
pub struct Quorum {
    env: Arc<dyn Env>,
    tasks: Arc<Tasks>,
    this: Weak<Quorum>,
    peers: Arc<Peers>,
    /// The cluster's clocks, from which the controller takes the timestamps of its decisions.
    pub clocks: Arc<Clocks>,
    image: ArcSwap<MetadataImage>,
    /// Notified when raft's role or leader changes, the connection to the leader is reset, or this node becomes the
    /// active controller.
    leaders: Changes,
    /// Notified for every new image.
    images: Changes,
    /// Notified for every inbound Fetch request.
    fetches: Changes,
    /// The number of raft requests in flight.
    sending: AtomicUsize,
    /// A copy of raft's `kraft.version`, so that answering a new client does not wait for the quorum's lock.
    kraft_version: AtomicI16,
    /// Whether this process is known to be the one at its address in the voter set (`original.rs`).
    holds_address: AtomicBool,
    contacts: Contacts,
    counters: Counters,
    balance_metrics: BalanceMetrics,
    state: Critical<MemberState>,
}

struct MemberState {
    raft: Raft,
    log: Log,
    history: history::History,
    store: Store,
    syncing: bool,
    dirty: bool,
    /// Batches that raft has appended but that do not fit on the disk yet, in order.
    unappended: VecDeque<Bytes>,
    /// Raft's pending actions. The first entry is `None` while its action runs. An action that waits for disk space or
    /// for the write of `quorum-state` stays at the front.
    actions: VecDeque<Option<Action>>,
    room: Room,
    /// The contents of `quorum-state` on disk.
    persisted: QuorumState,
    /// Whether the first of `actions`, a `Persist`, is being written to `quorum-state`.
    is_persisting: bool,
    leader_silence: Option<LeaderSilence>,
    /// `chronik.failure.timeout.ms`, set by [`Quorum::check_silence`]. Stays `None` if the setting is 0, because that
    /// function is then never called.
    failure_timeout: Option<Duration>,
    listeners: ListenerWatches,
    timer: Timer,
    /// Inbound requests that raft has not answered yet.
    inbound: SortedMap<Token, Arc<Slot>>,
    next_token: u64,
    builder: ImageBuilder,
    /// The offset up to which the builder has to apply the log.
    committed: Offset,
    /// Whether the builder has yet to reach `committed` for the first time.
    is_replaying: bool,
    /// Whether a job is under way that applies or decides the next piece of a long task.
    is_continuing: bool,
    snapshots: Snapshots,
    /// Set between winning an election and applying the log past the start of the new epoch.
    elected: Option<PendingLeadership>,
    controlling: Option<ActiveController>,
    controller_options: Arc<ControllerOptions>,
    /// The epoch and leader last logged as followed.
    followed: Option<(LeaderEpoch, NodeId)>,
    /// Whether the warning about a directory id mismatch in the voter set was logged.
    has_warned: bool,
    /// The sender and description of the last invalid message that was logged.
    suspected: Option<(Option<NodeId>, &'static str)>,
    /// Whether this node is shutting down, possibly together with the rest of the cluster.
    is_leaving: bool,
    subscriber: Subscriber,
}

/// This node's view of the quorum's leader.
#[derive(Clone, Debug)]
pub struct Leadership {
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// The epoch of that leader.
    pub epoch: LeaderEpoch,
    /// The leader's address on the controller listener.
    pub address: Option<chronik_raft::Address>,
    /// Whether this node is the active controller.
    pub is_controlling: bool,
}

impl Quorum {
    /// Starts the quorum from the state on disk.
    ///
    /// # Errors
    /// The metadata log, its snapshot or `quorum-state` cannot be read or are damaged.
    pub fn start(
        env: Arc<dyn Env>,
        tasks: Arc<Tasks>,
        peers: Arc<Peers>,
        boot: Boot,
        subscriber: Subscriber,
    ) -> Result<Arc<Quorum>, LogError> {
        let controller_options = Arc::clone(&boot.controller_options);
        let booted = boot::load(boot)?;
        let persisted = booted.raft.quorum_state.unwrap_or(QuorumState::EMPTY);
        let (raft, actions) = Raft::start(env.elapsed(), booted.options, booted.raft);
        let image = booted.builder.image().clone();
        let state = MemberState {
            raft,
            log: booted.log,
            history: booted.history,
            store: booted.store,
            syncing: false,
            dirty: false,
            unappended: VecDeque::new(),
            actions: VecDeque::new(),
            room: Room::default(),
            persisted,
            is_persisting: false,
            leader_silence: None,
            failure_timeout: None,
            listeners: ListenerWatches::default(),
            timer: Timer::default(),
            inbound: SortedMap::new(),
            next_token: 0,
            builder: booted.builder,
            committed: Offset::ZERO,
            is_replaying: true,
            is_continuing: false,
            snapshots: booted.snapshots,
            elected: None,
            controlling: None,
            controller_options,
            followed: None,
            has_warned: false,
            suspected: None,
            is_leaving: false,
            subscriber,
        };
        let quorum = Arc::new_cyclic(|this| Quorum {
            env,
            tasks,
            this: this.clone(),
            peers,
            clocks: Arc::default(),
            image: ArcSwap::new(image),
            leaders: Changes::default(),
            images: Changes::default(),
            fetches: Changes::default(),
            sending: AtomicUsize::new(0),
            kraft_version: AtomicI16::new(state.raft.kraft_version()),
            holds_address: AtomicBool::new(false),
            contacts: Contacts::default(),
            counters: Counters::default(),
            balance_metrics: BalanceMetrics::default(),
            state: Critical::new(state),
        });
        let mut state = quorum.lock();
        if let Some(published) = state.builder.publish() {
            // A snapshot holds only committed state, so partitions can be opened before a leader is known.
            (state.subscriber)(published);
        }
        quorum.execute(&mut state, actions);
        quorum.settle(state);
        Ok(quorum)
    }

    fn lock(&self) -> Locked<'_, MemberState> {
        self.state.lock()
    }

    /// Returns the current metadata image.
    pub fn image(&self) -> Arc<MetadataImage> {
        self.image.load_full()
    }

    /// Completes when raft's role or leader changes, the connection to the leader is reset, or this node becomes the
    /// active controller. Call this before reading the leader, so that no change is missed.
    pub fn leader_changed(&self) -> Arc<Wait> {
        self.leaders.next()
    }

    /// Completes when the next image is published. Call this before reading the current one, so that no change is
    /// missed.
    pub fn image_changed(&self) -> Arc<Wait> {
        self.images.next()
    }

    /// On the active controller, waits up to `at_most` until every live broker has learned a high watermark of at least
    /// `end`.
    pub async fn wait_for_brokers(&self, end: Offset, at_most: Duration) {
        let mut deadline = self.env.sleep(at_most);
        loop {
            let fetched = self.fetches.next();
            if self.have_brokers_learned(end)
                || (WaitOrDeadline { wait: &fetched, deadline: &mut deadline }).await != ErrorCode::None
            {
                return;
            }
        }
    }

    fn have_brokers_learned(&self, end: Offset) -> bool {
        let state = self.lock();
        let Some(controlling) = &state.controlling else { return true };
        let own = state.raft.key().id;
        let mut others =
            controlling.state().brokers().filter(|broker| broker.is_active() && broker.id != own);
        // Do not wait for brokers that may be dead or that raft does not track as replicas.
        others.all(|broker| {
            controlling.may_be_dead(broker.id, broker.epoch)
                || state.raft.known_to(broker.id).is_none_or(|known| known >= end)
        })
    }

    /// Returns the current leader, as far as this node knows. A leader whose metadata log has a different history is
    /// reported as unknown.
    pub fn leadership(&self) -> Leadership {
        let state = self.lock();
        let mut address = state.raft.leader_address();
        let is_foreign = address.take_if(|at| self.contacts.has_other_history(at)).is_some();
        Leadership {
            leader: if is_foreign { None } else { state.raft.leader() },
            epoch: state.raft.epoch(),
            address,
            is_controlling: state.controlling.is_some(),
        }
    }

    /// Returns the outcome of the last request to each other controller.
    pub fn contacts(&self) -> &Contacts {
        &self.contacts
    }

    /// Whether this node is the active controller.
    pub fn is_controlling(&self) -> bool {
        self.lock().controlling.is_some()
    }

    /// Whether this node is one of the voters, with its current directory.
    pub fn is_voter(&self) -> bool {
        self.lock().raft.is_voter()
    }

    /// Whether the quorum consists of this node alone.
    pub fn is_only_voter(&self) -> bool {
        self.lock().raft.is_only_voter()
    }

    /// Whether the image has all records that this node knows the current leader to have committed.
    pub fn is_up_to_date(&self) -> bool {
        let state = self.lock();
        state.controlling.is_some()
            || state.raft.leader_high_watermark().is_some_and(|mark| state.builder.image().end >= mark)
    }

    /// Whether the metadata log or `quorum-state` is being synced.
    pub fn is_syncing(&self) -> bool {
        let state = self.lock();
        state.syncing || state.is_persisting
    }

    /// Returns the quorum's counters.
    pub fn counters(&self) -> Page {
        let mut page = Page::default();
        write_all(&mut page, Counters::METRICS, &self.counters);
        page
    }

    /// Updates the quorum's gauges.
    pub fn measure(&self, metrics: &Metrics) {
        let state = self.lock();
        metrics.is_controller.set(i64::from(state.controlling.is_some()));
        metrics.controller_epoch.set(i64::from(state.raft.epoch().0));
        metrics.quorum_end.set(state.raft.log_end().0);
        metrics.quorum_high_watermark.set(state.raft.high_watermark().map_or(-1, |mark| mark.0));
        metrics.clock_in_doubt.set(i64::from(self.clocks.doubt().is_some()));
        metrics.recovery_unconfirmed.set(i64::from(self.image().state.is_recovering()));
        metrics.quorum_waits_for_room.set(i64::from(state.is_out_of_space()));
        let now = self.env.elapsed();
        let voters = state.raft.describe(now).map_or_default(|quorum| quorum.voters);
        let behind =
            voters.iter().filter(|voter| voter.last_caught_up.is_none_or(|at| at + VOTER_BEHIND_AFTER < now));
        metrics.quorum_voters_behind.set(behind.count() as i64);
    }

    /// Whether the metadata log or a vote waits for room on a full disk.
    pub fn waits_for_room(&self) -> bool {
        self.lock().is_out_of_space()
    }

    /// The quorum as its leader sees it; `None` on any other node.
    pub fn describe(&self) -> Option<QuorumDescription> {
        self.lock().raft.describe(self.env.elapsed())
    }

    /// The `kraft.version` in force.
    pub fn kraft_version(&self) -> i16 {
        self.kraft_version.load(Ordering::Acquire)
    }

    /// Marks this node as shutting down, and clears the recorded contacts so that only fresh failures count.
    pub fn leave(&self) {
        self.lock().is_leaving = true;
        self.contacts.forget();
    }

    /// Whether too few voters are reachable to form a majority. A voter counts as unreachable if the last request to it
    /// got no response.
    pub fn is_majority_unreachable(&self) -> bool {
        let state = self.lock();
        let voters = state.raft.voters();
        let listener = &state.controller_options.quorum_listener;
        let addresses = voters.iter().filter_map(|voter| voter.endpoints.on(listener));
        let silent = addresses.filter(|at| self.contacts.is_silent(&at.host, at.port)).count();
        voters.len() - silent < voters.majority()
    }

    /// Shuts raft down. A leader resigns and waits briefly for the other voters to acknowledge that.
    pub async fn resign(&self) {
        let led = {
            let mut state = self.lock();
            let led = state.raft.role() == chronik_raft::Role::Leader;
            self.step(&mut state, Event::Shutdown);
            self.settle(state);
            led
        };
        for _ in 0..RESIGN_POLLS_MAX {
            if !led || self.sending.load(Ordering::Acquire) == 0 {
                return;
            }
            self.env.sleep(RESIGN_POLL_INTERVAL).await;
        }
    }

    /// Shuts raft down, then syncs and checkpoints the log. Returns whether both succeeded.
    pub fn stop(&self) -> bool {
        let mut state = self.lock();
        self.step(&mut state, Event::Shutdown);
        if let Some(job) = state.log.begin_sync() {
            let synced = job.run();
            if let Err(error) = state.log.finish_sync(synced) {
                tracing::error!(%error, "metadata log was not synced on shutdown");
            }
        }
        let is_durable = state.log.durable_offset() >= state.log.end_offset() && !state.log.is_poisoned();
        drop(state);
        is_durable && self.checkpoint()
    }

    /// Writes the metadata log's indexes and epochs to shorten recovery after a crash. Returns whether that succeeded.
    /// Halts the node if the log is poisoned.
    pub fn checkpoint(&self) -> bool {
        let job = self.lock().log.begin_checkpoint();
        let done = job.and_then(|job| match job.map(CheckpointJob::run) {
            Some(done) => self.lock().log.finish_checkpoint(done).map(drop),
            None => Ok(()),
        });
        if let Err(error) = &done {
            if self.lock().log.is_poisoned() {
                self.env.halt(&format!("metadata log's indexes cannot be written: {error}"));
            }
            tracing::warn!(%error, "the metadata log's indexes were not written");
        }
        done.is_ok()
    }

    /// Returns the offset from which the next recovery must read. It is at most the high watermark, because uncommitted
    /// records may be truncated and replaced.
    pub fn recovery_point(&self) -> Offset {
        let state = self.lock();
        state.log.recovery_point().min(state.raft.high_watermark().unwrap_or(Offset::ZERO))
    }
}
