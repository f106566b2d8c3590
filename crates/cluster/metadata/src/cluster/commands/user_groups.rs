//! The groups of users, for ACLs whose principal is `Group:NAME`.
//!
//! Kafka stores such ACLs, but applies them to nobody. Ignoring a DENY would allow too much. So a DENY for a group
//! cannot be created while a node runs Kafka, and no broker can change to Kafka while such a DENY exists.

use chronik_config::stored::{GroupsClaim, Stored, UserGroups};
use chronik_types::{ErrorCode, NodeId, SortedSet};

use super::alter_configs::{VALUE_MAX, record};
use super::{Change, CommandError, Context};
use crate::acl::{Acl, WILDCARD};
use crate::cluster::{ClusterState, ConfigResource, chronik_version};
use crate::records::FeatureRangeRecord;

const NAME_BYTES_MAX: usize = 1024;

/// A change of one user's groups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum GroupsChange {
    Join(String),
    /// Removes the user from a group. The group is also removed from the stored claim of the user's last OAuth token,
    /// because a user who has left the company will never log in with a newer token.
    Leave(String),
    /// The user is deleted. DENY entries for the user's groups still apply, because otherwise the user's open
    /// connections and delegation tokens would gain rights.
    Revoke,
    /// The user has logged in with a token that has these groups.
    Claim(GroupsClaim),
}

pub(super) fn alter(
    context: &Context<'_>,
    user: &str,
    change: GroupsChange,
) -> Result<Vec<Change>, CommandError> {
    check_name("user", user)?;
    let before = context.state.groups_of(user).cloned().unwrap_or_default();
    let mut groups = before.clone();
    match change {
        GroupsChange::Join(group) => {
            check_name("group", &group)?;
            groups.denied_only.remove(&group);
            groups.declared.insert(group);
        }
        GroupsChange::Leave(group) => {
            groups.declared.remove(&group);
            groups.denied_only.remove(&group);
            // Move the claim's issue time to now, so that no existing token can bring the group back.
            if let Some(claim) = &mut groups.claim
                && claim.names.remove(&group)
            {
                claim.issued = claim.issued.max(context.at.now);
            }
        }
        GroupsChange::Revoke => {
            groups.denied_only.append(&mut groups.declared);
            if let Some(claim) = &mut groups.claim {
                groups.denied_only.append(&mut claim.names);
                claim.issued = claim.issued.max(context.at.now);
            }
            let denied: SortedSet<_> =
                context.state.acls_for_groups().filter_map(|acl| acl.denied_group()).collect();
            groups.denied_only.retain(|group| denied.contains(group.as_str()));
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
        "The name of a {kind} must have 1 to {NAME_BYTES_MAX} bytes, and cannot be *. An ACL for everybody has the \
         principal User:*."
    );
    Err(CommandError::new(ErrorCode::InvalidRequest, message))
}

/// Checks a new ACL.
pub(super) fn check_acl(state: &ClusterState, acl: &Acl) -> Result<(), CommandError> {
    let Some(group) = acl.user_group() else { return Ok(()) };
    check_name("group", group)?;
    if acl.denied_group().is_none() {
        return Ok(());
    }
    let Some(id) = state.kafka_node() else { return Ok(()) };
    let message = format!(
        "Node {id} runs Kafka, which would ignore a DENY for the group {group}. Deny its members one by one, or first \
         move all nodes to Chronik."
    );
    Err(CommandError::new(ErrorCode::InvalidRequest, message))
}

/// Refuses to register a Kafka broker while a group has a DENY entry. A broker that is already registered as Kafka may
/// restart, because the entry then dates from before the migration to Chronik.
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
