//! `cargo sim [--scenario NAME] [--seeds N] [--from S]`: runs seeds and reports their violations. `--quick` runs
//! the seeds that CI uses instead.
//!
//! Seeds run in parallel on all processors, and one in sixteen runs twice to check determinism. The exit code is 1 if
//! any seed fails. To reproduce a failure and print every line, use `--scenario NAME --seeds 1 --from SEED
//! --echo`. `--traces` prints a hash of each run, which is equal for two versions of the code that behave the same.
//! `--planted FAULT` plants a bug in all nodes. `--find-planted` checks that every bug in [`search::SEARCHES`] is
//! detected. Add `--skip-slow` to leave out those in [`search::SLOW`], or `--planted` to check only one.
//!
//! `--search MINUTES` runs new seeds of all scenarios, or only of `--scenario`, for that long ([`fresh`]).
//!
//! If a single seed of `operator`, `queues`, `tables` or `key-search` is run and fails, it is shrunk to a script,
//! unless `--echo` is given. `--script FILE` runs a script once for each seed. The seed then decides the timing.
//! With `--cover`, `operator` also fails if a setting, an API, a pair of features or a kind of event never occurred,
//! or if more than one record in ten was exempt from the checks.
//!
//! `--controller-cost PARTITIONS [--brokers N]` runs no scenario, and prints what such a cluster costs its controller.

mod fresh;

use std::io::Write;
use std::ops::Range;
use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use chronik_sim::cluster::Tally;
use chronik_sim::controller_cost::{self, Cost, PER_TOPIC, Size};
use chronik_sim::invariants::mirror::Case;
use chronik_sim::scenarios::{self, Outcome, Scenario};
use chronik_sim::world::quiet_halts;
use chronik_sim::{journal, search};
use chronik_types::marks::Mark;
use chronik_types::planted::{self, PlantedFault};

/// One seed in this many is run twice, to detect nondeterminism.
const TWICE: u64 = 16;
/// How many seeds `--quick` runs at most while it waits for a scenario's events.
const QUICK_SEEDS_MAX: u64 = 30;

/// Returns whether all the events that a scenario is meant to exercise have happened.
type Exercised = fn(&Tally) -> bool;

/// The scenarios by name, each with the least number of seeds that `--quick` runs, and the events that it waits for.
const SCENARIOS: &[(&str, Scenario, u64, Exercised)] = &[
    ("single-node", scenarios::single_node::run, 10, |sum| sum.crashes > 0 && sum.records > 100),
    ("cluster", scenarios::cluster::run, 14, |sum| with_failovers(sum, &[sum.topics, sum.records])),
    ("groups", scenarios::groups::run, 8, |sum| {
        with_failovers(sum, &[sum.generations, sum.commits, sum.refused])
    }),
    ("transactions", scenarios::transactions::run, 8, |sum| {
        with_failovers(sum, &[sum.transactions, sum.marks[Mark::ReleaseDuringJournalStep as usize]])
    }),
    ("share", scenarios::share::run, 6, |sum| !sum.shares.0.contains(&0)),
    ("full-disk", scenarios::full_disk::run, 4, |sum| with_failovers(sum, &[sum.disk_waits])),
    ("damage", scenarios::damage::run, 4, |sum| with_failovers(sum, &[sum.records])),
    ("long-full-disk", scenarios::long_full_disk::run, 1, |_| true),
    ("failover", scenarios::failover::run, 6, |_| true),
    ("leader-changes", scenarios::leader_changes::run, 2, |_| true),
    ("paused-controller", scenarios::leader_changes::pause_controller, 1, |_| true),
    ("distance", scenarios::distance::run, 2, |sum| {
        [Mark::RecordsSentAhead, Mark::StreamVoided, Mark::StreamWindowFull]
            .iter()
            .all(|it| sum.marks[*it as usize] > 0)
    }),
    ("gray-failure", scenarios::gray_failure::run, 1, |_| true),
    ("disk-moves", scenarios::disk_moves::run, 2, |sum| ![sum.moves, sum.crashes, sum.records].contains(&0)),
    ("lost-quorum", scenarios::lost_quorum::run, 3, |_| true),
    ("lost-writes", scenarios::lost_writes::run, 1, |_| true),
    ("flush-settings", scenarios::flush_settings::run, 1, |_| true),
    ("zones", scenarios::zones::run, 2, |_| true),
    ("absence", scenarios::absence::run, 1, |_| true),
    ("slow-copy", scenarios::slow_copy::run, 5, |sum| sum.marks[Mark::LogReplaced as usize] > 0),
    ("deletion", scenarios::deletion::run, 5, |_| true),
    ("slow-truncation", scenarios::races::new_epoch_during_truncation, 0, |_| true),
    ("slow-sync", scenarios::races::truncation_during_sync, 0, |_| true),
    ("stale-journal", scenarios::races::power_loss_after_truncation, 1, |_| true),
    ("lost-shrink", scenarios::races::unconfirmed_isr_shrink, 1, |_| true),
    ("late-failback", scenarios::races::failback_at_lagging_leader, 0, |_| true),
    ("late-request", scenarios::races::request_for_replaced_controller, 2, |_| true),
    ("balance", scenarios::balance::run, 11, |_| true),
    ("tiered", scenarios::tiered::run, 6, |_| true),
    ("restore", scenarios::tiered::restore::run, 1, |sum| sum.records > 100),
    ("undelete", scenarios::tiered::undelete::run, 2, |sum| sum.records > 100),
    ("wrong-clock", scenarios::wrong_clock::run, 2, |sum| sum.records > 0),
    ("topic-client", scenarios::topic_client::run, 1, |sum| sum.crashes > 1 && sum.records > 100),
    ("second-cluster", scenarios::second_cluster::run, 1, |sum| sum.transactions > 5 && sum.records > 20),
    ("mirror", scenarios::mirror::run, 4, |sum| {
        let cases = [Case::Forwarded, Case::Cutover, Case::Failover, Case::Recovery];
        cases.into_iter().all(|case| sum.mirroring.0[case as usize] > 0)
    }),
    ("operator", scenarios::operator::run, 24, |_| true),
    ("queues", scenarios::operator::run_queues, 4, |_| true),
    ("tables", scenarios::operator::run_tables, 4, |_| true),
    ("key-search", scenarios::operator::run_search, 4, |_| true),
];

