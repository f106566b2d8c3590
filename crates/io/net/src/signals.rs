//! The signals that stop a node: SIGTERM, SIGINT, and SIGHUP, which a terminal sends when it is closed.

use anyhow::Context;
use tokio::signal::unix::{Signal, SignalKind, signal};

/// Returns a future that completes at the first stop signal. After this call, those signals no longer terminate the
/// process by default.
///
/// # Errors
/// The signal handlers cannot be installed.
pub fn stop_signal() -> anyhow::Result<impl Future<Output = anyhow::Result<()>>> {
    let mut terminate = signal(SignalKind::terminate()).context("wait for SIGTERM")?;
    let mut interrupt = signal(SignalKind::interrupt()).context("wait for SIGINT")?;
    // Do not handle SIGHUP if it is ignored: that would undo `nohup`.
    let hangup = (!chronik_os::is_hangup_ignored()).then(|| signal(SignalKind::hangup())).transpose();
    let mut hangup = hangup.context("wait for SIGHUP")?;
    Ok(async move {
        tokio::select! {
            biased;
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
            () = received(&mut hangup) => {}
        }
        Ok(())
    })
}

async fn received(signal: &mut Option<Signal>) {
    match signal {
        Some(signal) => drop(signal.recv().await),
        None => std::future::pending().await,
    }
}
