//! Runs the queued moves, `num.replica.alter.log.dirs.threads` at a time, and together no faster than
//! `replica.alter.log.dirs.io.max.bytes.per.second`. All disk work is done on the blocking pools.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use chronik_replica::moves::{Move, Next, step_bytes};
use chronik_runtime::blocking;
use chronik_runtime::env::Urgency;
use uuid::Uuid;

use super::key_of;
use super::markers::Marker;
use crate::limits::rate::Limit;
use crate::replicas::Replicas;
use crate::replicas::reconcile::Reconcile;

/// How long a blocked move sleeps before it retries. A throttled move also rereads its limit at this interval.
const PAUSE: Duration = Duration::from_millis(100);

/// Starts a task for each move when its turn comes, until the node stops.
pub(crate) fn start(replicas: &Arc<Replicas>) {
    let dirs = replicas.broker_dirs().count();
    if dirs < 2 {
        return;
    }
    let running_max =
        replicas.cluster.config.load().log_dirs.moves_max.map_or(dirs, |max| max.max(1) as usize);
    let here = Arc::clone(replicas);
    replicas.cluster.tasks.spawn(async move {
        loop {
            let changed = here.moves.changed.next();
            while let Some(one) = here.moves.next(running_max) {
                let replicas = Arc::clone(&here);
                here.cluster.tasks.spawn(async move {
                    run(&replicas, &one).await;
                    replicas.moves.stopped(&one);
                });
            }
            changed.over().await;
        }
    });
}

async fn run(replicas: &Arc<Replicas>, one: &Arc<Move>) {
    let env = &replicas.cluster.env;
    let [from, to] = [one.from, one.to].map(|at| replicas.dirs[at].data.path.display());
    tracing::info!(partition = %one.partition.name, %from, %to, "moving the log to another log directory");
    let began = env.elapsed();
    let mut next = Next::Copy;
    loop {
        let bytes;
        (next, bytes) = match next {
            Next::Copy => copy(replicas, one).await,
            Next::Switch => switch(replicas, one).await,
            Next::Wait => {
                env.sleep(PAUSE).await;
                (Next::Copy, 0)
            }
            Next::Moved(_) => {
                let millis = env.elapsed().saturating_sub(began).as_millis() as u64;
                return tracing::info!(partition = %one.partition.name, %from, %to, millis, "the log has moved");
            }
            Next::GiveUp(reason) => {
                tracing::warn!(
                    partition = %one.partition.name, %from, %to, reason,
                    "the move is given up, and the log stays where it is: remove the cause, and ask for the move again"
                );
                let here = Arc::clone(replicas);
                let one = Arc::clone(one);
                let discard = move || {
                    // Discard first, so that a new move finds no second future folder.
                    let folder = one.discard(Uuid::from_u128(here.cluster.env.random()));
                    here.reconcile.lock().forget_move(&one, 0, one.to, folder);
                };
                return replicas.cluster.run_maintenance(discard).await;
            }
            Next::Stop => return,
        };
        replicas.metrics.log_dir_move_bytes.inc_by(bytes);
        if let Some(limit) = limit(replicas) {
            replicas.moves.copied.record(limit.windows, env.elapsed(), bytes as f64);
        }
    }
}

/// Waits for the throttle, and copies the next part.
async fn copy(replicas: &Arc<Replicas>, one: &Arc<Move>) -> (Next, u64) {
    let env = &replicas.cluster.env;
    while let Some(wait) =
        limit(replicas).and_then(|limit| replicas.moves.copied.exceeded_for(limit, env.elapsed()))
    {
        if !replicas.moves.get(key_of(one)).is_some_and(|known| Arc::ptr_eq(&known, one)) {
            return (Next::Stop, 0);
        }
        env.sleep(wait.min(PAUSE)).await;
    }
    let bytes_max = step_bytes(replicas.cluster.config.load().log_dirs.move_rate_max);
    let checkpoints = Arc::clone(&replicas.checkpoints);
    let one = Arc::clone(one);
    replicas.cluster.run_maintenance(move || one.step(&checkpoints, bytes_max)).await
}

