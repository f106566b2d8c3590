//! The values with a special meaning in a ListOffsets request (`ListOffsetsRequest`). All but the last are timestamps.

use chronik_types::NodeId;

/// The high watermark, the last stable offset or the log end offset, depending on who asks.
pub const LATEST: i64 = -1;
/// The log start offset.
pub const EARLIEST: i64 = -2;
/// The record with the largest timestamp (KIP-734).
pub const MAX_TIMESTAMP: i64 = -3;
/// The first offset on the replica's disk (KIP-405).
pub const EARLIEST_LOCAL: i64 = -4;
/// The last offset that is uploaded (KIP-1005).
pub const LATEST_TIERED: i64 = -5;
/// The first offset that is not uploaded (KIP-1023).
pub const EARLIEST_PENDING_UPLOAD: i64 = -6;

/// The replica id that followers answer too.
pub const DEBUGGING_REPLICA: NodeId = NodeId(-2);
