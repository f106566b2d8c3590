//! DeleteGroups (42).

use anyhow::Result;
use chronik_wire::messages::DeleteGroupsRequest;

use super::coordinator;
use crate::{Client, Error};

/// Deletes a group and its offsets.
///
/// # Errors
/// The group has members or does not exist.
pub fn delete(client: &mut Client, group: &str) -> Result<(), Error> {
    client.retry(|client| {
        let node = coordinator::find(client, group)?;
        let request = DeleteGroupsRequest { groups_names: vec![group.into()] };
        let deleted = client.call_node(node, 3, |_| request)?;
        let result = deleted.results.into_iter().next().unwrap_or_default();
        Error::check(format!("delete group {group}"), result.error_code, result.error_message.as_deref())
    })
}
