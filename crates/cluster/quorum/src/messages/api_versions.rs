//! ApiVersions (18), sent by the leader to a node that is to become a voter.
//!
//! A `kraft.version` range that starts at 0 is only listed from version 4 on (KAFKA-17011). An older node therefore
//! reports no range and cannot be added.

use bytes::Bytes;
use chronik_raft::{ApiVersionsResponse, KRaftVersionRange, RaftResponse};
use chronik_wire::client::decode_response;
use chronik_wire::messages::ApiVersionsRequest;

use super::Fault;

const KRAFT_VERSION: &str = "kraft.version";

pub(super) fn read(version: i16, frame: Bytes) -> Result<RaftResponse, Fault> {
    let (_, response) = decode_response::<ApiVersionsRequest>(version, frame)?;
    let feature = response.supported_features.iter().find(|feature| &*feature.name == KRAFT_VERSION);
    Ok(RaftResponse::ApiVersions(ApiVersionsResponse {
        error: response.error_code,
        versions: feature
            .map(|feature| KRaftVersionRange { min: feature.min_version, max: feature.max_version }),
    }))
}
