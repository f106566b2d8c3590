//! The outcomes of the transactions that are open at a segment's end.
//!
//! Their markers are in later segments, which a lost cluster may never have uploaded. But a segment is uploaded only
//! below the last stable offset, so the outcomes are known at upload time, and are stored in the segment's manifest.

use chronik_types::ProducerId;
use serde_json::{Value, json};

const MEMBER: &str = "abortedLater";

/// Encodes the producers whose open transactions were aborted, for the manifest. Unlisted transactions were committed.
pub fn describe_aborted(aborted: &[ProducerId]) -> Value {
    json!({ MEMBER: aborted.iter().map(|producer| producer.0).collect::<Vec<_>>() })
}

/// The inverse of [`describe_aborted`]. Returns `None` if the manifest has no such list, as when Kafka wrote it.
pub fn aborted_later(extra: Option<&Value>) -> Option<Vec<ProducerId>> {
    extra?.get(MEMBER)?.as_array()?.iter().map(|producer| producer.as_i64().map(ProducerId)).collect()
}
