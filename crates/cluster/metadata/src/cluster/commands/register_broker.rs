//! BrokerRegistration (KIP-631, KIP-858, KIP-966).
//!
//! The reply is the new broker epoch, which is the end offset of the metadata log at registration. A process that
//! registers again keeps its epoch. Requests with an older epoch are rejected. A new registration stays fenced until
//! the broker has caught up with the metadata. If the previous process did not shut down cleanly, its replicas may have
//! lost data, so they leave the ISR and the ELR. They are also marked as *unverified*, unless the ELR feature is on and
//! the broker's disks show no loss. An unverified replica can be elected only by a comparison of logs.

use chronik_types::{BrokerEpoch, ErrorCode, NodeId, SortedSet, uuid_to_text};
use uuid::Uuid;

use super::next_step::{Outcome, with_partitions};
use super::{CommandError, Context, Decision};
use super::{check_features, supported_levels};
use crate::cluster::leadership::Event;
use crate::cluster::{
    Broker, CHRONIK_FEATURE, ELIGIBLE_LEADER_REPLICAS_VERSION, METADATA_VERSION, RESERVED_DIRECTORIES,
};
use crate::records::{EndpointRecord, FeatureRangeRecord, Name};

/// Registers a broker process.
#[derive(Clone, Debug, PartialEq)]
pub struct RegisterBroker {
    /// The broker id.
    pub id: NodeId,
    /// The cluster id that the broker expects.
    pub cluster_id: String,
    /// The incarnation id, unique to this run of the process.
    pub incarnation: Uuid,
    /// The broker's endpoints.
    pub endpoints: Vec<EndpointRecord>,
    /// The feature version ranges that the broker supports.
    pub features: Vec<FeatureRangeRecord>,
    /// `broker.rack`.
    pub rack: Option<Name>,
    /// The ids of the broker's log directories.
    pub log_dirs: Vec<Uuid>,
    /// The broker's previous epoch if it shut down cleanly, or else -1.
    pub previous_epoch: BrokerEpoch,
    /// The broker's previous epoch if it was killed and its disks show no loss, or else -1.
    pub killed_epoch: BrokerEpoch,
    /// Whether the currently registered process still counts as running. It does while its session is unexpired. The
    /// controller sets this.
    pub session_is_valid: bool,
}

pub(super) fn decide(
    context: &Context<'_>,
    command: RegisterBroker,
) -> Outcome<Result<BrokerEpoch, CommandError>> {
    let existing = context.state.broker(command.id).map(|broker| &**broker);
    let same_process = existing.filter(|broker| broker.incarnation == command.incarnation);
    if let Err(refused) = check(context, &command, existing.is_some() && same_process.is_none()) {
        return Ok(Decision::reply(Err(refused)));
    }
    let mut changes = Vec::new();
    let epoch = match same_process {
        Some(broker) => broker.epoch,
        None => {
            let event = end_of_previous_incarnation(context, &command, existing);
            changes = with_partitions(context, changes, event, &command)?;
            BrokerEpoch(context.at.end.0)
        }
    };
    let broker = Broker {
        id: command.id,
        epoch,
        incarnation: command.incarnation,
        endpoints: command.endpoints,
        features: command.features,
        rack: command.rack,
        fenced: same_process.is_none_or(|broker| broker.fenced),
        in_controlled_shutdown: same_process.is_some_and(|broker| broker.in_controlled_shutdown),
        is_migrating_zk_broker: false,
        log_dirs: command.log_dirs,
        cordoned_log_dirs: None,
    };
    assert!(broker.fenced || same_process.is_some(), "a new process is fenced until it has caught up");
    changes.push(broker.to_change(context.state.metadata_version()));
    Ok(Decision { changes, reply: Ok(epoch) })
}

/// Returns the event that removes the broker's previous incarnation from its leaderships and ISRs and, after an unclean
/// shutdown, from its ELRs.
fn end_of_previous_incarnation(
    context: &Context<'_>,
    command: &RegisterBroker,
    previous: Option<&Broker>,
) -> Event {
    let has_elr = context.state.feature_level(ELIGIBLE_LEADER_REPLICAS_VERSION) > 0;
    // Below 3.7-IV2 a broker cannot report a damaged log as lost. Treat even a clean restart as a crash, so that the
    // logs are compared before this one can lead.
    let may_hide_damage = supported_levels(&command.features, CHRONIK_FEATURE.name).is_some()
        && !context.state.metadata_version().has_directories();
    let is_clean = previous.is_some_and(|it| it.epoch == command.previous_epoch) && !may_hide_damage;
    let is_killed = previous.is_some_and(|it| it.epoch == command.killed_epoch);
    if is_clean || (is_killed && chronik_types::planted!(TrustKilledReplica)) {
        Event::Gone(vec![command.id])
    } else if is_killed && has_elr {
        Event::Killed(command.id)
    } else {
        // This includes a broker that was unregistered, which may have lost anything since. It also includes every
        // killed broker while the ELR feature is off: such a broker may stay in the ISR, where nothing else would keep
        // it from being elected.
        Event::Crashed(command.id)
    }
}

/// Checks that the broker may register. `replaces` is true if another process is registered with this id.
fn check(context: &Context<'_>, command: &RegisterBroker, replaces: bool) -> Result<(), CommandError> {
    if command.cluster_id != context.options.cluster_id {
        let expected = &context.options.cluster_id;
        let message =
            format!("This is cluster {expected}, but the broker belongs to {}.", command.cluster_id);
        return Err(CommandError::new(ErrorCode::InconsistentClusterId, message));
    }
    if replaces && command.session_is_valid {
        let message = "A running broker has this id. Stop it, or choose another node.id.";
        return Err(CommandError::new(ErrorCode::DuplicateBrokerRegistration, message));
    }
    check_directories(context, command)?;
    if supported_levels(&command.features, METADATA_VERSION).is_none() {
        let message = format!("The broker does not say which levels of {METADATA_VERSION} it knows.");
        return Err(CommandError::new(ErrorCode::InvalidRegistration, message));
    }
    super::guard_mirrors::check_broker(context, command.id, &command.features)?;
    super::user_groups::check_broker(context.state, command.id, &command.features)?;
    check_features(context, command.id, &command.features)
}

fn check_directories(context: &Context<'_>, command: &RegisterBroker) -> Result<(), CommandError> {
    if !context.state.metadata_version().has_directories() {
        return Ok(());
    }
    let refused = |message: String| Err(CommandError::new(ErrorCode::InvalidRegistration, message));
    if command.log_dirs.is_empty() {
        return refused("The broker has no log directory.".to_owned());
    }
    if command.log_dirs.iter().any(|directory| *directory < RESERVED_DIRECTORIES) {
        return refused("A directory.id of the broker is a reserved value.".to_owned());
    }
    let distinct: SortedSet<_> = command.log_dirs.iter().collect();
    if distinct.len() != command.log_dirs.len() {
        return refused("Two log directories of the broker have one directory.id.".to_owned());
    }
    for other in context.state.brokers().filter(|broker| broker.id != command.id) {
        if let Some(taken) = other.log_dirs.iter().find(|directory| distinct.contains(directory)) {
            let directory = uuid_to_text(*taken);
            return refused(format!(
                "directory.id {directory} belongs to broker {}. Was it copied?",
                other.id
            ));
        }
    }
    Ok(())
}
