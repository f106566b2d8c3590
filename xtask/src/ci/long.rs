//! `cargo xtask ci --long`: what CI leaves out. It takes many hours, so it goes on where an earlier run stopped.
//!
//! A step has one or more *units*, such as a range of seeds or one client suite. Each unit's output goes to a file, and
//! its outcome to [the record](super::record). Simulations run at the lowest priority beside the builds and the suites
//! that assert no tight times. The other suites follow, and have the machine to themselves.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Instant, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};

use super::OPTIMIZED_TESTS;
use super::record::{self, Outcome};
use crate::image::archive::sha256;
use crate::image::build::output;
use crate::repo::Repo;
use crate::search::SIMULATOR;
use crate::step::Step;

#[derive(clap::Args)]
#[group(id = "long-run", requires = "long")]
pub struct Options {
    /// The folder for the record of finished units, and their output [default: long-run in the target directory]
    #[arg(long, value_name = "DIRECTORY")]
    record: Option<PathBuf>,
    /// Do not repeat the units that have passed on another commit; the table names the commits
    #[arg(long)]
    any_commit: bool,
    /// Go on after a unit has failed
    #[arg(long)]
    keep_going: bool,
    /// Begin no unit after this many minutes; 0 only prints the table
    #[arg(long)]
    minutes: Option<u64>,
}

/// The scenarios that get many seeds: how many in all, and how many in a unit.
const SEEDS: [(&str, usize, usize); 10] = [
    ("single-node", 200, 200),
    ("cluster", 400, 100),
    ("groups", 150, 150),
    ("transactions", 100, 100),
    ("share", 1000, 100),
    ("tiered", 1000, 100),
    ("mirror", 1000, 100),
    ("queues", 1000, 100),
    ("tables", 1000, 100),
    // Fewer seeds would not meet every rare event that `--cover` asks for.
    ("operator", 1000, 500),
];

/// The folders and suites of `clients/` that measure, or assert tight times. So do all that are named `*-cost`.
const MEASURING: &str = "distance faults scale volumes helm zones dev-chaos mirror-cutover mirror-failover \
    greedy-clients registry-failover table-scale tiered-restore tiered-stores";

/// Runs the property tests with a seed that no run has had. The step's command line shows it.
fn properties() -> [Step; 2] {
    let seed = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs().to_string();
    let step = |name, packages: &str, cases| {
        Step::new(name, &format!("cargo test --no-fail-fast --config .cargo/optimized.toml {packages}"))
            .env("PROPTEST_RNG_SEED", &seed)
            .env("PROPTEST_CASES", cases)
            .env("PROPTEST_MAX_GLOBAL_REJECTS", "100000")
    };
    [
        step("properties", "--workspace --exclude chronik-log --exclude chronik-tier", "2000"),
        // One case of these fails the power at every disk operation of a script, or plans a day of uploads.
        step("storage", "--package chronik-log --package chronik-tier", "300"),
    ]
}

/// Returns all units. Those of one step have its name, and follow each other.
pub fn units(repo: &Repo) -> Vec<Step> {
    let mut units = Vec::new();
    for (name, all, each) in SEEDS {
        let cover = if name == "operator" { "--cover" } else { "" };
        let line = |from| format!("{SIMULATOR} --scenario {name} --seeds {each} --from {from} {cover}");
        units.extend((0..all).step_by(each).map(|from| Step::new(name, &line(from))));
    }
    units.extend(
        [500, 510, 520].map(|from| Step::new("scenarios", &format!("{SIMULATOR} --seeds 10 --from {from}"))),
    );
    units.push(Step::new("planted", &format!("{SIMULATOR} --find-planted")));
    units.push(Step::new("search", &format!("{SIMULATOR} --search 120")));
    units.extend(properties());
    units.extend([
        Step::new("scale", &format!("{OPTIMIZED_TESTS} work_follows")).env("SCALE_PARTITIONS", "50000"),
        Step::new(
            "threads",
            "cargo test --package chronik-log --lib --target-dir target/shuttle tests::threads",
        )
        .env("RUSTFLAGS", "--cfg shuttle"),
        Step::new("macos", "cargo xtask check-macos --workspace"),
        Step::new("portable", "cargo test --workspace --features portable"),
        Step::new("release", "cargo build --release --features ring"),
        Step::new("package", "cargo xtask release"),
        Step::new("site", "cargo xtask site"),
        Step::new("bench", "cargo test --package chronik-bench --features brokers"),
        Step::new("fuzz", "cargo xtask fuzz"),
        // Its suites share one release folder.
        Step::new("ship", "clients/run ship"),
    ]);
    units.extend(suites(repo));
    units.push(Step::new("soak", "clients/run soak").env("CHRONIK_SOAK_SECONDS", "7200"));
    units
}

/// Returns the units of the steps `clients` and `measuring`.
fn suites(repo: &Repo) -> Vec<Step> {
    let files =
        repo.files().filter_map(|file| file.strip_prefix("clients/")?.strip_suffix(".py")?.split_once('/'));
    let units =
        files.filter(|(folder, _)| !["ship", "soak"].contains(folder)).filter_map(|(folder, file)| {
            let suite = file.strip_prefix("test_")?.replace('_', "-");
            let measures =
                suite.ends_with("-cost") || MEASURING.split(' ').any(|name| name == folder || name == suite);
            Some(Step::new(if measures { "measuring" } else { "clients" }, "clients/run").argument(&suite))
        });
    let mut units: Vec<_> = units.collect();
    units.sort_by_key(|unit| unit.name);
    units
}

