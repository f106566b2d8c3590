//! The order in which requests of one connection take effect.
//!
//! Kafka starts a connection's next request only when the previous one is answered, so each sees the effects of those
//! before it. Clients observe the same here, but requests whose order is fixed as soon as they start (appends and
//! coordinator operations) are pipelined, so that one sync or commit covers them all. Requests on a controller listener
//! multiplex many clients on one connection, and do not wait for each other.
//!
//! On any listener, a request that describes ACLs, configurations or credentials never starts early, or its large
//! responses would pile up in memory.

use chronik_wire::{ApiKey, Listener};

/// Whether a request may begin while those before it wait for their answers.
pub(crate) fn begins_early(listener: Listener, api: ApiKey) -> bool {
    if listener == Listener::Controller {
        return !has_large_response(api);
    }
    matches!(
        api,
        ApiKey::Produce
            | ApiKey::Envelope
            | ApiKey::JoinGroup
            | ApiKey::SyncGroup
            | ApiKey::Heartbeat
            | ApiKey::LeaveGroup
            | ApiKey::OffsetCommit
            | ApiKey::OffsetDelete
            | ApiKey::ConsumerGroupHeartbeat
            | ApiKey::StreamsGroupHeartbeat
            | ApiKey::AddPartitionsToTxn
            | ApiKey::AddOffsetsToTxn
            | ApiKey::EndTxn
            | ApiKey::WriteTxnMarkers
            | ApiKey::InitializeShareGroupState
            | ApiKey::ReadShareGroupState
            | ApiKey::WriteShareGroupState
            | ApiKey::DeleteShareGroupState
            | ApiKey::ReadShareGroupStateSummary
    )
}

/// Whether later requests may start early while this one is the oldest unanswered. Fetches allow that because they
/// change nothing.
pub(crate) fn lets_others_begin(listener: Listener, api: ApiKey) -> bool {
    listener == Listener::Controller
        || matches!(api, ApiKey::Fetch | ApiKey::OffsetFetch)
        || begins_early(listener, api)
}

/// Whether a controller listener's API can have a response much larger than its request.
fn has_large_response(api: ApiKey) -> bool {
    matches!(
        api,
        ApiKey::DescribeAcls
            | ApiKey::DescribeConfigs
            | ApiKey::DescribeDelegationToken
            | ApiKey::DescribeUserScramCredentials
    )
}
