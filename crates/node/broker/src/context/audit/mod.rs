//! Writes requests to the audit log. Changes are audited by the request dispatchers, not by individual handlers.
//!
//! [`asked`] says what each of Kafka's APIs changes, and [`answered`] finds the outcomes in the response. Chronik's own
//! calls are described by their rows in the table of calls. The audit lines are queued when the request ends, even if
//! it is abandoned, so that a client cannot avoid them by disconnecting. A client with too many unwritten lines (a
//! backlog) waits before its next change.

mod answered;
mod asked;
mod values;

use std::any::Any;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use chronik_calls::{Arguments, CheckMirror, CreateRestoredTopic, Right, Row};
use chronik_config::matches_pattern;
use chronik_metadata::acl::CLUSTER_NAME;
use chronik_runtime::audit::{Act, AuditEvent, AuditRecord, Change, FailedLogin, bounded};
use chronik_runtime::owner::Party;
use chronik_security::Principal;
use chronik_types::acl::{Operation, ResourceType};
use chronik_types::lock::Mutex;
use chronik_types::{Name, SortedSet};
use chronik_wire::{ApiKey, Listener, Request};

use super::RequestContext;
use super::heavy::party_of;
use crate::auth::login::password_stamp;
use crate::reply::{Reply, Started};
use answered::Watched;
use asked::Asked;

/// A client that keeps reading an audited topic gets one audit line per interval of this length.
const READ_INTERVAL: Duration = Duration::from_mins(1);
/// The most readers that are remembered. With more, lines are repeated sooner.
const READERS_MAX: usize = 50_000;
/// How long a change waits for its client's earlier audit lines to be written, and how often it checks for that.
const BACKLOG_TIMEOUT: Duration = Duration::from_secs(30);
const BACKLOG_INTERVAL: Duration = Duration::from_millis(50);

/// A change was refused, because too many of the client's earlier audit lines are still unwritten.
#[derive(Debug, thiserror::Error)]
#[error(
    "this user's earlier changes are not yet written to the audit log; try again, or check what reads chronik.audit.log"
)]
pub(crate) struct Backlog;

