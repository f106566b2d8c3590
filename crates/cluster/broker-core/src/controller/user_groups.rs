//! Reads and changes users' group memberships, and keeps the groups stored from their OAUTHBEARER tokens up to date.
//!
//! Delegation tokens, schedules, tables and dead letters outlast the OAUTHBEARER token of the user who created them.
//! The controller therefore stores that token's groups before it creates one of these, and each later login with a
//! newer token replaces the stored groups. The logins of users who have never owned one of these write nothing.

use std::sync::Arc;
use std::time::Duration;

use chronik_calls::{
    Call, DescribeUserGroups, Memberships, RecordTokenGroups, Refusal, Reply, RevokeMemberships,
    SetMembership,
};
use chronik_client::peers::Purpose;
use chronik_config::stored::GroupsClaim;
use chronik_metadata::cluster::{AlterStoredState, GroupsChange};
use chronik_security::Principal;
use chronik_types::{ErrorCode, Millis};

use super::alter_mirror::{audit_own, reply};
use super::stored_state::alter;
use crate::calls::Handlers;
use crate::cluster::{Cluster, ControllerRequest};

/// How long a login waits for the controller to store its groups.
const UPDATE_TIMEOUT: Duration = Duration::from_secs(2);

/// Registers the handlers of the calls for user groups.
pub fn add_handlers(cluster: &Arc<Cluster>, handlers: &mut Handlers) {
    handlers.add(cluster, |cluster, _, DescribeUserGroups {}| async move {
        let image = cluster.image();
        let users = image.state.user_groups().map(|(user, groups)| {
            let of_token = groups.claim.iter().flat_map(|claim| &claim.names).cloned().collect();
            let [declared, denied_only] =
                [&groups.declared, &groups.denied_only].map(|names| names.iter().cloned().collect());
            (user.to_string(), Memberships { declared, denied_only, of_token })
        });
        Ok(users.filter(|(_, groups)| *groups != Memberships::default()).collect())
    });
    handlers.add(cluster, |cluster, _, RevokeMemberships { user }| {
        alter(cluster, AlterStoredState::UserGroups { user: user.into(), change: GroupsChange::Revoke })
    });
    handlers.add(cluster, |cluster, _, SetMembership { user, group, is_member }| {
        let change = if is_member { GroupsChange::Join(group) } else { GroupsChange::Leave(group) };
        alter(cluster, AlterStoredState::UserGroups { user: user.into(), change })
    });
    handlers.add(cluster, |cluster, _, call: RecordTokenGroups| record(cluster, call));
}

impl ControllerRequest for RecordTokenGroups {
    async fn decide(self, cluster: Arc<Cluster>) -> Self::Response {
        let audited = audit_own(&cluster, Self::ROW, &self);
        reply(audited, record(cluster, self).await)
    }
}

async fn record(cluster: Arc<Cluster>, call: RecordTokenGroups) -> Result<(), Refusal> {
    let claim = GroupsClaim { issued: Millis(call.issued_ms), names: call.groups.into_iter().collect() };
    alter(
        cluster,
        AlterStoredState::UserGroups { user: call.user.into(), change: GroupsChange::Claim(claim) },
    )
    .await
}

impl Cluster {
    /// Stores the groups of a client's OAUTHBEARER token through the local controller. Call this before creating
    /// something that acts for the client after the token has expired.
    ///
    /// # Errors
    /// As [`Cluster::ask`]; `INVALID_REQUEST` if the user's name or groups are too long.
    pub async fn store_token_groups(&self, principal: &Principal) -> Result<(), ErrorCode> {
        let Some(claim) = principal.claim.clone() else { return Ok(()) };
        let change = GroupsChange::Claim(claim);
        let stored = self.ask(AlterStoredState::UserGroups { user: principal.name.clone(), change }).await?;
        stored.map_err(|refused| refused.code)
    }

    /// Replaces a user's stored groups after a login with a newer token. If that fails, the next login tries again.
    pub async fn update_token_groups(self: &Arc<Cluster>, principal: &Principal) {
        let Some(claim) = &principal.claim else { return };
        let image = self.image();
        let stored = image.state.groups_of(&principal.name).filter(|stored| stored.claim.is_some());
        let is_due = match stored {
            Some(stored) => stored.is_outdated_by(claim),
            // No groups are stored yet, but the user may still own something: it may have been created by another user
            // on this user's behalf, or before groups were read from tokens.
            None => image.state.is_owner(&principal.to_string()),
        };
        if !is_due {
            return;
        }
        let call = RecordTokenGroups {
            user: principal.name.to_string(),
            issued_ms: claim.issued.0,
            groups: claim.names.iter().cloned().collect(),
        };
        if stored.and_then(|stored| stored.claim.as_ref()).is_some_and(|stored| stored.names == claim.names) {
            // Only the token's issue time has changed. No request of this client depends on that, so do not wait.
            let cluster = Arc::clone(self);
            return self.tasks.spawn(async move {
                let reply = cluster.ask_controller(Purpose::Forwarding, UPDATE_TIMEOUT, call);
                cluster.env.timeout(UPDATE_TIMEOUT, reply).await;
            });
        }
        let reply = self.ask_controller(Purpose::Forwarding, UPDATE_TIMEOUT, call);
        if !matches!(self.env.timeout(UPDATE_TIMEOUT, reply).await, Some(Ok(Reply { result: Ok(()) }))) {
            tracing::warn!(
                %principal,
                "the controller has not stored the new groups of a user: delegation tokens and background work keep \
                 the old ones until the user's next login"
            );
        }
    }
}
