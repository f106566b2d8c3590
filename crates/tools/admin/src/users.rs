//! Users with their passwords and their groups. A user of a certificate, a ticket or a token may have only groups.

use std::collections::BTreeMap;

pub use chronik_calls::Memberships;
use chronik_calls::{AlterUserGroups, DescribeUserGroups};
use chronik_security::sasl::scram::Hash;
use chronik_types::ErrorCode;

use crate::{Client, Error, credentials};

pub struct User {
    pub name: String,
    /// Each SCRAM mechanism with its iteration count.
    pub credentials: Vec<(Hash, i32)>,
    pub groups: Memberships,
}

/// Returns the groups of each user who has any. A Kafka broker reports none.
///
/// # Errors
/// No broker answers, or the client may not describe the cluster.
pub fn groups(client: &mut Client) -> Result<BTreeMap<String, Memberships>, Error> {
    match client.ask_any("the groups of users", &DescribeUserGroups {}) {
        Err(Error::Kafka { .. }) => Ok(BTreeMap::new()),
        groups => groups,
    }
}

/// Returns the users who have a SCRAM password or a group, by name.
///
/// # Errors
/// As [`groups`].
pub fn all(client: &mut Client) -> Result<Vec<User>, Error> {
    let with_password = credentials::find(client, None)?.unwrap_or_default();
    let mut groups = groups(client)?;
    let mut users = Vec::new();
    for credentials::User { name, credentials } in with_password {
        users.push(User { groups: groups.remove(&name).unwrap_or_default(), name, credentials });
    }
    users.extend(groups.into_iter().map(|(name, groups)| User { name, credentials: Vec::new(), groups }));
    users.sort_by(|one, other| one.name.cmp(&other.name));
    Ok(users)
}

/// Adds a user to groups, and removes the user from others.
///
/// # Errors
/// No broker answers, a name is invalid, or the client may not alter the cluster.
pub fn alter_groups(
    client: &mut Client,
    user: &str,
    added: &[String],
    removed: &[String],
) -> Result<(), Error> {
    let call = AlterUserGroups { user: user.to_owned(), added: added.to_vec(), removed: removed.to_vec() };
    client.ask_any(&format!("the groups of {user}"), &call)
}

/// Deletes a user's passwords and groups. The user stays in groups that have a DENY entry, or open connections and
/// delegation tokens would gain rights. Returns those groups, or `None` if there was no such user.
///
/// # Errors
/// As [`alter_groups`].
pub fn delete(client: &mut Client, name: &str) -> Result<Option<Vec<String>>, Error> {
    let had_password = credentials::delete(client, name)?;
    let Some(Memberships { declared, of_token }) = groups(client)?.remove(name) else {
        return Ok(had_password.then(Vec::new));
    };
    let acls = match client.acls() {
        Err(Error::Refused { code: ErrorCode::SecurityDisabled, .. }) => Vec::new(),
        acls => acls?,
    };
    let is_denied = |group: &String| acls.iter().any(|acl| acl.denied_group() == Some(group.as_str()));
    let (kept, removed): (Vec<_>, Vec<_>) = declared.into_iter().chain(of_token).partition(is_denied);
    alter_groups(client, name, &[], &removed)?;
    Ok(Some(kept))
}
