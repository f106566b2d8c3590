//! Connects the web console to the node that serves it, by implementing the console's `LocalNode` trait.

use std::io;
use std::net::{IpAddr, TcpStream};
use std::sync::Arc;

use chronik_broker::{HttpClient, Node, RegistryAnswer, Schemas};
use chronik_config::{BrokerConfig, Endpoint, NodeConfig};
use chronik_console::Console;
use chronik_console::node::{Find, LocalNode, LocalRegistry, LocalSchemas, ParsedVersion, Pending};
use chronik_registry::api::{Request, Response};
use chronik_registry::framing::{Identifier, Part};
use chronik_runtime::audit::{AuditRecord, FailedLogin};
use chronik_security::Principal;
use chronik_types::acl::Operation;
use chronik_types::{ErrorCode, Offset};

use crate::listener::in_process::InProcessListener;

/// Starts the console of a node. Must be called within the runtime that serves it.
pub(crate) fn open(node: &Arc<Node>) -> Arc<Console> {
    let listener = InProcessListener::new(Arc::clone(node));
    let console = Console::new(Box::new(ConsoleNode { node: Arc::clone(node), listener }));
    node.tasks().spawn(Arc::clone(&console).expire_trends());
    console
}

struct ConsoleNode {
    node: Arc<Node>,
    listener: InProcessListener,
}

impl LocalNode for ConsoleNode {
    fn cluster_id(&self) -> &str {
        self.node.cluster_id()
    }

    fn options(&self) -> &NodeConfig {
        self.node.options()
    }

    fn config(&self) -> Arc<BrokerConfig> {
        self.node.config()
    }

    fn budget(&self) -> &chronik_broker::Budget {
        self.node.budget()
    }

    fn waits_for(&self) -> Option<String> {
        let reason = self.node.waits_for();
        if self.node.is_serving() { None } else { reason }
    }

    fn metadata_end(&self) -> Offset {
        self.node.inspect().image.end
    }

    fn connect(&self, listener: &Endpoint, address: IpAddr) -> io::Result<TcpStream> {
        self.listener.open(listener, address)
    }

    fn authorize(
        &self,
        listener: &Endpoint,
        address: IpAddr,
        principal: Principal,
        operation: Operation,
        change: Option<&str>,
    ) -> Result<Option<AuditRecord>, ErrorCode> {
        let client = self.node.http_client(Arc::clone(&listener.listener), address, Arc::new(principal));
        client.authorize_cluster(operation, change)
    }

    fn may_read(
        &self,
        listener: &Endpoint,
        address: IpAddr,
        principal: Principal,
        topics: Option<&[&str]>,
    ) -> bool {
        self.node.http_client(Arc::clone(&listener.listener), address, Arc::new(principal)).may_read(topics)
    }

    fn scram_account(&self, user: &str) -> Option<i64> {
        self.node.image().state.scram_account(user)
    }

    fn has_scram_account(&self, user: &str, account: i64) -> bool {
        self.node.image().state.has_scram_account(user, account)
    }

    fn audit_failed_login(&self, listener: &Endpoint, address: IpAddr, failed: FailedLogin<'_>) {
        let client =
            self.node.http_client(Arc::clone(&listener.listener), address, Arc::new(Principal::anonymous()));
        client.audit_failed_login(failed.mechanism, failed.user, failed.because);
    }

    fn registry(&self, listener: &Endpoint, address: IpAddr, principal: Principal) -> Box<dyn LocalRegistry> {
        let client = self.node.http_client(Arc::clone(&listener.listener), address, Arc::new(principal));
        Box::new(ConsoleRegistry(client))
    }
}

struct ConsoleRegistry(HttpClient);

impl LocalRegistry for ConsoleRegistry {
    fn ask(&self, request: Request) -> Pending<'_, Option<Response>> {
        Box::pin(async move {
            Ok(match self.0.ask_registry(Arc::new(request)).await? {
                RegistryAnswer::Response(response) => Some(response),
                RegistryAnswer::Forward(_) => None,
            })
        })
    }

    fn schemas(&self, is_current: bool) -> Pending<'_, Box<dyn LocalSchemas>> {
        Box::pin(async move {
            Ok(Box::new(ConsoleSchemas(self.0.schemas(is_current).await?)) as Box<dyn LocalSchemas>)
        })
    }
}

struct ConsoleSchemas(Schemas);

impl LocalSchemas for ConsoleSchemas {
    fn of_record(&self, topic: &str, part: Part, identifier: Identifier) -> Option<ParsedVersion> {
        self.0.of_record((topic, part), identifier)
    }

    fn pick(&self, find: Find<'_>) -> Result<Option<ParsedVersion>, chronik_registry::Error> {
        self.0.pick(find)
    }
}
