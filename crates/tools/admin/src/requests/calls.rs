//! Sends "calls": the admin requests that only Chronik brokers serve (docs/design/calls.md).

use std::time::Duration;

use chronik_calls::{Call, DescribeBalancer, Refusal, mirror};
use chronik_types::{ErrorCode, NodeId};
use futures_util::future::join_all;

use super::{Client, Error, Topic};

/// The timeout of a request to the controller whose answer is optional.
const SHORT_TIMEOUT: Duration = Duration::from_secs(2);

impl Client {
    /// Sends a call about `subject` to one broker, or with `None` to any.
    ///
    /// # Errors
    /// The broker does not answer, or refuses. The error is [`Error::Kafka`] if the broker supports no calls.
    pub fn ask<C: Call>(
        &mut self,
        node: Option<NodeId>,
        subject: &str,
        call: &C,
    ) -> Result<C::Answer, Error> {
        let reply = match node {
            Some(node) => {
                if self.route.channel_to(node).is_none() {
                    self.brokers()?;
                }
                self.call_node(node, i16::MAX, |_| call.clone())?
            }
            None => self.call_any(i16::MAX, |_| call.clone())?,
        };
        reply.result.map_err(|Refusal { code, message }| {
            let message = Some(message).filter(|message| *message != code.to_string());
            Error::Refused { subject: subject.to_owned(), code, message }
        })
    }

    /// Like [`Client::ask`], but returns `None` if the broker runs Kafka, does not run the service, or denies the call
    /// to this user. An older Chronik broker that lacks the call is an error, because it may have state that it cannot
    /// report.
    pub(crate) fn ask_if_served<C: Call>(
        &mut self,
        node: Option<NodeId>,
        subject: &str,
        call: &C,
    ) -> Result<Option<C::Answer>, Error> {
        match self.ask(node, subject, call) {
            Err(Error::Kafka { .. } | Error::Refused { code: Refusal::NO_SERVICE, .. }) => Ok(None),
            Err(error) if error.is_denied() => Ok(None),
            answer => answer.map(Some),
        }
    }

    /// Fills in [`super::Partition::arriving`]. It asks the controller only if a replica is out of sync.
    pub fn note_arriving(&self, topics: &mut [Topic]) {
        if !topics.iter().flat_map(|topic| &topic.partitions).any(|one| one.isr.len() < one.replicas.len()) {
            return;
        }
        let status = self.with_timeout(SHORT_TIMEOUT).ask(None, "the moves", &DescribeBalancer {});
        for one in status.into_iter().flat_map(|status| status.moves) {
            let mut partitions = topics
                .iter_mut()
                .filter(|topic| topic.name == one.topic)
                .flat_map(|topic| &mut topic.partitions);
            if let Some(partition) = partitions.find(|partition| partition.index == one.partition.0)
                && [one.from, one.to].iter().all(|id| partition.replicas.contains(&id.0))
            {
                partition.arriving = Some(one.to.0);
            }
        }
    }

    /// Sends a call to the leader of a partition. Retries with the new leader after a change of leader.
    pub(crate) fn ask_leader<C: Call>(
        &mut self,
        topic: &Topic,
        partition: i32,
        call: &C,
    ) -> Result<C::Answer, Error> {
        let subject = format!("{}-{partition}", topic.name);
        let mut known = topic.leader(partition).ok();
        self.retry(|client| {
            let leader = match known.take() {
                Some(leader) => leader,
                None => client.topic_now(&topic.name, false)?.leader(partition)?,
            };
            client.ask(Some(leader), &subject, call)
        })
    }

    /// Like [`Client::ask`], for the calls of mirrors. Their error messages are whole sentences, which are passed on
    /// without a prefix.
    pub(crate) fn ask_mirror<C: Call>(&mut self, node: Option<NodeId>, call: &C) -> Result<C::Answer, Error> {
        self.ask(node, "the mirrors", call).map_err(|error| match error {
            Error::Refused { code: ErrorCode::InvalidRequest, message: Some(why), .. } => Error::Mirror(why),
            other => other,
        })
    }

    /// Sends read-only mirror calls concurrently, and returns their answers in order. A broker answers the calls on one
    /// connection one by one, so each call gets its own connection. If any call fails, the iterator repeats them all
    /// one by one, with retries.
    pub(crate) fn ask_mirror_together<C: Call>(
        &mut self,
        calls: &[C],
    ) -> impl Iterator<Item = Result<C::Answer, Error>> {
        let together = if calls.len() > 1 && self.siblings.is_some() { calls } else { &[] };
        let mut siblings = self.siblings.take();
        if let Some(siblings) = siblings.as_mut().filter(|siblings| siblings.len() < together.len()) {
            siblings.resize_with(together.len(), || self.another());
        }
        let asked = siblings.iter().flatten().zip(together).map(|(sibling, call)| async move {
            let channel = sibling.route.any().await.ok()?;
            channel.request(i16::MAX, sibling.bootstrap.timeout, call.clone()).await.ok()?.result.ok()
        });
        let mut answers = self.block_on(join_all(asked));
        if answers.iter().all(Option::is_some) {
            self.siblings = siblings;
        } else {
            // The extra connections may have exhausted `max.connections.per.ip`, which can also affect the answers that
            // arrived. Discard them all.
            answers.clear();
        }
        let mut answers = answers.into_iter();
        calls.iter().map(move |call| {
            answers.next().flatten().map_or_else(|| self.retry(|client| client.ask_mirror(None, call)), Ok)
        })
    }

    /// Sends a call that changes topics of a mirror. Returns the controller's refusals of single topics; a refusal of
    /// the whole call is an error.
    pub(crate) fn change_mirror(
        &mut self,
        call: &impl Call<Answer = Vec<mirror::Refusal>>,
    ) -> Result<Vec<mirror::Refusal>, Error> {
        let refusals = self.retry(|client| client.ask_mirror(None, call))?;
        match refusals.iter().find(|one| one.topic.is_empty()) {
            Some(whole) => Err(Error::Mirror(whole.message.clone())),
            None => Ok(refusals),
        }
    }
}
