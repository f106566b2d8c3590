//! Runs a workload (a [`Row`] of the result table) on a broker, and measures its cost.
//!
//! A produce run is valid only if the client reports every record as delivered and the broker's end offsets agree.
//! The broker's CPU and memory use come from `/proc`. Every run has new topics, and deletes them when it is done.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde::Serialize;

use super::everyday::{self, Mode};
use super::java::Java;
use super::peer::{Peer, Running};
use super::prepare::Tools;
use super::program::{Program, last_line, number_before};
use super::raw::{BACKLOG, Flood};
use super::rows::{Row, Work};
use super::{commits, compaction, proc, quiet, raw};

/// One run of one row on one peer.
#[derive(Clone, Debug, Serialize)]
pub struct Run {
    pub peer: Peer,
    pub row: &'static str,
    pub repetition: usize,
    pub mb_per_s: f64,
    pub records_per_s: f64,
    /// The rate if the time until everything is on disk is included.
    pub mb_per_s_on_disk: Option<f64>,
    /// The bytes that reached the block device for each byte that a replica keeps.
    pub disk_bytes_per_byte: Option<f64>,
    #[serde(flatten)]
    pub latencies: Latencies,
    pub broker_cpu_s: f64,
    pub broker_cpu_s_per_gb: f64,
    pub broker_cpu_us_per_record: f64,
    pub client_cpu_s_per_gb: f64,
    pub peak_rss_mib: f64,
    /// CPU that neither the peers nor the client nor the kernel's threads used, in percent of the machine.
    pub foreign_percent: f64,
    /// Whether other processes exceeded their allowed share of the machine on every attempt.
    pub noisy: bool,
}

/// Latencies in microseconds.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Latencies {
    /// Only reported for clients whose percentiles are too coarse to compare.
    pub mean: Option<f64>,
    pub p50: Option<f64>,
    pub p99: Option<f64>,
    pub p999: Option<f64>,
}

impl Latencies {
    fn of(mut values: Vec<f64>) -> Latencies {
        values.sort_by(f64::total_cmp);
        let at =
            |quantile: f64| values.get((values.len().saturating_sub(1) as f64 * quantile) as usize).copied();
        Latencies { mean: None, p50: at(0.5), p99: at(0.99), p999: at(0.999) }
    }
}

/// The size of a run: the divisor for record counts, and the duration of fixed-rate rows.
#[derive(Clone, Copy)]
pub struct Scale {
    pub divide: u64,
    pub seconds: u64,
    /// How long a run that measures latencies waits for a quiet disk.
    pub disk_wait_max: Duration,
}

const CROWD_PARTITIONS: i32 = 100;
/// The timeout for a broker to become ready to coordinate groups.
const READY_MAX: Duration = Duration::from_mins(1);
/// The timeout for the end offsets to include the last acknowledged record.
const VISIBLE_MAX: Duration = Duration::from_secs(5);
/// Client buffer settings. They also restore librdkafka's default `linger.ms`, because `rdkafka_performance` sets it to
/// 1,000 and would spend its last second waiting.
const BUFFER: [&str; 6] = [
    "-X",
    "queue.buffering.max.messages=500000",
    "-X",
    "queue.buffering.max.kbytes=1048576",
    "-X",
    "linger.ms=5",
];

pub struct Loader<'a> {
    tools: &'a Tools,
    folder: &'a Path,
    scale: Scale,
    /// The number of topics created so far. `topics` holds those that are not deleted yet.
    created: usize,
    topics: Vec<String>,
}

/// The client's results, with times as the client measured them.
pub struct Report {
    pub records: u64,
    pub bytes: u64,
    pub milliseconds: f64,
    /// The time until everything was on disk.
    pub milliseconds_on_disk: Option<f64>,
    pub latencies: Latencies,
}

impl Report {
    pub fn new(records: u64, bytes: u64, milliseconds: f64) -> Report {
        Report { records, bytes, milliseconds, milliseconds_on_disk: None, latencies: Latencies::default() }
    }
}

