//! The topic that a schedule delivers to: whether it can take records, and sending a round until it is settled.
//!
//! Rounds go through Produce, so they are subject to the target's validation, and to the quotas of the client id
//! `chronik-schedule-TARGET`.

use std::sync::Arc;
use std::time::Duration;

use chronik_broker_core::cluster::Cluster;
use chronik_broker_core::grants::GrantError;
use chronik_client::Error;
use chronik_client::offsets::{DEBUGGING_REPLICA, LATEST, Lookup};
use chronik_client::peers::{Channel, Peers, Purpose};
use chronik_client::produce::Acks;
use chronik_client::route::{PartitionRef, Routed, TopicRef};
use chronik_client::topic_client::{Attempt, Led, Retry, TopicClient};
use chronik_config::GrantKind;
use chronik_records::batch::HEADER_LEN;
use chronik_runtime::backoff::Backoff;
use chronik_runtime::env::Env;
use chronik_runtime::heavy;
use chronik_runtime::owner::Owner;
use chronik_runtime::tasks::Tasks;
use chronik_types::acl::Operation;
use chronik_types::{ErrorCode, Name, PartitionIndex, SortedMap, TopicId};
use chronik_wire::messages::DescribeProducersRequest;
use chronik_wire::messages::describe_producers_request::TopicRequest;

use crate::store::{Outbox, Outcome, Round};

/// The most bytes of records in a round.
const ROUND_BYTES_MAX: usize = 1 << 20;
/// The timeout of one attempt. It is also how long a round may fail before the problem is reported.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);

/// A target topic that accepts records, according to the metadata image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Target {
    pub(crate) id: TopicId,
    pub(crate) partitions: i32,
    /// The most bytes of records in a batch.
    pub(crate) bytes_max: usize,
}

/// Checks that the owner of a schedule still has Read on the schedule and Write on the target.
pub(crate) fn authorize(cluster: &Cluster, schedule: &str, target: &str) -> Result<(), GrantError> {
    cluster.authorize_owner(GrantKind::Schedule, schedule, Operation::Write, target)?;
    cluster.authorize_owner(GrantKind::Schedule, schedule, Operation::Read, schedule)
}

impl Target {
    /// Looks up a schedule's target in the image, and checks that it can take records.
    ///
    /// The error is a message for the operator: why records have to wait, and what to do.
    pub(crate) fn find(cluster: &Cluster, schedule: &str, name: &Name) -> Result<Target, String> {
        authorize(cluster, schedule, name).map_err(|error| error.to_string())?;
        let image = cluster.image();
        let Some(topic) = image.state.topic_named(name) else {
            return Err(format!("the target {name} does not exist; create it, or name another"));
        };
        let config = cluster.topic_config(&image, name);
        if config.schedule.is_some() || cluster.internal_topic(name).is_some() {
            return Err(format!("the target {name} is a schedule or an internal topic; name another"));
        }
        if config.is_closed() {
            return Err(format!("the target {name} is read-only; see `chronik topic describe {name}`"));
        }
        let bytes_max =
            (config.max_message_bytes.min(config.segment_bytes) as usize).saturating_sub(HEADER_LEN);
        Ok(Target { id: topic.id, partitions: topic.partitions.len() as i32, bytes_max })
    }

    pub(crate) fn round_bytes_max(&self) -> usize {
        self.bytes_max.clamp(1, ROUND_BYTES_MAX)
    }
}

/// The connections to the leaders of one target, so that a slow target delays no other.
pub(crate) struct Connections {
    pub(crate) target: Name,
    client: TopicClient,
    tasks: Arc<Tasks>,
}

impl Connections {
    pub(crate) fn new(cluster: &Arc<Cluster>, target: &Name) -> Arc<Connections> {
        let tasks = cluster.tasks.child();
        let client_id = format!("chronik-schedule-{target}");
        let peers = Peers::new(
            Arc::clone(&cluster.env),
            Arc::clone(&tasks),
            client_id,
            Arc::clone(&cluster.suspects),
        );
        let client = TopicClient { peers, ..cluster.topic_client("schedule") };
        Arc::new(Connections { target: Arc::clone(target), client, tasks })
    }
}

