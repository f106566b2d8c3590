//! The outcomes of the transactions that are open at a segment's end.
//!
//! Their markers are in later segments, which a lost cluster may never have uploaded. But a segment is uploaded only
//! below the last stable offset, so the outcomes are known then, and go into our member of its manifest.

use chronik_types::ProducerId;
use serde_json::{Value, json};

const MEMBER: &str = "abortedLater";

/// Returns our member of the manifest for a segment. Its other open transactions were committed.
pub fn describe_aborted(aborted: &[ProducerId]) -> Value {
    json!({ MEMBER: aborted.iter().map(|producer| producer.0).collect::<Vec<_>>() })
}

/// The inverse of [`describe_aborted`]; `None` if the manifest does not tell, as Kafka's do not.
pub fn aborted_later(extra: Option<&Value>) -> Option<Vec<ProducerId>> {
    extra?.get(MEMBER)?.as_array()?.iter().map(|producer| producer.as_i64().map(ProducerId)).collect()
}
