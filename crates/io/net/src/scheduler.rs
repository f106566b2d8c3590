//! Keeps the tasks that wake each other on one thread, as long as they are few and quick.
//!
//! A produce request wakes the followers' connections, needs a sync, and then wakes the consumers'. tokio would wake a
//! second thread for each of these steps, which costs more than the step itself. So tasks that become ready together
//! form a *group*, which is a single task to tokio. Groups are bounded in size and time, so under load tokio has many of
//! them to spread over its threads.
//!
//! A group may end with one blocking job, such as a small sync. Its thread then polls no socket, and no other thread is
//! woken to do so, unless the job turns out to be slow ([`Watchdog`]).

use std::cell::RefCell;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::sync::{Arc, LazyLock, Weak};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use async_task::Runnable;
use chronik_runtime::env::{Blocking, Task};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::task::coop;

/// The most tasks that wait in a group.
const TASKS_MAX: usize = 8;
/// After this time a group leaves its other tasks to tokio. A task that takes longer by itself is next polled alone.
const TIME_MAX: Duration = Duration::from_millis(1);
/// After a job has blocked its thread for this long, another thread polls the sockets and timers.
const BLOCKED_MAX: Duration = Duration::from_millis(40);

thread_local! {
    static CURRENT: RefCell<Current> = const { RefCell::new(Current::Waiting(Weak::new())) };
}

/// Where the tasks go that this thread wakes.
enum Current {
    /// To the group that this thread has last given to tokio, if that has not begun yet.
    Waiting(Weak<Mutex<Option<Group>>>),
    /// To the group that this thread is running.
    Running(Group),
    /// Each to a group of its own, because this thread will be busy for long.
    Busy,
}

struct Group {
    runtime: Handle,
    tasks: VecDeque<Runnable>,
    job: Option<Job>,
    /// Whether this thread has submitted another group that still waits. tokio may let no other thread run that one.
    holds_up_another: bool,
}

/// Blocking work, and what runs it if the group's thread may not.
struct Job {
    work: Blocking,
    elsewhere: Box<dyn FnOnce(Blocking) + Send>,
}

/// Spawns a task on `runtime`, which must have at least two threads.
pub fn spawn(runtime: &Handle, mut task: Task) {
    let mut was_slow = false;
    let timed = poll_fn(move |cx| {
        if was_slow {
            dissolve_group();
        }
        let began = Instant::now();
        let polled = task.as_mut().poll(cx);
        was_slow = began.elapsed() > TIME_MAX;
        polled
    });
    let runtime = runtime.clone();
    let (runnable, handle) = async_task::spawn(timed, move |runnable| schedule(&runtime, runnable));
    handle.detach();
    runnable.schedule();
}

/// Runs short blocking `work` on this thread once the tasks of its group have nothing more to do. Passes it to
/// `elsewhere` if the thread is busy or runs no task, or if another thread is blocked by such work.
pub fn block_after_tasks(work: Blocking, elsewhere: impl FnOnce(Blocking) + Send + 'static) {
    let mut job = Some(Job { work, elsewhere: Box::new(elsewhere) });
    CURRENT.with_borrow_mut(|current| {
        if let Current::Running(Group { job: free @ None, .. }) = current {
            *free = job.take();
        }
    });
    if let Some(job) = job {
        job.send_away();
    }
}

/// Runs `work` on this thread, whose other tasks go on elsewhere meanwhile.
pub fn block_in_place<T>(work: impl FnOnce() -> T) -> T {
    dissolve_group();
    #[expect(clippy::disallowed_methods, reason = "the group's tasks are handed over too")]
    tokio::task::block_in_place(work)
}

fn schedule(runtime: &Handle, task: Runnable) {
    let mut task = Some(task);
    // A thread that is ending may still wake tasks, when it has no thread-local values any more.
    let begun = CURRENT.try_with(|current| {
        let current = &mut *current.borrow_mut();
        match current {
            Current::Running(group) => {
                group.take(&mut task);
                group.holds_up_another |= task.is_some();
                None
            }
            Current::Waiting(waiting) => {
                if let Some(waiting) = waiting.upgrade()
                    && let Some(group) = &mut *waiting.lock()
                {
                    group.take(&mut task);
                }
                let group = Group::of(runtime, task.take()?);
                *waiting = Arc::downgrade(&group);
                Some(group)
            }
            Current::Busy => None,
        }
    });
    if let Some(group) = begun.ok().flatten().or_else(|| Some(Group::of(runtime, task?))) {
        submit(runtime, group);
    }
}

fn submit(runtime: &Handle, group: Arc<Mutex<Option<Group>>>) {
    runtime.spawn(async move {
        let group = group.lock().take().expect("a group begins once");
        run(group);
    });
}

fn run(mut group: Group) {
    let end = Instant::now() + TIME_MAX;
    group.holds_up_another = CURRENT.with_borrow(|current| match current {
        Current::Waiting(waiting) => waiting.upgrade().is_some_and(|other| other.lock().is_some()),
        Current::Running(_) | Current::Busy => false,
    });
    CURRENT.set(Current::Running(group));
    let next = |current: &mut Current| match current {
        Current::Running(group) => group.tasks.pop_front(),
        Current::Waiting(_) | Current::Busy => None,
    };
    while let Some(task) = CURRENT.with_borrow_mut(next) {
        task.run();
        if Instant::now() > end || !coop::has_budget_remaining() {
            dissolve_group();
        }
    }
    if let Current::Running(Group { runtime, job: Some(job), holds_up_another, .. }) =
        CURRENT.replace(Current::Waiting(Weak::new()))
    {
        match WATCHDOG.as_ref() {
            Some(watchdog) if !holds_up_another => watchdog.run(runtime, job),
            _ => job.send_away(),
        }
    }
}

