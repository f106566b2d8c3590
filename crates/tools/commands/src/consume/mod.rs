//! `chronik consume`: reads records from topics and prints them.
//!
//! With `--group`, the command starts at the group's committed offsets and commits the offsets of the records it has
//! printed, without joining. With `--share`, it is a member of a share group.

mod decode;
mod share;
mod sources;

use std::time::Duration;

use anyhow::{Result, bail};
use chronik_admin::group::{self, Kind, Offsets};
use chronik_admin::records::{Expression, From, Position, Span};
use chronik_admin::text::{escape, time};
use chronik_admin::{Client, Error, Isolation, note, platform};
use chronik_records::batch::Record;
use chronik_types::SortedMap;
use regex::bytes::Regex;

use crate::Printer;
use crate::options::candidates::{groups, topics};
use crate::options::connect::Connect;
use crate::options::registry::Location;
use crate::options::topic_pattern::matching;
use crate::output::print::printable;
use crate::output::record::{Layout, Place};
use crate::terminal::progress::Progress;
use decode::Decoding;
use sources::{Source, discover};

/// How long one round of fetches waits for records. It is split among the round's fetches.
const WAIT: Duration = Duration::from_millis(500);
/// The shortest pause between two searches for new topics and partitions.
const DISCOVERY_PAUSE: Duration = Duration::from_secs(1);

#[derive(clap::Args)]
pub struct Arguments {
    /// Topics to read, or patterns such as 'orders-*'
    #[arg(required = true, add = topics())]
    topics: Vec<String>,
    /// Partitions to read, separated by commas [default: all]
    #[arg(long, short, value_delimiter = ',', value_parser = clap::value_parser!(i32).range(0..))]
    partition: Vec<i32>,
    /// Where to start: beginning, end, an offset, -N (the last N records of each partition), or a time:
    /// 2026-03-01T12:00 (UTC), -1h, @MILLIS
    #[arg(long, default_value = "beginning", allow_hyphen_values = true, value_name = "PLACE")]
    from: From,
    /// Where to stop, if that is before the current end; takes the same values as --from
    #[arg(long, allow_hyphen_values = true, value_name = "PLACE", conflicts_with_all = ["follow", "idle_timeout"])]
    until: Option<From>,
    /// Start at this group's committed offsets (--from applies to partitions without one), and commit what was printed;
    /// the group must have no members
    #[arg(long, short, value_name = "GROUP", conflicts_with_all = ["key", "grep", "expression"], add = groups())]
    group: Option<String>,
    /// Join this share group, and accept each record after printing it; waits for new records, like --follow
    #[arg(long, value_name = "GROUP", add = groups(),
        conflicts_with_all = ["partition", "from", "until", "group", "key", "grep", "expression", "read_committed"])]
    share: Option<String>,
    /// With --share: hold the printed records and release them at the end, which uses up one delivery attempt of each
    #[arg(long, requires = "share", conflicts_with = "reject")]
    release: bool,
    /// With --share: reject the printed records, so that they become dead letters or are discarded
    #[arg(long, requires = "share")]
    reject: bool,
    /// Only records with this key; Chronik's brokers search for it, and are much faster from the second search on
    #[arg(long, short, allow_hyphen_values = true, value_name = "TEXT")]
    key: Option<String>,
    /// Only records whose key, value or headers match this regular expression
    #[arg(long, value_name = "REGEX")]
    grep: Option<Regex>,
    /// Only records for which this CEL expression is true, such as 'value.total > 100 && key.id == 7'; it sees key,
    /// value, headers, partition, offset and timestamp
    #[arg(long = "where", value_name = "EXPRESSION")]
    expression: Option<Expression>,
    /// Stop after this many records
    #[arg(long, short = 'n', value_name = "N")]
    max_messages: Option<u64>,
    /// Keep waiting for new records, also of new partitions and of new topics that match [default: stop at the end
    /// offset from when reading started]
    #[arg(long, short)]
    follow: bool,
    /// Wait for new records until none has arrived for this long, such as 10s
    #[arg(long, value_name = "DURATION", value_parser = time::duration)]
    idle_timeout: Option<Duration>,
    /// Skip records of open and aborted transactions
    #[arg(long)]
    read_committed: bool,
    /// Print keys and values as they are stored, and a schedule's state records too [default: as JSON, if they name a
    /// schema of the registry]
    #[arg(long)]
    raw: bool,
    /// Print Avro in its own JSON encoding [default: with decimals, dates and times, and plain unions]
    #[arg(long, conflicts_with = "raw")]
    avro_json: bool,
    #[command(flatten)]
    layout: Layout,
    #[command(flatten)]
    location: Location,
    #[command(flatten)]
    connect: Connect,
}

