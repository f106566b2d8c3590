//! `/groups`: all groups with their lag, the largest first. With `by=topic`, a group has a row for each of its topics.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::Result;
use chronik_admin::admin::group::{self, Listed, Totals};
use chronik_admin::text::named;
use maud::{Markup, html};

use super::{Lag, state};
use crate::page;
use crate::parts::{badge, broker_link, command, count, counted, group_link, live, topic_link};
use crate::table::{Table, search};
use crate::visit::{Answer, Visit};

/// How long the page keeps asking for the offsets of further groups.
const LAG_TIMEOUT: Duration = Duration::from_secs(3);

/// Renders the list of groups.
pub(crate) fn list(visit: &Visit) -> Result<Answer> {
    let mut client = visit.client();
    let mut groups = client.retry(group::list)?;
    // If the time runs out, the groups whose names match the search have had their turn.
    let wanted = visit.field("q").to_lowercase();
    groups.sort_by_cached_key(|group| !group.group.to_lowercase().contains(&wanted));
    let (matching, others) =
        groups.split_at(groups.partition_point(|group| group.group.to_lowercase().contains(&wanted)));
    let deadline = Instant::now() + LAG_TIMEOUT;
    let mut totals = group::totals(&mut client, matching, None, deadline)?;
    totals.extend(group::totals(&mut client, others, None, deadline)?);
    let is_by_topic = visit.field("by") == "topic";
    let found = html! {
        @if is_by_topic { (by_topic(visit, &totals)) } @else { (by_group(visit, &groups, &totals)) }
        @if totals.len() < groups.len() { p.quiet role="note" {
            "The lag of " (counted(groups.len() - totals.len(), "group")) " is unknown: "
            @if Instant::now() >= deadline { "there are too many offsets for one page. Search for a group by its name." }
            @else { "the coordinator did not return the offsets." }
        } }
    };
    let body = html! {
        div.title {
            h1 { "Groups" }
            nav.parts aria-label="Lag" {
                a href="/groups" aria-current=[(!is_by_topic).then_some("page")] { "Lag by group" }
                a href="/groups?by=topic" aria-current=[is_by_topic.then_some("page")] { "Lag by topic" }
            }
        }
        (search(visit, if is_by_topic { "Topic or group" } else { "Group, topic, state or type" }, None))
        div #found { (live(visit, &found)) }
        (command(visit, "group lag"))
    };
    Ok(Answer::Page(page::frame(visit, "Groups", &body)))
}

fn by_group(visit: &Visit, groups: &[Listed], totals: &BTreeMap<String, Totals>) -> Markup {
    let none = Totals::new();
    let rows = groups
        .iter()
        .map(|group| (group, Lag::of_group(&group.group, totals.get(&group.group).unwrap_or(&none))));
    let table = Table::new(visit, "")
        .text("Group", |(group, _): &(&Listed, Lag)| group.group.clone())
        .number("Lag", |(_, lag)| lag.total.known_lag())
        .plain("Trend")
        .plain_number("Consumed")
        .text("Topics", |(_, lag)| lag.topics.join(" "))
        .text("State", |(group, _)| group.state.clone())
        .text("Type", |(group, _)| group.kind.clone())
        .number("Coordinator", |(group, _)| i64::from(group.coordinator.0))
        .sorted_by("-lag")
        .page(rows.collect());
    html! {
        p.quiet { (counted(table.found, "group")) }
        @if groups.is_empty() { p { "A group is created when a consumer joins it." } }
        @else { (table.render(|(group, lag)| html! {
            th scope="row" { (group_link(&group.group)) }
            (lag.cells(visit))
            td { @if lag.topics.len() == 1 { (topic_link(lag.topic())) } @else { (named(&lag.topics)) } }
            td { (badge(state(&group.state), &group.state)) }
            td { (group.kind) }
            td.number { (broker_link(group.coordinator)) }
        })) }
    }
}

fn by_topic(visit: &Visit, totals: &BTreeMap<String, Totals>) -> Markup {
    let table = Table::new(visit, "")
        .text("Topic", |lag: &Lag| lag.topic().to_owned())
        .text("Group", |lag| lag.group.clone())
        .number("Lag", |lag| lag.total.known_lag())
        .plain("Trend")
        .plain_number("Consumed")
        .number("Partitions", |lag| lag.total.partitions as i64)
        .sorted_by("-lag")
        .page(totals.iter().flat_map(|(group, totals)| Lag::by_topic(group, totals)).collect());
    html! {
        p.quiet { (counted(table.found, "subscription")) }
        @if table.found > 0 { (table.render(|lag| html! {
            th scope="row" { (topic_link(lag.topic())) }
            td { (group_link(&lag.group)) }
            (lag.cells(visit))
            td.number { (count(lag.total.partitions as i64)) }
        })) }
    }
}
