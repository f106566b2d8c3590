//! Process metrics, under the standard names of Prometheus' client libraries. Values that `/proc` does not provide are
//! omitted.

use std::fs;

use chronik_runtime::metrics::Family;
use rustix::process::{Resource, getrlimit};

/// The unit of times in `/proc` (`USER_HZ`).
const TICKS_PER_SECOND: f64 = 100.0;

/// Renders the process metrics in OpenMetrics format.
pub(crate) fn lines() -> String {
    let read = |path| fs::read_to_string(path).unwrap_or_default();
    let status = read("/proc/self/status");
    let machine = read("/proc/stat");
    let stat = read("/proc/self/stat");
    // Fields are numbered as in proc_pid_stat(5). Skip past the second one, a name in parentheses that may contain
    // anything.
    let field = |number: usize| stat.rsplit(") ").next()?.split(' ').nth(number - 3)?.parse::<f64>().ok();
    let cpu = field(14).zip(field(15)).map(|(user, system)| (user + system) / TICKS_PER_SECOND);
    let start = after(&machine, "btime").zip(field(22)).map(|(boot, ticks)| boot + ticks / TICKS_PER_SECOND);
    let open = fs::read_dir("/proc/self/fd").ok().map(|entries| entries.count() as f64);
    let limit = getrlimit(Resource::Nofile).current.map(|limit| limit as f64);
    let resident = after(&status, "VmRSS:").map(|kib| kib * 1024.0);
    let mut page = String::new();
    for (name, help, value) in [
        ("process_cpu_seconds_total", "Processor time used", cpu),
        ("process_start_time_seconds", "When the process started, since 1970", start),
        ("process_resident_memory_bytes", "Memory in use, without the page cache", resident),
        ("process_open_fds", "Open files and connections", open),
        ("process_max_fds", "Limit of open files and connections", limit),
        ("process_threads", "Threads", field(20)),
    ] {
        let Some(value) = value else { continue };
        Family::new(&mut page, name, help).sample(&[], &value);
    }
    let mut build = Family::new(&mut page, "chronik_build_info", "The version of Chronik");
    build.sample(&[("version", &env!("CARGO_PKG_VERSION"))], &1);
    page
}

/// Returns the number that follows `name` at the start of a line.
fn after(text: &str, name: &str) -> Option<f64> {
    text.lines().find_map(|line| line.strip_prefix(name))?.split_whitespace().next()?.parse().ok()
}
