//! The controller's commands: one file per command, with its input, its reply and its rules.

mod activate;
mod allocate_producer_ids;
mod alter_client_quotas;
mod alter_configs;
mod alter_mirror;
mod alter_partition;
mod alter_partition_reassignments;
mod alter_scram_credentials;
mod alter_token;
mod assign_replicas_to_dirs;
mod assignment;
mod balance;
mod balance_leaders;
mod compacted_tiering;
mod create_acls;
mod create_meta_topic;
mod create_partitions;
mod create_token;
mod create_topics;
mod crowded;
mod delete_acls;
mod delete_topics;
mod elect_leaderless;
mod elect_leaders;
mod elect_most_complete;
mod fence_brokers;
mod follow_groups;
mod guard_case;
mod guard_internal_topics;
mod guard_mirrors;
mod guard_schedules;
mod guard_tables;
mod heartbeat;
mod kept_topics;
mod maintain_internal_topics;
mod mirror_settings;
mod next_step;
mod past_compaction;
mod policy;
mod recovery;
mod register_broker;
mod register_controller;
mod remove_expired_tokens;
mod replace_configs;
mod stored_state;
mod undelete;
mod unregister_broker;
mod unregister_controller;
mod update_features;
mod user_groups;

use chronik_types::{BrokerEpoch, ErrorCode, NodeId, PartitionIndex, SortedSet};

use super::{Broker, Context};
use super::{KRAFT_VERSION, Located};
use crate::machine::Decision;
use crate::records::Change;
use crate::records::FeatureRangeRecord;

pub use activate::{Activate, Activated, InitialLevels};
pub use allocate_producer_ids::{AllocateProducerIds, PRODUCER_ID_BLOCK, ProducerIdBlock};
pub use alter_client_quotas::{AlterClientQuotas, QuotaValues};
pub(crate) use alter_configs::keep_last_in_sync;
pub use alter_configs::{AlterConfigs, ConfigChange, ConfigResults};
pub use alter_mirror::AlterMirror;
pub use alter_partition::{AlterPartition, PartitionState, ProposedIsr};
pub use alter_partition_reassignments::{AlterPartitionReassignments, Reassignment, ReassignmentResults};
pub use alter_scram_credentials::{AlterScramCredentials, ScramResults};
pub use alter_token::AlterToken;
pub use assign_replicas_to_dirs::{AssignReplicasToDirs, DirectoryResults, TopicReplicas, TopicResults};
pub use balance::{Balance, BalanceAction, BalanceRules, BalanceStep, Objection, Swap};
pub use balance_leaders::{BalanceLeaders, Elected};
pub use create_acls::CreateAcls;
pub use create_meta_topic::{CreateMetaTopic, CreatedMetaTopic};
pub use create_partitions::{CreatePartitions, MorePartitions};
pub use create_token::CreateToken;
pub use create_topics::{CreateTopics, CreatedTopic, NewTopic, PARTITIONS_MAX};
pub use delete_acls::{DeleteAcls, DeletedAcls};
pub use delete_topics::{DeleteTopics, DeletedTopic, TopicRef};
pub use elect_leaderless::ElectLeaderless;
pub use elect_leaders::{ElectLeaders, Election, ElectionResults};
pub use elect_most_complete::ElectMostComplete;
pub use fence_brokers::FenceBrokers;
pub use heartbeat::{BrokerStatus, Heartbeat};
pub use kept_topics::ForgetKeptTopics;
pub use maintain_internal_topics::MaintainInternalTopics;
pub use next_step::NextStep;
pub use recovery::{AdvanceRecovery, Margins};
pub use register_broker::RegisterBroker;
pub use register_controller::RegisterController;
pub use remove_expired_tokens::RemoveExpiredTokens;
pub use replace_configs::{ConfigValue, ReplaceConfigs};
pub use stored_state::AlterStoredState;
pub use undelete::Undelete;
pub use unregister_broker::UnregisterBroker;
pub use unregister_controller::UnregisterController;
pub use update_features::{FeatureUpdate, FeatureUpgrade, UpdateFeatures};
pub use user_groups::GroupsChange;

/// The key that ELR decisions depend on, and that therefore has special rules.
const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";

/// The metadata log, which looks like a topic but is not one.
const METADATA_TOPIC: &str = "__cluster_metadata";

