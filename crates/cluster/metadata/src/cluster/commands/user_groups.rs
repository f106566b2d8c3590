//! The groups of users, for ACLs whose principal is `Group:NAME`.
//!
//! Kafka stores such ACLs, but applies them to nobody. For a DENY that would allow too much, so none can be created
//! while a node runs Kafka, and no broker can change to Kafka while one exists.

use chronik_config::stored::{GroupsClaim, Stored, UserGroups};
use chronik_types::{ErrorCode, NodeId};

use super::alter_configs::{VALUE_MAX, record};
use super::{Change, CommandError};
use crate::acl::{Acl, WILDCARD};
use crate::cluster::{ClusterState, ConfigResource, chronik_version};
use crate::records::FeatureRangeRecord;

const NAME_BYTES_MAX: usize = 1024;

/// A change of one user's groups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GroupsChange {
    /// An administrator's change. A removed group also leaves the stored claim, since a user who has left the company
    /// will bring no newer token.
    Declare { added: Vec<String>, removed: Vec<String> },
    /// The user has logged in with a token that has these groups.
    Claim(GroupsClaim),
}

pub(super) fn alter(
    state: &ClusterState,
    user: &str,
    change: GroupsChange,
) -> Result<Vec<Change>, CommandError> {
    check_name("user", user)?;
    let before = state.groups_of(user).cloned().unwrap_or_default();
    let mut groups = before.clone();
    match change {
        GroupsChange::Declare { added, removed } => {
            added.iter().try_for_each(|group| check_name("group", group))?;
            for group in &removed {
                groups.declared.remove(group);
                if let Some(claim) = &mut groups.claim {
                    claim.names.remove(group);
                }
            }
            groups.declared.extend(added);
        }
        GroupsChange::Claim(claim) if groups.is_outdated_by(&claim) => groups.claim = Some(claim),
        GroupsChange::Claim(_) => {}
    }
    if groups == before {
        return Ok(Vec::new());
    }
    let value = groups.encode();
    if value.len() > VALUE_MAX {
        let message =
            format!("The groups of {user} would take more than {VALUE_MAX} bytes. Remove some of them.");
        return Err(CommandError::new(ErrorCode::InvalidRequest, message));
    }
    let value = (groups != UserGroups::default()).then(|| value.into());
    Ok(vec![record(&ConfigResource::all_brokers(), &UserGroups::key(user), value)])
}

fn check_name(kind: &str, name: &str) -> Result<(), CommandError> {
    if (1..=NAME_BYTES_MAX).contains(&name.len()) && name != WILDCARD {
        return Ok(());
    }
    let message = format!(
        "Name one {kind}, in 1 to {NAME_BYTES_MAX} bytes. An ACL for everybody has the principal User:*."
    );
    Err(CommandError::new(ErrorCode::InvalidRequest, message))
}

/// Checks a new ACL.
pub(super) fn check_acl(state: &ClusterState, acl: &Acl) -> Result<(), CommandError> {
    let Some(group) = acl.user_group() else { return Ok(()) };
    check_name("group", group)?;
    let Some(id) = acl.denied_group().and_then(|_| state.kafka_node()) else { return Ok(()) };
    let message = format!(
        "Node {id} runs Kafka, which would ignore a DENY for the group {group}. Deny its members one by one, or first \
         move all nodes to Chronik."
    );
    Err(CommandError::new(ErrorCode::InvalidRequest, message))
}

/// Checks a broker that registers. One that already runs Kafka may restart: the ACL then dates from before a migration.
pub(super) fn check_broker(
    state: &ClusterState,
    id: NodeId,
    features: &[FeatureRangeRecord],
) -> Result<(), CommandError> {
    if chronik_version(features) > 0 || state.broker(id).is_some_and(|broker| !broker.is_chronik()) {
        return Ok(());
    }
    let Some(acl) = state.acls_for_groups().find(|acl| acl.denied_group().is_some()) else { return Ok(()) };
    let message = format!(
        "Broker {id} runs Kafka, which would ignore the ACL {acl}. First replace it with ACLs for the group's members."
    );
    Err(CommandError::new(ErrorCode::UnsupportedVersion, message))
}
