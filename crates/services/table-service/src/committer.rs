//! The task of one table, for one epoch of the leader of its partition of `__tables`.
//!
//! It makes every commit to the table, one after the other. A commit's files are durable before its catalog hears of
//! it, and its rows and its next offsets are one change. After any failure the table is loaded again, and all work
//! since its last commit is done again: nothing is ever committed twice, because nothing is ever retried.

use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use chronik_broker_core::supervisor::{Context, Run, Task};
use chronik_calls::table::Totals;
use chronik_config::{GrantKind, TableConfig, TableMode, Writer};
use chronik_runtime::backoff::Backoff;
use chronik_runtime::tasks::Tasks;
use chronik_runtime::wait::{unless, until};
use chronik_table::manifest::{Content, Manifest};
use chronik_table::metadata::Update;
use chronik_table::progress::Progress;
use chronik_table::table::{Change, Table};
use chronik_table::{maintenance, names};
use chronik_types::acl::Operation::Read;
use chronik_types::{LeaderEpoch, Millis, PartitionIndex};
use futures_util::future::BoxFuture;
use parking_lot::Mutex;

use crate::ingest::Ingest;
use crate::output::Output;
use crate::outside::Client;
use crate::status::{Handle, Round};
use crate::upsert::{KeyCache, Upsert};
use crate::{Entry, Failure, Tables, config_of};

/// After so many commits without an expiry there is a sweep even so, for the old files of metadata.
const SWEEP_COMMITS: u64 = 200;
/// What failed attempts may leave in an outside catalog, where it takes a snapshot to delete it.
const LEFT_FILES_MAX: usize = 100;
const LEFT_BYTES_MAX: u64 = 256 << 20;
const JOB_BACKOFF: Backoff = Backoff::from_millis(500, 600_000);
/// The bounds of the time between two looks at what has expired.
const TICK_MIN: Duration = Duration::from_millis(250);
const TICK_MAX: Duration = Duration::from_mins(10);

struct Committer<'a> {
    tables: &'a Arc<Tables>,
    handle: &'a Arc<Handle>,
    entry: Entry,
    table: Arc<Table>,
    progress: Progress,
    cache: KeyCache,
    /// Whether no commit of an earlier committer can still succeed. An outside catalog may take one until it has a
    /// snapshot of this one, and the files of a merge are named for an earlier version than the merge gets.
    is_decided: bool,
    /// By partition: the leader epoch in which its log was last seen to have the table's position.
    checked: Vec<LeaderEpoch>,
    /// The partition with which the next round begins.
    first: PartitionIndex,
    /// The elapsed time at which the last round began; `None` if the next is due at once.
    last_round: Option<Duration>,
    jobs: Jobs,
}

/// The job of a table. Dropping this cancels it.
struct Jobs {
    tasks: Arc<Tasks>,
    running: Option<Outcome>,
    /// That job, or else the last.
    last: Job,
    /// The versions from which on a sweep is due, ascending.
    sweeps: VecDeque<u64>,
    /// The kinds whose last job has failed, each with the elapsed time before which no other begins.
    failing: BTreeMap<Job, (Backoff, Duration)>,
}

type Outcome = Arc<Mutex<Option<Result<Done, Failure>>>>;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Job {
    Merge,
    Sweep,
    Verify,
}

enum Done {
    Merged(Change),
    /// Up to this version.
    Swept(u64),
    Verified,
}

impl Jobs {
    fn is_merging(&self) -> bool {
        self.running.is_some() && self.last == Job::Merge
    }
}

impl Drop for Jobs {
    fn drop(&mut self) {
        self.tasks.cancel();
    }
}

impl Task for Handle {
    fn run(self: Arc<Self>, context: Context) -> Run {
        Box::pin(async move {
            let tables = &self.tables;
            loop {
                let Err(failure) = Box::pin(lead(tables, &self, &context.tasks)).await else { continue };
                if self.monitor.keeps_failing() {
                    if self.state.lock().wants_verdict {
                        self.note_verdict(Err(failure.clone()), tables.env().elapsed());
                    }
                    tables.measure_lag(&self).await;
                }
                return Err(self.problem(failure));
            }
        })
    }
}

