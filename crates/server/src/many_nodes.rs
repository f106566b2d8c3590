//! Runs several nodes in one process, each with its own environment, listeners and directories. They communicate over
//! sockets, like nodes in separate processes, and share only the runtime.
//!
//! The nodes stop together, so there is no leadership handover, but their logs are closed cleanly.

use std::pin::Pin;
use std::sync::Arc;

use anyhow::{Context, Result};
use chronik_broker::{Node, in_force};
use tokio::task::JoinSet;
use tracing::{Instrument, Span};

use super::env::audit::AuditLog;
use super::{Descriptors, Launch, TokioEnv, install_panic_hook, runtime, start, stop_signal};

/// Completes when the process is asked to stop.
pub(crate) type Stop<'a> = Pin<&'a mut (dyn Future<Output = Result<()>> + 'a)>;

/// Starts the nodes, runs `meanwhile` once all of them serve clients, and then stops them. Returns the result of
/// `meanwhile`, or `None` if a stop signal arrived during startup.
///
/// # Errors
/// A node cannot be started, or `meanwhile` fails.
pub fn run<T>(
    launches: Vec<Launch>,
    meanwhile: impl AsyncFnOnce(&[Arc<Node>], Stop<'_>) -> Result<T>,
) -> Result<Option<T>> {
    install_panic_hook();
    let descriptors = Descriptors::claim(launches.len());
    let runtime = runtime()?;
    let (nodes, result) = runtime.block_on(async {
        let stop = stop_signal()?;
        tokio::pin!(stop);
        let mut starting = JoinSet::new();
        for launch in launches {
            let span = launch.span.clone();
            let in_force = in_force(&launch.file);
            let audit = launch.config.audit_log.as_deref().map(AuditLog::open).transpose()?;
            let env = TokioEnv::new(
                runtime.handle().clone(),
                &launch.config,
                Arc::clone(&in_force),
                audit,
                span.clone(),
            )?;
            let own = span.clone();
            let started = async move { (own, start(env, launch, in_force, descriptors).await) };
            starting.spawn(started.instrument(span));
        }
        let nodes = tokio::select! {
            biased;
            stopped = &mut stop => {
                stopped?;
                return Ok((Vec::new(), None));
            }
            nodes = all(&mut starting) => nodes?,
        };
        let plain: Vec<Arc<Node>> = nodes.iter().map(|(_, node)| Arc::clone(node)).collect();
        let result = meanwhile(&plain, stop.as_mut()).await?;
        anyhow::Ok((nodes, Some(result)))
    })?;
    // Cancel all nodes at once. Otherwise a node that still runs would take over from one whose listeners have closed.
    for (_, node) in &nodes {
        node.tasks().cancel();
    }
    for (span, node) in &nodes {
        runtime.block_on(node.stop().instrument(span.clone()));
    }
    runtime.shutdown_background();
    tracing::info!(nodes = nodes.len(), "stopped cleanly");
    Ok(result)
}

/// Waits for all nodes to start, and returns them sorted by id. Fails as soon as one of them fails.
async fn all(starting: &mut JoinSet<(Span, Result<Arc<Node>>)>) -> Result<Vec<(Span, Arc<Node>)>> {
    let mut nodes = Vec::new();
    while let Some(joined) = starting.join_next().await {
        let (span, started) = joined.context("a node panicked at start")?;
        nodes.push((span, started?));
    }
    nodes.sort_unstable_by_key(|(_, node)| node.id());
    Ok(nodes)
}
