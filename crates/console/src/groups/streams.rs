//! The parts of a streams group's page: the tasks of its members, and its topology.

use chronik_admin::admin::group::Member;
use chronik_admin::admin::group::streams::Topology;
use maud::{Markup, html};

use crate::visit::link;

pub(super) fn members(members: &[Member]) -> Markup {
    let tasks = |tasks: &[String]| if tasks.is_empty() { "–".to_owned() } else { tasks.join(" ") };
    let instances = members.iter().filter_map(|member| Some((member, member.streams.as_ref()?)));
    html! { section { h2 { "Members" }
        div.scroll { table {
            thead { tr { th { "Client id" } th { "Host" } th { "Instance id" } th { "Process id" } th { "Active tasks" } th { "Standby tasks" } } }
            tbody { @for (member, instance) in instances { tr {
                th scope="row" { (member.client) }
                td { (member.host) }
                td { (member.instance.as_deref().unwrap_or("–")) }
                td { code { (instance.process) } }
                td { (tasks(&instance.active)) }
                td { (tasks(&instance.standby)) }
            } } }
        } }
    } }
}

pub(super) fn topology(topology: &Topology) -> Markup {
    html! { section { h2 { "Topology (epoch " (topology.epoch) ")" }
        @for part in &topology.subtopologies {
            h3 { "Subtopology " (part.id) }
            table.headers { @for (role, topics) in part.topics() { @if !topics.is_empty() { tr {
                th scope="row" { (role) }
                td { @for (at, topic) in topics.iter().enumerate() {
                    @if at > 0 { ", " }
                    a href=(link("/topic", &[("name", topic)])) { (topic) }
                } }
            } } } }
            @if !part.nodes.is_empty() { pre { (part.nodes.join("\n")) } }
        }
    } }
}
