//! The parts of a share group's page: what is waiting, in flight, delivered again and dead.

use chronik_admin::queue::{Counts, Dead, Row, Status};
use chronik_admin::text::time;
use chronik_net::clock;
use maud::{Markup, html};

use super::{offset_link, reset_link};
use crate::parts::{count_if_known, quoted, topic_link, unknown};
use crate::table::Table;
use crate::visit::{Visit, link};

/// Reads one number of a partition's or a group's counts.
type Count = fn(&Counts) -> Option<i64>;

/// The counts that only a share group has, with their headings.
const COUNTS: [(&str, Count); 5] = [
    ("Waiting", |counts| counts.waiting),
    ("In flight", |counts| counts.in_flight),
    ("Redelivered", |counts| counts.redelivered),
    ("Archiving", |counts| counts.archiving),
    ("Dead", |counts| counts.dead),
];

/// Renders the totals, as items of the page's list of facts.
pub(super) fn facts(status: &Status) -> Markup {
    let total = status.total();
    html! { @if !status.rows.is_empty() {
        @for (name, count) in COUNTS { div { dt { (name) } dd { (count_if_known(count(&total))) } } }
        div { dt { "Oldest" } dd { (oldest(&total)) } }
    } }
}

/// Renders the table of partitions, with its explanations.
pub(super) fn partitions(visit: &Visit, id: &str, status: &Status) -> Markup {
    if status.rows.is_empty() {
        return html! { p.quiet { "The group has no partitions yet." } };
    }
    let mut table = Table::new(visit, "")
        .text("Topic", |row: &&Row| row.topic.clone())
        .number("Partition", |row| i64::from(row.partition))
        .number("Start offset", |row| row.start)
        .number("Lag", |row| row.counts.lag);
    for (name, count) in COUNTS {
        table = table.number(name, move |row| count(&row.counts));
    }
    let table = table.number("Oldest", |row| row.counts.oldest.map(|oldest| !oldest.0)).plain("");
    let table = table.sorted_by("topic").page(status.rows.iter().collect());
    html! {
        @for blocked in &status.blocked { div.trouble role="alert" {
            p { (blocked) }
            p.quiet { "The records wait. " code { (visit.command("doctor")) } " says what to do." }
        } }
        (table.filter("Topic"))
        (table.render(|row| row_cells(id, row)))
        p.quiet { (status.notes().join(" ")) }
        @if let Dead::Letters { topic, .. } = &status.dead {
            p {
                a href=(link("/records", &[("topic", topic)])) { "Read the dead letters" } ", or put them back with "
                code { (visit.command(&format!("group redrive {}", quoted(id)))) }
            }
        }
    }
}

fn row_cells(id: &str, row: &Row) -> Markup {
    html! {
        th scope="row" { (topic_link(&row.topic)) }
        td.number { (row.partition) }
        td.number { (offset_link(&row.topic, row.partition, row.start)) }
        td.number { (count_if_known(row.counts.lag)) }
        @for (_, count) in COUNTS { td.number { (count_if_known(count(&row.counts))) } }
        td.number { (oldest(&row.counts)) }
        td.number { (reset_link(id, &row.topic, Some(row.partition))) }
    }
}

fn oldest(counts: &Counts) -> String {
    counts.oldest.map_or_else(unknown, |oldest| time::age(oldest, clock::now()))
}
