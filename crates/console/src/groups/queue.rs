//! The parts of a share group's page: what is waiting, in flight, delivered again and dead.

use chronik_client::clock;
use chronik_client::queue::{Counts, Dead, Row, Status};
use chronik_client::text::time;
use maud::{Markup, html};

use super::shown;
use crate::parts::{Paged, count, quoted};
use crate::visit::{Visit, link};

/// Renders the totals, as items of the page's list of facts.
pub(super) fn facts(status: &Status) -> Markup {
    html! { @if !status.rows.is_empty() {
        @for (name, value) in cells(status.total()) { div { dt { (name) } dd { (value) } } }
    } }
}

/// Renders the table of partitions, with its explanations.
pub(super) fn partitions(visit: &Visit, id: &str, status: &Status) -> Markup {
    if status.rows.is_empty() {
        return html! { p.quiet { "The group has no partitions yet." } };
    }
    let page = Paged::new(visit, status.rows.iter().collect());
    html! {
        @for blocked in &status.blocked { div.trouble role="alert" {
            p { (blocked) }
            p.quiet { "The records wait. " code { (visit.command("doctor")) } " says what to do." }
        } }
        div.scroll { table {
            thead { tr {
                th { "Topic" } th.number { "Partition" } th.number { "Start offset" }
                @for (name, _) in cells(Counts::default()) { th.number { (name) } }
            } }
            tbody { @for each in &page.rows { (row(each)) } }
        } }
        (page.links("/group", &[("id", id)]))
        p.quiet { (status.notes().join(" ")) }
        @if let Dead::Letters { topic, .. } = &status.dead {
            p {
                a href=(link("/records", &[("topic", topic)])) { "Read the dead letters" } ", or put them back with "
                code { (visit.command(&format!("group redrive {}", quoted(id)))) }
            }
        }
    }
}

fn row(row: &Row) -> Markup {
    let partition = row.partition.to_string();
    html! { tr {
        th scope="row" { a href=(link("/topic", &[("name", &row.topic)])) { (row.topic) } }
        td.number { (partition) }
        td.number { @match row.start {
            Some(offset) => {
                a href=(link("/records", &[("topic", &row.topic), ("partition", &partition), ("from", "at"), ("at", &offset.to_string())])) {
                    (count(offset))
                }
            }
            None => { span.quiet { "none" } }
        } }
        @for (_, value) in cells(row.counts) { td.number { (value) } }
    } }
}

fn cells(counts: Counts) -> [(&'static str, String); 7] {
    [
        ("Lag", shown(counts.lag)),
        ("Waiting", shown(counts.waiting)),
        ("In flight", shown(counts.in_flight)),
        ("Redelivered", shown(counts.redelivered)),
        ("Archiving", shown(counts.archiving)),
        ("Dead", shown(counts.dead)),
        ("Oldest", counts.oldest.map_or_else(|| shown(None), |oldest| time::age(oldest, clock::now()))),
    ]
}
