//! `chronik top`: a periodically refreshed view of the cluster's nodes and the topics with the highest write rates.
//!
//! Rates are computed from end offsets, committed offsets and the leaders' log sizes, so the command works with any
//! Kafka cluster. Internal topics are left out.

use std::collections::VecDeque;
use std::time::Duration;

use anyhow::{Result, bail};
use chronik_admin::facts::brokers;
use chronik_admin::group::{self, Totals};
use chronik_admin::sizes::sizes;
use chronik_admin::text::{size, time};
use chronik_admin::view::{Cell, View};
use chronik_admin::{Client, Topic, platform};
use chronik_types::{NodeId, SortedMap};
use rustix::termios::tcgetwinsize;

use crate::Printer;
use crate::options::connect::Connect;
use crate::output::print;
use crate::terminal::keyboard;

/// The screen size to assume when there is no terminal.
const LINES: usize = 40;
const COLUMNS: usize = 200;
/// The shortest interval, which limits the load that polling puts on the cluster.
const INTERVAL_MIN: Duration = Duration::from_millis(100);
/// Consumers commit every five seconds by default, so what they read is averaged over at least this long.
const READ_WINDOW: Duration = Duration::from_secs(10);
/// Moves to the first line and clears the screen.
const CLEAR: &str = "\x1b[H\x1b[2J";

#[derive(clap::Args)]
pub struct Arguments {
    /// Time between two updates
    #[arg(long, short, value_name = "DURATION", default_value = "2s", value_parser = time::duration)]
    interval: Duration,
    /// Stop after this many updates
    #[arg(long, short = 'n', value_name = "N")]
    count: Option<u64>,
    #[command(flatten)]
    connect: Connect,
}

/// End offsets by topic and partition. Partitions whose leader has not answered are missing.
type Ends = SortedMap<(String, i32), i64>;

/// The cluster's topics, end offsets and sizes at one moment.
struct Sample {
    at: Duration,
    topics: Vec<Topic>,
    ends: Ends,
    bytes: SortedMap<String, u64>,
    /// Each group's position and lag, by topic.
    groups: SortedMap<String, Totals>,
    /// Whether there can be no groups beyond `groups`.
    has_all_groups: bool,
}

/// A topic's rates between two samples. `None` is unknown.
struct Row<'a> {
    topic: &'a Topic,
    records_per_second: Option<f64>,
    bytes_per_second: Option<f64>,
    bytes: Option<u64>,
    /// How fast the committed offsets of all groups advance.
    reads_per_second: Option<f64>,
    /// The lag of the group that lags most; `None` if no group has offsets for the topic, or a partition has no leader.
    lag: Option<i64>,
}

/// Runs `chronik top` until `q` is pressed, it is interrupted, or it has shown `--count` updates.
///
/// # Errors
/// The cluster is unreachable, or the interval is too short.
pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    if arguments.interval < INTERVAL_MIN {
        bail!("--interval must be at least {} ms", INTERVAL_MIN.as_millis());
    }
    let mut client = arguments.connect.client();
    let is_watched = printer.is_terminal() && !printer.is_json();
    let mut earlier = VecDeque::from([sample(&mut client)?]);
    let mut left = arguments.count.unwrap_or(u64::MAX);
    while left > 0 && !keyboard::wait_for_quit(arguments.interval) {
        let now = sample(&mut client)?;
        let rows = rows(&earlier[0], &earlier[earlier.len() - 1], &now);
        if printer.is_json() {
            printer.item(&view_of(&rows))?;
        } else {
            let (lines, columns) = window();
            if is_watched {
                printer.bytes(CLEAR.as_bytes())?;
            }
            for line in screen(&now, &rows).lines().take(lines.saturating_sub(1)) {
                printer.line(line.chars().take(columns).collect::<String>())?;
            }
        }
        printer.flush()?;
        earlier.push_back(now);
        let next = platform::elapsed() + arguments.interval;
        while earlier.get(1).is_some_and(|second| second.at + READ_WINDOW <= next) {
            earlier.pop_front();
        }
        left -= 1;
    }
    Ok(())
}

