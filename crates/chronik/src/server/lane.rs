//! Threads that take blocking work in the order in which it comes.
//!
//! There is one at first, and another whenever work finds all of them busy, up to a limit: an idle node pays for few. A job wakes
//! one thread at most.

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::{io, thread};

use anyhow::Context;
use chronik_runtime::env::Blocking;
use parking_lot::{Condvar, Mutex, MutexGuard};
use tracing::Span;

use crate::logging;

/// See the module. When it is dropped, its threads finish what is queued, and end.
pub struct Lane {
    name: &'static str,
    threads_max: usize,
    span: Span,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    queue: Mutex<Queue>,
    has_work: Condvar,
}

#[derive(Default)]
struct Queue {
    jobs: VecDeque<Blocking>,
    threads: usize,
    /// How many of them are in a job.
    busy: usize,
    is_closed: bool,
}

impl Lane {
    /// What its jobs log is within `span`.
    ///
    /// # Errors
    /// The first thread cannot be started.
    pub fn new(name: &'static str, threads_max: usize, span: &Span) -> anyhow::Result<Lane> {
        let lane = Lane { name, threads_max, span: span.clone(), shared: Arc::default() };
        lane.add_thread(&mut lane.shared.queue.lock()).with_context(|| format!("start a thread {name}"))?;
        Ok(lane)
    }

    /// Queues a job. If it panics, the process ends.
    pub fn push(&self, job: Blocking) {
        let mut queue = self.shared.queue.lock();
        queue.jobs.push_back(job);
        if queue.busy + queue.jobs.len() > queue.threads && queue.threads < self.threads_max {
            // If the system has no more threads, the job waits for one of those that are there.
            let _ = self.add_thread(&mut queue);
        }
        drop(queue);
        self.shared.has_work.notify_one();
    }

    fn add_thread(&self, queue: &mut Queue) -> io::Result<()> {
        let (shared, span) = (Arc::clone(&self.shared), self.span.clone());
        thread::Builder::new().name(self.name.to_owned()).spawn(move || span.in_scope(|| shared.work()))?;
        queue.threads += 1;
        Ok(())
    }
}

impl Drop for Lane {
    fn drop(&mut self) {
        self.shared.queue.lock().is_closed = true;
        self.shared.has_work.notify_all();
    }
}

impl Shared {
    fn work(&self) {
        let mut queue = self.queue.lock();
        loop {
            match queue.jobs.pop_front() {
                Some(job) => {
                    queue.busy += 1;
                    MutexGuard::unlocked(&mut queue, || run(job));
                    queue.busy -= 1;
                }
                None if queue.is_closed => return,
                None => self.has_work.wait(&mut queue),
            }
        }
    }
}

fn run(job: Blocking) {
    // A job works on a log: after a panic in it, the content of the disk is unknown.
    if catch_unwind(AssertUnwindSafe(job)).is_err() {
        logging::flush();
        std::process::abort();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{Barrier, mpsc};

    use super::*;

    #[test]
    fn threads_come_with_the_work_and_finish_it_in_order() {
        let lane = Lane::new("test", 2, &Span::none()).unwrap();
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
}
