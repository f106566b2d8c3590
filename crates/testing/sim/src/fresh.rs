//! `--search MINUTES`: runs seeds that no earlier run has tried, for a given time.
//!
//! Each scenario gets a share of the time, not a number of seeds. Most of the time goes to the core: the log, the
//! quorum, replication and the coordinators. A failing seed does not end the search.
//!
//! Each seed runs in a process of its own. The parts of a node refer to each other, so a run never frees its megabytes.

use std::io::Write;
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::time::{Duration, Instant, UNIX_EPOCH};

use anyhow::Result;

use crate::{Arguments, SCENARIOS, in_parallel};

/// The weights by which the search time is divided. A scenario that is not listed has weight 1.
const WEIGHTS: [(&str, u32); 9] = [
    ("cluster", 30),
    ("transactions", 15),
    ("groups", 12),
    ("distance", 8),
    ("single-node", 6),
    ("lost-writes", 3),
    ("full-disk", 3),
    ("disk-moves", 3),
    ("operator", 5),
];

/// One scenario's part of the search.
struct Share {
    name: &'static str,
    weight: u32,
    spent: Duration,
    begun: u64,
    failed: Vec<u64>,
}

/// Searches the chosen scenarios for `duration`; true if no seed had a violation.
#[expect(clippy::disallowed_methods, reason = "the clock chooses and counts the seeds, and no seed sees it")]
pub(crate) fn search(chosen: impl Fn(&str) -> bool, duration: Duration, options: &Arguments) -> Result<bool> {
    // Derive the first seed from the clock. No scenario runs a thousand seeds a second, so a later search never repeats
    // a seed.
    let first = if options.from > 0 { options.from } else { UNIX_EPOCH.elapsed()?.as_secs() * 1000 };
    writeln!(std::io::stdout(), "searching from seed {first}")?;
    let shares = SCENARIOS.iter().filter(|(name, ..)| chosen(name)).map(|&(name, ..)| {
        let weight = WEIGHTS.iter().find(|(heavy, _)| *heavy == name).map_or(1, |(_, weight)| *weight);
        Share { name, weight, spent: Duration::ZERO, begun: 0, failed: Vec::new() }
    });
    let shares = Mutex::new(shares.collect::<Vec<_>>());
    let lock = || shares.lock().expect("no thread panics while it adds up results");
    let end = Instant::now() + duration;
    in_parallel(0..std::thread::available_parallelism().map_or(1, usize::from) as u64, |_| {
        while Instant::now() < end {
            let (at, name, seed) = {
                let mut shares = lock();
                let behind =
                    shares.iter_mut().enumerate().min_by_key(|(_, share)| share.spent / share.weight);
                let (at, share) = behind.expect("a scenario is chosen");
                share.begun += 1;
                (at, share.name, first + share.begun - 1)
            };
            let began = Instant::now();
            let passed = run_apart(name, seed, options).expect("this program can start itself");
            let share = &mut lock()[at];
            share.spent += began.elapsed();
            share.failed.extend((!passed).then_some(seed));
        }
    });
    report(&lock())
}

/// Runs a seed in a new process, and returns whether it has passed. Its output is shown only if it has not.
fn run_apart(name: &str, seed: u64, options: &Arguments) -> Result<bool> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["--scenario", name, "--seeds", "1", "--from", &seed.to_string()]);
    command.args(options.planted.iter().flat_map(|fault| ["--planted".to_owned(), format!("{fault:?}")]));
    command.args(options.echo.then_some("--echo")).args(options.traces.then_some("--traces"));
    let ended = command.stderr(Stdio::inherit()).output()?;
    if !ended.status.success() || options.traces {
        std::io::stdout().write_all(&ended.stdout)?;
    }
    Ok(ended.status.success())
}

fn report(shares: &[Share]) -> Result<bool> {
    let mut out = std::io::stdout().lock();
    writeln!(out, "scenario          seeds failed seconds")?;
    for Share { name, spent, begun, failed, .. } in shares {
        writeln!(out, "{name:<16} {begun:>6} {:>6} {:>7}", failed.len(), spent.as_secs())?;
    }
    for Share { name, failed, .. } in shares {
        failed
            .iter()
            .try_for_each(|seed| writeln!(out, "cargo sim --scenario {name} --seeds 1 --from {seed}"))?;
    }
    Ok(shares.iter().all(|share| share.failed.is_empty()))
}