impl<'a> Loader<'a> {
    pub fn new(tools: &'a Tools, folder: &'a Path, scale: Scale) -> Self {
        Loader { tools, folder, scale, created: 0, topics: Vec::new() }
    }

    /// Runs a row once, and deletes its topics.
    pub fn run(&mut self, broker: &Running, row: &Row, repetition: usize) -> Result<Run> {
        let run = self.run_and_keep(broker, row, repetition);
        let deleted = self.topics.drain(..).try_for_each(|topic| broker.delete_topic(&topic));
        run.and_then(|run| deleted.map(|()| run))
    }

    /// Runs a row once. Lost records or a timeout are an error, so that they are never averaged away.
    pub fn run_and_keep(&mut self, broker: &Running, row: &Row, repetition: usize) -> Result<Run> {
        let topic = &self.prepare(broker, row.work)?;
        let minds_stalls = matches!(
            row.work,
            Work::Latency { .. }
                | Work::EndToEnd { .. }
                | Work::Commit { .. }
                | Work::FirstWrites { .. }
                | Work::ColdRead
                | Work::Everyday(_)
        );
        quiet::disk(self.folder, if minds_stalls { self.scale.disk_wait_max } else { Duration::ZERO })?;
        // Warm up last, because a broker handles records differently after it has been idle.
        let started = match row.work {
            Work::Everyday(load) => {
                Some(load.warm_up(self.tools, self.folder, broker, topic, self.scale.seconds)?)
            }
            _ => None,
        };
        broker.reset_memory_peak();
        let cpu = broker.cpu_seconds();
        let client = proc::children_cpu_seconds();
        let others = proc::others_cpu_seconds();
        let disk = proc::device_bytes_written(self.folder);
        let begin = Instant::now();
        let report = self.work(broker, row.work, topic, started)?;
        let wall = begin.elapsed().as_secs_f64();
        let cpu = broker.cpu_seconds() - cpu;
        let client = proc::children_cpu_seconds() - client;
        let foreign = proc::others_cpu_seconds() - others;
        let disk = proc::device_bytes_written(self.folder).zip(disk).map(|(after, before)| after - before);
        let cores = std::thread::available_parallelism().map_or(1.0, |n| n.get() as f64);
        let gb = report.bytes as f64 / 1e9;
        let kept = report.bytes as f64 * broker.node_count() as f64;
        Ok(Run {
            peer: broker.peer,
            row: row.name,
            repetition,
            mb_per_s: gb * 1e6 / report.milliseconds,
            records_per_s: report.records as f64 * 1e3 / report.milliseconds,
            mb_per_s_on_disk: report.milliseconds_on_disk.map(|milliseconds| gb * 1e6 / milliseconds),
            disk_bytes_per_byte: report.milliseconds_on_disk.and(disk).map(|bytes| bytes as f64 / kept),
            latencies: report.latencies,
            broker_cpu_s: cpu,
            broker_cpu_s_per_gb: cpu / gb,
            broker_cpu_us_per_record: cpu * 1e6 / report.records as f64,
            client_cpu_s_per_gb: client / gb,
            peak_rss_mib: broker.memory_mib("VmHWM"),
            foreign_percent: (100.0 * foreign / (cores * wall)).max(0.0),
            noisy: false,
        })
    }

