//! PushTelemetry (72), version 0 (KIP-714).
//!
//! A reserved instance id gets `INVALID_REQUEST`; then come the checks of [`chronik_telemetry::Instance::push`]. A
//! payload larger than `telemetry.max.bytes` gets `TELEMETRY_TOO_LARGE`. One that is malformed, or exceeds that limit
//! only when decompressed, gets `INVALID_RECORD`. Metrics that no subscription asks for are ignored. No ACL is needed.

use std::sync::Arc;

use chronik_records::batch::Codec;
use chronik_runtime::heavy::Meter;
use chronik_types::ErrorCode;

use crate::context::RequestContext;

super::serve!(PushTelemetryRequest => async handle, else error_code);

async fn handle(context: &RequestContext, request: Request) -> Result<Response, ErrorCode> {
    // The ids 0 and 1 are reserved (Kafka's `Uuid.RESERVED`).
    if request.client_instance_id.as_u128() <= 1 {
        return Err(ErrorCode::InvalidRequest);
    }
    let cluster = context.cluster();
    let telemetry = Arc::clone(&context.shared.telemetry);
    let origin = context.origin(request.client_instance_id);
    let codec = u8::try_from(request.compression_type).ok().and_then(Codec::from_bits);
    let selection = {
        let mut instances = context.client.telemetry.lock();
        let instance = telemetry.instance(&mut instances, &origin);
        instance.push(
            cluster.env.elapsed(),
            request.subscription_id,
            request.terminating,
            codec.is_some(),
        )?;
        Arc::clone(&instance.selection)
    };
    let codec = codec.expect("a push with an unknown codec is not admitted");
    if request.metrics.len() > cluster.options.telemetry.push_bytes_max {
        return Err(ErrorCode::TelemetryTooLarge);
    }
    if selection.metrics.is_empty() {
        return Ok(Response::default());
    }
    let receive = move |_: &Meter<'_>| telemetry.receive(&origin, &selection, codec, &request);
    context.compute(receive).await.map(|()| Response::default()).map_err(|reason| {
        tracing::debug!(address = %context.address, reason, "the metrics that a client pushed are refused");
        ErrorCode::InvalidRecord
    })
}
