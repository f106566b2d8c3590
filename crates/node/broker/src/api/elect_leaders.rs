//! ElectLeaders (43), versions 0-2: triggers preferred or unclean leader elections.
//!
//! v1 adds the election type and a top-level error (KIP-460), v2 is flexible. The response is sent once the controller
//! has committed the change. A null list means all partitions, and the response then omits those that needed no
//! election. An unknown election type gets INVALID_REQUEST, both at the top level and per partition.

use chronik_broker_core::controller::{outcome, refuse_all};
use chronik_metadata::cluster::{CommandError, ElectLeaders, Election, ElectionResults};
use chronik_metadata::records::Name;
use chronik_types::acl::Operation;
use chronik_types::{ErrorCode, PartitionIndex};
use chronik_wire::messages::elect_leaders_response::{PartitionResult, ReplicaElectionResult};

use crate::context::RequestContext;

type Partitions = Vec<(Name, Vec<PartitionIndex>)>;

super::serve!(ElectLeadersRequest => async handle);

async fn handle(context: RequestContext, request: Request) -> Response {
    let cluster = context.cluster();
    let version = context.header.version;
    let partitions: Option<Partitions> =
        request.topic_partitions.map(|all| all.into_iter().map(|one| (one.topic, one.partitions)).collect());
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
    if election == Election::Unclean {
        cluster.quorum.await_log_reports().await;
    }
    match cluster.ask_and_load(ElectLeaders { election, partitions: partitions.clone() }).await {
        Ok(results) => Response { replica_election_results: answered(&results), ..Default::default() },
        Err(code) => refused(version, partitions, &CommandError::code(code)),
    }
}

/// Builds an error response. The error is repeated per partition, because version 0 has no top-level error.
fn refused(version: i16, partitions: Option<Partitions>, refused: &CommandError) -> Response {
    let topics = partitions.into_iter().flatten();
    let results = topics.map(|(name, indexes)| (name, refuse_all(indexes, refused.clone()))).collect();
    let error_code = if version >= 1 { refused.code } else { ErrorCode::None };
    Response { error_code, replica_election_results: answered(&results), ..Default::default() }
}

fn answered(results: &ElectionResults) -> Vec<ReplicaElectionResult> {
    let topics = results.iter().map(|(name, partitions)| {
        let partitions = partitions.iter().map(|(index, result)| {
            let (error_code, error_message) = outcome(result);
            PartitionResult { partition_id: *index, error_code, error_message }
        });
        ReplicaElectionResult { topic: name.clone(), partition_result: partitions.collect() }
    });
    topics.collect()
}
