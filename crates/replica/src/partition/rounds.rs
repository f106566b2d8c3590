//! Runs the syncs that the partitions of a log directory have begun.
//!
//! Syncs run in rounds ([`crate::sync_rounds`]), and each log directory has four kinds. Small appends share one sync of
//! the journal. So do the first appends of new logs, once their files are created, for leaders and followers
//! separately. Large appends sync their own files: individually if there are few, or with one `syncfs` if that is
//! cheaper, which [`chronik_log::disk::FileSystem`] measures.

use std::sync::Arc;

use chronik_log::SyncJob;
use chronik_runtime::env::{Env, Urgency};

use crate::data_dir::DataDir;
use crate::sync_rounds::{FEW, Owner, SyncRounds, Unsynced};

/// How many journal rounds a thread runs before it yields. The rounds are short, so switching threads costs a
/// noticeable part of one.
const JOURNAL_ROUNDS_IN_A_ROW: u32 = 16;
/// For each new log in a leaders' round, it creates the files of this many, oldest first. Followers leave a backlog, so
/// this slows producers down to the rate at which the disk takes new logs.
const CREATED_PER_AWAITED: usize = 4;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Round {
    Journal,
    Creation,
    FollowerCreation,
    Files,
}

impl Round {
    fn of((owner, job): &Unsynced) -> Round {
        match (job.is_journaled(), job.creates_files()) {
            (true, false) => Round::Journal,
            (true, true) if owner.is_follower() => Round::FollowerCreation,
            (true, true) => Round::Creation,
            (false, _) => Round::Files,
        }
    }

    fn queue(self, dir: &DataDir) -> &SyncRounds<Unsynced> {
        match self {
            Round::Journal => &dir.journal_rounds,
            Round::Creation => &dir.creation_rounds,
            Round::FollowerCreation => &dir.follower_creation_rounds,
            Round::Files => &dir.file_rounds,
        }
    }
}

/// Queues each log for the directory's next round of its kind. With [`Urgency::Inline`] and no round running, a sync
/// that creates no files finishes before this returns.
pub(super) fn sync_in_rounds(dir: &Arc<DataDir>, logs: Vec<Unsynced>, urgency: Urgency, env: &Arc<dyn Env>) {
    let mut by_round: [Vec<Unsynced>; 4] = Default::default();
    for log in logs {
        by_round[Round::of(&log) as usize].push(log);
    }
    // The journal's round comes last, since it may run inline.
    for round in [Round::FollowerCreation, Round::Creation, Round::Files, Round::Journal] {
        let logs = std::mem::take(&mut by_round[round as usize]);
        let creates_files = logs.iter().any(|(_, job)| job.creates_files());
        if !logs.is_empty() && round.queue(dir).join(logs) {
            start(dir, round, if creates_files { Urgency::Background } else { urgency }, env);
        }
    }
}

/// Runs rounds until nobody waits. A thread that has run its share queues the rest behind other work.
fn start(dir: &Arc<DataDir>, round: Round, urgency: Urgency, env: &Arc<dyn Env>) {
    let dir = Arc::clone(dir);
    let after = Arc::clone(env);
    let run = move || {
        let is_short = round == Round::Journal && urgency != Urgency::Inline;
        let in_a_row = if is_short { JOURNAL_ROUNDS_IN_A_ROW } else { 1 };
        for done in 1.. {
            let Some(logs) = round.queue(&dir).next() else { return };
            if round == Round::Creation {
                dir.with_journal(|journal| journal.create_logs(logs.len() * CREATED_PER_AWAITED));
            }
            sync_in_rounds(&dir, run_round(&dir, round, logs, &*after), Urgency::Background, &after);
            dir.keep_journal_ready(&*after);
            dir.create_logs_later(&*after);
            if done >= in_a_row && round.queue(&dir).is_awaited() {
                return start(&dir, round, Urgency::Background, &after);
            }
        }
    };
    env.block(urgency, Box::new(run));
}

/// Runs one round of syncs. Returns the follow-up jobs for data appended meanwhile.
fn run_round(dir: &DataDir, round: Round, logs: Vec<Unsynced>, env: &dyn Env) -> Vec<Unsynced> {
    let (owners, jobs): (Vec<Arc<dyn Owner>>, Vec<SyncJob>) = logs.into_iter().unzip();
    // Hold each log's sync lock, so that a concurrent close sees a failed write.
    let _turns: Vec<_> = owners.iter().map(|owner| owner.sync_lock()).collect();
    let whole = dir.whole.as_deref().filter(|_| jobs.len() > FEW);
    let began = env.elapsed();
    let ended = owners.iter().zip(SyncJob::run_together(jobs, whole));
    // The time of the other rounds depends too much on what they write.
    if round == Round::Journal {
        dir.sync_stalls.lock().note_sync(began, env.elapsed());
    }
    let next = ended.filter_map(|(owner, synced)| Some((Arc::clone(owner), owner.synced(synced)?))).collect();
    dir.bounds.write_noted();
    next
}
