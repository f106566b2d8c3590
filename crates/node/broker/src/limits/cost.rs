//! Estimates, before decoding, whether a request may keep a thread busy for long.
//!
//! The cost of a producer's, consumer's or node's request grows with its size. The cost of an admin request also
//! depends on the cluster's state or on a pattern. Admin requests are rare, so all of them count as expensive.

use chronik_wire::ApiKey;
use chronik_wire::api::Quota;

/// The largest request that counts as cheap. A larger one can name thousands of partitions.
const CHEAP_BYTES_MAX: usize = 32 << 10;
/// The largest cheap Produce request. Nearly all of it is records, which cost little for their size.
const CHEAP_PRODUCE_BYTES_MAX: usize = 2 << 20;

/// Whether the request in `frame` (without its size prefix) is expensive.
pub(crate) fn is_expensive(frame: &[u8]) -> bool {
    let Some(api) = frame.first_chunk().and_then(|key| ApiKey::from_key(i16::from_be_bytes(*key))) else {
        return false;
    };
    if api == ApiKey::Produce {
        return frame.len() > CHEAP_PRODUCE_BYTES_MAX;
    }
    frame.len() > CHEAP_BYTES_MAX || !is_routine(api)
}

fn is_routine(api: ApiKey) -> bool {
    use ApiKey::{
        AddOffsetsToTxn, AddPartitionsToTxn, ApiVersions, ConsumerGroupHeartbeat, EndTxn, Envelope, Fetch,
        FindCoordinator, Heartbeat, InitProducerId, JoinGroup, LeaveGroup, ListOffsets, Metadata,
        OffsetCommit, OffsetFetch, OffsetForLeaderEpoch, SaslAuthenticate, SaslHandshake, SyncGroup,
        TxnOffsetCommit, WriteTxnMarkers,
    };
    match api {
        ApiVersions | SaslHandshake | SaslAuthenticate | Metadata | FindCoordinator => true,
        Fetch | ListOffsets | OffsetForLeaderEpoch | OffsetCommit | OffsetFetch => true,
        JoinGroup | SyncGroup | Heartbeat | LeaveGroup | ConsumerGroupHeartbeat => true,
        InitProducerId | AddPartitionsToTxn | AddOffsetsToTxn | TxnOffsetCommit | EndTxn
        | WriteTxnMarkers => true,
        ApiKey::StreamsGroupHeartbeat => true,
        // PushTelemetry is cheap here, because its payload is decoded on another thread.
        ApiKey::GetTelemetrySubscriptions | ApiKey::PushTelemetry => true,
        ApiKey::ShareFetch | ApiKey::ShareAcknowledge => true,
        Envelope => false,
        _ => api.info().quota == Quota::Exempt,
    }
}
