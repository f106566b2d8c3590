//! GetTelemetrySubscriptions (71), version 0 (KIP-714).
//!
//! A client without an instance id is given one. The response has the push interval and the metrics to push; if it has
//! no metrics, the client asks again after the interval. Asking earlier gets `THROTTLING_QUOTA_EXCEEDED`, unless the
//! subscriptions have changed or a push was refused for its subscription id or codec. No ACL is needed, as in Kafka.

use chronik_records::batch::Codec;
use chronik_types::ErrorCode;

use crate::context::RequestContext;

/// The compression codecs that clients may use for their metrics, in order of preference.
const CODECS: [Codec; 4] = [Codec::Zstd, Codec::Lz4, Codec::Gzip, Codec::Snappy];

super::serve!(GetTelemetrySubscriptionsRequest => handle, else error_code);

fn handle(context: &RequestContext, request: Request) -> Result<Response, ErrorCode> {
    let cluster = context.cluster();
    let mut id = request.client_instance_id;
    if id.is_nil() {
        id = uuid::Builder::from_random_bytes(cluster.env.random().to_be_bytes()).into_uuid();
    }
    let mut instances = context.client.telemetry.lock();
    let instance = context.shared.telemetry.instance(&mut instances, &context.origin(id));
    instance.ask(cluster.env.elapsed())?;
    Ok(Response {
        client_instance_id: id,
        subscription_id: instance.selection.id,
        accepted_compression_types: CODECS.map(|codec| codec as i8).to_vec(),
        push_interval_ms: instance.selection.interval_ms,
        telemetry_max_bytes: cluster.options.telemetry.push_bytes_max as i32,
        delta_temporality: true,
        requested_metrics: instance.selection.metrics.clone(),
        ..Default::default()
    })
}
