//! Builds the fuzz targets and runs each for a bounded time on its checked-in corpus.
//!
//! This does what `cargo fuzz run` does (coverage, address sanitizer, libFuzzer), so that a machine with only Rust and
//! a C++ compiler can fuzz. The corpus in `fuzz/corpus/<target>` is only read. New inputs go to the target directory,
//! where a failing one is left with the command that reproduces it. The build is optimized, and keeps its assertions.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::repo::Repo;
use crate::step::Step;

/// The compiler flags that libFuzzer needs.
const RUSTFLAGS: &str = "--cfg fuzzing -Zsanitizer=address -Cpasses=sancov-module \
    -Cllvm-args=-sanitizer-coverage-level=4 -Cllvm-args=-sanitizer-coverage-inline-8bit-counters \
    -Cllvm-args=-sanitizer-coverage-pc-table -Cllvm-args=-sanitizer-coverage-trace-compares";

const ALLOCATION_MAX_MIB: u32 = 256;

#[derive(clap::Args)]
pub struct Options {
    /// Targets to run; all of them if none is named
    targets: Vec<String>,
    /// How long each target runs, in seconds
    #[arg(long, default_value_t = 60)]
    seconds: u32,
    /// The largest allocation that one input may cause, in MiB
    #[arg(long, default_value_t = ALLOCATION_MAX_MIB)]
    allocation_max: u32,
}

pub fn run(options: &Options) -> Result<()> {
    let repo = Repo::open()?;
    let known = targets(&repo);
    for name in &options.targets {
        ensure!(known.contains(name), "no fuzz target {name}; there are {}", known.join(", "));
    }
    let target_dir = repo.target_dir()?.join("fuzz");
    let host = host_triple()?;
    Step::new("build", "cargo build --profile simulation --package chronik-fuzz")
        .argument("--target")
        .argument(&host)
        .argument("--target-dir")
        .argument(&target_dir.to_string_lossy())
        .env("RUSTC_BOOTSTRAP", "1")
        .env("RUSTFLAGS", RUSTFLAGS)
        .run(repo.root())?;
    for name in known.iter().filter(|name| options.targets.is_empty() || options.targets.contains(name)) {
        run_target(&repo, &target_dir, &host, name, options)?;
    }
    Ok(())
}

fn run_target(repo: &Repo, target_dir: &Path, host: &str, name: &str, options: &Options) -> Result<()> {
    let kept = repo.root().join("fuzz/corpus").join(name);
    let grown = target_dir.join("corpus").join(name);
    let artifacts = target_dir.join("artifacts").join(name);
    for folder in [&grown, &artifacts] {
        std::fs::create_dir_all(folder).with_context(|| format!("create {}", folder.display()))?;
    }
    let binary = target_dir.join(host).join("simulation/chronik-fuzz");
    let step = Step::new("fuzz", "")
        .program(&binary)
        .env("CHRONIK_FUZZ_TARGET", name)
        .argument(&format!("-artifact_prefix={}/", artifacts.display()))
        .argument(&format!("-malloc_limit_mb={}", options.allocation_max))
        .argument("-rss_limit_mb=2048")
        .argument("-timeout=10")
        .argument("-print_final_stats=1")
        .argument("-verbosity=0")
        .argument("-print_funcs=0")
        .argument(&format!("-max_total_time={}", options.seconds))
        // libFuzzer writes new inputs to the first folder, and only reads the second.
        .argument(&grown.to_string_lossy())
        .argument(&kept.to_string_lossy());
    step.run(repo.root())
        .with_context(|| format!("{name}: the failing input is in {}", artifacts.display()))?;
    Ok(())
}

/// Returns the names of the targets: each has a folder in `fuzz/corpus`.
pub fn targets(repo: &Repo) -> Vec<String> {
    let folders = repo.files().filter_map(|file| file.strip_prefix("fuzz/corpus/")?.split_once('/'));
    let names: BTreeSet<&str> = folders.map(|(name, _)| name).collect();
    names.into_iter().map(String::from).collect()
}

fn host_triple() -> Result<String> {
    let output = Command::new("rustc").arg("-vV").output().context("run rustc")?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let host =
        text.lines().find_map(|line| line.strip_prefix("host: ")).context("rustc -vV names the host")?;
    Ok(host.to_owned())
}
