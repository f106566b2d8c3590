//! `/records`: browses a topic from its end, its beginning, an offset or a time. Records can be searched by key,
//! text or an expression, and followed live.
//!
//! The offsets to continue from are in the URL of the next page (`0:1500,1:1498`), so the server keeps no state per
//! visitor.

mod change;
mod columns;
mod decode;
mod delivery;
pub(crate) mod download;
mod filter;
mod format;
mod history;
mod original;
mod read;
mod search;
mod stored;
mod view;
pub(crate) mod write;

use anyhow::{Context, Result, anyhow};
use chronik_admin::group::Offsets;
use chronik_admin::records::{From, Position, Span, positions};
use chronik_admin::text::{format_error, time};
use chronik_admin::{Client, Error, Isolation, Topic};
use chronik_registry::framing::Part;
use chronik_types::SortedMap;
use maud::{Markup, html};

use super::parts::{command, count, quoted, with_code};
use super::topics::{find, header};
use super::visit::{Answer, Visit, link};
use super::{page, response};
use columns::Column;
pub(crate) use decode::{Content, Decoder};
pub(crate) use filter::Filter;
use format::{AVRO_JSON, Format};
use read::Found;
pub(crate) use read::Reading;
use search::Search;

/// The most records taken from one partition for a page, and the most shown on a newest-first page.
const ROWS: usize = 50;
/// The fewest records read from each partition, however many partitions there are.
const ROWS_MIN: usize = 5;
/// The most partitions that are read together. Each costs a request, and adds to the URL of the next page.
const PARTITIONS_MAX: usize = 1000;
/// Longer keys, values and headers are truncated in the list. The record's own page shows up to `SHOWN_BYTES`.
const LISTED_BYTES: usize = 8 << 10;
const SHOWN_BYTES: usize = 4 << 20;

/// Where browsing starts.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Order {
    Newest,
    Oldest,
    At,
}

/// The query, parsed from the request.
struct Wanted {
    topic: Topic,
    /// The only partition to show; `None` shows those of the first [`PARTITIONS_MAX`] that have a leader.
    one: Option<i32>,
    partitions: Vec<i32>,
    order: Order,
    at: String,
    filter: Filter,
    columns: Vec<Column>,
}

impl Wanted {
    fn of(visit: &Visit, client: &mut Client) -> Result<Wanted> {
        let topic = find(client, visit.field("topic"))?;
        let one = visit.number::<i32>("partition")?;
        let partitions = if let Some(one) = one {
            // Fails unless the partition exists and has a leader.
            topic.leader(one)?;
            vec![one]
        } else {
            let led =
                topic.partitions.iter().take(PARTITIONS_MAX).filter(|partition| partition.leader.is_some());
            led.map(|partition| partition.index).collect()
        };
        let at = visit.field("at").to_owned();
        let order = match visit.field("from") {
            _ if is_history(visit) => Order::Newest,
            "oldest" => Order::Oldest,
            "at" if !at.is_empty() => Order::At,
            _ => Order::Newest,
        };
        Ok(Wanted { topic, one, partitions, order, at, filter: Filter::default(), columns: Vec::new() })
    }

    /// Parses the request's filter and columns. This is separate from `of`, so that the page can still show its form if
    /// they are invalid.
    fn refine(&mut self, visit: &Visit) -> Result<()> {
        self.filter = Filter::of(visit)?;
        self.columns = columns::chosen(visit)?;
        Ok(())
    }

    /// Returns how many records to take from each partition.
    fn each(&self) -> usize {
        (4 * ROWS / self.partitions.len().max(1)).clamp(ROWS_MIN, ROWS)
    }

    /// Returns the range of offsets to read in each partition.
    fn begin(&self, visit: &Visit, client: &mut Client) -> Result<Vec<Position>> {
        let next = read_next(visit.field("next"));
        let from = match self.order {
            _ if !next.is_empty() => From::Beginning,
            Order::Newest if !self.is_search(visit) => return self.last(visit, client),
            Order::Newest | Order::Oldest => From::Beginning,
            Order::At => self
                .at
                .parse::<From>()
                .map_err(|reason| anyhow!("{:?} is not a valid position: {reason}", self.at))?,
        };
        let mut places = places_from(client, &self.topic, &self.partitions, from)?;
        for place in &mut places {
            if let Some(next) = next.get(&place.partition) {
                place.next = place.next.max(*next);
            }
        }
        if let From::Offset(_) = from {
            // Clamp the offset to the log's range, since fetching outside it would fail.
            let firsts = places_from(client, &self.topic, &self.partitions, From::Beginning)?;
            for (place, first) in places.iter_mut().zip(firsts) {
                place.next = place.next.clamp(first.next, first.end.max(first.next));
            }
        }
        Ok(places)
    }

