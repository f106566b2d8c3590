//! The steps of CI, in order. `.ci/run` runs the README's test command and then calls this.
//!
//! The steps stop at the first failure. Each is an ordinary command that is printed when it fails, so a developer can
//! repeat one step without knowing this file. `--long` runs what CI leaves out.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::image::build;
use crate::repo::Repo;
use crate::step::{Step, seconds};

#[derive(clap::Args)]
pub struct Options {
    /// Run the checks that CI leaves out: more seeds, the long client suites and the sanitizer (hours)
    #[arg(long)]
    long: bool,
    /// Run only these steps (by name, may be repeated)
    #[arg(long, value_name = "STEP")]
    only: Vec<String>,
    /// Leave these steps out (by name, may be repeated)
    #[arg(long, value_name = "STEP")]
    skip: Vec<String>,
    /// The tests have passed already: skip them, and show this duration in the table
    #[arg(long, value_name = "SECONDS")]
    tested_in: Option<u64>,
    /// Print the steps and their commands, and run none
    #[arg(long)]
    list: bool,
}

/// The arguments of the simulator: (step, arguments in CI, arguments in the long run).
const SIMULATIONS: [(&str, &str, &str); 8] = [
    ("single-node", "--scenario single-node --seeds 30", "--scenario single-node --seeds 200"),
    ("cluster", "--scenario cluster --seeds 45", "--scenario cluster --seeds 400"),
    ("groups", "--scenario groups --seeds 24", "--scenario groups --seeds 150"),
    ("transactions", "--scenario transactions --seeds 16", "--scenario transactions --seeds 100"),
    ("share", "--scenario share --seeds 16", "--scenario share --seeds 1000"),
    ("tiered", "--scenario tiered --seeds 10", "--scenario tiered --seeds 1000"),
    ("scenarios", "--seeds 3 --from 500", "--seeds 30 --from 500"),
    ("planted", "--find-planted --skip-slow", "--find-planted"),
];

fn simulations(long: bool) -> impl Iterator<Item = Step> {
    SIMULATIONS.into_iter().map(move |(name, short_form, long_form)| {
        let arguments = if long { long_form } else { short_form };
        Step::new(name, &format!("cargo run --quiet --package chronik-sim -- {arguments}"))
    })
}

fn ci_steps(build_static: Step, static_binary: &Path, xtask: &Path) -> Vec<Step> {
    let mut steps = vec![
        Step::new("test", "cargo test --workspace"),
        Step::new("format", "cargo fmt --all --check"),
        Step::new("tidy", "cargo xtask tidy"),
        Step::new("deny", "cargo xtask deny"),
        Step::new("clients", "clients/run quick").env("CHRONIK_XTASK", &xtask.to_string_lossy()),
        Step::new("clippy", "cargo clippy --workspace --all-targets -- -D warnings"),
    ];
    steps.extend(simulations(false));
    let ship = Step::new("ship", "clients/run quick ship")
        .env("CHRONIK_STATIC_BIN", &static_binary.to_string_lossy())
        .env("CHRONIK_XTASK", &xtask.to_string_lossy());
    let helm = Step::new("helm", "clients/run quick helm").env("CHRONIK_XTASK", &xtask.to_string_lossy());
    steps.extend([build_static, ship, helm]);
    steps
}

fn long_steps() -> Vec<Step> {
    let mut steps: Vec<Step> = simulations(true).collect();
    steps.extend([
        Step::new("scale", "cargo test --package chronik-sim --test seeds work_follows")
            .env("SCALE_PARTITIONS", "50000"),
        Step::new("release", "cargo build --release --package chronik"),
        Step::new("fuzz", "cargo xtask fuzz"),
        Step::new("clients", "clients/run all"),
    ]);
    steps
}

pub fn run(options: &Options) -> Result<()> {
    let repo = Repo::open()?;
    let target_dir = build::target_dir(&repo)?;
    let (build_static, static_binary) = build::static_build(&target_dir);
    let mut steps = if options.long {
        long_steps()
    } else {
        ci_steps(build_static, &static_binary, &std::env::current_exe()?)
    };
    for name in options.only.iter().chain(&options.skip) {
        ensure!(
            steps.iter().any(|step| step.name == name),
            "there is no step {name}; --list shows the steps"
        );
    }
    steps.retain(|step| {
        let is_in = |names: &[String]| names.iter().any(|name| name == step.name);
        let has_passed = step.name == "test" && options.tested_in.is_some();
        (options.only.is_empty() || is_in(&options.only)) && !is_in(&options.skip) && !has_passed
    });
    if options.list {
        for step in &steps {
            eprintln!("{:<12} {}", step.name, step.line());
        }
        return Ok(());
    }
    let mut table = Table::default();
    table.steps.extend(options.tested_in.map(|seconds| ("test", Duration::from_secs(seconds))));
    let result = run_steps(&repo, &target_dir, steps, &mut table);
    table.print();
    result
}

fn run_steps(repo: &Repo, target_dir: &Path, steps: Vec<Step>, table: &mut Table) -> Result<()> {
    let mut build_ahead = steps.iter().find(|step| step.name == "static").cloned();
    if build_ahead.is_some() {
        build::add_static_target(repo)?;
    }
    let suite_times = target_dir.join("suite-times.tsv");
    let mut background = None;
    for mut step in steps {
        // The static build takes longest and ends on one core, so it runs beside the other steps. Its own step then
        // waits for cargo's lock, and reports any error.
        if step.name != "test"
            && let Some(build) = build_ahead.take()
        {
            background = Some(build.start_in_background(repo.root())?);
        }
        if step.program == "clients/run" {
            step = step.env("CHRONIK_SUITE_TIMES", &suite_times.to_string_lossy());
        }
        let start = Instant::now();
        let result = step.run(repo.root());
        table.steps.push((step.name, start.elapsed()));
        if let Ok(times) = std::fs::read_to_string(&suite_times) {
            table.suites.extend(times.lines().map(|line| line.replace('\t', " ")));
            std::fs::remove_file(&suite_times)?;
        }
        result?;
    }
    drop(background);
    Ok(())
}

/// The wall time of each step and of each client suite. Suites run in parallel, so their times overlap.
#[derive(Default)]
struct Table {
    steps: Vec<(&'static str, Duration)>,
    suites: Vec<String>,
}

impl Table {
    fn print(&self) {
        eprintln!();
        for (name, duration) in &self.steps {
            eprintln!("{name:<12} {:>9}", seconds(*duration));
        }
        eprintln!("{:<12} {:>9}", "total", seconds(self.steps.iter().map(|(_, duration)| *duration).sum()));
        if !self.suites.is_empty() {
            eprintln!("\nsuites, in seconds: {}", self.suites.join(", "));
        }
    }
}