/// The maximum size of one record, for the commands that `decide` limits.
const RECORD_BYTES_MAX: usize = 128 << 10;
/// The most bytes that a size-limited command may write: the maximum batch size of Kafka's metadata log.
const BATCH_BYTES_MAX: usize = 8 << 20;

/// Decides a command. Commands whose records contain client-supplied strings or lists are rejected if the records are
/// too large.
pub(super) fn decide(context: &Context<'_>, command: Command) -> Decision<Change, CommandReply> {
    let is_limited = matches!(
        command,
        Command::AlterClientQuotas(_)
            | Command::AlterConfigs(_)
            | Command::AlterMirror(_)
            | Command::AlterStoredState(_)
            | Command::AlterScramCredentials(_)
            | Command::CreateAcls(_)
            | Command::CreateToken(_)
            | Command::CreateTopics(_)
            | Command::RegisterController(_)
            | Command::ReplaceConfigs(_)
    );
    // The first activation writes the records that set the metadata version.
    let sets_version = matches!(command, Command::Activate(_));
    let decision = decide_unlimited(context, command);
    debug_assert!(
        sets_version || decision.changes.iter().all(|change| context.state.metadata_version().allows(change)),
        "a decision writes only records that the metadata version allows"
    );
    let mut total = 0;
    let is_too_large = |change: &Change| {
        // The batch adds a few bytes to each record.
        let bytes = change.encode().len() + 12;
        total += bytes;
        bytes > RECORD_BYTES_MAX || total > BATCH_BYTES_MAX
    };
    if is_limited && decision.changes.iter().any(is_too_large) {
        return Decision::reply(CommandReply::TooLarge);
    }
    decision
}

fn finish<R>(outcome: next_step::Outcome<R>, wrap: fn(R) -> CommandReply) -> Decision<Change, CommandReply> {
    match outcome {
        Ok(Decision { changes, reply }) => Decision { changes, reply: wrap(reply) },
        Err(step) => Decision { changes: step.changes, reply: CommandReply::Unfinished(Box::new(step.next)) },
    }
}

/// Why a command was rejected: an error code, and a message unless the code says it all.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CommandError {
    pub code: ErrorCode,
    /// The message; `None` uses the error code's default message.
    pub message: Option<String>,
}

impl From<ErrorCode> for CommandError {
    fn from(code: ErrorCode) -> CommandError {
        CommandError::code(code)
    }
}

impl CommandError {
    /// Creates an error with a message.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        CommandError { code, message: Some(message.into()) }
    }

    /// Creates an error without a message.
    pub fn code(code: ErrorCode) -> Self {
        CommandError { code, message: None }
    }
}

/// Returns the broker's registration, or STALE_BROKER_EPOCH unless it is registered with exactly `epoch`.
fn broker_in_epoch<'a>(
    context: &Context<'a>,
    id: NodeId,
    epoch: BrokerEpoch,
) -> Result<&'a Broker, CommandError> {
    let stale = |message: String| CommandError::new(ErrorCode::StaleBrokerEpoch, message);
    let broker = context.state.broker(id).ok_or_else(|| stale(format!("Broker {id} has not registered.")))?;
    if broker.epoch == epoch {
        Ok(broker)
    } else {
        Err(stale(format!("The broker is registered with epoch {}, not {epoch}.", broker.epoch)))
    }
}

/// Looks up a partition by topic name and index.
fn find_partition<'a>(
    context: &Context<'a>,
    name: &str,
    index: PartitionIndex,
) -> Result<Located<'a>, CommandError> {
    let unknown = |message| CommandError::new(ErrorCode::UnknownTopicOrPartition, message);
    let topic =
        context.state.topic_named(name).ok_or_else(|| unknown(format!("There is no topic {name}.")))?;
    let partition =
        topic.partition(index).ok_or_else(|| unknown(format!("Topic {name} has no partition {index}.")))?;
    Ok((topic, index, partition))
}

/// Checks that a registering node supports every finalized feature level, and can serve all topics.
fn check_features(
    context: &Context<'_>,
    id: NodeId,
    features: &[FeatureRangeRecord],
) -> Result<(), CommandError> {
    for (name, level) in context.state.features().filter(|(name, _)| &***name != KRAFT_VERSION) {
        let (min, max) = supported_levels(features, name).unwrap_or((0, 0));
        if level < min || level > max {
            let message = format!(
                "The cluster uses {name} {level}, but node {id} knows only the levels {min} to {max}."
            );
            return Err(CommandError::new(ErrorCode::UnsupportedVersion, message));
        }
    }
    compacted_tiering::check_node(context, id, features)
}