/// Pauses the partition, and switches it to the copy.
async fn switch(replicas: &Arc<Replicas>, one: &Arc<Move>) -> (Next, u64) {
    let here = Arc::clone(replicas);
    let marked = Arc::clone(one);
    blocking::run(&*replicas.cluster.env, move || mark(&here, &marked)).await;
    if let Some(running) = one.partition.hold_syncs() {
        running.over().await;
    }
    let here = Arc::clone(replicas);
    let one = Arc::clone(one);
    let work = move || {
        let env = &here.cluster.env;
        let (next, bytes) = one.switch(Uuid::from_u128(env.random()), || one.partition.release_syncs(env));
        if let Next::Moved(former) = &next {
            here.reconcile.lock().moved(&one, former.clone());
        }
        (next, bytes)
    };
    blocking::run(&*replicas.cluster.env, work).await
}

/// Writes a [`Marker`] in the log's directory that says where the log is about to move, unless an earlier attempt did.
/// If the disk is too full for the marker, the move continues without it. Blocks.
fn mark(replicas: &Replicas, one: &Move) {
    let marker = Marker { from: one.from, to: replicas.dirs[one.to].data.id };
    if replicas.reconcile.lock().markers.of(key_of(one)).contains(&marker) {
        return;
    }
    match marker.write(&replicas.dirs, key_of(one)) {
        Ok(()) => replicas.reconcile.lock().markers.add(key_of(one), marker),
        Err(error) => replicas.dirs[one.from].data.failed(&error),
    }
}

fn limit(replicas: &Replicas) -> Option<Limit> {
    let config = replicas.cluster.config.load();
    Some(Limit::of_bytes(config.log_dirs.move_rate_max?, config.log_dirs.move_quota))
}

impl Reconcile {
    /// Queues a move. If its partition was closed or has got another move meanwhile, this one is discarded instead.
    pub(super) fn add_move(&mut self, one: Move) {
        let (id, index) = key_of(&one);
        let is_open = self.partitions.get(id, index).is_some_and(|open| Arc::ptr_eq(&open, &one.partition));
        if !is_open || self.moves.get((id, index)).is_some() {
            return self.discard_later(Arc::new(one));
        }
        self.moves.add(one);
        self.metrics.log_dir_moves.set(self.moves.count() as i64);
    }

    /// Cancels the move of a partition that was closed, if it has one.
    pub(crate) fn cancel_move(&mut self, key: crate::replicas::replication::Key) {
        if let Some(one) = self.moves.get(key) {
            self.forget_move(&one, 0, one.to, None);
            self.discard_later(one);
        }
    }

    /// Discards a move on another thread, because that waits for its running step.
    fn discard_later(&self, one: Arc<Move>) {
        let dirs = Arc::clone(&self.dirs);
        let unique = Uuid::from_u128(self.env.random());
        let discard = move || {
            if let Some(folder) = one.discard(unique) {
                crate::replicas::deletion::remove(&dirs[one.to], &folder);
            }
        };
        self.env.block(Urgency::Maintenance, Box::new(discard));
    }

    /// Completes a move after its switch: reassigns the partition's fetcher, reports the new directory to the
    /// controller, and schedules the removal of the `former` folder.
    fn moved(&mut self, one: &Arc<Move>, former: Option<PathBuf>) {
        let partition = &one.partition;
        self.load[one.from] -= 1;
        self.load[one.to] += 1;
        self.forget_move(one, partition.settings().topic.file_delete_delay_ms, one.from, former);
        if let Some((leader, epoch)) = partition.followed() {
            self.fetch_from(partition, leader, epoch, false);
        }
        let Some(image) = &self.image else { return };
        if partition.checkpoint().is_none() {
            return;
        }
        if let Some(topic) = image.state.topic(partition.topic_id) {
            self.report_assignment(image, topic, partition.name.partition, Some(partition));
        }
    }

    /// Forgets a move that has ended, and removes the folder that it has left in directory `at` after the delay.
    fn forget_move(&self, one: &Arc<Move>, delay_ms: u64, at: usize, folder: Option<PathBuf>) {
        self.moves.remove(one);
        self.metrics.log_dir_moves.set(self.moves.count() as i64);
        if let Some(folder) = folder {
            self.remove_later(delay_ms, at, vec![folder]);
        }
    }
}
