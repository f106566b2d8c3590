//! Users with their SCRAM passwords and their groups. A user who logs in with a certificate, a Kerberos ticket or a
//! token may have groups but no password.

use chronik_types::SortedMap;

pub use chronik_calls::Memberships;
use chronik_calls::{DescribeUserGroups, RevokeMemberships, SetMembership};
use chronik_security::sasl::scram::Hash;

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
pub fn groups(client: &mut Client) -> Result<SortedMap<String, Memberships>, Error> {
    match client.ask_any("the groups of users", &DescribeUserGroups {}) {
        Err(Error::Kafka { .. }) => Ok(SortedMap::new()),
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

/// Adds a user to a group, or removes the user from it.
///
/// # Errors
/// No broker answers, a name is invalid, or the client may not alter the cluster.
pub fn set_membership(client: &mut Client, user: &str, group: &str, is_member: bool) -> Result<(), Error> {
    let call = SetMembership { user: user.to_owned(), group: group.to_owned(), is_member };
    client.ask_any(&format!("the groups of {user}"), &call)
}

/// Deletes a user's passwords, and revokes the user's group memberships. Returns whether the user had either.
///
/// # Errors
/// As [`set_membership`].
pub fn delete(client: &mut Client, name: &str) -> Result<bool, Error> {
    let has_groups = groups(client)?.contains_key(name);
    let had_password = credentials::delete(client, name)?;
    if has_groups {
        client.ask_any(&format!("the groups of {name}"), &RevokeMemberships { user: name.to_owned() })?;
    }
    Ok(had_password || has_groups)
}
