//! ListOffsets finds the first record at or after a timestamp, and the record with the largest timestamp (KIP-734),
//! whether that record is local or remote.

use chronik_types::{ErrorCode, Offset};
use chronik_wire::messages::list_offsets_response::ListOffsetsPartitionResponse;

use super::{Case, Cleanup, History, Replica};
use crate::invariants::Violation;

/// Asks ListOffsets for the record with the largest timestamp.
pub const MAX_TIMESTAMP: i64 = -3;

impl History {
    /// Checks the answer to a request for `wanted`, a time or [`MAX_TIMESTAMP`]. `replica` is the leader as it was when
    /// the request was sent.
    pub fn looked_up(&self, replica: &Replica, wanted: i64, answer: &ListOffsetsPartitionResponse) {
        let known = &mut *self.lock();
        let log = &known.logs[&replica.key()];
        // The request identifies the topic by name, so it may have reached a new topic with the same name.
        if answer.error_code.is_retriable()
            || known.is_gone(replica.view.topic_id)
            || log.cleanup == Cleanup::Compact
        {
            return;
        }
        let offset = answer.offset;
        let high_watermark = replica.view.high_watermark;
        let is_found = offset >= Offset::ZERO;
        let largest = |to| log.max_timestamp(log.floor, to).map(|max| max.0);
        let time = log.max_timestamp(offset, Offset(offset.0 + 1)).map(|time| time.0);
        let is_right = match (wanted, is_found) {
            _ if answer.error_code != ErrorCode::None => false,
            // The record with the largest timestamp may be uncommitted, or may lie below the log start offset.
            (MAX_TIMESTAMP, _) if offset >= log.end || !is_found => true,
            (MAX_TIMESTAMP, _) => time == Some(answer.timestamp) && largest(high_watermark) <= time,
            (_, true) => {
                time == Some(answer.timestamp) && time >= Some(wanted) && largest(offset) < Some(wanted)
            }
            (_, false) => largest(high_watermark) < Some(wanted),
        };
        if is_right {
            known.cases.count(Case::RemoteLookup, (is_found && offset < replica.view.local_start).into());
        } else {
            known.violated(Violation::new(
                "lookups are exact",
                format!("{replica}: {wanted} gives {answer:?}"),
            ));
        }
    }
}
