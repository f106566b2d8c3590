//! `/group`: a group's lag with its history, by topic and by partition; its members, and its settings.

use std::collections::BTreeMap;

use anyhow::Result;
use chronik_admin::admin::group::{self, Kind, Member, Row, Total, Totals, sum_by_topic};
use chronik_admin::queue::status;
use chronik_admin::text::time;
use chronik_types::Millis;
use maud::{Markup, html};

use super::{Lag, offset_link, queue, reset_link, state, streams};
use crate::page;
use crate::parts::{badge, command, count, count_if_known, live, quoted, topic_link};
use crate::table::Table;
use crate::trends::{Trend, rate};
use crate::visit::{Answer, Visit, link};

/// Renders a group's page.
pub(crate) fn show(visit: &Visit) -> Result<Answer> {
    let id = visit.raw_field("id");
    let mut client = visit.client();
    let group = client.retry(|client| group::describe(client, id))?;
    let (totals, facts, partitions) = if group.kind == Kind::Share {
        let status = status(&mut client, id)?;
        let each =
            status.rows.iter().map(|row| (row.topic.clone(), Total::of_partition(row.start, row.counts.lag)));
        (sum_by_topic(each), queue::facts(&status), queue::partitions(visit, id, &status))
    } else {
        let rows = group::rows_of(&mut client, &group)?;
        let each = rows.iter().map(|row| (row.topic.clone(), Total::of_partition(committed(row), row.lag())));
        (sum_by_topic(each), html! {}, partitions(visit, id, rows))
    };
    let statuses = group::streams::statuses(&mut client, &group)?;
    let settings = group::own_settings(&mut client, id)?.unwrap_or_default();
    let lag = Lag::of_group(id, &totals);
    let trend = lag.trend(visit);
    let content = html! {
        div.title {
            h1 { (id) } (badge(state(&group.state), &group.state))
            a.button href=(link("/group/reset", &[("id", id)])) { "Reset offsets…" }
            a.button href=(link("/group/delete", &[("id", id)])) { "Delete…" }
        }
        @for status in &statuses { div.trouble role="alert" { p { (status) } } }
        dl.facts {
            div { dt { "Lag" } dd { (lag.number()) } }
            (facts)
            div { dt title="Records per second, by the offsets that the group commits" { "Consumed" } dd { (rate(trend.as_ref())) } }
            div { dt { "Members" } dd { (group.members.len()) } }
            div { dt { "Type" } dd { (group.kind.name()) } }
            @if !group.assignor.is_empty() { div { dt { "Assignor" } dd { (group.assignor) } } }
            @if let Some(epoch) = group.epoch { div { dt { "Group epoch" } dd { (epoch) } } }
        }
        @if let Some(trend) = &trend { (chart(trend)) }
        @if totals.len() > 1 { (topics(visit, id, &totals)) }
        section { h2 { "Partitions" } (partitions) }
        @if !group.members.is_empty() {
            @if group.kind == Kind::Streams { (streams::members(&group.members)) } @else { (members(visit, &group.members)) }
        }
        @if let Some(topology) = &group.topology { (streams::topology(topology)) }
        @if !settings.is_empty() { (own_settings(&settings)) }
    };
    let body = html! { (live(visit, &content)) (command(visit, &format!("group lag {}", quoted(id)))) };
    Ok(Answer::Page(page::frame(visit, id, &body)))
}

fn committed(row: &Row) -> Option<i64> {
    row.committed.as_ref().map(|committed| committed.offset)
}

fn chart(trend: &Trend) -> Markup {
    let span = time::age(Millis(0), Millis(trend.span().as_millis() as i64));
    html! { section.card.history {
        h2 { "Lag over time" }
        @if trend.span().as_secs() == 0 {
            p.quiet { "The lag is sampled while a page that shows it is open, and kept for half an hour." }
        } @else {
            div.scale { span { (count(trend.highest())) } span { "0" } }
            (trend.line())
            div.times { span { (span) " ago" } span { "now" } }
        }
    } }
}

fn own_settings(settings: &BTreeMap<String, String>) -> Markup {
    html! { section.settings { h2 { "Settings" }
        div.scroll { table {
            thead { tr { th { "Setting" } th { "Value" } } }
            tbody { @for (key, value) in settings { tr { th scope="row" { code { (key) } } td { code { (value) } } } } }
        } }
    } }
}

fn topics(visit: &Visit, id: &str, totals: &Totals) -> Markup {
    let table = Table::new(visit, "topics-")
        .text("Topic", |lag: &Lag| lag.topic().to_owned())
        .number("Lag", |lag| lag.total.known_lag())
        .plain("Trend")
        .plain_number("Consumed")
        .number("Partitions", |lag| lag.total.partitions as i64)
        .plain("")
        .sorted_by("-lag")
        .short()
        .page(Lag::by_topic(id, totals));
    html! { section { h2 { "Topics" }
        (table.filter("Topic"))
        (table.render(|lag| html! {
            th scope="row" { (topic_link(lag.topic())) }
            (lag.cells(visit))
            td.number { (count(lag.total.partitions as i64)) }
            td.number { (reset_link(id, lag.topic(), None)) }
        }))
    } }
}

fn partitions(visit: &Visit, id: &str, rows: Vec<Row>) -> Markup {
    if rows.is_empty() {
        return html! { p.quiet { "The group has no committed offsets and no assigned partitions." } };
    }
    let table = Table::new(visit, "")
        .text("Topic", |row: &Row| row.topic.clone())
        .number("Partition", |row| i64::from(row.partition))
        .number("Committed offset", committed)
        .number("End offset", |row| row.end)
        .number("Lag", Row::lag)
        .text("Consumer", |row| row.owner.clone().unwrap_or_default())
        .plain("")
        .sorted_by("topic")
        .page(rows);
    html! {
        (table.filter("Topic or consumer"))
        (table.render(|row| html! {
            th scope="row" { (topic_link(&row.topic)) }
            td.number { (row.partition) }
            td.number { (offset_link(&row.topic, row.partition, committed(row))) }
            td.number { (count_if_known(row.end)) }
            td.number { (count_if_known(row.lag())) }
            td { @match &row.owner {
                Some(owner) => (owner),
                None => { span.quiet { "unassigned" } }
            } }
            td.number { (reset_link(id, &row.topic, Some(row.partition))) }
        }))
    }
}

fn members(visit: &Visit, members: &[Member]) -> Markup {
    let assigned =
        |member: &Member| member.assigned.iter().map(|(_, indexes)| indexes.len() as i64).sum::<i64>();
    let table = Table::new(visit, "members-")
        .text("Client id", |member: &&Member| member.client.clone())
        .text("Host", |member| member.host.clone())
        .text("Instance id", |member| member.instance.clone().unwrap_or_default())
        .text("Member id", |member| member.id.clone())
        .number("Partitions", |member| assigned(member))
        .page(members.iter().collect());
    html! { section { h2 { "Members" }
        (table.filter("Client, host or member"))
        (table.render(|member| html! {
            th scope="row" { (member.client) }
            td { (member.host) }
            td { (member.instance.as_deref().unwrap_or("–")) }
            td { code { (member.id) } }
            td.number { (count(assigned(member))) }
        }))
    } }
}
