//! The benchmark's workloads ("rows"): the arguments for librdkafka's `rdkafka_performance`, and the parsing of its
//! output.
//!
//! A run that produces counts only if the client reports every record as delivered and the broker's end offsets agree.
//! The load comes from one process; the broker's CPU and memory use come from `/proc`.

use std::fs::{self, File};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde::Serialize;

use super::client::FIND_COORDINATOR;
use super::commits;
use super::peer::{Peer, Running};
use super::prepare::Tools;
use super::{proc, quiet, raw};

/// A row's workload. Counts are for a full run; `--quick` sends a tenth.
#[derive(Clone, Copy, Debug)]
pub enum Work {
    Produce {
        size: u64,
        count: u64,
        acks: i8,
        partitions: i32,
        options: &'static [&'static str],
    },
    /// Consumes the topic of the most recent `Produce` row.
    Consume {
        size: u64,
    },
    /// Produces at a fixed rate, and measures the latency from produce to ack.
    Latency {
        size: u64,
        rate: u64,
        acks: i8,
        partitions: i32,
    },
    /// Produces at a fixed rate, and measures the latency from produce to a waiting consumer.
    EndToEnd {
        size: u64,
        rate: u64,
    },
    /// Commits single offsets as fast as possible for a fixed time.
    Commit {
        groups: usize,
    },
    /// Measures the latency of one request that writes a record to each partition of a new topic.
    FirstWrites {
        partitions: i32,
    },
    /// Writes so many prebuilt requests of 1 MB.
    Flood {
        partitions: i32,
        requests: u64,
    },
    /// Reads batches of 1 MB that were just written.
    Read,
    /// Reads batches of 1 MB that are not in the page cache. The latencies are those of a producer beside the reader.
    ColdRead,
    /// So many producers send one small record in each request.
    Crowd {
        producers: usize,
    },
}

pub struct Row {
    pub name: &'static str,
    pub work: Work,
}

impl Row {
    /// Returns whether the row is run on clusters. The acks=1, offset commit, first-write and raw rows are not.
    pub fn is_for_clusters(&self) -> bool {
        matches!(
            self.work,
            Work::Produce { acks: -1, .. }
                | Work::Consume { .. }
                | Work::Latency { acks: -1, .. }
                | Work::EndToEnd { .. }
        )
    }
}

const fn produce(
    name: &'static str,
    size: u64,
    acks: i8,
    partitions: i32,
    options: &'static [&'static str],
) -> Row {
    let count = if size < 1000 { 3_000_000 } else { 1_000_000 };
    Row { name, work: Work::Produce { size, count, acks, partitions, options } }
}

const fn latency(name: &'static str, rate: u64, acks: i8, partitions: i32) -> Row {
    Row { name, work: Work::Latency { size: 1024, rate, acks, partitions } }
}

/// The row that fills the disk for the restart after `kill -9`, which ends each peer's turn. It runs only when named
/// with `--rows`.
pub const FILL: &str = "fill 10 GB into a thousand logs";

/// The size of the partition that the raw rows read, in batches of 1 MB.
const BACKLOG_BATCHES: u64 = 1500;
const CROWD_PARTITIONS: i32 = 100;

