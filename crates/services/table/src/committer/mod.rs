//! Decides what the committer of a table does next, as a state machine without I/O.
//!
//! The caller performs one [`Action`] at a time and answers it with an [`Event`]. The machine works in *passes*. A pass
//! commits the result of a finished job, ingests a batch of new records (a *round*) if one is due, applies retention,
//! expires snapshots, starts a job, and waits. A *sweep* deletes the files that the table no longer references.
//!
//! A failed commit may have taken effect, so no action is retried: the caller drops the machine and loads the table
//! again. [`Machine::step`] asserts which actions may overlap with which background [`Job`].

mod partitions;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::time::Duration;

use chronik_config::{TableConfig, TableMode};
use chronik_runtime::backoff::Backoff;
use chronik_types::{Millis, SortedMap};

use crate::maintenance::{self, Merges, Plan, Policy};
use crate::table::{Change, Table};
pub use partitions::Partitions;

/// The most commits between two sweeps. Each commit leaves an old metadata file, even if no snapshot expires.
const SWEEP_INTERVAL_COMMITS: u64 = 200;
/// How much failed commits may leave behind before it is deleted, for a table in an outside catalog. The deletion is
/// put off because it first needs the commit of an empty snapshot.
const UNCOMMITTED_FILES_MAX: usize = 100;
const UNCOMMITTED_BYTES_MAX: u64 = 256 << 20;
const JOB_BACKOFF: Backoff = Backoff::from_millis(500, 600_000);

/// The catalog that orders a table's commits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Catalog {
    /// `__tables`, where the leader epoch fences earlier committers.
    BuiltIn,
    /// A REST catalog. It orders only the commits that add a snapshot, and other engines may commit too.
    Outside,
}

/// The state outside the machine, which the caller passes to every step.
pub struct Input<'a> {
    /// The table after the last commit.
    pub table: &'a Table,
    pub config: &'a TableConfig,
    pub policy: Policy,
    /// Whether the topic's records are to be added to the table.
    pub is_active: bool,
    /// The job that the oldest waiting client has asked for.
    pub requested: Option<Requested>,
    /// Monotonic time, for intervals.
    pub elapsed: Duration,
    /// Wall-clock time, for the age of snapshots.
    pub now: Millis,
}

/// The job that a client waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Requested {
    Verify,
    /// An erasure, requested at the elapsed time `since`. It starts only after a round that began since then, so that
    /// it covers the records that were produced before the request.
    Erase {
        since: Duration,
    },
}

/// What the caller does next. The answer is [`Event::Done`] unless another event is named.
pub enum Action {
    /// List the files that were written for a version above the table's: [`Event::Uncommitted`].
    ListUncommitted,
    /// Commit the next version without a snapshot, which makes the uncommitted files garbage.
    SkipVersion,
    /// Delete the garbage, and wait for that. A failure is [`Event::SweepFailed`].
    Sweep,
    /// Read a round of records and commit them: [`Event::Ingested`].
    Ingest,
    /// Run [`maintenance::plan`]: [`Event::Planned`].
    Plan,
    /// Commit a snapshot.
    Commit(Change),
    /// Fail if another engine has changed the table's snapshots, tags or branches.
    CheckUnchanged,
    /// Remove these snapshots.
    Expire(Vec<i64>),
    /// Start a job in the background.
    Start(Job),
    /// The pass is over. Wait at most this long for a new [`Input`], or for [`Event::JobEnded`].
    Wait(Duration),
}

/// The result of an [`Action`].
pub enum Event {
    /// The action has succeeded. This is also the first event that a new machine gets.
    Done,
    Uncommitted {
        files: usize,
        bytes: u64,
    },
    SweepFailed,
    /// A round has ended. It is incomplete if it reached a limit before the end of the topic.
    Ingested {
        is_complete: bool,
    },
    Planned(Plan),
    JobEnded(JobResult),
}