impl Drop for Connections {
    fn drop(&mut self) {
        self.tasks.cancel();
    }
}

/// Sends a round of one partition of a schedule.
pub(crate) struct Sender {
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) connections: Arc<Connections>,
    pub(crate) schedule: Name,
}

impl Sender {
    /// Sends the outbox's round until each of its batches has an outcome, or until its topic is no longer the target.
    /// Calls `report` with the reason while it fails.
    pub(crate) async fn send(
        &self,
        outbox: Outbox,
        report: impl Fn(String) + Send,
    ) -> SortedMap<PartitionIndex, Outcome> {
        let env = &*self.cluster.env;
        let round = outbox.round().expect("only a round is sent");
        let outbox = Arc::new(outbox);
        let began = env.elapsed();
        let mut outcomes = SortedMap::new();
        let mut backoff = Backoff::from_millis(10, 1000);
        // Whether the image is known to be as new as the one that the round was made with. The former leader may have
        // known of a newer topic than this broker does.
        let mut is_current = false;
        loop {
            let problem = match self.target() {
                Ok((name, target))
                    if target.id == round.target || is_current && self.continues(&name, target, round) =>
                {
                    let Err(error) = self.attempt(&outbox, round, target, &mut outcomes).await else { break };
                    format!(
                        "the target {name} takes no records ({error}); see `chronik topic describe {name}`"
                    )
                }
                Ok(_) if is_current => break,
                Ok(_) => {
                    is_current = self.cluster.current_image().await.is_ok();
                    if is_current {
                        continue;
                    }
                    "the controller does not answer; see `chronik cluster status`".to_owned()
                }
                Err(problem) => problem,
            };
            if env.elapsed().saturating_sub(began) >= ATTEMPT_TIMEOUT {
                report(problem);
            }
            backoff.sleep(env).await;
        }
        outcomes
    }

    /// Whether a round goes on at a `target` with another id: a mirror's copy of the round's topic, or any topic with as
    /// many partitions. That may be the same topic undeleted, which recognizes the batches that it already has.
    fn continues(&self, name: &str, target: Target, round: Round) -> bool {
        let is_copy =
            || self.cluster.image().state.mirrored(name).is_some_and(|of| of.source_id == round.target);
        target.partitions == round.partitions || target.partitions > round.partitions && is_copy()
    }

    fn target(&self) -> Result<(Name, Target), String> {
        let config = self.cluster.topic_config(&self.cluster.image(), &self.schedule);
        let name = config.schedule.ok_or("it has no target")?.target;
        Target::find(&self.cluster, &self.schedule, &name).map(|target| (name, target))
    }

    /// Sends the batches that have no outcome yet. Fails if one of them still has none.
    async fn attempt(
        &self,
        outbox: &Arc<Outbox>,
        round: Round,
        target: Target,
        outcomes: &mut SortedMap<PartitionIndex, Outcome>,
    ) -> Result<(), Error> {
        let env = &*self.cluster.env;
        let now = self.cluster.clocks.timestamp(env);
        let is_large =
            outbox.entries().next().is_some_and(|first| first.as_bytes().len() > target.round_bytes_max());
        let outbox = Arc::clone(outbox);
        let build = move || outbox.batches(now, target.bytes_max);
        let owner = Owner::service("schedules", &self.schedule);
        let mut batches = if is_large {
            heavy::run(&self.cluster.env, &owner, Duration::MAX, move |_| build()).await
        } else {
            build()
        };
        batches.retain(|index, _| !outcomes.contains_key(index));
        let partitions: Vec<_> =
            batches.keys().map(|index| TopicRef::Id(target.id).partition(*index)).collect();
        let (indexes, batches): (Vec<_>, Vec<_>) = batches.into_iter().unzip();
        let retry = Retry { abandons_calls: false, ..Retry::within(ATTEMPT_TIMEOUT) };
        let results = self.connections.client.produce(&partitions, &batches, Acks::ALL, None, retry).await;
        let mut failure = Ok(());
        for ((index, partition), result) in indexes.into_iter().zip(partitions).zip(results) {
            let outcome = match result {
                Ok(_) => Ok(Outcome::Delivered),
                Err(error) => self.judge(partition, round, error).await,
            };
            match outcome {
                Ok(outcome) => drop(outcomes.insert(index, outcome)),
                Err(error) => failure = Err(error),
            }
        }
        failure
    }

