//! `/topics`: the list of topics. Internal topics are listed only on request, and are counted apart.

use anyhow::Result;
use chronik_admin::admin::sizes::{Sizes, of_partitions};
use chronik_admin::{Client, Topic};
use maud::html;

use super::{replication_factor, state};
use crate::page;
use crate::parts::{State, badge, bytes, command, count, counted, unknown};
use crate::table::{Table, search};
use crate::visit::{Answer, Visit, link};

fn size(sizes: &Sizes, topic: &Topic) -> Option<i64> {
    sizes.get(&topic.name).map(|known| known.values().sum::<u64>() as i64)
}

/// Renders the list of topics.
pub(crate) fn list(visit: &Visit) -> Result<Answer> {
    let (wanted, with_internal) = (visit.field("q").to_lowercase(), !visit.field("internal").is_empty());
    let mut client = visit.client();
    let mut topics = client.retry(Client::all_topics)?;
    topics
        .retain(|topic| (with_internal || !topic.is_internal) && topic.name.to_lowercase().contains(&wanted));
    let internal = topics.iter().filter(|topic| topic.is_internal).count();
    // Only sorting by size needs the sizes of the topics on other pages.
    let all_sizes = visit.field("sort").ends_with("size").then(|| of_partitions(&mut client, &topics));
    let table = Table::new(visit, "")
        .text("Topic", |topic: &Topic| topic.name.clone())
        .number("Partitions", |topic| topic.partitions.len() as i64)
        .number("Replication factor", replication_factor)
        .number("Size", |topic| size(all_sizes.as_ref()?, topic))
        .text("Status", |topic| state(topic).1)
        .sorted_by("topic")
        .page(topics);
    let sizes = of_partitions(&mut client, &table.rows);
    let body = html! {
        div.title { h1 { "Topics" } a.button href="/topics/new" { "New topic" } }
        (search(visit, "Search by name", Some(("internal", "Show internal topics"))))
        div #found {
            p.quiet { (counted(table.found - internal, "topic")) @if internal > 0 { " and " (counted(internal, "internal topic")) } }
            @if table.found == 0 {
                p { "No topics found. " a href="/topics/new" { "Create a topic" } }
            } @else { (table.render(|topic| {
                let (how, words) = state(topic);
                html! {
                    th scope="row" {
                        a id={ "to-" (topic.name) } href=(link("/topic", &[("name", &topic.name)])) { (topic.name) }
                        @if topic.is_internal { " " (badge(State::Neutral, "internal")) }
                    }
                    td.number { (count(topic.partitions.len() as i64)) }
                    td.number { (replication_factor(topic)) }
                    td.number { (size(&sizes, topic).map_or_else(unknown, bytes)) }
                    td { (badge(how, &words)) }
                }
            })) }
        }
        (command(visit, if with_internal { "topic list --internal" } else { "topic list" }))
    };
    Ok(Answer::Page(page::frame(visit, "Topics", &body)))
}
