//! AlterPartitionReassignments (45), versions 0-1: starts or cancels partition reassignments (KIP-455).
//!
//! v1 lets the client forbid changes of the replication factor (KIP-860); v0 always allows them. A null replica list
//! cancels the reassignment in progress. The response is sent once the controller has committed the change.

use chronik_broker_core::controller::{outcome, refuse_all};
use chronik_metadata::cluster::{AlterPartitionReassignments, Reassignment, ReassignmentResults};
use chronik_metadata::records::Name;
use chronik_types::acl::Operation;
use chronik_wire::messages::alter_partition_reassignments_request::ReassignableTopic;
use chronik_wire::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};

use crate::context::RequestContext;

super::serve!(AlterPartitionReassignmentsRequest => async handle);

async fn handle(context: RequestContext, request: Request) -> Response {
    let allow_replication_factor_change = request.allow_replication_factor_change;
    let topics: Vec<_> = request.topics.into_iter().map(wanted).collect();
    let response = Response { allow_replication_factor_change, error_message: None, ..Default::default() };
    if let Err(error_code) = context.authorize_cluster(Operation::Alter) {
        let refused = topics.into_iter().map(|(name, partitions)| {
            (name, refuse_all(partitions.into_iter().map(|(index, _)| index).collect(), error_code))
        });
        return Response { error_code, responses: answered(&refused.collect()), ..response };
    }
    let command =
        AlterPartitionReassignments { principal: context.asker(), topics, allow_replication_factor_change };
    match context.cluster().ask_and_load(command).await {
        Err(error_code) => Response { error_code, ..response },
        Ok(results) => Response { responses: answered(&results), ..response },
    }
}

fn answered(results: &ReassignmentResults) -> Vec<ReassignableTopicResponse> {
    let topics = results.iter().map(|(name, partitions)| {
        let partitions = partitions.iter().map(|(index, result)| {
            let (error_code, error_message) = outcome(result);
            ReassignablePartitionResponse { partition_index: *index, error_code, error_message }
        });
        ReassignableTopicResponse { name: name.clone(), partitions: partitions.collect() }
    });
    topics.collect()
}

fn wanted(topic: ReassignableTopic) -> (Name, Vec<Reassignment>) {
    (topic.name, topic.partitions.into_iter().map(|one| (one.partition_index, one.replicas)).collect())
}
