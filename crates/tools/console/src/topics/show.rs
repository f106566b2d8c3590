//! `/topic`: who consumes and produces a topic and how fast, its partitions, and its settings.

use std::collections::BTreeMap;

use anyhow::Result;
use chronik_admin::schedule::Schedule;
use chronik_admin::sizes::of_partitions;
use chronik_admin::text::joined;
use chronik_admin::view::{self, Cell};
use chronik_admin::{At, Client, Error, Owner, Partition, Topic};
use chronik_registry::framing::Part;
use maud::{Markup, html};

use super::{state, tiering, traffic};
use crate::parts::{State, badge, bytes, command, count, live, quoted};
use crate::registry::{Registry, latest};
use crate::table::Table;
use crate::trends::rate;
use crate::visit::{Answer, Visit, link};
use crate::{mirrors, page, schedules, settings, tables};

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
    let wanted = chronik_admin::by_topic(topic.partitions.iter().map(|one| (&*topic.name, one.index)));
    let starts = client.offsets_at(&wanted, At::Beginning).unwrap_or_default();
    // A frozen leader is not waited for a second time.
    let answered = chronik_admin::by_topic(starts.keys().map(|(name, index)| (name.as_str(), *index)));
    let ends = client.offsets_at(&answered, At::End).unwrap_or_default();
    starts.iter().filter_map(|(key @ (_, index), start)| Some((*index, (*start, *ends.get(key)?)))).collect()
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
    let start = |partition: &Partition| offsets.get(&partition.index).map(|(start, _)| *start);
    let end = |partition: &Partition| offsets.get(&partition.index).map(|(_, end)| *end);
    let own = |path, partition: &Partition| {
        link(path, &[("topic", name), ("partition", &partition.index.to_string())])
    };
    let table = Table::new(visit, "", view::topics::partitions(&topic, &start, &end))
        .draw("Partition", |partition| html! { a href=(own("/records", partition)) { (partition.index) } })
        .draw("Epoch", |partition| html! {
            (partition.leader_epoch) " " a href=(own("/history/why", partition)) { "history" }
        })
        .rename("Epoch", "Leader epoch")
        .rename("First offset", "Start offset")
        // The filter finds a partition by its trouble too.
        .without("ISR")
        .column("ISR", Cell::Text, |partition| {
            format!("{} {}", trouble(partition).map_or("", |(_, words)| words), joined(&partition.isr, ", "))
        })
        .draw("ISR", |partition| html! {
            (joined(&partition.isr, ", ")) @if let Some((how, words)) = trouble(partition) { " " (badge(how, words)) }
        })
        .last("Start offset")
        .last("End offset")
        .column("Size", Cell::Bytes, |partition| sizes.get(&partition.index).copied())
        .page("partition");
    let mirrored = client.topic_state(name).unwrap_or_default();
    let marks = html! {
        @if let Some(of) = &mirrored { (mirrors::mark(of)) }
        (schedules::marks(&Schedule::concerning(&client, &[name]), name))
    };
    let content = html! {
        (title(&topic, &marks, &schema_links(visit, &mut client, &topic).unwrap_or_default()))
        (facts(visit, &topic, &offsets, sizes.values().sum()))
        @for one in chronik_admin::table::Table::concerning(&client, &[name]) { (tables::section(&one)) }
        (traffic::consumers(visit, &mut client, &topic))
        (traffic::producers(visit, &mut client, &topic))
        section { h2 { "Partitions" }
            (table.filter("Broker, or under-replicated"))
            (table.render())
        }
        (tiering::section(visit, &mut client, &topic, settings.as_deref().unwrap_or_default(), mirrored.as_ref(), &table.shown))
    };
    let body = html! {
        (live(visit, &content))
        (settings::section(visit, settings.as_deref(), Some(name)))
        (command(visit, &format!("topic describe {}", quoted(name))))
    };
    Ok(Answer::Page(page::frame(visit, name, &body)))
}

/// Renders links to the subjects of a topic's values and keys, as far as they exist and the visitor may see them.
fn schema_links(visit: &Visit, client: &mut Client, topic: &Topic) -> Result<Markup> {
    if !Registry::is_enabled(visit) || topic.is_internal {
        return Ok(html! {});
    }
    let schemas = Registry::open(visit, client)?.loaded()?;
    Ok(html! { @for part in [Part::Value, Part::Key] {
        @let subject = part.subject(&topic.name);
        @if let Some((version, _)) = latest(&*schemas, subject.clone())? {
            a.button href=(link("/schema", &[("subject", &version.subject)])) { (part.of("Key schema", "Value schema")) }
        } @else if part == Part::Value {
            a.button href=(link("/schemas/new", &[("subject", &subject)])) { "Add a schema…" }
        }
    } })
}

fn title(topic: &Topic, marks: &Markup, schema_links: &Markup) -> Markup {
    let name = &*topic.name;
    let (how, words) = state(topic);
    html! { div.title {
        h1 { (name) } (badge(how, &words))
        @if topic.is_internal { (badge(State::Neutral, "internal")) }
        (marks)
        a.button.main href=(link("/records", &[("topic", name)])) { "Browse records" }
        (schema_links)
        @if !topic.is_internal {
            a.button href=(link("/records/write", &[("topic", name)])) { "Write a record…" }
            a.button href=(link("/topic/empty", &[("name", name)])) { "Empty…" }
        }
        a.button href=(link("/topic/delete", &[("name", name)])) { "Delete…" }
    } }
}

fn facts(visit: &Visit, topic: &Topic, offsets: &BTreeMap<i32, (i64, i64)>, size: i64) -> Markup {
    let records: i64 = offsets.values().map(|(start, end)| end - start).sum();
    let produced = (offsets.len() == topic.partitions.len()).then(|| {
        visit.console.trends.add(("topic", topic.id), 0, offsets.values().map(|(_, end)| end).sum())
    });
    html! { dl.facts {
        div { dt { "Partitions" } dd { (count(topic.partitions.len() as i64)) } }
        div { dt { "Replication factor" } dd { (topic.replication_factor()) } }
        div { dt title="Estimated from offsets; compaction and transactions leave gaps" { "Records (approx.)" } dd { (count(records)) } }
        div { dt title="Records per second, by the end offsets" { "Produced" } dd { (rate(produced.as_ref())) } }
        div { dt title="Of the leaders' replicas" { "Size" } dd { (bytes(size)) } }
        div { dt { "Topic id" } dd { code { (topic.id) } } }
    } }
}

fn trouble(partition: &Partition) -> Option<(State, &'static str)> {
    let trouble = partition.trouble()?;
    Some(if trouble.is_offline() { (State::Bad, "offline") } else { (State::Warning, trouble.words()) })
}
