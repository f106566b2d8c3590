//! Events for the audit log: changes to the cluster, logins, reads and refusals.
//!
//! Recording an event never waits. A change that may have taken effect is never dropped, so code that is about to make
//! one must first check [`Env::audit_backlog`]. Every other event may be dropped, and is then counted.

use std::borrow::Cow;
use std::fmt::{self, Display, Write};
use std::net::IpAddr;
use std::sync::Arc;

use chronik_types::acl::{Operation, ResourceType};
use chronik_types::{ErrorCode, Name};

use crate::env::Env;
use crate::owner::Party;

/// The length at which [`bounded`] truncates text that comes from a client.
const TEXT_BYTES_MAX: usize = 1024;

/// Something that a client has done or tried.
pub struct AuditEvent<'a> {
    /// The party whose share of the audit log's queue the event uses.
    pub party: Party,
    /// `None` for a failed login.
    pub principal: Option<&'a dyn Display>,
    /// The client's IP address.
    pub address: IpAddr,
    /// The name of the requested API or call.
    pub api: &'static str,
    pub act: Act<'a>,
}

/// What the client has done or tried.
pub enum Act<'a> {
    LoggedIn {
        mechanism: &'a str,
    },
    NotLoggedIn(FailedLogin<'a>),
    /// The client reads this topic or its table.
    Read(&'a str),
    /// The ACLs do not allow an operation.
    Refused {
        operation: Operation,
        resource: ResourceType,
        name: &'a str,
        /// The ACL that denied the operation, or a note that none matched.
        because: &'a dyn Display,
    },
    /// The authorized changes of one request, each with its outcome.
    Changed(&'a [(Change, Outcome)]),
}

/// A login that has failed.
#[derive(Clone, Copy)]
pub struct FailedLogin<'a> {
    pub mechanism: &'a str,
    /// The name that the client has claimed, if it got that far.
    pub user: Option<&'a str>,
    /// Whether that user has a password on this node. Attempts with unknown names have separate rate limits, so that
    /// they cannot hide attempts on a real user.
    pub is_known: bool,
    pub because: &'a str,
}

/// What a request asks of one resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub operation: Operation,
    pub resource: ResourceType,
    pub name: Name,
    /// What kind of change it is, or the arguments of a call.
    pub detail: Option<String>,
    /// The settings, offsets or other values that are asked for. None of them is a secret.
    pub values: Vec<String>,
}

impl Change {
    /// Creates a change without a detail or values.
    pub fn of(operation: Operation, resource: ResourceType, name: impl Into<Name>) -> Change {
        Change { operation, resource, name: name.into(), detail: None, values: Vec::new() }
    }
}

/// How a change has ended.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Outcome {
    /// Whether the change may have taken effect. If not, it has certainly failed, and its lines may be dropped.
    pub may_have_effect: bool,
    /// `ok`, `mixed`, `unknown`, or the error.
    pub text: Cow<'static, str>,
}

impl Outcome {
    pub const OK: Outcome = Outcome { may_have_effect: true, text: Cow::Borrowed("ok") };
    /// The request has several entries for the same resource, and only some of them have succeeded.
    pub const MIXED: Outcome = Outcome { may_have_effect: true, text: Cow::Borrowed("mixed") };
    /// The request was abandoned, for example because its client has left.
    pub const UNKNOWN: Outcome = Outcome { may_have_effect: true, text: Cow::Borrowed("unknown") };

    /// Returns the outcome for an error code. `has_waited` is true if the request was parked before it got the error.
    /// In that case an error such as `NOT_CONTROLLER` can mean that leadership was lost after the change was written,
    /// so the change may still take effect.
    pub fn of_code(code: ErrorCode, has_waited: bool) -> Outcome {
        use ErrorCode as E;
        let may_have_effect = match code {
            E::None => return Outcome::OK,
            E::RequestTimedOut | E::UnknownServerError | E::KafkaStorageError | E::GroupDeletionFailed => {
                true
            }
            E::NotController
            | E::NotCoordinator
            | E::CoordinatorNotAvailable
            | E::NotLeaderOrFollower
            | E::NotEnoughReplicasAfterAppend => has_waited,
            _ => false,
        };
        Outcome { may_have_effect, text: code.name().into() }
    }

    /// Returns the outcome for the status of an HTTP response.
    pub fn of_status(status: u16) -> Outcome {
        if status < 300 {
            return Outcome::OK;
        }
        Outcome { may_have_effect: status >= 500, text: format!("HTTP {status}").into() }
    }
}

/// The audit record of changes that are about to be made. If it is dropped without [`AuditRecord::end`], their outcome
/// is logged as unknown.
#[must_use]
pub struct AuditRecord {
    pub env: Arc<dyn Env>,
    pub party: Party,
    pub principal: String,
    pub address: IpAddr,
    pub api: &'static str,
    pub changes: Vec<Change>,
}

impl AuditRecord {
    /// Audits the changes with their outcome.
    pub fn end(mut self, outcome: &Outcome) {
        self.write(outcome);
    }

    fn write(&mut self, outcome: &Outcome) {
        let changes: Vec<_> = self.changes.drain(..).map(|change| (change, outcome.clone())).collect();
        if !changes.is_empty() {
            let party = self.party.clone();
            let address = self.address;
            let api = self.api;
            let act = Act::Changed(&changes);
            self.env.audit(&AuditEvent { party, principal: Some(&self.principal), address, api, act });
        }
    }
}

impl Drop for AuditRecord {
    fn drop(&mut self) {
        self.write(&Outcome::UNKNOWN);
    }
}

/// Formats `text` for the log or the audit log. A long text is truncated, and `...` is appended.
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
