//! Waits until the machine has finished the background work that earlier runs caused.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::proc;

/// The disk is quiet once no sync has taken longer than `STALL` for `QUIET_FOR`. Linux reports freed memory to the
/// hypervisor every two seconds, so `QUIET_FOR` must be longer than that.
const STALL: Duration = Duration::from_millis(15);
const QUIET_FOR: Duration = Duration::from_millis(2500);
/// The interval over which the processors' load is sampled.
const SAMPLE: Duration = Duration::from_millis(200);
/// The share of the processors that the brokers under test may use while they are idle.
const IDLE_PEERS_PERCENT: f64 = 15.0;
/// The timeout of [`until`].
const WAIT_MAX: Duration = Duration::from_mins(3);

/// Waits until `holds` returns true. `what` names the condition in the error after a timeout.
pub fn until(what: &str, mut holds: impl FnMut() -> Result<bool>) -> Result<()> {
    let begin = Instant::now();
    while !holds()? {
        ensure!(begin.elapsed() < WAIT_MAX, "waited for {WAIT_MAX:?} in vain until {what}");
        // Sleep between polls so as not to take a processor from the broker or the client.
        std::thread::sleep(Duration::from_millis(20));
    }
    Ok(())
}

/// Waits up to `longest` until total CPU use is below `percent_max` plus the allowance for idle brokers.
pub fn processors(percent_max: f64, longest: Duration) {
    let begin = Instant::now();
    let cores = std::thread::available_parallelism().map_or(1.0, |n| n.get() as f64);
    while begin.elapsed() < longest {
        let busy = proc::machine_busy_seconds();
        std::thread::sleep(SAMPLE);
        if proc::machine_busy_seconds() - busy
            < SAMPLE.as_secs_f64() * cores * (percent_max + IDLE_PEERS_PERCENT) / 100.0
        {
            return;
        }
    }
}

/// Syncs the file system of `folder`, and waits up to `longest` until its disk no longer stalls.
///
/// A virtual disk may stall while the hypervisor takes back memory, which it does for seconds after a broker has ended
/// or a log has left the page cache. One such stall would determine the 99th percentile of the next run.
pub fn disk(folder: &Path, longest: Duration) -> io::Result<()> {
    let file = File::create(folder.join("probe"))?;
    rustix::fs::syncfs(&file)?;
    let begin = Instant::now();
    let mut last_stall = begin;
    while last_stall.elapsed() < QUIET_FOR && begin.elapsed() < longest {
        let probed = Instant::now();
        file.write_all_at(&[1; 4096], 0)?;
        file.sync_data()?;
        if probed.elapsed() > STALL {
            last_stall = Instant::now();
        }
        // This sleep is the sampling interval.
        std::thread::sleep(Duration::from_millis(2));
    }
    Ok(())
}
