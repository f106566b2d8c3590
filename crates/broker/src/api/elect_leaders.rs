//! ElectLeaders (43), versions 0-2: triggers preferred or unclean leader elections.
//!
//! v1 adds the election type and a top-level error (KIP-460), v2 is flexible. The response is sent once the controller
//! has committed the change. A null list means all partitions, and the response then omits those that needed no
//! election. An unknown election type gets INVALID_REQUEST, both at the top level and per partition.

use chronik_host::controller::outcome;
use chronik_state::cluster::{CommandError, ElectLeaders, Election, ElectionResults};
use chronik_state::records::Name;
use chronik_types::acl::Operation;
use chronik_types::{ErrorCode, PartitionIndex};
use chronik_wire::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};
use chronik_wire::messages::{ElectLeadersRequest, ElectLeadersResponse};

use crate::context::RequestContext;

type Partitions = Vec<(Name, Vec<PartitionIndex>)>;

super::serve!(ElectLeadersRequest => async handle);

async fn handle(context: RequestContext, request: ElectLeadersRequest) -> ElectLeadersResponse {
    let (cluster, version) = (context.cluster(), context.header.version);
    let partitions: Option<Partitions> = request.topic_partitions.map(|topics| {
        let topics = topics.into_iter().map(|topic| {
            let indexes = topic.partitions.into_iter();
            (topic.topic.clone(), indexes.collect())
        });
        topics.collect()
    });
    if let Err(code) = context.authorize_cluster(Operation::Alter) {
        return refused(version, partitions, &CommandError::code(code));
    }
    let election = match request.election_type {
        0 => Election::Preferred,
        1 => Election::Unclean,
        other => {
            let message = format!("Unknown election type {other}");
            return refused(version, partitions, &CommandError::new(ErrorCode::InvalidRequest, message));
        }
    };
    match cluster.ask_and_load(ElectLeaders { election, partitions: partitions.clone() }).await {
        Ok(results) => {
            ElectLeadersResponse { replica_election_results: answered(&results), ..Default::default() }
        }
        Err(code) => refused(version, partitions, &CommandError::code(code)),
    }
}

/// Builds an error response. The error is repeated per partition, because version 0 has no top-level error.
fn refused(version: i16, partitions: Option<Partitions>, refused: &CommandError) -> ElectLeadersResponse {
    let partitions = partitions.unwrap_or_default().into_iter().map(|(name, indexes)| {
        let results = indexes.into_iter().map(|index| (index, Err(refused.clone())));
        (name, results.collect())
    });
    let response = ElectLeadersResponse {
        replica_election_results: answered(&partitions.collect()),
        ..Default::default()
    };
    if version >= 1 { ElectLeadersResponse { error_code: refused.code, ..response } } else { response }
}

fn answered(results: &ElectionResults) -> Vec<ReplicaElectionResult> {
    let topics = results.iter().map(|(name, partitions)| {
        let partitions = partitions.iter().map(|(index, result)| {
            let (code, message) = outcome(result);
            PartitionResult { partition_id: *index, error_code: code, error_message: message }
        });
        ReplicaElectionResult { topic: name.clone(), partition_result: partitions.collect() }
    });
    topics.collect()
}
