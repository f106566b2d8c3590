//! `/broker`: one broker's log directories, its replicas with their sizes, and its settings.

use anyhow::Result;
use chronik_admin::admin::facts::brokers;
use chronik_admin::{Client, LogDir, Owner, Replica};
use chronik_state::cluster::is_internal_topic;
use chronik_types::NodeId;
use maud::{Markup, html};

use super::{broker_state, disk, loads};
use crate::parts::{State, badge, bytes, command, count, topic_link, unknown};
use crate::table::Table;
use crate::visit::{Answer, Visit};
use crate::{page, settings};

/// Renders a broker's page.
pub(crate) fn show(visit: &Visit) -> Result<Answer> {
    let id = visit.number("id")?.map_or(visit.console.node.id(), NodeId);
    let mut client = visit.client();
    let all = client.retry(brokers)?.all;
    let Some(broker) = all.get(&id) else {
        return Ok(page::not_found(visit, &format!("There is no broker {id}.")));
    };
    let load = loads(&client.retry(Client::all_topics)?).remove(&id).unwrap_or_default();
    let details = if broker.fenced {
        html! { p { "The broker is fenced: the controller gets no heartbeats from it. Only the broker itself can describe its disks and settings." } }
    } else {
        details(visit, &mut client, id)?
    };
    let body = html! {
        div.title { h1 { "Broker " (id) } (broker_state(broker)) }
        dl.facts {
            div { dt { "Leaders" } dd { (count(load.leaders as i64)) } }
            div { dt { "Replicas" } dd { (count(load.replicas as i64)) } }
            div { dt { "Replicas of internal topics" } dd { (count(load.internal_replicas as i64)) } }
            div { dt { "Address" } dd { code { (broker.address) } } }
            @if let Some(rack) = &broker.rack { div { dt { "Rack" } dd { (rack) } } }
        }
        (details)
        (command(visit, &format!("config describe {id}")))
    };
    Ok(Answer::Page(page::frame(visit, &format!("Broker {id}"), &body)))
}

fn details(visit: &Visit, client: &mut Client, id: NodeId) -> Result<Markup> {
    let dirs = client.log_dirs(id)?;
    let settings = match client.settings(&Owner::Broker(id)) {
        Err(error) if error.is_denied() => None,
        settings => Some(settings?),
    };
    Ok(html! {
        section { h2 { "Log directories" }
            @if dirs.is_empty() { p.quiet { "Only users who may describe the cluster see the disks." } }
            @else { (directories(&dirs)) }
        }
        @if dirs.iter().any(|dir| !dir.replicas.is_empty()) { (replicas(visit, &dirs)) }
        (settings::section(visit, settings.as_deref(), None))
    })
}

fn directories(dirs: &[LogDir]) -> Markup {
    html! { div.scroll { table {
        thead { tr { th { "Path" } th { "Status" } th.number { "Size of logs" } th.number { "Disk size" } th { "Disk usage" } } }
        tbody { @for dir in dirs { tr {
            th scope="row" { code { (dir.path) } }
            td {
                @if dir.is_offline { (badge(State::Bad, "offline")) }
                @else if dir.trouble().is_some() { (badge(State::Bad, "full")) }
                @else if dir.is_cordoned { (badge(State::Warning, "cordoned")) }
                @else { (badge(State::Good, "online")) }
            }
            td.number { (bytes(dir.replicas.iter().chain(&dir.arriving).map(|replica| replica.bytes as i64).sum())) }
            td.number { (dir.bytes.map_or_else(unknown, |(all, _)| bytes(all as i64))) }
            td { @if !dir.is_offline { (disk(dir)) } }
        } } }
    } } }
}

fn replicas(visit: &Visit, dirs: &[LogDir]) -> Markup {
    let all = dirs.iter().flat_map(|dir| dir.replicas.iter().map(move |replica| (replica, dir)));
    let table = Table::new(visit, "")
        .text("Topic", |(replica, _): &(&Replica, &LogDir)| replica.topic.clone())
        .number("Partition", |(replica, _)| i64::from(replica.partition))
        .number("Size", |(replica, _)| replica.bytes as i64)
        .text("Log directory", |(_, dir)| dir.path.clone())
        .sorted_by("-size")
        .short()
        .page(all.collect());
    html! { section { h2 { "Replicas, with those of internal topics" }
        (table.filter("Topic or directory"))
        (table.render(|(replica, dir)| html! {
            th scope="row" { (topic_link(&replica.topic)) @if is_internal_topic(&replica.topic) { " " (badge(State::Neutral, "internal")) } }
            td.number { (replica.partition) }
            td.number { (bytes(replica.bytes as i64)) }
            td { code { (dir.path) } }
        }))
    } }
}
