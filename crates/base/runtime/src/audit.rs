//! Events for the audit log: changes to the cluster, logins, and refusals.

use std::fmt::Display;
use std::net::IpAddr;

/// One entry of the audit log.
pub struct AuditEvent<'a> {
    /// The principal; for a failed login, only the address is known.
    pub principal: Option<&'a dyn Display>,
    /// The client's IP address.
    pub address: IpAddr,
    /// The name of the requested API.
    pub api: &'static str,
    /// The result of the attempt.
    pub outcome: Outcome<'a>,
}

/// The result of an attempt.
pub enum Outcome<'a> {
    /// A login succeeded.
    LoggedIn,
    /// A login failed.
    NotLoggedIn {
        /// The reason for the failure.
        because: &'a str,
        /// The number of failed logins, from any client, that rate limiting has suppressed since the last event.
        left_out: u64,
    },
    /// The change is allowed.
    Allowed(AuditedAction<'a>),
    /// The operation is refused.
    Refused {
        /// The requested operation.
        wanted: AuditedAction<'a>,
        /// The ACL that denied the operation, or a note that none matched.
        because: &'a dyn Display,
        /// The number of refusals, of any client, that rate limiting has suppressed since the last event.
        left_out: u64,
    },
}

/// An operation on a resource, named as in ACLs.
pub struct AuditedAction<'a> {
    /// `ALTER`, `DELETE`, ...
    pub operation: &'a dyn Display,
    /// `TOPIC`, `CLUSTER`, ...
    pub resource: &'a dyn Display,
    /// The resource's name.
    pub name: &'a str,
}
