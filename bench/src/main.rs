//! `cargo xtask bench`: compares Chronik with other brokers on this machine, under the same load from a third-party
//! client, in one table.
//!
//! To keep the results meaningful, every peer is started repeatedly, in a rotating order. Memory is touched first,
//! because fresh pages are slow on virtual machines. A run waits for a quiet machine, and is repeated, up to a limit, if
//! other processes used too much of it. The broker's end offsets must match the client's count. The table shows medians
//! and ranges, never a best run.

#![allow(unreachable_pub, reason = "in a binary, `pub` means: for the other modules")]
#![expect(clippy::print_stdout, reason = "a report on the terminal is what this command is for")]

mod against;
mod chart;
mod client;
mod commits;
mod floor;
mod load;
mod peer;
mod prepare;
mod proc;
mod quiet;
mod raw;
mod report;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::{Parser, Subcommand, ValueEnum};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use load::{Loader, ROWS, Row, Run, Scale, Work};
use peer::{Peer, Running};
use prepare::Tools;
use report::{Idle, Report, Restart};

/// Compare Chronik with its peers under the same load, in one table
#[derive(Parser)]
#[command(name = "cargo xtask bench", bin_name = "cargo xtask bench")]
struct Arguments {
    #[command(flatten)]
    options: Options,
    #[command(subcommand)]
    part: Option<Part>,
}

/// What the benchmark starts as a process of its own.
#[derive(Subcommand)]
enum Part {
    #[command(hide = true)]
    Floor(floor::Options),
}

#[derive(clap::Args)]
pub struct Options {
    /// Minutes instead of an hour: one repetition, a tenth of the records
    #[arg(long)]
    quick: bool,
    /// Number of repetitions for each peer [default: 5, quick: 1, with --against: 21]
    #[arg(long)]
    repeat: Option<usize>,
    /// The brokers to compare [default: all; in a cluster all but the floors, which do not replicate]
    #[arg(long, value_delimiter = ',')]
    peers: Vec<Peer>,
    /// Three nodes instead of one, topics with a replica on each, min.insync.replicas=2, acks=all
    #[arg(long)]
    cluster: bool,
    /// Only rows whose name contains this; may be given several times
    #[arg(long)]
    rows: Vec<String>,
    /// Repeat a run in which other processes used more than this share of the machine
    #[arg(long, default_value_t = 10.0)]
    foreign_percent_max: f64,
    /// Folder for the peers' data [default: a folder in the temporary directory]
    #[arg(long)]
    directory: Option<PathBuf>,
    #[arg(long, value_enum, default_value_t = Output::Text)]
    output: Output,
    /// Draw how latency grows with the number of partitions into this SVG file
    #[arg(long)]
    chart: Option<PathBuf>,
    /// Compare with this other build of Chronik instead of the peers, in pairs of runs
    #[arg(long, value_name = "BINARY", conflicts_with_all = ["peers", "output", "chart", "foreign_percent_max"])]
    against: Option<PathBuf>,
}

impl Options {
    fn nodes(&self) -> usize {
        if self.cluster { 3 } else { 1 }
    }

    fn scale(&self) -> Scale {
        if self.quick {
            Scale { divide: 10, seconds: 3, disk_wait_max: Duration::ZERO }
        } else {
            Scale { divide: 1, seconds: 10, disk_wait_max: Duration::from_secs(20) }
        }
    }

    fn rows(&self) -> impl Iterator<Item = &'static Row> {
        let is_named = |row: &&Row| {
            self.rows.is_empty() && row.name != load::FILL
                || self.rows.iter().any(|part| row.name.contains(part.as_str()))
        };
        ROWS.iter().filter(is_named).filter(|row| !self.cluster || row.is_for_clusters())
    }

    fn peers(&self) -> Vec<Peer> {
        let chosen = if self.peers.is_empty() { Peer::value_variants() } else { &self.peers };
        chosen.iter().copied().filter(|peer| !self.cluster || !peer.is_floor()).collect()
    }
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Output {
    Text,
    Json,
}

/// How many attempts a noisy run gets before the least noisy one is kept and marked.
const TRIES: usize = 3;
const TOUCH_MIB: usize = 4096;