    /// Does a row's unmeasured setup. Returns the row's topic, or an empty string if the row creates its own.
    fn prepare(&mut self, broker: &Running, work: Work) -> Result<String> {
        let partitions = match work {
            Work::Produce { partitions, .. } | Work::JavaProduce { partitions, .. } => partitions,
            Work::Flood(flood) => flood.partitions,
            Work::Crowd { .. } => CROWD_PARTITIONS,
            Work::Everyday(_) => everyday::PARTITIONS,
            Work::Consume { .. }
            | Work::Read
            | Work::ColdRead
            | Work::Compact { .. }
            | Work::JavaEndToEnd { .. } => 1,
            _ => return Ok(String::new()),
        };
        let topic = self.served_topic(broker, partitions)?;
        let divide = self.scale.divide;
        match work {
            Work::Consume { size, count } => {
                self.produce(broker, &topic, (size, count / divide), -1, 1, &[])?;
            }
            // Warm up: the first writes create files, and followers still have to find their leaders.
            Work::Flood(flood) => {
                flood.write(broker, &topic, self.bytes(broker, flood) / 25)?;
            }
            Work::Read | Work::ColdRead => {
                BACKLOG.write(broker, &topic, self.bytes(broker, BACKLOG))?;
            }
            Work::Compact { keys } => compaction::fill(broker, &topic, keys / divide)?,
            Work::Everyday(_) => everyday::write_first_records(broker, &topic)?,
            _ => {}
        }
        if matches!(work, Work::ColdRead) {
            raw::evict(broker, &topic)?;
        }
        Ok(topic)
    }

    /// Runs the measured part of a row. `started` is the client, for rows that start it early to warm up.
    fn work(
        &mut self,
        broker: &Running,
        work: Work,
        topic: &str,
        started: Option<Program>,
    ) -> Result<Report> {
        let divide = self.scale.divide;
        let java = Java { tools: self.tools, folder: self.folder, broker, topic };
        match work {
            Work::Produce { size, count, acks, partitions, options } => {
                self.produce(broker, topic, (size, count / divide), acks, partitions, options)
            }
            Work::Consume { size, count } => self.consume(broker, topic, size, count / divide),
            Work::Latency { size, rate, acks, partitions } => {
                self.latency(broker, (size, rate, self.scale.seconds), acks, partitions)
            }
            Work::EndToEnd { size, rate } => self.end_to_end(broker, size, rate),
            Work::Commit { groups } => self.commit(broker, groups),
            Work::FirstWrites { partitions } => self.first_writes(broker, partitions),
            Work::Flood(flood) => self.flood(broker, topic, flood),
            Work::Read => read(broker, topic),
            Work::ColdRead => std::thread::scope(|scope| {
                let reader = scope.spawn(|| {
                    // The producer's first records are not measured.
                    std::thread::sleep(Duration::from_secs(1));
                    read(broker, topic)
                });
                let latencies = self.latency(broker, (1024, 1000, 4), -1, 1)?.latencies;
                Ok(Report { latencies, ..reader.join().expect("the reader does not panic")? })
            }),
            Work::Crowd { producers } => {
                let lasting = Duration::from_secs(self.scale.seconds) / 2;
                let (records, elapsed) =
                    raw::crowd(broker.port()?, topic, CROWD_PARTITIONS, producers, lasting)?;
                check_delivered(broker, topic, CROWD_PARTITIONS, records, records)?;
                Ok(Report::new(records, records * raw::SMALL_BYTES, milliseconds(elapsed)))
            }
            Work::Compact { keys } => {
                let begin = Instant::now();
                let bytes = compaction::compact(broker, topic, keys / divide)?;
                Ok(Report::new(
                    keys / divide * compaction::RECORDS_PER_KEY,
                    bytes,
                    milliseconds(begin.elapsed()),
                ))
            }
            Work::JavaProduce { count, partitions } => {
                let report = java.produce(count / divide)?;
                check_delivered(broker, topic, partitions, report.records, report.records)?;
                Ok(report)
            }
            Work::JavaEndToEnd { count } => java.end_to_end(count / divide),
            Work::Everyday(load) => {
                let (report, records) = everyday::finish(started.context("the load has not started")?)?;
                // Transaction markers take offsets too, so a transactional run checks only the readers' counts.
                if load.mode != Mode::Transactions {
                    check_delivered(broker, topic, everyday::PARTITIONS, records, records)?;
                }
                Ok(report)
            }
        }
    }

    /// Creates a topic and waits for its logs, because Kafka announces the leaders before it has created them.
    fn served_topic(&mut self, broker: &Running, partitions: i32) -> Result<String> {
        let topic = self.topic(broker, partitions)?;
        quiet::until("the leaders serve a new topic", || Ok(broker.records(&topic, partitions).is_ok()))?;
        Ok(topic)
    }

