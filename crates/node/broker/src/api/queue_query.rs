//! Authorizes and answers the queries about records that wait and about tables, which travel in a tagged field of DescribeLogDirs.

use bytes::Bytes;
use chronik_calls::{Query, Refusal, decode, encode, schedule, table};
use chronik_types::TopicPartition;
use chronik_types::acl::{Operation, ResourceType};

use crate::context::RequestContext;

/// Returns the encoded reply.
pub(super) async fn answer(context: &RequestContext, query: &[u8]) -> Bytes {
    let schedules = &context.shared.schedules;
    match decode(query) {
        Ok(Query::Schedule(schedule::Query::Status { topic })) => {
            let is_wanted = |name: &str| {
                topic.as_ref().is_none_or(|topic| topic == name)
                    && context.may(Operation::Describe, ResourceType::Topic, name)
            };
            encode(&Ok::<_, Refusal>(schedules.status(is_wanted).await))
        }
        Ok(Query::Schedule(schedule::Query::Pending { topic, partition, select, limit })) => {
            encode(&match context.authorize_topic(Operation::Read, &topic) {
                Ok(()) => schedules.pending(&TopicPartition::new(topic, partition), select, limit).await,
                Err(code) => Err(code.into()),
            })
        }
        Ok(Query::Share(query)) => super::share_query::answer(context, query).await,
        Ok(Query::Table(query)) => answer_table(context, query).await,
        Err(refusal) => encode(&Err::<(), _>(refusal)),
    }
}

async fn answer_table(context: &RequestContext, query: table::Query) -> Bytes {
    let tables = context.shared.tables.as_ref();
    let may = |operation| move |topic: &str| context.authorize_topic(operation, topic);
    match (query, tables) {
        (table::Query::Status { topic }, _) => {
            let is_wanted =
                |name: &str| topic.as_ref().is_none_or(|topic| topic == name) && context.may_describe(name);
            encode(&Ok::<_, Refusal>(tables.map(|tables| tables.status(is_wanted)).unwrap_or_default()))
        }
        (table::Query::Verify { id }, Some(tables)) => {
            encode(&tables.verdict(&id, may(Operation::Read)).await)
        }
        (table::Query::Drop { id }, Some(tables)) => {
            encode(&tables.drop_table(&id, may(Operation::Delete)).await)
        }
        (_, None) => encode(&Err::<(), _>(Refusal::from(chronik_types::ErrorCode::NotCoordinator))),
    }
}
