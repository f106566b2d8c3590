//! The steps of CI, in order. `.ci/run` runs the README's test command and then calls this.
//!
//! The steps stop at the first failure. Each is an ordinary command that is printed when it fails, so a developer can
//! repeat one step without knowing this file.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::Result;

use crate::repo::Repo;
use crate::step::{Selection, Step, seconds};

#[derive(clap::Args)]
pub struct Options {
    #[command(flatten)]
    selection: Selection,
    /// The tests have passed already: skip them, and show this duration in the table
    #[arg(long, value_name = "SECONDS")]
    tested_in: Option<u64>,
}

/// The tests that `cargo test --workspace` leaves out, because they need an optimized build or the simulator.
pub const OPTIMIZED_TESTS: &str = "cargo test --config .cargo/optimized.toml --package chronik-sim \
    --package chronik-sim-operator --package chronik-fuzz --lib --test scripted --bin chronik-fuzz";

fn ci_steps(xtask: &Path) -> Vec<Step> {
    let suites = |name, line| Step::new(name, line).env("CHRONIK_XTASK", &xtask.to_string_lossy());
    vec![
        Step::new("test", "cargo test --workspace"),
        Step::new("tidy", "cargo xtask tidy"),
        Step::new("format", "cargo fmt --all --check"),
        Step::new("deny", "cargo xtask deny"),
        Step::new(
            "clippy",
            "cargo clippy --workspace --all-targets --features ring,brokers,hot-paths -- -D warnings",
        ),
        Step::new("macos", "cargo xtask check-macos"),
        // This also builds the simulator.
        Step::new("optimized-tests", OPTIMIZED_TESTS),
        suites("ship", "clients/run quick ship"),
        suites("helm", "clients/run quick helm"),
        suites("clients", "clients/run quick"),
        Step::new("elections", "cargo elections"),
        Step::new("elections", "cargo elections --replicas 2 --faults 4 --kinds kills,losses,copies,pauses"),
        Step::new("seeds", "cargo sim --quick"),
        Step::new("scenarios", "cargo sim --seeds 1 --from 500"),
        Step::new("planted", "cargo sim --find-planted --skip-slow"),
    ]
}

pub fn run(options: &Options) -> Result<()> {
    let repo = Repo::open()?;
    let target_dir = repo.target_dir()?;
    let Some(mut steps) = options.selection.choose(ci_steps(&std::env::current_exe()?))? else {
        return Ok(());
    };
    steps.retain(|step| step.name != "test" || options.tested_in.is_none());
    let mut table = Table::default();
    table.steps.extend(options.tested_in.map(|seconds| ("test", Duration::from_secs(seconds))));
    let start = Instant::now();
    let result = run_steps(&repo, &target_dir, steps, &mut table);
    table.print(start.elapsed() + Duration::from_secs(options.tested_in.unwrap_or(0)));
    result
}

fn run_steps(repo: &Repo, target_dir: &Path, mut steps: Vec<Step>, table: &mut Table) -> Result<()> {
    // The simulations that follow the client suites use the time in which those wait. No clock affects a seed, and at
    // the lowest priority they hardly delay the suites.
    let aside = steps.split_off(steps.iter().rposition(Step::is_suite).map_or(steps.len(), |last| last + 1));
    let suites = steps.split_off(steps.iter().position(Step::is_suite).unwrap_or(steps.len()));
    steps.into_iter().try_for_each(|step| run_step(repo, target_dir, step, table))?;
    let has_failed = AtomicBool::new(false);
    std::thread::scope(|scope| {
        let simulated = scope.spawn(|| {
            let wanted = aside.iter().take_while(|_| !has_failed.load(Ordering::Relaxed));
            wanted.map(|step| Ok((step.name, step.run_aside(repo.root())?))).collect::<Result<Vec<_>>>()
        });
        suites
            .into_iter()
            .try_for_each(|step| run_step(repo, target_dir, step, table))
            .inspect_err(|_| has_failed.store(true, Ordering::Relaxed))?;
        table.steps.extend(simulated.join().expect("running steps does not panic")?);
        Ok(())
    })
}

fn run_step(repo: &Repo, target_dir: &Path, mut step: Step, table: &mut Table) -> Result<()> {
    let suite_times = target_dir.join("suite-times.tsv");
    if step.is_suite() {
        step = step.env("CHRONIK_SUITE_TIMES", &suite_times.to_string_lossy());
    }
    let start = Instant::now();
    let result = step.run(repo.root());
    table.steps.push((step.name, start.elapsed()));
    if let Ok(times) = std::fs::read_to_string(&suite_times) {
        table.suites.extend(times.lines().map(|line| line.replace('\t', " ")));
        std::fs::remove_file(&suite_times)?;
    }
    result.map(drop)
}

/// The wall time of each step and of each client suite. Suites and simulations overlap.
#[derive(Default)]
struct Table {
    steps: Vec<(&'static str, Duration)>,
    suites: Vec<String>,
}

impl Table {
    fn print(&self, total: Duration) {
        eprintln!();
        for (name, duration) in &self.steps {
            eprintln!("{name:<15} {:>9}", seconds(*duration));
        }
        eprintln!("{:<15} {:>9}", "total", seconds(total));
        if !self.suites.is_empty() {
            eprintln!("\nsuites, in seconds: {}", self.suites.join(", "));
        }
    }
}
