//! A *lane*: a thread pool for one class of blocking jobs.
//!
//! The pool starts with one thread and adds another whenever a job finds all of them busy, up to a limit, so an idle
//! node has few threads. A job wakes at most one thread. Threads that are no longer needed end, and free their memory.
//!
//! Jobs that are stuck, as on a hung disk, do not count against the limit. One spare thread waits in order to detect
//! that case.
//!
//! Jobs without an owner run in order. Jobs with one are served in rotation by party (a user, an anonymous address or a
//! service). A party that already has a job running may exceed the limit by only one thread. The remaining threads are
//! kept for parties that have no job running, so a long job delays other parties only until it counts as stuck.

use std::hash::RandomState;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use std::{io, thread};

use anyhow::Context;
use chronik_runtime::env::Blocking;
use chronik_runtime::fair_queue::{FairQueue, Key};
use chronik_runtime::owner::Owner;
use parking_lot::{Condvar, Mutex, MutexGuard};
use tracing::Span;

use crate::process::memory;

/// How many jobs a lane runs at once.
#[derive(Clone, Copy)]
pub(crate) struct Limits {
    /// The most jobs that run at once, not counting those that have run for longer than `stuck_after`.
    pub(crate) jobs_max: usize,
    pub(crate) stuck_after: Duration,
    /// The hard limit, however many jobs are stuck.
    pub(crate) threads_max: usize,
    /// A thread older than this ends when it is idle and another thread is idle too. An idle timeout would never end a
    /// thread, because the threads are woken in rotation.
    pub(crate) lifetime: Duration,
}

/// A queue of blocking jobs and the threads that run them. After the lane is dropped, its threads finish the queued
/// jobs and exit.
pub(crate) struct Lane {
    shared: Arc<Shared>,
}

/// Observes a lane without keeping it alive.
pub(crate) struct WeakLane(Weak<Shared>);

impl WeakLane {
    /// Whether the lane was dropped and its threads have finished all jobs.
    pub(crate) fn has_ended(&self) -> bool {
        self.0.strong_count() == 0
    }
}

struct Shared {
    name: &'static str,
    limits: Limits,
    /// Hashes owners to their keys in the fair queue. It is seeded randomly, so that no client can choose a name that
    /// collides with another's.
    keys: RandomState,
    span: Span,
    queue: Mutex<Queue>,
    has_work: Condvar,
}

#[derive(Default)]
struct Queue {
    jobs: FairQueue<Job>,
    threads: usize,
    /// The jobs that are running, oldest first.
    running: Vec<Running>,
    is_closed: bool,
}

struct Job {
    party: Option<Key>,
    work: Blocking,
}

#[derive(Clone, Copy, PartialEq)]
struct Running {
    party: Option<Key>,
    began: Instant,
}

impl Lane {
    /// Creates a lane whose jobs log within `span`.
    ///
    /// # Errors
    /// The first thread cannot be started.
    pub(crate) fn new(name: &'static str, limits: Limits, span: &Span) -> anyhow::Result<Lane> {
        let shared = Arc::new(Shared {
            name,
            limits,
            keys: RandomState::new(),
            span: span.clone(),
            queue: Mutex::default(),
            has_work: Condvar::new(),
        });
        shared.add_thread(&mut shared.queue.lock()).with_context(|| format!("start a thread {name}"))?;
        Ok(Lane { shared })
    }

    pub(crate) fn downgrade(&self) -> WeakLane {
        WeakLane(Arc::downgrade(&self.shared))
    }

    /// Queues a job. A panic in the job aborts the process.
    pub(crate) fn push(&self, work: Blocking) {
        self.push_at(&[], work);
    }

    /// Like [`Lane::push`], for a job that waits for its owner's turn.
    pub(crate) fn push_for(&self, owner: &Owner, work: Blocking) {
        self.push_at(&owner.path(&self.shared.keys), work);
    }

    fn push_at(&self, path: &[Key], work: Blocking) {
        let mut queue = self.shared.queue.lock();
        queue.jobs.push(path, Job { party: path.first().copied(), work });
        self.shared.ensure_idle_thread(&mut queue);
        drop(queue);
        self.shared.has_work.notify_one();
    }
}

impl Drop for Lane {
    fn drop(&mut self) {
        self.shared.queue.lock().is_closed = true;
        self.shared.has_work.notify_all();
    }
}

impl Shared {
    /// Returns whether a party may have one more job running.
    fn may_start(&self, running: &[Running], party: Key) -> bool {
        running.len() <= self.limits.jobs_max || running.iter().all(|job| job.party != Some(party))
    }

    fn has_next(&self, queue: &Queue) -> bool {
        queue.jobs.has_next(&|party| self.may_start(&queue.running, party))
    }

    /// Starts a thread if a job may start and all threads are busy.
    fn ensure_idle_thread(self: &Arc<Self>, queue: &mut Queue) {
        if queue.running.len() == queue.threads
            && queue.threads < self.limits.threads_max
            && self.has_next(queue)
        {
            // If no thread can be started, the job waits for an existing one.
            let _ = self.add_thread(queue);
        }
    }

