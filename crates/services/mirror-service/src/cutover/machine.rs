//! Decides the steps of a cut-over, as a state machine without I/O.
//!
//! An [`Attempt`] leads topics from one stored state to the next. It needs no memory of earlier attempts, so another
//! broker can repeat it. The caller performs one [`Request`] at a time, and answers it with a [`Response`].
//!
//! Topics become `moved` only if, in this order: no forwarded batch is in flight; the source's log ends are read; every
//! transaction below them has ended; the mirror has committed all of that; offsets and transactional ids are copied;
//! and the source has appended nothing but transaction markers since its ends were read.

use std::time::Duration;

use chronik_config::MirrorState::{self, Fencing, Forwarding, Moved, Stopping, Unfencing};
use chronik_metadata::mirror::PartitionStatus;
use chronik_types::{Offset, SortedMap, TopicPartition};

use crate::error::Error;

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long open transactions are waited for: Kafka's default `transaction.max.timeout.ms`.
const STOPPING_TIMEOUT: Duration = Duration::from_mins(15);
/// How long one attempt may hold producers.
pub(super) const FENCING_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a transaction may stay open once the source is fenced.
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the source must append no records. Its leaders may apply a setting just after they have reported it.
const QUIET_PERIOD: Duration = Duration::from_millis(150);
/// The number of failed fencing attempts after which the cut-over is abandoned.
const FAILURES_MAX: u32 = 3;

pub(super) type Offsets = SortedMap<TopicPartition, Offset>;
/// Every partition of the mirror's topics, with its status if its leader has reported one.
pub(super) type Statuses = SortedMap<TopicPartition, Option<PartitionStatus>>;

/// Why an attempt has failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error("transactions stay open at the source")]
    OpenTransactions,
    #[error("the copy has not reached the source's end in time, or producers still write there")]
    NotCaughtUp,
    #[error("the source has partitions that are not mirrored yet")]
    UnmirroredPartitions,
    #[error("{partition}: {reason}")]
    PartitionFailed { partition: TopicPartition, reason: String },
    #[error("timed out while {0}")]
    TimedOut(&'static str),
    #[error("the source's max.message.bytes cannot be set back: {0}")]
    StillFenced(Box<Failure>),
    #[error(transparent)]
    Request(Error),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Request {
    /// Ask the source whether it would accept the fence.
    ValidateFence,
    /// Create `__transaction_state` if the cut-over needs it, so that this is not done while producers are held.
    PrepareCoordinators,
    /// Copy the source's settings once more, so that a recently raised retention still applies after the cut-over.
    FollowSettings,
    /// Have the controller confirm the topics' state, and that this broker still coordinates the mirror.
    Confirm(MirrorState),
    /// Alter the source's settings, and wait until its leaders report them.
    Fence,
    Unfence,
    HighWatermarks,
    LastStableOffsets,
    /// The source's log ends, including records that only its leaders have.
    LogEnds,
    /// Advance `from` towards `to` past the transaction markers in the source's logs.
    SkipMarkers {
        from: Offsets,
        to: Offsets,
    },
    /// Ask the leaders here for the status of their partitions.
    Statuses,
    /// Have every broker copy the offsets and transactional ids that it coordinates.
    CopyCoordinatorState,
}

#[derive(Debug)]
pub(super) enum Response {
    /// Also the first input of a new attempt.
    Done,
    Offsets(Offsets),
    /// `None` if a leader does not answer.
    Statuses(Option<Statuses>),
    Failed(Error),
    TimedOut,
}

#[derive(Debug)]
pub(super) enum Action {
    /// Send `request` after `delay`. The `timeout` includes the delay.
    Send {
        request: Request,
        delay: Duration,
        timeout: Duration,
    },
    Finish(Outcome),
}

/// How an attempt has ended.
#[derive(Debug)]
pub(super) struct Outcome {
    /// The state to store. If the topics have it already, the attempt is repeated.
    pub(super) next: MirrorState,
    pub(super) failure: Option<Failure>,
    /// For `moved`: the source's final log ends.
    pub(super) ends: Offsets,
    /// How often fencing has failed in this cut-over, for the next attempt.
    pub(super) failures: u32,
}

/// What the outstanding request is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    New,
    Validating,
    Preparing,
    FollowingSettings,
    Draining,
    Confirming,
    Configuring,
    ReadingEnds,
    AwaitingTransactions,
    CatchingUp,
    CopyingState,
    RereadingEnds,
    SkippingMarkers,
    Finished,
}

pub(super) struct Attempt {
    state: MirrorState,
    /// Whether the source is fenced by changing its settings. If not, the operator has stopped its producers.
    fences: bool,
    failures: u32,
    phase: Phase,
    now: Duration,
    deadline: Duration,
    /// The source's ends, and when they were last read.
    ends: Offsets,
    ends_read_at: Duration,
    /// The source's last stable offsets, once they have reached `ends`. The mirror must reach them too: without its
    /// marker, a transaction that the source has committed would be aborted here.
    stable: Offsets,
}