/// Whether there were crashes and elections, and none of the `counts` is zero.
fn with_failovers(sum: &Tally, counts: &[u64]) -> bool {
    sum.crashes > 0 && sum.elections > 0 && !counts.contains(&0)
}

fn main() -> ExitCode {
    quiet_halts();
    journal::collect_log_lines();
    match run() {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::from(2)
        }
    }
}

struct Arguments {
    scenario: Option<String>,
    seeds: u64,
    from: u64,
    echo: bool,
    traces: bool,
    planted: Option<PlantedFault>,
    find_planted: bool,
    skip_slow: bool,
    controller_cost: Option<u64>,
    brokers: u64,
    script: Option<String>,
    cover: bool,
    quick: bool,
    search_minutes: Option<u64>,
}

impl Arguments {
    fn parse() -> Result<Arguments> {
        let mut options = Arguments {
            scenario: None,
            seeds: 20,
            from: 0,
            echo: false,
            traces: false,
            planted: None,
            find_planted: false,
            skip_slow: false,
            controller_cost: None,
            brokers: 100,
            script: None,
            cover: false,
            quick: false,
            search_minutes: None,
        };
        let mut arguments = std::env::args().skip(1);
        while let Some(argument) = arguments.next() {
            let mut value = || arguments.next().with_context(|| format!("{argument} needs a value"));
            let number =
                |text: String| text.parse().with_context(|| format!("{argument} {text}: not a number"));
            match argument.as_str() {
                "--scenario" => options.scenario = Some(value()?),
                "--seeds" => options.seeds = number(value()?)?,
                "--from" => options.from = number(value()?)?,
                "--planted" => options.planted = Some(fault_named(&value()?)?),
                "--find-planted" => options.find_planted = true,
                "--skip-slow" => options.skip_slow = true,
                "--controller-cost" => options.controller_cost = Some(number(value()?)?),
                "--brokers" => options.brokers = number(value()?)?,
                "--script" => options.script = Some(value()?),
                "--cover" => options.cover = true,
                "--quick" => options.quick = true,
                "--search" => options.search_minutes = Some(number(value()?)?),
                "--echo" => options.echo = true,
                "--traces" => options.traces = true,
                other => bail!(
                    "{other}: unknown; use --scenario NAME, --seeds N, --from SEED, --planted FAULT, \
                     --find-planted, --skip-slow, --script FILE, --cover, --quick, --search MINUTES, --traces \
                     and --echo, or --controller-cost PARTITIONS and --brokers N"
                ),
            }
        }
        Ok(options)
    }
}

fn fault_named(name: &str) -> Result<PlantedFault> {
    let named = |fault: &&PlantedFault| shown(**fault) == name;
    let found = PlantedFault::ALL.iter().find(named).copied();
    let all = || PlantedFault::ALL.iter().map(|fault| shown(*fault)).collect::<Vec<_>>().join(", ");
    found.with_context(|| format!("--planted {name}: unknown; there are {}", all()))
}

fn shown(fault: PlantedFault) -> String {
    format!("{fault:?}")
}