/// The user, address, API and topic of a read.
type Reader = (Name, IpAddr, &'static str, Name);

/// When the current interval began, and the readers that have already been audited in it.
#[derive(Default)]
pub(crate) struct AuditedReads(Mutex<(Duration, SortedSet<Reader>)>);

impl AuditedReads {
    fn is_first(&self, reader: Reader, now: Duration) -> bool {
        let (since, readers) = &mut *self.0.lock();
        if now >= *since + READ_INTERVAL || readers.len() >= READERS_MAX {
            *since = now;
            readers.clear();
        }
        readers.insert(reader)
    }
}

impl RequestContext {
    pub(crate) fn is_audited(&self) -> bool {
        self.cluster().options.audit_log.is_some()
    }

    pub(super) fn audit(&self, act: Act<'_>) {
        let address = self.address;
        let api = self.api_name();
        let event = AuditEvent { party: self.party(), principal: Some(&self.principal), address, api, act };
        self.cluster().env.audit(&event);
    }

    /// Audits that this request's client has logged in as `principal`.
    pub(crate) fn audit_login(&self, principal: &Principal, mechanism: &str) {
        let address = self.address;
        let api = self.api_name();
        let act = Act::LoggedIn { mechanism };
        let party = party_of(principal, address);
        self.cluster().env.audit(&AuditEvent { party, principal: Some(principal), address, api, act });
    }

    /// Audits a failed login, with the name that the client has claimed.
    pub(crate) fn audit_failed_login(&self, mechanism: &str, user: Option<&str>, because: &str) {
        if !self.is_audited() {
            return;
        }
        let config = self.cluster().config();
        let known = config.security.listener(&self.client.peer.listener_name).zip(user);
        let is_known =
            known.is_some_and(|(security, user)| password_stamp(self.cluster(), security, user).is_some());
        let failed = FailedLogin { mechanism, user, is_known, because };
        let address = self.address;
        let api = self.api_name();
        let act = Act::NotLoggedIn(failed);
        self.cluster().env.audit(&AuditEvent { party: Party::Strangers, principal: None, address, api, act });
    }

    /// Audits a permitted operation if it reads records of a topic in `chronik.audit.reads`.
    pub(super) fn audit_read(&self, operation: Operation, resource: ResourceType, name: &str) {
        let cluster = self.cluster();
        // An HTTP read is audited even if the topic does not exist, because the table of a deleted topic can still be
        // read.
        let has_records = || {
            self.is_http
                || matches!(self.header.api, ApiKey::Fetch | ApiKey::ShareFetch | ApiKey::ChronikCall)
                    && (self.call.is_some() || self.image().state.topic_named(name).is_some())
        };
        let is_audited = (operation, resource) == (Operation::Read, ResourceType::Topic)
            && cluster.options.audited_reads.iter().any(|pattern| matches_pattern(pattern, name))
            && has_records();
        let reader = || (self.principal.name.clone(), self.address, self.api_name(), bounded(&name).into());
        if is_audited && self.shared.audited_reads.is_first(reader(), cluster.env.elapsed()) {
            self.audit(Act::Read(name));
        }
    }

    /// Serves one of Kafka's requests, and audits what it changes.
    pub(super) fn serve_audited(self, request: Request) -> Started {
        let Some(asked) = Asked::of(&self, &request) else { return request.serve_by(self) };
        let must_wait = asked.has_permitted_part() && self.has_backlog();
        let serve = move |context: RequestContext| {
            let watched = Watched::new(context.clone(), asked);
            watched.follow(request.serve_by(context))
        };
        if !must_wait {
            return serve(self);
        }
        Started::Preparing(Box::pin(async move {
            match self.await_backlog().await {
                Ok(()) => serve(self),
                // Close the connection, because many responses have no field for an error of the whole request.
                Err(backlog) => Started::Done(Reply::Close(backlog.to_string())),
            }
        }))
    }

    /// Starts the audit record of an authorized call. Returns `None` if the call only reads, or there is no audit log.
    ///
    /// Errors: the audit log is behind for this client, so the call must not be made.
    pub(crate) async fn audit_call(
        &self,
        row: &'static Row,
        request: &dyn Arguments,
    ) -> Result<Option<AuditRecord>, Backlog> {
        if !row.is_audited() || !self.is_audited() {
            return Ok(None);
        }
        let Right { operation, resource } = row.rights[0];
        let name = request.resources()[0].unwrap_or(CLUSTER_NAME);
        // These two calls carry settings, which may hold secrets. Format them through the table of config keys, which
        // knows the values to hide.
        let any: &dyn Any = request;
        let values = match (any.downcast_ref::<CheckMirror>(), any.downcast_ref::<CreateRestoredTopic>()) {
            (Some(check), _) => values::of_mirror(&self.image().state, &check.mirror, &check.settings),
            (_, Some(topic)) => values::of_topic(&topic.settings),
            _ => Vec::new(),
        };
        let detail = Some(request.to_string()).filter(|detail| !detail.is_empty());
        let changes = vec![Change { detail, values, ..Change::of(operation, resource, name) }];
        if operation == Operation::ClusterAction {
            // Nodes make these calls on behalf of many users. Do not wait for a backlog, or one user could hold up the
            // others.
            return Ok(Some(self.record(Party::Service(row.name), changes)));
        }
        self.await_backlog().await?;
        Ok(Some(self.begin_audit(changes)))
    }

    /// Begins the record of changes that are about to be made. The caller has checked for a backlog.
    pub(crate) fn begin_audit(&self, changes: Vec<Change>) -> AuditRecord {
        self.record(self.party(), changes)
    }

    fn record(&self, party: Party, changes: Vec<Change>) -> AuditRecord {
        let env = Arc::clone(&self.cluster().env);
        let principal = self.principal.to_string();
        AuditRecord { env, party, principal, address: self.address, api: self.api_name(), changes }
    }

    pub(crate) fn has_backlog(&self) -> bool {
        self.cluster().env.audit_backlog(&self.party())
    }

    /// Waits until the audit log has no backlog for this client, so that it may make another change.
    ///
    /// Errors: the backlog remains after [`BACKLOG_TIMEOUT`]. On a controller's listener the error comes at once,
    /// because a broker's connection carries the requests of many users in order. That broker then retries the request.
    pub(crate) async fn await_backlog(&self) -> Result<(), Backlog> {
        let env = &self.cluster().env;
        let may_wait = self.client.peer.listener == Listener::Broker;
        let deadline = env.elapsed() + if may_wait { BACKLOG_TIMEOUT } else { Duration::ZERO };
        while self.has_backlog() {
            if env.elapsed() >= deadline {
                if let Some(left_out) = self.shared.refusals.take(env.elapsed()) {
                    tracing::warn!(principal = %bounded(&self.principal), left_out, "a change is refused: {Backlog}");
                }
                return Err(Backlog);
            }
            env.sleep(BACKLOG_INTERVAL).await;
        }
        Ok(())
    }
}
