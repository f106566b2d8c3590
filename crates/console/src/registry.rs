//! The node's schema registry, as the visitor may see it.
//!
//! The registry is called inside the process, with the principal that the visitor's Kafka login has. If that principal
//! cannot be determined, the visitor gets no schemas.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use chronik_admin::Client;
use chronik_admin::schemas::Refusal;
use chronik_registry::api::Request;
use chronik_schema::Json;
use tokio::runtime::Handle;

use super::node::{LocalRegistry, LocalSchemas};
use super::visit::Visit;

/// How long a page waits for the registry to load or to catch up with its topic.
const TIMEOUT: Duration = Duration::from_secs(3);

/// The visitor's access to the registry.
pub(crate) struct Registry(Box<dyn LocalRegistry>);

impl Registry {
    /// Returns whether this node has a registry.
    pub(crate) fn is_enabled(visit: &Visit) -> bool {
        visit.console.node.options().registry.is_some()
    }

    /// Opens the registry for the visitor, whose Kafka client is `client`.
    ///
    /// # Errors
    /// The node no longer accepts the visitor's password, or the visitor's principal is unknown.
    pub(crate) fn open(visit: &Visit, client: &mut Client) -> Result<Registry> {
        // The registry checks no password, so a Kafka request proves that the session's is still valid.
        client.brokers()?;
        let listener = visit.entrance.listener().context("the console has no listener")?;
        let principal =
            visit.principal().context("Schemas are not shown, because your principal is unknown")?;
        Ok(Registry(visit.console.node.registry(listener, visit.address, principal)))
    }

    /// Sends a GET of the REST API, and returns the answer.
    ///
    /// # Errors
    /// A [`Refusal`], or the registry does not answer in time.
    pub(crate) fn get(&self, target: &str) -> Result<Json> {
        let response = wait(self.0.ask(Request::new("GET", target, Vec::new())?))??;
        let response = response.context("Only the registry's leader can answer this.")?;
        let json = Json::parse(&response.body)?;
        if response.status >= 300 {
            let message = json.get("message").and_then(Json::as_str).unwrap_or_default().to_owned();
            bail!(Refusal { status: response.status, message });
        }
        Ok(json)
    }

    /// Returns all schemas that were registered so far or, if the end of their topic is unknown, those loaded here.
    pub(crate) fn schemas(&self) -> Result<Box<dyn LocalSchemas>> {
        match wait(self.0.schemas(true)) {
            Ok(Ok(schemas)) => Ok(schemas),
            _ => Ok(wait(self.0.schemas(false))??),
        }
    }
}

/// Blocks a page's thread until `answer` is ready.
fn wait<T>(answer: impl Future<Output = T>) -> Result<T> {
    let answer = Handle::current().block_on(async { tokio::time::timeout(TIMEOUT, answer).await });
    answer.ok().context("The schema registry does not answer: its topic is loading, or has no leader.")
}