fn main() -> Result<()> {
    let arguments = Arguments::parse();
    match arguments.part {
        Some(Part::Floor(options)) => floor::run(options),
        None => run(&arguments.options),
    }
}

fn run(options: &Options) -> Result<()> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().context("the workspace's folder")?;
    let peers = options.peers();
    let tools = prepare::tools(root)?;
    let home = options
        .directory
        .clone()
        .unwrap_or_else(|| std::env::temp_dir().join(format!("chronik-bench-{}", std::process::id())));
    fs::create_dir_all(&home)?;
    // A thousand connections exceed the usual soft limit, here and in the floor broker.
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })?;
    touch_memory(if options.quick { TOUCH_MIB / 4 } else { TOUCH_MIB });
    if let Some(other) = &options.against {
        println!("{}\n\n{}", machine(), against::compare(options, &tools, other, &home)?);
        return if options.directory.is_none() { Ok(fs::remove_dir_all(&home)?) } else { Ok(()) };
    }
    let mut report = Report { machine: machine(), nodes: options.nodes(), ..Report::default() };
    for repetition in 0..options.repeat.unwrap_or(if options.quick { 1 } else { 5 }) {
        let mut turn = peers.clone();
        turn.rotate_left(repetition % peers.len().max(1));
        for peer in turn {
            progress(&format!("repetition {}: {}", repetition + 1, peer.name()));
            if let Err(error) = one_turn(options, &tools, &home, peer, repetition, &mut report) {
                report.failures.push(format!("{}: {error:#}", peer.name()));
                progress(&format!("FAILED {}: {error:#}", peer.name()));
            }
        }
    }
    if options.directory.is_none() && report.failures.is_empty() {
        fs::remove_dir_all(&home)?;
    }
    if let Some(file) = &options.chart {
        chart::draw(&report, &peers, file).with_context(|| format!("draw {}", file.display()))?;
    }
    match options.output {
        Output::Text => println!("{}", report.text(&peers)),
        Output::Json => println!("{}", serde_json::to_string_pretty(&report)?),
    }
    ensure!(
        report.failures.is_empty(),
        "{} rows or peers failed; their logs are in {}",
        report.failures.len(),
        home.display()
    );
    Ok(())
}

/// Starts the broker, measures it while it is idle, warms it up, and runs the chosen rows on it. Then times a restart
/// after `kill -9`, unless it is a floor broker.
fn one_turn(
    options: &Options,
    tools: &Tools,
    home: &Path,
    peer: Peer,
    repetition: usize,
    report: &mut Report,
) -> Result<()> {
    wait_for_quiet(options);
    let mut broker = peer::start(peer, tools, home, options.nodes())?;
    report.idle.push(idle(&broker, options.quick));
    let scale = options.scale();
    let mut loader = Loader::new(tools, home, Scale { divide: 10, disk_wait_max: Duration::ZERO, ..scale });
    // Warm up with a tenth of a produce row that is not measured: a JIT compiler needs work before it reaches full
    // speed.
    loader.run(&broker, &ROWS[1], repetition).context("warm up")?;
    for row in options.rows().filter(|row| matches!(row.work, Work::Read | Work::Crowd { .. })) {
        loader.run(&broker, row, repetition).context("warm up")?;
    }
    loader.scale = scale;
    for row in options.rows() {
        match quiet_run(options, &mut loader, &broker, row, repetition) {
            Ok(run) => {
                progress(&format!("  {}: {}", row.name, brief(&run)));
                report.runs.push(run);
            }
            Err(error) if error.is::<load::NoGroups>() => {
                report.notes.push(format!("left out: {error:#}"));
            }
            Err(error) => {
                progress(&format!("  FAILED {error:#}"));
                report.failures.push(format!("{error:#}"));
            }
        }
    }
    // The floor broker has no recovery, so there is no restart to measure.
    if !peer.is_floor() {
        let gb = broker.gb_on_disk()?;
        let partitions = loader.partitions;
        let ms = broker.restart(tools, home).context("start after kill -9")?.as_secs_f64() * 1e3;
        progress(&format!(
            "  after kill -9, with {gb:.1} GB in {partitions} partitions: {ms:.0} ms to the first ack"
        ));
        report.restarts.push(Restart { peer, gb, partitions, to_first_ack_ms: ms });
    }
    Ok(())
}

