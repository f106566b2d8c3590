//! The scheduler of a service's background work on partitions. It performs no I/O: the service reports the partitions
//! that have changed, takes the jobs that may start, runs them, and reports how they ended.
//!
//! A replica has one job at a time. It gets one when it has changed or a deadline has passed. If the only change is
//! appended records, it gets at most one job per interval. Long jobs, and the jobs of topics with failing partitions,
//! wait in separate queues (*lanes*), so that they never delay the others.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use chronik_replica::partition::Partition;
use chronik_replica::schedule::{Next, Work};
use chronik_runtime::env::Env;
use chronik_types::{LeaderEpoch, Millis, Offset, PartitionIndex, SortedMap, SortedSet};

use crate::replicas::replication::Key;

/// A service's policy for its jobs.
pub trait Policy {
    /// The kind of work under which the service is notified of changed partitions.
    const WORK: Work;

    /// Returns the maximum number of concurrent jobs in a lane.
    fn places(&self, lane: Lane) -> u32;

    /// The pause after `failures` failures in a row.
    fn backoff(&self, failures: u32) -> Duration;

    /// Returns the partition of the service's internal topic on which the jobs of replica `key` depend.
    fn dependency(&self, key: Key) -> PartitionIndex;
}

/// The queues in which jobs wait. Each has its own limit on concurrent jobs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Lane {
    Ordinary,
    /// An ordinary job of a topic in which some partition's jobs fail. It is likely to run until a timeout.
    Retry,
    Long,
}

/// A replica's role: follower, or leader in one epoch. The scheduler drops the replica's state when the role changes.
#[derive(Clone)]
pub struct Role {
    pub partition: Arc<Partition>,
    /// The leader epoch, if the replica leads.
    pub leads: Option<LeaderEpoch>,
}

/// A job that may run. It counts against its lane's limit until it is passed to [`Scheduler::finish`].
pub struct Assignment<M> {
    pub role: Role,
    pub lane: Lane,
    /// The state that the service keeps for the replica from one job to the next.
    pub memory: M,
}

/// The current state of a replica, as a service passes it to [`Scheduler::visit`].
pub struct Visit {
    pub now: Millis,
    /// Whether anything that the replica's jobs depend on has changed, other than the log's end.
    pub has_changed: bool,
    pub end: Offset,
    /// The time from one job to the next if only `end` moves.
    pub interval_ms: u64,
}

/// A finished job's request for the replica's next job. A change of the replica triggers a job regardless.
#[derive(Clone, Copy, Default)]
pub struct Wish {
    pub goes_on: bool,
    pub has_long_work: bool,
    pub deadline: Option<Millis>,
}

/// Why a job has failed. The replica gets its next job after a backoff.
pub struct Failed {
    pub cause: Cause,
    pub reason: String,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    /// The failure concerns the partition, and other partitions of its topic are likely to fail too.
    Partition,
    /// The replica's [`Policy::dependency`] does not answer.
    Dependency,
    Other,
}

/// Schedules the jobs of a set of replicas. For each replica the service keeps notes `N`, which it can access at any
/// time, and state `M`, which is lent to the running job.
pub struct Scheduler<N, M> {
    replicas: SortedMap<Key, Entry<N, M>>,
    /// The queues, indexed by [`Lane`].
    lanes: [Line; 3],
    troubled: SortedSet<Key>,
    /// For each dependency that does not answer: the number of consecutive failures, and the elapsed time before which
    /// no job that needs it starts.
    stalled: SortedMap<PartitionIndex, (u32, Duration)>,
}

#[derive(Default)]
struct Line {
    waiting: VecDeque<Key>,
    running: u32,
}

struct Entry<N, M> {
    role: Role,
    notes: N,
    /// `None` while a running job has it.
    memory: Option<M>,
    is_due: bool,
    waits: Waits,
    deadline: Option<Millis>,
    /// When the last job became due, and the log's end offset at that time.
    last_due: Millis,
    last_end: Offset,
    /// The number of consecutive failures, and the reason for the latest.
    failure: Option<(u32, String)>,
    /// The elapsed time at which the backoff after a failure ends.
    resumes: Duration,
}

/// The kinds of job for which a replica is queued.
#[derive(Clone, Copy, Debug, Default)]
struct Waits {
    /// An ordinary job or a retry.
    ordinary: bool,
    long: bool,
}

impl Role {
    pub fn key(&self) -> Key {
        (self.partition.topic_id, self.partition.name.partition)
    }

    fn is(&self, other: &Role) -> bool {
        self.leads == other.leads && Arc::ptr_eq(&self.partition, &other.partition)
    }
}

impl<N, M> Default for Scheduler<N, M> {
    fn default() -> Self {
        Scheduler {
            replicas: SortedMap::new(),
            lanes: Default::default(),
            troubled: SortedSet::new(),
            stalled: SortedMap::new(),
        }
    }
}

impl<N, M> Scheduler<N, M> {
    /// Returns the notes on a replica, whatever its role.
    pub fn notes(&mut self, key: Key) -> Option<&mut N> {
        Some(&mut self.replicas.get_mut(&key)?.notes)
    }

    /// Whether the replica is known in this role.
    pub fn has(&self, role: &Role) -> bool {
        self.replicas.get(&role.key()).is_some_and(|entry| entry.role.is(role))
    }

    /// Returns why a replica's jobs fail, if at least `failures_min` of them have failed in a row.
    pub fn failure(&self, key: Key, failures_min: u32) -> Option<String> {
        let (failures, reason) = self.replicas.get(&key)?.failure.as_ref()?;
        (*failures >= failures_min).then(|| reason.clone())
    }

