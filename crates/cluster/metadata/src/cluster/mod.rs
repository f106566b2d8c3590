//! The cluster state machine: the controller's decisions, and the state that every node derives from them.
//!
//! `commands` has one file per command. A command that carries epochs (broker epoch, partition epoch, ...) is rejected
//! if they are stale.

mod commands;
mod configuration;
mod internal_topics;
mod leadership;
mod options;
mod planning;
pub mod quota;
mod random;
mod sessions;
mod state;

use std::ops::ControlFlow;
use std::sync::Arc;

use chronik_calls::balance::Load;
use chronik_types::{Millis, NodeId};

use crate::machine::{Decision, DecisionContext, Machine};
use crate::records::Change;
use crate::records::Record;

pub use chronik_types::check_topic_name;
pub use commands::*;
pub use internal_topics::{
    Deletion, InternalTopic, META_TOPIC, REMOTE_LOG_METADATA_TOPIC, TABLES_TOPIC, can_be_tiered,
    is_internal_topic,
};
pub use leadership::{LogEnd, LogReport, LogReports, STEP_PARTITIONS};
pub use options::ClusterOptions;
pub use planning::{add_disk_health, add_load};
pub use random::{Random, Seed};
pub use sessions::{RollCallLimits, Sessions};
pub use state::*;

/// The controller's state machine.
#[derive(Clone, Debug)]
pub struct ClusterMachine {
    options: ClusterOptions,
    state: ClusterState,
    load: Arc<Load>,
    reports: LogReports,
    date: Millis,
}

impl ClusterMachine {
    /// Creates a machine that continues from `state`. An empty state is a new cluster.
    pub fn new(options: ClusterOptions, state: ClusterState) -> Self {
        let reports = LogReports::new(options.session_timeout_ms);
        ClusterMachine { options, state, load: Arc::default(), reports, date: Millis(0) }
    }

    /// Sets the date from which expiry times are computed: the later of this node's clock and the cluster's.
    pub fn note_date(&mut self, date: Millis) {
        self.date = date;
    }

    /// Returns the state after all changes applied so far.
    pub fn state(&self) -> &ClusterState {
        &self.state
    }

    /// Replaces the state with an equal one, so that the two share their memory.
    pub fn share_memory_with(&mut self, equal: &ClusterState) {
        debug_assert!(equal.partition_count() > 100 || self.state == *equal, "the states are equal");
        self.state = equal.clone();
    }

    /// Sets the measured load that guides the placement of new partitions. It lists the partitions that have traffic,
    /// without their sizes.
    pub fn set_load(&mut self, load: Arc<Load>) {
        self.load = load;
    }

    pub fn load(&self) -> &Load {
        &self.load
    }

    /// Records a broker's heartbeat at `now`, on the monotonic clock, and the logs that it reports. Returns the command
    /// that runs the elections which these reports may allow.
    pub fn note_heard(
        &mut self,
        broker: NodeId,
        now: Millis,
        logs: &[LogReport],
    ) -> Option<ElectMostComplete> {
        let partitions = self.reports.note(&self.state, broker, now, logs);
        (!partitions.is_empty()).then_some(ElectMostComplete { partitions })
    }

    /// Whether a partition without a leader has several active replicas, and one of them is yet to report its log.
    pub fn lacks_reports(&self) -> bool {
        self.reports.are_incomplete(&self.state)
    }

    /// Returns the node's settings that decisions depend on.
    pub fn options(&self) -> &ClusterOptions {
        &self.options
    }

    /// Asserts that `change` has left no fenced broker as a leader. Called after the whole batch is applied.
    fn assert_no_fenced_leader(&self, change: &Change) {
        match &change.record {
            Record::BrokerRegistrationChange(record) if record.fenced == 1 => {
                assert!(
                    !self.state.leads(record.broker_id),
                    "a broker has lost its leaderships when it is fenced"
                );
            }
            Record::PartitionChange(record) if record.leader.0 >= 0 => {
                assert!(
                    self.state.broker(record.leader).is_some_and(|broker| !broker.fenced),
                    "no fenced broker is elected"
                );
            }
            _ => {}
        }
    }
}

impl Machine for ClusterMachine {
    type Command = Command;
    type Change = Change;
    type Reply = CommandReply;

    fn decide(&self, at: DecisionContext, command: Command) -> Decision<Change, CommandReply> {
        let context = Context {
            date: self.date.max(at.now),
            options: &self.options,
            state: &self.state,
            load: &self.load,
            reports: &self.reports,
            at,
        };
        let mut decision = commands::decide(&context, command);
        commands::keep_last_in_sync(&context, &mut decision.changes);
        decision
    }

    fn apply(&mut self, change: &Change) {
        self.state.apply(change);
    }

    fn apply_all(&mut self, changes: &[Change]) {
        self.state.apply_all(changes);
        // Only the active controller's own decisions come this way, never records that were read from the log.
        if cfg!(debug_assertions) {
            for change in changes {
                self.assert_no_fenced_leader(change);
            }
        }
    }

    fn next_step(reply: CommandReply) -> ControlFlow<CommandReply, Command> {
        match reply {
            CommandReply::Unfinished(next) => ControlFlow::Continue(*next),
            reply => ControlFlow::Break(reply),
        }
    }
}

/// The data for a decision.
pub(crate) struct Context<'a> {
    pub(crate) options: &'a ClusterOptions,
    pub(crate) state: &'a ClusterState,
    pub(crate) load: &'a Load,
    pub(crate) reports: &'a LogReports,
    pub(crate) at: DecisionContext,
    /// The date from which expiry times are computed. It can be later than `at.now` if the nodes' clocks disagree.
    pub(crate) date: Millis,
}
