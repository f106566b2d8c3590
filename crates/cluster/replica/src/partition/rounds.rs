//! Runs the sync rounds of a log directory ([`crate::sync_rounds`]).

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use chronik_log::SyncJob;
use chronik_runtime::env::{Env, Urgency};

use crate::data_dir::DataDir;
use crate::sync_rounds::{Owner, Queue};

/// Followers leave a backlog of logs without files. A new leader creates this many, more than a usual replication
/// factor, which slows producers down to the rate at which the disk takes new logs.
const CREATED_FOR_EACH_LEADER: usize = 4;

/// The bounds of the time for which a round waits for more appends. A shorter wait is left out.
const GATHER_MIN: Duration = Duration::from_millis(8);
const GATHER_MAX: Duration = Duration::from_millis(24);

/// Queues logs for the next round. With [`Urgency::Inline`] and no round running, it ends before this returns.
pub(super) fn join(
    dir: &Arc<DataDir>,
    queue: Queue,
    logs: Vec<Arc<dyn Owner>>,
    urgency: Urgency,
    env: &Arc<dyn Env>,
) {
    if dir.rounds(queue).join(logs) {
        start(Arc::clone(dir), queue, urgency, env);
    }
}

/// Runs a round, and queues the next one behind other work.
fn start(dir: Arc<DataDir>, queue: Queue, urgency: Urgency, env: &Arc<dyn Env>) {
    let after = Arc::clone(env);
    let run = move || {
        if queue == Queue::Files {
            gather(&dir);
        }
        let began = after.elapsed();
        let logs = dir.rounds(queue).begin();
        sync(&dir, queue, &logs, &*after);
        let mut again = [Vec::new(), Vec::new()];
        for log in logs {
            if let Some(next) = log.end_round() {
                again[next as usize].push(log);
            }
        }
        dir.bounds.write_noted();
        for (next, logs) in [Queue::Journal, Queue::Files].into_iter().zip(again) {
            join(&dir, next, logs, Urgency::Background, &after);
        }
        dir.maintain_journal(&*after);
        if dir.rounds(queue).end(after.elapsed().saturating_sub(began)) {
            start(dir, queue, Urgency::Background, &after);
        }
    };
    env.block(urgency, Box::new(run));
}

/// On a saturated device, waits for the appends that follow the last round's acknowledgements. Otherwise producers would
/// split into two groups that alternate, and each log would cost twice the operations.
fn gather(dir: &DataDir) {
    let rounds = dir.rounds(Queue::Files);
    let longest = GATHER_MAX.min(rounds.last_round() / 3);
    if let Some(device) = dir.device.as_ref().filter(|device| longest >= GATHER_MIN && device.is_saturated())
    {
        device.gather(longest, || rounds.arrivals.load(Ordering::Relaxed));
    }
}

fn sync(dir: &DataDir, queue: Queue, logs: &[Arc<dyn Owner>], env: &dyn Env) {
    let now = env.now();
    let (owners, (jobs, bytes)): (Vec<_>, (Vec<_>, Vec<_>)) =
        logs.iter().filter_map(|log| Some((log, log.begin_sync(queue, now)?))).unzip();
    let new = jobs.iter().filter(|job| job.creates_files()).count();
    if queue == Queue::Files && new > 0 {
        dir.with_journal(|journal| journal.create_logs(CREATED_FOR_EACH_LEADER * new));
    }
    let _locks: Vec<_> = owners.iter().map(|owner| owner.sync_lock()).collect();
    if queue == Queue::Files
        && dir.device.as_ref().is_some_and(|device| device.is_long_sync(bytes.iter().sum()))
    {
        SyncJob::write_back(&jobs);
    }
    let outcomes = SyncJob::run_together(jobs, dir.whole.as_deref());
    owners.iter().zip(outcomes).for_each(|(owner, synced)| owner.finish_sync(synced));
    if queue == Queue::Files {
        // The bounds are recorded before the round answers its requests. A journal entry has them already.
        dir.bounds.write_noted();
    }
}
