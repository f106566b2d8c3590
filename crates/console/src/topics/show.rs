//! `/topic`: a topic's partitions with their leaders, offsets and sizes, and its settings with their sources.

use std::collections::BTreeMap;

use anyhow::Result;
use chronik_client::admin::sizes::of_partitions;
use chronik_client::{At, Client, Error, Isolation, Owner, Partition, Setting, Source, Topic};
use maud::{Markup, html};

use super::{state, tiering};
use crate::page;
use crate::parts::{Paged, State, badge, bytes, command, count, ids, quoted};
use crate::visit::{Answer, Visit, link};

/// Fetches a topic's metadata.
///
/// # Errors
/// The topic does not exist, or the visitor is not authorized to describe it.
pub(crate) fn find(client: &mut Client, name: &str) -> Result<Topic, Error> {
    Ok(client.existing_topics(&[name])?.remove(0))
}

/// Returns the size in bytes of each partition that its leader reports.
pub(crate) fn sizes(client: &mut Client, topic: &Topic) -> BTreeMap<i32, i64> {
    let known = of_partitions(client, std::slice::from_ref(topic)).into_values().flatten();
    known.map(|(index, bytes)| (index, bytes as i64)).collect()
}

/// Returns the start and end offset of each partition whose leader responds.
pub(crate) fn offsets(client: &mut Client, topic: &Topic) -> BTreeMap<i32, (i64, i64)> {
    let led: Vec<i32> = topic.partitions.iter().filter(|p| p.leader.is_some()).map(|p| p.index).collect();
    let mut found = BTreeMap::new();
    for (leader, partitions) in topic.by_leader(&led).unwrap_or_default() {
        if client.reach(leader).is_err() {
            continue;
        }
        let mut at =
            |at| client.offsets(topic, &partitions, at, Isolation::ReadUncommitted).unwrap_or_default();
        let (first, end) = (at(At::Beginning), at(At::End));
        found.extend(
            first
                .iter()
                .zip(&end)
                .filter_map(|(first, end)| Some((first.partition, (first.offset?, end.offset?)))),
        );
    }
    found
}

/// Renders a topic's page.
pub(crate) fn show(visit: &Visit) -> Result<Answer> {
    let name = visit.field("name");
    let mut client = visit.client();
    let topic = find(&mut client, name)?;
    let settings = match client.settings(&Owner::Topic(name.to_owned())) {
        Err(error) if error.is_denied() => None,
        settings => Some(settings?),
    };
    let offsets = offsets(&mut client, &topic);
    let sizes = sizes(&mut client, &topic);
    let page = Paged::new(visit, topic.partitions.iter().collect());
    let records: i64 = offsets.values().map(|(first, end)| end - first).sum();
    let tiering = tiering::section(&mut client, &topic, settings.as_deref().unwrap_or_default(), &page.rows);
    let (how, words) = state(&topic);
    let body = html! {
        div.title {
            h1 { (topic.name) } (badge(how, &words))
            a.button.main href=(link("/records", &[("topic", name)])) { "Browse records" }
            a.button href=(link("/topic/delete", &[("name", name)])) { "Delete…" }
        }
        dl.facts {
            div { dt { "Partitions" } dd { (count(topic.partitions.len() as i64)) } }
            div { dt title="Estimated from offsets; compaction and transactions leave gaps" { "Records (approx.)" } dd { (count(records)) } }
            div { dt { "Size per replica" } dd { (bytes(sizes.values().sum())) } }
            div { dt { "Id" } dd { code { (topic.id) } } }
        }
        section { h2 { "Partitions" }
            div.scroll { table {
                thead { tr {
                    th.number { "Partition" } th.number { "Leader" } th.number { "Epoch" } th { "Replicas" } th { "In sync" }
                    th.number { "First offset" } th.number { "End offset" } th.number { "Size" }
                } }
                tbody { @for partition in &page.rows {
                    (row(name, partition, offsets.get(&partition.index), sizes.get(&partition.index)))
                } }
            } }
            (page.links("/topic", &[("name", name)]))
        }
        (tiering)
        @match &settings {
            Some(settings) => { (shown(name, settings)) }
            None => { p.quiet { "You are not authorized to see this topic's settings." } }
        }
        (command(visit, &format!("topic describe {}", quoted(name))))
    };
    Ok(Answer::Page(page::frame(visit, name, &body)))
}

fn row(topic: &str, partition: &Partition, offsets: Option<&(i64, i64)>, size: Option<&i64>) -> Markup {
    let index = partition.index.to_string();
    html! { tr {
        th.number scope="row" { a href=(link("/records", &[("topic", topic), ("partition", &index)])) { (index) } }
        td.number { @match partition.leader { Some(leader) => (leader), None => { (badge(State::Bad, "none")) } }
            " " a href=(link("/history/why", &[("topic", topic), ("partition", &index)])) { "why" } }
        td.number { (partition.leader_epoch) }
        td { (ids(&partition.replicas)) }
        td { (ids(&partition.isr))
            @if partition.isr.len() < partition.replicas.len() { " " (badge(State::Warning, "under-replicated")) } }
        td.number { (offsets.map_or_else(|| "–".to_owned(), |(first, _)| count(*first))) }
        td.number { (offsets.map_or_else(|| "–".to_owned(), |(_, end)| count(*end))) }
        td.number { (size.map_or_else(|| "–".to_owned(), |size| bytes(*size))) }
    } }
}

/// Renders a topic's settings, with the non-default ones first.
fn shown(topic: &str, settings: &[Setting]) -> Markup {
    let (others, own): (Vec<_>, Vec<_>) =
        settings.iter().partition(|setting| setting.source == Source::Default);
    let table = |settings: &[&Setting]| {
        html! { div.scroll { table.settings {
            thead { tr { th { "Setting" } th { "Value" } th { "Set by" } th {} } }
            tbody { @for setting in settings { tr {
                th scope="row" { code { (setting.name) } }
                td { @match setting.value.as_deref() {
                    Some("") => { span.quiet { "empty" } }
                    Some(value) => { code { (value) } }
                    None => { span.quiet { "not set" } }
                } }
                td { (match setting.source {
                    Source::Topic => "this topic",
                    Source::Broker => "its broker",
                    Source::AllBrokers => "the cluster",
                    Source::File => "the broker's file",
                    Source::Default | Source::Group | Source::Other => "default",
                }) }
                td { a href=(link("/topic/set", &[("name", topic), ("key", &setting.name)])) aria-label=(format!("Change {}", setting.name)) { "Change" } }
            } } }
        } } }
    };
    html! { section { h2 { "Settings" }
        @if own.is_empty() { p.quiet { "All settings have their default values." } } @else { (table(&own)) }
        details { summary { "Defaults (" (others.len()) ")" } (table(&others)) }
    } }
}