/// Returns the lowest and the highest level of a feature that a node has announced.
fn supported_levels(features: &[FeatureRangeRecord], name: &str) -> Option<(i16, i16)> {
    let range = features.iter().find(|feature| &*feature.name == name)?;
    Some((range.min_supported_version, range.max_supported_version))
}

/// Returns the error for an operation that needs a newer `metadata.version`.
fn too_old(what: &str, needed: &str) -> CommandError {
    let message = format!("{what} needs metadata.version {needed} or newer. See `chronik cluster features`.");
    CommandError::new(ErrorCode::UnsupportedVersion, message)
}

/// The result for each key of a request.
type Answers<K, R> = Vec<(K, Result<R, CommandError>)>;

/// Decides the entries of a request one by one, and rejects all entries with a duplicate key. `decide_one` appends an
/// entry's records to the list that it is given.
fn each_once<E, K: Ord + Clone, R>(
    entries: Vec<E>,
    key_of: fn(&E) -> K,
    validate_only: bool,
    mut decide_one: impl FnMut(&E, &mut Vec<Change>) -> Result<R, CommandError>,
) -> Decision<Change, Answers<K, R>> {
    let repeated = repeated(entries.iter().map(key_of));
    let mut answered = SortedSet::new();
    let mut changes = Vec::new();
    let mut reply = Vec::new();
    for entry in entries {
        let key = key_of(&entry);
        let before = changes.len();
        if !repeated.contains(&key) {
            let result = decide_one(&entry, &mut changes);
            assert!(result.is_ok() || changes.len() == before, "a refused entry writes nothing");
            reply.push((key, result));
        } else if answered.insert(key.clone()) {
            reply.push((key, Err(named_twice())));
        }
    }
    if validate_only {
        changes.clear();
    }
    Decision { changes, reply }
}

fn named_twice() -> CommandError {
    CommandError::new(ErrorCode::InvalidRequest, "The request names it twice. Send one entry for it.")
}

/// Returns the keys that occur more than once.
fn repeated<K: Ord>(keys: impl IntoIterator<Item = K>) -> SortedSet<K> {
    let mut once = SortedSet::new();
    let mut repeated = SortedSet::new();
    for key in keys {
        if once.contains(&key) {
            repeated.insert(key);
        } else {
            once.insert(key);
        }
    }
    repeated
}

/// A command that knows the type of its answer, so that a caller need not match on [`CommandReply`].
pub trait Ask: Into<Command> {
    /// The type of the controller's answer to this command.
    type Answer;

    /// Takes the answer out of the machine's reply.
    ///
    /// # Panics
    /// If the reply is another command's, [`CommandReply::TooLarge`] or [`CommandReply::Unfinished`].
    fn answer(reply: CommandReply) -> Self::Answer;
}

