//! `cargo xtask gate`: what must pass on the commit of a release, beyond CI (docs/design/build.md).
//!
//! A step has one or more *units*, such as the seeds of a scenario or one client suite. Each unit's output goes to a
//! file, and its outcome to [the record](record), so a later run on the same commit resumes where this one stopped.
//!
//! The release is built first, and all suites test its binary. The suites run [in parallel](load), while the
//! simulations run at the lowest priority. Timing-sensitive tests run last, one suite at a time.

mod load;
mod record;

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use record::Outcome;

use crate::ci::OPTIMIZED_TESTS;
use crate::image::archive::sha256;
use crate::image::build::{self, output};
use crate::repo::Repo;
use crate::search::SEEDS;
use crate::step::{Priority, Selection, Step};

#[derive(clap::Args)]
pub struct Options {
    #[command(flatten)]
    selection: Selection,
    /// The folder for the release, the record of finished units and their output [default: gate in the target directory]
    #[arg(long, value_name = "DIRECTORY")]
    record: Option<PathBuf>,
    /// Go on after a unit has failed
    #[arg(long)]
    keep_going: bool,
    /// Begin no unit after this many minutes; 0 only prints the table
    #[arg(long)]
    minutes: Option<u64>,
}

/// The environment variable with the path of the binary under test. If the user sets it, the suites need no release.
const BINARY: &str = "CHRONIK_BIN";
/// The model checker, whose traces a suite replays.
const ELECTIONS: &str = "chronik-elections";
const PACKAGE: &str = "package";
const SHARED: &str = "shared";
const TIMED: &str = "timed";

/// Returns all units. The units of one step are adjacent, and have the step's name.
fn units(root: &Path, folder: &Path) -> Result<Vec<Step>> {
    let [release, binary, xtask, elections] = ["release", "chronik", "xtask", ELECTIONS]
        .map(|name| folder.join(name).to_string_lossy().into_owned());
    let mut units = vec![
        Step::new(PACKAGE, "cargo xtask release --out").argument(&release),
        Step::new("scale", &format!("{OPTIMIZED_TESTS} work_follows")).env("SCALE_PARTITIONS", "50000"),
        Step::new("site", "cargo xtask site"),
        Step::new("deny", "cargo xtask deny"),
        Step::new("macos", "cargo xtask check-macos"),
        Step::new("scenarios", "cargo sim --seeds 1 --from 500"),
        Step::new("planted", "cargo sim --find-planted --skip-slow"),
    ];
    units.extend(
        SEEDS.map(|(name, seeds, _)| {
            Step::new("seeds", &format!("cargo sim --scenario {name} --seeds {seeds}"))
        }),
    );
    for part in [SHARED, TIMED] {
        let option = format!("--gate={part}");
        let listed =
            output(&mut Step::new(part, "clients/run all --suites").argument(&option).command(root))?;
        for suite in listed.split_whitespace() {
            let mut unit = Step::new(part, "clients/run").argument(suite).argument(&option);
            unit = unit.env("CHRONIK_XTASK", &xtask);
            if std::env::var_os(BINARY).is_none() {
                unit = unit.env(BINARY, &binary).env("CHRONIK_RELEASE", &release);
                unit = unit.env("CHRONIK_ELECTIONS_BIN", &elections);
            }
            units.push(unit);
        }
    }
    Ok(units)
}

/// Runs the units that have not passed on this commit, and prints the table.
///
/// # Errors
/// At least one unit has failed or has not run yet.
pub fn run(options: &Options) -> Result<()> {
    let repo = Repo::open()?;
    let folder = std::path::absolute(options.record.clone().unwrap_or(repo.target_dir()?.join("gate")))?;
    // Warn up front about what the suites may change on this machine, because their own output goes to log files.
    Step::new("host", "clients/run --announce").run(repo.root())?;
    let all = units(repo.root(), &folder)?;
    let package = all[0].clone();
    let Some(mut units) = options.selection.choose(all)? else { return Ok(()) };
    if units.iter().any(Step::is_suite) && units[0].name != PACKAGE && std::env::var_os(BINARY).is_none() {
        units.insert(0, package);
    }
    fs::create_dir_all(&folder).with_context(|| format!("create {}", folder.display()))?;
    // Suites that build an image run this copy of xtask, so that they do not wait for each other's cargo lock.
    fs::copy(std::env::current_exe()?, folder.join("xtask")).context("copy this program")?;
    let run = Run {
        repo: &repo,
        commit: checkout(&repo)?,
        folder,
        options,
        began: Instant::now(),
        is_stopped: AtomicBool::new(false),
    };
    let mut open = Vec::new();
    for unit in &units {
        open.extend(run.outcome(unit)?.is_none_or(|outcome| !outcome.passed).then_some(unit));
    }
    let named = |name| open.iter().copied().filter(move |unit| unit.name == name);
    named(PACKAGE).try_for_each(|unit| run.begin(unit, Priority::Normal))?;
    std::thread::scope(|scope| {
        let mut others = open.iter().filter(|unit| unit.name != PACKAGE && !unit.is_suite());
        let run = &run;
        let aside = scope.spawn(move || others.try_for_each(|unit| run.begin(unit, Priority::Lowest)));
        let suites = load::side_by_side(named(SHARED).take_while(|_| !run.is_over()), &|unit| {
            run.begin(unit, Priority::Normal)
        });
        suites.and(aside.join().expect("running units does not panic"))
    })?;
    named(TIMED).try_for_each(|unit| run.begin(unit, Priority::Normal))?;
    run.report(&units)
}

struct Run<'a> {
    repo: &'a Repo,
    /// The state of the checkout when the run began. If the checkout changes while a unit runs, the unit's outcome is
    /// valid for neither the old nor the new state.
    commit: String,
    folder: PathBuf,
    options: &'a Options,
    began: Instant,
    is_stopped: AtomicBool,
}

