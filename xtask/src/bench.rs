//! `cargo xtask bench`: builds the package in `bench/`, and runs it.
//!
//! `cargo xtask bench volumes` runs `clients/volumes/bench` instead, which shares its volumes with the suites.
//! `cargo xtask bench distance` likewise runs `clients/distance/bench`. `cargo xtask bench suites` runs the client
//! suites that measure, and the soak. `cargo xtask bench readme` first builds the binary that is shipped.

use std::os::unix::process::CommandExt;

use anyhow::{Context, Result};

use crate::image::build;
use crate::repo::Repo;
use crate::step::{Step, run_all};

#[derive(clap::Args)]
#[command(disable_help_flag = true)]
pub struct Options {
    /// The benchmark's options; --help lists them
    #[arg(allow_hyphen_values = true, trailing_var_arg = true)]
    arguments: Vec<String>,
}

pub fn run(options: &Options) -> Result<()> {
    let repo = Repo::open()?;
    let (program, arguments) = match options.arguments.as_slice() {
        [first, rest @ ..] if first == "volumes" || first == "distance" => {
            (repo.root().join("clients").join(first).join("bench"), rest)
        }
        [only] if only == "suites" => {
            let steps = [
                Step::new("tests", "cargo test --package chronik-bench --features brokers"),
                Step::new("suites", "clients/run all -m benchmark --ignore=clients/soak"),
                // The soak builds the shipped binary only when it is run on its own.
                Step::new("soak", "clients/run soak"),
            ];
            return run_all(&steps, repo.root());
        }
        all => {
            Step::new("build", "cargo build --quiet --release --package chronik-bench --features brokers")
                .run(repo.root())?;
            (repo.target_dir()?.join("release/chronik-bench"), all)
        }
    };
    let here = std::env::current_dir()?;
    let mut command = Step::new("bench", "").program(&program).command(&here);
    if arguments == ["readme"] {
        command.env("CHRONIK_BIN", build::build(&repo)?);
    }
    let error = command.args(arguments).exec();
    Err(error).with_context(|| format!("run {}", program.display()))
}
