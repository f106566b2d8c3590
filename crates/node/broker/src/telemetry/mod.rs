//! Receives the metrics that clients push (KIP-714), and puts them on the metrics page or sends them to an OTLP
//! address.
//!
//! No task runs and no payload is read until a subscription asks a client for metrics.

mod export;
mod subscriptions;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use chronik_broker_core::cluster::Cluster;
use chronik_records::batch::{Codec, decompress_body};
use chronik_runtime::env::Urgency;
use chronik_runtime::metrics::{self, Metrics};
use chronik_telemetry::otlp::Payload;
use chronik_telemetry::{Instance, Instances, Origin, Page, Selection};
use chronik_types::lock::Mutex;
use chronik_wire::messages::PushTelemetryRequest;

use export::Exporter;
use subscriptions::Subscriptions;

/// The interval between checks for clients that have stopped pushing.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(10);

/// The broker's side of client telemetry.
pub(crate) struct Telemetry {
    cluster: Arc<Cluster>,
    metrics: Arc<Metrics>,
    subscriptions: Subscriptions,
    page: Mutex<Page>,
    exporter: Exporter,
    has_task: AtomicBool,
}

impl Telemetry {
    pub(crate) fn new(cluster: &Arc<Cluster>, metrics: &Arc<Metrics>) -> Arc<Telemetry> {
        Arc::new(Telemetry {
            cluster: Arc::clone(cluster),
            metrics: Arc::clone(metrics),
            subscriptions: Subscriptions::default(),
            page: Mutex::new(Page::new(cluster.options.telemetry.series_max)),
            exporter: Exporter::default(),
            has_task: AtomicBool::new(false),
        })
    }

    /// Returns the client instance of `origin` from a connection's `instances`, updated to the current subscriptions.
    pub(crate) fn instance<'a>(&self, instances: &'a mut Instances, origin: &Origin) -> &'a mut Instance {
        let current = self.subscriptions.current(&self.cluster);
        instances.get(origin.instance_id, current.generation, || Selection::of(current.usable(), origin))
    }

    /// Stores or exports the metrics of an accepted push. This decompresses them, so it must not run on a network
    /// thread.
    ///
    /// # Errors
    /// The payload is malformed, or too large when decompressed.
    pub(crate) fn receive(
        self: &Arc<Self>,
        origin: &Origin,
        selection: &Selection,
        codec: Codec,
        push: &PushTelemetryRequest,
    ) -> Result<(), String> {
        let cluster = &self.cluster;
        let config = &cluster.options.telemetry;
        let codec = if push.metrics.is_empty() { Codec::None } else { codec };
        let plain = decompress_body(codec, &push.metrics, config.push_bytes_max)
            .map_err(|error| error.to_string())?;
        let payload =
            Payload::decode(&plain, |name| selection.includes(name)).map_err(|error| error.to_string())?;
        self.start_task();
        let mut dropped = payload.left_out;
        if config.otlp.is_none() {
            let mut page = self.page.lock();
            dropped += page.push(origin, selection, &payload, cluster.env.elapsed());
            if push.terminating {
                page.terminate(origin);
            }
            self.metrics.telemetry_series.set(page.series() as i64);
        } else if payload.points > 0 {
            let request = payload.encode(origin, &cluster.cluster_id, cluster.node_id());
            dropped += self.exporter.enqueue(request, payload.points);
        }
        self.metrics.telemetry_points_dropped.inc_by(dropped as u64);
        Ok(())
    }

    /// Returns the clients' part of the metrics page.
    pub(crate) fn page(&self) -> metrics::Page {
        self.expire();
        self.page.lock().render(self.cluster.env.elapsed())
    }

    fn expire(&self) {
        let mut page = self.page.lock();
        page.expire(self.cluster.env.elapsed());
        self.metrics.telemetry_series.set(page.series() as i64);
    }

    /// Starts the task that sends the metrics, or the one that expires them, unless it runs already.
    fn start_task(self: &Arc<Self>) {
        if self.has_task.swap(true, Ordering::Relaxed) {
            return;
        }
        let here = Arc::clone(self);
        self.cluster.tasks.spawn(async move {
            let env = &*here.cluster.env;
            if let Some(otlp) = &here.cluster.options.telemetry.otlp {
                return here.exporter.run(env, otlp, &here.metrics).await;
            }
            loop {
                env.sleep(EXPIRY_INTERVAL).await;
                let here = Arc::clone(&here);
                env.block(Urgency::Maintenance, Box::new(move || here.expire()));
            }
        });
    }
}
