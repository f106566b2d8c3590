//! The conditions that a heartbeat's response reports without failing (`StreamsGroupHeartbeatResponse.Status`).

use chronik_types::codec::STRING_BYTES_MAX;
use chronik_wire::messages::streams_group_heartbeat_response::Status;

/// The status codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum StreamsStatus {
    /// The member's topology epoch is lower than the group's.
    StaleTopology = 0,
    /// A source topic does not exist.
    MissingSourceTopics = 1,
    /// The partition counts of the topics do not fit the topology.
    IncorrectlyPartitionedTopics = 2,
    /// A repartition or changelog topic does not exist yet.
    MissingInternalTopics = 3,
    /// A member has asked all instances to stop.
    ShutdownApplication = 4,
    /// A new target assignment is needed, but not due yet.
    AssignmentDelayed = 5,
    /// The member lacks a client tag that standby tasks are spread by. Only from version 1.
    MissingClientTags = 6,
}

impl StreamsStatus {
    /// Creates the status. The detail may contain client input, so it is truncated to the protocol's string limit.
    pub fn with(self, detail: impl AsRef<str>) -> Status {
        let detail = detail.as_ref();
        Status {
            status_code: self as i8,
            status_detail: detail[..detail.floor_char_boundary(STRING_BYTES_MAX)].into(),
        }
    }
}

/// Lists the first three items for a status detail, and counts the others.
pub fn summarize(items: impl IntoIterator<Item = impl AsRef<str>>) -> String {
    let mut items = items.into_iter();
    let named: Vec<String> = items.by_ref().take(3).map(|item| item.as_ref().to_owned()).collect();
    match items.count() {
        0 => named.join(", "),
        more => format!("{} and {more} additional topics", named.join(", ")),
    }
}
