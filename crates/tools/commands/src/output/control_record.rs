//! Converts KRaft control records to JSON, with the field names of Kafka's messages.

use chronik_records::internal::quorum::{ControlRecord, ReplicaKey, Voter};
use chronik_types::uuid_to_text;
use serde_json::{Value, json};

/// Returns the record's type name and its fields as JSON.
pub fn shown(record: &ControlRecord) -> (&'static str, Value) {
    match record {
        ControlRecord::LeaderChange(change) => {
            let replicas = |keys: &[ReplicaKey]| keys.iter().map(replica).collect::<Vec<_>>();
            let content = json!({
                "leaderId": change.leader.0,
                "voters": replicas(&change.voters),
                "grantingVoters": replicas(&change.granting),
            });
            ("LeaderChange", content)
        }
        ControlRecord::SnapshotHeader(header) => {
            ("SnapshotHeader", json!({ "lastContainedLogTimestamp": header.last_contained_log_timestamp }))
        }
        ControlRecord::SnapshotFooter(_) => ("SnapshotFooter", json!({})),
        ControlRecord::KRaftVersion(version) => ("KRaftVersion", json!({ "kRaftVersion": version })),
        ControlRecord::Voters(voters) => {
            ("KRaftVoters", json!({ "voters": voters.iter().map(voter).collect::<Vec<_>>() }))
        }
    }
}

fn replica(key: &ReplicaKey) -> Value {
    json!({ "voterId": key.id.0, "voterDirectoryId": uuid_to_text(key.directory.0) })
}

fn voter(voter: &Voter) -> Value {
    let mut content = replica(&voter.key);
    let endpoints = voter.endpoints.0.iter();
    let endpoints = endpoints.map(|at| json!({ "name": &*at.listener, "host": &*at.host, "port": at.port }));
    content["endpoints"] = endpoints.collect();
    content["kRaftVersionFeature"] = json!({
        "minSupportedVersion": voter.versions.min, "maxSupportedVersion": voter.versions.max,
    });
    content
}

#[cfg(test)]
mod tests {
    use chronik_records::internal::quorum::{KRaftVersionRange, VoterSet};
    use chronik_types::NodeId;

    use super::*;

    #[test]
    fn voters_are_shown_with_their_addresses() {
        let mut set: Vec<Voter> =
            VoterSet::of_static("CONTROLLER", [(NodeId(1), "a".into(), 9093)]).iter().cloned().collect();
        set[0].versions = KRaftVersionRange { min: 0, max: 1 };
        let (kind, content) = shown(&ControlRecord::Voters(VoterSet::new(set)));
        assert_eq!(kind, "KRaftVoters");
        let voter = &content["voters"][0];
        assert_eq!((&voter["voterId"], &voter["endpoints"][0]["port"]), (&1.into(), &9093.into()));
        assert_eq!(voter["kRaftVersionFeature"]["maxSupportedVersion"], 1);
    }
}
