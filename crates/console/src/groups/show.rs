//! `/group`: a group's members and settings, and the committed offset, lag and owner of each partition.

use std::collections::BTreeMap;

use anyhow::Result;
use chronik_client::admin::group::{self, Kind, Member, Row};
use chronik_client::queue::status;
use maud::{Markup, html};

use super::{queue, shown, state, streams};
use crate::page;
use crate::parts::{Paged, badge, command, count, quoted};
use crate::visit::{Answer, Visit, link};

/// Renders a group's page.
pub(crate) fn show(visit: &Visit) -> Result<Answer> {
    let id = visit.raw_field("id");
    let mut client = visit.client();
    let group = client.retry(|client| group::describe(client, id))?;
    let (facts, partitions) = if group.kind == Kind::Share {
        let status = status(&mut client, id)?;
        (queue::facts(&status), queue::partitions(visit, id, &status))
    } else {
        let rows = group::rows_of(&mut client, &group)?;
        let lag: i64 = rows.iter().filter_map(Row::lag).sum();
        (html! { div { dt { "Lag" } dd { (count(lag)) } } }, table(visit, id, rows))
    };
    let statuses = group::streams::statuses(&mut client, &group)?;
    let settings = group::own_settings(&mut client, id)?.unwrap_or_default();
    let body = html! {
        div #live hx-get=(visit.here) hx-trigger="every 5s" hx-select="#live" hx-swap="outerHTML" {
            div.title {
                h1 { (id) } (badge(state(&group.state), &group.state))
                a.button href=(link("/group/reset", &[("id", id)])) { "Reset offsets…" }
                a.button href=(link("/group/delete", &[("id", id)])) { "Delete…" }
            }
            @for status in &statuses { div.trouble role="alert" { p { (status) } } }
            dl.facts {
                (facts)
                div { dt { "Members" } dd { (group.members.len()) } }
                div { dt { "Type" } dd { (group.kind.name()) } }
                @if !group.assignor.is_empty() { div { dt { "Assignor" } dd { (group.assignor) } } }
                @if let Some(epoch) = group.epoch { div { dt { "Epoch" } dd { (epoch) } } }
            }
            (partitions)
            @if !group.members.is_empty() {
                @if group.kind == Kind::Streams { (streams::members(&group.members)) } @else { (members(&group.members)) }
            }
            @if let Some(topology) = &group.topology { (streams::topology(topology)) }
            @if !settings.is_empty() { (own_settings(&settings)) }
        }
        (command(visit, &format!("group lag {}", quoted(id))))
    };
    Ok(Answer::Page(page::frame(visit, id, &body)))
}

fn own_settings(settings: &BTreeMap<String, String>) -> Markup {
    html! { section { h2 { "Settings" }
        div.scroll { table.settings {
            thead { tr { th { "Setting" } th { "Value" } } }
            tbody { @for (key, value) in settings { tr { th scope="row" { code { (key) } } td { code { (value) } } } } }
        } }
    } }
}

fn table(visit: &Visit, id: &str, rows: Vec<Row>) -> Markup {
    if rows.is_empty() {
        return html! { p.quiet { "The group has no committed offsets and no assigned partitions." } };
    }
    let page = Paged::new(visit, rows);
    html! {
        div.scroll { table {
            thead { tr {
                th { "Topic" } th.number { "Partition" } th.number { "Committed offset" } th.number { "End offset" } th.number { "Lag" } th { "Consumer" }
            } }
            tbody { @for row in &page.rows { tr {
                th scope="row" { a href=(link("/topic", &[("name", &row.topic)])) { (row.topic) } }
                td.number { (row.partition) }
                td.number { @match row.committed.as_ref().map(|committed| committed.offset) {
                    Some(offset) => {
                        a href=(link("/records", &[("topic", &row.topic), ("partition", &row.partition.to_string()), ("from", "at"), ("at", &offset.to_string())])) {
                            (count(offset))
                        }
                    }
                    None => { span.quiet { "none" } }
                } }
                td.number { (shown(row.end)) }
                td.number { (shown(row.lag())) }
                td { @match &row.owner {
                    Some(owner) => (owner),
                    None => { span.quiet { "unassigned" } }
                } }
            } } }
        } }
        (page.links("/group", &[("id", id)]))
    }
}

fn members(members: &[Member]) -> Markup {
    html! { section { h2 { "Members" }
        div.scroll { table {
            thead { tr { th { "Client id" } th { "Host" } th { "Instance id" } th { "Member id" } th.number { "Partitions" } } }
            tbody { @for member in members { tr {
                th scope="row" { (member.client) }
                td { (member.host) }
                td { (member.instance.as_deref().unwrap_or("–")) }
                td { code { (member.id) } }
                td.number { (member.assigned.iter().map(|(_, partitions)| partitions.len()).sum::<usize>()) }
            } } }
        } }
    } }
}
