//! `/`: the cluster's nodes, their disks, the quorum, and any problems.

mod broker;
mod problems;

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use chronik_admin::admin::facts::{Broker, Facts};
use chronik_admin::{LogDir, Topic};
use chronik_types::NodeId;
use maud::{Markup, html};

pub(crate) use broker::show as broker;

use super::page;
use super::parts::{State, badge, broker_link, bytes, command, count, counted, live};
use super::table::Table;
use super::visit::{Answer, Visit};
use problems::{Problem, problems};

/// A short timeout for describing the quorum, because a broker keeps waiting when there is no controller.
const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(2);

/// What a broker hosts. As in every count, internal topics are kept apart.
#[derive(Clone, Copy, Default)]
struct Load {
    leaders: usize,
    replicas: usize,
    internal_replicas: usize,
}

fn loads(topics: &[Topic]) -> BTreeMap<NodeId, Load> {
    let mut loads: BTreeMap<NodeId, Load> = BTreeMap::new();
    for (topic, partition) in
        topics.iter().flat_map(|topic| topic.partitions.iter().map(move |one| (topic, one)))
    {
        for id in partition.replicas.iter().copied().map(NodeId) {
            let load = loads.entry(id).or_default();
            if topic.is_internal {
                load.internal_replicas += 1;
            } else {
                load.replicas += 1;
                load.leaders += usize::from(partition.leader == Some(id));
            }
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
    let (internal, topics): (Vec<_>, Vec<_>) = cluster.topics.iter().partition(|topic| topic.is_internal);
    let partitions = |topics: &[&Topic]| topics.iter().map(|topic| topic.partitions.len()).sum::<usize>();
    let content = html! {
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
            div { dt { "Topics" } dd { a href="/topics" { (count(topics.len() as i64)) } } }
            div { dt { "Partitions" } dd { (count(partitions(&topics) as i64)) } }
            @if let Some(quorum) = cluster.quorum() {
                div { dt { "Active controller" } dd { "node " (quorum.leader) } }
                div { dt { "Controller epoch" } dd { (count(i64::from(quorum.epoch))) } }
            }
        }
        (nodes(visit, &cluster))
        @if !internal.is_empty() { p.quiet {
            "The counts leave out " a href="/topics?internal=1&q=__" { (counted(internal.len(), "internal topic")) }
            " with " (counted(partitions(&internal), "partition")) "."
        } }
    };
    let body = html! {
        (live(visit, &content))
        section.card {
            h2 { "Node " (visit.console.node.id()) " in the last hour" }
            div.chart #rates data-from="/rates" role="img" aria-label="Bytes per second produced to and fetched from this node" {
                span.written { "bytes in" }
                span.read { "bytes out" }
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

/// A node's id, its role in the quorum, and its lag in the metadata log.
type NodeRow = (NodeId, Option<(&'static str, Option<i64>)>);

fn nodes(visit: &Visit, cluster: &Facts) -> Markup {
    let loads = loads(&cluster.topics);
    let load = |id: &NodeId| cluster.brokers.get(id).map(|_| loads.get(id).copied().unwrap_or_default());
    let rack =
        |id: &NodeId| cluster.brokers.get(id).and_then(|broker| broker.rack.clone()).unwrap_or_default();
    let table = Table::new(visit, "")
        .number("Node", |(id, _): &NodeRow| i64::from(id.0))
        .plain("Broker")
        .plain("Address")
        .text("Rack", |(id, _)| rack(id))
        .text("Quorum", |(_, member)| member.map_or("", |(role, _)| role).to_owned())
        .number("Leaders", |(id, _)| load(id).map(|load| load.leaders as i64))
        .number("Replicas", |(id, _)| load(id).map(|load| load.replicas as i64))
        .plain("Disks")
        .sorted_by("node")
        .page(members(cluster).into_iter().collect());
    table.render(|(id, member)| {
        let broker = cluster.brokers.get(id);
        html! {
            th.number scope="row" {
                @if *id == visit.console.node.id() { span.quiet { "(this node) " } }
                @if broker.is_some() { (broker_link(*id)) } @else { (id) }
            }
            td { @match broker { Some(broker) => (broker_state(broker)), None => { span.quiet { "–" } } } }
            td { @if let Some(broker) = broker { code { (broker.address) } } }
            td { (rack(id)) }
            td { @if let Some((role, lag)) = member {
                (role) @match lag {
                    Some(0) => {}
                    Some(lag) => { span.quiet { ", lag " (count(*lag)) } }
                    None => { span.quiet { ", has not fetched" } }
                }
            } }
            td.number { @if let Some(load) = load(id) { (count(load.leaders as i64)) } }
            td.number { @if let Some(load) = load(id) { (count(load.replicas as i64)) } }
            td { @match cluster.dirs.get(id) {
                Some(Ok(dirs)) => { @for dir in dirs { (disk(dir)) } }
                Some(Err(_)) => { span.quiet { "unreachable" } }
                None => {}
            } }
        }
    })
}

fn broker_state(broker: &Broker) -> Markup {
    if broker.fenced { badge(State::Bad, "fenced") } else { badge(State::Good, "up") }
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
