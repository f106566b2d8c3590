//! `/groups`: a paginated list of all groups, sorted by name, with their lag.

use std::collections::BTreeMap;

use anyhow::Result;
use chronik_client::admin::group::{self, Kind, Listed, share};
use chronik_client::{Client, Error, by_topic};
use chronik_types::NodeId;
use maud::html;

use super::state;
use crate::page;
use crate::parts::{Paged, badge, command, count, counted};
use crate::visit::{Answer, Visit, link};

/// Returns the total lag of each group whose committed offsets and end offsets could all be fetched.
fn lags(client: &mut Client, groups: &[Listed]) -> Result<BTreeMap<String, i64>, Error> {
    let mut by_coordinator: BTreeMap<(NodeId, bool), Vec<&str>> = BTreeMap::new();
    for group in groups {
        let is_share = group.kind == Kind::Share.name();
        by_coordinator.entry((group.coordinator, is_share)).or_default().push(&group.group);
    }
    let (mut committed, mut lags) = (BTreeMap::new(), BTreeMap::new());
    for ((coordinator, is_share), groups) in by_coordinator {
        if is_share {
            lags.extend(share::lags(client, coordinator, &groups).unwrap_or_default());
        } else {
            committed.extend(group::committed_by(client, coordinator, &groups).unwrap_or_default());
        }
    }
    let all = committed.values().flat_map(BTreeMap::keys);
    let mut wanted = by_topic(all.map(|(topic, partition): &(String, i32)| (topic.as_str(), *partition)));
    for partitions in wanted.values_mut() {
        partitions.sort_unstable();
        partitions.dedup();
    }
    let ends = client.end_offsets(&wanted)?;
    let lag = |offsets: &group::Offsets| -> Option<i64> {
        let of = |(key, at): (_, &group::Committed)| ends.get(key).map(|end| (end - at.offset).max(0));
        offsets.iter().map(of).sum()
    };
    let known = committed.iter().filter(|(_, offsets)| !offsets.is_empty());
    lags.extend(known.filter_map(|(group, offsets)| Some((group.clone(), lag(offsets)?))));
    Ok(lags)
}

/// Renders the list of groups.
pub(crate) fn list(visit: &Visit) -> Result<Answer> {
    let search = visit.field("q").to_lowercase();
    let mut client = visit.client();
    let mut groups = client.retry(group::list)?;
    groups.retain(|group| group.group.to_lowercase().contains(&search));
    let found = groups.len();
    let groups = Paged::new(visit, groups);
    let lags = lags(&mut client, &groups.rows)?;
    let body = html! {
        div.title { h1 { "Groups" } }
        form.filter action="/groups" role="search" hx-get="/groups" hx-target="#found" hx-select="#found" hx-swap="outerHTML"
            hx-replace-url="true" hx-trigger="submit, input changed delay:150ms from:#search" {
            input #search type="search" name="q" value=(visit.field("q")) placeholder="Search by name" aria-label="Search by name";
            noscript { button { "Search" } }
        }
        div #found {
            p.quiet { (counted(found, "group")) }
            @if found == 0 {
                p { "A group is created when a consumer joins it." }
            } @else {
                div.scroll { table {
                    thead { tr { th { "Group" } th { "State" } th { "Type" } th.number { "Coordinator" } th.number { "Lag" } } }
                    tbody { @for group in &groups.rows { tr {
                        th scope="row" { a id={ "to-" (group.group) } href=(link("/group", &[("id", &group.group)])) {
                            @if group.group.is_empty() { "(without a name)" } @else { (group.group) }
                        } }
                        td { (badge(state(&group.state), &group.state)) }
                        td { (group.kind) }
                        td.number { (group.coordinator) }
                        td.number { @match lags.get(&group.group) {
                            Some(lag) => (count(*lag)),
                            None => { span.quiet { "–" } }
                        } }
                    } } }
                } }
                (groups.links("/groups", &[("q", visit.field("q"))]))
            }
        }
        (command(visit, "group list"))
    };
    Ok(Answer::Page(page::frame(visit, "Groups", &body)))
}
