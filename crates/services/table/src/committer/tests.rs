//! Scripts of passes against a table in memory. Each row changes something, and names the actions that must follow.

use chronik_config::NoOverrides;
use chronik_types::{LeaderEpoch, Offset, PartitionIndex};

use super::*;
use crate::metadata::{Metadata, Properties, Update};
use crate::progress::{Position, Progress};
use Given::*;

#[derive(Clone, Copy, Debug)]
enum Given {
    Seconds(u64),
    /// The topic has records for this many rounds.
    Backlog(u32),
    SmallFiles(bool),
    UncommittedFiles(usize),
    SwitchedOff,
    Unmaintained,
    Verification,
    Erase(bool),
    JobSucceeds,
    JobFails,
}

struct World {
    table: Table,
    config: TableConfig,
    elapsed: Duration,
    backlog: u32,
    uncommitted: usize,
    merges: Merges,
    requested: Option<Requested>,
}

impl World {
    fn input(&self) -> Input<'_> {
        Input {
            table: &self.table,
            config: &self.config,
            is_active: self.config.mode.is_some(),
            policy: Policy::new(&self.config, u64::MAX),
            requested: self.requested,
            elapsed: self.elapsed,
            now: Millis(self.elapsed.as_millis() as i64),
        }
    }

    fn update(&mut self, updates: &[Update]) -> Event {
        self.table =
            Table::new(self.table.metadata.apply(updates, None, self.input().now), self.table.mode).unwrap();
        Event::Done
    }

    fn commit(&mut self, change: Change) -> Event {
        let random = u128::from(self.table.version()) << 70;
        self.update(&self.table.prepare(change, self.input().now, random).updates)
    }

    fn pass(&mut self, machine: &mut Machine, mut event: Event) -> String {
        let mut names = Vec::new();
        loop {
            let name;
            (name, event) = match machine.step(event, &self.input()) {
                Action::Wait(time) => return format!("{} {time:?}", names.join(" ")).trim().to_owned(),
                Action::ListUncommitted => ("list", Event::Uncommitted { files: self.uncommitted, bytes: 0 }),
                Action::SkipVersion => ("skip", self.update(&[self.table.next_version()])),
                Action::Sweep => ("sweep", Event::Done),
                Action::Ingest => {
                    if self.backlog > 0 {
                        self.backlog -= 1;
                        self.commit(Change::default());
                    }
                    ("ingest", Event::Ingested { is_complete: self.backlog == 0 })
                }
                Action::Plan => {
                    ("plan", Event::Planned(Plan { merges: self.merges.clone(), ..Plan::default() }))
                }
                Action::Commit(change) => ("commit", self.commit(change)),
                Action::CheckUnchanged => ("check", Event::Done),
                Action::Expire(snapshots) => ("expire", self.update(&[Update::RemoveSnapshots(snapshots)])),
                Action::Start(Job::Merge(_)) => ("start-merge", Event::Done),
                Action::Start(Job::Sweep) => ("start-sweep", Event::Done),
                Action::Start(Job::Verify) => ("start-verify", Event::Done),
                Action::Start(Job::Erase) => ("start-erase", Event::Done),
            };
            names.push(name);
        }
    }
}

/// Loads a table with two snapshots and the default settings, and runs one pass for each row.
fn check(catalog: Catalog, mode: TableMode, script: &[(&[Given], &str)]) {
    let metadata =
        Metadata::new(String::new(), "s3://bucket/t".to_owned(), mode, Properties::new(), Millis(0));
    let mut world = World {
        table: Table::new(metadata, mode).unwrap(),
        config: TableConfig { mode: Some(mode), ..TableConfig::resolve(&NoOverrides) },
        elapsed: Duration::ZERO,
        backlog: 0,
        uncommitted: 0,
        merges: Merges::new(),
        requested: None,
    };
    world.commit(Change::default());
    world.commit(Change::default());
    let mut machine = Machine::new(&world.table, catalog);
    for (row, (given, expected)) in script.iter().enumerate() {
        let mut event = Event::Done;
        for given in *given {
            match *given {
                Seconds(seconds) => world.elapsed += Duration::from_secs(seconds),
                Backlog(rounds) => world.backlog = rounds,
                SmallFiles(exist) => world.merges = vec![Vec::new(); exist.into()],
                UncommittedFiles(files) => world.uncommitted = files,
                SwitchedOff => world.config.mode = None,
                Unmaintained => world.config.is_maintained = false,
                Verification => world.requested = Some(Requested::Verify),
                Erase(is_wanted) => {
                    world.requested = is_wanted.then_some(Requested::Erase { since: world.elapsed });
                }
                JobSucceeds if machine.is_merging() => {
                    event = Event::JobEnded(JobResult::Changed(Change::default()));
                }
                JobSucceeds => event = Event::JobEnded(JobResult::Succeeded),
                JobFails => event = Event::JobEnded(JobResult::Failed),
            }
        }
        assert_eq!(world.pass(&mut machine, event), *expected, "row {row}: {given:?}");
    }
}

