//! FindCoordinator (10): finds the coordinator of a group or a transactional id.

use chronik_types::NodeId;
use chronik_wire::messages::FindCoordinatorRequest;

use super::{Client, Error};

/// The type of the coordinator key (`CoordinatorType`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CoordinatorType {
    Group,
    TransactionalId,
}

impl Client {
    /// Returns the id of the broker that coordinates `key`.
    ///
    /// # Errors
    /// No broker answers, the coordinator is not available, or the user is not authorized.
    pub fn coordinator(&mut self, of: CoordinatorType, key: &str) -> Result<NodeId, Error> {
        let (code, what) = match of {
            CoordinatorType::Group => (0, "group"),
            CoordinatorType::TransactionalId => (1, "transactional id"),
        };
        let request = |version| {
            let request = FindCoordinatorRequest { key: key.into(), ..Default::default() };
            if version >= 1 { FindCoordinatorRequest { key_type: code, ..request } } else { request }
        };
        // Stop at version 3: later versions take a list of keys.
        let found = self.call_any(3, request)?;
        let message = found.error_message.as_deref();
        Error::check(format!("coordinator of {what} {key}"), found.error_code, message)?;
        // Refresh the broker addresses, which come from Metadata, so that the caller can connect to the coordinator.
        self.metadata(Some(&[]), false)?;
        Ok(found.node_id)
    }
}