    /// Returns the range of each partition's newest records, or of those preceding the `before` offsets in the URL.
    fn last(&self, visit: &Visit, client: &mut Client) -> Result<Vec<Position>> {
        let before = read_next(visit.field("before"));
        let mut places = places_from(client, &self.topic, &self.partitions, From::Beginning)?;
        for place in &mut places {
            place.end = before.get(&place.partition).map_or(place.end, |before| place.end.min(*before));
            place.next = place.next.max(place.end - self.each() as i64);
        }
        Ok(places)
    }

    /// Prepares to read `each` records per partition, of which `limit` bytes are kept.
    fn reading<'a>(&'a self, visit: &'a Visit, each: usize, keeps_last: bool, limit: usize) -> Reading<'a> {
        let decoder = Decoder::new(visit, &self.topic.name, limit);
        Reading {
            topic: &self.topic,
            filter: &self.filter,
            each,
            keeps_last,
            decoder,
            columns: &self.columns,
        }
    }

    /// Whether the request is a search through the topic. A live page with a filter is not: it filters only the newest
    /// records.
    fn is_search(&self, visit: &Visit) -> bool {
        !self.filter.is_empty() && visit.field("live").is_empty()
    }

    /// Takes the next step of a search. Returns the search, and the items that it adds to the list.
    fn search(&self, visit: &Visit, client: &mut Client) -> Result<(Search, Markup)> {
        let is_backward = self.order == Order::Newest;
        let mut search = Search::of(visit, self.begin(visit, client)?, is_backward)?;
        let limit = if is_history(visit) { history::COMPARED_BYTES } else { LISTED_BYTES };
        let reading = self.reading(visit, ROWS + 1, is_backward, limit);
        let found = search.step(&reading, client)?;
        let rows;
        if is_history(visit) {
            (rows, search.newer) = history::items(visit, &reading, client, found)?;
        } else {
            rows = html! { @for record in &found { (view::row(visit, record)) } };
        }
        let items = html! { (rows) (search.next_step(visit)) };
        Ok((search, items))
    }

    fn command(&self, visit: &Visit) -> String {
        let from = match self.order {
            _ if !visit.field("live").is_empty() => "end --follow".to_owned(),
            Order::Newest if self.filter.is_empty() => format!("-{}", self.each()),
            Order::Newest | Order::Oldest => "beginning".to_owned(),
            Order::At => quoted(&self.at),
        };
        let mut words = vec![format!("consume {} --from {from}", quoted(&self.topic.name))];
        words.extend(self.one.map(|one| format!("--partition {one}")));
        words.extend(self.filter.options());
        words
            .extend((visit.field(Format::field(Part::Value)) == AVRO_JSON).then(|| "--avro-json".to_owned()));
        words.push("--print partition,offset,timestamp,key,value".to_owned());
        words.join(" ")
    }
}

/// Returns whether the request is for a key's history.
fn is_history(visit: &Visit) -> bool {
    !visit.field("history").is_empty() && !visit.field("key").is_empty()
}

/// Resolves `from` to a start position and current end offset for each partition.
pub(crate) fn places_from(
    client: &mut Client,
    topic: &Topic,
    partitions: &[i32],
    from: From,
) -> Result<Vec<Position>, Error> {
    let span = Span { from, until: None, committed: &Offsets::new() };
    positions(client, topic, partitions, &span, Isolation::ReadUncommitted)
}

/// Returns a URL for `path` with the current topic, partition, filters, formats and columns, plus the fields in `more`.
fn same(visit: &Visit, path: &str, more: &[(&str, &str)]) -> String {
    let fields = [
        "topic",
        "partition",
        "key",
        "text",
        "where",
        "columns",
        "history",
        Format::field(Part::Key),
        Format::field(Part::Value),
    ]
    .map(|name| (name, visit.field(name)));
    link(path, &[&fields[..], more].concat())
}