/// Returns a partition in which `offsets` is below `ends`, or missing.
pub(super) fn first_behind<'a>(offsets: &Offsets, ends: &'a Offsets) -> Option<&'a TopicPartition> {
    ends.iter().find(|(partition, end)| offsets.get(partition) < Some(end)).map(|(partition, _)| partition)
}

impl Attempt {
    /// The states that a cut-over acts on, the most urgent first.
    pub(super) const STATES: [MirrorState; 3] = [Unfencing, Fencing, Stopping];

    pub(super) fn new(state: MirrorState, fences: bool, failures: u32, now: Duration) -> Attempt {
        assert!(Attempt::STATES.contains(&state), "{state} is no state of a cut-over");
        Attempt {
            state,
            fences,
            failures,
            phase: Phase::New,
            now,
            deadline: now + if state == Stopping { STOPPING_TIMEOUT } else { FENCING_TIMEOUT },
            ends: Offsets::new(),
            ends_read_at: now,
            stable: Offsets::new(),
        }
    }

    /// Takes the response to the last request, at the monotonic time `now`.
    pub(super) fn step(&mut self, response: Response, now: Duration) -> Action {
        assert_ne!(self.phase, Phase::Finished, "a finished attempt has no request");
        self.now = now;
        let action = match (self.state, response) {
            (_, Response::Failed(error)) => Err(Failure::Request(error)),
            (_, Response::TimedOut) => Err(self.timeout_failure()),
            (Stopping, response) => Ok(self.stop(response)),
            (Fencing, response) => self.fence(response),
            (_, response) => Ok(self.unfence(response)),
        };
        action.unwrap_or_else(|failure| match self.state {
            Stopping => self.finish(Forwarding, Some(failure)),
            Fencing => {
                self.failures += 1;
                self.finish(Unfencing, Some(failure))
            }
            _ => self.finish(Unfencing, Some(Failure::StillFenced(failure.into()))),
        })
    }

    /// Performs a step in the state `stopping`, which waits for the transactions that are open now. Transactions that
    /// begin later are not waited for: their producers are alive, so they should end soon.
    fn stop(&mut self, response: Response) -> Action {
        match (self.phase, response) {
            (Phase::New, Response::Done) if self.fences => {
                self.send(Phase::Validating, Request::ValidateFence)
            }
            (Phase::New | Phase::Validating, Response::Done) => {
                self.send(Phase::Preparing, Request::PrepareCoordinators)
            }
            (Phase::Preparing, Response::Done) => self.send(Phase::ReadingEnds, Request::HighWatermarks),
            (Phase::ReadingEnds, Response::Offsets(ends)) => self.await_transactions(ends),
            (Phase::AwaitingTransactions, Response::Offsets(stable)) => {
                match first_behind(&stable, &self.ends) {
                    Some(_) => self.poll(Request::LastStableOffsets),
                    None => self.send(Phase::FollowingSettings, Request::FollowSettings),
                }
            }
            (Phase::FollowingSettings, Response::Done) => self.finish(Fencing, None),
            (phase, response) => unreachable!("{response:?} answers no request of {phase:?}"),
        }
    }

    fn fence(&mut self, response: Response) -> Result<Action, Failure> {
        Ok(match (self.phase, response) {
            (Phase::New, Response::Done) => self.send(Phase::Draining, Request::Statuses),
            // A leader does not answer. If it has died it will get a successor, so ask again.
            (Phase::Draining | Phase::CatchingUp, Response::Statuses(None)) => self.poll(Request::Statuses),
            (Phase::Draining, Response::Statuses(Some(statuses))) => {
                if !all_report(&statuses, |_, status| status.is_drained)? {
                    self.poll(Request::Statuses)
                } else if self.fences {
                    self.send(Phase::Confirming, Request::Confirm(Fencing))
                } else {
                    self.send(Phase::ReadingEnds, Request::LogEnds)
                }
            }
            (Phase::Confirming, Response::Done) => self.send(Phase::Configuring, Request::Fence),
            (Phase::Configuring, Response::Done) => self.send(Phase::ReadingEnds, Request::LogEnds),
            (Phase::ReadingEnds, Response::Offsets(ends)) => self.await_transactions(ends),
            (Phase::AwaitingTransactions, Response::Offsets(stable)) => {
                self.stable = stable;
                match first_behind(&self.stable, &self.ends) {
                    Some(_) => self.poll(Request::LastStableOffsets),
                    None => self.send(Phase::CatchingUp, Request::Statuses),
                }
            }
            (Phase::CatchingUp, Response::Statuses(Some(statuses))) => {
                if !statuses.keys().eq(self.stable.keys()) {
                    return Err(Failure::UnmirroredPartitions);
                }
                if all_report(&statuses, |at, status| status.is_verified && status.end >= self.stable[at].0)?
                {
                    self.send(Phase::CopyingState, Request::CopyCoordinatorState)
                } else {
                    self.poll(Request::Statuses)
                }
            }
            (Phase::CopyingState, Response::Done) => {
                let delay = (self.ends_read_at + QUIET_PERIOD).saturating_sub(self.now);
                self.send_after(delay, Phase::RereadingEnds, Request::LogEnds)
            }
            // Fenced producers cause abort markers for as long as they retry, so ignore growth that is only markers.
            (Phase::RereadingEnds, Response::Offsets(to)) => {
                let from = std::mem::replace(&mut self.ends, to.clone());
                self.send(Phase::SkippingMarkers, Request::SkipMarkers { from, to })
            }
            (Phase::SkippingMarkers, Response::Offsets(skipped)) => {
                match first_behind(&skipped, &self.ends) {
                    Some(_) => self.await_transactions(self.ends.clone()),
                    None => self.finish(Moved, None),
                }
            }
            (phase, response) => unreachable!("{response:?} answers no request of {phase:?}"),
        })
    }