/// Long work that runs beside the rounds. A table has one job at a time.
pub enum Job {
    Merge(Merges),
    Sweep,
    Verify,
    /// An erasure. Rounds wait for it.
    Erase,
}

/// How a [`Job`] has ended.
pub enum JobResult {
    /// The job has written files, which this change commits.
    Changed(Change),
    Succeeded,
    Failed,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum JobKind {
    Merge,
    Sweep,
    Verify,
    Erase,
}

/// A part of a pass. Every step except `Do` becomes an action only when its turn comes, based on the table's state at
/// that time.
enum Step {
    Do(Action),
    Ingest,
    Plan,
    Expire,
    StartJob(Merges),
    Wait,
}

struct Retry {
    backoff: Backoff,
    at: Duration,
}

/// The committer of one table, from a load of the table to the first failure.
pub struct Machine {
    catalog: Catalog,
    /// The table's version and current snapshot when it was loaded.
    loaded_version: u64,
    loaded_snapshot: Option<i64>,
    version: u64,
    /// The rest of the current pass.
    steps: VecDeque<Step>,
    /// When the last round began.
    last_round: Option<Duration>,
    has_backlog: bool,
    /// The running job, and the version of the table that it reads.
    running: Option<(JobKind, u64)>,
    last_job: Option<JobKind>,
    /// When each kind of job may be retried, for the kinds whose last job has failed.
    retries: SortedMap<JobKind, Retry>,
    /// The version at which the next sweep is due.
    sweep_version: u64,
}

impl Machine {
    pub fn new(table: &Table, catalog: Catalog) -> Machine {
        Machine {
            catalog,
            loaded_version: table.version(),
            loaded_snapshot: current_snapshot(table),
            version: table.version(),
            steps: VecDeque::from([Step::Do(Action::ListUncommitted)]),
            last_round: None,
            has_backlog: false,
            running: None,
            last_job: None,
            retries: SortedMap::new(),
            sweep_version: table.version(),
        }
    }

    /// Takes the result of the last action, and returns the next action.
    pub fn step(&mut self, event: Event, input: &Input<'_>) -> Action {
        assert!(self.version <= input.table.version(), "a table's version never goes back");
        self.version = input.table.version();
        self.apply(event, input);
        loop {
            match self.steps.pop_front() {
                None => self.steps.extend([Step::Ingest, Step::Plan, Step::Wait]),
                Some(step) => {
                    if let Some(action) = self.decide(step, input) {
                        self.begin(&action, input);
                        return action;
                    }
                }
            }
        }
    }

    /// Whether the running job writes files that replace others.
    pub fn is_merging(&self) -> bool {
        matches!(self.running, Some((JobKind::Merge | JobKind::Erase, _)))
    }

    /// Whether the last sweep has failed, or the last merge has failed and `plan` still has files to merge.
    pub fn has_failed_job(&self, plan: &Plan) -> bool {
        self.retries.keys().any(|kind| *kind != JobKind::Merge || !plan.merges.is_empty())
    }

    /// Whether rounds wait for the running job. A merge would bring back the rows that an upsert deletes meanwhile.
    pub fn blocks_rounds(&self, table: &Table) -> bool {
        table.mode == TableMode::Upsert && self.is_merging()
            || matches!(self.running, Some((JobKind::Erase, _)))
    }

    /// Whether no commit of an earlier committer can still succeed. An outside catalog may accept such a commit until
    /// this committer has added a snapshot. If the late commit is a merge, it references files that a sweep would have
    /// deleted as garbage.
    fn has_fenced_predecessors(&self, table: &Table) -> bool {
        self.catalog == Catalog::BuiltIn || current_snapshot(table) != self.loaded_snapshot
    }

    fn request_sweep(&mut self) {
        self.sweep_version = self.version;
    }

    /// Puts steps before the rest of the pass.
    fn insert(&mut self, steps: impl IntoIterator<Item = Step>) {
        self.steps = steps.into_iter().chain(self.steps.drain(..)).collect();
    }