fn run() -> Result<bool> {
    let options = Arguments::parse()?;
    let plants = options.find_planted || options.planted.is_some();
    ensure!(
        cfg!(debug_assertions) || !plants,
        "release builds have no planted faults: run this without --release"
    );
    if options.find_planted {
        return Ok(find_planted(&options));
    }
    if let Some(partitions) = options.controller_cost {
        let brokers = options.brokers.try_into()?;
        let topics = usize::try_from(partitions)? / PER_TOPIC;
        return print_controller_cost(Size { brokers, topics, idle: Duration::from_mins(1) }).map(|()| true);
    }
    if let Some(path) = &options.script {
        return replay(path, &options);
    }
    let chosen = |name: &str| options.scenario.as_ref().is_none_or(|wanted| wanted == name);
    if !SCENARIOS.iter().any(|(name, ..)| chosen(name)) {
        let names = SCENARIOS.iter().map(|(name, ..)| *name).collect::<Vec<_>>().join(", ");
        bail!("--scenario {}: unknown; there are {names}", options.scenario.unwrap_or_default());
    }
    if options.quick {
        return Ok(run_quick(chosen, &options));
    }
    if let Some(minutes) = options.search_minutes {
        return fresh::search(chosen, Duration::from_mins(minutes), &options);
    }
    let mut all_passed = true;
    for (name, scenario, ..) in SCENARIOS.iter().filter(|(name, ..)| chosen(name)) {
        all_passed &= run_seeds(name, *scenario, &options)?;
    }
    Ok(all_passed)
}

/// Runs the first seeds of each chosen scenario. Returns true if all passed and every expected event happened.
///
/// Any change to the node changes what a seed does, so a fixed number of seeds would sometimes miss a rare event. Seeds
/// are therefore added until the events have happened, up to [`QUICK_SEEDS_MAX`].
fn run_quick(chosen: impl Fn(&str) -> bool, options: &Arguments) -> bool {
    // The last scenarios take longest, so they start first.
    let rows: Vec<_> = SCENARIOS.iter().copied().rev().filter(|(name, ..)| chosen(name)).collect();
    let failed = AtomicU64::new(0);
    in_parallel(0..rows.len() as u64, |at| {
        let (name, scenario, seeds_min, is_exercised) = rows[at as usize];
        let mut sum = Tally::default();
        let mut seed = 0;
        while seed < seeds_min || seed < QUICK_SEEDS_MAX && !is_exercised(&sum) {
            let (tally, passed) = run_seed(name, scenario, seed, options);
            failed.fetch_add(u64::from(!passed), Ordering::Relaxed);
            sum.add(&tally);
            seed += 1;
        }
        let _ = writeln!(std::io::stdout(), "{name}: {seed} seeds from 0: {sum}");
        if !is_exercised(&sum) {
            eprintln!("{name}: an event that the scenario exists for never happened");
            failed.fetch_add(1, Ordering::Relaxed);
        }
    });
    failed.into_inner() == 0
}

/// Runs a script of the random operator once for each seed. Returns true if no seed had a violation.
fn replay(path: &str, options: &Arguments) -> Result<bool> {
    let text = std::fs::read_to_string(path).with_context(|| format!("read {path}"))?;
    let failed = AtomicU64::new(0);
    in_parallel(options.from..options.from + options.seeds, |seed| {
        if let Some(violation) =
            planted::with(options.planted, || scenarios::operator::replay(&text, seed, options.echo))
                .violation
        {
            eprintln!("{path} seed {seed}: {violation}");
            failed.fetch_add(1, Ordering::Relaxed);
        }
    });
    let failed = failed.into_inner();
    writeln!(std::io::stdout(), "{path}: {} passed, {failed} failed", options.seeds - failed)?;
    Ok(failed == 0)
}

fn print_controller_cost(size: Size) -> Result<()> {
    let mut out = std::io::stdout();
    writeln!(
        out,
        "{} brokers, {} topics of {PER_TOPIC} partitions with 3 replicas\n",
        size.brokers, size.topics
    )?;
    writeln!(out, "| phase | simulated s | records | log, kB | requests | sent, kB | processor, ms |")?;
    writeln!(out, "|{}", " --- |".repeat(7))?;
    #[expect(
        clippy::disallowed_methods,
        reason = "the real time is reported, and the simulation never sees it"
    )]
    let began = Instant::now();
    controller_cost::measure(size, &|| began.elapsed(), &mut |cost| {
        let Cost { phase, lasted, records, log_bytes, requests, sent_bytes, processor } = cost;
        let seconds = lasted.as_secs_f64();
        let [log, sent] = [log_bytes, sent_bytes].map(|bytes| bytes / 1000);
        let millis = processor.as_millis();
        let _ =
            writeln!(out, "| {phase} | {seconds:.2} | {records} | {log} | {requests} | {sent} | {millis} |");
    })
}

/// Calls `work` with each number of the range, on as many threads as there are processors.
fn in_parallel(numbers: Range<u64>, work: impl Fn(u64) + Sync) {
    let next = AtomicU64::new(numbers.start);
    let taken = || std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(|| taken().take_while(|number| *number < numbers.end).for_each(&work));
        }
    });
}

