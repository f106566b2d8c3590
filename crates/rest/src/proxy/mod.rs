//! Producing as in Confluent's REST Proxy (v2 and v3), reading by partition and offset, and the listings that
//! clients of that proxy ask for first. There are no consumer instances: no request leaves state behind.

mod encoding;
mod members;
mod read;
mod send;
mod topics;
mod v2;
mod v3;

use chronik_registry::Code;
use chronik_schema::UnknownMembers;
use chronik_state::cluster::Topic;
use chronik_types::acl::Operation;
use chronik_types::{ErrorCode, PartitionIndex};
use hyper::header;

use crate::Call;
use crate::reply::Reply;

/// The method, path and summary of each operation.
pub(crate) const ROUTES: &[(&str, &str, &str)] = &[
    ("GET", "/brokers", "List the ids of the brokers"),
    ("GET", "/topics", "List topics"),
    ("GET", "/topics/{topic}", "Describe a topic"),
    ("POST", "/topics/{topic}", "Produce records (v2)"),
    ("GET", "/topics/{topic}/partitions", "Describe the partitions of a topic"),
    ("POST", "/topics/{topic}/partitions/{partition}", "Produce records to a partition (v2)"),
    ("GET", "/topics/{topic}/partitions/{partition}/records", "Read records from an offset"),
    ("GET", "/v3/clusters", "List the cluster"),
    ("POST", "/v3/clusters/{cluster}/topics/{topic}/records", "Produce records (v3)"),
];

pub(crate) async fn answer(call: &Call<'_>, body: Vec<u8>) -> Result<Reply, Reply> {
    let path: Vec<&str> = call.head.uri.path().split('/').filter(|segment| !segment.is_empty()).collect();
    match (call.head.method.as_str(), &path[..]) {
        ("GET", ["brokers"]) => Ok(topics::brokers(call)),
        ("GET", ["topics"]) => topics::list(call).await,
        ("GET", ["topics", topic]) => topics::describe(call, topic, true).await,
        ("POST", ["topics", topic]) => v2::produce(call, topic, None, body).await,
        ("GET", ["topics", topic, "partitions"]) => topics::describe(call, topic, false).await,
        ("POST", ["topics", topic, "partitions", index]) => v2::produce(call, topic, Some(index), body).await,
        ("GET", ["topics", topic, "partitions", index, "records"]) => read::records(call, topic, index).await,
        ("GET", ["v3", "clusters"]) => Ok(topics::clusters(call)),
        ("POST", ["v3", "clusters", cluster, "topics", topic, "records"]) => {
            v3::produce(call, cluster, topic, body).await
        }
        _ => {
            Err(Code::NoSuchPath.with("No such path for this method. /openapi.json lists the paths.").into())
        }
    }
}

/// Looks up a topic, authorizes an operation on it, and checks the client's quota for that.
fn topic(call: &Call<'_>, name: &str, operation: Operation) -> Result<Topic, Reply> {
    let topic = call.client.topic(name, operation).map_err(|code| match code {
        ErrorCode::TopicAuthorizationFailed => Reply::error(
            40301,
            format!("This request needs the operation {operation:?} on the topic '{name}'."),
        ),
        _ => Reply::error(40401, format!("Topic '{name}' not found.")),
    })?;
    let debt =
        call.client.quota_debt(operation == Operation::Read).filter(|_| operation != Operation::Describe);
    match debt {
        None => Ok(topic),
        Some(debt) => Err(Reply::error(
            42901,
            format!("The byte quota is exceeded for another {} ms.", debt.as_millis()),
        )
        .with_header(header::RETRY_AFTER, (debt.as_secs() + 1).into())),
    }
}

fn text(body: Vec<u8>) -> Result<String, Reply> {
    String::from_utf8(body).map_err(|_| Reply::error(400, "The body is not UTF-8."))
}

fn unknown_members(call: &Call<'_>) -> UnknownMembers {
    if call.service.config.drops_unknown_members { UnknownMembers::Drop } else { UnknownMembers::Refuse }
}

fn partition(topic: &Topic, index: Option<i64>) -> Result<PartitionIndex, Reply> {
    let index = index.and_then(|index| index.try_into().ok()).map(PartitionIndex);
    index.filter(|index| topic.partition(*index).is_some()).ok_or_else(|| {
        let name = &topic.name;
        let last = topic.partitions.len() - 1;
        Reply::error(40402, format!("Partition not found: topic '{name}' has the partitions 0 to {last}."))
    })
}
