//! Runs jobs in parallel, as many as the processors have spare time for.
//!
//! Some suites wait nearly all the time, and others keep several JVMs busy, so no fixed number fits. As with `make -l`,
//! jobs beyond one per core start only while the machine has spare CPU time.

use std::thread::{self, ScopedJoinHandle};
use std::time::Duration;

use anyhow::{Context, Result};

const JOBS_PER_CORE_MAX: usize = 4;
/// Once there is a job per core, another starts only if at least `1 / SPARE_SHARE` of the CPU time was spare.
const SPARE_SHARE: u64 = 3;
/// How many seconds the load is sampled for. A job that has just started needs a few seconds to show its load.
const WATCH_SECONDS: u32 = 4;

/// Calls `run` for each job on a thread, starting them in order. Returns the first error once all have ended.
pub fn side_by_side<J: Send>(
    jobs: impl Iterator<Item = J>,
    run: &(impl Fn(J) -> Result<()> + Sync),
) -> Result<()> {
    let cores = thread::available_parallelism()?.get();
    thread::scope(|scope| {
        let mut begun: Vec<ScopedJoinHandle<'_, Result<()>>> = Vec::new();
        for job in jobs {
            wait_for_room(cores, || begun.iter().filter(|job| !job.is_finished()).count())?;
            begun.push(scope.spawn(move || run(job)));
        }
        begun.into_iter().try_for_each(|job| job.join().expect("a job does not panic"))
    })
}

fn wait_for_room(cores: usize, running: impl Fn() -> usize) -> Result<()> {
    let read = || ticks(&std::fs::read_to_string("/proc/stat")?).context("parse /proc/stat");
    loop {
        let (spare_before, all_before) = read()?;
        for _ in 0..WATCH_SECONDS {
            if running() < cores {
                return Ok(());
            }
            thread::sleep(Duration::from_secs(1));
        }
        let (spare, all) = read()?;
        let has_time = spare.saturating_sub(spare_before) * SPARE_SHARE >= all.saturating_sub(all_before);
        if has_time && running() < cores * JOBS_PER_CORE_MAX {
            return Ok(());
        }
    }
}

/// Returns the spare time and the total time of all processors. Time spent on niced processes counts as spare.
fn ticks(stat: &str) -> Option<(u64, u64)> {
    let numbers: Vec<u64> =
        stat.split_whitespace().skip(1).take(8).map_while(|word| word.parse().ok()).collect();
    let [_user, nice, _system, idle, ..] = numbers[..] else { return None };
    Some((nice + idle, numbers.iter().sum()))
}

#[cfg(test)]
mod tests {
    #[test]
    fn waiting_for_the_disk_is_no_spare_time() {
        assert_eq!(super::ticks("cpu  1 2 4 8 16 32 64 128 1 0\ncpu0 1"), Some((10, 255)));
    }
}
