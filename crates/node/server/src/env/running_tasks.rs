//! Maintains the file `running-tasks`, which tells the next start what the services were doing when the process was
//! killed.
//!
//! A stack overflow or the kernel's OOM killer leaves no time to log anything, but what was written before stays in the
//! page cache, so the file is never synced. It has a line of fixed length for each kind of task and topic, which is
//! rewritten in place. A CPU-heavy job updates its line from its own thread, before it begins and when it ends; the
//! starts and ends of tasks are written in the background. Errors are ignored, because the file is only a diagnostic
//! aid.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use chronik_runtime::env::Blocking;
use chronik_types::{Name, SortedMap};
use parking_lot::Mutex;

use super::lane::Lane;

const FILE: &str = "running-tasks";
/// Room for the state, the kind and the longest name of a topic.
const LINE_BYTES: usize = 300;
const COMPUTING: &str = "computing ";
const RUNNING: &str = "running ";
/// How long a job waits for the file while another thread writes to it. The wait is bounded because the disk may hang.
const WRITE_WAIT: Duration = Duration::from_millis(2);
const CLOSE_WAIT: Duration = Duration::from_secs(1);
/// The most task names that are logged for each state.
const NAMED_MAX: usize = 200;

pub(crate) struct RunningTasks {
    path: PathBuf,
    lines: Mutex<Lines>,
    file: Mutex<Output>,
}

#[derive(Default)]
enum Output {
    /// The first write creates the file.
    #[default]
    Unused,
    Open(File),
    Closed,
}

#[derive(Default)]
struct Lines {
    by_name: SortedMap<Name, usize>,
    all: Vec<Line>,
    free: Vec<usize>,
}

#[derive(Default)]
struct Line {
    name: Name,
    tasks: usize,
    jobs: usize,
}

/// A guard that counts a task as running until it is dropped.
pub(super) struct TaskGuard {
    running: Arc<RunningTasks>,
    lane: Arc<Lane>,
    name: Name,
}

/// Closes and removes the file when it is dropped.
struct Closing(Arc<RunningTasks>);

/// A guard that ends the count of a running job when it is dropped, even if the job panics.
struct JobGuard<'a>(&'a RunningTasks, &'a Name);

impl RunningTasks {
    pub(super) fn new(dir: &Path) -> Arc<RunningTasks> {
        Arc::new(RunningTasks { path: dir.join(FILE), lines: Mutex::default(), file: Mutex::default() })
    }

    /// Logs the tasks that the previous process left in the file, and removes the file. The directory must be locked,
    /// and no task may be running yet.
    pub(crate) fn report_previous(&self) {
        let Ok(text) = fs::read(&self.path) else { return };
        let text = String::from_utf8_lossy(&text).replace('\0', "");
        let named = |state: &str| {
            let mut names: Vec<&str> =
                text.lines().filter_map(|line| line.trim_end().strip_prefix(state)).collect();
            names.sort_unstable();
            let more = names.len().saturating_sub(NAMED_MAX);
            names.truncate(NAMED_MAX);
            names.join(", ") + &if more > 0 { format!(" and {more} more") } else { String::new() }
        };
        let computing = named(COMPUTING);
        let running = named(RUNNING);
        if !computing.is_empty() || !running.is_empty() {
            tracing::warn!(
                computing,
                running,
                "the node was ended while these tasks ran. If that happens again, one that was computing is the likely \
                 cause: start with chronik.services.paused=all, and change or delete its topic"
            );
        }
        let _ = fs::remove_file(&self.path);
    }

    /// Counts a task as running until the returned guard is dropped. The task's line in the file is written on `lane`.
    pub(super) fn note(self: &Arc<Self>, name: &Name, lane: &Arc<Lane>) -> TaskGuard {
        let noted = TaskGuard { running: Arc::clone(self), lane: Arc::clone(lane), name: name.clone() };
        noted.count(1);
        noted
    }

    /// Wraps a CPU-heavy job of the task `name`, so that the task is marked as computing while the job runs.
    pub(super) fn computing(self: &Arc<Self>, name: Name, work: Blocking) -> Blocking {
        let running = Arc::clone(self);
        Box::new(move || {
            running.count_job(&name, 1);
            let _computing = JobGuard(&running, &name);
            work();
        })
    }

    fn count_job(&self, name: &Name, change: isize) {
        let changed = self.lines.lock().count(name, |line| &mut line.jobs, change);
        if let Some((at, mut file)) = changed.and_then(|at| Some((at, self.file.try_lock_for(WRITE_WAIT)?))) {
            self.write(&mut file, at);
        }
    }

    /// Returns a task that removes the file when the node ends its tasks. Nothing is written afterwards.
    pub(crate) fn close_at_stop(self: Arc<Self>) -> impl Future<Output = ()> {
        let closing = Closing(self);
        async move {
            let _closing = closing;
            std::future::pending::<()>().await;
        }
    }

    /// Writes the current state of the line at index `at`. Each write uses the latest state, so their order does not
    /// matter.
    fn write(&self, output: &mut Output, at: usize) {
        let mut line = match &self.lines.lock().all[at] {
            Line { jobs: 1.., name, .. } => format!("{COMPUTING}{name}").into_bytes(),
            Line { tasks: 1.., name, .. } => format!("{RUNNING}{name}").into_bytes(),
            _ => Vec::new(),
        };
        line.resize(LINE_BYTES - 1, b' ');
        line.push(b'\n');
        if matches!(output, Output::Unused)
            && let Ok(file) = File::create(&self.path)
        {
            *output = Output::Open(file);
        }
        if let Output::Open(file) = output {
            let _ = file.write_all_at(&line, (at * LINE_BYTES) as u64);
        }
    }
}

impl Lines {
    /// Changes a line's count of tasks or of jobs. Returns the line's index if the count has changed to or from zero,
    /// because the line must then be rewritten.
    fn count(&mut self, name: &Name, count: fn(&mut Line) -> &mut usize, change: isize) -> Option<usize> {
        let at = *self.by_name.entry(name.clone()).or_insert_with(|| {
            let at = self.free.pop().unwrap_or(self.all.len());
            self.all.resize_with(self.all.len().max(at + 1), Line::default);
            self.all[at].name = name.clone();
            at
        });
        let line = &mut self.all[at];
        let before = *count(line);
        *count(line) = before.checked_add_signed(change).expect("only what was counted ends");
        if line.tasks + line.jobs == 0 {
            self.by_name.remove(name);
            self.free.push(at);
        }
        (before == 0 || *count(&mut self.all[at]) == 0).then_some(at)
    }
}

impl TaskGuard {
    fn count(&self, change: isize) {
        let Some(at) = self.running.lines.lock().count(&self.name, |line| &mut line.tasks, change) else {
            return;
        };
        let running = Arc::clone(&self.running);
        self.lane.push(Box::new(move || running.write(&mut running.file.lock(), at)));
    }
}

impl Drop for TaskGuard {
    fn drop(&mut self) {
        self.count(-1);
    }
}

impl Drop for JobGuard<'_> {
    fn drop(&mut self) {
        self.0.count_job(self.1, -1);
    }
}

impl Drop for Closing {
    fn drop(&mut self) {
        let output = self
            .0
            .file
            .try_lock_for(CLOSE_WAIT)
            .map(|mut output| std::mem::replace(&mut *output, Output::Closed));
        if !matches!(output, Some(Output::Unused)) {
            let _ = fs::remove_file(&self.0.path);
        }
    }
}