/// # Errors
/// A topic cannot be read, the group is in use or of the wrong kind, or the output cannot be written.
pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    let mut client = arguments.connect.client();
    let mut names = arguments.topics.clone();
    if arguments.has_pattern() {
        names = matching(&names, &client.retry(Client::all_topics)?)?;
    }
    if let Some(group) = &arguments.share {
        return share::run(arguments, client, group, &names, printer);
    }
    let mut committed = Offsets::new();
    if let Some(group) = &arguments.group {
        if group::describe_if_exists(&mut client, group)?.is_some_and(|found| found.kind == Kind::Share) {
            bail!("{group} is a share group; read from it with --share");
        }
        group::check_empty(&mut client, group)?;
        committed = client.retry(|client| group::committed(client, group))?;
    }
    let span = Span { from: arguments.from, until: arguments.until, committed: &committed };
    let mut sources = Vec::new();
    let mut unread = Vec::new();
    for name in &names {
        let (topic, offline) = client.topic_in_part(name, &arguments.partition)?;
        let mut partitions = arguments.partition.clone();
        if partitions.is_empty() {
            partitions = topic.partitions.iter().map(|partition| partition.index).collect();
        }
        // A reader that follows has no end at which it could report them, so it must wait for their leaders.
        if !arguments.follows() {
            partitions.retain(|index| !offline.contains(index));
            unread.extend(offline.iter().map(|index| format!("{name}-{index}")));
        }
        let mut source = Source::new(arguments, topic.clone());
        let positions = source.reader.assign(&mut client, topic, &partitions, &span)?;
        let reads_all_there_is =
            !arguments.follows() && arguments.group.is_none() && arguments.until.is_none();
        if reads_all_there_is
            && offline.is_empty()
            && let Some(note) = empty_note(name, &positions)
        {
            note!("{note}");
        }
        sources.push(source);
    }
    let progress = if arguments.is_search() {
        let positions = sources.iter().flat_map(|source| &source.reader.positions);
        Progress::of_search(positions.map(|position| (position.end - position.next).max(0) as u64).sum())
    } else if printer.is_terminal() {
        Progress::hidden()
    } else {
        Progress::new(None)
    };
    let left = arguments.max_messages.unwrap_or(u64::MAX);
    let mut reader = Reading { arguments, client, decoding: Decoding::new(arguments), left, progress };
    let result = reader.run(&mut sources, printer);
    reader.progress.finish();
    if result.is_ok() && !unread.is_empty() {
        bail!("not read, for lack of a leader: {}; see `chronik cluster status`", unread.join(", "));
    }
    let failure = arguments.expression.as_ref().and_then(Expression::failure);
    if let Some(failure) = failure
        && reader.left == left
    {
        note!("no record matches; {}", printable(&failure));
    }
    result
}

/// Returns a note for the user if there is nothing to read, as when `--from` is past the end of every partition.
fn empty_note(name: &str, positions: &[Position]) -> Option<String> {
    if positions.iter().any(|position| position.next < position.end) {
        return None;
    }
    let last = positions.iter().max_by_key(|position| position.end)?;
    Some(match (last.end, positions.len()) {
        (0, _) => format!("{name} has no records yet; --follow waits for them"),
        (end, 1) => format!(
            "no records from there on: {name}-{} ends at {end}; --follow waits at the end",
            last.partition
        ),
        (end, count) => format!(
            "no records from there on: the longest of {count} partitions of {name} ends at {end}; --follow waits at the end"
        ),
    })
}

struct Reading<'a> {
    arguments: &'a Arguments,
    client: Client,
    decoding: Decoding<'a>,
    /// How many records may still be printed.
    left: u64,
    progress: Progress,
}

