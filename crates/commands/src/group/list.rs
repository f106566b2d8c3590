//! `chronik group list`: the groups of all brokers, with their members and total lag.

use std::cmp::Reverse;

use anyhow::Result;
use chronik_admin::admin::group::{self, Listed, Total};
use serde_json::json;

use super::queue::shown;
use crate::Printer;
use crate::options::connect::Connect;

#[derive(clap::Args)]
pub struct Arguments {
    /// Put the group with the highest lag first
    #[arg(long)]
    by_lag: bool,
    #[command(flatten)]
    connect: Connect,
}

/// A group. Its members and lag are `None` if the coordinator does not tell them, or nothing is committed.
struct Row {
    listed: Listed,
    members: Option<usize>,
    lag: Option<i64>,
}

pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    let mut client = arguments.connect.client();
    let groups = client.retry(group::list)?;
    let members = group::member_counts(&mut client, &groups);
    let deadline = client.deadline();
    let totals = group::totals(&mut client, &groups, None, deadline)?;
    let row = |listed: Listed| {
        let mut total = Total::default();
        totals.get(&listed.group).into_iter().flatten().for_each(|(_, of_topic)| total.add(*of_topic));
        Row { members: members.get(&listed.group).copied(), lag: total.known_lag(), listed }
    };
    let mut rows: Vec<Row> = groups.into_iter().map(row).collect();
    if arguments.by_lag {
        rows.sort_by_key(|row| Reverse(row.lag));
    }
    if printer.is_json() {
        return printer.document(&rows.iter().map(json).collect::<Vec<_>>());
    }
    if rows.is_empty() {
        return printer.line("no groups");
    }
    let cells = |Row { listed, members, lag }: Row| {
        let members = shown(members.and_then(|count| count.try_into().ok()));
        vec![listed.group, listed.state, listed.kind, members, shown(lag), listed.coordinator.to_string()]
    };
    let headings = ["GROUP", "STATE", "TYPE", "MEMBERS", "LAG", "COORDINATOR"];
    printer.table(&headings, rows.into_iter().map(cells).collect())
}

fn json(Row { listed, members, lag }: &Row) -> serde_json::Value {
    json!({
        "group": listed.group,
        "state": listed.state,
        "type": listed.kind,
        "protocolType": listed.protocol,
        "members": members,
        "lag": lag,
        "coordinator": listed.coordinator.0,
    })
}