/// If this thread runs a group, leaves the rest of it to other threads, and the tasks that it wakes from now on.
fn dissolve_group() {
    let running = CURRENT.with_borrow_mut(|current| match current {
        Current::Running(_) => Some(std::mem::replace(current, Current::Busy)),
        Current::Waiting(_) | Current::Busy => None,
    });
    let Some(Current::Running(Group { runtime, tasks, job, .. })) = running else { return };
    for task in tasks {
        submit(&runtime, Group::of(&runtime, task));
    }
    if let Some(job) = job {
        job.send_away();
    }
}

impl Group {
    fn of(runtime: &Handle, task: Runnable) -> Arc<Mutex<Option<Group>>> {
        let mut tasks = VecDeque::with_capacity(TASKS_MAX);
        tasks.push_back(task);
        Arc::new(Mutex::new(Some(Group {
            runtime: runtime.clone(),
            tasks,
            job: None,
            holds_up_another: false,
        })))
    }

    /// Takes the task, if there is room for it.
    fn take(&mut self, task: &mut Option<Runnable>) {
        if self.tasks.len() < TASKS_MAX {
            self.tasks.extend(task.take());
        }
    }
}

impl Job {
    fn send_away(self) {
        (self.elsewhere)(self.work);
    }
}

/// Started by the first job. `None` if its thread cannot be started.
static WATCHDOG: LazyLock<Option<Watchdog>> = LazyLock::new(Watchdog::start);

/// Lets one job at a time block a thread of tokio, and wakes another thread if that takes long. So a disk that hangs
/// stops nothing else.
struct Watchdog {
    thread: Thread,
    last: Arc<Mutex<LastJob>>,
}

struct LastJob {
    began: Instant,
    /// The runtime whose thread it blocks, until it has ended.
    blocks: Option<Handle>,
}

impl Watchdog {
    fn start() -> Option<Watchdog> {
        let last = Arc::new(Mutex::new(LastJob { began: Instant::now(), blocks: None }));
        let watched = Arc::clone(&last);
        let started = thread::Builder::new().name("chronik-watch".to_owned()).spawn(move || watch(&watched));
        Some(Watchdog { thread: started.ok()?.thread().clone(), last })
    }

    fn run(&self, runtime: Handle, job: Job) {
        {
            let mut last = self.last.lock();
            if last.blocks.is_some() {
                drop(last);
                return job.send_away();
            }
            *last = LastJob { began: Instant::now(), blocks: Some(runtime) };
        }
        // This makes a system call only after a pause between the jobs.
        self.thread.unpark();
        (job.work)();
        self.last.lock().blocks = None;
    }
}

fn watch(last: &Mutex<LastJob>) {
    loop {
        let (began, blocks) = {
            let last = last.lock();
            (last.began, last.blocks.clone())
        };
        if let Some(left) = BLOCKED_MAX.checked_sub(began.elapsed()) {
            thread::sleep(left);
            continue;
        }
        if let Some(runtime) = blocks {
            // The thread that wakes up for this task takes over the sockets and timers afterwards.
            runtime.spawn(async {});
        }
        thread::park();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use tokio::runtime::{Builder, Runtime};
    use tokio::sync::oneshot;

    use super::*;

    const WAIT_MAX: Duration = Duration::from_mins(1);

    fn runtime() -> Runtime {
        Builder::new_multi_thread().worker_threads(2).enable_time().build().unwrap()
    }

    #[test]
    fn a_job_that_hangs_stops_neither_timers_nor_other_jobs() {
        let runtime = runtime();
        let (release, released) = mpsc::channel::<()>();
        let released = Arc::new(Mutex::new(released));
        // Returns whether a job that hangs has begun on a thread of tokio. On a busy machine it may be sent away.
        let hang = || {
            let (report, reports) = mpsc::channel();
            let sent_away = report.clone();
            let released = Arc::clone(&released);
            let work = Box::new(move || {
                report.send(true).unwrap();
                let _ = released.lock().recv();
            });
            let task = async move { block_after_tasks(work, move |_| sent_away.send(false).unwrap()) };
            spawn(runtime.handle(), Box::pin(task));
            reports.recv_timeout(WAIT_MAX).unwrap()
        };
        let (tick, ticks) = mpsc::sync_channel(0);
        let ticking = async move {
            while !matches!(tick.try_send(()), Err(mpsc::TrySendError::Disconnected(()))) {
                tokio::time::sleep(TIME_MAX).await;
            }
        };
        spawn(runtime.handle(), Box::pin(ticking));
        while !hang() {}
        ticks.recv_timeout(WAIT_MAX).unwrap();
        assert!(!hang(), "the last free thread must not block too");
        drop(release);
    }

    #[test]
    fn a_task_that_blocks_in_place_does_not_hold_up_those_that_it_has_woken() {
        let runtime = runtime();
        let (wake, woken) = oneshot::channel();
        let (reply, replies) = mpsc::channel();
        let (report, reports) = mpsc::channel();
        spawn(runtime.handle(), Box::pin(async move { reply.send(woken.await).unwrap() }));
        let blocking = async move {
            wake.send(()).unwrap();
            report.send(block_in_place(|| replies.recv_timeout(WAIT_MAX))).unwrap();
        };
        spawn(runtime.handle(), Box::pin(blocking));
        assert_eq!(reports.recv().unwrap(), Ok(Ok(())));
    }
}