macro_rules! commands {
    ($($(#[$doc:meta])* $name:ident in $module:ident -> $answer:ty;)*) => {
        /// A command of any kind.
        #[derive(Clone, Debug, PartialEq)]
        pub enum Command {
            $($(#[$doc])* $name($name),)*
        }

        /// The answer to the command of the same name.
        #[derive(Clone, Debug, PartialEq)]
        pub enum CommandReply {
            $($(#[$doc])* $name($answer),)*
            /// The command was rejected because its records would exceed the size limit for a record or a batch.
            TooLarge,
            /// The command has more steps, and this is the next.
            Unfinished(Box<Command>),
        }

        $(
            impl From<$name> for Command {
                fn from(command: $name) -> Command {
                    Command::$name(command)
                }
            }

            impl Ask for $name {
                type Answer = $answer;

                fn answer(reply: CommandReply) -> $answer {
                    match reply {
                        CommandReply::$name(answer) => answer,
                        other => panic!("{other:?} does not answer {}", stringify!($name)),
                    }
                }
            }
        )*

        fn decide_unlimited(context: &Context<'_>, command: Command) -> Decision<Change, CommandReply> {
            match command {
                $(Command::$name(command) => finish($module::decide(context, command).into(), CommandReply::$name),)*
            }
        }
    };
}

commands! {
    /// Bootstrap a new cluster or take over an existing one.
    Activate in activate -> Activated;
    /// Register a broker process.
    RegisterBroker in register_broker -> Result<chronik_types::BrokerEpoch, CommandError>;
    /// Register a controller process.
    RegisterController in register_controller -> Result<(), CommandError>;
    /// Process a broker's heartbeat.
    Heartbeat in heartbeat -> Result<BrokerStatus, CommandError>;
    /// Fence brokers whose sessions have ended.
    FenceBrokers in fence_brokers -> Result<(), CommandError>;
    /// Finish the elections that the previous controller had begun.
    ElectLeaderless in elect_leaderless -> ();
    /// Elect the most complete replicas of partitions without a leader.
    ElectMostComplete in elect_most_complete -> ();
    /// Take a step after the quorum was recovered.
    AdvanceRecovery in recovery -> Result<(), CommandError>;
    /// Continue one of the commands above, or the unregistration of a broker.
    NextStep in next_step -> std::convert::Infallible;
    /// Create topics.
    CreateTopics in create_topics -> Vec<(crate::records::Name, Result<CreatedTopic, CommandError>)>;
    /// Create a new cluster's change feed topic.
    CreateMetaTopic in create_meta_topic -> CreatedMetaTopic;
    /// Update the settings and replicas of the internal topics.
    MaintainInternalTopics in maintain_internal_topics -> usize;
    /// Remove topics.
    DeleteTopics in delete_topics -> Vec<DeletedTopic>;
    /// Create the successor of a deleted topic.
    Undelete in undelete -> Result<chronik_calls::undelete::Plan, CommandError>;
    /// Stop keeping deleted topics.
    ForgetKeptTopics in kept_topics -> ();
    /// Add partitions to topics.
    CreatePartitions in create_partitions -> Vec<(crate::records::Name, Result<(), CommandError>)>;
    /// Set and remove quotas of clients.
    AlterClientQuotas in alter_client_quotas -> Vec<Result<(), CommandError>>;
    /// Incrementally alter configurations.
    AlterConfigs in alter_configs -> ConfigResults;
    /// Replace whole configurations.
    ReplaceConfigs in replace_configs -> ConfigResults;
    /// Change the stored state of tiered storage, of a restore, or of a user.
    AlterStoredState in stored_state -> Result<(), CommandError>;
    /// Start, follow and stop mirrored topics.
    AlterMirror in alter_mirror -> Vec<crate::mirror::Refusal>;
    /// A partition's leader proposes its in-sync replicas.
    AlterPartition in alter_partition -> Result<Vec<PartitionState>, CommandError>;
    /// Start or cancel partition reassignments.
    AlterPartitionReassignments in alter_partition_reassignments -> ReassignmentResults;
    /// Record which log directories hold a broker's replicas.
    AssignReplicasToDirs in assign_replicas_to_dirs -> Result<DirectoryResults, CommandError>;
    /// Run the leader elections that a client requested.
    ElectLeaders in elect_leaders -> ElectionResults;
    /// Take steps of automatic balancing.
    Balance in balance -> ();
    /// Periodic: move leadership back to preferred replicas.
    BalanceLeaders in balance_leaders -> Elected;
    /// Remove a broker's registration.
    UnregisterBroker in unregister_broker -> Result<(), CommandError>;
    /// Remove a controller's registration.
    UnregisterController in unregister_controller -> Result<(), CommandError>;
    /// Allocate a block of producer ids to a broker.
    AllocateProducerIds in allocate_producer_ids -> Result<ProducerIdBlock, CommandError>;
    /// Change users' SCRAM credentials.
    AlterScramCredentials in alter_scram_credentials -> ScramResults;
    /// Create ACLs.
    CreateAcls in create_acls -> Vec<Result<(), CommandError>>;
    /// Remove access control entries.
    DeleteAcls in delete_acls -> DeletedAcls;
    /// Issue a delegation token.
    CreateToken in create_token -> Result<crate::records::DelegationTokenRecord, CommandError>;
    /// Renew or expire a delegation token.
    AlterToken in alter_token -> Result<i64, CommandError>;
    /// Periodic: remove expired delegation tokens.
    RemoveExpiredTokens in remove_expired_tokens -> usize;
    /// Change levels of features.
    UpdateFeatures in update_features -> Result<(), CommandError>;
}