    fn topic(&mut self, broker: &Running, partitions: i32) -> Result<String> {
        self.created += 1;
        let topic = format!("bench-{}", self.created);
        broker.create_topic(&topic, partitions)?;
        self.topics.push(topic.clone());
        Ok(topic)
    }

    /// Returns how many bytes a [`Flood`] writes. A cluster gets 40 % of the amount for a single node, because its
    /// replicas share one disk.
    fn bytes(&self, broker: &Running, flood: Flood) -> u64 {
        flood.megabytes * if broker.node_count() == 1 { 1_000_000 } else { 400_000 } / self.scale.divide
    }

    fn flood(&self, broker: &Running, topic: &str, flood: Flood) -> Result<Report> {
        let before = broker.records(topic, flood.partitions)? as u64;
        let written = flood.write(broker, topic, self.bytes(broker, flood))?;
        let acknowledged = Instant::now();
        quiet::disk(self.folder, Duration::ZERO)?;
        let milliseconds_on_disk = Some(milliseconds(written.elapsed + acknowledged.elapsed()));
        let records = before + written.records;
        check_delivered(broker, topic, flood.partitions, records, records)?;
        let report = Report::new(written.records, written.bytes, milliseconds(written.elapsed));
        Ok(Report { milliseconds_on_disk, ..report })
    }

    fn produce(
        &self,
        broker: &Running,
        topic: &str,
        (size, count): (u64, u64),
        acks: i8,
        partitions: i32,
        options: &[&str],
    ) -> Result<Report> {
        let partition = if partitions == 1 { " -p 0" } else { "" };
        let mut command =
            self.performance(broker, &format!("-P -t {topic} -s {size} -c {count} -a {acks}{partition}"));
        command.args(BUFFER).args(options);
        let report = delivered(&self.client(command)?, size)?;
        check_delivered(broker, topic, partitions, count, report.records)?;
        Ok(report)
    }

    fn consume(&self, broker: &Running, topic: &str, size: u64, count: u64) -> Result<Report> {
        let out =
            self.client(self.performance(broker, &format!("-C -t {topic} -p 0 -o beginning -c {count}")))?;
        let line = last_line(&out, "bytes) consumed in ")?;
        let records = number_before(line, " messages (")? as u64;
        ensure!(records == count, "{records} of {count} records were consumed");
        Ok(Report::new(records, records * size, number_before(line, "ms: ")?))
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
        let mut command = Command::new(&self.tools.paced);
        command.args([&broker.bootstrap(), &topic]).args([size, rate, count].map(|n| n.to_string()));
        command.arg(acks.to_string());
        let begin = Instant::now();
        let out = self.client(command)?;
        let report = Report::new(count, count * size, milliseconds(begin.elapsed()));
        check_delivered(broker, &topic, partitions, count, numbers(&out, 0)?.len() as u64)?;
        // Skip the warm-up: the first half second includes connecting, fetching metadata, and each partition's first
        // records.
        let latencies = numbers(&out, ((rate / 2) as usize).max(3 * partitions as usize))?;
        Ok(Report { latencies: Latencies::of(latencies), ..report })
    }

    fn end_to_end(&mut self, broker: &Running, size: u64, rate: u64) -> Result<Report> {
        let topic = self.topic(broker, 1)?;
        let count = rate * self.scale.seconds;
        let file = self.folder.join("end-to-end.txt");
        let mut consumer = self.performance(broker, &format!("-C -l -t {topic} -p 0 -o beginning"));
        consumer.args(["-X", "fetch.wait.max.ms=500", "-A"]).arg(&file);
        let consumer = Program::start(consumer, &self.folder.join("consumer.txt"))?;
        let producer = format!("-P -l -X linger.ms=0 -a -1 -p 0 -t {topic} -s {size} -r {rate} -c {count}");
        let report = delivered(&self.client(self.performance(broker, &producer))?, size)?;
        // The consumer only exits on SIGINT, which also makes it write its results.
        consumer.interrupt()?;
        consumer.output()?;
        check_delivered(broker, &topic, 1, count, report.records)?;
        let latencies = numbers(&fs::read_to_string(&file)?, (rate / 2) as usize)?;
        ensure!(
            latencies.len() as u64 + rate >= count,
            "only {} records reached the consumer",
            latencies.len()
        );
        Ok(Report { latencies: Latencies::of(latencies), ..report })
    }

