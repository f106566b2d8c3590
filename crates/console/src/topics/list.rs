//! `/topics`: a paginated, searchable list of all topics, sorted by name.

use anyhow::Result;
use chronik_client::admin::sizes::of_partitions;
use chronik_client::{Client, Topic};
use maud::html;

use super::state;
use crate::page;
use crate::parts::{Paged, badge, bytes, command, count, counted};
use crate::visit::{Answer, Visit, link};

/// Renders the list of topics.
pub(crate) fn list(visit: &Visit) -> Result<Answer> {
    let (search, with_internal) = (visit.field("q").to_lowercase(), visit.field("internal"));
    let mut client = visit.client();
    let mut topics = client.retry(Client::all_topics)?;
    topics.retain(|topic| {
        (!with_internal.is_empty() || !topic.is_internal) && topic.name.to_lowercase().contains(&search)
    });
    let found = topics.len();
    let topics = Paged::new(visit, topics);
    let sizes = of_partitions(&mut client, &topics.rows);
    let size = |topic: &Topic| {
        sizes
            .get(&topic.name)
            .map_or_else(|| "–".to_owned(), |known| bytes(known.values().sum::<u64>() as i64))
    };
    let body = html! {
        div.title { h1 { "Topics" } a.button href="/topics/new" { "New topic" } }
        form.filter action="/topics" role="search" hx-get="/topics" hx-target="#found" hx-select="#found" hx-swap="outerHTML"
            hx-replace-url="true" hx-trigger="submit, change, input changed delay:150ms from:#search" {
            input #search type="search" name="q" value=(visit.field("q")) placeholder="Search by name" aria-label="Search by name";
            label.check { input type="checkbox" name="internal" value="1" checked[!with_internal.is_empty()]; "Show internal topics" }
            noscript { button { "Search" } }
        }
        div #found {
            p.quiet { (counted(found, "topic")) }
            @if found == 0 {
                p { "No topics found. " a href="/topics/new" { "Create a topic" } }
            } @else {
                div.scroll { table {
                    thead { tr {
                        th { "Topic" } th.number { "Partitions" } th.number { "Replication factor" } th.number { "Size" } th { "Status" }
                    } }
                    tbody {
                        @for topic in &topics.rows {
                            @let (how, words) = state(topic);
                            tr {
                                th scope="row" { a id={ "to-" (topic.name) } href=(link("/topic", &[("name", &topic.name)])) { (topic.name) } }
                                td.number { (count(topic.partitions.len() as i64)) }
                                td.number { (topic.partitions.first().map_or(0, |partition| partition.replicas.len())) }
                                td.number { (size(topic)) }
                                td { (badge(how, &words)) }
                            }
                        }
                    }
                } }
                (topics.links("/topics", &[("q", visit.field("q")), ("internal", with_internal)]))
            }
        }
        (command(visit, "topic list"))
    };
    Ok(Answer::Page(page::frame(visit, "Topics", &body)))
}
