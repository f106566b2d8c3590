//! The loads that most clusters have: keyed records in small batches for many partitions, and readers that wait for
//! them. Producers use acks=all, 5 ms of linger and batches of 16 KB, and each reader reads every record.
//!
//! `clients/programs/franz-go/everyday` and `clients/programs/java/Everyday.java` take the same arguments:
//! `BOOTSTRAP TOPIC MODE RECORDS_PER_S PRODUCERS READERS WARM_UP_SECONDS SECONDS`. They print `warm` after the warm-up,
//! continue on the same connections without a pause, and finally print one line of results. Latency is measured from a
//! record's scheduled send time to its arrival at a reader. Both programs fail if a reader misses a record.

use std::path::Path;

use anyhow::Result;

use super::batch::Values;
use super::java;
use super::load::{Latencies, Report};
use super::peer::{Running, killed_with_parent};
use super::prepare::Tools;
use super::program::{Program, last_line, number_after};
use super::raw::Flood;
use super::rows::Criterion;

pub const PARTITIONS: i32 = 100;
pub const TRANSACTION_RECORDS: f64 = 10.0;
const VALUE_BYTES: u64 = 1000;

#[derive(Clone, Copy, Debug)]
pub struct Everyday {
    pub library: Library,
    pub mode: Mode,
    /// The rate of all producers together, or `None` for as fast as possible.
    pub records_per_s: Option<u64>,
    pub producers: u64,
    pub readers: u64,
    pub criterion: Criterion,
}

#[derive(Clone, Copy, Debug)]
pub enum Library {
    FranzGo,
    /// Only for [`Mode::Plain`] at a fixed rate.
    Java,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    Plain,
    /// Each reader is a group that commits after every poll.
    Commits,
    /// Each producer commits transactions of [`TRANSACTION_RECORDS`] records back to back.
    Transactions,
}

impl Everyday {
    /// Starts the load, and returns when its warm-up is over and its measured `seconds` begin.
    pub fn warm_up(
        self,
        tools: &Tools,
        folder: &Path,
        broker: &Running,
        topic: &str,
        seconds: u64,
    ) -> Result<Program> {
        let mut command = match self.library {
            Library::FranzGo => killed_with_parent(&tools.everyday),
            Library::Java => {
                let mut command = java::script(tools, "kafka-run-class");
                command.env("CLASSPATH", &tools.everyday_classes).arg("Everyday");
                command
            }
        };
        let mode = match self.mode {
            Mode::Plain => "plain",
            Mode::Commits => "commits",
            Mode::Transactions => "transactions",
        };
        let warm_up_seconds = if self.records_per_s.is_some() { 5 } else { 2 };
        let numbers =
            [self.records_per_s.unwrap_or(0), self.producers, self.readers, warm_up_seconds, seconds];
        command.arg(broker.bootstrap()).args([topic, mode]).args(numbers.map(|number| number.to_string()));
        let mut program = Program::start(command, &folder.join("client.txt"))?;
        program.wait_for_line("warm")?;
        Ok(program)
    }
}

/// Writes the first record of each partition. These records have no key, so the readers skip them.
pub fn write_first_records(broker: &Running, topic: &str) -> Result<()> {
    let flood =
        Flood { partitions: PARTITIONS, values: Values::Random(1), records: 1, width: 33, megabytes: 0 };
    flood.write(broker, topic, 1).map(|_| ())
}

/// Waits for the load to end. Returns its report, and how many records the topic must hold.
pub fn finish(program: Program) -> Result<(Report, u64)> {
    let out = program.output()?;
    let line = last_line(&out, "measured=")?;
    let figure = |name: &str| number_after(line, name);
    let latencies = Latencies {
        mean: None,
        p50: Some(figure("p50=")?),
        p99: Some(figure("p99=")?),
        p999: Some(figure("p999=")?),
    };
    let records = figure("measured=")? as u64;
    let report = Report { latencies, ..Report::new(records, records * VALUE_BYTES, figure("ms=")?) };
    Ok((report, PARTITIONS as u64 + figure("written=")? as u64))
}