/// Returns the `before` offsets for the page of older records, or `None` if there are no older records. `begun` holds
/// the ranges that this page read and `all` the records found in them, of which only the first `shown` are displayed.
fn older(begun: &[Position], all: &[Found], shown: usize, each: usize) -> Option<String> {
    let mut is_more = false;
    let before = begun.iter().map(|place| {
        let of_partition = |records: &[Found]| {
            records
                .iter()
                .filter(|record| record.partition == place.partition)
                .map(|record| record.offset)
                .min()
        };
        let next = match (of_partition(&all[..shown]), of_partition(all)) {
            (Some(first), _) => first,
            (None, Some(_)) => place.end,
            // The range had no records, because compaction removed them.
            (None, None) => place.next,
        };
        is_more |= next > place.next || (place.next > 0 && place.next == place.end - each as i64);
        Position { next, ..*place }
    });
    let before = write_next(&before.collect::<Vec<_>>());
    is_more.then_some(before)
}

/// Parses partition offsets of the form `0:1500,1:1498`.
fn offsets(text: &str) -> impl Iterator<Item = (i32, i64)> {
    let pairs = text.split(',').filter_map(|pair| pair.split_once(':'));
    pairs.filter_map(|(partition, offset)| Some((partition.parse().ok()?, offset.parse().ok()?)))
}

fn read_next(text: &str) -> SortedMap<i32, i64> {
    offsets(text).collect()
}

fn write_next(positions: &[Position]) -> String {
    positions.iter().map(|place| format!("{}:{}", place.partition, place.next)).collect::<Vec<_>>().join(",")
}

/// Renders a page of records.
pub(crate) fn show(visit: &Visit) -> Result<Answer> {
    let mut client = visit.client();
    let mut wanted = Wanted::of(visit, &mut client)?;
    let content = wanted.refine(visit).and_then(|()| {
        let render = if wanted.is_search(visit) { begin_search } else { browse };
        render(visit, &wanted, &mut client)
    });
    // Show an error inside the topic's page, so that its other tabs stay reachable if the visitor may not read it or a
    // leader does not answer.
    Ok(match content {
        Ok(content) => Answer::Page(frame(visit, &wanted, &mut client, &content)),
        Err(error) => {
            let problem = html! { p.bad role="alert" { (with_code(&format_error(&error))) } };
            Answer::Other(response::html(
                page::status_of(&error),
                frame(visit, &wanted, &mut client, &problem),
            ))
        }
    })
}

/// Renders the first step of a search.
fn begin_search(visit: &Visit, wanted: &Wanted, client: &mut Client) -> Result<Markup> {
    let (search, items) = wanted.search(visit, client)?;
    Ok(html! {
        p.quiet {
            span #progress aria-live="polite" { (search.progress(wanted.filter.failure())) }
            " " button #stop type="button" hidden { "Stop" }
        }
        (view::list(visit, &wanted.columns, &items))
        nav.pages #more { (search.next_page(visit)) }
    })
}

/// Answers the request for the next step of a search with what it finds, and with the new progress.
pub(crate) fn search_on(visit: &Visit) -> Result<Answer> {
    let mut client = visit.client();
    let mut wanted = Wanted::of(visit, &mut client)?;
    wanted.refine(visit)?;
    let (search, items) = wanted.search(visit, &mut client)?;
    Ok(Answer::Part(html! {
        (items)
        span #progress hx-swap-oob="innerHTML" { (search.progress(wanted.filter.failure())) }
        nav #more hx-swap-oob="innerHTML" { (search.next_page(visit)) }
    }))
}