pub static ROWS: [Row; 24] = [
    produce("produce 100 B acks=1", 100, 1, 1, &[]),
    produce("produce 1 KiB acks=all", 1024, -1, 1, &[]),
    Row { name: "consume 1 KiB", work: Work::Consume { size: 1024 } },
    produce("produce 1 KiB acks=all, 64 KiB batches", 1024, -1, 1, &["-X", "batch.size=65536"]),
    produce("produce 1 KiB idempotent", 1024, -1, 1, &["-X", "enable.idempotence=true"]),
    produce("produce 1 KiB acks=all, lz4", 1024, -1, 1, &["-z", "lz4"]),
    produce("produce 1 KiB acks=all, 6 partitions", 1024, -1, 6, &[]),
    produce("produce 1 KiB acks=all, 100 partitions", 1024, -1, 100, &[]),
    produce("produce 1 KiB acks=all, 1000 partitions", 1024, -1, 1000, &[]),
    latency("latency 1 KiB acks=1, 1000/s", 1000, 1, 1),
    latency("latency 1 KiB acks=all, 1000/s", 1000, -1, 1),
    latency("latency 1 KiB acks=all, 5000/s", 5000, -1, 1),
    latency("latency 1 KiB acks=all, 5000/s, 10 partitions", 5000, -1, 10),
    latency("latency 1 KiB acks=all, 5000/s, 100 partitions", 5000, -1, 100),
    latency("latency 1 KiB acks=all, 5000/s, 1000 partitions", 5000, -1, 1000),
    Row { name: "produce to consume 1 KiB, 1000/s", work: Work::EndToEnd { size: 1024, rate: 1000 } },
    Row { name: "commit an offset, 1000 groups", work: Work::Commit { groups: 1000 } },
    Row { name: "first write to 300 partitions at once", work: Work::FirstWrites { partitions: 300 } },
    Row { name: "raw: write 1 MB batches", work: Work::Flood { partitions: 1, requests: BACKLOG_BATCHES } },
    Row {
        name: "raw: write 16 KB batches to 100 partitions",
        work: Work::Flood { partitions: 100, requests: 1000 },
    },
    Row { name: "raw: read what was just written", work: Work::Read },
    Row { name: "raw: read what is not cached, beside 1000/s", work: Work::ColdRead },
    Row { name: "raw: 1000 producers of one record a request", work: Work::Crowd { producers: 1000 } },
    Row {
        name: FILL,
        work: Work::Produce { size: 1024, count: 10_000_000, acks: -1, partitions: 1000, options: &[] },
    },
];

/// One run of one row on one peer. Latencies are microseconds.
#[derive(Clone, Debug, Serialize)]
pub struct Run {
    pub peer: Peer,
    pub row: &'static str,
    pub repetition: usize,
    pub mb_per_s: f64,
    pub records_per_s: f64,
    pub p50: Option<f64>,
    pub p99: Option<f64>,
    pub p999: Option<f64>,
    pub broker_cpu_s_per_gb: f64,
    pub broker_cpu_us_per_record: f64,
    pub client_cpu_s_per_gb: f64,
    pub peak_rss_mib: f64,
    /// CPU that neither the broker nor the client used, in percent of the machine.
    pub foreign_percent: f64,
    /// Whether other processes exceeded their allowed share of the machine on every attempt.
    pub noisy: bool,
}

/// The size of a run: the divisor for record counts, and the duration of fixed-rate rows.
#[derive(Clone, Copy)]
pub struct Scale {
    pub divide: u64,
    pub seconds: u64,
    /// How long a run waits for a quiet disk.
    pub disk_wait_max: Duration,
}

/// The timeout for one client process.
const RUN_MAX: Duration = Duration::from_mins(3);
/// The timeout for a broker to become ready to coordinate groups.
const READY_MAX: Duration = Duration::from_mins(1);
/// How long after the last acknowledgement the end offsets may take to include it.
const VISIBLE_MAX: Duration = Duration::from_secs(5);
/// Client buffer settings. They also restore librdkafka's default `linger.ms`: the tool sets it to 1,000, and would
/// spend its last second waiting.
const BUFFER: [&str; 6] = [
    "-X",
    "queue.buffering.max.messages=500000",
    "-X",
    "queue.buffering.max.kbytes=1048576",
    "-X",
    "linger.ms=5",
];

pub struct Loader<'a> {
    pub tools: &'a Tools,
    pub folder: &'a Path,
    pub scale: Scale,
    /// The topic of the last produce row, and its record count.
    pub last: Option<(String, u64)>,
    pub topics: usize,
    /// The total number of partitions in the topics created so far.
    pub partitions: i32,
}

/// Marks a row as skipped because the peer has no consumer groups. That includes lz4 rows, since librdkafka assumes
/// that such a broker is too old for lz4.
#[derive(Debug, thiserror::Error)]
#[error("the broker announces no consumer groups")]
pub struct NoGroups;

/// The client's results, with times as the client measured them.
struct Report {
    records: u64,
    milliseconds: f64,
    latencies: Vec<f64>,
}

impl<'a> Loader<'a> {
    pub fn new(tools: &'a Tools, folder: &'a Path, scale: Scale) -> Self {
        Loader { tools, folder, scale, last: None, topics: 0, partitions: 0 }
    }