/// Returns once the table is dropped or is to be.
async fn lead(tables: &Arc<Tables>, handle: &Arc<Handle>, tasks: &Arc<Tasks>) -> Result<(), Failure> {
    tables.settle(handle.seat).await?;
    let entry = match tables.catalog.entry(handle.topic_id) {
        Some(entry) if entry.is_dropping || handle.is_to_drop(&entry) => {
            return tables.remove(handle, &entry).await;
        }
        Some(entry) => Entry::clone(&entry),
        None => {
            handle.report(None);
            if tables.active_config(handle).is_none() {
                handle.monitor.note_progress();
            }
            let wanted = || tables.active_config(handle)?.mode;
            tables.create_entry(handle, until(|| handle.woken.next(), wanted).await).await?
        }
    };
    let named = entry.clone();
    let work = async { Committer::load(tables, handle, tasks, entry).await?.run().await };
    match unless(work, until(|| handle.woken.next(), || handle.is_to_drop(&named).then_some(()))).await {
        Some(Err(failure)) => Err(failure),
        None => Ok(()),
    }
}

impl Tables {
    /// Returns the settings of a topic whose records are to be added to its table. One that a restore fills waits.
    pub(crate) fn active_config(&self, handle: &Handle) -> Option<TableConfig> {
        let image = self.cluster.image();
        let config = Some(config_of(&image.state, handle.topic_id)).filter(|config| config.mode.is_some())?;
        (self.cluster.topic_config(&image, &handle.topic).writer != Writer::Restore).then_some(config)
    }

    /// Updates the lag of a table that cannot be loaded.
    async fn measure_lag(&self, handle: &Handle) {
        let count =
            self.cluster.image().state.topic(handle.topic_id).map_or(0, |topic| topic.partitions.len());
        let ends = self.stable_offsets(handle.topic_id, count).await;
        handle.state.lock().ends = ends.into_iter().map(Result::unwrap_or_default).collect();
    }
}