/// Renders the record list of a page that is not a search.
fn browse(visit: &Visit, wanted: &Wanted, client: &mut Client) -> Result<Markup> {
    let mut places = wanted.begin(visit, client)?;
    let is_continued = !visit.field("next").is_empty();
    let is_newest = wanted.order == Order::Newest && !is_continued;
    let reading = wanted.reading(visit, wanted.each(), is_newest, LISTED_BYTES);
    let begun = places.clone();
    let (mut found, _) = reading.run(client, &mut places)?;
    found.sort_by_key(|record| (record.timestamp, record.partition, record.offset));
    let mut before = None;
    if is_newest {
        found.reverse();
        let shown = found.len().min(ROWS);
        before = older(&begun, &found, shown, wanted.each());
        found.truncate(shown);
    }
    let is_live = !visit.field("live").is_empty();
    let is_over = places.iter().all(|place| place.next >= place.end);
    let order = if is_newest { "newest" } else { "oldest" };
    let more = same(visit, "/records", &[("from", order), ("next", &write_next(&places))]);
    Ok(html! {
        p.quiet aria-live="polite" {
            @if is_live { "New records appear at the top." }
            @else if found.is_empty() { "No records." }
            @else if is_newest { "Newest first." } @else { "Oldest first." }
        }
        (view::list(visit, &wanted.columns, &html! {
            @if is_live { (poller(visit, &places)) }
            @for record in &found { (view::row(visit, record)) }
        }))
        @if !is_live {
            @if let Some(before) = before {
                nav.pages { a href=(same(visit, "/records", &[("before", &before)])) rel="next" { "Older →" } }
            } @else if !is_over { nav.pages { a href=(more) rel="next" { "Next →" } } }
        }
    })
}

/// Renders the page around a list.
fn frame(visit: &Visit, wanted: &Wanted, client: &mut Client, content: &Markup) -> Markup {
    let body = html! {
        (header(visit, client, &wanted.topic))
        @if is_history(visit) {
            h2 { "History of the key " code { (view::one_line(visit.field("key"))) } }
            p.quiet { "Newest first. Each value is compared with the one before it in its partition, without aborted records." }
        } @else { (form(visit, wanted)) }
        @if wanted.one.is_none() && wanted.topic.partitions.len() > PARTITIONS_MAX {
            p role="note" {
                "Only the first " (count(PARTITIONS_MAX as i64)) " of " (count(wanted.topic.partitions.len() as i64))
                " partitions are read. Enter another partition above, or use the command below, which reads all."
            }
        }
        (content)
        (command(visit, &wanted.command(visit)))
    };
    page::frame(visit, &wanted.topic.name, &body)
}

/// Answers a live page's poll with the new records and the element that triggers the next poll.
pub(crate) fn follow(visit: &Visit) -> Result<Answer> {
    let mut client = visit.client();
    let mut wanted = Wanted::of(visit, &mut client)?;
    wanted.refine(visit)?;
    let mut places = wanted.begin(visit, &mut client)?;
    let reading = wanted.reading(visit, ROWS, true, LISTED_BYTES);
    let (mut found, _) = reading.run(&mut client, &mut places)?;
    found.sort_by_key(|record| std::cmp::Reverse((record.timestamp, record.partition, record.offset)));
    Ok(Answer::Part(html! {
        (poller(visit, &places))
        @for record in &found { (view::row(visit, record)) }
    }))
}

/// Renders the element that polls for new records and that htmx replaces with them.
fn poller(visit: &Visit, places: &[Position]) -> Markup {
    let next = same(visit, "/records/new", &[("next", &write_next(places))]);
    html! { li.poller hx-get=(next) hx-trigger="load delay:1s" hx-swap="outerHTML" aria-hidden="true" {} }
}

