//! The tagged field that carries questions about records that wait to the leader of their partition.

use chronik_calls::{Query, Refusal, decode, encode};
use chronik_types::{ErrorCode, NodeId};
use chronik_wire::messages::DescribeLogDirsRequest;
use serde::de::DeserializeOwned;

use super::{Client, Error};

impl Client {
    /// Asks one broker about `subject`. `T` is the type that the query names.
    pub(crate) fn ask_queue<T: DeserializeOwned>(
        &mut self,
        node: NodeId,
        subject: &str,
        query: &Query,
    ) -> Result<T, Error> {
        if self.route.channel_to(node).is_none() {
            self.brokers()?;
        }
        let request = DescribeLogDirsRequest {
            topics: Some(Vec::new()),
            queue_query: encode(query),
            ..Default::default()
        };
        let reply = self.call_node(node, i16::MAX, |_| request)?.queue_reply;
        decode(&reply).and_then(|answer: Result<T, Refusal>| answer).map_err(|refusal| {
            let code = ErrorCode::from_code(refusal.code);
            let message = Some(refusal.message).filter(|message| *message != code.to_string());
            Error::Refused { subject: subject.to_owned(), code, message }
        })
    }

    /// Asks the leader of a partition, and after a change of leader the new one.
    pub(crate) fn ask_queue_leader<T: DeserializeOwned>(
        &mut self,
        topic: &super::Topic,
        partition: i32,
        query: &Query,
    ) -> Result<T, Error> {
        let subject = format!("{}-{partition}", topic.name);
        let mut known = topic.leader(partition).ok();
        self.retry(|client| {
            let leader = match known.take() {
                Some(leader) => leader,
                None => client.topic_now(&topic.name, false)?.leader(partition)?,
            };
            client.ask_queue(leader, &subject, query)
        })
    }
}