fn quiet_run(
    options: &Options,
    loader: &mut Loader,
    broker: &Running,
    row: &Row,
    repetition: usize,
) -> Result<Run> {
    let mut tries = Vec::new();
    for _ in 0..TRIES {
        wait_for_quiet(options);
        let before = loader.last.clone();
        let run = loader.run(broker, row, repetition)?;
        if run.foreign_percent <= options.foreign_percent_max {
            return Ok(run);
        }
        if matches!(row.work, Work::Consume { .. }) {
            loader.last = before;
        }
        progress(&format!(
            "  {}: noisy, {:.0} % of the machine went to others",
            row.name, run.foreign_percent
        ));
        tries.push(run);
    }
    tries.sort_by(|a, b| a.foreign_percent.total_cmp(&b.foreign_percent));
    let mut least = tries.into_iter().next().context("no run")?;
    least.noisy = true;
    Ok(least)
}

/// Waits until other processes are quiet, up to a timeout. Each run also measures its own noise.
fn wait_for_quiet(options: &Options) {
    quiet::processors(options.foreign_percent_max, Duration::from_secs(if options.quick { 5 } else { 30 }));
}

fn idle(broker: &Running, quick: bool) -> Idle {
    let (settle_max, watch) = if quick { (2, 2) } else { (10, 10) };
    settle(broker, Duration::from_secs(settle_max));
    let before = broker.cpu_seconds();
    // This sleep is the interval over which the idle cost is measured.
    std::thread::sleep(Duration::from_secs(watch));
    let used = broker.cpu_seconds() - before;
    Idle {
        peer: broker.peer,
        to_api_versions_ms: broker.to_api_versions.as_secs_f64() * 1e3,
        to_first_ack_ms: broker.to_first_ack.as_secs_f64() * 1e3,
        idle_rss_mib: broker.memory_mib("VmRSS"),
        idle_cpu_percent: 100.0 * used / watch as f64,
    }
}

/// Waits until startup work (JIT compilation, page faults) has finished, that is, until the broker uses at most one
/// clock tick of CPU in a quarter of a second. A broker that never becomes idle is measured anyway.
fn settle(broker: &Running, longest: Duration) {
    let begin = Instant::now();
    while begin.elapsed() < longest {
        let before = broker.cpu_seconds();
        std::thread::sleep(Duration::from_millis(250));
        if broker.cpu_seconds() - before < 0.015 {
            return;
        }
    }
}

/// Touches `mib` MiB so that the hypervisor backs them now, and no peer pays for first-touch page faults.
fn touch_memory(mib: usize) {
    progress(&format!("touching {mib} MiB of memory"));
    let mut block = vec![0_u8; mib << 20];
    for byte in block.iter_mut().step_by(4096) {
        *byte = 1;
    }
    std::hint::black_box(&block);
}

fn machine() -> String {
    let cpu = fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let model = cpu
        .lines()
        .find_map(|l| l.strip_prefix("model name"))
        .map_or("unknown CPU", |l| l.trim_start_matches([' ', '\t', ':']));
    let memory = fs::read_to_string("/proc/meminfo").unwrap_or_default();
    let kib: u64 = memory.split_whitespace().nth(1).and_then(|x| x.parse().ok()).unwrap_or(0);
    let cores = std::thread::available_parallelism().map_or(0, std::num::NonZero::get);
    format!("{cores} cores of {model}, {} GiB of memory", kib >> 20)
}

fn brief(run: &Run) -> String {
    let speed = format!(
        "{:.0} MB/s, {:.2} CPU s/GB, {:.1} CPU us/record",
        run.mb_per_s, run.broker_cpu_s_per_gb, run.broker_cpu_us_per_record
    );
    match run.p50.zip(run.p99) {
        Some((p50, p99)) => format!("p50 {p50:.0} us, p99 {p99:.0} us, {speed}"),
        None => speed,
    }
}

fn progress(text: &str) {
    eprintln!("{text}");
}
