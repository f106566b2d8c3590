//! What `/proc` reports about a process and the machine: CPU time, resident memory, and other load.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// Linux reports CPU times to user space in hundredths of a second on every architecture.
const TICKS_PER_SECOND: f64 = 100.0;
/// `PF_KTHREAD` among the flags of a process.
const KERNEL_THREAD: u64 = 0x0020_0000;

/// CPU seconds (user and system, all threads) that a process has used; 0 when it is gone.
pub fn cpu_seconds(pid: u32) -> f64 {
    stat_fields(Path::new(&format!("/proc/{pid}/stat")))
        .map_or(0.0, |f| (field(&f, 14) + field(&f, 15)) / TICKS_PER_SECOND)
}

/// CPU seconds of our own children that have ended and been waited for.
pub fn children_cpu_seconds() -> f64 {
    stat_fields(Path::new("/proc/self/stat"))
        .map_or(0.0, |f| (field(&f, 16) + field(&f, 17)) / TICKS_PER_SECOND)
}

/// Returns the CPU seconds that unrelated processes have used since boot. Excludes this process, its children, and
/// kernel threads, because kernel threads write back what a broker has left in the page cache.
pub fn others_cpu_seconds() -> f64 {
    let processes = fs::read_dir("/proc").into_iter().flatten().flatten();
    let ticks: f64 = processes
        .filter_map(|entry| stat_fields(&entry.path().join("stat")))
        .filter(|f| field(f, 4) as u32 == std::process::id() || field(f, 9) as u64 & KERNEL_THREAD != 0)
        .map(|f| field(&f, 14) + field(&f, 15))
        .sum();
    machine_busy_seconds() - own_cpu_seconds() - children_cpu_seconds() - ticks / TICKS_PER_SECOND
}

/// Bytes that anybody has written to the block device of `folder`, or `None` if it is not on one.
pub fn device_bytes_written(folder: &Path) -> Option<u64> {
    let device = fs::metadata(folder).ok()?.dev();
    let path = format!("/sys/dev/block/{}:{}/stat", rustix::fs::major(device), rustix::fs::minor(device));
    let sectors: u64 = fs::read_to_string(path).ok()?.split_whitespace().nth(6)?.parse().ok()?;
    Some(sectors * 512)
}

/// Our own CPU seconds, without children.
fn own_cpu_seconds() -> f64 {
    cpu_seconds(std::process::id())
}

/// CPU seconds that the whole machine has spent on anything but idling, since boot.
pub fn machine_busy_seconds() -> f64 {
    let text = fs::read_to_string("/proc/stat").unwrap_or_default();
    let first: Vec<f64> = text
        .lines()
        .next()
        .unwrap_or_default()
        .split_whitespace()
        .skip(1)
        .filter_map(|x| x.parse().ok())
        .collect();
    let idle = first.get(3).unwrap_or(&0.0) + first.get(4).unwrap_or(&0.0);
    (first.iter().take(8).sum::<f64>() - idle) / TICKS_PER_SECOND
}

/// Resident memory now (`VmRSS`) or at its peak (`VmHWM`), in MiB.
pub fn memory_mib(pid: u32, key: &str) -> f64 {
    let text = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let line = text.lines().find(|l| l.strip_prefix(key).is_some_and(|rest| rest.starts_with(':')));
    line.and_then(|l| l.split_whitespace().nth(1)).and_then(|kib| kib.parse::<f64>().ok()).unwrap_or(0.0)
        / 1024.0
}

/// Resets the process's peak memory to its current value.
pub fn reset_memory_peak(pid: u32) {
    // This fails on kernels without the file. The peak then covers the process's whole lifetime, which is still an
    // upper bound.
    let _ = fs::write(format!("/proc/{pid}/clear_refs"), "5");
}

/// Splits a `stat` file into its fields, to be numbered from 1 as in proc(5). The name in parentheses may contain
/// spaces.
fn stat_fields(path: &Path) -> Option<Vec<String>> {
    let text = fs::read_to_string(PathBuf::from(path)).ok()?;
    let (head, tail) = text.rsplit_once(')')?;
    let mut fields = vec![head.to_owned(), String::new()];
    fields.extend(tail.split_whitespace().map(str::to_owned));
    Some(fields)
}

fn field(fields: &[String], number: usize) -> f64 {
    fields.get(number - 1).and_then(|x| x.parse().ok()).unwrap_or(0.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn our_own_figures_are_plausible() {
        let before = own_cpu_seconds();
        let mut sum = 0_u64;
        while own_cpu_seconds() < before + 0.02 {
            sum = std::hint::black_box(sum.wrapping_add(1));
        }
        assert!(memory_mib(std::process::id(), "VmRSS") > 0.5);
        assert!(machine_busy_seconds() > 0.0);
    }
}
