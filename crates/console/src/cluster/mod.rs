//! `/`: the cluster's nodes, their disks, the quorum, and any problems.

mod problems;

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use chronik_client::LogDir;
use chronik_client::admin::facts::Facts;
use chronik_types::NodeId;
use maud::{Markup, html};

use super::page;
use super::parts::{State, badge, bytes, command, count, counted};
use super::visit::{Answer, Visit};
use problems::{Problem, problems};

/// A short timeout for describing the quorum, because a broker keeps waiting when there is no controller.
const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns how many replicas each node hosts, and how many partitions it leads.
fn loads(cluster: &Facts) -> BTreeMap<NodeId, (i64, i64)> {
    let mut loads: BTreeMap<NodeId, (i64, i64)> = BTreeMap::new();
    for partition in cluster.topics.iter().flat_map(|topic| &topic.partitions) {
        for id in partition.replicas.iter().copied().map(NodeId) {
            let (replicas, leads) = loads.entry(id).or_default();
            *replicas += 1;
            *leads += i64::from(partition.leader == Some(id));
        }
    }
    loads
}

/// Returns every known node, with its quorum role and metadata lag where those are known.
fn members(cluster: &Facts) -> BTreeMap<NodeId, Option<(&'static str, Option<i64>)>> {
    let mut nodes: BTreeMap<_, _> = cluster.brokers.keys().map(|id| (*id, None)).collect();
    if let Some(quorum) = cluster.quorum() {
        for member in &quorum.observers {
            nodes.insert(member.id, Some(("observer", quorum.lag(member))));
        }
        for member in &quorum.voters {
            let role = if member.id == quorum.leader { "active controller" } else { "voter" };
            nodes.insert(member.id, Some((role, quorum.lag(member))));
        }
    }
    nodes
}

/// Renders the overview page.
pub(crate) fn show(visit: &Visit) -> Result<Answer> {
    let cluster = Facts::ask(&mut visit.client(), visit.client_for(CONTROLLER_TIMEOUT))?;
    let (problems, hidden) = (problems(&cluster), cluster.hidden());
    let partitions: usize = cluster.topics.iter().map(|topic| topic.partitions.len()).sum();
    let body = html! {
        div #live hx-get="/" hx-trigger="every 5s" hx-select="#live" hx-swap="outerHTML" {
            div.title {
                h1 { "Cluster" }
                @if problems.is_empty() && hidden.is_empty() { (badge(State::Good, "healthy")) }
                @else if problems.is_empty() { (badge(State::Warning, "no visible problems")) }
                @else { (badge(State::Bad, &counted(problems.len(), "problem"))) }
                span.quiet { code { (cluster.cluster) } }
            }
            @for hidden in &hidden { p.quiet { (hidden) } }
            @for trouble in &problems { (render_problem(trouble)) }
            dl.facts {
                div { dt { "Brokers" } dd { (count(cluster.brokers.len() as i64)) } }
                div { dt { "Topics" } dd { a href="/topics" { (count(cluster.topics.len() as i64)) } } }
                div { dt { "Partitions" } dd { (count(partitions as i64)) } }
                @if let Some(quorum) = cluster.quorum() {
                    div { dt { "Controller" } dd { "node " (quorum.leader) } }
                    div { dt { "Controller epoch" } dd { (count(i64::from(quorum.epoch))) } }
                }
            }
            (nodes(visit, &cluster))
        }
        section.card {
            h2 { "Node " (visit.console.node.id()) " in the last hour" }
            div.chart #rates data-from="/rates" role="img" aria-label="Bytes per second written to and read from this node" {
                span.written { "written" }
                span.read { "read" }
            }
        }
        (command(visit, "cluster status"))
    };
    Ok(Answer::Page(page::frame(visit, "Cluster", &body)))
}

fn render_problem(trouble: &Problem) -> Markup {
    html! {
        section.trouble {
            h2 { (trouble.what) }
            p { (trouble.why) }
            p.todo { strong { "What to do: " } (trouble.remedy) }
        }
    }
}

fn nodes(visit: &Visit, cluster: &Facts) -> Markup {
    let loads = loads(cluster);
    html! {
        div.scroll { table {
            thead { tr {
                th { "Node" } th { "Broker" } th { "Address" } th { "Rack" } th { "Quorum" }
                th.number { "Leaders" } th.number { "Replicas" } th { "Disks" }
            } }
            tbody {
                @for (id, member) in members(cluster) {
                    @let broker = cluster.brokers.get(&id);
                    @let (replicas, leads) = loads.get(&id).copied().unwrap_or_default();
                    tr {
                        th scope="row" { (id) @if id == visit.console.node.id() { span.quiet { " (this node)" } } }
                        td { @match broker {
                            None => { span.quiet { "–" } }
                            Some(broker) if broker.fenced => { (badge(State::Bad, "down")) }
                            Some(_) => { (badge(State::Good, "up")) }
                        } }
                        td { @if let Some(broker) = broker { code { (broker.address) } } }
                        td { @if let Some(rack) = broker.and_then(|broker| broker.rack.as_deref()) { (rack) } }
                        td { @if let Some((role, lag)) = member {
                            (role) @match lag {
                                Some(0) => {}
                                Some(lag) => { span.quiet { ", " (count(lag)) " behind" } }
                                None => { span.quiet { ", no contact" } }
                            }
                        } }
                        td.number { @if broker.is_some() { (count(leads)) } }
                        td.number { @if broker.is_some() { (count(replicas)) } }
                        td { @match cluster.dirs.get(&id) {
                            Some(Ok(dirs)) => { @for dir in dirs { (disk(dir)) } }
                            Some(Err(_)) => { span.quiet { "unreachable" } }
                            None => {}
                        } }
                    }
                }
            }
        } }
    }
}

fn disk(dir: &LogDir) -> Markup {
    html! {
        div.disk title=(dir.path) {
            @match (dir.is_offline, dir.bytes) {
                (true, _) => { (badge(State::Bad, "offline")) code { (dir.path) } }
                (false, Some((all, free))) => {
                    meter min="0" max=(all) high=(all / 10 * 9) value=(all.saturating_sub(free)) aria-label=(format!("{} used", dir.path)) {}
                    span { (bytes(free as i64)) " free" }
                }
                (false, None) => { code { (dir.path) } }
            }
        }
    }
}