    fn commit(&mut self, broker: &Running, groups: usize) -> Result<Report> {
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
        let report = Report::new(done.count, done.count * done.request_bytes, milliseconds(done.elapsed));
        Ok(Report { latencies: Latencies::of(done.latencies), ..report })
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
        let records = latencies.len() as u64 * u64::try_from(partitions)?;
        let report = Report::new(records, records, latencies.iter().sum::<f64>() / 1e3);
        Ok(Report { latencies: Latencies::of(latencies), ..report })
    }

    /// Returns the command for `rdkafka_performance`. The arguments are separated by spaces.
    fn performance(&self, broker: &Running, arguments: &str) -> Command {
        let mut command = Command::new(&self.tools.performance);
        command.args(["-q", "-b", &broker.bootstrap()]).args(arguments.split(' '));
        command
    }

    /// Runs a client to its end and returns what it printed.
    fn client(&self, command: Command) -> Result<String> {
        Program::start(command, &self.folder.join("client.txt"))?.output()
    }
}

fn read(broker: &Running, topic: &str) -> Result<Report> {
    let records = broker.records(topic, 1)? as u64;
    let begin = Instant::now();
    let bytes = raw::drain(broker.port()?, topic, records)?;
    Ok(Report::new(records, bytes, milliseconds(begin.elapsed())))
}

fn milliseconds(duration: Duration) -> f64 {
    duration.as_secs_f64() * 1e3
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

/// Parses the last line of a producing `rdkafka_performance`, whose records have `size` bytes.
fn delivered(out: &str, size: u64) -> Result<Report> {
    let line = last_line(out, " delivered (offset ")?;
    ensure!(number_before(line, " failed)")? as u64 == 0, "some records failed: {line}");
    let records = number_before(line, " delivered (offset ")? as u64;
    Ok(Report::new(records, records * size, number_before(line, "ms: ")?))
}

/// Parses one latency from each line, and drops the first `skip`.
fn numbers(text: &str, skip: usize) -> Result<Vec<f64>> {
    let values: Vec<f64> = text.lines().filter_map(|l| l.trim().parse().ok()).skip(skip).collect();
    ensure!(!values.is_empty(), "the client reported no latencies");
    Ok(values)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_clients_lines_are_understood() {
        let out = "% noise\n% 3000000 messages produced (300000000 bytes), 3000000 delivered (offset 2999999, 0 failed) in 2345ms: \
                   1279317 msgs/s and 127.93 MB/s, 0 produce failures, 0 in queue, no compression\n";
        let report = delivered(out, 100).unwrap();
        assert_eq!((report.records, report.milliseconds as u64), (3_000_000, 2345));
        let line = "% 1000 messages (1024000 bytes) consumed in 51ms: 19607 msgs/s (20.08 MB/s)";
        assert_eq!(number_before(line, " messages (").unwrap() as u64, 1000);
        assert_eq!(number_before(line, "ms: ").unwrap() as u64, 51);
        assert!(
            delivered(
                "% 10 messages produced (1 bytes), 9 delivered (offset 8, 1 failed) in 1ms: 1 msgs/s",
                1
            )
            .is_err()
        );
    }

    #[test]
    fn percentiles_are_of_sorted_values() {
        let latencies = Latencies::of((1..=1000).rev().map(f64::from).collect());
        assert_eq!((latencies.p50, latencies.p99), (Some(500.0), Some(990.0)));
        assert_eq!(Latencies::of(Vec::new()).p50, None);
    }
}
