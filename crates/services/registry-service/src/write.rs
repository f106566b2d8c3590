//! Writes to `_schemas`. Only the leader of its partition evaluates a write request and appends the records.
//!
//! The append succeeds only if the leader epoch and the log end offset are unchanged since the request was evaluated.
//! So no write is based on stale state, and no schema id is assigned twice.
//!
//! Another broker forwards the request in the call WriteRegistry, which carries the client's principal.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use chronik_broker_core::coordinators::topics::CoordinatorTopic;
use chronik_calls::{Refusal, RegistryOutcome, WriteRegistry};
use chronik_client::peers::Purpose;
use chronik_config::MirrorState;
use chronik_records::batch::{BatchBuilder, Compression, NewRecord};
use chronik_registry::api::{Request, Response};
use chronik_registry::model::IdRange;
use chronik_registry::{Code, Error, Record};
use chronik_replica::partition::{AppendOptions, Fence, Partition};
use chronik_types::{ErrorCode, Millis, NodeId, Offset, TopicId};
use futures_util::future::BoxFuture;

use super::{PARTITION, Registry, RegistryAnswer, Requester, TIMEOUT};

const BACKOFF: Duration = Duration::from_millis(20);

/// Why an attempt has no answer.
enum Failure {
    /// Nothing was written.
    Refused(Error),
    /// The records may or may not have been committed.
    InDoubt(Error),
}

impl Failure {
    /// Returns the error as `Ok` if a request with this HTTP method may be sent again, and as `Err` if it is final.
    fn into_retriable(self, method: &str) -> Result<Error, Error> {
        match self {
            Failure::InDoubt(error) if method == "DELETE" => Err(error),
            Failure::Refused(error) | Failure::InDoubt(error) => Ok(error),
        }
    }
}

/// The leader's answer, and the offset up to which a node must have read to reflect it.
type Decided = (RegistryAnswer, Offset);

impl Registry {
    /// Has the leader of `_schemas` decide a request, and waits until this node has read the resulting records.
    pub(super) async fn write(
        &self,
        requester: &Arc<dyn Requester>,
        request: &Arc<Request>,
    ) -> Result<RegistryAnswer, Error> {
        let deadline = self.cluster.env.elapsed() + TIMEOUT;
        loop {
            if let Some(mirror) = self.mirror() {
                return Err(Code::NotPermitted.with(format!(
                    "The registry is read-only while the mirror {mirror} fills {}. Make the change at the source, or \
                     end that with `chronik mirror cutover` or `stop`.",
                    self.config.topic
                )));
            }
            let error = match self.attempt(requester, request).await {
                Ok(answer) => return Ok(answer),
                // Do not retry a DELETE that may have taken effect: deleting the `latest` version twice would delete
                // two versions.
                Err(failure) => failure.into_retriable(request.method())?,
            };
            if self.cluster.env.elapsed() >= deadline {
                return Err(error);
            }
            self.cluster.env.sleep(BACKOFF).await;
        }
    }

    async fn attempt(
        &self,
        requester: &Arc<dyn Requester>,
        request: &Arc<Request>,
    ) -> Result<RegistryAnswer, Failure> {
        let image = self.cluster.image();
        let topic = image.state.topic_named(&self.config.topic);
        let leader = topic.and_then(|topic| Some((topic.id, topic.partition(PARTITION)?.leader)));
        let leads = leader.is_some_and(|(_, leader)| leader == self.cluster.node_id());
        if !leads && let Some(url) = self.foreign_leader().await.map_err(Failure::Refused)? {
            return Ok(RegistryAnswer::Forward(url));
        }
        let Some((topic, leader)) = leader else {
            let created =
                self.coordinators.topics.ensure_named(CoordinatorTopic::SCHEMAS, &self.config.topic).await;
            return Err(self.refused(created.err().unwrap_or(ErrorCode::LeaderNotAvailable)));
        };
        let (answer, end) = if leads {
            self.lead(requester, request).await?
        } else {
            self.forward(topic, leader, requester, request).await?
        };
        // The write stands, even if this node is too slow to read it.
        let _ = self.reached(topic, end).await;
        Ok(answer)
    }