    /// Adds a replica, replacing the state of its former role. Its first job is due at once.
    pub fn insert(&mut self, role: Role, notes: N, memory: M) {
        let entry = Entry {
            role,
            notes,
            memory: Some(memory),
            is_due: true,
            waits: Waits::default(),
            deadline: None,
            last_due: Millis::default(),
            last_end: Offset::default(),
            failure: None,
            resumes: Duration::ZERO,
        };
        self.replicas.insert(entry.role.key(), entry);
    }

    pub fn remove(&mut self, key: Key) {
        self.replicas.remove(&key);
        self.troubled.remove(&key);
    }

    /// Queues a job for the replica if one is due. Returns when to visit the replica again.
    pub fn visit(&mut self, key: Key, seen: Visit, env: &dyn Env) -> Next {
        let Visit { now, has_changed, end, interval_ms } = seen;
        let Some(entry) = self.replicas.get_mut(&key) else { return Next::Idle };
        let after_appends =
            (entry.last_end != end).then(|| Millis(entry.last_due.0.saturating_add_unsigned(interval_ms)));
        let deadline = entry.deadline.into_iter().chain(after_appends).min();
        entry.is_due |= has_changed || deadline.is_some_and(|deadline| deadline <= now);
        if !entry.is_due {
            return deadline.into();
        }
        if let Some(pause) = entry.resumes.checked_sub(env.elapsed()) {
            return Next::At(Millis(now.0.saturating_add(pause.as_millis() as i64)));
        }
        (entry.deadline, entry.last_due, entry.last_end) = (None, now, end);
        if entry.memory.is_some() && !std::mem::replace(&mut entry.waits.ordinary, true) {
            self.lanes[Lane::Ordinary as usize].waiting.push_back(key);
        }
        Next::Idle
    }

    /// Takes the next job that may start.
    pub fn take<P: Policy>(&mut self, policy: &P, elapsed: Duration) -> Option<Assignment<M>> {
        let Scheduler { replicas, lanes, troubled, stalled } = self;
        for lane in [Lane::Ordinary, Lane::Retry, Lane::Long] {
            while lanes[lane as usize].running < policy.places(lane)
                && let Some(key @ (topic, _)) = lanes[lane as usize].waiting.pop_front()
            {
                let Some(entry) = replicas.get_mut(&key) else { continue };
                let first_troubled = troubled.range((topic, PartitionIndex(0))..).next();
                if lane == Lane::Ordinary && first_troubled.is_some_and(|(of, _)| *of == topic) {
                    lanes[Lane::Retry as usize].waiting.push_back(key);
                    continue;
                }
                if let Some((_, until)) = stalled.get_mut(&policy.dependency(key)) {
                    if elapsed < *until {
                        (entry.is_due, entry.waits, entry.resumes) = (true, Waits::default(), *until);
                        entry.role.partition.mark(P::WORK);
                        continue;
                    }
                    // Let this job probe the dependency, and keep the other jobs that need it waiting meanwhile.
                    *until = elapsed + policy.backoff(u32::MAX);
                }
                let waits =
                    if lane == Lane::Long { &mut entry.waits.long } else { &mut entry.waits.ordinary };
                // If a job of this replica is running, drop this queue entry. `finish` queues the replica again if it
                // is due by then, or if that job's `Wish` asks for it.
                if std::mem::take(waits)
                    && let Some(memory) = entry.memory.take()
                {
                    entry.is_due = false;
                    lanes[lane as usize].running += 1;
                    return Some(Assignment { role: entry.role.clone(), lane, memory });
                }
            }
        }
        None
    }

    /// Ends a job. After a success the replica is queued as its [`Wish`] says, and after a failure it backs off.
    pub fn finish<P: Policy>(
        &mut self,
        policy: &P,
        job: Assignment<M>,
        outcome: Result<Wish, Failed>,
        elapsed: Duration,
    ) {
        let Scheduler { replicas, lanes, troubled, stalled } = self;
        let Assignment { role, lane, memory } = job;
        let key = role.key();
        assert!(lanes[lane as usize].running > 0, "a job has a place in its lane until it ends");
        lanes[lane as usize].running -= 1;
        let cause = outcome.as_ref().err().map(|failed| failed.cause);
        let dependency = policy.dependency(key);
        if cause == Some(Cause::Dependency) {
            let failures = stalled.get(&dependency).map_or(1, |(failures, _)| failures.saturating_add(1));
            stalled.insert(dependency, (failures, elapsed + policy.backoff(failures)));
        } else {
            stalled.remove(&dependency);
        }
        let entry = replicas.get_mut(&key).filter(|entry| entry.role.is(&role) && entry.memory.is_none());
        let Some(entry) = entry else { return };
        entry.memory = Some(memory);
        match outcome {
            Ok(wish) => {
                troubled.remove(&key);
                entry.failure.take_if(|_| !wish.has_long_work);
                entry.deadline = wish.deadline;
                if (wish.goes_on || entry.is_due) && !std::mem::replace(&mut entry.waits.ordinary, true) {
                    lanes[Lane::Ordinary as usize].waiting.push_back(key);
                }
                if wish.has_long_work && !std::mem::replace(&mut entry.waits.long, true) {
                    lanes[Lane::Long as usize].waiting.push_back(key);
                }
            }
            Err(Failed { cause, reason }) => {
                if cause == Cause::Partition && lane != Lane::Long {
                    troubled.insert(key);
                }
                let failures = entry.failure.as_ref().map_or(1, |(failures, _)| failures.saturating_add(1));
                (entry.is_due, entry.resumes) = (true, elapsed + policy.backoff(failures));
                (entry.failure, entry.waits) = (Some((failures, reason)), Waits::default());
            }
        }
        role.partition.mark(P::WORK);
    }
}
