//! The `quorum-state` file: the epoch, its leader, and this node's vote (Kafka's `ElectionState`).
//!
//! Kafka's `FileQuorumStateStore` writes one JSON object, which these functions write and read byte for byte.
//! `data_version` 0 belongs to static quorums (`kraft.version` 0) and lists the voters; 1 has the directory of the
//! voted replica instead (KIP-853).

use chronik_types::{LeaderEpoch, NodeId, uuid_from_text, uuid_to_text};
use serde::Serialize;
use serde_json::{Map, Value, json};
use thiserror::Error;

use crate::{DirectoryId, ReplicaKey, VoterSet};

/// The election state that a node must persist. Within an epoch, neither the vote nor the leader is ever replaced by
/// another.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct QuorumState {
    /// The highest epoch seen.
    pub epoch: LeaderEpoch,
    /// The leader of that epoch, if known.
    pub leader: Option<NodeId>,
    /// The candidate that this node voted for in that epoch.
    pub voted: Option<ReplicaKey>,
}

/// Why the `quorum-state` file could not be parsed.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum QuorumStateError {
    /// The file is not a JSON object, or a field has the wrong type or an invalid value.
    #[error("quorum-state: {0}")]
    Malformed(&'static str),
    /// The `data_version` is not one that this code knows.
    #[error("quorum-state: data_version {0} is not supported")]
    UnsupportedVersion(i64),
}

impl QuorumState {
    /// The state of a node that has seen nothing yet.
    pub const EMPTY: QuorumState = QuorumState { epoch: LeaderEpoch(0), leader: None, voted: None };

    /// The file's content: version 0 while `kraft_version` is 0 (then with the ids of `voters`), else version 1.
    pub fn to_json(&self, kraft_version: i16, voters: &VoterSet) -> String {
        let leader = self.leader.unwrap_or(NodeId::NONE);
        let voted = self.voted.unwrap_or(ReplicaKey::without_directory(NodeId::NONE));
        let is_static = kraft_version == 0;
        let data = QuorumStateData {
            cluster_id: is_static.then_some(""),
            leader_id: leader.0,
            leader_epoch: self.epoch.0,
            voted_id: voted.id.0,
            voted_directory_id: (!is_static).then(|| uuid_to_text(voted.directory.0)),
            applied_offset: is_static.then_some(0),
            current_voters: is_static.then(|| voters.ids().map(|id| json!({ "voterId": id.0 })).collect()),
            data_version: u8::from(!is_static),
        };
        serde_json::to_string(&data).expect("numbers and strings always serialize")
    }

    /// Reads the file's content. Unknown members are skipped, absent ones have Kafka's defaults.
    ///
    /// # Errors
    /// The text is not valid `quorum-state` JSON, or has an unknown `data_version`.
    pub fn from_json(text: &str) -> Result<QuorumState, QuorumStateError> {
        let members: Map<String, Value> = serde_json::from_str(text.trim())
            .map_err(|_| QuorumStateError::Malformed("it is not the JSON that Kafka writes"))?;
        let number = |name: &str, absent: i64| {
            let number = members.get(name).map_or(Some(absent), Value::as_i64);
            number.ok_or(QuorumStateError::Malformed("a number is expected"))
        };
        let id = |name: &str| {
            let number = number(name, -1)?;
            let id =
                i32::try_from(number).map_err(|_| QuorumStateError::Malformed("an id is out of range"))?;
            Ok::<_, QuorumStateError>((id >= 0).then_some(NodeId(id)))
        };
        let version = number("data_version", 0)?;
        if !(0..=1).contains(&version) {
            return Err(QuorumStateError::UnsupportedVersion(version));
        }
        let directory = match members.get("votedDirectoryId") {
            Some(Value::String(text)) => DirectoryId(
                uuid_from_text(text).ok_or(QuorumStateError::Malformed("votedDirectoryId is not an id"))?,
            ),
            _ => DirectoryId::NONE,
        };
        let epoch = i32::try_from(number("leaderEpoch", -1)?)
            .map_err(|_| QuorumStateError::Malformed("leaderEpoch is out of range"))?;
        Ok(QuorumState {
            epoch: LeaderEpoch(epoch.max(0)),
            leader: id("leaderId")?,
            voted: id("votedId")?.map(|id| ReplicaKey::new(id, directory)),
        })
    }
}

/// Kafka's `QuorumStateData`, with its fields in the order in which Kafka writes them.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct QuorumStateData {
    #[serde(skip_serializing_if = "Option::is_none")]
    cluster_id: Option<&'static str>,
    leader_id: i32,
    leader_epoch: i32,
    voted_id: i32,
    #[serde(skip_serializing_if = "Option::is_none")]
    voted_directory_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    applied_offset: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    current_voters: Option<Vec<Value>>,
    #[serde(rename = "data_version")]
    data_version: u8,
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Written by Apache Kafka 4.3.1 with `kraft.version` 1 and 0.
    const DYNAMIC: &str = r#"{"leaderId":1,"leaderEpoch":1,"votedId":-1,"votedDirectoryId":"AAAAAAAAAAAAAAAAAAAAAA","data_version":1}"#;
    const STATIC: &str = r#"{"clusterId":"","leaderId":1,"leaderEpoch":1,"votedId":-1,"appliedOffset":0,"currentVoters":[{"voterId":1}],"data_version":0}"#;

    fn leads() -> QuorumState {
        QuorumState { epoch: LeaderEpoch(1), leader: Some(NodeId(1)), voted: None }
    }

    #[test]
    fn reads_what_kafka_writes() {
        assert_eq!(QuorumState::from_json(DYNAMIC), Ok(leads()));
        assert_eq!(QuorumState::from_json(STATIC), Ok(leads()));
    }

    #[test]
    fn writes_what_kafka_writes() {
        let voters = VoterSet::of_static("CONTROLLER", [(NodeId(1), "localhost".into(), 9093)]);
        assert_eq!(leads().to_json(1, &voters), DYNAMIC);
        assert_eq!(leads().to_json(0, &voters), STATIC);
    }

    #[test]
    fn a_vote_survives_the_file() {
        let directory = DirectoryId(uuid::Uuid::from_u128(0x1234_5678));
        let state = QuorumState {
            epoch: LeaderEpoch(7),
            leader: None,
            voted: Some(ReplicaKey::new(NodeId(3), directory)),
        };
        assert_eq!(QuorumState::from_json(&state.to_json(1, &VoterSet::default())), Ok(state));
    }

    #[test]
    fn refuses_what_it_cannot_trust() {
        for text in
            ["", "{", "[]", "{}x", r#"{"leaderEpoch":"1"}"#, r#"{"leaderEpoch":99999999999}"#, "{\"a\"}"]
        {
            assert!(QuorumState::from_json(text).is_err(), "{text}");
        }
        assert_eq!(
            QuorumState::from_json(r#"{"data_version":2}"#),
            Err(QuorumStateError::UnsupportedVersion(2))
        );
        assert!(QuorumState::from_json(&"{\"a\":".repeat(100_000)).is_err());
    }
}
