//! The console's interface to the node that it runs in. `chronik_server` implements it, so that the console does not
//! depend on the broker.

use std::io;
use std::net::{IpAddr, TcpStream};
use std::pin::Pin;
use std::sync::Arc;

use chronik_config::{BrokerConfig, Endpoint, NodeConfig};
use chronik_registry::api::{Request, Response};
use chronik_registry::framing::{Identifier, Part};
use chronik_registry::{Error, RegistryState, Version};
use chronik_runtime::audit::{AuditRecord, FailedLogin};
use chronik_runtime::budget::Budget;
use chronik_schema::Schema;
use chronik_security::Principal;
use chronik_types::acl::Operation;
use chronik_types::{ErrorCode, NodeId, Offset};

/// The future of a call to the schema registry.
pub type Pending<'a, T> = Pin<Box<dyn Future<Output = Result<T, Error>> + 'a>>;
/// A version, and its parsed schema.
pub type ParsedVersion = (Arc<Version>, Arc<Schema>);
/// A callback that selects a schema version from the registry's state.
pub type Find<'a> = Box<dyn FnOnce(&RegistryState) -> Option<&Arc<Version>> + 'a>;

/// The node that serves the console.
pub trait LocalNode: Send + Sync {
    fn id(&self) -> NodeId {
        self.options().node_id
    }

    fn cluster_id(&self) -> &str;

    /// Returns the settings that the node was started with.
    fn options(&self) -> &NodeConfig;

    /// Returns the dynamic settings in force.
    fn config(&self) -> Arc<BrokerConfig>;

    /// Returns the memory that the console shares with the node's services.
    fn budget(&self) -> &Budget;

    /// Returns why the node does not serve clients yet, or `None` if it does.
    fn waits_for(&self) -> Option<String>;

    /// Returns the end of the committed metadata that the node has applied.
    fn metadata_end(&self) -> Offset;

    /// Opens a connection that the node treats as coming from `address` to `listener`.
    ///
    /// # Errors
    /// The connection cannot be set up.
    fn connect(&self, listener: &Endpoint, address: IpAddr) -> io::Result<TcpStream>;

    /// Authorizes `operation` on the cluster for a client of `listener` at `address`. A refusal is written to the audit
    /// log. For a permitted `change`, it returns the audit record, which the caller ends with the outcome.
    ///
    /// # Errors
    /// `CLUSTER_AUTHORIZATION_FAILED`, or `REQUEST_TIMED_OUT` if the user's earlier changes have not been written to
    /// the audit log yet.
    fn authorize(
        &self,
        listener: &Endpoint,
        address: IpAddr,
        principal: Principal,
        operation: Operation,
        change: Option<&str>,
    ) -> Result<Option<AuditRecord>, ErrorCode>;

    /// Whether a client of `listener` at `address` may read these topics or, with `None`, every topic.
    fn may_read(
        &self,
        listener: &Endpoint,
        address: IpAddr,
        principal: Principal,
        topics: Option<&[&str]>,
    ) -> bool;

    /// Returns the id of a SCRAM user's account, which is another if the user is deleted and made again.
    fn scram_account(&self, user: &str) -> Option<i64>;

    /// Whether the account that [`LocalNode::scram_account`] has returned still exists.
    fn has_scram_account(&self, user: &str, account: i64) -> bool;

    /// Audits a login that has failed before it reached the listener.
    fn audit_failed_login(&self, listener: &Endpoint, address: IpAddr, failed: FailedLogin<'_>);

    /// Returns the schema registry, with the rights of `principal` as a client of `listener` at `address`.
    fn registry(&self, listener: &Endpoint, address: IpAddr, principal: Principal) -> Box<dyn LocalRegistry>;
}

/// The node's schema registry, restricted to the rights of one principal.
pub trait LocalRegistry {
    /// Answers a request of the REST API. Returns `None` if another registry is the leader and must handle it.
    fn ask(&self, request: Request) -> Pending<'_, Option<Response>>;

    /// Returns the schemas that are loaded. With `is_current`, first waits until every schema that was registered
    /// before this call is loaded.
    fn schemas(&self, is_current: bool) -> Pending<'_, Box<dyn LocalSchemas>>;
}

/// The registry's schemas at one moment.
pub trait LocalSchemas {
    /// Returns the schema version that a record of `topic` refers to; `None` if it is unknown or may not be read.
    fn of_record(&self, topic: &str, part: Part, identifier: Identifier) -> Option<ParsedVersion>;

    /// Parses the version that `find` chooses.
    ///
    /// # Errors
    /// The user may not read that version, or it cannot be parsed.
    fn pick(&self, find: Find<'_>) -> Result<Option<ParsedVersion>, Error>;
}