/// Runs the units that have not passed yet, and prints the table.
///
/// # Errors
/// Some unit has still not passed.
pub fn run(repo: &Repo, units: &[Step], options: &Options) -> Result<()> {
    let folder = options.record.clone().unwrap_or(repo.target_dir()?.join("long-run"));
    fs::create_dir_all(&folder).with_context(|| format!("create {}", folder.display()))?;
    let run =
        Run { root: repo.root(), folder, options, began: Instant::now(), is_stopped: AtomicBool::new(false) };
    let (alone, shared): (Vec<_>, Vec<_>) =
        units.iter().partition(|unit| ["measuring", "soak"].contains(&unit.name));
    let (simulations, others): (Vec<_>, Vec<_>) =
        shared.into_iter().partition(|unit| key(unit).starts_with(SIMULATOR));
    std::thread::scope(|scope| {
        let simulated = scope.spawn(|| run.in_turn(&simulations, 19));
        run.in_turn(&others, 0).and(simulated.join().expect("running units does not panic"))
    })?;
    run.in_turn(&alone, 0)?;
    run.report(units)
}

struct Run<'a> {
    root: &'a Path,
    folder: PathBuf,
    options: &'a Options,
    began: Instant,
    is_stopped: AtomicBool,
}

impl Run<'_> {
    fn in_turn(&self, units: &[&Step], niceness: u8) -> Result<()> {
        for unit in units {
            let is_late =
                self.options.minutes.is_some_and(|minutes| self.began.elapsed().as_secs() / 60 >= minutes);
            if is_late || self.is_stopped.load(Ordering::Relaxed) {
                break;
            }
            if !self.has_passed(unit)? && !self.attempt(unit, niceness)? && !self.options.keep_going {
                self.is_stopped.store(true, Ordering::Relaxed);
            }
        }
        Ok(())
    }

    fn has_passed(&self, unit: &Step) -> Result<bool> {
        let Some(last) = record::read(&self.folder)?.remove(&key(unit)) else { return Ok(false) };
        Ok(last.passed && (self.options.any_commit || last.commit == self.commit(unit)?))
    }

    /// Runs a unit, records its outcome, and returns whether it has passed.
    fn attempt(&self, unit: &Step, niceness: u8) -> Result<bool> {
        let mut commit = self.commit(unit)?;
        eprintln!("== {}: {}", unit.name, unit.line());
        fs::write(self.log(unit), unit.line() + "\n")?;
        let log = File::options().append(true).open(self.log(unit))?;
        let began = Instant::now();
        // The unit must end when this process is killed, or it would run beside its own repetition.
        let mut command =
            unit.under(&format!("setpriv --pdeathsig TERM nice -n {niceness}")).command(self.root);
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        let passed = command.status().context("run setpriv")?.success();
        let seconds = began.elapsed().as_secs();
        let after = self.commit(unit)?;
        if after != commit {
            commit = format!("{commit}..{after}");
        }
        let ended = self.ask("date --utc +%FT%R")?;
        record::append(&self.folder, &Outcome { unit: key(unit), passed, commit, seconds, ended })?;
        eprintln!("== {} after {seconds} s: {}", if passed { "ok" } else { "FAILED" }, key(unit));
        Ok(passed)
    }

    /// Names what a unit would test now: the commit, a hash of uncommitted changes, and the variables that give a suite
    /// another binary or length.
    fn commit(&self, unit: &Step) -> Result<String> {
        let mut parts = vec![self.ask("git rev-parse --short=8 HEAD")?];
        let changes = self.ask("git status --porcelain")? + &self.ask("git diff HEAD")?;
        if !changes.is_empty() {
            parts.push(format!("changes-{}", &sha256(changes.as_bytes())[..6]));
        }
        if unit.program == "clients/run" {
            let variables = std::env::vars().filter(|(key, _)| key.starts_with("CHRONIK_"));
            parts.extend(variables.map(|(key, value)| format!("{key}={value}")));
            parts[1..].sort();
        }
        Ok(parts.join("+"))
    }

    fn ask(&self, line: &str) -> Result<String> {
        Ok(output(&mut Step::new("", line).command(self.root))?.trim().to_owned())
    }

    fn log(&self, unit: &Step) -> PathBuf {
        let key = key(unit);
        let words = key.split(|letter: char| !letter.is_alphanumeric()).filter(|word| !word.is_empty());
        self.folder.join(words.collect::<Vec<_>>().join("-") + ".log")
    }

    fn report(&self, units: &[Step]) -> Result<()> {
        let outcomes = record::read(&self.folder)?;
        eprintln!("\nstep          units passed failed minutes  ended (UTC)       passed on");
        for step in units.chunk_by(|one, next| one.name == next.name) {
            let finished: Vec<_> = step.iter().filter_map(|unit| outcomes.get(&key(unit))).collect();
            eprintln!("{:<13} {}", step[0].name, record::summary(step.len(), &finished));
        }
        let mut open = 0;
        for unit in units {
            open += usize::from(!self.has_passed(unit)?);
            if let Some(failure) = outcomes.get(&key(unit)).filter(|outcome| !outcome.passed) {
                eprintln!("failed on {}: {}", failure.commit, self.log(unit).display());
            }
        }
        let which = if self.options.any_commit { "any" } else { "this" };
        ensure!(
            open == 0,
            "{open} of {} units have not passed on {which} commit; run this again to go on",
            units.len()
        );
        Ok(())
    }
}

/// Identifies a unit in the record. The environment is left out, since it may hold a fresh seed.
fn key(unit: &Step) -> String {
    format!("{} {}", unit.program, unit.arguments.join(" "))
}