    /// Turns the error of a Produce into the batch's outcome. Fails if the batch is to be sent again.
    async fn judge(&self, partition: PartitionRef, round: Round, error: Error) -> Result<Outcome, Error> {
        use ErrorCode::{InvalidProducerEpoch, InvalidRecord, MessageTooLarge, RecordListTooLarge};
        match error.code() {
            // The partition has a later round, which began only after this one was delivered. No client can have raised
            // the epoch, since the producer id is reserved.
            InvalidProducerEpoch => return Ok(Outcome::Delivered),
            InvalidRecord | MessageTooLarge | RecordListTooLarge => {}
            _ => return Err(error),
        }
        // The batch may be a duplicate that was accepted earlier, under other settings, since validation comes before
        // the check for duplicates.
        if self.has_round(partition, round).await? {
            return Ok(Outcome::Delivered);
        }
        Ok(match error {
            Error::InvalidRecords { records, message, .. } => {
                let reason =
                    |own: Option<Name>| own.or(message.clone()).as_deref().unwrap_or("invalid").to_owned();
                Outcome::Invalid(
                    records.into_iter().map(|(index, own)| (index as usize, reason(own))).collect(),
                )
            }
            // The target was closed after this broker last looked, and its leader is Kafka, which only says "too large".
            _ if self.is_closed_now().await? => return Err(error),
            Error::Refused { message: Some(message), .. } => Outcome::Refused(message.to_string()),
            error => Outcome::Refused(error.to_string()),
        })
    }

    async fn is_closed_now(&self) -> Result<bool, Error> {
        self.cluster.current_image().await?;
        Ok(self.target().is_err())
    }

    /// Whether a partition of the target holds a batch of this round, or of a later one. Fails while that batch may not
    /// be committed, since the next leader could lack it.
    async fn has_round(&self, partition: PartitionRef, round: Round) -> Result<bool, Error> {
        let timeout = self.connections.client.request_timeout;
        let call = |led: &Led| -> Attempt<bool> {
            let one = led.partitions[0].clone();
            let channel = Arc::clone(&led.channel);
            let env = Arc::clone(&self.cluster.env);
            let topics = vec![TopicRequest { name: one.topic.clone(), partition_indexes: vec![one.index] }];
            let response = led.channel.request(0, timeout, DescribeProducersRequest { topics });
            Box::pin(async move {
                let answer = response.await?.topics.into_iter().flat_map(|topic| topic.partitions).next();
                let answer = answer.ok_or(ErrorCode::UnknownServerError)?;
                Error::check(answer.error_code, answer.error_message.as_ref())?;
                let mut own = answer.active_producers.iter().filter(|one| one.producer_id == round.producer);
                let has_round = own.any(|one| one.producer_epoch >= round.epoch.0.into());
                if has_round {
                    await_commit(&*env, &channel, one).await?;
                }
                Ok(vec![Ok(has_round)])
            })
        };
        let purpose = Purpose::TopicRequests(self.connections.client.user);
        self.connections.client.scatter(&[partition], purpose, Retry::NEVER, &call).await.swap_remove(0)
    }
}

/// Waits until the leader's high watermark reaches its current log end. Fails if the leader epoch changes meanwhile.
async fn await_commit(env: &dyn Env, leader: &Arc<Channel>, partition: Routed) -> Result<(), Error> {
    let ask = |lookup: Lookup| lookup.ask_one(leader, ATTEMPT_TIMEOUT, partition.clone());
    let log_end = ask(Lookup { replica: DEBUGGING_REPLICA, ..Lookup::at(LATEST) }).await?;
    let deadline = env.elapsed() + ATTEMPT_TIMEOUT;
    let mut backoff = Backoff::from_millis(10, 200);
    while ask(Lookup::at(LATEST)).await? < log_end {
        if env.elapsed() >= deadline {
            return Err(ErrorCode::NotEnoughReplicasAfterAppend.into());
        }
        backoff.sleep(env).await;
    }
    Ok(())
}
