//! The signals that stop a node: SIGTERM, SIGINT, and SIGHUP, which a terminal sends when it is closed.

use std::fs;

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
    let hangup = (!is_hangup_ignored()).then(|| signal(SignalKind::hangup())).transpose();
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

/// Returns whether the process was started with SIGHUP ignored, according to `proc(5)`.
fn is_hangup_ignored() -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    ignores_hangup(&status)
}

fn ignores_hangup(status: &str) -> bool {
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    // SIGHUP is signal 1, the lowest bit.
    mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).is_some_and(|mask| mask & 1 == 1)
}

#[cfg(test)]
mod tests {
    #[test]
    fn nohup_is_seen_in_the_mask_of_ignored_signals() {
        assert!(super::ignores_hangup("SigBlk:\t0000000000000000\nSigIgn:\t0000000000001001\n"));
        assert!(!super::ignores_hangup("SigIgn:\t0000000000001000\n"));
        assert!(!super::ignores_hangup(""));
    }
}
