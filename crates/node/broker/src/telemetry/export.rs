//! Sends the metrics of clients to an OTLP/HTTP address.
//!
//! A client never waits for the collector. Pushes are queued in memory and sent together, one request at a time. When
//! the queue is full, the oldest are dropped.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use chronik_config::{OtlpConfig, Secret};
use chronik_runtime::backoff::Backoff;
use chronik_runtime::env::{Env, Post, PostError};
use chronik_runtime::metrics::Metrics;
use chronik_runtime::wait::Changes;
use chronik_types::lock::Mutex;

const QUEUE_BYTES_MAX: usize = 16 << 20;
/// The most bytes of one request, unless a single push has more.
const REQUEST_BYTES_MAX: usize = 2 << 20;
/// How long pushes are collected before they are sent.
const LINGER: Duration = Duration::from_secs(1);
const BACKOFF: Backoff = Backoff::from_millis(1000, 30_000);
/// How many times a request is attempted before its metrics are dropped.
const ATTEMPTS_MAX: u32 = 10;

#[derive(Default)]
pub(super) struct Exporter {
    queue: Mutex<Queue>,
    arrived: Changes,
}

#[derive(Default)]
struct Queue {
    /// Each encoded push, and its number of data points.
    pushes: VecDeque<(Vec<u8>, usize)>,
    bytes: usize,
}

impl Queue {
    fn pop(&mut self) -> Option<(Vec<u8>, usize)> {
        self.pushes.pop_front().inspect(|(push, _)| self.bytes -= push.len())
    }
}

impl Exporter {
    /// Queues an encoded push. Returns the number of older data points that were dropped to make room.
    pub(super) fn enqueue(&self, push: Vec<u8>, points: usize) -> usize {
        let mut dropped = 0;
        let mut queue = self.queue.lock();
        while queue.bytes + push.len() > QUEUE_BYTES_MAX
            && let Some((_, points)) = queue.pop()
        {
            dropped += points;
        }
        queue.bytes += push.len();
        queue.pushes.push_back((push, points));
        drop(queue);
        self.arrived.notify();
        dropped
    }

    /// Removes the body of the next request from the queue, and returns it with its number of data points.
    fn take(&self) -> Option<(Bytes, usize)> {
        let mut queue = self.queue.lock();
        let (mut body, mut points) = queue.pop()?;
        while queue.pushes.front().is_some_and(|(next, _)| body.len() + next.len() <= REQUEST_BYTES_MAX)
            && let Some((next, more)) = queue.pop()
        {
            body.extend(next);
            points += more;
        }
        Some((body.into(), points))
    }

    /// Sends what is queued, for as long as the node runs.
    pub(super) async fn run(&self, env: &dyn Env, otlp: &OtlpConfig, metrics: &Metrics) {
        let mut is_failing = false;
        loop {
            let arrived = self.arrived.next();
            if self.queue.lock().pushes.is_empty() {
                arrived.over().await;
            }
            env.sleep(LINGER).await;
            let backlog = self.queue.lock().bytes;
            for _ in 0..backlog.div_ceil(REQUEST_BYTES_MAX / 2) {
                let Some((body, points)) = self.take() else { break };
                let counter = match send(env, otlp, body, &mut is_failing).await {
                    Ok(()) => &metrics.telemetry_points_exported,
                    Err(_) => &metrics.telemetry_points_dropped,
                };
                counter.inc_by(points as u64);
            }
        }
    }
}

/// Sends a request, and retries it after a transient failure. Logs when sending begins to fail, and when it works
/// again.
async fn send(env: &dyn Env, otlp: &OtlpConfig, body: Bytes, is_failing: &mut bool) -> Result<(), PostError> {
    let url = &*otlp.url;
    let post = Post {
        url,
        authorization: otlp.authorization.as_ref().map(Secret::reveal),
        truststore: otlp.truststore.as_deref(),
        content_type: "application/x-protobuf",
        body,
    };
    let mut attempts = 0;
    loop {
        let outcome = env.post(&post).await;
        match (&outcome, std::mem::replace(is_failing, outcome.is_err())) {
            (Err(error), false) => {
                tracing::warn!(%error, "the metrics of clients cannot be sent: check chronik.telemetry.otlp.url");
            }
            (Ok(()), true) => tracing::info!(url, "the export of client metrics has resumed"),
            _ => {}
        }
        attempts += 1;
        if attempts == ATTEMPTS_MAX || !outcome.as_ref().is_err_and(|error| error.is_transient) {
            return outcome;
        }
        env.sleep(BACKOFF.after(attempts - 1)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_queue_drops_its_oldest_pushes() {
        let exporter = Exporter::default();
        let dropped: usize = (0..20).map(|number| exporter.enqueue(vec![number; 1 << 20], 3)).sum();
        let (body, points) = exporter.take().unwrap();
        assert_eq!((dropped, body[0], body.len(), points), (4 * 3, 4, REQUEST_BYTES_MAX, 2 * 3));
        assert_eq!(exporter.queue.lock().bytes, QUEUE_BYTES_MAX - REQUEST_BYTES_MAX);
    }
}