    /// Returns this cluster's own range for new schema ids, if mirrored records may use ids unknown to this registry.
    /// Returns `None` if nothing is mirrored, or if all mirrored topics come from one source whose `_schemas` has
    /// moved here in a fenced cut-over.
    fn id_range(&self) -> Option<IdRange> {
        let image = self.cluster.image();
        let moved = image.state.mirrored(&self.config.topic).filter(|of| {
            of.state == MirrorState::Moved
                && image.state.mirror(&of.mirror).is_some_and(|mirror| mirror.fences)
        });
        let has_unknown_ids = image
            .state
            .mirrored_topics()
            .any(|(_, of)| moved.as_ref().is_none_or(|moved| moved.mirror != of.mirror));
        has_unknown_ids.then(|| IdRange::of_cluster(&self.cluster.cluster_id))
    }

    fn refused(&self, code: ErrorCode) -> Failure {
        Failure::Refused(
            Code::NoLeader.with(format!("The topic {} takes no writes: {code}.", self.config.topic)),
        )
    }

    /// Decides a request as the partition's leader, and waits for the commit.
    async fn lead(&self, requester: &Arc<dyn Requester>, request: &Arc<Request>) -> Result<Decided, Failure> {
        let since = self.cluster.env.elapsed();
        let place = self.writers.join(requester.party());
        place.turn().await;
        if self.cluster.env.elapsed() > since + TIMEOUT {
            return Err(Failure::Refused(self.timed_out("behind other writes to")));
        }
        let refused = |code| self.refused(code);
        let image = self.cluster.image();
        let topic = image
            .state
            .topic_id(&self.config.topic)
            .ok_or(ErrorCode::UnknownTopicOrPartition)
            .map_err(refused)?;
        let partition =
            self.coordinators.replicas.led_partition_by_id(&image, topic, PARTITION).map_err(refused)?;
        let epoch = partition.leader_epoch();
        let end = partition.offsets_in(epoch).map_err(refused)?.log_end;
        if partition.settings().topic.cleanup_delete {
            let topic = &self.config.topic;
            let advice = format!("Schemas would expire from {topic}: set its cleanup.policy to compact.");
            return Ok((RegistryAnswer::Response(Code::Store.with(advice).into()), Offset::ZERO));
        }
        let snapshot = self.reached(topic, end).await.map_err(Failure::Refused)?;
        // Check for another registry only after reading the log's end. An instance that joins later reads the topic
        // before it decides anything.
        if let Some(url) = self.foreign_leader().await.map_err(Failure::Refused)? {
            return Ok((RegistryAnswer::Forward(url), Offset::ZERO));
        }
        let outcome = self.decide(requester, request, &snapshot, self.id_range()).await;
        if !outcome.records.is_empty() {
            if partition.settings().topic.is_closed() {
                let advice = format!(
                    "The registry is read-only: max.message.bytes keeps all records out of {}, as after a cut-over. \
                     Make the change in the cluster that has taken over.",
                    self.config.topic
                );
                return Ok((RegistryAnswer::Response(Code::NotPermitted.with(advice).into()), Offset::ZERO));
            }
            self.commit(&partition, Fence { epoch, end: Some(snapshot.next) }, &outcome.records).await?;
            tracing::info!(
                method = request.method(),
                path = request.target(),
                records = outcome.records.len(),
                "the registry has changed"
            );
        }
        for warning in &outcome.warnings {
            tracing::warn!(
                path = request.target(),
                warning,
                "the new schema is compatible, but changes how existing records are read"
            );
        }
        Ok((RegistryAnswer::Response(outcome.response), snapshot.next.plus(outcome.records.len() as i64)))
    }

    /// Appends the records as one batch, so that they take effect atomically.
    async fn commit(
        &self,
        partition: &Arc<Partition>,
        fence: Fence,
        records: &[Record],
    ) -> Result<(), Failure> {
        let env = &self.cluster.env;
        let builder = batch_of(records, env.now());
        let options = AppendOptions { fence: Some(fence), ..AppendOptions::of_client(true) };
        let appended = partition.append(&mut builder.build_validated(), options, env.now());
        let appended = appended.map_err(|refusal| self.refused(refusal.code()))?;
        partition.sync(env);
        let Some(wait) = appended.committed else { return Ok(()) };
        match self.cluster.wait_for(&wait, TIMEOUT).await {
            ErrorCode::None => Ok(()),
            code => Err(Failure::InDoubt(
                Code::Timeout.with(format!("The write may have taken effect or not: {code}.")),
            )),
        }
    }