fn sample(client: &mut Client) -> Result<Sample> {
    let mut topics = client.retry(Client::all_topics)?;
    topics.retain(|topic| !topic.is_internal);
    let partitions = |topic: &Topic| topic.partitions.iter().map(|partition| partition.index).collect();
    let wanted = topics.iter().map(|topic| (topic.name.clone(), partitions(topic))).collect();
    let ends = client.end_offsets(&wanted)?;
    let bytes = sizes(client, &topics);
    let at = platform::elapsed();
    let deadline = client.deadline();
    // Ignore errors, so that the topics are still shown while a coordinator is unavailable.
    let listed = group::list(client).ok();
    let groups = group::totals(client, listed.as_deref().unwrap_or_default(), None, deadline)?;
    // A broker leaves out the groups that the user may not describe, without an error.
    let has_all_groups = listed.is_some() && brokers(client).is_ok_and(|cluster| cluster.is_all_allowed);
    Ok(Sample { at, topics, ends, bytes, groups, has_all_groups })
}

/// Computes each topic's rates, busiest first. Write rates are measured since `before`, and read rates since `oldest`.
fn rows<'a>(oldest: &Sample, before: &Sample, now: &'a Sample) -> Vec<Row<'a>> {
    let since = |then: &Sample| now.at.saturating_sub(then.at).as_secs_f64().max(0.001);
    let seconds = since(before);
    let mut read: SortedMap<&str, (f64, Option<i64>)> = SortedMap::new();
    for (group, totals) in &now.groups {
        for (topic, total) in totals {
            let (records, lag) = read.entry(topic).or_default();
            // Count no reads if the group's number of partitions has changed, because the sum of its offsets then
            // jumps.
            let then = oldest.groups.get(group).and_then(|totals| totals.get(topic));
            let then = then.filter(|then| then.partitions == total.partitions).unwrap_or(total);
            *records += total.position.saturating_sub(then.position).max(0) as f64;
            *lag = (*lag).max(total.known_lag());
        }
    }
    let is_partial = |topic: &Topic| topic.partitions.iter().any(|partition| partition.leader.is_none());
    // A topic that retention has shrunk gets a byte rate of zero, not a negative one.
    let row = |topic: &'a Topic| {
        let records = written(topic, &before.ends, &now.ends);
        let bytes = now.bytes.get(&topic.name).copied();
        let more = bytes.zip(before.bytes.get(&topic.name)).map(|(bytes, then)| bytes.saturating_sub(*then));
        let read = read.get(topic.name.as_str()).copied().or(now.has_all_groups.then_some((0.0, None)));
        Row {
            topic,
            reads_per_second: read.map(|(records, _)| records / since(oldest)),
            lag: read.and_then(|(_, lag)| if is_partial(topic) { None } else { lag }),
            records_per_second: records.map(|records| records as f64 / seconds),
            bytes_per_second: more.map(|more| more as f64 / seconds),
            bytes,
        }
    };
    let mut rows: Vec<Row<'_>> = now.topics.iter().map(row).collect();
    let rank = |row: &Row<'_>| row.records_per_second.unwrap_or(-1.0);
    rows.sort_by(|a, b| rank(b).total_cmp(&rank(a)).then(b.bytes.cmp(&a.bytes)));
    rows
}

/// Returns the number of records written to a topic between two samples. Partitions without a leader take no records.
/// The number is unknown if no partition has a leader, or if a sample lacks a partition that has one.
fn written(topic: &Topic, before: &Ends, now: &Ends) -> Option<i64> {
    let led = topic.partitions.iter().filter(|partition| partition.leader.is_some());
    let counts = led.map(|partition| {
        let key = (topic.name.clone(), partition.index);
        Some((now.get(&key)? - before.get(&key)?).max(0))
    });
    counts.reduce(|sum, count| Some(sum? + count?))?
}

