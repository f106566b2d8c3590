//! `chronik group describe`: the state, settings and members of groups. A share group also has its queue, and a streams
//! group its statuses, tasks, topology and lag.

use std::collections::BTreeMap;

use anyhow::Result;
use chronik_admin::admin::group::streams::{self, Subtopology};
use chronik_admin::admin::group::{Described, Kind, Member, Row, describe, own_settings, rows_of};
use chronik_admin::queue::{Status, status};
use chronik_admin::{Client, Error};
use serde_json::{Value, json};

use super::queue::{self, shown};
use crate::Printer;
use crate::options::candidates::groups;
use crate::options::connect::Connect;
use crate::output::print::printable;

#[derive(clap::Args)]
pub struct Arguments {
    /// The groups
    #[arg(required = true, add = groups())]
    groups: Vec<String>,
    #[command(flatten)]
    connect: Connect,
}

struct Description {
    group: Described,
    /// `None` if they are hidden.
    settings: Option<BTreeMap<String, String>>,
    queue: Option<Status>,
    statuses: Vec<String>,
    /// Of a streams group; `None` unless it is known for every partition.
    lag: Option<i64>,
}

pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    let mut client = arguments.connect.client();
    let groups = arguments.groups.iter().map(|group| Description::ask(&mut client, group));
    let groups = groups.collect::<Result<Vec<_>, _>>()?;
    if printer.is_json() {
        return printer.document(&groups.iter().map(Description::json).collect::<Vec<_>>());
    }
    groups.iter().try_for_each(|group| group.print(printer))
}

impl Description {
    fn ask(client: &mut Client, name: &str) -> Result<Description, Error> {
        let group = client.retry(|client| describe(client, name))?;
        let rows = if group.kind == Kind::Streams { rows_of(client, &group).ok() } else { None };
        Ok(Description {
            settings: own_settings(client, name)?,
            queue: (group.kind == Kind::Share).then(|| status(client, name)).transpose()?,
            statuses: streams::statuses(client, &group)?,
            lag: rows.filter(|rows| !rows.is_empty()).and_then(|rows| rows.iter().map(Row::lag).sum()),
            group,
        })
    }

    fn print(&self, printer: &mut Printer) -> Result<()> {
        let group = &self.group;
        let epoch = group.epoch.map_or_else(String::new, |epoch| format!(", epoch {epoch}"));
        let lag =
            if group.kind == Kind::Streams { format!(", lag {}", shown(self.lag)) } else { String::new() };
        printer.line(printable(&format!(
            "{}: {} ({}{epoch}), {} members, assignor {}{lag}",
            group.group,
            group.state,
            group.kind.name(),
            group.members.len(),
            or_dash(&group.assignor),
        )))?;
        for status in &self.statuses {
            printer.line(printable(&format!("status   {status}")))?;
        }
        for (key, value) in self.settings.iter().flatten() {
            printer.line(printable(&format!("setting  {key}={value}")))?;
        }
        if !group.members.is_empty() {
            let more: &[&str] = if group.kind == Kind::Streams {
                &["PROCESS", "ACTIVE TASKS", "STANDBY TASKS"]
            } else {
                &["ASSIGNED"]
            };
            let headings = [&["MEMBER", "INSTANCE", "CLIENT", "HOST"], more].concat();
            printer.table(&headings, group.members.iter().map(member_row).collect())?;
        }
        if let Some(status) = &self.queue {
            printer.line("")?;
            queue::print(&group.group, status, printer)?;
        }
        if let Some(topology) = &group.topology {
            printer.line(format!("\ntopology epoch {}", topology.epoch))?;
            topology.subtopologies.iter().try_for_each(|part| print_subtopology(part, printer))?;
        }
        Ok(())
    }

    fn json(&self) -> Value {
        let group = &self.group;
        let mut json = json!({
            "group": group.group,
            "type": group.kind.name(),
            "state": group.state,
            "assignor": group.assignor,
            "epoch": group.epoch,
            "settings": self.settings,
            "members": group.members.iter().map(member_json).collect::<Vec<_>>(),
        });
        if let Some(status) = &self.queue {
            json["partitions"] = queue::json(&group.group, status).into();
        }
        if group.kind == Kind::Streams {
            json["statuses"] = json!(self.statuses);
            json["lag"] = json!(self.lag);
            json["topology"] = json!(group.topology.as_ref().map(|topology| {
                let parts: Vec<Value> = topology.subtopologies.iter().map(subtopology_json).collect();
                json!({ "epoch": topology.epoch, "subtopologies": parts })
            }));
        }
        json
    }
}

fn or_dash(text: &str) -> String {
    if text.is_empty() { "-" } else { text }.to_owned()
}

/// `orders[0, 2]` for each topic.
fn assignment(member: &Member) -> Vec<String> {
    member.assigned.iter().map(|(topic, partitions)| format!("{topic}{partitions:?}")).collect()
}

fn member_row(member: &Member) -> Vec<String> {
    let instance = or_dash(member.instance.as_deref().unwrap_or_default());
    let mut row = vec![member.id.clone(), instance, member.client.clone(), member.host.clone()];
    match &member.streams {
        Some(tasks) => {
            row.extend([
                tasks.process.clone(),
                or_dash(&tasks.active.join(" ")),
                or_dash(&tasks.standby.join(" ")),
            ]);
        }
        None => row.push(assignment(member).join(" ")),
    }
    row
}

fn member_json(member: &Member) -> Value {
    let mut json = json!({
        "member": member.id,
        "instance": member.instance,
        "client": member.client,
        "host": member.host,
        "assigned": assignment(member),
    });
    if let Some(streams) = &member.streams {
        json["process"] = json!(streams.process);
        json["endpoint"] = json!(streams.endpoint);
        json["tags"] = json!(streams.tags);
        json["topologyEpoch"] = json!(streams.topology_epoch);
        json["activeTasks"] = json!(streams.active);
        json["standbyTasks"] = json!(streams.standby);
    }
    json
}

fn print_subtopology(part: &Subtopology, printer: &mut Printer) -> Result<()> {
    printer.line(printable(&format!("subtopology {}", part.id)))?;
    for (what, names) in part.topics().into_iter().filter(|(_, names)| !names.is_empty()) {
        printer.line(printable(&format!("  {what:<21}{}", names.join(", "))))?;
    }
    part.nodes.iter().try_for_each(|node| printer.line(printable(&format!("  {node}"))))
}

fn subtopology_json(part: &Subtopology) -> Value {
    json!({
        "id": part.id,
        "sourceTopics": part.sources,
        "repartitionSourceTopics": part.repartition_sources,
        "repartitionSinkTopics": part.repartition_sinks,
        "changelogTopics": part.changelogs,
        "nodes": part.nodes,
    })
}