    /// Runs a row once. Lost records or a timeout are an error, so that they are never averaged away.
    pub fn run(&mut self, broker: &Running, row: &Row, repetition: usize) -> Result<Run> {
        let context = || format!("{} on {}", row.name, broker.peer.name());
        let topic = &self.prepare(broker, row.work).with_context(context)?;
        quiet::disk(self.folder, self.scale.disk_wait_max).with_context(context)?;
        broker.reset_memory_peak();
        let cpu = broker.cpu_seconds();
        let client = proc::children_cpu_seconds();
        let machine = proc::machine_busy_seconds();
        let own = proc::own_cpu_seconds();
        let begin = Instant::now();
        let (report, size) = self.work(broker, row.work, topic).with_context(context)?;
        let wall = begin.elapsed().as_secs_f64();
        let cpu = broker.cpu_seconds() - cpu;
        let client = proc::children_cpu_seconds() - client;
        let foreign = proc::machine_busy_seconds() - machine - cpu - client - (proc::own_cpu_seconds() - own);
        let cores = std::thread::available_parallelism().map_or(1.0, |n| n.get() as f64);
        let gb = (report.records * size) as f64 / 1e9;
        let at = |q: f64| percentile(&report.latencies, q);
        Ok(Run {
            peer: broker.peer,
            row: row.name,
            repetition,
            mb_per_s: gb * 1e6 / report.milliseconds,
            records_per_s: report.records as f64 * 1e3 / report.milliseconds,
            p50: at(0.5),
            p99: at(0.99),
            p999: at(0.999),
            broker_cpu_s_per_gb: cpu / gb,
            broker_cpu_us_per_record: cpu * 1e6 / report.records as f64,
            client_cpu_s_per_gb: client / gb,
            peak_rss_mib: broker.memory_mib("VmHWM"),
            foreign_percent: (100.0 * foreign / (cores * wall)).max(0.0),
            noisy: false,
        })
    }

    /// Does what a raw row needs and does not measure. Returns its topic; the other rows make their own.
    fn prepare(&mut self, broker: &Running, work: Work) -> Result<String> {
        match work {
            Work::Flood { partitions, .. } => self.served_topic(broker, partitions),
            Work::Crowd { .. } => self.served_topic(broker, CROWD_PARTITIONS),
            Work::Read | Work::ColdRead => {
                let topic = self.served_topic(broker, 1)?;
                raw::flood(broker.port()?, &topic, 1, BACKLOG_BATCHES / self.scale.divide)?;
                if matches!(work, Work::ColdRead) {
                    raw::evict(broker.directory(), &topic)?;
                }
                Ok(topic)
            }
            _ => Ok(String::new()),
        }
    }

    /// Does the measured part of a row. Also returns the size of a record.
    fn work(&mut self, broker: &Running, work: Work, topic: &str) -> Result<(Report, u64)> {
        let port = broker.port()?;
        let divide = self.scale.divide;
        let read = || timed(BACKLOG_BATCHES / divide, |batches| raw::drain(port, topic, batches));
        Ok(match work {
            Work::Produce { size, count, acks, partitions, options } => {
                (self.produce(broker, size, count / divide, acks, partitions, options)?, size)
            }
            Work::Consume { size } => (self.consume(broker)?, size),
            Work::Latency { size, rate, acks, partitions } => {
                (self.latency(broker, (size, rate, self.scale.seconds), acks, partitions)?, size)
            }
            Work::EndToEnd { size, rate } => (self.end_to_end(broker, size, rate)?, size),
            Work::Commit { groups } => self.commit(broker, groups)?,
            Work::FirstWrites { partitions } => (self.first_writes(broker, partitions)?, 1),
            Work::Flood { partitions, requests } => {
                let report =
                    timed(requests / divide, |requests| raw::flood(port, topic, partitions, requests))?;
                check_delivered(broker, topic, partitions, report.records, report.records)?;
                (report, raw::RECORD_BYTES)
            }
            Work::Read => (read()?, raw::RECORD_BYTES),
            Work::ColdRead => std::thread::scope(|scope| {
                let reader = scope.spawn(|| {
                    // The producer's first records are not measured.
                    std::thread::sleep(Duration::from_secs(1));
                    read()
                });
                let latencies = self.latency(broker, (1024, 1000, 4), -1, 1)?.latencies;
                let report = reader.join().expect("the reader does not panic")?;
                anyhow::Ok((Report { latencies, ..report }, raw::RECORD_BYTES))
            })?,
            Work::Crowd { producers } => {
                let lasting = Duration::from_secs(self.scale.seconds) / 2;
                let (records, elapsed) = raw::crowd(port, topic, CROWD_PARTITIONS, producers, lasting)?;
                check_delivered(broker, topic, CROWD_PARTITIONS, records, records)?;
                let milliseconds = elapsed.as_secs_f64() * 1e3;
                (Report { records, milliseconds, latencies: Vec::new() }, raw::SMALL_BYTES)
            }
        })
    }

