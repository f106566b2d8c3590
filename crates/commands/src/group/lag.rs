//! `chronik group lag`: each partition's committed offset, end offset, lag and owner, and the group's total lag.
//!
//! Each share group gets a table of its own.

use anyhow::Result;
use chronik_admin::admin::group::coordinator;
use chronik_admin::admin::group::{Kind, Row, describe, rows_of};
use chronik_admin::queue::status;
use serde_json::json;

use super::queue::{self, shown};
use crate::Printer;
use crate::options::candidates::groups;
use crate::options::connect::Connect;

#[derive(clap::Args)]
pub struct Arguments {
    /// The groups; all of them if none is named
    #[arg(add = groups())]
    groups: Vec<String>,
    #[command(flatten)]
    connect: Connect,
}

pub fn run(arguments: &Arguments, printer: &mut Printer) -> Result<()> {
    let mut client = arguments.connect.client();
    let groups = if arguments.groups.is_empty() {
        client.retry(coordinator::list)?.into_iter().map(|listed| listed.group).collect()
    } else {
        arguments.groups.clone()
    };
    let (mut rows, mut queues) = (Vec::new(), Vec::new());
    for group in &groups {
        let described = client.retry(|client| describe(client, group))?;
        if described.kind == Kind::Share {
            queues.push((group, status(&mut client, group)?));
        } else {
            rows.extend(rows_of(&mut client, &described)?);
        }
    }
    if printer.is_json() {
        let queues = queues.iter().flat_map(|(group, status)| queue::json(group, status));
        return printer.document(&rows.iter().map(json).chain(queues).collect::<Vec<_>>());
    }
    if !rows.is_empty() {
        print(&rows, printer)?;
    } else if queues.is_empty() {
        printer.line("no committed offsets")?;
    }
    for (at, (group, status)) in queues.iter().enumerate() {
        if at > 0 || !rows.is_empty() {
            printer.line("")?;
        }
        queue::print(group, status, printer)?;
    }
    Ok(())
}

fn print(rows: &[Row], printer: &mut Printer) -> Result<()> {
    let row = |row: &Row| {
        vec![
            row.group.clone(),
            row.topic.clone(),
            row.partition.to_string(),
            shown(row.committed.as_ref().map(|committed| committed.offset)),
            shown(row.end),
            shown(row.lag()),
            row.owner.clone().unwrap_or_else(|| "-".to_owned()),
        ]
    };
    let headings = ["GROUP", "TOPIC", "PARTITION", "COMMITTED", "END", "LAG", "OWNER"];
    printer.table(&headings, rows.iter().map(row).collect())?;
    printer.line("")?;
    let totals = rows.chunk_by(|one, next| one.group == next.group);
    // Partitions without an end offset, as of deleted topics, do not count. The total is unknown if any other partition
    // has no committed offset.
    let total = |rows: &[Row]| {
        let lag: Option<i64> = rows.iter().filter(|row| row.end.is_some()).map(Row::lag).sum();
        vec![rows[0].group.clone(), shown(lag)]
    };
    printer.table(&["GROUP", "TOTAL LAG"], totals.map(total).collect())
}

fn json(row: &Row) -> serde_json::Value {
    let committed = row.committed.as_ref();
    json!({
        "group": row.group,
        "topic": row.topic,
        "partition": row.partition,
        "committed": committed.map(|committed| committed.offset),
        "leaderEpoch": committed.map(|committed| committed.leader_epoch),
        "metadata": committed.map(|committed| &committed.metadata),
        "end": row.end,
        "lag": row.lag(),
        "owner": row.owner,
    })
}
