//! The audit log: a file of JSON lines, written by a dedicated thread.
//!
//! No other thread ever touches the file, so a full pipe or a hung disk blocks nobody. A line stays in the [`queue`]
//! until it is written: a write that fails is repeated. The file is opened in append mode, so logrotate's
//! `copytruncate` works.

mod line;
mod queue;

use std::fs::{File, OpenOptions};
use std::io::{ErrorKind, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::{FileTypeExt, OpenOptionsExt};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use chronik_runtime::audit::{Act, AuditEvent};
use chronik_runtime::owner::Party;
use parking_lot::{Condvar, Mutex, MutexGuard};
use queue::{Queue, Source};

/// The delay before a failed write is retried.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// How often dropped events are reported.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// The audit logs of this process, which has one for each of its nodes.
static OPEN: Mutex<Vec<Weak<Shared>>> = Mutex::new(Vec::new());
static DROPPED: AtomicU64 = AtomicU64::new(0);

/// The audit log of a node. When it is dropped, its thread writes what is left, and ends.
pub(crate) struct AuditLog(Arc<Shared>);

struct Shared {
    queue: Mutex<Queue>,
    changed: Condvar,
    since: Instant,
}

impl AuditLog {
    /// Opens the file at `path` for appending. The path `stderr` means standard error. A new file is readable by its
    /// owner only.
    ///
    /// # Errors
    /// The file cannot be opened for writing, or the thread cannot be started.
    pub(crate) fn open(path: &str) -> Result<AuditLog> {
        // Open a FIFO for reading too, because opening it write-only would block until it has a reader.
        let is_fifo = std::fs::metadata(path).is_ok_and(|found| found.file_type().is_fifo());
        let file = match path {
            "stderr" => std::io::stderr().as_fd().try_clone_to_owned().map(File::from),
            _ => OpenOptions::new().create(true).append(true).read(is_fifo).mode(0o600).open(path),
        };
        AuditLog::writing_to(file.with_context(|| format!("open the audit log {path} (chronik.audit.log)"))?)
    }

    fn writing_to(sink: impl Write + Send + 'static) -> Result<AuditLog> {
        let shared =
            Arc::new(Shared { queue: Mutex::default(), changed: Condvar::new(), since: Instant::now() });
        let writer = Arc::clone(&shared);
        let thread = thread::Builder::new().name("chronik-audit".to_owned());
        thread.spawn(move || writer.write_to(sink)).context("start the thread that writes the audit log")?;
        let mut open = OPEN.lock();
        open.retain(|log| log.strong_count() > 0);
        open.push(Arc::downgrade(&shared));
        Ok(AuditLog(shared))
    }

    /// Queues the lines of an event, or counts it as dropped.
    pub(crate) fn record(&self, event: &AuditEvent<'_>) {
        let Act::Changed(changes) = event.act else {
            return self.offer(event, || vec![line::of(event)]);
        };
        if matches!(event.party, Party::Service(_)) {
            // A service's changes do not wait for the audit log's backlog. They are therefore droppable, or nothing
            // would bound their lines.
            return self.offer(event, || line::of_changes(event, changes.iter().collect()));
        }
        let (kept, failed): (Vec<_>, Vec<_>) =
            changes.iter().partition(|(_, outcome)| outcome.may_have_effect);
        if !kept.is_empty() {
            self.push(&event.party, line::of_changes(event, kept));
        }
        if !failed.is_empty() {
            self.offer(event, || line::of_changes(event, failed));
        }
    }

    fn offer(&self, event: &AuditEvent<'_>, lines: impl FnOnce() -> Vec<String>) {
        let source = Source::of(event);
        let is_admitted = self.0.queue.lock().admit(source.clone(), self.0.since.elapsed());
        let lines = is_admitted.then(lines);
        if !lines.is_some_and(|lines| self.0.queue.lock().push_admitted(source, &event.party, lines)) {
            DROPPED.fetch_add(1, Ordering::Relaxed);
        }
        self.0.changed.notify_all();
    }

    fn push(&self, party: &Party, lines: Vec<String>) {
        self.0.queue.lock().push(party, lines);
        self.0.changed.notify_all();
    }

    /// Whether a party has so many unwritten lines that its next change must wait.
    pub(crate) fn has_backlog(&self, party: &Party) -> bool {
        self.0.queue.lock().has_backlog(party)
    }
}

impl Drop for AuditLog {
    fn drop(&mut self) {
        self.0.queue.lock().is_closed = true;
        self.0.changed.notify_all();
    }
}

impl Shared {
    fn write_to(&self, mut sink: impl Write) {
        let mut report_at = Instant::now();
        let mut queue = self.queue.lock();
        loop {
            if queue.has_drops() && (queue.is_closed || Instant::now() >= report_at) {
                queue.report_drops();
                report_at = Instant::now() + REPORT_INTERVAL;
            }
            if let Some((party, line)) = queue.take() {
                MutexGuard::unlocked(&mut queue, || write_whole(&mut sink, line.as_bytes()));
                queue.written(&party, line.len());
                continue;
            }
            self.changed.notify_all();
            if queue.is_closed {
                return;
            } else if queue.has_drops() {
                self.changed.wait_until(&mut queue, report_at);
            } else {
                self.changed.wait(&mut queue);
            }
        }
    }

    /// Returns how many bytes are still unwritten at the deadline.
    fn flush(&self, deadline: Instant) -> usize {
        // Lock with a timeout, because the panic hook may call this on a thread that already holds the lock.
        let Some(mut queue) = self.queue.try_lock_until(deadline) else { return 0 };
        queue.report_drops();
        self.changed.notify_all();
        while queue.bytes() > 0 && !self.changed.wait_until(&mut queue, deadline).timed_out() {}
        queue.bytes()
    }
}

/// Writes a line, and retries for as long as it takes. The line is passed to a single `write`, so unless that is
/// partial it cannot interleave with another process's output.
fn write_whole(sink: &mut impl Write, mut line: &[u8]) {
    let mut has_failed = false;
    while !line.is_empty() {
        match sink.write(line) {
            Ok(count @ 1..) => line = &line[count..],
            Err(error) if !matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {
                if !std::mem::replace(&mut has_failed, true) {
                    tracing::error!(%error, "the audit log cannot be written: its lines wait (chronik.audit.log)");
                }
                thread::sleep(RETRY_INTERVAL);
            }
            _ => thread::sleep(RETRY_INTERVAL),
        }
    }
    if has_failed {
        tracing::info!("writing to the audit log has resumed");
    }
}

fn all() -> Vec<Arc<Shared>> {
    OPEN.lock().iter().filter_map(Weak::upgrade).collect()
}

/// Waits until all queued lines are written, or until the timeout.
pub(super) fn flush_all(timeout: Duration) {
    let deadline = Instant::now() + timeout;
    let bytes: usize = all().iter().map(|log| log.flush(deadline)).sum();
    if bytes > 0 {
        tracing::warn!(bytes, "the process is exiting before the last lines of the audit log were written");
    }
}

/// Returns the unwritten bytes, and how many events were dropped since the start.
pub(crate) fn figures() -> (usize, u64) {
    (all().iter().map(|log| log.queue.lock().bytes()).sum(), DROPPED.load(Ordering::Relaxed))
}

#[cfg(test)]
mod tests;