    /// Creates a topic and waits for its logs, because Kafka announces the leaders before it has created them.
    fn served_topic(&mut self, broker: &Running, partitions: i32) -> Result<String> {
        let topic = self.topic(broker, partitions)?;
        let created = Instant::now();
        while let Err(error) = broker.records(&topic, partitions) {
            ensure!(created.elapsed() < READY_MAX, error);
            std::thread::sleep(Duration::from_millis(10));
        }
        Ok(topic)
    }

    fn topic(&mut self, broker: &Running, partitions: i32) -> Result<String> {
        self.topics += 1;
        self.partitions += partitions;
        let topic = format!("bench-{}", self.topics);
        broker.create_topic(&topic, partitions)?;
        Ok(topic)
    }

    fn produce(
        &mut self,
        broker: &Running,
        size: u64,
        count: u64,
        acks: i8,
        partitions: i32,
        options: &[&str],
    ) -> Result<Report> {
        if options.contains(&"lz4") {
            check_groups(broker)?;
        }
        let topic = self.topic(broker, partitions)?;
        let size = size.to_string();
        let amount = count.to_string();
        let acks = acks.to_string();
        let mut args = vec!["-P", "-t", &topic, "-s", &size, "-c", &amount, "-a", &acks, "-q"];
        if partitions == 1 {
            args.extend(["-p", "0"]);
        }
        args.extend(BUFFER);
        args.extend(options);
        let report = delivered(&self.client(broker, &args)?)?;
        check_delivered(broker, &topic, partitions, count, report.records)?;
        self.last = Some((topic, count));
        Ok(report)
    }

    fn consume(&mut self, broker: &Running) -> Result<Report> {
        let (topic, count) = self.last.clone().context("nothing was produced before")?;
        let amount = count.to_string();
        let out =
            self.client(broker, &["-C", "-t", &topic, "-p", "0", "-o", "beginning", "-c", &amount, "-q"])?;
        let line = last_line(&out, "bytes) consumed in ")?;
        let records = number_before(line, " messages (")?;
        ensure!(records == count, "{records} of {count} records were consumed");
        Ok(Report { records, milliseconds: number_before(line, "ms: ")? as f64, latencies: Vec::new() })
    }

    fn latency(
        &mut self,
        broker: &Running,
        (size, rate, seconds): (u64, u64, u64),
        acks: i8,
        partitions: i32,
    ) -> Result<Report> {
        let topic = self.topic(broker, partitions)?;
        let count = rate * seconds;
        let file = self.folder.join("latency.txt");
        let mut command = Command::new(&self.tools.paced);
        command.args([&broker.bootstrap(), &topic]).args([size, rate, count].map(|n| n.to_string()));
        command.arg(acks.to_string()).stdout(File::create(&file)?);
        let begin = Instant::now();
        wait(&mut command.spawn().context("start paced")?, RUN_MAX)?;
        let milliseconds = begin.elapsed().as_secs_f64() * 1e3;
        check_delivered(broker, &topic, partitions, count, latencies(&file, 0)?.len() as u64)?;
        // Skip the warm-up: the first half second includes connecting, fetching metadata, and each partition's first
        // records.
        let latencies = latencies(&file, ((rate / 2) as usize).max(3 * partitions as usize))?;
        Ok(Report { records: count, milliseconds, latencies })
    }