/// Searches for each planted fault. Returns true if all are found.
fn find_planted(options: &Arguments) -> bool {
    let missed = AtomicU64::new(0);
    in_parallel(0..search::SEARCHES.len() as u64, |at| {
        let (fault, scenario, words) = search::SEARCHES[at as usize];
        if options.skip_slow && search::SLOW.contains(&fault)
            || options.planted.is_some_and(|only| only != fault)
        {
            return;
        }
        let _ = if let Some(seed) = search::first_seed(fault, scenario, words) {
            writeln!(std::io::stdout(), "{fault:?} is found by seed {seed}")
        } else {
            missed.fetch_add(1, Ordering::Relaxed);
            writeln!(std::io::stdout(), "{fault:?} is NOT found in {} seeds", search::SEEDS_MAX)
        };
    });
    missed.into_inner() == 0
}

/// Runs the seeds of a scenario. Returns true if no seed had a violation and `--cover` found nothing missing.
fn run_seeds(name: &str, scenario: Scenario, options: &Arguments) -> Result<bool> {
    let sum = Mutex::new((Tally::default(), Vec::new()));
    let count = options.seeds;
    in_parallel(options.from..options.from + count, |seed| {
        let (tally, passed) = run_seed(name, scenario, seed, options);
        let mut sum = sum.lock().expect("no thread panics while it adds up results");
        sum.0.add(&tally);
        sum.1.extend((!passed).then_some(seed));
    });
    let (tally, failed) = sum.into_inner().expect("all threads have ended");
    let missing = if options.cover { tally.operator.missing() } else { Vec::new() };
    let mut out = std::io::stdout().lock();
    writeln!(out, "{name}: {count} seeds from {}: {tally}", options.from)?;
    missing.iter().try_for_each(|what| writeln!(out, "{name}: never occurred: {what}"))?;
    writeln!(out, "{name}: {} passed, {} failed", count - failed.len() as u64, failed.len())?;
    match failed.first().zip(scenarios::operator::focus_of(name)) {
        Some((seed, focus)) if count == 1 && !options.echo => {
            let report = planted::with(options.planted, || scenarios::operator::shrink(*seed, focus));
            writeln!(out, "\n# seed {seed}: {}", report.violation.unwrap_or_default().replace('\n', " "))?;
            writeln!(out, "{}", report.script.join("\n"))?;
        }
        Some((seed, _)) if count > 1 => {
            writeln!(out, "{name}: `--from {seed} --seeds 1` prints the steps that matter")?;
        }
        _ => {}
    }
    Ok(failed.is_empty() && missing.is_empty())
}

fn run_seed(name: &str, scenario: Scenario, seed: u64, options: &Arguments) -> (Tally, bool) {
    let once = || {
        let run = || planted::with(options.planted, || scenarios::run(scenario, seed, options.echo));
        std::panic::catch_unwind(run).unwrap_or_else(|panic| broken(&panic))
    };
    let mut outcome = once();
    let lines = journal::take_lines();
    if let Some(again) = seed.is_multiple_of(TWICE).then(once).filter(|again| *again != outcome) {
        let [first, second] = [&outcome, &again].map(|it| format!("{:016x} with {}", it.trace, it.tally));
        let place = first_difference(&lines, &journal::take_lines());
        outcome.violations.push(format!("run twice, two different runs: {first}; and {second}; {place}"));
    }
    if !outcome.violations.is_empty() {
        eprintln!("{}", outcome.history.join("\n"));
        for violation in outcome.violations.iter().take(5) {
            eprintln!("{name} seed {seed}: {violation}");
        }
    }
    if options.traces {
        let _ = writeln!(std::io::stdout(), "{name} {seed} {:016x}", outcome.trace);
    }
    (outcome.tally, outcome.violations.is_empty())
}

/// Describes the first line at which the journals of two runs differ.
fn first_difference(first: &[String], second: &[String]) -> String {
    let Some(at) = (0..first.len().max(second.len())).find(|at| first.get(*at) != second.get(*at)) else {
        return "their journals are equal".to_owned();
    };
    let [one, other] = [first, second].map(|lines| lines.get(at).map_or("(the end)", String::as_str));
    let common = first[at.saturating_sub(5)..at].join("\n  ");
    format!("their journals part at line {}:\n  {common}\n< {one}\n> {other}", at + 1)
}

/// Turns a panic into a failed outcome. Either a node panicked, or a violation was found while a command was running.
fn broken(panic: &Box<dyn std::any::Any + Send>) -> Outcome {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    let text = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("a panic");
    let violations = vec![format!("the run breaks off: {text}")];
    Outcome { trace: 0, tally: Tally::default(), violations, history: journal::lines() }
}
