//! AlterPartitionReassignments (45), versions 0-1: starts or cancels partition reassignments (KIP-455).
//!
//! v1 lets the client forbid changes of the replication factor (KIP-860); v0 always allows them. A null replica list
//! cancels the reassignment in progress. The response is sent once the controller has committed the change.

use chronik_host::controller::outcome;
use chronik_state::cluster::{AlterPartitionReassignments, CommandError, Reassignment, ReassignmentResults};
use chronik_state::records::Name;
use chronik_types::acl::Operation;
use chronik_wire::messages::alter_partition_reassignments_request::ReassignableTopic;
use chronik_wire::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use chronik_wire::messages::{AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse};

use crate::context::RequestContext;

super::serve!(AlterPartitionReassignmentsRequest => async handle);

async fn handle(
    context: RequestContext,
    request: AlterPartitionReassignmentsRequest,
) -> AlterPartitionReassignmentsResponse {
    let version = context.header.version;
    let permitted = context.authorize_cluster(Operation::Alter);
    let allow_replication_factor_change = request.allow_replication_factor_change || version < 1;
    let topics: Vec<_> = request.topics.into_iter().map(wanted).collect();
    let response = AlterPartitionReassignmentsResponse { error_message: None, ..Default::default() };
    let response = if version >= 1 {
        AlterPartitionReassignmentsResponse { allow_replication_factor_change, ..response }
    } else {
        response
    };
    if let Err(code) = permitted {
        let refused = |(name, partitions): &(Name, Vec<Reassignment>)| {
            let refused = partitions.iter().map(|(index, _)| (*index, Err(CommandError::code(code))));
            (name.clone(), refused.collect())
        };
        let results = topics.iter().map(refused).collect();
        return AlterPartitionReassignmentsResponse {
            error_code: code,
            responses: answered(&results),
            ..response
        };
    }
    match context
        .cluster()
        .ask_and_load(AlterPartitionReassignments { topics, allow_replication_factor_change })
        .await
    {
        Err(code) => AlterPartitionReassignmentsResponse { error_code: code, ..response },
        Ok(results) => AlterPartitionReassignmentsResponse { responses: answered(&results), ..response },
    }
}

fn answered(results: &ReassignmentResults) -> Vec<ReassignableTopicResponse> {
    let topics = results.iter().map(|(name, partitions)| {
        let partitions = partitions.iter().map(|(index, result)| {
            let (code, message) = outcome(result);
            ReassignablePartitionResponse {
                partition_index: *index,
                error_code: code,
                error_message: message,
            }
        });
        ReassignableTopicResponse { name: name.clone(), partitions: partitions.collect() }
    });
    topics.collect()
}

fn wanted(topic: ReassignableTopic) -> (Name, Vec<Reassignment>) {
    let partitions = topic.partitions.into_iter().map(|partition| {
        let replicas = partition.replicas;
        (partition.partition_index, replicas)
    });
    (topic.name.clone(), partitions.collect())
}