    fn check_unchanged(&self) -> Option<Step> {
        (self.catalog == Catalog::Outside).then_some(Step::Do(Action::CheckUnchanged))
    }

    fn apply(&mut self, event: Event, input: &Input<'_>) {
        match event {
            Event::Done => {}
            Event::Ingested { is_complete } => self.has_backlog = !is_complete,
            // Uncommitted files become garbage only once a commit has used the version in their names. If no version
            // were skipped here, repeated failures would fill the store.
            Event::Uncommitted { files, bytes } => match self.catalog {
                Catalog::BuiltIn if files > 0 => {
                    self.insert([Action::SkipVersion, Action::Sweep].map(Step::Do));
                }
                Catalog::Outside if files >= UNCOMMITTED_FILES_MAX || bytes >= UNCOMMITTED_BYTES_MAX => {
                    self.insert([commit(Change::default()), Step::Expire, Step::Do(Action::Sweep)]);
                }
                _ => {}
            },
            // A store that refuses deletions must not stop the table. The sweep job reports it.
            Event::SweepFailed => self.request_sweep(),
            Event::Planned(Plan { outdated, properties, merges }) => {
                assert!(outdated.is_empty() || merges.is_empty(), "a merge reads only files that stay");
                let retention = (!outdated.is_empty())
                    .then(|| commit(Change { removed: outdated, properties, ..Change::default() }));
                self.insert(retention.into_iter().chain([Step::Expire, Step::StartJob(merges)]));
            }
            Event::JobEnded(result) => self.end_job(result, input.elapsed),
        }
    }

    fn end_job(&mut self, result: JobResult, elapsed: Duration) {
        assert!(self.steps.is_empty(), "a job's result is taken between two passes");
        let (kind, version) = self.running.take().expect("only a running job ends");
        let retry = self.retries.remove(&kind);
        match result {
            JobResult::Changed(change) => self.insert([commit(change)]),
            JobResult::Succeeded if kind == JobKind::Sweep => {
                // A sweep before the first commit cannot delete the files that an earlier committer wrote for that
                // commit's version, so another sweep follows that commit.
                let commits = if version == self.loaded_version { 1 } else { SWEEP_INTERVAL_COMMITS };
                self.sweep_version = version + commits;
            }
            JobResult::Succeeded => {}
            JobResult::Failed => {
                let mut backoff = retry.map_or(JOB_BACKOFF, |retry| retry.backoff);
                let at = elapsed + backoff.fail();
                // A client's job is not repeated: the client gets the error.
                if matches!(kind, JobKind::Merge | JobKind::Sweep) {
                    self.retries.insert(kind, Retry { backoff, at });
                }
                let cleanup = matches!(kind, JobKind::Merge | JobKind::Erase)
                    .then_some(Step::Do(Action::ListUncommitted));
                // Another engine may have expired the snapshots that the job was reading.
                self.insert(self.check_unchanged().into_iter().chain(cleanup));
            }
        }
    }

    fn decide(&mut self, step: Step, input: &Input<'_>) -> Option<Action> {
        match step {
            Step::Do(action) => Some(action),
            Step::Ingest => self.until_round(input)?.is_zero().then_some(Action::Ingest),
            Step::Plan => self.running.is_none().then_some(Action::Plan),
            Step::Expire => {
                self.expire(input);
                None
            }
            Step::StartJob(merges) => self.next_job(merges, input).map(Action::Start),
            Step::Wait => Some(Action::Wait(self.until_pass(input))),
        }
    }