    fn add_thread(self: &Arc<Self>, queue: &mut Queue) -> io::Result<()> {
        let shared = Arc::clone(self);
        thread::Builder::new()
            .name(self.name.to_owned())
            .stack_size(memory::STACK_BYTES)
            .spawn(move || shared.span.in_scope(|| shared.work()))?;
        queue.threads += 1;
        Ok(())
    }

    /// Returns when another job may start if none finishes first, or `None` if it may start now.
    fn next_start(&self, queue: &Queue, now: Instant) -> Option<Instant> {
        let oldest_counted = queue.running.len().checked_sub(self.limits.jobs_max)?;
        Some(queue.running[oldest_counted].began + self.limits.stuck_after).filter(|at| *at > now)
    }

    fn work(self: &Arc<Self>) {
        let mut queue = self.queue.lock();
        let mut has_worked = false;
        let old_at = Instant::now() + self.limits.lifetime;
        loop {
            if !self.has_next(&queue) {
                if queue.is_closed {
                    return;
                }
                let is_old = Instant::now() >= old_at;
                if is_old && queue.threads > queue.running.len() + 1 {
                    queue.threads -= 1;
                    return;
                }
                if !has_worked && is_old {
                    self.has_work.wait(&mut queue);
                } else if !has_worked {
                    self.has_work.wait_until(&mut queue, old_at);
                } else if self.has_work.wait_for(&mut queue, memory::IDLE).timed_out() {
                    has_worked = false;
                    MutexGuard::unlocked(&mut queue, memory::give_back_now);
                }
                continue;
            }
            let now = Instant::now();
            if let Some(at) = self.next_start(&queue, now) {
                self.has_work.wait_until(&mut queue, at);
                continue;
            }
            let Queue { jobs, running, .. } = &mut *queue;
            let job = jobs.pop(&|party| self.may_start(running, party)).expect("a job may start");
            let entry = Running { party: job.party, began: now };
            running.push(entry);
            if self.has_next(&queue) {
                // This thread may have been the spare one, so make sure that there is another.
                self.ensure_idle_thread(&mut queue);
                self.has_work.notify_one();
            }
            MutexGuard::unlocked(&mut queue, || run(job.work));
            has_worked = true;
            let own = queue.running.iter().position(|other| *other == entry).expect("it was added above");
            queue.running.remove(own);
        }
    }
}

fn run(job: Blocking) {
    job();
    memory::give_back_if_due();
}

#[cfg(test)]
mod tests {
    use std::sync::{Barrier, mpsc};

    use chronik_runtime::owner::Party;

    use super::*;

    fn lane(jobs_max: usize, threads_max: usize) -> Lane {
        let moment = Duration::from_millis(1);
        let limits = Limits { jobs_max, stuck_after: moment, threads_max, lifetime: moment };
        Lane::new("test", limits, &Span::none()).unwrap()
    }

    #[test]
    fn the_long_jobs_of_one_user_leave_a_thread_to_another() {
        let lane = lane(1, 3);
        let user = |name: &str| Owner { party: Party::User(name.into()), ..Owner::node("") };
        let (started, starts) = mpsc::channel();
        let gate = Arc::new(Mutex::new(()));
        let closed = gate.lock();
        let push = |name: &'static str| {
            let started = started.clone();
            let gate = Arc::clone(&gate);
            let work = move || {
                started.send(name).unwrap();
                drop(gate.lock());
            };
            lane.push_for(&user(name), Box::new(work));
        };
        (0..10).for_each(|_| push("greedy"));
        assert_eq!(starts.iter().take(2).collect::<Vec<_>>(), ["greedy"; 2]);
        push("other");
        assert_eq!(starts.recv(), Ok("other"));
        drop(closed);
        assert_eq!(starts.iter().take(8).collect::<Vec<_>>(), ["greedy"; 8]);
    }

    #[test]
    fn threads_come_with_the_work_and_finish_it_in_order() {
        let lane = lane(2, 2);
        let threads = || lane.shared.queue.lock().threads;
        assert_eq!(threads(), 1);
        let both_run = Arc::new(Barrier::new(3));
        let release = [(); 2].map(|()| Arc::new(Barrier::new(2)));
        for release in release.clone() {
            let both_run = Arc::clone(&both_run);
            lane.push(Box::new(move || {
                both_run.wait();
                release.wait();
            }));
        }
        both_run.wait();
        let (done, order) = mpsc::channel();
        for number in 0..3 {
            let done = done.clone();
            lane.push(Box::new(move || done.send(number).unwrap()));
        }
        assert_eq!(threads(), 2);
        drop((lane, done));
        release[0].wait();
        assert_eq!(order.iter().collect::<Vec<_>>(), [0, 1, 2]);
        release[1].wait();
    }

    #[test]
    fn jobs_that_are_stuck_do_not_block_the_others_and_their_threads_end() {
        let lane = lane(2, 64);
        // Each job waits for all others, so that they only end if five run at once.
        let all_run = Arc::new(Barrier::new(6));
        for all_run in std::iter::repeat_n(Arc::clone(&all_run), 5) {
            lane.push(Box::new(move || {
                all_run.wait();
            }));
        }
        all_run.wait();
        let deadline = Instant::now() + Duration::from_mins(1);
        while lane.shared.queue.lock().threads != 1 {
            assert!(Instant::now() < deadline, "one thread should be left");
            thread::yield_now();
        }
    }
}