    fn end_to_end(&mut self, broker: &Running, size: u64, rate: u64) -> Result<Report> {
        let topic = self.topic(broker, 1)?;
        let count = rate * self.scale.seconds;
        let file = self.folder.join("end-to-end.txt");
        let path = file.to_string_lossy().into_owned();
        let args = [
            "-C",
            "-l",
            "-A",
            &path,
            "-t",
            &topic,
            "-p",
            "0",
            "-o",
            "beginning",
            "-q",
            "-X",
            "fetch.wait.max.ms=500",
        ];
        let mut consumer = self.spawn(broker, &args, "consumer")?;
        let producer =
            format!("-P -l -q -X linger.ms=0 -a -1 -p 0 -t {topic} -s {size} -r {rate} -c {count}");
        let out = self.client(broker, &producer.split(' ').collect::<Vec<_>>());
        // The consumer only exits on SIGINT, which also makes it write its results.
        Command::new("kill").args(["-INT", &consumer.id().to_string()]).status()?;
        wait(&mut consumer, Duration::from_secs(20)).context("the consumer")?;
        let mut report = delivered(&out?)?;
        check_delivered(broker, &topic, 1, count, report.records)?;
        report.latencies = latencies(&file, (rate / 2) as usize)?;
        ensure!(
            report.latencies.len() as u64 + rate >= count,
            "only {} records reached the consumer",
            report.latencies.len()
        );
        Ok(report)
    }

    /// Runs the offset commit row. Also returns the size of one request.
    fn commit(&mut self, broker: &Running, groups: usize) -> Result<(Report, u64)> {
        ensure!(broker.client()?.announces(commits::OFFSET_COMMIT)?, NoGroups);
        let partitions = 100;
        let topic = self.topic(broker, partitions)?;
        let port = broker.port()?;
        // Warm up until the offsets topic exists and the coordinator knows every group.
        let begin = Instant::now();
        while let Err(error) = commits::run(port, &topic, partitions, groups, Duration::ZERO) {
            ensure!(begin.elapsed() < READY_MAX, error);
            broker.client()?.find_coordinator("bench-group-000000")?;
            std::thread::sleep(Duration::from_millis(100));
        }
        let lasting = Duration::from_secs(self.scale.seconds);
        let done = commits::run(port, &topic, partitions, groups, lasting)?;
        let milliseconds = done.elapsed.as_secs_f64() * 1e3;
        Ok((Report { records: done.count, milliseconds, latencies: done.latencies }, done.request_bytes))
    }

    fn first_writes(&mut self, broker: &Running, partitions: i32) -> Result<Report> {
        let mut latencies = Vec::new();
        for _ in 0..5 {
            let topic = self.served_topic(broker, partitions)?;
            let mut client = broker.client()?;
            client.api_versions()?;
            let begin = Instant::now();
            let error = client.produce_one(&topic, partitions)?;
            latencies.push(begin.elapsed().as_secs_f64() * 1e6);
            ensure!(error == 0, "Produce to {partitions} new partitions: error {error}");
        }
        latencies.sort_by(f64::total_cmp);
        let milliseconds = latencies.iter().sum::<f64>() / 1e3;
        Ok(Report { records: latencies.len() as u64 * u64::try_from(partitions)?, milliseconds, latencies })
    }

    /// Runs the client to its end and returns what it printed.
    fn client(&self, broker: &Running, args: &[&str]) -> Result<String> {
        let mut child = self.spawn(broker, args, "client")?;
        let ended = wait(&mut child, RUN_MAX);
        let text = fs::read_to_string(self.folder.join("client.txt"))?;
        ended.with_context(|| format!("rdkafka_performance {}:\n{}", args.join(" "), tail(&text)))?;
        Ok(text)
    }

    fn spawn(&self, broker: &Running, args: &[&str], name: &str) -> Result<Child> {
        let out = File::create(self.folder.join(format!("{name}.txt")))?;
        let mut command = Command::new(&self.tools.performance);
        command.args(["-b", &broker.bootstrap()]).args(args);
        command.stdin(Stdio::null()).stdout(out.try_clone()?).stderr(out);
        command.spawn().context("start rdkafka_performance")
    }
}

/// Times the writing or reading of so many requests of 1 MB.
fn timed(requests: u64, work: impl FnOnce(u64) -> Result<()>) -> Result<Report> {
    let begin = Instant::now();
    work(requests)?;
    let milliseconds = begin.elapsed().as_secs_f64() * 1e3;
    Ok(Report { records: requests * raw::RECORDS_PER_REQUEST, milliseconds, latencies: Vec::new() })
}

fn check_groups(broker: &Running) -> Result<()> {
    ensure!(broker.client()?.announces(FIND_COORDINATOR)?, NoGroups);
    Ok(())
}