#[test]
fn an_edit_follows_a_round_and_holds_up_the_next() {
    check(
        Catalog::BuiltIn,
        TableMode::Append,
        &[
            (&[], "list ingest plan start-sweep 60s"),
            (&[JobSucceeds, Seconds(1), Erase(true)], "ingest plan start-erase 600s"),
            (&[Seconds(100)], "600s"),
            (&[JobFails, Erase(false)], "list ingest plan 60s"),
        ],
    );
}

#[test]
fn rounds_follow_the_interval_unless_there_is_a_backlog() {
    check(
        Catalog::BuiltIn,
        TableMode::Append,
        &[
            (&[], "list ingest plan start-sweep 60s"),
            (&[JobSucceeds, Seconds(20), Backlog(2)], "plan 40s"),
            (&[Seconds(40)], "ingest plan start-sweep 0ns"),
            (&[JobSucceeds], "ingest plan 60s"),
            (&[SwitchedOff, Seconds(60)], "plan 600s"),
        ],
    );
}

#[test]
fn only_an_upsert_table_waits_for_its_merge() {
    check(
        Catalog::BuiltIn,
        TableMode::Append,
        &[(&[SmallFiles(true)], "list ingest plan start-merge 60s"), (&[Seconds(60)], "ingest 60s")],
    );
    check(
        Catalog::BuiltIn,
        TableMode::Upsert,
        &[
            (&[SmallFiles(true)], "list ingest plan start-merge 600s"),
            (&[Seconds(60)], "600s"),
            (&[JobSucceeds], "commit ingest plan start-sweep 60s"),
        ],
    );
}

#[test]
fn jobs_take_turns() {
    check(
        Catalog::BuiltIn,
        TableMode::Append,
        &[
            (&[SmallFiles(true), Verification], "list ingest plan start-merge 60s"),
            (&[JobSucceeds], "commit plan start-sweep 60s"),
            (&[JobSucceeds], "plan start-verify 60s"),
            (&[JobSucceeds], "plan start-merge 60s"),
            (&[JobSucceeds, SmallFiles(false), Seconds(5000)], "commit ingest plan expire start-sweep 60s"),
            (&[JobSucceeds, Seconds(5000)], "ingest plan expire start-verify 60s"),
        ],
    );
}

#[test]
fn a_failed_merge_is_cleaned_up_and_backs_off_while_it_is_needed() {
    check(
        Catalog::BuiltIn,
        TableMode::Append,
        &[
            (&[SmallFiles(true)], "list ingest plan start-merge 60s"),
            (&[JobFails, UncommittedFiles(1)], "list skip sweep plan start-sweep 500ms"),
            (&[JobSucceeds, Seconds(1)], "plan start-merge 59s"),
            (&[JobFails, UncommittedFiles(0)], "list plan 1s"),
            (&[SmallFiles(false)], "plan 59s"),
        ],
    );
}

#[test]
fn snapshots_expire_only_between_jobs_and_with_maintenance() {
    check(
        Catalog::BuiltIn,
        TableMode::Append,
        &[
            (&[], "list ingest plan start-sweep 60s"),
            (&[Seconds(5000), Backlog(1)], "ingest 60s"),
            (&[JobSucceeds], "plan expire start-sweep 60s"),
            (&[JobSucceeds, Unmaintained, Seconds(5000)], "ingest plan 60s"),
        ],
    );
}

#[test]
fn an_outside_table_is_swept_only_after_a_snapshot_of_this_committer() {
    for (given, expected) in [
        (UncommittedFiles(99), "list ingest plan 60s"),
        (UncommittedFiles(100), "list commit sweep ingest plan start-sweep 60s"),
        (Backlog(1), "list ingest plan start-sweep 60s"),
        (Seconds(5000), "list ingest plan check expire commit start-sweep 60s"),
    ] {
        check(Catalog::Outside, TableMode::Append, &[(&[given], expected)]);
    }
}

#[test]
fn a_round_reads_what_has_records_or_a_new_leader_and_starves_nothing() {
    let progress = {
        let mut progress = Progress::default();
        progress.positions = vec![Position::at(Offset(5)); 3];
        progress
    };
    for (unfinished, epochs, ends, expected) in [
        (&[][..], [1, 1, 1], [Some(5), Some(5), Some(5)], &[][..]),
        (&[], [1, 2, 2], [Some(5), Some(5), None], &[1]),
        (&[], [1, 1, 1], [Some(4), Some(5), Some(6)], &[0, 2]),
        (&[0], [1, 1, 1], [Some(9); 3], &[1, 2, 0]),
        (&[0, 2], [1, 1, 1], [Some(9); 3], &[2, 0, 1]),
        (&[2], [1, 1, 1], [Some(9); 3], &[0, 1, 2]),
    ] {
        let mut partitions = Partitions::default();
        let unfinished: Vec<_> = unfinished.iter().copied().map(PartitionIndex).collect();
        partitions.end_round(&[LeaderEpoch(1); 3], &[0, 1, 2].map(PartitionIndex), &unfinished);
        let due = partitions.due(&progress, &epochs.map(LeaderEpoch), &ends.map(|end| end.map(Offset)));
        assert_eq!(due.iter().map(|(index, _)| index.0).collect::<Vec<i32>>(), expected, "{ends:?}");
    }
}
