//! CreatePartitions (37), versions 0-3.
//!
//! v2 is flexible, v3 adds quota errors. `count` is the new total. The response is sent once the controller has
//! committed the change and, within a short time limit, every live broker knows of it.

use chronik_broker_core::controller::{outcome, refuse_all};
use chronik_metadata::cluster::{CommandError, CreatePartitions, MorePartitions, Seed};
use chronik_metadata::records::Name;
use chronik_types::acl::Operation;
use chronik_wire::messages::create_partitions_request::CreatePartitionsTopic;
use chronik_wire::messages::create_partitions_response::CreatePartitionsTopicResult;

use crate::context::RequestContext;

super::serve!(CreatePartitionsRequest => async handle);

async fn handle(context: RequestContext, mut request: Request) -> Response {
    let cluster = context.cluster();
    let mut refused = Vec::new();
    request.topics.retain(|topic| match check(&context, topic) {
        Ok(()) => true,
        Err(why) => {
            refused.push((topic.name.clone(), Err(why)));
            false
        }
    });
    let names: Vec<Name> = request.topics.iter().map(|topic| topic.name.clone()).collect();
    let topics = request.topics.into_iter().map(more).collect();
    let command = CreatePartitions {
        principal: context.asker(),
        topics,
        validate_only: request.validate_only,
        seed: Seed(cluster.env.random()),
    };
    let results = cluster.ask_and_await_brokers(command).await.unwrap_or_else(|code| refuse_all(names, code));
    let results = results.iter().chain(&refused).map(|(name, result)| {
        let (error_code, error_message) = outcome(result);
        CreatePartitionsTopicResult { name: name.clone(), error_code, error_message }
    });
    Response { results: results.collect(), ..Default::default() }
}

/// Authorizes altering the topic and charges its new partitions to the controller mutation quota.
fn check(context: &RequestContext, topic: &CreatePartitionsTopic) -> Result<(), CommandError> {
    context.authorize_topic(Operation::Alter, &topic.name)?;
    let image = context.image();
    let known = image.state.topic_named(&topic.name).map_or(0, |topic| topic.partitions.len());
    let more = usize::try_from(topic.count).unwrap_or(0).saturating_sub(known);
    context.charge_mutations(more)
}

fn more(topic: CreatePartitionsTopic) -> MorePartitions {
    let assignments = topic.assignments.map(|all| all.into_iter().map(|one| one.broker_ids).collect());
    MorePartitions { name: topic.name, count: topic.count, assignments }
}