    fn unfence(&mut self, response: Response) -> Action {
        match (self.phase, response) {
            (Phase::New, Response::Done) if self.fences => {
                self.send(Phase::Confirming, Request::Confirm(Unfencing))
            }
            (Phase::Confirming, Response::Done) => self.send(Phase::Configuring, Request::Unfence),
            (Phase::New | Phase::Configuring, Response::Done) => {
                self.finish(if self.failures < FAILURES_MAX { Stopping } else { Forwarding }, None)
            }
            (phase, response) => unreachable!("{response:?} answers no request of {phase:?}"),
        }
    }

    fn await_transactions(&mut self, ends: Offsets) -> Action {
        self.ends = ends;
        self.ends_read_at = self.now;
        self.send(Phase::AwaitingTransactions, Request::LastStableOffsets)
    }

    fn send(&mut self, phase: Phase, request: Request) -> Action {
        self.send_after(Duration::ZERO, phase, request)
    }

    fn poll(&mut self, request: Request) -> Action {
        self.send_after(POLL_INTERVAL, self.phase, request)
    }

    fn send_after(&mut self, delay: Duration, phase: Phase, request: Request) -> Action {
        if matches!(request, Request::Fence | Request::Unfence) {
            assert!(self.fences, "the source is altered only with the operator's consent");
            assert_eq!(
                self.phase,
                Phase::Confirming,
                "a former coordinator must not undo its successor's work"
            );
        }
        self.phase = phase;
        Action::Send { request, delay, timeout: self.phase_deadline().saturating_sub(self.now) }
    }

    fn phase_deadline(&self) -> Duration {
        match (self.state, self.phase) {
            (Fencing, Phase::AwaitingTransactions) => {
                self.deadline.min(self.ends_read_at + TRANSACTION_TIMEOUT)
            }
            _ => self.deadline,
        }
    }

    fn timeout_failure(&self) -> Failure {
        match self.phase {
            Phase::AwaitingTransactions
                if self.state == Stopping || self.phase_deadline() < self.deadline =>
            {
                Failure::OpenTransactions
            }
            Phase::Draining => {
                Failure::TimedOut("forwarded batches were in flight, or a partition had no leader")
            }
            Phase::FollowingSettings => Failure::TimedOut("copying the source's settings"),
            Phase::Confirming => Failure::TimedOut("waiting for the controller"),
            Phase::Validating | Phase::Configuring => Failure::TimedOut("altering the source's topics"),
            _ => Failure::NotCaughtUp,
        }
    }

    fn finish(&mut self, next: MirrorState, failure: Option<Failure>) -> Action {
        let mut ends = Offsets::new();
        if next == Moved {
            assert_eq!(
                self.phase,
                Phase::SkippingMarkers,
                "topics move only after the last check of the source"
            );
            assert!(self.ends.keys().all(|at| self.stable.contains_key(at)), "every partition was copied");
            ends = std::mem::take(&mut self.ends);
        }
        self.phase = Phase::Finished;
        let failures = if matches!(next, Moved | Forwarding) { 0 } else { self.failures };
        Action::Finish(Outcome { next, failure, ends, failures })
    }
}

/// Whether every leader reports a status that `is_ready`. Fails if a partition is no longer copied.
fn all_report(
    statuses: &Statuses,
    is_ready: impl Fn(&TopicPartition, &PartitionStatus) -> bool,
) -> Result<bool, Failure> {
    statuses.iter().try_fold(true, |all, (partition, status)| match status {
        Some(PartitionStatus { failure: Some(failure), .. }) => {
            Err(Failure::PartitionFailed { partition: partition.clone(), reason: failure.reason.clone() })
        }
        status => Ok(all && status.as_ref().is_some_and(|status| is_ready(partition, status))),
    })
}
