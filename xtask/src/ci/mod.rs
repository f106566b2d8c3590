//! The steps of CI. `.ci/run` runs the README's test command and then calls this.
//!
//! The client suites mostly wait, so the steps that are not sensitive to timing run alongside them at the lowest
//! priority. No step starts after a failure. Each step is an ordinary command that is printed when it fails, so a
//! developer can repeat it without knowing this file.

mod table;

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::Result;

use crate::repo::Repo;
use crate::step::{Cost, Selection, Step};

#[derive(clap::Args)]
pub struct Options {
    #[command(flatten)]
    selection: Selection,
    /// The tests have passed already: skip them, and show their wall and CPU time in the table
    #[arg(long, num_args = 2, value_names = ["SECONDS", "CPU_SECONDS"])]
    tested_in: Vec<u64>,
}

/// The tests that `cargo test --workspace` leaves out, because they need an optimized build or the simulator.
pub const OPTIMIZED_TESTS: &str = "cargo test --config .cargo/optimized.toml --package chronik-sim \
    --package chronik-sim-operator --package chronik-fuzz --lib --test scripted --bin chronik-fuzz";

/// Builds the programs that the client suites run.
const BUILD: &str =
    "cargo build --quiet --package chronik --package chronik-schema --bin chronik --example avro_answers";

/// Returns all steps. Those listed before the first suite run first. Those after the last suite run alongside the
/// suites.
fn ci_steps() -> Vec<Step> {
    vec![
        Step::new("test", "cargo test --workspace"),
        Step::new("tidy", "cargo xtask tidy"),
        Step::new("format", "cargo fmt --all --check"),
        Step::new("lint", "cargo xtask lint"),
        Step::new("deny", "cargo xtask deny"),
        Step::new("ship", "clients/run quick ship"),
        Step::new("helm", "clients/run quick helm"),
        Step::new("clients", "clients/run quick"),
        Step::new(
            "clippy",
            "cargo clippy --workspace --all-targets --features ring,brokers,hot-paths -- -D warnings",
        ),
        // This also builds the simulator.
        Step::new("optimized-tests", OPTIMIZED_TESTS),
        Step::new("elections", "cargo elections"),
        Step::new("elections", "cargo elections --replicas 2 --faults 4 --kinds kills,losses,copies,pauses"),
        Step::new("seeds", "cargo sim --quick"),
    ]
}

pub fn run(options: &Options) -> Result<()> {
    let repo = Repo::open()?;
    let Some(mut steps) = options.selection.choose(ci_steps())? else { return Ok(()) };
    let mut costs = Vec::new();
    let mut tested = Duration::ZERO;
    if let [wall, cpu] = options.tested_in[..] {
        steps.retain(|step| step.name != "test");
        tested = Duration::from_secs(wall);
        costs.push(("test", Cost { wall: tested, cpu: Duration::from_secs(cpu) }));
    }
    let start = Instant::now();
    let result = run_steps(&repo, steps, &mut costs);
    table::report(&repo.target_dir()?, &costs, tested + start.elapsed())?;
    result
}

type Costs = Vec<(&'static str, Cost)>;

fn run_steps(repo: &Repo, mut steps: Vec<Step>, costs: &mut Costs) -> Result<()> {
    let aside = steps.split_off(steps.iter().rposition(Step::is_suite).map_or(steps.len(), |last| last + 1));
    let mut suites = steps.split_off(steps.iter().position(Step::is_suite).unwrap_or(steps.len()));
    let has_failed = AtomicBool::new(false);
    let run = |step: &Step| step.run(repo.root());
    run_in_turn(&steps, run, &has_failed, costs)?;
    if suites.is_empty() {
        return Ok(());
    }
    // Build first. A suite must not call cargo, because the other steps hold cargo's lock for minutes.
    run_in_turn(&[Step::new("build", BUILD)], run, &has_failed, costs)?;
    let built = repo.target_dir()?.join("debug");
    for (variable, path) in [
        ("CHRONIK_BIN", built.join("chronik")),
        ("CHRONIK_EXAMPLES", built.join("examples")),
        ("CHRONIK_XTASK", std::env::current_exe()?),
    ] {
        for suite in &mut suites {
            suite.environment.push((variable.into(), path.to_string_lossy().into_owned()));
        }
    }
    let mut costs_aside = Vec::new();
    let results = std::thread::scope(|scope| {
        let run_aside = |step: &Step| step.run_aside(repo.root());
        let thread = scope.spawn({
            let aside = &aside;
            let has_failed = &has_failed;
            let costs = &mut costs_aside;
            move || run_in_turn(aside, run_aside, has_failed, costs)
        });
        [run_in_turn(&suites, run, &has_failed, costs), thread.join().expect("running steps does not panic")]
    });
    costs.append(&mut costs_aside);
    results.into_iter().collect()
}

/// Runs the steps in order. Stops once a step has failed, in this thread or in another.
fn run_in_turn(
    steps: &[Step],
    run: impl Fn(&Step) -> Result<Cost>,
    has_failed: &AtomicBool,
    costs: &mut Costs,
) -> Result<()> {
    for step in steps.iter().take_while(|_| !has_failed.load(Ordering::Relaxed)) {
        let start = Instant::now();
        let result = run(step);
        let failed = Cost { wall: start.elapsed(), cpu: Duration::ZERO };
        costs.push((step.name, *result.as_ref().unwrap_or(&failed)));
        result.inspect_err(|_| has_failed.store(true, Ordering::Relaxed))?;
    }
    Ok(())
}
