//! Writes the dead letters of share partitions (KIP-1191): one record in the group's dead-letter topic for each record
//! that was rejected or has used up its delivery attempts.
//!
//! An offset is reported as finished only when its letter is committed, or when it needs none. While the topic refuses
//! letters, the writer retries with the current settings, and reports the delay in the log and in a gauge. Letters are
//! written at least once.
//!
//! The work is done in rounds: read a piece of the source, make its letters, append them. Few rounds run at a time, and
//! a writer that waits holds no records, so memory is bounded however many share partitions there are.

mod destination;
mod letters;
mod obstacle;
mod source;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use chronik_broker_core::SchemaValidator;
use chronik_broker_core::replicas::Replicas;
use chronik_config::{GrantKind, ShareGroupConfig};
use chronik_replica::partition::Partition;
use chronik_replica::share::DeadRange;
use chronik_runtime::backoff::Backoff;
use chronik_runtime::owner::Owner;
use chronik_types::acl::Operation;
use chronik_types::share::SharePartitionKey;
use chronik_types::{ErrorCode, LeaderEpoch, Name, Offset};
use tokio::sync::Semaphore;

use destination::Destination;
use letters::{Form, Letters};
use obstacle::{Blocked, Obstacle, Warnings};

/// The maximum number of concurrent rounds. Writers whose previous round failed and took longer than [`SLOW_ROUND`]
/// have the separate limit `RETRIES_MAX`, so that a topic that does not answer delays no other.
const ROUNDS_MAX: usize = 16;
const RETRIES_MAX: usize = 4;
const SLOW_ROUND: Duration = Duration::from_secs(1);
const BACKOFF: Backoff = Backoff::from_millis(50, 5000);
/// An obstacle is logged only once the backoff has grown to this, so leader changes and topic creations stay quiet.
const WARN_FROM: Duration = Duration::from_millis(800);
/// If a letter is too large for the topic, the writer sleeps this many backoffs before it reads the record again,
/// unless the settings change.
const PAUSES_PER_READ: u32 = 12;

/// The dead-letter writer of this broker. It has no task of its own.
pub(crate) struct DeadLetters {
    replicas: Arc<Replicas>,
    registry: Option<Arc<dyn SchemaValidator>>,
    rounds: Semaphore,
    retries: Semaphore,
    warnings: Warnings,
}

/// One call of [`DeadLetters::write`].
struct Writer<'a, F> {
    replicas: &'a Replicas,
    registry: Option<&'a Arc<dyn SchemaValidator>>,
    key: &'a SharePartitionKey,
    source: &'a Arc<Partition>,
    epoch: LeaderEpoch,
    left: VecDeque<DeadRange>,
    finished: F,
    /// Whether each letter gets a batch of its own, because the topic has refused a batch of several.
    one_by_one: bool,
    /// Whether the last round was forwarded to a mirror's source, which refused its batches for their mark (see
    /// `Form::is_marked`). Only a login with a broker's rights may send that mark, so the next round omits it.
    is_mark_refused: bool,
}

impl DeadLetters {
    pub(crate) fn new(replicas: &Arc<Replicas>, registry: Option<Arc<dyn SchemaValidator>>) -> DeadLetters {
        DeadLetters {
            replicas: Arc::clone(replicas),
            registry,
            rounds: Semaphore::new(ROUNDS_MAX),
            retries: Semaphore::new(RETRIES_MAX),
            warnings: Warnings::default(),
        }
    }

    /// Writes the dead letters of `ranges`, which are ascending and disjoint. Calls `finished` with the first and last
    /// offset of each part of a range that is done, in order. Retries indefinitely: drop the future to stop.
    ///
    /// Errors: as [`Partition::check_leads`], if `source` is no longer led in `epoch`.
    pub(crate) async fn write(
        &self,
        key: &SharePartitionKey,
        source: &Arc<Partition>,
        epoch: LeaderEpoch,
        ranges: &[DeadRange],
        finished: impl FnMut(Offset, Offset) + Send,
    ) -> Result<(), ErrorCode> {
        assert!(ranges.is_sorted_by(|one, next| one.last < next.first), "dead ranges are in order");
        let replicas = &*self.replicas;
        let left = ranges.iter().copied().collect();
        let registry = self.registry.as_ref();
        let mut writer = Writer {
            replicas,
            registry,
            key,
            source,
            epoch,
            left,
            finished,
            one_by_one: false,
            is_mark_refused: false,
        };
        let cluster = &replicas.cluster;
        let metrics = &*replicas.metrics.share_state;
        let mut blocked = None;
        let mut backoff = BACKOFF;
        let mut was_slow = false;
        while let Some(last) = writer.left.back().map(|range| range.last) {
            let permit =
                if blocked.is_some() && was_slow { &self.retries } else { &self.rounds }.acquire().await;
            source.check_leads(epoch)?;
            let group = cluster.share_group_config(&key.group);
            // Write no letter for a record of the dead-letter topic itself: the group would receive that letter too, in
            // an endless loop.
            let Some(topic) = group.dead_letter_topic.clone().filter(|topic| **topic != *source.name.topic)
            else {
                writer.finish(last.next());
                break;
            };
            let settings = writer.settings();
            let began = cluster.env.elapsed();
            let Err(obstacle) = writer.round(&group, &topic).await else {
                blocked = None;
                backoff.reset();
                continue;
            };
            drop(permit);
            was_slow = cluster.env.elapsed().saturating_sub(began) > SLOW_ROUND;
            source.check_leads(epoch)?;
            metrics.dead_letter_failures.inc();
            let blockage = (key.group.clone(), topic, obstacle.reason());
            if backoff.pause() >= WARN_FROM {
                self.warnings.warn(cluster.env.elapsed(), &blockage, &source.name, &obstacle);
            }
            blocked = Some(Blocked::new(metrics, blockage, writer.offsets_left()));
            for _ in 0..if obstacle.lasts_until_reconfigured() { PAUSES_PER_READ } else { 1 } {
                backoff.sleep(&*cluster.env).await;
                if writer.settings() != settings {
                    break;
                }
            }
        }
        Ok(())
    }
}

