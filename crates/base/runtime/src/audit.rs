//! Events for the audit log: changes to the cluster, logins, reads and refusals.

use std::fmt::{self, Display, Write};
use std::net::IpAddr;

/// The most bytes of a text in an entry. Clients choose many of them.
const TEXT_BYTES_MAX: usize = 1024;

/// One entry of the audit log.
pub struct AuditEvent<'a> {
    /// The principal; for a failed login, only the address is known.
    pub principal: Option<&'a dyn Display>,
    /// The client's IP address.
    pub address: IpAddr,
    /// The name of the requested API or call.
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
    /// One of the values that an allowed request asks for, which is in the action's detail.
    Change(AuditedAction<'a>),
    /// The client reads a topic or its table.
    Read(AuditedAction<'a>),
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
    /// What the request is to change.
    pub detail: Option<&'a dyn Display>,
}

/// Returns a text for the log or the audit log. A long one is cut, and ends in three dots.
pub fn bounded(text: &dyn Display) -> String {
    struct Bounded(String);
    impl Write for Bounded {
        fn write_str(&mut self, part: &str) -> fmt::Result {
            let fitting = part.floor_char_boundary(TEXT_BYTES_MAX - self.0.len());
            self.0.push_str(&part[..fitting]);
            if fitting < part.len() { Err(fmt::Error) } else { Ok(()) }
        }
    }
    let mut out = Bounded(String::new());
    if write!(out, "{text}").is_err() {
        out.0.push_str("...");
    }
    out.0
}