    async fn forward(
        &self,
        topic: TopicId,
        leader: NodeId,
        requester: &Arc<dyn Requester>,
        request: &Request,
    ) -> Result<Decided, Failure> {
        let channel = self.cluster.channel_to(leader, Purpose::TopicRequests("registry-writes"));
        let channel = channel.ok_or_else(|| self.refused(ErrorCode::LeaderNotAvailable))?;
        let (principal, address) = requester.identity();
        let call = WriteRegistry {
            principal,
            address,
            method: request.method().to_owned(),
            target: request.target().to_owned(),
            body: Bytes::copy_from_slice(request.body()),
        };
        let call = channel.ask(2 * TIMEOUT, |_| call);
        let in_doubt = |why: &dyn std::fmt::Display| {
            Failure::InDoubt(Code::Forwarding.with(format!(
                "Broker {leader}, which leads {}, did not answer, so the write may have taken effect or not: {why}. \
                 Every broker with a replica of that topic must run Chronik with chronik.registry.listener.",
                self.config.topic
            )))
        };
        let answer = self.client.unless_leader_changes(topic, PARTITION, call).await;
        let answer = answer.ok_or_else(|| in_doubt(&"it was replaced"))?.map_err(|error| in_doubt(&error))?;
        match answer.result {
            Ok((RegistryOutcome::Response { status, body }, end)) => {
                Ok((RegistryAnswer::Response(Response { status, body }), end))
            }
            Ok((RegistryOutcome::Forward(url), end)) => Ok((RegistryAnswer::Forward(url), end)),
            Err(refusal) if matches!(refusal.code, ErrorCode::RequestTimedOut | Refusal::NO_SERVICE) => {
                Err(in_doubt(&refusal))
            }
            Err(refusal) => Err(self.refused(refusal.code)),
        }
    }

    /// Serves a request that another broker has forwarded.
    ///
    /// # Errors
    /// `REQUEST_TIMED_OUT` if the outcome is unknown; with any other, nothing was written.
    pub fn serve_forwarded(
        &self,
        requester: Arc<dyn Requester>,
        call: WriteRegistry,
    ) -> BoxFuture<'_, Result<(RegistryOutcome, Offset), ErrorCode>> {
        Box::pin(async move {
            let request = Request::new(&call.method, &call.target, call.body.to_vec());
            let request = Arc::new(request.map_err(|_| ErrorCode::InvalidRequest)?);
            match self.lead(&requester, &request).await {
                Ok((RegistryAnswer::Response(Response { status, body }), end)) => {
                    Ok((RegistryOutcome::Response { status, body }, end))
                }
                Ok((RegistryAnswer::Forward(url), end)) => Ok((RegistryOutcome::Forward(url), end)),
                Err(Failure::Refused(_)) => Err(ErrorCode::NotLeaderOrFollower),
                Err(Failure::InDoubt(_)) => Err(ErrorCode::RequestTimedOut),
            }
        })
    }
}

pub(super) fn batch_of(records: &[Record], timestamp: Millis) -> BatchBuilder {
    let mut builder = BatchBuilder::new(Compression::None);
    for Record { key, value } in records {
        let key = Some(key.as_bytes());
        let value = value.as_deref().map(str::as_bytes);
        builder.push(NewRecord { timestamp, key, value, headers: &[] });
    }
    builder
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_is_retried_unless_it_is_a_delete_that_may_have_taken_effect() {
        let error = || Code::Timeout.with("no answer");
        for (method, in_doubt) in [("POST", Ok(error())), ("PUT", Ok(error())), ("DELETE", Err(error()))] {
            assert_eq!(Failure::InDoubt(error()).into_retriable(method), in_doubt, "{method}");
            assert_eq!(Failure::Refused(error()).into_retriable(method), Ok(error()), "{method}");
        }
    }
}
