//! A FIFO thread pool for blocking jobs.
//!
//! The pool starts with one thread and adds another whenever a job finds all of them busy, up to a limit, so an idle
//! node has few threads. A job wakes at most one thread.
//!
//! Jobs that are stuck, as on a hung disk, do not count against the limit. One spare thread waits in order to detect
//! that case.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{io, thread};

use anyhow::Context;
use chronik_runtime::env::Blocking;
use parking_lot::{Condvar, Mutex, MutexGuard};
use tracing::Span;

use crate::{logging, memory};

/// The hard limit on a lane's threads, however many are stuck.
const THREADS_MAX: usize = 64;

/// A queue of blocking jobs and the threads that run them. After the lane is dropped, its threads finish the queued
/// jobs and exit.
pub(crate) struct Lane {
    shared: Arc<Shared>,
}

struct Shared {
    name: &'static str,
    /// How many jobs may run at once, not counting those that are stuck.
    jobs_max: usize,
    stuck_after: Option<Duration>,
    span: Span,
    queue: Mutex<Queue>,
    has_work: Condvar,
}

#[derive(Default)]
struct Queue {
    jobs: VecDeque<Blocking>,
    threads: usize,
    /// When each running job began, oldest first.
    running: Vec<Instant>,
    is_closed: bool,
}

impl Lane {
    /// Creates a lane that runs up to `jobs_max` jobs at once, not counting those that have run for longer than
    /// `stuck_after`. Jobs log within `span`.
    ///
    /// # Errors
    /// The first thread cannot be started.
    pub(crate) fn new(
        name: &'static str,
        jobs_max: usize,
        stuck_after: Option<Duration>,
        span: &Span,
    ) -> anyhow::Result<Lane> {
        let (queue, has_work) = (Mutex::default(), Condvar::new());
        let shared = Arc::new(Shared { name, jobs_max, stuck_after, span: span.clone(), queue, has_work });
        shared.add_thread(&mut shared.queue.lock()).with_context(|| format!("start a thread {name}"))?;
        Ok(Lane { shared })
    }

    /// Queues a job. A panic in the job aborts the process.
    pub(crate) fn push(&self, job: Blocking) {
        let mut queue = self.shared.queue.lock();
        queue.jobs.push_back(job);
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
    /// Starts a thread if jobs are queued and all threads are busy.
    fn ensure_idle_thread(self: &Arc<Self>, queue: &mut Queue) {
        let threads_max = if self.stuck_after.is_some() { THREADS_MAX } else { self.jobs_max };
        if !queue.jobs.is_empty() && queue.running.len() == queue.threads && queue.threads < threads_max {
            // If no thread can be started, the job waits for an existing one.
            let _ = self.add_thread(queue);
        }
    }

    fn add_thread(self: &Arc<Self>, queue: &mut Queue) -> io::Result<()> {
        let shared = Arc::clone(self);
        thread::Builder::new()
            .name(self.name.to_owned())
            .spawn(move || shared.span.in_scope(|| shared.work()))?;
        queue.threads += 1;
        Ok(())
    }

    /// Returns when another job may start if none finishes first, or `None` if it may start now.
    fn next_start(&self, queue: &Queue, now: Instant) -> Option<Instant> {
        let oldest_counted = queue.running.len().checked_sub(self.jobs_max)?;
        Some(queue.running[oldest_counted] + self.stuck_after?).filter(|at| *at > now)
    }

    fn work(self: &Arc<Self>) {
        let (mut queue, mut has_worked) = (self.queue.lock(), false);
        loop {
            if queue.jobs.is_empty() {
                if queue.is_closed {
                    return;
                }
                if !has_worked {
                    self.has_work.wait(&mut queue);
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
            let job = queue.jobs.pop_front().expect("the queue is not empty");
            queue.running.push(now);
            if !queue.jobs.is_empty() {
                // This thread may have been the spare one, so make sure that there is another.
                self.ensure_idle_thread(&mut queue);
                self.has_work.notify_one();
            }
            MutexGuard::unlocked(&mut queue, || run(job));
            has_worked = true;
            let own = queue.running.iter().position(|began| *began == now).expect("it was added above");
            queue.running.remove(own);
        }
    }
}

fn run(job: Blocking) {
    // Jobs modify logs, so after a panic the state on disk is unknown and the process must abort.
    if catch_unwind(AssertUnwindSafe(job)).is_err() {
        logging::flush();
        std::process::abort();
    }
    memory::give_back_if_due();
}

#[cfg(test)]
mod tests {
    use std::sync::{Barrier, mpsc};

    use super::*;

    #[test]
    fn threads_come_with_the_work_and_finish_it_in_order() {
        let lane = Lane::new("test", 2, None, &Span::none()).unwrap();
        let threads = || lane.shared.queue.lock().threads;
        assert_eq!(threads(), 1);
        let (both_run, release) = (Arc::new(Barrier::new(3)), [(); 2].map(|()| Arc::new(Barrier::new(2))));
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
    fn jobs_that_are_stuck_do_not_block_the_others() {
        let lane = Lane::new("test", 2, Some(Duration::from_millis(1)), &Span::none()).unwrap();
        // Each job waits for all others, so that they only end if five run at once.
        let all_run = Arc::new(Barrier::new(6));
        for all_run in std::iter::repeat_n(Arc::clone(&all_run), 5) {
            lane.push(Box::new(move || {
                all_run.wait();
            }));
        }
        all_run.wait();
    }
}
