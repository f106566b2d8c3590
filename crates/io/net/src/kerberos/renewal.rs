//! The thread that replaces a process's tickets before they expire.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result};
use chronik_config::ListenerSecurity;

use super::OwnTickets;

/// How often the thread looks for tickets that are due.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Returns the current settings of a listener.
pub type Settings = Arc<dyn Fn() -> Option<Arc<ListenerSecurity>> + Send + Sync>;

impl OwnTickets {
    /// Starts the renewal thread unless it is already running. The thread exits when the tickets are dropped.
    ///
    /// # Errors
    /// The thread cannot be started.
    pub fn keep_fresh(self: &Arc<Self>, settings: Settings) -> Result<()> {
        if self.is_kept_fresh.swap(true, Ordering::Relaxed) {
            return Ok(());
        }
        let own = Arc::downgrade(self);
        let span = tracing::Span::current();
        let thread = thread::Builder::new().name("chronik-tickets".to_owned());
        let started = thread.spawn(move || span.in_scope(|| run(&own, &settings)));
        self.is_kept_fresh.store(started.is_ok(), Ordering::Relaxed);
        started.map(drop).context("start the thread that renews tickets")
    }
}

fn run(own: &Weak<OwnTickets>, settings: &Settings) -> Option<()> {
    let mut has_failed = false;
    loop {
        thread::sleep(CHECK_INTERVAL);
        let own = own.upgrade()?;
        let Some(listener) = settings().filter(|listener| OwnTickets::is_needed(listener)) else { continue };
        let outcomes = own.renew(&listener.sasl);
        if outcomes.is_empty() {
            continue;
        }
        let failure = outcomes.into_iter().find_map(Result::err).map(|error| format!("{error:#}"));
        match (&failure, std::mem::replace(&mut has_failed, failure.is_some())) {
            (Some(error), false) => tracing::warn!(error, "could not renew a Kerberos ticket; retrying"),
            (None, true) => tracing::info!("renewed the Kerberos tickets after earlier failures"),
            _ => {}
        }
    }
}