/// Checks that the broker holds all `count` records. The client's own delivery count is no proof of that.
fn check_delivered(broker: &Running, topic: &str, partitions: i32, count: u64, delivered: u64) -> Result<()> {
    ensure!(delivered == count, "{delivered} of {count} records were delivered");
    // With acks=1, records may be acknowledged shortly before they are visible in the end offsets.
    let begin = Instant::now();
    loop {
        let held = broker.records(topic, partitions)?;
        if held == count as i64 {
            return Ok(());
        }
        let late = begin.elapsed() > VISIBLE_MAX || held > count as i64;
        ensure!(!late, "{delivered} records were delivered, but the latest offsets say {held}");
        // Polling interval; the measurement is already over.
        std::thread::sleep(Duration::from_millis(1));
    }
}

fn delivered(out: &str) -> Result<Report> {
    let line = last_line(out, " delivered (offset ")?;
    ensure!(number_before(line, " failed)")? == 0, "some records failed: {line}");
    Ok(Report {
        records: number_before(line, " delivered (offset ")?,
        milliseconds: number_before(line, "ms: ")? as f64,
        latencies: Vec::new(),
    })
}

fn last_line<'a>(out: &'a str, marker: &str) -> Result<&'a str> {
    out.lines()
        .rev()
        .find(|l| l.contains(marker))
        .with_context(|| format!("no figures in the client's output:\n{}", tail(out)))
}

/// Parses the number that immediately precedes `marker`.
fn number_before(line: &str, marker: &str) -> Result<u64> {
    let head = line.split(marker).next().unwrap_or_default();
    let start = head.rfind(|c: char| !c.is_ascii_digit()).map_or(0, |at| at + 1);
    head[start..].parse().with_context(|| format!("no number before {marker:?} in {line:?}"))
}

fn tail(text: &str) -> &str {
    let start = text.len().saturating_sub(1500);
    text.get(start..).unwrap_or(text)
}

fn latencies(file: &Path, skip: usize) -> Result<Vec<f64>> {
    let text = fs::read_to_string(file).with_context(|| format!("read {}", file.display()))?;
    let mut values: Vec<f64> = text.lines().skip(skip).filter_map(|l| l.trim().parse().ok()).collect();
    ensure!(!values.is_empty(), "no latencies in {}", file.display());
    values.sort_by(f64::total_cmp);
    Ok(values)
}

/// Returns the `q` quantile of sorted values.
fn percentile(sorted: &[f64], q: f64) -> Option<f64> {
    sorted.get(((sorted.len().saturating_sub(1)) as f64 * q) as usize).copied()
}

fn wait(child: &mut Child, longest: Duration) -> Result<()> {
    let begin = Instant::now();
    loop {
        if let Some(status) = child.try_wait()? {
            ensure!(status.success(), "ended with {status}");
            return Ok(());
        }
        if begin.elapsed() > longest {
            child.kill()?;
            child.wait()?;
            anyhow::bail!("did not end within {longest:?}");
        }
        // Sleep between polls so as not to take a CPU from the client. It does its own timing, so this costs no
        // precision.
        std::thread::sleep(Duration::from_millis(5));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clients_lines_are_understood() {
        let out = "% noise\n% 3000000 messages produced (300000000 bytes), 3000000 delivered (offset 2999999, 0 failed) in 2345ms: \
                   1279317 msgs/s and 127.93 MB/s, 0 produce failures, 0 in queue, no compression\n";
        let report = delivered(out).unwrap();
        assert_eq!((report.records, report.milliseconds as u64), (3_000_000, 2345));
        let line = "% 1000 messages (1024000 bytes) consumed in 51ms: 19607 msgs/s (20.08 MB/s)";
        assert_eq!(number_before(line, " messages (").unwrap(), 1000);
        assert_eq!(number_before(line, "ms: ").unwrap(), 51);
        assert!(
            delivered("% 10 messages produced (1 bytes), 9 delivered (offset 8, 1 failed) in 1ms: 1 msgs/s")
                .is_err()
        );
    }

    #[test]
    fn percentiles_are_of_sorted_values() {
        let values: Vec<f64> = (1..=1000).map(f64::from).collect();
        assert_eq!((percentile(&values, 0.5), percentile(&values, 0.99)), (Some(500.0), Some(990.0)));
        assert_eq!(percentile(&[], 0.5), None);
    }
}