fn screen(now: &Sample, rows: &[Row<'_>]) -> String {
    let mut leads: SortedMap<NodeId, usize> = SortedMap::new();
    let partitions = now.topics.iter().flat_map(|topic| &topic.partitions);
    let leaderless = partitions.clone().filter(|partition| partition.leader.is_none()).count();
    partitions
        .filter_map(|partition| partition.leader)
        .for_each(|leader| *leads.entry(leader).or_default() += 1);
    let leads: Vec<String> = leads.iter().map(|(node, count)| format!("node {node} leads {count}")).collect();
    let records: Vec<_> = rows.iter().map(|row| row.records_per_second).collect();
    let bytes: Vec<_> = rows.iter().map(|row| row.bytes_per_second).collect();
    let head = format!(
        "{} records/s, {}/s written to {} topics\npartitions: {}; {leaderless} without a leader\n\n",
        total(&records, whole).unwrap_or_else(|| "unknown".to_owned()),
        total(&bytes, |rate| size(rate as u64)).unwrap_or_else(|| "unknown bytes".to_owned()),
        rows.len(),
        leads.join(", ")
    );
    let view = view_of(rows);
    head + &print::table(&print::headings(&view), view.lines())
}

/// Formats the sum of the known `rates`, as a lower bound if some are unknown. `None` if all are unknown.
fn total(rates: &[Option<f64>], format: fn(f64) -> String) -> Option<String> {
    let sum = format(rates.iter().flatten().fold(0.0, |sum, rate| sum + rate));
    if rates.iter().all(Option::is_some) {
        Some(sum)
    } else {
        rates.iter().any(Option::is_some).then(|| format!("≥ {sum}"))
    }
}

fn whole(rate: f64) -> String {
    format!("{rate:.0}")
}

fn view_of<'a>(rows: &'a [Row<'a>]) -> View<'a, Row<'a>> {
    View::of(rows)
        .field("topic", "Topic", Cell::Topic, |row| &row.topic.name)
        .json("recordsPerSecond", |row| row.records_per_second)
        .json("bytesPerSecond", |row| row.bytes_per_second)
        .json("readsPerSecond", |row| row.reads_per_second)
        .column("Records/s", Cell::Count, |row| row.records_per_second.map(whole))
        .column("Written", Cell::Bytes, |row| {
            row.bytes_per_second.map(|rate| format!("{}/s", size(rate as u64)))
        })
        .column("Read/s", Cell::Count, |row| row.reads_per_second.map(whole))
        .field("maxLag", "Max lag", Cell::Count, |row| row.lag)
        .field("bytes", "Size", Cell::Bytes, |row| row.bytes)
        .column("Partitions", Cell::Count, |row| row.topic.partitions.len())
        .field("underReplicated", "Under-replicated", Cell::Count, |row| {
            row.topic.partitions.iter().filter(|partition| partition.is_under_replicated()).count()
        })
}

/// Returns the terminal's size as (lines, columns).
fn window() -> (usize, usize) {
    let size = if platform::current().has_terminal() { tcgetwinsize(std::io::stdout()).ok() } else { None };
    let size = size.filter(|size| size.ws_row > 0 && size.ws_col > 0);
    size.map_or((LINES, COLUMNS), |size| (size.ws_row.into(), size.ws_col.into()))
}

#[cfg(test)]
mod tests {
    use chronik_admin::Partition;
    use chronik_types::{ErrorCode, TopicId};

    use super::*;

    fn topic(leaders: &[Option<i32>]) -> Topic {
        let partition = |(index, leader): (i32, &Option<i32>)| Partition {
            index,
            error: ErrorCode::None,
            leader: leader.map(NodeId),
            leader_epoch: 0,
            replicas: vec![1],
            isr: vec![1],
            offline: Vec::new(),
            arriving: None,
        };
        let partitions = (0..).zip(leaders).map(partition).collect();
        Topic { name: "a".into(), id: TopicId::ZERO, is_internal: false, error: ErrorCode::None, partitions }
    }

    #[test]
    fn a_leader_that_answers_again_adds_no_records() {
        let ends = |all: &[i64]| -> Ends {
            (0..).zip(all).map(|(index, end)| (("a".to_owned(), index), *end)).collect()
        };
        let before = ends(&[10]);
        let now = ends(&[13, 9000]);
        assert_eq!(written(&topic(&[Some(1), Some(2)]), &before, &now), None);
        assert_eq!(written(&topic(&[Some(1), None]), &before, &now), Some(3));
        assert_eq!(written(&topic(&[None, None]), &before, &now), None);
    }

    #[test]
    fn a_total_says_when_rates_are_unknown() {
        assert_eq!(total(&[], whole).unwrap(), "0");
        assert_eq!(total(&[Some(1.0), Some(2.0)], whole).unwrap(), "3");
        assert_eq!(total(&[Some(1.0), None], whole).unwrap(), "≥ 1");
        assert_eq!(total(&[None], whole), None);
    }
}