impl<'a> Committer<'a> {
    async fn load(
        tables: &'a Arc<Tables>,
        handle: &'a Arc<Handle>,
        tasks: &Arc<Tasks>,
        mut entry: Entry,
    ) -> Result<Committer<'a>, Failure> {
        let table = tables.open(&mut entry).await?;
        let malformed = || {
            Failure(
                "the table's properties that begin with chronik. are malformed: undo that in the catalog"
                    .to_owned(),
            )
        };
        let progress = Progress::of(&table.metadata.properties).ok_or_else(malformed)?;
        // What an earlier committer has left is garbage now, or once the next commit is decided.
        let sweeps = VecDeque::from([table.version(), table.version() + 1]);
        let jobs =
            Jobs { tasks: tasks.child(), running: None, last: Job::Sweep, sweeps, failing: BTreeMap::new() };
        let mut committer = Committer {
            tables,
            handle,
            is_decided: entry.outside.is_none(),
            entry,
            table: Arc::new(table),
            progress,
            cache: KeyCache::new(tables),
            checked: Vec::new(),
            first: PartitionIndex(0),
            last_round: None,
            jobs,
        };
        committer.record().await?;
        Ok(committer)
    }

    async fn run(mut self) -> Result<Infallible, Failure> {
        let env = self.tables.env();
        self.clear_up().await?;
        loop {
            let woken = self.handle.woken.next();
            self.finish_job().await?;
            let config = config_of(&self.tables.cluster.image().state, self.handle.topic_id);
            let mut wait = Duration::from_millis(config.snapshot_retention_ms / 4).clamp(TICK_MIN, TICK_MAX);
            // A merge of an upsert table could not be committed after a round had deleted more of its rows.
            let is_held = self.table.mode == TableMode::Upsert && self.jobs.is_merging();
            let mut round = None;
            match self.tables.active_config(self.handle) {
                Some(_) if is_held => {}
                Some(config) => {
                    let interval = Duration::from_millis(config.interval_ms);
                    let due = |last: Option<Duration>| {
                        last.map_or(Duration::ZERO, |last| last.saturating_add(interval))
                    };
                    if due(self.last_round) <= env.elapsed() {
                        round = Some(self.round(&config).await?);
                    }
                    wait = wait.min(due(self.last_round).saturating_sub(env.elapsed()));
                }
                None => {
                    self.cache.retain(None);
                    round = Some(Round { began: env.elapsed(), is_complete: true, problem: None });
                }
            }
            self.maintain(&config).await?;
            // Only now, so that a commit of the maintenance that keeps failing counts as one failure after another.
            if !self.jobs.is_merging() {
                self.handle.monitor.note_progress();
            }
            if let Some(round) = round {
                self.handle.note_round(round);
            }
            for pause in
                self.jobs.failing.values().filter_map(|(_, resumes)| resumes.checked_sub(env.elapsed()))
            {
                wait = wait.min(pause.max(TICK_MIN));
            }
            unless(woken.over(), env.sleep(wait)).await;
        }
    }

    /// Deletes the files of attempts that have failed. They count as garbage only once their version is decided, so a
    /// table that fails again and again would fill the store. No round and no job may be running.
    async fn clear_up(&mut self) -> Result<(), Failure> {
        let tables = self.tables;
        let mut left = tables.files.list(&self.table.metadata.location).await.unwrap_or_default();
        left.retain(|object| names::version(&object.key) > Some(self.table.version()));
        let bytes: u64 = left.iter().map(|object| object.size_bytes).sum();
        if self.entry.outside.is_none() && !left.is_empty() {
            self.publish(vec![self.table.next_version()], self.table.manifests.clone()).await?;
        } else if left.len() >= LEFT_FILES_MAX || bytes >= LEFT_BYTES_MAX {
            self.commit(Change::default(), None).await?;
            let config = config_of(&tables.cluster.image().state, self.handle.topic_id);
            self.expire(&config, tables.cluster.clocks.now(tables.env())).await?;
        } else {
            return Ok(());
        }
        // A store that refuses deletions must not stop the table. The next sweep reports it.
        if self.tables.sweep(&self.table, &self.entry).await.is_err() {
            self.jobs.sweeps.push_front(0);
        }
        Ok(())
    }

    /// Fails if the table must not get rows.
    fn check_allowed(&self, config: &TableConfig) -> Result<(), String> {
        let cluster = &self.tables.cluster;
        let is_encrypted = cluster.options.tier.as_ref().is_some_and(|tier| tier.layout.encryption.is_some());
        if is_encrypted && !cluster.config.load().tables.allows_unencrypted {
            return Err("remote segments are encrypted, but tables cannot be; chronik.tables.unencrypted.enable=true allows that".to_owned());
        }
        if config.mode != Some(self.table.mode) {
            return Err(format!(
                "the topic still has its {} table; `chronik table drop` lets a new one begin",
                self.table.mode.name()
            ));
        }
        // The built-in catalog authorizes each reader. An outside one shows the records in the owner's name.
        if self.entry.outside.is_some() {
            let topic = &self.handle.topic;
            let authorized = self.tables.cluster.authorize_owner(GrantKind::Table, topic, Read, topic);
            authorized.map_err(|error| error.to_string())?;
        }
        if self.table.mode == TableMode::Upsert && self.entry.outside.is_some() {
            // Another engine may have written deletes that cannot be applied here.
            self.table.deletes().map_err(|error| error.0)?;
        }
        Ok(())
    }

    /// Adds the topic's new records to the table.
    async fn round(&mut self, config: &TableConfig) -> Result<Round, Failure> {
        let tables = &**self.tables;
        let handle = self.handle;
        let began = tables.env().elapsed();
        self.last_round = Some(began);
        let image = tables.cluster.image();
        let partitions =
            image.state.topic(handle.topic_id).into_iter().flat_map(|topic| topic.partitions.values());
        let epochs: Vec<_> = partitions.map(|partition| partition.leader_epoch).collect();
        drop(image);
        let ends = tables.stable_offsets(handle.topic_id, epochs.len()).await;
        handle.state.lock().ends = ends.iter().map(|end| end.clone().unwrap_or_default()).collect();
        if let Err(problem) = self.check_allowed(config) {
            return Ok(Round { began, is_complete: false, problem: Some(problem) });
        }
        if self.progress.positions.is_empty()
            && let Some((change, progress)) = tables.copy_origin(handle, &self.table, config).await?
        {
            self.commit(change, Some(progress)).await?;
        }
        let mut progress = self.progress.clone();
        progress.extend(epochs.len());
        self.checked.resize(epochs.len(), LeaderEpoch::NONE);
        let mut problem = None;
        let mut due = VecDeque::new();
        for (at, end) in ends.into_iter().enumerate() {
            match end {
                Ok(end) if end == progress.positions[at].next && self.checked[at] == epochs[at] => {}
                Ok(end) => due.push_back((PartitionIndex(at as i32), end)),
                Err(error) => {
                    problem.get_or_insert_with(|| format!("partition {at} cannot be read: {error}"));
                }
            }
        }
        due.rotate_left(due.partition_point(|(index, _)| *index < self.first));
        let mut left = Vec::new();
        if !due.is_empty() {
            let _permit = tables.rounds.acquire().await;
            let table = Arc::clone(&self.table);
            let output = Some(Output::new(tables, &table, Content::Data));
            let topic = (handle.topic_id, &handle.topic);
            let mut ingest =
                Ingest::new(tables, topic, (&table, config), (progress, self.cache.hasher), output);
            left = ingest.read(due).await?;
            let (added, batch) = ingest.finish().await?;
            let mut change =
                Change { columns: Some(Arc::clone(batch.converter.columns())), added, ..Change::default() };
            if !batch.changes.is_empty() {
                Upsert { tables, table: &table, cache: &self.cache }
                    .apply(&mut change, batch.changes)
                    .await?;
            }
            if ingest.progress != self.progress {
                self.commit(change, Some(ingest.progress)).await?;
            }
            ingest.reached.iter().for_each(|index| self.checked[index.0 as usize] = epochs[index.0 as usize]);
            problem = problem.or(ingest.problem);
        }
        if let Some(unfinished) = left.first() {
            // The partition that has used up this round comes last in the next.
            self.first = left.get(1).copied().unwrap_or(PartitionIndex(unfinished.0 + 1));
            self.last_round = None;
        }
        Ok(Round { began, is_complete: left.is_empty(), problem })
    }

    /// Commits what a job that has ended has left.
    async fn finish_job(&mut self) -> Result<(), Failure> {
        let jobs = &mut self.jobs;
        let Some(outcome) = jobs.running.as_ref().and_then(|outcome| outcome.lock().take()) else {
            return Ok(());
        };
        jobs.running = None;
        match outcome {
            Ok(Done::Verified) => return Ok(()),
            Ok(Done::Swept(version)) => {
                jobs.sweeps.retain(|due| *due > version);
                jobs.sweeps.extend(jobs.sweeps.is_empty().then_some(version + SWEEP_COMMITS));
            }
            Ok(Done::Merged(change)) => self.commit(change, None).await?,
            Err(failure) => {
                let (backoff, resumes) =
                    jobs.failing.entry(jobs.last).or_insert((JOB_BACKOFF, Duration::ZERO));
                *resumes = self.tables.env().elapsed() + backoff.fail();
                self.handle.report_maintenance(Some(failure.0));
                // Another engine may have expired the snapshots that the job was reading.
                self.check_unchanged().await?;
                return if self.jobs.last == Job::Merge { self.clear_up().await } else { Ok(()) };
            }
        }
        self.note_success(self.jobs.last);
        Ok(())
    }

    fn note_success(&mut self, job: Job) {
        self.jobs.failing.remove(&job);
        if self.jobs.failing.is_empty() {
            self.handle.report_maintenance(None);
        }
    }

    async fn check_unchanged(&self) -> Result<(), Failure> {
        let Some(outside) = &self.entry.outside else { return Ok(()) };
        let loaded =
            Client::new(self.tables, outside)?.load(outside.name.as_deref().unwrap_or_default()).await?;
        let own = &self.table.metadata;
        let is_same = loaded
            .is_some_and(|loaded| loaded.snapshots.len() == own.snapshots.len() && loaded.refs == own.refs);
        if is_same { Ok(()) } else { Err(changed_by_others()) }
    }

    /// Drops outdated files, expires snapshots, and starts the next job.
    async fn maintain(&mut self, config: &TableConfig) -> Result<(), Failure> {
        if self.jobs.running.is_some() {
            return Ok(());
        }
        let tables = Arc::clone(self.tables);
        let now = tables.cluster.clocks.now(tables.env());
        let retention_ms = config.retention_ms.filter(|_| self.table.mode == TableMode::Append);
        let table = Arc::clone(&self.table);
        let is_maintained = config.is_maintained;
        let plan = move || {
            let deletes = table.deletes()?;
            let outdated =
                retention_ms.map(|ms| maintenance::outdated(&table, &deletes, ms, now)).unwrap_or_default();
            let merges = if is_maintained && outdated.is_empty() {
                maintenance::merges(&table, &deletes, now)
            } else {
                Vec::new()
            };
            Ok::<_, chronik_table::Error>((outdated, merges))
        };
        let (removed, merges) = tables.files.compute(plan).await.unwrap_or_else(|error| {
            self.handle.report_maintenance(Some(error.0).filter(|_| is_maintained));
            Default::default()
        });
        if !removed.is_empty() {
            self.commit(Change { removed, ..Change::default() }, None).await?;
        }
        self.expire(config, now).await?;
        let table = Arc::clone(&self.table);
        let entry = self.entry.clone();
        let is_sweep_due =
            self.is_decided && self.jobs.sweeps.front().is_some_and(|due| *due <= table.version());
        if merges.is_empty() && self.jobs.failing.contains_key(&Job::Merge) {
            self.note_success(Job::Merge);
        }
        let may_start =
            |job| self.jobs.failing.get(&job).is_none_or(|(_, resumes)| *resumes <= tables.env().elapsed());
        let may_merge = may_start(Job::Merge) && !merges.is_empty();
        // The jobs take turns, so that none starves.
        if may_start(Job::Sweep) && is_sweep_due && (self.jobs.last == Job::Merge || !may_merge) {
            self.start(
                Job::Sweep,
                Box::pin(
                    async move { tables.sweep(&table, &entry).await.map(|()| Done::Swept(table.version())) },
                ),
            );
        } else if self.handle.state.lock().wants_verdict && (self.jobs.last != Job::Verify || !may_merge) {
            let handle = Arc::clone(self.handle);
            let progress = self.progress.clone();
            let verify = async move {
                handle.note_verdict(tables.verify(&table, &entry, &progress).await, tables.env().elapsed());
                Ok(Done::Verified)
            };
            self.start(Job::Verify, Box::pin(verify));
        } else if may_merge {
            self.start(
                Job::Merge,
                Box::pin(async move { tables.merge(&table, &merges).await.map(Done::Merged) }),
            );
        }
        Ok(())
    }

    async fn expire(&mut self, config: &TableConfig, now: Millis) -> Result<(), Failure> {
        let expired = maintenance::expired(&self.table.metadata, config.snapshot_retention_ms, now);
        if expired.is_empty() || !config.is_maintained {
            return Ok(());
        }
        // Somebody may have tagged one of them.
        self.check_unchanged().await?;
        // An outside catalog orders only the commits that add a snapshot, so no other may count as a version.
        let version = self.entry.outside.is_none().then(|| self.table.next_version());
        let updates = version.into_iter().chain([Update::RemoveSnapshots(expired)]).collect();
        self.publish(updates, self.table.manifests.clone()).await?;
        if !self.is_decided {
            // No sweep could follow.
            self.commit(Change::default(), None).await?;
        }
        self.jobs.sweeps.push_front(0);
        Ok(())
    }

    fn start(&mut self, job: Job, work: BoxFuture<'static, Result<Done, Failure>>) {
        let outcome = Outcome::default();
        self.jobs.running = Some(Arc::clone(&outcome));
        self.jobs.last = job;
        let tables = Arc::clone(self.tables);
        let handle = Arc::clone(self.handle);
        let holds_rounds = job == Job::Merge && self.table.mode == TableMode::Upsert;
        self.jobs.tasks.spawn(async move {
            // Rounds must not wait for the long jobs of other tables.
            let _permit = if holds_rounds { &tables.rounds } else { &tables.jobs }.acquire().await;
            let done = work.await;
            *outcome.lock() = Some(done);
            handle.woken.notify();
        });
    }

    /// Makes a snapshot.
    async fn commit(&mut self, mut change: Change, progress: Option<Progress>) -> Result<(), Failure> {
        let env = self.tables.env();
        change.properties = progress.as_ref().map(Progress::properties).unwrap_or_default();
        let table = Arc::clone(&self.table);
        let now = self.tables.cluster.clocks.now(env);
        let random = env.random();
        let prepared = self.tables.files.compute(move || table.prepare(change, now, random)).await;
        self.tables.files.put(prepared.objects).await?;
        let before = progress.map(|progress| std::mem::replace(&mut self.progress, progress));
        self.publish(prepared.updates, prepared.manifests).await?;
        for gap in before.iter().flat_map(|before| self.progress.gaps_since(before)) {
            tracing::warn!(topic = %self.handle.topic, gap, "the table differs from its topic");
        }
        self.is_decided = true;
        self.cache.retain(Some(&self.table));
        Ok(())
    }

    /// Has the table's catalog take `updates`, after which the table has these manifests.
    async fn publish(&mut self, updates: Vec<Update>, manifests: Vec<Arc<Manifest>>) -> Result<(), Failure> {
        let tables = &**self.tables;
        let before = Arc::clone(&self.table);
        let snapshot = updates
            .iter()
            .find_map(|update| if let Update::Snapshot(new) = update { Some(new) } else { None });
        let current = snapshot.or(before.metadata.current()).map(|snapshot| snapshot.snapshot_id);
        let metadata = if let Some(outside) = &self.entry.outside {
            let name = outside.name.as_deref().unwrap_or_default();
            Client::new(tables, outside)?.commit(name, &before.metadata, &updates).await?
        } else {
            let former = self.entry.metadata.clone();
            let now = tables.cluster.clocks.now(tables.env());
            let apply = move || {
                let metadata = before.metadata.apply(&updates, former.as_deref(), now);
                (metadata.encode(), metadata)
            };
            let (json, metadata) = tables.files.compute(apply).await;
            let url = self.table.namer(tables.env().random()).metadata(&json);
            tables.files.put(vec![(url.clone(), json)]).await?;
            self.entry.metadata = Some(url);
            metadata
        };
        if metadata.current().map(|snapshot| snapshot.snapshot_id) != current {
            return Err(changed_by_others());
        }
        let mut table = Table::new(metadata, self.table.mode)?;
        table.manifests = manifests;
        self.table = Arc::new(table);
        match self.record().await {
            Err(_) if chronik_types::planted!(AssumeTableCommit) => Ok(()),
            recorded => recorded,
        }
    }

    /// Brings the table's entry up to date. For the built-in catalog that is the commit.
    async fn record(&mut self) -> Result<(), Failure> {
        let sums = self.table.sums();
        let metadata = &self.table.metadata;
        self.entry.next_offsets = self.progress.next_offsets();
        self.entry.totals = Totals {
            committed_ms: metadata
                .current()
                .map_or(metadata.last_updated_ms, |snapshot| snapshot.timestamp_ms),
            rows: sums.records.saturating_sub(sums.position_deletes),
            data_files: sums.data_files,
            delete_files: sums.delete_files,
            bytes: sums.size_bytes,
            snapshots: metadata.snapshots.len() as u64,
            bad_records: self.progress.bad_records,
            missed_offsets: self.progress.missed_offsets,
            diverged_offsets: self.progress.diverged_offsets,
        };
        if self.tables.catalog.entry(self.handle.topic_id).is_some_and(|known| *known == self.entry) {
            return Ok(());
        }
        self.tables.record(self.handle.seat, self.handle.topic_id, Some(&self.entry)).await
    }
}

fn changed_by_others() -> Failure {
    Failure("another engine has changed the table meanwhile".to_owned())
}