fn form(visit: &Visit, wanted: &Wanted) -> Markup {
    let order =
        |value: &str, is_it: bool, text: &str| html! { option value=(value) selected[is_it] { (text) } };
    let is_live = !visit.field("live").is_empty();
    let live = same(visit, "/records", &[("live", if is_live { "" } else { "1" })]);
    html! {
        form.filter action="/records" role="search" {
            input type="hidden" name="topic" value=(wanted.topic.name);
            label { "From" select name="from" {
                (order("newest", wanted.order == Order::Newest, "the end"))
                (order("oldest", wanted.order == Order::Oldest, "the beginning"))
                (order("at", wanted.order == Order::At, "offset or time:"))
            } }
            label { "Offset or time (UTC)" input name="at" value=(wanted.at) placeholder="1500 or 2026-03-01T12:00" size="18"; }
            label { "Partition" @if wanted.topic.partitions.len() > PARTITIONS_MAX {
                input type="number" name="partition" min="0" max=(wanted.topic.partitions.len() - 1) value=[wanted.one];
            } @else {
                select name="partition" {
                    option value="" { "all" }
                    @for partition in &wanted.topic.partitions {
                        option value=(partition.index) selected[wanted.one == Some(partition.index)] {
                            (partition.index)
                        }
                    }
                }
            } }
            label { "Key" input name="key" value=(visit.field("key")) placeholder="whole key" size="10"; }
            label { "Text" input #search type="search" name="text" value=(visit.field("text")) placeholder="in key, value, headers" size="18"; }
            (formats(visit))
            label.where { "Where (CEL, with key, value, headers, partition, offset and timestamp)"
                input name="where" value=(visit.field("where")) placeholder="value.total > 100 && value.due < \"2027-02\"" spellcheck="false";
            }
            label.fields { "Columns"
                input name="columns" value=(visit.field("columns")) placeholder="value.total, headers.trace" spellcheck="false";
            }
            button.main { "Read" }
            a.button href=(live) { @if is_live { "Stop" } @else { "Follow live" } }
        }
    }
}

/// Renders the fields that choose how keys and values are decoded.
fn formats(visit: &Visit) -> Markup {
    html! { @for part in [Part::Key, Part::Value] {
        label { (part.of("Key as", "Value as")) select name=(Format::field(part)) {
            option value="" { (Format::Auto.name()) }
            option selected[visit.field(Format::field(part)) == AVRO_JSON] { (AVRO_JSON) }
            (Format::options(visit.field(Format::field(part))))
        } }
    } }
}

/// Renders a single record's own page.
pub(crate) fn one(visit: &Visit) -> Result<Answer> {
    let mut client = visit.client();
    let mut wanted = Wanted::of(visit, &mut client)?;
    let partition = wanted.one;
    let offset = visit.number::<i64>("offset")?;
    let (partition, offset) = partition.zip(offset).context("the URL must name a partition and an offset")?;
    (wanted.partitions, wanted.order, wanted.at) = (vec![partition], Order::At, offset.to_string());
    let mut places = wanted.begin(visit, &mut client)?;
    let reading = wanted.reading(visit, 1, false, SHOWN_BYTES);
    let (found, _) = reading.run(&mut client, &mut places)?;
    let name = &*wanted.topic.name;
    let record = found.first().filter(|record| record.offset == offset);
    let record = record.ok_or_else(|| stored::missing(name, partition, offset))?;
    let body = html! {
        div.title { h1 { a href=(link("/records", &[("topic", name)])) { (name) } " " (partition) ":" (offset) } (view::mark(record.outcome)) }
        p { time datetime=(time::format(record.timestamp)) { (time::format(record.timestamp)) } }
        section.card { (view::whole(visit, record, false)) }
        (command(visit, &format!("consume {} --partition {partition} --from {offset} -n 1 -o json", quoted(name))))
    };
    Ok(Answer::Page(page::frame(visit, &format!("{name} {partition}:{offset}"), &body)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn next_offsets_round_trip_through_the_url() {
        let places =
            [Position { partition: 0, next: 15, end: 20 }, Position { partition: 3, next: 1, end: 1 }];
        assert_eq!(write_next(&places), "0:15,3:1");
        assert_eq!(read_next("0:15,3:1"), [(0, 15), (3, 1)].into());
        assert_eq!(read_next("x,1:,:2,5"), SortedMap::new());
    }

    #[test]
    fn older_records_go_on_where_the_page_ends() {
        let found = |partition, offset| Found {
            partition,
            offset,
            timestamp: chronik_types::Millis(offset),
            timestamp_type: chronik_records::batch::TimestampType::CreateTime,
            outcome: None,
            key: decode::Decoded::default(),
            value: decode::Decoded::default(),
            headers: Vec::new(),
            lacks_headers: false,
            cells: Vec::new(),
        };
        let place = |partition, next, end| Position { partition, next, end };
        // Newest first. With two records shown, one of partition 0 and both of partition 1 do not fit on the page.
        let all = [found(0, 9), found(0, 8), found(0, 7), found(1, 1), found(1, 0)];
        let begun = [place(0, 7, 10), place(1, 0, 2), place(2, 0, 0)];
        assert_eq!(older(&begun, &all, 2, 3).as_deref(), Some("0:8,1:2,2:0"));
        assert_eq!(older(&begun[1..], &all[3..], 2, 3), None, "that was all");
        assert_eq!(older(&[place(0, 7, 10)], &[], 0, 3).as_deref(), Some("0:7"), "compaction took these");
    }
}
