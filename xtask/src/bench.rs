//! `cargo xtask bench`: builds the package in `bench/`, and runs it.

use std::os::unix::process::CommandExt;

use anyhow::{Context, Result};

use crate::repo::Repo;
use crate::step::Step;

#[derive(clap::Args)]
#[command(disable_help_flag = true)]
pub struct Options {
    /// The benchmark's options; --help lists them
    #[arg(allow_hyphen_values = true, trailing_var_arg = true)]
    arguments: Vec<String>,
}

pub fn run(options: &Options) -> Result<()> {
    let repo = Repo::open()?;
    Step::new("build", "cargo build --quiet --release --package chronik-bench --features brokers")
        .run(repo.root())?;
    let program = repo.target_dir()?.join("release/chronik-bench");
    let here = std::env::current_dir()?;
    let error = Step::new("bench", "").program(&program).command(&here).args(&options.arguments).exec();
    Err(error).with_context(|| format!("run {}", program.display()))
}
