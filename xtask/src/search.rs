//! Searches for faults for a given time: with fresh seeds of the simulator, and then with the fuzz targets.

use anyhow::Result;

use crate::fuzz;
use crate::repo::Repo;
use crate::step::Step;

/// `cargo sim` in a build that is several times as fast. A seed takes the same course in both.
pub const SIMULATOR: &str = "cargo run --profile simulation --package chronik-sim --";
/// The fuzz targets get one part in so many of the time.
const FUZZ_SHARE: u32 = 5;

#[derive(clap::Args)]
pub struct Options {
    /// How long to search, without the time of the builds
    #[arg(long, default_value_t = 60)]
    minutes: u32,
}

pub fn run(options: &Options) -> Result<()> {
    let repo = Repo::open()?;
    let fuzz_minutes = options.minutes / FUZZ_SHARE;
    let line = format!("{SIMULATOR} --search {}", options.minutes - fuzz_minutes);
    let seeds = Step::new("seeds", &line).run(repo.root());
    let fuzzed = if fuzz_minutes > 0 { fuzz::run_all_within(&repo, fuzz_minutes * 60) } else { Ok(()) };
    seeds.and(fuzzed)
}
