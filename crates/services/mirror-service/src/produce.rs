//! The Produce hook for mirrored topics.
//!
//! A mirrored topic refuses producers, unless it forwards their batches to its source. During the last step of a
//! cut-over, a request waits before it is validated.

use std::sync::Arc;
use std::time::Duration;

use chronik_broker_core::produce::{Arrival, Forwarder, ProduceHook, Refused, Route};
use chronik_config::{TopicConfig, Writer};
use chronik_coordinator::Producer;
use chronik_records::batch::Validated;
use chronik_replica::partition::Partition;
use chronik_types::{ErrorCode, Name};
use futures_util::future::BoxFuture;

use crate::Mirrors;
use crate::forward::{Batch, Outcome};

const MIRRORED: &str = "The topic is read-only: it mirrors another cluster. `chronik mirror forward`, `cutover` and `stop` \
                        let producers write.";
const MIRRORED_SCHEMAS: &str =
    "The registry's topic is read-only while it mirrors another cluster. Write at the source.";
const TRANSACTIONAL: &str =
    "Transactions are not forwarded to a mirror's source. They go on after the cut-over.";

impl ProduceHook for Mirrors {
    fn hold(
        &self,
        topics: &mut dyn Iterator<Item = Name>,
        timeout: Duration,
    ) -> Option<BoxFuture<'static, ()>> {
        self.await_cutover(topics, timeout)
    }

    fn applies_to(&self, topic: &TopicConfig) -> bool {
        topic.mirrored.is_some()
    }

    fn admit(&self, arrival: &mut Arrival<'_>) -> Result<Route, Refused> {
        if arrival.topic.writer != Writer::Mirror {
            return Ok(Route::Append);
        }
        // Never forward writes to the schema topic: only the source's registry may write to it.
        if self.coordinators.cluster.internal_topic(&arrival.partition.name.topic).is_some() {
            return Err(Refused::new(ErrorCode::PolicyViolation, MIRRORED_SCHEMAS));
        }
        if !arrival.topic.mirrored.as_ref().is_some_and(|of| of.state.forwards() || of.state.holds()) {
            return Err(Refused::new(ErrorCode::PolicyViolation, MIRRORED));
        }
        // The source takes a transactional batch only from the producers of its own coordinator.
        if let Some(header) = arrival.header.filter(|header| header.is_transactional()) {
            if let Some(id) = arrival.transactional_id {
                self.interrupt_producer(
                    id,
                    Producer { id: header.producer_id(), epoch: header.producer_epoch() },
                );
            }
            return Err(Refused::retriable(TRANSACTIONAL));
        }
        Ok(Route::Forward)
    }

    fn forwarder(self: Arc<Self>) -> Option<Box<dyn Forwarder>> {
        Some(Box::new(ToSources { mirrors: self, batches: Vec::new() }))
    }
}

struct ToSources {
    mirrors: Arc<Mirrors>,
    batches: Vec<Batch>,
}

impl Forwarder for ToSources {
    fn add(&mut self, partition: &Arc<Partition>, batch: Validated) -> Result<(), Refused> {
        self.batches.push(self.mirrors.prepare_forward(partition, batch)?);
        Ok(())
    }

    fn send(self: Box<Self>, connection: u64, timeout: Duration) -> BoxFuture<'static, Vec<Outcome>> {
        self.mirrors.forward(self.batches, connection, timeout)
    }
}