impl Run<'_> {
    fn minutes(&self) -> u64 {
        self.began.elapsed().as_secs() / 60
    }

    fn is_over(&self) -> bool {
        self.is_stopped.load(Ordering::Relaxed)
            || self.options.minutes.is_some_and(|limit| self.minutes() >= limit)
    }

    /// Runs a unit unless the run is over. A failed release build always stops the run, because the suites would
    /// otherwise test an earlier commit's binary.
    fn begin(&self, unit: &Step, priority: Priority) -> Result<()> {
        if !self.is_over()
            && !self.attempt(unit, priority)?
            && (unit.name == PACKAGE || !self.options.keep_going)
        {
            self.is_stopped.store(true, Ordering::Relaxed);
        }
        Ok(())
    }

    /// Returns a unit's last outcome, if it is for this commit.
    fn outcome(&self, unit: &Step) -> Result<Option<Outcome>> {
        let last = record::read(&self.folder)?.remove(&key(unit));
        Ok(last.filter(|last| last.commit == self.tested(unit)))
    }

    /// Runs a unit, records its outcome, and returns whether it has passed.
    fn attempt(&self, unit: &Step, priority: Priority) -> Result<bool> {
        let mut commit = self.tested(unit);
        if unit.name == PACKAGE {
            Step::new("tools", "clients/run --prepare packaging").run(self.repo.root())?;
            // Build this now: later, the simulator's build holds cargo's lock, and at the lowest priority.
            Step::new("tools", "cargo build --quiet --package").argument(ELECTIONS).run(self.repo.root())?;
            fs::copy(self.repo.target_dir()?.join("debug").join(ELECTIONS), self.folder.join(ELECTIONS))?;
            // The fixtures expect one file of each kind.
            let _ = fs::remove_dir_all(self.folder.join("release"));
        }
        eprintln!("== {}: {}", unit.name, key(unit));
        fs::write(self.log(unit), unit.line() + "\n")?;
        let log = File::options().append(true).open(self.log(unit))?;
        let began = Instant::now();
        let mut command = unit.at(priority).command(self.repo.root());
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        let passed = command.status().context("run setpriv")?.success();
        let seconds = began.elapsed().as_secs();
        if passed && unit.name == PACKAGE {
            let built = self.repo.target_dir()?.join(build::target()).join("release/chronik");
            fs::copy(&built, self.folder.join("chronik"))
                .with_context(|| format!("copy {}", built.display()))?;
        }
        let after = checkout(self.repo)?;
        if after != self.commit {
            commit = format!("{commit}..{after}");
        }
        let ended = ask(self.repo, "date --utc +%FT%R")?;
        record::append(&self.folder, &Outcome { unit: key(unit), passed, commit, seconds, ended })?;
        eprintln!("== {} after {seconds} s: {}", if passed { "ok" } else { "FAILED" }, key(unit));
        Ok(passed)
    }

    /// Describes what a unit tests: the commit, and the `CHRONIK_` variables, which can change a suite's binary or
    /// length.
    fn tested(&self, unit: &Step) -> String {
        let variables = std::env::vars().filter(|(key, _)| unit.is_suite() && key.starts_with("CHRONIK_"));
        let mut parts: Vec<_> = variables.map(|(key, value)| format!("+{key}={value}")).collect();
        parts.sort();
        self.commit.clone() + &parts.concat()
    }

    fn log(&self, unit: &Step) -> PathBuf {
        let key = key(unit);
        let words = key.split(|letter: char| !letter.is_alphanumeric()).filter(|word| !word.is_empty());
        self.folder.join(words.collect::<Vec<_>>().join("-") + ".log")
    }

    fn report(&self, units: &[Step]) -> Result<()> {
        eprintln!("\nstep          units passed failed minutes  ended (UTC)");
        let mut open = units.len();
        for step in units.chunk_by(|one, next| one.name == next.name) {
            let outcomes = step.iter().map(|unit| self.outcome(unit)).collect::<Result<Vec<_>>>()?;
            let finished: Vec<_> = outcomes.iter().flatten().collect();
            eprintln!("{:<13} {}", step[0].name, record::summary(step.len(), &finished));
            open -= finished.iter().filter(|outcome| outcome.passed).count();
            for (unit, outcome) in step.iter().zip(&outcomes) {
                if outcome.as_ref().is_some_and(|outcome| !outcome.passed) {
                    eprintln!("    failed: {}", self.log(unit).display());
                }
            }
        }
        let tested = units.last().map_or_default(|unit| self.tested(unit));
        eprintln!(
            "{} of {} units have passed on {tested}; this run took {} minutes",
            units.len() - open,
            units.len(),
            self.minutes()
        );
        ensure!(open == 0, "{open} units have not passed; run this again to go on");
        Ok(())
    }
}

/// Returns an identifier for the state of the checkout: the commit, and a hash of any uncommitted changes.
fn checkout(repo: &Repo) -> Result<String> {
    let commit = ask(repo, "git rev-parse --short=8 HEAD")?;
    let changes = ask(repo, "git --no-optional-locks status --porcelain")? + &ask(repo, "git diff HEAD")?;
    Ok(if changes.is_empty() {
        commit
    } else {
        format!("{commit}+changes-{}", &sha256(changes.as_bytes())[..6])
    })
}

fn ask(repo: &Repo, line: &str) -> Result<String> {
    Ok(output(&mut Step::new("", line).command(repo.root()))?.trim().to_owned())
}

/// Identifies a unit in the record.
fn key(unit: &Step) -> String {
    format!("{} {}", unit.program, unit.arguments.join(" "))
}