    fn expire(&mut self, Input { table, policy, now, .. }: &Input<'_>) {
        let expired = maintenance::expired(&table.metadata, policy.snapshot_retention_ms, *now);
        if expired.is_empty() || !policy.is_maintained {
            return;
        }
        // Somebody may have tagged one of the snapshots.
        let check = self.check_unchanged();
        // The files of the expired snapshots cannot be swept until a commit has fenced the earlier committers.
        let fence = (!self.has_fenced_predecessors(table)).then(|| commit(Change::default()));
        self.insert(check.into_iter().chain([Step::Do(Action::Expire(expired))]).chain(fence));
        self.request_sweep();
    }

    /// Chooses among the jobs that are due. They take turns, so that none starves.
    fn next_job(&mut self, merges: Merges, input: &Input<'_>) -> Option<Job> {
        if merges.is_empty() {
            self.retries.remove(&JobKind::Merge);
        }
        let is_sweep_due = self.sweep_version <= self.version && self.has_fenced_predecessors(input.table);
        let due = [
            (!merges.is_empty()).then_some(Job::Merge(merges)),
            is_sweep_due.then_some(Job::Sweep),
            match input.requested {
                Some(Requested::Verify) => Some(Job::Verify),
                Some(Requested::Erase { .. }) if !self.owes_round(input) => Some(Job::Erase),
                _ => None,
            },
        ];
        let may_start =
            |job: &Job| self.retries.get(&job.kind()).is_none_or(|retry| retry.at <= input.elapsed);
        due.into_iter().flatten().filter(may_start).min_by_key(|job| Some(job.kind()) <= self.last_job)
    }

    fn owes_round(&self, input: &Input<'_>) -> bool {
        input.is_active
            && matches!(input.requested, Some(Requested::Erase { since }) if self.last_round < Some(since))
    }

    /// Returns the time until the next round, or `None` while there are no rounds.
    fn until_round(&self, input: &Input<'_>) -> Option<Duration> {
        let interval = Duration::from_millis(input.config.interval_ms);
        let last = if self.has_backlog || self.owes_round(input) { None } else { self.last_round };
        let due = last.map_or(Duration::ZERO, |last| last.saturating_add(interval));
        (input.is_active && !self.blocks_rounds(input.table)).then(|| due.saturating_sub(input.elapsed))
    }

    fn until_pass(&self, input: &Input<'_>) -> Duration {
        let retries = self.retries.values().filter(|retry| retry.at > input.elapsed);
        let others =
            retries.map(|retry| retry.at.saturating_sub(input.elapsed)).chain(self.until_round(input));
        others.fold(input.policy.interval(), Duration::min)
    }

    /// Asserts that an action is safe now, and records that it has begun.
    fn begin(&mut self, action: &Action, input: &Input<'_>) {
        if matches!(action, Action::Sweep | Action::Start(Job::Sweep)) {
            assert!(
                self.has_fenced_predecessors(input.table),
                "a sweep deletes no file that may be committed"
            );
        }
        if !matches!(action, Action::Ingest | Action::Wait(_)) {
            assert!(self.running.is_none(), "only rounds run beside a job, so its files and snapshots stay");
        }
        match action {
            Action::Ingest => {
                assert!(!self.blocks_rounds(input.table), "no row is deleted while a merge copies it");
                self.last_round = Some(input.elapsed);
            }
            Action::SkipVersion => {
                assert_eq!(self.catalog, Catalog::BuiltIn, "other catalogs order only snapshots");
            }
            Action::Start(job) => {
                self.running = Some((job.kind(), self.version));
                self.last_job = Some(job.kind());
            }
            _ => {}
        }
    }
}

impl Job {
    fn kind(&self) -> JobKind {
        match self {
            Job::Merge(_) => JobKind::Merge,
            Job::Sweep => JobKind::Sweep,
            Job::Verify => JobKind::Verify,
            Job::Erase => JobKind::Erase,
        }
    }
}

fn current_snapshot(table: &Table) -> Option<i64> {
    table.metadata.current().map(|snapshot| snapshot.snapshot_id)
}

fn commit(change: Change) -> Step {
    Step::Do(Action::Commit(change))
}
