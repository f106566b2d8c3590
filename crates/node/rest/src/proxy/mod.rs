//! Producing as in Confluent's REST Proxy (v2 and v3), reading by partition and offset, and the listings that
//! clients of that proxy ask for first. There are no consumer instances: no request leaves state behind.

mod checks;
mod encoding;
mod members;
mod read;
mod send;
mod topics;
mod v2;
mod v3;

use chronik_registry::Code;

use crate::call::Call;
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
