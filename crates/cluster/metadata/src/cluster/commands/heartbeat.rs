//! BrokerHeartbeat (KIP-631, KIP-858, KIP-1066).
//!
//! The controller replies with the state that the broker should be in. A broker is fenced until it has applied its own
//! registration record, and then unfenced. If it asks to stop while it leads partitions, it stays in controlled
//! shutdown until it leads none and all active brokers have seen that. Heartbeat times and metadata offsets are tracked
//! in [`crate::cluster::Sessions`]. When a session expires, the controller submits [`super::FenceBrokers`].

use chronik_types::{BrokerEpoch, NodeId, Offset};
use uuid::Uuid;

use super::fence_brokers::fence;
use super::next_step::{Outcome, Unfinished, with_partitions};
use super::{Change, CommandError, Context, Decision, broker_in_epoch};
use crate::cluster::leadership::Event;
use crate::cluster::{Broker, ClusterState};
use crate::records::BrokerRegistrationChangeRecord;

/// A broker's heartbeat.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Heartbeat {
    /// The broker.
    pub id: NodeId,
    /// The broker's current epoch.
    pub epoch: BrokerEpoch,
    /// The last metadata offset that the broker has applied.
    pub metadata_offset: Offset,
    /// Whether the broker wants to be fenced.
    pub want_fence: bool,
    /// Whether the broker wants to shut down.
    pub want_shut_down: bool,
    /// The broker's failed log directories.
    pub offline_log_dirs: Vec<Uuid>,
    /// The broker's log directories that accept no new replicas, if it reports them.
    pub cordoned_log_dirs: Option<Vec<Uuid>>,
    /// Whether every active broker has applied the metadata up to where this one entered its controlled shutdown.
    pub shutdown_is_known: bool,
}

/// The state that the controller wants a broker in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BrokerStatus {
    /// The broker has applied its own registration record.
    pub is_caught_up: bool,
    /// Whether the broker is fenced.
    pub is_fenced: bool,
    /// The broker is handing over its leaderships.
    pub in_controlled_shutdown: bool,
    /// Whether the broker may stop now.
    pub should_shut_down: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    Fenced,
    Unfenced,
    ControlledShutdown,
    ShutDownNow,
}

pub(super) fn decide(
    context: &Context<'_>,
    command: Heartbeat,
) -> Outcome<Result<BrokerStatus, CommandError>> {
    let broker = match broker_in_epoch(context, command.id, command.epoch) {
        Ok(broker) => broker,
        Err(refused) => return Ok(Decision::reply(Err(refused))),
    };
    let is_caught_up = command.metadata_offset.0 >= broker.epoch.0;
    let now = stage(broker);
    let next = next_stage(context.state, &command, now, is_caught_up);
    assert!(
        now != Stage::Fenced || next != Stage::Unfenced || is_caught_up,
        "a broker serves only once it knows its own registration"
    );
    let changes = match (now, next) {
        (Stage::Fenced, Stage::Unfenced) => unfence(context, &command)?,
        (Stage::Unfenced, Stage::ControlledShutdown) => enter_controlled_shutdown(context, &command)?,
        // The previous controller failed halfway through moving the broker's leaderships, so move the rest.
        (Stage::ControlledShutdown, Stage::ControlledShutdown) if context.state.leads(command.id) => {
            with_partitions(context, Vec::new(), Event::ShuttingDown(command.id), &command)?
        }
        // A broker that is fenced already needs no fencing to shut down.
        (Stage::Unfenced | Stage::ControlledShutdown, Stage::Fenced | Stage::ShutDownNow) => {
            fence(context, &[(command.id, command.epoch)], &command)?
        }
        _ => Vec::new(),
    };
    let mut changes = directories_failed(context, changes, broker, &command)?;
    changes.extend(directories_cordoned(context, broker, &command));
    let status = BrokerStatus {
        is_caught_up,
        is_fenced: matches!(next, Stage::Fenced | Stage::ShutDownNow),
        in_controlled_shutdown: next == Stage::ControlledShutdown,
        should_shut_down: next == Stage::ShutDownNow,
    };
    Ok(Decision { changes, reply: Ok(status) })
}

