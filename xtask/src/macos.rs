//! `cargo xtask check-macos`: type-checks the tree for Apple silicon on a machine that runs Linux.

use anyhow::Result;

use crate::repo::Repo;
use crate::tools;

/// Selects the binary with debug assertions off, as in a release build. That excludes the bugs planted for testing.
const BINARY: &str = "--package chronik --config profile.dev.debug-assertions=false";
/// Skips the allocator's C code, which includes a header that only Apple's SDK has.
const WITHOUT_SDK: &str = "--config target.aarch64-apple-darwin.mimalloc.rustc-link-lib=[]";

#[derive(clap::Args)]
pub struct Options {
    /// Check the whole workspace with its tests, instead of the binary without debug assertions
    #[arg(long)]
    workspace: bool,
}

pub fn run(options: &Options) -> Result<()> {
    let repo = Repo::open()?;
    let selection = if options.workspace { "--workspace --all-targets" } else { BINARY };
    let check = format!("check --quiet {WITHOUT_SDK} {selection}");
    tools::cargo_with_zig(&check, "aarch64-apple-darwin", repo.root())?.run(repo.root()).map(drop)
}