impl Reading<'_> {
    fn run(&mut self, sources: &mut Vec<Source>, printer: &mut Printer) -> Result<()> {
        let mut last_progress = platform::elapsed();
        let mut discover_at = last_progress + DISCOVERY_PAUSE;
        while self.left > 0 {
            let began = platform::elapsed();
            if self.arguments.follows() && began >= discover_at {
                discover(self.arguments, &mut self.client, sources)?;
                // Listing a large cluster is slow, so it gets only a small share of the time.
                let now = platform::elapsed();
                discover_at = now + DISCOVERY_PAUSE.max(now.saturating_sub(began) * 20);
            }
            let open = sources.iter().filter(|source| !self.wanted(source).is_empty()).count();
            if open == 0 {
                if !self.arguments.follows() {
                    break;
                }
                platform::sleep(WAIT);
            }
            let mut offsets = SortedMap::new();
            for source in &mut *sources {
                let Err(error) = self.read(source, open, &mut offsets, printer) else { continue };
                let is_deleted = matches!(error.downcast_ref::<Error>(), Some(Error::MissingTopic { .. }));
                let name = &source.reader.topic.name;
                if !is_deleted || !self.arguments.follows() || self.arguments.topics.contains(name) {
                    return Err(error);
                }
                note!("warning: topic {name} was deleted");
                source.reader.positions.clear();
            }
            // Flush after each round, so that the reader of a pipe sees records without waiting for a full buffer.
            printer.flush()?;
            if offsets.is_empty() {
                let idle = platform::elapsed().saturating_sub(last_progress);
                if self.arguments.idle_timeout.is_some_and(|limit| idle >= limit) {
                    break;
                }
                continue;
            }
            last_progress = platform::elapsed();
            if let Some(group) = &self.arguments.group {
                group::commit(&mut self.client, group, &offsets)?;
            }
        }
        Ok(())
    }

    /// Fetches once from a topic and prints the records. Adds the new position of each partition that advanced to
    /// `offsets`.
    fn read(
        &mut self,
        source: &mut Source,
        open: usize,
        offsets: &mut SortedMap<(String, i32), i64>,
        printer: &mut Printer,
    ) -> Result<()> {
        let mut wanted = self.wanted(source);
        if wanted.is_empty() {
            return Ok(());
        }
        // Split the wait among the `open` topics. They are fetched in turn, so a long poll for one would delay the
        // others' records.
        let wait = WAIT / open as u32;
        let Source { reader, search, hidden } = source;
        let name = reader.topic.name.clone();
        let all = if let Some(search) = search {
            let encoder = &mut |identifier, key: &_| self.decoding.key_payloads(&name, identifier, key);
            let all = reader.search(&mut self.client, search, &mut wanted, wait, encoder)?;
            for moved in wanted {
                let Some(at) = reader.index_of(moved.partition) else { continue };
                let skipped = moved.next - std::mem::replace(&mut reader.positions[at], moved).next;
                if skipped > 0 {
                    self.progress.add(0, if self.arguments.is_search() { skipped as u64 } else { 0 });
                    offsets.insert((name.clone(), moved.partition), moved.next);
                }
            }
            all
        } else {
            reader.fetch(&mut self.client, &wanted, wait)?
        };
        for fetched in all {
            let Some(at) = reader.index_of(fetched.partition) else { continue };
            let position = &mut reader.positions[at];
            let before = position.next;
            let end = position.end;
            let left = self.left;
            let mut bytes = 0;
            fetched.read(position, |timestamp_type, record| {
                if self.left == 0 || (!self.arguments.follows() && record.offset.0 >= end) {
                    return Ok(false);
                }
                if !self.arguments.raw && hidden.contains(&mut self.client, &reader.topic, record) {
                    return Ok(true);
                }
                let place = Place {
                    topic: &name,
                    partition: fetched.partition,
                    timestamp_type,
                    delivery_count: None,
                };
                if self.decoding.print(printer, place, record)? {
                    self.left -= 1;
                    bytes += record.value.map_or(0, <[u8]>::len) as u64;
                    if printer.is_terminal() {
                        self.progress.finish();
                    }
                }
                Ok(true)
            })?;
            if self.arguments.is_search() {
                // Flush the matching records first, so that the progress line is drawn below them.
                printer.flush()?;
                self.progress.add(left - self.left, (position.next.min(end) - before) as u64);
            } else {
                self.progress.add(left - self.left, bytes);
            }
            if position.next > before {
                offsets.insert((name.clone(), position.partition), position.next);
            }
        }
        Ok(())
    }

    /// Returns the partitions that are still to be fetched: all when following, otherwise those before their end.
    fn wanted(&self, source: &Source) -> Vec<Position> {
        let is_open = |position: &&Position| self.arguments.follows() || position.next < position.end;
        source.reader.positions.iter().filter(is_open).copied().collect()
    }
}

impl Arguments {
    fn isolation(&self) -> Isolation {
        if self.read_committed { Isolation::ReadCommitted } else { Isolation::ReadUncommitted }
    }

    fn has_pattern(&self) -> bool {
        self.topics.iter().any(|name| name.contains(['*', '?']))
    }

    /// Returns whether reading continues past the end offset.
    fn follows(&self) -> bool {
        self.follow || self.idle_timeout.is_some()
    }

    /// Returns whether this is a search: a filter is given, and reading stops at known end offsets.
    fn is_search(&self) -> bool {
        !self.follows() && (self.key.is_some() || self.grep.is_some() || self.expression.is_some())
    }

    /// Returns whether a record passes the `--key` and `--grep` filters.
    fn wants(&self, record: &Record<'_>) -> bool {
        let has_key = self.key.as_ref().is_none_or(|key| record.key == Some(key.as_bytes()));
        let headers = record.headers.iter().flat_map(|header| [Some(header.key), header.value]);
        let mut parts = [record.key, record.value].into_iter().chain(headers).flatten();
        let is_in = |regex: &Regex, part: &[u8]| {
            regex.is_match(part)
                || escape::without_json_escapes(part).is_some_and(|plain| regex.is_match(&plain))
        };
        has_key && self.grep.as_ref().is_none_or(|regex| parts.any(|part| is_in(regex, part)))
    }
}