impl<F: FnMut(Offset, Offset) + Send> Writer<'_, F> {
    /// Writes the letters of the next piece of the source.
    async fn round(&mut self, group: &ShareGroupConfig, topic: &Name) -> Result<(), Obstacle> {
        let replicas = self.replicas;
        let env = &*self.replicas.cluster.env;
        let authorize = |operation, topic| {
            replicas.cluster.authorize_owner(GrantKind::DeadLetters, &self.key.group, operation, topic)
        };
        authorize(Operation::Write, topic)?;
        if group.dead_letter_copies {
            authorize(Operation::Read, &self.source.name.topic)?;
        }
        let destination = Destination::find_or_create(&replicas.cluster, topic, self.key.partition).await?;
        let ranges = Vec::from(self.left.clone());
        let offsets = ranges[0].first..=ranges[ranges.len() - 1].last;
        let piece =
            source::read(replicas, self.source, self.epoch, offsets, &self.key.group, group.read_committed)
                .await?;
        let is_marked = !(std::mem::take(&mut self.is_mark_refused) && destination.is_forwarded);
        let form = Form {
            group: self.key.group.clone(),
            source: self.source.name.clone(),
            copies: group.dead_letter_copies,
            needs_key: destination.is_compacted,
            batch_bytes_max: destination.batch_bytes_max,
            one_by_one: self.one_by_one,
            is_marked,
            now: env.now(),
        };
        let owner = Owner::service("dead letters", &self.key.group);
        let bytes = letters::working_bytes(&piece);
        let make = move || letters::make(&form, &piece, &ranges);
        let Letters { batches, until, obstacle } = replicas.cluster.compute(&owner, bytes, make).await;
        let _kept =
            replicas.cluster.budget.keep(owner.party, batches.iter().map(|batch| batch.bytes.len()).sum());
        for batch in batches {
            let mut appended = destination.append(replicas, self.registry, batch.bytes).await;
            if is_marked
                && destination.is_forwarded
                && appended == Err(Obstacle::Refused(ErrorCode::PolicyViolation))
            {
                self.is_mark_refused = true;
                return Ok(());
            }
            if appended.as_ref().is_err_and(Obstacle::concerns_content) {
                if batch.count > 1 {
                    self.one_by_one = true;
                    return Ok(());
                }
                if let Some(fallback) = batch.fallback {
                    appended = destination.append(replicas, self.registry, fallback).await;
                }
            }
            appended?;
            replicas.metrics.share_state.dead_letters.inc_by(batch.count as u64);
            self.finish(batch.until);
        }
        self.finish(until);
        obstacle.map_or(Ok(()), Err)
    }

    /// Reports the offsets below `until` as finished.
    fn finish(&mut self, until: Offset) {
        while let Some(range) = self.left.pop_front_if(|range| range.first < until) {
            (self.finished)(range.first, range.last.min(until.plus(-1)));
            if range.last >= until {
                self.left.push_front(DeadRange { first: until, ..range });
            }
        }
    }

    fn offsets_left(&self) -> u64 {
        self.left.iter().map(|range| range.last.0.abs_diff(range.first.0) + 1).sum()
    }

    /// Returns the group's settings, the destination and the source's log start. The writer retries early when one of
    /// them changes.
    fn settings(&self) -> (ShareGroupConfig, Option<Destination>, Option<Offset>) {
        let cluster = &self.replicas.cluster;
        let group = cluster.share_group_config(&self.key.group);
        let topic = group.dead_letter_topic.as_ref();
        let destination = topic.and_then(|topic| Destination::find(cluster, topic, self.key.partition).ok());
        (group, destination, self.source.offsets().ok().map(|offsets| offsets.log_start))
    }
}