fn stage(broker: &Broker) -> Stage {
    if broker.fenced {
        Stage::Fenced
    } else if broker.in_controlled_shutdown {
        Stage::ControlledShutdown
    } else {
        Stage::Unfenced
    }
}

fn next_stage(state: &ClusterState, command: &Heartbeat, now: Stage, is_caught_up: bool) -> Stage {
    let leads = || state.leads(command.id);
    match now {
        Stage::Fenced if command.want_shut_down => Stage::ShutDownNow,
        Stage::Fenced if !command.want_fence && is_caught_up => Stage::Unfenced,
        Stage::Unfenced if command.want_fence && command.want_shut_down => Stage::ShutDownNow,
        Stage::Unfenced if command.want_fence => Stage::Fenced,
        Stage::Unfenced if command.want_shut_down && leads() => Stage::ControlledShutdown,
        Stage::Unfenced if command.want_shut_down => Stage::ShutDownNow,
        Stage::ControlledShutdown if command.shutdown_is_known && !leads() => Stage::ShutDownNow,
        stays => stays,
    }
}

fn registration_change(command: &Heartbeat) -> BrokerRegistrationChangeRecord {
    BrokerRegistrationChangeRecord {
        broker_id: command.id,
        broker_epoch: command.epoch,
        ..Default::default()
    }
}

/// Unfences the broker and elects it leader of the leaderless partitions that it can lead.
fn unfence(context: &Context<'_>, command: &Heartbeat) -> Result<Vec<Change>, Box<Unfinished>> {
    let record = BrokerRegistrationChangeRecord { fenced: -1, ..registration_change(command) };
    with_partitions(context, vec![Change::new(record)], Event::Back(command.id), command)
}

/// Moves the broker's leaderships to other replicas and removes it from the ISRs. It keeps following until it stops.
fn enter_controlled_shutdown(
    context: &Context<'_>,
    command: &Heartbeat,
) -> Result<Vec<Change>, Box<Unfinished>> {
    let record = BrokerRegistrationChangeRecord { in_controlled_shutdown: 1, ..registration_change(command) };
    with_partitions(context, vec![Change::versioned(record, 1)], Event::ShuttingDown(command.id), command)
}

/// Adds the changes for failed log directories to `before`. The replicas in them lose leadership and leave the ISR.
fn directories_failed(
    context: &Context<'_>,
    before: Vec<Change>,
    broker: &Broker,
    command: &Heartbeat,
) -> Result<Vec<Change>, Box<Unfinished>> {
    let failed = &command.offline_log_dirs;
    let online: Vec<Uuid> =
        broker.log_dirs.iter().copied().filter(|directory| !failed.contains(directory)).collect();
    if online.len() == broker.log_dirs.len() || !context.state.metadata_version().has_directories() {
        return Ok(before);
    }
    let event = Event::DirectoriesFailed(command.id, failed.clone());
    let mut changes = with_partitions(context, before, event, command)?;
    let record = BrokerRegistrationChangeRecord { log_dirs: online, ..registration_change(command) };
    changes.push(Change::versioned(record, 2));
    Ok(changes)
}

fn directories_cordoned(context: &Context<'_>, broker: &Broker, command: &Heartbeat) -> Option<Change> {
    let cordoned = command.cordoned_log_dirs.as_ref()?;
    if !context.state.metadata_version().has_cordoned_directories()
        || broker.cordoned_log_dirs.as_ref() == Some(cordoned)
    {
        return None;
    }
    let record = BrokerRegistrationChangeRecord {
        cordoned_log_dirs: Some(cordoned.clone()),
        ..registration_change(command)
    };
    Some(Change::versioned(record, 3))
}
